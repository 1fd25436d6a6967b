"""Elevations in degrees. The source compares only their sines."""

import numpy as np

from quorbit.network.space.ground import positions_itrs_km, range_and_sine, up_vectors


def elevation_deg(station, satellite_itrs_km):
    """Return the elevation above the horizon of `station` for each of the Earth-fixed satellite positions."""
    _, sine = range_and_sine(positions_itrs_km([station]), up_vectors([station]), satellite_itrs_km)
    return np.asarray(np.degrees(np.arcsin(np.clip(sine, -1.0, 1.0))))
