"""Estimates a longest chain's stale rate and fork rate from the time that its miners spend behind the highest block.

A new block adds no height exactly if its miner is behind. Mining has no memory, so the share of such blocks is the
share of hash power and time that is spent behind. Every block of a run shows that time, whereas a stale one is rare.

The estimate agrees with the count whatever the network does. Unlike `fork_rates.py`, it is no check of the model.
"""

from typing import NamedTuple

import numpy as np

from quorbit.bounds.fork_rates import has_own_timing, whole_periods_ns, why_no_races, why_unsteady
from quorbit.measure.block_log import NOT_YET
from quorbit.network.arrays import SECOND_NS, FloatArray, IntArray
from quorbit.world.run_settings import Setup, protocol_parameters
lazy from quorbit.measure.metrics import BlockMetrics


class ForkEstimate(NamedTuple):
    """The rates that a long run with the same delays would count."""

    stale_rate: float
    fork_rate: float


class MinedBlocks(NamedTuple):
    """All blocks of a run, which ended at `end_ns`."""

    height: IntArray
    found_ns: IntArray
    received_ns: IntArray
    """When each miner had each block and its ancestors, indexed [block, miner]; `end_ns` if it never had."""
    end_ns: int


def why_no_estimate(setup: Setup) -> str:
    """Return why a run's own blocks cannot give its rates, or "" if they can."""
    scenario = setup.scenario
    if why := why_no_races(scenario, setup.protocol) or why_unsteady(scenario, scenario.active_faults):
        return why
    if has_own_timing(scenario, setup.protocol):
        return "the delays of blocks do not show build_ms, slots or a host group's own parameters"
    return ""


def estimate_forks_of_run(setup: Setup, metrics: BlockMetrics) -> ForkEstimate | None:
    """Return None if the run has no complete height, or for the reason that `why_no_estimate` gives."""
    end_ns = metrics.duration_ns
    if not metrics.block_log.blocks or why_no_estimate(setup):
        return None
    weights = np.array(setup.committee.weights)
    power = weights / weights.sum()
    interval_s = protocol_parameters(setup.scenario, setup.protocol).block_interval_s
    periods_ns = whole_periods_ns(setup.scenario) or end_ns
    since_ns = max(_steady_since_ns(setup, metrics), end_ns - periods_ns)
    return estimate_forks(mined_blocks_of(metrics), power, interval_s, since_ns)


def mined_blocks_of(metrics: BlockMetrics) -> MinedBlocks:
    log, end_ns = metrics.block_log, metrics.duration_ns
    return MinedBlocks(
        height=np.array([block.height for block in log.blocks]),
        found_ns=log.proposed_ns,
        received_ns=np.where(log.held_ns == NOT_YET, end_ns, log.held_ns),
        end_ns=end_ns,
    )


def _steady_since_ns(setup: Setup, metrics: BlockMetrics) -> int:
    """Return the time from which delays are typical. Before the first commit, no block waits for an execution."""
    costs = setup.config.block_costs(range(setup.committee.n), setup.config.transaction_bytes, transactions=1)
    if not any(cost.after_commit_ns for cost in costs):
        return metrics.since_ns
    committed_ns = metrics.block_log.committed_ns
    first_ns = committed_ns.min(initial=metrics.duration_ns, where=committed_ns != NOT_YET)
    return max(metrics.since_ns, int(first_ns))


def estimate_forks(blocks: MinedBlocks, power: FloatArray, interval_s: float, since_ns: int = 0) -> ForkEstimate | None:
    """Estimate both rates from the heights that began from `since_ns` on. `power` adds up to 1."""
    first_ns, second_ns = _first_two_found_ns(blocks)
    heights = np.arange(1, len(first_ns) - 1)  # the run's end cuts the last height short
    heights = heights[first_ns[heights] >= since_ns]
    if not len(heights):
        return None
    reached_ns = _heights_reached_ns(blocks)
    begin_ns = first_ns[heights, None]

    # Each height keeps one block, and all work of the miners that are behind it goes stale.
    behind_ns = np.clip(reached_ns[heights], begin_ns, first_ns[heights + 1, None]) - begin_ns
    stale_per_height = float((behind_ns.mean(axis=0) * power).sum()) / SECOND_NS / interval_s

    # A height forks at most once: when a miner that is exactly one below it finds its second block.
    racing_from_ns = np.clip(reached_ns[heights - 1], begin_ns, second_ns[heights, None])
    racing_until_ns = np.clip(reached_ns[heights], begin_ns, second_ns[heights, None])
    racing_ns = racing_until_ns - racing_from_ns
    forks_per_height = float((racing_ns.mean(axis=0) * power).sum()) / SECOND_NS / interval_s

    return ForkEstimate(stale_per_height / (1 + stale_per_height), min(1.0, forks_per_height))


def _first_two_found_ns(blocks: MinedBlocks) -> tuple[IntArray, IntArray]:
    """Return when the first and the second block of each height were found; the run's end if there is none."""
    order = np.lexsort((blocks.found_ns, blocks.height))
    height, found_ns = blocks.height[order], blocks.found_ns[order]
    rank = np.arange(len(height)) - np.searchsorted(height, height)
    times_ns = np.full((2, height[-1] + 1), blocks.end_ns)
    kept = rank < 2
    times_ns[rank[kept], height[kept]] = found_ns[kept]
    return times_ns[0], times_ns[1]


def _heights_reached_ns(blocks: MinedBlocks) -> IntArray:
    """Return when each miner first had a block of each height, indexed [height, miner]."""
    reached_ns = np.full((blocks.height.max() + 1, blocks.received_ns.shape[1]), blocks.end_ns)
    reached_ns[0] = 0
    for height, received_ns in zip(blocks.height.tolist(), blocks.received_ns, strict=True):
        np.minimum(reached_ns[height], received_ns, out=reached_ns[height])
    return reached_ns
