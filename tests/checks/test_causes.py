"""A run that makes little progress names the cause, in its warnings and in its answer."""

from copy import replace
from io import StringIO

import pytest
from rich.console import Console

from quorbit import simulate
from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.consensus.protocols.mysticeti import Mysticeti
from quorbit.node.protocol_registry import load_protocol, protocol_names
from quorbit.report.answer.compose import answer, other_warnings
from quorbit.report.page.run_page import report_page
from quorbit.report.summary import render_summary
from quorbit.result.model import Result
from tests.few_satellites import START, five_satellites
from tests.ideal import make_scenario
from tests.laboratory import constant, run_matrix
from tests.laws.harness import advice_on_timeouts, settings_in
from tests.simulation.client_runs import run

LOAD = "cannot keep up with the load"
WITH_VIEWS = [name for name in protocol_names() if not load_protocol(name).facts.forks]


def client(at, per_s=100, **keys):
    return {"at": at, "transactions_per_s": per_s, **keys}


def fault(kind, target, *window_s, **keys):
    return {"kind": kind, "target": target, "window_s": list(window_s), **keys}


def warnings(result):
    return "\n".join(result.warnings)


def printed(result):
    text = StringIO()
    Console(file=text, width=250).print(render_summary(result, verbose=True))
    return text.getvalue()


# Timeouts

SLOW_SIGNING = {"signatures": "modelled", "sign_us": 1500, "verify_us": 0}


def with_timeout(protocol, timeout_ms, **tables):
    """Six replicas with a round trip of 20 ms."""
    return run_matrix(protocol, constant(6, 10), 0.3, consensus={"delta_ms": 20, "timeout_ms": timeout_ms}, **tables)


@pytest.mark.parametrize("protocol", WITH_VIEWS)
@pytest.mark.quick_cases(2)
def test_a_timeout_below_the_round_trip_is_named_and_the_advice_works(protocol):
    short, advised = with_timeout(protocol, 5), with_timeout(protocol, 40)
    assert advised.consensus.committed_blocks > advised.consensus.view_changes == 0
    assert not advised.warnings
    unharmed = short.consensus.committed_blocks == advised.consensus.committed_blocks
    assert unharmed == (protocol in ("mysticeti", "mahi_mahi"))  # whose leaders' blocks arrive with all others
    assert unharmed != ("consensus.timeout_ms = 5 is too short: blocks of live leaders took" in warnings(short))
    for text in advice_on_timeouts(short):
        followed = with_timeout(protocol, settings_in(text)["consensus.timeout_ms"])
        assert followed.consensus.committed_blocks > followed.consensus.view_changes == 0


def test_a_timeout_that_covers_one_round_trip_but_not_three_phases_is_named():
    assert "consensus.timeout_ms = 22 is too short: " in warnings(with_timeout("pbft", 22))


def test_a_timeout_is_named_where_it_prevents_finality_without_a_view_change():
    result = with_timeout("simplex", 21, compute=SLOW_SIGNING)
    assert (result.consensus.committed_blocks, result.consensus.view_changes) == (0, 0)
    assert "consensus.timeout_ms = 21 is too short" in warnings(result)
    assert f"consensus.timeout_ms={float(f'{result.outcome.needed_timeout_ms:.2g}'):g}" in warnings(result)


def test_a_timeout_that_follows_from_delta_names_delta():
    slow = {"signatures": "modelled", "sign_us": 100_000, "verify_us": 0}
    result = run_matrix("hotstuff", constant(4, 10), 3, consensus={"delta_ms": 11}, compute=slow)
    assert "the timeout of 88 ms that follows from consensus.delta_ms = 11 is too short" in warnings(result)


def test_timeouts_without_late_blocks_get_no_larger_delta():
    paced = {"delta_ms": 20, "timeout_ms": 40, "parameters": {"block_interval_ms": 100}}
    result = run_matrix("hotstuff", constant(4, 1), 1, consensus=paced)
    assert "views timed out without a fault, a lost message or late blocks" in warnings(result)
    assert not advice_on_timeouts(result)


