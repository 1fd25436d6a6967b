"""Timetables: the delays of a whole run, precomputed so that a node process needs no orbital geometry."""

from bisect import bisect_right
from collections.abc import Sequence
from copy import replace
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

import numpy as np

from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.delay_map import DelayMap, Jitter, Snapshot, first_links_from

EVERYBODY: Final = slice(None)


@dataclass(frozen=True, eq=False)
class Timetable(DelayMap):
    """The precomputed message delays of a whole run, from one sender or from all senders.

    `times_ns` lists the times at which delays change, ascending. The arrays `delay_ns`, `hops`, `ns_per_byte` and
    `jitter` are indexed by [time, sender, receiver]. A timetable for one sender omits the sender axis.
    """

    # In a timetable for one sender, `at` reports that sender's delays for every sender.

    endpoints: tuple[str, ...]
    times_ns: IntArray
    delay_ns: IntArray
    hops: IntArray
    ns_per_byte: FloatArray
    jitter: Jitter | None = None
    returns: tuple[int, IntArray] | None = None
    """The one member whose routes are known, and the mean delays back to it, int64[steps, n]. Only connections need
    them, for their acknowledgements."""
    first_links: tuple[IntArray, FloatArray] | None = None
    """The fields of each `FirstLink` of that member, indexed [time, receiver]. They too serve only connections."""
    _snapshots: dict[int, Snapshot] = field(default_factory=dict, init=False)

    @cached_property
    def _times_ns(self) -> list[int]:
        return self.times_ns.tolist()  # type: ignore[no-any-return]

    @classmethod
    def of(cls, delays: DelayMap, source: int | slice, until_ns: int, since_ns: int = 0) -> Timetable:
        """Precompute `delays` from `since_ns` to `until_ns`, for messages from `source`.

        `source` is the index of one replica or client, or `EVERYBODY` for all senders.
        """
        times_ns = [since_ns, *(at_ns for at_ns in delays.changes_ns(until_ns) if at_ns > since_ns)]
        rows = [delays.at(time_ns) for time_ns in times_ns]
        return cls(
            delays.endpoints,
            np.array(times_ns, dtype=np.int64),
            np.stack([row.delay_ns[source] for row in rows]),
            np.stack([row.hops[source] for row in rows]),
            np.stack([row.ns_per_byte[source] for row in rows]),
            _stacked([row.jitter for row in rows], source),
        )

    def for_connections(self, delays: DelayMap, source: int) -> Timetable:
        """Return a copy of this table of delays from `source`, with its `returns` and its `first_links`.

        These are read from `delays`. The table must have been built for the same `source`.
        """
        back_ns, links, targets = [], [], range(self.delay_ns.shape[-1])
        for snapshot in map(delays.at, self._times_ns):
            back_ns.append(snapshot.mean_delay_ns[:, source])
            if snapshot.first_links is not None:
                links.append(snapshot.first_links(source, targets))
        fields = np.array(links)
        first_links = (fields[..., 0].astype(np.int64), fields[..., 1]) if links else None
        return replace(self, returns=(source, np.rint(back_ns).astype(np.int64)), first_links=first_links)

    @classmethod
    def without_routes(cls, delays: DelayMap) -> Timetable:
        """Return a placeholder with the names of `delays` and delays of 0, for models without end-to-end routes."""
        none = np.zeros((1, len(delays.endpoints)), dtype=np.int64)
        return cls(delays.endpoints, np.zeros(1, dtype=np.int64), none, none, none.astype(np.float64))

    @property
    def constant(self) -> bool:
        return len(self.times_ns) == 1

    def changes_ns(self, until_ns: int) -> list[int]:
        """Return the times in (0, `until_ns`] at which the delays may change, ascending."""
        return [time_ns for time_ns in self.times_ns.tolist() if 0 < time_ns <= until_ns]

    def at(self, now_ns: int) -> Snapshot:
        """Return the delays between all endpoints at `now_ns`. Only the most recent result is cached."""
        step = max(0, bisect_right(self._times_ns, now_ns) - 1)
        if step not in self._snapshots:
            self._snapshots.clear()
            self._snapshots[step] = self._snapshot(step)
        return self._snapshots[step]

    def _snapshot(self, step: int) -> Snapshot:
        shape, jitter = (len(self.endpoints), self.delay_ns.shape[-1]), self.jitter
        delay_ns = np.broadcast_to(self.delay_ns[step], shape)
        if self.returns is not None:
            delay_ns = delay_ns.copy()
            delay_ns[:, self.returns[0]] = self.returns[1][step]
        first_links = None
        if self.first_links is not None:
            heads, ns_per_byte = self.first_links
            first_links = first_links_from(
                np.broadcast_to(heads[step], shape), np.broadcast_to(ns_per_byte[step], shape)
            )
        return Snapshot(
            delay_ns,
            np.broadcast_to(self.hops[step], shape),
            np.broadcast_to(self.ns_per_byte[step], shape),
            jitter=None
            if jitter is None
            else Jitter(np.broadcast_to(jitter.draws[step], shape), np.broadcast_to(jitter.mean_ns[step], shape)),
            first_links=first_links,
        )


class RollingTimetable(DelayMap):
    """The delays of a run that is too long to precompute. Later timetables are added as the run goes on."""

    def __init__(self, first: Timetable, until_ns: int) -> None:
        self.endpoints = first.endpoints
        self.until_ns = until_ns
        """The time up to which the delays are known. For later times, `at` gives the last known ones."""
        self._timetables = [first]
        self._begins_ns: list[int] = [first.times_ns.item(0)]

    def extend(self, timetable: Timetable, until_ns: int, needed_from_ns: float) -> None:
        """Add the delays up to `until_ns`, and forget the timetables that end before `needed_from_ns`."""
        self.until_ns = until_ns
        self._timetables.append(timetable)
        self._begins_ns.append(timetable.times_ns.item(0))
        outdated = self._index(needed_from_ns)
        del self._timetables[:outdated], self._begins_ns[:outdated]

    @property
    def constant(self) -> bool:
        """Always False: delays are precomputed one period at a time, so they may change in a later period."""
        return False

    def changes_ns(self, until_ns: int) -> list[int]:
        """Return the known times up to `until_ns` at which the delays may change, ascending."""
        # A timetable's first time is no change, unless the one before it has that time too.
        known_ns = {*timetable.times_ns[1:].tolist() for timetable in self._timetables}
        return sorted(at_ns for at_ns in known_ns | {self.until_ns} if at_ns <= until_ns)

    def at(self, now_ns: int) -> Snapshot:
        return self._timetables[self._index(now_ns)].at(now_ns)

    def _index(self, at_ns: float) -> int:
        return max(0, bisect_right(self._begins_ns, at_ns) - 1)


def _stacked(jitters: Sequence[Jitter | None], source: int | slice) -> Jitter | None:
    """Stack the jitters of the senders `source` along a first axis of time; None if there is never any."""
    known = [jitter for jitter in jitters if jitter is not None]
    if not known:
        return None
    return Jitter(
        np.stack([jitter.draws[source] for jitter in known]), np.stack([jitter.mean_ns[source] for jitter in known])
    )
