"""Finds what a study's metric hides: the pairs on which waits, throughput, stalls or forks tell another story.

Latency and stalls come first if they change far more than the study's metric. Any of these lines comes first for a pair
whose own finding is withheld. The table shows a metric that comes first, in place of the lower bound or the ratio to
the best. So does the figure, unless the user has named its metrics.
"""

import math
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Final, NamedTuple

from quorbit.result.outcome import WITHOUT_CHAIN
from quorbit.study.design.factors import PROTOCOL, Design
from quorbit.study.findings import Contrast
from quorbit.study.metrics.defaults import COUNTED_STALE, PAUSE, STALL, WRONG_VOTES
from quorbit.study.metrics.metric import Metric
from quorbit.study.runs.row import Row
from quorbit.study.verdict.biases import has_faults
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.contrasts import Role, write_contrasts
from quorbit.study.verdict.pairs import Pair, distance, find_pairs, holds, judge_pair
from quorbit.study.verdict.wording import Writer

WAITS: Final = ("workload.confirmation_ms.p50", "consensus.transaction_latency_ms.mean")
"""The latencies that clients see. Unlike finality, they include the wait for a block. The first that exists counts."""
_CONFIRMED: Final = "workload.confirmed_share"
"""Only the runs whose summaries include the replies to clients have it, and only those are judged by confirmations."""
THROUGHPUT: Final = "running.transactions_per_s"
"""Shows the pace of a chain whose blocks are filled, so that no transaction waits."""
SIDE_CLAIMS: Final = 5
"""A further metric is tested as one of so many, so that it adds few false findings to those of the main one."""
FAR_MORE: Final = 2
"""A time comes before the study's metric if it changes by over this many times as much."""


class SideFindings(NamedTuple):
    leading: list[Contrast]
    """Times that move far more than the study's metric."""
    trade_offs: list[Contrast]
    """Other metrics that judge a pair differently."""


def write_side_findings(main: Comparison, pairs: Sequence[Pair], *, is_exact: bool) -> SideFindings:
    """Judge the pairs by further metrics, also where a doubt withholds the finding of the `main` one."""
    rows, found = main.rows, SideFindings([], [])
    for key in (*_pace_metrics(rows, main.metric), *loss_metrics(rows, main.metric.text)):
        side = Comparison.of(rows, main.substitutes.get(key, key), main.over, main.design)
        leading, trade_offs = [], []
        for judged in _find_differences(side, pairs, is_exact=is_exact):
            if not all(main.estimates[name].count for name in judged.names):
                continue
            pair = _as_judged_by(main, judged, pairs, is_exact=is_exact)
            if not holds(main, pair) or _moves_far_more(side, main, pair):
                leading.append(judged)
            elif _gain(side, judged) != _gain(main, pair):
                trade_offs.append(judged)
        told = {pair.factor for pair in leading}
        trade_offs = [pair for pair in trade_offs if pair.factor not in told]
        judge = partial(_judge_again, side, claims=SIDE_CLAIMS * len(pairs), is_exact=is_exact)
        leading, trade_offs = (_one_for_each_curve(side, parts, judge) for parts in (leading, trade_offs))
        found.leading.extend(write_contrasts(Writer(side), leading, Role.LEADING))
        found.trade_offs.extend(write_contrasts(Writer(side), trade_offs, Role.TRADE_OFF))
    return found


def _find_differences(side: Comparison, pairs: Sequence[Pair], *, is_exact: bool) -> list[Pair]:
    """Return the pairs that differ much by the metric of `side`. A curve gets new ones, as it may turn elsewhere."""
    design, claims = side.design, SIDE_CLAIMS * len(pairs)
    curves = sorted({pair.factor for pair in pairs if design.factors[pair.factor].numeric})
    candidates = [pair for pair in pairs if pair.factor not in curves]
    candidates += find_pairs(side, curves, is_exact=is_exact, claims=claims)
    if side.metric.key == THROUGHPUT:  # protocols fill blocks at their own pace, and `note_loads` says so
        candidates = [pair for pair in candidates if _have_one_protocol(design, pair)]
    judged = (_judge_again(side, pair, claims, is_exact=is_exact) for pair in candidates)
    return [pair for pair in judged if pair is not None]


