"""Time scales and reference frames for satellite positions.

SGP4 uses UTC days and the inertial frame TEME. Ground positions are in the Earth-fixed frame ITRS. TEME is rotated into
ITRS by the sidereal angle GMST1982 of UT1 (AIAA 2006-6753, appendix C). Polar motion, under 15 m, is left out as in
Skyfield's default. Leap seconds and the length of days come from the bundled `earth_rotation.npz`, so nothing is
downloaded.
"""

from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Final

import numpy as np
lazy from skyfield.sgp4lib import theta_GMST1982
lazy from skyfield.timelib import Time, Timescale

from quorbit.network.arrays import FloatArray
from quorbit.network.space.constants import DAY_S

ROTATION: Final = Path(__file__).with_name("earth_rotation.npz")
"""Earth rotation for each day from 1973 to 2027, measured and predicted by the IERS, and all leap seconds. This is
`iers.npz` of Skyfield 1.55, by Brandon Rhodes, under the MIT licence in `earth_rotation.license`. It is bundled because
each Skyfield release has a newer table, which would move ground stations by up to 15 m and change every digest."""


@cache
def time_scale() -> Timescale:
    """Return a Skyfield time scale from the bundled table, so that results do not depend on its version."""
    with np.load(ROTATION) as table:
        day_tt = table["tt_jd_minus_arange"] + np.arange(len(table["tt_jd_minus_arange"]))
        delta_t_s = (table["delta_t_1e7"] / 1e7).round(7)
        return Timescale((day_tt, delta_t_s), table["leap_dates"], table["leap_offsets"])


@cache
def _leap_steps() -> tuple[FloatArray, FloatArray]:
    """Return the TAI seconds since Julian day 0 just before and after each leap second, and TAI - UTC at them."""
    with np.load(ROTATION) as table:
        before_and_after = np.array([-1, 0])
        utc_s = (table["leap_dates"][:, None] * DAY_S + before_and_after).ravel()
        offsets_s = (table["leap_offsets"][:, None] + before_and_after).ravel()
    return utc_s + offsets_s, offsets_s


def _utc_fraction(time: Time) -> FloatArray:
    """Return the UTC days since `time.whole`, as Skyfield gives them to SGP4. It has no public method for that.

    TAI - UTC changes only at whole seconds. During a leap second, it is halfway between its old and its new value.
    """
    whole_s, rest_s = divmod(time.whole * DAY_S, 1.0)
    tai_s = whole_s + (rest_s + time.tai_fraction * DAY_S) // 1.0
    fraction: FloatArray = time.tai_fraction - np.interp(tai_s, *_leap_steps()) / DAY_S
    return fraction


class Epoch:
    """Converts the SI seconds of a run to Julian dates and sidereal angles. Its time 0 is `flown_s` after `start`."""

    def __init__(self, start: datetime, flown_s: float = 0.0) -> None:
        """Store `start`, converted to UTC. Raises ValueError if `start` has no time zone."""
        if start.tzinfo is None:
            raise ValueError(f"the start {start.isoformat()} must carry a time zone, such as Z for UTC")
        self.start = start.astimezone(UTC)
        self.flown_s = flown_s
        self._time = time_scale().from_datetime(self.start)

    def skyfield_time(self, at_s: float | FloatArray) -> Time:
        """Return the Skyfield `Time` that is `at_s` seconds after time 0."""
        return time_scale().tt_jd(self._time.whole, self._time.tt_fraction + (self.flown_s + at_s) / DAY_S)

    def utc_days(self, at_s: float) -> tuple[float, float]:
        """Return the UTC time `at_s` seconds after the start as (Julian day, fraction), the form that SGP4 takes."""
        time = self.skyfield_time(at_s)
        return float(time.whole), float(_utc_fraction(time))

    def all_utc_days(self, times_s: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Convert `times_s`, in seconds after the start, to two arrays: the UTC Julian days and the day fractions."""
        time = self.skyfield_time(times_s)
        fraction = _utc_fraction(time)
        return np.broadcast_to(time.whole, fraction.shape).astype(np.float64), np.asarray(fraction)

    def sidereal_angle_rad(self, at_s: float) -> float:
        """Return the Earth's rotation angle `at_s` seconds after the start: Greenwich mean sidereal time, based on UT1.

        This angle rotates SGP4's inertial frame (TEME) into the Earth-fixed frame (ITRS).
        """
        return float(self._turned_rad(at_s))

    def sidereal_angles_rad(self, times_s: float | FloatArray) -> FloatArray:
        """Return Greenwich mean sidereal time at each of `times_s`, in seconds after the start."""
        return np.asarray(self._turned_rad(times_s))

    def _turned_rad(self, at_s: float | FloatArray) -> float | FloatArray:
        time = self.skyfield_time(at_s)
        angle_rad: float | FloatArray = theta_GMST1982(time.whole, time.ut1_fraction)[0]
        return angle_rad


def itrs_from_teme(position_teme_km: FloatArray, sidereal_angle_rad: float | FloatArray) -> FloatArray:
    """Rotate positions from SGP4's inertial frame (TEME) into the Earth-fixed frame (ITRS).

    For one time, pass (x, y, z) rows and a single angle. For several times, pass an array indexed by [satellite, time,
    axis] and one angle per time.
    """
    cosine, sine = np.cos(sidereal_angle_rad), np.sin(sidereal_angle_rad)
    x, y, z = np.moveaxis(position_teme_km, -1, 0)
    return np.stack((cosine * x + sine * y, cosine * y - sine * x, z), axis=-1)
