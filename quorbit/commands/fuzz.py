"""`quorbit fuzz`: tests a protocol, or Quorbit itself, with random scenarios, and saves a shrunk copy of the first
failure."""

import math
import os
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Final

import typer

from quorbit.commands.options import AsJson, complete_protocol
from quorbit.commands.progress import ProgressLine
from quorbit.commands.terminal import (
    DONE,
    FAILED,
    INTERRUPTED,
    check_writable,
    print_json,
    print_table,
    report_user_errors,
    uninterrupted,
    warn,
)
from quorbit.escaping import command_line
lazy from quorbit.commands.fuzz_findings import (
    Destination,
    campaign_table,
    engine_report,
    first_failure,
    protocol_report,
    write_failure,
)
lazy from quorbit.consensus.replica import Replica
lazy from quorbit.fuzz.campaign import STEPS_PER_SCENARIO, Campaign, find_hidden_randomness, run_campaign
lazy from quorbit.fuzz.engine import DETERMINISM, HASH_SEEDS, run_engine_campaign
lazy from quorbit.fuzz.twins.enumeration import has_schedules
lazy from quorbit.node.protocol_registry import PROTOCOLS, load_protocol, protocol_names
lazy from quorbit.scenario import load_scenario
lazy from quorbit.scenario.files.scenario_file import advise_on_folder

_MOST_RUNS: Final = 10_000_000
_MOST_SCHEDULES: Final = 100_000_000


@report_user_errors
def fuzz(
    protocol: Annotated[
        str | None,
        typer.Argument(
            metavar="PROTOCOL",
            help='Name of a protocol, "package.module:Class", or a scenario file that names the protocol.',
            autocompletion=complete_protocol,
        ),
    ] = None,
    engine: Annotated[
        bool,
        typer.Option(
            "--engine",
            help="Test Quorbit itself: combine all features, under PROTOCOL or any, and run each scenario twice.",
        ),
    ] = False,
    runs: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            min=1,
            help="Number of scenarios. [default: 150; with --engine 100; with --minutes as many as time allows]",
        ),
    ] = None,
    minutes: Annotated[
        float | None, typer.Option(metavar="M", min=0.0, help="Time to spend, instead of a number of scenarios.")
    ] = None,
    twins: Annotated[
        int,
        typer.Option(
            metavar="N", min=0, help="Number of enumerated Twins schedules, and of those aimed at safety rules."
        ),
    ] = 2600,
    steps: Annotated[
        int | None,
        typer.Option(
            metavar="N", min=0, help="Number of step schedules to play as well. [default: 20 for each scenario]"
        ),
    ] = None,
    seed: Annotated[
        int, typer.Option(metavar="N", min=0, help="Seed of the campaign: another seed draws other scenarios.")
    ] = 1,
    out: Annotated[Path, typer.Option(metavar="DIR", help="Folder for the scenarios that fail.")] = Path("."),
    as_json: AsJson = False,
) -> int:
    """Test a protocol with random faults and adversaries."""
    if runs is None and minutes is None:
        runs = 100 if engine else 150
    _check_length(minutes, {"--runs": runs, "--twins": twins, "--steps": steps})
    if engine and steps is not None:
        raise typer.BadParameter("cannot be used with --engine, which plays no step schedules", param_hint="--steps")
    code = None
    if protocol is not None and protocol.endswith(".toml"):
        protocol, code = _protocol_of_scenario(Path(protocol))
    if engine:
        return _fuzz_engine(protocol, seed, runs, minutes, Destination(out, code), as_json)
    if protocol is None:
        raise typer.BadParameter("missing; name a protocol, or use --engine", param_hint="PROTOCOL")
    return _fuzz_protocol(protocol, seed, runs, minutes, twins, steps, Destination(out, code), as_json)


def _protocol_of_scenario(file: Path) -> tuple[str, Path | None]:
    """Load a scenario, and return the name of its protocol and the folder of its module. Raises ScenarioError."""
    consensus = load_scenario(file, to_run=False).consensus
    code = consensus.protocol_folder if consensus.command is None else None
    if code is not None:
        sys.path.append(str(code))  # worker processes import the protocol by its name alone
    warn([f"{file}: fuzz draws its own values in place of consensus.parameters"] if consensus.parameters else [])
    return consensus.protocol, code


def _check_length(minutes: float | None, counts: Mapping[str, int | None]) -> None:
    """Raise BadParameter if the requested fuzzing would take weeks.

    `counts` maps options such as "--runs" to their values. Any count is accepted if `minutes` sets a time limit.
    """
    if minutes is not None:
        if math.isnan(minutes):
            raise typer.BadParameter("nan: must be a number", param_hint="--minutes")
        return
    for option, count in counts.items():
        if count is not None and count > (most := _MOST_RUNS if option == "--runs" else _MOST_SCHEDULES):
            raise typer.BadParameter(f"{count}: must be at most {most:,}, or come with --minutes", param_hint=option)


