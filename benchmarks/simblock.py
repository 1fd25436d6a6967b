"""Runs SimBlock's experiments on its own peer graphs, and compares the results with SimBlock's and with a replay of its
rules.

`python -m benchmarks.simblock [E1 …]` prints a table and exits with 1 if anything is outside its tolerance. The
reference data and its method are in `tests/reference`.

`python -m benchmarks.simblock --speed COMMAND...` runs a SimBlock that you have built, set to 300 peers and 1,000
blocks, and Quorbit in turn, and compares the CPU time of both.
"""

import csv
import json
import math
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any, Final, NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow

from benchmarks.engine import SIMBLOCK_JOB, run_command
from benchmarks.trees import WORKING, machine, timed
from quorbit import Result, Scenario, simulate
from quorbit.scenario import make_scenario

REFERENCE: Final = Path(__file__).parent.parent / "tests" / "reference" / "simblock"
REGIONS: Final = Path(__file__).parent.parent / "scenarios" / "data" / "internet_2019.csv"
BLOCK_BYTES: Final = 535_000
COMPACT_BYTES: Final = 18_000
SEEDS: Final = (1, 2, 3)
EACH: Final = 0.04
"""The relative tolerance for the statistics of a single seed."""
AVERAGED: Final = 0.025
"""The relative tolerance for the mean of a statistic over three seeds."""
RELEASED: Final = 0.05
"""The relative tolerance for means compared with the replay in which uplinks are released after transmission."""
STANDARD_ERRORS: Final = 3
"""The tolerance for stale rates, in combined standard errors."""
_CONFIRMATIONS: Final = 6
SPEED_BLOCKS: Final = 1_000
SPEED_PAIRS: Final = 3
_OVERHEAD_BYTES: Final = 208
"""The size of a block without its transactions."""


@dataclass(frozen=True)
class Experiment:
    """The settings of one experiment of SimBlock, or of the replay of its rules."""

    compact: bool
    interval_s: float
    blocks: int
    """The number of blocks to simulate per seed."""
    uplink: str = "until_arrival"


EXPERIMENTS: Final = {
    "E1": Experiment(compact=True, interval_s=600, blocks=1_000),
    "E4": Experiment(compact=False, interval_s=600, blocks=1_000),
    "E6": Experiment(compact=True, interval_s=15, blocks=3_334),
    "E7": Experiment(compact=False, interval_s=15, blocks=3_334),
    # Over 1,000 blocks the miners' locations shift the p90 by 2 %, and the result is near the tolerance.
    "E1 released": Experiment(compact=True, interval_s=600, blocks=3_000, uplink="until_sent"),
    "E4 released": Experiment(compact=False, interval_s=600, blocks=1_000, uplink="until_sent"),
}


def _read_table(name: str) -> list[dict[str, str]]:
    with (REFERENCE / name).open(encoding="utf-8") as lines:
        return list(csv.DictReader(lines))


