"""Missed signatures, against hand calculations on fixed delays, and in every engine.

Near replicas are 10 ms apart, and 50 ms from the far one, which has too little stake to lead. Under Tendermint, a block
that is proposed at 0 has its prevotes at 20 ms, and is committed at 30. The far replica has the prevotes at 60, so its
precommit is back at 110 ms: 80 ms after the commit.
"""

from collections import defaultdict
from types import SimpleNamespace

import pytest

from quorbit import Observer, simulate
from quorbit.consensus.protocols.tendermint import NIL, PRECOMMIT, Tendermint
from quorbit.launch.launcher import Options
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.protocol import Broadcast, CollectedVotes, Vote
from quorbit.result.schema import all_keys
from quorbit.study.metrics.labels import label_metric
from quorbit.study.runs.row import row_of
from quorbit.study.verdict.moved_losses import describe_moved_losses
from quorbit.study.worlds.host_moves import MOVED
from quorbit.study.worlds.placements import FILED, FLOWN, ON_GROUND
from quorbit.virtual import assemble
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.laboratory import MS, constant, run_matrix
from tests.launch.instant_nodes import InstantNodes

FAR = 4


def table(name, count, weight):
    return {"name": name, "on": "laboratory", "count": count, "weight": weight}


def run(protocol="tendermint", wait_ms=None, duration_s=1.0, near=4, consensus=None, **more):
    delay_ns = constant(near + 1, 10)
    delay_ns[near, :near] = delay_ns[:near, near] = 50 * MS
    parameters = {} if wait_ms is None else {"timeout_commit_ms": wait_ms}
    more = {"committee": [table("near", near, 1000), table("far", 1, 1)], **more}
    consensus = {"delta_ms": 60, "parameters": parameters, **(consensus or {})}
    return run_matrix(protocol, delay_ns, duration_s, consensus=consensus, **more)


def missed(result, name="far"):
    rate = result.consensus.by_committee[name].missed_signatures
    return rate and (rate.count, rate.of)


def crash(replica, *window_s):
    return {"kind": "crash", "target": f"replica/{replica}", "window_s": list(window_s)}


@pytest.mark.parametrize(("wait_ms", "misses"), [(79.999, 8), (80, 0)])
def test_a_precommit_must_reach_the_next_proposer_within_its_wait(wait_ms, misses):
    """Blocks are proposed at 80 + 110 k ms. Nine are final, and the last has no successor yet."""
    result = run(wait_ms=wait_ms, duration_s=1.05)
    assert result.consensus.committed_blocks == 9
    assert (missed(result), missed(result, "near")) == ((misses, 8), (0, 32))


def test_the_last_final_block_counts_once_the_next_is_proposed():
    result = run(wait_ms=80, duration_s=1.08)
    assert (result.consensus.committed_blocks, missed(result)) == (9, (0, 9))


def test_a_proposer_has_the_wait_of_its_own_table():
    patient = table("near", 4, 1000) | {"parameters": {"timeout_commit_ms": 80}}
    assert missed(run(wait_ms=1, committee=[patient, table("far", 1, 1)])) == (0, 8)


def precommitting(change):
    """Return a Tendermint whose far replica sends `change(vote)` in place of its precommits."""

    class Changed(Tendermint):
        def emit(self, *effects):
            for effect in effects:
                vote = getattr(effect, "message", None)
                if self.me == FAR and isinstance(vote, Vote) and vote.phase == PRECOMMIT:
                    super().emit(*map(Broadcast, change(vote)))
                else:
                    super().emit(effect)

    return Changed


@pytest.mark.parametrize(
    ("change", "misses"),
    [
        (lambda vote: [Vote(PRECOMMIT, vote.view, vote.height, NIL)], 0),
        (lambda vote: [Vote(PRECOMMIT, vote.view, vote.height, b"another")], 6),
        (lambda vote: [Vote(PRECOMMIT, vote.view + 1, vote.height, vote.block)], 6),
    ],
    ids=["nil", "another block", "another round"],
)
def test_only_precommits_of_the_deciding_round_for_the_block_or_nil_count(change, misses):
    assert missed(run(wait_ms=100, protocol_class=precommitting(change))) == (misses, 6)


