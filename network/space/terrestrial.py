"""Fibre delays between ground locations, for terrestrial and hybrid networks."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.space.constants import EARTH_MEAN_RADIUS_KM
from quorbit.network.space.ground import GroundStation

FIBRE_RTT_MS: Final = 5.25
FIBRE_RTT_MS_PER_KM: Final = 0.01532
"""Slope of the fibre round-trip time over great-circle distance, with intercept `FIBRE_RTT_MS`: the
least-absolute-deviations fit to the RTTs between 39 regions of a public cloud. It includes detours, so that light in
fibre alone (0.0098 ms per km) is faster."""

MILLISECOND_NS: Final = 1_000_000


def great_circle_km(stations: Sequence[GroundStation]) -> FloatArray:
    """Return the matrix of great-circle distances between `stations`, on a sphere with the Earth's mean radius."""
    latitude = np.radians([station.latitude_deg for station in stations])
    longitude = np.radians([station.longitude_deg for station in stations])
    north = np.sin((latitude[:, None] - latitude[None, :]) / 2) ** 2
    east = np.sin((longitude[:, None] - longitude[None, :]) / 2) ** 2
    haversine = north + np.cos(latitude)[:, None] * np.cos(latitude)[None, :] * east
    return np.asarray(2 * EARTH_MEAN_RADIUS_KM * np.arcsin(np.sqrt(np.clip(haversine, 0.0, 1.0))))


def fibre_delays_ns(stations: Sequence[GroundStation]) -> IntArray:
    """Return the matrix of one-way fibre delays between `stations`: half of a round-trip time that grows linearly with
    distance.

    The diagonal is the delay between two hosts at the same location, 2.625 ms.
    """
    rtt_ms = FIBRE_RTT_MS + FIBRE_RTT_MS_PER_KM * great_circle_km(stations)
    return np.rint(rtt_ms * (MILLISECOND_NS / 2)).astype(np.int64)
