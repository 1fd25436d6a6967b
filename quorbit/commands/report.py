"""`quorbit report`: writes the HTML report of a stored run, emulation or study."""

from pathlib import Path
from typing import Annotated

import typer

from quorbit.atomic_files import write_atomically
from quorbit.commands.options import RunFolder, Show, StudyMetrics
from quorbit.commands.progress import ProgressLine
from quorbit.commands.run_folder import (
    LATEST_RUN,
    check_output,
    import_matplotlib,
    read_emulation_in,
    read_run,
    read_study_in,
    resolve_run_folder,
    select_in_study,
    tell_newer_study,
)
from quorbit.commands.stored_code import RunProtocol, load_run_protocol
from quorbit.commands.study_runner import check_form, print_comparison
from quorbit.commands.terminal import DONE, print_page, report_user_errors, report_write_errors, warn
lazy from quorbit.report.page.emulation_page import emulation_page
lazy from quorbit.report.page.run_page import report_page
lazy from quorbit.study.findings import Findings
lazy from quorbit.study.output.stored_study import TABLE_FILE, has_mismatched_runs
lazy from quorbit.study.output.study_page import study_page
lazy from quorbit.virtual.unasked_runs import reruns_asked


def _run_page(run: Path, run_protocol: bool) -> str:
    result = read_run(run)
    if run_protocol:
        load_run_protocol(result.scenario)
    with reruns_asked(run_protocol), ProgressLine("drawing") as line:
        return report_page(result, resolve_run_folder(run), line)


def _study_page(study: Findings, folder: Path) -> str:
    if has_mismatched_runs(folder, study):
        warn([f"{folder / TABLE_FILE}: does not match this study; quorbit sweep rewrites both files"])
    return study_page(study, folder)


def _emulation_page(folder: Path) -> str | None:
    """Return the HTML report of the emulation in a folder, or None if the folder has no emulation."""
    result = read_emulation_in(folder)
    if result is None:
        return None
    with ProgressLine("drawing"):
        return emulation_page(result, folder)


@report_user_errors
def report(
    run: RunFolder = LATEST_RUN,
    out: Annotated[
        Path | None,
        typer.Option("-o", "--out", metavar="FILE", help="File to write. [default: report.html in the run's folder]"),
    ] = None,
    show: Show = False,
    run_protocol: RunProtocol = False,
    form: Annotated[
        str | None,
        typer.Option("--format", metavar="table|markdown|latex|csv|json", help="For a study: print its table instead."),
    ] = None,
    metric: StudyMetrics = None,
) -> int:
    """Write the HTML report of a run or a study."""
    check_output(out, "--out")
    tell_newer_study(run, "report")
    folder = resolve_run_folder(run)
    file = out or folder / "report.html"
    study = read_study_in(folder)
    if study is None and (form or metric):
        raise typer.BadParameter(f"{folder}: has no study", param_hint="--format" if form else "--metric")
    shown = None if study is None else select_in_study(folder, study, metric)
    if shown is not None and form is not None:
        check_form(form)
        if out is not None or show:
            raise typer.BadParameter("prints to stdout, and takes neither --out nor --open", param_hint="--format")
        print_comparison(shown, form)
        return DONE
    import_matplotlib()
    page = _emulation_page(folder) if shown is None else _study_page(shown, folder)
    if page is None:
        page = _run_page(run, run_protocol)
    with report_write_errors(file, "--out"):
        write_atomically(file, page)
    if study is not None and read_study_in(folder) != study:  # a sweep has replaced it meanwhile
        return report(run, out, show, metric=metric)
    print_page(file, show)
    return DONE
