"""Validate a single orbital element set and read its epoch. The TLE and OMM readers share these functions."""

import math
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Final

from sgp4.api import Satrec

MINUTES_PER_DAY: Final = 1440.0
ROUNDING: Final = 1e-9
"""Tolerance in degrees for an inclination that was converted to radians and back."""

OTHER_THEORIES: Final = 4
"""Lowest ephemeris type that SGP4 cannot propagate. Type 4 is SGP4-XP, whose elements have another meaning."""

UNREAD_LINE: Final = "is not part of an element set, and is not read"


@dataclass(frozen=True)
class ParsedElements:
    """The SGP4 models of a file, with errors (`mistakes`) and warnings as (line or record number, message)."""

    models: list[Satrec] = field(default_factory=list)
    mistakes: list[tuple[str, str]] = field(default_factory=list)
    warnings: list[tuple[str, str]] = field(default_factory=list)
    titles: list[str] = field(default_factory=list)
    """The satellite's name for each model, such as "IRIDIUM 137", or "" if the file gives none."""

    def extend(self, more: ParsedElements) -> None:
        self.models.extend(more.models)
        self.mistakes.extend(more.mistakes)
        self.warnings.extend(more.warnings)
        self.titles.extend(more.titles)


def epoch_of(satellite: Satrec) -> datetime:
    """Return the epoch of an element set in UTC, to the microsecond."""
    days = (satellite.jdsatepoch - 2440587.5) + satellite.jdsatepochF
    return datetime(1970, 1, 1, tzinfo=UTC) + timedelta(days=days)


def orbit_mistake(satellite: Satrec) -> str:
    """Return an error message if the elements are not a valid orbit, else "". NaN fails every check."""
    inclination_deg = math.degrees(satellite.inclo)
    mean_motion = satellite.no_kozai * MINUTES_PER_DAY / math.tau
    if not -ROUNDING <= inclination_deg <= 180 + ROUNDING:
        return f"has the inclination {inclination_deg:g}, which must be between 0 and 180 degrees"
    if not 0 <= satellite.ecco < 1:
        return f"has the eccentricity {satellite.ecco:g}, which must be from 0 to less than 1"
    if not 0 < mean_motion < math.inf:
        return f"has the mean motion {mean_motion:g}, which must be more than 0 revolutions a day"
    others = {
        "right ascension": satellite.nodeo,
        "argument of perigee": satellite.argpo,
        "mean anomaly": satellite.mo,
        "drag term": satellite.bstar,
    }
    return next((f"has no finite {name}" for name, value in others.items() if not math.isfinite(value)), "")


def theory_mistake(ephemeris_type: int) -> str:
    """Return an error message if a TLE's or OMM's `ephemeris_type` is not that of SGP4, and "" otherwise."""
    if ephemeris_type < OTHER_THEORIES:
        return ""
    which = "SGP4-XP" if ephemeris_type == OTHER_THEORIES else "another theory"
    return f"has the ephemeris type {ephemeris_type}, which is {which}: such elements cannot be used with SGP4"
