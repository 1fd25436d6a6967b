"""Zero-load lower bounds: the minimum time in which a protocol can make a block final, given only route delays.

Without faults or load, the timing of a leader-based protocol follows from order statistics of the delay matrix, so no
simulation is needed. Let q be the quorum size. In an all-to-all phase, a replica finishes when the q-th vote reaches
it, and its own vote counts at once. In a chained protocol, the next leader proposes when the q-th vote reaches it.

All times are integer nanoseconds. Functions handle many blocks at once: the first axis of every array is the block.
"""

from collections.abc import Callable, Iterator, Sequence
from copy import replace
from dataclasses import dataclass
from typing import Final

import numpy as np

from quorbit.consensus.replica import (
    AllToAll,
    Chained,
    LaneCuts,
    Lockstep,
    PlaneByPlane,
    ProtocolFacts,
    Star,
    TwoPaths,
)
from quorbit.consensus.types import Committee, ReplicaId, View, round_robin
from quorbit.measure.statistics import reached_at
from quorbit.network.arrays import AFTER_ANY_RUN_NS, BoolArray, IntArray

FAR: Final = np.int64(AFTER_ANY_RUN_NS)
"""Sentinel time for events that never happen. It is later than any real time, and twice its value still fits in an
int64."""
MAX_BATCH_ENTRIES: Final = 1 << 22
"""Maximum number of (block, sender, receiver) entries processed at once: 32 MB per array."""
MAX_IDLE_STEPS: Final = 4
"""A gap of more than this many delay steps without a block starts a new batch."""

MAX_VIEWS: Final = 30_000
"""Number of views searched for each replica's first turn as leader. Replicas with tiny stakes may not be found."""

Arrive = Callable[[IntArray, IntArray, IntArray], IntArray]
"""`arrive(sent_ns, source, target)` returns the earliest arrival at `target` of a message that is ready at `source` at
`sent_ns`.

A message to oneself arrives at once, and `FAR` means never. The arrays are broadcast against each other, and the first
axis of the result is the block.
"""


@dataclass(frozen=True, eq=False)
class Proposals:
    """The proposed blocks whose lower bounds on finality are to be computed.

    - `start_ns[block]`: the time of the proposal; with fixed-length epochs, the beginning of its epoch.
    - `leaders[block]`: the block's proposer, followed by the leaders of the next views.
    - `up[block, replica]`: True if the replica takes part. Other replicas never receive the block.
    """

    start_ns: IntArray
    leaders: IntArray
    up: BoolArray

    def some(self, chosen: slice) -> Proposals:
        return Proposals(self.start_ns[chosen], self.leaders[chosen], self.up[chosen])


def turns_needed(facts: ProtocolFacts, epochs: int) -> int:
    """Return how many consecutive leaders it can take to make a block final, including the block's proposer.

    For protocols with fixed-length epochs, such as Streamlet, pass the most `epochs` that a block may take. Other
    protocols ignore that argument.
    """
    if isinstance(facts.shape, Chained):
        return facts.shape.chain + 1
    return epochs + 1 if isinstance(facts.shape, Lockstep) else 1


def first_views(committee: Committee) -> Sequence[int]:
    """Return, in ascending order, the view in which each replica is leader for the first time.

    If leaders are chosen by stake, replicas that do not lead within `MAX_VIEWS` views are omitted.
    """
    if committee.stakes is None:
        return range(committee.n)
    first: dict[ReplicaId, int] = {}
    waiting = sum(stake > 0 for stake in committee.stakes)
    for view in range(MAX_VIEWS):
        first.setdefault(round_robin(committee, View(view)), view)
        if len(first) == waiting:
            break
    return list(first.values())


