"""`python -m benchmarks.trapped_protons` regenerates Quorbit's table of trapped-proton flux, in about 10 s.

It needs `pip install aep8`. That package is not a dependency of Quorbit, because it requires astropy.
"""

import numpy as np
lazy from aep8 import model
lazy from astropy import units
lazy from astropy.coordinates import EarthLocation
lazy from astropy.time import Time

from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM
from quorbit.network.space.radiation import BELT

HEIGHT_KM = (*range(300, 1000, 100), *range(1000, 2000, 200), 2000, 2500, 3000, 4000, 5000, 6000, 8000, 10000, 12000)
"""The altitudes of the table, densest where most satellites fly. Below 300 km and above 12,000 km the flux is
negligible."""
LATITUDE_DEG = np.arange(-90, 91, 5)
LONGITUDE_DEG = np.arange(-180, 181, 10)


def flux(position_itrs_km):
    """Return the AP8 model's flux of protons above 30 MeV, per cm² and second, at the positions float64[n, 3]."""
    places = EarthLocation.from_geocentric(*(position_itrs_km.T * units.km))
    # aep8 asks for a time, but evaluates AP8 MIN in the magnetic field of 1960 whatever the time is.
    found = model("p", "min").integral_flux(places, Time("2026-01-01"), 30 * units.MeV)
    return np.nan_to_num(found.to_value(units.cm**-2 / units.s)).clip(0)


def main() -> None:
    """Write the table."""
    radius_km = EARTH_EQUATORIAL_RADIUS_KM + np.array(HEIGHT_KM)
    radius_km, north, east = np.meshgrid(radius_km, np.radians(LATITUDE_DEG), np.radians(LONGITUDE_DEG), indexing="ij")
    toward = np.stack([np.cos(north) * np.cos(east), np.cos(north) * np.sin(east), np.sin(north)], axis=-1)
    found = flux((radius_km[..., None] * toward).reshape(-1, 3)).reshape(radius_km.shape)
    np.savez_compressed(BELT, height_km=np.array(HEIGHT_KM, np.int32), root_of_flux=np.sqrt(found).astype(np.float16))
    print(f"{BELT}: {found.size:,} numbers, {BELT.stat().st_size / 1e3:.0f} kB, at most {found.max():,.0f}")


if __name__ == "__main__":
    main()
