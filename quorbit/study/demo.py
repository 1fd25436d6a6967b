"""The parts of `quorbit demo`: the study `orbit_or_fibre`, and one of its cases on real nodes."""

from copy import replace
from typing import Final

from quorbit.example_menu import STUDIES
from quorbit.launch import LaunchError
from quorbit.result.model import Result
from quorbit.scenario import Scenario
from quorbit.study.plan import Plan, plan_study
lazy from quorbit.launch.brokers import choose_broker
lazy from quorbit.launch.launcher import Options, simulate_on_nodes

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
    """Repeat a run on real node processes by the wall clock. Return a sentence on both, or on why that failed."""
    try:
        options = Options(broker=choose_broker(), processes=NODE_PROCESSES, tell=lambda sentence: None)
    except ValueError as error:
        return f"Real nodes were left out, because {error}."
    try:
        real = simulate_on_nodes(virtual.scenario, virtual.sky, options)
    except (LaunchError, OSError) as error:
        return f"Real nodes could not run on this machine: {str(error).splitlines()[0]}"
    if real.partial:
        raise KeyboardInterrupt
    return describe_comparison(real, virtual)


def describe_comparison(real: Result, virtual: Result) -> str:
    ours, theirs = real.consensus.finality_ms, virtual.consensus.finality_ms
    if real.invalid is not None or ours is None or theirs is None:
        return "This machine was too busy to repeat a run on real node processes in real time; try again later."
    return (
        f"One run of PBFT in orbit, repeated on {NODE_PROCESSES} real node processes, finalised a block in"
        f" {ours.p50:,.1f} ms by the wall clock, against {theirs.p50:,.1f} ms in virtual time"
        f" ({round(ours.p50, 1) - round(theirs.p50, 1):+,.1f} ms, median of {ours.count} blocks)."
        " The difference is what the code takes on this machine; the network is the same model."
    )