def test_late_blocks_are_named_beside_a_crash():
    result = with_timeout("hotstuff", 8, fault=[fault("crash", "replica/1", 0)])
    assert "blocks of live leaders took 10 ms to reach a quorum" in warnings(result)


@pytest.mark.parametrize(
    ("protocol", "timeout_ms", "tables"),
    [
        ("raft", 12, {"fault": [fault("crash", "replica/5", 0)]}),
        ("pbft", 22, {"fault": [fault("crash", "replica/5", 0)]}),
        ("pbft", 22, {"network": {"model": "fixed", "delay_ms": 10, "loss": 0.01}}),
        ("simplex", 21, {"fault": [fault("crash", "replica/5", 0)], "compute": SLOW_SIGNING}),
    ],
)
def test_a_timeout_that_covers_the_block_but_not_the_votes_is_named_under_faults(protocol, timeout_ms, tables):
    short = with_timeout(protocol, timeout_ms, **tables)
    assert short.network.drops
    (told,) = advice_on_timeouts(short)
    followed = with_timeout(protocol, settings_in(told)["consensus.timeout_ms"], **tables)
    assert followed.consensus.committed_blocks
    assert not advice_on_timeouts(followed)


@pytest.mark.parametrize("protocol", ["hotstuff2", "jolteon"])
@pytest.mark.parametrize("kind", [{"kind": "crash"}, {"kind": "byzantine", "behaviour": "silent"}])
def test_votes_that_went_to_a_faulty_leader_are_not_blamed_on_the_timeout(protocol, kind):
    """Blocks take longer than Δ, but the timeout covers a whole view."""
    tables = {"consensus": {"delta_ms": 20, "timeout_ms": 70}, "fault": [kind | {"target": "replica/2"}]}
    result = run_matrix(protocol, constant(6, 10), 0.8, **tables)
    assert result.consensus.view_changes >= 4
    assert not advice_on_timeouts(result)


def test_the_lower_limit_does_not_grow_with_the_run_where_late_blocks_are_discarded():
    """Raft's followers campaign after one to two timeouts of 160 ms. Three copies of a block take 2.4 s."""
    tables = {"committee": [{"on": "laboratory", "count": 4, "uplink_mbps": 1}], "workload": {"block_bytes": 100_000}}
    tables |= {"network": {"model": "fixed", "delay_ms": 10, "transport": {"kind": "tcp"}}, "duration_s": 5}
    result = simulate(make_scenario(tables | {"consensus": {"protocol": "raft", "delta_ms": 20}}))
    (told,) = advice_on_timeouts(result)
    assert "try at least" in told
    assert 160 <= settings_in(told)["consensus.delta_ms"] < 2400


def test_a_measured_delta_replaces_the_one_from_the_routes():
    (told,) = run_matrix("simplex", constant(4, 10), 0.2, consensus={"delta_ms": 2}).warnings
    assert settings_in(told)["consensus.delta_ms"] == 20


@pytest.mark.validate
def test_the_advice_covers_the_first_block_if_failing_views_kept_the_windows_open():
    tables = {"committee": [{"on": "laboratory", "count": 4}], "workload": {"block_bytes": 300_000}, "duration_s": 2}
    tables |= {"network": {"model": "fixed", "delay_ms": 20, "transport": {"kind": "tcp"}}}
    scenario = tables | {"consensus": {"protocol": "simplex", "delta_ms": 5}, "compute": {"signatures": "modelled"}}
    (told,) = advice_on_timeouts(simulate(make_scenario(scenario)))
    assert "and the first took" in told
    followed = simulate(make_scenario(scenario, set=settings_in(told)))
    assert followed.consensus.committed_blocks > followed.consensus.view_changes == 0


@pytest.mark.parametrize(("protocol", "advised_ms"), [("simplex", 60), ("jolteon", 200)])
def test_the_block_interval_is_added_only_to_a_timer_that_runs_during_it(protocol, advised_ms):
    """Δ becomes 20 ms. Simplex waits for 3 Δ, and Jolteon for 8 Δ and two intervals."""
    paced = {"delta_ms": 20, "timeout_ms": 5, "parameters": {"block_interval_ms": 20}}
    (told,) = advice_on_timeouts(run_matrix(protocol, constant(4, 10), 0.3, consensus=paced))
    assert settings_in(told)["consensus.timeout_ms"] == advised_ms


