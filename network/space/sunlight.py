"""The position of the Sun, and the depth of satellites in the Earth's shadow."""

from typing import Final

import numpy as np

from quorbit.network.arrays import FloatArray
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM
from quorbit.network.space.frames import Epoch, itrs_from_teme

_AU_KM: Final = 149_597_870.7  # IAU 2012, resolution B2
_J2000_TT: Final = 2_451_545.0


def sun_itrs_km(epoch: Epoch, at_s: float | FloatArray) -> FloatArray:
    """Return the Earth-fixed (x, y, z) position of the Sun, `at_s` seconds after `epoch`.

    For an array of times, the result has a row for each. The direction is accurate to 0.01 degrees between 1950 and
    2050.
    """
    # Source: Astronomical Almanac, section C, "low precision formulas for the Sun". That series refers to the equinox
    # of date, which differs from SGP4's frame TEME by at most 0.005 degrees.
    days = epoch.skyfield_time(at_s).tt - _J2000_TT
    anomaly = np.radians(357.528 + 0.9856003 * days)
    longitude = np.radians(280.460 + 0.9856474 * days + 1.915 * np.sin(anomaly) + 0.020 * np.sin(2 * anomaly))
    obliquity = np.radians(23.439 - 4e-7 * days)
    distance_km = _AU_KM * (1.00014 - 0.01671 * np.cos(anomaly) - 0.00014 * np.cos(2 * anomaly))
    north = np.sin(longitude)
    toward = np.array([np.cos(longitude), np.cos(obliquity) * north, np.sin(obliquity) * north])
    return itrs_from_teme((distance_km * toward).T, epoch.sidereal_angles_rad(at_s))


def shadow_depth_rad(position_itrs_km: FloatArray, sun_km: FloatArray) -> FloatArray:
    """Return the angle by which the Sun's centre is behind the Earth's edge, as seen from each satellite position.

    The angle is positive if more than half of the Sun is hidden. For several times, pass positions indexed by
    [satellite, time, axis] and one row of `sun_km` per time.
    """
    # The Earth is treated as a sphere without an atmosphere, as in Skyfield's `is_sunlit`.
    x, y, z = np.moveaxis(position_itrs_km, -1, 0)
    sun_x, sun_y, sun_z = sun_km.T
    radius_km = np.sqrt(x * x + y * y + z * z)
    along = (x * sun_x + y * sun_y + z * sun_z) / radius_km
    # Between the directions to the Earth's centre and to the Sun, as seen from the satellite.
    sun_away_km = np.sqrt(np.square(sun_km).sum(axis=-1) + radius_km * (radius_km - 2 * along))
    apart_rad = np.arccos(np.clip((radius_km - along) / sun_away_km, -1.0, 1.0))
    return np.asarray(np.arcsin(np.minimum(EARTH_EQUATORIAL_RADIUS_KM / radius_km, 1.0)) - apart_rad)
