"""What the hosts that `--share` has moved lose, beside the others."""

from collections.abc import Sequence
from statistics import fmean
from typing import Final

from quorbit.report.number_format import format_percent
from quorbit.scenario.labels import PERCENT
from quorbit.study.metrics.estimates import estimate_loss
from quorbit.study.metrics.ranking import Estimate
from quorbit.study.metrics.units import DisplayUnit, format_estimates
from quorbit.study.runs.row import Row
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.worlds.host_moves import MOVED
from quorbit.study.worlds.placements import FILED, FLOWN, ON_GROUND

_LOSSES: Final = {
    "heads.wrong_vote_share": "cast {} of their votes wrongly",
    "missed_signatures.value": "miss {} of their signatures",
    "stale_rate.predicted": "lose a predicted {} of their blocks",
    "stale_rate.value": "lose {} of their blocks",
}
"""What a table can lose. The first that all runs have is reported."""


def table_stakes(row: Row, *, moved: bool) -> dict[str, float]:
    """Return the shares of the stake of the moved or the other tables."""
    shares = row.by_host_group("power_share")
    return {table: share for table, share in shares.items() if share and table.endswith(MOVED) == moved}


def _estimate_loss(rows: Sequence[Row], key: str, *, moved: bool) -> Estimate:
    """Estimate the mean by stake of a table's metric, from the runs that have it."""
    means, mined_blocks = [], 0.0
    for row in rows:
        stakes, losses = table_stakes(row, moved=moved), row.by_host_group(key)
        if weights := {table: stake for table, stake in stakes.items() if table in losses}:
            values = [losses[table] for table in weights]
            means.append(fmean(values, list(weights.values())))
        blocks = row.by_host_group(key.removesuffix("value") + "of") if row.mined else {}
        mined_blocks += sum(blocks.get(table, 0) for table in stakes)
    return estimate_loss(key, rows, means, mined_blocks)


def describe_moved_losses(comparison: Comparison) -> str:
    runs = comparison.runs
    for key, phrase in _LOSSES.items():
        moved = {name: _estimate_loss(runs[name], key, moved=True) for name in runs}
        others = {name: _estimate_loss(runs[name], key, moved=False) for name in runs}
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
    texts = format_estimates({"": (share.mean, max(share.low, 0), min(share.high, 1))}, DisplayUnit.of(PERCENT, ()))
    return " ".join(filter(None, (*texts[""], "%")))
