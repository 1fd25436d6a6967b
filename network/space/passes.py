"""Find the passes of satellites over ground stations for a whole time span.

SGP4 gives positions and velocities every few minutes, and cubic interpolation fills in between. Only the parts of an
orbit that come near a station's horizon are sampled finely.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import ceil
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.space.constellation import BATCH_SIZE, Constellation, Propagator
from quorbit.network.space.ground import range_and_sine
from quorbit.network.space.gsl import GroundSegment

STEP_S: Final = 240.0
"""Longest interval between SGP4 positions. In low orbits the cubic interpolation is then accurate to 0.1 km."""

SAMPLES_PER_STEP: Final = 12
"""Number of samples per step for a satellite near the horizon. A pass shorter than 20 s may be missed."""

POSITIONS_PER_BLOCK: Final = 1_000_000
"""Number of positions held in memory together: about 100 MB."""

_BISECTIONS: Final = 10
"""Number of bisection steps that locate a rise or set, which gives 0.02 s."""

_PEAK_SAMPLES, _PEAK_ROUNDS = 17, 4
"""Samples per round, and rounds, of the search for a pass's highest point. They locate it to 0.1 s in a low orbit."""

_SURVEY_STEP_S: Final = 150.0
"""Time between the positions that decide whether a satellite is near any station."""
_MAX_ACCELERATION_KM_S2: Final = 0.012
"""Upper bound on a satellite's acceleration in the rotating Earth-fixed frame."""


@dataclass(frozen=True)
class Coverage:
    """Statistics on how often a ground station has a satellite in view, from the start until `until_s`.

    `passes` counts the times that a satellite comes into view. Satellites that are already in view at the start are not
    counted.
    """

    # A satellite is in view while it is above the station's elevation mask or, if links have a maximum range, within
    # that range and above the horizon. Gaps in coverage are clipped to the time span.

    until_s: float
    passes: int
    in_view: float
    """Share of the time in which at least one satellite is in view."""
    longest_gap_s: float
    """Longest time with no satellite in view, or 0 if there is no gap."""


class Pass(NamedTuple):
    """One period in which a satellite is in view of a station, cut to the time span that was searched."""

    rise_s: float
    station: int
    satellite: int
    set_s: float
    max_elevation_deg: float


class _Crossings(NamedTuple):
    """The times at which satellites come into view of one station or leave it, with an entry per event."""

    satellite: IntArray
    at_s: FloatArray
    rising: BoolArray
    """True for a rise. A satellite that is in view at the start rises at time 0."""


def coverages(constellation: Constellation, ground: GroundSegment, until_s: float) -> list[Coverage]:
    if not len(ground.position_km):
        return []
    return [
        _coverage(until_s, int((at_s == 0).sum()), at_s[rising & (at_s > 0)], at_s[~rising])
        for _, at_s, rising in _find_crossings(constellation, ground, until_s)
    ]


def find_passes(constellation: Constellation, ground: GroundSegment, until_s: float) -> list[Pass]:
    """Find all passes over the ground stations from the start until `until_s`, in order of rise time."""
    spans: dict[int, list[tuple[float, int, float]]] = {}
    for station, crossings in enumerate(_find_crossings(constellation, ground, until_s)):
        risen_s: dict[int, float] = {}
        for satellite, at_s, rising in sorted(zip(*(column.tolist() for column in crossings), strict=True)):
            if rising:
                risen_s[satellite] = at_s
            elif satellite in risen_s:
                spans.setdefault(satellite, []).append((risen_s.pop(satellite), station, at_s))
        for satellite, at_s in risen_s.items():
            spans.setdefault(satellite, []).append((at_s, station, until_s))
    return sorted(
        Pass(rise_s, station, satellite, set_s, highest_deg)
        for satellite, own in spans.items()
        for (rise_s, station, set_s), highest_deg in zip(
            own, _max_elevations_deg(constellation.subset(np.array([satellite])), ground, own), strict=True
        )
    )


