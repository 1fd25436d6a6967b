"""Foresees on which links a message may be lost, so that the `full` model takes no shortcut over them."""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final, Protocol

import numpy as np

from quorbit.network.arrays import UNREACHABLE, BoolArray, IntArray
from quorbit.network.cache import Cache
from quorbit.network.delay_map import Snapshot
from quorbit.network.routes.mesh import MeshSource, PrivateLinks

_CACHED: Final = 256


@dataclass(frozen=True)
class _FibreEnds:
    """A set of links on fibre that is not listed, because the outage of one city can end millions."""

    changes: tuple[tuple[Snapshot, Snapshot], ...]
    """It has the links that the first snapshot of any of these pairs has, and the second lacks."""
    others: frozenset[tuple[int, int]] = frozenset()

    def __contains__(self, ends: tuple[int, int]) -> bool:
        source, head = ends
        for before, after in self.changes:
            target = head - len(before.delay_ns)
            if before.delays_from[source].item(target) != UNREACHABLE == after.delays_from[source].item(target):
                return True
        return ends in self.others

    def __or__(self, other: Ends) -> _FibreEnds:
        if isinstance(other, _FibreEnds):
            return _FibreEnds(self.changes + other.changes, self.others | other.others)
        return _FibreEnds(self.changes, self.others | other)

    __ror__ = __or__


Ends = frozenset[tuple[int, int]] | _FibreEnds
"""Directed links, each as the graph nodes (tail, head)."""


def mark_among(links: Ends, tails: IntArray, heads: IntArray, nodes: int) -> BoolArray:
    """Mark which of the edges from `tails` to `heads`, in a graph of so many `nodes`, are among `links`."""
    if not isinstance(links, _FibreEnds):
        return np.isin(tails * nodes + heads, [tail * nodes + head for tail, head in links])
    marks = mark_among(links.others, tails, heads, nodes)
    for before, after in links.changes:
        pairs = tails, heads - len(before.delay_ns)
        marks |= (before.delay_ns[pairs] != UNREACHABLE) & (after.delay_ns[pairs] == UNREACHABLE)
    return marks


class DropsInTransit(Protocol):
    """A fault that drops traffic at relays and links; see `faults.Blackhole`."""

    @property
    def edges_ns(self) -> list[int]:
        """The times at which its places change."""

    def places(self, now_ns: int) -> Sequence[str | tuple[str, str]]:
        """Return the names of its relays and directed links at `now_ns`."""


class Hazards:
    """Finds the links that vanish within a time, or that have a blackhole on them or at their far end."""

    def __init__(
        self, delays: MeshSource, link_changes_ns: Iterable[int], blackholes: Sequence[DropsInTransit]
    ) -> None:
        self._delays = delays
        self._blackholes = blackholes
        self._link_changes_ns = set(link_changes_ns)
        edges_ns = (*fault.edges_ns for fault in blackholes)
        self._begins_ns = sorted({0, *self._link_changes_ns, *edges_ns})
        """The beginnings of the periods in which neither links nor blackholes change."""
        self._found: Cache[tuple[int, int], Ends] = Cache(limit=_CACHED)
        """The results of `between`, by its first and last period."""
        self._new: Cache[int, Ends] = Cache(limit=_CACHED)

    def between(self, begin_ns: float, end_ns: float) -> Ends:
        """Return the links that may lose a message which is under way from `begin_ns` to `end_ns`."""
        first, last = (bisect_right(self._begins_ns, each) - 1 for each in (begin_ns, end_ns))
        found = self._found.get((first, last))
        if found is None:
            found = self._in_blackholes(self._begins_ns[first])
            for period in range(first + 1, last + 1):
                found |= self._new_in(self._begins_ns[period])
            self._found.put((first, last), found)
        return found

    def _new_in(self, at_ns: int) -> Ends:
        """Return the links that vanish when a period begins at `at_ns`, and those in its blackholes."""
        if at_ns not in self._new:
            self._new.put(at_ns, self._vanishing(at_ns) | self._in_blackholes(at_ns))
        return self._new[at_ns]

    def _vanishing(self, at_ns: int) -> Ends:
        if at_ns not in self._link_changes_ns:
            return frozenset()
        if isinstance(self._delays, PrivateLinks):
            return _FibreEnds(((self._delays.snapshot(at_ns - 1), self._delays.snapshot(at_ns)),))
        before, after = self._delays.mesh(at_ns - 1).graph, self._delays.mesh(at_ns).graph
        gone = ~np.isin(before.codes, after.codes)
        return frozenset(zip(before.tail[gone].tolist(), before.head[gone].tolist(), strict=True))

    def _in_blackholes(self, at_ns: int) -> Ends:
        nodes, found = self._nodes, set[tuple[int, int]]()
        for place in (*fault.places(at_ns) for fault in self._blackholes):
            if isinstance(place, str):
                graph = self._delays.mesh(at_ns).graph
                for head in nodes.get(place, ()):
                    found.update((tail, head) for tail in graph.tail[graph.head == head].tolist())
            else:
                found.update((tail, head) for tail in nodes.get(place[0], ()) for head in nodes.get(place[1], ()))
        return frozenset(found)

    @cached_property
    def _nodes(self) -> dict[str, list[int]]:
        """The graph nodes by name. A site that does not relay has two."""
        nodes: dict[str, list[int]] = {}
        for node, name in enumerate(self._delays.node_names if self._blackholes else ()):
            nodes.setdefault(name, []).append(node)
        return nodes
