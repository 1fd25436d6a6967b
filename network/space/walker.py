"""Generate the SGP4 orbits of Walker shells, which are regular patterns of satellites on circular orbits.

In Walker notation i:T/P/F, a shell has T satellites at inclination i, in P evenly spaced planes. Each plane has T/P
evenly spaced satellites. The phasing F says how far each plane's satellites are ahead of those of the previous plane,
in units of 360/T degrees.

A `walker_delta` spreads its planes over 360 degrees of right ascension, and a `walker_star` over 180. In a star, the
satellites of the last and the first plane fly in opposite directions; that boundary is called the seam.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime
from functools import cache
from math import acos, cos, degrees, radians, tau
from typing import Final, Literal

from sgp4.api import WGS72, Satrec

from quorbit.network.space.constants import DAY_S, EARTH_EQUATORIAL_RADIUS_KM

LOWEST_ALTITUDE_KM: Final = 120.0
HIGHEST_ALTITUDE_KM: Final = 50_000.0
MOST_EPOCH_DAYS: Final = 3_660
"""Longest time between a shell's epoch and the start. SGP4 integrates resonant orbits step by step from their epoch."""

SGP4_DAY_ZERO: Final = datetime(1949, 12, 31)
"""Origin of the epochs that `sgp4init` takes. It cannot detect an epoch counted from another origin."""


HIGHEST_SUN_SYNCHRONOUS_KM: Final = 5_900.0
"""Highest altitude of a circular sun-synchronous orbit. Above it, J2 precession is too slow at any inclination."""
NODE_RAD_MIN: Final = tau / (365.2422 * 1440)
"""Precession rate of a sun-synchronous orbit's node: one turn per tropical year."""


@dataclass(frozen=True)
class WalkerShell:
    """A regular pattern of satellites on circular orbits (Walker delta or star), optionally repeated at several
    altitudes.

    Raises ValueError for a shell that cannot exist.
    """

    name: str
    pattern: Literal["walker_delta", "walker_star"]
    planes: int
    satellites_per_plane: int
    phasing: int
    altitude_km: float | tuple[float, ...]
    """The mean semi-major axis (Brouwer's, as SGP4 computes it) minus the Earth's equatorial radius. With several
    altitudes, each has `planes` planes, numbered consecutively. Each altitude's satellites lead those of the previous
    altitude by a fraction of their spacing."""
    inclination_deg: float | str
    """A number, or "sun_synchronous"."""
    first_raan_deg: float = 0.0
    plane_spacing_deg: float | None = None
    """The angle between the ascending nodes of neighbouring planes, if the planes do not span the full circle."""
    node_local_time_h: float | None = None
    """The mean local time at which plane 0 crosses the equator northwards. It replaces `first_raan_deg`."""
    epoch: datetime | None = None
    """The time at which the planes and satellites have the given angles; by default the start of the run."""
    age_s: float = 0.0
    """The time from `epoch` to the start of the run. `Constellation` fills in this field and a missing `epoch`."""
    first_longitude_deg: float | None = None
    """The longitude of plane 0's ascending node at the epoch. It replaces `first_raan_deg`."""

    def __post_init__(self) -> None:
        if self.planes < 1 or self.satellites_per_plane < 1:
            raise ValueError(f"shell {self.name}: planes and satellites_per_plane must be at least 1")
        if not 0 <= self.phasing < self.planes:
            raise ValueError(f"shell {self.name}: phasing = {self.phasing} must be between 0 and planes - 1")
        for altitude_km in self.altitudes_km:
            if not LOWEST_ALTITUDE_KM <= altitude_km <= HIGHEST_ALTITUDE_KM:
                raise ValueError(f"shell {self.name}: altitude_km = {altitude_km} must be 120 to 50,000")
        if isinstance(self.inclination_deg, str):
            if max(self.altitudes_km) > HIGHEST_SUN_SYNCHRONOUS_KM:
                raise ValueError(f"shell {self.name}: no orbit above 5,900 km is sun-synchronous")
        elif not 0 <= self.inclination_deg <= 180:
            raise ValueError(f"shell {self.name}: inclination_deg = {self.inclination_deg} must be 0 to 180")

    @property
    def altitudes_km(self) -> tuple[float, ...]:
        return self.altitude_km if isinstance(self.altitude_km, tuple) else (self.altitude_km,)

    @property
    def all_planes(self) -> int:
        """Number of planes at all altitudes together."""
        return self.planes * len(self.altitudes_km)

    @property
    def count(self) -> int:
        """The total number of satellites in the shell, at all altitudes together."""
        return self.all_planes * self.satellites_per_plane

    @property
    def spacing_deg(self) -> float:
        """The angle between the ascending nodes of neighbouring orbital planes."""
        return self._span_deg / self.planes if self.plane_spacing_deg is None else self.plane_spacing_deg

    @property
    def is_evenly_spread(self) -> bool:
        """True if the seam is as wide as the other gaps between planes. A tenth is allowed for rounding."""
        return abs(self._span_deg - self.planes * self.spacing_deg) < self.spacing_deg / 10

    @property
    def goes_round(self) -> bool:
        """True if the planes span all 360 degrees, so that the last is an ordinary neighbour of the first."""
        return self.pattern == "walker_delta" and self.is_evenly_spread

    @property
    def _span_deg(self) -> float:
        return 360.0 if self.pattern == "walker_delta" else 180.0


