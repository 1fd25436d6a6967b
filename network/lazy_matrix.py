"""Read-only matrices of pairs of hosts that do not store an entry for every pair."""

import math
from collections.abc import Callable, Sequence
from functools import cached_property
from typing import Any, Final

import numpy as np
import numpy.typing as npt
from numpy.lib.mixins import NDArrayOperatorsMixin

from quorbit.network.arrays import FloatArray, IntArray

USUAL_SENDERS: Final = 32
"""Number of senders that is assumed when the memory of a snapshot is estimated."""
LARGE_FROM: Final = 2_000
"""Number of hosts from which all pairs take too much memory. With their routes in orbit, they would take over 1 GB."""
_SAMPLED_ROWS: Final = 128
"""Number of rows that stand for a large matrix in a quantile."""


class LazyMatrix(NDArrayOperatorsMixin):
    """A read-only matrix that computes the rows that are indexed, and all rows for any other use.

    A subclass defines `item`, and `__getitem__` at least for an `int`.
    """

    shape: tuple[int, int]
    nbytes: int

    def __getitem__(self, key: Any) -> Any:
        rows, columns = key if isinstance(key, tuple) else (key, slice(None))
        if isinstance(rows, int | np.integer):
            return self[int(rows)][columns]
        if np.ndim(columns) or np.ndim(rows) > 1 or not len(chosen := np.arange(self.shape[0])[rows]):
            return self._dense[key]
        if len(chosen) == self.shape[0] and isinstance(columns, slice):
            return self._dense[key]
        return np.array([self[row][columns] for row in chosen.tolist()])

    def setflags(self, *, write: bool) -> None:
        """Do nothing, because the matrix is always read-only."""

    @cached_property
    def _dense(self) -> npt.NDArray[Any]:
        return self._whole()

    def _whole(self) -> npt.NDArray[Any]:
        first = self[0]
        whole = np.empty(self.shape, first.dtype)
        for row in range(self.shape[0]):
            whole[row] = self[row]
        return whole

    def __len__(self) -> int:
        return self.shape[0]

    def __array__(self, dtype: Any = None, copy: bool | None = None) -> npt.NDArray[Any]:
        return np.array(self._dense, dtype=dtype) if copy else np.asarray(self._dense, dtype=dtype)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(self._dense, name)


class Mapped(LazyMatrix):
    """The result of an element-wise `function` of lazy matrices, which is applied only to what is indexed."""

    def __init__(self, function: Callable[..., Any], *matrices: Any) -> None:
        self.shape, self.nbytes = matrices[0].shape, 0
        self._function, self._matrices = function, matrices

    def __getitem__(self, key: Any) -> Any:
        return self._function(*(each[key] for each in self._matrices))

    def item(self, *index: Any) -> Any:
        return float(self._function(*(each.item(*index) for each in self._matrices)))

    def _whole(self) -> npt.NDArray[Any]:
        return np.asarray(self._function(*map(np.asarray, self._matrices)))


class SparseRow(dict[int, Any]):
    """A matrix's row that has only the entries that were read. It has the few methods of arrays that senders use."""

    __slots__ = ("__weakref__", "_least", "_matrix", "_source")
    item = dict.__getitem__

    def __init__(self, matrix: Any, source: int, least: float | None = None) -> None:
        self._matrix, self._source, self._least = matrix, source, least

    def __len__(self) -> int:
        return int(self._matrix.shape[1])

    def __missing__(self, target: int) -> Any:
        entry = self._matrix.item(self._source, target)
        self[target] = entry = entry if self._least is None else max(entry, self._least)
        return entry

    def take(self, targets: Sequence[int] | IntArray) -> npt.NDArray[Any]:
        if len(targets) > 0 and not self._matrix.are_many(len(targets)):
            return np.array([self[target] for target in targets])
        entries: npt.NDArray[Any] = self._matrix[self._source, targets]
        return entries if self._least is None else entries.clip(self._least)

    def clip(self, least: float) -> SparseRow:
        return SparseRow(self._matrix, self._source, least)


class SparseRows(dict[int, Any]):
    """The rows of a matrix by source: an array if the matrix `keeps_row`, and otherwise a `SparseRow`."""

    def __init__(self, matrix: Any) -> None:
        self._matrix = matrix

    def __missing__(self, source: int) -> Any:
        matrix, source = self._matrix, int(source)
        row = self[source] = matrix[source] if matrix.keeps_row(source) else SparseRow(matrix, source)
        return row


