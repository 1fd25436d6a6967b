"""Handovers between epochs in which messages are lost, hosts are down, or the chain is behind its schedule.

Also the forms of a file of committees.
"""

import pytest

from quorbit import ScenarioError, simulate
from quorbit.adversary import Byzantine
from quorbit.bounds.prediction import scenario_bound
from quorbit.consensus.epochs import assembly
from quorbit.consensus.epochs.chain_server import ChainServer
from quorbit.consensus.epochs.instance import stamped
from quorbit.consensus.epochs.messages import StatePart, StateSnapshot
from quorbit.consensus.epochs.participant import Participant
from quorbit.consensus.messages import MIN_ANSWER_BYTES
from quorbit.fuzz.trial import attempt
from quorbit.node.transactions.mempool_handover import CommitteeIntake
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.simulation.runs import failed

LABORATORY = {
    "consensus": {"protocol": "pbft", "delta_ms": 40},
    "committee": [{"on": "laboratory", "count": 16}],
    "network": {"model": "fixed", "delay_ms": 20},
    "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
}
OLD, NEW = range(4), range(4, 8)
STATE_BYTES = 50_000
PACED = {"consensus.parameters.block_interval_ms": 100}


def run(tmp_path, committees, changes, **epochs):
    result = run_unchecked(tmp_path, committees, changes, **epochs)
    assert result.ok, result.safety.violations
    return result


def run_unchecked(tmp_path, committees, changes, **epochs):
    """Run the given committees in turn. The last one stays until the run ends."""
    file = tmp_path / "committees.csv"
    rows = [*committees, *[committees[-1]] * 40]
    file.write_text("".join(",".join(f"lab/{host}" for host in row) + "\n" for row in rows), encoding="utf-8")
    table = {
        "select": "file",
        "file": str(file),
        "count": 4,
        "length_s": 0.8,
        "lead_s": 0.3,
        "state_bytes": STATE_BYTES,
    }
    return simulate(make_scenario(LABORATORY, set={"consensus.epochs": table | epochs} | changes))


def crash(hosts, *window_s):
    return {"kind": "crash", "target": [f"replica/{host}" for host in hosts], "window_s": window_s}


def test_a_new_voter_asks_again_after_as_many_lost_snapshots_as_there_are_old_voters(tmp_path, monkeypatch):
    receive, lost = Participant.receive, []

    def lose_three_snapshots(self, sender, message, now_ns):
        if isinstance(message, StateSnapshot) and len(lost) < 3:
            lost.append(message)
            return []
        return receive(self, sender, message, now_ns)

    monkeypatch.setattr(Participant, "receive", lose_three_snapshots)
    # Replica 1 is down, so the second committee has no quorum without its new voter.
    result = run(tmp_path, [OLD, (0, 1, 2, 4)], {"fault": [crash([1], 0)], "duration_s": 9} | PACED, length_s=2)
    assert len(lost) == 3
    assert result.epochs.schedule[1].blocks > 0


@pytest.mark.parametrize(
    ("committee", "faults"),
    [
        (NEW, [crash(NEW, 0.8, 1.1)]),
        (NEW, [{"kind": "partition", "target": [f"replica/{host}" for host in NEW], "window_s": [0.8, 1.1]}]),
        ((0, 1, 2, 4), [crash([0], 0.65, 0.7)]),  # the leader stays, and misses the batch
    ],
)
def test_waiting_transactions_reach_voters_that_missed_them(tmp_path, committee, faults):
    trace = tmp_path / "burst.csv"
    trace.write_text("at_s\n" + "0.6\n" * 40, encoding="utf-8")
    changes = {"client": [{"at": "lab/3", "trace": str(trace)}], "workload.block_max_bytes": 1500}
    result = run(tmp_path, [OLD, committee], changes | {"fault": faults, "duration_s": 2.6})
    assert result.workload.final == 40


