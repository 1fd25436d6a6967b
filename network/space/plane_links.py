"""The inter-satellite link policy `planes`, which links satellites that stay close to each other for a long time.

Neighbours within an orbital plane are linked permanently. Other links join *companions*: satellites that are close in
both position and heading. A k-d tree over those six coordinates finds companions, and excludes satellites that fly in
the opposite direction.

No orbit propagation is needed to predict how far apart two satellites will get. On circular orbits of equal period, the
cosine of the angle between them is A + B cos 2x, where x advances by one turn per revolution. A and B follow from the
positions and headings at any one time. The closer two satellites are in the six coordinates, the larger A is.
"""

from dataclasses import dataclass
from functools import cached_property
from math import inf
from typing import Final

import numpy as np
lazy from scipy.sparse import coo_array
lazy from scipy.sparse.csgraph import connected_components
lazy from scipy.spatial import cKDTree

from quorbit.network.arrays import NO_PLANE, BoolArray, FloatArray, IntArray, dots
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM
from quorbit.network.space.isl import NO_PAIRS, IslLimits, pairs_in, unique_pairs
from quorbit.network.space.planes import OrbitalPlanes
from quorbit.network.space.terminals import grant_terminals

LASERS: Final = 4
"""Default number of ISL terminals per satellite."""

IN_PLANE: Final = 2
"""Number of lasers that each satellite keeps for its neighbours in the plane."""

LASERS_TO_SHELLS: Final = 3
"""Target number of links from each plane to other shells. With only one, the plane is cut off when it ends."""

LASTING_S: Final = 6 * 3600.0
"""Minimum predicted lifetime of a link between planes."""

CLOSEST_KM: Final = 100.0
"""Minimum separation of linked satellites. In a closer pass the terminals would have to slew too fast."""

SOON_S: Final = 30.0
"""How far link selection looks ahead: more than Starlink's 15 s reconfiguration interval plus 12 s of link setup."""

CANDIDATES: Final = 4
"""Number of nearest candidates that each satellite considers for a link."""

APART: Final = 100.0
"""Offset that separates planes along an extra k-d tree axis. Position and heading vectors differ by less than 3."""


@dataclass(frozen=True, eq=False)
class LinkGeometry:
    """The satellites' positions and headings at one instant, from which inter-satellite links are chosen."""

    now_km: FloatArray
    """Each satellite's current position; NaN for an unavailable satellite."""
    soon_km: FloatArray
    """Each satellite's position `SOON_S` seconds later, in the same non-rotating frame as `now_km`."""
    limits: IslLimits
    """The maximum range and the minimum altitude of a link."""
    course: FloatArray
    """Six numbers per satellite: the unit vectors of its position and of its heading."""

    @classmethod
    def of(cls, now_km: FloatArray, soon_km: FloatArray, limits: IslLimits) -> LinkGeometry:
        """Build the geometry from the satellites' positions now (`now_km`) and a short time later (`soon_km`).

        Each satellite's heading is the horizontal direction from the first position to the second.
        """
        up, next_up = (km / np.sqrt(dots(km, km))[:, None] for km in (now_km, soon_km))
        along = next_up - dots(up, next_up)[:, None] * up
        return cls(now_km, soon_km, limits, np.hstack((up, along / np.sqrt(dots(along, along))[:, None])))

    def sees(self, pairs: IntArray) -> BoolArray:
        """Return a mask of the satellite `pairs` that are now within range and in sight of each other."""
        return self.limits.allow(self.now_km[pairs[:, 0]], self.now_km[pairs[:, 1]])

    def keeps(self, pairs: IntArray) -> BoolArray:
        """Return a mask of the `pairs` that are within range and in sight, now and `SOON_S` seconds later."""
        return self.sees(pairs) & self.limits.allow(self.soon_km[pairs[:, 0]], self.soon_km[pairs[:, 1]])

    def angles_rad(self, pairs: IntArray) -> tuple[FloatArray, FloatArray]:
        """Return each pair's smallest and largest separation during one orbit, seen from the Earth's centre."""
        one, other = self.course[pairs[:, 0]], self.course[pairs[:, 1]]
        places, headings, crossed, back = (
            dots(one[:, a : a + 3], other[:, b : b + 3]) for a, b in ((0, 0), (3, 3), (0, 3), (3, 0))
        )
        middle, swing = (places + headings) / 2, np.hypot(places - headings, crossed + back) / 2
        return np.arccos(np.clip(middle + swing, -1, 1)), np.arccos(np.clip(middle - swing, -1, 1))

    def companions(self, here: IntArray, there: IntArray) -> IntArray:
        """Pair each satellite in `here` with the few in `there` that are closest in position and heading."""
        return _nearest(self.course, here, self.course, there)


