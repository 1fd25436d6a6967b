"""Epochs and followers in virtual time: one chain across committees, the handover, and what cannot be combined."""

import json
from functools import cache

import numpy as np
import pytest

from quorbit import ScenarioError, simulate
from quorbit.cli import main
from quorbit.consensus.epochs.messages import InEpoch
from quorbit.consensus.epochs.participant import Participant
from quorbit.consensus.replica import Dag
from quorbit.emulate.requirements import check_for_emulation
from quorbit.fuzz.draw import draw_handovers
from quorbit.fuzz.trial import attempt
from quorbit.launch.supported_on_nodes import check_for_nodes
from quorbit.network.transport.paths import _delays_ns
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.result.model import Result
from quorbit.world.build import build_world
from tests.external.programs import small_scenario
from tests.ideal import make_scenario

DELAY_MS = 20
LABORATORY = {
    "duration_s": 2.2,
    "consensus": {"protocol": "pbft", "delta_ms": 40},
    "committee": [{"on": "laboratory", "count": 8}],
    "network": {"model": "fixed", "delay_ms": DELAY_MS},
    "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
}
EPOCHS = {"consensus.epochs": {"length_s": 0.8, "count": 4, "lead_s": 0.3, "state_bytes": 50_000}}
FOLLOWERS = {"committee": [{"on": "laboratory", "count": 4}], "follower": [{"on": "laboratory", "count": 4}]}
CLIENT = {"client": [{"at": "lab/7", "transactions_per_s": 100}]}
SHELL = {
    "name": "s",
    "planes": 18,
    "satellites_per_plane": 18,
    "phasing": 1,
    "altitude_km": 1000,
    "inclination_deg": 53,
}
ORBIT = {
    "duration_s": 50,
    "consensus": {"protocol": "pbft", "parameters": {"block_interval_ms": 4000}},
    "committee": [{"on": "s"}],
    "shell": [SHELL],
    "network": {"update_interval_s": 5},
    "compute": LABORATORY["compute"],
}
ORBIT_EPOCHS = {"consensus.epochs": {"length_s": 20, "count": 4, "state_bytes": 200_000}}
FACTS = {name: load_protocol(name).facts for name in PROTOCOLS}
FINAL = [name for name, facts in FACTS.items() if not facts.forks]
CHAINS = [name for name in FINAL if not isinstance(FACTS[name].shape, Dag) and not FACTS[name].by_plane]


def run(changes, tables=LABORATORY):
    result = simulate(make_scenario(tables, set=changes))
    assert result.ok, result.safety.violations
    return result


@cache
def plain_epochs():
    return run(EPOCHS)


def from_file(tmp_path, *rows, **more):
    file = tmp_path / "committees.csv"
    file.write_text("".join(",".join(f"lab/{host}" for host in row) + "\n" for row in rows), encoding="utf-8")
    return {"consensus.epochs": EPOCHS["consensus.epochs"] | {"select": "file", "file": str(file), **more}}


def crash(host, *window_s):
    return {"kind": "crash", "target": f"replica/{host}", "window_s": window_s}


def failed_checks(changes):
    return {check.name for check in simulate(make_scenario(LABORATORY, set=changes)).safety.checks if not check.ok}


# Epochs


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("protocol", CHAINS)
def test_each_protocol_hands_over_one_chain(protocol):
    result = run(EPOCHS | {"consensus.protocol": protocol, "consensus.epochs.count": 6})
    assert result.epochs.handovers == 2
    assert result.bound.ok
    assert all(check.applies for check in result.safety.checks if check.name in ("one chain", "epoch voters"))


