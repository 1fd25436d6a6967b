"""Benchmarks of real nodes on Starlink's first shell: the largest committees that this machine runs in time.

`python -m benchmarks.nodes` prints a table in about a quarter of an hour. Names of rows as arguments select them,
and `--seconds` shortens the runs.
"""

import argparse
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import psutil

from benchmarks.dask_nodes import dask_row
from benchmarks.links import SHELL
from quorbit.example_menu import STUDIES
from quorbit.launch.brokers import BROKERS, Broker
from quorbit.launch.launcher import NodesProgress, Options, simulate_on_nodes
from quorbit.scenario import load_scenario, make_scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world

IMPORT_CPU_S = time.process_time()
"""CPU time for loading the launcher's modules, which is part of the start of every run."""
SCENARIO = STUDIES.parent / "starlink_shell1_hotstuff.toml"
NODES = 20
DURATION_S = 10.0


def measure() -> dict[str, float]:
    """Return the p99 message lateness in ms of 20 nodes, for each installed native broker."""
    native = [broker for broker in BROKERS if broker.available() and not broker.warning]
    return {f"nodes-{broker.name}": _engine(broker, NODES)["lateness_ms"]["p99"] for broker in native}


def _engine(broker: Broker, n: int) -> dict[str, Any]:
    """Run `n` node processes over `broker`, and return the `engine` part of the result."""
    tables = {
        "duration_s": DURATION_S,
        "consensus": {"protocol": "hotstuff", "delta_ms": 250},
        "committee": [{"on": "s1", "select": "spread", "count": n}],
        "shell": [SHELL],
        "network": {"model": "latency"},
        "workload": {"transactions_per_s": 1000},
        "mqtt": {"broker": broker.name},
    }
    scenario = make_scenario(tables)
    result = simulate_on_nodes(scenario, build_world(scenario), Options(tell=lambda sentence: None, processes=n))
    report = result.to_dict()
    assert result.ok, report["safety"]["violations"]
    engine: dict[str, Any] = report["engine"]
    return engine


@dataclass
class Usage:
    """The resources of the launcher, the broker and the nodes together. An instance is a run's progress callback."""

    before_cpu_s: float
    start_cpu_s: float = 0.0
    """CPU time until all nodes are ready."""
    start_mb: float = 0.0
    end_mb: float = 0.0

    def __call__(self, progress: NodesProgress) -> None:
        # Reading a process's memory delays that process, so it is read only before and after the run.
        if not self.start_mb and all(node.ready for node in progress.nodes):
            children_s = sum(sum(each.cpu_times()[:2]) for each in psutil.Process().children(recursive=True))
            self.start_cpu_s = IMPORT_CPU_S + time.process_time() - self.before_cpu_s + children_s
            self.start_mb = _memory_mb()
        elif not self.end_mb and progress.virtual_s >= progress.duration_s:
            self.end_mb = _memory_mb()


def _memory_mb() -> float:
    """Return the proportional set size of this process and its descendants, which counts shared pages once."""
    total_bytes = 0
    for process in (psutil.Process(), *psutil.Process().children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            total_bytes += process.memory_full_info().pss
    return total_bytes / 1e6


def run_once(seconds: float, *settings: str, **options: Any) -> tuple[str, Usage]:
    """Run the example scenario with `settings` on real nodes by the wall clock. Return the outcome and the usage."""
    usage = Usage(time.process_time())
    scenario = load_scenario(SCENARIO, [f"duration_s={seconds}", "mqtt.clock=wall", *settings])
    world = build_world(scenario)
    real = simulate_on_nodes(scenario, world, Options(tell=lambda sentence: None, progress=usage, **options))
    assert real.ok, real.to_dict()["safety"]["violations"]
    engine = real.to_dict()["engine"]
    outcome = f"at scale {engine['time_scale']:g} (p99 {float(engine['lateness_ms']['p99']):.1f} ms)"
    if real.invalid is not None:
        return f"**invalid** {outcome}", usage
    ours, theirs = (each.to_dict()["consensus"]["finality_ms"]["p50"] for each in (real, simulate(scenario, sky=world)))
    return f"valid {outcome}, median finality {ours:.1f} ms against {theirs:.1f} in virtual time", usage


Row = tuple[str, str, str]
"""The case, its target, and what was measured."""


def _hotstuff_50(seconds: float) -> Iterator[Row]:
    for scale in (1, 1.5):
        outcomes = [run_once(seconds, f"mqtt.time_scale={scale}")[0] for _ in range(3)]
        target = "valid three times of three, at scale 1 or at most 1.5"
        yield f"HotStuff, 50 replicas, {seconds:g} s", target, "<br>".join(outcomes)
        if all(outcome.startswith("valid") for outcome in outcomes):
            return


def _hotstuff_100(seconds: float) -> Iterator[Row]:
    outcome, usage = run_once(seconds, "committee.0.count=100", "mqtt.time_scale=auto")
    yield f"HotStuff, 100 replicas, {seconds:g} s", "valid at an automatic scale of at most 2.5", outcome
    memory = f"{usage.start_mb:.0f} MB at the start and {usage.end_mb:.0f} MB at the end"
    yield "their start and memory", "at most 5 CPU-s and 400 MB", f"{usage.start_cpu_s:.1f} CPU-s, {memory}"


def _pbft_50(seconds: float) -> Iterator[Row]:
    outcome, _ = run_once(seconds, "consensus.protocol=pbft", "mqtt.time_scale=5")
    yield f"PBFT, 50 replicas, {seconds:g} s", "valid at a scale of at most 5", outcome


def _dask(seconds: float) -> Iterator[Row]:
    case, _, outcome = dask_row(seconds).partition(": ")
    yield case, "valid, with clock offsets reported", outcome


ROWS: dict[str, Callable[[float], Iterator[Row]]] = {
    # First, because the launcher's memory would include what earlier rows have left.
    "hotstuff-100": _hotstuff_100,
    "hotstuff-50": _hotstuff_50,
    "pbft-50": _pbft_50,
    "dask": _dask,
}


def main() -> None:
    """Print the rows that the command line selects, as a Markdown table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.nodes")
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"any of {', '.join(ROWS)} [default: all]")
    parser.add_argument("--seconds", type=float, default=60.0, help="emulated duration of each run [default: 60]")
    given = parser.parse_args()
    if unknown := [name for name in given.rows if name not in ROWS]:
        parser.error(f"{unknown[0]}: must be one of {', '.join(ROWS)}")
    print("| Case | Target | Measured |\n|---|---|---|")
    for name in given.rows or ROWS:
        for row in ROWS[name](given.seconds):
            print(f"| {' | '.join(row)} |", flush=True)


if __name__ == "__main__":
    main()
