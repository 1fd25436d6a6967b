"""Decides whether a command may execute the code that is stored with a run, and loads that code."""

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Annotated
lazy import json
lazy import tomllib

import typer

lazy from quorbit.migrations.scenarios import is_stored
lazy from quorbit.network.tables.json_and_toml import parse_toml
lazy from quorbit.network.tables.text_files import read_text
lazy from quorbit.node.applications.registry import application_needs_import, load_application
lazy from quorbit.node.attack_registry import attack_needs_import, load_attack
lazy from quorbit.node.external.command import Command, command_of
lazy from quorbit.node.protocol_registry import file_to_import, is_kept_in, needs_import
lazy from quorbit.node.protocol_source import KEPT, is_kept
lazy from quorbit.node.user_files.file_use import RefusedWriteError, refusing_writes
lazy from quorbit.report.replay import not_executed, would_write
lazy from quorbit.result.model import FILES
lazy from quorbit.scenario import Scenario, ScenarioError, stored_scenario
lazy from quorbit.scenario.checks.protocol import attacks_of, load_scenario_protocol
lazy from quorbit.scenario.files.bundle_files import PROTOCOL_FOLDER, SCENARIO_FILE, WRITTEN_FILE
lazy from quorbit.scenario.merge.layers import value_at
lazy from quorbit.study.runs.first_runs import FIRST_RUNS
lazy from quorbit.virtual.unasked_runs import are_reruns_asked

RunProtocol = Annotated[
    bool,
    typer.Option(
        "--run-protocol",
        help="Run the protocol, attacks and application of a stored run or study, for the parts that need them.",
    ),
]


def check_stored_file(file: Path, run_protocol: bool) -> None:
    """Do what `check_own_code` does if `file` is the scenario of a stored run, since loading it imports that code."""
    file = file if file.is_file() else Path(f"{file}.toml")
    if run_protocol or not file.is_file() or not is_kept(file.parent / PROTOCOL_FOLDER):
        return
    if file.name == SCENARIO_FILE or file.absolute().parent.parent.name == FIRST_RUNS or _is_stored_copy(file):
        check_own_code(stored_scenario(file))


def _is_stored_copy(file: Path) -> bool:
    with suppress(OSError, ValueError):  # loading it reports that
        return is_stored(parse_toml(read_text(file, keep_blanks=True).text))
    return False


def check_own_code(scenario: Scenario) -> None:
    """Raise ScenarioError unless all code that a stored scenario would load equals the user's own files."""
    name, folder = scenario.consensus.protocol, scenario.consensus.protocol_folder
    code = [("protocol", name, folder)] if needs_import(name, folder) else []
    code += [("attack", attack, folder) for attack in attacks_of(scenario) if attack_needs_import(attack)]
    if (table := scenario.application) is not None and application_needs_import(table.name):
        code.append(("application", table.name, table.folder))
    for kind, name, folder in code:
        if folder is None or not _is_own_copy(name, folder):
            raise not_executed(f"{kind} {name!r}", "is not among your files in this folder or on Python's path")


def _is_own_copy(name: str, folder: Path) -> bool:
    """Return True if `folder` has the stored code `name`, and only files that the user has too."""
    if not is_kept_in(name, folder):
        return False
    run = folder.resolve().parent
    here = [root for root in (Path.cwd().resolve(), *_list_origins(run)) if not root.is_relative_to(run)]
    roots = [*here, *(root for each in sys.path if not (root := Path(each).resolve()).is_relative_to(run))]
    if (command := command_of(name)) is not None and not _is_own_command(command, here):
        return False
    for file in folder.rglob("*"):
        relative = file.relative_to(folder)
        is_code = file.is_file() and relative.parts[0] != KEPT
        if file.is_symlink() or (is_code and not any(_is_original(root / relative, file, run) for root in roots)):
            return False
    return True


def _list_origins(run: Path) -> list[Path]:
    """Return the user's folders below the working directory from which a run has copied its code, except copies."""
    with suppress(OSError, ValueError, RecursionError):  # a study's first runs have no such file
        content = json.loads((run / FILES.numbers).read_bytes())
        keys = ("scenario", "consensus", "protocol_folder"), ("scenario", "application", "folder")
        named = (Path(each) for key in keys if isinstance(each := value_at(content, key), str))
        user = os.getuid() if hasattr(os, "getuid") else 0  # Windows gives every file this owner
        folders = [each.resolve() for each in named if each.is_absolute() and each.stat().st_uid == user]
        return [each for each in folders if each.is_relative_to(Path.cwd().resolve()) and not is_kept(each)]
    return []


def _is_original(own: Path, stored: Path, run: Path) -> bool:
    with suppress(OSError):
        return not own.resolve().is_relative_to(run) and own.read_bytes() == stored.read_bytes()
    return False


def _is_own_command(command: Command, folders: list[Path]) -> bool:
    """Return True if a scenario in `folders` has this command line, which is code too."""
    for file in (*folder.glob("*.toml") for folder in folders):
        with suppress(OSError, ValueError, LookupError, TypeError):  # it may be any other file
            if tomllib.loads(file.read_text(encoding="utf-8-sig"))["consensus"]["command"] == list(command.words):
                return True
    return False


def load_without_writing(scenario: Scenario) -> None:
    """Do what `load_run_protocol` does, but raise ScenarioError if the code has written a file, or is about to."""
    named = scenario.consensus.protocol_folder, None if scenario.application is None else scenario.application.folder
    folders = [] if are_reruns_asked() else [folder for folder in named if folder is not None]
    for file in filter(Path.is_file, (folder / WRITTEN_FILE for folder in folders)):
        raise would_write(repr(file.read_text(encoding="utf-8", errors="replace")[:200])[1:-1])
    modules = {os.path.abspath(file) for folder in folders for file in folder.rglob("*.py")}
    try:
        with refusing_writes(modules):
            load_run_protocol(scenario)
    except RefusedWriteError as error:
        raise would_write(error.path) from None


def load_run_protocol(scenario: Scenario) -> None:
    """Load a stored run's protocol, attacks and application, after naming their files. Raises ScenarioError."""
    name, folder = scenario.consensus.protocol, scenario.consensus.protocol_folder
    if (command := command_of(name)) is not None:
        print(f"running the program of this run: {str(command)!r} in {command.folder!r}", file=sys.stderr, flush=True)
    elif needs_import(name, folder) and (file := file_to_import(name, folder)) is not None:
        print(f"running the protocol of this run: {str(file)!r}", file=sys.stderr, flush=True)
    try:
        load_scenario_protocol(scenario)
    except ScenarioError as error:
        raise ScenarioError([f"repeating this run takes its protocol, and {error.problems[0]}"]) from None

    def load(kind: str, loader: Callable[[str, Path | None], object], name: str, folder: Path | None) -> None:
        if (file := file_to_import(name, folder)) is not None:
            print(f"running the {kind} of this run: {str(file)!r}", file=sys.stderr, flush=True)
        try:
            loader(name, folder)
        except LookupError as error:
            raise ScenarioError([f"repeating this run takes its {kind}, and {error}"]) from None

    for attack in filter(attack_needs_import, attacks_of(scenario)):
        load("attack", load_attack, attack, folder)
    if (table := scenario.application) is not None and application_needs_import(table.name):
        load("application", load_application, table.name, table.folder)