def late_transaction(tmp_path, *faults):
    """Return the keys of a run in which replica 3 takes in one transaction, just before its epoch ends."""
    trace = tmp_path / "late.csv"
    trace.write_text("at_s\n0.79\n", encoding="utf-8")
    client = {"at": "lab/3", "trace": str(trace)}
    return {"client": [client], "fault": faults, "duration_s": 4, "consensus.parameters.block_interval_ms": 200}


CUT_OFF = {"kind": "partition", "target": ["replica/3"], "window_s": [0.795, 2.5]}


def test_a_voter_that_is_cut_off_at_the_end_of_its_epoch_passes_on_its_transactions_later(tmp_path, monkeypatch):
    # Replica 3 never learns that its epoch has ended.
    receive = Participant.receive
    monkeypatch.setattr(Participant, "receive", lambda self, *event: [] if self._me == 3 else receive(self, *event))
    result = run(tmp_path, [OLD, NEW], late_transaction(tmp_path, CUT_OFF))
    assert result.workload.final == 1


def test_a_transaction_that_is_left_at_a_former_voter_fails_a_check(tmp_path, monkeypatch):
    monkeypatch.setattr(CommitteeIntake, "_send_parcel", lambda *arguments: None)
    changes = late_transaction(tmp_path, CUT_OFF | {"window_s": [0.795, 1]})
    result = run_unchecked(tmp_path, [OLD, NEW], changes)
    assert [check.name for check in result.safety.checks if not check.ok] == ["one chain"]
    assert "submitted at 0.790 s is stranded at replica 3" in result.safety.violations[0]


@pytest.mark.parametrize("fault", [crash([3], 0.82), CUT_OFF | {"window_s": [0.795]}])
def test_a_transaction_whose_replica_stays_unreachable_fails_no_check(tmp_path, fault):
    result = run(tmp_path, [OLD, NEW], late_transaction(tmp_path, fault))
    assert (result.workload.submitted, result.workload.final) == (1, 0)


def test_an_incoming_voter_gets_each_block_of_the_lead_time_once(tmp_path):
    changes = {"duration_s": 3.5} | PACED
    result = run(tmp_path, [OLD, NEW], changes, length_s=3, lead_s=2.5)
    once_bytes = len(NEW) * 2.5 * 1000 * 250
    assert result.epochs.schedule[1].handover.by_kind["final_blocks"] == pytest.approx(once_bytes, rel=0.15)


def test_an_incoming_voter_whose_source_crashes_gets_the_blocks_from_another(tmp_path):
    result = run(tmp_path, [OLD, NEW], {"duration_s": 1.3, "fault": [crash([3], 0.68)]}, state_bytes=MIN_ANSWER_BYTES)
    assert result.epochs.schedule[1].handover.joined_ms < 400


def test_a_leader_that_backdates_its_blocks_is_replaced_after_the_scheduled_end(tmp_path):
    liar = {"kind": "byzantine", "behaviour": "stale_certificate", "target": "replica/0"}
    result = run(tmp_path, [OLD, NEW], {"fault": [liar], "duration_s": 1.8} | PACED, length_s=0.3)
    retry_s, view_s = 0.1 + 10 * 0.04, 8 * 0.04
    assert 0.3 + retry_s < result.epochs.schedule[1].began_s < 0.3 + retry_s + view_s + 0.3


def test_a_voter_that_slept_through_the_end_gets_its_blocks_in_small_answers(tmp_path, monkeypatch):
    receive, sizes = Participant.receive, []

    def record_answers(self, sender, message, now_ns):
        if message.kind == "final_blocks":
            sizes.append(message.payload_bytes)
        return receive(self, sender, message, now_ns)

    monkeypatch.setattr(Participant, "receive", record_answers)
    # The second committee has no quorum without replica 3.
    changes = {"fault": [crash([3], 0.05, 1.2), crash([2], 1.15)], "duration_s": 2.2} | PACED
    result = run(tmp_path, [OLD], changes, length_s=1, lead_s=0)
    assert result.epochs.schedule[1].blocks > 0
    assert sizes[0] <= MIN_ANSWER_BYTES < max(sizes) < 0.6 * sum(sizes)
    assert sum(sizes) == pytest.approx(1000 * 250, rel=0.15)