def _fuzz_protocol(
    protocol: str,
    seed: int,
    runs: int | None,
    minutes: float | None,
    schedules: int,
    steps: int | None,
    out: Destination,
    as_json: bool,
) -> int:
    """Fuzz a protocol, print the results, save the shrunk first failure in `out`, and return the exit code."""
    replica = _load_fuzzable(protocol)
    schedules = schedules if has_schedules(replica) else 0
    if steps is None and runs is not None:
        steps = STEPS_PER_SCENARIO * runs
    check_writable(out.folder, "--out")
    if (nondeterminism := find_hidden_randomness(protocol, seed)) is not None:
        return _report_nondeterminism(protocol, nondeterminism, as_json)
    seconds = None if minutes is None else 60 * minutes
    with _show_progress(runs, minutes) as watch:
        campaign = run_campaign(
            protocol, seed=seed, runs=runs, seconds=seconds, schedules=schedules, steps=steps, progress=watch
        )
    with uninterrupted():
        found = first_failure(campaign, out)
        if as_json:
            print_json({**protocol_report(campaign), "failure": found})
        else:
            print_table(campaign_table(campaign))
    if found is not None:
        print(f"{protocol} FAILED: {'; '.join(found['sentences'])}", file=sys.stderr)
        if found["checks"]:
            print(f"repeat with: {command_line('quorbit', 'run', found['scenario'])}", file=sys.stderr)
            # A scenario that ends with an error has no trace.
            if campaign.first_kind in ("probes", "steps") or not found["checks"][0].startswith("error"):
                print(f"what led to it: {command_line('quorbit', 'trace', found['scenario'])}", file=sys.stderr)
        else:
            what = "scenario" if campaign.first_kind == "drawn" or campaign.failures else "schedule"
            print(f"a run of the same {what}, {found['scenario']}, does not fail: is it random?", file=sys.stderr)
        return FAILED
    return _exit_code(campaign)


def _report_nondeterminism(protocol: str, sentence: str, as_json: bool) -> int:
    """Print that a protocol's external program is not deterministic, and return a failing exit code."""
    if as_json:
        print_json({"protocol": protocol, "failure": {"checks": ["determinism"], "sentences": [sentence]}})
    print(f"{protocol} FAILED: {sentence}", file=sys.stderr)
    return FAILED


def _fuzz_engine(
    protocol: str | None, seed: int, runs: int | None, minutes: float | None, out: Destination, as_json: bool
) -> int:
    """Fuzz Quorbit itself, print the results, and return the exit code.

    The first failure is shrunk to a small example and saved in the folder `out`. If `protocol` is None, each scenario
    uses a random built-in protocol.
    """
    if protocol is not None:
        _load_fuzzable(protocol)
    check_writable(out.folder, "--out")
    seconds = None if minutes is None else 60 * minutes
    protocols = [*PROTOCOLS] if protocol is None else [protocol]
    with _show_progress(runs, minutes) as watch:
        campaign, first = run_engine_campaign(protocols, seed=seed, runs=runs, seconds=seconds, progress=watch)
    with uninterrupted():
        found = None
        if first is not None:
            (number,) = campaign.failures
            found = write_failure(campaign, out, f"fuzz-engine-{seed}-{number}", number, *first)
        if as_json:
            print_json({**engine_report(campaign), "failure": found})
        else:
            print_table(campaign_table(campaign, sorted(campaign.features)))
    if found is None:
        return _exit_code(campaign)
    print(f"the engine FAILED: {'; '.join(found['sentences'])}", file=sys.stderr)
    twice = f", with PYTHONHASHSEED={' and '.join(HASH_SEEDS)}" if DETERMINISM in found["checks"] else ""
    print(f"repeat with: {command_line('quorbit', 'run', found['scenario'])}{twice}", file=sys.stderr)
    return FAILED


def _exit_code(campaign: Campaign) -> int:
    """Return the exit code for a fuzzing session that found no failure. Prints a note if Ctrl-C stopped the session."""
    if not campaign.interrupted:
        return DONE
    print("stopped by Ctrl-C; what was tried until then is in the table", file=sys.stderr)
    return INTERRUPTED


def _load_fuzzable(protocol: str) -> type[Replica]:
    """Load `protocol`. Raises `typer.BadParameter` if it is unknown or has a parameter without a default."""
    try:
        replica = load_protocol(protocol)
        replica.Parameters()
    except LookupError as error:
        means_folder = os.path.isdir(protocol) and protocol not in protocol_names()
        why = f"{protocol} is a folder; {advise_on_folder(Path(protocol))}" if means_folder else str(error)
        raise typer.BadParameter(why, param_hint="PROTOCOL") from None
    except TypeError as error:
        why = f"{protocol}: every parameter needs a default to be fuzzed with ({error})"
        raise typer.BadParameter(why, param_hint="PROTOCOL") from None
    if replica.facts.chainless:
        why = f"{protocol} has no chain, whose commits the fuzzer compares; try its faults with quorbit sweep instead"
        raise typer.BadParameter(why, param_hint="PROTOCOL")
    return replica


@contextmanager
def _show_progress(runs: int | None, minutes: float | None) -> Iterator[Callable[[Campaign], None] | None]:
    """Show a progress line, and yield the callback that updates it. Yield None if stderr is not a terminal."""
    if not sys.stderr.isatty():
        yield None
        return
    began_s = time.monotonic()
    with ProgressLine("fuzzing") as line:

        def watch(campaign: Campaign) -> None:
            line.text = lambda: format_progress(campaign, runs, minutes, time.monotonic() - began_s)

        yield watch


def format_progress(campaign: Campaign, runs: int | None, minutes: float | None, passed_s: float) -> str:
    """Format the status line of a fuzzing session, such as `12 / 150 scenarios   96 blocks   1.2 min`.

    `runs` and `minutes` are the session's limits, if any. `passed_s` is the elapsed time.
    """
    schedules = campaign.twins.schedules + campaign.aimed.schedules if campaign.twins.schedules else 0
    parts = [
        *([f"{campaign.steps.schedules:,} step schedules"] if campaign.steps.schedules else []),
        *([f"{schedules:,} Twins schedules"] if schedules else []),
        f"{campaign.runs:,}{'' if runs is None else f' / {runs:,}'} scenarios",
        f"{campaign.blocks:,} blocks",
        f"{passed_s / 60:.1f}{'' if minutes is None else f' / {minutes:g}'} min",
    ]
    return "   ".join(parts)
