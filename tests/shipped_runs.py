"""Runs of shipped scenarios that several tests look at: simulated once in a test run, and read back."""

import fcntl
from functools import cache
from hashlib import sha256
from pathlib import Path

from quorbit import Result, load_scenario, simulate

folder = Path()
"""Where they are stored: `conftest.py` says it."""
_EIGHT = f"target={[f'replica/{number}' for number in range(8)]}"


@cache
def shipped_run(scenario: str, *overrides: str) -> Result:
    """The result, from whichever process comes first; the others wait for it."""
    name = sha256("\n".join([scenario, *overrides]).encode()).hexdigest()[:12]
    with (folder / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        stored = folder / f"{scenario}-{name}"
        if not stored.exists():
            simulate(load_scenario(scenario, overrides)).write(stored)
        return Result.read(stored)


def partitioned_miners() -> Result:
    """Eight of twenty miners build a branch of their own for 30 s, which is then reversed."""
    return shipped_run("orbit_forks", "duration_s=80", f"fault=[{{kind='partition', {_EIGHT}, window_s=[20, 50]}}]")


def selfish_miners() -> Result:
    """Eight of twenty miners withhold their blocks."""
    attack = f"fault=[{{kind='byzantine', behaviour='selfish_mining', {_EIGHT}}}]"
    return shipped_run("orbit_forks", "duration_s=80", attack)


def demo() -> Result:
    """The first seconds of `starlink_shell1_hotstuff`."""
    return shipped_run("starlink_shell1_hotstuff", "duration_s=5", "committee.0.select=spread")
