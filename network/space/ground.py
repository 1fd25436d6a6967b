"""Ground stations: their WGS84 positions, and range and elevation to satellites.

Elevation is the geometric angle above the plane normal to the ellipsoid at the station, as in Skyfield's
`altaz`: no refraction, no aberration.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import isfinite
from typing import Final

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray, dots
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM, EARTH_FLATTENING

LONGEST_ACCESS_MS: Final = 10_000.0
"""Upper limit for a station's access delay and for its mean jitter."""


@dataclass(frozen=True)
class GroundStation:
    """A station's WGS84 location, and its links' limits and delays. Raises ValueError for a value out of range."""

    name: str
    latitude_deg: float
    longitude_deg: float
    altitude_m: float = 0.0
    elevation_mask_deg: float = 25.0
    access_delay_ms: float = 0.0
    """The delay that each uplink or downlink adds to the propagation delay."""
    access_jitter_ms: float = 0.0
    """The mean of a further, random delay on each uplink or downlink."""
    customer: bool = False
    """True if the site has no antenna, and so never links to a satellite."""
    antennas: int | None = None
    """The maximum number of simultaneous links, if there is a limit."""
    setup_s: float = 0.0
    """The time that an antenna needs between two passes."""
    horizon_deg: tuple[tuple[float, float], ...] = ()
    """The skyline, as (azimuth, elevation) points. A satellite must be above both the skyline and the elevation
    mask."""
    fibre_only: bool = False
    """True if the site relays nothing, and reaches others of its kind over the direct fibre. It is a `customer` too."""
    fibre: bool = True
    """False if the station has no fibre."""

    def __post_init__(self) -> None:
        limits = {
            "latitude_deg": (-90.0, 90.0),
            "longitude_deg": (-180.0, 360.0),
            "altitude_m": (-500.0, 100_000.0),
            "elevation_mask_deg": (-90.0 if self.horizon_deg else 0.0, 90.0),
            "access_delay_ms": (0.0, LONGEST_ACCESS_MS),
            "access_jitter_ms": (0.0, LONGEST_ACCESS_MS),
        }
        for key, (lowest, highest) in limits.items():
            value = getattr(self, key)
            if not (isfinite(value) and lowest <= value <= highest):
                raise ValueError(f"station {self.name}: {key} = {value:g} must be {lowest:g} to {highest:g}")


def positions_itrs_km(stations: Sequence[GroundStation]) -> FloatArray:
    """Convert the stations' locations to Earth-fixed (x, y, z) rows, by Bowring's exact formula."""
    latitude, longitude, altitude_km = _geodetic_coordinates(stations)
    e2 = EARTH_FLATTENING * (2 - EARTH_FLATTENING)
    normal_km = EARTH_EQUATORIAL_RADIUS_KM / np.sqrt(1 - e2 * np.sin(latitude) ** 2)
    across_km = (normal_km + altitude_km) * np.cos(latitude)
    along_axis_km = (normal_km * (1 - e2) + altitude_km) * np.sin(latitude)
    return np.column_stack((across_km * np.cos(longitude), across_km * np.sin(longitude), along_axis_km))


def up_vectors(stations: Sequence[GroundStation]) -> FloatArray:
    """Return each station's vertical direction (the normal to the WGS84 ellipsoid) as an Earth-fixed unit vector."""
    latitude, longitude, _ = _geodetic_coordinates(stations)
    across = np.cos(latitude)
    return np.column_stack((across * np.cos(longitude), across * np.sin(longitude), np.sin(latitude)))


def range_and_sine(
    station_itrs_km: FloatArray, up: FloatArray, satellite_itrs_km: FloatArray
) -> tuple[FloatArray, FloatArray]:
    """Return two arrays with an entry per station-satellite pair: the distance in km, and the sine of the elevation.

    The arguments have a row per pair. `up` is the station's vertical unit vector.
    """
    line_km = satellite_itrs_km - station_itrs_km
    range_km = np.sqrt(dots(line_km, line_km))
    return range_km, dots(up, line_km) / range_km


def skyline_sine(station: GroundStation, line_km: FloatArray) -> FloatArray:
    """Return the sine of the skyline's elevation in each direction `line_km`, an Earth-fixed vector."""
    # The skyline is interpolated linearly between the points of `horizon_deg`. Azimuths count clockwise from north.
    latitude, longitude = np.radians([station.latitude_deg, station.longitude_deg])
    east = np.array([-np.sin(longitude), np.cos(longitude), 0.0])
    north = np.array([-np.sin(latitude) * np.cos(longitude), -np.sin(latitude) * np.sin(longitude), np.cos(latitude)])
    azimuth_deg = np.degrees(np.arctan2(line_km @ east, line_km @ north)) % 360
    points = sorted(station.horizon_deg, key=lambda point: point[0])  # stable: two points at one azimuth make a step
    (first_deg, first_height_deg), (last_deg, last_height_deg) = points[0], points[-1]
    around = np.array([(last_deg - 360, last_height_deg), *points, (first_deg + 360, first_height_deg)])
    return np.asarray(np.sin(np.radians(np.interp(azimuth_deg, *around.T))))


def above_horizon(
    station_itrs_km: FloatArray, up: FloatArray, satellite_itrs_km: FloatArray, sees_below: BoolArray | bool = False
) -> IntArray:
    """Return the (station, satellite) index pairs in which the satellite is above the station's horizon, to within 1 m.

    `up` has each station's vertical unit vector. This is a cheap prefilter over all pairs. Use `range_and_sine` for the
    exact range and elevation. The stations that are marked in `sees_below` keep all their pairs.
    """
    horizon_km = np.where(sees_below, -np.inf, dots(up, station_itrs_km) - 0.001)
    return np.argwhere(up @ satellite_itrs_km.T > horizon_km[:, None])


def _geodetic_coordinates(stations: Sequence[GroundStation]) -> tuple[FloatArray, FloatArray, FloatArray]:
    """Return the stations' latitudes and longitudes in radians, and their altitudes in km."""
    latitude = np.radians(np.array([station.latitude_deg for station in stations], dtype=np.float64))
    longitude = np.radians(np.array([station.longitude_deg for station in stations], dtype=np.float64))
    return latitude, longitude, np.array([station.altitude_m for station in stations]) / 1000
