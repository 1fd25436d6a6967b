"""The outcome follows from the state in which a run ends, whichever fault led to it."""

import pytest

from quorbit import load_scenario, simulate
from quorbit.report.answer.compose import answer
from quorbit.study.analysis import analyse
from quorbit.study.runs.row import row_of
from tests.ideal import make_scenario
from tests.result.test_outcome import fault, run


def mine(*faults, duration_s=30, **settings):
    quiet = {"consensus__parameters__block_interval_s": 0.5, "workload__transactions_per_s": 0}
    return run("longest_chain", duration_s, *faults, **quiet | settings)


def told(result):
    return result.outcome.kind, result.outcome.detail


# Splits


@pytest.mark.parametrize(
    ("cut", "detail"),
    [
        (fault("loss", 10, 0, 1, 2, 3, rate=1), "message loss divides 4 replicas, and 4 groups of them build chains"),
        (fault("incoming_loss", 10, 3, rate=1), "message loss separates 1 of 4 replicas from the rest"),
        (fault("one_way_partition", 10, 0, 1, 2), "a partition separates 1 of 4 replicas from the rest"),
        (fault("outgoing_loss", 10, 0, 1, 2, rate=1), "message loss divides 4 replicas"),
        (fault("outage", 10, 3), "an outage separates 1 of 4 replicas from the rest"),
    ],
    ids=["loss", "incoming_loss", "one_way_partition", "outgoing_loss", "outage"],
)
def test_any_lasting_cut_splits_miners_and_one_that_ends_does_not(cut, detail):
    outcome = mine(cut).outcome
    assert (outcome.kind, outcome.at_s) == ("split", 10)
    assert outcome.detail.startswith(detail)
    assert mine(cut | {"window_s": [10, 30]}).outcome.kind != "split"


def test_a_repeated_partition_is_no_split():
    assert mine(fault("partition", 0, 0, 1, window_s=[7, 11], every_s=10)).outcome.kind == "healthy"


def test_a_weaker_side_that_still_receives_blocks_is_no_split_unless_connections_need_answers():
    mute = fault("outgoing_loss", 10, 3, rate=1)
    for duration_s in range(15, 21):  # some of these end while it is on a branch of its own
        assert mine(mute, duration_s=duration_s, committee__0__weight=[1, 1, 1, 2.5]).outcome.kind != "split"
    assert mine(mute, network__transport__kind="tcp").outcome.kind == "split"


def test_a_miner_that_cannot_request_a_block_that_it_missed_is_split_off():
    missed = fault("incoming_loss", 0, 3, rate=1, window_s=[12, 15])
    outcome = mine(fault("outgoing_loss", 10, 3, rate=1), missed).outcome
    assert (outcome.kind, outcome.replicas) == ("split", [3])


def test_the_branch_of_a_byzantine_or_a_crashed_miner_is_no_split():
    cut = fault("partition", 10, 3)
    assert mine(cut, fault("byzantine", 0, 3, behaviour="selfish_mining")).outcome.kind != "split"
    assert mine(cut, fault("crash", 25, 3)).outcome.kind != "split"


@pytest.mark.falls_behind
def test_a_crash_splits_miners_whose_peers_are_fixed(tmp_path):
    (file := tmp_path / "peers.csv").write_text("0,1\n1,2\n2,3\n")
    outcome = mine(
        fault("crash", 10, 1), network__dissemination="gossip", network__gossip__peers_file=str(file)
    ).outcome
    assert (outcome.kind, outcome.at_s, outcome.replicas) == ("split", 10, [0])
    assert outcome.detail.startswith("a lack of gossip peers separates 1 of 3 replicas")


def test_a_fork_at_the_end_needs_no_matrix_of_listed_peers_without_faults(tmp_path, monkeypatch):
    (file := tmp_path / "peers.csv").write_text("0,1\n1,2\n2,3\n")
    monkeypatch.delattr("quorbit.diagnosis.cuts.adjacency")
    peers = {"network__dissemination": "gossip", "network__gossip__peers_file": str(file)}
    result = mine(duration_s=0.1, consensus__parameters__block_interval_s=0.002, **peers)
    assert result.outcome.kind != "split"


