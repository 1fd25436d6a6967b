"""Types of scenario values, with their valid ranges and error messages.

Each type has an `Allowed` or `Choice` annotation, which replaces pydantic's error by one "must be …" message.
Validation is strict: `true` is not 1, and `"5"` is not 5. Integers are accepted where numbers are expected.
"""

import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from difflib import get_close_matches
from pathlib import Path
from typing import Annotated, Any, Final, Literal, get_args

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    GetCoreSchemaHandler,
    Strict,
    ValidationError,
    ValidationInfo,
    WithJsonSchema,
)
from pydantic_core import CoreSchema, PydanticCustomError, core_schema

from quorbit.network.key_declarations import Values
from quorbit.network.space.ground import LONGEST_ACCESS_MS
from quorbit.network.tables.text_files import CONTROL_CHARACTERS, Files
from quorbit.scenario.value_lists import values_of

MISTAKE = "scenario_mistake"
"""The pydantic error type that marks Quorbit's own validation messages."""


def mistake(text: str) -> PydanticCustomError:
    """Create a pydantic validation error whose message is exactly `text`."""
    return PydanticCustomError(MISTAKE, "{text}", {"text": text})


def did_you_mean(word: str, menu: tuple[str, ...], likeness: float = 0.6) -> str:
    """Return a hint such as `, did you mean "plus_grid"?` if an entry of `menu` resembles `word`, else ""."""
    close = get_close_matches(word, menu, n=1, cutoff=likeness)
    return f', did you mean "{close[0]}"?' if close else ""


def in_short[Item](items: Sequence[Item], most: int, text: Callable[[Item], str] = str) -> str:
    """List the first `most` items and count the others: `a, b and 3 more`."""
    more = f" and {len(items) - most:,} more" if len(items) > most else ""
    return ", ".join(map(text, items[:most])) + more


def unknown_name_message(name: str, kind: str, known: Sequence[str]) -> str:
    """Format the error for an unknown name, with a suggestion or the known names: `no shell is called "s2", did you
    mean "s1"?`."""
    hint = did_you_mean(name, tuple(known))
    if not hint:
        shown = ", ".join(known[:5]) + (", …" if len(known) > 5 else "")
        hint = f"; there is {shown or 'none'}"
    return f'no {kind} is called "{name}"{hint}'


_SURROGATES = re.compile("[\ud800-\udfff]")
"""Matches the surrogates that Python substitutes for command-line bytes that are not valid UTF-8."""
_LONGEST_TEXT = 4_000
_LONGEST_ARGUMENT = 131_071
"""Linux's limit on the length of one command-line argument."""
_MAX_NESTING = 20


class Verbatim:
    """Marks a key whose strings are passed to other programs. They may be long and contain control characters."""


def invalid_value_reason(value: object, depth: int = 0, *, verbatim: bool = False) -> str | None:
    """Return an error message if no scenario key could accept `value`, else None.

    That covers overlong or unprintable text, integers beyond 64 bits, and deep nesting. With `verbatim`, text may be
    longer and contain control characters, because it is passed to another program.
    """
    longest = _LONGEST_ARGUMENT if verbatim else _LONGEST_TEXT
    match value:
        case str() if len(value) > longest:
            return f"has {len(value):,} characters; no text may have more than {longest:,}"
        case str() if _SURROGATES.search(value):
            return "must be UTF-8"
        case str() if found := re.search("\0", value) if verbatim else CONTROL_CHARACTERS.search(value):
            return f"must not have control characters; it has {ascii(found.group())[1:-1]}"
        case int() if not -(2**63) <= value < 2**63:
            return "must fit into 64 bits, as all integers in TOML do"
        case dict() | list() if depth == _MAX_NESTING:
            return f"must not be nested more than {_MAX_NESTING} deep"
        case dict() | list():
            parts = (*value, *value.values()) if isinstance(value, dict) else value
            return next(
                (why for part in parts if (why := invalid_value_reason(part, depth + 1, verbatim=verbatim))), None
            )
        case _:
            return None