def _max_elevations_deg(
    satellite: Propagator, ground: GroundSegment, spans: list[tuple[float, int, float]]
) -> list[float]:
    """Return the highest elevation that `satellite` reaches during each of its passes over ground stations.

    `spans` lists the passes as (rise time in seconds, station index, set time in seconds).
    """
    low_s, station, high_s = (np.array(column) for column in zip(*spans, strict=True))
    rows, each = np.arange(len(spans)), np.repeat(station, _PEAK_SAMPLES)
    for _ in range(_PEAK_ROUNDS):
        times_s = np.linspace(low_s, high_s, _PEAK_SAMPLES, axis=1)
        track_km = satellite.tracks_itrs_km(times_s.ravel())[0]
        sine = range_and_sine(ground.position_km[each], ground.up[each], track_km)[1].reshape(times_s.shape)
        best = np.nan_to_num(sine, nan=-1.0).argmax(axis=1)
        low_s, high_s = times_s[rows, np.maximum(best - 1, 0)], times_s[rows, np.minimum(best + 1, _PEAK_SAMPLES - 1)]
    highest_deg: list[float] = np.degrees(np.arcsin(np.clip(sine[rows, best], -1, 1))).tolist()
    return highest_deg


def _find_crossings(constellation: Constellation, ground: GroundSegment, until_s: float) -> list[_Crossings]:
    """Find the rises and sets of satellites at each ground station from the start until `until_s`."""
    times_s = np.linspace(0.0, until_s, max(1, ceil(until_s / STEP_S)) + 1)
    serving = ground.serving(len(constellation))
    found: list[list[_Crossings]] = [[] for _ in ground.position_km]
    for block, satellites, position_km, velocity_km_s in _blocks(constellation, times_s):
        ours = np.flatnonzero(serving[satellites])
        arcs = _Arcs(times_s[block], position_km[ours], velocity_km_s[ours])
        for station, parts in enumerate(found):
            crossings = arcs.crossings(ground, station)
            parts.append(crossings._replace(satellite=satellites.start + ours[crossings.satellite]))
    return [_Crossings(*(np.concatenate(column) for column in zip(*parts, strict=True))) for parts in found]


