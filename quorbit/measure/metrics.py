"""Finality, fork and propagation metrics of blocks, computed with numpy from the `BlockLog` of a run.

A block's times are measured from its proposal, before it is signed. A block's *live replicas* are those that are honest
and up at that moment. The proposer counts as receiving the block at time 0.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise
from typing import Annotated, NamedTuple

import numpy as np
import numpy.typing as npt

from quorbit.consensus.messages import Block
from quorbit.measure.block_log import NOT_YET, BlockLog
from quorbit.measure.downtime import Downtime
from quorbit.measure.fairness import GINI, ChainQuality, PlaneShare, ShareRatios, chain_quality, fairness, plane_share
from quorbit.measure.head_results import HeadMetrics, MainChain
from quorbit.measure.pauses import pauses_ns, without_lead_in
from quorbit.measure.result_structs import (
    DW13,
    GERVAIS16,
    GKL15,
    LESS,
    MORE,
    NEITHER,
    OF_BLOCKS,
    OF_TRANSACTIONS,
    OUTPUT,
    AtMost,
    ReportPart,
    Source,
    Unit,
)
from quorbit.measure.reversals import MinerRevenue, ReversalRate
from quorbit.measure.stale_shares import CommitteeShare, number_races
from quorbit.measure.statistics import MS, Rate, Summary, design_effect, proportion, reached_at, summary
from quorbit.network.arrays import NEVER_NS, BoolArray, FloatArray, IntArray
from quorbit.node.transactions.mempool import FullBlocks, Pool

ROSENFELD14 = Source("Rosenfeld, Analysis of hashrate-based double-spending, 2014")
EYAL14 = Source("Eyal and Sirer, Majority is not enough, FC 2014")
CROMAN16 = Source("Croman et al., On Scaling Decentralized Blockchains, FC 2016 workshops")


class ConsensusMetrics(ReportPart, frozen=True, kw_only=True):
    """A run's block counts, fork rates and times to finality."""

    proposed_blocks: Annotated[int, NEITHER]
    """Number of distinct blocks that were proposed."""
    committed_blocks: Annotated[int, MORE, OUTPUT]
    """Number of blocks that at least one honest replica committed."""
    pending_blocks: Annotated[int, LESS]
    """Number of committed blocks that some live replica has not committed when the run ends."""
    stale_blocks: Annotated[int, GERVAIS16, LESS]
    """Number of blocks off the final chain, up to the highest final height. Blocks above it are undecided. A block
    that was sent to nobody counts only if it was mined, because its miner has lost that work."""
    fork_rate: Annotated[Rate, DW13, LESS]
    """Share of heights, up to the highest final one, that have two or more blocks, without blocks that were sent to
    nobody, or only between attacking miners. For a longest chain, `predicted` is 1-e^(-λD), or the estimate if host
    groups have one."""
    stale_rate: Annotated[Rate, GERVAIS16, LESS]
    """Share of blocks, up to the highest final height, that are stale. For a longest chain, `predicted` is
    λD/(1+λD), or the estimate if host groups have one."""
    max_reorg_depth: Annotated[int, Unit("blocks"), LESS]
    """Largest number of blocks that a replica abandoned at one change of its tip."""
    finality_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS]
    """Time from a block's proposal to its commit by the median live replica."""
    finality_first_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS]
    """Time from a block's proposal to its first commit by a live replica, over the blocks of `finality_ms`."""
    finality_quorum_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS]
    """Time from a block's proposal until a quorum has committed it, or all live replicas in protocols without
    quorums."""
    finality_last_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS]
    """Time from a block's proposal until all live replicas have committed it."""
    block_interval_ms: Annotated[Summary | None, Unit("ms"), LESS]
    """Time between the proposals of consecutive final blocks. Blocks are sorted by proposal time, because a DAG commits
    them in another order."""
    chain_growth_per_s: Annotated[float | None, Unit("1/s"), GKL15, MORE, OUTPUT]
    """Number of final blocks per second of virtual time."""
    view_changes: Annotated[int, LESS]
    """Number of views that some replica entered because the previous view timed out or was abandoned."""
    views_per_block: Annotated[float | None, LESS]
    """Number of views entered, divided by the number of final blocks."""
    transactions_per_s: Annotated[float | None, Unit("1/s"), MORE, OUTPUT, AtMost("workload.submitted_per_s")]
    """Number of transactions on the final chain per second of virtual time. In a run that counts blocks, this and
    the other rates of the chain are measured from one commit to another."""
    transaction_latency_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS]
    """Time from a transaction's submission to the commit of its block by the median replica, over the transactions that
    became final."""
    chain_quality: Annotated[ChainQuality, GKL15, MORE, AtMost(1.0)]
    """Share of blocks on the final chain that honest replicas proposed."""
    leader_share_ratio: Annotated[ShareRatios, GERVAIS16, LESS]
    """A replica's share of the final chain divided by its share of stake or hash power, over replicas that have any; 1
    is fair."""
    leader_share_gini: Annotated[float | None, GINI, LESS, AtMost(1.0)]
    """Gini coefficient of the replicas' ratios in `leader_share_ratio`; 0 is fair."""
    never_committed: Annotated[Sequence[int], LESS] = ()
    """Honest replicas that are up when the run ends and have committed nothing, though others have."""
    speculative_finality_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS] = None
    """Time from a block's proposal until it is speculatively final at the median live replica. Speculative finality
    holds unless the proposer proposed two blocks in one view. Only in protocols that speculate."""
    speculations_undone: Annotated[int | None, LESS] = None
    """Number of blocks that were speculatively final at an honest replica but are not on the final chain, up to the
    highest final height. Only in protocols that speculate."""
    longest_pause_ms: Annotated[float | None, Unit("ms"), LESS] = None
    """Longest time in which no honest replica committed a new block, including the time after the last commit. The wait
    for the first commit counts only as far as it exceeds the median finality. No part of a lead-in counts."""
    view_timeout_ms: Annotated[float | None, Unit("ms"), NEITHER] = None
    """Initial view timeout: `consensus.timeout_ms`, or the protocol's multiple of Δ. It is a setting, not a
    measurement, and determines how long a faulty leader stalls the chain. A long block interval adds to that."""
    plane_share: Annotated[PlaneShare | None, LESS] = None
    """Shares of the final chain by orbital plane; only if some replicas are in planes."""
    reversed_blocks: Annotated[int | None, LESS] = None
    """Number of committed blocks that are not on the final chain; only for longest chains."""
    reversals: Annotated[Sequence[ReversalRate] | None, ROSENFELD14, LESS] = None
    """How often blocks were reversed, by how many confirmations they had; only for longest chains."""
    byzantine_revenue: Annotated[Sequence[MinerRevenue] | None, EYAL14, LESS] = None
    """Each Byzantine miner's share of the final chain, compared with its hash power; only for longest chains. The
    unpublished lead of an attacker that is up at the end replaces the final blocks of the same heights."""
    downtime: Annotated[Downtime | None, LESS] = None
    """How many replicas were down, and for how long the others lacked a quorum. A replica that an outage only
    disconnects does not count as down."""
    why_not_estimated: str | None = None
    """Why a longest chain has no estimated stale rate. If sample blocks have failed, a warning says it instead."""
    unsampled_gaps: Annotated[int | None, LESS] = None
    """Number of miners that lose contact at times, during the run or within an orbit; only if the estimated stale rate
    has no sample blocks from these gaps."""
    rare_miner_blocks: Annotated[float | None, Unit("blocks"), MORE] = None
    """Number of blocks that the rarest kind of miner could expect; only if these are too few for the estimated stale
    rate, and it has no sample blocks."""
    by_committee: Mapping[str, CommitteeShare] | None = None
    """The stake and the losses of each host group, by its name or else its number from 0."""
    byzantine_revenue_total: Annotated[Rate | None, EYAL14, LESS] = None
    """Share of the final chain that all Byzantine miners mined together, with an unpublished lead as in
    `byzantine_revenue`; only for longest chains that have some."""
    mining_interval_ms: Annotated[float | None, Unit("ms"), NEITHER] = None
    """Mean time between two mined blocks, stale ones included, on which the fork rate depends. It is a setting, not a
    measurement; only for longest chains."""
    main_chain: MainChain | None = None
    """Only for protocols whose head may change while commits last. Stale blocks and forks are then counted against this
    chain and up to its height, so that they show even while nothing becomes final."""
    heads: HeadMetrics | None = None
    """Wrong votes for the head, reorganisations and splits; only with `main_chain`."""
    round_interval_ms: Annotated[Summary | None, Unit("ms"), LESS] = None
    """Time between the proposals of a replica's consecutive final blocks; only for protocols in which all replicas
    propose at once."""


