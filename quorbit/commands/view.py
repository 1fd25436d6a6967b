"""`quorbit view`: writes a full-window interactive globe of a run as an HTML file."""

from pathlib import Path
from typing import Annotated

import typer

from quorbit.atomic_files import write_atomically
from quorbit.commands.options import RunFolder, Show
from quorbit.commands.progress import ProgressLine
from quorbit.commands.run_folder import (
    LATEST_RUN,
    check_output,
    import_matplotlib,
    read_emulation_in,
    read_run,
    resolve_run_folder,
)
from quorbit.commands.stored_code import RunProtocol, load_run_protocol
from quorbit.commands.terminal import DONE, print_page, report_user_errors, report_write_errors
lazy from quorbit.report.globe.page import globe_page, render_scene_page
lazy from quorbit.report.globe.scene import why_no_globe
lazy from quorbit.report.page.emulation_page import emulation_scene
lazy from quorbit.result.model import Result


@report_user_errors
def view(
    run: RunFolder = LATEST_RUN,
    out: Annotated[
        Path | None,
        typer.Option("-o", "--out", metavar="FILE", help="File to write. [default: view.html in the run's folder]"),
    ] = None,
    show: Show = False,
    run_protocol: RunProtocol = False,
) -> int:
    """Write an interactive globe of a run, as HTML."""
    check_output(out, "--out")
    import_matplotlib()
    folder = resolve_run_folder(run)
    result = read_emulation_in(folder) or read_run(run)
    if (why := why_no_globe(result.scenario)) is not None:
        raise typer.BadParameter(f"{folder}: {why}", param_hint="RUN")
    if run_protocol and isinstance(result, Result):
        load_run_protocol(result.scenario)
    file = out or folder / "view.html"
    with ProgressLine("drawing"):
        page = globe_page(result) if isinstance(result, Result) else render_scene_page(emulation_scene(result))
    with report_write_errors(file, "--out"):
        write_atomically(file, page)
    print_page(file, show)
    return DONE