@pytest.mark.parametrize(
    "tables",
    [
        {"fault": [fault("partition", ["replica/0", "replica/1", "replica/2"], 0)]},
        {"fault": [fault("partition", ["replica/0", "replica/1", "replica/2"], 0, 0.2)]},
        {"fault": [fault("crash", ["replica/3", "replica/4", "replica/5"], 0)]},
        {"fault": [fault("loss", "all", 0, rate=0.3)]},
    ],
)
def test_blocks_that_a_fault_held_up_are_not_blamed_on_the_timeout(tables):
    result = with_timeout("streamlet", 25, **tables)
    assert result.consensus.view_changes >= 2
    assert not advice_on_timeouts(result)


HALF = ["replica/0", "replica/1"]
ENDED = {
    "partition": fault("partition", HALF, 0.2, 0.7),
    "loss": fault("loss", "all", 0.2, 0.7, rate=1),
    "slow": fault("slow", "all", 0.2, 0.7, delay_ms=300),
    "byzantine": fault("byzantine", HALF, 0.2, 0.7, behaviour="silent"),
    "outage": fault("outage", ["lab/0", "lab/1"], 0.2, 0.7),
    "periodic": fault("partition", HALF, 0.2, 0.7, every_s=2.6),
    "late_crash": fault("crash", HALF, 8, 8.5),
}


def on_narrow_uplinks(protocol, faults, length_s, **settings):
    """Three copies of a full block take 360 ms to send, and Simplex's timeout is 150 ms."""
    tables = {
        "duration_s": length_s,
        "committee": [{"on": "laboratory", "count": 4, "uplink_mbps": 4}],
        "network": {"model": "fixed", "delay_ms": 15, "transport": {"kind": "tcp", "warm": True}},
        "consensus": {"protocol": protocol, "delta_ms": 50},
        "workload": {"transactions_per_s": 80, "transaction_bytes": 1000, "block_max_bytes": 60_000},
        "compute": {"signatures": "modelled"},
        "fault": faults,
    }
    return simulate(make_scenario(tables, set=settings))


@pytest.mark.validate
@pytest.mark.parametrize("name", ENDED)
@pytest.mark.ci_cases("partition", "late_crash")
def test_a_backlog_that_stops_the_chain_after_a_fault_gets_advice_that_works(name):
    """Before the late crash, over ten times as many blocks are in time as are late after it."""
    faults = [ENDED[name]]
    duration_s = ENDED[name]["window_s"][1] + 3
    stopped = on_narrow_uplinks("simplex", faults, duration_s)
    assert stopped.workload.backlog > 200
    (told,) = advice_on_timeouts(stopped)
    followed = on_narrow_uplinks("simplex", faults, 20, **settings_in(told))
    assert followed.workload.final_share > 0.9
    assert not advice_on_timeouts(followed)


def test_the_largest_block_gives_a_lower_limit_after_a_partition():
    """Raft's followers discard a block that comes after they have campaigned."""
    settings = {"workload": {"block_bytes": 400_000}, "consensus.delta_ms": 20}
    result = on_narrow_uplinks("raft", [fault("partition", HALF, 0, 0.1)], 2, **settings)
    (told,) = advice_on_timeouts(result)
    assert "try at least" in told


@pytest.mark.validate
def test_blocks_that_tcp_delays_until_it_has_recovered_are_not_blamed_on_the_timeout():
    """They are late for longer than the fault has lasted, and the later ones are in time."""
    network = {"model": "fixed", "delay_ms": 40, "transport": {"kind": "tcp"}}
    tables = {"committee": [{"on": "laboratory", "count": 6}], "network": network, "duration_s": 6}
    tables |= {"consensus": {"protocol": "minimmit", "delta_ms": 150}, "workload": {"transactions_per_s": 50}}
    result = simulate(make_scenario(tables | {"fault": [fault("slow", "all", 0.5, 2, delay_ms=1500)]}))
    assert result.consensus.view_changes >= 4
    assert not advice_on_timeouts(result)


