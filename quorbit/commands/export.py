"""`quorbit export`: writes a stored run in another tool's file format."""

from pathlib import Path
from typing import Annotated

import typer

from quorbit.commands.options import RunFolder
from quorbit.commands.run_folder import check_output, read_run
from quorbit.commands.terminal import DONE, report_user_errors, report_write_errors
from quorbit.stored_format import UnreadableRunError
lazy from quorbit.report.exports.formats import export_run


@report_user_errors
def export(
    run: RunFolder,
    file: Annotated[
        Path,
        typer.Argument(
            metavar="FILE",
            help="File to write: .xlsx, .csv, .czml, .graphml or .trace.json. Append .gz to compress it.",
        ),
    ],
) -> int:
    """Export a run to Cesium, Perfetto, Gephi or Excel."""
    check_output(file, "FILE")
    with report_write_errors(file, "FILE"):
        try:
            export_run(read_run(run), file)
        except UnreadableRunError:
            raise
        except ValueError as error:
            raise typer.BadParameter(str(error), param_hint="FILE") from None
    return DONE
