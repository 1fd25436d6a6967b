"""Benchmarks of long runs with moving satellites, as whole commands."""

from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import tomli_w

from benchmarks.engine import command_cost, read_result
from benchmarks.trees import Tree

_MINERS: Final = {
    "constellation": "starlink_shell1",
    "duration_blocks": 500,
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 15}},
    "workload": {"block_bytes": 2_000_000},
    "network": {"model": "latency", "isl_rate_gbps": 0.2},
    "committee": [{"on": "orbit", "count": 60, "select": "random"}],
}
_SHELL: Final = {"planes": 3, "satellites_per_plane": 4, "phasing": 0, "altitude_km": 1000, "inclination_deg": 60}
_MEETINGS: Final = {
    "duration_s": 7200,
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 60}},
    "workload": {"block_bytes": 10_000},
    "network": {"store_and_forward": True, "isl_max_range_km": 5000, "reconfiguration_interval_s": 120},
    "committee": [{"on": "s1"}],
    "shell": [_SHELL | {"isl": "nearest"}],
}
_MONTH: Final = (
    f"duration_s={30 * 86_400}",
    "consensus.parameters.block_interval_s=7200",
    "network.reconfiguration_interval_s=15",
    "shell.0.planes=5",
    "shell.0.satellites_per_plane=8",
    "shell.0.phasing=1",
)


def timed_run(tree: Tree, scenario: dict[str, Any], *changed: str) -> tuple[float, float, float]:
    """Run `quorbit run` on a scenario's tables, with the `--set` values in `changed`.

    Returns the command's CPU seconds, its peak memory in MiB, and the beginning of the digest as a number.
    """
    with TemporaryDirectory() as name:
        folder, sets = Path(name), [f"--set={each}" for each in changed]
        (folder / "scenario.toml").write_text(tomli_w.dumps(scenario), encoding="utf-8")
        cpu_s, peak_mib = command_cost(tree, folder, "run", "scenario.toml", "--out", "run", *sets)
        return cpu_s, peak_mib, int(read_result(folder / "run")["digest"][:12], 16)


def miners(tree: Tree) -> dict[str, float]:
    cpu_s, _, digest = timed_run(tree, _MINERS)
    return {"miners-moving": cpu_s, "miners-moving-digest": digest}


def meetings(tree: Tree) -> dict[str, float]:
    cpu_s, _, digest = timed_run(tree, _MEETINGS)
    return {"meetings": cpu_s, "meetings-digest": digest}


def fleet_month(tree: Tree) -> dict[str, float]:
    if not (tree.root / "network/routes/link_periods.py").exists():
        return {}  # a baseline without this module takes too long
    cpu_s, peak_mib, _ = timed_run(tree, _MEETINGS, *_MONTH)
    return {"fleet-month": cpu_s, "fleet-month-memory": peak_mib}
