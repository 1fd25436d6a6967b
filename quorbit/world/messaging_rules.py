"""Converts a scenario's `[network]` table into the dissemination settings that engines use."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import numpy as np

from quorbit.consensus.replica import Lottery, ProtocolFacts
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.network.spreading.compact import CompactRules
from quorbit.network.spreading.dissemination import Dissemination, Peers
from quorbit.scenario import Network
from quorbit.scenario.broadcast_keys import FULL_BLOCKS_ONLY
from quorbit.scenario.features import Feature, Features
from quorbit.world.gossip_peers import peers_of
from quorbit.world.host_rates import has_own_uplinks
lazy from quorbit.world.build import World

ARRIVALS_KNOWN: Final = frozenset(
    {
        Feature.CONTACT_PLAN,
        *(Feature.ROUTED_DELAYS, Feature.RANDOM_DELAYS, Feature.INTERNET, Feature.ACCESS_JITTER),
        *(Feature.STORE_AND_FORWARD, Feature.STORAGE_LIMIT, Feature.MESSAGE_LOSS, Feature.TRANSPORT, Feature.LANES),
        *(Feature.CLIENTS, Feature.SIGNATURE_TIME, Feature.PAYLOAD_TIME, Feature.UNEQUAL_CPUS, Feature.RECENT_VOTERS),
        Feature.KEPT_LEADER,
        *(Feature.CRASHES, Feature.NETWORK_FAULTS, Feature.DUPLICATES, Feature.BYZANTINE, Feature.TWINS_SCHEDULE),
        *(Feature.EPOCHS, Feature.FOLLOWERS, Feature.BLACKHOLES, Feature.UNEQUAL_PARAMETERS),
    }
)
"""Features with which a sender can compute when each copy arrives. With any other, arrivals are recorded one by one."""
NO_TRAFFIC_TO_COUNT: Final = frozenset(
    {
        *(Feature.RANDOM_DELAYS, Feature.INTERNET),
        *(Feature.GOSSIP, Feature.GOSSIP_PUSH, Feature.GOSSIP_TIMERS, Feature.SHREDS, Feature.COMPACT_BLOCKS),
        *(Feature.BATCHES, Feature.EPOCHS, Feature.FOLLOWERS),
        *(Feature.CLIENTS, Feature.SIGNATURE_TIME, Feature.PAYLOAD_TIME, Feature.UNEQUAL_CPUS, Feature.RECENT_VOTERS),
        Feature.KEPT_LEADER,
        *(Feature.BYZANTINE, Feature.TWINS_SCHEDULE, Feature.UNEQUAL_PARAMETERS),
    }
)
"""Features that add no links and drop no messages. A run with only these need not count traffic per route."""
NEGLIGIBLE_LEAD_NS, NEGLIGIBLE_LEAD_SHARE = 1_000_000, 0.05
"""A message is not held if it is ahead of the clock by less than this time, and than this share of the usual delay. It
can delay others by no more than that, and its arrival times stay known."""


@dataclass(frozen=True)
class CompactBlocks:
    """The settings for compact blocks, which are sent with short references in place of their transactions."""

    reference_bytes: int
    receivers: tuple[CompactRules | None, ...]
    """For each replica, how often and how much of a compact block it lacks; None if it receives only full blocks."""


@dataclass(frozen=True)
class MessagingRules:
    """The settings for sending and broadcasting messages between the replicas of a run."""

    dissemination: type[Dissemination]
    spreading: object
    """The settings object of the dissemination method, such as `GossipRules`; None if it has none."""
    peers: Callable[[], Peers]
    """A function that returns each replica's gossip peers."""
    validation_ns: int
    """Time that a node takes to validate a message before forwarding it."""
    compact: CompactBlocks | None
    counts_traffic: bool
    """False if per-route traffic need not be counted, because the run has no links, no losses and no missing routes."""
    arrivals_known: bool
    """True if the arrival time of each copy of a message is known when it is sent."""
    shares_uplinks: bool
    """True if busy connections get equal shares of their host's uplink in virtual time; see `SharedUplinks`."""
    least_lead_ns: int | None
    """How far a message must be ahead of the clock for `InTimeOrder` to hold it; None if none is held."""


def messaging_rules_of(world: World, features: Features, facts: ProtocolFacts) -> MessagingRules:
    """Build the settings for how replicas send and broadcast messages, from the scenario's `[network]` table."""
    network = world.scenario.network
    method = DISSEMINATIONS[network.dissemination]
    shares_transactions = Feature.CLIENTS in features and world.scenario.workload.share == "all"
    hosts_relay = method.relayed or network.compact.enabled or shares_transactions or Feature.BATCHES in features
    least_lead_ns = _least_lead_ns(world, features, facts) if hosts_relay else None
    shares_uplinks = Feature.TRANSPORT in features and has_own_uplinks(world)
    return MessagingRules(
        dissemination=method,
        spreading=None if method.rules is None else network.rules(method.rules),
        peers=lambda: peers_of(world.scenario, len(world.delays.endpoints)),
        validation_ns=round(network.validation_us * 1e3),
        compact=_compact_blocks(network, [block.receiver for block in world.committee_tables])
        if network.compact.enabled
        else None,
        counts_traffic=bool(features.outside(NO_TRAFFIC_TO_COUNT)) or world.all_delays.at(0).lacks_routes,
        arrivals_known=least_lead_ns is None and not shares_uplinks and not features.outside(ARRIVALS_KNOWN),
        shares_uplinks=shares_uplinks,
        least_lead_ns=least_lead_ns,
    )


def _least_lead_ns(world: World, features: Features, facts: ProtocolFacts) -> int | None:
    if Feature.FULL_NETWORK in features:
        return 0  # its light messages and its bursts must meet in the exact order
    if world.network.hop_by_hop or not (Feature.TRANSPORT in features or Feature.INTERNET in features):
        return None  # links wait for a message's time themselves, and other models reserve nothing
    # A miner signs only when it finds a block. Batched mining relies on that being sent at once.
    signs_often = Feature.SIGNATURE_TIME in features and not isinstance(facts.shape, Lottery)
    if not (signs_often or Feature.PAYLOAD_TIME in features or Feature.UNEQUAL_CPUS in features):
        return None
    delay_ns = world.delays.at(0).delays_from[0]
    usual_ns = float(np.median(delay_ns[delay_ns > 0])) if (delay_ns > 0).any() else 0.0
    return max(1, round(min(NEGLIGIBLE_LEAD_NS, NEGLIGIBLE_LEAD_SHARE * usual_ns)))


def _compact_blocks(network: Network, receivers: list[str | None]) -> CompactBlocks:
    table = network.compact
    rules: dict[str | None, CompactRules | None] = {
        kind.name: CompactRules(kind.misses, kind.missing, table.request_bytes) for kind in table.receiver
    }
    rules |= {None: CompactRules(table.misses, table.missing, table.request_bytes), FULL_BLOCKS_ONLY: None}
    return CompactBlocks(table.reference_bytes, tuple(rules[receiver] for receiver in receivers))
