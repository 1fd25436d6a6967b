"""`quorbit reproduce`: compare published measurements with Quorbit's results for the same experiments."""

import math
import textwrap
from collections.abc import Sequence
from statistics import median
from typing import Annotated, Any, Final

import typer

from quorbit.commands.options import AsJson
from quorbit.commands.study import Workers
from quorbit.commands.study_runner import collect_rows
from quorbit.commands.terminal import DONE, FAILED, WIDE, print_json, print_line, report_user_errors, warn
from quorbit.example_menu import published_names
lazy from quorbit.report.number_format import number
lazy from quorbit.scenario.quantities import unknown_name_message
lazy from quorbit.study.metrics.ranking import Estimate
lazy from quorbit.study.published import Experiment

_VERDICTS: Final = {
    "hit": "hit",
    "explained_miss": "explained MISS",
    "unexplained_miss": "unexplained MISS",
    "no_target": "no target",
}


def names_beginning(typed: str) -> list[str]:
    return [name for name in published_names() if name.startswith(typed)]


@report_user_errors
def reproduce(
    ids: Annotated[
        list[str] | None,
        typer.Argument(metavar="[ID …]", help="Repeat only these experiments.", autocompletion=names_beginning),
    ] = None,
    workers: Workers = None,
    as_json: AsJson = False,
) -> int:
    """Compare Quorbit with published measurements."""
    try:
        experiments = [Experiment.named(name) for name in _select_names(ids or ())]
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="ID") from None
    found: list[dict[str, Any]] = []
    if not as_json:
        print_line(_format_row("", "published", "measured", "95 % interval", ""))
    for experiment in experiments:
        estimate, errors = _measure(experiment, workers)
        found.append(_as_json(experiment, estimate) | {"case_errors_percent": errors})
        if not as_json:
            print_line(_format_experiment(experiment, estimate, errors))
    if as_json:
        print_json(found)
    elif len(found) > 1:
        print_line(_summarise(found))
    return DONE if all((each["hit"] or each["because"]) and not each["moved"] for each in found) else FAILED


def _summarise(found: Sequence[dict[str, Any]]) -> str:
    """Count the hits among the experiments in `found`, and name the explained and the unexplained misses."""
    ids = {outcome: [each["id"] for each in found if each["outcome"] == outcome] for outcome in _VERDICTS}
    others = len(ids["no_target"])
    fits = sum(each["outcome"] == "hit" and bool(each["fitted"]) for each in found)
    fitted = f", {fits} of them with a fit" if fits else ""
    return (
        f"{len(ids['hit'])} of {len(found) - others} targets are hit{fitted}; {others} more cannot be targets.\n"
        f"Explained misses: {', '.join(ids['explained_miss']) or 'none'}.\n"
        f"Unexplained misses: {', '.join(ids['unexplained_miss']) or 'none'}."
    )


def _select_names(ids: Sequence[str]) -> Sequence[str]:
    """Return `ids`, or the names of all experiments if it is empty. Raises BadParameter for an unknown name."""
    known = published_names()
    for name in ids:
        if name not in known:
            raise typer.BadParameter(unknown_name_message(name, "published experiment", known), param_hint="ID")
    return ids or known


def _measure(experiment: Experiment, workers: int | None) -> tuple[Estimate, list[float | None]]:
    """Simulate a published experiment, and return Quorbit's mean value and its deviations from the publication.

    The deviations are percentages, one per cell of the published table. The list is empty if only one number was
    published.
    """
    # `collect_rows` reuses stored runs.
    rows = collect_rows(experiment.name, [[job] for job in experiment.list_jobs()], workers)
    warn(
        [
            f"{experiment.name}: run {row.repetition} has no value: {row.error or 'too few blocks were committed'}"
            for row in rows
            if any(map(math.isnan, experiment.read_values(row)))
        ]
    )
    return experiment.summarise(rows)


def _as_json(experiment: Experiment, estimate: Estimate) -> dict[str, Any]:
    """Return an experiment's published value and Quorbit's measured `estimate`, as a dictionary for JSON output."""
    published = experiment.published
    ends = {"from": estimate.low, "to": estimate.high} if estimate.count > 1 else {"from": None, "to": None}
    return {
        "id": experiment.name,
        "question": experiment.study.question,
        "source": _one_line(published.source),
        "metric": experiment.study.metric,
        "statistic": published.statistic or "metric",
        "target": published.target,
        "published": published.value,
        "measured": estimate.mean if estimate.count else None,
        **ends,
        "repetitions": estimate.count,
        "within_percent": published.within_percent,
        "as_factor": published.as_factor,
        "fixed": published.fixed,
        "fitted": _one_line(published.fitted),
        "hit": published.is_hit(estimate.mean),
        "outcome": published.judge(estimate.mean),
        "because": _one_line(published.because),
        "ours": published.ours,
        "ours_within_percent": published.ours_within_percent,
        "moved": published.has_moved(estimate.mean),
    }


def _format_experiment(experiment: Experiment, estimate: Estimate, errors: Sequence[float | None]) -> str:
    """Format a table row that compares an experiment's published value with the measured `estimate`.

    Notes below the row cite the publication and say what is known about a miss.
    """
    published, unit = experiment.published, f" {experiment.unit}".rstrip()
    interval, width = "–", published.value / 100
    if estimate.count > 1:  # one run has no interval
        width = estimate.high - estimate.low
        interval = f"{number(estimate.low, width)} to {number(estimate.high, width)}{unit}"
    error = _format_error(published.compare(estimate.mean))
    line = _format_row(
        experiment.name,
        f"{published.value:,.10g}{unit}",
        f"{number(estimate.mean, width)}{unit}" if estimate.count else "–",
        interval,
        f"{_VERDICTS[published.judge(estimate.mean)]}, {error}{', fitted' if published.fitted else ''}",
    )
    notes = [published.source, published.because]
    if published.fixed:
        notes.append(f"The error is that of the time beyond the fixed {published.fixed:,g}{unit}.")
    if published.fitted:
        notes.append(f"This is no prediction: {published.fitted}")
    if known := [each for each in errors if each is not None]:
        close = f"{sum(abs(each) <= published.within_percent for each in known)} of {len(errors)} cells"
        spread = f"errors are {min(known):+.0f} to {max(known):+.0f} %"
        typical = f"The median error is {median(map(abs, known)):.0f} %."
        notes.append(f"{close} are within {published.within_percent:g} %; {spread}. {typical}")
    if published.has_moved(estimate.mean):
        pinned = f"{published.ours:,.10g}{unit} ± {published.ours_within_percent:g} %"
        notes.insert(
            0,
            f"MOVED: our own value is pinned at {pinned}; against it: {_format_error(estimate.mean / published.ours)}.",
        )
    return "\n".join([line, *(_format_note(text) for text in notes if text)])


def _format_error(ratio: float) -> str:
    return "no run has a value" if math.isnan(ratio) else f"{100 * (ratio - 1):+.1f} %"


def _format_row(name: str, published: str, measured: str, interval: str, verdict: str) -> str:
    width = max(map(len, published_names())) + 2
    return f"{name:<{width}}{published:>10}{measured:>12}{interval:>22}   {verdict}".rstrip()


def _format_note(text: str) -> str:
    return textwrap.fill(_one_line(text), WIDE, initial_indent="    ", subsequent_indent="    ")


def _one_line(text: str) -> str:
    return " ".join(text.split())
