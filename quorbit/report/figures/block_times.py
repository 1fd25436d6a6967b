"""When replicas held and committed the blocks of a run, counted from each block's proposal, as arrays to draw."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from quorbit.measure.statistics import MS
from quorbit.network.arrays import BoolArray, FloatArray, IntArray

if TYPE_CHECKING:
    from quorbit.result.model import Result


@dataclass(frozen=True, eq=False)
class BlockTimes:
    """The blocks of a run.

    `proposed_ns`   int64[blocks]
    `base`          bool[blocks, replicas], the honest replicas that were up at the proposal: those who count
    `held_ms`       float64[blocks, replicas] since the proposal; infinite for never
    `committed_ms`  likewise
    """

    proposed_ns: IntArray
    base: BoolArray
    held_ms: FloatArray
    committed_ms: FloatArray


def block_times(result: Result) -> BlockTimes:
    """Read the times out of a result's tables."""
    proposed_ns = result.blocks["proposed_ns"].to_numpy()
    shape = len(proposed_ns), len(result.replicas)

    def since_ms(column: str) -> FloatArray:
        at_ns = result.arrivals[column].to_numpy().astype(np.float64).reshape(shape)
        return np.where(np.isnan(at_ns), np.inf, (at_ns - proposed_ns[:, None]) / MS)

    return BlockTimes(proposed_ns, _base(result, proposed_ns), since_ms("held_ns"), since_ms("committed_ns"))


def _base(result: Result, proposed_ns: IntArray) -> BoolArray:
    base: BoolArray = np.tile(result.replicas["honest"].to_numpy(), (len(proposed_ns), 1))
    up = np.ones(base.shape, dtype=np.bool_)
    columns = (result.events[name].to_pylist() for name in ("at_ns", "event", "replica"))
    for at_ns, event, replica in zip(*columns, strict=True):
        if event in ("crash", "restart"):
            up[proposed_ns >= at_ns, replica] = event == "restart"
    return base & up


def at_shares(times_ms: FloatArray, base: BoolArray, shares: FloatArray) -> FloatArray:
    """When each share of a block's base was reached, float64[blocks, shares]: the ⌈share·m⌉-th smallest of m times."""
    ascending = np.sort(np.where(base, times_ms, np.inf), axis=1)
    rank = np.ceil(shares * base.sum(axis=1, keepdims=True) - 1e-9).astype(np.int64)
    return np.take_along_axis(ascending, np.maximum(rank, 1) - 1, axis=1)


def is_mined(result: Result) -> bool:
    """True if blocks are found by chance: they fork, and none is final by certainty."""
    # The first stored runs have no reversals.
    return result.consensus.reversals is not None or "a longest chain" in result.bound.check
