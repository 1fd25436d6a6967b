"""Predicts the fork rates of a longest chain from its delays, where the theory holds.

The theory assumes that blocks are found by a Poisson process, that miners follow the longest chain, and that one mean
delay can stand for all delays. Outside these assumptions there is no prediction.
"""

import math
from collections.abc import Iterable
from typing import Final

import numpy as np

from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.consensus.replica import Replica
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.result_structs import ReportPart
from quorbit.network.arrays import SECOND_NS, FloatArray
from quorbit.network.lazy_matrix import weighted_entries
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.node.wire import ENCODED_SIGNATURE_BYTES
from quorbit.scenario import Fault, Scenario
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.shared_parameters import has_own_parameters
from quorbit.world.contact_waits import longest_wait_s
from quorbit.world.run_settings import Setup, protocol_parameters
lazy from quorbit.measure.metrics import BlockMetrics
lazy from quorbit.world.build import World

MAX_ERROR_OF_MEAN: Final = 0.1
"""Share by which the mean delay may overstate the probability of a rival block, which each delay gives by itself."""
NOTABLE_CPU_SHARE: Final = 0.05
"""CPU time counts as delay once a block's takes more than this share of the routes' mean delay."""
_OWN_RULES: Final = "the protocol finds or chooses blocks in its own way"


class Prediction(ReportPart, frozen=True, kw_only=True):
    """The value of a rate that theory expects."""

    predicted: float
    """Expected rate."""
    se: float | None
    """Standard error of the measured rate if theory holds; null if there was nothing to count."""


def predicted_forks(mean_delay_s: float, interval_s: float, heights: int, blocks: int) -> tuple[Prediction, Prediction]:
    """Return the fork rate and the stale-block rate that theory predicts for a longest chain with many small miners.

    Let x = `mean_delay_s` / `interval_s`, where the mean delay is weighted by hash power.

    - The share of heights with a fork is 1 - e^(-x) (Decker and Wattenhofer, 2013).
    - The share of stale blocks is x / (1 + x) (renewal argument).

    `heights` and `blocks` are the sample sizes from which the two standard errors are computed.
    """
    x = mean_delay_s / interval_s
    return _prediction(-math.expm1(-x), heights), _prediction(x / (1 + x), blocks)


def _prediction(p: float, of: int) -> Prediction:
    return Prediction(predicted=p, se=math.sqrt(p * (1 - p) / of) if of else None)


def mean_delay_s(world: World, weights: FloatArray, duration_ns: int) -> float | None:
    """Return the mean delay between two replicas over a run, weighting each pair by the product of their `weights`.

    A replica's delay to itself counts as zero. Return None if some pair has no route, or if delays depend on the load.
    """
    shares = weights / weights.sum()
    return world.network.mean_delay_s(np.outer(shares, shares), duration_ns)


def why_no_theory(scenario: Scenario, protocol: type[Replica]) -> str:
    """Return why the theory does not cover a scenario's protocol or faults, or "" if it does."""
    if not _mines_like_longest_chain(protocol):
        return _OWN_RULES
    for fault in scenario.active_faults:
        if _disturbs_blocks(fault) and not fault.of_dish:
            return f"the formula leaves out the fault {fault.kind}"
    if has_own_timing(scenario, protocol):
        return (
            "the formula leaves out build_ms, slots and a host group's own parameters; quorbit run predicts with them"
        )
    if any(fault.of_dish for fault in scenario.fault):
        return "the formula leaves out the pauses of dishes"
    return ""


def why_no_races(scenario: Scenario, protocol: type[Replica]) -> str:
    """Return why blocks go stale for other reasons than races between miners, or "" if they do not."""
    if not _mines_like_longest_chain(protocol):
        return _OWN_RULES
    return why_unsteady(scenario, filter(_disturbs_blocks, scenario.active_faults))


def why_unsteady(scenario: Scenario, faults: Iterable[Fault]) -> str:
    """Return why one of `faults` is no lasting or repeating property of the network, or "" if all are."""
    for fault in faults:
        if FAULTS[fault.kind].harms == "replicas":
            return f"the fault {fault.kind} acts on the miners themselves"
        lasts = fault.end_s is None and fault.begin_s <= (scenario.at_s or 0.0)
        if not lasts and fault.every_s is None:
            return f"the fault {fault.kind} begins late or ends, and does not repeat"
        if fault.every_s and not fault.of_dish and _repeating_s(scenario, fault) < fault.every_s:
            return f"the run is shorter than a period of the fault {fault.kind}"
    return ""


def _repeating_s(scenario: Scenario, fault: Fault) -> float:
    """Return for how long a fault repeats within the run. Its first period ends with its first window."""
    assert fault.end_s is not None
    assert fault.every_s is not None
    first_s = fault.end_s - fault.every_s - (scenario.at_s or 0.0)
    return scenario.duration_s - max(0.0, first_s)


