"""Counts the traffic of every directed link per time window, and the dropped messages."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil
from typing import Any, Final

import numpy as np

from quorbit.network.arrays import SECOND_NS, FloatArray, IntArray
from quorbit.network.delay_map import DelayMap, DirectRoutes, Routes
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.pair_traffic import PairTraffic

MAX_WINDOWS: Final = 120
"""Maximum number of time windows into which a run is divided."""
_MOST_MEMBERS: Final = 200
"""Above this number of endpoints, a run has fewer windows, because mapping all pairs' traffic onto links is slow."""
_OPEN: Final = 2
"""Number of windows that are open at once. Sends arrive out of order, because hosts' local times run ahead of the
clock."""
_NOTHING: Final = np.zeros((0, 2), dtype=np.int64)

Copies = IntArray | list[int] | int
"""A value for each copy of a message: an array for many copies, a list for a few, or an int for one."""


@dataclass(frozen=True, eq=False)
class Loads:
    """A table of the messages and bytes that crossed each directed link in each time window.

    It has one row per link and window with traffic. The columns are `link`, `window`, `messages` and `bytes`.
    """

    # `links` lists the links in alphabetical order, each as the names of its two ends. The column `link` has indices
    # into that list. The column `window` has ascending indices of windows, which are `window_ns` long and begin at time
    # 0.

    links: Sequence[tuple[str, str]]
    link: IntArray
    window: IntArray
    messages: IntArray
    bytes: IntArray
    window_ns: int

    @classmethod
    def summed(cls, names: Sequence[str], ends: IntArray, window: IntArray, amounts: IntArray, window_ns: int) -> Loads:
        """Build the table of link traffic by adding up the records that have the same link and time window.

        Each array has one row per record:

        - `ends`: the two ends of the link, as indices into `names`
        - `window`: the index of the time window
        - `amounts`: the number of messages and the number of bytes
        """
        codes, code = np.unique(ends[:, 0] * len(names) + ends[:, 1], return_inverse=True)
        one, other = (nodes.tolist() for nodes in divmod(codes, len(names) or 1))
        name = {node: names[node] for node in {*one, *other}}
        named = [(name[begin], name[end]) for begin, end in zip(one, other, strict=True)]
        links = sorted(set(named))  # two nodes can have one name
        place = {link: number for number, link in enumerate(links)}
        link = np.array([place[each] for each in named], dtype=np.int64)[code]
        rows, row = np.unique(window * len(links) + link, return_inverse=True)
        sums = [np.bincount(row, amount, len(rows)).astype(np.int64) for amount in amounts.T]
        return cls(links, rows % max(1, len(links)), rows // max(1, len(links)), sums[0], sums[1], window_ns)

    def per_link(self) -> dict[tuple[str, str], tuple[int, int]]:
        """Return (messages, bytes) for each link, over the entire run."""
        count = len(self.links)
        totals = [np.bincount(self.link, each, count).astype(np.int64).tolist() for each in (self.messages, self.bytes)]
        return dict(zip(self.links, zip(*totals, strict=True), strict=True))


NO_LOADS: Final = Loads.summed((), _NOTHING, _NOTHING[:, 0], _NOTHING, SECOND_NS)


def window_ns(duration_ns: int, members: int = 0) -> int:
    """Return the length of the windows for link traffic: a second, or several for a long or large run."""
    windows = MAX_WINDOWS * min(1.0, (_MOST_MEMBERS / max(1, members)) ** 2)
    return max(1, ceil(duration_ns / SECOND_NS / windows)) * SECOND_NS


class Traffic:
    """Counts the messages and bytes on every directed link, for network models that do not simulate each hop.

    Traffic is first counted per pair of endpoints. After each time window, it is added to the links on each pair's
    route. Dropped messages are counted by reason.
    """

    def __init__(self, delays: DelayMap, duration_ns: int = SECOND_NS) -> None:
        self._delays = delays
        self._window_ns = window_ns(duration_ns, len(delays.endpoints))
        self._open: dict[tuple[int, int], PairTraffic] = {}
        """By the number of the window and the identity of the routes."""
        self._latest: PairTraffic | None = None
        self._latest_window = 0
        self._names: Sequence[str] = ()
        self._closed: list[tuple[int, IntArray, IntArray]] = []
        self.drops: Counter[str] = Counter()

    def count(self, source: int, targets: Any, due_ns: Copies, size_bytes: int, now_ns: int) -> None:
        """Add a message from `source` to `targets` to the traffic statistics.

        `due_ns` has the arrival time at each target, or a negative `Drop` code for a lost copy. `targets` has the same
        form as `due_ns`.
        """
        if isinstance(due_ns, int):
            if due_ns < 0:
                self.drops[Drop(due_ns).name.lower()] += 1
                return
            targets = (targets,)
        elif min(due_ns) < 0 if isinstance(due_ns, list) else np.count_nonzero(due_ns < 0):
            self.count_drops(source, targets, due_ns, size_bytes, now_ns)
            targets = np.asarray(targets)[np.greater_equal(due_ns, 0)]
        snapshot = self._delays.at(now_ns)
        if snapshot.routes is None:
            return
        pairs, window = self._latest, now_ns // self._window_ns
        if pairs is None or self._latest_window != window or pairs.routes is not snapshot.routes:
            pairs = self._latest = self._pairs_in(window, snapshot.routes, snapshot.delay_ns.shape)
            self._latest_window = window
        pairs.add(source, targets, size_bytes)

    def _pairs_in(self, window: int, routes: Routes, shape: tuple[int, ...]) -> PairTraffic:
        key = window, id(routes)
        if key not in self._open:
            while len(self._open) >= _OPEN:
                self._close(next(iter(self._open)))
            self._open[key] = PairTraffic(routes, shape)
        return self._open[key]

    def count_drops(self, source: int, targets: Any, due_ns: Copies, size_bytes: int, now_ns: int) -> None:
        """Count the copies whose `due_ns` is a `Drop` code, by reason, without counting any link traffic."""
        if isinstance(due_ns, np.ndarray):
            due_ns = due_ns[due_ns < 0].tolist()
        for code in (due_ns,) if isinstance(due_ns, int) else due_ns:
            if code < 0:
                self.drops[Drop(code).name.lower()] += 1

    def add(self, messages: FloatArray, size_bytes: FloatArray, now_ns: int) -> None:
        """Add traffic, as matrices indexed [source, target], to the time window that contains `now_ns`."""
        routes = self._delays.at(now_ns).routes
        if routes is not None:
            self._store(now_ns // self._window_ns, routes, np.stack([routes.load(messages), routes.load(size_bytes)]))

    def loads(self) -> Loads:
        """Return the traffic of each link so far, per time window."""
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
        pairs, self._latest = self._open.pop(key), None
        routes, window = pairs.routes, key[0]
        if not isinstance(routes, DirectRoutes):
            self._store(window, routes, pairs.on_links())
            return
        cells, amounts = pairs.totals()
        ends = np.stack(np.divmod(cells, pairs.shape[1]), axis=1)  # each pair is its own link
        linked = routes.are_links(*ends.T)
        self._names = routes.names
        self._closed.append((window, ends[linked], amounts.T[linked].astype(np.int64)))

    def _store(self, window: int, routes: Routes, loads: FloatArray) -> None:
        """`loads` has a row of each link's messages, and one of its bytes."""
        self._names = routes.names
        amounts = loads.T.round().astype(np.int64)
        used = np.flatnonzero(amounts[:, 0])
        self._closed.append((window, routes.links.take(used, axis=0), amounts.take(used, axis=0)))
