"""The parts of `quorbit demo`: the study `orbit_or_fibre`, and one of its cases on real nodes."""

from contextlib import suppress
from copy import replace
from typing import Final

from quorbit.example_menu import STUDIES
from quorbit.launch import LaunchError
from quorbit.result.model import Result
from quorbit.scenario import Scenario
from quorbit.study.plan import Plan, plan_study
lazy from quorbit.launch.brokers import choose_broker
lazy from quorbit.launch.launcher import Options, simulate_on_nodes
lazy from quorbit.launch.stepped.run import simulate_stepped

NODE_PROCESSES: Final = 2
REVERSAL: Final = (
    "On Starlink as flown, PBFT is slower in orbit than over worldwide fibre, as `quorbit sweep flown_or_fibre` shows."
)


def plan_demo() -> Plan:
    return plan_study(STUDIES / "orbit_or_fibre.toml", {})


def shown_case(plan: Plan) -> Scenario:
    """Return the run that the demo shows on the globe and repeats on real nodes: the first of PBFT in orbit."""
    scenario = next(job.scenario for job in plan.sweep.jobs(1) if job.variant == "In orbit PBFT")
    mqtt = replace(scenario.mqtt, clock="wall", lateness_budget_ms=50.0)
    return replace(scenario, title="PBFT on ten satellites", mqtt=mqtt)


def compare_on_nodes(virtual: Result) -> str:
    """Repeat a run on real node processes. Return a sentence on both, or on why that failed.

    The nodes follow the wall clock if the machine keeps up with it, and otherwise the stepped clock.
    """
    try:
        options = Options(broker=choose_broker(), processes=NODE_PROCESSES, tell=lambda sentence: None)
    except ValueError as error:
        return f"Real nodes were left out, because {error}."
    # On a busy machine, nodes in real time may also be too slow to start or to answer.
    with suppress(LaunchError, OSError):
        real = _completed(simulate_on_nodes(virtual.scenario, virtual.sky, options))
        if real.invalid is None and (sentence := describe_wall_clock_run(real, virtual)) is not None:
            return sentence
    try:
        stepped = _completed(simulate_stepped(virtual.sky, options))
    except (LaunchError, OSError) as error:
        return f"Real nodes could not run on this machine: {str(error).splitlines()[0]}"
    return describe_stepped_run(stepped, virtual)


def _completed(result: Result) -> Result:
    """Return a run on nodes that has reached its end. Raises `LaunchError` or `KeyboardInterrupt` for any other."""
    if result.engine.failure is not None:
        raise LaunchError(result.engine.failure)
    if result.partial:
        raise KeyboardInterrupt
    return result


def describe_wall_clock_run(real: Result, virtual: Result) -> str | None:
    """Compare the finality of two runs. Return None if one of them has finalised nothing."""
    ours, theirs = real.consensus.finality_ms, virtual.consensus.finality_ms
    if ours is None or theirs is None:
        return None
    return (
        f"One run of PBFT in orbit, repeated on {NODE_PROCESSES} real node processes, finalised a block in"
        f" {ours.p50:,.1f} ms by the wall clock, against {theirs.p50:,.1f} ms in virtual time"
        f" ({round(ours.p50, 1) - round(theirs.p50, 1):+,.1f} ms, median of {ours.count} blocks)."
        " The difference is what the code takes on this machine; the network is the same model."
    )


def describe_stepped_run(stepped: Result, virtual: Result) -> str:
    outcome = "equals" if stepped.digest == virtual.digest else "differs from"
    return (
        f"This machine did not keep up with real time, so one run of PBFT in orbit was repeated on {NODE_PROCESSES}"
        " real node processes by the stepped clock, which waits for them and models all times."
        f" They committed {stepped.consensus.committed_blocks:,} blocks, and the result {outcome} the simulation's."
    )
