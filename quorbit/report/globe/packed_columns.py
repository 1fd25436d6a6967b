"""Packs numeric arrays into one zlib-compressed blob, with a manifest of each array's type and offset.

`quorbit/report/globe/columns.js` unpacks them in the browser, without any library.
"""

import zlib
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import FloatArray, IntArray

LARGEST_CODE: Final = {"u1": 254, "u2": 65_534, "i2": 32_767}
"""Largest integer of each type that may encode a quantised value."""
NO_VALUE: Final = {"u1": 255, "u2": 65_535, "i2": -32_768}
"""Integer of each type that encodes a missing value."""
_ALIGNED_BYTES: Final = 8
"""Alignment of columns in the blob. A JavaScript typed array must start at a multiple of its element size."""


class PackedColumns:
    """Packs named numeric arrays (columns) into one compressed byte string for the browser.

    The attribute `manifest` records where each column is stored and how to decode it.
    """

    # Each entry of `manifest` has these keys. `type` is the kind and size in bytes, little-endian: u1, u2, u4, i2, i4,
    # f4 or f8. `shape` is the number of elements along each axis. `at` is the byte offset in the decompressed blob.
    # `scale` is the factor from stored integers to values, or the name of a column with one factor per row. `none` is
    # the stored integer that means "missing".
    def __init__(self) -> None:
        self.manifest: dict[str, dict[str, Any]] = {}
        self._parts: list[bytes] = []
        self._size = 0

    def copy(self) -> PackedColumns:
        other = PackedColumns()
        other.manifest, other._parts, other._size = dict(self.manifest), list(self._parts), self._size
        return other

    def add(self, name: str, values: npt.NDArray[Any], **coding: object) -> None:
        """Store an array unchanged as the column `name`.

        `coding` holds extra instructions for the decoder, such as `scale`.
        """
        content = np.ascontiguousarray(values, dtype=values.dtype.newbyteorder("<"))
        padding = bytes(-self._size % _ALIGNED_BYTES)
        kind = f"{content.dtype.kind}{content.dtype.itemsize}"
        self.manifest[name] = {"type": kind, "shape": content.shape, "at": self._size + len(padding), **coding}
        self._parts += (padding, content.tobytes())
        self._size += len(padding) + content.nbytes

    def add_counts(self, name: str, values: IntArray) -> None:
        """Add an integer array of any shape, in the smallest type that fits. Callers may use -1 for "missing"."""
        lowest = min(0, int(values.min(initial=0)))
        self.add(name, values.astype(np.promote_types(np.min_scalar_type(lowest), _type_up_to(values, lowest))))

    def add_coded(self, name: str, values: FloatArray, kind: str) -> None:
        """Store floats compactly as the column `name`, by scaling them and rounding them to integers.

        `kind` is the integer type, such as "u2" for two unsigned bytes. NaN is stored as a missing value.
        """
        largest = float(np.nanmax(np.abs(values), initial=0.0)) or 1.0
        scale = largest / LARGEST_CODE[kind]
        self.add(name, _coded(values / scale, kind), scale=scale, none=NO_VALUE[kind])

    def add_coded_rows(self, name: str, values: FloatArray) -> None:
        """Store a matrix of non-negative floats, each row quantised to 16 bits separately; NaN is missing."""
        # Each row has its own scale factor, so that a huge value in one row does not reduce the precision of the
        # others.
        largest = np.nanmax(values, axis=1, initial=0.0)
        steps = np.where(largest > 0, largest, 1.0) / LARGEST_CODE["u2"]
        self.add(f"{name}_steps", steps.astype("f4"))
        codes = _coded(values / steps.astype("f4")[:, None].astype(np.float64), "u2")
        self.add(name, codes, scale=f"{name}_steps", none=NO_VALUE["u2"])

    def blob(self) -> bytes:
        """Return all columns as one zlib-compressed byte string."""
        return zlib.compress(b"".join(self._parts), 9)


def _coded(steps: FloatArray, kind: str) -> npt.NDArray[Any]:
    known = np.isfinite(steps)
    rounded = np.clip(np.rint(np.where(known, steps, 0.0)), -LARGEST_CODE[kind], LARGEST_CODE[kind])
    return np.where(known, rounded, NO_VALUE[kind]).astype(kind)


def _type_up_to(values: IntArray, lowest: int) -> np.dtype[Any]:
    largest = int(values.max(initial=0))
    return np.min_scalar_type(largest) if lowest == 0 else np.min_scalar_type(-largest - 1)