class SharedRows(LazyMatrix):
    """A read-only matrix whose row i is `rows[row_of[i]]`, but with 0 on the diagonal.

    Hosts at one site have the same delays to all others, so 10,000 hosts in six cities need six rows. Indexing costs
    only what it selects. Any other use builds the whole matrix.
    """

    def __init__(self, rows: npt.NDArray[Any], row_of: IntArray) -> None:
        rows.setflags(write=False)
        self.shape = len(row_of), rows.shape[1]
        self.nbytes = rows.nbytes
        self.rows, self.row_of = rows, row_of
        distinct = list(rows)
        self.by_source = [distinct[row] for row in row_of.tolist()]
        """The shared row of each source, whose entry on the diagonal is not 0."""

    def __getitem__(self, key: Any) -> Any:
        if type(key) is int:
            row = self.by_source[key].copy()
            if key < len(row):
                row[key] = 0
            return row
        if type(key) is slice:
            sources, found = np.arange(self.shape[0])[key], self.rows[self.row_of[key]]
            receiving = np.flatnonzero(sources < self.shape[1])
            found[receiving, sources[receiving]] = 0
            return found
        if type(key) is tuple and type(key[0]) is not slice and type(key[1]) is not slice:
            sources, targets = key
        else:
            sources, targets = (np.broadcast_to(each, self.shape)[key] for each in np.indices(self.shape, sparse=True))
        return self.rows[self.row_of[sources], targets] * np.not_equal(sources, targets)

    def item(self, *index: Any) -> Any:
        row, column = index if len(index) == 2 else index[0]
        return self.by_source[row].item(column) * (1 if row != column else 0)

    def whole(self, rows: npt.NDArray[Any], diagonal: float) -> npt.NDArray[Any]:
        """Build the whole matrix that has these `rows` in place of this one's, and the value `diagonal`."""
        whole: npt.NDArray[Any] = rows.take(self.row_of, axis=0)
        np.fill_diagonal(whole, diagonal)
        return whole

    def totals(self, per_source: npt.NDArray[Any]) -> npt.NDArray[Any]:
        """Add up `per_source`, for each entry of `rows`, over the sources that have it outside the diagonal."""
        totals = np.repeat(np.bincount(self.row_of, per_source, len(self.rows))[:, None], self.shape[1], axis=1)
        on_diagonal = np.arange(min(self.shape))
        totals[self.row_of[on_diagonal], on_diagonal] -= per_source[on_diagonal]
        return totals

    def _whole(self) -> npt.NDArray[Any]:
        whole = self.whole(self.rows, 0)
        whole.setflags(write=False)
        return whole


def share_rows(rows: npt.NDArray[Any], row_of: IntArray) -> Any:
    """Return `SharedRows`, in a form that type checkers accept in place of an array."""
    return SharedRows(rows, row_of)  # type: ignore[abstract]


def rows_of(matrix: npt.NDArray[Any]) -> Any:
    """Return what gives a source's row of `matrix` without a copy. Such a row's entry on the diagonal is undefined."""
    return matrix.by_source if isinstance(matrix, SharedRows) else matrix


def map_entries(function: Callable[[Any], Any], matrix: npt.NDArray[Any]) -> Any:
    """Apply an element-wise `function` to `matrix`. Shared rows stay shared, and keep 0 on the diagonal."""
    return share_rows(function(matrix.rows), matrix.row_of) if isinstance(matrix, SharedRows) else function(matrix)


def entries_of(matrix: npt.NDArray[Any]) -> npt.NDArray[Any]:
    """Return an array with the same set of values as `matrix`, for its minimum or maximum."""
    if not isinstance(matrix, SharedRows):
        return matrix
    return np.append(matrix.rows[matrix.totals(np.ones(len(matrix))) > 0], 0)


def weighted_entries(matrix: npt.NDArray[Any], weights: FloatArray) -> tuple[npt.NDArray[Any], FloatArray]:
    """Return the entries of a square `matrix`, and for each the product of its source's and its target's `weights`.

    The entries of shared rows come once, with the sum of those products.
    """
    if not isinstance(matrix, SharedRows):
        return matrix, np.outer(weights, weights)
    return np.append(matrix.rows, 0), np.append(matrix.totals(weights) * weights, weights @ weights)


def positive_quantile(matrix: npt.NDArray[Any], share: float) -> float:
    """Return `np.quantile` of the positive entries of `matrix`, or 0 if it has none.

    If the matrix is large and computes its rows on demand, evenly spaced rows stand for all.
    """
    if not isinstance(matrix, SharedRows):
        if isinstance(matrix, LazyMatrix) and len(matrix) >= LARGE_FROM:
            matrix = np.array([matrix[row] for row in range(0, len(matrix), math.ceil(len(matrix) / _SAMPLED_ROWS))])
        matrix = np.asarray(matrix)
        positive = matrix[matrix > 0]
        return float(np.quantile(positive, share)) if len(positive) else 0.0
    is_positive = matrix.rows > 0
    values, places = np.unique(matrix.rows[is_positive], return_inverse=True)
    up_to = np.bincount(places, matrix.totals(np.ones(len(matrix)))[is_positive]).cumsum()
    if not up_to.any():
        return 0.0
    last = up_to[-1] - 1
    below, fraction = divmod(last * share, 1)
    neighbours = values[up_to.searchsorted([below, min(below + 1, last)], side="right")]
    return float(np.quantile(neighbours, fraction))
