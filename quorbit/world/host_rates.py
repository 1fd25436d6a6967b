"""The bit rates that belong to hosts and not to their places: uplinks, and limits on each connection."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING

from quorbit.network.routes.routing_nodes import NS_PER_BYTE_AT_1_GBPS
from quorbit.network.spreading.gossip import GossipRules
from quorbit.network.transport.uplinks import HostLimits
from quorbit.scenario.host_values import own_values
from quorbit.scenario.models import Scenario

if TYPE_CHECKING:
    from quorbit.world.build import World


def host_limits_of(world: World) -> HostLimits | None:
    """Return the limits on what the connections of each host and client send; None if only the links limit that."""
    scenario, network = world.scenario, world.scenario.network
    factor = mesh_factor(scenario)
    has_limits = network.terrestrial_rate_of != "link" or scenario.own_uplinks_mbps or factor > 1
    if not (has_limits and network.limits_hosts):
        return None
    connection_gbps = network.terrestrial_rate_gbps if network.terrestrial_rate_of == "connection" else None
    return HostLimits(
        uplink_ns_per_byte=tuple(NS_PER_BYTE_AT_1_GBPS / gbps for gbps in uplinks_gbps(world)),
        hosts=len(world.hosts),
        connection_ns_per_byte=None if connection_gbps is None else NS_PER_BYTE_AT_1_GBPS / connection_gbps,
        mesh_factor=factor,
    )


def own_uplinks_gbps(world: World) -> list[float]:
    """Return the uplink rate of each host, and then of each client, regardless of its dish; inf if unlimited."""
    scenario, network = world.scenario, world.scenario.network
    tables = [scenario.committee[group] for group in world.groups]
    own_mbps = dict(enumerate(own_values(scenario, world.hosts[: len(tables)], tables, "uplink_mbps")))
    usual_gbps = network.terrestrial_rate_gbps if network.terrestrial_rate_of == "host" else inf
    found = []
    for member in range(len(world.all_delays.endpoints)):
        mbps = own_mbps.get(member) if network.limits_hosts else None
        found.append(usual_gbps if mbps is None else mbps / 1e3)
    return found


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
