"""Tells whether sample blocks stand for a run's blocks. They are evenly spaced, and none waits for another."""

from typing import Final

import numpy as np

from quorbit.bounds.simulated_races import MiningRules
from quorbit.bounds.stale_races import NEVER_S, Samples
from quorbit.consensus.messages import Payload
from quorbit.network.arrays import SECOND_NS, BoolArray, FloatArray, IntArray
from quorbit.scenario import Scenario
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.features import Feature
lazy from quorbit.result.model import Result
lazy from quorbit.world.run_settings import Setup

MOST_SAMPLING_ERROR: Final = 0.25
"""The largest standard error, as a share of a rate, with which that rate needs no warning."""
MOST_EXECUTION_WAIT: Final = 0.1
"""The share of a block's mean delay that it may wait for the execution of others."""
MOST_CHECKING: Final = 0.5
"""The share of its time that a miner may spend on checking blocks. Beyond it, most blocks find a queue."""
MOST_EXECUTING: Final = 1 / 3
"""The same for executing them on arrival. At 0.45, samples gave a seventh to a fifth less than the count."""
MOST_QUEUEING: Final = 0.01
"""The share of a block's propagation time for which its copies may queue at a link, if samples are to ignore queues."""
SUPPORTS_WITHOUT_QUEUES: Final = frozenset(
    {
        *(Feature.ROUTED_DELAYS, Feature.QUEUED_LINKS, Feature.FULL_NETWORK, Feature.TRANSPORT, Feature.LANES),
        *(Feature.GOSSIP, Feature.GOSSIP_PUSH, Feature.GOSSIP_TIMERS, Feature.COMPACT_BLOCKS),
        *(Feature.SIGNATURE_TIME, Feature.PAYLOAD_TIME, Feature.UNEQUAL_CPUS, Feature.UNEQUAL_PARAMETERS),
        *(Feature.WINDOW, Feature.BLOCK_COUNT, Feature.CRASHES, Feature.NETWORK_FAULTS),
    }
)
"""The features that act alike under the models `full` and `latency`, as long as no queue forms."""


def waits_for_cpus(result: Result, setup: Setup, rules: MiningRules, payload: Payload) -> bool:
    """Return True if blocks with `payload` spend notable time behind the checks and executions of earlier ones."""
    costs = setup.config.block_costs(np.flatnonzero(rules.power).tolist(), payload.size_bytes, payload.count)
    if max(cost.on_arrival_ns for cost in costs) / SECOND_NS > MOST_EXECUTING * rules.interval_s:
        return True
    checking_s = max(cost.checking_ns for cost in costs) / SECOND_NS
    execution_s = max(cost.after_commit_ns for cost in costs) / SECOND_NS
    # A block finds a CPU busy for this share of the time, and then waits for half an execution, at either end.
    wait_s = execution_s / rules.interval_s * execution_s
    delay_s = (result.propagation.mean_weighted_ms or 0.0) / 1e3 + rules.build_s.mean()
    return bool(checking_s > MOST_CHECKING * rules.interval_s or wait_s > MOST_EXECUTION_WAIT * delay_s)


def leaves_queues_empty(result: Result, setup: Setup, payload: Payload) -> bool:
    """Return True if the links' queues cannot notably delay a block with `payload` under the `full` model.

    All routes must consist of ISLs, and the slowest must carry a copy for every host in next to no time.
    """
    scenario, spread_ms = setup.scenario, result.propagation.t50_ms
    network = scenario.network
    if Feature.FULL_NETWORK not in setup.features or setup.features.outside(SUPPORTS_WITHOUT_QUEUES):
        return False
    has_only_isls = not network.stations_relay and all(name.startswith("sat/") for name in setup.world.delays.endpoints)
    if not has_only_isls or setup.messaging.shares_uplinks or spread_ms is None:
        return False
    all_bytes = setup.hosts * (payload.size_bytes + network.mtu_bytes)  # a packet stands for the block's header
    sending_ms = 8 * all_bytes / (1e6 * min(map(network.free_isl_rate_of, scenario.shell)))
    return all_bytes <= 1e6 * network.isl_buffer_mb and sending_ms <= MOST_QUEUEING * spread_ms.p50


def drops_samples(scenario: Scenario) -> bool:
    """Return True if a fault drops blocks for good. Miners fetch those as parents, but samples form no chain."""
    kinds = (FAULTS[fault.kind] for fault in scenario.active_faults if not fault.of_dish)
    drops = any(kind.harms in ("messages", "relays") and kind.loses for kind in kinds)
    return drops and scenario.network.transport.rules is None


def are_lost(samples: Samples, steady: BoolArray) -> bool:
    """Return True if some sample never got from one of the `steady` miners to another."""
    return bool((samples.delay_s[steady[samples.miner]][:, steady] >= NEVER_S).any())


def are_crowded(samples: Samples, strata: IntArray, mines: BoolArray) -> bool:
    """Return True if some stratum usually sent a sample while its previous one was still spreading."""
    spread_s = samples.delay_s.max(axis=1, initial=0.0, where=mines & (samples.delay_s < NEVER_S))
    for stratum in np.unique(strata[mines]):
        own = strata[samples.miner] == stratum
        arrived = own & (spread_s > 0)
        if arrived.any() and np.median(spread_s[arrived]) > np.diff(samples.sent_s[own]).mean():
            return True
    return False


def rests_on_few_samples(stale: FloatArray, power: FloatArray, strata: IntArray) -> bool:
    """Return True if the weighted mean of these samples is too uncertain. Those of a stratum are in order of time.

    The error is estimated from successive differences, because each miner has its fixed number of samples in a row.
    """
    variance = 0.0
    for stratum in np.unique(strata):
        own = strata == stratum
        if own.sum() > 1:
            variance += power[own].sum() ** 2 * np.mean(np.diff(stale[own]) ** 2) / 2 / own.sum()
    return bool(np.sqrt(variance) > MOST_SAMPLING_ERROR * (power * stale).sum())
