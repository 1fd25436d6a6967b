"""The flaws that a row of a station table can have, and the one warning that sums them up."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from quorbit.consensus.float_sums import sum_in_order
from quorbit.scenario.quantities import in_short

MOST_NAMED: Final = 3


class Flaw(Enum):
    """What is untidy about a row. The value says what became of it."""

    NO_POSITION = "left out for lack of a position"
    COMMENT = "left out as a comment, for the # in front"
    ZERO_STAKE = "left out for a stake of 0"
    NO_STAKE = "given the default weight for lack of a stake"
    UNREAD_STAKE = "given the default weight for a stake that is no positive number"
    AT_ZERO = "placed at latitude 0 and longitude 0, which often means unknown"


_LEFT_OUT: Final = (Flaw.NO_POSITION, Flaw.COMMENT, Flaw.ZERO_STAKE)


@dataclass
class StationRow:
    line: int
    keys: dict[str, object]
    """The row as a `[[ground_station]]` table."""
    flaws: list[Flaw] = field(default_factory=list)

    @property
    def is_used(self) -> bool:
        return not any(flaw in _LEFT_OUT for flaw in self.flaws)

    @property
    def stake(self) -> float | None:
        stake = self.keys.get("weight")
        return stake if isinstance(stake, float) else None


def describe_flaws(rows: Sequence[StationRow], stakes: Sequence[float]) -> str:
    """Say how many of `rows` have each flaw, and with what share of their `stakes`; "" if all are tidy."""
    clauses = []
    for flaw in Flaw:
        if found := [at for at, row in enumerate(rows) if flaw in row.flaws]:
            plural = "s" if found[1:] else ""
            share = describe_share([stakes[at] for at in found], stakes, "the table's stake")
            lines = in_short([rows[at].line for at in found], MOST_NAMED)
            clauses.append(f"{flaw.value}: {len(found):,} row{plural}{share} (line{plural} {lines})")
    if not clauses:
        return ""
    used = sum(row.is_used for row in rows)
    counted = f"all {used:,}" if used == len(rows) else f"{used:,} of {len(rows):,}"
    return "; ".join([f"{counted} rows are used", *clauses])


def describe_share(part: Sequence[float], stakes: Sequence[float], whole: str) -> str:
    """Return " with 36 % of `whole`", or "" if `part` has no stake."""
    if not any(part):
        return ""
    percent = 100 * sum_in_order(part) / sum_in_order(stakes)
    return f" with {percent:.3g} % of {whole}" if percent >= 0.01 else f" with under 0.01 % of {whole}"