@pytest.mark.parametrize(("wait_ms", "misses"), [(89.999, 7), (90, 0)])
def test_a_replica_that_decides_without_voting_is_taken_to_vote_then(wait_ms, misses):
    """It has the quorum of precommits at 70 ms, so its own would be back at 120."""
    assert missed(run(wait_ms=wait_ms, protocol_class=precommitting(lambda vote: []))) == (misses, 7)


class FarCommits(Observer):
    """Notes when each height was proposed, and when the far replica committed it."""

    def __init__(self):
        self.proposed_ns, self.committed_ns = {}, {}

    def proposed(self, now_ns, replica, block, message):
        self.proposed_ns[block.height] = now_ns

    def committed(self, now_ns, replica, block):
        if replica == FAR:
            self.committed_ns[block.height] = now_ns


def test_a_replica_that_lags_misses_the_heights_that_it_has_not_reached():
    """Its vote for a height can only leave after it has committed the one before, and takes 50 ms."""
    seen = FarCommits()
    result = run(wait_ms=200, duration_s=3, fault=[crash(FAR, 0.4, 0.7)], observers=[seen])
    proposed_ns, committed_ns = seen.proposed_ns, seen.committed_ns
    late = [each for each in proposed_ns if each > 2 and committed_ns[each - 2] + 50 * MS > proposed_ns[each]]
    assert len(late) > 0
    assert missed(result)[0] == len(late) + 1  # and the height for which it was down


@pytest.mark.parametrize("kind", [{"kind": "one_way_partition"}, {"kind": "outgoing_loss", "rate": 1.0}])
def test_no_vote_is_estimated_for_a_replica_whose_messages_are_lost(kind):
    fault = [{"target": "replica/4", "window_s": [0], **kind}]
    assert missed(run(wait_ms=100, protocol_class=precommitting(lambda vote: []), fault=fault)) == (0, 0)


def test_a_proposer_after_a_view_change_has_stopped_collecting():
    """It proposes long after the far precommit has come, but takes none after its commit wait."""
    committee = [table("down", 1, 1000), table("near", 4, 1000), table("far", 1, 1)]
    for wait_ms, share in ((79, 1), (80, 0)):
        result = run(wait_ms=wait_ms, near=5, duration_s=2, committee=committee, fault=[crash(0, 0)])
        assert result.consensus.view_changes > 1
        assert [each.missed_signatures.value for each in result.consensus.by_committee.values()] == [1, 0, share]


class Late(Tendermint):
    def choose_wait_ns(self, waited_ns):
        return max(0, 150 * MS - waited_ns)


@pytest.mark.parametrize(("wait_ms", "share"), [(79.999, 1), (80, 0)])
@pytest.mark.parametrize(("protocol", "propose_empty"), [(Tendermint, False), (Late, True)], ids=["idle", "late"])
def test_a_proposer_that_waits_for_another_reason_has_stopped_collecting(protocol, propose_empty, wait_ms, share):
    parameters = {"timeout_commit_ms": wait_ms, "propose_empty": propose_empty}
    result = run(consensus={"parameters": parameters}, protocol_class=protocol, workload={"transactions_per_s": 0})
    assert not result.consensus.view_changes
    assert result.consensus.block_interval_ms.mean > 130
    assert [each.missed_signatures.value for each in result.consensus.by_committee.values()] == [0, share]


def test_a_proposer_that_restarts_waits_again():
    """The first block is committed at 90 ms, and the far precommit is due at 170, which is 20 ms after the wait."""
    proposer = run(wait_ms=60, duration_s=0.3).blocks["proposer"][1].as_py()
    assert missed(run(wait_ms=60, duration_s=0.2)) == (1, 1)
    assert missed(run(wait_ms=60, duration_s=0.2, fault=[crash(proposer, 0.1, 0.12)])) == (0, 1)


