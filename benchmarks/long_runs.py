"""Benchmarks of long runs with moving satellites. They leave out start-up and the cross-check."""

from __future__ import annotations

import json
from typing import Any, Final

from benchmarks.trees import Tree

_MINERS: Final = {
    "constellation": "starlink_shell1",
    "duration_blocks": 500,
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 15}},
    "workload": {"block_bytes": 2_000_000},
    "network": {"isl_rate_gbps": 0.2},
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
_MONTH: Final = {
    "duration_s": 30 * 86_400,
    "consensus.parameters.block_interval_s": 7200,
    "network.reconfiguration_interval_s": 15,
    "shell.0.planes": 5,
    "shell.0.satellites_per_plane": 8,
    "shell.0.phasing": 1,
}
_TIMED_RUN: Final = """
import json, resource, sys, time
import scipy.spatial
from quorbit import load_scenario, make_scenario, simulate
simulate(load_scenario("smoke", ["duration_s=0.2"]))  # loads the modules
scenarios = [make_scenario(json.loads(sys.argv[1]), set=changes) for changes in json.loads(sys.argv[2])]
began_s = time.process_time()
digest = [simulate(scenario).digest for scenario in scenarios][-1]
print(time.process_time() - began_s, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024, int(digest[:12], 16))
"""


def timed_runs(tree: Tree, scenario: dict[str, Any], *variants: dict[str, Any]) -> list[float]:
    """Run a scenario once, or once with each of the changes `variants`, in one process.

    Returns the CPU seconds, the peak memory in MiB, and the beginning of the last digest as a number.
    """
    printed, _ = tree.python("-c", _TIMED_RUN, json.dumps(scenario), json.dumps(variants or [{}]))
    return [float(word) for word in printed.split()]


def miners(tree: Tree) -> dict[str, float]:
    cpu_s, _, digest = timed_runs(tree, _MINERS)
    return {"miners-moving": cpu_s, "miners-moving-digest": digest}


def meetings(tree: Tree) -> dict[str, float]:
    cpu_s, _, digest = timed_runs(tree, _MEETINGS)
    return {"meetings": cpu_s, "meetings-digest": digest}


def fleet_month(tree: Tree) -> dict[str, float]:
    if not (tree.root / "network/routes/link_periods.py").exists():
        return {}  # up to 1.3.0, it takes too long
    cpu_s, peak_mib, _ = timed_runs(tree, _MEETINGS, _MONTH)
    return {"fleet-month": cpu_s, "fleet-month-memory": peak_mib}