def test_a_run_without_a_block_gets_no_advice_on_timeouts():
    result = with_timeout("pbft", 40, fault=[fault("crash", ["replica/0", "replica/1", "replica/2"], 0)])
    assert result.consensus.proposed_blocks == 0
    assert not advice_on_timeouts(result)


class Understating(HotStuff):
    """Leaders claim half the size of a block's transactions, which honest voters reject."""

    def payload_for(self, parent):
        whole = super().payload_for(parent)
        return replace(whole, size_bytes=whole.size_bytes // 2)


def test_rejected_blocks_are_not_blamed_on_the_timeout():
    tables = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 20}}
    scenario = make_scenario(tables | {"duration_s": 4, "consensus": {"protocol": "hotstuff", "delta_ms": 50}})
    said = warnings(simulate(scenario, protocol=Understating))
    assert "times, because the block's transactions do not exist" in said
    assert "timeout" not in said


def test_view_changes_after_a_crash_are_not_blamed_on_the_timeout():
    result = with_timeout("hotstuff", 40, fault=[fault("crash", "replica/1", 0)])
    assert result.consensus.view_changes >= 2
    assert "timeout" not in warnings(result)


# Clients and backlogs


@pytest.mark.parametrize(
    ("to", "tables", "cause"),
    [
        ("replica/2", {"fault": [fault("outage", "lab/1", 0.2)]}, "it had no route because of the outage of lab/1"),
        ("replica/2", {"fault": [fault("outage", "lab/2", 0.2)]}, "the outage of lab/2 may be the cause"),
        ("replica/2", {"fault": [fault("partition", "lab/1", 0.2)]}, "a partition cut it off"),
        ("replica/2", {"fault": [fault("crash", "replica/2", 0.2)]}, "the replica to which it sent them was down"),
        (
            "replica/2",
            {"protocol": "raft", "network": {"model": "fixed", "delay_ms": 10, "loss": 0.2}},
            "network.loss dropped them",
        ),
    ],
)
def test_a_client_whose_transactions_are_lost_is_named_with_the_cause(to, tables, cause):
    result, _ = run([client("lab/1", to=to)], duration_s=1, **tables)
    (told,) = (each for each in result.warnings if "client[0] at lab/1 reached no replica" in each)
    assert told.endswith(cause)
    assert LOAD not in warnings(result)
    dropped = sum(result.workload.dropped.values()) / result.workload.submitted
    assert f"{100 * dropped:.3g} % were dropped, " in answer(result).text


class Withholding(Mysticeti):
    """Replica 1 proposes no transactions."""

    def payload_for(self, parent):
        whole = super().payload_for(parent)
        return whole.emptied() if self.me == 1 else whole


@pytest.mark.validate
def test_transactions_that_a_byzantine_replica_withholds_are_not_blamed_on_the_load():
    tables = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 20}}
    tables |= {"duration_s": 2, "consensus": {"protocol": "mysticeti"}, "compute": {"signatures": "modelled"}}
    tables |= {"fault": [fault("byzantine", "replica/1", 0, behaviour="slow", delay_ms=0.001)]}
    scenario = make_scenario(tables, set={"workload.transactions_per_s": 2000})
    said = warnings(simulate(scenario, protocol=Withholding))
    assert "of them went to Byzantine replicas" in said
    assert LOAD not in said
    assert LOAD in warnings(
        simulate(make_scenario(tables, set={"workload.transactions_per_s": 2000, "workload.block_max_bytes": 1000}))
    )


