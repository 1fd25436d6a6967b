"""Numbers the links of a changing network, and keeps what never changes about each, without an object per link."""

from array import array
from collections.abc import Callable
from typing import Final

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import NOWHERE, BoolArray, FloatArray, IntArray, find_sorted
from quorbit.network.delivery.in_flight import ENDLESS_NS, Link
from quorbit.network.routes.mesh import LinkClass, Mesh

_KINDS: Final = tuple(LinkClass)
_ROW: Final = np.dtype(
    [("tail", "i4"), ("head", "i4"), ("kind", "i1"), ("ns_per_byte", "f8"), ("buffer_ns", "i8"), ("others_ns", "i8")]
)


def buffers_as_ns(buffer_bytes: FloatArray | float, ns_per_byte: FloatArray) -> IntArray:
    """Return the time that links take to transmit a full buffer."""
    buffer_ns = np.full(len(ns_per_byte), np.inf)  # an infinite rate fills no buffer
    np.multiply(buffer_bytes, ns_per_byte, out=buffer_ns, where=ns_per_byte > 0)
    whole_ns: IntArray = np.rint(np.minimum(buffer_ns, ENDLESS_NS)).astype(np.int64)
    return whole_ns


class LinkRegister:
    """All links that have existed so far, numbered in the order in which they first appeared."""

    def __init__(self, buffer_bytes: Callable[[LinkClass], float], free_ns: array[float]) -> None:
        """The links that it makes keep their queues in `free_ns`."""
        self._buffer_bytes = np.array([buffer_bytes(kind) for kind in _KINDS], np.float64)
        self._rows = np.zeros(0, _ROW)
        self._codes: IntArray = np.zeros(0, np.int64)
        """The links' `Graph.codes`, ascending."""
        self._numbers: IntArray = np.zeros(0, np.int64)
        """The links' numbers, in the order of `_codes`."""
        self.is_made: BoolArray = np.zeros(0, np.bool_)
        """By link number, whether `make_link` has made its object."""
        self._free_ns = free_ns

    def __len__(self) -> int:
        return len(self._rows)

    def enter(self, mesh: Mesh) -> IntArray:
        """Register the new links of `mesh`, and return the number of each of its edges."""
        places = find_sorted(self._codes, mesh.graph.codes)
        is_new = places == NOWHERE
        numbers = np.empty_like(places)
        numbers[~is_new] = self._numbers[places[~is_new]]
        if is_new.any():
            numbers[is_new] = self._append(mesh, np.flatnonzero(is_new))
        return numbers

    def buffers_ns(self, numbers: IntArray) -> IntArray:
        """Return the capacity of these links' buffers, as transmission time."""
        buffers_ns: IntArray = self._rows["buffer_ns"][numbers]
        return buffers_ns

    def make_link(self, number: int) -> Link:
        self.is_made[number] = True
        tail, head, kind, ns_per_byte, buffer_ns, others_ns = self._rows.item(number)
        return Link(number, tail, head, _KINDS[kind], ns_per_byte, buffer_ns, others_ns, self._free_ns)

    def _append(self, mesh: Mesh, edges: IntArray) -> IntArray:
        """Give the next numbers to these edges of `mesh`, and return the numbers."""
        numbers = len(self) + np.arange(len(edges))
        codes = mesh.graph.codes[edges]
        places = self._codes.searchsorted(codes)
        self._codes = np.insert(self._codes, places, codes)
        self._numbers = np.insert(self._numbers, places, numbers)
        self._rows = np.concatenate((self._rows, self._describe(mesh, edges)))
        self.is_made = np.append(self.is_made, np.zeros(len(edges), np.bool_))
        return numbers

    def _describe(self, mesh: Mesh, edges: IntArray) -> npt.NDArray[np.void]:
        kinds, ns_per_byte = mesh.link_class[edges], mesh.ns_per_byte[edges]
        rows = np.zeros(len(edges), _ROW)
        rows["tail"] = mesh.graph.tail[edges]
        rows["head"] = mesh.graph.head[edges]
        rows["kind"] = kinds
        rows["ns_per_byte"] = ns_per_byte
        rows["buffer_ns"] = buffers_as_ns(self._buffer_bytes[kinds], ns_per_byte)
        if mesh.waits_ns is not None:
            rows["others_ns"] = mesh.waits_ns[edges]
        return rows
