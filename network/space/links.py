"""Compute which inter-satellite links (ISLs) and ground-satellite links (GSLs) exist at a given time."""

from collections.abc import Iterator, Mapping, Sequence
from copy import copy, replace
from dataclasses import dataclass, field
from math import inf, tau
from typing import Final

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.ground import GroundStation
from quorbit.network.space.gsl import GroundSegment, GslPolicy
from quorbit.network.space.isl import (
    BRICK_WALL_TERMINALS,
    NO_PAIRS,
    IslLimits,
    IslPolicy,
    brick_wall,
    crosses_planes,
    lengths_km,
    nearest_pairs,
    pairs_in,
    permanent_pairs,
    strides_of,
    unique_pairs,
    within_plane,
)
from quorbit.network.space.passes import Coverage, coverages
from quorbit.network.space.plane_links import LASERS, SOON_S, LinkGeometry, PlaneLinks
from quorbit.network.space.strides import GatewayLinks, Strides
from quorbit.network.space.terminals import grant_terminals
from quorbit.network.space.walker import WalkerShell, kozai_mean_motion_rad_min

_HIGHEST_FORMATION_KM: Final = 5_800.0
"""Highest altitude at which SGP4 ignores the Sun and the Moon, which would slowly deform a Walker shell."""
_SMALL_FLEET: Final = 100
"""Number of satellites up to which ranking all pairs at all times is faster than a search at each time."""
_TIE_KM: Final = 1e-6
"""Rounding may decide between distances that differ by less, so only `isl_at` ranks them."""


@dataclass(frozen=True)
class LinkRules:
    """The rules that decide a network's inter-satellite links (ISLs) and ground links.

    `isl` maps a shell's name to its link policy; a shell without an entry has no ISLs. `isl_terminals` is the maximum
    number of ISLs per satellite.
    """

    # If `isl_terminals` is None, there is no limit, except that the policy `planes` then uses `LASERS`.

    isl: Mapping[str, IslPolicy] = field(default_factory=dict)
    isl_limits: IslLimits = field(default_factory=IslLimits)
    gsl: GslPolicy = field(default_factory=GslPolicy)
    isl_terminals: int | None = None
    isl_delay_ns: int = 0
    """What each ISL adds to its propagation delay."""


@dataclass(frozen=True, eq=False)
class LinkRates:
    """The bit rates of a network's links. A rate may be infinite.

    `isl_gbps` may be an array with a rate per satellite; an inter-satellite link then has the lower rate of its two
    ends. The rates of ground links may be arrays with a rate per station.
    """

    isl_gbps: float | FloatArray = inf
    gsl_up_mbps: float | FloatArray = inf
    gsl_down_mbps: float | FloatArray = inf
    terrestrial_gbps: float = inf


@dataclass(frozen=True, eq=False)
class Links:
    """The links that exist at one instant.

    - `isl`: the inter-satellite links, as sorted rows of two satellite indices, the smaller first
    - `isl_km`: the length of each inter-satellite link
    - `gsl`: the ground links, as sorted rows of (station, satellite) indices
    - `gsl_km`: the length of each ground link
    """

    isl: IntArray
    isl_km: FloatArray
    gsl: IntArray
    gsl_km: FloatArray


