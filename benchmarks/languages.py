"""Benchmark of a replica program: the JavaScript starter against the Python starter, with 64 replicas."""

import os
from importlib.resources import files
from pathlib import Path

from quorbit import load_scenario, simulate
from quorbit.node.external.process import stop_programs
from quorbit.world.build import build_world

_SETTINGS = {"committee.count": 64, "network.model": "latency", "workload.transactions_per_s": 100}
_PASSES = 2


def measure() -> dict[str, float]:
    """Measure the CPU time of the JavaScript starter's scenario, as a multiple of the Python starter's. It needs
    Node.js."""
    starter = Path(str(files("quorbit.starter")))
    passes = [(_run(starter / "javascript"), _run(starter)) for _ in range(_PASSES)]
    assert len({digest for both in passes for _, digest in both}) == 1, "both starters must do the same work"
    javascript_s, python_s = (min(cpu_s for cpu_s, _ in each) for each in zip(*passes, strict=True))
    return {"javascript": javascript_s / python_s}


def _run(folder: Path) -> tuple[float, str]:
    """Simulate the scenario in `folder`, and return the CPU time of Quorbit and the program, and the digest."""
    scenario = load_scenario(folder / "scenario.toml", set=_SETTINGS)
    world = build_world(scenario)
    before_s = sum(os.times()[:4])
    result = simulate(scenario, sky=world)
    stop_programs()  # a child's CPU time is counted only once it has ended
    return sum(os.times()[:4]) - before_s, result.digest
