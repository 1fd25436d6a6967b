"""The command that compares a changed preset with the unchanged one, which its run prints last."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from quorbit.commands.forecasts import name_cost
from quorbit.escaping import command_line

if TYPE_CHECKING:
    from quorbit.result.model import Result
    from quorbit.scenario import Scenario

USUAL_REPEAT, FEW_REPEAT = 10, 3
PATIENCE_S: Final = 300.0
"""CPU time of the usual repetitions above which the command asks for few."""
_NOT_CHANGES: Final = ("seed", "title", "question", "expectation")
"""Keys whose `--set` the comparison does without. It draws its own seeds."""


def suggest_comparison(result: "Result", file: Path, settings: Sequence[str], folder: Path, cpu_s: float) -> str:
    """Return the line for a run of `file` with `settings`, which took `cpu_s` and is stored in `folder`."""
    from quorbit.example_menu import Example
    from quorbit.scenario import load_scenario

    scenario = result.scenario
    assert scenario.real_chain is not None
    name = str(scenario.real_chain.preset)
    preset = load_scenario(Example(name).file)
    is_hidden = Path(name).exists() or Path(f"{name}.toml").exists()  # as by a copy of the preset, or by a run
    changed = _file_with_changes(file, settings, folder)
    options, shared, pair_s = _plan_runs(scenario, preset, cpu_s)
    if not shared and any(each.startswith("duration_") for each in settings):
        changed = _stored_file(folder)
    repeat = USUAL_REPEAT if pair_s is not None and USUAL_REPEAT * pair_s <= PATIENCE_S else FEW_REPEAT
    if repeat != USUAL_REPEAT:
        options += ["--repeat", str(repeat)]
    if shared:
        options += ["--set", *shared]
    command = command_line("quorbit", "compare", Example(name).file if is_hidden else name, changed, *options)
    return f"against the unchanged preset{name_cost(repeat * (pair_s or 0.0))}: {command}"


def _file_with_changes(file: Path, settings: Sequence[str], folder: Path) -> Path:
    """Return a file that has all changes of a run, because `compare` would apply a `--set` to the preset too."""
    keys = [each.partition("=")[0].strip() for each in settings]
    is_whole = all(key in _NOT_CHANGES or key.startswith("duration_") for key in keys)
    is_plain = file.suffix == ".toml" and not str(file).startswith("-")
    return file if is_whole and is_plain else _stored_file(folder)


def _stored_file(folder: Path) -> Path:
    from quorbit.scenario.files.bundle_files import SCENARIO_FILE

    return (folder.absolute() if str(folder).startswith("-") else folder) / SCENARIO_FILE


def _plan_runs(scenario: "Scenario", preset: "Scenario", cpu_s: float) -> tuple[list[str], list[str], float | None]:
    """Return further options, the settings for both scenarios, and the CPU time of one run of each, if known.

    The two share a length only if their consensus has the same pace. Otherwise one might end before a block is final.
    """
    from quorbit.scenario.checks.protocol import clock_sets_finality, load_scenario_protocol
    from quorbit.virtual.sensitivity_cost import duration_for_propagation_s, is_steady
    from quorbit.world.run_settings import scenario_pace

    if scenario.consensus.protocol != preset.consensus.protocol:
        return [], [], None
    if scenario.consensus.parameters != preset.consensus.parameters:
        protocol = load_scenario_protocol(preset)
        ours_s, theirs_s = (scenario_pace(each, protocol).interval_s for each in (scenario, preset))
        return [], [], cpu_s * (1 + preset.duration_s / theirs_s * ours_s / scenario.duration_s)
    if clock_sets_finality(scenario) and is_steady(scenario):  # no such change would show in its finality
        from quorbit.study.metrics.defaults import PROPAGATION

        duration_s = min(scenario.duration_s, duration_for_propagation_s(scenario))
        shared = [f"duration_s={duration_s:.12g}", "expect.progress=false"]
        return ["--metric", PROPAGATION], shared, 2 * cpu_s * duration_s / scenario.duration_s
    shared = [] if scenario.duration_s == preset.duration_s else [f"duration_s={scenario.duration_s:.12g}"]
    return [], shared, 2 * cpu_s
