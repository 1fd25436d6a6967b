"""Chooses each variant's typical and worst run, and gives the commands that repeat them."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from quorbit.escaping import command_line
from quorbit.study.design.run_labels import label_variant
from quorbit.study.findings import Findings
from quorbit.study.metrics.defaults import PAUSE, STALL
from quorbit.study.metrics.metric import Metric
from quorbit.study.metrics.units import DisplayUnit
from quorbit.study.runs.row import Row
from quorbit.time_units import three_digits

RunsByVariant = Mapping[str, Sequence[Row]]


class NotableRun(NamedTuple):
    role: str
    """Why the run was chosen, such as "typical"."""
    value: str
    command: str


def list_notable_runs(findings: Findings, runs: RunsByVariant, folder: Path) -> list[tuple[str, list[NotableRun]]]:
    """Return the label and the notable runs of each variant, judged by the study's main metric."""
    metric = Metric(findings.metric)
    _, unit = findings.display(findings.label)
    listed = []
    for group in findings.design.groups():
        for name in group:
            chosen = choose_runs(runs.get(name, ()), metric).items()
            notable = [
                NotableRun(role, _value(row, metric, unit), _command(findings, folder, row)) for role, row in chosen
            ]
            notable += _find_longest_stall(findings, runs.get(name, ()), folder)
            listed.append((label_variant(findings.design, name), notable))
    return listed


def _find_longest_stall(findings: Findings, rows: Sequence[Row], folder: Path) -> Iterator[NotableRun]:
    """Yield the run that stalled for longest, if the table has stalls. Its main metric may look ordinary."""
    for heading, measure in findings.losses.items():
        metric = Metric(measure.metric)
        valued = [row for row in rows if row.value_of(metric) is not None]
        if metric.key in (STALL, PAUSE) and len(valued) > 1:
            row = max(valued, key=lambda row: row.numbers[metric.key])
            _, unit = measure.display(heading)
            if row.numbers[metric.key]:
                yield NotableRun(metric.label.noun, _value(row, metric, unit), _command(findings, folder, row))


def choose_runs(rows: Sequence[Row], metric: Metric) -> dict[str, Row]:
    """Return the run with the median value and the worst one, by their roles. No run is named twice.

    A run that failed a check is the worst, and next one without a value. If neither less nor more is better, the run
    that is farthest from the median takes the place of the worst.
    """
    values = {row.repetition: value for row in rows if (value := row.value_of(metric)) is not None}
    valued = [row for row in rows if row.repetition in values]
    best_first = sorted(valued, key=lambda row: values[row.repetition], reverse=metric.more_is_better)
    chosen = {}
    if best_first:
        chosen["typical"] = best_first.pop((len(best_first) - 1) // 2)
    lacking = [row for row in rows if row.repetition not in values]
    has_defeat = metric.is_success and 0 in values.values()  # that is worse than an undecided run
    if lacking and not has_defeat:
        chosen["worst"] = min(lacking, key=lambda row: row.ok)
    elif best_first and metric.has_direction:
        chosen["worst"] = best_first[-1]
    elif best_first:
        median = values[chosen["typical"].repetition]
        chosen["most unusual"] = max(best_first, key=lambda row: abs(values[row.repetition] - median))
    return chosen


def _value(row: Row, metric: Metric, unit: DisplayUnit) -> str:
    value = row.value_of(metric)
    if value is None:
        return "no value" if row.ok else "failed"
    if metric.is_success:
        return "succeeded" if value else "failed"
    return f"{three_digits(value / unit.size)}{unit.suffix}"


def _command(findings: Findings, folder: Path, row: Row) -> str:
    # A name that begins with a hyphen must not look like an option.
    variant = [f"--variant={row.variant}"] if row.variant.startswith("-") else ["--variant", row.variant]
    return command_line("quorbit", "run", folder, *variant, "--repetition", row.repetition, *findings.bus_options)