class PlaceCoverage(ReportPart, frozen=True, kw_only=True):
    """Block propagation times among the replicas of one location class (orbit, ground or terrestrial)."""

    t50_ms: Summary | None
    """Time from a block's proposal until 50 % of the live replicas in this location class have received it."""
    t90_ms: Summary | None
    """Time from a block's proposal until 90 % of the live replicas in this location class have received it."""
    t100_ms: Summary | None
    """Time from a block's proposal until all live replicas in this location class have received it."""


class PropagationMetrics(ReportPart, frozen=True, kw_only=True):
    """The times that blocks took to reach the replicas. A block counts as received once the replica has the full valid
    block and all its ancestors."""

    t50_ms: Annotated[Summary | None, Unit("ms"), DW13, OF_BLOCKS]
    """Time from a block's proposal until 50 % of the live replicas have received it."""
    effective50_mbps: Annotated[Summary | None, Unit("Mbit/s"), CROMAN16, MORE]
    """Size of a block's transactions divided by its t50, over blocks with transactions whose t50 is not 0."""
    t90_ms: Annotated[Summary | None, Unit("ms"), DW13, OF_BLOCKS]
    """Time from a block's proposal until 90 % of the live replicas have received it."""
    effective90_mbps: Annotated[Summary | None, Unit("Mbit/s"), CROMAN16, MORE]
    """Size of a block's transactions divided by its t90, over blocks with transactions whose t90 is not 0."""
    t99_ms: Annotated[Summary | None, Unit("ms"), DW13, OF_BLOCKS]
    """Time from a block's proposal until 99 % of the live replicas have received it."""
    t100_ms: Annotated[Summary | None, Unit("ms"), DW13, OF_BLOCKS]
    """Time from a block's proposal until all live replicas have received it."""
    pooled_ms: Annotated[Summary | None, Unit("ms"), DW13]
    """Time from a block's proposal until a live replica receives it, over all pairs of block and replica."""
    mean_weighted_ms: Annotated[float | None, Unit("ms"), DW13]
    """Mean time until a replica receives a block, weighted by stake or hash power, over blocks that reached all live
    replicas. It equals ∫(1-f)dt for the coverage curve f. Replicas that never received another replica's block are
    excluded."""
    satellites_ms: Annotated[float | None, Unit("ms")] = None
    """Lower bound on the time for the first block to reach every satellite, including satellites without a replica.
    Only if some but not all satellites host a replica, and all satellites are reachable."""
    by_place: Annotated[Mapping[str, PlaceCoverage] | None, Unit("ms"), DW13] = None
    """Propagation times by location class (orbit, ground, terrestrial); only if replicas are in several classes."""


