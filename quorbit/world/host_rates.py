"""The bit rates that belong to hosts and not to their places: uplinks, and limits on each connection."""

from math import inf

from quorbit.network.routes.routing_nodes import NS_PER_BYTE_AT_1_GBPS
from quorbit.network.spreading.gossip import GossipRules
from quorbit.network.transport.uplinks import HostLimits
from quorbit.scenario.host_values import own_values
from quorbit.scenario.models import Scenario
lazy from quorbit.world.build import World


def host_limits_of(world: World) -> HostLimits | None:
    """Return the limits on what the connections of each host and client send; None if only the links limit that."""
    scenario, network = world.scenario, world.scenario.network
    factor = mesh_factor(scenario)
    has_limits = network.terrestrial_rate_of != "link" or scenario.own_uplinks_mbps or factor > 1
    if not (network.limits_hosts and (has_limits or _find_steered_dishes(scenario))):
        return None
    rates_gbps = uplinks_gbps(world) if has_limits else own_uplinks_gbps(world)  # a dish limits no other station
    connection_gbps = network.terrestrial_rate_gbps if network.terrestrial_rate_of == "connection" else None
    return HostLimits(
        uplink_ns_per_byte=tuple(NS_PER_BYTE_AT_1_GBPS / gbps for gbps in rates_gbps),
        hosts=len(world.hosts),
        connection_ns_per_byte=None if connection_gbps is None else NS_PER_BYTE_AT_1_GBPS / connection_gbps,
        mesh_factor=factor,
    )


def own_uplinks_gbps(world: World) -> list[float]:
    """Return the uplink rate of each host, and then of each client, apart from what links limit; inf if unlimited."""
    scenario, network = world.scenario, world.scenario.network
    tables = [scenario.committee[group] for group in world.groups]
    own_mbps = dict(enumerate(own_values(scenario, world.hosts[: len(tables)], tables, "uplink_mbps")))
    usual_gbps = network.terrestrial_rate_gbps if network.terrestrial_rate_of == "host" else inf
    dish_mbps, found = _find_steered_dishes(scenario), []
    for member, endpoint in enumerate(world.all_delays.endpoints):
        mbps = own_mbps.get(member) if network.limits_hosts else None
        found.append(min(usual_gbps if mbps is None else mbps / 1e3, dish_mbps.get(endpoint, inf) / 1e3))
    return found


def _find_steered_dishes(scenario: Scenario) -> dict[str, float]:
    """Return the uplink rates of the dishes that choose a satellite for each route, by their endpoints.

    Such a dish has a link to each satellite in view. These share its rate, because it is still one antenna.
    """
    network = scenario.network
    if not network.limits_hosts or network.gsl_policy != "all":
        return {}
    return {
        f"gs/{station.name}": getattr(station.gsl_rate_mbps, "up", None) or network.gsl_rate_mbps.up
        for station in scenario.ground_station
        if station.dish and not station.antennas and not (station.fibre and network.hybrid)
    }


def has_own_uplinks(world: World) -> bool:
    """Return True if some host or client is limited by an uplink, and not only by links or connections."""
    return world.scenario.network.limits_hosts and min(own_uplinks_gbps(world)) < inf


def uplinks_gbps(world: World) -> list[float]:
    """Return the real rate of the uplink of each host, and then of each client: its own, or its dish's if lower."""
    scenario, network = world.scenario, world.scenario.network
    dish_mbps = {
        f"gs/{station.name}": getattr(station.gsl_rate_mbps, "up", None) or network.gsl_rate_mbps.up
        for station in scenario.ground_station
        if not (station.fibre and network.hybrid)
    }
    members = zip(own_uplinks_gbps(world), world.all_delays.endpoints, strict=True)
    return [min(gbps, dish_mbps.get(endpoint, inf) / 1e3) for gbps, endpoint in members]


def has_unequal_links(world: World, n: int) -> bool:
    """Return True if the first `n` hosts differ in the rate of their uplink, or of their shell's links."""
    network = world.scenario.network
    shell_gbps = {f"sat/{shell.name}": network.isl_rate_of(shell) for shell in world.scenario.shell}
    shells = ["/".join(endpoint.split("/")[:2]) for endpoint in world.all_delays.endpoints[:n]]
    return len(set(uplinks_gbps(world)[:n])) > 1 or len({shell_gbps.get(each) for each in shells}) > 1


def mesh_factor(scenario: Scenario) -> float:
    """Return how many copies of a message a real node sends for each one that its host sends."""
    network, real = scenario.network, scenario.real_chain
    if real is None or real.mesh_peers is None or network.dissemination != "gossip" or not network.limits_hosts:
        return 1.0
    gossip = network.rules(GossipRules)
    return 1.0 if gossip.peers_file else max(1.0, real.mesh_peers / gossip.peers)
