"""Reduces element sets to circular orbits at one instant, as for the constellation `starlink_2026`.

Usage: python -m benchmarks.circular_orbits FILE.tle 2026-08-22T12:00:00 > TABLE.csv
"""

import sys
from datetime import datetime
from math import degrees, tau
from pathlib import Path

from sgp4.api import Satrec, jday

HEADER = "NORAD_CAT_ID,EPOCH,MEAN_MOTION,INCLINATION,RA_OF_ASC_NODE,MEAN_ANOMALY,ECCENTRICITY,ARG_OF_PERICENTER,BSTAR"


def circular_row(satellite: Satrec, instant: datetime) -> str:
    """Return SGP4's mean elements at `instant`. Osculating ones vary along an orbit, which would hide the planes."""
    satellite.sgp4_tsince(0)
    # An element set has Kozai's mean motion, and SGP4 reports Brouwer's.
    to_kozai = satellite.no_kozai / satellite.nm
    error, _, _ = satellite.sgp4(*jday(*instant.timetuple()[:6]))
    if error:
        raise ValueError(f"SGP4 cannot propagate satellite {satellite.satnum} to {instant}")
    per_day = to_kozai * satellite.nm * 1440 / tau
    angles = (f"{degrees(each) % 360:.3f}" for each in (satellite.im, satellite.Om, satellite.om + satellite.mm))
    return f"{satellite.satnum},{instant.isoformat()},{per_day:.5f},{','.join(angles)},0,0,0"


def main(file: str, instant: str) -> None:
    lines = [line for line in Path(file).read_text(encoding="utf-8").splitlines() if line.startswith(("1 ", "2 "))]
    print(HEADER)
    for first, second in zip(lines[::2], lines[1::2], strict=True):
        print(circular_row(Satrec.twoline2rv(first, second), datetime.fromisoformat(instant)))


if __name__ == "__main__":
    main(*sys.argv[1:])
