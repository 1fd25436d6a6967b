"""Physical constants with their sources, and the conversion from distance to propagation delay."""

from typing import Final

import numpy as np

from quorbit.network.arrays import SECOND_NS, FloatArray, IntArray

SPEED_OF_LIGHT_KM_S: Final = 299_792.458
"""Speed of light in vacuum, exact by the SI definition of the metre. Used for all radio and laser links."""

EARTH_EQUATORIAL_RADIUS_KM: Final = 6_378.137
"""WGS84 semi-major axis (NIMA TR8350.2). Satellite altitudes and grazing altitudes are measured from it."""

EARTH_FLATTENING: Final = 1 / 298.257223563
"""WGS84 flattening (NIMA TR8350.2)."""

EARTH_MEAN_RADIUS_KM: Final = 6_371.0088
"""IUGG mean radius R1, for great-circle distances between fibre sites."""

EARTH_TURNS_RAD_S: Final = 7.292115e-5
"""WGS84 angular velocity of the Earth (NIMA TR8350.2)."""

DAY_S: Final = 86_400.0


def propagation_ns(length_km: FloatArray) -> IntArray:
    """Return the propagation delay in vacuum for each length, rounded to nanoseconds. Lengths must be finite."""
    return np.rint(length_km * (SECOND_NS / SPEED_OF_LIGHT_KM_S)).astype(np.int64)
