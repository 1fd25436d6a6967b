"""What the hosts that `--share` has moved lose, beside the others."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean
from typing import Final

from quorbit.report.number_format import format_percent
from quorbit.study.metrics.estimates import estimate_loss
from quorbit.study.metrics.ranking import Estimate
from quorbit.study.metrics.units import count_decimals, format_estimate
from quorbit.study.runs.row import Row
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.worlds.host_moves import MOVED
from quorbit.study.worlds.placements import FILED, FLOWN, ON_GROUND

_TABLES: Final = "consensus.by_committee."
_LOSSES: Final = {
    "heads.wrong_vote_share": "cast {} of their votes wrongly",
    "missed_signatures.value": "miss {} of their signatures",
    "stale_rate.predicted": "lose a predicted {} of their blocks",
    "stale_rate.value": "lose {} of their blocks",
}
"""What a table can lose. The first that all runs have is reported."""


def table_stakes(row: Row, *, moved: bool) -> dict[str, float]:
    """Return the shares of the stake of the moved or the other tables, by the prefix of their metrics."""
    shares = {
        key: share for key, share in row.numbers.items() if key.startswith(_TABLES) and key.endswith(".power_share")
    }
    tables = {key.removesuffix(".power_share"): share for key, share in shares.items() if share}
    return {table: share for table, share in tables.items() if table.endswith(MOVED) == moved}


def _losses(rows: Sequence[Row], key: str, *, moved: bool) -> list[float]:
    """Return the mean by stake of a table's metric, for each run that has it."""
    found = []
    for row in rows:
        stakes = {
            name: share for name, share in table_stakes(row, moved=moved).items() if f"{name}.{key}" in row.numbers
        }
        if stakes:
            found.append(fmean([row.numbers[f"{name}.{key}"] for name in stakes], list(stakes.values())))
    return found


def _estimate_loss(rows: Sequence[Row], key: str, *, moved: bool) -> Estimate:
    of = key.removesuffix("value") + "of"
    mined = (row.numbers.get(f"{name}.{of}", 0) for row in rows if row.mined for name in table_stakes(row, moved=moved))
    return estimate_loss(key, rows, _losses(rows, key, moved=moved), sum(mined))


def describe_moved_losses(comparison: Comparison) -> str:
    runs = comparison.runs
    for key, phrase in _LOSSES.items():
        moved, others = ({name: _estimate_loss(runs[name], key, moved=side) for name in runs} for side in (True, False))
        every = [*moved.values(), *others.values()]
        if not all(each.count for each in every):
            continue
        if not any(each.mean for each in every):
            most = max((each.high for each in moved.values() if each.has_few_events), default=0.0)
            bound = f"; the true share may reach {format_percent(most)}" if most else ""
            return f"In these runs the moved hosts {phrase.format('none')}, like the others{bound}."
        return (
            f"The moved hosts {phrase.format(_percent(moved[FILED]))} as filed and {_percent(moved[FLOWN])} as flown,"
            f" against {_percent(moved[ON_GROUND])} before the move; for the others it is {_percent(others[FILED])}"
            f" and {_percent(others[FLOWN])}, against {_percent(others[ON_GROUND])}."
        )
    has_both_sides = all(table_stakes(runs[FILED][0], moved=side) for side in (True, False))
    return "The moved hosts or the others made no block, so their losses cannot be compared." if has_both_sides else ""


def _percent(share: Estimate) -> str:
    mean, low, high = (100 * each for each in (share.mean, max(share.low, 0), min(share.high, 1)))
    decimals = count_decimals([mean], [100 * share.half])
    return " ".join(filter(None, (*format_estimate(mean, low, high, decimals, 100), "%")))
