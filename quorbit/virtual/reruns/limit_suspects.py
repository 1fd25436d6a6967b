"""Ranks a run's limits by what it has recorded. The ranking only saves reruns, and never names a limit."""

from collections.abc import Mapping
from math import inf
from typing import Final

import numpy as np

from quorbit.consensus.replica import Replica
from quorbit.measure.lead_in import counted_s
from quorbit.network.arrays import SECOND_NS
from quorbit.network.delivery.faults import NETWORK_FAULTS
from quorbit.network.transport.rules import TransportRules
from quorbit.result.model import Result
from quorbit.scenario import Scenario
from quorbit.scenario.assumptions import limits
from quorbit.scenario.assumptions.alternatives import has_connections
from quorbit.scenario.assumptions.limits import Changes, find_lifts, list_values, without_faults
from quorbit.virtual.reruns.first_blocks import find_long_faults
from quorbit.world.run_settings import scenario_pace

NEGLIGIBLE: Final = 0.03
"""A limit is not tried below this suspicion. To be named, it must make a fifth of a block's time."""
UNRECORDED: Final = 0.4
"""The suspicion of a limit whose cost no counter shows."""


def blocks_in_series(scenario: Scenario, protocol: type[Replica]) -> int:
    """Return the number of blocks that a block's time spans. That of a chain that forks is its propagation time."""
    return 1 if protocol.facts.forks else scenario_pace(scenario, protocol).finality_blocks


def _list_limits(scenario: Scenario, protocol: type[Replica]) -> dict[str, Changes]:
    """Return the changes that lift each limit on a block's time. Pacing is one only if later blocks make it final."""
    lifts = find_lifts(scenario, protocol)
    if blocks_in_series(scenario, protocol) == 1:
        lifts.pop(limits.PACING.name, None)
    if not has_connections(scenario):  # the first blocks would then meet other contacts
        lifts.pop(limits.LINK_RATES.name, None)
        lifts.pop(limits.PACING.name, None)
    return lifts


def rank_limits(
    result: Result, protocol: type[Replica], numbers: Mapping[str, float], time_ms: float
) -> dict[str, Changes]:
    """Return the limits that are worth a rerun, the likeliest first, for a run whose blocks took `time_ms`."""
    lifts = _list_limits(result.scenario, protocol)
    # The answer of a chain that stopped names its faults anyway.
    if not result.outcome.is_interrupted and (faults := _lift_lasting_faults(result)):
        lifts[limits.FAULTS.name] = faults
    suspicions = _suspicions(result, protocol, lifts, numbers, time_ms / 1e3)
    ranked = sorted(lifts, key=lambda name: -suspicions[name])
    return {name: lifts[name] for name in ranked if suspicions[name] >= NEGLIGIBLE}


def find_lasting_faults(result: Result) -> list[int]:
    """Return the numbers of the faults that most final blocks met or, if the chain stopped, that cover most of the run.

    A median counts blocks, of which a slow period has fewer than its share of the time.
    """
    run_s = result.engine.virtual_s
    final = result.blocks.filter(result.blocks["finality_ns"].is_valid())
    if result.outcome.is_interrupted or not len(final):
        return find_long_faults(result.scenario, run_s)
    proposed_s = np.sort(final["proposed_ns"].to_numpy()) / SECOND_NS
    lasting = []
    for number, fault in enumerate(result.scenario.fault):
        periods_s = result.faults[number].times_s(inf) if fault.every_s else [(fault.begin_s, fault.end_s or inf)]
        met = np.diff(np.searchsorted(proposed_s, periods_s)).sum()
        if 2 * met > len(final):
            lasting.append(number)
    return lasting


def _lift_lasting_faults(result: Result) -> Changes:
    faults = {number: result.scenario.fault[number] for number in find_lasting_faults(result)}
    return without_faults(number for number, fault in faults.items() if fault.kind in NETWORK_FAULTS and not fault.idle)


def _suspicions(
    result: Result, protocol: type[Replica], lifts: Mapping[str, Changes], numbers: Mapping[str, float], time_s: float
) -> dict[str, float]:
    """Return a rough share of a block's time for each limit."""
    network, blocks = result.scenario.network, numbers["consensus.proposed_blocks"]
    copies = blocks * max(1, result.committee_size - 1)
    # Between rare blocks all is idle, so a mean utilisation understates that during a block.
    concentration = max(1.0, counted_s(numbers) / blocks / time_s)
    in_series = blocks_in_series(result.scenario, protocol)
    hops = network.delays_per_broadcast

    def get(key: str) -> float:
        return numbers.get(key, 0.0)

    uplink_wait = in_series * hops * get("network.uplink_wait_ms.mean") / 1e3 / time_s
    sending_s = in_series * 8 * get("network.bytes") / blocks / _slowest_link_bps(result.scenario, lifts)
    link_use = concentration * get("network.most_utilised_link.utilisation")
    lost = get("network.transport.retransmitted_bytes") / TransportRules().segment_bytes + get("network.drops.loss")
    restarted = min(1.0, get("network.transport.restarted_messages") / copies)
    return {
        limits.FAULTS.name: 1.0,
        limits.LOSS.name: min(1.0, 3 * lost / copies),
        limits.UPLINKS.name: max(uplink_wait, concentration * get("network.uplink_utilisation")),
        limits.LINK_RATES.name: max(link_use, min(UNRECORDED, sending_s / time_s + network.isl_busy)),
        limits.PROCESSORS.name: hops
        * (concentration * get("compute.utilisation.max") + network.validation_us / 1e6 / time_s),
        limits.SLOW_START.name: max(0.6 * restarted, 0.0 if network.transport.warm else UNRECORDED),
        limits.RELAYING.name: UNRECORDED,
        limits.PACING.name: (in_series - 1) * scenario_pace(result.scenario, protocol).interval_s / time_s,
    }


def _slowest_link_bps(scenario: Scenario, lifts: Mapping[str, Changes]) -> float:
    values, paths = list_values(scenario), lifts.get(limits.LINK_RATES.name, {})
    return min((values[path] * (1e9 if str(path[-1]).endswith("_gbps") else 1e6) for path in paths), default=inf)