@pytest.mark.parametrize(("window_s", "misses"), [((0.3, 0.32), 1), ((0.3, 0.31), 0), ((0.311, 0.32), 0)])
def test_a_proposer_lacks_the_votes_that_came_while_it_was_down(window_s, misses):
    """The first block is proposed at 200 ms, and the far precommit is due at 310. The proposer does not fetch it."""
    proposer = run(wait_ms=200, duration_s=0.5).blocks["proposer"][1].as_py()
    consensus = {"parameters": {"timeout_commit_ms": 200, "fetch_on_restart": False}}
    result = run(consensus=consensus, fault=[crash(proposer, *window_s)])
    assert missed(result) == (misses, 3)


def test_a_proposer_that_decides_by_a_certificate_has_its_votes():
    """It is down while the first block is decided, and learns of it from each `Standing`, the far one's too."""
    proposer = run(wait_ms=200, duration_s=0.5).blocks["proposer"][1].as_py()
    result = run(wait_ms=200, duration_s=0.65, fault=[crash(proposer, 0.215, 0.32)])
    assert result.blocks["proposer"][1].as_py() == proposer
    assert (missed(result), missed(result, "near")) == ((0, 1), (0, 4))


@pytest.mark.parametrize(
    "fault",
    [
        {"kind": "byzantine", "behaviour": "silent"},
        {"kind": "byzantine", "behaviour": "wrong_signature"},
        {"kind": "partition"},
        {"kind": "one_way_partition"},
        {"kind": "crash"},
    ],
    ids=lambda fault: fault.get("behaviour", fault["kind"]),
)
def test_a_vote_that_is_withheld_forged_or_lost_is_missed(fault):
    assert missed(run(wait_ms=100, fault=[{"target": "replica/4", "window_s": [0], **fault}])) == (6, 6)


@pytest.mark.parametrize("protocol", ["hotstuff", "jolteon", "hotstuff2", "monadbft"])
def test_a_chained_certificate_has_the_first_quorum(protocol):
    """That is three of the four near replicas."""
    result = run(protocol, duration_s=0.3)
    blocks = result.consensus.committed_blocks
    assert blocks > 10
    assert (missed(result), missed(result, "near")) == ((blocks, blocks), (blocks, 4 * blocks))


def test_a_chained_certificate_needs_the_far_vote_once_a_near_replica_is_down():
    committee = [table("down", 1, 1), table("near", 2, 1), table("far", 1, 1)]
    result = run("monadbft", near=3, duration_s=3, committee=committee, fault=[crash(0, 0)])
    assert result.consensus.view_changes
    assert [each.missed_signatures.value for each in result.consensus.by_committee.values()] == [1, 0, 0]


def tied(protocol="jolteon", duration_s=0.8, **tables):
    """Run equal tables of five and two replicas, all 2 ms apart. A certificate lacks two of the seven votes."""
    made = {"committee": [table("near", 5, 1), table("far", 2, 1)], "fault": [], **tables}
    made |= {"network": {"model": "fixed", "delay_ms": 2}, "compute": {"signatures": "modelled"}}
    return simulate(
        scenario(protocol, {"delta_ms": 3}, duration_s=duration_s, workload={"transactions_per_s": 0}, **made)
    )


def shares(result):
    return [each.missed_signatures.value for each in result.consensus.by_committee.values()]


@pytest.mark.parametrize(
    "options",
    [
        {"duration_s": 0.4},
        *(
            pytest.param({"protocol": each}, marks=pytest.mark.validate)
            for each in ("hotstuff", "hotstuff2", "monadbft")
        ),
        pytest.param({"fault": [{"kind": "duplicate", "target": "all", "rate": 1.0}]}, marks=pytest.mark.validate),
    ],
    ids=["jolteon", "hotstuff", "hotstuff2", "monadbft", "observed arrivals"],
)
def test_equal_tables_share_the_ties(options):
    result = tied(**options)
    (near, of_near), (far, of_far) = missed(result, "near"), missed(result)
    assert 7 * (near + far) == 2 * (of_near + of_far)
    assert shares(result) == pytest.approx([2 / 7, 2 / 7], abs=0.08)