@pytest.mark.parametrize(("voters", "followers"), [("s1", "terrestrial"), ("terrestrial", "s1")])
@pytest.mark.parametrize("hybrid", [False, True])
def test_followers_on_the_other_network_are_told_the_key(voters, followers, hybrid):
    tables = {
        "start": START,
        "duration_s": 1,
        "consensus": {"protocol": "pbft"},
        "committee": [{"on": voters, "count": 4}],
        "follower": [{"on": followers, "select": "spread", "count": 2}],
        "shell": [{"planes": 1, "satellites_per_plane": 12, "altitude_km": 2000, "inclination_deg": 0}],
        "ground_station": [{"name": f"g{at}", "latitude_deg": 0, "longitude_deg": 10 * at} for at in range(4)],
        "network": {"terrestrial": "fibre", "hybrid": hybrid},
    }
    told = [each for each in simulate(make_scenario(tables)).warnings if "network.hybrid = true" in each]
    assert [each.partition(",")[0] for each in told] == ([] if hybrid else ["2 of 2 followers"])


@pytest.mark.parametrize(
    ("at", "cause"),
    [
        ("net/pole", "fibre and satellites are joined only with network.hybrid = true"),
        ("gs/pole", "at the start no satellite is above the elevation_mask_deg of gs/pole"),
    ],
)
def test_a_client_that_the_network_does_not_connect_is_told_the_key(at, cause):
    ring = {"planes": 1, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 0}
    tables = {
        "start": START,
        "duration_s": 2,
        "consensus": {"protocol": "pbft"},
        "committee": [{"on": "s1", "count": 4}],
        "shell": [ring],
        "ground_station": [{"name": "pole", "latitude_deg": 89, "longitude_deg": 0}],
        "client": [client(at, 10)],
    }
    result = simulate(make_scenario(tables))
    sent = result.workload.submitted
    assert f"{sent} of {sent} transactions of client[0] at {at} reached no replica: " in result.warnings[-1]
    assert result.warnings[-1].endswith(cause)
    assert answer(result).text.startswith(f"In 2 s no transaction became final, of {sent} that clients sent.\n- Median")
    assert f"{sent} no_route" in printed(result).partition("Transactions dropped")[2]


@pytest.mark.validate
def test_transactions_that_wait_for_a_route_for_ever_are_not_blamed_on_the_load():
    result = simulate(five_satellites(workload={}, client=[client("net/svalbard", 0.002)]))
    assert result.workload.stable is False
    assert "client[0] at net/svalbard" in warnings(result)
    assert "network.hybrid" in warnings(result)
    assert LOAD not in warnings(result)
    assert answer(result).first.figure == "no transaction"


@pytest.mark.parametrize(
    ("tables", "cause"),
    [
        ({"workload": {"share": "none"}}, 'with workload.share = "all" they would be passed on'),
        ({"fault": [fault("partition", "replica/1", 0.2)]}, "they stay at replicas such as replica 1"),
        (
            {"fault": [fault("partition", ["replica/1", "replica/2"], *each) for each in ((0.05, 0.3), (0.65, 1))]},
            "no block became final for 0.3",
        ),
        (
            {"fault": [fault("byzantine", "replica/0", 0, behaviour="censor", victims="lab/1")]},
            "censors leave out the transactions of client[0]",
        ),
        ({"workload": {"block_max_bytes": 500}}, LOAD),
    ],
)
def test_a_growing_backlog_is_blamed_on_the_load_only_if_that_is_its_cause(tables, cause):
    result, _ = run([client("lab/1", 300)], duration_s=1, **tables)
    assert cause in result.warnings[-1]
    assert (LOAD in warnings(result)) == (cause == LOAD)
    pending = result.workload.backlog / result.workload.submitted
    text = answer(result).text
    assert f"{100 * pending:.3g} % were still pending when the run ended." in text or "no transaction" in text


def test_a_stall_that_explains_a_backlog_says_when_it_was():
    cuts = [fault("partition", ["replica/1", "replica/2"], *each) for each in ((0.05, 0.3), (0.65, 1))]
    result, _ = run([client("lab/1", 300)], duration_s=1, fault=cuts)
    assert " s in the second half of the run; " in result.warnings[-1]


