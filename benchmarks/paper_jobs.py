"""Benchmarks of a paper's size under the full model, as whole commands."""

import re
import shutil
import time
import tomllib
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import tomli_w

from benchmarks.engine import command_cost
from benchmarks.long_runs import timed_run
from benchmarks.trees import ROOT, Tree

_STARLINK: Final = {"constellation": "starlink_shell1", "network": {"model": "full"}}
_AT_RANDOM: Final = {"on": "orbit", "select": "random"}
_PBFT: Final = _STARLINK | {
    "consensus": {"protocol": "pbft", "delta_ms": 500},
    "committee": [_AT_RANDOM | {"count": 100}],
    "workload": {"block_bytes": 500_000},
    "network": {"model": "full", "isl_rate_gbps": 1},
}
_NEIGHBOURS: Final = _STARLINK | {
    "consensus": {"protocol": "tendermint"},
    "committee": [{"on": "orbit", "select": "compact", "near": "Paris", "count": 20}],
    "workload": {"block_bytes": 200_000},
}
_HOTSTUFF: Final = _STARLINK | {
    "duration_s": 30,
    "consensus": {"protocol": "hotstuff", "delta_ms": 10_000},
    "committee": [_AT_RANDOM | {"count": 128, "uplink_mbps": 25}],
    "workload": {"block_bytes": 200_000, "transaction_bytes": 500},
}
_MINERS: Final = _STARLINK | {
    "duration_s": 1000,
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 10}},
    "committee": [_AT_RANDOM | {"count": 100}],
    "workload": {"block_bytes": 1_000_000},
    "network": {"model": "full", "dissemination": "gossip"},
}
_THOUSAND_MINERS: Final = (
    "quorbit sweep orbit_miners.toml --vary workload.block_bytes=10000,100000,1000000 --repeat 3"
    " --set committee.0.count=1000 network.update_interval_s=inf network.reconfiguration_interval_s=inf"
)
_ORBIT_S: Final = range(0, 5760, 240)
"""The beginnings of 24 windows over one orbit at 550 km."""
_COUNTS_BLOCKS: Final = """
from quorbit import ScenarioError, load_scenario
try:
    load_scenario("smoke", ["consensus.protocol=pbft", "duration_blocks=5"])
    print("yes")
except ScenarioError:
    pass
"""


def _counts_blocks(tree: Tree) -> bool:
    """Return False for a baseline in which `duration_blocks` needs a block interval."""
    return bool(tree.python("-c", _COUNTS_BLOCKS)[0])


def _cost(name: str, tree: Tree, scenario: dict[str, Any]) -> dict[str, float]:
    cpu_s, memory_mib, digest = timed_run(tree, scenario)
    return {name: cpu_s, f"{name}-memory": memory_mib, f"{name}-digest": digest}


def _cost_of_orbit(tree: Tree, scenario: dict[str, Any]) -> dict[str, float]:
    varied = f"at_s={','.join(map(str, _ORBIT_S))}"
    with TemporaryDirectory() as folder:
        Path(folder, "scenario.toml").write_text(tomli_w.dumps(scenario), encoding="utf-8")
        words = "sweep", "scenario.toml", "--vary", varied, "--repeat", "1", "--workers", "1"
        cpu_s, memory_mib = command_cost(tree, Path(folder), *words)
    return {"paper-orbit": cpu_s, "paper-orbit-memory": memory_mib}


def windows(tree: Tree) -> dict[str, float]:
    """Measure windows of a few blocks. A tree that cannot count blocks runs windows of about that many."""
    if _counts_blocks(tree):
        pbft, neighbours = {"duration_blocks": 5}, {"duration_blocks": 20}
    else:
        pbft, neighbours = {"duration_s": 2}, {"duration_s": 0.8}
    window = _cost("paper-neighbours", tree, _NEIGHBOURS | neighbours | {"at_s": 600})
    return _cost_of_orbit(tree, _PBFT | pbft) | window