def test_a_voter_that_has_fetched_the_blocks_up_to_one_proof_gets_the_later_ones_at_once(tmp_path):
    # The lead time adds proofs before the last one. The second committee has no quorum without replica 3.
    changes = {"fault": [crash([3], 0.05, 1.2), crash([2], 1.15)], "duration_s": 2.2} | PACED
    result = run(tmp_path, [OLD], changes, length_s=1, lead_s=0.4)
    restart_s, retry_s = 1.2, 0.1 + 10 * 0.04
    assert result.epochs.schedule[2].began_s < restart_s + 2 * retry_s


@pytest.mark.falls_behind  # the check allows time for a slow voter only if the scenario calls it Byzantine
@pytest.mark.parametrize("epochs", [{}, {"consensus.epochs": {"length_s": 10, "count": 3}}])
def test_a_follower_leaves_a_voter_that_sends_its_blocks_too_slowly(monkeypatch, epochs):
    push, held = ChainServer.push, {}

    def push_at_half_the_rate(self, after):
        if not self.subscribers or held.setdefault("server", self) is not self:
            return push(self, after)
        held.setdefault("messages", []).extend(push(self, after))
        return [held["messages"].pop(0)] if after % 2 else []

    monkeypatch.setattr(ChainServer, "push", push_at_half_the_rate)
    changes = {"committee.0.count": 3, "follower": [{"on": "laboratory", "count": 1}], "duration_s": 3.2}
    changes |= {"consensus.protocol": "raft", "consensus.delta_ms": 20} | epochs
    result = simulate(make_scenario(LABORATORY, set=changes))
    assert result.followers.finality_ms.max > 500
    assert result.followers.most_behind <= 3


@pytest.mark.parametrize("protocol", ["pbft", "raft"])
def test_epochs_that_are_shorter_than_a_timeout_follow_each_other_without_one(tmp_path, protocol):
    changes = {"duration_s": 1.5, "consensus.protocol": protocol}
    result = run(tmp_path, [OLD, NEW] * 5, changes, length_s=0.1, state_bytes=MIN_ANSWER_BYTES)
    assert result.epochs.handovers >= 8
    assert result.epochs.pause_ms.max <= 7 * 20
    assert any("consensus.epochs.length_s = 0.1" in each for each in result.warnings) == (protocol == "pbft")


def test_the_voters_of_a_late_epoch_fetch_the_state_only_once(tmp_path):
    committees = [OLD, NEW, range(8, 12), range(12, 16)]
    result = run(tmp_path, committees, {"duration_s": 5, "fault": [crash(NEW, 1.5, 3.5)]} | PACED)
    sent_bytes = sum(each.handover.by_kind.get("state_snapshot", 0) for each in result.epochs.schedule[1:4])
    assert sent_bytes == pytest.approx(12 * STATE_BYTES, rel=0.02)


@pytest.mark.parametrize("epochs", [{}, {"epochs": {"length_s": 0.3, "count": 4}}])
def test_the_fuzzer_reports_a_follower_that_never_catches_up(monkeypatch, epochs):
    tables = LABORATORY | {"duration_s": 1, "fault": [], "expect": {"progress_after_s": 0.2}}
    tables |= {"committee": [{"on": "laboratory", "count": 4}], "follower": [{"on": "laboratory", "count": 1}]}
    tables["consensus"] = tables["consensus"] | epochs
    assert not attempt(tables).failed
    receive = Participant.receive
    monkeypatch.setattr(Participant, "receive", lambda self, *event: [] if self._me == 4 else receive(self, *event))
    assert attempt(tables).sentences == ("recovery: replica 4 has committed nothing after 0.2 s",)


def test_the_bound_of_a_scenario_says_that_it_is_for_the_first_committee():
    found = scenario_bound(make_scenario(LABORATORY, set={"consensus.epochs": {"count": 4}}))
    assert "first epoch's voters" in found.warnings[-1]


