"""Ground-satellite links: which visible satellites a station links to."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.space.ground import (
    GroundStation,
    above_horizon,
    positions_itrs_km,
    range_and_sine,
    skyline_sine,
    up_vectors,
)
from quorbit.network.space.isl import NO_PAIRS
from quorbit.network.space.terminals import grant_terminals
lazy from quorbit.network.space.constellation import Constellation

PAIRS_PER_BLOCK: Final = 4_000_000
"""Number of station-satellite pairs held in memory together: about 100 MB."""

LOOK_AHEAD_S: Final = 10.0
"""Time step for predicting when a pass ends. The end is interpolated between steps and is accurate to 0.2 s, unless the
satellite only grazes the elevation mask."""

LONGEST_PASS_S: Final = 1200.0
"""Limit of the prediction of a pass. A longer remaining time is reported as this value."""


@dataclass(frozen=True)
class GslPolicy:
    """The rule by which a ground station chooses which of the visible satellites to link to."""

    kind: str = "all"
    """A key of `GSL_RULES`. Ties in cost go to the nearer satellite, then to the lower index."""
    best: int = 1
    """The number of satellites that a station links to, if it ranks them."""
    max_range_km: float | None = None
    """If set, a satellite is visible when it is within this distance and above the horizon. Otherwise it must be above
    the station's elevation mask."""
    terminals: int | None = None
    """The maximum number of stations per satellite. Links are granted in order of cost (for `all`, of length), and a
    refused station tries its next choice."""
    shells: tuple[str, ...] | None = None
    """The names of the shells that link to the ground; None means all."""


@dataclass(frozen=True, eq=False)
class _VisiblePairs:
    """Visible (station, satellite) pairs in ascending order, with their ranges and the sines of their elevations."""

    pairs: IntArray
    range_km: FloatArray
    sine: FloatArray