def hotstuff(tree: Tree) -> dict[str, float]:
    return _cost("paper-hotstuff", tree, _HOTSTUFF)


def miners(tree: Tree) -> dict[str, float]:
    return _cost("paper-miners", tree, _MINERS)


def forks(tree: Tree) -> dict[str, float]:
    """Measure the first command of the guide to forks."""
    guide = (ROOT / "docs/forks.md").read_text(encoding="utf-8")
    command, *_ = re.findall(r"^```sh\n(.*?)^```$", guide, re.DOTALL | re.MULTILINE)
    return {"paper-forks": _study_s(tree, command, ROOT / "scenarios/starlink_miners.toml")}


def thousand_miners(tree: Tree) -> dict[str, float]:
    return {"thousand-miners": _study_s(tree, _THOUSAND_MINERS, Path(__file__).with_name("orbit_miners.toml"))}


def fibre_miners(tree: Tree) -> dict[str, float]:
    if not (tree.root / "network/delivery/direct_links.py").exists():
        return {}  # a baseline without this module needs over 14 GB
    scenario = tomllib.loads(Path(__file__).with_name("fibre_miners.toml").read_text(encoding="utf-8"))
    cpu_s, memory_mib, _ = timed_run(tree, scenario)
    return {"fibre-miners": cpu_s, "fibre-miners-memory": memory_mib}


def every_satellite(tree: Tree) -> dict[str, float]:
    if not (tree.root / "network/routes/shortest_paths.py").exists():
        return {}  # a baseline without this module needs over 40 GB
    scenario = tomllib.loads((ROOT / "examples/every_satellite/scenario.toml").read_text(encoding="utf-8"))
    cpu_s, memory_mib, _ = timed_run(tree, scenario, "constellation=starlink_2026")
    return {"every-satellite": cpu_s, "every-satellite-memory": memory_mib}


def laser_neighbours(tree: Tree, planes: int = 200, per_plane: int = 210) -> dict[str, float]:
    """Measure the example `every_satellite` on one large shell, with laser neighbours as peers, and its page."""
    if not (tree.root / "network/routes/single_hops.py").exists():
        return {}  # a baseline without this module takes quadratic time
    scenario = tomllib.loads((ROOT / "examples/every_satellite/scenario.toml").read_text(encoding="utf-8"))
    del scenario["constellation"]
    size = {"planes": planes, "satellites_per_plane": per_plane}
    scenario["shell"] = [size | {"altitude_km": 550, "inclination_deg": 53, "phasing": 0}]
    scenario["network"]["gossip"] = {"peers_file": "peers.csv", "push": 0, "lazy": 8}
    with TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "scenario.toml").write_text(tomli_w.dumps(scenario), encoding="utf-8")
        (folder / "peers.csv").write_text("".join(_grid_lines(planes, per_plane)), encoding="utf-8")
        cpu_s, memory_mib = command_cost(tree, folder, "run", "scenario.toml", "--out", "run")
        page_s, _ = command_cost(tree, folder, "report", "run")
    return {"laser-neighbours": cpu_s, "laser-neighbours-memory": memory_mib, "laser-neighbours-page": page_s}


def _grid_lines(planes: int, per_plane: int) -> Iterator[str]:
    """Pair each satellite with the next in its plane, and with the one beside it in the next plane."""
    for plane, slot in product(range(planes), range(per_plane)):
        own = plane * per_plane + slot
        yield f"{own},{plane * per_plane + (slot + 1) % per_plane}\n"
        yield f"{own},{(plane + 1) % planes * per_plane + slot}\n"


def _study_s(tree: Tree, command: str, scenario: Path) -> float:
    """Return a study's wall time, since `timed` misses the CPU time of workers."""
    with TemporaryDirectory() as folder:
        shutil.copy(scenario, folder)  # an older tree may not have it
        began_s = time.perf_counter()
        tree.python("-m", *command.split(), "--workers", "2", folder=Path(folder))
        return time.perf_counter() - began_s
