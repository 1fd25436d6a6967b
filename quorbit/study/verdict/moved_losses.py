"""What the hosts that `--share` has moved lose, beside the others."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean
from typing import Final

import numpy as np

from quorbit.study.metrics.ranking import estimate
from quorbit.study.metrics.units import count_decimals, format_interval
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


def describe_moved_losses(comparison: Comparison) -> str:
    runs = comparison.runs
    for key, phrase in _LOSSES.items():
        moved, others = ({name: _losses(runs[name], key, moved=side) for name in runs} for side in (True, False))
        if not all([*moved.values(), *others.values()]):
            continue
        if not any(map(any, [*moved.values(), *others.values()])):
            return f"In these runs the moved hosts {phrase.format('none')}, like the others."
        return (
            f"The moved hosts {phrase.format(_percent(moved[FILED]))} as filed and {_percent(moved[FLOWN])} as flown,"
            f" against {_percent(moved[ON_GROUND])} before the move; for the others it is {_percent(others[FILED])}"
            f" and {_percent(others[FLOWN])}, against {_percent(others[ON_GROUND])}."
        )
    has_both_sides = all(table_stakes(runs[FILED][0], moved=side) for side in (True, False))
    return "The moved hosts or the others made no block, so their losses cannot be compared." if has_both_sides else ""


def _percent(shares: Sequence[float]) -> str:
    found = estimate(100 * np.array(shares))
    decimals = count_decimals([found.mean], [found.half])
    interval = format_interval(found.mean, max(found.low, 0), min(found.high, 100), decimals, 100)
    return f"{found.mean:.{decimals}f} {interval}".rstrip() + " %"