@dataclass(frozen=True)
class FinalChain:
    """The chain that a run ended with, and counts of the run's committed, reversed and stale blocks."""

    rows: IntArray
    """Rows of the final chain, by height: the highest committed block and its ancestors."""
    main_rows: IntArray
    """Rows of the chain against which forks are counted: `rows`, and with `by_head` the blocks up to the head."""
    committed: int
    """Number of blocks that some honest replica committed, including blocks that a longer chain reversed later."""
    reversed: int
    """Number of committed blocks that are not on the final chain."""
    stale_rows: IntArray
    """Rows of the blocks that `ConsensusMetrics.stale_blocks` counts."""
    heights: int
    """Number of heights up to the highest final one, or to the head of the main chain if there is one."""
    forked_heights: IntArray
    """The heights, up to the highest final one, that have two or more published blocks."""

    @property
    def stale(self) -> int:
        return len(self.stale_rows)


class RateSpan(NamedTuple):
    """A period, and the rows of the blocks that became final in it."""

    rows: IntArray
    begin_ns: int
    end_ns: int

    def per_s(self, amount: float) -> float | None:
        return amount / ((self.end_ns - self.begin_ns) / 1e9) if self.end_ns > self.begin_ns else None


@dataclass(frozen=True, eq=False)
class Seating:
    """The members of the committee at each block, in a run whose committee changes, and which of them are honest."""

    hosts: IntArray
    """The host of each seat in each block's epoch, indexed [block, seat]."""
    honest: BoolArray
    """A boolean mask of the honest hosts."""


def is_stale(height: IntArray, final: BoolArray) -> BoolArray:
    """Return a boolean mask of the stale blocks: those off the final chain, at a height that the final chain has
    reached.

    `height` and `final` have one entry per block. Uncommitted blocks of a DAG protocol have height 0. They do not count
    as stale, because they may still become final.
    """
    stale: BoolArray = ~final & (height > 0) & (height <= height[final].max(initial=0))
    return stale


