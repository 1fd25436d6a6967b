"""Measures how often a longest chain reverses blocks, by confirmation depth, and the revenue of Byzantine miners."""

from collections import Counter
from typing import Final

import numpy as np

from quorbit.measure.block_log import BlockLog
from quorbit.measure.result_structs import ReportPart
from quorbit.measure.statistics import Rate, mean_cluster_size, proportion
from quorbit.network.arrays import BoolArray, FloatArray, IntArray

MAX_UNREACHED_DEPTH: Final = 1000
"""Rates for confirmation depths that no block reached are reported only up to this depth."""


class ReversalRate(ReportPart, frozen=True, kw_only=True):
    """How often blocks with a given number of confirmations were reversed."""

    confirmations: int
    """Confirmation depth: the number of blocks from a block to the tip of its chain, inclusive."""
    rate: Rate
    """Share of reversed blocks among those that had at least that many confirmations on the chain of an honest replica,
    up to the highest final height. It has a predicted value if a theory fits the scenario."""


class MinerRevenue(ReportPart, frozen=True, kw_only=True):
    """A Byzantine miner's share of the final chain, compared with its hash power."""

    replica: int
    """Number of the miner."""
    power: float
    """The miner's share of all hash power."""
    revenue: Rate
    """The miner's share of the blocks on the final chain. It has a predicted value if a theory fits the scenario."""


def reversal_rates(block_log: BlockLog, final: IntArray, deepest: int, since_ns: int = 0) -> list[ReversalRate]:
    """Compute how often a block was reversed after it had k confirmations, for k = 1, 2, … `deepest`.

    `final` has the rows of the final chain, by height. The range of k is adjusted to the depths seen in the run. Blocks
    that were proposed before `since_ns` do not count.
    """
    # The list goes beyond `deepest` if a deeper block was reversed. It omits any k above `MAX_UNREACHED_DEPTH` that no
    # block reached.
    reached, branch = (each[block_log.proposed_ns >= since_ns] for each in _confirmations(block_log, final))
    reversed_ = branch >= 0
    deepest = min(deepest, max(MAX_UNREACHED_DEPTH, int(reached.max(initial=0))))
    deepest = max(deepest, int(reached[reversed_].max(initial=0)))
    so_deep: list[int] = np.bincount(reached, minlength=deepest + 1)[::-1].cumsum()[::-1].tolist()
    gone_at: dict[int, list[int]] = {}
    for row in np.flatnonzero(reversed_).tolist():
        gone_at.setdefault(int(reached[row]), []).append(int(branch[row]))
    rates = []
    # Accumulate from the greatest depth, because a block at some depth has also reached all smaller depths.
    sizes, gone, squares = Counter[int](), 0, 0
    for confirmations in range(deepest, 0, -1):
        for each in gone_at.get(confirmations, ()):
            squares += 2 * sizes[each] + 1
            sizes[each] += 1
            gone += 1
        # Blocks of one branch are reversed together.
        rate = proportion(gone, so_deep[confirmations], squares / gone if gone else 1.0)
        rates.append(ReversalRate(confirmations=confirmations, rate=rate))
    return rates[::-1]


def _confirmations(block_log: BlockLog, final: IntArray) -> tuple[IntArray, IntArray]:
    """Return two arrays with an entry per block: its highest number of confirmations, and its abandoned branch, if any.

    `final` has the indices in `block_log` of the blocks on the final chain.
    """
    # A branch is identified by the block log row of its first block; -1 means none.
    # The number of confirmations is the highest at any replica, and 0 for a block that is higher than the final chain.
    # A block has no branch if it is on the final chain, or was never on any replica's chain.
    blocks = block_log.blocks
    heights = np.array([block.height for block in blocks], dtype=np.int64)
    tips = np.zeros(len(blocks), dtype=np.int64)
    for end in sorted(block_log.branch_ends, key=lambda row: -heights[row]):
        row = end
        while row >= 0 and not tips[row]:
            tips[row] = heights[end]
            row = block_log.row(blocks[row].parent)
    branch = np.full(len(blocks) + 1, -1, dtype=np.int64)
    on_chain = np.zeros(len(blocks) + 1, dtype=bool)
    on_chain[final] = on_chain[-1] = True
    for row in np.flatnonzero((tips > 0) & ~on_chain[:-1]).tolist():
        parent = block_log.row(blocks[row].parent)
        branch[row] = row if on_chain[parent] else branch[parent]
    decided = (tips > 0) & (heights <= len(final))
    return np.where(decided, tips - heights + 1, 0), branch[:-1]


def miner_revenues(proposers: IntArray, weights: FloatArray, honest: BoolArray) -> list[MinerRevenue]:
    """Compute each Byzantine miner's revenue: the share of the final chain's blocks that it mined.

    `proposers` has the miner of each of those blocks. `weights` has each miner's hash power; miners with none are
    skipped.
    """
    return [
        MinerRevenue(replica=miner, power=float(weights[miner] / weights.sum()), revenue=revenue(proposers == miner))
        for miner in np.flatnonzero(~honest & (weights > 0)).tolist()
    ]


def revenue(own: BoolArray) -> Rate:
    """Return the share of the final chain that some miners mined. `own` marks their blocks, by height."""
    # A secret branch is published as a whole.
    edges = np.flatnonzero(np.diff(own, prepend=False, append=False))
    return proportion(int(own.sum()), len(own), mean_cluster_size(edges[1::2] - edges[::2]))