def test_blocks_link_across_epochs_and_each_epoch_has_its_own_voters():
    result = plain_epochs()
    final = result.blocks.filter(result.blocks["final"]).sort_by("height")
    assert final["height"].to_pylist() == list(range(1, len(final) + 1))
    assert final["parent"].to_pylist()[1:] == final["block"].to_pylist()[:-1]
    assert sum(epoch.blocks for epoch in result.epochs.schedule) == len(final)
    assert {tuple(row) for row in result.voters.tolist()} == {tuple(epoch.voters) for epoch in result.epochs.schedule}
    assert (result.blocks["proposer"].to_numpy()[:, None] == result.voters).any(axis=1).all()
    assert result.consensus.finality_ms.p50 == 3 * DELAY_MS


def test_an_epoch_ends_with_the_first_block_that_is_proposed_after_its_scheduled_end():
    result = plain_epochs()
    proposed_s = result.blocks.filter(result.blocks["final"]).sort_by("height")["proposed_ns"].to_numpy() / 1e9
    last = result.epochs.schedule[0].blocks - 1
    assert proposed_s[last - 1] < 0.8 <= proposed_s[last]
    assert result.epochs.schedule[1].began_s == pytest.approx(proposed_s[last] + 3 * DELAY_MS / 1e3)


def test_new_voters_get_the_state_once_and_the_pause_is_two_delays_longer_than_a_block(tmp_path):
    handover = run(from_file(tmp_path, range(4), range(4, 8))).epochs.schedule[1].handover
    assert handover.new_voters == 4
    assert handover.by_kind["state_snapshot"] == pytest.approx(4 * 50_000, rel=0.02)
    assert handover.pause_ms == (2 + 3) * DELAY_MS  # attestations, the last block with its proof, and PBFT's phases


@pytest.mark.parametrize(("state_bytes", "parts"), [(32_000, 1), (128_000, 3)])
def test_without_a_lead_time_each_part_of_the_state_adds_a_round_trip_to_the_pause(tmp_path, state_bytes, parts):
    changes = from_file(tmp_path, range(4), range(4, 8), lead_s=0, state_bytes=state_bytes)
    handover = run(changes | {"duration_s": 1.3}).epochs.schedule[1].handover
    assert handover.pause_ms == handover.longest_pause_ms == (2 + 2 * parts + 3) * DELAY_MS


def test_no_transaction_of_a_client_is_lost_in_a_backlog(tmp_path):
    trace = tmp_path / "burst.csv"
    trace.write_text("at_s\n" + "0.6\n" * 40, encoding="utf-8")
    clients = {"client": [{"at": "lab/0", "trace": str(trace)}], "workload.block_max_bytes": 750}
    for faults in ([], [crash(0, 0.75)]):  # replica 0 is the one that took them in
        result = run(from_file(tmp_path, range(4), range(4, 8)) | clients | {"fault": faults, "duration_s": 3})
        assert result.workload.final == 40
        assert result.epochs.schedule[1].handover.by_kind["transaction_handover"] > 20 * 250


def test_voters_that_were_down_during_the_handover_join_late(tmp_path):
    faults = {"fault": [crash(4, 0.3, 1.2), crash(5, 0.3, 1.2)], "duration_s": 3, "expect.progress_after_s": 2.6}
    result = run(from_file(tmp_path, range(4), range(4, 8)) | faults)
    assert result.epochs.schedule[1].handover.pause_ms > 300
    assert result.consensus.downtime.without_quorum_s == pytest.approx(1.2 - result.epochs.schedule[1].began_s)
    assert result.epochs.handovers == 3


def test_a_leader_with_a_fast_clock_cannot_end_an_epoch_early():
    skew = {"kind": "byzantine", "behaviour": "clock_skew", "target": "replica/0", "delay_ms": 700}
    result = run(EPOCHS | {"fault": [skew]})
    assert result.network.rejected["malformed"] > 0
    assert result.epochs.schedule[1].began_s > 0.8


def test_forged_proofs_are_rejected():
    liar = {"kind": "byzantine", "behaviour": "weak_certificate", "target": "replica/1"}
    result = run(EPOCHS | {"follower": FOLLOWERS["follower"], "fault": [liar]})
    assert result.network.rejected["weak_certificate"] > 0
    assert result.followers.received_share > 0.8


