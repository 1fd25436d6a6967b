"""The inter-satellite link policy `strides`: partners are at fixed offsets (strides), so no search is needed.

Every satellite has four terminals. Two link within its orbital plane, a fixed number of positions (slots) ahead and
behind. The use of the other two depends on the satellite's slot. For example, one satellite links to the next plane,
the following satellite to the third plane away, and the one after that to the ninth. Further satellites link to other
altitudes, or act as gateways to other shells. A message therefore finds short and long hops in every direction nearby.

Links between planes at one altitude are permanent. Satellites at other altitudes and in other shells drift past, so
those partners change. They depend only on the time.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from math import radians, tau
from typing import Final

import numpy as np
lazy from scipy.spatial import cKDTree

from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM
from quorbit.network.space.walker import WalkerShell, inclination_at, mean_orbit

GATEWAY_PERIOD_S: Final = 241.0
"""Time for which a gateway keeps its partner in another shell, which passes at up to 15 km/s. The two halves of the
gateways switch half a period apart. The value is prime, so that sampling every few minutes does not always find the
same links newly set up."""
GATEWAY_RANGE_KM: Final = 3_000.0
"""Maximum distance between two gateways at the midpoint of their link period. Farther ones would soon lose sight."""


@dataclass(frozen=True, eq=False)
class Strides:
    """The link pattern of one Walker shell in which partners are at fixed offsets (strides).

    Each satellite has four link terminals. Two link to the satellites `in_plane_stride` positions ahead and behind in
    the same plane. The other two have one of these jobs, called the satellite's role:

    - linking to the planes at one of the offsets in `cross_plane_strides`
    - linking to the altitudes at one of the offsets in `altitude_strides`
    - linking to other shells named in `links_to`; such a satellite is called a gateway

    Consecutive satellites of a plane take the roles in turn. Satellite indices count only the satellites of this shell.
    """

    shell: WalkerShell
    in_plane_stride: int
    cross_plane_strides: tuple[int, ...]
    altitude_strides: tuple[int, ...]
    links_to: tuple[str, ...]
    closes_seam: bool
    """True if the last planes link to the first ones."""

    @cached_property
    def role_count(self) -> int:
        """The number of kinds of link (roles) that lead out of an orbital plane. A satellite has at most one role.

        For example, links to the adjacent planes are one role, and links to the planes three away are another.
        """
        # There is one role per entry of `cross_plane_strides`, one per entry of `altitude_strides`, and one per two
        # shells in `links_to`. Consecutive satellites of a plane take the roles in turn.
        return len(self.cross_plane_strides) + len(self.altitude_strides) + (len(self.links_to) + 1) // 2

    @cached_property
    def slots_with_role(self) -> int:
        """The number of satellites in each orbital plane that have links to other planes."""
        # Round down to a multiple of `role_count`, so that each kind of link gets equally many satellites.
        return self.shell.satellites_per_plane // self.role_count * self.role_count

    @cached_property
    def _rates_rad_s(self) -> FloatArray:
        """How fast the shell's orbits advance, in radians per second, with a column per altitude.

        Row 0 is the drift of the orbital plane (its ascending node). Row 1 is the satellites' motion along the orbit.
        """
        shell = self.shell
        orbits = [
            mean_orbit(altitude_km, inclination_at(shell.inclination_deg, altitude_km))
            for altitude_km in shell.altitudes_km
        ]
        return np.asarray(np.array([[orbit.nodedot, orbit.argpdot + orbit.mdot] for orbit in orbits]).T / 60)

    def _turned_rad(self, at_s: float) -> FloatArray:
        """Return how far the shell's orbits have rotated from their reference time until `at_s`, as two rows of angles.

        Row 0 is the drift of the orbital planes, and row 1 is the satellites' motion within them. There is one column
        per altitude.
        """
        return self._rates_rad_s * (self.shell.age_s + at_s)

    def standing(self) -> IntArray:
        """Return the permanent links as pairs: those within planes, and those between planes at one altitude."""
        shell, places = self.shell, self.shell.satellites_per_plane
        plane, index = np.divmod(np.arange(shell.planes * places), places)
        ahead = plane * places + (index + self.in_plane_stride) % places
        found = [np.column_stack((np.arange(len(ahead)), ahead))]
        for role, stride in enumerate(self.cross_plane_strides):
            one = np.arange(shell.planes if self.closes_seam else max(0, shell.planes - stride))
            other = (one + stride) % shell.planes
            found.append(self._link_planes(role, one, other, shell.phasing * (one - other) / shell.planes))
        layer = np.concatenate(found)
        first = np.arange(len(shell.altitudes_km)) * shell.planes * places
        return np.asarray((first[:, None, None] + layer).reshape(-1, 2))

    def between_altitudes(self, at_s: float) -> Iterator[IntArray]:
        """Yield the links at `at_s` between satellites at different altitudes of the shell, as arrays of index pairs.

        There is one array per entry of `altitude_strides`. For example, the entry 2 links each altitude to the second
        one above it.
        """
        shell, levels = self.shell, len(self.shell.altitudes_km)
        node_rad, phase_rad = self._turned_rad(at_s)
        lead = phase_rad / tau * shell.satellites_per_plane + np.arange(levels) / levels
        for role, stride in enumerate(self.altitude_strides, start=len(self.cross_plane_strides)):
            low = np.arange(levels - stride).repeat(shell.planes)
            plane = np.tile(np.arange(shell.planes), levels - stride)
            # Nodes drift apart by some degrees a month, so that another plane comes to lie above this one.
            passed = (node_rad[low] - node_rad[low + stride]) / radians(shell.spacing_deg)
            above = (plane + np.rint(passed).astype(np.int64)) % shell.planes if shell.goes_round else plane
            lag = shell.phasing * (plane - above) / shell.planes + lead[low] - lead[low + stride]
            yield self._link_planes(role, low * shell.planes + plane, (low + stride) * shell.planes + above, lag)

    def _link_planes(self, role: int, one: IntArray, other: IntArray, lag: FloatArray) -> IntArray:
        """Return the satellite pairs that link each orbital plane in `one` to the corresponding plane in `other`.

        `role` selects which satellites of a plane take part. `lag` says how far each plane in `other` trails its
        partner, measured in satellite positions.
        """
        # The satellites with that role are at the positions `role`, `role + role_count`, and so on in a plane.
        # Each satellite is paired with the one in the other plane that flies most nearly alongside.
        places = self.shell.satellites_per_plane
        index = np.arange(role, self.slots_with_role, self.role_count)
        moved = self.role_count * np.rint(lag / self.role_count).astype(np.int64)
        there = (index + moved[:, None]) % self.slots_with_role
        return np.column_stack(((one[:, None] * places + index).ravel(), (other[:, None] * places + there).ravel()))

    def gateways(self, shell: str, half: int) -> IntArray:
        """Return the indices of the gateway satellites that link this shell to the shell named `shell`.

        Gateways form two groups, which change partners at different times. Only the group `half` (0 or 1) is returned.
        """
        # A gateway's two out-of-plane terminals serve two consecutive shells of `links_to`.
        before = len(self.cross_plane_strides) + len(self.altitude_strides)
        role = before + self.links_to.index(shell) // 2
        index = np.arange(role + half * self.role_count, self.slots_with_role, 2 * self.role_count)
        return (np.arange(self.shell.all_planes)[:, None] * self.shell.satellites_per_plane + index).ravel()

    def phases_rad(self, satellites: IntArray, at_s: float) -> FloatArray:
        """Return each satellite's angle from the ascending node at `at_s`, computed from mean elements."""
        shell = self.shell
        planes, index = np.divmod(satellites, shell.satellites_per_plane)
        level, plane = np.divmod(planes, shell.planes)
        place = index + shell.phasing * plane / shell.planes + level / len(shell.altitudes_km)
        return np.asarray(tau * place / shell.satellites_per_plane + self._turned_rad(at_s)[1, level])

    def places_km(self, satellites: IntArray, at_s: float) -> FloatArray:
        """Return (x, y, z) rows in a non-rotating frame, from mean elements, accurate to about 10 km."""
        shell = self.shell
        level, plane = np.divmod(satellites // shell.satellites_per_plane, shell.planes)
        node = radians(shell.first_raan_deg) + plane * radians(shell.spacing_deg) + self._turned_rad(at_s)[0, level]
        phase = self.phases_rad(satellites, at_s)
        tilt = np.radians([inclination_at(shell.inclination_deg, height) for height in shell.altitudes_km])[level]
        radius_km = EARTH_EQUATORIAL_RADIUS_KM + np.array(shell.altitudes_km)[level]
        along, across = np.cos(phase), np.sin(phase) * np.cos(tilt)
        x, y = np.cos(node) * along - np.sin(node) * across, np.sin(node) * along + np.cos(node) * across
        return np.asarray(radius_km[:, None] * np.column_stack((x, y, np.sin(phase) * np.sin(tilt))))


class GatewayLinks:
    """Chooses the links between two shells over time. Only satellites set aside for that purpose (gateways) take part.

    If both shells are the same, the links join that shell's northbound satellites to its southbound ones.
    """

    # Without those links, a message between the two groups would have to detour via the orbit's highest latitude.

    def __init__(self, one: Strides, other: Strides) -> None:
        self._sides = one, other
        self._known: dict[int, tuple[int, IntArray]] = {}

    def pairs(self, at_s: float) -> Sequence[IntArray]:
        """Return the links at `at_s` as two arrays of pairs, which change partners at different times."""
        found = []
        for half in (0, 1):
            meeting = int(at_s / GATEWAY_PERIOD_S + half / 2)
            if half not in self._known or self._known[half][0] != meeting:
                self._known[half] = meeting, self._match_gateways(half, (meeting + 0.5 - half / 2) * GATEWAY_PERIOD_S)
            found.append(self._known[half][1])
        return found

    def _match_gateways(self, half: int, middle_s: float) -> IntArray:
        """Choose links between two shells, by pairing gateway satellites that are each other's nearest at `middle_s`.

        Gateways are the satellites reserved for such links. They form two groups, and `half` (0 or 1) selects the group
        to pair. Partners must be within `GATEWAY_RANGE_KM`.
        """
        one, other = self._sides
        here, there = one.gateways(other.shell.name, half), other.gateways(one.shell.name, half)
        if one is other:
            north = np.cos(one.phases_rad(here, middle_s)) > 0
            here, there = here[north], there[~north]
        here_km, there_km = one.places_km(here, middle_s), other.places_km(there, middle_s)
        chosen = np.asarray(cKDTree(there_km).query(here_km, distance_upper_bound=GATEWAY_RANGE_KM)[1])
        back = np.asarray(cKDTree(here_km).query(there_km, distance_upper_bound=GATEWAY_RANGE_KM)[1])
        # The k-d tree returns an index past the end for a gateway with no partner in range.
        agreed = np.append(back, -1)[chosen] == np.arange(len(here))
        return np.column_stack((here[agreed], there[chosen[agreed]]))