def test_transactions_under_way_at_the_end_of_a_healthy_run_are_no_alarm():
    short, _ = run([client("lab/1", 300)], duration_s=0.5)
    assert not short.warnings
    assert answer(short).details[0].endswith("were still pending when the run ended (as expected at this latency).")
    long, _ = run([client("lab/1", 100)], duration_s=3, consensus={"protocol": "raft"})
    without_clients = run_matrix("pbft", constant(4, 10), 0.2, workload={"transactions_per_s": 1000})
    for result in (long, without_clients):
        assert result.workload.backlog
        assert "pending" not in answer(result).text


def test_without_clients_the_answer_also_states_an_overload():
    result = run_matrix("pbft", constant(4, 10), 1, workload={"transactions_per_s": 1000, "block_max_bytes": 2500})
    assert f"{100 * (1 - result.workload.final_share):.3g} % were still pending" in answer(result).text


# The bound under faults


def test_only_the_details_list_the_faults_that_the_bound_ignores(tmp_path):
    result = run_matrix("pbft", constant(4, 10), 0.3, fault=[fault("partition", "replica/3", 0.1)])
    result.write(tmp_path / "run")
    stored = Result.read(tmp_path / "run")
    assert list(stored.bound.ignored_faults) == ["partition of replica/3"]
    assert "intact" not in answer(stored).text
    assert "the bound ignores: partition of replica/3" in printed(stored)


def test_the_bound_follows_routes_around_an_outage():
    result, _ = run([], duration_s=0.3, fault=[fault("outage", "lab/3", 0)])
    assert result.bound.blocks
    assert result.bound.ignored_faults is None
    assert "the bound ignores" not in printed(result)


@pytest.mark.validate
def test_the_page_shows_the_same_caveats(tmp_path):
    result, _ = run([client("lab/1", to="replica/2")], duration_s=0.5, fault=[fault("partition", "lab/1", 0.2)])
    page = report_page(result, tmp_path).replace("\xa0", " ")
    for caveat in ("were dropped", "reached no replica: a partition cut it off", "ignores: partition of lab/1"):
        assert caveat in page


@pytest.mark.validate
def test_bound_and_delta_are_those_of_the_intact_network_while_a_station_is_out():
    result = simulate(five_satellites(fault=[fault("outage", "gs/troll", 0)]))
    assert list(result.bound.ignored_faults) == ["outage of gs/troll"]
    told = "the bound and Δ = 2.77 h are those of the intact network"
    assert told in warnings(result)
    assert "the bound ignores: outage of gs/troll" in printed(result)


# Contacts


def test_a_timeout_below_the_wait_for_a_contact_is_named():
    result = simulate(five_satellites(duration_s=600, consensus={"timeout_ms": 60_000}))
    assert "consensus.timeout_ms = 60000 is too short for this network: a message may wait for" in warnings(result)


@pytest.mark.parametrize(
    ("block_max_bytes", "fits"), [(1_000_000, False), pytest.param(100_000, True, marks=pytest.mark.validate)]
)
def test_a_block_that_fits_into_no_pass_names_the_key(block_max_bytes, fits):
    """The longest pass lasts 540 s, which carries 648,000 bytes at 9,600 bit/s."""
    result = simulate(
        five_satellites(
            network={"gsl_rate_mbps": {"up": 0.0096, "down": 100}},
            workload={"transactions_per_s": 0.1, "transaction_bytes": 2500, "block_max_bytes": block_max_bytes},
        )
    )
    assert ("several passes, as the longest pass on its route carries 648,000 bytes" in warnings(result)) != fits
    assert (LOAD in warnings(result)) == fits
    largest = max(result.blocks.to_pylist(), key=lambda block: block["payload_bytes"] * block["final"])
    assert largest["final"]
    assert (largest["payload_bytes"] < 648_000) == fits


def test_the_headline_says_that_a_scenario_s_programs_did_not_run():
    result = run_matrix("pbft", constant(4, 10), 0.1, program=[{"command": ["etcd"]}])
    assert (
        answer(result).details[0]
        == "This is simulated pbft: the scenario's programs did not run (see quorbit emulate)."
    )
    assert result.warnings
    assert not other_warnings(result)
