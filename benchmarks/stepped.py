"""What runs cost on stepped nodes, as a multiple of their cost in virtual time."""

import json
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from benchmarks.engine import command_cost
from benchmarks.trees import Tree

PRESETS: Final = ("bitcoin", "cardano", "cosmos_hub", "ethereum")
_FEW_RUNS: Final = 2
_MORE_RUNS: Final = 5
"""The sizes of two studies, whose difference leaves out what a study costs only once."""


def _run(tree: Tree, *words: str) -> tuple[str, float]:
    """Return the digest and the wall seconds of a complete `quorbit run`."""
    with TemporaryDirectory() as folder:
        began_s = time.perf_counter()
        printed, _ = tree.python("-m", "quorbit", "run", *words, "--json", folder=Path(folder))
        return json.loads(printed)["digest"], time.perf_counter() - began_s


def presets(tree: Tree) -> dict[str, float]:
    """Compare the presets' wall times. The target is at most 5."""
    # The cross-check would add the same time to both runs, and so flatter the ratio.
    plain = tree.without_reruns("run")
    ratios = {}
    for name in PRESETS:
        digest, stepped_s = _run(tree, name, *plain, "--bus", "mqtt", "--clock", "stepped")
        expected, virtual_s = _run(tree, name, *plain)
        assert digest == expected, f"{name} differs on stepped nodes"
        ratios[f"stepped-{name}"] = stepped_s / virtual_s
    return ratios


def _cpu_s(tree: Tree, *words: str) -> float:
    """Return the CPU seconds of all processes of a command, which has a new folder and so reuses no stored run."""
    with TemporaryDirectory() as folder:
        cpu_s, _ = command_cost(tree, Path(folder), *words)
    return cpu_s


def small_pbft(tree: Tree) -> dict[str, float]:
    """Compare the CPU time of all processes. The targets are at most 5 for a run, and 3.5 for a study's further run."""
    on_nodes = ("small_pbft", "--bus", "mqtt", "--set", "mqtt.broker=amqtt")  # the broker that every user has
    study = ("sweep", *on_nodes, "--workers", "1", "--repeat")
    simulation_s = _cpu_s(tree, "run", "small_pbft")
    run_s = _cpu_s(tree, "run", *on_nodes)
    few_runs_s = _cpu_s(tree, *study, str(_FEW_RUNS))
    more_runs_s = _cpu_s(tree, *study, str(_MORE_RUNS))
    further_run_s = (more_runs_s - few_runs_s) / (_MORE_RUNS - _FEW_RUNS)
    return {
        "small-pbft": simulation_s,
        "small-pbft-nodes": run_s / simulation_s,
        "small-pbft-study": further_run_s / simulation_s,
    }
