"""A scenario's `[network]` in plain numbers: how messages cross the network and spread."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from quorbit.network.spreading import DISSEMINATIONS
from quorbit.network.spreading.compact import CompactRules
from quorbit.network.spreading.dissemination import Dissemination, Peers
from quorbit.scenario.broadcast_keys import WHOLE
from quorbit.world.features import Feature, Features
from quorbit.world.peers import peers_of

if TYPE_CHECKING:
    from quorbit.scenario import Network
    from quorbit.world.build import World

ARRIVALS_KNOWN: Final = frozenset(
    {
        *(Feature.ROUTED_DELAYS, Feature.RANDOM_DELAYS, Feature.INTERNET, Feature.ACCESS_JITTER),
        *(Feature.STORE_AND_FORWARD, Feature.STORAGE_LIMIT, Feature.MESSAGE_LOSS, Feature.TRANSPORT, Feature.LANES),
        *(Feature.CLIENTS, Feature.SIGNATURE_TIME, Feature.PAYLOAD_TIME, Feature.RECENT_VOTERS),
        *(Feature.CRASHES, Feature.NETWORK_FAULTS, Feature.DUPLICATES, Feature.BYZANTINE, Feature.TWINS_SCHEDULE),
    }
)
"""Features with which a sender can compute when each copy arrives. With any other, arrivals are recorded one by one."""
NO_TRAFFIC_TO_COUNT: Final = frozenset(
    {
        *(Feature.RANDOM_DELAYS, Feature.INTERNET),
        *(Feature.GOSSIP, Feature.GOSSIP_PUSH, Feature.GOSSIP_TIMERS, Feature.SHREDS, Feature.COMPACT_BLOCKS),
        Feature.BATCHES,
        *(Feature.CLIENTS, Feature.SIGNATURE_TIME, Feature.PAYLOAD_TIME, Feature.RECENT_VOTERS),
        *(Feature.BYZANTINE, Feature.TWINS_SCHEDULE),
    }
)
"""Features that have no links and drop no messages, so that a run need not count its traffic route by route."""


@dataclass(frozen=True)
class CompactBlocks:
    """Blocks that carry references in place of transactions."""

    reference_bytes: int
    receivers: tuple[CompactRules | None, ...]
    """What each replica lacks of them; None for a replica that only takes whole blocks."""


@dataclass(frozen=True)
class MessagingRules:
    """How messages travel between the members of a run."""

    dissemination: type[Dissemination]
    spreading: object
    """The rules of that way to spread, where it has some."""
    peers: Callable[[], Peers]
    """Finds the peers of each replica, for a way to spread that has some."""
    validation_ns: int
    """Time that a node takes to find a message valid before it passes it on."""
    compact: CompactBlocks | None
    counts_traffic: bool
    """False if there is nothing to count below the messages: no links, losses, or pairs without a route."""
    arrivals_known: bool
    """True if the arrival time of each copy of a message is known when it is sent."""


def messaging_rules_of(world: World, features: Features) -> MessagingRules:
    """The rules by which messages travel in a world."""
    network = world.scenario.network
    way = DISSEMINATIONS[network.dissemination]
    return MessagingRules(
        dissemination=way,
        spreading=None if way.rules is None else network.rules(way.rules),
        peers=lambda: peers_of(world.scenario, len(world.plan.endpoints)),
        validation_ns=round(network.validation_us * 1e3),
        compact=_compact_blocks(network, [block.receiver for block in world.committee_tables])
        if network.compact.enabled
        else None,
        counts_traffic=bool(features.outside(NO_TRAFFIC_TO_COUNT)) or _lacks_routes(world),
        arrivals_known=not features.outside(ARRIVALS_KNOWN),
    )


def _compact_blocks(network: Network, receivers: list[str | None]) -> CompactBlocks:
    table = network.compact
    rules: dict[str | None, CompactRules | None] = {
        kind.name: CompactRules(kind.misses, kind.missing, table.request_bytes) for kind in table.receiver
    }
    rules |= {None: CompactRules(table.misses, table.missing, table.request_bytes), WHOLE: None}
    return CompactBlocks(table.reference_bytes, tuple(rules[receiver] for receiver in receivers))


def _lacks_routes(world: World) -> bool:
    return bool(world.whole_plan.at(0).delay_ns.min(initial=0) < 0)
