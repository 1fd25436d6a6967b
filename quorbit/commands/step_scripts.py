"""Replays step scripts for `quorbit run` and `quorbit trace`.

A step script is a file from `quorbit fuzz` that lists the events, such as message deliveries, that reproduce a failure.
"""

import sys
from pathlib import Path
from typing import Final

import typer
lazy from rich.text import Text

from quorbit.commands.saved_lines import saving_lines
from quorbit.commands.terminal import DONE, FAILED, print_json, print_table, warn
from quorbit.escaping import command_line
lazy from quorbit.fuzz.steps.cluster import check_script
lazy from quorbit.fuzz.steps.replay import describe
lazy from quorbit.fuzz.steps.script import read_script
lazy from quorbit.fuzz.trial import Trial
lazy from quorbit.report.trace.excerpts import Excerpt

SUFFIX: Final = ".steps.toml"


def is_script(file: Path) -> bool:
    """Return True if `file` is named like a fuzzer's replay script, with the suffix `.steps.toml`."""
    return file.name.endswith(SUFFIX)


def run_script(file: Path, out: Path | None, as_json: bool, save_lines: Path | None = None, **unused: object) -> int:
    """Replay the fuzzer's script in `file`, print whether any check failed, and return the exit code."""
    excerpt, trial = play_script(file, save_lines, **unused)
    warn([] if out is None else [f"nothing is written to {out}: a script of steps has no artefacts"])
    if as_json:
        print_json({"ok": not trial.failed, "checks": trial.failed, "sentences": trial.sentences})
    else:
        print_table(Text.assemble(("FAILED ", "red") if trial.failed else "", excerpt.about))
    if trial.failed:
        print(f"what led to it: {command_line('quorbit', 'trace', file)}", file=sys.stderr)
    return FAILED if trial.failed else DONE


def play_script(file: Path, save_lines: Path | None = None, **unused: object) -> tuple[Excerpt, Trial]:
    """Replay a script that the fuzzer saved, and return the event log and the outcome of the checks.

    `save_lines` is a folder in which to record an external protocol program's input and output. Raises BadParameter if
    any of the other command-line options, passed as `unused`, is set.
    """
    for name, value in unused.items():
        if value is not None and value is not False and value != []:
            why = f"does not apply to a script of steps such as {file}; leave it out"
            raise typer.BadParameter(why, param_hint=f"--{name.replace('_', '-')}")
    try:
        script = read_script(file)
        check_script(script)
    except OSError as error:
        raise typer.BadParameter(f"{file} cannot be read: {error.strerror}") from None
    except (ValueError, LookupError) as error:
        raise typer.BadParameter(f"{file}: {error}") from None
    with saving_lines(save_lines, script.protocol):
        return describe(script)
