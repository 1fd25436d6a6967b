"""`quorbit plot`: saves one figure of runs or a study as a PDF, SVG or PNG file for a paper."""

import os
import sys
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Annotated, Any, Final, get_args

import typer
lazy from matplotlib.figure import Figure

from quorbit.commands.options import StudyMetrics, complete_run
from quorbit.commands.plot_several import draw_runs, draw_variants
from quorbit.commands.progress import ProgressLine
from quorbit.commands.run_folder import (
    LATEST_RUN,
    check_output,
    import_matplotlib,
    read_run,
    read_study_in,
    resolve_run_folder,
    select_in_study,
    tell_newer_study,
)
from quorbit.commands.stored_code import RunProtocol
from quorbit.commands.terminal import DONE, print_line, report_user_errors, report_write_errors, warn
lazy from quorbit.report.figures.canvas import FULL_IN, save_figure
lazy from quorbit.report.figures.registry import FIGURES, figures_of, standalone_figure
lazy from quorbit.report.trace.excerpts import find_blocks
lazy from quorbit.result.model import Result
lazy from quorbit.study.design.factors import AxisScale
lazy from quorbit.study.findings import Findings
lazy from quorbit.study.output.chart import chart, is_drawable

INCH_MM: Final = 25.4
WIDTHS_MM: Final = {"column": 88.9, "page": 181.9}
"""Widths of one column and of the page in IEEE publications. Other publishers differ by a few millimetres."""
NARROWEST_MM, WIDEST_MM = 60.0, 1_000.0
FORMATS: Final = (".pdf", ".svg", ".png")
_USUAL_FIGURE: Final = "blocks"
"""The figure that --out gets if none is named. Every run with a block has it."""
Words = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[RUN …] [FIGURE]",
        help="A run's folder, by default runs/latest, and a figure's name. Omit the name to list the figures,"
        f" or with --out to draw `{_USUAL_FIGURE}`."
        " Several runs, or a study's variants, share one figure of finality or propagation.",
        autocompletion=complete_run,
    ),
]
ValueName = Annotated[
    str | None,
    typer.Option("--name", metavar="NAME", help="With the figure `values`: a name, or its part before a slash."),
]


@report_user_errors
def plot(
    words: Words = None,
    out: Annotated[
        Path | None,
        typer.Option("-o", "--out", metavar="FILE", help="File to write: .pdf, .svg or .png. [default: FIGURE.pdf]"),
    ] = None,
    width: Annotated[
        str | None,
        typer.Option(metavar="column|page|MM", help="Width of the figure. [default: depends on the figure]"),
    ] = None,
    block: Annotated[
        str | None,
        typer.Option(
            metavar="BLOCK",
            help="With the figure `messages` or `race`: height of a block, the first digits of its hash, or `stale`.",
        ),
    ] = None,
    value_name: ValueName = None,
    metric: StudyMetrics = None,
    x: Annotated[
        str | None,
        typer.Option("--x", metavar="KEY", help="For a study: the varied key, or the metric, on the x axis."),
    ] = None,
    x_scale: Annotated[str | None, typer.Option(metavar="auto|linear|log", help="For a study: scale of x.")] = None,
    y_scale: Annotated[str | None, typer.Option(metavar="auto|linear|log", help="For a study: scale of y.")] = None,
    run_protocol: RunProtocol = False,
) -> int:
    """Draw a figure of a run or a study for a paper."""
    import_matplotlib()
    runs, name = _runs_and_figure(words or (), FIGURES)
    run, folder = runs[0], resolve_run_folder(runs[0])
    width_mm = None if width is None else _width_mm(width)
    if out is not None and out.suffix.lower() not in FORMATS:
        raise typer.BadParameter(f"{out}: must end in {', '.join(FORMATS)}", param_hint="--out")
    check_output(out, "--out")
    if name is None:
        tell_newer_study(run, "plot")
    is_run = len(runs) > 1 or (name is not None and (folder / "result.json").is_file())
    study = None if is_run else read_study_in(folder)
    if study is not None and name is None:
        return _draw_study(select_in_study(folder, study, metric, x), out, width_mm, x_scale, y_scale)
    if any((metric, x, x_scale, y_scale)):
        raise typer.BadParameter("--metric, --x, --x-scale and --y-scale go with the folder of a study, and no FIGURE")
    if name is None:
        return _draw_or_list(read_run(run), out, width_mm, for_other_figure=(block, value_name) != (None, None))
    _check_options_of(name, block, value_name)
    file, width_in = out or Path(f"{name}.pdf"), (width_mm or WIDTHS_MM["column"]) / INCH_MM
    if study is not None:
        _check_folder_of(file)
        _save(draw_variants(folder, study, name, width_in, run_protocol=run_protocol), file)
    elif len(runs) > 1:
        _save(draw_runs(runs, name, width_in), file)
    else:
        _draw(read_run(run), name, file, width_mm, block, value_name)
    return DONE


def _draw_or_list(result: Result, file: Path | None, width_mm: float | None, *, for_other_figure: bool) -> int:
    """Draw the usual figure into `file` if the run and the options allow it, and otherwise list the run's figures.

    Options that ask for another figure are no mistake: they get the list, and exit code 0.
    """
    if file is None:
        return _list_figures(result)
    if for_other_figure or not FIGURES[_USUAL_FIGURE].applies(result):
        warn([f"{file} is not written; name one of this run's figures, if it has any"])
        return _list_figures(result)
    _draw(result, _USUAL_FIGURE, file, width_mm, None, None)
    return DONE


