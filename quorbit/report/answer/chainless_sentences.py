"""The answer of an algorithm without a chain: when its replicas finished, and the values that they reported."""

from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np
lazy import pyarrow as pa
lazy import pyarrow.compute as pc

from quorbit.checks.finishing import PROGRESS
from quorbit.network.arrays import FloatArray, IntArray
from quorbit.report.answer.line import Line
from quorbit.report.number_format import counted, named_replicas, time_text
from quorbit.report.value_rows import family_of
from quorbit.result.outcome import FINISHED, PARTLY_FINISHED, UNSAFE
from quorbit.scenario.quantities import seconds
from quorbit.time_units import format_duration
lazy from quorbit.result.model import Result

MOST_VALUES: Final = 6
"""Number of names, or families of names, that get a line."""


def has_no_chain(result: Result) -> bool:
    """Return True for the run of an algorithm without a chain, also if one of its groups has failed a safety check."""
    if result.outcome.kind != UNSAFE:
        return result.outcome.is_chainless
    # That outcome does not tell. But a chain without blocks lists checks that saw none, which `without_chain` removes.
    return not len(result.blocks) and all(each.applies or each.name == PROGRESS for each in result.safety.checks)


def describe_finish(result: Result) -> Iterator[Line]:
    """Yield at least one line on the end of the run."""
    outcome, length = result.outcome, format_duration(result.engine.virtual_s, digits=3)
    honest = int(result.replicas["honest"].to_numpy().sum())
    noun = "replica" if honest == len(result.replicas) else "honest replica"
    if outcome.kind == FINISHED:
        assert outcome.done_ms is not None
        finished = honest - len(outcome.replicas)
        who = f"All {counted(honest, noun)}" if finished == honest > 1 else f"{finished:,} of {counted(honest, noun)}"
        yield Line(f"{who} finished within ", time_text(outcome.done_ms), ".")
        if outcome.detail:
            yield Line(f"{outcome.detail.capitalize()}.")
        return
    if outcome.kind == PARTLY_FINISHED:
        some = f"{len(outcome.replicas):,} of {counted(honest, noun)} did not finish"
        yield Line("", some, f" in {length}: {named_replicas(outcome.replicas)}.")
    else:
        yield Line(f"The run lasted {length}, and no {noun} finished.")
    if outcome.at_s is not None and 2 * outcome.at_s < result.engine.virtual_s:
        yield Line(f"No message was sent after {format_duration(outcome.at_s, digits=3)}.")
    if outcome.remedy:
        yield Line(f"{length} is the default length; for another, {outcome.remedy}.")


def describe_last_values(result: Result) -> Iterator[Line]:
    """Yield a line for each of the first names, with the values that held at the end of the run."""
    families: dict[str, list[str]] = {}
    for name in result.measured or ():
        families.setdefault(family_of(name), []).append(name)
    for family, names in list(families.items())[:MOST_VALUES]:
        title = f"{family}/… ({len(names):,} names)" if names[1:] else names[0]
        replicas, values = _last_values(result, names)
        if not len(values):
            yield Line(f"No value of {title} held at the end, because its replicas had crashed.")
            continue
        hosts = np.unique(replicas)
        where = counted(len(hosts), "replica") if len(hosts) > 1 else f"replica {hosts[0]}"
        low, high, mean = map(_format, (values.min(), values.max(), values.mean()))
        if values.min() == values.max():
            yield Line(f"At the end, {title} was {low} at {where}.")
        else:
            yield Line(f"At the end, {title} ranged from {low} to {high} at {where}, with a mean of {mean}.")
    if (more := len(families) - MOST_VALUES) > 0:
        yield Line(f"The JSON's key measured has {counted(more, 'more name')}.")


def _last_values(result: Result, names: Sequence[str]) -> tuple[IntArray, FloatArray]:
    """Return the replicas and the values of the reports that `measured.NAME.last` averages."""
    table = result.values.filter(pc.field("until_ns") == seconds(result.engine.virtual_s))
    table = table.filter(pc.is_in(table["name"].cast(pa.string()), pa.array(names)))
    rows = zip(*(table[column].to_pylist() for column in ("name", "replica", "value")), strict=True)
    latest = {(name, replica): value for name, replica, value in rows}  # one instant may have several reports
    return np.array([replica for _, replica in latest], dtype=np.int64), np.array(list(latest.values()))


def _format(value: float) -> str:
    return f"{value:,.0f}" if 1e5 <= abs(value) < 1e15 else f"{value:,.6g}"