def committees_in(tmp_path, text):
    file = tmp_path / "committees.csv"
    file.write_text(text, encoding="utf-8")
    epochs = {"select": "file", "file": str(file), "count": 2, "length_s": 1}
    world = build_world(make_scenario(LABORATORY, set={"consensus.epochs": epochs, "duration_s": 2}))
    return [[world.hosts[host] for host in voters] for voters in world.membership.committees]


@pytest.mark.parametrize(
    "text",
    [
        "Our committees\n\nfirst,second\nlab/3,lab/1\nlab/5,lab/7\n",
        "epoch,first,second\n1,lab/3,lab/1\n2,lab/5,lab/7\n",
        ",0,1\n0,lab/3,lab/1\n1,lab/5,lab/7\n",  # as pandas writes it
    ],
)
def test_a_file_of_committees_may_have_a_title_and_numbered_rows(tmp_path, text):
    assert committees_in(tmp_path, text) == [["lab/3", "lab/1"], ["lab/5", "lab/7"]]


def test_a_file_of_committees_that_skips_an_epoch_is_refused(tmp_path):
    with pytest.raises(ScenarioError, match=r"committees.csv:2: is numbered 2 instead of 1"):
        committees_in(tmp_path, "0,lab/3,lab/1\n2,lab/5,lab/7\n")


def test_a_state_whose_source_crashes_between_two_parts_comes_from_another(tmp_path):
    result = run(tmp_path, [OLD, NEW], {"duration_s": 1.9, "fault": [crash([3], 0.68)]} | PACED, state_bytes=10**6)
    assert result.epochs.schedule[1].handover.joined_ms is not None


def test_a_lost_part_of_the_state_is_requested_again(tmp_path, monkeypatch):
    receive, lost = Participant.receive, set()

    def lose_the_first_part(self, sender, message, now_ns):
        if isinstance(message, StatePart) and self._me not in lost:
            lost.add(self._me)
            return []
        return receive(self, sender, message, now_ns)

    monkeypatch.setattr(Participant, "receive", lose_the_first_part)
    result = run(tmp_path, [OLD, NEW], {"duration_s": 1.5} | PACED, state_bytes=64_000)
    assert result.epochs.schedule[1].handover.by_kind["state_snapshot"] == pytest.approx(4 * 96_000, rel=0.02)


def test_the_longest_pause_of_a_handover_includes_its_lead_time(tmp_path):
    faults = {"fault": [crash([1, 2], 0.5, 0.7)], "duration_s": 2.3} | PACED
    result = run(tmp_path, [OLD, NEW], faults, length_s=2, lead_s=1.8)
    assert result.epochs.longest_pause_ms.max == pytest.approx(result.consensus.longest_pause_ms)
    assert result.epochs.longest_pause_ms.max > 2 * result.epochs.pause_ms.max


def test_a_chain_that_is_epochs_behind_its_schedule_warns(tmp_path, monkeypatch):
    monkeypatch.setattr(Participant, "_is_backdated", lambda *_: False)
    liar = {"kind": "byzantine", "behaviour": "stale_certificate", "target": "replica/0"}
    result = run_unchecked(tmp_path, [OLD, NEW], {"fault": [liar], "duration_s": 1.15} | PACED, length_s=0.3)
    assert any(each.startswith("the chain fell 3 epochs behind its schedule") for each in result.warnings)


