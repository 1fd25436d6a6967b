"""Batched mining: simulates a longest-chain protocol without an event for each arrival of a block.

A block's arrival matters to an honest miner only when that miner next mines, and mining times do not depend on
arrivals. Blocks can therefore be mined in order. Each block's parent is looked up in the arrival times of earlier
blocks (`arrival_table.py`).

- With flooding, or simple gossip on the Internet, many blocks are spread at once. Their parents are guessed, and then
  corrected until parents and arrival times are consistent (`fixed_point.py`).
- Otherwise the run's own network components spread the blocks one by one (`in_order.py`).

`chain_adoption.py` then derives the run's trace of events. The trace's hash and the result are identical to those of an
event-by-event simulation.
"""

from typing import Final

import msgspec

from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.measure.message_recorder import MAX_BUFFERED, MAX_RECORDED_REPLICAS
from quorbit.network.spreading.gossip import GossipRules
from quorbit.scenario.features import Feature
from quorbit.virtual.assemble import Machine
from quorbit.virtual.batched_mining.arrival_table import NeedsEventsError
from quorbit.virtual.batched_mining.chain_adoption import Replay
from quorbit.virtual.batched_mining.cpu_times import charge_cpus
from quorbit.virtual.batched_mining.fixed_point import FixedPoint, ReportProgress
from quorbit.virtual.batched_mining.flood import BatchedFlood
from quorbit.virtual.batched_mining.gossip import BatchedGossip
from quorbit.virtual.batched_mining.in_order import mine_in_order
from quorbit.virtual.batched_mining.mined_blocks import Timers
from quorbit.virtual.batched_mining.rival_quotas import check_rivals_are_kept
from quorbit.virtual.cost_meter import Deferred
from quorbit.world.changing_peers import peer_mesh_of
from quorbit.world.run_settings import Setup, protocol_parameters

MIN_MINERS: Final = 2
"""Minimum number of miners for batched mining."""
MIN_ARRIVALS: Final = 5_000
"""Number of block arrivals below which events are faster than batched gossip or flooding."""
TOO_MANY_MESSAGES: Final = "the run has more messages than the recorder keeps"
_REPLAY_S, _REPLAY_BYTES = 2e-6, 170
"""Time and memory for one arrival of a block once mining has ended, in the replay and in the result."""

SUPPORTS_UNICAST: Final = frozenset(
    {
        *(Feature.ROUTED_DELAYS, Feature.RANDOM_DELAYS, Feature.INTERNET, Feature.ACCESS_JITTER),
        *(Feature.TRANSPORT, Feature.LANES, Feature.SIGNATURE_TIME),
    }
)
SUPPORTS_FLOODING: Final = frozenset({Feature.FLOODING, Feature.QUEUED_LINKS, Feature.SIGNATURE_TIME})
SUPPORTS_GOSSIP: Final = SUPPORTS_UNICAST | {
    *(Feature.GOSSIP, Feature.GOSSIP_PUSH, Feature.GOSSIP_TIMERS, Feature.COMPACT_BLOCKS)
}
GOSSIP_IN_ARRAYS: Final = frozenset({Feature.GOSSIP, Feature.INTERNET, Feature.COMPACT_BLOCKS, Feature.SIGNATURE_TIME})
"""The features with which gossip may spread many blocks at once."""
SUPPORTED_PARAMETERS: Final = frozenset({"block_interval_s", "confirmations"})
"""The protocol's parameters that may differ from their defaults."""


def why_mining_needs_events(setup: Setup) -> str | None:
    """Return why this longest-chain run must be simulated event by event; None if the faster array method applies."""
    features, n = setup.features, setup.committee.n
    floods, gossips = Feature.FLOODING in features, Feature.GOSSIP in features
    supported = SUPPORTS_FLOODING if floods else SUPPORTS_GOSSIP if gossips else SUPPORTS_UNICAST
    if unsupported := features.outside(supported):
        return f"batched mining does not support {unsupported[0]}"
    if peer_mesh_of(setup, setup.config.duration_ns) is not None:
        return "batched mining does not support network.gossip.replace_ms where routes may be lost"
    parameters = protocol_parameters(setup.scenario, LongestChain)
    for field in msgspec.structs.fields(parameters):
        if field.name not in SUPPORTED_PARAMETERS and getattr(parameters, field.name) != field.default:
            return f"batched mining does not support consensus.parameters.{field.name}"
    blocks = setup.scenario.duration_s / parameters.block_interval_s
    reasons = {
        "there is only one miner": n < MIN_MINERS,
        "events are faster for so few arrivals": (floods or gossips) and blocks * n < MIN_ARRIVALS,
        TOO_MANY_MESSAGES: blocks * min(n, MAX_RECORDED_REPLICAS) > 0.8 * MAX_BUFFERED,
    }
    return next((reason for reason, holds in reasons.items() if holds), None)


def _gossips_in_arrays(setup: Setup) -> bool:
    """Return True if the run's gossip is simple enough to be simulated with arrays.

    The network must be the Internet model, and miners must announce each block to all their peers. Announcements and
    requests must be too small to delay other messages.
    """
    rules, small_bytes = setup.messaging, setup.world.network.idle_below_bytes
    gossip, features = rules.spreading, setup.features
    if not isinstance(gossip, GossipRules) or Feature.INTERNET not in features or features.outside(GOSSIP_IN_ARRAYS):
        return False
    peers = setup.committee.n - 1 if gossip.peers_file else min(setup.committee.n - 1, gossip.peers + 1)
    requests = [gossip.request_bytes, gossip.announcement_bytes]
    if rules.compact is not None:
        requests += [each.request_bytes for each in rules.compact.receivers if each is not None]
    return gossip.lazy >= peers and max(requests) < small_bytes and not rules.counts_traffic


def deferred_cost(arrivals: int) -> Deferred:
    """Estimate what remains to be done after mining. On a simple network, that is most of the run's cost."""
    return Deferred(arrivals * _REPLAY_S, arrivals * _REPLAY_BYTES)


def mine(machine: Machine, report_progress: ReportProgress) -> None:
    """Simulate the mining of all blocks with arrays, until the run ends or its clock is stopped.

    Raises `NeedsEventsError` if the run must be simulated event by event instead. `machine`, which holds the run's
    components, cannot be reused after that.
    """
    end_ns = machine.setup.config.duration_ns
    timers = Timers(machine)
    flooded = Feature.FLOODING in machine.setup.features
    if flooded or _gossips_in_arrays(machine.setup):
        due = timers.until(end_ns)
        spreading = BatchedFlood(machine) if flooded else BatchedGossip(machine, len(due))
        guessed = FixedPoint(machine, spreading, due, end_ns)
        guessed.settle(report_progress)
        known, mined_blocks, end_ns = guessed.known, guessed.mined_blocks, guessed.end_ns
    else:
        known, mined_blocks, end_ns = mine_in_order(machine, timers, report_progress)
    if len(mined_blocks) * min(machine.setup.committee.n, MAX_RECORDED_REPLICAS) > MAX_BUFFERED:
        raise NeedsEventsError(TOO_MANY_MESSAGES)
    if mined_blocks:
        check_rivals_are_kept(known, machine.setup.committee.weights, end_ns)
        done_ns = charge_cpus(machine, known, mined_blocks, end_ns)
        parameters = protocol_parameters(machine.setup.scenario, LongestChain)
        Replay(known, done_ns, parameters.confirmations, end_ns).tell(machine.watch, mined_blocks)
    machine.clock.pass_over(end_ns)