def test_new_voters_reach_the_state_of_the_application_and_its_snapshot_is_the_state_size(tmp_path):
    changes = from_file(tmp_path, range(4), range(4, 8)) | {"application": {}, "duration_s": 1.3}
    del changes["consensus.epochs"]["state_bytes"]
    result = run(changes | {"client": [{"at": "lab/7", "transactions_per_s": 30}]})
    assert next(check for check in result.safety.checks if "state" in check.name).applies
    assert result.application.position == result.consensus.committed_blocks
    empty = run(from_file(tmp_path, range(4), range(4, 8), state_bytes=0) | {"duration_s": 1.3})
    sizes = [each.epochs.schedule[1].handover.by_kind["state_snapshot"] for each in (empty, result)]
    assert sizes[1] > sizes[0] + 4 * 100


def test_starting_without_the_proof_fails_a_check(monkeypatch):
    def attest(self, is_checkpoint):  # a voter takes its own commit for a proof
        if self._closed:
            self._head.epoch, self._head.base, self._head.anchor = (
                self._head.epoch + 1,
                self._head.position,
                self._head.block,
            )
            self._closed = False
            self._enter_epoch({})

    monkeypatch.setattr(Participant, "_attest", attest)
    assert "epoch voters" in failed_checks(EPOCHS | {"committee.0.count": 4})


@pytest.mark.validate
def test_the_fuzzer_finds_a_host_that_accepts_the_votes_of_an_old_epoch(monkeypatch):
    receive = Participant.receive

    def ignore_the_epoch(self, sender, message, now_ns):
        if isinstance(message, InEpoch) and message.epoch < self._head.epoch:
            message = type(message)(self._head.epoch, message.message, signature=message.signature)
        return receive(self, sender, message, now_ns)

    tables = draw_handovers("jolteon", 1, 67)  # one of the few in which an old vote arrives in time to count
    monkeypatch.setattr(Participant, "receive", ignore_the_epoch)
    assert "certificate soundness" in attempt(tables).failed


@pytest.mark.validate
@pytest.mark.parametrize("protocol", ["raft", "pbft", "jolteon", "simplex"])
@pytest.mark.ci_cases("pbft", "raft")
def test_the_fuzzer_finds_nothing_around_the_handovers(protocol):
    trial = attempt(draw_handovers(protocol, 1, 17))
    assert not trial.failed, trial.sentences
    assert trial.blocks


# Followers


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("protocol", FINAL)
def test_followers_get_each_block_of_each_protocol(protocol):
    result = run(FOLLOWERS | {"consensus.protocol": protocol, "duration_s": 1, "committee.0.count": 6})
    assert result.followers.received_share > 0.8
    assert result.followers.t50_ms.p50 >= (1 if FACTS[protocol].crashes_only else 2) * DELAY_MS
    assert (result.committee_size, len(result.replicas)) == (6, 10)


def test_followers_have_a_block_two_delays_after_the_voters_also_with_stakes_and_clients():
    staked = [{"on": "laboratory", "count": 2, "weight": weight} for weight in (2, 3)]
    result = run(FOLLOWERS | CLIENT | {"committee": staked, "duration_s": 1})
    assert result.followers.finality_ms.p50 == result.consensus.finality_ms.p50 + 2 * DELAY_MS
    assert result.workload.final_share > 0.7


@pytest.mark.parametrize("changes", [FOLLOWERS, EPOCHS | {"follower": FOLLOWERS["follower"], "committee.0.count": 4}])
def test_a_follower_catches_up_after_sleeping_and_when_its_voter_is_down(changes):
    result = run(changes | {"fault": [crash(4, 0.2, 1.2), crash(1, 0.1)], "expect.progress_after_s": 1.8})
    assert result.followers.most_behind <= 3


