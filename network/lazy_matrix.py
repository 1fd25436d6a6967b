"""Read-only matrices of pairs of hosts that do not store an entry for every pair."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import Any, Final

import numpy as np
import numpy.typing as npt
from numpy.lib.mixins import NDArrayOperatorsMixin

_USUAL_SENDERS: Final = 32
"""Number of senders that is assumed when the memory of a snapshot is estimated."""


class LazyMatrix(NDArrayOperatorsMixin):
    """A read-only matrix that computes a row when it is first indexed, and all rows for any other use."""

    def __init__(self, shape: tuple[int, int], compute: Callable[[int], npt.NDArray[Any]]) -> None:
        self.shape = shape
        self.nbytes = 8 * _USUAL_SENDERS * shape[1]
        self._compute = compute
        self._rows: dict[int, npt.NDArray[Any]] = {}

    def __getitem__(self, key: Any) -> Any:
        if type(key) is int:
            row = self._rows.get(key)
            if row is None:
                row = self._rows[key] = self._compute(key)
                row.setflags(write=False)
            return row
        rows, columns = key if isinstance(key, tuple) else (key, slice(None))
        if isinstance(rows, int | np.integer):
            return self[int(rows)][columns]
        if np.ndim(columns) or np.ndim(rows) > 1 or not len(chosen := np.arange(self.shape[0])[rows]):
            return self._dense[key]
        return np.array([self[row][columns] for row in chosen.tolist()])

    def item(self, *index: Any) -> Any:
        """Return one entry as a Python number. Call it as `item(row, column)` or `item((row, column))`."""
        row, column = index if len(index) == 2 else index[0]
        found = self._rows.get(row)
        return (self[int(row)] if found is None else found).item(column)

    def setflags(self, *, write: bool) -> None:
        """Do nothing, because the matrix is always read-only."""

    @cached_property
    def _dense(self) -> npt.NDArray[Any]:
        return np.array([self[row] for row in range(self.shape[0])])

    def __len__(self) -> int:
        return self.shape[0]

    def __array__(self, dtype: Any = None, copy: bool | None = None) -> npt.NDArray[Any]:
        return np.array(self._dense, dtype=dtype) if copy else np.asarray(self._dense, dtype=dtype)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(self._dense, name)