class Topology:
    """A constellation, its ground stations, and the rules by which they are linked.

    - `ground`: the stations, and how they choose satellites
    - `permanent`: the permanent links within orbital planes, as rows of two satellite indices
    - `warnings`: messages about shells that could not use the requested link policy
    """

    def __init__(
        self,
        constellation: Constellation,
        stations: Sequence[GroundStation] = (),
        rules: LinkRules | None = None,
    ) -> None:
        """Apply the link `rules` to `constellation` and `stations`, and compute the links that are fixed for the whole
        run.

        Raises ValueError for a link policy that does not apply to its shell, an invalid file of satellite pairs, or an
        unknown shell name. Raises OSError if a file cannot be read.
        """
        self.constellation = constellation
        self.stations = tuple(stations)
        self.rules = LinkRules() if rules is None else rules
        self.ground = GroundSegment(constellation, self.stations, self.rules.gsl)
        self._searches: list[tuple[IntArray, IntArray, int]] = []
        self._planes: list[tuple[IntArray, PlaneLinks]] = []
        self._strides: dict[str, tuple[int, Strides]] = {}
        self._gateway_links: list[tuple[IntArray, GatewayLinks]] = []
        self._brick_walls: list[IntArray] = []
        self.warnings: tuple[str, ...] = ()
        pairs = [self._add_policy(name, policy) for name, policy in _make_symmetric(self.rules.isl).items()]
        self._pairs = unique_pairs(np.concatenate([NO_PAIRS, *pairs]))
        self.permanent = self._permanent()
        self._served_first = self.permanent
        if self._brick_walls:
            self._served_first = unique_pairs(np.concatenate([self.permanent, *self._brick_walls]))

    def serving(self, stations: Sequence[GroundStation]) -> Topology:
        """Return a copy of this topology with the same satellites and ISLs, but with other ground stations."""
        other = copy(self)
        other.stations = tuple(stations)
        other.ground = GroundSegment(self.constellation, other.stations, self.rules.gsl)
        return other

    def with_unlimited_antennas(self) -> Topology:
        """Return a copy of this topology in which no ground station has a limit on its antennas."""
        return self.serving([replace(station, antennas=None) for station in self.stations])

    def links_at(self, at_s: float, without: BoolArray | None = None, isl: IntArray | None = None) -> Links:
        """Return all links `at_s` seconds after the start. Satellites in the mask `without` get no links.

        If the inter-satellite links are already known, pass them as `isl` to save work. They must be the result of
        `isl_at(at_s, without)`.
        """
        position_km = self._positions_km(at_s, without)
        isl = self._isl(at_s, position_km, NO_PAIRS) if isl is None else isl
        return self._measured(isl, self.ground.links(at_s, position_km), position_km)

    def isl_at(self, at_s: float, without: BoolArray | None = None, existing: IntArray = NO_PAIRS) -> IntArray:
        """Return the inter-satellite links at `at_s`, as rows of two satellite indices.

        Satellites in the mask `without` get no links. If terminals are scarce, the `existing` links take priority over
        new ones.
        """
        return self._isl(at_s, self._positions_km(at_s, without), existing)

    def possible_isls(self) -> IntArray | None:
        """Return the sorted list of all satellite pairs that can ever be linked, for `isls_along`.

        This works only if range and sight decide on each link or, in a small fleet, also which satellites are nearest.
        Otherwise, for example if satellites keep their partners, the result is None.
        """
        chosen = self.keeps_lasers or self._strides or self._gateway_links
        if chosen or any(policy.polar_cutoff_deg is not None for policy in self.rules.isl.values()):
            return None
        ranks = any(count < len(there) - (here is there) for here, there, count in self._searches)
        if ranks and sum(len(here) * len(there) for here, there, _ in self._searches) > _SMALL_FLEET**2:
            return None
        found = [
            np.sort(np.stack(np.meshgrid(here, there, indexing="ij"), axis=-1).reshape(-1, 2), axis=1)
            for here, there, _ in self._searches
        ]
        pairs: IntArray = unique_pairs(np.concatenate((self._pairs, *found)))
        apart: IntArray = pairs[pairs[:, 0] != pairs[:, 1]]
        return apart

    def isls_along(self, pairs: IntArray, times_s: FloatArray, track_km: FloatArray) -> tuple[BoolArray, FloatArray]:
        """Return which `pairs` `isl_at` links at `times_s`, and their distances. Both are indexed by [pair, time].

        `pairs` is the result of `possible_isls`. `track_km` has the positions, indexed by [satellite, time, axis].
        """
        allowed, length_km = self.rules.isl_limits.allow_along(pairs, track_km)
        linked = allowed & pairs_in(pairs, self._pairs)[:, None]
        tied = np.zeros(len(times_s), dtype=np.bool_)
        for here, there, count in self._searches:
            partner_is_there = np.isin(pairs, there)[:, ::-1]
            for satellite in here.tolist():
                own = np.flatnonzero(((pairs == satellite) & partner_is_there).any(axis=1))
                chosen = allowed[own]
                if len(crowded := np.flatnonzero(chosen.sum(axis=0) > count)):
                    apart_km = np.where(chosen[:, crowded], length_km[own][:, crowded], inf)
                    last_km, next_km = np.sort(apart_km, axis=0)[count - 1 : count + 1]
                    chosen[:, crowded] = apart_km <= last_km
                    tied[crowded] |= next_km - last_km < _TIE_KM
                linked[own] |= chosen
        for time in np.flatnonzero(tied).tolist():
            linked[:, time] = pairs_in(pairs, self.isl_at(float(times_s[time])))
        return linked, length_km

    @property
    def partners(self) -> IntArray:
        """The sorted satellite pairs that are partners for the whole run, and linked whenever the limits allow it."""
        return self._pairs

    def constant_isls(self) -> IntArray | None:
        """Return the inter-satellite links if, outages aside, they are certain never to change; else None."""
        if (possible := self.possible_isls()) is not None and not len(possible):
            return possible
        # The satellites of a Walker shell at one altitude keep their formation, so one orbit shows every distance that
        # will occur. Squared distances are sinusoids with two periods per orbit, whose peaks 48 samples miss by under
        # 0.5 %. The limits are tightened by 1 % to cover that.
        pairs, shells, shell_of = self._pairs, self.constellation.shells, self.constellation.shell_of
        altitudes_km = [each.altitudes_km if isinstance(each, WalkerShell) else () for each in shells]
        if any(len(each) != 1 or each[0] > _HIGHEST_FORMATION_KM for each in altitudes_km):
            return None
        if self._searches or possible is None or (np.diff(shell_of[pairs]) != 0).any():
            return None
        limits = self.rules.isl_limits
        higher_km = limits.grazing_altitude_km + 0.01 * (EARTH_EQUATORIAL_RADIUS_KM + max(altitudes_km)[0])
        tighter = IslLimits(0.99 * limits.max_range_km, higher_km)
        for period_s in {60 * tau / kozai_mean_motion_rad_min(km, 0.0) for (km,) in altitudes_km}:
            for at_s in np.linspace(0.0, period_s, 49).tolist():
                position_km = self.constellation.positions_itrs_km(at_s)
                if not tighter.allow(position_km[pairs[:, 0]], position_km[pairs[:, 1]]).all():
                    return None
        return pairs

    @property
    def keeps_lasers(self) -> bool:
        """True if the choice of ISLs depends on which ISLs already exist."""
        return self.rules.isl_terminals is not None or bool(self._planes)

    def coverages(self, until_s: float) -> list[Coverage]:
        """Return each ground station's satellite coverage from the start until `until_s`."""
        return coverages(self.constellation, self.ground, until_s)

    def _permanent(self) -> IntArray:
        """Return the permanent links within planes as pairs; none if any satellite has too few terminals."""
        pairs, lasers = self._pairs[within_plane(self.constellation, self._pairs)], self.rules.isl_terminals
        return pairs if lasers is None or np.bincount(pairs.ravel()).max(initial=0) <= lasers else NO_PAIRS

    def _positions_km(self, at_s: float, without: BoolArray | None) -> FloatArray:
        position_km = self.constellation.positions_itrs_km(at_s)
        return position_km if without is None else np.where(without[:, None], np.nan, position_km)

    def measured_at(self, at_s: float, links: Links) -> Links:
        """Return the same `links` with their lengths at `at_s`.

        If a satellite's orbit is unusable, its links keep their old lengths until links are next chosen.
        """
        now = self._measured(links.isl, links.gsl, self.constellation.positions_itrs_km(at_s))
        return Links(
            links.isl,
            np.where(np.isnan(now.isl_km), links.isl_km, now.isl_km),
            links.gsl,
            np.where(np.isnan(now.gsl_km), links.gsl_km, now.gsl_km),
        )

    def _measured(self, isl: IntArray, gsl: IntArray, position_km: FloatArray) -> Links:
        return Links(
            isl,
            lengths_km(position_km.take(isl[:, 0], axis=0), position_km.take(isl[:, 1], axis=0)),
            gsl,
            lengths_km(self.ground.position_km[gsl[:, 0]], position_km[gsl[:, 1]]),
        )

    def _add_policy(self, name: str, policy: IslPolicy) -> IntArray:
        """Set up the link `policy` for the shell called `name`, and return the satellite pairs that are partners for
        the whole run.

        If the policy also chooses partners over time, this method stores what is needed to choose them later.
        """
        own, shell = self.constellation.satellites_of(name), self.constellation.number_of(name)
        planes = self.constellation.planes[shell]
        if policy.recognises and planes is not None:
            if len(planes.shell_of):
                self._planes.append((own, PlaneLinks(planes, self.rules.isl_terminals or LASERS)))
            else:
                self.warnings += (_no_planes_warning(name, len(own), policy),) if len(own) > 1 else ()
                policy = replace(policy, kind="nearest")
        if policy.strides:
            self._add_strides(own, name, policy)
            return permanent_pairs(self.constellation, shell, policy)
        if policy.searches:
            self._searches.append((own, own, policy.isl_per_satellite))
        for other in policy.links_to:
            if other == name:
                raise ValueError(f"shell {name}: links_to must name other shells")
            self._searches.append((own, self.constellation.satellites_of(other), 1))
        pairs, definition = permanent_pairs(self.constellation, shell, policy), self.constellation.shells[shell]
        thinned = policy.kind == "plus_grid" and self.rules.isl_terminals == BRICK_WALL_TERMINALS
        if thinned and isinstance(definition, WalkerShell):
            with_others = bool(policy.links_to) or any(name in each.links_to for each in self.rules.isl.values())
            position_km = self.constellation.positions_itrs_km(-self.constellation.epoch.flown_s)[own]
            pairs = own[0] + brick_wall(definition, policy, position_km, self.rules.isl_limits, with_others=with_others)
            self._brick_walls.append(pairs)
        return pairs

    def _add_strides(self, own: IntArray, name: str, policy: IslPolicy) -> None:
        """Set up a shell's links to other altitudes and other shells, whose partners change over time.

        `name` is the shell's name, and `own` has the indices of its satellites. `policy` must be a `strides` policy,
        which links satellites at fixed offsets.
        """
        shell = self.constellation.shells[self.constellation.number_of(name)]
        if not isinstance(shell, WalkerShell):
            raise ValueError(f"shell {name}: {policy.kind} needs the planes of a Walker shell")
        self._strides[name] = first, strides = int(own[0]), strides_of(shell, policy)
        for other, (there, known) in self._strides.items():
            if other in policy.links_to:
                self._gateway_links.append((np.array([there, first]), GatewayLinks(known, strides)))

    def _drifting_links(self, at_s: float) -> Iterator[IntArray]:
        """Yield the links at `at_s` between satellites at different altitudes or in different shells, as arrays of
        pairs.

        These links change over time, because their satellites drift past each other. Only shells with the link policy
        `strides` are covered.
        """
        at_s += self.constellation.epoch.flown_s
        for first, strides in self._strides.values():
            yield from (first + pairs for pairs in strides.between_altitudes(at_s))
        for firsts, meetings in self._gateway_links:
            yield from (firsts + pairs for pairs in meetings.pairs(at_s))

    def _isl(self, at_s: float, position_km: FloatArray, existing: IntArray) -> IntArray:
        limits = self.rules.isl_limits
        found = [nearest_pairs(position_km, here, there, count, limits) for here, there, count in self._searches]
        found += self._in_planes(at_s, position_km, existing)
        found += self._drifting_links(at_s)
        pairs = unique_pairs(np.concatenate((self._pairs, *found))) if found else self._pairs
        allowed = limits.allow(position_km[pairs[:, 0]], position_km[pairs[:, 1]])
        allowed &= ~self._beyond_polar_cutoff(position_km, pairs)
        return self._allocate_terminals(pairs[allowed], position_km, existing)

    def _in_planes(self, at_s: float, position_km: FloatArray, existing: IntArray) -> Iterator[IntArray]:
        """Choose the inter-satellite links at `at_s` for each shell whose link policy is `planes`, and yield them as
        pairs.

        That policy links satellites that stay close to each other. The `existing` links are kept where possible.
        """
        if self._planes:
            soon_km = self.constellation.positions_itrs_km(at_s + SOON_S, axes_s=at_s)
        for own, links in self._planes:
            first, last = own[[0, -1]]
            ours = existing[((existing >= first) & (existing <= last)).all(axis=1)]
            sight = LinkGeometry.of(position_km[own], soon_km[own], self.rules.isl_limits)
            yield first + links.choose(sight, ours - first)

    def _allocate_terminals(self, pairs: IntArray, position_km: FloatArray, existing: IntArray) -> IntArray:
        """Choose which of the satellite `pairs` get a link, given each satellite's limited number of lasers.

        Permanent links and those of a `brick_wall` have priority, then the `existing` links, then new links. Within
        each group, shorter links come first.
        """
        if self.rules.isl_terminals is None:
            return pairs
        newcomer = 2 - 2 * pairs_in(pairs, self._served_first)
        newcomer[pairs_in(pairs, existing) & (newcomer > 0)] = 1
        length_km = lengths_km(position_km[pairs[:, 0]], position_km[pairs[:, 1]])
        order = np.lexsort((length_km, newcomer))  # stable: equal lengths keep the ascending order of pairs
        room = np.full(len(position_km), self.rules.isl_terminals, dtype=np.int64)
        return pairs[np.sort(order[grant_terminals(pairs[order], room)])]

    def _beyond_polar_cutoff(self, position_km: FloatArray, pairs: IntArray) -> BoolArray:
        """Return a mask of the `pairs` between planes in which a satellite is beyond its `polar_cutoff_deg`."""
        cut = np.zeros(len(pairs), dtype=np.bool_)
        for name, policy in self.rules.isl.items():
            if policy.polar_cutoff_deg is None:
                continue
            ours = np.isin(pairs[:, 0], self.constellation.satellites_of(name))
            ours &= crosses_planes(self.constellation, pairs)
            sine = np.abs(position_km[:, 2]) / np.sqrt(np.sum(position_km**2, axis=1))
            polar = sine > np.sin(np.radians(policy.polar_cutoff_deg))
            cut |= ours & (polar[pairs[:, 0]] | polar[pairs[:, 1]])
        return cut


def _make_symmetric(isl: Mapping[str, IslPolicy]) -> dict[str, IslPolicy]:
    """Return the shells' link policies, changed so that if shell A lists shell B in `links_to`, then B also lists A.

    This applies only to the policy `strides`, in which both shells must set terminals aside for such links.
    """
    linked = {(name, other) for name, policy in isl.items() if policy.strides for other in policy.links_to}
    return {
        name: replace(policy, links_to=tuple(other for other in isl if {(name, other), (other, name)} & linked))
        if policy.strides
        else policy
        for name, policy in isl.items()
    }


def _no_planes_warning(name: str, satellites: int, policy: IslPolicy) -> str:
    return (
        f'shell {name}: isl = "planes" needs orbital planes, and none was found among its {satellites:,} satellites;'
        f' each links to its {policy.isl_per_satellite} nearest instead, as with isl = "nearest"'
    )
