"""Reads what a corner and titles say about a table's delays: their unit, and whether they are round trips."""

import re
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple
from unicodedata import normalize

from quorbit.network.tables.table_columns import MILLISECONDS, UNKNOWN_TIME_UNIT, name_key
from quorbit.network.tables.table_files import Row, TableError, TableFile

_ONE_WAY: Final = re.compile(r"\b((one|1) ?way|owd)\b")
_ROUND_TRIP: Final = re.compile(r"\b(rtts?|rtd|round ?trips?|pings?|(two|2) ?way)\b")
_HALVED: Final = re.compile(
    r"\bhal(f|ved)\b|\bdivided by (2|two)\b|½|\b1/2\b|[/÷] ?2\b|\b0[.,]5 ?[x×*·]|[x×*·] ?0[.,]5\b"
)
_DELAYS: Final = re.compile(r"\b(latenc|latenz|delay|rtt|rtd|round|ping|(one|1|two|2) ?way|owd)")
_ABOUT_DELAYS: Final = re.compile(rf"{_DELAYS.pattern}|\b(times?\b|values|numbers|units?\b)")
_UNIT_OF: Final = r"( is| are)?,? (in |[(\[])(\w*sec\w*|[mµμun]?s|minutes|hours)\b"
_CLOCK: Final = re.compile(rf"(?i)\b((unix|epoch)( ?time)?(stamp)?|time ?stamp|at_s)s?{_UNIT_OF}")
_TIME_COLUMN: Final = re.compile(rf"(?i)^time{_UNIT_OF}")
_OTHER_TIME: Final = re.compile(r"\b(interval|period|window|time ?out|jitter|spacing|wait|between)")
"""Matches another subject to which a title's unit may belong, as in "Ping interval in seconds"."""
_SHORT_UNIT: Final = re.compile(
    r"\b((?i:latenc\w+|delays?|rtts?|mean|avg|median|p\d\d|unit))[ ,|=]+(s|us|ns)\b(?![-_ ]?\w)"
)
_OTHER_QUANTITY: Final = re.compile(r"(?i)[(\[] ?(km|mi|miles|m|min|h|hops|%|[kmg]bps) ?[)\]]|\b(km|miles)\b")
_SCALED_UNIT: Final = re.compile(
    r"[(\[] ?[x×]? ?(0[.,]0*1|1/10+|10+) ?[mµμun]s ?[)\]]|(?i:\bunits?( of|:| ?=)) ?(0[.,]0*1|1/10+|10+) ?[mµμun]s\b"
)
_CAPITAL_US: Final = re.compile(r"[(\[] ?US ?[)\]]")
"""Matches what may be microseconds, or the United States."""
_OTHER_SCRIPT: Final = re.compile(r"[(\[] ?[^\W\x00-\u024f]+ ?[)\]]")
_NO_UNIT: Final = re.compile(
    r"\bUS\b|\bU\.S\b|\w+://\S+|(?i:\bus[ _](east|west|central)|\b(?!time|delay|rtt|ping|latency)[a-z]+\(s\))"
    r"|(?<![^\s(\[=])(?!\d{4}\b)\d[\d.,]* ?[^\W\d]+"
    r"|(?i:\b(every|over|for|during|at) (?!in )(?-i:[a-z]+) (seconds|minutes|hours))"
    r"|(?i:\b(per|every|each|a|few|several) [^\W\d]+)"
)
"""Matches text that resembles the table's unit but is not: "Latency in the US", "us west", "Region(s)", an address,
"every 10 s" and "per second". It does not match "Time(s)"."""
_SETTING: Final = re.compile(r"[^\W\d]+[)\]]? ?[:=] ?(?=\d)")
"""Matches the end of a setting's name, as in "Pause in seconds: 10"."""
_BEFORE_UNIT: Final = rf"(?:^|\b(?:in|is|are|mean|median) |[(\[_/,:=—–|-] ?|(?:{_DELAYS.pattern}|times?|trips?)\w* )"
"""Matches where a title states a unit. Elsewhere, as in "Latency after some seconds", the word leaves it unclear."""
_PROSE: Final = re.compile(r"(?i)(?<!\bin )(?<![(\[_])(?<![,:] )(?<!^)\b(s|us|ns|sec)\b|(?<![(\[])\bsecond\b")
"""Matches those words of a title that are units only where one is expected: "Measured by us", "Second attempt"."""
_ONLY_UNIT: Final = re.compile(
    r"(?:(?:all|the|values|numbers|times?|units?|latenc\w+|delays?|rtts?|round|trips?|pings?|one|way|are|is|in) )+(\w+)"
)
"""Matches the words of a remark that only states a unit. A longer one may tell how the numbers were converted."""
_IN_UNITED_STATES: Final = re.compile(r"\bin (the )?US\b|(?i:\bthe us\b)")
_WORD: Final = re.compile(r"(?<!['’])(?<![^\W_])(?<![?\ufffd])[?\ufffd]*[^\W_]+(?![^\W_]|-)")
_GARBLED: Final = re.compile(r"(?:[(\[_]|, |\bin )(?:[?\ufffd]+|[ÂÃÎƒ][^\s(\[]{1,3}s) ?(?:[)\]]|$)")


