"""Finds out whether a chain without finality has split: hosts that cannot reach each other build separate branches."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

from quorbit.diagnosis.stop_causes import Cause, partitions_at
from quorbit.measure.block_log import NOT_YET
from quorbit.world.gossip_peers import with_relays

if TYPE_CHECKING:
    from quorbit.measure.block_log import BlockLog
    from quorbit.measure.metrics import BlockMetrics
    from quorbit.network.arrays import BoolArray
    from quorbit.world.run_settings import Setup

ROUTE_SAMPLES: Final = 8


class Split(NamedTuple):
    at_s: float
    replicas: Sequence[int]
    """The smaller side."""
    cause: Cause


def find_split(setup: Setup, metrics: BlockMetrics) -> Split | None:
    """Return the earliest split among live honest hosts that lasts to the end of the run, or None."""
    ledger, end_ns = metrics.ledger, metrics.duration_ns
    if not setup.facts.reverts or not ledger.blocks:
        return None
    live = metrics.honest_at_end & ledger.up_within(end_ns - 1, end_ns - 1)
    found = (*_by_partitions(setup, ledger, live, end_ns), *_by_missing_routes(setup, ledger, live, end_ns))
    return min(found, default=None)


def _by_partitions(setup: Setup, ledger: BlockLog, live: BoolArray, end_ns: int) -> Iterator[Split]:
    """Yield a split for each partition in which both sides have mined. Neither can have the other's blocks."""
    for episode in partitions_at(setup, end_ns - 1):
        side = np.isin(np.arange(ledger.n), list(episode.target.replicas))
        begin_ns = episode.window.begin_ns
        miners = np.array([block.proposer for block in ledger.blocks])[ledger.proposed_ns >= begin_ns]
        mined = live & np.isin(np.arange(ledger.n), miners)
        if (mined & side).any() and (mined & ~side).any():
            yield _split(begin_ns, live, side, "a partition separates", "end the partition with fault.window_s")


def _by_missing_routes(setup: Setup, ledger: BlockLog, live: BoolArray, end_ns: int) -> Iterator[Split]:
    """Yield a split if hosts have committed different branches, and have had no route since both branches began.

    Routes come and go in orbit, so a fork that is not yet committed is no split.
    """
    if setup.world.network.contacts is not None:
        return
    heights = np.array([block.height for block in ledger.blocks])
    committed = (ledger.committed_ns != NOT_YET) & live
    rows = np.flatnonzero(committed.any(axis=1))
    if len(set(heights[rows].tolist())) == len(rows):
        return
    best = rows[heights[rows].argmax()]
    host = committed[best].argmax()
    reachable = with_relays(setup.scenario, setup.world.delays.at(end_ns - 1).reachable)
    apart = ~reachable[host, : ledger.n] & (ledger.held_ns[best] == NOT_YET)
    theirs = np.flatnonzero(committed[:, apart].any(axis=1))
    if not len(theirs):
        return
    rival = theirs[heights[theirs].argmax()]
    other = (committed[rival] & apart).argmax()
    if (fork_ns := _fork_ns(ledger, best, rival)) is None:
        return
    # The split dates from the start of the run or of a lasting fault, if no route has existed since.
    windows = (each.window for episodes in setup.world.episodes for each in episodes)
    begins_ns = {each.begin_ns for each in windows if fork_ns in each and end_ns - 1 in each}
    for since_ns in sorted({0, *begins_ns, fork_ns}):
        times_ns = np.linspace(since_ns, end_ns - 1, ROUTE_SAMPLES).astype(np.int64).tolist()
        if not any(setup.world.delays.at(at_ns).reachable[host, other] for at_ns in times_ns):
            yield _split(since_ns, live, apart, "missing routes separate", "quorbit sky shows the links")
            return


def _fork_ns(ledger: BlockLog, *tips: int) -> int | None:
    """Return since when the branches of two rows have both existed, or None if one extends the other."""
    one, other = (set(_ancestors(ledger, row)) for row in tips)
    if one <= other or other <= one:
        return None
    return int(ledger.proposed_ns[[min(one - other), min(other - one)]].max())


def _ancestors(ledger: BlockLog, row: int) -> Iterator[int]:
    with suppress(KeyError):  # a broken protocol may commit a block whose parent was never proposed
        while row >= 0:
            yield row
            row = ledger.row(ledger.blocks[row].parent)


def _split(at_ns: int, live: BoolArray, side: BoolArray, how: str, remedy: str) -> Split:
    smaller = min(np.flatnonzero(live & side), np.flatnonzero(live & ~side), key=len)
    text = f"{how} {len(smaller):,} of {live.sum():,} replicas from the rest, and each side builds its own chain"
    return Split(at_ns / 1e9, smaller.tolist(), Cause(text, remedy))
