"""Bounds: equal to brute force, to an independent oracle, and to whole runs at zero load, to the nanosecond."""

from collections.abc import Callable, Sequence
from copy import replace
from itertools import combinations, pairwise
from typing import Any, Final

import numpy as np
import pytest
from hypothesis import assume, example, given, settings
from hypothesis import strategies as st
from hypothesis.extra.numpy import arrays

from quorbit.bounds.dag import DagRounds
from quorbit.bounds.earliest_arrival import PlanArrivals
from quorbit.bounds.prediction import monte_carlo_bound, scenario_bound
from quorbit.bounds.zero_load import (
    FAR,
    Arrive,
    Proposals,
    all_to_all,
    batches,
    chained,
    lockstep,
    rank,
    star,
    two_paths,
)
from quorbit.fuzz.draw import draw_for_campaign
from quorbit.network.arrays import UNREACHABLE, IntArray
from quorbit.network.delay_map import DelayMap, MatrixDelays
from quorbit.network.delivery.channel import Propagation
from quorbit.node.protocol_registry import load_protocol
from quorbit.protocol import Committee, Replica, ReplicaId, Seat
from quorbit.result.model import Result
from quorbit.scenario import Scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.cases import drawn, validated
from tests.ideal import make_scenario
from tests.laboratory import MS, ZERO_LOAD, Stepping, constant, run_matrix, world_over
from tests.papers.measured import measured
from tests.papers.oracle import leader_and_rounds, still, vote_to_next

PBFT_ROUNDS = 2
ROUNDS = {"pbft": PBFT_ROUNDS, "tendermint": PBFT_ROUNDS, "simplex": PBFT_ROUNDS, "minimmit": 1}
"""How often all vote to all."""
LINKS = 3
"""A block of chained HotStuff is final when the proposals of three more have arrived,"""
CHAINS = {"hotstuff": LINKS, "jolteon": 2, "hotstuff2": 2, "monadbft": 2}
"""one of a two-chain when those of two more have."""
SHORTEST_NS, LONGEST_NS = 5 * MS, 100 * MS
DECIDED_AFTER = 2
"""Rounds from a leader's block of Mysticeti to those that make it final."""
EPOCH_NS = 2 * 500 * MS + 1
"""Streamlet's, with the default Δ of 500 ms."""
ONE_MICROSECOND_NS = 1_000
REPLICA_2_IS_FAR_MS = [[0, 10, 40, 11], [10, 0, 40, 12], [40, 40, 0, 43], [11, 12, 43, 0]]


@st.composite
def matrices(draw: st.DrawFn, least: int = 4, most: int = 10) -> IntArray:
    """Delays that no geometry could have: asymmetric, and the direct way may be the longest."""
    n = draw(st.integers(least, most))
    delay_ns: IntArray = draw(arrays(np.int64, (n, n), elements=st.integers(SHORTEST_NS, LONGEST_NS)))
    np.fill_diagonal(delay_ns, 0)
    return delay_ns


def closed(delay_ns: IntArray) -> IntArray:
    """What routing makes of them (Floyd and Warshall): no way round is shorter."""
    routed = delay_ns.copy()
    for via in range(len(routed)):
        routed = np.minimum(routed, routed[:, via, None] + routed[None, via, :])
    return routed


def quorum_of(protocol: str, n: int) -> int:
    return Committee.of(n, resilience=load_protocol(protocol).facts.resilience).quorum


def over(delay_ns: IntArray) -> Arrive:
    """Arrivals over delays that stand still."""
    return lambda sent_ns, source, target: np.minimum(sent_ns + delay_ns[source, target], FAR)


def at_sending(plan: DelayMap) -> Arrive:
    """Arrivals with each delay read when the message is sent, as messages over routes have them."""
    delay_ns = np.vectorize(lambda at_ns, source, target: int(plan.at(at_ns).delay_ns[source, target]))
    return lambda sent_ns, source, target: sent_ns + delay_ns(sent_ns, source, target)


FOUR = Committee.of(4)


def block(start_ns: int, leaders: Sequence[int], n: int, down: Sequence[int] = ()) -> Proposals:
    """One block, which the first of the leaders proposes."""
    up = ~np.isin(np.arange(n), down)
    return Proposals(np.array([start_ns]), np.array([leaders]), up[None])


def expected_commits(protocol: str, arrive: Arrive, quorum: int, n: int, seen: Any) -> IntArray:
    """[block, replica]: the bound of each block that a run made final, from its own proposal time; of Mysticeti's from
    the start of the run, as its rounds hang together."""
    committee = Committee.of(n, quorum=quorum)
    if protocol == "mysticeti":
        rounds = DagRounds.from_start(arrive, committee, int(seen.view.max()) + DECIDED_AFTER, 1, DECIDED_AFTER)
        return rounds.commits_ns(arrive, seen.view, seen.proposer, committee)
    turns = np.arange(n + 1 if protocol == "streamlet" else CHAINS.get(protocol, 0) + 1)
    leaders = (seen.view[:, None] + turns) % n
    leaders[:, 0] = seen.proposer
    proposals = Proposals(seen.proposed_ns, leaders, np.ones((len(leaders), n), dtype=np.bool_))
    if protocol in ROUNDS:
        return all_to_all(arrive, proposals, committee, ROUNDS[protocol], relayed=protocol == "simplex")
    if protocol == "streamlet":
        return lockstep(arrive, proposals, committee, EPOCH_NS)
    if protocol == "raft":
        return star(arrive, proposals, committee)
    return chained(arrive, proposals, committee, returned=protocol == "monadbft")


def assert_equal_to_bound(protocol: str, result: Result, arrive: Arrive, quorum: int, n: int) -> None:
    """Every block, at every replica, to the nanosecond; and the result says so."""
    seen = measured(result)
    assert len(seen.height) >= 2
    assert seen.committed_ns.tolist() == expected_commits(protocol, arrive, quorum, n, seen).tolist()
    bound = result.to_dict()["bound"]
    assert bound["finality_ms"] > 0
    assert (bound["ratio"], bound["ratio_min"]) == (1.0, 1.0)
    assert bound["check"] == f"ok: all {result.to_dict()['consensus']['finality_ms']['count']} blocks"
    assert result.ok


# Brute force: a phase ends with the luckiest quorum, over all quorums there are


def luckiest(arrivals: Sequence[int], quorum: int) -> int:
    """Of all sets of `quorum` voters, the one whose last vote comes first."""
    return min(max(voters) for voters in combinations(arrivals, quorum))


def brute_phase(spoke: list[int], delay: list[list[int]], quorum: int) -> list[int]:
    voters = range(len(spoke))
    return [
        max(spoke[j], luckiest([spoke[i] + (0 if i == j else delay[i][j]) for i in voters], quorum)) for j in voters
    ]