@dataclass(frozen=True)
class Allowed:
    """A type annotation that replaces pydantic's validation errors by the message "must be `phrase`"."""

    phrase: str
    kind: str = "a number"
    most: tuple[float, str] | None = None
    """A technical upper limit, as (value, wording). Realistic values are far below it, so the reference omits it."""
    least: tuple[float, str] | None = None
    """A technical lower limit on positive values, as (value, wording)."""

    def __get_pydantic_core_schema__(self, source: object, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.no_info_wrap_validator_function(self._check, handler(source))

    def _check(self, value: object, inner: core_schema.ValidatorFunctionWrapHandler) -> object:
        if self.most is not None and isinstance(value, int | float) and value > self.most[0]:
            raise mistake(f"must be at most {self.most[1]}")
        if self.least is not None and isinstance(value, float) and 0 < value < self.least[0]:
            raise mistake(f"must be at least {self.least[1]}")
        try:
            return inner(value)
        except ValidationError as error:
            reason = error.errors()[0]["type"]
        if _fits_without_quotes(value, inner):
            raise mistake("has entries that are text; write the numbers without quotes")
        is_refused_text = reason == MISTAKE and isinstance(value, str)  # by an inner type with its own message
        wrong_type = reason.endswith("_type") or reason == "int_from_float" or is_refused_text
        wanted = ", ".join(filter(None, (self.kind, self.phrase))) if wrong_type else self.phrase
        raise mistake(f"must be {wanted}")


def _fits_without_quotes(value: object, validate: Callable[[object], object]) -> bool:
    """Return True if `value` is a list or a table that would be valid if its entries were not in quotes."""

    def unquoted(entry: object) -> object:
        return float(entry) if isinstance(entry, str) else entry

    if not isinstance(value, list | tuple | dict):
        return False
    try:
        if isinstance(value, dict):
            validate({key: unquoted(entry) for key, entry in value.items()})
        else:
            validate([unquoted(entry) for entry in value])
    except ValueError:
        return False
    return True


@dataclass(frozen=True)
class Choice:
    """A pydantic annotation that allows only the strings in `menu`, by default those of the annotated `Literal`.

    `instead` has (common wrong value, advice) pairs for the error message.
    """

    menu: tuple[str, ...] = ()
    instead: tuple[tuple[str, str], ...] = ()
    advise: Callable[[str], str] | None = None
    """A function that returns a whole message for some wrong values, and "" for the others."""

    def __get_pydantic_core_schema__(self, source: object, handler: GetCoreSchemaHandler) -> CoreSchema:
        menu = self.menu or get_args(source)

        def check(value: object, inner: core_schema.ValidatorFunctionWrapHandler) -> object:
            try:
                return inner(value)
            except ValidationError:
                raise mistake(self.refusal(value, menu)) from None

        schema = core_schema.literal_schema(list(self.menu)) if self.menu else handler(source)
        return core_schema.no_info_wrap_validator_function(check, schema)

    def refusal(self, value: object, menu: tuple[str, ...]) -> str:
        """Format the error message for a `value` that is not in `menu`."""
        names = ", ".join(f'"{name}"' for name in menu)
        allowed = f"one of {names}" if len(menu) > 1 else names
        if (other := dict(self.instead).get(str(value))) is not None:
            return f"is not a valid choice: write {other}"
        if self.advise is not None and (advice := self.advise(str(value))):
            return advice
        return f"must be {allowed}{did_you_mean(str(value), menu)}"


MOST_FILES: Final = 20_000
_HIDDEN_FILE: Final = re.compile(r"\.|~\$|(Thumbs\.db|desktop\.ini)$")
_NO_DATA_FILE: Final = re.compile(
    r"""
    .+ (\.(bak|backup|old|orig|save|tmp)\d* | ~) | \#.+\#  # backups of editors and of patch
    | (readme|notes?|licen[cs]e|changelog|todo) (\.(md|txt|rst))?  # other .md and .txt files may hold data
    | .+ Zone\.Identifier  # Windows marks downloads so, and WSL shows the mark as a file
    """,
    re.IGNORECASE | re.VERBOSE,
)


@dataclass(frozen=True)
class PathOr:
    """A type annotation that accepts one of `names` or an existing file. Relative paths start from the scenario's
    folder."""

    names: tuple[str, ...] = ()
    what: str = "a file"
    endings: tuple[str, ...] = ("",)
    """The accepted file extensions, which distinguish a file from a misspelt entry of `names`."""

    def __get_pydantic_core_schema__(self, source: object, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.with_info_before_validator_function(self._find, handler(source))

    def _find(self, value: object, info: ValidationInfo) -> object:
        if value in self.names:
            return value
        if not isinstance(value, str | Path) or not str(value).lower().endswith(self.endings) or not str(value):
            raise mistake(self._wanted(value))
        return existing_file(Path(value), info.context)

    def _wanted(self, value: object) -> str:
        if not self.names:
            return f"must be {self.what}"
        menu = ", ".join(f'"{name}"' for name in self.names)
        return f"must be one of {menu}, or {self.what}{did_you_mean(str(value), self.names)}"


def existing_file(path: Path, context: Mapping[str, Any] | None) -> Path:
    """Return the absolute path of a scenario's data file, and raise a validation error if the file does not exist.

    A relative path starts at `context["folder"]`, or else at the working directory. `context["stored"]` skips the
    check, because a finished run's files may be gone.
    """
    context = context or {}
    absolute: Path = (context.get("folder", Path()) / path).absolute()
    if context.get("stored"):
        return absolute
    if os.path.isdir(absolute):
        raise mistake("must be a file, this is a folder")
    if not os.path.isfile(absolute):  # unlike `Path.is_file`, this does not raise on invalid names
        raise mistake("no such file" if path.is_absolute() else f"no such file in {absolute.parent}")
    return absolute


def _existing_files(value: object, info: ValidationInfo) -> Files:
    """Resolve a file, a folder or a list of these. A folder stands for all its files, in the order of their names."""
    names: Sequence[Any] = value if isinstance(value, list | tuple) else [value]
    if not names or not all(isinstance(name, str | Path) and str(name) for name in names):
        raise mistake("must be the name of a file or a folder in quotes, or a list of them")
    context, files = info.context or {}, list[Path]()
    for name in names:
        folder = (context.get("folder", Path()) / name).absolute()
        if context.get("stored") or not os.path.isdir(folder):
            if len(names) > 1 and not context.get("stored") and not os.path.isfile(folder):
                raise mistake(f"no such file: {folder}")
            files.append(existing_file(Path(name), context))
        else:
            files += _data_files_in(folder, context.get("warnings", []))
    distinct = tuple(dict.fromkeys(files))
    return distinct[0] if len(distinct) == 1 else distinct


def _data_files_in(folder: Path, warnings: list[str]) -> list[Path]:
    """List a folder's files without backups and notes, which are named in `warnings`."""
    inside = _files_in(folder)
    if not inside:
        raise mistake(f"the folder {folder} has no files")
    skipped = [str(file.relative_to(folder)) for file in inside if _NO_DATA_FILE.fullmatch(file.name)]
    if len(skipped) == len(inside):  # then these must be the files that the user means
        return inside
    if skipped:
        names = in_short([name if name.isprintable() else ascii(name) for name in skipped], 5)
        warnings.append(f"{folder}: backups, notes and download marks are skipped: {names}; to read one, rename it")
    return [file for file in inside if not _NO_DATA_FILE.fullmatch(file.name)]


def _files_in(folder: Path) -> list[Path]:
    """List the files in and below a folder, without the hidden ones that file managers leave there."""
    found: list[Path] = []
    for parent, folders, names in os.walk(folder):
        folders[:] = [name for name in folders if not name.startswith((".", "__MACOSX"))]
        found += (Path(parent, name) for name in names if not _HIDDEN_FILE.match(name))
        if len(found) > MOST_FILES:
            raise mistake(f"the folder {folder} has more than {MOST_FILES:,} files; join them into fewer")
    return sorted(found)


def _existing_folder(value: object, info: ValidationInfo) -> Path:
    """Resolve a path against the scenario's folder, and check that it is an existing folder."""
    if not isinstance(value, str | Path) or not str(value):
        raise mistake("must be the name of a folder in quotes")
    context = info.context or {}
    absolute: Path = (context.get("folder", Path()) / value).absolute()
    if not context.get("stored") and not os.path.isdir(absolute):
        raise mistake("no such folder")
    return absolute


Text = Annotated[str, Strict(), Allowed("", kind="text in quotes")]
Sentences = Annotated[Text, AfterValidator(lambda text: " ".join(text.split()))]
"""Text in which line breaks are replaced by spaces."""
TableName = Annotated[
    str,
    Strict(),
    Field(pattern=r"^[A-Za-z][A-Za-z0-9_]*$"),
    Allowed("a name of letters, digits and underscores that begins with a letter", kind="text in quotes"),
]
Name = Annotated[
    str,
    Strict(),
    Field(pattern=r"^[^\s/~]+$"),
    Allowed("a name without spaces, slashes or tildes", kind="text in quotes"),
]
PlaceName = Annotated[
    str,
    Strict(),
    Field(pattern=r"^[^\s/~]+( [^\s/~]+)*$"),
    Allowed("a name without slashes or tildes, such as New York", kind="text in quotes"),
]
_NameOrNumber = Annotated[str, Strict(), BeforeValidator(lambda name: str(name) if type(name) is int else name)]
OtherNames = Annotated[
    Mapping[str, _NameOrNumber],
    Allowed("", kind='a table of names, such as { "Lark One" = "fleet/00/00" }'),
    WithJsonSchema({"type": "object", "additionalProperties": {"type": ["string", "integer"]}}),
]
NodeNames = Annotated[
    tuple[_NameOrNumber, ...],
    Allowed("", kind='a list of node names or numbers, such as ["mars", "earth"] or [1, 2]'),
    WithJsonSchema({"type": "array", "items": {"anyOf": [{"type": "string"}, {"type": "integer"}]}}),
]
Flag = Annotated[bool, Strict(), Allowed("true or false", kind="")]


def whole(value: object) -> object:
    """Convert a float with an integer value, such as 4.0, to an int. Return other values unchanged."""
    return int(value) if isinstance(value, float) and value.is_integer() else value


AS_INTEGER = BeforeValidator(whole)
"""Annotation that lets an integer key accept floats such as 4.0."""
_INTEGER = "an integer"
Seed = Annotated[int, Strict(), Field(ge=0, lt=2**63), Allowed("0 or more", kind=_INTEGER), AS_INTEGER]
# Sums of these, such as all bytes of a run, still fit into 64 bits.
_TRILLION: Final = (10**12, "1,000,000,000,000")
Count = Annotated[int, Strict(), Field(ge=1), Allowed("at least 1", _INTEGER, _TRILLION), AS_INTEGER]
SignatureSize = Annotated[
    int, Strict(), Field(ge=1, le=100_000), Allowed("between 1 and 100,000 bytes", _INTEGER), AS_INTEGER
]
Integer = Annotated[int, Strict(), Allowed("", kind=_INTEGER), AS_INTEGER]
NonNegativeInteger = Annotated[int, Strict(), Field(ge=0), Allowed("0 or more", _INTEGER, _TRILLION), AS_INTEGER]

MAX_TIME_S: Final = 1e9
"""Upper limit in seconds on any time in a scenario. Times are 64-bit nanoseconds, which overflow after 292 years."""
MAX_TIME_TEXT: Final = "1,000,000,000 seconds, about 32 years"
_SECONDS, _MS, _US = ((MAX_TIME_S * parts, MAX_TIME_TEXT) for parts in (1, 1e3, 1e6))
_FINITE_POSITIVE = Field(gt=0, allow_inf_nan=False)
_FINITE_OR_ZERO = Field(ge=0, allow_inf_nan=False)
Duration = Annotated[float, Strict(), _FINITE_POSITIVE, Allowed("more than 0 seconds", most=_SECONDS)]
Interval = Annotated[float, Strict(), Field(gt=0), Allowed("more than 0 seconds (inf: never again)")]
Instant = Annotated[float, Strict(), _FINITE_OR_ZERO, Allowed("0 seconds or more", most=_SECONDS)]
Acquisition = Annotated[float, Strict(), Field(ge=0, le=3600), Allowed("between 0 and 3,600 seconds")]
Milliseconds = Annotated[float, Strict(), _FINITE_POSITIVE, Allowed("more than 0 ms", most=_MS)]
# Timeouts need a minimum: with a timeout of 0 ns, virtual time would never advance.
TimeoutMs = Annotated[float, Strict(), Field(ge=0.001, allow_inf_nan=False), Allowed("0.001 ms or more", most=_MS)]
MillisecondsOrZero = Annotated[float, Strict(), _FINITE_OR_ZERO, Allowed("0 ms or more", most=_MS)]
MicrosecondsOrZero = Annotated[float, Strict(), _FINITE_OR_ZERO, Allowed("0 µs or more", most=_US)]
AccessTime = Annotated[
    float, Strict(), Field(ge=0, le=LONGEST_ACCESS_MS), Allowed(f"between 0 and {LONGEST_ACCESS_MS:,.0f} ms")
]
# This time is part of route delays, which are exact only up to 2,199 s.
HopTime = Annotated[float, Strict(), Field(ge=0, le=1e6), Allowed("between 0 and 1,000,000 µs")]
Share = Annotated[float, Strict(), Field(ge=0, le=1), Allowed("between 0 and 1")]
_SHARE_SCHEMA = {"type": "number", "minimum": 0, "maximum": 1}
Shares = Annotated[
    tuple[Share, ...],
    BeforeValidator(lambda value: value if isinstance(value, list | tuple) else (value,)),
    Field(min_length=1),
    Allowed("a share between 0 and 1, or a list of them", kind=""),
    WithJsonSchema({"anyOf": [_SHARE_SCHEMA, {"type": "array", "items": _SHARE_SCHEMA, "minItems": 1}]}),
]
PositiveShare = Annotated[float, Strict(), Field(gt=0, le=1), Allowed("more than 0 and at most 1")]
# Sums and ratios of these are still finite.
_HUGE, _TINY = (1e100, "1e100"), (1e-100, "1e-100")
Positive = Annotated[float, Strict(), _FINITE_POSITIVE, Allowed("more than 0", most=_HUGE, least=_TINY)]
Weight = Annotated[float, Strict(), _FINITE_OR_ZERO, Allowed("0 or more", most=_HUGE, least=_TINY)]
Weights = Annotated[
    Weight | Annotated[tuple[Weight, ...], Field(min_length=1)],
    Allowed("0 or more", kind="a number or a list of them", most=_HUGE, least=_TINY),
]
CityShares = Annotated[
    Mapping[str, Positive],
    Field(min_length=1),
    Allowed("a table of cities with numbers above 0, such as { Frankfurt = 3, Tokyo = 1 }", kind=""),
]
TimeScale = Annotated[
    Annotated[float, Strict(), _FINITE_POSITIVE] | Literal["auto"],
    Allowed('more than 0, or "auto"', most=_HUGE, least=(1e-6, "1e-6")),
]
PerSecond = Annotated[float, Strict(), _FINITE_OR_ZERO, Allowed("0 or more per second", most=_TRILLION)]
_GBPS, _MBPS = ((rate, f"{rate:g}, a bit in 1,000 seconds") for rate in (1e-12, 1e-9))
Gigabits = Annotated[float, Strict(), Field(gt=0), Allowed("more than 0 Gbit/s (inf: no limit)", least=_GBPS)]
Megabytes = Annotated[float, Strict(), Field(gt=0), Allowed("more than 0 MB (inf: no limit)")]
Burst = Annotated[float, Strict(), Field(gt=0, le=1e6), Allowed("more than 0 MB, and at most 1,000,000 MB")]
Megabits = Annotated[float, Strict(), Field(gt=0), Allowed("more than 0 Mbit/s (inf: no limit)", least=_MBPS)]
UplinkRates = Annotated[
    Megabits | Annotated[tuple[Megabits, ...], Field(min_length=1)],
    Allowed("more than 0 Mbit/s (inf: no limit)", kind="a number or a list of them", least=_MBPS),
]

_ALTITUDE_SCHEMA = {"type": "number", "minimum": 120, "maximum": 50_000}


def _expand_altitudes(value: object) -> object:
    """Convert a list of altitudes, or a range such as "500..2000:50", to a tuple; leave a single one as it is."""
    if isinstance(value, str):
        try:
            values = values_of(value)
        except ValueError as error:
            raise mistake(str(error)) from None
        try:
            return tuple(map(float, values))
        except ValueError:
            raise mistake('must be a number, a list of numbers, or a range such as "500..2000:50"') from None
    return tuple(value) if isinstance(value, list) else value


# SGP4's mean elements are not valid outside these altitudes. Element sets are filtered by the same limits.
_Altitude = Annotated[float, Strict(), Field(ge=120, le=50_000)]
Altitudes = Annotated[
    _Altitude | Annotated[tuple[_Altitude, ...], Field(min_length=1)],
    Allowed("between 120 and 50,000 km above the equator", kind="a number or a list of them"),
    BeforeValidator(_expand_altitudes),
    WithJsonSchema(
        {"anyOf": [_ALTITUDE_SCHEMA, {"type": "array", "items": _ALTITUDE_SCHEMA, "minItems": 1}, {"type": "string"}]}
    ),
]
Inclination = Annotated[
    Annotated[float, Strict(), Field(ge=0, le=180)] | Literal["sun_synchronous"],
    Allowed('between 0 and 180 degrees, or "sun_synchronous"'),
]
LocalTime = Annotated[
    str, Strict(), Field(pattern=r"^([01]\d|2[0-3]):[0-5]\d$"), Allowed('a time of day such as "18:00"', kind="")
]
Spacing = Annotated[float, Strict(), Field(gt=0, le=180), Allowed("more than 0 and at most 180 degrees")]
Strides = Annotated[tuple[Count, ...], Allowed("", kind="a list of positive integers, such as [1, 3, 9]")]
Latitude = Annotated[float, Strict(), Field(ge=-90, le=90), Allowed("between -90 and 90 degrees")]
Longitude = Annotated[
    float,
    Strict(),
    Field(ge=-180, le=360),
    Allowed("between -180 and 360 degrees"),
    AfterValidator(lambda east_deg: round(east_deg - 360, 12) if east_deg > 180 else east_deg),
]
Elevation = Annotated[float, Strict(), Field(ge=-90, lt=90), Allowed("from -90 to less than 90 degrees")]
_Azimuth = Annotated[float, Strict(), Field(ge=0, le=360)]
Horizon = Annotated[
    tuple[tuple[_Azimuth, Annotated[float, Strict(), Field(ge=-90, le=90)]], ...],
    Field(min_length=1),
    Allowed("a list of [azimuth, elevation] pairs in degrees, azimuths from 0 to 360, such as [[0, 5], [90, 12]]", ""),
]
PolarCutoff = Annotated[float, Strict(), Field(gt=0, le=90), Allowed("more than 0 and at most 90 degrees")]
Angle = Annotated[float, Strict(), Field(ge=-360, le=360), Allowed("between -360 and 360 degrees")]
StationAltitude = Annotated[
    float, Strict(), Field(ge=-500, le=100_000), Allowed("between -500 and 100,000 m above the ellipsoid")
]
Range = Annotated[float, Strict(), Field(gt=0), Allowed("more than 0 km (inf: no limit)", least=_TINY)]
Grazing = Annotated[
    float, Strict(), _FINITE_OR_ZERO, Allowed("0 km or more above a sphere of 6,378.137 km", most=_HUGE)
]

TABLE_ENDINGS: Final = (".csv", ".tsv", ".txt", ".md", ".json")
ENDING: Final = " (a file name ending in .csv, .tsv, .txt, .md or .json)"
Terrestrial = Annotated[
    Literal["none", "fibre"] | Path,
    PathOr(("none", "fibre"), f"a table of round-trip times{ENDING}", TABLE_ENDINGS),
]
DataFile = Annotated[Path, PathOr(what="a file name in quotes")]
DataFiles = Annotated[Files, BeforeValidator(_existing_files)]
Folder = Annotated[Path, BeforeValidator(_existing_folder), WithJsonSchema({"type": "string", "format": "folder"})]

VALUES: Final[Mapping[Values, Any]] = {
    "count": Count,
    "count or 0": NonNegativeInteger,
    "ms": Milliseconds,
    "ms or 0": MillisecondsOrZero,
    "positive share": PositiveShare,
    "file": DataFile,
}
"""The validated type for each kind of value that a declared option (`Key.values`) can have."""


def milliseconds(value: float) -> int:
    return round(value * 1e6)


def seconds(value: float) -> int:
    return round(value * 1e9)


def _to_utc(value: object) -> datetime:
    """Convert a TOML date or date-time to a timezone-aware UTC datetime. A value without an offset is taken as UTC."""
    if isinstance(value, date) and not isinstance(value, datetime):
        value = datetime.combine(value, time())
    if not isinstance(value, datetime):
        raise mistake("must be a date and time without quotes, such as 2026-11-22T00:00:00Z")
    try:
        return value.replace(tzinfo=UTC) if value.tzinfo is None else value.astimezone(UTC)
    except OverflowError:
        raise mistake("must lie in the years 1 to 9999 in UTC") from None


# JSON has no type for a TOML date-time; calling it a string would ask for quotes.
DateTime = Annotated[datetime, BeforeValidator(_to_utc), WithJsonSchema({"format": "date-time"})]