def _check_options_of(figure: str, block: str | None, value_name: str | None) -> None:
    if block is not None and figure not in ("messages", "race"):
        raise typer.BadParameter("goes with the figure messages or race", param_hint="--block")
    if value_name is not None and figure != "values":
        raise typer.BadParameter("goes with the figure values", param_hint="--name")


def _check_folder_of(file: Path) -> None:
    """Raise BadParameter if the folder of `file` is missing, so that no runs are repeated in vain."""
    with report_write_errors(file, "--out"):
        file.parent.stat()


def _draw(
    result: Result, name: str, file: Path, width_mm: float | None, block: str | None, value_name: str | None
) -> None:
    entry = FIGURES[name]
    if not entry.applies(result):
        has = ", ".join(figures_of(result)) or "none at all"
        raise typer.BadParameter(f"{name}: this run has no such figure; it has {has}", param_hint="FIGURE")
    if width_mm is None:
        width_mm = WIDTHS_MM["page" if entry.width_in >= FULL_IN else "column"]
    options: dict[str, Any] = {} if value_name is None else {"name": value_name}
    if block is not None:
        options["block"] = _block_row(result, block)
    with ProgressLine("drawing"):
        try:
            figure = standalone_figure(result, name, width_in=width_mm / INCH_MM, **options)
        except ValueError as error:
            raise typer.BadParameter(str(error), param_hint="--block" if value_name is None else "--name") from None
    _save(figure, file)


def _draw_study(
    study: Findings, out: Path | None, width_mm: float | None, x_scale: str | None, y_scale: str | None
) -> int:
    scales: dict[str, Any] = {"x_scale": x_scale, "y_scale": y_scale}
    for name, scale in scales.items():
        if scale not in (None, *get_args(AxisScale)):
            raise typer.BadParameter(f"{scale}: must be auto, linear or log", param_hint=f"--{name[0]}-scale")
    if not is_drawable(study):
        raise typer.BadParameter("this study has no values to draw", param_hint="STUDY")
    crowded = len(study.shown) > 1 or len(study.capacities) > 4 or study.changes  # too much for one column
    width_mm = width_mm or WIDTHS_MM["page" if crowded else "column"]
    _save(chart(study, width_mm / INCH_MM, **scales), out or Path(f"{study.name}.pdf"))
    return DONE


def _save(figure: Figure, file: Path) -> None:
    """Save a figure, warn about characters that no font has, and print the file's path."""
    with report_write_errors(file, "--out"):
        missing = save_figure(figure, file)
    if missing:
        warn([f"no installed font has {missing}, so boxes are drawn; an .svg keeps them as text"])
    print_line(file)


def _runs_and_figure(words: Sequence[str], figures: Collection[str]) -> tuple[list[Path], str | None]:
    """Parse `[RUN …] [FIGURE]` into folders and a figure name. A single word is the figure if it is in `figures`."""
    *before, last = words or [str(LATEST_RUN)]
    if last in figures:
        return _distinct_runs(before, figures) or [LATEST_RUN], last
    if before and Path(last).exists():
        raise typer.BadParameter("several runs need finality or propagation as the last word", param_hint="FIGURE")
    if before:
        raise typer.BadParameter(f"{last}: must be one of {', '.join(figures)}", param_hint="FIGURE")
    if not Path(last).exists() and words:
        why = "no such folder" if os.path.dirname(last) else f"is neither a run nor one of {', '.join(figures)}"
        raise typer.BadParameter(f"{last}: {why}", param_hint="RUN")
    return [Path(last)], None


def _distinct_runs(words: Sequence[str], figures: Collection[str]) -> list[Path]:
    """Return the runs that `words` name, each once. A pattern such as `runs/*` also matches `runs/latest`."""
    runs: dict[str, Path] = {}
    for word in words:
        if word in figures and not Path(word).exists():
            raise typer.BadParameter(f"{word}: give one figure, as the last word", param_hint="FIGURE")
        folder = os.path.realpath(resolve_run_folder(Path(word)))
        if folder in runs:
            warn([f"{word}: is the same run as {runs[folder]}, and is drawn once"])
        runs.setdefault(folder, Path(word))
    return list(runs.values())


def _list_figures(result: Result) -> int:
    names = figures_of(result)
    for name in names:
        print_line(f"{name:<12} {FIGURES[name].summary(result)}")
    if not names:
        print("this run has no figures: no block was proposed", file=sys.stderr)
    return DONE


def _width_mm(width: str) -> float:
    if width in WIDTHS_MM:
        return WIDTHS_MM[width]
    try:
        width_mm = float(width)
    except ValueError:
        width_mm = 0.0
    if not NARROWEST_MM <= width_mm <= WIDEST_MM:
        allowed = f"must be column, page, or {NARROWEST_MM:g} to {WIDEST_MM:g} (mm)"
        raise typer.BadParameter(f"{width}: {allowed}", param_hint="--width")
    return width_mm


def _block_row(result: Result, name: str) -> int:
    """Return the row in `result.blocks` of the block whose height or hash prefix is `name`."""
    try:
        chosen = find_blocks(result, name)
    except LookupError as error:
        raise typer.BadParameter(str(error), param_hint="--block") from None
    # If several blocks have that height, prefer the final one.
    rows = [row for row, block in enumerate(result.blocks["block"].to_pylist()) if block in chosen]
    return max(rows, key=lambda row: bool(result.blocks["final"][row].as_py()))
