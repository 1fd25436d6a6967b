"""The races of a longest chain: heights with several blocks, when each replica received which, and which one won.

They come from the tables `blocks` and `arrivals`, which are complete in every run, unlike its sample of messages.
"""

from dataclasses import dataclass
from functools import cached_property
from statistics import mode
from typing import Final, Literal, NamedTuple

import numpy as np

from quorbit.measure.statistics import MS
from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.report.figures.block_times import is_mined
from quorbit.report.trace.event_words import DIGITS
from quorbit.result.outcome import on_main_chain
lazy from quorbit.result.model import Result

Fate = Literal["won", "stale", "undecided"]
NO_BLOCK: Final = -1


class Rival(NamedTuple):
    """One block of a race."""

    block: str
    proposer: int
    endpoint: str
    proposed_ms: float
    """Time since the race's first proposal."""
    fate: Fate

    @property
    def name(self) -> str:
        return self.block[:DIGITS]


@dataclass(frozen=True, eq=False)
class Race:
    """All blocks of one height, in the order of their proposals."""

    height: int
    begin_s: float
    """Time of the first proposal."""
    rivals: tuple[Rival, ...]
    held_ms: FloatArray
    """Time from the first proposal to reception, indexed [rival, replica]; infinite for never."""
    honest: BoolArray
    """A mask of the replicas whose receptions are all known. A Byzantine replica need not report any."""

    @cached_property
    def first_received(self) -> IntArray:
        """For each replica, the index of the rival that it received first, or `NO_BLOCK`."""
        has_any = np.isfinite(self.held_ms).any(axis=0)
        return np.where(has_any, self.held_ms.argmin(axis=0), NO_BLOCK)

    @property
    def last_held_ms(self) -> float:
        return float(self.held_ms[np.isfinite(self.held_ms)].max())

    def count_first(self, rival: int) -> int:
        """Count the replicas that received the rival with this index before any other."""
        return int((self.first_received == rival).sum())

    def sample_replicas(self, count: int) -> IntArray:
        """Return up to `count` evenly spaced replicas, and the proposers, ordered by their first block and its time."""
        first = self.first_received
        order = np.lexsort((self.held_ms.min(axis=0), first, first == NO_BLOCK))
        kept = np.isin(order, [rival.proposer for rival in self.rivals])
        kept[np.linspace(0, len(order) - 1, count).round().astype(np.int64)] = True
        return order[kept]


class Races:
    """The races of a run. Only mined blocks have any."""

    def __init__(self, result: Result) -> None:
        self._result = result
        self._height = result.blocks["height"].to_numpy()
        self._proposed_ns = result.blocks["proposed_ns"].to_numpy()
        self._won = on_main_chain(result.blocks, result.consensus.main_chain)
        rows_at: dict[int, list[int]] = {}
        if is_mined(result):
            for row in np.argsort(self._proposed_ns, kind="stable").tolist():
                rows_at.setdefault(int(self._height[row]), []).append(row)
        self._rows_at = rows_at
        self.heights = sorted(height for height, rows in rows_at.items() if len(rows) > 1)
        self.decided = [height for height in self.heights if self._won[rows_at[height]].any()]
        """Those of `heights` that the final chain has reached."""
        self.has_rival: BoolArray = np.isin(self._height, self.heights)
        """A mask of the rows of the table `blocks`."""

    def at(self, height: int) -> Race:
        """Return the race at one of `heights`."""
        rows = self._rows_at[height]
        begin_ns = int(self._proposed_ns[rows[0]])
        is_decided = bool(self._won[rows].any())
        rivals = tuple(self._rival(row, begin_ns, is_decided) for row in rows)
        held_ns = np.stack([self._held_ns(row) for row in rows])
        honest = self._result.replicas["honest"].to_numpy()
        return Race(height, begin_ns / 1e9, rivals, (held_ns - begin_ns) / MS, honest)

    def of_block(self, row: int) -> Race | None:
        """Return the race of the block in this row of the table `blocks`, or None if it has no rival."""
        return self.at(int(self._height[row])) if self.has_rival[row] else None

    def typical(self) -> Race:
        """Return the race with the median head start, of those with the most common number of blocks.

        Undecided races count only if there are no others. The run must have a race.
        """
        heights = self.decided or self.heights
        size = mode(len(self._rows_at[height]) for height in heights)
        common = [height for height in heights if len(self._rows_at[height]) == size]
        ranked = sorted(common, key=self._head_start_ns)
        return self.at(ranked[(len(ranked) - 1) // 2])

    def _head_start_ns(self, height: int) -> int:
        return int(np.ptp(self._proposed_ns[self._rows_at[height]]))

    def _rival(self, row: int, begin_ns: int, is_decided: bool) -> Rival:
        fate: Fate = "undecided"
        if is_decided:
            fate = "won" if self._won[row] else "stale"
        proposer = self._result.blocks["proposer"][row].as_py()
        return Rival(
            block=self._result.blocks["block"][row].as_py(),
            proposer=proposer,
            endpoint=self._result.replicas["endpoint"][proposer].as_py(),
            proposed_ms=(int(self._proposed_ns[row]) - begin_ns) / MS,
            fate=fate,
        )

    def _held_ns(self, row: int) -> FloatArray:
        replicas = self._result.committee_size
        held_ns: FloatArray = self._result.arrivals["held_ns"].slice(row * replicas, replicas).to_numpy()
        return np.where(np.isnan(held_ns), np.inf, held_ns)