def brute_chain(delay: list[list[int]], leaders: list[int], quorum: int) -> list[int]:
    replicas = range(len(delay))
    start, held = 0, [0] * len(delay)
    for number, leader in enumerate(leaders):
        if number:
            votes = [held[i] + (0 if i == leader else delay[i][leader]) for i in replicas]
            start = max(held[leader], luckiest(votes, quorum))
        held = [max(held[j], start + (0 if j == leader else delay[leader][j])) for j in replicas]
    return held


def brute_returned_chain(delay: list[list[int]], leaders: list[int], quorum: int) -> list[int]:
    """When each replica holds all but the last block and knows that the last but one is certified."""
    replicas = range(len(delay))

    def arrives(start: int, source: int) -> list[int]:
        return [start + (0 if j == source else delay[source][j]) for j in replicas]

    held = known = arrives(0, leaders[0])
    for proposer, leader in pairwise(leaders):
        counted, told = (
            luckiest([held[i] + (0 if i == collector else delay[i][collector]) for i in replicas], quorum)
            for collector in (leader, proposer)
        )
        notice = arrives(told, proposer)
        proposal = arrives(max(held[leader], min(counted, notice[leader])), leader)
        known = [max(held[j], min(notice[j], proposal[j])) for j in replicas]
        held = [max(held[j], proposal[j]) for j in replicas]
    return known


def brute_dag(delay: list[list[int]], quorum: int, number: int, proposer: int) -> list[int]:
    """When each replica can commit one block of a DAG with a leader a round, if all make their first one at 0."""
    replicas = range(len(delay))
    made = [[0] * len(delay)]

    def heard(sent: list[int], j: int) -> list[int]:
        return [sent[i] + (0 if i == j else delay[i][j]) for i in replicas]

    def begin_another() -> None:
        sent, leader = made[-1], len(made) % len(delay)
        made.append([max(sent[j], heard(sent, j)[leader], luckiest(heard(sent, j), quorum)) for j in replicas])

    while len(made) < number:
        begin_another()
    here = [heard(made[number - 1], j)[proposer] for j in replicas]
    led = number
    # The first leader decides that has the block when it makes its own.
    while led % len(delay) != proposer if led == number else here[led % len(delay)] > made[led - 1][led % len(delay)]:
        led += 1
        begin_another()
    while len(made) < led + DECIDED_AFTER:
        begin_another()
    return [max(here[j], luckiest(heard(made[led + DECIDED_AFTER - 1], j), quorum)) for j in replicas]


@pytest.mark.validate
@given(matrices(least=1, most=5), st.data())
def test_all_to_all_is_the_luckiest_of_all_quorums(delay_ns: IntArray, data: st.DataObject) -> None:
    """Enumeration instead of order statistics, for every quorum size and up to three rounds of votes."""
    n = len(delay_ns)
    quorum, leader = data.draw(st.integers(1, n)), data.draw(st.integers(0, n - 1))
    committee = Committee.of(n, quorum=quorum)
    expected = [int(delay_ns[leader, j]) if j != leader else 0 for j in range(n)]
    held, ways_ns = expected, delay_ns * ~np.eye(n, dtype=np.bool_)
    certified = [luckiest([held[i] + int(ways_ns[i, j]) for i in range(n)], quorum) for j in range(n)]
    for rounds in range(4):
        assert all_to_all(over(delay_ns), block(0, [leader], n), committee, rounds).tolist() == [expected]
        expected = brute_phase(expected, delay_ns.tolist(), quorum)
    for _ in range(n):
        # A replica forwards the certificate only once it has the block.
        certified = [min(max(held[i], certified[i]) + int(ways_ns[i, j]) for i in range(n)) for j in range(n)]
    expected = brute_phase(list(map(max, held, certified, strict=True)), delay_ns.tolist(), quorum)
    assert all_to_all(over(delay_ns), block(0, [leader], n), committee, 2, relayed=True).tolist() == [expected]


@pytest.mark.validate
@given(matrices(least=1, most=5), st.data())
def test_chained_is_the_luckiest_of_all_quorums(delay_ns: IntArray, data: st.DataObject) -> None:
    """Any matrix, any leaders; a vote for a block waits for the block's parent."""
    n = len(delay_ns)
    quorum = data.draw(st.integers(1, n))
    committee = Committee.of(n, quorum=quorum)
    leaders = data.draw(st.lists(st.integers(0, n - 1), min_size=1, max_size=5))
    assert chained(over(delay_ns), block(0, leaders, n), committee).tolist() == [
        brute_chain(delay_ns.tolist(), leaders, quorum)
    ]
    assert chained(over(delay_ns), block(0, leaders, n), committee, returned=True).tolist() == [
        brute_returned_chain(delay_ns.tolist(), leaders, quorum)
    ]


@pytest.mark.validate
@given(matrices(least=1, most=5), st.data())
def test_a_star_is_the_luckiest_of_all_quorums(delay_ns: IntArray, data: st.DataObject) -> None:
    """Any matrix: the leader's block goes out, votes come back, and word of them goes out."""
    n = len(delay_ns)
    quorum, leader = data.draw(st.integers(1, n)), data.draw(st.integers(0, n - 1))
    there, back = delay_ns[leader].tolist(), delay_ns[:, leader].tolist()
    counted = luckiest([there[i] + back[i] for i in range(n)], quorum)
    expected = [max(there[j], counted + there[j]) for j in range(n)]
    assert star(over(delay_ns), block(0, [leader], n), Committee.of(n, quorum=quorum)).tolist() == [expected]