def _blocks(constellation: Constellation, times_s: FloatArray) -> Iterator[tuple[slice, slice, FloatArray, FloatArray]]:
    """Yield the satellites' Earth-fixed positions and velocities at `times_s`, in chunks that fit into memory.

    Each item is (slice of times, slice of satellites, positions, velocities). Consecutive time slices overlap by one
    sample.
    """
    at_once = max(1, POSITIONS_PER_BLOCK // min(len(constellation), BATCH_SIZE))
    for begin in range(0, len(times_s) - 1, at_once):
        block = slice(begin, min(begin + at_once + 1, len(times_s)))
        for satellites, position_km, velocity_km_s in constellation.state_batches_itrs(times_s[block].tolist()):
            yield block, satellites, position_km, velocity_km_s


def tracks_near_stations_km(
    constellation: Constellation, ground: GroundSegment, stations: Sequence[int], times_s: FloatArray
) -> FloatArray:
    """Return the satellites' Earth-fixed positions at the ascending `times_s`, indexed by [satellite, time, axis].

    To save time, a position may be NaN if none of `stations` sees the satellite then or at the preceding time.
    """
    # Every satellite is propagated at a few of the times. In between, only those that may come into view are.
    coarse = np.searchsorted(times_s, np.arange(times_s[0], times_s[-1], _SURVEY_STEP_S))
    coarse = np.unique(np.append(coarse, len(times_s) - 1))
    track_km = np.full((len(constellation), len(times_s), 3), np.nan)
    coarse_km = track_km[:, coarse] = constellation.tracks_itrs_km(times_s[coarse])
    bulge_km = _MAX_ACCELERATION_KM_S2 * np.diff(times_s[coarse]).max(initial=0) ** 2 / 8
    lowest_km = np.linalg.norm(coarse_km, axis=-1).min(axis=1) - bulge_km
    hidden = np.ones((len(constellation), len(coarse) - 1), dtype=np.bool_)
    for station in stations:
        height_km = (coarse_km - ground.position_km[station]) @ ground.up[station]
        reach_km = np.maximum(height_km[:, :-1], height_km[:, 1:]) + bulge_km
        hidden &= reach_km < ground.least_height_km(station, lowest_km)[:, None]  # false where SGP4 failed
    between = np.setdiff1d(np.arange(len(times_s)), coarse)
    interval = np.searchsorted(coarse, between) - 1
    for satellite, its_hidden in enumerate(hidden):
        if len(near := between[~its_hidden[interval]]):
            track_km[satellite, near] = constellation.subset(np.array([satellite])).tracks_itrs_km(times_s[near])[0]
    return track_km


class _Arcs:
    """Trajectories interpolated between positions and velocities, which are indexed by [satellite, time, axis]."""

    def __init__(self, times_s: FloatArray, position_km: FloatArray, velocity_km_s: FloatArray) -> None:
        self._times_s = times_s
        self._step_s = float(times_s[1] - times_s[0])
        self._position_km = position_km
        self._velocity_km_s = velocity_km_s
        self._bulge_km = _MAX_ACCELERATION_KM_S2 * self._step_s**2 / 8
        """Upper bound on a satellite's distance from the chord between two consecutive positions."""
        x, y, z = np.moveaxis(position_km, -1, 0)
        self._lowest_km = np.sqrt(np.fmin.reduce(x * x + y * y + z * z, axis=1)) - self._bulge_km
        """Lower bound on each satellite's distance from the Earth's centre."""

    def crossings(self, ground: GroundSegment, station: int) -> _Crossings:
        """Find the times at which these satellites come into view of the ground station `station`, or leave it."""
        height_km = self._position_km @ ground.up[station] - ground.up[station] @ ground.position_km[station]
        reach_km = np.fmax(height_km[:, :-1], height_km[:, 1:]) + self._bulge_km
        satellite, step = np.nonzero(reach_km >= ground.least_height_km(station, self._lowest_km)[:, None])
        ends = [each[satellite, step + later] for later in (0, 1) for each in (self._position_km, self._velocity_km_s)]
        margins = [
            ground.margin(_interpolate(look / SAMPLES_PER_STEP, self._step_s, *ends), station)
            for look in range(SAMPLES_PER_STEP + 1)
        ]
        seen: BoolArray = np.array(margins) >= 0  # false where SGP4 failed
        look, arc = np.nonzero(seen[1:] != seen[:-1])
        rising, ends = seen[look + 1, arc], [each[arc] for each in ends]
        low, high = look / SAMPLES_PER_STEP, (look + 1) / SAMPLES_PER_STEP
        for _ in range(_BISECTIONS):
            middle = (low + high) / 2
            passed = (ground.margin(_interpolate(middle[:, None], self._step_s, *ends), station) >= 0) == rising
            low, high = np.where(passed, low, middle), np.where(passed, middle, high)
        at_s = self._times_s[step[arc]] + high * self._step_s
        first = satellite[seen[0] & (self._times_s[step] == 0)]
        return _Crossings(
            np.concatenate((first, satellite[arc])),
            np.concatenate((np.zeros(len(first)), at_s)),
            np.concatenate((np.ones(len(first), dtype=np.bool_), rising)),
        )


def _interpolate(
    share: float | FloatArray,
    step_s: float,
    begin_km: FloatArray,
    leave: FloatArray,
    end_km: FloatArray,
    arrive: FloatArray,
) -> FloatArray:
    """Interpolate a satellite's position between the samples `begin_km` and `end_km`, with a cubic Hermite spline.

    The samples are `step_s` seconds apart, and `share` is the elapsed fraction of that time. `leave` and `arrive` are
    the velocities at the two samples, in km/s.
    """
    back = 1 - share
    return (
        back**2 * (1 + 2 * share) * begin_km
        + share**2 * (1 + 2 * back) * end_km
        + share * back * step_s * (back * leave - share * arrive)
    )


def _coverage(until_s: float, first: int, rises_s: FloatArray, sets_s: FloatArray) -> Coverage:
    """Compute a station's coverage from the times of rising and setting, with `first` in view at the start."""
    at_s = np.concatenate((rises_s, sets_s))
    change = np.repeat([1, -1], [len(rises_s), len(sets_s)])
    order = np.lexsort((-change, at_s))  # rises first: a simultaneous rise and set leave no gap
    in_view = np.concatenate(([first], first + np.cumsum(change[order])))
    lasted_s = np.diff(np.concatenate(([0.0], at_s[order], [until_s])))
    # No rise or set occurs within a gap, so each gap is a single interval.
    gaps_s = lasted_s[in_view == 0]
    return Coverage(until_s, len(rises_s), float(1 - gaps_s.sum() / until_s), float(gaps_s.max(initial=0.0)))
