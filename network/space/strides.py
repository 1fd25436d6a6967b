"""Lasers by strides: a satellite's partners follow from arithmetic on planes, so a million of them need no search.

Every satellite has four lasers. Two are for its own plane, some places ahead and as many behind. The other two depend
on its place there, in turn: one satellite reaches the next plane, the one after it the third, then the ninth, and so
on; others reach other altitudes, or are gateways to other shells. So a message finds short and long steps in every
direction close by.

Between planes of one altitude partners stay for good. Other altitudes drift past, and so do other shells: there a
partner is kept for as long as the next one is not much better, which follows from the time alone.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from math import radians, tau
from typing import Final

import numpy as np

from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM
from quorbit.network.space.walker import WalkerShell, inclination_at, mean_orbit

MEETING_S: Final = 241.0
"""Time for which a gateway keeps its partner in another shell: they pass each other at up to 15 km a second. Half of
all gateways change partners at once, the others in the middle between. It is prime, so that looking at a network
every few minutes does not always find the same lasers new."""
MEETING_KM: Final = 3_000.0
"""Greatest distance of two gateways in the middle of their time. Farther ones would soon lose sight of each other."""


@dataclass(frozen=True, eq=False)
class Strides:
    """The lasers of one shell; satellites are numbered by their places in it.

    `in_plane_stride` is the number of places from a satellite to its partners in the plane. `cross_plane_strides` and
    `altitude_strides` are the numbers of planes and of altitudes by which satellites reach out in turn. The rest are
    gateways to the shells in `links_to`.
    """

    shell: WalkerShell
    in_plane_stride: int
    cross_plane_strides: tuple[int, ...]
    altitude_strides: tuple[int, ...]
    links_to: tuple[str, ...]

    @cached_property
    def turns(self) -> int:
        """Number of different tasks that satellites have in turn for the two lasers that leave their plane."""
        return len(self.cross_plane_strides) + len(self.altitude_strides) + (len(self.links_to) + 1) // 2

    @cached_property
    def taking_turns(self) -> int:
        """Number of satellites of a plane that take turns; what is left over has no lasers to other planes."""
        return self.shell.satellites_per_plane // self.turns * self.turns

    @cached_property
    def _rates_rad_s(self) -> FloatArray:
        """How fast nodes and satellites go round at each altitude, float64[2, altitudes]."""
        shell = self.shell
        orbits = [
            mean_orbit(altitude_km, inclination_at(shell.inclination_deg, altitude_km))
            for altitude_km in shell.altitudes_km
        ]
        return np.asarray(np.array([[orbit.nodedot, orbit.argpdot + orbit.mdot] for orbit in orbits]).T / 60)

    def _turned_rad(self, at_s: float) -> FloatArray:
        """Compute how far nodes and satellites have moved since the shell's epoch, float64[2, altitudes]."""
        return self._rates_rad_s * (self.shell.age_s + at_s)

    def standing(self) -> IntArray:
        """The pairs that stand for good, int64[k, 2]: in each plane, and between planes of one altitude."""
        shell, places = self.shell, self.shell.satellites_per_plane
        plane, index = np.divmod(np.arange(shell.planes * places), places)
        ahead = plane * places + (index + self.in_plane_stride) % places
        found = [np.column_stack((np.arange(len(ahead)), ahead))]
        for turn, stride in enumerate(self.cross_plane_strides):
            one = np.arange(shell.planes if shell.goes_round else max(0, shell.planes - stride))
            other = (one + stride) % shell.planes
            found.append(self._abreast(turn, one, other, shell.phasing * (one - other) / shell.planes))
        layer = np.concatenate(found)
        first = np.arange(len(shell.altitudes_km)) * shell.planes * places
        return np.asarray((first[:, None, None] + layer).reshape(-1, 2))

    def between_altitudes(self, at_s: float) -> Iterator[IntArray]:
        """The pairs between planes of different altitudes, int64[k, 2] for each stride."""
        shell, levels = self.shell, len(self.shell.altitudes_km)
        node_rad, phase_rad = self._turned_rad(at_s)
        lead = phase_rad / tau * shell.satellites_per_plane + np.arange(levels) / levels
        for turn, stride in enumerate(self.altitude_strides, start=len(self.cross_plane_strides)):
            low = np.arange(levels - stride).repeat(shell.planes)
            plane = np.tile(np.arange(shell.planes), levels - stride)
            # Nodes drift apart by some degrees a month, so that another plane comes to lie above this one.
            passed = (node_rad[low] - node_rad[low + stride]) / radians(shell.spacing_deg)
            above = (plane + np.rint(passed).astype(np.int64)) % shell.planes if shell.goes_round else plane
            lag = shell.phasing * (plane - above) / shell.planes + lead[low] - lead[low + stride]
            yield self._abreast(turn, low * shell.planes + plane, (low + stride) * shell.planes + above, lag)

    def _abreast(self, turn: int, one: IntArray, other: IntArray, lag: FloatArray) -> IntArray:
        """Pairs between planes, int64[k, 2]: each satellite whose turn it is, and of those with the same turn in the
        other plane the one that flies most nearly abreast of it. `lag` is the number of places by which a satellite of
        the same index is behind there."""
        places = self.shell.satellites_per_plane
        index = np.arange(turn, self.taking_turns, self.turns)
        moved = self.turns * np.rint(lag / self.turns).astype(np.int64)
        there = (index + moved[:, None]) % self.taking_turns
        return np.column_stack(((one[:, None] * places + index).ravel(), (other[:, None] * places + there).ravel()))

    def gateways(self, shell: str, half: int) -> IntArray:
        """The satellites that link to a shell, int64[k], one `half` of them. Each has a laser for one shell of
        `links_to` and one for the next."""
        before = len(self.cross_plane_strides) + len(self.altitude_strides)
        turn = before + self.links_to.index(shell) // 2
        index = np.arange(turn + half * self.turns, self.taking_turns, 2 * self.turns)
        return (np.arange(self.shell.all_planes)[:, None] * self.shell.satellites_per_plane + index).ravel()

    def phases_rad(self, satellites: IntArray, at_s: float) -> FloatArray:
        """The angles that satellites have flown since they crossed the equator northwards, float64[k], by mean
        elements."""
        shell = self.shell
        planes, index = np.divmod(satellites, shell.satellites_per_plane)
        level, plane = np.divmod(planes, shell.planes)
        place = index + shell.phasing * plane / shell.planes + level / len(shell.altitudes_km)
        return np.asarray(tau * place / shell.satellites_per_plane + self._turned_rad(at_s)[1, level])

    def places_km(self, satellites: IntArray, at_s: float) -> FloatArray:
        """Positions of satellites in axes that do not turn, float64[k, 3], by mean elements: right to some 10 km."""
        shell = self.shell
        level, plane = np.divmod(satellites // shell.satellites_per_plane, shell.planes)
        node = radians(shell.first_raan_deg) + plane * radians(shell.spacing_deg) + self._turned_rad(at_s)[0, level]
        phase = self.phases_rad(satellites, at_s)
        tilt = np.radians([inclination_at(shell.inclination_deg, height) for height in shell.altitudes_km])[level]
        radius_km = EARTH_EQUATORIAL_RADIUS_KM + np.array(shell.altitudes_km)[level]
        along, across = np.cos(phase), np.sin(phase) * np.cos(tilt)
        x, y = np.cos(node) * along - np.sin(node) * across, np.sin(node) * along + np.cos(node) * across
        return np.asarray(radius_km[:, None] * np.column_stack((x, y, np.sin(phase) * np.sin(tilt))))


class Meetings:
    """The lasers between gateways of two shells, or of one: between those that fly northwards and the others.

    Without the latter, a message from one to the other goes along a plane to where it turns.
    """

    def __init__(self, one: Strides, other: Strides) -> None:
        self._sides = one, other
        self._known: dict[int, tuple[int, IntArray]] = {}

    def pairs(self, at_s: float) -> Sequence[IntArray]:
        """A gateway of the one shell and a gateway of the other, int64[k, 2] for each half of them."""
        found = []
        for half in (0, 1):
            meeting = int(at_s / MEETING_S + half / 2)
            if half not in self._known or self._known[half][0] != meeting:
                self._known[half] = meeting, self._met(half, (meeting + 0.5 - half / 2) * MEETING_S)
            found.append(self._known[half][1])
        return found

    def _met(self, half: int, middle_s: float) -> IntArray:
        """The gateways of one half that are nearest to each other in the middle of their time, int64[k, 2]."""
        from scipy.spatial import cKDTree  # a third of a second to load, and few policies ask for it

        one, other = self._sides
        here, there = one.gateways(other.shell.name, half), other.gateways(one.shell.name, half)
        if one is other:
            north = np.cos(one.phases_rad(here, middle_s)) > 0
            here, there = here[north], there[~north]
        here_km, there_km = one.places_km(here, middle_s), other.places_km(there, middle_s)
        chosen = np.asarray(cKDTree(there_km).query(here_km, distance_upper_bound=MEETING_KM)[1])
        back = np.asarray(cKDTree(here_km).query(there_km, distance_upper_bound=MEETING_KM)[1])
        # A gateway without a partner in reach has chosen the number after the last.
        agreed = np.append(back, -1)[chosen] == np.arange(len(here))
        return np.column_stack((here[agreed], there[chosen[agreed]]))
