"""The parts of `quorbit demo`: the study `tour` with a sentence of its own, and one of its cases on real nodes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from quorbit.example_menu import STUDIES
from quorbit.scenario import Scenario
from quorbit.study.findings import Findings, Measure, Point
from quorbit.study.plan import Plan, plan_study
from quorbit.study.runs.row import Row
from quorbit.study.verdict.answer import MINING_INTERVAL
from quorbit.time_units import format_duration

if TYPE_CHECKING:
    from quorbit.result.model import Result

NODE_PROCESSES: Final = 2
_PLACES: Final = ("In orbit", "Over fibre")


def describe_tour(
    propagation: Sequence[Point], finality: Sequence[Point], forks: Sequence[Point], interval_s: float
) -> str:
    """Answer the tour's question in one sentence. Each sequence has the point in orbit, then that over fibre."""

    def both(points: Sequence[Point], unit: str, scale: float = 1) -> str:
        orbit, fibre = (scale * (point.mean or 0) for point in points)
        return f"{orbit:,.0f} against {fibre:,.0f} {unit}"

    return (
        f"Orbit against worldwide fibre: a block reaches 90 % of ten replicas in {both(propagation, 'ms')}, PBFT"
        f" finalises it in {both(finality, 'ms')}, and a longest chain with a block every {format_duration(interval_s)}"
        f" forks at {both(forks, '%', 100)} of its heights."
    )


class _TourPlan(Plan):
    def analyse(self, rows: Sequence[Row], command: str = "") -> Findings:
        """Analyse the runs, and replace the general verdict and its advice on more repetitions by one sentence."""
        findings = super().analyse(rows, command)
        propagation, forks, finality = findings.columns.values()
        if any(point.mean is None for measure in findings.columns.values() for point in measure.variants):
            return findings

        def points(measure: Measure, protocol: str) -> list[Point]:
            return [measure.points[f"{protocol} {place}"] for place in _PLACES]

        interval_s = max(row.numbers.get(MINING_INTERVAL, 0.0) for row in rows) / 1e3
        measured = points(propagation, "PBFT"), points(finality, "PBFT"), points(forks, "Longest chain")
        sentences = [describe_tour(*measured, interval_s)]
        columns = {
            name: replace(measure, caveats=[each for each in measure.caveats if each.kind != "wide"])
            for name, measure in findings.columns.items()
        }
        caveats = [each for each in findings.caveats if each.kind != "wide"]
        return replace(findings, sentences=sentences, verdict=" ".join(sentences), columns=columns, caveats=caveats)


def plan_demo() -> Plan:
    return _TourPlan(**vars(plan_study(STUDIES / "tour.toml", {})))


def shown_case(plan: Plan) -> Scenario:
    """Return the run that the demo shows on the globe and repeats on real nodes: the first of PBFT in orbit."""
    scenario = next(job.scenario for job in plan.sweep.jobs(1) if job.variant == "PBFT In orbit")
    mqtt = scenario.mqtt.model_copy(update={"clock": "wall", "lateness_budget_ms": 50.0})
    return scenario.model_copy(update={"title": "PBFT on ten satellites", "mqtt": mqtt})


def compare_on_nodes(virtual: Result) -> str:
    """Repeat a run on real node processes by the wall clock. Return a sentence on both, or on why that failed."""
    from quorbit.launch import LaunchError
    from quorbit.launch.brokers import choose_broker
    from quorbit.launch.launcher import Options, simulate_on_nodes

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
