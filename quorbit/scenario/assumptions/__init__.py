"""The assumptions that can decide a scenario's result. Many of them are defaults.

Each is declared once, as a function in `TOPICS`. It returns the assumption's sentence for reports and its realistic
alternatives for `quorbit sweep --sensitivity`, or None if it does not apply to the scenario. Each scenario key names
its topic, or why it has none: see `quorbit.consensus.key_roles`.
"""

from collections.abc import Callable, Mapping
from copy import replace
from typing import Final

from quorbit.scenario.assumptions import broadcasts, network, protocol, real_chains, replicas
from quorbit.scenario.assumptions.alternatives import Assumption, loaded_protocol
from quorbit.scenario.models import Scenario
from quorbit.scenario.name_lookup import TERRESTRIAL

TOPICS: Final[Mapping[str, Callable[[Scenario], Assumption | None]]] = {
    "Delays": network.delays,
    "Link rates": network.link_rates,
    "Forwarding": network.forwarding,
    "Antennas": network.antennas,
    "Access delay": network.access_delay,
    "Gateways": real_chains.gateways,
    "Dishes": network.dishes,
    "Handovers": network.handovers,
    "Passes": network.passes,
    "Queues": network.queues,
    "Transport": network.connections,
    "Packet loss": network.packet_loss,
    "Broadcasts": broadcasts.broadcasts,
    "Compact blocks": broadcasts.compact_blocks,
    "Block checks": broadcasts.block_checks,
    "Phasing": network.phasing,
    "Laser layout": network.laser_layout,
    "Polar links": network.polar_links,
    "Other shells": network.other_shells,
    "Model of Starlink": network.starlink_model,
    "Byzantine satellites": replicas.byzantine_relays,
    "Placement": replicas.placement,
    "Places": replicas.places,
    "Cities": real_chains.host_cities,
    "Hosts": real_chains.hosts,
    "Stakes": real_chains.stakes,
    "Processors": replicas.processors,
    "Block size": replicas.block_size,
    "Pacing": protocol.pacing,
    "Building": protocol.building,
    "Timeouts": protocol.timeouts,
}
_OF_CHAINS: Final = frozenset({"Compact blocks", "Block checks", "Block size", "Pacing", "Building", "Timeouts"})


def list_assumptions(scenario: Scenario, *, chainless: bool = False) -> list[Assumption]:
    """Return the assumptions that apply to a scenario. Set `chainless` for a run that had no chain.

    Only a protocol that is already loaded can say that itself.
    """
    protocol = loaded_protocol(scenario)
    chainless = chainless or (protocol is not None and protocol.facts.chainless)
    on_fibre = bool(scenario.committee) and all(each.on == TERRESTRIAL for each in scenario.committee)
    if on_fibre and not scenario.network.hybrid:
        scenario = replace(scenario, shell=())  # no message of the replicas reaches a satellite
    topics = (topic for topic in TOPICS if not (chainless and topic in _OF_CHAINS))
    return [found._replace(topic=topic) for topic in topics if (found := TOPICS[topic](scenario))]
