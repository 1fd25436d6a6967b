"""Estimates the memory of the routes between replicas, which for most runs grows with the square of their number.

The constants are measured like those of `resource_estimate`.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorbit.network.lazy_matrix import LARGE_FROM
from quorbit.network.routes.isl_cache import CACHED_STEPS
from quorbit.network.spreading.dissemination import Unicast
from quorbit.network.spreading.gossip import Gossip, GossipRules
from quorbit.network.transport.shortcuts import gossip_arrays_from
from quorbit.scenario import Scenario
from quorbit.scenario.assumptions.alternatives import has_queues, has_shortcuts
from quorbit.scenario.checks.protocol import may_be_lottery
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.name_lookup import Places

PAIR_IN_ORBIT_BYTES: Final = 120
"""Memory for the delay and route of one pair of replicas."""
_PAIR_IN_LABORATORY_BYTES: Final = 60
_LATER_PAIR_BYTES: Final = 55
"""Memory for a pair's route after each further reconfiguration, of which a few are cached."""
_FIBRE_BYTES, _FIBRE_IN_RUN_BYTES, _LATER_FIBRE_BYTES = 100, 400, 120
"""Memory for the fibre from one station to another in a graph with satellites: to build it, to run on it, and after
each further reconfiguration."""
_SITE_PAIR_BYTES, _SITE_HOST_BYTES = 40, 24
"""On fibre, memory to compute the delay between two sites, and for the delay and rate from one site to one host."""
_GOSSIP_PAIR_BYTES, _MINER_PAIR_BYTES = 4, 24
"""Memory for a pair that does not talk: the diagnosis marks those that are connected. For miners that send directly,
the theory of forks also weighs each pair's delay."""
_GOSSIP_HOST_BYTES, _GOSSIP_LINK_BYTES = 20_000, 3_000
"""Memory for a host that gossips, and for its link to one peer, without the connection."""
_ROUTE_OVER_LINKS_BYTES: Final = 1_500
"""Further memory for the route to a peer, if its links have queues."""


class RouteUse(NamedTuple):
    """How much a run sends. Zeros stand for a network that is only built."""

    periods: int = 0
    """The number of periods between reconfigurations in which it sends anything."""
    blocks: int = 0


def fibre_bytes(stations: int, periods: int) -> int:
    """Return the memory for the fibre of a hybrid network, given `RouteUse.periods`."""
    return stations**2 * (_FIBRE_IN_RUN_BYTES + _count_later(periods) * _LATER_FIBRE_BYTES if periods else _FIBRE_BYTES)


def route_bytes(scenario: Scenario, replicas: int, use: RouteUse) -> int:
    network = scenario.network
    if network.laboratory:
        return replicas**2 * _PAIR_IN_LABORATORY_BYTES
    if scenario.shell:
        return _in_orbit_bytes(scenario, replicas, use)
    sites = min(replicas, len({(each.latitude_deg, each.longitude_deg) for each in scenario.ground_station}))
    of_sites = sites * (sites * _SITE_PAIR_BYTES + replicas * _SITE_HOST_BYTES)
    return min(replicas**2 * PAIR_IN_ORBIT_BYTES, of_sites + _talking_bytes(scenario, replicas))


def _count_later(periods: int) -> int:
    """Count the periods after the first whose routes are cached."""
    return max(0, min(CACHED_STEPS, periods) - 1)


def _in_orbit_bytes(scenario: Scenario, replicas: int, use: RouteUse) -> int:
    later = _count_later(use.periods)
    is_mined, gossips = may_be_lottery(scenario.consensus.protocol), scenario.network.dissemination == Gossip.name
    if not is_mined or replicas < LARGE_FROM:
        all_send = gossips or not is_mined
        return replicas**2 * (PAIR_IN_ORBIT_BYTES + all_send * later * _LATER_PAIR_BYTES)
    satellites = sum(map(Places(scenario).satellites, scenario.shell))
    of_tables = replicas * satellites * (1 + later)  # a byte each
    of_proposers = min(replicas, use.blocks) * replicas * PAIR_IN_ORBIT_BYTES
    return (of_tables if gossips else of_proposers) + _talking_bytes(scenario, replicas)


def _talking_bytes(scenario: Scenario, replicas: int) -> int:
    """Return the memory if only the pairs that talk have a route. Some features need all pairs even then."""
    network, of_all = scenario.network, replicas**2 * PAIR_IN_ORBIT_BYTES
    if not scenario.shell and any(FAULTS[fault.kind].harms == "relays" for fault in scenario.fault):
        return of_all  # they need a graph of all fibres
    if network.dissemination == Unicast.name and may_be_lottery(scenario.consensus.protocol):
        return replicas**2 * _MINER_PAIR_BYTES
    if network.dissemination != Gossip.name:
        return of_all
    gossip = network.rules(GossipRules)
    copies = min(gossip.peers, gossip.push + gossip.lazy)
    if has_shortcuts(scenario) and copies >= gossip_arrays_from(replicas):
        return of_all
    peer_bytes = _GOSSIP_LINK_BYTES + (_ROUTE_OVER_LINKS_BYTES if scenario.shell and has_queues(scenario) else 0)
    pair_bytes = _GOSSIP_PAIR_BYTES if scenario.fault or not scenario.shell else 0
    return replicas * (_GOSSIP_HOST_BYTES + copies * peer_bytes + replicas * pair_bytes)
