"""The blocks and votes that a chain with forks loses. A study shows them beside its times, which they may pay for."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from quorbit.report.number_format import format_percent
from quorbit.study.design.factors import Design
from quorbit.study.findings import Measure
from quorbit.study.metrics.defaults import COUNTED_STALE, WRONG_VOTES
from quorbit.study.metrics.metric import Metric
from quorbit.study.runs.row import Row

NOTABLE_LOSS: Final = 0.05
"""The verdict names a loss of the fastest variant that exceeds another variant's by this share."""
_CLAUSES: Final = {COUNTED_STALE: "of the blocks went stale", WRONG_VOTES: "of the votes named a wrong head"}


def loss_metrics(rows: Sequence[Row], metric: str) -> list[str]:
    """Return the losses to show beside `metric`: none unless it is a time, and some run may fork."""
    if Metric(metric).label.unit != "ms":
        return []
    if any(WRONG_VOTES in row.numbers for row in rows):
        return [COUNTED_STALE, WRONG_VOTES]
    return [COUNTED_STALE] if any(row.mined for row in rows) else []


def describe_losses(times: Measure, losses: Mapping[str, Measure], design: Design) -> Iterator[str]:
    """Yield a sentence if the fastest variant lost notably more than another."""
    fastest, clauses = times.variants[0], []
    for loss in losses.values():
        own = loss.points[fastest.name].mean
        least = min((point.mean for point in loss.variants if point.mean is not None), default=0.0)
        if own is not None and own > least + NOTABLE_LOSS:
            clauses.append(f"{format_percent(own)} {_CLAUSES[loss.metric]} (at best {format_percent(least)})")
    if clauses and fastest.mean is not None:
        yield design.qualify(design.describe([fastest.name]), " and ".join(clauses))