@pytest.mark.validate
def test_a_pool_that_is_cut_off_late_is_a_split_before_its_block_is_final():
    settings = {"committee.1.count": 4, "duration_blocks": 20}
    blocks = simulate(load_scenario("bitcoin", set=settings)).blocks.to_pylist()
    cut = fault("partition", blocks[-3]["proposed_ns"] / 1e9 - 1, blocks[-3]["proposer"])
    result = simulate(load_scenario("bitcoin", set=settings | {"fault.0": cut}))
    assert (result.outcome.kind, result.consensus.reversed_blocks) == ("split", 0)


@pytest.mark.validate
def test_gasper_splits_if_a_minority_is_cut_off_while_finality_goes_on():
    slots = {"consensus__parameters": {"slots_per_epoch": 4, "slot_ms": 100}}
    result = run("gasper", 3, fault("partition", 1, 3), **slots)
    assert answer(result).headline.startswith("The chain split after 1 s: a partition separates 1 of 4 replicas")
    assert run("gasper", 3, fault("crash", 1, 3), **slots).outcome.kind == "healthy"


def with_contacts(tmp_path, protocol, windows_s, *faults, **network):
    """Run four hosts for 30 s. The last has contacts only in `windows_s`, and the others always."""
    pairs = [(*ends, 0, 30) for ends in ("ab", "ac", "bc")] + [(one, "d", *each) for one in "abc" for each in windows_s]
    rows = [f"{one},{other},{begin},{end},20" for *ends, begin, end in pairs for one, other in (ends, ends[::-1])]
    (file := tmp_path / "contacts.csv").write_text("\n".join(["source,target,start,end,one_way_ms", *rows]))
    pace = {"block_interval_s": 0.5} if protocol == "longest_chain" else {"block_interval_ms": 1000}
    tables = {
        "duration_s": 30,
        "consensus": {"protocol": protocol, "delta_ms": 2000, "parameters": pace},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "contacts", "file": str(file), **network},
        "compute": {"signatures": "modelled"},
        "workload": {"transactions_per_s": 0},
        "fault": list(faults),
    }
    return simulate(make_scenario(tables))


@pytest.mark.parametrize("store_and_forward", [False, True])
def test_miners_split_only_if_no_contact_is_to_come(tmp_path, store_and_forward):
    def kind(*windows_s):
        return with_contacts(tmp_path, "longest_chain", windows_s, store_and_forward=store_and_forward).outcome.kind

    assert kind((0, 5)) == "split"
    assert kind((0, 5), (40, 45)) != "split"


def test_a_list_of_contacts_that_ends_with_the_run_is_no_lost_quorum(tmp_path):
    outage = fault("outage", 2, 1)
    assert with_contacts(tmp_path, "pbft", [(0, 29)], outage, store_and_forward=True).outcome.kind == "healthy"


@pytest.mark.validate
def test_miners_in_orbit_without_links_split_in_both_engines():
    settings = {"shell.0.isl": "none", "consensus.protocol": "longest_chain", "duration_s": 20}
    settings["network.model"] = "latency"
    fast, general = (simulate(load_scenario("smoke", set=settings), enough=each) for each in (None, lambda: False))
    assert (fast.engine.name, general.engine.name) == ("batched_mining", "events")
    assert fast.outcome == general.outcome
    assert (fast.outcome.kind, fast.outcome.at_s) == ("split", 0)


# Stops


