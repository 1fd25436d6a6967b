"""Find the passes of satellites over ground stations for a whole time span.

SGP4 gives positions and velocities every few minutes, and cubic interpolation fills in between. Only the parts of an
orbit that come near a station's horizon are sampled finely.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from math import ceil
from typing import Final

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray
from quorbit.network.space.constellation import BATCH_SIZE, Constellation
from quorbit.network.space.gsl import GroundSegment

STEP_S: Final = 240.0
"""Longest interval between SGP4 positions. In low orbits the cubic interpolation is then accurate to 0.1 km."""

SAMPLES_PER_STEP: Final = 12
"""Number of samples per step for a satellite near the horizon. A pass shorter than 20 s may be missed."""

POSITIONS_PER_BLOCK: Final = 1_000_000
"""Number of positions held in memory together: about 100 MB."""

_BISECTIONS: Final = 10
"""Number of bisection steps that locate a rise or set, which gives 0.02 s."""

_MAX_ACCELERATION_KM_S2: Final = 0.012
"""Upper bound on a satellite's acceleration in the rotating Earth-fixed frame."""


@dataclass(frozen=True)
class Coverage:
    """Visibility statistics of one ground station, from the start until `until_s`.

    A satellite is in view while it is above the station's elevation mask or, if links have a maximum range, within that
    range and above the horizon. A *pass* is counted when a satellite comes into view, so one that is in view at the
    start adds none. A *gap* is a time with no satellite in view. Gaps are clipped to the time span.
    """

    until_s: float
    passes: int
    in_view: float
    """Share of the time in which at least one satellite is in view."""
    longest_gap_s: float
    """Longest time with no satellite in view, or 0 if there is no gap."""


def coverages(constellation: Constellation, ground: GroundSegment, until_s: float) -> list[Coverage]:
    """Compute the coverage of each ground station from the start until `until_s`."""
    if not len(ground.position_km):
        return []
    steps = max(1, ceil(until_s / STEP_S))
    times_s = np.linspace(0.0, until_s, steps + 1)
    serving = ground.serving(len(constellation))
    seen_first = np.zeros(len(ground.position_km), dtype=np.int64)
    rises: list[list[FloatArray]] = [[] for _ in seen_first]
    sets: list[list[FloatArray]] = [[] for _ in seen_first]
    for block, satellites, position_km, velocity_km_s in _blocks(constellation, times_s):
        ours = serving[satellites]
        arcs = _Arcs(times_s[block], position_km[ours], velocity_km_s[ours])
        for station in range(len(seen_first)):
            up_s, down_s, first = arcs.crossings(ground, station)
            rises[station].append(up_s)
            sets[station].append(down_s)
            seen_first[station] += first if block.start == 0 else 0
    return [
        _coverage(until_s, int(first), np.concatenate(up_s), np.concatenate(down_s))
        for first, up_s, down_s in zip(seen_first, rises, sets, strict=True)
    ]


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


class _Arcs:
    """Satellite trajectories, interpolated between sampled positions and velocities.

    Both sample arrays are indexed by [satellite, time, axis].
    """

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

    def crossings(self, ground: GroundSegment, station: int) -> tuple[FloatArray, FloatArray, int]:
        """Return the rise times and set times of satellites at `station`, and the number in view at the first
        sample."""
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
        return at_s[rising], at_s[~rising], int(seen[0, step == 0].sum())


def _interpolate(
    share: float | FloatArray,
    step_s: float,
    begin_km: FloatArray,
    leave: FloatArray,
    end_km: FloatArray,
    arrive: FloatArray,
) -> FloatArray:
    """Interpolate positions between `begin_km` and `end_km`, which are `step_s` seconds apart, with a cubic Hermite
    spline.

    `share` is the elapsed fraction of that time. `leave` and `arrive` are the velocities in km/s at the beginning and
    at the end.
    """
    back = 1 - share
    return (
        back**2 * (1 + 2 * share) * begin_km
        + share**2 * (1 + 2 * back) * end_km
        + share * back * step_s * (back * leave - share * arrive)
    )


def _coverage(until_s: float, first: int, rises_s: FloatArray, sets_s: FloatArray) -> Coverage:
    """Compute a station's coverage statistics from the times at which satellites rise and set.

    `first` is the number of satellites in view at the start.
    """
    at_s = np.concatenate((rises_s, sets_s))
    change = np.repeat([1, -1], [len(rises_s), len(sets_s)])
    order = np.lexsort((-change, at_s))  # rises first: a simultaneous rise and set leave no gap
    in_view = np.concatenate(([first], first + np.cumsum(change[order])))
    lasted_s = np.diff(np.concatenate(([0.0], at_s[order], [until_s])))
    # No rise or set occurs within a gap, so each gap is a single interval.
    gaps_s = lasted_s[in_view == 0]
    return Coverage(until_s, len(rises_s), float(1 - gaps_s.sum() / until_s), float(gaps_s.max(initial=0.0)))