def block_bounds(
    facts: ProtocolFacts, arrive: Arrive, proposals: Proposals, committee: Committee, epoch_ns: int | None = None
) -> IntArray:
    """Return the earliest time at which each replica can commit each block, as a matrix indexed by [block, replica].

    `facts` describes the protocol, and the function `arrive` computes when messages arrive. `epoch_ns` is the epoch
    length, for protocols such as Streamlet. Raises `TypeError` if the protocol has no known bound.
    """
    blocks, n = proposals.up.shape
    together = max(1, MAX_BATCH_ENTRIES // n**2)
    parts = [
        _bounds(facts, arrive, proposals.some(slice(begin, begin + together)), committee, epoch_ns)
        for begin in range(0, blocks, together)
    ]
    return np.concatenate(parts)


def _bounds(
    facts: ProtocolFacts, arrive: Arrive, proposals: Proposals, committee: Committee, epoch_ns: int | None
) -> IntArray:
    shape = facts.shape
    if isinstance(shape, AllToAll):
        return all_to_all(arrive, proposals, committee, shape.phases, shape.relayed)
    if isinstance(shape, TwoPaths):
        return two_paths(arrive, proposals, committee)
    if isinstance(shape, PlaneByPlane):
        return plane_by_plane(arrive, proposals, committee)
    if isinstance(shape, LaneCuts):
        return lane_cuts(arrive, proposals, committee, shape, proposals.up)
    if isinstance(shape, Lockstep):
        assert epoch_ns is not None, "the bound of a lock-step protocol is mostly waiting"
        return lockstep(arrive, proposals, committee, epoch_ns)
    if isinstance(shape, Chained):
        return chained(arrive, proposals, committee, shape.returned)
    if isinstance(shape, Star):
        return star(arrive, proposals, committee)
    raise TypeError(f"{facts.name} has no finality bound: its blocks are mined at random times")


def all_to_all(
    arrive: Arrive, proposals: Proposals, committee: Committee, phases: int, relayed: bool = False
) -> IntArray:
    """Return each block's earliest commit time at each replica, for a protocol with `phases` all-to-all voting phases.

    For example, PBFT has two phases. If `relayed` is true, replicas also forward the first phase's certificate to each
    other, as in Simplex.
    """
    # A replica forwards only once it has the block. This helps only if an indirect path is faster than the direct one.
    at_ns = _broadcast_ns(arrive, proposals.start_ns, proposals.leaders[:, 0], proposals.up)
    for number in range(phases):
        if relayed and number == 0:
            at_ns = _relay_certificates(arrive, at_ns, quorum_received_ns(arrive, at_ns, committee), at_ns)
        else:
            at_ns = phase(arrive, at_ns, committee)
    return at_ns


def two_paths(arrive: Arrive, proposals: Proposals, committee: Committee) -> IntArray:
    """Return each block's earliest commit time at each replica in Alpenglow.

    The fast path decides a block with 80 % of the votes in one phase. The slow path needs a quorum in each of two
    phases. Replicas forward certificates even before they have the block.
    """
    held_ns = _broadcast_ns(arrive, proposals.start_ns, proposals.leaders[:, 0], proposals.up)
    at_once_ns = np.zeros_like(held_ns)
    notarized_ns = _relay_certificates(arrive, held_ns, quorum_received_ns(arrive, held_ns, committee), at_once_ns)
    fast_ns = quorum_received_ns(arrive, held_ns, replace(committee, quorum=-(-4 * committee.total // 5)))
    slow_ns = quorum_received_ns(arrive, notarized_ns, committee)
    return _relay_certificates(arrive, held_ns, np.minimum(fast_ns, slow_ns), at_once_ns)


def plane_by_plane(arrive: Arrive, proposals: Proposals, committee: Committee) -> IntArray:
    """Return each block's earliest commit time at each replica, for two-level consensus among satellites.

    First, the replicas in each orbital plane agree among themselves. Then one representative per plane agrees with the
    other representatives, and informs its own plane.
    """
    # Within a plane, agreement takes two all-to-all phases. A plane's first replica is its representative.
    planes = [np.array(plane) for plane in committee.planes]
    if not planes:
        return all_to_all(arrive, proposals, committee, phases=2)
    first = np.array([plane[0] for plane in planes])
    held_ns = _broadcast_ns(arrive, proposals.start_ns, proposals.leaders[:, 0], proposals.up)[:, first]
    agreed_ns = held_ns.copy()
    for number, plane in enumerate(planes):
        alone = Proposals(held_ns[:, number], np.zeros_like(proposals.leaders), proposals.up[:, plane])
        if len(plane) > 1:
            agreed_ns[:, number] = all_to_all(_restrict_to(arrive, plane), alone, Committee.of(len(plane)), phases=2)[
                :, 0
            ]
    stakes = None if committee.stakes is None else tuple(committee.stakes[replica] for replica in first)
    voters = replace(committee, n=len(planes), stakes=stakes)
    prepared_ns = phase(_restrict_to(arrive, first), agreed_ns, voters)
    proved_ns = quorum_received_ns(_restrict_to(arrive, first), prepared_ns, voters)
    # A first replica that is still waiting for its plane commits on the votes of the other planes.
    final_ns = np.where(proved_ns < agreed_ns, np.maximum(proved_ns, held_ns), np.maximum(proved_ns, prepared_ns))
    done_ns = np.empty_like(proposals.start_ns, shape=proposals.up.shape)
    for number, plane in enumerate(planes):
        done_ns[:, plane] = _broadcast_ns(
            _restrict_to(arrive, plane), final_ns[:, number], np.zeros(len(final_ns), np.int64), proposals.up[:, plane]
        )
    return done_ns


def _restrict_to(arrive: Arrive, members: IntArray) -> Arrive:
    """Wrap `arrive` for the replicas `members`, which are renumbered from 0."""
    return lambda sent_ns, source, target: arrive(sent_ns, members[source], members[target])


def lane_cuts(
    arrive: Arrive, proposals: Proposals, committee: Committee, shape: LaneCuts, counted: BoolArray
) -> IntArray:
    """Return each block's earliest commit time at each replica in the Autobahn protocol.

    Any replica might lead, so the best case is assumed: the leader that gives the lowest median commit time. That
    median is over the replicas in the mask `counted`.
    """
    # Any replica can create a block, and a leader proposes the block on receiving it. The leader decides after one
    # round of votes from all replicas, or after two rounds of votes from a quorum. It then announces the decision.
    up, everybody = proposals.up, np.arange(proposals.up.shape[1])
    held_ns = _broadcast_ns(arrive, proposals.start_ns, proposals.leaders[:, 0], up)
    if shape.certified:
        known_ns = arrive(held_ns, everybody, proposals.leaders[:, :1])
        known_ns = reached_at(known_ns, committee.f + 1, committee.stakes)
        held_ns = _broadcast_ns(arrive, known_ns, proposals.leaders[:, 0], up)
    best_ns, median_ns = np.full_like(held_ns, FAR), np.full(len(held_ns), FAR)
    for leader in everybody:
        collector = np.full(len(held_ns), leader)
        said_ns = _broadcast_ns(arrive, held_ns[:, leader], collector, up)
        quorum_ns = _quorum_collected_ns(arrive, said_ns, collector, committee)
        decided_ns = _quorum_collected_ns(arrive, _broadcast_ns(arrive, quorum_ns, collector, up), collector, committee)
        if shape.whole:
            all_ns = reached_at(arrive(said_ns, everybody, collector[:, None]), committee.total, committee.stakes)
            decided_ns = np.minimum(decided_ns, all_ns)
        commits_ns = np.minimum(_broadcast_ns(arrive, decided_ns, collector, up), FAR)
        sooner = rank(commits_ns, counted, 0.5) < median_ns
        best_ns[sooner] = commits_ns[sooner]
        median_ns = rank(best_ns, counted, 0.5)
    return best_ns


def lockstep(arrive: Arrive, proposals: Proposals, committee: Committee, epoch_ns: int) -> IntArray:
    """Return each block's earliest commit time at each replica in Streamlet, which proposes a block every `epoch_ns`.

    As this is a lower bound, a block counts as final as soon as any later block has a quorum of votes.
    """
    # Normally the next epoch's block is the first to get a quorum.
    final_ns = np.full(proposals.up.shape, FAR)
    # An epoch after the next one can get its quorum first only if votes take longer than an epoch.
    for later in range(1, proposals.leaders.shape[1]):
        begins_ns = proposals.start_ns + later * epoch_ns
        if (begins_ns >= np.where(proposals.up, final_ns, 0).max(axis=1)).all():
            break
        following = Proposals(begins_ns, proposals.leaders[:, later:], proposals.up)
        final_ns = np.minimum(final_ns, all_to_all(arrive, following, committee, phases=1))
    return final_ns


def chained(arrive: Arrive, proposals: Proposals, committee: Committee, returned: bool = False) -> IntArray:
    """Return each block's earliest commit time at each replica, for a chained protocol such as HotStuff.

    In such a protocol, votes go to the next leader, and later proposals commit the block. If `returned` is true, votes
    also go back to the block's proposer, which announces the quorum to all replicas.
    """
    # The next leader proposes once it has the block and a quorum of votes. A replica commits once it has received all
    # the required proposals. With `returned`, it uses the announcement or the next proposal, whichever arrives first.
    held_ns = done_ns = _broadcast_ns(arrive, proposals.start_ns, proposals.leaders[:, 0], proposals.up)
    for own, leader in zip(proposals.leaders.T, proposals.leaders.T[1:], strict=False):
        told_ns = (
            _quorum_announced_ns(arrive, held_ns, own, proposals.up, committee)
            if returned
            else np.full_like(held_ns, FAR)
        )
        counted_ns = np.minimum(_quorum_collected_ns(arrive, held_ns, leader, committee), _at(told_ns, leader))
        start_ns = np.maximum(counted_ns, _at(held_ns, leader))
        proposed_ns = _broadcast_ns(arrive, start_ns, leader, proposals.up)
        done_ns = np.maximum(held_ns, np.minimum(proposed_ns, told_ns))
        # A replica votes for a block once it also holds the one before.
        held_ns = np.maximum(held_ns, proposed_ns)
    return done_ns


def star(arrive: Arrive, proposals: Proposals, committee: Committee) -> IntArray:
    """Return each block's earliest commit time at each replica in Raft, whose proposer collects the votes."""
    leader = proposals.leaders[:, 0]
    held_ns = _broadcast_ns(arrive, proposals.start_ns, leader, proposals.up)
    return np.maximum(held_ns, _quorum_announced_ns(arrive, held_ns, leader, proposals.up, committee))


def _quorum_announced_ns(
    arrive: Arrive, held_ns: IntArray, collector: IntArray, up: BoolArray, committee: Committee
) -> IntArray:
    """Return when each replica learns that a quorum has voted for each block, indexed [block, replica].

    Replicas vote at the times `held_ns`. One replica per block, the `collector`, gathers the votes and announces the
    quorum to all.
    """
    return _broadcast_ns(arrive, _quorum_collected_ns(arrive, held_ns, collector, committee), collector, up)


def _quorum_collected_ns(arrive: Arrive, held_ns: IntArray, collector: IntArray, committee: Committee) -> IntArray:
    """Return, for each block, the time at which the replica `collector` has received a quorum of votes.

    `held_ns[block, replica]` is the time at which each replica sends its vote.
    """
    votes_ns = arrive(held_ns, np.arange(held_ns.shape[1]), collector[:, None])
    return reached_at(votes_ns, committee.quorum, committee.stakes)


def _at(times_ns: IntArray, replica: IntArray) -> IntArray:
    """Return one entry from each row of the matrix `times_ns`: for row i, the entry in column `replica[i]`."""
    return np.take_along_axis(times_ns, replica[:, None], axis=1)[:, 0]


def _broadcast_ns(arrive: Arrive, start_ns: IntArray, leader: IntArray, up: BoolArray) -> IntArray:
    """Return when each replica receives a broadcast that `leader` sends at `start_ns`, indexed [block, replica].

    Replicas that are not `up` get the sentinel time `FAR` (never).
    """
    return np.where(up, arrive(start_ns[:, None], leader[:, None], np.arange(up.shape[1])), FAR)


def phase(arrive: Arrive, sent_ns: IntArray, committee: Committee) -> IntArray:
    """Return when each replica completes an all-to-all voting phase, if replicas vote at the times `sent_ns`.

    A replica completes the phase once it has voted and has received a quorum of votes.
    """
    return np.maximum(quorum_received_ns(arrive, sent_ns, committee), sent_ns)


def quorum_received_ns(arrive: Arrive, sent_ns: IntArray, committee: Committee) -> IntArray:
    """Return when each replica has received a quorum of votes for each block, indexed [block, replica].

    `sent_ns[block, replica]` is the time at which each replica broadcasts its vote.
    """
    blocks, n = sent_ns.shape
    everybody, done_ns = np.arange(n), np.empty_like(sent_ns)
    together = max(1, MAX_BATCH_ENTRIES // (blocks * n))
    for begin in range(0, n, together):
        some = slice(begin, begin + together)
        votes_ns = arrive(sent_ns[:, None, :], everybody, everybody[some, None])
        done_ns[:, some] = reached_at(votes_ns, committee.quorum, committee.stakes)
    return done_ns


def _relay_certificates(arrive: Arrive, held_ns: IntArray, done_ns: IntArray, from_ns: IntArray) -> IntArray:
    """Return when each replica has both a block and its certificate, if replicas forward certificates to each other.

    Each of these arrays is indexed by [block, replica]:

    - `held_ns`: when the replica receives the block
    - `done_ns`: when the replica could assemble the certificate from votes, without any forwarding
    - `from_ns`: the earliest time at which the replica may forward the certificate
    """
    # Replicas are processed in order of time, as in Dijkstra's algorithm.
    waiting = held_ns < FAR  # a replica that never receives the block takes no part
    done_ns = np.where(waiting, np.maximum(done_ns, from_ns), held_ns)
    blocks, everybody = np.arange(len(done_ns)), np.arange(done_ns.shape[1])
    for _ in everybody:
        first = np.where(waiting, done_ns, 2 * FAR).argmin(axis=1)
        waiting[blocks, first] = False
        passed_on_ns = np.maximum(arrive(done_ns[blocks, first][:, None], first[:, None], everybody), from_ns)
        done_ns = np.where(waiting, np.minimum(done_ns, passed_on_ns), done_ns)
    return np.maximum(held_ns, done_ns)


def rank(times_ns: IntArray, counted: BoolArray, share: float) -> IntArray:
    """Return the `share` quantile of each row of `times_ns`, among the entries in the mask `counted`."""
    # Of m counted entries, the ⌈share·m⌉-th smallest is returned.
    ascending = np.sort(np.where(counted, times_ns, 2 * FAR), axis=1)
    position = np.maximum(1, np.ceil(share * counted.sum(axis=1) - 1e-9).astype(np.int64)) - 1
    ranked: IntArray = np.take_along_axis(ascending, position[:, None], axis=1)[:, 0]
    return ranked


def batches(first: IntArray, last: IntArray, at_most: int) -> Iterator[slice]:
    """Split a list of blocks into batches that are close together in time, and yield a slice for each batch.

    Block i is in flight from time step `first[i]` to time step `last[i]`. A batch spans no more than `at_most` steps,
    unless it has only one block.
    """
    # A time step is a period of constant network delay. A long gap between blocks also starts a new batch.
    begin, lowest, highest = 0, int(first[0]), int(last[0])
    for index, (low, high) in enumerate(zip(first.tolist(), last.tolist(), strict=True)):
        idle, lowest, highest = low - highest > MAX_IDLE_STEPS, min(lowest, low), max(highest, high)
        if index > begin and (idle or highest - lowest >= at_most):
            yield slice(begin, index)
            begin, lowest, highest = index, low, high
    yield slice(begin, len(first))