def scenario_of(experiment: Experiment, seed: int, blocks: int | None = None) -> Scenario:
    """Build the scenario of `experiment`, for about `blocks` blocks. Its constants are SimBlock's defaults."""
    committee = [
        {
            "on": "laboratory",
            "count": 1,
            "weight": float(node["mining_power"]),
            "region": node["region"],
            "receiver": node["receiver"] if experiment.compact else "whole",
        }
        for node in _read_table("nodes.csv")
    ]
    missing = [float(row["share_of_block"]) for row in _read_table("missing.csv") for _ in range(int(row["weight"]))]
    receivers = [
        {"name": "control", "misses": 0.13, "missing": [0.01]},
        {"name": "churn", "misses": 0.27, "missing": missing},
    ]
    blocks = blocks or experiment.blocks
    return make_scenario(
        {
            "seed": seed,
            "duration_s": blocks * experiment.interval_s,
            "consensus": {
                "protocol": "longest_chain",
                "delta_ms": 120_000,
                "parameters": {"block_interval_s": experiment.interval_s, "confirmations": _CONFIRMATIONS},
            },
            "committee": committee,
            "network": {
                "model": "internet",
                "regions_file": str(REGIONS),
                "uplink": experiment.uplink,
                "small_message_ms": 8,  # 10 ms with the processing
                "processing_us_per_hop": 2_000,
                "dissemination": "gossip",
                "gossip": {
                    "peers_file": str(REFERENCE / "peers.csv"),
                    "push": 0,
                    "lazy": len(committee),
                    "retry_ms": 0,
                },
                "compact": {
                    "enabled": True,
                    "reference_bytes": COMPACT_BYTES - _OVERHEAD_BYTES,
                    "receiver": receivers,
                },
            },
            # One transaction fills a block, and there is always one waiting.
            "workload": {
                "transactions_per_s": 10 / experiment.interval_s,
                "transaction_bytes": BLOCK_BYTES - _OVERHEAD_BYTES,
                "block_max_bytes": BLOCK_BYTES,
            },
            "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        }
    )


def spread_of(result: Result) -> dict[str, float]:
    """Return block propagation statistics in ms: percentiles over all arrivals, and medians over blocks.

    Only final blocks count that reached every replica before their children did. A SimBlock node does not request a
    block after its child has arrived, so SimBlock's statistics omit such blocks.
    At 15 s between blocks, one in nine is overtaken somewhere, and including those raises the pooled median by 2 %.
    """
    final = result.blocks["final"].to_numpy(zero_copy_only=False)
    proposed_ns = result.blocks["proposed_ns"].to_numpy()
    held_ns = result.arrivals["held_ns"].fill_null(-1).to_numpy().reshape(len(final), -1)
    chosen = final & (held_ns >= 0).all(axis=1) & ~_overtaken(result.blocks, held_ns)
    delays_ms = np.sort((held_ns[chosen] - proposed_ns[chosen][:, None]) / 1e6, axis=1)
    n = delays_ms.shape[1]
    return {
        "p50": float(np.percentile(delays_ms, 50)),
        "p90": float(np.percentile(delays_ms, 90)),
        "mean": float(delays_ms.mean()),
        **{f"T{share}": float(np.median(delays_ms[:, math.ceil(n * share / 100) - 1])) for share in (90, 99, 100)},
    }


def _overtaken(blocks: pyarrow.Table, held_ns: npt.NDArray[np.int64]) -> npt.NDArray[np.bool_]:
    """Return, for each block, whether any replica received a child of it first. The two then have the same arrival
    time."""
    row_of = {block: row for row, block in enumerate(blocks["block"].to_pylist())}
    parent = np.array([row_of.get(block, -1) for block in blocks["parent"].to_pylist()])
    child = np.flatnonzero(parent >= 0)
    at_once = (held_ns[child] == held_ns[parent[child]]) & (held_ns[child] >= 0)
    overtaken = np.zeros(len(parent), dtype=bool)
    overtaken[parent[child[at_once.any(axis=1)]]] = True
    return overtaken


class Measured(NamedTuple):
    """The propagation statistics and stale count of one seed's run."""

    spread: dict[str, float]
    stale: int
    blocks: int


class Row(NamedTuple):
    """One line of the table."""

    statistic: str
    target: float
    measured: float
    off: float
    """Difference between the seeds' mean and the target: relative, or in combined standard errors for stale rates."""
    worst: float
    """The same difference for the seed that is furthest off."""
    ok: bool

    def __str__(self) -> str:
        return (
            f"{self.statistic:<6}{self.target:>10,.4g}{self.measured:>10,.4g}{self.off:>9.3f}{self.worst:>9.3f}   "
            f"{'pass' if self.ok else 'MISS'}"
        )


def measure(experiment: Experiment, seed: int, blocks: int | None = None) -> Measured:
    """Simulate `experiment` with one seed, and return its statistics."""
    result = simulate(scenario_of(experiment, seed, blocks))
    stale_rate = result.to_dict()["consensus"]["stale_rate"]
    return Measured(spread_of(result), stale_rate["count"], stale_rate["of"])


def targets_of(name: str) -> dict[str, float]:
    """Return the reference's propagation statistics for the experiment `name`, in ms."""
    return dict(_reference_of(name)["spread_ms"])


def rows_of(name: str, runs: Sequence[Measured]) -> Iterator[Row]:
    """Yield a row for each statistic of the experiment `name`, which compares `runs` with the reference."""
    replayed = EXPERIMENTS[name].uplink == "until_sent"
    for statistic, target in targets_of(name).items():
        values = [run.spread[statistic] for run in runs]
        measured = sum(values) / len(values)
        off, worst = measured / target - 1, max((value / target - 1 for value in values), key=abs)
        ok = abs(off) <= RELEASED if replayed else abs(off) <= AVERAGED and abs(worst) <= EACH
        yield Row(statistic, target, measured, off, worst, ok)
    if name in ("E6", "E7"):
        found = _reference_of(name)
        target, se = found["stale_fraction"], found["stale_se"]
        blocks = sum(run.blocks for run in runs)
        rate = sum(run.stale for run in runs) / blocks
        off = (rate - target) / math.hypot(se, math.sqrt(rate * (1 - rate) / blocks))
        yield Row("stale", target, rate, off, off, abs(off) <= STANDARD_ERRORS)


def _reference_of(name: str) -> dict[str, Any]:
    found: dict[str, dict[str, Any]] = json.loads((REFERENCE / "results.json").read_text())
    return found[name]


def compare_speed(simblock: Sequence[str]) -> int:
    """Run the user's SimBlock and Quorbit in turn, and print their CPU times. Both must be set to the same job."""
    run_command("smoke")  # Python compiles a program when it runs for the first time
    print(f"Quorbit at {WORKING.commit} on {machine()}; 300 peers and {SPEED_BLOCKS:,} blocks")
    print("CPU-s: SimBlock   Quorbit   ratio")
    ratios = []
    for _ in range(SPEED_PAIRS):
        try:
            _, theirs_s = timed(simblock, Path.cwd())
        except (OSError, subprocess.CalledProcessError) as error:
            sys.exit(f"SimBlock did not run: {error}\n{getattr(error, 'stderr', '')}".strip())
        _, ours_s = run_command(*SIMBLOCK_JOB)
        ratios.append(theirs_s / ours_s)
        print(f"{theirs_s:15.2f}{ours_s:10.2f}{ratios[-1]:8.2f}", flush=True)
    print(f"median {median(ratios):.2f}")
    return 0


def main(names: Sequence[str]) -> int:
    """Run the experiments in `names`, or all, and print their tables. Return 1 if any statistic is outside its
    tolerance."""
    if names and names[0] == "--speed":
        if len(names) < 2:
            sys.exit(f"--speed needs the command that runs your build of SimBlock with {SPEED_BLOCKS:,} blocks")
        return compare_speed(names[1:])
    missed = 0
    for name in names or EXPERIMENTS:
        began_s = time.process_time()
        runs = [measure(EXPERIMENTS[name], seed) for seed in SEEDS]
        cpu_s = time.process_time() - began_s
        print(f"{name}: {sum(run.blocks for run in runs):,} blocks, {cpu_s:.0f} CPU-s")
        print("        target  measured      off    worst")
        for row in rows_of(name, runs):
            missed += not row.ok
            print(row, flush=True)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
