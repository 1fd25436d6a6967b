"""Estimates how fast a mined chain grows, which limits its throughput. Random block times are averaged out."""

import math

import numpy as np

from quorbit.bounds.fork_estimates import estimate_forks, mined_blocks_of
from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.network.arrays import SECOND_NS
from quorbit.world.run_settings import Setup, protocol_parameters
lazy from quorbit.measure.metrics import BlockMetrics


def growth_interval_s(setup: Setup, metrics: BlockMetrics, since_ns: int) -> float:
    """Return the mean time per height from `since_ns` on. Miners that are down, and stale blocks, lengthen it."""
    running = _running_share(setup, since_ns, metrics.duration_ns)
    if running <= 0:
        return math.inf
    interval_s = setup.pace.interval_s / running
    slot_s = getattr(protocol_parameters(setup.scenario, setup.protocol), "slot_ms", 0) / 1e3
    # The leaders of one slot add only one height.
    without_delays_s = -slot_s / math.expm1(-slot_s / interval_s) if slot_s else interval_s
    stale = _stale_share(setup, metrics, since_ns, round(slot_s * SECOND_NS))
    return without_delays_s + interval_s * stale / (1 - stale)


def _running_share(setup: Setup, begin_ns: int, end_ns: int) -> float:
    """Return the mean share of the hash power that was up in a period."""
    weights = np.array(setup.committee.weights)
    down_ns = np.zeros(len(weights))
    for miner, windows in enumerate(setup.config.downtimes[: len(weights)]):
        for crash_ns, restart_ns in windows:
            until_ns = end_ns if restart_ns is None else min(restart_ns, end_ns)
            down_ns[miner] += max(0, until_ns - max(crash_ns, begin_ns))
    return 1 - float(np.average(down_ns, weights=weights)) / max(1, end_ns - begin_ns)


def _stale_share(setup: Setup, metrics: BlockMetrics, since_ns: int, slot_ns: int) -> float:
    """Estimate the share of the running miners' work that delays waste. Work that the run does not show is useful."""
    if not issubclass(setup.protocol, LongestChain) or not metrics.block_log.blocks:
        return 0.0
    blocks = mined_blocks_of(metrics)
    weights = np.array(setup.committee.weights)
    unseen = np.zeros(blocks.received_ns.shape, dtype=bool)
    unseen[:, [miner for miner in range(len(weights)) if miner not in setup.honest]] = True
    for miner, windows in enumerate(setup.config.downtimes[: len(weights)]):
        for crash_ns, restart_ns in windows:
            before_restart = blocks.found_ns < (math.inf if restart_ns is None else restart_ns)
            unseen[:, miner] |= before_restart & (blocks.received_ns[:, miner] > crash_ns)
    behind_ns = np.where(unseen, 0, blocks.received_ns - blocks.found_ns[:, None])
    if slot_ns:  # a miner loses only the slots that begin while it is behind
        behind_ns -= behind_ns % slot_ns
    blocks = blocks._replace(received_ns=blocks.found_ns[:, None] + behind_ns)
    estimate = estimate_forks(blocks, weights / weights.sum(), setup.pace.interval_s, since_ns)
    return 0.0 if estimate is None else estimate.stale_rate
