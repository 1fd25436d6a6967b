"""Convert records of Orbit Mean-Elements Messages (OMM, CCSDS 502.0) to SGP4 models.

Fields that the standard calls optional may be missing. A theory, frame, time system or central body other than SGP4's
is rejected. A record may instead hold the two lines of a TLE, as those of SatNOGS do.
"""

import re
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from functools import lru_cache
from typing import Final

from sgp4 import omm
from sgp4.api import Satrec

from quorbit.network.space.element_set import ParsedElements, orbit_mistake, theory_mistake
from quorbit.network.space.tle import element_line, element_set

Record = Mapping[str, object]

ORBIT: Final = (
    "EPOCH",
    "MEAN_MOTION",
    "ECCENTRICITY",
    "INCLINATION",
    "RA_OF_ASC_NODE",
    "ARG_OF_PERICENTER",
    "MEAN_ANOMALY",
)
"""The required OMM fields, which define the orbit."""
_INTEGER_FIELDS: Final = ("NORAD_CAT_ID", "EPHEMERIS_TYPE")
_FLOAT_FIELDS: Final = (*ORBIT[1:], "BSTAR")
NUMBERS: Final = (*_FLOAT_FIELDS, *_INTEGER_FIELDS)
"""The OMM fields that hold numbers."""
_OPTIONAL: Final[Record] = {"OBJECT_ID": "", "NORAD_CAT_ID": 0, "EPHEMERIS_TYPE": 0, "BSTAR": 0.0}
_UNUSED: Final[Record] = {
    "CLASSIFICATION_TYPE": "U",
    "EPHEMERIS_TYPE": 0,
    "ELEMENT_SET_NO": 0,
    "REV_AT_EPOCH": 0,
    "MEAN_MOTION_DOT": 0.0,
    "MEAN_MOTION_DDOT": 0.0,
}
"""Placeholders for fields that the sgp4 package requires but does not use. Its drag comes from BSTAR."""
_REQUIRED_VALUES: Final = {
    "CENTER_NAME": ("EARTH", "399"),
    "REF_FRAME": ("TEME", "TEMEOFDATE"),
    "TIME_SYSTEM": ("UTC",),
    "MEAN_ELEMENT_THEORY": ("SGP4", "SGPSGP4", "SGP", "SDP4", "SGP4SDP4", "TLE"),
}
"""Accepted values of the fields that SGP4 assumes, canonical name first. Only letters and digits are compared."""
_MICROSECONDS: Final = "EPOCH_MICROSECONDS"
"""A field in older Space-Track files. Their EPOCH either has no fraction of a second, or already includes this one."""
TEXTS: Final = ("OBJECT_NAME", "OBJECT_ID", "EPOCH", _MICROSECONDS, *_REQUIRED_VALUES)
"""The OMM fields that are read as text."""

_EPOCH: Final = re.compile(
    r"(?P<year>\d{4})[-/](?:(?P<month_day>\d\d?[-/] ?\d\d?)|(?P<day>\d{3}))[T ](?P<time>\d\d?:\d\d?:\d\d?)"
    r"(?:[.,](?P<fraction>\d*))?\s*(?P<zone>Z|[+-]\d\d:?\d\d)?",
    re.IGNORECASE,
)
_YEARS: Final = range(1001, 9999)
"""Years that still have four digits after a change of time zone."""


class OmmSatellite(Satrec):  # type: ignore[misc]
    """An SGP4 model that accepts catalogue numbers of nine digits, where `Satrec` ends at 339,999."""

    __slots__ = ("satnum",)
    satnum: int


def read_omm(records: Iterable[tuple[str, Record | None]]) -> ParsedElements:
    """Build an SGP4 model from each (location, record) pair. A record without an orbit is skipped with a warning."""
    found = ParsedElements()
    for place, fields in records:
        given = {key: value for key, value in (fields or {}).items() if _is_there(value)}
        # The standard's own spelling wins over a field such as "epoch" that another program has added.
        record = {_normalise_key(key): value for key, value in given.items()} | {
            key: given[key] for key in given if key == _normalise_key(key)
        }
        if any(key in record for key in ORBIT):
            model, wrong = _build_model(record)
            if model is not None and "BSTAR" not in record:
                found.warnings.append((place, "has no BSTAR, and is propagated without drag"))
        elif len(lines := [line for line in map(element_line, map(str, record.values())) if line]) == 2:
            model, mistakes = element_set(*sorted(lines))
            wrong = [what for _, what in mistakes]
        else:
            name = record.get("OBJECT_NAME", record.get("TLE0"))
            found.warnings.append((place, f"holds no orbit{'' if name is None else f' of {name}'}, and is left out"))
            continue
        found.mistakes.extend((place, what) for what in wrong)
        if model is not None:
            found.models.append(model)
            found.titles.append(str(record.get("OBJECT_NAME", record.get("TLE0", ""))).removeprefix("0 "))
    return found