def test_a_vote_that_is_late_by_a_microsecond_is_no_tie():
    """The slow replica signs only the certificates that it collects, and those of its own blocks."""
    slow = [{"kind": "slow", "target": "replica/6", "delay_ms": 0.001}]
    result = tied(duration_s=0.15, committee=[table("near", 6, 1), table("far", 1, 1)], fault=slow)
    assert shares(result)[1] == pytest.approx(5 / 7, abs=0.04)


def test_a_collector_that_takes_no_time_keeps_its_own_vote():
    """Its certificate leaves at the instant of the tie. The slow replica leads or collects for every other block."""
    slow = [{"kind": "slow", "target": "replica/3", "delay_ms": 0.001}]
    committee = [table("near", 3, 1), table("far", 1, 1)]
    count, of = missed(run_matrix("jolteon", constant(4, 2), 0.4, committee=committee, fault=slow))
    assert abs(2 * count - of) <= 2 < of


@pytest.mark.validate
def test_ties_are_shared_by_stake():
    """Two of three heavy votes complete the quorum. A light one comes before the second in half of all orders."""
    heavy = table("near", 4, 1000)
    first, last = (tied(committee=each) for each in ([table("far", 1, 1), heavy], [heavy, table("far", 1, 1)]))
    for result in (first, last):
        blocks = missed(result)[1]
        assert missed(result, "near") == (blocks, 4 * blocks)
        assert missed(result)[0] / blocks == pytest.approx(2 / 3, abs=0.1)


@pytest.mark.validate
def test_a_repeated_certificate_keeps_its_draw():
    """The leader after the crashed one repeats a certificate whose votes it has never received.

    Replica 4 leads or collects for two of five final blocks, and is one of four tied voters for the others.
    """
    committee = [table("near", 4, 1), table("far", 1, 1), table("last", 2, 1)]
    result = tied(duration_s=3, committee=committee, fault=[crash(0, 0)])
    assert shares(result)[1] == pytest.approx(3 / 5 / 4, abs=0.07)


def test_a_rule_that_finds_nothing_is_reported():
    class Misspelt(Tendermint):
        certificate_rule = CollectedVotes("precomit")

    warning = "missed signatures are not counted: certificate_rule found no quorum of 'precomit'"
    assert warning in run(duration_s=0.3, protocol_class=Misspelt).warnings
    assert not run(duration_s=0.3).warnings


def test_what_has_no_missed_signatures():
    assert missed(run("pbft", duration_s=0.2)) is None
    assert missed(run(duration_s=0.2, committee=[table("far", 5, 1)])) is None
    assert (
        missed(simulate(scenario(duration_s=0.3, fault=[], consensus={"epochs": {"length_s": 1, "count": 4}}))) is None
    )


def test_the_metric_has_a_label_and_a_direction():
    key = "consensus.by_committee.*.missed_signatures"
    label = label_metric(f"{key.replace('*', 'far')}.value", "")
    assert (label.noun, label.unit) == ("missed signatures of host group far", "%")
    assert [each.better for each in all_keys() if each.key == key] == ["less"]


def test_a_move_of_some_hosts_reports_it():
    result = run(wait_ms=70, duration_s=0.5, committee=[table("near", 4, 1000), table(f"far{MOVED}", 1, 1)])
    runs = {name: [row_of(result, "", name, 1)] for name in (ON_GROUND, FILED, FLOWN)}
    assert describe_moved_losses(SimpleNamespace(runs=runs)).startswith("The moved hosts miss 100")


def scenario(protocol="tendermint", consensus=None, **tables):
    parameters = {"timeout_commit_ms": 15} if protocol == "tendermint" else {}
    return make_scenario(
        {
            "duration_s": 1.5,
            "consensus": {"protocol": protocol, "delta_ms": 60, "parameters": parameters, **(consensus or {})},
            "committee": [table("near", 4, 1), table("far", 3, 1)],
            "network": {"model": "fixed", "delay_ms": 10},
            "fault": [{"kind": "slow", "target": "replica/6", "delay_ms": 13.1, "window_s": [0.2, 0.9]}],
            **tables,
        }
    )


