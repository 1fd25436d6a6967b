"""Checks that each host in a table of pairs has one name, and that each name stands for one host."""

import re
from collections import Counter
from collections.abc import Collection, Mapping
from difflib import get_close_matches
from operator import itemgetter
from typing import Final

from quorbit.network.tables.table_files import TableError, TableFile
from quorbit.scenario.place_names import city_key, place_key

_TYPO_SIMILARITY, _TYPO_MIN_LENGTH = 0.8, 5
"""Minimum similarity and minimum length at which a location's name is suspected to be a typo of another name."""
_MAX_TYPOS: Final = 5
"""Limit on typo warnings: if more names than this occur only once, the table is assumed to be sparse on purpose."""
_LEAST_FULL_TABLE: Final = 4
"""With fewer hosts, a table that has all pairs but one may well be a chain or a star."""
_SERIAL: Final = re.compile(r"\d+|(?<![^\W_])\w$")
"""Matches what tells the hosts of one series apart, as in "node2" and "node-b"."""


def two_spellings_error(table: TableFile, line: int, one: str, other: str) -> TableError:
    text = f'has "{one}" and "{other}", which seem to be one host; spell it in one way, or give the delay between them'
    return TableError(table.file, line, text)


def check_names(table: TableFile, lines: Mapping[tuple[str, str], int], apart: Collection[tuple[str, str]]) -> None:
    """Raise TableError if a name has lost its letters, or if two differ only as "Zürich" and "Zurich" do.

    `lines` has the first line of each pair. The pairs `apart` have a delay or a link, so they are two hosts.
    """
    first_lines: dict[str, int] = {}
    for pair, line in sorted(lines.items(), key=itemgetter(1)):
        for name in pair:
            first_lines.setdefault(name, line)
    first_names: dict[str, str] = {}
    for name, line in first_lines.items():
        table.check_name(line, name)
        other = first_names.setdefault(city_key(name), name)
        if place_key(other) != place_key(name) and (name, other) not in apart and (other, name) not in apart:
            raise two_spellings_error(table, line, name, other)


def check_typos(table: TableFile, lines: Mapping[tuple[str, str], int]) -> None:
    """Warn of a name that occurs only once and resembles another. `lines` has the first line of each pair.

    Raises TableError instead if the other name would fill the only gap in the table.
    """
    times = Counter(*line for line in lines)
    alone = [place for place in times if times[place] == 1 and len(place) >= _TYPO_MIN_LENGTH]
    for place in alone if len(alone) <= _MAX_TYPOS else ():
        (pair,) = (pair for pair in lines if place in pair)
        others = [other for other in times if times[other] > 1 and other not in pair]
        for close in get_close_matches(place, others, n=1, cutoff=_TYPO_SIMILARITY):
            mended = {(close if one == place else one, close if other == place else other) for one, other in lines}
            if len(mended) == len(lines) and _is_full(mended) and _SERIAL.sub("", place) != _SERIAL.sub("", close):
                raise two_spellings_error(table, lines[pair], place, close)
            text = f'"{place}" occurs only on this line; did you mean "{close}"?'
            table.warnings.append(f"{table.file}:{lines[pair]}: {text}")


def _is_full(pairs: Collection[tuple[str, str]]) -> bool:
    """Return True if all hosts are paired with each other, either all once or all in both directions."""
    hosts = len({*pair for pair in pairs})
    times = Counter(frozenset(pair) for pair in pairs if pair[0] != pair[1])
    return hosts >= _LEAST_FULL_TABLE and len(times) == hosts * (hosts - 1) // 2 and len(set(times.values())) == 1