class Label(NamedTuple):
    """The text of a matrix's corner or of a title, and its line."""

    line: int
    text: str

    @classmethod
    def of(cls, row: Row) -> Label:
        return cls(row[0], " ".join(filter(None, row[1])))

    @property
    def words(self) -> str:
        """The text in lower case, with spaces between its words: "rttMs" gives "rtt ms"."""
        return re.sub(r"[-_\s]+", " ", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", self.text)).casefold()

    @property
    def says_round_trips(self) -> bool | None:
        """True for round trips, False for one-way delays, and None if the label names neither."""
        if _ONE_WAY.search(self.words):
            return False
        return not _HALVED.search(self.words) if _ROUND_TRIP.search(self.words) else None

    @property
    def names_both_kinds(self) -> bool:
        return bool(_ONE_WAY.search(self.words) and _ROUND_TRIP.search(self.words) and not _HALVED.search(self.words))


def title_with_kind(titles: Iterable[Label]) -> Label | None:
    """Return a title that says whether the delays are round trips; None if there is none, or if the titles disagree."""
    stating = [title for title in titles if title.says_round_trips is not None]
    if len({title.says_round_trips for title in stating}) != 1 or any(title.names_both_kinds for title in stating):
        return None
    return stating[0]


def unit_of_corner(table: TableFile, corner: Label) -> str:
    """Return the unit that a matrix's corner states, or "". Raises TableError for one that is not understood."""
    unit = _unit_in(corner.text)
    if unit and (_size(unit) == 1 or _is_about_delays(corner, unit)) and not _SCALED_UNIT.search(corner.text):
        return unit
    is_foreign = _ABOUT_DELAYS.search(corner.words) and _OTHER_SCRIPT.search(corner.text)
    is_unclear = (
        _has_unknown_unit(corner.text) or _OTHER_QUANTITY.search(corner.text) or _CAPITAL_US.search(corner.text)
    )
    if is_foreign or is_unclear or _size(unit) != 1:
        text = f'has "{corner.text}" in its corner, whose unit is not understood'
        raise TableError(table.file, corner.line, f'{text}; write "RTT (ms)" or "one way (ms)", with ms, us, ns or s')
    return unit


def unit_of_titles(table: TableFile, titles: Sequence[Label], remedy: str, *, has_times: bool = False) -> str:
    """Return the unit that the `titles` give the delays, or "ms". `has_times` says that a column has times.

    Raises TableError with the `remedy` if they disagree, or if one has another unit that the delays may have.
    """
    stated, doubtful = dict[float, tuple[Label, str]](), list[Label]()
    for title in titles:
        clause = _without_remarks(title, has_times=has_times)
        unit = _unit_in(clause.text)
        if _has_rival_units(clause) or _SCALED_UNIT.search(title.text):
            raise _unclear_title(table, title, remedy)
        if unit and _is_about_delays(clause, unit) and _states(clause, unit, has_times=has_times):
            stated.setdefault(_size(unit), (title, unit))
        elif _size(unit) != 1 or _has_unknown_unit(clause.text):
            doubtful.append(title)
    if len(stated) > 1 or (doubtful and not stated):
        raise _unclear_title(table, [*stated.values()][-1][0] if stated else doubtful[0], remedy)
    return next((unit for _, unit in stated.values()), "ms")


def check_remarks(table: TableFile, unit: str, remarks: Iterable[Label], remedy: str, *, by_name: bool) -> None:
    """Raise TableError with the `remedy` if a remark only states a unit, and that is not `unit`.

    With `by_name`, it must name the delays, because "Times in seconds" may be about something else.
    """
    for remark in remarks:
        if _IN_UNITED_STATES.search(remark.text):
            continue
        found = _ONLY_UNIT.fullmatch(" ".join(re.findall(r"\w+", remark.words)))
        size = MILLISECONDS.get(name_key(found[1])) if found else None
        if size not in (None, _size(unit)) and (_DELAYS.search(remark.words) or not by_name):
            raise TableError(table.file, remark.line, f'says "{remark.text}", but has its delays in {unit}; {remedy}')


def _unclear_title(table: TableFile, title: Label, remedy: str) -> TableError:
    return TableError(table.file, title.line, f'has the title "{title.text}", which leaves the unit unclear; {remedy}')


def _without_remarks(title: Label, *, has_times: bool) -> Label:
    """Remove those words of a title that resemble a unit, but plainly do not concern the delays."""
    text = _SHORT_UNIT.sub(r"\1 (\2)", _CLOCK.sub("", title.text.lstrip("# ")))
    text = _TIME_COLUMN.sub("", text) if has_times else text
    return title._replace(text=_PROSE.sub("", _SETTING.sub("", text)))


def _has_rival_units(title: Label) -> bool:
    """Return True for a title with several units, unless one is ms and no other directly follows a word for delays."""
    sizes = {_size(unit) for unit in _list_units(title.text)}
    attached = re.finditer(rf"(?:{_DELAYS.pattern}|values)\w* (?:in |[(\[])?(?P<unit>\w+)", title.words)
    return len(sizes) > 1 and (1 not in sizes or any(_size(name_key(each["unit"])) != 1 for each in attached))


def _states(title: Label, unit: str, *, has_times: bool) -> bool:
    """Return True if `unit` stands where a unit is expected, and can only be that of the delays. Any "ms" does."""
    if _size(unit) == 1:
        return True
    if _OTHER_TIME.search(title.words) or (has_times and not _DELAYS.search(title.words)):
        return False
    return bool(re.search(rf"{_BEFORE_UNIT}{unit}\b", normalize("NFKC", title.words)))


def with_unit(table: TableFile, cells: Sequence[str], unit: str) -> Sequence[str]:
    """Append a label's `unit` to those `cells` that have a bare number."""
    return cells if _size(unit) == 1 else [f"{cell} {unit}" if table.is_number(cell) else cell for cell in cells]


def _size(unit: str) -> float:
    return MILLISECONDS.get(unit, 1)


def _is_about_delays(label: Label, unit: str) -> bool:
    return bool(_ABOUT_DELAYS.search(label.words)) or name_key(label.text) in (unit, f"in{unit}")


def _words_in(text: str) -> list[str]:
    """Split a label into the words that could be its unit."""
    spaced = re.sub(r"(?<=[a-z]{2})(?=[MUN]s\b|Sec|Mi[cl])", " ", _HALVED.sub(" ", text))
    return _WORD.findall(_NO_UNIT.sub("", spaced))


def _list_units(text: str) -> list[str]:
    keys = (name_key(word) for word in _words_in(text) if word[0].isalnum())
    return [key for key in keys if key in MILLISECONDS]


def _unit_in(text: str) -> str:
    """Return the time unit that a label mentions: ms if it mentions several, and "" if it mentions none."""
    return "" if _GARBLED.search(text) else min(_list_units(text), key=lambda unit: _size(unit) != 1, default="")


def _has_unknown_unit(text: str) -> bool:
    return bool(_SCALED_UNIT.search(text) or _GARBLED.search(text)) or any(
        map(UNKNOWN_TIME_UNIT.fullmatch, _words_in(text))
    )
