"""Finds and reads the stakes in a table of validators. Stakes are relative, so any unit serves."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from copy import replace
from math import inf
from typing import Final, NamedTuple

from quorbit.network.tables.table_columns import Column, Header, Match, name_key
from quorbit.network.tables.table_files import TableFile
from quorbit.network.tables.written_numbers import UnclearNumberError, WrittenNumbers

STAKE: Final = Column(
    "weight",
    fallbacks=("stake", "voting power", "stake weight", "active stake", "activated stake"),
    perhaps=("votes",),
)
_UNITS: Final = "sol|lamports|eth|gwei|wei|ada|lovelace|atom|dot|avax|sui|apt|near|tokens|coins|percent|pct|share"
_HEADING_WITH_UNIT: Final = re.compile(
    rf"(?i:((active|activated|total)[ _]?)?(stake|voting[ _]?power)([ _]in)?)[ _]*"
    rf"([(\[]?(?i:{_UNITS})[)\]]?|[(\[](?!AP[RY])[A-Z]{{2,5}}[)\]])"
)
"""Matches a heading such as `Stake (SOL)` or `active_stake_sol`. Any ticker counts if it is in brackets."""
_AMOUNT: Final = re.compile(r"([$€₳◎]?) *(.*\d) *(?i:([kmbt]|million|billion)(?![a-z]))? *(%|[A-Za-z]*)")
"""Matches a currency sign, a number, a multiplier and a unit, as in `1.2M SOL`."""
_ANY_AMOUNT: Final = re.compile(r"[^\w\-#<]{0,2}\d[\d.,'’ ]*\D*")
"""Matches an amount in any unit and notation, but no negative number, error value or bound such as "<0.01"."""
_MULTIPLIERS: Final = {"k": 1e3, "m": 1e6, "million": 1e6, "b": 1e9, "billion": 1e9, "t": 1e12}


class _Amount(NamedTuple):
    number: str
    multiplier: float = 1.0
    unit: str = ""


def is_weight(header: Header) -> bool:
    """Return True if the stakes are under the key's own name, and not under one that may mean something else."""
    return STAKE.name in header.places and name_key(header.names[header.places[STAKE.name]]) == STAKE.name


def with_stake_column(header: Header) -> Header:
    """Return `header` with one column of stakes, if it has any. Amounts are preferred to rounded percentages."""
    if is_weight(header):
        return header
    places = [match.place for match in header.matches.get(STAKE.name, ())]
    places = places or [place for place, name in enumerate(header.names) if _HEADING_WITH_UNIT.fullmatch(name)]
    if not places:
        return header
    best = min(places, key=lambda place: bool(re.search("(?i)%|percent|pct|share", header.names[place])))
    return replace(header, matches={**header.matches, STAKE.name: [Match(best, "")]})


def hint_at_stakes(table: TableFile) -> None:
    """Tell what to call the unread columns that may hold stakes."""
    for name, hint in table.unread.items():
        if not hint and re.search("(?i)stake|voting.?power", name):
            table.unread[name] = f"call it {STAKE.name} if it is that"


def read_stakes(table: TableFile, cells: Sequence[str], other_numbers: Iterable[str]) -> list[float | None]:
    """Return the stake in each cell; None unless it is 0, or a positive number in the unit that most cells have.

    `other_numbers` are cells of the same table, which help to tell its decimal mark.
    """
    amounts = [_split_amount(table, cell) for cell in cells]
    # The table's own reader has not seen the commas of numbers that have a unit.
    written = WrittenNumbers("\n".join([*(each.number for each in amounts), *other_numbers]), "\t")
    numbers = [_read_amount(amount, table, written) for amount in amounts]
    units = Counter(amount.unit for amount, number in zip(amounts, numbers, strict=True) if number)
    usual = max(units, key=units.__getitem__, default="")
    pairs = zip(amounts, numbers, strict=True)
    return [number if number == 0 or amount.unit == usual else None for amount, number in pairs]


def refuse_amount(table: TableFile, line: int, heading: str, cell: str) -> None:
    """Raise TableError if a cell that `read_stakes` could not read has an amount, and not a word or an address."""
    if _ANY_AMOUNT.fullmatch(cell):
        raise table.refusal(line, heading, cell, "a number, in the same unit in all rows")


def _split_amount(table: TableFile, cell: str) -> _Amount:
    if table.is_number(cell) or (found := _AMOUNT.fullmatch(cell)) is None:
        return _Amount(cell)
    return _Amount(found[2], _MULTIPLIERS.get((found[3] or "").lower(), 1.0), found[1] + found[4].casefold())


def _read_amount(amount: _Amount, table: TableFile, written: WrittenNumbers) -> float | None:
    for read in (table.number, written.read):
        try:
            number = read(amount.number) * amount.multiplier
        except UnclearNumberError:
            break
        except ValueError:
            continue
        return number if 0 <= number < inf else None
    return None