@pytest.mark.validate
def test_a_follower_that_fetches_past_the_end_of_an_epoch_asks_only_the_new_voters(tmp_path):
    committees = [  # their seats decide whose turn it is after the answer that ends an epoch
        [0, 1, 2, 4, 7, 8, 9],
        [3, 1, 5, 4, 10, 11, 9],
        [3, 0, 5, 8, 10, 11, 9],
        [1, 4, 6, 8, 10, 7, 9],
        [0, 4, 6, 8, 10, 7, 2],
        [0, 1, 9, 8, 10, 7, 2],
        [3, 4, 9, 8, 10, 5, 6],
        [3, 0, 2, 7, 11, 5, 6],
        [3, 0, 1, 4, 11, 10, 6],
        [3, 0, 8, 4, 11, 9, 6],
    ]
    file = tmp_path / "committees.csv"
    file.write_text("".join(",".join(f"lab/{host}" for host in row) + "\n" for row in committees), encoding="utf-8")
    partitions = [([0, 1, 3, 9, 10], [1.766, 2.316]), ([5, 13], [1.115, 2.249])]
    epochs = {"length_s": 0.579, "count": 7, "lead_s": 0.289, "state_bytes": 100_000}
    epochs |= {"select": "file", "file": str(file)}
    tables = {
        "seed": 583655807,
        "duration_s": 5.5,
        "consensus": {"protocol": "minimmit", "delta_ms": 40, "epochs": epochs},
        "committee": [{"on": "laboratory", "count": 12}],
        "follower": [{"on": "laboratory", "count": 3}],
        "network": {"model": "uniform", "delay_low_ms": 25, "delay_high_ms": 35},
        "workload": {"block_max_bytes": 100_000},
        "compute": {"signatures": "modelled", "sign_us": 500, "verify_us": 0},
        "fault": [crash(hosts, *window_s) | {"kind": "partition"} for hosts, window_s in partitions],
        "client": [{"at": "lab/7", "transactions_per_s": 40}],
        "application": {},
    }
    result = simulate(make_scenario(tables))
    assert result.consensus.committed_blocks > 50
    assert not result.safety.failures()


class Idle(Byzantine):
    name = "idle"
    does = "changes nothing"


def raft_with(tmp_path, committees, changes, attack=None):
    """Run Raft, whose first leader has seat 1, with that host as an attacker or not. Its peers lag a little."""
    faults = [{"kind": "byzantine", "behaviour": attack, "target": "replica/1"}] if attack else []
    faults.append({"kind": "slow", "delay_ms": 5, "target": ["replica/0", "replica/2", "replica/3"]})
    keys = {"consensus.protocol": "raft", "workload.transactions_per_s": 50, "duration_s": 2, "fault": faults}
    return run_unchecked(tmp_path, committees, keys | PACED | changes)


@pytest.mark.parametrize(
    ("committees", "changes"),
    [
        pytest.param([OLD], {}, id="it starts the next epoch first"),
        pytest.param([OLD, (4, 1, 6, 7)], {}, id="it stays among new voters"),
        pytest.param([OLD, NEW], {"follower": [{"on": "laboratory", "count": 1}]}, id="a follower commits first"),
    ],
)
def test_a_raft_leader_whose_attack_does_nothing_changes_neither_checks_nor_metrics(tmp_path, committees, changes):
    honest = raft_with(tmp_path, committees, changes)
    attacked = raft_with(tmp_path, committees, changes, f"{__name__}:Idle")
    assert attacked.ok, attacked.safety.violations
    assert attacked.epochs.handovers == 2
    assert attacked.workload.final == honest.workload.final > 80
    assert attacked.consensus.committed_blocks == honest.consensus.committed_blocks


def test_a_state_from_voters_that_are_all_byzantine_is_at_its_position_in_the_chain(tmp_path):
    fault = {"kind": "byzantine", "behaviour": f"{__name__}:Idle", "target": [f"replica/{host}" for host in OLD]}
    keys = {"consensus.protocol": "raft", "application.name": "ledger", "duration_s": 2, "fault": [fault]}
    client = {"client": [{"at": "lab/0", "transactions_per_s": 20}]}
    assert run(tmp_path, [OLD, NEW], keys | client | PACED, state_bytes=None).epochs.handovers == 2


def test_an_attacker_that_proves_its_own_blocks_must_still_continue_the_transactions(tmp_path, monkeypatch):
    monkeypatch.setattr(assembly, "stamped", lambda payloads, epoch, anchor=None: stamped(payloads, epoch))
    monkeypatch.setattr(assembly, "anchored", lambda valid, epoch, anchor: valid)
    result = raft_with(tmp_path, [OLD], {}, f"{__name__}:Idle")
    assert {"validity", "one chain"} <= failed(result)
