"""Benchmark of a study's overhead per run, beyond the simulation itself, in a worker that is already running."""

import time
from typing import Final

from benchmarks.engine import WITHOUT_QUEUES
from quorbit import load_scenario
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.sweep import Sweep

REPETITIONS: Final = 100
PROTOCOLS: Final = ("pbft", "hotstuff")


def measure() -> dict[str, float]:
    """Measure a study's CPU overhead per run in ms, and return it by its key in `figures.FIGURES`."""
    settings = {protocol: (f"consensus.protocol={protocol}", WITHOUT_QUEUES) for protocol in PROTOCOLS}
    sweep = Sweep.of({protocol: load_scenario("smoke", own) for protocol, own in settings.items()})
    began_s = time.process_time()
    rows = [*run_jobs(sweep.jobs(number)) for number in range(1, REPETITIONS + 1)]
    beyond_s = time.process_time() - began_s - sum(row.cpu_s for row in rows)
    return {"study-run": beyond_s / len(rows) * 1e3}