class BlockMetrics:
    """Computes a run's finality, fork and propagation metrics from the block times in `block_log`.

    `honest` is a mask of the honest replicas, and `weights` has their stakes or hash power. `seating` is given only if
    the committee changes, and says who was on it for each block. With `by_head`, forks are counted beyond the final
    chain, up to the head that most stake follows. If blocks are `mined`, one that was sent to nobody can go stale.
    """

    # If the committee changes, the argument `honest` describes only the last committee.

    def __init__(
        self,
        block_log: BlockLog,
        honest: BoolArray,
        weights: FloatArray,
        duration_ns: int,
        seating: Seating | None = None,
        *,
        by_head: bool = False,
        mined: bool = False,
    ) -> None:
        self.block_log, self._by_head, self.mined = block_log, by_head, mined
        # Byzantine hosts report nothing, so with epochs every seat's reports count.
        self.honest = honest if seating is None else np.ones_like(honest)
        self.honest_at_end = honest
        self._seating = seating
        self.hosts = (
            np.broadcast_to(np.arange(block_log.n), block_log.held_ns.shape) if seating is None else seating.hosts
        )
        """The host of each of the block log's columns, indexed [block, column]."""
        honest = honest if seating is None else seating.honest[seating.hosts]
        self._weights = weights
        self.duration_ns = duration_ns
        self.since_ns = 0
        """Blocks that were proposed earlier do not count."""
        self.between_commits = False
        """True if rates are measured from one commit to another."""
        self.whole = self
        """The metrics of all blocks of the run."""
        self._base: BoolArray = block_log.base & honest if block_log.blocks else np.zeros((0, block_log.n), dtype=bool)

    def since(self, since_ns: int, *, between_commits: bool = False) -> BlockMetrics:
        """Return the metrics of the blocks that were proposed from `since_ns` on. The committee must not change."""
        if not since_ns:
            return self
        later = BlockMetrics(
            self.block_log, self.honest, self._weights, self.duration_ns, by_head=self._by_head, mined=self.mined
        )
        later.since_ns, later.between_commits, later.whole = since_ns, between_commits, self
        later._base = self._base & later.counted[:, None]
        return later

    @cached_property
    def counted(self) -> BoolArray:
        """A mask of the blocks that count."""
        return self.block_log.proposed_ns >= self.since_ns

    @property
    def base(self) -> BoolArray:
        """A boolean array [block, replica] that is True if the replica is honest and was up at the block's proposal."""
        return self._base

    @cached_property
    def chain(self) -> FinalChain:
        """The final chain: the highest block that an honest replica committed, and its ancestors.

        The returned object also counts the run's forks and stale blocks.
        """
        # Those counts go up to the height of the chain's last block.
        block_log, counted = self.block_log, self.counted
        committers = (block_log.committed_ns[:, self.honest] != NOT_YET).sum(axis=1)
        heights = np.array([block.height for block in block_log.blocks], dtype=np.int64)
        committed = np.flatnonzero(committers)
        # A longest chain can have several committed blocks at the top height. Take the one with the most commits.
        row = int(max(committed, key=lambda row: (heights[row], committers[row], -row), default=-1))
        rows = np.array(self._rows_down_from(row)[::-1], dtype=np.int64)
        main = np.array(self._follow_stake(rows.tolist()), dtype=np.int64) if self._by_head else rows
        beside = is_stale(heights, np.isin(np.arange(len(heights)), main))
        if self.since_ns:  # a rival counts with the block that has beaten it
            beside &= np.isin(heights, heights[main[counted[main]]])
        forked = beside & block_log.published
        committed = committed[counted[committed]]
        return FinalChain(
            rows=rows[counted[rows]],
            committed=len(committed),
            reversed=len(np.setdiff1d(committed, rows)),
            main_rows=main[counted[main]],
            stale_rows=np.flatnonzero(beside if self.mined else forked),
            heights=int(heights[main[-1]] - (~counted[main]).sum()) if len(main) else 0,
            forked_heights=np.unique(heights[forked]),
        )

    @cached_property
    def rows_to_head(self) -> list[int]:
        """The rows of the final chain, and of the blocks above it that most stake follows when the run ends."""
        return self._follow_stake(self.chain.rows.tolist())

    def _rows_down_from(self, row: int) -> list[int]:
        rows = []
        while row >= 0:
            rows.append(row)
            row = self.block_log.row(self.block_log.blocks[row].parent)
        return rows

    def _follow_stake(self, final: list[int]) -> list[int]:
        """Extend the rows `final`, at each fork along the branch on which the heads of more honest stake lie."""
        block_log = self.block_log
        up = self.honest & block_log.up_within(self.duration_ns, self.duration_ns)
        stakes: defaultdict[int, float] = defaultdict(float)
        for replica in np.flatnonzero(up if up.any() else self.honest).tolist():
            stakes[block_log.row(block_log.tips[replica].id)] += float(self._weights[replica])
        children: defaultdict[int, defaultdict[int, float]] = defaultdict(lambda: defaultdict(float))
        for tip, stake in stakes.items():
            for child, parent in pairwise([*self._rows_down_from(tip), -1]):
                children[parent][child] += stake
        main = [-1, *final]
        while rivals := children.get(main[-1]):
            main.append(max(sorted(rivals), key=rivals.__getitem__))
        return main[1:]

    @cached_property
    def finality_ns(self) -> tuple[IntArray, IntArray]:
        """The final blocks' rows in the block log, and each one's time from proposal to finality.

        A block is final once half of the replicas have committed it.
        """
        # Only blocks of the final chain count, and only replicas that were honest and up at the block's proposal.
        rows, times_ns = self.chain.rows, self._commits_ns
        median_ns = _at_share(times_ns, self._base[rows].sum(axis=1), 0.5)
        done = median_ns != NEVER_NS
        return rows[done], median_ns[done]

    @cached_property
    def finality_ms(self) -> Summary | None:
        """Statistics of the time from a block's proposal to its commit by the median replica; None without data."""
        return summary(self.finality_ns[1] / MS)

    @cached_property
    def pauses_ns(self) -> IntArray:
        """Lengths of the pauses between commits of new blocks, in order of time."""
        return pauses_ns(self.block_log.committed_ns, self.honest, self.finality_ms, self.duration_ns, self.since_ns)

    @property
    def counted_pauses_ns(self) -> IntArray:
        return without_lead_in(self.pauses_ns, self.duration_ns, self.since_ns)

    @cached_property
    def _commits_ns(self) -> IntArray:
        """For each block of the final chain, a sorted row of the times from its proposal to each replica's commit.

        A replica that never committed the block has the time `NEVER_NS`.
        """
        # Replicas that were not honest and up at the block's proposal get `NEVER_NS` too.
        return self._since_proposal(self.block_log.committed_ns)

    def _since_proposal(self, reached_ns: IntArray) -> IntArray:
        """Return, for each block of the final chain, a sorted row of how long after its proposal each replica had an
        event.

        `reached_ns[block, replica]` is the time of the event, such as a commit. A replica without the event gets
        `NEVER_NS`.
        """
        rows = self.chain.rows
        reached, base = reached_ns[rows], self._base[rows]
        # Replicas that were not honest and up at the proposal get `NEVER_NS` too.
        times = np.where(base & (reached != NOT_YET), reached - self.block_log.proposed_ns[rows][:, None], NEVER_NS)
        times.sort(axis=1)
        return times

    def _fork_and_stale_rates(self) -> tuple[Rate, Rate]:
        """Return both rates, with intervals that allow for the blocks that won or lost together."""
        chain, blocks, kept = self.chain, self.block_log.blocks, len(self.chain.main_rows)
        heights = np.array([blocks[row].height for row in (*chain.main_rows, *chain.stale_rows)], dtype=np.int64)
        lost = [(blocks[row].id, blocks[row].parent, blocks[row].height) for row in chain.stale_rows]
        races, is_forked = number_races(heights, lost), np.isin(heights[:kept], chain.forked_heights)
        return (
            proportion(len(chain.forked_heights), chain.heights, design_effect(is_forked, races[:kept])),
            proportion(chain.stale, len(heights), design_effect(np.arange(len(heights)) >= kept, races)),
        )

    def _speculation(self) -> tuple[Summary | None, int | None]:
        """Return statistics of the time to speculative finality, and the number of speculations that proved wrong.

        Both are None if no honest replica treated any block as speculatively final.
        """
        reached_ns = self.block_log.speculated_ns
        reached = np.flatnonzero((reached_ns[:, self.honest] != NOT_YET).any(axis=1) & self.counted)
        if not len(reached):
            return None, None
        median_ns = _at_share(self._since_proposal(reached_ns), self._base[self.chain.rows].sum(axis=1), 0.5)
        undone = np.setdiff1d(reached, self.chain.rows).tolist()
        return (
            summarise_reached_ms(median_ns),
            sum(self.block_log.blocks[row].height <= self.whole.chain.heights for row in undone),
        )

    def _never_committed(self) -> list[int]:
        """Return the honest replicas that are up at the end of the run and have committed nothing."""
        up = self.honest_at_end & self.block_log.up_within(self.duration_ns, self.duration_ns)
        return self.hosts[-1, up & (self.block_log.committed_ns == NOT_YET).all(axis=0)].tolist()  # type: ignore[no-any-return]

    @property
    def final_ns(self) -> tuple[IntArray, IntArray]:
        """The final blocks' rows in the block log, and the time since the start of the run at which each became final.

        A block is final once half of the replicas have committed it.
        """
        rows, median_ns = self.finality_ns
        return rows, self.block_log.proposed_ns[rows] + median_ns

    @cached_property
    def final_counts(self) -> IntArray:
        """The number of transactions in each final block, in order of height."""
        # A block counts as final once the median replica has committed it.
        return np.array([self.block_log.blocks[row].payload.count for row in self.final_ns[0].tolist()], dtype=np.int64)

    @cached_property
    def proposers(self) -> IntArray:
        """The proposer of each block of the final chain, by height."""
        rows = self.chain.rows.tolist()
        return np.array([self.block_log.blocks[row].proposer for row in rows], dtype=np.int64)

    @cached_property
    def proposing_hosts(self) -> IntArray:
        """The host that proposed each block of the final chain, in order of height."""
        # `proposers` has committee positions instead. The two differ only if the committee changes during the run.
        return self.hosts[self.chain.rows, self.proposers]

    @property
    def payload_bytes(self) -> int:
        """Bytes of transactions on the final chain."""
        return self.bytes_of(self.chain.rows)

    def bytes_of(self, rows: IntArray) -> int:
        return sum(self.block_log.transaction_bytes(self.block_log.blocks[row].payload) for row in rows.tolist())

    def transactions_of(self, rows: IntArray) -> int:
        return sum(self.block_log.blocks[row].payload.count for row in rows.tolist())

    @cached_property
    def rate_span(self) -> RateSpan:
        """The blocks and the period from which rates per second are computed."""
        if not self.between_commits or not len(self.final_ns[0]):
            return RateSpan(self.chain.rows, self.since_ns, self.duration_ns)
        rows, final_ns = self.whole.final_ns
        last_ns = int(self.final_ns[1].max())
        begin_ns = int(final_ns[~self.counted[rows] & (final_ns < last_ns)].max(initial=0))
        later = final_ns > begin_ns
        # A last pause counts as far as it exceeds all others, because the chain has then stalled.
        longest_ns = int(np.diff(np.sort(final_ns[later]), prepend=begin_ns).max())
        return RateSpan(rows[later], begin_ns, max(int(final_ns.max()), self.duration_ns - longest_ns))

    def blocks(self, rows: IntArray, times_ns: IntArray) -> Iterator[tuple[Block, int, int]]:
        """Yield (block, proposal time, `times_ns[i]`) for each block `rows[i]` of the block log."""
        proposed_ns = self.block_log.proposed_ns
        for row, at_ns in zip(rows.tolist(), times_ns.tolist(), strict=True):
            yield self.block_log.blocks[row], int(proposed_ns[row]), at_ns

    def _quorum_ns(self, quorum: int, stakes: Sequence[int] | None) -> IntArray:
        """Return each final block's time from proposal until a quorum has committed it, or `NEVER_NS`."""
        # Only replicas that were honest and up at the proposal count. If they are fewer than a quorum, all must commit.
        rows = self.chain.rows
        base = self._base[rows]
        if stakes is None:
            return _at_rank(self._commits_ns, np.minimum(quorum, base.sum(axis=1)))
        committed_ns = self.block_log.committed_ns[rows]
        reached = base & (committed_ns != NOT_YET)
        since_ns = np.where(reached, committed_ns - self.block_log.proposed_ns[rows][:, None], NEVER_NS)
        quorums = np.minimum(quorum, (base * np.array(stakes)).sum(axis=1)).tolist()
        at_ns = [int(reached_at(each, votes, stakes)) for each, votes in zip(since_ns, quorums, strict=True)]
        return np.array(at_ns, dtype=np.int64)

    def round_interval_ms(self) -> Summary | None:
        proposed_ns, proposers = self.block_log.proposed_ns[self.chain.rows], self.proposing_hosts
        order = np.lexsort((proposed_ns, proposers))
        is_same_host = np.diff(proposers[order]) == 0
        return summary(np.diff(proposed_ns[order])[is_same_host] / MS)

    def consensus(
        self,
        quorum: int,
        timed_out: int,
        views: int,
        mempool: Pool,
        endpoints: Sequence[str] = (),
        stakes: Sequence[int] | None = None,
    ) -> ConsensusMetrics:
        """Compute a run's consensus metrics, such as finality, forks and fairness.

        The run had `views` views, of which `timed_out` began with a timeout. `endpoints` and `stakes` have an entry per
        replica; without `stakes`, each replica has one vote.
        """
        # The values that theory predicts are added later.
        block_log, chain = self.block_log, self.chain
        sizes = self._base[chain.rows].sum(axis=1)
        first_ns, last_ns = (_at_rank(self._commits_ns, ranks) for ranks in (np.ones_like(sizes), sizes))
        span = self.rate_span
        speculative_ms, undone = self._speculation()
        ratios, inequality = fairness(self.proposers, self._weights)
        honest_hosts, host_weights = self.honest, self._weights
        if self._seating is not None:  # a host's fair share follows from the number of blocks for which it voted
            honest_hosts = self._seating.honest
            host_weights = np.bincount(self.hosts[chain.rows].ravel(), minlength=len(endpoints)).astype(np.float64)
        fork_rate, stale_rate = self._fork_and_stale_rates()
        return ConsensusMetrics(
            proposed_blocks=int(self.counted.sum()),
            committed_blocks=chain.committed,
            pending_blocks=chain.committed - int((last_ns != NEVER_NS).sum()),
            stale_blocks=chain.stale,
            fork_rate=fork_rate,
            stale_rate=stale_rate,
            max_reorg_depth=block_log.max_reorg_depth,
            finality_ms=self.finality_ms,
            finality_first_ms=summary(first_ns[np.isin(chain.rows, self.finality_ns[0])] / MS),
            finality_quorum_ms=summarise_reached_ms(self._quorum_ns(quorum, stakes)),
            finality_last_ms=summarise_reached_ms(last_ns),
            never_committed=self._never_committed() if chain.committed else (),
            speculative_finality_ms=speculative_ms,
            speculations_undone=undone,
            block_interval_ms=summary(np.diff(np.sort(block_log.proposed_ns[chain.rows]).astype(np.float64)) / MS),
            chain_growth_per_s=span.per_s(len(span.rows)),
            view_changes=timed_out,
            views_per_block=views / len(chain.rows) if (views or block_log.views) and len(chain.rows) else None,
            transactions_per_s=span.per_s(self.transactions_of(span.rows)),
            transaction_latency_ms=summary(self.transaction_latencies_ms(mempool), digits=3),
            chain_quality=chain_quality(honest_hosts[self.proposing_hosts]),
            leader_share_ratio=ratios,
            leader_share_gini=inequality,
            longest_pause_ms=round(float(self.counted_pauses_ns.max()) / MS, 6),
            plane_share=plane_share(self.proposing_hosts, host_weights, endpoints),
        )

    def propagation(self, places: Sequence[str] = ()) -> PropagationMetrics:
        """Compute the `propagation` part of a result.

        `places` gives each replica's location class. If there are several classes, each is also reported separately.
        """
        block_log = self.block_log
        held = block_log.held_ns
        base = self._base
        reached = base & (held != NOT_YET)
        times = np.where(reached, held - block_log.proposed_ns[:, None], NEVER_NS)
        sizes = np.array([block_log.transaction_bytes(block.payload) for block in block_log.blocks], dtype=np.int64)
        t50, t90, t99, t100 = coverage_times_ns(times, base, (0.5, 0.9, 0.99, 1.0))
        return PropagationMetrics(
            t50_ms=summarise_reached_ms(t50),
            effective50_mbps=_effective_mbps(sizes, t50),
            t90_ms=summarise_reached_ms(t90),
            effective90_mbps=_effective_mbps(sizes, t90),
            t99_ms=summarise_reached_ms(t99),
            t100_ms=summarise_reached_ms(t100),
            pooled_ms=summary(times[reached] / MS),
            mean_weighted_ms=self._weighted_mean(times),
            by_place=_by_place(times, base, np.array(places)) if len(set(places)) > 1 else None,
        )

    def _weighted_mean(self, times: IntArray) -> float | None:
        """Return the mean time in ms for a block to reach a replica, weighting replicas by stake or hash power.

        `times[block, replica]` is the time from proposal to receipt. Return None if no block finished propagating.
        """
        # A replica counts if it is honest, was up at the proposal, and is not cut off from all other proposers. A block
        # counts if it reached all such replicas.
        proposers = np.array([block.proposer for block in self.block_log.blocks], dtype=np.int64)
        others = self._base & (proposers[:, None] != np.arange(self.block_log.n))
        cut_off = others.any(axis=0) & ~(others & (times != NEVER_NS)).any(axis=0)
        base = self._base & ~cut_off
        reached_all = (~base | (times != NEVER_NS)).all(axis=1) & base.any(axis=1)
        if not reached_all.any():
            return None
        weights = base[reached_all] * self._weights
        per_block = (np.where(base, times, 0)[reached_all] * weights).sum(axis=1) / weights.sum(axis=1)
        return round(float(per_block.mean()) / MS, 6)

    def transaction_latencies_ms(self, mempool: Pool) -> FloatArray:
        """Return each final transaction's latency: the time from submission until half of the replicas committed it."""
        if isinstance(mempool, FullBlocks):
            return np.zeros(0)
        latencies = np.zeros(int(self.final_counts.sum()))
        end = 0
        for block, _, at_ns in self.blocks(*self.final_ns):
            arrivals_ns = np.array(mempool.arrivals_ns(block.payload), dtype=np.int64)
            begin, end = end, end + len(arrivals_ns)
            latencies[begin:end] = at_ns - arrivals_ns
        latencies /= MS
        return latencies


