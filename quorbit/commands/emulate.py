"""`quorbit emulate`: runs the user's own programs over an emulation of a scenario's network."""

import sys
from collections.abc import Sequence
from copy import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from quorbit.commands.options import (
    ArtefactsFolder,
    AsJson,
    Seed,
    Sets,
    complete_scenario,
    settings_of,
    tell_hidden_example,
)
from quorbit.commands.progress import ProgressLine
from quorbit.commands.run_folder import link_latest, run_folder
from quorbit.commands.terminal import (
    MISTAKE,
    check_writable,
    exit_code,
    print_json,
    print_table,
    report_user_errors,
    report_write_errors,
    warn,
)
from quorbit.run_warnings import not_yet_printed
from quorbit.time_units import format_duration
lazy from quorbit.emulate.emulation import Emulation
lazy from quorbit.emulate.emulation_result import FILES, EmulationResult
lazy from quorbit.emulate.isolation import IsolationError
lazy from quorbit.emulate.requirements import check_for_emulation
lazy from quorbit.emulate.running_emulations import FolderError, check_unclaimed, enter, running_here, running_member
lazy from quorbit.launch.interruption import Interruption
lazy from quorbit.report.page.emulation_page import emulation_table
lazy from quorbit.scenario import load_scenario
lazy from quorbit.scenario.merge.default_length import with_default_seconds
lazy from quorbit.scenario.programs import program_of
lazy from quorbit.world.build import build_world


def emulate(
    words: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="SCENARIO [-- PROGRAM ARG …]",
            help="A scenario, and what to run at each member of its committee; else its own [[program]] tables.",
            autocompletion=complete_scenario,
        ),
    ] = None,
    enter: Annotated[
        str | None,
        typer.Option(
            metavar="PLACE", help="Run a shell, or the command after --, at a member of the emulation that runs now."
        ),
    ] = None,
    seed: Seed = None,
    sets: Sets = None,
    out: ArtefactsFolder = None,
    as_json: AsJson = False,
) -> int:
    """Run your own programs over a scenario's network."""
    if enter is not None:
        return _enter_member(enter, words or (), out)
    if not words:
        raise typer.BadParameter("missing; a scenario, or --enter", param_hint="SCENARIO")
    return _emulate_programs(Path(words[0]), words[1:], settings_of(seed, sets), out, as_json)


@report_user_errors
def _emulate_programs(
    path: Path, command: Sequence[str], overrides: Sequence[str], out: Path | None, as_json: bool
) -> int:
    """Run an emulation, store its result and print a summary. Returns the exit code."""
    scenario = with_default_seconds(load_scenario(tell_hidden_example(path), overrides))
    if command:
        try:
            program = program_of(command)
        except ValueError as error:
            raise typer.BadParameter(str(error), param_hint="PROGRAM") from None
        # The scenario's question and expectation refer to its own programs, not to this command.
        scenario = replace(scenario, program=(program,), question="", expectation="")
    check_for_emulation(scenario)
    folder = out or run_folder(path.stem, scenario, "emulate")
    check_writable(folder, "--out")
    try:
        check_unclaimed(folder)
        with report_write_errors(folder, "--out"):
            FILES.check_folder(folder, scenario)
    except FolderError as error:
        raise typer.BadParameter(str(error), param_hint="--out") from None
    with ProgressLine("building the network") as line:
        world = build_world(scenario, line.begin)
        line.begin("finding routes for the whole run")
        emulation = Emulation(world, folder, tell=partial(print, file=sys.stderr, flush=True))
    warn(emulation.warnings)
    folder.mkdir(parents=True, exist_ok=True)
    if out is None:
        link_latest(folder)
    since = " from when all programs are ready" if scenario.times_from == "ready" else ""
    print(
        f"{len(world.delays.endpoints)} members for {format_duration(scenario.duration_s)}{since};"
        f" logs in {folder / 'logs'}",
        file=sys.stderr,
    )
    with Interruption() as interruption:
        try:
            result = emulation.run(lambda: interruption.requested, partial(_store, folder, running=True))
        except (IsolationError, FolderError) as error:
            print(error, file=sys.stderr)
            return MISTAKE
        _store(folder, result)
    warn(not_yet_printed(result.warnings, emulation.warnings))
    return _print_result(result, folder, as_json)


def _store(folder: Path, result: EmulationResult, *, running: bool = False) -> None:
    with report_write_errors(folder, "--out"):
        result.write(folder, running=running)


def _print_result(result: EmulationResult, folder: Path, as_json: bool) -> int:
    """Print an emulation's summary, and any problems on stderr. Returns the command's exit code."""
    if as_json:
        print_json(result.to_dict())
    else:
        print_table(emulation_table(result))
        print(f"artefacts in {folder}", file=sys.stderr)
    if result.invalid is not None:
        print(f"invalid: {result.invalid}", file=sys.stderr)
    if result.never_started is not None:
        print(result.never_started, file=sys.stderr)
    for program in result.failed[:3]:
        log = folder / "logs" / f"{program.member}-{program.name}.log"
        print(f"{program.name} at member {program.member} ended with {program.exit_code}: see {log}", file=sys.stderr)
    ok = not result.failed and result.never_started is None
    return exit_code(partial=result.partial, ok=ok, invalid=result.invalid)


def _enter_member(name: str, command: Sequence[str], out: Path | None) -> int:
    """Run `command`, or a shell, on the emulated host `name` of a running emulation. Returns the exit code."""
    try:
        return enter(running_member(out or _running_emulation(), name), command)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--enter") from None
    except OSError as error:
        raise typer.BadParameter(f"{name}: cannot be entered: {error.strerror}", param_hint="--enter") from None


def _running_emulation() -> Path:
    """Return the output folder of the running emulation that was started from the working directory.

    Raises ValueError if there is no such emulation, or more than one.
    """
    running = [str(folder) for folder in running_here()]
    if not running:
        raise ValueError(
            "nothing that was started in this folder runs; quorbit emulate SCENARIO starts something, and --out DIR "
            "names the folder of what was started elsewhere"
        )
    if len(running) > 1:
        raise ValueError(f"{len(running)} emulations run: choose one with --out {' or --out '.join(running)}")
    return Path(running[0])
