"""The verdict on a move to orbit: faster, slower or not known, and what the moved hosts lose."""

from __future__ import annotations

from collections.abc import Sequence

from quorbit.study.comparison import Comparison
from quorbit.study.findings import Caveat
from quorbit.study.ranking import NEGLIGIBLE
from quorbit.study.sentences.moved_losses import describe_moved_losses, table_stakes
from quorbit.study.sentences.wording import Writer
from quorbit.study.worlds.notes import MOVE, STILL, STILL_BIAS
from quorbit.study.worlds.placements import FILED, FLOWN, ON_GROUND


def describe_move(writer: Writer, notes: Sequence[Caveat]) -> list[str]:
    """Return the main sentences of a comparison of the ground with orbit by a time; none for any other comparison."""
    comparison, kinds = writer.comparison, {note.kind for note in notes}
    if MOVE not in kinds or comparison.runs.keys() != {ON_GROUND, FILED, FLOWN} or writer.metric.label.unit != "ms":
        return []
    if not all(each.count for each in writer.estimates.values()):
        return []
    shares = [share for row in comparison.runs[FILED] if (share := sum(table_stakes(row, moved=True).values()))]
    percents = " to ".join(dict.fromkeys(f"{100 * end(shares, default=0):.3g}" for end in (min, max)))
    where = f"With {percents} % of the stake in orbit" if shares else "In orbit"
    figures = (
        f"{writer.subject} is {writer.value(FILED)} on {FILED} and {writer.value(FLOWN)} as flown,"
        f" against {writer.value(ON_GROUND)} {ON_GROUND}"
    )
    verdict = judge_move(comparison, STILL_BIAS if STILL in kinds else 0.0)
    return list(filter(None, [f"{where}, {verdict}: {figures}.", describe_moved_losses(comparison)]))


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
