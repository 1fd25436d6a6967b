"""Arrays of the times at which replicas received and committed each block, measured from its proposal."""

from dataclasses import dataclass

import numpy as np

from quorbit.measure.statistics import MS
from quorbit.network.arrays import BoolArray, FloatArray, IntArray
lazy from quorbit.result.model import Result


@dataclass(frozen=True, eq=False)
class BlockTimes:
    """The times at which a run's blocks were proposed, received and committed.

    All arrays have one row per block. All except `proposed_ns` have one column per voting replica.
    """

    proposed_ns: IntArray
    base: BoolArray
    """True where the replica counts in the block's statistics, because it is honest and was up at the proposal."""
    held_ms: FloatArray
    """Time from proposal to reception; infinite if the block never arrived."""
    committed_ms: FloatArray
    """Time from proposal to commit; infinite if the block was never committed."""


def block_times(result: Result) -> BlockTimes:
    proposed_ns = result.blocks["proposed_ns"].to_numpy()
    shape = len(proposed_ns), result.committee_size

    def since_ms(column: str) -> FloatArray:
        at_ns = result.arrivals[column].to_numpy().astype(np.float64).reshape(shape)
        elapsed_ms: FloatArray = np.where(np.isnan(at_ns), np.inf, (at_ns - proposed_ns[:, None]) / MS)
        return elapsed_ms

    return BlockTimes(
        proposed_ns, _counted_replicas(result, proposed_ns), since_ms("held_ns"), since_ms("committed_ns")
    )


def _counted_replicas(result: Result, proposed_ns: IntArray) -> BoolArray:
    base: BoolArray = result.replicas["honest"].to_numpy()[result.voters]
    voting = set(np.unique(result.voters).tolist())
    up = np.ones(base.shape, dtype=np.bool_)
    columns = (result.events[name].to_pylist() for name in ("at_ns", "event", "replica"))
    for at_ns, event, replica in zip(*columns, strict=True):
        if event in ("crash", "restart") and replica in voting:
            if result.epochs is None:
                up[proposed_ns >= at_ns, replica] = event == "restart"
            else:
                up[(proposed_ns >= at_ns)[:, None] & (result.voters == replica)] = event == "restart"
    return base & up


def times_to_reach_shares(times_ms: FloatArray, base: BoolArray, shares: FloatArray) -> FloatArray:
    """Return how long each block took to reach given fractions of the replicas, such as `shares` = [0.5, 0.9].

    `times_ms[block, replica]` is an arrival time, which counts only where the mask `base` is True. The result is
    indexed by [block, fraction].
    """
    # If m replicas count for a block, the time for a share is the ⌈share·m⌉-th smallest.
    ascending = np.sort(np.where(base, times_ms, np.inf), axis=1)
    rank = np.ceil(shares * base.sum(axis=1, keepdims=True) - 1e-9).astype(np.int64)
    return np.take_along_axis(ascending, np.maximum(rank, 1) - 1, axis=1)


def is_mined(result: Result) -> bool:
    """Return True for a longest-chain run, in which blocks are mined at random and finality is probabilistic."""
    # Results in the oldest format have no `reversals`.
    return result.consensus.reversals is not None or result.scenario.consensus.protocol == "longest_chain"