class GroundSegment:
    """The stations of a network and the rule by which they choose satellites."""

    def __init__(self, constellation: Constellation, stations: Sequence[GroundStation], policy: GslPolicy) -> None:
        self.position_km = positions_itrs_km(stations)
        self._constellation = constellation
        self._policy = policy
        self._rule = GSL_RULES[policy.kind]
        self._chosen: IntArray | None = None
        if policy.shells is not None:
            self._chosen = np.concatenate(
                [
                    np.empty(0, dtype=np.int64),
                    *(
                        constellation.satellites_of(shell)
                        for shell in sorted(policy.shells, key=constellation.number_of)
                    ),
                ]
            )
        self.up = up_vectors(stations)
        self._lowest_sine = np.sin(np.radians([station.elevation_mask_deg for station in stations]))
        self._customer = np.array([station.customer for station in stations], dtype=np.bool_)
        self._with_skyline = {index: station for index, station in enumerate(stations) if station.horizon_deg}
        most = len(constellation) if self._rule.everything else policy.best
        self._most_links = np.array([min(most, station.antennas or most) for station in stations], dtype=np.int64)
        self._limited = any(station.antennas is not None for station in stations)

    @property
    def all_in_sight(self) -> bool:
        """True if stations link to every satellite that they see."""
        return self._rule.everything and self._policy.terminals is None and not self._limited

    def in_sight(self, station: int, track_km: FloatArray) -> tuple[BoolArray, FloatArray]:
        """Test which of the satellite positions in `track_km` are visible from `station`.

        The positions are Earth-fixed (x, y, z) rows. Returns a mask of the visible ones, and the distance to each in
        km.
        """
        range_km, sine = range_and_sine(self.position_km[station], self.up[station], track_km)
        seen: BoolArray = self._margin(track_km, range_km, sine, np.array(station)) >= 0.0
        return seen, range_km

    def links(self, at_s: float, satellite_km: FloatArray) -> IntArray:
        """Choose the ground links, as sorted (station, satellite) pairs, given all Earth-fixed positions."""
        sight = self._sight(satellite_km)
        if self.all_in_sight:
            return sight.pairs
        station, satellite = sight.pairs.T
        cost = self._rule.cost(self, at_s, sight)
        if self._policy.terminals is None:
            order = np.lexsort((satellite, sight.range_km, cost, station))
            rank = np.arange(len(order)) - np.searchsorted(station, station)
            order = order[rank < self._most_links[station]]
        else:
            order = np.lexsort((satellite, station, sight.range_km, cost))
            stations, satellites = len(self.position_km), len(satellite_km)
            room = np.concatenate((self._most_links, np.full(satellites, self._policy.terminals)))
            nodes = np.column_stack((station, stations + satellite))
            order = order[grant_terminals(nodes[order], room)]
        return np.asarray(sight.pairs[np.sort(order)])

    def remaining_s(self, at_s: float, pairs: IntArray) -> FloatArray:
        """Return, for each (station, satellite) pair, how long after `at_s` the satellite stays visible from the
        station.

        The satellites must be visible at `at_s`. Times are capped at `LONGEST_PASS_S`.
        """
        left_s = np.full(len(pairs), LONGEST_PASS_S)
        still = np.arange(len(pairs))
        before = self._margin_at(pairs, at_s)
        for step in range(1, round(LONGEST_PASS_S / LOOK_AHEAD_S) + 1):
            if not len(still):
                break
            now = self._margin_at(pairs[still], at_s + step * LOOK_AHEAD_S)
            sets = ~(now >= 0.0)
            # If a satellite loses its orbit, its pass ends at the previous step.
            share = np.nan_to_num(before[sets] / (before[sets] - now[sets]))
            left_s[still[sets]] = (step - 1 + share) * LOOK_AHEAD_S
            still, before = still[~sets], now[~sets]
        return left_s

    def serving(self, satellites: int) -> BoolArray:
        """Return a mask, of the length `satellites`, of the satellites that may link to ground stations."""
        found = np.full(satellites, self._chosen is None)
        if self._chosen is not None:
            found[self._chosen] = True
        return found

    def least_height_km(self, station: int, radius_km: FloatArray) -> FloatArray:
        """Return, for each satellite, the height above the horizon plane of `station` below which it cannot be seen.

        `radius_km` has each satellite's distance from the Earth's centre.
        """
        # These are lower bounds: a satellite that is high enough may still be out of view.
        if self._policy.max_range_km is not None:
            return np.zeros(len(radius_km))
        if self._lowest_sine[station] < 0:
            return np.full(len(radius_km), -np.inf)
        # The horizontal plane of the ellipsoid is tilted by up to 0.2 degrees from that of a sphere.
        sine = max(0.0, float(self._lowest_sine[station]) - 0.005)
        here_km = float(np.linalg.norm(self.position_km[station]))
        range_km = np.sqrt(np.maximum(0.0, radius_km**2 - here_km**2 * (1 - sine**2))) - here_km * sine
        return np.maximum(0.0, range_km * sine)

    def margin(self, satellite_km: FloatArray, station: int) -> FloatArray:
        """Return how far each position is inside the field of view of `station`; negative if it is outside."""
        range_km, sine = range_and_sine(self.position_km[station], self.up[station], satellite_km)
        return self._margin(satellite_km, range_km, sine, np.full(len(satellite_km), station))

    def _margin_at(self, pairs: IntArray, at_s: float) -> FloatArray:
        station, satellite = pairs.T
        position_km = self._constellation.positions_itrs_km(at_s)[satellite]
        range_km, sine = range_and_sine(self.position_km[station], self.up[station], position_km)
        return self._margin(position_km, range_km, sine, station)

    def _margin(
        self, satellite_km: FloatArray, range_km: FloatArray, sine: FloatArray, station: IntArray
    ) -> FloatArray:
        """Measure how well each station sees its satellite. A negative value means that the satellite is out of view.

        The arguments have an entry per station-satellite pair. `sine` is the sine of the satellite's elevation.
        """
        sine = np.where(self._customer[station], -1.0, sine)
        if self._policy.max_range_km is None:
            return sine - self._lowest_sines(satellite_km, station)
        return np.minimum(1.0 - range_km / self._policy.max_range_km, sine)

    def _lowest_sines(self, satellite_km: FloatArray, station: IntArray) -> FloatArray:
        """Return the sine of each station's elevation mask, or of its skyline towards the satellite if higher."""
        if not self._with_skyline:
            return self._lowest_sine[station]
        station = np.broadcast_to(station, len(satellite_km))
        lowest = self._lowest_sine[station]
        for index, own in self._with_skyline.items():
            rows = station == index
            lowest[rows] = np.fmax(lowest[rows], skyline_sine(own, satellite_km[rows] - self.position_km[index]))
        return lowest

    def _sight(self, satellite_km: FloatArray) -> _VisiblePairs:
        if self._chosen is not None:
            satellite_km = satellite_km[self._chosen]
        blocks = max(1, -(-len(self.position_km) * len(satellite_km) // PAIRS_PER_BLOCK))
        found = [
            self._visible(block, satellite_km)
            for block in np.array_split(np.arange(len(self.position_km)), blocks)
            if len(block)
        ]
        if not found:
            return _VisiblePairs(NO_PAIRS, np.empty(0), np.empty(0))
        pairs, range_km, sine = (np.concatenate(parts) for parts in zip(*found, strict=True))
        if self._chosen is not None:
            pairs[:, 1] = self._chosen[pairs[:, 1]]
        return _VisiblePairs(pairs, range_km, sine)

    def _visible(self, block: IntArray, satellite_km: FloatArray) -> tuple[IntArray, FloatArray, FloatArray]:
        """Return the visible (station, satellite) pairs of `block`, their km, and the sines of their elevations."""
        pairs = above_horizon(self.position_km[block], self.up[block], satellite_km, self._lowest_sine[block] < 0)
        pairs[:, 0] = block[pairs[:, 0]]
        pairs = pairs[~self._customer[pairs[:, 0]]]
        station, satellite = pairs.T
        there_km = satellite_km[satellite]
        range_km, sine = range_and_sine(self.position_km[station], self.up[station], there_km)
        if self._policy.max_range_km is None:
            visible = sine >= self._lowest_sines(there_km, station)
        else:
            visible = (range_km <= self._policy.max_range_km) & (sine >= 0.0)
        return pairs[visible], range_km[visible], sine[visible]


@dataclass(frozen=True)
class GslRule:
    """A named rule by which a ground station ranks the visible satellites when it chooses which to link to."""

    name: str
    does: str
    """Clause for the reference page that says which satellites the rule chooses."""
    cost: Callable[[GroundSegment, float, _VisiblePairs], FloatArray]
    """`cost(ground, at_s, sight)` returns the cost of each visible pair, float64[k]. Lower is better."""
    everything: bool = False
    """True if stations link to all the satellites that they see, not to `gsl_best` of them."""


def _range_km(ground: GroundSegment, at_s: float, sight: _VisiblePairs) -> FloatArray:
    return sight.range_km


GSL_RULES: dict[str, GslRule] = {
    rule.name: rule
    for rule in (
        GslRule("all", "every satellite above the mask", _range_km, everything=True),
        GslRule(
            "best", "the `gsl_best` nearest, whichever way they fly, so that the route may be a long detour", _range_km
        ),
        GslRule("elevation", "the `gsl_best` highest", lambda ground, at_s, sight: -sight.sine),
        GslRule(
            "visibility",
            "the `gsl_best` that stay visible longest, followed up to 20 minutes ahead",
            lambda ground, at_s, sight: -ground.remaining_s(at_s, sight.pairs),
        ),
    )
}