@pytest.mark.parametrize(
    ("late", "detail"),
    [
        (fault("crash", 0.99, 2, 3), "2 of 4 votes are left"),
        (fault("partition", 0.99, 2, 3), "a partition leaves 2 and 2 of 4 votes on its two sides"),
        (fault("loss", 0.99, 0, 1, 2, 3, rate=1), "message loss leaves at most 1 of 4 votes connected"),
        (fault("outgoing_loss", 0.99, 2, 3, rate=1), "message loss leaves at most 2 of 4 votes connected"),
    ],
    ids=["crash", "partition", "loss", "outgoing_loss"],
)
def test_a_quorum_that_is_lost_for_good_is_a_stop_however_late(late, detail):
    result = run("pbft", 1, late)
    assert told(result) == ("stopped", f"{detail}, and it needs 3")
    assert row_of(result, "", "a", 1).numbers["success_rate"] == 0
    assert run("pbft", 1, late | {"window_s": [0.99, 1]}).outcome.kind == "healthy"


def test_with_a_transport_the_cause_is_packet_loss():
    result = run("pbft", 1, fault("loss", 0.99, 0, 1, 2, 3, rate=1), network__transport__kind="tcp")
    assert told(result)[1].startswith("packet loss leaves at most 1 of 4 votes")


@pytest.mark.parametrize("kind", ["crash", "partition"])
def test_a_rotation_that_loses_a_needed_leader_late_is_a_stop(kind):
    detail = "the protocol needs 4 live leaders in a row, and the rotation has at most 3"
    assert told(run("hotstuff", 1, fault(kind, 0.99, 3))) == ("stopped", detail)


def test_only_the_last_committee_decides_whether_a_quorum_is_left(tmp_path):
    (file := tmp_path / "committees.csv").write_text("lab/0,lab/1,lab/2,lab/3\n" + "lab/4,lab/5,lab/6,lab/7\n" * 9)
    epochs = {"length_s": 0.5, "lead_s": 0.2, "count": 4, "select": "file", "file": str(file)}

    def kind(*hosts):
        cut = {"kind": "partition", "target": [f"lab/{host}" for host in hosts], "window_s": [1.29]}
        return run("pbft", 1.3, cut, count=8, consensus__epochs=epochs).outcome.kind

    assert (kind(0, 1), kind(4, 5)) == ("healthy", "stopped")


@pytest.mark.validate
@pytest.mark.parametrize("kind", ["outage", "blackhole"])
def test_planes_that_fail_late_between_the_replicas_are_a_stop(kind):
    def outcome(*planes):
        failed = {"kind": kind, "target": [f"plane/star/{plane}" for plane in planes], "window_s": [0.95]}
        hosts = {"on": "star", "select": [f"sat/star/{at}" for at in ("00/00", "00/01", "03/00", "03/01")]}
        return simulate(load_scenario("smoke", set={"duration_s": 1, "committee.0": hosts, "fault.0": failed})).outcome

    assert outcome(1, 2).detail.endswith(f"{kind} leaves 2 and 2 of 4 votes on its two sides, and it needs 3")
    assert outcome(5).kind == "healthy"


@pytest.mark.validate
def test_a_flood_goes_around_the_blackholes_that_cut_all_routes():
    hosts = {"on": "star", "select": [f"sat/star/{at}" for at in ("00/00", "00/02", "00/04", "00/06")]}
    holes = {"kind": "blackhole", "target": ["sat/star/00/03", "sat/star/00/09"], "window_s": [0.5]}
    settings = {"duration_s": 2, "committee.0": hosts, "fault.0": holes, "network.model": "links"}

    def kind(dissemination):
        return simulate(load_scenario("smoke", set=settings | {"network.dissemination": dissemination})).outcome.kind

    assert (kind("unicast"), kind("flood")) == ("stopped", "healthy")


def test_a_chain_without_miners_has_stopped_however_late():
    assert told(mine(fault("crash", 29.9, 0, 1, 2, 3))) == ("stopped", "no miner is left")


# Pauses


def test_a_last_pause_under_one_timeout_is_not_healthy():
    late = fault("slow", 0.5, 0, 1, delay_ms=60_000)
    assert run("pbft", 3, late, consensus__delta_ms=2000).outcome.kind == "undecided"