# In orbit


@pytest.mark.validate
def test_voters_with_followers_send_over_the_full_model():
    tables = ORBIT | {"committee": [{"on": "s", "count": 4}], "follower": [{"on": "s", "count": 10}], "duration_s": 2}
    result = simulate(make_scenario(tables | {"consensus": {"protocol": "hotstuff"}, "network": {"model": "full"}}))
    assert result.followers.finality_ms.p50 > result.consensus.finality_ms.p50


def test_routes_by_sender_equal_the_routes_between_all_pairs():
    tables = ORBIT | {"committee": [{"on": "s", "count": 7}], "ground_station": [{"name": "tokyo"}]}
    tables |= {"client": [{"at": "gs/tokyo", "transactions_per_s": 1}], "network": {"access_jitter_ms": 1}}
    lazy = build_world(make_scenario(tables | {"follower": [{"on": "ground"}]})).all_delays
    dense = build_world(make_scenario(tables | {"committee": [*tables["committee"], {"on": "ground"}]})).all_delays
    one, other = lazy.at(17_000_000_000), dense.at(17_000_000_000)
    for name in ("delay_ns", "hops", "ns_per_byte"):
        assert np.array_equal(getattr(one, name), getattr(other, name)), name
    assert np.array_equal(one.jitter.draws, other.jitter.draws)
    amount = np.random.default_rng(1).random(other.delay_ns.shape)
    assert np.allclose(one.routes.load(amount), other.routes.load(amount))
    assert one.routes.path(8, 3) == other.routes.path(8, 3)
    for pair in ((2, 5), (8, 3)):  # a transport reads single delays, also from a client
        assert _delays_ns(one, *pair) == _delays_ns(other, *pair)


def test_a_compact_committee_has_the_shortest_routes_from_the_satellite_above_its_centre():
    world = build_world(
        make_scenario(ORBIT, set={"committee": [{"on": "s", "select": "compact", "near": "Paris", "count": 5}]})
    )
    spread = build_world(make_scenario(ORBIT, set={"committee.0.count": 5}))
    assert world.delays.at(0).hops.max() <= 2 < spread.delays.at(0).hops.max()


def test_sunlit_voters_never_sleep_in_eclipse():
    epochs = {"consensus.epochs": {"length_s": 900, "count": 4, "select": "sunlit"}, "duration_s": 4000}
    eclipse = {"fault": [{"kind": "crash", "target": "shell/s", "during": "shadow"}]}
    world = build_world(make_scenario(ORBIT, set=epochs | eclipse))
    asleep = [(each.window.begin_ns, each.window.end_ns, each.target.replicas) for each in world.episodes[0]]
    assert asleep
    for epoch, voters in enumerate(world.membership.committees):
        begin_ns, end_ns = epoch * 900 * 10**9, (epoch + 1) * 900 * 10**9
        assert not any(
            hosts & set(voters) for since, until, hosts in asleep if since < end_ns and (until or np.inf) > begin_ns
        )


@pytest.mark.validate
@pytest.mark.parametrize(
    "changes",
    [
        {"network.transport.kind": "tcp"},
        {"network.transport.kind": "quic", "network.model": "links", "network.transport.lanes": "by_type"},
        {"network.model": "links"},
        {"network.loss": 0.02, "compute.verification": "aggregate", "consensus.protocol": "hotstuff", "duration_s": 90},
        {"consensus.protocol": "jolteon", "consensus.leaders": "recent_voters", "duration_s": 70},
        {"consensus.protocol": "jolteon", "consensus.leaders": "until_timeout", "duration_s": 70},
        {
            "ground_station": [{"name": "paris", "customer": True}, {"name": "london"}],
            "network.hybrid": True,
            "client": [{"at": "net/paris", "transactions_per_s": 1}],
        },
    ],
)
def test_epochs_and_followers_work_with_other_features(changes):
    result = run(ORBIT_EPOCHS | {"follower": [{"on": "s", "count": 3}]} | changes, ORBIT)
    assert result.epochs.handovers >= 2
    assert result.followers.received_share > 0.8
    assert "client" not in changes or result.workload.confirmation_ms.p50 > result.consensus.transaction_latency_ms.p50


