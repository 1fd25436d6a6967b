"""Reads what a corner and titles say about a table's delays: their unit, and whether they are round trips."""

import re
from collections.abc import Iterable, Sequence
from itertools import pairwise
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
_TIME: Final = re.compile(r"\btimes?\b")
_OTHER_TIME: Final = re.compile(
    r"(?i)\b((unix|epoch)( ?time)?(stamp)?|time ?stamp|clock|at_s|uptime|interval|period|duration|window|time ?out)s?"
    r"( is| are)?,? (in |[(\[])?(\w*sec\w*|[mµμun]?s|minutes|hours)\b"
)
"""Matches what a title says of other times than delays, as in "Ping interval in seconds"."""
_OTHER_QUANTITY: Final = re.compile(r"(?i)[(\[] ?(km|mi|miles|m|min|h|hops|%|[kmg]bps) ?[)\]]|\b(km|miles)\b")
_SCALED_UNIT: Final = re.compile(
    r"[(\[] ?[x×]? ?(0[.,]0*1|1/10+|10+) ?[mµμun]s ?[)\]]|(?i:\bunits?( of|:| ?=)) ?(0[.,]0*1|1/10+|10+) ?[mµμun]s\b"
)
_OTHER_SCRIPT: Final = re.compile(r"[(\[] ?[^\W\x00-\u024f]+ ?[)\]]")
_NO_UNIT: Final = re.compile(
    r"\bUS\b|\bU\.S\b|\w+://\S+|(?i:\bus[ _](east|west|central)|\b(?!time|delay|rtt|ping|latency)[a-z]+\(s\))"
    r"|(?<![^\s(\[=])(?!\d{4}\b)\d[\d.,]* ?[^\W\d]+"
    r"|(?i:\b(every|over|for|during) (?!in )[^\W\d]+ (seconds|minutes|hours)|\b(per|every|each|a|few|several) [^\W\d]+)"
)
"""Matches text that resembles the table's unit but is not: "Latency in the US", "us west", "Region(s)", an address,
"every 10 s" and "per second". It does not match "Time(s)"."""
_SETTING: Final = re.compile(r"[^\W\d]+[)\]]? ?[:=] ?(?=\d)")
"""Matches the end of a setting's name, as in "Pause in seconds: 10"."""
_BEFORE_UNIT: Final = rf"(?:^|\bin |[(\[_/] ?|[,:=-] ?|(?:{_DELAYS.pattern}|times?|trips?)\w* )"
"""Matches where a title states a unit. Elsewhere, as in "Latency after some seconds", the word leaves it unclear."""
_PROSE: Final = re.compile(r"(?i)(?<!\bin )(?<![(\[_])(?<![,:] )(?<!^)\b(s|us|ns|sec)\b|(?<![(\[])\bsecond\b")
"""Matches those words of a title that are units only where one is expected: "Measured by us", "Second attempt"."""
_WORD: Final = re.compile(r"(?<!['’])(?<![^\W_])(?<![?\ufffd])[?\ufffd]*[^\W_]+(?![^\W_]|-)")
_GARBLED: Final = re.compile(r"(?:[(\[_]|, |\bin )(?:[?\ufffd]+|[ÂÃÎƒ][^\s(\[]{1,3}s) ?(?:[)\]]|$)")


class Label(NamedTuple):
    """The text of a matrix's corner or of a title, and its line."""

    line: int
    text: str

    @classmethod
    def of(cls, row: Row) -> "Label":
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
    if is_foreign or _has_unknown_unit(corner.text) or _OTHER_QUANTITY.search(corner.text) or _size(unit) != 1:
        text = f'has "{corner.text}" in its corner, whose unit is not understood'
        raise TableError(table.file, corner.line, f'{text}; write "RTT (ms)" or "one way (ms)", with ms, us, ns or s')
    return unit


def unit_of_titles(table: TableFile, titles: Sequence[Label], remedy: str, *, has_times: bool = False) -> str:
    """Return the unit that the `titles` give the delays, or "ms". `has_times` says that a column has times.

    Raises TableError with the `remedy` if they disagree, or if one has another unit that the delays may have.
    """
    of_delays, of_values, doubtful = dict[float, tuple[Label, str]](), dict[float, tuple[Label, str]](), list[Label]()
    for title in titles:
        if _SCALED_UNIT.search(title.text):
            doubtful.append(title)
            continue
        for clause in _split_clauses(title):
            unit, names_delays = _unit_in(clause.text), _DELAYS.search(clause.words)
            if has_times and _TIME.search(clause.words) and not names_delays:
                continue
            if unit and _is_about_delays(clause, unit) and _states(clause, unit):
                (of_delays if names_delays else of_values).setdefault(_size(unit), (title, unit))
            elif _size(unit) != 1 or _has_unknown_unit(clause.text):
                doubtful.append(title)
    stated = list((of_delays or of_values).values())
    if len(stated) > 1 or (doubtful and not stated):
        title = stated[-1][0] if stated else doubtful[0]
        text = f'has the title "{title.text}", which leaves the unit unclear'
        raise TableError(table.file, title.line, f"{text}; {remedy}")
    return stated[0][1] if stated else "ms"


def _split_clauses(title: Label) -> list[Label]:
    """Return a title without its remarks on other things. One with several units is split after each."""
    text = _PROSE.sub("", _SETTING.sub("", _OTHER_TIME.sub("", title.text.lstrip("# "))))
    ends = [word.end() for word in _WORD.finditer(text) if name_key(word[0]) in MILLISECONDS]
    clauses = [text[begin:end] for begin, end in pairwise([0, *ends[:-1], len(text)])]
    has_several = sum(bool(_unit_in(each)) for each in clauses) > 1
    return [title._replace(text=each) for each in (clauses if has_several else [text])]


def _states(clause: Label, unit: str) -> bool:
    """Return True if `unit` stands where a unit is expected. The default, ms, may stand anywhere."""
    return _size(unit) == 1 or bool(re.search(rf"{_BEFORE_UNIT}{unit}\b", normalize("NFKC", clause.words)))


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


def _unit_in(text: str) -> str:
    """Return the time unit that a label mentions: ms if it mentions several, and "" if it mentions none."""
    keys = (name_key(word) for word in _words_in(text) if word[0].isalnum())
    units = [key for key in keys if key in MILLISECONDS]
    return "" if _GARBLED.search(text) else min(units, key=lambda unit: _size(unit) != 1, default="")


def _has_unknown_unit(text: str) -> bool:
    return bool(_SCALED_UNIT.search(text) or _GARBLED.search(text)) or any(
        map(UNKNOWN_TIME_UNIT.fullmatch, _words_in(text))
    )
