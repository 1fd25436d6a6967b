"""Radiation: the flux of geomagnetically trapped protons at a satellite's position."""

from functools import cache
from pathlib import Path
from typing import Final

import numpy as np
lazy from scipy.ndimage import map_coordinates, spline_filter

from quorbit.network.arrays import FloatArray
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM

BELT: Final = Path(__file__).with_name("trapped_protons.npz")
"""Square roots of the flux of protons over 30 MeV per cm² and second, by height over the equatorial radius, geocentric
latitude and longitude: NASA's model AP8 MIN, as the package aep8 computes it. The model is defined in the magnetic
field of 1960 (Jensen and Cain), and the table shows that field for every date: the westward drift of the South Atlantic
Anomaly is not applied. `python -m benchmarks.trapped_protons` makes the table anew."""

ALSAT_PER_CM2_S: Final = 63.0
"""Reference flux: the mean on a sun-synchronous orbit at 680 km, where Alsat-1 monitored commercial memory for eight
years. Rates of radiation faults are specified at this flux, and scale in proportion to the actual flux."""

_ORDER: Final = 2
_NO_FLUX_BELOW_KM, _NO_FLUX_ABOVE_KM = 140.0, 14_000.0
"""Heights at which the square root of the flux has fallen to 0, linearly from the table's first and last height. They
are fitted to the model, whose peak flux is 19 at 200 km, 9 at 13,000 km and 0 from 15,000 km up."""


def trapped_protons(position_itrs_km: FloatArray) -> FloatArray:
    """Return the flux of trapped protons over 30 MeV, per cm² and second, at each Earth-fixed (x, y, z) position.

    The flux comes from a table of NASA's AP8 model; its square root is interpolated with quadratic splines. The mean
    flux at a given height is within 2 % of the model's from 550 to 4,500 km, and within 5 % from 450 to 7,500 km.
    Outside the table's range of heights, the flux falls to 0.
    """
    height_km, splines = _belt()
    x, y, z = np.moveaxis(position_itrs_km, -1, 0)
    radius_km = np.sqrt(x * x + y * y + z * z)
    above_km = radius_km - EARTH_EQUATORIAL_RADIUS_KM
    levels, latitudes, longitudes = splines.shape
    place = (
        np.interp(above_km, height_km, np.arange(levels)),
        (np.arcsin(z / radius_km) / np.pi + 0.5) * (latitudes - 1),
        (np.arctan2(y, x) / (2 * np.pi) + 0.5) * (longitudes - 1),
    )
    root = map_coordinates(splines, place, order=_ORDER, prefilter=False, mode="nearest")
    root *= np.interp(above_km, (_NO_FLUX_BELOW_KM, height_km[0], height_km[-1], _NO_FLUX_ABOVE_KM), (0, 1, 1, 0))
    return np.square(np.maximum(root, 0.0))


@cache
def _belt() -> tuple[FloatArray, FloatArray]:
    """Load the proton flux table, and return its heights and its spline coefficients."""
    with np.load(BELT) as table:
        root = table["root_of_flux"].astype(np.float64)
        return table["height_km"].astype(np.float64), spline_filter(root, _ORDER, mode="nearest")