@pytest.mark.validate
def test_a_stored_run_with_epochs_opens_and_has_a_report(tmp_path, capsys):
    result = run(ORBIT_EPOCHS | {"follower": [{"on": "s", "count": 3}]}, ORBIT)
    result.write(tmp_path)
    assert Result.read(tmp_path).epochs.to_dict() == result.epochs.to_dict()
    for command in ("report", "trace"):
        assert main([command, str(tmp_path)]) == 0
    assert "vote for" in capsys.readouterr().out


@pytest.mark.parametrize("interval_ms", [150, 400])
def test_confirmation_without_the_wait_counts_message_delays_whatever_the_block_interval(interval_ms):
    changes = {"consensus.parameters": {"block_interval_ms": interval_ms}, "consensus.delta_ms": 500}
    result = run(EPOCHS | CLIENT | changes | {"consensus.epochs.length_s": 3, "client.0.transactions_per_s": 20})
    # To a voter, on to the leader, PBFT's three phases and the reply. The first or second may be at one place.
    workload = result.workload
    assert round(workload.confirmation_without_wait_ms.max) in (5 * DELAY_MS, 6 * DELAY_MS)
    assert workload.confirmation_without_wait_ms.mean == pytest.approx(workload.confirmation_without_wait_ms.max, abs=1)
    assert workload.confirmation_ms.mean > workload.confirmation_without_wait_ms.mean + interval_ms / 4


# Mistakes


@pytest.mark.parametrize(
    ("changes", "key"),
    [
        (EPOCHS | {"consensus.protocol": "mysticeti"}, "consensus.epochs.*cannot be combined with mysticeti"),
        (EPOCHS | {"consensus.protocol": "orbitbft"}, "consensus.epochs.*cannot be combined with orbitbft"),
        (EPOCHS | {"consensus.protocol": "autobahn"}, "consensus.epochs.*cannot be combined with autobahn"),
        (FOLLOWERS | {"network": {"model": "internet"}}, r"network.model.*cannot be combined with \[\[follower"),
        (EPOCHS | {"committee": [{"on": "laboratory", "count": 4, "weight": w} for w in (1, 2)]}, "committee.weight"),
        (EPOCHS | CLIENT | {"workload.share": "none"}, "workload.share"),
        (EPOCHS | CLIENT | {"client.0.to": "replica/0"}, "client.0.to"),
        (EPOCHS | {"consensus.epochs.count": 9}, "consensus.epochs.count"),
        (EPOCHS | {"consensus.epochs.count": 1}, "at least 2 replicas"),
        (EPOCHS | {"consensus.epochs.length_s": 1e-6}, "consensus.epochs.length_s"),
        (EPOCHS | {"consensus.epochs.select": "sunlit"}, "consensus.epochs.select"),
        (EPOCHS | {"consensus.epochs.select": "file"}, "consensus.epochs.file"),
        (EPOCHS | {"consensus.epochs.near": "Paris"}, "consensus.epochs.near"),
    ],
)
def test_what_cannot_work_is_refused_with_its_key(changes, key):
    with pytest.raises(ScenarioError, match=key):
        make_scenario(LABORATORY, set=changes)


def check_for_serving(scenario):
    check_for_nodes(scenario, served=True)


BYZANTINE = {"kind": "byzantine", "target": "replica/0"}
TWINS = BYZANTINE | {"behaviour": "twins", "leaders": [0], "partitions": [[[0, 1, 2, 3, 4]]]}
COMBINED = ".*cannot be combined with TABLE"