RANDOM = {"model": "uniform", "delay_low_ms": 5, "delay_high_ms": 40}
GOSSIP = {"dissemination": "gossip", "gossip": {"peers": 3, "push": 16, "lazy": 0}}


class Arrivals(Observer):
    """The definition itself, for runs without view changes in which each replica precommits."""

    def __init__(self):
        self.came, self.proposals, self.voters = defaultdict(dict), {}, defaultdict(set)

    def sent(self, now_ns, envelope, due_ns, taken_ns):
        if envelope.message.kind == PRECOMMIT:
            self.voters[envelope.message.height].add(envelope.sender)
            self.received(taken_ns, envelope.sender, envelope)

    def received(self, now_ns, replica, envelope):
        if envelope.message.kind == PRECOMMIT:
            self.came[envelope.message.height, replica].setdefault(envelope.sender, now_ns)

    def proposed(self, now_ns, replica, block, message):
        self.proposals[block.height - 1] = replica, now_ns

    def missed(self, validators):
        return sum(
            self.came[height, proposer].get(each, at_ns + 1) > at_ns
            for height, (proposer, at_ns) in self.proposals.items()
            for each in validators
            if height
        )


@pytest.mark.parametrize(
    "tables",
    [
        {"network": {"model": "uniform", "delay_low_ms": 20, "delay_high_ms": 45}},
        {"network": {"model": "fixed", "delay_ms": 20, **GOSSIP}},
        {
            "network": {"model": "uniform", "delay_low_ms": 20, "delay_high_ms": 45},
            "fault": [{"kind": "duplicate", "target": "all", "rate": 1.0}],
        },
    ],
    ids=["random delays", "gossip", "duplicates"],
)
def test_it_is_what_an_observer_of_arrivals_counts(tables):
    seen, consensus = Arrivals(), {"parameters": {"timeout_commit_ms": 3}}
    result = simulate(scenario(consensus=consensus, **{"fault": [], **tables}), observers=[seen])
    assert all(len(seen.voters[height]) == 7 for height in seen.proposals if 0 < height < max(seen.proposals))
    assert missed(result)[0] == seen.missed(range(4, 7)) > 0
    assert missed(result, "near")[0] == seen.missed(range(4))


@pytest.mark.validate
def test_followers_change_nothing():
    followed = simulate(scenario(follower=[{"on": "laboratory", "count": 2}], compute={"sign_us": 0, "verify_us": 0}))
    assert missed(followed) == missed(simulate(scenario(compute={"sign_us": 0, "verify_us": 0})))
    assert missed(followed)[0]


@pytest.mark.validate
def test_batched_votes_stay_and_give_the_same(monkeypatch):
    made = scenario(network=RANDOM, fault=[crash(5, 0.3, 0.7)])
    events = simulate(made)
    monkeypatch.setattr(assemble, "BATCH_VOTES_FROM", 2)
    batched = simulate(made)
    assert batched.engine.name == "batched_votes"
    assert batched.consensus == events.consensus
    assert missed(batched)[0]


@pytest.mark.validate
@pytest.mark.parametrize(
    "tables",
    [
        {},
        {"protocol": "jolteon"},
        {"network": {**RANDOM, "model": "pairs", **GOSSIP}, "duration_s": 1},
        {"fault": [crash(5, 0.3003, 0.7007)]},
        {"application": {"name": "ledger"}},
    ],
    ids=["direct", "chained", "gossip", "crash", "application"],
)
async def test_the_logs_of_real_nodes_give_the_same(tables):
    made = scenario(**tables)
    real = InstantNodes(made, [(0, 1, 2), (3, 4, 5, 6)]).run()
    assert real.consensus == simulate(made).consensus
    assert missed(real)[0]


@pytest.mark.validate
def test_stepped_nodes_give_the_same():
    made = scenario(network=RANDOM, duration_s=0.6, fault=[])
    stepped = simulate_stepped(build_world(made), Options(processes=1))
    assert stepped.consensus == simulate(made).consensus
    assert missed(stepped)[0]
