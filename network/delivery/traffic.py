"""Counts the traffic of every directed link per time window, and the dropped messages."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil
from typing import Any, Final

import numpy as np

from quorbit.network.arrays import SECOND_NS, FloatArray, IntArray
from quorbit.network.delay_map import DelayMap, DirectRoutes, Routes
from quorbit.network.delivery.channel import Drop
from quorbit.network.routes.source_routes import SourceRoutes

MAX_WINDOWS: Final = 120
"""Maximum number of time windows into which a run is divided."""
_MOST_MEMBERS: Final = 200
"""Above this number of endpoints, a run has fewer windows, because mapping all pairs' traffic onto links is slow."""
_OPEN: Final = 2
"""Number of windows that are open at once. Sends arrive out of order, because hosts' local times run ahead of the
clock."""
_MOST_PENDING: Final = 20_000
"""Least number of copies after which the pending messages of a window are summed."""
_SPARSE: Final = 8
"""If there are this many pairs for each entry, nothing is allocated for a pair without an entry."""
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


class _PairTraffic:
    """The messages and bytes between the pairs that talk, during one time window with one set of routes."""

    def __init__(self, window: int, routes: Routes, shape: tuple[int, ...]) -> None:
        self.window = window
        self.routes = routes
        self.shape = shape
        self.rows: defaultdict[int, tuple[FloatArray, FloatArray]] = defaultdict(
            lambda: (np.zeros(shape[1]), np.zeros(shape[1]))
        )
        """By source, the messages and bytes that it has sent to each target in messages to many."""
        self.sends: list[int] = []
        """Other messages that are not summed yet, as three numbers each: source, size and number of targets.
        Adding them in bulk is several times faster than one by one."""
        self.targets: list[int] = []
        self.most_pending = _MOST_PENDING
        self._cells: IntArray = np.zeros(0, np.int64)
        """The pairs of the summed messages, as ascending indices into a flat matrix of `shape`."""
        self._amounts = np.zeros((2, 0))
        """Their messages and bytes."""

    def add_pending(self) -> None:
        source, size_bytes, copies = np.array(self.sends, np.int64).reshape(-1, 3).T
        cells = np.repeat(source * self.shape[1], copies) + np.array(self.targets, np.int64)
        self._add(cells, np.stack((np.ones(len(cells)), np.repeat(size_bytes, copies))))
        self.sends, self.targets = [], []
        self.most_pending = max(_MOST_PENDING, len(self._cells))  # each call goes through all of them

    def totals(self) -> tuple[IntArray, FloatArray]:
        """Return the pairs that have talked, as indices into a flat matrix, and rows of their messages and bytes."""
        if self.targets:
            self.add_pending()
        if self.rows:
            cells = np.add.outer(np.array(list(self.rows)) * self.shape[1], np.arange(self.shape[1]))
            self._add(cells.ravel(), np.stack([np.concatenate(each) for each in zip(*self.rows.values(), strict=True)]))
            self.rows.clear()
        return self._cells, self._amounts

    def _add(self, cells: IntArray, amounts: FloatArray) -> None:
        cells, amounts = np.concatenate((self._cells, cells)), np.concatenate((self._amounts, amounts), axis=1)
        pairs = self.shape[0] * self.shape[1]
        # Sorting takes longer than counting, unless most pairs are silent.
        known, places = np.unique(cells, return_inverse=True) if pairs > _SPARSE * len(cells) else (None, cells)
        messages, size_bytes = (np.bincount(places, each) for each in amounts)
        used = np.flatnonzero(messages)
        self._cells = used if known is None else known[used]
        self._amounts = np.stack((messages[used], size_bytes[used]))


class Traffic:
    """Counts the messages and bytes on every directed link, for network models that do not simulate each hop.

    Traffic is first counted per pair of endpoints. After each time window, it is added to the links on each pair's
    route. Dropped messages are counted by reason.
    """

    def __init__(self, delays: DelayMap, duration_ns: int = SECOND_NS) -> None:
        self._delays = delays
        self._window_ns = window_ns(duration_ns, len(delays.endpoints))
        self._open: dict[tuple[int, int], _PairTraffic] = {}
        self._latest: _PairTraffic | None = None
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
        if pairs is None or pairs.window != window or pairs.routes is not snapshot.routes:
            pairs = self._latest = self._pairs_in(window, snapshot.routes, snapshot.delay_ns.shape)
        if type(targets) is np.ndarray:
            if source in pairs.rows or _SPARSE * len(targets) >= pairs.shape[1]:
                messages, sent_bytes = pairs.rows[source]
                messages[targets] += 1
                sent_bytes[targets] += size_bytes
                return
            targets = targets.tolist()
        pairs.sends += source, size_bytes, len(targets)
        pairs.targets += targets
        if len(pairs.targets) > pairs.most_pending:
            pairs.add_pending()

    def _pairs_in(self, window: int, routes: Routes, shape: tuple[int, ...]) -> _PairTraffic:
        key = window, id(routes)
        if key not in self._open:
            while len(self._open) >= _OPEN:
                self._close(next(iter(self._open)))
            self._open[key] = _PairTraffic(window, routes, shape)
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
            self._map_onto_links(now_ns // self._window_ns, routes, messages, size_bytes)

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
        routes, (cells, amounts) = pairs.routes, pairs.totals()
        if isinstance(routes, DirectRoutes):  # each pair is its own link
            ends = np.stack(np.divmod(cells, pairs.shape[1]), axis=1)
            linked = routes.are_links(*ends.T)
            self._names = routes.names
            self._closed.append((pairs.window, ends[linked], amounts.T[linked].astype(np.int64)))
            return
        if isinstance(routes, SourceRoutes):  # a matrix of all pairs may not fit
            self._store(pairs.window, routes, routes.loads_of_pairs(*np.divmod(cells, pairs.shape[1]), amounts))
            return
        messages, size_bytes = np.zeros(pairs.shape), np.zeros(pairs.shape)
        messages.ravel()[cells], size_bytes.ravel()[cells] = amounts
        self._map_onto_links(pairs.window, routes, messages, size_bytes)

    def _map_onto_links(self, window: int, routes: Routes, messages: FloatArray, size_bytes: FloatArray) -> None:
        """Store the traffic on each link in `window`, given the traffic and the route of each pair of endpoints."""
        self._store(window, routes, np.stack([routes.load(messages), routes.load(size_bytes)]))

    def _store(self, window: int, routes: Routes, loads: FloatArray) -> None:
        """`loads` has a row of each link's messages, and one of its bytes."""
        self._names = routes.names
        amounts = loads.T.round().astype(np.int64)
        used = np.flatnonzero(amounts[:, 0])
        self._closed.append((window, routes.links.take(used, axis=0), amounts.take(used, axis=0)))