@pytest.mark.parametrize(("feature", "table"), [(EPOCHS, "consensus.epochs"), (FOLLOWERS, "follower")])
@pytest.mark.parametrize(
    ("changes", "check", "text"),
    [
        ({"consensus.protocol": "longest_chain"}, None, "TABLE.*needs a proof of finality"),
        *(
            ({"network.dissemination": name}, None, f"network.dissemination{COMBINED}")
            for name in ("gossip", "flood", "multicast", "shreds")
        ),
        ({"network.compact.enabled": True}, None, f"network.compact.enabled{COMBINED}"),
        ({"workload.batches": {}}, None, f"workload.batches{COMBINED}"),
        ({"network.store_and_forward": True}, None, f"network.store_and_forward{COMBINED}"),
        ({"network": {"model": "contacts"}}, None, f"network.model{COMBINED}"),
        ({"fault": [BYZANTINE | {"behaviour": "censor", "victims": "lab/1"}]}, None, f"behaviour{COMBINED}"),
        ({"fault": [TWINS]}, None, f"leaders{COMBINED}"),
        ({"program": [{"command": ["true"]}]}, check_for_emulation, "TABLE.*emulate does not support"),
        ({}, check_for_serving, "TABLE.*cannot be served"),
    ],
)
def test_features_that_need_every_host_to_vote_are_refused(feature, table, changes, check, text):
    check = check or (lambda scenario: None)
    with pytest.raises(ScenarioError, match=text.replace("TABLE", rf"\[*{table}")):
        check(make_scenario(LABORATORY, set=changes | feature))


def test_sky_describes_the_voters_of_the_requested_time(tmp_path, capsys):
    file = tmp_path / "scenario.toml"
    file.write_text(make_scenario(LABORATORY, set=from_file(tmp_path, range(4), range(4, 8))).toml(), encoding="utf-8")
    for at_s, first, text in ((0, 0, "epoch 0,"), (1, 4, "epoch 1, which is scheduled from 0.8"), (9, 0, "duration_s")):
        assert main(["sky", str(file), "--at", str(at_s), "--json"]) == 0
        out, err = capsys.readouterr()
        assert {row["source"] for row in json.loads(out)["delays"]} == {f"lab/{first + seat}" for seat in range(4)}
        assert text in err


def test_a_client_may_send_to_a_follower_that_can_pass_on_transactions():
    changes = FOLLOWERS | {"client": [{"at": "lab/7", "transactions_per_s": 30, "to": "replica/5"}], "duration_s": 0.6}
    assert run(changes).workload.final > 5
    for more in ({"workload.share": "none"}, {"consensus.protocol": "mysticeti"}):
        with pytest.raises(ScenarioError, match=r'to = "replica/5": is a follower, which cannot pass'):
            make_scenario(LABORATORY, set=changes | more)
    client = {"at": "sat/s/00/00", "transactions_per_s": 1, "to": "replica/5"}
    overlapping = {"committee.0.count": 4, "follower": [{"on": "s", "count": 2, "select": "first"}], "client": [client]}
    with pytest.raises(ScenarioError, match=r"matches nothing; this run has replica/0 to replica/4"):
        build_world(make_scenario(ORBIT, set=overlapping | {"committee.0.select": "spread"}))


def test_a_replica_program_is_refused(tmp_path):
    with pytest.raises(ScenarioError, match=r"consensus.command.*cannot be combined with \[\[follower"):
        small_scenario(tmp_path, **FOLLOWERS)


@pytest.mark.parametrize(("row", "text"), [((0, 1, 2, 9), '"lab/9" is no candidate'), ((0, 1, 2, 2), "3 different")])
def test_a_wrong_row_of_the_committee_file_is_refused_with_its_line(tmp_path, row, text):
    with pytest.raises(ScenarioError, match=rf"committees.csv:2: .*{text}"):
        build_world(make_scenario(LABORATORY, set=from_file(tmp_path, range(4), row)))
