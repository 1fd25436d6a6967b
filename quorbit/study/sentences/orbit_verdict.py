"""The verdict on a move to orbit: faster, slower or not known, and what the moved hosts lose."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean
from typing import Final

import numpy as np

from quorbit.study.comparison import Comparison
from quorbit.study.findings import Caveat
from quorbit.study.ranking import NEGLIGIBLE, estimate
from quorbit.study.row import Row
from quorbit.study.sentences.wording import Writer
from quorbit.study.units import count_decimals, format_interval
from quorbit.study.worlds.host_moves import MOVED

ON_GROUND, FILED, FLOWN = "on the ground", "Starlink as filed", "Starlink as flown"
MOVE, STILL = "move", "still"
"""The kinds of the caveats that say how the hosts were moved, and that the satellites stood still."""
STILL_BIAS: Final = 0.05
"""Still satellites acquire no lasers, which lowered the presets' propagation by 4 to 5 % on the filed model."""
_TABLES: Final = "consensus.by_committee."
_LOSSES: Final = {
    "heads.wrong_vote_share": "cast {} of their votes wrongly",
    "stale_rate.predicted": "lose a predicted {} of their blocks",
    "stale_rate.value": "lose {} of their blocks",
}
"""What a table can lose. The first that all runs have is reported."""


def describe_move(writer: Writer, notes: Sequence[Caveat]) -> list[str]:
    """Return the main sentences of a comparison of the ground with orbit by a time; none for any other comparison."""
    comparison, kinds = writer.comparison, {note.kind for note in notes}
    if MOVE not in kinds or comparison.runs.keys() != {ON_GROUND, FILED, FLOWN} or writer.metric.label.unit != "ms":
        return []
    if not all(each.count for each in writer.estimates.values()):
        return []
    shares = [share for row in comparison.runs[FILED] if (share := sum(_stakes(row, moved=True).values()))]
    percents = " to ".join(dict.fromkeys(f"{100 * end(shares, default=0):.3g}" for end in (min, max)))
    where = f"With {percents} % of the stake in orbit" if shares else "In orbit"
    figures = (
        f"{writer.subject} is {writer.value(FILED)} on {FILED} and {writer.value(FLOWN)} as flown,"
        f" against {writer.value(ON_GROUND)} {ON_GROUND}"
    )
    verdict = judge_move(comparison, STILL_BIAS if STILL in kinds else 0.0)
    return list(filter(None, [f"{where}, {verdict}: {figures}.", _describe_losses(comparison)]))


def judge_move(comparison: Comparison, bias: float) -> str:
    """Say "faster" or "slower" only if both models do. The filed model may be too fast by the share `bias`."""
    unknown = "it is not known whether the chain is faster or slower"
    if comparison.repetitions < 2:
        return f"{unknown} after one repetition"
    if comparison.caveats.unranked or any(None in values for values in comparison.values.values()):
        return f"{unknown}, since some runs cannot be compared"
    filed, flown = (comparison.against(name, ON_GROUND) for name in (FILED, FLOWN))
    lows, highs = (filed.low, flown.low), (filed.high / (1 - bias), flown.high)
    if min(lows) > 1 - NEGLIGIBLE and max(filed.high, flown.high) < 1 + NEGLIGIBLE and not bias:
        return "the chain is as fast as before, within 1 %"
    if min(lows) > 1:
        return "the chain is slower"
    if max(highs) < 1:
        return "the chain is faster"
    if max(lows) > 1 or min(highs) < 1:
        clear = (
            "the models of Starlink disagree" if max(lows) > 1 > min(highs) else "only one model shows a clear change"
        )
        return f"{unknown}, since {clear}"
    return unknown


def _stakes(row: Row, *, moved: bool) -> dict[str, float]:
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
        stakes = {name: share for name, share in _stakes(row, moved=moved).items() if f"{name}.{key}" in row.numbers}
        if stakes:
            found.append(fmean([row.numbers[f"{name}.{key}"] for name in stakes], list(stakes.values())))
    return found


def _describe_losses(comparison: Comparison) -> str:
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
    has_both_sides = all(_stakes(runs[FILED][0], moved=side) for side in (True, False))
    return "The moved hosts or the others made no block, so their losses cannot be compared." if has_both_sides else ""


def _percent(shares: Sequence[float]) -> str:
    found = estimate(100 * np.array(shares))
    decimals = count_decimals([found.mean], [found.half])
    interval = format_interval(found.mean, max(found.low, 0), min(found.high, 100), decimals, 100)
    return f"{found.mean:.{decimals}f} {interval}".rstrip() + " %"
