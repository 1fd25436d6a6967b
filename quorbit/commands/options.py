"""Arguments and options shared by several commands, and their tab completion."""

import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated
lazy from filecmp import cmp

import typer

lazy from quorbit.commands.run_folder import RUNS
lazy from quorbit.example_menu import Example, example_names
lazy from quorbit.node.protocol_registry import protocol_names


def complete_example(typed: str) -> list[str]:
    return [name for name in example_names() if name.startswith(typed)]


def complete_scenario(typed: str) -> list[str]:
    """Return the local TOML files and the examples whose names start with `typed`, for tab completion."""
    files = sorted(file.name for file in Path().glob("*.toml"))
    return [*(name for name in files if name.startswith(typed)), *complete_example(typed)]


def complete_protocol(typed: str) -> list[str]:
    return [name for name in protocol_names() if name.startswith(typed)]


def complete_run(typed: str) -> list[str]:
    found = (str(file.parent) for file in RUNS.glob("*/result.json"))
    return sorted(folder for folder in found if folder.startswith(typed))


def tell_hidden_example(scenario: Path) -> Path:
    """Warn on stderr if `scenario` names both a bundled example and a local file with different content.

    The local file takes precedence. Returns `scenario` unchanged.
    """
    if scenario.as_posix() in example_names():
        files = (scenario, scenario.with_name(f"{scenario.name}.toml"))
        file = next((file for file in files if file.is_file()), None)
        with suppress(OSError):  # loading the scenario reports the error
            if file is not None and not cmp(file, Example(scenario.as_posix()).file, shallow=False):
                print(f"reads ./{file}, not the example of that name", file=sys.stderr)
    return scenario


ScenarioFile = Annotated[
    Path,
    typer.Argument(
        metavar="SCENARIO",
        callback=tell_hidden_example,
        help="A scenario file (TOML), or a name from `quorbit scenarios`.",
        autocompletion=complete_scenario,
    ),
]
Seed = Annotated[int | None, typer.Option(metavar="N", min=0, help="Use this seed instead of the scenario's.")]
Sets = Annotated[
    list[str] | None,
    typer.Option("--set", metavar="KEY=VALUE …", help="Override a scenario key, e.g. shell.0.altitude_km=600."),
]
StudyMetrics = Annotated[
    str | None, typer.Option("--metric", metavar="KEY,…", help="For a study: metrics to show. [default: as run]")
]
RunFolder = Annotated[
    Path, typer.Argument(metavar="RUN", help="A run's folder.", autocompletion=complete_run, show_default=True)
]
ArtefactsFolder = Annotated[
    Path | None, typer.Option(metavar="DIR", help="Output folder. [default: runs/SCENARIO-seedN-HASH]")
]
Show = Annotated[bool, typer.Option("--open", help="Open the page in the browser.")]
CrossChecking = Annotated[
    bool | None,
    typer.Option(
        "--cross-check/--no-cross-check",
        help="Repeat the run without each limit and each fault, or simulate a run in real time, and compare."
        " [default: if it is cheap]",
        show_default=False,
    ),
]
AsJson = Annotated[bool, typer.Option("--json", help="Print JSON instead of a table.")]


def settings_of(seed: int | None, sets: Sequence[str] | None) -> tuple[str, ...]:
    """Combine `--set` and `--seed` into one list of settings. `--seed` comes last, so that it takes precedence."""
    return (*(sets or ()), *(() if seed is None else (f"seed={seed}",)))