@lru_cache(maxsize=1000)
def _normalise_key(name: str) -> str:
    """Normalise a field name to the OMM spelling: upper case with underscores."""
    return re.sub(r"[\s_-]+", "_", name.strip()).upper()


def _is_there(value: object) -> bool:
    return value is not None and not (isinstance(value, str) and not value.strip())


def _build_model(record: Record) -> tuple[Satrec | None, list[str]]:
    """Build the SGP4 model of an OMM record. Returns (model, []) or (None, error messages)."""
    wrong = [
        f"has {key} = {record[key]}, where only {allowed[0]} is supported"
        for key, allowed in _REQUIRED_VALUES.items()
        if key in record and re.sub(r"[\W_]", "", str(record[key])).upper() not in allowed
    ]
    fields = {**_OPTIONAL, **record}
    missing = [key for key in ORBIT if key not in fields]
    if wrong or missing:
        return None, wrong or [f"{key} is missing" for key in missing]
    try:
        whole = {key: _parse_integer(key, fields[key]) for key in _INTEGER_FIELDS}
        numbers = {key: _parse_float(key, fields[key]) for key in _FLOAT_FIELDS}
        epoch = _normalise_epoch(str(fields["EPOCH"]), fields.get(_MICROSECONDS, 0))
    except ValueError as error:
        return None, [str(error)]
    if what := theory_mistake(whole["EPHEMERIS_TYPE"]):
        return None, [what]
    satellite = OmmSatellite()
    satellite.satnum = whole["NORAD_CAT_ID"]
    designator = str(fields["OBJECT_ID"]).strip()
    known = {"OBJECT_ID": designator, "EPOCH": epoch, "NORAD_CAT_ID": 0}
    omm.initialize(satellite, {**_UNUSED, **numbers, **known})
    what = orbit_mistake(satellite)
    return (None, [what]) if what else (satellite, [])


def _parse_float(key: str, value: object) -> float:
    try:
        return float(str(value))
    except ValueError:
        raise ValueError(f"has {value!r} where {key} should be a number") from None


def _parse_integer(key: str, value: object) -> int:
    """Parse an integer field. Also accepts a float with an integer value, such as 25544.0."""
    number = _parse_float(key, value)
    if not number.is_integer():
        raise ValueError(f"has {value!r} where {key} should be an integer")
    return int(number)


def _normalise_epoch(text: str, microseconds: object) -> str:
    """Convert the timestamp `text` to the UTC format that the sgp4 library reads, such as 2022-09-14T13:35:34.200383.

    If `text` has no fraction of a second, `microseconds` supplies it.
    """
    found = _EPOCH.fullmatch(text.strip())
    fraction = "" if found is None else (found["fraction"] or "")[:6]
    if not fraction.strip("0"):
        fraction = f"{_parse_integer(_MICROSECONDS, microseconds):06d}"
        if len(fraction) > 6 or not fraction.isdecimal():
            raise ValueError(f"has {microseconds!r} where {_MICROSECONDS} should be from 0 to 999,999")
    try:
        if found is None or int(found["year"]) not in _YEARS:
            raise ValueError
        day, day_format = (found["day"], "%j") if found["day"] else (found["month_day"].replace("/", "-"), "%m-%d")
        written = f"{found['year']}-{day} {found['time']}.{fraction}{(found['zone'] or 'Z').upper()}"
        epoch = datetime.strptime(written, f"%Y-{day_format} %H:%M:%S.%f%z").astimezone(UTC)
    except ValueError:
        example = "2022-09-14T13:35:34.200383"
        raise ValueError(f"has {text!r} where EPOCH should be a time in UTC, such as {example}") from None
    return epoch.strftime("%Y-%m-%dT%H:%M:%S.%f")
