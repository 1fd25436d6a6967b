"""Measures how long it takes non-voting hosts (followers) to receive each block and a proof that it is final."""

from typing import Annotated

import numpy as np

from quorbit.consensus.membership import Membership, epoch_of
from quorbit.consensus.messages import Block, Message
from quorbit.consensus.types import ReplicaId
from quorbit.measure.block_log import NOT_YET, BlockLog
from quorbit.measure.metrics import BlockMetrics, coverage_times_ns, summarise_reached_ms
from quorbit.measure.result_structs import LESS, MORE, NEITHER, OF_BLOCKS, AtMost, ReportPart, Unit
from quorbit.measure.statistics import Summary
from quorbit.network.arrays import NEVER_NS, IntArray
from quorbit.node.trace_observers import Observer


class FollowerMetrics(ReportPart, frozen=True, kw_only=True):
    """Block propagation and finality at followers, which are hosts that do not vote. A follower has a block once it has
    verified a proof of finality for it.

    A follower counts for a block if it is honest, was up at the proposal, and does not vote in the block's epoch.
    """

    count: Annotated[int, NEITHER]
    """Number of followers."""
    finality_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_BLOCKS]
    """Time from a block's proposal until the median follower has it."""
    finality_last_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_BLOCKS]
    """Time from a block's proposal until all followers have it."""
    t50_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_BLOCKS]
    """Time from a block's first commit by a voter until 50 % of the followers have it."""
    t90_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_BLOCKS]
    """Time from a block's first commit by a voter until 90 % of the followers have it."""
    t100_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_BLOCKS]
    """Time from a block's first commit by a voter until all followers have it."""
    received_share: Annotated[float | None, MORE, AtMost(1.0)]
    """Share of the final chain that a follower has when the run ends, mean over the honest followers that are up."""
    most_behind: Annotated[int | None, Unit("blocks"), LESS]
    """Largest number of final blocks that one of these followers lacks when the run ends."""


class FollowerRecord(Observer):
    def __init__(self, membership: Membership) -> None:
        self._membership = membership
        self._column = {host: ReplicaId(column) for column, host in enumerate(membership.followers)}
        self.block_log = BlockLog(len(self._column))

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        self.block_log.proposed(now_ns, ReplicaId(0), block, message)

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if (column := self._column.get(replica)) is not None:
            self.block_log.committed(now_ns, column, block)

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        if (column := self._column.get(replica)) is not None:
            self.block_log.stopped(now_ns, column)

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        if (column := self._column.get(replica)) is not None:
            self.block_log.restarted(now_ns, column)

    def metrics(self, voters: BlockMetrics, honest: frozenset[int]) -> FollowerMetrics:
        """Compute how soon the non-voting hosts had each final block, as the `followers` part of a result.

        `voters` has the block metrics of the voting replicas. `honest` has the numbers of the honest hosts.
        """
        block_log, followers, chain = self.block_log, self._membership.followers, voters.chain.rows
        blocks = [voters.block_log.blocks[row] for row in chain.tolist()]
        rows = np.array([block_log.row(block.id) for block in blocks], dtype=np.int64)
        trusted = np.array([host in honest for host in followers])
        voting = np.array([np.isin(followers, committee) for committee in self._membership.committees])
        base = np.zeros((0, block_log.n), dtype=np.bool_)
        if blocks:
            base = block_log.base[rows] & trusted & ~voting[[epoch_of(block) for block in blocks]]
        committed_ns = block_log.committed_ns[rows]
        times_ns = np.where(base & (committed_ns != NOT_YET), committed_ns, NEVER_NS)
        t50_ns, t90_ns, t100_ns = coverage_times_ns(times_ns, base, (0.5, 0.9, 1.0))
        by_voters_ns = voters.block_log.committed_ns[chain]
        first_ns = by_voters_ns.min(axis=1, where=by_voters_ns != NOT_YET, initial=NEVER_NS)

        def since(at_ns: IntArray, begin_ns: IntArray) -> Summary | None:
            return summarise_reached_ms(np.where(at_ns == NEVER_NS, NEVER_NS, at_ns - begin_ns))

        up = trusted & block_log.up_within(voters.duration_ns, voters.duration_ns)
        lacking = (committed_ns[:, up] == NOT_YET).sum(axis=0)
        measured = bool(blocks and up.any())
        return FollowerMetrics(
            count=len(followers),
            finality_ms=since(t50_ns, block_log.proposed_ns[rows]),
            finality_last_ms=since(t100_ns, block_log.proposed_ns[rows]),
            t50_ms=since(t50_ns, first_ns),
            t90_ms=since(t90_ns, first_ns),
            t100_ms=since(t100_ns, first_ns),
            received_share=round(1 - float(lacking.mean()) / len(blocks), 9) if measured else None,
            most_behind=int(lacking.max()) if measured else None,
        )
