"""Finality and CPU cost of runs with epochs and followers on Starlink's first shell.

`python -m benchmarks.epochs [finality] [cost] [followers]` runs the named parts, or all. The exit code is 1 if a figure
misses its goal.

- finality: mean finality of PBFT with 16 voters over three hours, without state and CPU time. It is compared with an
  independent computation from light delays on circular orbits, which averages over all leaders.
- cost: CPU time with five-minute epochs, divided by that of a fixed committee that commits blocks at the same rate.
- followers: CPU time and memory when all satellites follow a committee of 16 for 60 s.
"""

import sys
import time
from collections.abc import Iterator
from typing import Any

from quorbit import make_scenario, simulate

SHELL = {
    "name": "s1",
    "planes": 72,
    "satellites_per_plane": 22,
    "phasing": 1,
    "altitude_km": 550,
    "inclination_deg": 53,
}
SPREAD = {"on": "s1", "select": "spread", "count": 16}
COMPACT = {"select": "compact", "near": "Frankfurt", "count": 16}
NO_CPU_TIME = {"signatures": "modelled", "sign_us": 0, "verify_us": 0}
FROM_LIGHT_DELAYS_MS = {"spread": 244, "compact": 33, 60: 29, 300: 29, 900: 29}
"""Mean finality by fixed selection, or by the epoch length in seconds of a compact committee."""

Figure = tuple[str, float, float]
"""A description, the measured value, and the goal that it must not exceed."""


def tables(committee: str | int, consensus: dict[str, Any], **more: Any) -> dict[str, Any]:
    """Build a scenario whose `committee` is "spread", "compact", or the epoch length of a compact one."""
    fixed = {"spread": SPREAD, "compact": {"on": "s1", **COMPACT}}.get(committee)
    epochs = {} if fixed else {"epochs": {"length_s": committee, **COMPACT}}
    return {
        "shell": [SHELL],
        "committee": [fixed or {"on": "s1"}],
        "consensus": consensus | epochs,
        "network": {"model": "latency"},
        "workload": {"transactions_per_s": 1000},
        **more,
    }


def finality() -> Iterator[Figure]:
    """Yield the relative difference between the measured and the expected finality of each committee."""
    for committee, expected_ms in FROM_LIGHT_DELAYS_MS.items():
        # PBFT keeps its leader, so a fixed committee is run with several.
        leaders = (0, 4, 8, 12) if isinstance(committee, str) else (0,)
        means_ms = []
        for leader in leaders:
            consensus = {"protocol": "pbft", "first_leader": leader, "timeout_ms": 1_000_000}
            consensus["parameters"] = {"block_interval_ms": 50_000 * len(leaders)}
            scenario = tables(committee, consensus, duration_s=10_800, compute=NO_CPU_TIME)
            result = simulate(make_scenario(scenario | {"workload": {"transactions_per_s": 0}}))
            assert result.ok, result.safety.violations
            means_ms.append(result.consensus.finality_ms.mean)
        mean_ms = sum(means_ms) / len(means_ms)
        yield (
            f"{committee}: {mean_ms:.1f} ms against {expected_ms} ms, difference",
            abs(mean_ms / expected_ms - 1),
            0.15,
        )


def cost() -> Iterator[Figure]:
    """Yield the ratio of CPU times with and without epochs, for a protocol with many messages and one with few."""
    for protocol, interval_ms in (("pbft", 1_000), ("hotstuff", 500)):
        consensus = {"protocol": protocol, "parameters": {"block_interval_ms": interval_ms}}
        simulate(make_scenario(tables(300, consensus, duration_s=35)))  # loads the modules
        cpu_s = []
        for committee in ("compact", 300):
            began_s = time.process_time()
            assert simulate(make_scenario(tables(committee, consensus, duration_s=620))).ok
            cpu_s.append(time.process_time() - began_s)
        yield f"{protocol}: {cpu_s[1]:.1f} CPU s against {cpu_s[0]:.1f}, ratio", cpu_s[1] / cpu_s[0], 1.3


def followers() -> Iterator[Figure]:
    """Yield the CPU time and the peak memory of a run in which the whole shell follows HotStuff."""
    began_s = time.process_time()
    result = simulate(make_scenario(tables("spread", {"protocol": "hotstuff"}, follower=[{"on": "s1"}], duration_s=60)))
    assert result.ok, result.safety.violations
    run = f"{result.followers.count:,} followers, {result.consensus.committed_blocks} blocks"
    yield (
        f"{run}, final at the median follower after {result.followers.finality_ms.p50:.0f} ms: CPU s",
        time.process_time() - began_s,
        30,
    )
    yield f"{run}: peak memory in MB", result.engine.peak_rss_mb, 1_000


def main(names: list[str]) -> int:
    """Run the named parts and print their figures. Return 1 if any misses its goal."""
    missed = False
    for part in (followers, finality, cost):  # the first measures the peak memory of the process
        for what, measured, goal in part() if part.__name__ in names or not names else ():
            missed |= measured > goal
            print(f"{what} {measured:.3g} (goal: at most {goal:g}){' MISSED' * (measured > goal)}", flush=True)
    return int(missed)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
