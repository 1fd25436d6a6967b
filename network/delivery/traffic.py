"""Traffic: what every directed link carried, second by second, and what never arrived."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil
from typing import Final

import numpy as np

from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.delay_map import DelayMap, Routes
from quorbit.network.delivery.channel import Drop
from quorbit.network.space.constants import SECOND_NS

MOST_WINDOWS: Final = 120
"""Number of windows into which a run is divided at most."""
_MOST_MEMBERS: Final = 200
"""Number of members above which there are fewer: laying the messages of so many pairs over the links takes long."""
_OPEN: Final = 2
"""Number of windows that are counted in at once: hosts' own clocks run ahead."""
_NOTHING: Final = np.zeros((0, 2), dtype=np.int64)


@dataclass(frozen=True, eq=False)
class Loads:
    """What directed links carried, window by window: one row for each link and window in which it carried anything.

    `links`     the two ends of each link, in alphabetical order
    `link`      int64[rows], the link's place in `links`
    `window`    int64[rows], ascending: windows are `window_ns` long, and the first begins at 0
    `messages`  int64[rows], transmissions over the link
    `bytes`     int64[rows], their size together
    """

    links: Sequence[tuple[str, str]]
    link: IntArray
    window: IntArray
    messages: IntArray
    bytes: IntArray
    window_ns: int

    @classmethod
    def summed(cls, names: Sequence[str], ends: IntArray, window: IntArray, amounts: IntArray, window_ns: int) -> Loads:
        """Sum `amounts`, int64[rows, 2], messages and bytes, by window and by the names of links' ends, which are given
        as places in `names`, int64[rows, 2]."""
        codes, code = np.unique(ends[:, 0] * len(names) + ends[:, 1], return_inverse=True)
        named = [(names[one], names[other]) for one, other in zip(*divmod(codes, len(names) or 1), strict=True)]
        links = sorted(set(named))  # two nodes can have one name
        place = {link: number for number, link in enumerate(links)}
        link = np.array([place[each] for each in named], dtype=np.int64)[code]
        rows, row = np.unique(window * len(links) + link, return_inverse=True)
        sums = [np.bincount(row, amount, len(rows)).astype(np.int64) for amount in amounts.T]
        return cls(links, rows % max(1, len(links)), rows // max(1, len(links)), sums[0], sums[1], window_ns)

    def per_link(self) -> dict[tuple[str, str], tuple[int, int]]:
        """(messages, bytes) on each link over the whole run."""
        count = len(self.links)
        totals = [np.bincount(self.link, each, count).astype(np.int64).tolist() for each in (self.messages, self.bytes)]
        return dict(zip(self.links, zip(*totals, strict=True), strict=True))


NO_LOADS: Final = Loads.summed((), _NOTHING, _NOTHING[:, 0], _NOTHING, SECOND_NS)


def window_ns(duration_ns: int, members: int = 0) -> int:
    """The length of the windows in which loads are told: a second, or more whole ones in long runs and where many
    `members` speak over delays alone."""
    windows = MOST_WINDOWS * min(1.0, (_MOST_MEMBERS / max(1, members)) ** 2)
    return max(1, ceil(duration_ns / SECOND_NS / windows)) * SECOND_NS


class Traffic:
    """Messages and bytes on every directed link, and drops by reason.

    Counted per pair of members within a window, and laid over the links when later ones have begun.
    """

    def __init__(self, plan: DelayMap, duration_ns: int = SECOND_NS) -> None:
        self._plan = plan
        self._window_ns = window_ns(duration_ns, len(plan.endpoints))
        self._open: dict[tuple[int, int], tuple[Routes, FloatArray, FloatArray]] = {}
        self._names: Sequence[str] = ()
        self._closed: list[tuple[int, IntArray, IntArray]] = []
        self.drops: Counter[str] = Counter()

    def count(self, source: int, targets: IntArray | int, due_ns: IntArray | int, size_bytes: int, now_ns: int) -> None:
        """Count one message from a member to others, with its due times, int64[targets], as a channel gave them; or to
        one other, with its due time."""
        reached = targets
        if isinstance(due_ns, int):
            if due_ns < 0:
                self.drops[Drop(due_ns).name.lower()] += 1
                return
        elif (due_ns < 0).any():
            self.count_drops(source, targets, due_ns, size_bytes, now_ns)
            reached = np.asarray(targets)[due_ns >= 0]
        routes = self._plan.at(now_ns).routes
        if routes is None:
            return
        key = now_ns // self._window_ns, id(routes)
        entry = self._open.get(key)
        if entry is None:
            while len(self._open) >= _OPEN:
                self._close(next(iter(self._open)))
            shape = self._plan.at(now_ns).delay_ns.shape
            entry = self._open[key] = (routes, np.zeros(shape), np.zeros(shape))
        entry[1][source, reached] += 1
        entry[2][source, reached] += size_bytes

    def count_drops(
        self, source: int, targets: IntArray | int, due_ns: IntArray | int, size_bytes: int, now_ns: int
    ) -> None:
        """Count what is lost of a message, and leave the links that it crosses to others; see `count`."""
        if isinstance(due_ns, int):
            if due_ns < 0:
                self.drops[Drop(due_ns).name.lower()] += 1
        else:
            for code in due_ns[due_ns < 0].tolist():
                self.drops[Drop(code).name.lower()] += 1

    def add(self, messages: FloatArray, size_bytes: FloatArray, now_ns: int) -> None:
        """Count messages that were counted elsewhere, and their size: float64[source, target] each."""
        routes = self._plan.at(now_ns).routes
        if routes is not None:
            self._lay(now_ns // self._window_ns, routes, messages, size_bytes)

    def loads(self) -> Loads:
        """Everything that links have carried so far."""
        for key in list(self._open):
            self._close(key)
        return Loads.summed(
            self._names,
            np.concatenate([_NOTHING, *(ends for _, ends, _ in self._closed)]),
            np.concatenate([_NOTHING[:, 0], *(np.full(len(ends), window) for window, ends, _ in self._closed)]),
            np.concatenate([_NOTHING, *(amounts for _, _, amounts in self._closed)]),
            self._window_ns,
        )

    def _close(self, key: tuple[int, int]) -> None:
        self._lay(key[0], *self._open.pop(key))

    def _lay(self, window: int, routes: Routes, messages: FloatArray, size_bytes: FloatArray) -> None:
        """Lay what pairs of members have sent each other over the links between them."""
        self._names = routes.names
        amounts = np.stack([routes.load(messages), routes.load(size_bytes)], axis=1).round().astype(np.int64)
        used = np.flatnonzero(amounts[:, 0])
        self._closed.append((window, routes.links[used], amounts[used]))
