"""`quorbit sweep` and `quorbit compare`: many runs, and the verdict that they support."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from quorbit.commands.carrying_out import Carrying, make_study, print_comparison
from quorbit.commands.options import ScenarioFile, Seed, Sets, settings_of, tell_hidden_example
from quorbit.commands.run_folder import read_run, run_place
from quorbit.commands.terminal import DONE, print_table, sentences_for_mistakes, warn

if TYPE_CHECKING:
    from quorbit.result.model import Result
    from quorbit.scenario import Scenario
    from quorbit.study.sweep import Sweep

FORMS: Final = ("table", "markdown", "latex", "csv", "json")


def _percent(text: str) -> float:
    """`2%` or `2`."""
    try:
        value = float(text.removesuffix("%"))
    except ValueError:
        value = 0.0
    if not 0.01 <= value <= 100:
        raise typer.BadParameter(f"{text}: must be a share in percent, such as 2%")
    return value


Repeat = Annotated[int | None, typer.Option(metavar="N", min=1, help="Number of repetitions. [default: 10]")]
Until = Annotated[
    float | None,
    typer.Option(metavar="P%", parser=_percent, help="Repeat until each interval is at most ±P % wide, e.g. 2%."),
]
MetricKey = Annotated[
    str | None,
    typer.Option(
        metavar="KEY", help="Number of the results to compare. [default: finality, or the stale rate of longest chains]"
    ),
]
Over = Annotated[str | None, typer.Option(metavar="WHAT,…", help="Vary only some of start, places, leader, chance.")]
Workers = Annotated[
    int | None, typer.Option(metavar="N", min=1, help="Number of runs at the same time. [default: one for each core]")
]
Scheduler = Annotated[
    str | None, typer.Option(metavar="URL", help="Run on a Dask cluster, e.g. tcp://host:8786, instead of here.")
]
StudyFolder = Annotated[
    Path | None, typer.Option("--out", metavar="DIR", help="Folder for the runs. [default: studies/NAME]")
]
Form = Annotated[
    str, typer.Option("--format", metavar="table|markdown|latex|csv|json", help="Format of the comparison.")
]


@sentences_for_mistakes
def sweep(
    scenario: ScenarioFile,
    vary: Annotated[
        list[str] | None,
        typer.Option(metavar="KEY=A,B,… …", help="Values of a key to compare; 10..50:10 is a range."),
    ] = None,
    repeat: Repeat = None,
    until: Until = None,
    metric: MetricKey = None,
    over: Over = None,
    seed: Seed = None,
    sets: Sets = None,
    workers: Workers = None,
    scheduler: Scheduler = None,
    out: StudyFolder = None,
    form: Form = "table",
) -> int:
    """Run a scenario's variants over and over, and compare them."""
    given = _given_keys(vary, settings_of(seed, sets), repeat, until, metric, over)
    return _sweep(scenario, given, Carrying(workers, scheduler, out, form))


@sentences_for_mistakes
def compare(
    what: Annotated[list[Path], typer.Argument(metavar="WHAT …", help="Scenarios, or folders of runs.")],
    worlds: Annotated[
        bool,
        typer.Option(
            "--worlds",
            help="Compare one committee in three places: cities over fibre, cities over satellites, and in orbit.",
        ),
    ] = False,
    repeat: Repeat = None,
    until: Until = None,
    metric: MetricKey = None,
    over: Over = None,
    seed: Seed = None,
    sets: Sets = None,
    workers: Workers = None,
    scheduler: Scheduler = None,
    out: StudyFolder = None,
    form: Form = "table",
) -> int:
    """Compare scenarios, or stored runs."""
    for path in what:
        tell_hidden_example(path)
    given = _given_keys(None, settings_of(seed, sets), repeat, until, metric, over)
    carrying = Carrying(workers, scheduler, out, form)
    _check_form(form)
    stored = [(run_place(path) / "result.json").is_file() for path in what]
    if worlds:
        if len(what) > 1 or any(stored):
            raise typer.BadParameter("takes one scenario", param_hint="--worlds")
        return _sweep(what[0], {**given, "worlds": True}, carrying)
    if len(what) < 2:
        raise typer.BadParameter("name two scenarios or runs, or one scenario with --worlds", param_hint="WHAT")
    if all(stored):
        for_studies: dict[str, object] = {"set": sets, "seed": seed, "repeat": repeat, "until": until, "over": over}
        for_studies |= {"workers": workers, "scheduler": scheduler, "out": out}
        unused = [f"--{option}" for option, value in for_studies.items() if value not in (None, [])]
        warn(f"{option} has no effect on stored runs: compare their scenario.toml files instead" for option in unused)
        return _compare_runs({str(run_place(path)): read_run(path) for path in what}, given, carrying)
    if any(stored):
        raise typer.BadParameter("scenarios and runs cannot be compared with each other", param_hint="WHAT")
    return _compare_scenarios(what, given, carrying)


def _given_keys(
    vary: Sequence[str] | None,
    settings: Sequence[str],
    repeat: int | None,
    until: float | None,
    metric: str | None,
    over: str | None,
) -> dict[str, Any]:
    """The keys of a study that the command line gives. Raises BadParameter for what repetitions cannot vary, and for a
    metric that results do not have."""
    from quorbit.study.metric import Metric
    from quorbit.study.repetition import check_over

    varied = tuple(over.split(",")) if over is not None else ()
    checks: dict[str, Callable[[], object]] = {"--over": partial(check_over, varied)}
    if metric:
        checks["--metric"] = partial(Metric, metric)
    for option, check in checks.items():
        try:
            check()
        except ValueError as error:
            raise typer.BadParameter(str(error), param_hint=option) from None
    keys: dict[str, Any] = {
        "vary": tuple(vary or ()),
        "settings": tuple(settings),
        "repeat": repeat,
        "until": until,
        "metric": metric,
        "columns": {} if metric else None,  # whoever names a number wants to see that one
        "over": varied,
    }
    return {key: value for key, value in keys.items() if value not in (None, ())}


