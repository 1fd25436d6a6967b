"""PBFT's finality as a function of the CPU time v to verify one vote, for each committee size n.

`python -m benchmarks.votes [N ...]` uses a delay δ of 100 ms between all replicas. As long as a CPU finishes one phase
before the next begins, finality is 3δ + 2(q-1)v: in each phase a replica verifies q-1 votes in sequence, where q is the
quorum. For larger v replicas are never idle, and finality depends only on n·v. One Ed25519 verification takes about
0.06 to 0.13 ms on a server.

`python -m benchmarks.votes shell [N ...]` spreads N replicas (default 1,584) over Starlink's first shell. It prints the
v at which PBFT becomes slower than hierarchical agreement within and then between planes. In the shell, votes arrive
over 100 ms or more and are verified meanwhile, so finality stays below the formula.
"""

import sys
from collections.abc import Iterable, Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, NamedTuple

from quorbit import load_scenario, make_scenario, simulate
from quorbit.protocol import Committee
from quorbit.scenario import Scenario

DELAY_MS = 100.0
VERIFY_US = (0.0, 10.0, 30.0, 60.0, 100.0, 300.0, 1_000.0, 3_000.0, 10_000.0)
SIZES = (32, 128)

SHELL = Path(__file__).parent.parent / "scenarios/papers/orbitbft_flat.toml"
SHELL_VOTES_MS = (0.0, 50.0, 100.0, 150.0, 200.0, 300.0)
"""The values of n·v to try: the time to verify one vote from every replica. The middle is about 0.1 ms per vote at n =
1,584."""
SATELLITES = 1_584
HIERARCHICAL_MS: Final = 357.0
"""The zero-load finality of PBFT within planes and then between planes, from order statistics over the same shell.

It omits the verification of about 120 votes in sequence, which would add 12 ms at 0.1 ms each.
"""


class Point(NamedTuple):
    """One run: the first block's finality at the median replica and at the last."""

    verify_us: float
    median_ms: float
    last_ms: float


def laboratory(n: int, verify_us: float) -> Scenario:
    """Build a PBFT scenario with constant delays, long enough for every replica to verify two phases of votes from all
    others."""
    return make_scenario(
        {
            "duration_s": (3.1 * DELAY_MS + 2.1 * n * verify_us / 1e3) / 1e3,
            "consensus": {"protocol": "pbft", "delta_ms": 1e6},
            "committee": [{"on": "laboratory", "count": n}],
            "network": {"model": "fixed", "delay_ms": DELAY_MS},
            "workload": {"transactions_per_s": 0},
            "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": verify_us},
        }
    )


def shell(n: int, verify_us: float) -> Scenario:
    """Build a PBFT scenario on the Starlink shell, long enough for one commit. At zero load, the last replica commits
    after 0.22 s."""
    overrides: dict[str, Any] = {
        "committee.0.select": "spread",
        "committee.0.count": n,
        "consensus.delta_ms": 1e6,
        "consensus.parameters.block_interval_ms": 0,
        "duration_s": 0.225 + 2.1 * n * verify_us / 1e6,
        "compute.verify_us": verify_us,
    }
    return load_scenario(SHELL, [f"{key}={value}" for key, value in overrides.items()])


def point(scenario: Scenario, n: int) -> Point:
    """Simulate `scenario`, and return the first block's finality at the median and the last of its `n` replicas."""
    first_ms = sorted(at / 1e6 for at in simulate(scenario).arrivals["committed_ns"].to_pylist()[:n])
    return Point(scenario.compute.verify_us, first_ms[(n + 1) // 2 - 1], first_ms[-1])


def curve(n: int) -> Iterator[Point]:
    """Yield the finality of `n` replicas with constant delays, for each verification time in `VERIFY_US`."""
    return (point(laboratory(n, verify_us), n) for verify_us in VERIFY_US)


def shell_curve(n: int) -> Iterator[Point]:
    """Yield the finality of `n` replicas on the shell, for each total verification time in `SHELL_VOTES_MS`."""
    return (point(shell(n, votes_ms * 1e3 / n), n) for votes_ms in SHELL_VOTES_MS)


def crossover_us(points: Iterable[Point]) -> float | None:
    """Return the time per vote at which finality exceeds `HIERARCHICAL_MS`, by linear interpolation; None if it never
    does."""
    above = [(at.verify_us, at.median_ms - HIERARCHICAL_MS) for at in points]
    for (left_us, left), (right_us, right) in pairwise(above):
        if left < 0 <= right:
            return left_us + (right_us - left_us) * left / (left - right)
    return None


def table(n: int, points: Iterable[Point], zero_load_ms: float | None = None) -> list[Point]:
    """Print each point as it is computed, beside the formula's prediction, and return the points.

    The prediction starts from `zero_load_ms`, or from the first point's finality if that is None.
    """
    print(f"PBFT, n = {n}\n{'vote, µs':>12}{'median, ms':>14}{'last, ms':>14}{'3δ + 2(q-1)v':>14}")
    shown = []
    for at in points:
        shown.append(at)
        start_ms = shown[0].median_ms if zero_load_ms is None else zero_load_ms
        keeping_up_ms = start_ms + 2 * (Committee.of(n).quorum - 1) * at.verify_us / 1e3
        print(f"{at.verify_us:12,.0f}{at.median_ms:14,.1f}{at.last_ms:14,.1f}{keeping_up_ms:14,.1f}", flush=True)
    return shown


def main() -> None:
    """Print a table for each size."""
    words = sys.argv[1:]
    if words[:1] == ["shell"]:
        for n in map(int, words[1:] or (SATELLITES,)):
            found_us = crossover_us(table(n, shell_curve(n)))
            print("never passes the hierarchy" if found_us is None else f"passes the hierarchy at {found_us:,.0f} µs")
    else:
        for n in map(int, words or SIZES):
            table(n, curve(n), 3 * DELAY_MS)


if __name__ == "__main__":
    main()
