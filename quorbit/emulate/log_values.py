"""The numbers and timestamps that programs write in their logs."""

import re
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Final

_DECIMAL: Final = re.compile(r"[+-]?\d{1,20}(\.\d*)?")
"""Matches a decimal number of up to 20 digits, enough for a Unix time in ns."""
_SCIENTIFIC: Final = re.compile(r"[+-]?\d(\.\d+[eE][+-]?|[eE][+-])\d{1,2}")
"""Matches scientific notation. It requires a point or a signed exponent, because 1e10 may be a short hash."""
_GROUPED: Final = re.compile(r"[+-]?[1-9]\d{0,2}(?P<separator>[,_'’\s])\d{3}(?:(?P=separator)\d{3}){0,4}(\.\d*)?")
_HEX: Final = re.compile(r"0[xX]0*[0-9a-fA-F]{1,16}")
"""Matches a hexadecimal number of up to 64 bits. Longer ones are hashes, and stay text."""
_MONTHS: Final = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_TIMESTAMP: Final = re.compile(
    rf"""
    (?:
        (?:(?P<year>\d{{4}})[-/])?
        (?P<month>\d\d|{"|".join(_MONTHS)}) [-/\ ]{{0,2}} (?P<day>\d\d?)
        [T\ |_]
    )?
    (?P<hour>\d\d) : (?P<minute>\d\d) (?: :(?P<second>\d\d(?:[.,]\d+)?) )?
    \ ? (?P<offset>[+-]\d\d(?::?\d\d)?)?
    \ ? (?P<zone>[a-z]{{1,5}}|[+-]\d{{2,4}})?
    (?:\ m=[+-][\d.]+)?  # Go's time.Time.String appends its monotonic clock
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""ISO 8601 and the layouts of CometBFT (2006-01-02|15:04:05.000), Go's log (2006/01/02 15:04:05.000000), geth
(01-02|15:04:05.000) and Fabric (2006-01-02 15:04:05.000 MST), with month names, and with the date left out."""


def read_value(text: str, near_s: float) -> str | float:
    """Parse text from a log as a number, or as a timestamp in Unix seconds. Return other text as a string.

    A missing year or date is chosen to bring the timestamp nearest to the Unix time `near_s`. A missing time zone means
    local time.
    """
    text = text.strip()
    if grouped := _GROUPED.fullmatch(text):
        text = text.replace(grouped["separator"], "")
    if _DECIMAL.fullmatch(text):
        return float(text) if "." in text else int(text)
    if _SCIENTIFIC.fullmatch(text):
        return float(text)
    if _HEX.fullmatch(text):
        return int(text, 16)
    if (found := _TIMESTAMP.fullmatch(text)) and (found["second"] or found["year"]):  # 12:34 may be a key
        with suppress(ValueError, OverflowError):
            return _unix_s(found, near_s)
    return text


def _unix_s(found: re.Match[str], near_s: float) -> float:
    """Convert `found`, a regular expression match of a timestamp, to Unix seconds.

    A missing year or date is filled in so that the result is nearest to the Unix time `near_s`. Raises ValueError for
    an impossible date or an unknown time zone.
    """
    zone = _zone(found["offset"], found["zone"])
    near = datetime.fromtimestamp(near_s, zone)
    if found["month"] is None:
        days = [(near + timedelta(days=shift)).timetuple()[:3] for shift in (-1, 0, 1)]
    else:
        month = int(found["month"]) if found["month"].isdecimal() else _MONTHS.index(found["month"].lower()) + 1
        year = int(found["year"] or near.year + round((near.month - month) / 12))
        days = [(year, month, int(found["day"]))]
    hour, minute = int(found["hour"]), int(found["minute"])
    seconds = float((found["second"] or "0").replace(",", "."))
    # The hour in which summer time ends occurs twice.
    minutes = (datetime(*day, hour, minute, tzinfo=zone, fold=fold) for day in days for fold in (0, 1))
    return min((each.timestamp() + seconds for each in minutes), key=lambda unix_s: abs(unix_s - near_s))


def _zone(offset: str | None, name: str | None) -> tzinfo | None:
    """Return the time zone for a UTC `offset` such as "+02:00" or a `name` such as "UTC". None means local time.

    Raises ValueError for a name other than UTC's or the local zone's, because such abbreviations are ambiguous.
    """
    if offset is not None:
        digits = offset[1:].replace(":", "")
        ahead = timedelta(hours=int(digits[:2]), minutes=int(digits[2:] or 0))
        return timezone(-ahead if offset[0] == "-" else ahead)
    if name is not None and name.upper() in ("Z", "UTC", "GMT"):
        return UTC
    if name is not None and name not in time.tzname:
        raise ValueError(name)
    return None