def walker_models(shell: WalkerShell, start: datetime, some: Iterable[int] | None = None) -> Iterator[Satrec]:
    """Yield an SGP4 orbit model for each satellite of `shell`, plane by plane.

    If `some` is given, only the satellites with those indices are yielded. `start` (UTC) is used as the epoch if the
    shell has none.
    """
    epoch = shell.epoch or start
    epoch_days = (epoch.replace(tzinfo=None) - SGP4_DAY_ZERO).total_seconds() / DAY_S
    around = shell.planes * shell.satellites_per_plane
    spread_rad = tau if shell.pattern == "walker_delta" else tau / 2

    @cache
    def orbit(level: int) -> tuple[float, float, float]:
        """Return the inclination, mean motion and phase offset at the shell's altitude with the index `level`."""
        # The offset is a lead along the orbit in units of 360/T degrees, where T is the number of satellites per
        # altitude.
        altitude_km = shell.altitudes_km[level]
        inclination_deg = inclination_at(shell.inclination_deg, altitude_km)
        ahead = level * shell.planes / len(shell.altitudes_km)
        return radians(inclination_deg), kozai_mean_motion_rad_min(altitude_km, inclination_deg), ahead

    @cache
    def raan_rad(plane: int) -> float:
        apart_rad = (
            spread_rad * plane / shell.planes
            if shell.plane_spacing_deg is None
            else radians(plane * shell.plane_spacing_deg)
        )
        return (radians(shell.first_raan_deg) + apart_rad) % tau

    for number in range(shell.count) if some is None else some:
        level, place = divmod(number, around)
        plane, index = divmod(place, shell.satellites_per_plane)
        inclination_rad, mean_motion, ahead = orbit(level)
        # Counted in whole 360/T, so that the spacing is even to the last bit.
        parts = (index * shell.planes + shell.phasing * plane + ahead) % around
        yield _circular(epoch_days, inclination_rad, raan_rad(plane), tau * parts / around, mean_motion)


@cache
def inclination_at(inclination_deg: float | str, altitude_km: float) -> float:
    """Return the inclination in degrees of a circular orbit at `altitude_km`.

    A numeric `inclination_deg` is returned unchanged. For "sun_synchronous", compute the inclination at which SGP4
    turns the orbital plane once per year, in step with the Sun.
    """
    if not isinstance(inclination_deg, str):
        return inclination_deg
    cosine = -0.1
    for _ in range(12):  # the node moves nearly in proportion to the cosine
        found_deg = degrees(acos(max(-1.0, cosine)))
        cosine *= NODE_RAD_MIN / mean_orbit(altitude_km, found_deg).nodedot
    return found_deg


def mean_orbit(altitude_km: float, inclination_deg: float) -> Satrec:
    """Build the SGP4 model of a circular orbit, so that callers can read the rates of change of its orbital angles."""
    return _circular(0.0, radians(inclination_deg), 0.0, 0.0, kozai_mean_motion_rad_min(altitude_km, inclination_deg))


def kozai_mean_motion_rad_min(altitude_km: float, inclination_deg: float) -> float:
    """Return the mean motion, in Kozai's convention, at which SGP4 gives a circular orbit this mean altitude."""
    # SGP4 converts Kozai's mean motion to Brouwer's to get the semi-major axis. This function inverts that conversion,
    # which is `initl` in Vallado et al., "Revisiting Spacetrack Report #3" (AIAA 2006-6753). It iterates, and each
    # round gains about three digits.
    gravity = _circular(0.0, 0.0, 0.0, 0.0, 0.05)  # any orbit: it carries the constants of WGS72
    axis = (EARTH_EQUATORIAL_RADIUS_KM + altitude_km) / gravity.radiusearthkm
    brouwer = float(gravity.xke / axis**1.5)
    d1 = 0.75 * gravity.j2 * (3.0 * cos(radians(inclination_deg)) ** 2 - 1.0)
    kozai = brouwer
    for _ in range(8):
        ak = (gravity.xke / kozai) ** (2 / 3)
        first = d1 / ak**2
        adel = ak * (1.0 - first**2 - first * (1.0 / 3.0 + 134.0 * first**2 / 81.0))
        kozai = brouwer * (1.0 + d1 / adel**2)
    return float(kozai)


def _circular(
    epoch_days: float, inclination_rad: float, raan_rad: float, anomaly_rad: float, mean_motion_rad_min: float
) -> Satrec:
    model = Satrec()
    model.sgp4init(
        WGS72,
        "i",  # improved mode
        1,  # catalogue number: unused
        epoch_days,
        0.0,  # no drag: bstar and both derivatives of the mean motion
        0.0,
        0.0,
        0.0,  # eccentricity
        0.0,  # argument of perigee: anomalies count from the ascending node
        inclination_rad,
        anomaly_rad,
        mean_motion_rad_min,
        raan_rad,
    )
    return model