class PlaneLinks:
    """Chooses inter-satellite links under the policy `planes`, which follows the orbital planes found in a TLE or OMM
    file.

    Satellite indices count only the satellites of that file.
    """

    def __init__(self, planes: OrbitalPlanes, lasers: int = LASERS) -> None:
        """Prepare link selection for satellites that have `lasers` terminals each."""
        self._lasers = lasers
        self._elements = planes.elements
        self._neighbours = unique_pairs(planes.neighbours)
        self._plane = planes.plane_of
        self._flying = planes.plane_of != NO_PLANE
        self._shell = np.append(planes.shell_of, NO_PLANE)[planes.plane_of]
        # An unused plane number marks planes without an eastern neighbour.
        none = len(planes.east_of)
        self._east = np.append(np.where(planes.east_of == NO_PLANE, none, planes.east_of), none)[planes.plane_of]
        self._grouped = NO_PAIRS, np.arange(len(planes.plane_of))
        """Cache: the links for which connected components were last computed, and each satellite's component."""

    def choose(self, sight: LinkGeometry, existing: IntArray) -> IntArray:
        """Choose the inter-satellite links for the satellite positions in `sight`, keeping `existing` links where
        possible.

        Returns sorted pairs of satellite indices, the smaller index first.
        """
        selection = _Selection(self, sight, self._kept(sight, existing))
        for search in (
            self._link_to_shells,
            self._link_adjacent_planes,
            self._reconnect_components,
            self._use_spare_terminals,
        ):
            while len(new := search(selection)):
                selection = _Selection(self, sight, unique_pairs(np.concatenate((selection.lasers, new))))
        return selection.lasers

    def _kept(self, sight: LinkGeometry, existing: IntArray) -> IntArray:
        pairs = np.concatenate((self._neighbours, existing[~pairs_in(existing, self._neighbours)]))
        pairs = pairs[sight.sees(pairs)]
        return unique_pairs(pairs[grant_terminals(pairs, np.full(len(self._plane), self._lasers))])

    def _link_to_shells(self, selection: _Selection) -> IntArray:
        """Return new inter-satellite links that connect poorly connected orbital planes to other shells.

        Each plane should have `LASERS_TO_SHELLS` such links, even if they are short-lived. `selection` has the links
        chosen so far.
        """
        lasting = selection.lasting
        ends = lasting[(self._shell[lasting[:, 0]] != self._shell[lasting[:, 1]]) & self._flying[lasting].all(axis=1)]
        planes = int(self._plane.max()) + 1
        wanted = LASERS_TO_SHELLS - np.bincount(self._plane[ends.ravel()], minlength=planes)
        offers = selection.between_shells
        asked = self._rank_candidates(selection, offers[wanted[self._plane[offers[:, 0]]] > 0])
        if not len(asked):
            return NO_PAIRS
        best = [_first_of(self._plane[asked[:, side]], wanted) for side in (0, 1)]
        asked = asked[best[0] | best[1]]
        return asked[grant_terminals(asked, selection.free_sides)]

    def _link_adjacent_planes(self, selection: _Selection) -> IntArray:
        """Return new links to adjacent planes: at most one to the east and one to the west per satellite."""
        plane, free, sight = self._plane, selection.free_sides, selection.sight
        taken = np.zeros((2, len(plane)), dtype=np.bool_)
        west, east = self._eastward(selection.lasers)
        taken[0, west], taken[1, east] = True, True
        here, there = (np.flatnonzero((free > 0) & ~side) for side in taken)
        # Separate the planes along a seventh axis, so that one k-d tree serves all of them.
        wanted, offered = (np.column_stack((sight.course, number * APART)) for number in (self._east, plane))
        asked = _nearest(wanted, here, offered, there, reach=APART / 2)
        asked = self._rank_candidates(selection, asked, lasting=True)
        if not len(asked):
            return NO_PAIRS
        west, east = self._eastward(asked)
        asked = asked[grant_terminals(np.column_stack((west, len(plane) + east)), (~taken).astype(np.int64).ravel())]
        return asked[grant_terminals(asked, free)]

    def _reconnect_components(self, selection: _Selection) -> IntArray:
        """Return new links that reconnect isolated groups of satellites to the main network, at most one per group.

        `selection` has the links chosen so far. Those that will break within `SOON_S` seconds count as already broken.
        """
        free, sight = selection.free, selection.sight
        if not np.array_equal(self._grouped[0], selection.lasting):  # usually unchanged since the last call
            self._grouped = selection.lasting, _connected_components(selection.lasting, len(free))
        group = self._grouped[1]
        whole = group == np.bincount(group).argmax()
        here, there = np.flatnonzero((free > 0) & ~whole), np.flatnonzero((free > 0) & whole)
        if not len(here):
            return NO_PAIRS
        # Links to companions last longer. If none is visible, fall back to any nearby satellite.
        near = _nearest(sight.now_km, here, sight.now_km, there)
        asked = self._rank_candidates(selection, np.concatenate((sight.companions(here, there), near)))
        if not len(asked):
            return NO_PAIRS
        lost = np.where(whole[asked[:, 0]], asked[:, 1], asked[:, 0])
        asked = asked[_first_of(group[lost], np.ones(len(group), dtype=np.int64))]
        return asked[grant_terminals(asked, free)]

    def _use_spare_terminals(self, selection: _Selection) -> IntArray:
        """Return new long-lived links to other shells, using the terminals that are still free."""
        asked = self._rank_candidates(selection, selection.between_shells, lasting=True)
        return asked[grant_terminals(asked, selection.free_sides)]

    def free(self, lasers: IntArray) -> IntArray:
        """Return each satellite's number of unused link terminals, given the linked satellite pairs `lasers`."""
        return self._lasers - np.bincount(lasers.ravel(), minlength=len(self._plane))

    def free_sides(self, lasers: IntArray) -> IntArray:
        """Return how many more links to other planes each satellite can take, beside `lasers`."""
        # Two terminals are reserved for links within the satellite's own plane. A satellite that is in no plane gets 0.
        sideways = lasers[self._plane[lasers[:, 0]] != self._plane[lasers[:, 1]]]
        return np.where(self._flying, np.minimum(self.free(lasers), self.free(sideways) - IN_PLANE), 0)

    def _eastward(self, pairs: IntArray) -> tuple[IntArray, IntArray]:
        """Return the western and the eastern satellite of those `pairs` that join adjacent planes."""
        one, other = pairs[:, 0], pairs[:, 1]
        onward, back = self._plane[other] == self._east[one], self._plane[one] == self._east[other]
        joins = onward | back
        return np.where(onward, one, other)[joins], np.where(onward, other, one)[joins]

    def between_shells(self, sight: LinkGeometry, free: BoolArray) -> IntArray:
        """Pair each `free` satellite with those of other shells that are closest in position and heading."""
        found = [NO_PAIRS]
        for shell in np.unique(self._shell[free]):
            here, there = free & (self._shell == shell), free & (self._shell != shell)
            found.append(sight.companions(np.flatnonzero(here), np.flatnonzero(there)))
        return np.concatenate(found)

    def _rank_candidates(self, selection: _Selection, pairs: IntArray, *, lasting: bool = False) -> IntArray:
        """Filter the satellite `pairs` down to those that could get a new link, and sort them best first.

        A pair is better if its satellites will stay closer together. Pairs that are already linked in `selection` are
        dropped. If `lasting` is true, so are pairs whose link would be short-lived.
        """
        # Long-lived means that the satellites stay in sight for `LASTING_S` seconds and never come closer than
        # `CLOSEST_KM`.
        if not len(pairs):
            return NO_PAIRS
        sight, pairs = selection.sight, unique_pairs(pairs)
        pairs = pairs[~pairs_in(pairs, selection.lasers)]
        one, other = pairs.T
        closest_rad, farthest_rad = sight.angles_rad(pairs)
        farthest_rad += LASTING_S * np.abs(self._elements.motion_rad_s[one] - self._elements.motion_rad_s[other])
        if lasting:
            radius_km = EARTH_EQUATORIAL_RADIUS_KM + self._elements.altitude_km
            stays = farthest_rad < sight.limits.widest_rad(radius_km[one], radius_km[other])
            stays &= closest_rad * radius_km[one] > CLOSEST_KM
            pairs, farthest_rad = pairs[stays], farthest_rad[stays]
        linked = sight.keeps(pairs)  # last, since it takes longest
        return pairs[linked][np.argsort(farthest_rad[linked], kind="stable")]