def _sweep(path: Path, given: Mapping[str, Any], carrying: Carrying) -> int:
    """Run every variant of a scenario, or of the study in a file, and compare them. Options that are `given` are
    merged with the file's."""
    from quorbit.study.study_file import read_study, unread_warnings
    from quorbit.study.study_options import MergedStudy
    from quorbit.study.sweep import Sweep
    from quorbit.study.variants import axis_of, grid_of, variants_of

    _check_form(carrying.form)
    try:
        merged = MergedStudy.of(read_study(path), given, str(path))
        chosen = variants_of(merged.study.vary)
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None
    study = merged.study
    variants = {one.name: merged.scenario_of(one) for one in chosen}
    _refuse_programs(variants.values())
    if study.worlds:
        # A study in a file has its own name; a scenario's own study is another one.
        name = f"{path.stem}-worlds" if "worlds" in given else path.stem
        (sweep, grid), axis = _in_worlds(variants, study.over), None
    else:
        name, sweep, grid, axis = path.stem, Sweep.of(variants, study.over), grid_of(chosen), axis_of(chosen)
    warn([*unread_warnings(path), *merged.unused(given, sweep.over)])
    return make_study(name, sweep, study, carrying, axis, grid)


def _refuse_programs(scenarios: "Iterable[Scenario]") -> None:
    """Raise ScenarioError for a scenario with programs that names no protocol: the default would stand in for them."""
    from quorbit.scenario.mistakes import ABSENT, Mistake

    for scenario in scenarios:
        if scenario.program and "protocol" not in scenario.consensus.model_fields_set:
            text = (
                f"studies simulate protocols and cannot run {' and '.join(each.title for each in scenario.program)}: "
                "use quorbit emulate, or simulate a protocol there with --set consensus.protocol=NAME"
            )
            raise scenario.error([Mistake(("program",), text, ABSENT)])


def _in_worlds(
    variants: "Mapping[str, Scenario]", over: Sequence[str]
) -> "tuple[Sweep, dict[str, tuple[str, str]] | None]":
    """Build the sweep of variants over fibre, relayed by satellites and in orbit, with the grid of its table."""
    from quorbit.study.sweep import Sweep
    from quorbit.study.worlds import worlds_of

    try:
        worlds = worlds_of(next(iter(variants.values())))
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None
    alone = len(variants) == 1
    # One world after the other: neighbours over the same network share it.
    grid = {world if alone else f"{variant} {world}": (variant, world) for world in worlds for variant in variants}
    scenarios = {each: variants[variant] for each, (variant, _) in grid.items()}
    sweep = Sweep.of(scenarios, over, {each: worlds[world] for each, (_, world) in grid.items()})
    return sweep, None if alone else grid


def _compare_scenarios(paths: Sequence[Path], given: Mapping[str, Any], carrying: Carrying) -> int:
    from quorbit.scenario import load_scenario
    from quorbit.study.differences import differences
    from quorbit.study.study_file import Study
    from quorbit.study.study_options import MergedStudy
    from quorbit.study.sweep import Sweep

    merged = MergedStudy.of(Study(scenario=str(paths[0])), given, str(paths[0]))
    study = merged.study
    stems = [path.stem for path in paths]
    names = stems if len(set(stems)) == len(stems) else list(map(str, paths))
    if len(set(names)) < len(names):
        raise typer.BadParameter("names one scenario twice", param_hint="WHAT")
    scenarios = {name: load_scenario(path, study.settings) for name, path in zip(names, paths, strict=True)}
    _refuse_programs(scenarios.values())
    sweep = Sweep.of(scenarios, study.over)
    warn(merged.unused(given, sweep.over))
    code = make_study("-".join(stems), sweep, study, carrying)
    _print_differences(differences(scenarios), carrying.form)
    return code


def _compare_runs(runs: "Mapping[str, Result]", given: Mapping[str, Any], carrying: Carrying) -> int:
    """Compare single runs, without a verdict that one run each could not support."""
    from quorbit.report.figures.block_times import is_mined
    from quorbit.report.table import doubts
    from quorbit.study.comparison import Comparison, default_metric
    from quorbit.study.differences import differences
    from quorbit.study.row import row_of

    scenarios = {name: result.scenario for name, result in runs.items()}
    doubted = {name: doubts(partial=result.partial, invalid=result.invalid) for name, result in runs.items()}
    warn(f"{name}: {doubt.strip()}" for name, doubt in doubted.items() if doubt)
    rows = [row_of(result, key=result.digest, variant=name, repetition=1) for name, result in runs.items()]
    metric = given.get("metric") or default_metric(mined=all(map(is_mined, runs.values())))
    comparison = Comparison.of(rows, metric, ())
    print_comparison(comparison.of_scenarios(scenarios.values()), carrying.form)
    _print_differences(differences(scenarios), carrying.form)
    return DONE


def _check_form(form: str) -> None:
    if form not in FORMS:
        raise typer.BadParameter(f"{form}: must be one of {', '.join(FORMS)}", param_hint="--format")


def _print_differences(found: "Mapping[str, Sequence[str]]", form: str) -> None:
    """Say in which settings scenarios differ, where people read it."""
    if form == "table":
        lines = [f"  {key}: {' | '.join(values)}" for key, values in found.items()]
        print_table("\n".join(["", "They differ in", *lines] if lines else ["", "Their settings are equal."]))
