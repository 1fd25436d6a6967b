"""Find the unbroken periods in which geometry and the link rules let each link exist.

A step is the time between two reconfigurations. Steps are examined in blocks, and only each block's periods are kept,
so that memory grows with the number of periods and not with that of pairs times steps.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.arrays import SAMPLES_PER_ARRAY, SECOND_NS, BoolArray, FloatArray, IntArray
from quorbit.network.routes.handover import Handover, ReconfigurationSchedule
from quorbit.network.space.isl import NO_PAIRS, pairs_in
from quorbit.network.space.links import Topology
from quorbit.network.space.passes import tracks_near_stations_km

_SAMPLES_PER_BLOCK: Final = 1_000_000
"""Number of (pair, step) combinations in a block: about 30 MB."""
_FEWEST_STEPS, _MOST_STEPS = 32, 4_096
"""Limits on the steps of a block. A search computes its last, incomplete block anew, so a block must be cheap."""
_MANY_TIMES: Final = 2_000
"""Number of times from which it pays to propagate each satellite on its own, and only near the stations."""


class LinkPeriods(NamedTuple):
    """A table with a row for each period in which a link exists. A period consists of whole steps."""

    pairs: IntArray
    """The two ends of each link, int64[k, 2]."""
    begin_ns: IntArray
    end_ns: IntArray
    carries_ns: IntArray
    """Time from which the link is usable. It may be after the period's end."""
    longest_km: FloatArray
    """The link's greatest length at the boundaries of the period's steps."""

    def rows(self, chosen: IntArray | BoolArray) -> LinkPeriods:
        return LinkPeriods._make(column[chosen] for column in self)


_NO_TIMES: Final = np.empty(0, np.int64)
_NO_PERIODS: Final = LinkPeriods(NO_PAIRS, _NO_TIMES, _NO_TIMES, _NO_TIMES, np.empty(0))
_IslAndGsl = tuple[LinkPeriods, LinkPeriods]


class PeriodFinder:
    """Computes the periods of a topology's links, and caches those of complete blocks."""

    def __init__(self, topology: Topology, choices: ReconfigurationSchedule, acquisition_ns: int) -> None:
        """`acquisition_ns` is the set-up time of a new inter-satellite link."""
        self._choices = choices
        self._blocks: list[_IslAndGsl] = []
        pairs = topology.possible_isls() if topology.ground.all_in_sight else None
        self._search = (
            _StepByStep(topology, Handover(topology, choices, acquisition_ns=acquisition_ns))
            if pairs is None
            else _AllStepsAtOnce(topology, pairs, acquisition_ns)
        )

    def until(self, until_ns: int) -> _IslAndGsl:
        """Return the periods up to `until_ns` in which inter-satellite links, and ground links, become usable."""
        times_ns = np.array([0, *sorted(self._choices.until_ns(until_ns - 1)), until_ns], dtype=np.int64)
        steps = self._search.steps_per_block
        complete = (len(times_ns) - 2) // steps  # the last step ends at `until_ns`, so no other search shares it
        for block in range(len(self._blocks), complete):
            self._blocks.append(self._search.periods(times_ns[block * steps : (block + 1) * steps + 1]))
        blocks = *self._blocks[:complete], self._search.periods(times_ns[complete * steps :])
        isl, gsl = map(_joined, zip(*blocks, strict=True))
        return isl.rows(isl.carries_ns < isl.end_ns), gsl.rows(gsl.carries_ns < gsl.end_ns)


class _StepByStep:
    """Finds links by simulating each reconfiguration in turn, which works for all link rules."""

    steps_per_block = _FEWEST_STEPS

    def __init__(self, topology: Topology, handover: Handover) -> None:
        self._topology = topology
        self._handover = handover

    def periods(self, times_ns: IntArray) -> _IslAndGsl:
        """Return the periods within the steps whose boundaries are `times_ns`."""
        isl, gsl = zip(*(self._step(*span_ns) for span_ns in pairwise(times_ns.tolist())), strict=True)
        return _joined(isl), _joined(gsl)

    def _step(self, at_ns: int, next_ns: int) -> _IslAndGsl:
        def table(pairs: IntArray, ready_ns: IntArray | int, longest_km: FloatArray) -> LinkPeriods:
            begin_ns, end_ns = np.full(len(pairs), at_ns), np.full(len(pairs), next_ns)
            return LinkPeriods(pairs, begin_ns, end_ns, np.maximum(begin_ns, ready_ns), longest_km)

        links = self._handover.links(at_ns)
        later = self._topology.measured_at(next_ns / SECOND_NS, links)
        ready_ns = self._handover.carries_ns(at_ns) if self._handover.acquisition_ns else 0
        return (
            table(links.isl, ready_ns, np.fmax(links.isl_km, later.isl_km)),
            table(links.gsl, 0, np.fmax(links.gsl_km, later.gsl_km)),
        )