class _Selection:
    """The inter-satellite links chosen so far at one instant, with cached values such as the free terminals."""

    def __init__(self, links: PlaneLinks, sight: LinkGeometry, lasers: IntArray) -> None:
        self.sight = sight
        self.lasers = lasers
        self._links = links

    @cached_property
    def lasting(self) -> IntArray:
        """The chosen inter-satellite links that will not break soon: they are still possible in `SOON_S` seconds."""
        return self.lasers[self.sight.keeps(self.lasers)]

    @cached_property
    def free(self) -> IntArray:
        return self._links.free(self.lasers)

    @cached_property
    def free_sides(self) -> IntArray:
        """For each satellite, the number of laser terminals that are still free for links to other orbital planes."""
        return self._links.free_sides(self.lasers)

    @cached_property
    def between_shells(self) -> IntArray:
        """The candidate pairs between shells, among satellites with a free terminal for links out of their plane."""
        return self._links.between_shells(self.sight, self.free_sides > 0)


def _first_of(group: IntArray, wanted: IntArray) -> BoolArray:
    """Return a mask that selects the first `wanted[g]` elements of each group g. `group` has each element's group
    number.

    For example, `group` = [0, 1, 0, 1] and `wanted` = [1, 2] give [True, True, False, True].
    """
    order = np.argsort(group, kind="stable")
    ordered = group[order]
    first = np.empty(len(group), dtype=np.bool_)
    first[order] = np.arange(len(order)) - np.searchsorted(ordered, ordered) < wanted[ordered]
    return first