def whole_periods_ns(scenario: Scenario, tail_s: float = 0.0) -> int | None:
    """Return the length of the rarest fault's whole periods before a run's last `tail_s`; None if no fault repeats.

    In any other span, the fault has too large or too small a share. A dish's pauses are too brief for that to matter.
    """
    faults = [fault for fault in scenario.active_faults if fault.every_s and not fault.of_dish]
    if not faults:
        return None
    period_s = max(fault.every_s or 0.0 for fault in faults)
    span_s = min(_repeating_s(scenario, fault) for fault in faults) - tail_s
    return round(max(1, span_s // period_s) * period_s * SECOND_NS)


def has_own_timing(scenario: Scenario, protocol: type[Replica]) -> bool:
    """Return True with `build_ms`, slots or a host group's own parameters, which only sample blocks allow for."""
    parameters = protocol_parameters(scenario, protocol)
    return any(getattr(parameters, key, 0) for key in ("build_ms", "slot_ms")) or has_own_parameters(scenario)


def _disturbs_blocks(fault: Fault) -> bool:
    """Return True if `fault` stops, drops or delays blocks in a way that the routes do not show."""
    kind = FAULTS[fault.kind]
    return kind.stops_nodes or (kind.harms in ("messages", "relays") and kind.holds_up())


def _mines_like_longest_chain(protocol: type) -> bool:
    methods = (name for name, value in vars(LongestChain).items() if callable(value) and not isinstance(value, type))
    return all(getattr(protocol, name, None) is getattr(LongestChain, name) for name in methods)


def why_routes_defy_theory(setup: Setup, interval_s: float) -> str:
    """Return why the mean delay of a scenario's routes cannot stand for all of them, or "" if it can."""
    world = setup.world
    if world.network.contacts is not None:
        # No distribution of delays up to this length is misjudged by more than the allowed error.
        longest_s = longest_wait_s(world)
        fits = longest_s is not None and longest_s <= 2 * MAX_ERROR_OF_MEAN * interval_s
    else:
        delays_ns, weights = weighted_entries(world.delays.at(0).mean_delay_ns, np.array(setup.committee.weights))
        fits = _mean_fits(delays_ns / SECOND_NS / interval_s, weights)
    return "" if fits else "the delays differ too much, and some are not short against the block interval"


def _mean_fits(delays: FloatArray, weights: FloatArray) -> bool:
    """Return True if the mean of `delays`, in block intervals, gives about the same fork rate as they do one by one."""
    if not weights.any():
        return False
    from_mean = -math.expm1(-np.average(delays, weights=weights))
    one_by_one = np.average(-np.expm1(-delays), weights=weights)
    return bool(from_mean <= (1 + MAX_ERROR_OF_MEAN) * one_by_one)


def fork_rates_of_run(setup: Setup, metrics: BlockMetrics) -> tuple[Prediction, Prediction] | None:
    """Predict a run's fork rate and stale-block rate, or return None if the theory does not cover it."""
    if why_no_theory(setup.scenario, setup.protocol):
        return None
    interval_s = protocol_parameters(setup.scenario, setup.protocol).block_interval_s
    mean_s = _mean_delay_of_run_s(setup, metrics)
    if mean_s is None or not _mean_fits_run(setup, metrics, interval_s):
        return None
    return predicted_forks(mean_s, interval_s, metrics.chain.heights, len(metrics.chain.rows) + metrics.chain.stale)


def _mean_delay_of_run_s(setup: Setup, metrics: BlockMetrics) -> float | None:
    """Return the mean time that a block takes to a miner, or None if some miner is unreachable."""
    # The network model gives the delay of a direct message without size on an idle network. Any other is measured.
    network, conditions = setup.world.network, setup.config.conditions
    indirect = network.queues or DISSEMINATIONS[setup.scenario.network.dissemination].relayed
    has_size = metrics.payload_bytes > 0 or setup.config.cpu.signature_bytes > ENCODED_SIGNATURE_BYTES
    sized = conditions.transport is not None or (conditions.transmission and has_size)
    if not (indirect or sized or conditions.loss):
        routes_s = mean_delay_s(setup.world, np.array(setup.committee.weights), metrics.duration_ns)
        rows = metrics.chain.rows
        size_bytes = metrics.bytes_of(rows) // max(1, len(rows))
        transactions = metrics.transactions_of(rows) // max(1, len(rows))
        if routes_s is None or not has_slow_cpus(setup, routes_s, size_bytes, transactions):
            return routes_s
    elif not (indirect or network.has_mean_delay(setup.committee.n, metrics.duration_ns)):
        return None
    if setup.config.faulty:  # the run's own mean includes the attackers' blocks
        delays_s, weights = _honest_delays_s(setup, metrics)
        return float(np.average(delays_s, weights=weights)) if weights.any() else None
    found = metrics.propagation()
    return None if found.t100_ms is None or found.mean_weighted_ms is None else found.mean_weighted_ms / 1e3


def has_slow_cpus(setup: Setup, routes_s: float, size_bytes: int = 0, transactions: int = 0) -> bool:
    """Return True if some miner's CPU time for such a block is notable beside the mean delay `routes_s`."""
    costs = setup.config.block_costs(range(setup.committee.n), size_bytes, transactions)
    return max(cost.total_ns for cost in costs) > NOTABLE_CPU_SHARE * routes_s * SECOND_NS


def _mean_fits_run(setup: Setup, metrics: BlockMetrics, interval_s: float) -> bool:
    """Apply `_mean_fits` to the times at which miners received the honest blocks that reached all of them."""
    delays_s, weights = _honest_delays_s(setup, metrics)
    if not len(delays_s):
        return not why_routes_defy_theory(setup, interval_s)
    return _mean_fits(delays_s / interval_s, weights)


def _honest_delays_s(setup: Setup, metrics: BlockMetrics) -> tuple[FloatArray, FloatArray]:
    """Return the delays of the honest blocks that reached all miners, and their weights, indexed [block, miner]."""
    block_log, counted = metrics.block_log, metrics.base
    # An attacker withholds its blocks, which says nothing about the network.
    honest = np.isin([block.proposer for block in block_log.blocks], sorted(setup.honest))
    complete = honest & (~counted | (block_log.held_ns != NOT_YET)).all(axis=1)
    taken_ns = np.where(counted, block_log.held_ns - block_log.proposed_ns[:, None], 0)[complete]
    return taken_ns / SECOND_NS, counted[complete] * np.array(setup.committee.weights)