def test_a_last_pause_is_healthy_if_the_run_came_through_one_for_the_same_reason():
    again = fault("partition", 0, 2, 3, window_s=[2, 2.5], every_s=2.6)
    assert run("pbft", 5.05, again).outcome.kind == "healthy"
    once, late = fault("partition", 0, 2, 3, window_s=[0.2, 1.2]), fault("slow", 2.5, 0, 1, delay_ms=60_000)
    assert run("pbft", 3, once, late).outcome.kind == "undecided"


def test_miners_pauses_are_judged_by_their_block_interval_and_not_their_depth():
    settings = {"committee__0__weight": [1, 1, 1, 1e-3], "consensus__parameters__confirmations": 20}
    assert mine(fault("crash", 20, 0, 1, 2), **settings).outcome.kind == "undecided"
    assert mine(fault("crash", 27, 0, 1, 2), **settings).outcome.kind == "healthy"


def test_an_idle_chain_is_healthy_until_a_transaction_is_overdue(tmp_path):
    (trace := tmp_path / "trace.csv").write_text("at_s\n0.01\n0.05\n0.1\n1.99\n")
    idle = {"consensus__parameters__propose_empty": False, "client": [{"at": "lab/0", "trace": str(trace)}]}
    idle["consensus__delta_ms"] = 2000
    assert run("pbft", 2, **idle).outcome.kind == "healthy"
    assert run("pbft", 3, fault("slow", 1, 0, 1, delay_ms=60_000), **idle).outcome.kind == "undecided"


# Studies


@pytest.mark.parametrize("transport", ["none", "tcp"])
@pytest.mark.parametrize(
    ("window_s", "footnote", "comparable"),
    [([10], "so forks come from the partition", False), ([10, 14], "some forks come from the partition", True)],
)
def test_a_study_tells_a_split_from_a_partition_that_healed(window_s, footnote, comparable, transport):
    result = mine(fault("partition", 0, 3, window_s=window_s), network__transport__kind=transport)
    study = analyse([row_of(result, "", "a", 1)], "consensus.stale_rate.value", ())
    (caveat,) = (each for each in study.caveats if each.kind == "partitioned")
    assert (footnote in caveat.text, caveat.comparable) == (True, comparable)


# Cuts that are none


LONE_SATELLITES = {
    "ground_stations": ["London"],
    "shell": [{"planes": 1, "satellites_per_plane": 2, "altitude_km": 550, "inclination_deg": 53, "isl": "none"}],
    "committee": [{"on": "s1", "count": 1}, {"on": "ground"}],
    "network": {"update_interval_s": 30},
    "compute": {"signatures": "modelled"},
    "workload": {"transactions_per_s": 0},
}


@pytest.mark.validate
@pytest.mark.parametrize("duration_s", [100_000, 172_800])
def test_a_miner_between_two_short_passes_has_not_split(duration_s):
    consensus = {"protocol": "longest_chain", "parameters": {"block_interval_s": 600}}
    result = simulate(make_scenario(LONE_SATELLITES | {"consensus": consensus, "duration_s": duration_s}))
    assert result.consensus.stale_blocks
    assert result.outcome.kind in ("healthy", "uneven")


@pytest.mark.parametrize("protocol", ["pbft", "longest_chain"])
def test_an_outage_is_not_blamed_for_routes_that_would_be_missing_without_it(protocol):
    paces = {"block_interval_s": 0.2} if protocol == "longest_chain" else {}
    tables = LONE_SATELLITES | {"consensus": {"protocol": protocol, "parameters": paces}, "duration_s": 10}
    plain = simulate(make_scenario(tables))
    struck = simulate(make_scenario(tables | {"fault": [{"kind": "outage", "target": "sat/s1/00/01"}]}))
    assert plain.outcome.kind in ("stopped", "split")
    assert told(struck) == told(plain)


def test_a_chain_that_finalises_blocks_behind_a_cut_has_not_stopped():
    result = run("minimmit", 6, fault("one_way_partition", 1, 0, 1), committee__0__count=6)
    assert max(result.blocks.filter(result.blocks["final"])["proposed_ns"].to_pylist()) > 4e9
    assert result.outcome.kind != "stopped"
