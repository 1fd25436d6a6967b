"""`quorbit reproduce`: numbers that others have published, beside what the same experiments give here."""

import math
import textwrap
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from quorbit.commands.carrying_out import Carrying, compare_runs
from quorbit.commands.options import AsJson
from quorbit.commands.study import Workers
from quorbit.commands.terminal import DONE, FAILED, WIDE, print_json, print_line, report_user_errors
from quorbit.example_menu import published_names

if TYPE_CHECKING:
    from quorbit.study.published import Experiment
    from quorbit.study.ranking import Estimate


def names_beginning(typed: str) -> list[str]:
    """Names that tab completion offers for an experiment."""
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
    from quorbit.study.published import Experiment

    try:
        experiments = [Experiment.named(name) for name in _select_names(ids or ())]
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="ID") from None
    found: list[dict[str, Any]] = []
    if not as_json:
        print_line(_line("", "published", "measured", "95 % interval", ""))
    for experiment in experiments:
        estimate, errors = _measure(experiment, workers)
        found.append(_as_json(experiment, estimate) | {"case_errors_percent": errors})
        if not as_json:
            print_line(_format_experiment(experiment, estimate, errors))
    targets = [each for each in found if each["target"]]
    if as_json:
        print_json(found)
    elif len(found) > 1:
        hits, others = sum(each["hit"] for each in targets), len(found) - len(targets)
        print_line(f"{hits} of {len(targets)} targets are hit; {others} more cannot be targets.")
    return DONE if all((each["hit"] or each["because"]) and not each["moved"] for each in found) else FAILED


def _select_names(ids: Sequence[str]) -> Sequence[str]:
    """The names that were given, or all. Raises BadParameter for one that nothing has."""
    from quorbit.scenario.quantities import unknown_name_message

    known = published_names()
    for name in ids:
        if name not in known:
            raise typer.BadParameter(unknown_name_message(name, "published experiment", known), param_hint="ID")
    return ids or known


def _measure(experiment: "Experiment", workers: int | None) -> tuple["Estimate", list[float | None]]:
    """Return the mean over the experiment's runs and, for a published table, the error of each cell in percent."""
    import numpy as np

    from quorbit.scenario import load_scenario
    from quorbit.study.published_statistics import measure
    from quorbit.study.ranking import estimate
    from quorbit.study.sweep import Sweep
    from quorbit.study.workers import map_on_all_cores

    study, published = experiment.study, experiment.published
    run = partial(measure, statistic=published.statistic, metric=study.metric, window_s=published.window_s)
    if published.cases:
        scenarios = [load_scenario(Path(study.scenario), [*study.settings, *case.settings]) for case in published.cases]
        values = np.array(map_on_all_cores(run, scenarios, workers))
        errors = 100 * (values / [case.value for case in published.cases] - 1)
        return estimate(values.mean(keepdims=True)), [None if math.isnan(each) else each for each in errors.tolist()]
    sweep = Sweep.of({experiment.name: load_scenario(Path(study.scenario), study.settings)}, study.over)
    if published.statistic != "metric":
        scenarios = [sweep.jobs(number)[0].scenario for number in range(study.repeat)]
        return estimate(np.array(map_on_all_cores(run, scenarios, workers))), []
    (standing,) = compare_runs(experiment.name, sweep, study, Carrying(workers, None, None, "table")).standings
    return standing.estimate, []


def _as_json(experiment: "Experiment", estimate: "Estimate") -> dict[str, Any]:
    """All of it, fit for JSON."""
    published = experiment.published
    ends = {"from": estimate.low, "to": estimate.high} if estimate.count > 1 else {"from": None, "to": None}
    return {
        "id": experiment.name,
        "question": experiment.study.question,
        "source": _one_line(published.source),
        "metric": experiment.study.metric,
        "statistic": published.statistic,
        "target": published.target,
        "published": published.value,
        "measured": estimate.mean if estimate.count else None,
        **ends,
        "repetitions": estimate.count,
        "within_percent": published.within_percent,
        "hit": published.is_hit(estimate.mean),
        "because": _one_line(published.because),
        "ours": published.ours,
        "ours_within_percent": published.ours_within_percent,
        "moved": published.has_moved(estimate.mean),
    }


def _format_experiment(experiment: "Experiment", estimate: "Estimate", errors: Sequence[float | None]) -> str:
    """An experiment's line and, below, where the number is from and why ours is another."""
    from quorbit.report.number_format import number
    from quorbit.study.metric import Metric

    published, unit = experiment.published, Metric(experiment.study.metric).unit
    interval, width = "–", published.value / 100
    if estimate.count > 1:  # one run has no interval
        width = estimate.high - estimate.low
        interval = f"{number(estimate.low, width)} to {number(estimate.high, width)}{unit}"
    verdict = "hit" if published.is_hit(estimate.mean) else "MISS"
    line = _line(
        experiment.name,
        f"{published.value:,.10g}{unit}",
        f"{number(estimate.mean, width)}{unit}" if estimate.count else "–",
        interval,
        f"{verdict if published.target else 'no target'}, {_format_error(estimate.mean / published.value)}",
    )
    notes = [published.source, published.because]
    if known := [error for error in errors if error is not None]:
        close = f"{sum(abs(error) <= published.within_percent for error in known)} of {len(errors)} cells"
        spread = f"errors are {min(known):+.0f} to {max(known):+.0f} %"
        notes.append(f"{close} are within {published.within_percent:g} %; {spread}.")
    if published.has_moved(estimate.mean):
        pinned = f"{published.ours:,.10g}{unit} ± {published.ours_within_percent:g} %"
        notes.insert(
            0,
            f"MOVED: our own value is pinned at {pinned}; against it: {_format_error(estimate.mean / published.ours)}.",
        )
    return "\n".join([line, *(_format_note(text) for text in notes if text)])


def _format_error(ratio: float) -> str:
    return "no run has a value" if math.isnan(ratio) else f"{100 * (ratio - 1):+.1f} %"


def _line(name: str, published: str, measured: str, interval: str, verdict: str) -> str:
    width = max(map(len, published_names())) + 2
    return f"{name:<{width}}{published:>10}{measured:>12}{interval:>22}   {verdict}".rstrip()


def _format_note(text: str) -> str:
    return textwrap.fill(_one_line(text), WIDE, initial_indent="    ", subsequent_indent="    ")


def _one_line(text: str) -> str:
    return " ".join(text.split())