def coverage_times_ns(times: IntArray, base: BoolArray, shares: Sequence[float]) -> list[IntArray]:
    """Return how long each block took to reach given fractions of the replicas, as one array per fraction in `shares`.

    `times[block, replica]` is the time from proposal to receipt. The mask `base` selects the replicas that count. A
    block that never reached a fraction gets `NEVER_NS`.
    """
    ascending, sizes = np.sort(times, axis=1), base.sum(axis=1)
    return [_at_share(ascending, sizes, share) for share in shares]


def summarise_reached_ms(at_ns: IntArray) -> Summary | None:
    """Return summary statistics, in ms, of the times `at_ns`. Entries equal to `NEVER_NS` are ignored."""
    return summary(at_ns[at_ns != NEVER_NS] / MS)


def _by_place(times: IntArray, base: BoolArray, places: npt.NDArray[np.str_]) -> dict[str, PlaceCoverage]:
    """Compute block propagation times separately for each kind of location, such as orbit or ground.

    `times[block, replica]` has the arrival times, of which the mask `base` selects those that count. `places` has each
    replica's kind of location.
    """
    found = {}
    for place in sorted(set(places.tolist())):
        there = places == place
        t50, t90, t100 = coverage_times_ns(times[:, there], base[:, there], (0.5, 0.9, 1.0))
        found[place] = PlaceCoverage(
            t50_ms=summarise_reached_ms(t50), t90_ms=summarise_reached_ms(t90), t100_ms=summarise_reached_ms(t100)
        )
    return found


def _effective_mbps(sizes: IntArray, at_ns: IntArray) -> Summary | None:
    """Summarise the speed at which blocks spread, in Mbit/s.

    `sizes` has each block's bytes, and `at_ns` has its propagation time. Blocks with zero size or time are skipped.
    """
    counted = (sizes > 0) & (at_ns > 0) & (at_ns != NEVER_NS)
    return summary(sizes[counted] * 8e3 / at_ns[counted])


def _at_share(ascending: IntArray, sizes: IntArray, share: float) -> IntArray:
    """Return the `share` quantile of the first `sizes[i]` values of each sorted row i of `ascending`."""
    # Of m values, the quantile is the ⌈share·m⌉-th smallest.
    return _at_rank(ascending, np.maximum(1, np.ceil(share * sizes - 1e-9).astype(np.int64)))


def _at_rank(ascending: IntArray, ranks: IntArray) -> IntArray:
    if not len(ascending):
        return np.zeros(0, dtype=np.int64)
    picked: IntArray = np.take_along_axis(ascending, np.maximum(ranks, 1)[:, None] - 1, axis=1)[:, 0]
    return picked