def _one_for_each_curve(side: Comparison, pairs: Sequence[Pair], judge: Callable[[Pair], Pair | None]) -> list[Pair]:
    """Keep only the largest rise or fall of each curve. One with a size comes before any without."""
    design = side.design
    kept = [pair for pair in pairs if not design.factors[pair.factor].numeric]
    for factor in sorted({pair.factor for pair in pairs if design.factors[pair.factor].numeric}):
        for curve in design.groups(factor):
            if parts := [pair for pair in pairs if pair.factor == factor and pair.variant in curve]:
                largest = max(parts, key=lambda pair: (not pair.is_endless, distance(side, pair)))
                kept.append(judge(_extend(largest, parts)) or largest)
    return kept


def _extend(part: Pair, parts: Sequence[Pair]) -> Pair:
    """Return `part` with the ends of the adjacent parts of the same form, which only a doubtful value has divided."""
    for other in (each for each in parts if each.form == part.form):
        if other.variant == part.reference:
            part = part._replace(reference=other.reference)
        elif other.reference == part.variant:
            part = part._replace(variant=other.variant)
    return part


def _have_one_protocol(design: Design, pair: Pair) -> bool:
    one, other = (design.values.get(name, {}).get(PROTOCOL) for name in pair.names)
    return one == other


def _as_judged_by(main: Comparison, pair: Pair, known: Sequence[Pair], *, is_exact: bool) -> Pair:
    """Return the finding of `main` on the two variants of `pair`."""
    same = (each for each in known if each.names == pair.names)
    return next(same, None) or judge_pair(main, pair.factor, *pair.names, is_exact=is_exact)


def _gain(comparison: Comparison, pair: Pair) -> int:
    """Return 1 if the variant is better than its reference, -1 if it is worse, and otherwise 0."""
    return pair.direction if comparison.metric.more_is_better else -pair.direction


def _judge_again(side: Comparison, pair: Pair, claims: int, *, is_exact: bool) -> Pair | None:
    """Judge a pair by another metric. Returns None unless it differs clearly, and by more than a tenth."""
    if not all(side.estimates[name].count for name in pair.names):
        return None
    apart = side.find_differences(pair.names, claims)
    judged = judge_pair(side, pair.factor, *pair.names, apart, is_exact=is_exact)
    return judged if apart and judged.is_large and holds(side, judged) else None


def _moves_far_more(side: Comparison, main: Comparison, pair: Pair) -> bool:
    if side.metric.label.unit != "ms":
        return False
    low, high = sorted(side.estimates[name].mean for name in pair.names)
    main_low, main_high = sorted(main.estimates[name].mean for name in pair.names)
    if not low and main.metric.label.unit == "ms":  # a stall against none has no factor
        return high > FAR_MORE * (main_high - main_low)
    return _factor(low, high) > FAR_MORE * _factor(main_low, main_high)


def _factor(low: float, high: float) -> float:
    if low == high:
        return 1.0
    return high / low if low > 0 else math.inf


def _pace_metrics(rows: Sequence[Row], metric: Metric) -> list[str]:
    """Return the first of the `WAITS` that some run has, or else the throughput; none unless `metric` is a finality."""
    if ".finality_ms." not in metric.key:
        return []
    confirmation, latency = WAITS
    if any(confirmation in row.numbers and _CONFIRMED in row.numbers for row in rows):
        return [confirmation]
    for key in (latency, THROUGHPUT):
        if any(key in row.numbers for row in rows):
            return [key]
    return []


def loss_metrics(rows: Sequence[Row], metric: str) -> list[str]:
    """Return the losses that a time or a stale rate, `metric`, may hide: forks, and the longest pause under faults.

    A latency covers only the blocks that were made, so a chain that stands still for half of a run may not move it.
    """
    outcomes = {row.outcome for row in rows if row.outcome}
    if outcomes and outcomes <= set(WITHOUT_CHAIN):
        return []
    pause = [PAUSE] if any(PAUSE in row.numbers and has_faults(row) for row in rows) else []
    if Metric(metric).label.unit != "ms":
        return pause if Metric(metric).key.startswith("consensus.stale_rate.") else []
    losses = []
    if any(WRONG_VOTES in row.numbers for row in rows):
        losses += [COUNTED_STALE, WRONG_VOTES]
    elif any(row.mined for row in rows):
        losses.append(COUNTED_STALE)
    return [*losses, *pause]


def losses_beside(rows: Sequence[Row], metric: str, shown: Collection[str]) -> list[str]:
    """Return the `loss_metrics` that a table of the `shown` metrics lacks. The longest stall stands for the pause."""
    present = {*shown, PAUSE} if STALL in shown else shown
    return [key for key in loss_metrics(rows, metric) if key not in present]
