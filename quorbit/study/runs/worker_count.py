"""Decides how many of a study's runs this machine makes at once."""

import math
import os
from collections.abc import Sequence
from heapq import nlargest
from itertools import accumulate
from typing import Final

from quorbit.consensus.float_sums import sum_in_order
from quorbit.launch.grouping import MOST_ALONE_IN_REAL_TIME, MOST_ALONE_STEPPED, group_replicas
from quorbit.node.capacity import ASSUMED_FREE_BYTES, LIMITS_VARIABLE, shared_free_bytes
from quorbit.node.worker_process import pool_size
from quorbit.scenario import Scenario, ScenarioError
from quorbit.scenario.name_lookup import Places
from quorbit.study.runs.row import Job, Row
from quorbit.world.resource_estimate import needs_of, processes_bytes

_UNMEASURED_MARGIN: Final = 4
"""Factor by which a run's memory may exceed its estimate, as for HotStuff with hundreds of replicas."""
_MEASURED_MARGIN: Final = 1.25
"""Factor by which it may exceed the peak of its variant's first run, which was read before the result was built."""
_WORKER_BYTES: Final = 40_000_000
"""Private memory of a worker without its run, which the estimate leaves out."""
_BROKER_BYTES: Final = 50_000_000
"""Memory of a broker and of the process that cleans up after a run."""
_PEAK: Final = "engine.peak_rss_mb"


def count_workers(groups: Sequence[Sequence[Scenario]], wanted: int | None) -> int:
    """Predict how many workers will run the scenarios of `groups`, if the estimates of their memory hold."""
    return _count_fitting([_WORKER_BYTES + _memory_bytes(each) for group in groups for each in group], wanted)


class PoolSizer:
    """Gives a pool `wanted` workers or one per core, but only as many as surely fit into the memory.

    Where that limits the pool, the first runs of the largest variants come first, and their peaks size it anew.
    """

    def __init__(self, groups: Sequence[Sequence[Job]], wanted: int | None) -> None:
        self._wanted = wanted
        jobs = [*group for group in groups]
        is_limited = pool_size(wanted) > 1 and os.environ.get(LIMITS_VARIABLE) != "off"
        self._estimates = {job.key: _memory_bytes(job.scenario) if is_limited else 0.0 for job in jobs}
        self._peaks: dict[str, float | None] = {job.variant: None for job in jobs if job.on_nodes}
        """By variant; None if its first run gave none. That of a run on nodes would cover only one process."""

    def count(self, groups: Sequence[Sequence[Job]]) -> int:
        return _count_fitting([self._need_bytes(job) for group in groups for job in group], self._wanted)

    def choose_first_runs(self, groups: Sequence[Sequence[Job]]) -> list[Job]:
        """Return the jobs to measure next, which fit side by side; none if no measurement could widen the pool."""
        jobs = [*group for group in groups]
        count = self.count(groups)
        if count >= min(pool_size(self._wanted), len(jobs)):
            return []
        firsts: dict[str, Job] = {}
        for job in jobs:
            if job.variant not in self._peaks:
                firsts.setdefault(job.variant, job)
        return nlargest(count, firsts.values(), key=self._need_bytes)

    def measure(self, jobs: Sequence[Job], rows: Sequence[Row]) -> None:
        self._peaks.update(dict.fromkeys(job.variant for job in jobs))
        self._peaks.update((row.variant, row.numbers[_PEAK] * 1e6) for row in rows if _PEAK in row.numbers)

    def _need_bytes(self, job: Job) -> float:
        if (peak_bytes := self._peaks.get(job.variant)) is not None:
            return _MEASURED_MARGIN * peak_bytes
        nodes_bytes = _BROKER_BYTES + processes_bytes(_count_processes(job.scenario)) if job.on_nodes else 0
        return _WORKER_BYTES + nodes_bytes + _UNMEASURED_MARGIN * self._estimates[job.key]


def _count_processes(scenario: Scenario) -> int:
    """Estimate the number of a run's node processes. Any fault counts as many crashes."""
    replicas = Places(scenario).replicas
    most_alone = MOST_ALONE_STEPPED if scenario.mqtt.clock == "stepped" else MOST_ALONE_IN_REAL_TIME
    crashing = range(min(replicas, most_alone) if scenario.active_faults else 0)
    return len(group_replicas(replicas, crashing=crashing, most_alone=most_alone).groups)


def _count_fitting(needs_bytes: Sequence[float], wanted: int | None) -> int:
    """The largest runs must fit side by side, because any of them may meet, and a worker keeps memory after a run."""
    most = min(pool_size(wanted), len(needs_bytes))
    if most <= 1 or os.environ.get(LIMITS_VARIABLE) == "off":
        return most
    # Only Linux reports its free memory. A mere assumption must not overrule the user.
    free = shared_free_bytes() or (ASSUMED_FREE_BYTES if wanted is None else math.inf)
    return max(1, sum(total <= free for total in accumulate(nlargest(most, needs_bytes))))


def _memory_bytes(scenario: Scenario) -> float:
    try:
        return sum_in_order(need.memory_bytes for need in needs_of(scenario))
    except ScenarioError:  # its run reports it
        return 0.0
