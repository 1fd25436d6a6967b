"""Finds out whether a chain has split: honest replicas build different branches, and are cut apart for good."""

from bisect import bisect_left
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

import numpy as np

from quorbit.consensus.messages import Block
from quorbit.diagnosis.cuts import Cut, Sides, find_lasting_cut, inactive_hosts, lasting_begins_ns, lasting_episodes
from quorbit.diagnosis.stop_causes import Cause, Stop
from quorbit.measure.block_log import NOT_YET, BlockLog
from quorbit.measure.metrics import BlockMetrics
from quorbit.network.arrays import BoolArray, FloatArray
from quorbit.world.run_settings import Setup


class Split(NamedTuple):
    at_s: float
    replicas: Sequence[int]
    """The smaller side, or all but the largest."""
    cause: Cause


def find_split(setup: Setup, metrics: BlockMetrics, stop: Stop | None) -> Split | None:
    """Return the split among the live honest replicas at the end of the run, or None.

    Where a quorum makes blocks final, a `stop` of finality comes first.
    """
    block_log, end_ns = metrics.block_log, metrics.duration_ns
    has_stopped = stop is not None and stop.needed_s is None
    if not setup.facts.forks or (setup.facts.forks_until_final and has_stopped):
        return None
    inactive = inactive_hosts(setup, lasting_episodes(setup, end_ns - 1))
    live = metrics.honest_at_end & ~np.isin(np.arange(block_log.n), list(inactive))
    power = np.array(setup.committee.weights) * live
    if _fork_height(block_log, [block_log.tips[each] for each in np.flatnonzero(power)]) is None:
        return None

    informed = partial(_informed, block_log, end_ns - 2 * setup.config.delta_ns)

    def fork_height(sides: Sides) -> int | None:
        heads = [_head(block_log, side & (power > 0)) for side in _independent(sides, power, informed)]
        return _fork_height(block_log, heads)

    def cut_since(since_ns: int) -> tuple[Cut, Sides] | None:
        return find_lasting_cut(setup, since_ns, end_ns, lambda sides: fork_height(sides) is not None)

    if (found := cut_since(end_ns - 1)) is None:
        return None
    cut, sides = found
    begins_ns = lasting_begins_ns(setup, end_ns - 1)
    first = bisect_left(begins_ns, True, key=lambda begin_ns: cut_since(begin_ns) is not None)
    at_ns = begins_ns[first] if first < len(begins_ns) else _forked_ns(block_log, fork_height(sides) or 0)
    return _describe(at_ns, cut, [side & live for side in _independent(sides, power, informed)], live)


def _independent(sides: Sides, power: FloatArray, informed: Callable[[BoolArray], BoolArray]) -> list[BoolArray]:
    """Return the side with the most power, and each other side with power that does not follow it.

    A weaker side that still receives its blocks abandons its own branch again and again. `informed(side)` marks the
    replicas that have that side's blocks.
    """
    side_of = sides.of[: len(power)]
    totals = np.bincount(side_of, weights=power)
    is_strongest = np.isclose(totals, totals.max(), atol=0)[side_of]
    host = int((is_strongest * (1 + sides.passes[: len(power)].sum(axis=1))).argmax())
    main = side_of == side_of[host]
    apart = (power > 0) & ~main
    if apart.any():
        follows = sides.reached_from(host)[: len(power)] & informed(main)
        # One equally strong side keeps returning to the same branch, but several hardly ever do so at once.
        if len(np.unique(side_of[apart & is_strongest])) > 1:
            follows &= ~is_strongest
        apart &= ~follows
    return [main, *(side_of == side for side in np.unique(side_of[apart]))]


def _informed(block_log: BlockLog, by_ns: int, side: BoolArray) -> BoolArray:
    """Mark the replicas that have the last block which `side` proposed by `by_ns`.

    A replica that cannot send may receive a block and yet lack it, because it cannot request a missing ancestor.
    """
    rows = np.flatnonzero(side[[block.proposer for block in block_log.blocks]] & (block_log.proposed_ns <= by_ns))
    informed: BoolArray = (block_log.held_ns[rows[-1:]] != NOT_YET).all(axis=0)
    return informed


def _head(block_log: BlockLog, replicas: BoolArray) -> Block:
    return max((block_log.tips[each] for each in np.flatnonzero(replicas)), key=lambda tip: tip.height)


def _fork_height(block_log: BlockLog, heads: Sequence[Block]) -> int | None:
    """Return the height after which the branches of `heads` first differ, or None if they lie on one chain."""
    distinct = sorted({head.id: head for head in heads}.values(), key=lambda head: head.height)
    common = ((block_log.fork_height(head, distinct[-1]), head) for head in distinct[:-1])
    return min((height for height, head in common if height < head.height), default=None)


def _forked_ns(block_log: BlockLog, height: int) -> int:
    """Return when a second block was proposed above `height`."""
    rivals = [row for row, block in enumerate(block_log.blocks) if block.height == height + 1]
    return int(block_log.proposed_ns[rivals[1]])


def _describe(at_ns: int, cut: Cut, sides: Sequence[BoolArray], live: BoolArray) -> Split:
    *smaller, _ = sorted(sides, key=lambda side: (side.sum(), -side.argmax()))
    replicas, total = np.flatnonzero(np.any(smaller, axis=0)).tolist(), live.sum()
    text = f"separates {len(replicas):,} of {total:,} replicas from the rest, and each side builds its own chain"
    if len(sides) > 2:
        text = f"divides {total:,} replicas, and {len(sides):,} groups of them build chains of their own"
    return Split(at_ns / 1e9, replicas, Cause(f"{cut.subject} {text}", cut.remedy))
