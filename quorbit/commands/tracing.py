"""`quorbit trace`: prints the messages and actions of replicas in a run as readable lines."""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Final

import typer
lazy from rich.console import Group, RenderableType
lazy from rich.table import Table
lazy from rich.text import Text

from quorbit.commands.options import AsJson, complete_run
from quorbit.commands.progress import ProgressLine
from quorbit.commands.run_folder import LATEST_RUN, read_run
from quorbit.commands.step_scripts import is_script, play_script
from quorbit.commands.stored_code import RunProtocol, check_own_code, check_stored_file, load_without_writing
from quorbit.commands.terminal import DONE, print_json, print_table, report_user_errors, warn
from quorbit.time_units import parse_seconds
lazy from quorbit.example_menu import example_names
lazy from quorbit.node.user_files.file_use import RefusedWriteError
lazy from quorbit.report.race_tables import (
    RIVAL_COLUMNS,
    describe_race,
    list_heights,
    race_as_json,
    receipt_rows,
    rival_rows,
)
lazy from quorbit.report.races import Race, Races
lazy from quorbit.report.replay import RunReplayer, would_write
lazy from quorbit.report.trace.excerpts import (
    Excerpt,
    Selection,
    around_failure,
    excerpt,
    find_blocks,
    find_race,
    first_final,
)
lazy from quorbit.result.model import Result
lazy from quorbit.scenario import load_scenario
lazy from quorbit.scenario.files.code_files import CodeFiles
lazy from quorbit.virtual.simulation import simulate
lazy from quorbit.virtual.unasked_runs import only_reading, reruns_asked

MOST_LINES: Final = 200
"""Maximum number of lines printed as text. `--json` prints all of them."""
MOST_REPLICAS: Final = 20
"""Size of the sample of replicas whose receptions are printed for a race, besides its miners."""


def _seconds(written: str | float) -> float:
    try:
        return parse_seconds(str(written))
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None


@report_user_errors
def trace(
    run: Annotated[
        Path,
        typer.Argument(
            metavar="RUN",
            help="A run's folder, a scenario to run first, or a script of steps from quorbit fuzz.",
            autocompletion=complete_run,
        ),
    ] = LATEST_RUN,
    block: Annotated[
        str | None,
        typer.Option(
            metavar="B",
            help="Show one block, by its height or the first digits of its hash, or `stale` for a typical fork.",
        ),
    ] = None,
    replica: Annotated[
        list[int] | None, typer.Option(metavar="N …", min=0, help="Show the events and messages of these replicas.")
    ] = None,
    between: Annotated[
        list[float] | None,
        typer.Option(
            metavar="S S",
            parser=_seconds,
            help="Show the events between two times after the start, e.g. 3 4.5 or 40min 2h.",
        ),
    ] = None,
    around: Annotated[
        str | None,
        typer.Option(metavar="failure", help="Show the events before the first violation. [default for a failed run]"),
    ] = None,
    as_json: AsJson = False,
    run_protocol: RunProtocol = False,
) -> int:
    """Print the messages and events of a run."""
    if around not in (None, "failure"):
        raise typer.BadParameter(f"{around}: must be failure", param_hint="--around")
    if between and (len(between) != 2 or between[0] > between[1]):
        raise typer.BadParameter("needs two times, the earlier one first", param_hint="--between")
    window_s = (between[0], between[1]) if between else None
    replicas = frozenset(replica or ())
    if is_script(run):
        found, _ = play_script(run, block=block, replica=replica, between=between)
        _print_trace(found, None, replicas, as_json)
        return DONE
    with ProgressLine("reading the run") as line:
        result = _result(run, line, run_protocol)
    if not run_protocol:
        check_own_code(result.scenario)
    with reruns_asked(run_protocol):
        load_without_writing(result.scenario)
        with ProgressLine("reading the run") as line:
            found, race = _excerpt(result, block, replicas, window_s, around is not None, line)
    _print_trace(found, race, replicas, as_json)
    if not as_json:
        _point_to_races(result)
    return DONE


def _print_trace(found: Excerpt, race: Race | None, replicas: frozenset[int], as_json: bool) -> None:
    warn([found.doubt] if found.doubt else [])
    if as_json:
        events = [{"at_s": each.at_s, "replicas": each.replicas, "text": each.text} for each in found.lines]
        rivals = None if race is None else race_as_json(race)
        print_json({"about": found.about or None, "doubt": found.doubt or None, "events": events, "race": rivals})
        return
    if race is not None:
        print_table(_race_tables(race, replicas))
    print_table(_table(found))
    if (more := len(found.lines) - MOST_LINES) > 0:
        print(f"{more:,} more lines; --between, --block and --replica show less, --json all", file=sys.stderr)


