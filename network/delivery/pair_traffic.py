"""Counts traffic by pairs of endpoints, and maps it onto the links of their routes in bulk."""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

import numpy as np

from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.delay_map import Routes
from quorbit.network.routes.source_routes import SourceRoutes

_MOST_PENDING: Final = 20_000
"""Least number of copies after which the pending messages are summed."""
_SPARSE: Final = 8
"""If there are this many pairs for each entry, nothing is allocated for a pair without an entry."""


class PairTraffic:
    """The messages and bytes between the pairs that talk, under one set of routes."""

    def __init__(self, routes: Routes, shape: tuple[int, ...]) -> None:
        self.routes = routes
        self.shape = shape
        self._rows: defaultdict[int, tuple[FloatArray, FloatArray]] = defaultdict(
            lambda: (np.zeros(shape[1]), np.zeros(shape[1]))
        )
        """By source, the messages and bytes that it has sent to each target in messages to many."""
        self._sends: list[int] = []
        """Other messages that are not summed yet, as three numbers each: source, size and number of targets.
        Adding them in bulk is several times faster than one by one."""
        self._targets: list[int] = []
        self._most_pending = _MOST_PENDING
        self._cells: IntArray = np.zeros(0, np.int64)
        """The pairs of the summed messages, as ascending indices into a flat matrix of `shape`."""
        self._amounts = np.zeros((2, 0))
        """Their messages and bytes."""

    def add(self, source: int, targets: Sequence[int] | IntArray, size_bytes: int) -> None:
        if isinstance(targets, np.ndarray):
            if source in self._rows or _SPARSE * len(targets) >= self.shape[1]:
                messages, sent_bytes = self._rows[source]
                messages[targets] += 1
                sent_bytes[targets] += size_bytes
                return
            targets = targets.tolist()
        self._sends += source, size_bytes, len(targets)
        self._targets += targets
        if len(self._targets) > self._most_pending:
            self._add_pending()

    def on_links(self) -> FloatArray:
        """Return a row of the messages on each of `routes.links`, and one of their bytes."""
        routes, (cells, amounts) = self.routes, self.totals()
        if isinstance(routes, SourceRoutes):  # a matrix of all pairs may not fit
            return routes.loads_of_pairs(*np.divmod(cells, self.shape[1]), amounts)
        messages, size_bytes = np.zeros(self.shape), np.zeros(self.shape)
        messages.ravel()[cells], size_bytes.ravel()[cells] = amounts
        return np.stack([routes.load(messages), routes.load(size_bytes)])

    def totals(self) -> tuple[IntArray, FloatArray]:
        """Return the pairs that have talked, as indices into a flat matrix, and rows of their messages and bytes."""
        if self._targets:
            self._add_pending()
        if self._rows:
            cells = np.add.outer(np.array(list(self._rows)) * self.shape[1], np.arange(self.shape[1]))
            self._merge(
                cells.ravel(), np.stack([np.concatenate(each) for each in zip(*self._rows.values(), strict=True)])
            )
            self._rows.clear()
        return self._cells, self._amounts

    def _add_pending(self) -> None:
        source, size_bytes, copies = np.array(self._sends, np.int64).reshape(-1, 3).T
        cells = np.repeat(source * self.shape[1], copies) + np.array(self._targets, np.int64)
        self._merge(cells, np.stack((np.ones(len(cells)), np.repeat(size_bytes, copies))))
        self._sends, self._targets = [], []
        self._most_pending = max(_MOST_PENDING, len(self._cells))  # each call goes through all of them

    def _merge(self, cells: IntArray, amounts: FloatArray) -> None:
        cells, amounts = np.concatenate((self._cells, cells)), np.concatenate((self._amounts, amounts), axis=1)
        pairs = self.shape[0] * self.shape[1]
        # Sorting takes longer than counting, unless most pairs are silent.
        known, places = np.unique(cells, return_inverse=True) if pairs > _SPARSE * len(cells) else (None, cells)
        messages, size_bytes = (np.bincount(places, each) for each in amounts)
        used = np.flatnonzero(messages)
        self._cells = used if known is None else known[used]
        self._amounts = np.stack((messages[used], size_bytes[used]))