def _connected_components(pairs: IntArray, count: int) -> IntArray:
    """Return the number of the connected component of each of `count` satellites, given the linked `pairs`."""
    graph = coo_array((np.ones(len(pairs)), (pairs[:, 0], pairs[:, 1])), shape=(count, count))
    return np.asarray(connected_components(graph, directed=False)[1], dtype=np.int64)


def _nearest(asked: FloatArray, here: IntArray, points: FloatArray, there: IntArray, reach: float = inf) -> IntArray:
    """Pair each satellite in `here` with its nearest satellites in `there`, and return rows of two satellite indices.

    `asked` has the coordinates to use for `here`, and `points` those for `there`; both are indexed by satellite. Each
    satellite gets at most `CANDIDATES` partners, all within the distance `reach`.
    """
    # Skip unavailable satellites, whose rows are NaN. Usually there are none.
    here, there = (
        who[~np.isnan(rows[who]).any(axis=1)] if np.isnan(rows.sum()) else who
        for who, rows in ((here, asked), (there, points))
    )
    if not len(here) or not len(there):
        return NO_PAIRS
    choice = np.arange(1, min(CANDIDATES, len(there)) + 1)
    apart, found = cKDTree(points[there]).query(asked[here], k=choice, distance_upper_bound=reach)
    row, column = np.nonzero(np.isfinite(apart))
    return np.column_stack((here[row], there[np.asarray(found)[row, column]]))