def _point_to_races(result: Result) -> None:
    races = Races(result)
    if races.heights:
        print(f"{list_heights(races)}; --block shows each", file=sys.stderr)


def _result(run: Path, line: ProgressLine, run_protocol: bool) -> Result:
    """Read the stored run in a folder or, if `run` is a scenario, simulate it now."""
    is_scenario = run.suffix == ".toml" and not (run.parent / "result.json").exists()
    if not is_scenario and (run.exists() or str(run) not in example_names()):
        return read_run(run)
    check_stored_file(run, run_protocol)
    scenario = load_scenario(run)
    try:
        # The events come from a second run, so code that writes is stopped in the first.
        with reruns_asked(run_protocol), only_reading(CodeFiles.of(scenario)):
            result = simulate(scenario, progress=line)
    except RefusedWriteError as error:
        raise would_write(error.path) from None
    if result.engine.out_of_memory:
        raise MemoryError
    return result


def _excerpt(
    result: Result,
    block: str | None,
    replicas: frozenset[int],
    window_s: tuple[float, float] | None,
    around: bool,
    line: ProgressLine,
) -> tuple[Excerpt, Race | None]:
    """Return the events of a run that the options of `quorbit trace` select, and the race of `block`, if any.

    If no option is set, return the events that led to the run's failure. If the run did not fail, return the events of
    its first final block.
    """
    chosen = block is not None or bool(replicas) or window_s is not None
    if around and chosen:
        raise typer.BadParameter("goes without --block, --replica and --between", param_hint="--around")
    if unknown := sorted(replica for replica in replicas if replica >= len(result.replicas)):
        raise typer.BadParameter(f"{unknown[0]}: replicas are 0 to {len(result.replicas) - 1}", param_hint="--replica")
    if window_s is not None and window_s[0] > (end_s := result.engine.virtual_s):
        raise typer.BadParameter(f"{window_s[0]:g}: the run ends after {end_s:g} s", param_hint="--between")
    if not chosen and (found := around_failure(result, progress=line)) is not None:
        return found, None
    if around:
        raise typer.BadParameter(_explain_missing_violation(result), param_hint="--around")
    about = ""
    if not chosen and (block := first_final(result)) is not None:
        about = "the first block that became final; --block, --replica and --between show others"
    try:
        blocks = frozenset[str]() if block is None else find_blocks(result, block)
    except LookupError as error:
        raise typer.BadParameter(str(error.args[0]), param_hint="--block") from None
    race = find_race(result, blocks) if chosen else None
    if race is not None:
        blocks = frozenset(rival.block for rival in race.rivals)
    return excerpt(RunReplayer(result, progress=line), Selection(blocks, replicas, window_s), about), race


def _explain_missing_violation(result: Result) -> str:
    if result.ok:
        return "nothing failed in this run"
    return f"no single event made this run fail: {'; '.join(result.safety.violations)}"


def _race_tables(race: Race, replicas: frozenset[int]) -> RenderableType:
    """Build the tables of a race's blocks, and of their receptions by `replicas`, or else by a sample."""
    shown = sorted(replicas) or race.sample_replicas(MOST_REPLICAS).tolist()
    blocks = _headed_table(RIVAL_COLUMNS, rival_rows(race))
    receipts = _headed_table(("Replica", "Received, after the first proposal"), receipt_rows(race, shown))
    parts: list[RenderableType] = [Text(describe_race(race), "bold"), "", blocks, "", receipts]
    committee_size = race.held_ms.shape[1]
    if not replicas and len(shown) < committee_size:
        parts.append(f"{len(shown)} of {committee_size:,} replicas; --replica shows others, --json all")
    return Group(*parts, "")


def _headed_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> RenderableType:
    table = Table(box=None, pad_edge=False)
    for name in head:
        table.add_column(name, overflow="fold")
    for row in rows:
        table.add_row(*row)
    return table


def _table(found: Excerpt) -> RenderableType:
    """Build a table of event times and descriptions that wraps at the terminal's width."""
    table = Table(box=None, show_header=False, pad_edge=False)
    table.add_column(justify="right", no_wrap=True)
    table.add_column()
    for row in found.rows(MOST_LINES):
        table.add_row(*row)
    return Group(Text(found.about, "bold"), "", table) if found.about else table