class _AllStepsAtOnce:
    """Finds the same links with arrays. It needs `Topology.possible_isls`, and stations that link to all in view."""

    def __init__(self, topology: Topology, pairs: IntArray, acquisition_ns: int) -> None:
        self._topology = topology
        self._pairs = pairs
        self._wait_ns = np.where(pairs_in(pairs, topology.permanent), 0, acquisition_ns)
        self.steps_per_block = min(_MOST_STEPS, max(_FEWEST_STEPS, _SAMPLES_PER_BLOCK // max(1, len(pairs))))

    def periods(self, times_ns: IntArray) -> _IslAndGsl:
        """Return the periods within the steps whose boundaries are `times_ns`."""
        topology, times_s = self._topology, times_ns / SECOND_NS
        if len(self._pairs) or len(times_s) < _MANY_TIMES:
            track_km = topology.constellation.tracks_itrs_km(times_s)
        else:  # without inter-satellite links, positions matter only near a station
            antennas = [index for index, station in enumerate(topology.stations) if not station.customer]
            track_km = tracks_near_stations_km(topology.constellation, topology.ground, antennas, times_s)
        linked, length_km = topology.isls_along(self._pairs, times_s, track_km)
        return _periods_of(self._pairs, linked, length_km, times_ns, self._wait_ns), self._ground(times_ns, track_km)

    def _ground(self, times_ns: IntArray, track_km: FloatArray) -> LinkPeriods:
        ground, stations, found = self._topology.ground, len(self._topology.stations), [_NO_PERIODS]
        serving = np.flatnonzero(ground.serving(len(track_km)))
        at_once = max(1, SAMPLES_PER_ARRAY // len(times_ns))
        for first in range(0, len(serving) if stations else 0, at_once):
            satellites = serving[first : first + at_once]
            there_km, no_wait_ns = track_km[satellites], np.zeros_like(satellites)
            known = ~np.isnan(there_km[..., 0])
            known_km, seen, range_km = there_km[known], np.zeros_like(known), np.full(known.shape, np.nan)
            for station in range(stations):
                pairs = np.column_stack((np.full_like(satellites, station), satellites))
                seen[known], range_km[known] = ground.in_sight(station, known_km)
                found.append(_periods_of(pairs, seen, range_km, times_ns, no_wait_ns))
        return _joined(found)


def _periods_of(
    pairs: IntArray, linked: BoolArray, length_km: FloatArray, times_ns: IntArray, wait_ns: IntArray
) -> LinkPeriods:
    """Turn samples at the steps' boundaries `times_ns` into periods. `wait_ns` is each pair's set-up time.

    `linked` and `length_km` are indexed by [pair, time]. A pair is linked during a step if it is linked at its start.
    """
    edges = np.flatnonzero(np.diff(linked[:, :-1], axis=1, prepend=False, append=False))
    if not len(edges):
        return _NO_PERIODS
    (pair, first), after = np.divmod(edges[::2], len(times_ns)), edges[1::2]
    longest_km = np.fmax(np.fmax.reduceat(length_km.ravel(), edges)[::2], length_km.ravel()[after])
    begin_ns = times_ns[first]
    carries_ns = np.where(begin_ns > 0, begin_ns + wait_ns[pair], 0)  # links of time 0 need no set-up
    return LinkPeriods(pairs[pair], begin_ns, times_ns[after % len(times_ns)], carries_ns, longest_km)


def _joined(tables: Sequence[LinkPeriods]) -> LinkPeriods:
    """Return the periods of all `tables`, sorted by link and time. Those of a link that touch each other become one."""
    parts = LinkPeriods._make(map(np.concatenate, zip(*tables, strict=True)))
    if not len(parts.pairs):
        return parts
    parts = parts.rows(np.lexsort((parts.begin_ns, parts.pairs[:, 1], parts.pairs[:, 0])))
    goes_on = (parts.pairs[1:] == parts.pairs[:-1]).all(axis=1) & (parts.begin_ns[1:] == parts.end_ns[:-1])
    first = np.flatnonzero(np.append(True, ~goes_on))
    return LinkPeriods(
        parts.pairs[first],
        parts.begin_ns[first],
        np.maximum.reduceat(parts.end_ns, first),
        np.minimum.reduceat(parts.carries_ns, first),
        np.maximum.reduceat(parts.longest_km, first),
    )