@pytest.mark.validate
@given(matrices(least=1, most=5), st.data())
def test_a_dag_is_the_luckiest_of_all_quorums(delay_ns: IntArray, data: st.DataObject) -> None:
    """Any matrix, any quorum, all blocks of the first rounds."""
    n = len(delay_ns)
    committee, rows = Committee.of(n, quorum=data.draw(st.integers(1, n))), range(4 * n)
    rounds = DagRounds.from_start(over(delay_ns), committee, 40, 1, DECIDED_AFTER)
    numbers, proposers = np.array([1 + row // n for row in rows]), np.array([row % n for row in rows])
    assert rounds.commits_ns(over(delay_ns), numbers, proposers, committee).tolist() == [
        brute_dag(delay_ns.tolist(), committee.quorum, 1 + row // n, row % n) for row in rows
    ]


# The independent oracle


@pytest.mark.validate
@given(matrices(), st.data())
def test_all_to_all_equals_the_oracle(delay_ns: IntArray, data: st.DataObject) -> None:
    """The reading list's oracle, written a second time, on any matrix."""
    n = len(delay_ns)
    quorum, leader = data.draw(st.integers(1, n)), data.draw(st.integers(0, n - 1))
    committee = Committee.of(n, quorum=quorum)
    theirs = leader_and_rounds(still(delay_ns), leader, quorum, PBFT_ROUNDS)
    assert all_to_all(over(delay_ns), block(7, [leader], n), committee, PBFT_ROUNDS).tolist() == [(theirs + 7).tolist()]


@pytest.mark.validate
@given(matrices().map(closed), st.data())
def test_chained_equals_the_oracle(delay_ns: IntArray, data: st.DataObject) -> None:
    """On what routing gives, where no child overtakes its parent and the oracle need not wait for it."""
    n = len(delay_ns)
    quorum, first = data.draw(st.integers(1, n)), data.draw(st.integers(0, n - 1))
    committee = Committee.of(n, quorum=quorum)
    leaders = [(first + later) % n for later in range(LINKS + 1)]
    theirs = vote_to_next(still(delay_ns), leaders, quorum).committed(LINKS)[0]
    assert chained(over(delay_ns), block(7, leaders, n), committee).tolist() == [(theirs + 7).tolist()]


# Votes by stake


@pytest.mark.validate
@given(matrices(least=1, most=5), st.data())
def test_with_stakes_a_phase_ends_with_the_luckiest_set_that_has_the_votes(
    delay_ns: IntArray, data: st.DataObject
) -> None:
    """By enumeration of all sets of replicas."""
    n = len(delay_ns)
    stakes = data.draw(st.lists(st.integers(1, 5), min_size=n, max_size=n))
    committee = Committee.of(n, weights=tuple(map(float, stakes)), by_stake=True)
    sets = [each for size in range(1, n + 1) for each in combinations(range(n), size)]
    quorums = [each for each in sets if committee.votes([*map(ReplicaId, each)]) >= committee.quorum]
    held = delay_ns[0]
    arrivals = held[:, None] + delay_ns
    counted = [max(held[j], min(arrivals[list(each), j].max() for each in quorums)) for j in range(n)]
    assert all_to_all(over(delay_ns), block(0, [0], n), committee, phases=1).tolist() == [counted]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("protocol", [*ROUNDS, *CHAINS, "streamlet", "mysticeti", "raft"])
@given(matrices(least=6, most=9).map(closed), st.data())
@drawn(2, 8)
@pytest.mark.ci_cases("tendermint", "minimmit", "hotstuff", "streamlet", "raft")
def test_with_stakes_too_runs_are_at_their_bound(protocol: str, delay_ns: IntArray, data: st.DataObject) -> None:
    """The bound of every block, whose leaders come by stake, to the nanosecond."""
    stakes = data.draw(st.lists(st.integers(1, 5), min_size=len(delay_ns), max_size=len(delay_ns)))
    committee = [{"on": "laboratory", "count": 1, "weight": stake} for stake in stakes]
    duration_s = 3.4 * EPOCH_NS / 1e9 if protocol == "streamlet" else 1.5
    result = run_matrix(protocol, delay_ns, duration_s, committee=committee)
    bound = result.to_dict()["bound"]
    assert (bound["ratio"], bound["ratio_min"]) == (1.0, 1.0)
    assert bound["check"] == f"ok: all {result.to_dict()['consensus']['finality_ms']['count']} blocks"
    assert result.ok


# Whole runs at zero load

EARLY_CERTIFICATE: Final = np.full((6, 6), 10_000_001) * ~np.eye(6, dtype=np.bool_)
"""Replica 4 has votes for the first block before it has the block, and is much nearer to replica 5 than the others."""
SLOW_TO_THE_LEADER: Final = np.full((7, 7), 5_000_000) * ~np.eye(7, dtype=np.bool_)
"""Those who are down would have a certificate first."""
SLOW_TO_THE_LEADER[5, 1], SLOW_TO_THE_LEADER[[4, 5, 6], [6, 2, 4]] = 10_000_001, 5_000_001
PAST_THE_DEAD: Final = np.full((4, 4), 5_000_000) * ~np.eye(4, dtype=np.bool_)
"""The way from replica 1 to replica 2 is shorter by way of replica 0, which is down."""
PAST_THE_DEAD[1, 2], PAST_THE_DEAD[2, 1], PAST_THE_DEAD[1, 3] = 10_000_001, 10_000_000, 5_000_001
EARLY_CERTIFICATE[1, 4], EARLY_CERTIFICATE[2, 5], EARLY_CERTIFICATE[[3, 4], [4, 5]] = 25_000_003, 20_000_002, 5_000_000

LATE_BLOCK: Final = np.full((4, 4), 5_000_000) * ~np.eye(4, dtype=np.bool_)
"""Replica 0 has a certificate for the first block before it has the block, which it needs before it sends that on."""
LATE_BLOCK[1, 0], LATE_BLOCK[2, 1], LATE_BLOCK[2, 3] = 20_000_001, 15_000_001, 10_000_001


def run_few_blocks(protocol: str, delay_ns: IntArray, **tables: Any) -> Result:
    """Long enough for two blocks at the slowest replica."""
    n = len(delay_ns)
    first, committee = block(0, [later % n for later in range(LINKS + 1)], n), Committee.of(n)
    last_ns = max(
        all_to_all(over(delay_ns), first, committee, PBFT_ROUNDS).max(), chained(over(delay_ns), first, committee).max()
    )
    return run_matrix(protocol, delay_ns, 2.5 * float(last_ns) / 1e9, **tables)


@pytest.mark.validate
@given(matrices())
@drawn(10, 40)
def test_pbft_runs_at_its_bound_on_any_matrix(delay_ns: IntArray) -> None:
    """Asymmetric and non-metric delays between 4 to 10 replicas, to the nanosecond."""
    n = len(delay_ns)
    assert_equal_to_bound("pbft", run_few_blocks("pbft", delay_ns), over(delay_ns), Committee.of(n).quorum, n)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("protocol", [*CHAINS, "mysticeti"])
@given(matrices().map(closed))
@drawn(10, 40)
def test_chains_and_dags_run_at_their_bound_on_routed_matrices(protocol: str, delay_ns: IntArray) -> None:
    """Asymmetric delays closed under shortest paths between 4 to 10 replicas, to the nanosecond."""
    n = len(delay_ns)
    assert_equal_to_bound(protocol, run_few_blocks(protocol, delay_ns), over(delay_ns), Committee.of(n).quorum, n)


@given(matrices(least=3).map(closed))
@drawn(10, 20)
def test_raft_runs_at_its_bound_on_routed_matrices(delay_ns: IntArray) -> None:
    """Where no block overtakes the one before, to the nanosecond, at the leader as at its followers."""
    n, consensus = len(delay_ns), {"delta_ms": LONGEST_NS / MS}
    result = run_matrix("raft", delay_ns, 7 * float(delay_ns.max()) / 1e9, consensus=consensus)
    assert_equal_to_bound("raft", result, over(delay_ns), quorum_of("raft", n), n)


@pytest.mark.validate
@given(matrices().map(closed))
@drawn(10, 20)
def test_tendermint_runs_at_its_bound_on_routed_matrices(delay_ns: IntArray) -> None:
    """As HotStuff: where no proposal can overtake the votes that decide the height before, to the nanosecond."""
    n = len(delay_ns)
    result = run_few_blocks("tendermint", delay_ns)
    assert_equal_to_bound("tendermint", result, over(delay_ns), Committee.of(n).quorum, n)


@pytest.mark.validate
@given(matrices())
@settings(max_examples=12)
def test_tendermint_decides_its_first_block_at_its_bound_on_any_matrix(delay_ns: IntArray) -> None:
    """A replica prevotes a later one only when it has decided the one before, which may be late, but never early."""
    n = len(delay_ns)
    result = run_few_blocks("tendermint", delay_ns)
    seen = measured(result)
    bound = expected_commits("tendermint", over(delay_ns), Committee.of(n).quorum, n, seen)
    # Who hears of the block after everybody's votes decides at once, and others wait in vain for its precommit.
    upon_proposal = seen.committed_ns[0] == seen.proposed_ns[0] + delay_ns[seen.proposer[0]]
    assert upon_proposal.any() or seen.committed_ns[0].tolist() == bound[0].tolist()
    assert (seen.committed_ns >= bound).all()
    assert result.ok


@pytest.mark.validate
@given(matrices().map(closed))
@drawn(10, 20)
def test_simplex_runs_at_its_bound_on_routed_matrices(delay_ns: IntArray) -> None:
    """Where no way round is shorter, PBFT's form: certificates sent on come no sooner than the votes."""
    n, quorum = len(delay_ns), Committee.of(len(delay_ns)).quorum
    result = run_few_blocks("simplex", delay_ns)
    assert_equal_to_bound("simplex", result, over(delay_ns), quorum, n)
    seen = measured(result)
    assert seen.committed_ns.tolist() == expected_commits("pbft", over(delay_ns), quorum, n, seen).tolist()


@pytest.mark.validate
@given(matrices())
@example(LATE_BLOCK)
@drawn(10, 20)
def test_simplex_is_at_its_bound_on_any_matrix_until_a_child_overtakes_its_parent(delay_ns: IntArray) -> None:
    """The first block's parent is there already: relays and all, to the nanosecond. No block is faster."""
    n, quorum = len(delay_ns), Committee.of(len(delay_ns)).quorum
    result = run_few_blocks("simplex", delay_ns)
    seen = measured(result)
    expected = expected_commits("simplex", over(delay_ns), quorum, n, seen)
    assert seen.committed_ns[0].tolist() == expected[0].tolist()
    assert (seen.committed_ns >= expected).all()
    assert result.ok


@pytest.mark.validate
@given(matrices(least=6).map(closed))
@settings(max_examples=12)
def test_minimmit_runs_at_its_bound_on_routed_matrices(delay_ns: IntArray) -> None:
    """One round of n-f votes; that fewer let the next leader go on is no help to a block."""
    n = len(delay_ns)
    assert_equal_to_bound("minimmit", run_few_blocks("minimmit", delay_ns), over(delay_ns), quorum_of("minimmit", n), n)


@pytest.mark.validate
@given(matrices(least=6))
@settings(max_examples=8)
def test_minimmit_is_at_its_bound_on_any_matrix_until_a_child_overtakes_its_parent(delay_ns: IntArray) -> None:
    """The first block's parent is there already. No block is faster."""
    n = len(delay_ns)
    result = run_few_blocks("minimmit", delay_ns)
    seen = measured(result)
    expected = expected_commits("minimmit", over(delay_ns), quorum_of("minimmit", n), n, seen)
    assert seen.committed_ns[0].tolist() == expected[0].tolist()
    assert (seen.committed_ns >= expected).all()
    assert result.ok


@pytest.mark.validate
@given(matrices(), st.integers(0, 2))
@example(EARLY_CERTIFICATE, 0)
@example(SLOW_TO_THE_LEADER, 2)
@example(PAST_THE_DEAD, 1)
@drawn(10, 20)
def test_alpenglow_runs_at_its_bound_on_any_matrix(delay_ns: IntArray, dead: int) -> None:
    """Slots are so long that no block waits for another. Some are down, so that either way to finality may be first."""
    n = len(delay_ns)
    down = (0, 3)[: min(dead, 2 * n // 5)]
    faults = [{"kind": "crash", "target": f"replica/{each}", "window_s": [0]} for each in down]
    consensus = {"delta_ms": LONGEST_NS / MS, "parameters": {"block_interval_ms": 5 * LONGEST_NS / MS}}
    result = run_matrix("alpenglow", delay_ns, 2.45, consensus=consensus, fault=faults)
    committee = Committee.of(n, resilience=5, two_rounds=True)
    up = ~np.isin(np.arange(n), down)
    arrivals, blocks = result.arrivals.to_pydict(), result.blocks.to_pydict()
    committed_ns = np.array([at_ns or FAR for at_ns in arrivals["committed_ns"]], dtype=np.int64).reshape(-1, n)
    assert len(committed_ns) == 4
    for start_ns, leader, measured_ns in zip(blocks["proposed_ns"], blocks["proposer"], committed_ns, strict=True):
        first = Proposals(np.array([start_ns]), np.array([[leader]]), up[None])
        expected_ns = two_paths(over(delay_ns), first, committee)[0]
        assert measured_ns[up].tolist() == expected_ns[up].tolist()
        assert expected_ns[up].tolist() == brute_two_paths(delay_ns, start_ns, leader, up, committee)
    assert result.ok
    assert result.to_dict()["bound"]["ratio_min"] == result.to_dict()["bound"]["ratio"] == 1.0


def brute_two_paths(delay_ns: IntArray, start_ns: int, leader: int, up: Any, committee: Committee) -> list[int]:
    """Messages in the order in which they arrive, one after the other: blocks, votes, certificates sent on."""
    n, enough = len(up), {"notarize": committee.quorum, "fast": -(-4 * committee.n // 5), "finalize": committee.quorum}
    letters = [(start_ns + int(delay_ns[leader, to]), to, leader, "block") for to in range(n) if up[to]]
    heard: dict[tuple[int, str], set[int]] = {}
    done: dict[tuple[int, str], int] = {}

    def learn(at_ns: int, who: int, what: str, say: str) -> None:
        if (who, what) not in done:
            done[who, what] = at_ns
            letters.extend((at_ns + int(delay_ns[who, to]), to, who, say) for to in range(n) if up[to])

    while letters:
        letters.sort()
        at_ns, to, sender, what = letters.pop(0)
        if what == "block":
            learn(at_ns, to, "held", "notarize")
        elif what in ("notarized", "final"):
            learn(at_ns, to, what, what)
        else:
            votes = heard.setdefault((to, what), set())
            votes.add(sender)
            if what == "notarize" and len(votes) >= enough["notarize"]:
                learn(at_ns, to, "notarized", "notarized")
            if len(votes) >= enough["fast" if what == "notarize" else "finalize"]:
                learn(at_ns, to, "final", "final")
        if {(to, "held"), (to, "notarized")} <= done.keys():
            learn(at_ns, to, "finalized", "finalize")
    return [max(done[each, "held"], done[each, "final"]) for each in range(n) if up[each]]


@pytest.mark.validate
@pytest.mark.parametrize(
    "parameters", [{}, *validated([{"fast_path": False}, {"optimistic_tips": False}])], ids=lambda each: str(each)
)
@given(matrices())
@drawn(10, 40)
@pytest.mark.ci_cases("{}")
def test_autobahn_is_never_faster_than_its_bound_on_any_matrix(parameters: dict[str, bool], delay_ns: IntArray) -> None:
    """Nobody knows beforehand which leader takes a batch: the bound is that of the best one."""
    result = run_few_blocks("autobahn", delay_ns, consensus={"parameters": parameters})
    assume(result.bound.blocks)
    assert result.bound.ok is True
    assert result.ok


@pytest.mark.validate
@given(matrices())
@drawn(10, 40)
def test_mysticeti_is_never_faster_than_its_bound_on_any_matrix(delay_ns: IntArray) -> None:
    """A block may overtake those that it stands on, and waits for them. Whoever is late because of that may have heard
    of another block by then, which is final sooner: so the bound takes from the run which leader's block stands on a
    block."""
    result = run_few_blocks("mysticeti", delay_ns)
    assume(result.bound.blocks)  # with one far replica, whom all wait for, the run may end too soon
    assume(result.bound.unchecked.get("a fetched ancestor") != result.bound.blocks)  # fetches overtake a slow route
    assert result.bound.ok is True
    assert result.ok


def test_a_certificate_sent_on_may_come_before_the_votes() -> None:
    """Replica 3 is far and 0 is heard late at 2, which learns from leader 1 that the block is notarized."""
    delay_ns = np.array([[0, 10, 99, 200], [10, 0, 10, 200], [10, 10, 0, 200], [200, 200, 200, 0]]) * MS
    result = run_matrix("simplex", delay_ns, 0.8, consensus={"delta_ms": 200})
    first = measured(result).committed_ns[0]
    assert [first.tolist()] == all_to_all(over(delay_ns), block(0, [1], 4), FOUR, PBFT_ROUNDS, relayed=True).tolist()
    assert first[1] == 40 * MS
    assert all_to_all(over(delay_ns), block(0, [1], 4), FOUR, PBFT_ROUNDS)[0, 1] == 119 * MS
    assert result.ok


@given(matrices())
@drawn(10, 40)
def test_streamlet_runs_at_its_bound_on_any_matrix(delay_ns: IntArray) -> None:
    """An epoch and one round of votes for the next block, as long as votes take less than an epoch."""
    n = len(delay_ns)
    result = run_matrix("streamlet", delay_ns, 3.4 * EPOCH_NS / 1e9)
    assert_equal_to_bound("streamlet", result, over(delay_ns), Committee.of(n).quorum, n)


def test_lockstep_takes_a_later_block_where_votes_take_longer_than_epochs() -> None:
    """The next leader is 30 ms from all, the one after it 10 ms, and an epoch lasts 5 ms."""
    delay_ns = np.full((4, 4), 10 * MS, dtype=np.int64)
    np.fill_diagonal(delay_ns, 0)
    delay_ns[1, [0, 2, 3]] = 30 * MS
    assert lockstep(over(delay_ns), block(0, [0, 1], 4), FOUR, 5 * MS).tolist() == [[45 * MS] * 4]
    assert lockstep(over(delay_ns), block(0, [0, 1, 2], 4), FOUR, 5 * MS).tolist() == [[30 * MS] * 4]


def test_silent_replicas_leave_the_quorum_to_the_rest() -> None:
    """With f replicas down from the start the quorum is everybody else, and the bound knows it."""
    delay_ns = np.array(REPLICA_2_IS_FAR_MS) * MS
    result = run_matrix("pbft", delay_ns, 2.0, fault=[{"kind": "crash", "target": "replica/3", "window_s": [0]}])
    commits = all_to_all(over(delay_ns), block(0, [0], 4, down=[3]), FOUR, PBFT_ROUNDS)
    assert commits[0, 3] >= FAR
    bound = result.to_dict()["bound"]
    assert bound["finality_ms"] == rank(commits, commits < FAR, 0.5)[0] / MS == 90.0
    assert (bound["ratio"], bound["ratio_min"], bound["check"][:3]) == (1.0, 1.0, "ok:")


def test_who_comes_back_while_a_block_is_on_its_way_counts_for_the_bound() -> None:
    """Replica 3 is down when a block is proposed and up before it arrives: its votes are not faster than possible."""
    delay_ns = np.array(REPLICA_2_IS_FAR_MS) * MS
    period_s = all_to_all(over(delay_ns), block(0, [0], 4), FOUR, PBFT_ROUNDS)[0, 0] / 1e9
    window = [2 * period_s - 0.001, 2 * period_s + 0.001]
    fault = [{"kind": "crash", "target": "replica/3", "window_s": window}]
    result = run_matrix("pbft", delay_ns, 1.0, fault=fault)
    assert result.to_dict()["bound"]["check"].startswith("ok: ")
    assert result.to_dict()["bound"]["ratio_min"] >= 1


def delays_at_start(delay_ns: IntArray, passing_on: Sequence[int]) -> IntArray:
    everybody = np.arange(len(delay_ns))
    arrive = PlanArrivals(MatrixDelays("abcd", delay_ns), 0, passing_on=passing_on).within(0, 0)
    return arrive(np.zeros(1, np.int64), everybody[:, None], everybody)


def test_by_way_of_others_a_broadcast_may_be_there_sooner_than_directly() -> None:
    """Of those who gossip, the bound is over the least delays with everybody as a relay, and reached."""
    delay_ns = np.array([[0, 10, 90, 95], [10, 0, 10, 80], [90, 10, 0, 10], [95, 80, 10, 0]]) * MS
    network = {"model": "fixed", "delay_ms": 1.0, "dissemination": "gossip", "gossip": {"push": 3, "lazy": 0}}
    directly, passed_on = run_matrix("pbft", delay_ns, 1.0), run_matrix("pbft", delay_ns, 1.0, network=network)
    bounds = [result.to_dict()["bound"] for result in (directly, passed_on)]
    assert [bound["check"][:3] for bound in bounds] == ["ok:", "ok:"]
    assert [bound["ratio_min"] for bound in bounds] == [1.0, 1.0]
    assert bounds[1]["ratio"] == 1.0
    assert bounds[1]["finality_ms"] < 0.5 * bounds[0]["finality_ms"]
    assert (delays_at_start(delay_ns, passing_on=range(4)) == closed(delay_ns)).all()
    assert (delays_at_start(delay_ns, passing_on=[]) == delay_ns).all()
    # Whom nobody reaches is no way round.
    delay_ns[1, :] = delay_ns[:, 1] = UNREACHABLE
    assert delays_at_start(delay_ns, passing_on=range(4))[0].tolist() == [0, FAR, 90 * MS, 95 * MS]


# Frozen constellations

SMALL_SHELL = {"planes": 6, "satellites_per_plane": 8, "phasing": 1, "altitude_km": 1200, "inclination_deg": 60}
STARLINK_SHELL_1 = {"planes": 72, "satellites_per_plane": 22, "phasing": 1, "altitude_km": 550, "inclination_deg": 53}
RATES_AND_TIMES = {
    "isl_rate_gbps": float("inf"),
    "isl_max_range_km": 8000.0,
    "update_interval_s": float("inf"),
    "reconfiguration_interval_s": float("inf"),
}


ALL_KINDS = ("pbft", "hotstuff", "tendermint", "simplex", "streamlet", "minimmit", "mysticeti")


def frozen(protocol: str, shell: dict[str, Any], members: int, duration_s: float) -> Scenario:
    """Satellites that stand still, at zero load."""
    return make_scenario(
        {
            "duration_s": duration_s,
            "consensus": {"protocol": protocol},
            "committee": [{"on": "s1", "count": members}],
            "shell": [{"name": "s1", "pattern": "walker_delta", **shell}],
            "network": RATES_AND_TIMES,
            **ZERO_LOAD,
        }
    )


@pytest.mark.quick_cases(6)
@pytest.mark.parametrize(
    ("protocol", "shell", "members"),
    [
        *((name, SMALL_SHELL, 10) for name in ALL_KINDS),
        ("pbft", STARLINK_SHELL_1, 50),
        *validated((name, STARLINK_SHELL_1, 50) for name in ALL_KINDS if name != "pbft"),
    ],
)
@pytest.mark.ci_cases("*-10", "pbft-*-50", "hotstuff-*-50")
def test_runs_are_at_their_bound_on_frozen_constellations(protocol: str, shell: dict[str, Any], members: int) -> None:
    """Routed delays over inter-satellite links, to the nanosecond."""
    scenario = frozen(protocol, shell, members, duration_s={"streamlet": 3.5, "mysticeti": 0.6}.get(protocol, 1.5))
    world = build_world(scenario)
    assert world.delays.constant
    delay_ns = world.delays.at(0).delay_ns
    assert (closed(delay_ns) == delay_ns).all()
    result = simulate(scenario, sky=world)
    assert_equal_to_bound(protocol, result, over(delay_ns), quorum_of(protocol, members), members)


# Where the ratio's floor does not apply, the result says why


def swing(protocol: str, step_ms: int, duration_s: float) -> tuple[DelayMap, Result]:
    """Four replicas at `REPLICA_2_IS_FAR_MS`, whose delays grow and shrink by a tenth."""
    delay_ns = np.array(REPLICA_2_IS_FAR_MS) * MS
    begins_ns = range(0, round(duration_s * 1e9), step_ms * MS)
    plan = Stepping(begins_ns, [delay_ns * (10 + step % 2) // 10 for step in range(len(begins_ns))])
    tables = {
        "duration_s": duration_s,
        "consensus": {"protocol": protocol},
        "committee": [{"on": "laboratory", "count": len(delay_ns)}],
        "network": {"model": "fixed", "delay_ms": 1.0},
        **ZERO_LOAD,
    }
    scenario = make_scenario(tables)
    return plan, simulate(scenario, sky=world_over(plan, scenario))


@pytest.mark.parametrize("protocol", ["pbft", "hotstuff", "tendermint", "mysticeti"])
def test_with_each_delay_read_when_it_is_sent_the_recursion_is_exact_while_delays_change(protocol: str) -> None:
    """To the nanosecond. The bound leaves room for whoever sends just after an update, and no more."""
    plan, result = swing(protocol, step_ms=7, duration_s=1.0)
    seen, bound = measured(result), result.to_dict()["bound"]
    assert seen.committed_ns.tolist() == expected_commits(protocol, at_sending(plan), 3, 4, seen).tolist()
    assert 1 <= bound["ratio_min"] <= bound["ratio"] < 1.1
    assert bound["check"] == f"ok: all {result.to_dict()['consensus']['finality_ms']['count']} blocks"


def random_delays(protocol: str, **tables: Any) -> str:
    network = {"model": "normal", "delay_mean_ms": 50.0, "delay_std_ms": 5.0}
    return str(run_matrix(protocol, constant(4, 0), 4.0, **{"network": network, **tables}).to_dict()["bound"]["check"])


def reason(protocol: str, delay_ns: IntArray, **tables: Any) -> str:
    return str(run_matrix(protocol, delay_ns, 3.0, **tables).to_dict()["bound"]["check"])


REASONS: dict[str, tuple[Callable[[], str], str]] = {
    "random delays under load": (
        lambda: random_delays("pbft", compute={"signatures": "modelled", "sign_us": 50, "verify_us": 130}),
        "the Monte-Carlo bound does not model CPU time for signatures (compute.sign_us)",
    ),
    "random delays and losses": (
        lambda: random_delays("pbft", fault=[{"kind": "loss", "target": "replica/3", "window_s": [0.0], "rate": 0.5}]),
        "the Monte-Carlo bound does not model network faults (fault[0].kind)",
    ),
    "random delays and a slow pace": (
        lambda: random_delays("hotstuff", consensus={"parameters": {"block_interval_ms": 300}}),
        "leaders wait before they propose",
    ),
    "certificates sent on under random delays": (
        lambda: random_delays("simplex"),
        "certificates and blocks overtake each other, which the bound does not model",
    ),
    "a DAG under random delays": (
        lambda: random_delays("mysticeti"),
        "there is no bound for a DAG with random message delays",
    ),
    "a relative of Mysticeti": (
        lambda: reason("mysticeti", constant(4, 10), consensus={"parameters": {"family": "mahi_mahi_4"}}),
        "the protocol, with these parameters, has no known bound",
    ),
    "nothing final": (
        lambda: reason("pbft", constant(4, 2_000), consensus={"delta_ms": 500}, expect={"progress": False}),
        "no block became final",
    ),
    "longest chain": (
        lambda: reason("longest_chain", constant(4, 10)),
        "a longest chain has only probabilistic finality",
    ),
}


@pytest.mark.quick_cases(5)
@pytest.mark.parametrize("case", REASONS)
def test_the_check_says_why_it_does_not_apply(case: str) -> None:
    check, why = REASONS[case]
    assert check() == f"not applicable: {why}"


INCIDENTS: dict[str, tuple[str, int, dict[str, Any], str]] = {
    "failed epochs": ("streamlet", 20, {"kind": "crash", "target": "replica/2", "window_s": [1.0]}, "a view change"),
    "view changes": ("hotstuff", 20, {"kind": "crash", "target": "replica/2", "window_s": [1.0, 1.3]}, "a view change"),
    "fetched ancestors": (
        "pbft",
        100,
        {"kind": "partition", "target": "replica/3", "window_s": [1.0, 1.2]},
        "a fetched ancestor",
    ),
    "a replica that is Byzantine for a while": (
        "hotstuff",
        20,
        {"kind": "byzantine", "behaviour": "replay", "target": "replica/2", "window_s": [1.0, 1.5]},
        "a Byzantine replica",
    ),
}


@pytest.mark.parametrize("case", INCIDENTS)
def test_a_block_in_whose_life_something_happened_is_counted_apart(case: str) -> None:
    """The others are checked, and each block says which it is."""
    protocol, delta_ms, fault, incident = INCIDENTS[case]
    result = run_matrix(protocol, constant(4, 10), 3.0, consensus={"delta_ms": delta_ms}, fault=[fault])
    bound = result.to_dict()["bound"]
    freed = result.blocks["bound_lifted_by"].to_pylist()
    unchecked = bound["unchecked"]
    checked = bound["blocks"] - sum(unchecked.values())
    assert unchecked == {each: freed.count(each) for each in sorted({each for each in freed if each})}
    assert unchecked[incident] > 0
    assert checked > 0
    assert bound["ok"] is True
    assert bound["check"].startswith(f"ok: {checked} of {bound['blocks']} blocks; the others are not checked, because ")
    assert f"{incident} ({unchecked[incident]})" in bound["check"]


@pytest.mark.validate
def test_a_certificate_from_another_plane_is_no_breach_of_the_bound() -> None:
    """After a partition, replicas without a vote ask for a view that has begun, and a nearer representative answers."""
    tables = draw_for_campaign("orbitbft", 2026, 95) | {"seed": 2, "duration_s": 81.0, "expect": {}}
    result = simulate(make_scenario(tables))
    blocks = result.blocks.to_pylist()
    early = [block for block in blocks if block["bound_ns"] and block["finality_ns"] < block["bound_ns"]]
    assert {block["bound_lifted_by"] for block in early} == {"a view change"}
    assert result.bound.ok is True


def test_where_something_happened_in_every_block_s_life_nothing_is_checked() -> None:
    fault = {"kind": "byzantine", "behaviour": "replay", "target": "replica/2", "window_s": [0.0]}
    bound = run_matrix("pbft", constant(4, 10), 1.0, fault=[fault]).to_dict()["bound"]
    assert bound["ok"] is None
    assert bound["check"] == f"not applicable: no block is checked, because of a Byzantine replica ({bound['blocks']})"


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "fault",
    [
        {"kind": "crash", "target": "replica/3", "window_s": [0.5, 1.0]},
        {"kind": "loss", "target": "replica/3", "window_s": [0.5], "rate": 0.5},
        {"kind": "byzantine", "behaviour": "silent", "target": "replica/3", "window_s": [0.5]},
    ],
    ids=["crash", "loss", "silence"],
)
@pytest.mark.parametrize("protocol", ["pbft", "mysticeti"])
def test_with_fewer_votes_nothing_is_faster(
    protocol: str, fault: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    """So the bound holds in runs with faults too, and finds light that is too fast there."""
    delay_ns = np.array(REPLICA_2_IS_FAR_MS) * MS
    sound = run_matrix(protocol, delay_ns, 2.0, fault=[fault]).to_dict()["bound"]
    assert sound["ok"] is True
    assert sum(sound["unchecked"].values()) < 0.2 * sound["blocks"]
    monkeypatch.setattr("quorbit.network.delivery.channel_stack.Propagation", HastyLight)
    assert run_matrix(protocol, delay_ns, 2.0, fault=[fault]).to_dict()["bound"]["ok"] is False


def test_who_leaves_out_a_round_of_a_dag_may_make_it_final_sooner_than_a_bound_without_it() -> None:
    """Replica 6 is cut off, and asks the farthest for what it has missed. The answer completes rounds that are decided
    by then, so it makes no block there. Those of the next rounds are in time, and come before replica 4's."""
    away_ms = np.array([5, 5, 5, 5, 15, 60, 5])
    delay_ns = closed(np.maximum(away_ms, away_ms[:, None]) * MS)
    np.fill_diagonal(delay_ns, 0)
    cut = {"kind": "partition", "target": "replica/6", "window_s": [0.3, 0.46]}
    result = run_matrix("mysticeti", delay_ns, 1.2, consensus={"delta_ms": 70}, fault=[cut])
    took_ns, least_ns, why = (
        result.blocks[name].to_pylist() for name in ("finality_ns", "bound_ns", "bound_lifted_by")
    )
    early = {lifted for took, least, lifted in zip(took_ns, least_ns, why, strict=True) if least and took < least}
    assert early == {"a missed round"}
    assert result.ok


def test_each_block_has_its_own_bound() -> None:
    """Beside what it took; there is none for a block that is not final."""
    result = run_matrix("hotstuff", np.array(REPLICA_2_IS_FAR_MS) * MS, 1.0)
    finality_ns, bound_ns = (result.blocks[name].to_pylist() for name in ("finality_ns", "bound_ns"))
    assert finality_ns == bound_ns
    assert len(set(bound_ns)) > 2
    assert bound_ns[-1] is None


@pytest.mark.quick_cases(4)
@pytest.mark.parametrize("protocol", ["pbft", "hotstuff", "tendermint", "streamlet", "minimmit"])
def test_random_delays_at_zero_load_are_compared_two_sided(protocol: str) -> None:
    """A Monte-Carlo mean with its standard error, and no floor for single blocks."""
    assert random_delays(protocol).startswith("ok: ")


@pytest.mark.validate
def test_as_many_blocks_are_drawn_as_tell_enough() -> None:
    """Until the mean is known to a thousandth, and four times as many as it is compared with."""
    scenario = make_scenario(
        {
            "title": "",
            "duration_s": 1,
            "consensus": {"protocol": "pbft"},
            "committee": [{"on": "laboratory", "count": 100}],
            "network": {"model": "normal", "delay_mean_ms": 250.0, "delay_std_ms": 50.0},
        }
    )
    facts = load_protocol("pbft").facts
    world = build_world(scenario)
    few, more, most = (monte_carlo_bound(world, facts, Committee.of(100), at_least) for at_least in (0, 240, 4_000))
    assert (few.draws, more.draws, most.draws) == (50, 250, 400)
    assert few.se_ns < few.mean_ns / 1_000
    assert abs(few.mean_ns - most.mean_ns) < 4 * few.se_ns
    assert monte_carlo_bound(world, facts, FOUR).draws == 400


@pytest.mark.validate
def test_hotstuff_is_not_thought_more_certain_than_it_is() -> None:
    """Blocks of a chain overlap, so their mean is less certain than that of as many independent ones.

    Taken as independent, one run in ten of these was called FAILED.
    """
    network = {"model": "normal", "delay_mean_ms": 250.0, "delay_std_ms": 50.0}
    runs = [run_matrix("hotstuff", constant(4, 0), 60.0, seed=seed, network=network) for seed in range(25)]
    checks = [run.to_dict()["bound"]["check"] for run in runs]
    away = np.array([float(check.split()[1]) for check in checks])
    assert {check[:3] for check in checks} == {"ok:"}
    assert 0.6 < np.sqrt((away**2).mean()) < 1.4


@pytest.mark.validate
def test_a_few_blocks_that_happen_to_be_alike_are_no_mistake() -> None:
    """By the scatter of its own three or four blocks, 3 of these 60 runs were thought too fast or too slow."""
    network = {"model": "uniform", "delay_low_ms": 13.0, "delay_high_ms": 46.0}
    runs = [run_matrix("pbft", constant(4, 0), 0.33, seed=seed, network=network).to_dict() for seed in range(60)]
    assert {run["bound"]["check"][:3] for run in runs} == {"ok:"}


@pytest.mark.validate
@pytest.mark.parametrize("protocol", ["minimmit", "tendermint"])
@pytest.mark.ci_cases("tendermint")
def test_blocks_that_wait_for_their_parents_are_no_mistake(protocol: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Where delays vary by more than they are long, with enough draws for the difference to be certain."""
    monkeypatch.setattr("quorbit.bounds.prediction.MAX_SAMPLES", 20_000)
    network = {"model": "normal", "delay_mean_ms": 10.0, "delay_std_ms": 100.0}
    bound = run_matrix(protocol, constant(6, 0), 120.0, network=network).to_dict()["bound"]
    assert bound["ratio"] > 1.03
    assert bound["check"].startswith("not applicable: blocks overtook their parents")


# Mutants: what the bound is for


def hasty(protocol: str) -> type[Replica]:
    """The protocol certifying with one vote less than the committee's quorum."""
    loaded = load_protocol(protocol)

    class Hasty(loaded):
        def __init__(self, seat: Seat) -> None:
            committee = replace(seat.committee, quorum=seat.committee.quorum - 1)
            super().__init__(replace(seat, committee=committee))

    return Hasty


class HastyLight(Propagation):
    """Messages that arrive a microsecond too early."""

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        return super().carry(source, targets, size_bytes, now_ns) - ONE_MICROSECOND_NS


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("protocol", ALL_KINDS)
def test_a_quorum_too_small_is_faster_than_possible(protocol: str) -> None:
    """Replicas 0 to 3 do not all have the same third-best vote, so one less shows."""
    delay_ns = closed(np.array([[0, 10, 20, 40], [10, 0, 25, 45], [20, 25, 0, 50], [40, 45, 50, 0]]) * MS)
    result = run_matrix(protocol, delay_ns, 2.0, protocol_class=hasty(protocol))
    seen = measured(result)
    quorum = quorum_of(protocol, 4)
    assert seen.committed_ns.tolist() != expected_commits(protocol, over(delay_ns), quorum, 4, seen).tolist()
    bound = result.to_dict()["bound"]
    assert bound["ratio_min"] < 1
    assert bound["check"].startswith("FAILED: ")


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize("protocol", ALL_KINDS)
def test_delays_too_short_are_faster_than_possible(protocol: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A microsecond a message is enough: the check allows one nanosecond a hop."""
    monkeypatch.setattr("quorbit.network.delivery.channel_stack.Propagation", HastyLight)
    bound = run_matrix(protocol, constant(4, 10), 1.0, consensus={"delta_ms": 20}).to_dict()["bound"]
    count = bound["check"].split()[1]
    assert bound["ratio_min"] < 1
    assert bound["check"] == f"FAILED: {count} blocks were faster than possible (all {count} blocks)"


# Small print


def test_rank_is_the_ceiling_of_the_share() -> None:
    """The ⌈share·m⌉-th smallest of m values, whatever their order."""
    values = np.array([[50, 10, 40, 0, 20, 30]])
    ranked = [int(rank(values, values > 0, share)[0]) for share in (0.0, 0.2, 0.21, 0.5, 0.6, 0.9, 1.0)]
    assert ranked == [10, 10, 20, 30, 30, 50, 50]


def test_what_cannot_arrive_never_does() -> None:
    """An unreachable replica never commits, and a quorum that needs it never forms; nothing overflows."""
    delay_ns = np.array(REPLICA_2_IS_FAR_MS) * MS
    delay_ns[2, :] = delay_ns[:, 2] = UNREACHABLE
    arrive = PlanArrivals(MatrixDelays("abcd", delay_ns), 0).within(0, 0)
    first = block(0, [0, 1, 2, 3], 4)
    assert (all_to_all(arrive, first, FOUR, PBFT_ROUNDS) >= FAR).tolist() == [[False, False, True, False]]
    assert (all_to_all(arrive, first, Committee.of(4, quorum=4), PBFT_ROUNDS) >= FAR).all()
    assert (chained(arrive, first, FOUR) >= FAR).all()


def test_blocks_are_divided_by_the_steps_that_they_need() -> None:
    """One that needs more than a batch may have is alone."""
    first, last = np.array([0, 1, 2, 3, 9, 9]), np.array([1, 2, 9, 3, 9, 10])
    assert [(some.start, some.stop) for some in batches(first, last, 3)] == [(0, 2), (2, 3), (3, 4), (4, 6)]


def test_hours_without_a_block_part_those_before_from_those_after() -> None:
    """All steps of a batch are worked out, also those in which nothing is sent."""
    first, last = np.array([0, 3, 9, 5_000, 5_002]), np.array([4, 5, 12, 5_003, 5_004])
    assert [*batches(first, last, 10_000)] == [slice(0, 3), slice(3, 5)]
    assert [*batches(first, last, 6)] == [slice(0, 2), slice(2, 3), slice(3, 5)]


def test_a_late_proposal_does_not_postpone_streamlets_next_epoch():
    fault = {"kind": "byzantine", "behaviour": "slow", "target": "replica/1", "delay_ms": 300}
    result = run_matrix("streamlet", constant(4, 10), 8, fault=[fault])
    assert result.bound.ok
    assert not result.bound.unchecked
    assert result.bound.finality_ms == pytest.approx(1020 - 300 * 2 / 7), "two of the seven blocks are late"


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("protocol", ["tendermint", "hotstuff", "mysticeti"])
def test_a_sample_of_leaders_stands_for_all_cities(protocol: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Hosts are dealt to the cities in turn, so every fourth one is in Sydney."""
    cities = {"Sydney": 1, "London": 1, "Paris": 1, "Frankfurt": 1}
    committee = [{"on": "terrestrial", "cities": cities, "count": 32}]
    scenario = make_scenario({"consensus": {"protocol": protocol}, "committee": committee})
    whole = scenario_bound(scenario)
    monkeypatch.setattr("quorbit.bounds.prediction.LEADERS", 8)
    sample = scenario_bound(scenario)
    assert (whole.leaders, sample.leaders) == (32, 8)
    for statistic in ("mean", "p50", "max"):
        assert getattr(sample.finality_ms, statistic) == pytest.approx(getattr(whole.finality_ms, statistic), rel=0.05)
