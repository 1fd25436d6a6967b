"""Decides how many of a study's runs this machine makes at once."""

from __future__ import annotations

import math
import os
from collections.abc import Sequence
from heapq import nlargest
from itertools import accumulate
from typing import Final

from quorbit.consensus.float_sums import sum_in_order
from quorbit.node.capacity import ASSUMED_FREE_BYTES, LIMITS_VARIABLE, shared_free_bytes
from quorbit.node.worker_process import pool_size
from quorbit.scenario import Scenario, ScenarioError
from quorbit.world.resource_estimate import needs_of

_MARGIN: Final = 2
"""Factor by which a run's memory may exceed its estimate, which errs on the low side."""
_WORKER_BYTES: Final = 40_000_000
"""Private memory of a worker without its run, which the estimate leaves out."""


def count_workers(groups: Sequence[Sequence[Scenario]], wanted: int | None) -> int:
    """Return how many workers run the scenarios of `groups`: `wanted` or one per core, but only as many as fit.

    The largest runs must fit side by side, because any of them may meet, and a worker keeps memory after a run.
    """
    most = min(pool_size(wanted), sum(map(len, groups)))
    if most <= 1 or os.environ.get(LIMITS_VARIABLE) == "off":
        return most
    # Only Linux reports its free memory. A mere assumption must not overrule the user.
    free = shared_free_bytes() or (ASSUMED_FREE_BYTES if wanted is None else math.inf)
    needs = (_WORKER_BYTES + _memory_bytes(scenario) for group in groups for scenario in group)
    totals = list(accumulate(nlargest(most, needs)))
    fitting = sum(total <= free for total in totals)
    surely_fitting = sum(_MARGIN * total <= free for total in totals)
    # A second worker for a group builds the same network again, which is not worth a risk to the runs.
    return max(1, min(fitting, len(groups)), surely_fitting)


def _memory_bytes(scenario: Scenario) -> float:
    try:
        return sum_in_order(need.memory_bytes for need in needs_of(scenario))
    except ScenarioError:  # its run reports it
        return 0.0
