"""Measures the heads of a protocol whose head may change while commits last: wrong votes, reorganisations, splits."""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

import numpy as np

from quorbit.consensus.checkpoints import Attestation
from quorbit.consensus.messages import GENESIS, Block, Message
from quorbit.consensus.types import BlockId, ReplicaId
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.head_results import HeadMetrics, MainChain
from quorbit.measure.statistics import MS, summary
from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope
lazy from quorbit.measure.metrics import BlockMetrics

VotingValidators = Callable[[ReplicaId, int], int]
"""`validators(replica, view)` gives those for which the replica votes in the view, as `Replica.voting_validators`."""


class _HeadVote(NamedTuple):
    block: BlockId
    validators: int
    sent_ns: int


class HeadVotes(Observer):
    """Records the first attestation of each replica in each slot, and how long it took to reach the others."""

    def __init__(self, n: int, validators: VotingValidators) -> None:
        self.validators = validators
        self.included: dict[BlockId, set[tuple[ReplicaId, int]]] = {}
        """The votes that each block carries, as (replica, slot)."""
        self.cast: dict[tuple[ReplicaId, int], _HeadVote] = {}
        self.took_ns: list[dict[tuple[ReplicaId, int], int]] = [{} for _ in range(n)]

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        carried = ((signer, vote.view) for signer, vote, _ in message.evidence() if isinstance(vote, Attestation))
        self.included.setdefault(block.id, set()).update(carried)

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        vote, sender = envelope.message, envelope.sender
        if isinstance(vote, Attestation) and (sender, vote.view) not in self.cast:
            self.cast[sender, vote.view] = _HeadVote(
                vote.block, self.validators(sender, vote.view).bit_count(), taken_ns
            )

    def received(self, now_ns: int, replica: ReplicaId, envelope: Envelope) -> None:
        vote = envelope.message
        if isinstance(vote, Attestation) and (key := (envelope.sender, vote.view)) in self.cast:
            self.took_ns[replica].setdefault(key, now_ns - self.cast[key].sent_ns)


def describe_main_chain(metrics: BlockMetrics) -> MainChain:
    rows = metrics.whole.chain.main_rows
    return MainChain(head=metrics.block_log.blocks[rows[-1]].id.hex() if len(rows) else "", height=len(rows))


def head_metrics(metrics: BlockMetrics, votes: HeadVotes, weights: FloatArray, hosts: BoolArray) -> HeadMetrics:
    """Measure the honest ones among `hosts`, which is a mask."""
    block_log, hosts = metrics.block_log, hosts & metrics.honest
    main_rows = metrics.whole.chain.main_rows
    main = [GENESIS, *(block_log.blocks[row] for row in main_rows.tolist())]
    counted = {key: vote for key, vote in votes.cast.items() if vote.sent_ns >= metrics.since_ns}
    judged = list(_judge_votes(main, counted, hosts))
    cast, wrong = sum(count for count, _ in judged), sum(count for count, right in judged if not right)
    up = hosts & block_log.up_within(metrics.duration_ns, metrics.duration_ns)
    depths = np.array([tip.height - block_log.fork_height(tip, main[-1]) for tip in block_log.tips]) * up
    rows = metrics.chain.rows
    committed_ns = block_log.committed_ns[rows]
    since_ns = (committed_ns - block_log.proposed_ns[rows][:, None])[
        (committed_ns != NOT_YET) & metrics.base[rows] & hosts
    ]
    took_ns = [each for host in np.flatnonzero(hosts) for key, each in votes.took_ns[host].items() if key in counted]
    abandoned = [depth for replica, depth in block_log.reorganisations if hosts[replica]]
    # The last blocks may be known only to their proposer, with its own votes in them.
    holders = (block_log.held_ns[main_rows] != NOT_YET).sum(axis=1)
    published = int((holders >= min(2, block_log.n)).sum())
    first_slot = min((slot for _, slot in counted), default=0) if metrics.since_ns else 0
    return HeadMetrics(
        votes=cast,
        wrong_vote_share=wrong / cast if cast else None,
        reorganisations=len(abandoned),
        max_reorg_depth=max(abandoned, default=0),
        off_chain_share=float(weights[depths > 0].sum() / weights[hosts].sum()) if depths.any() else 0.0,
        off_chain_depth=int(depths.max()),
        commit_ms=summary(since_ns / MS),
        vote_arrival_ms=summary(np.array(took_ns) / MS),
        included_duty_share=_included_share(main[: 1 + published], votes, hosts, first_slot),
    )


def _included_share(main: list[Block], votes: HeadVotes, hosts: BoolArray, first_slot: int) -> float | None:
    """Return the share of the duties of `hosts` that the blocks of `main` have a vote for."""
    if len(main) < 2 or not any(votes.included.values()):
        return None
    included = {*votes.included.get(block.id, ()) for block in main}
    replicas = [ReplicaId(host) for host in np.flatnonzero(hosts).tolist()]
    duties = done = 0
    for slot in range(first_slot, main[-2].view):
        for replica in replicas:
            count = votes.validators(replica, slot).bit_count()
            duties += count
            done += count * ((replica, slot) in included)
    return done / duties if duties else None


def _judge_votes(
    main: list[Block], cast: Mapping[tuple[ReplicaId, int], _HeadVote], hosts: BoolArray
) -> Iterator[tuple[int, bool]]:
    """Yield the number of validators behind each vote of `hosts`, and whether it names the right block of `main`."""
    slots = [block.view for block in main]
    for (replica, slot), vote in cast.items():
        if hosts[replica]:
            yield vote.validators, main[max(0, bisect_right(slots, slot) - 1)].id == vote.block
