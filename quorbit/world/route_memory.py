"""Estimates the memory of the routes between replicas, which for most runs grows with the square of their number.

The constants are measured like those of `resource_estimate`.
"""

from typing import Final, NamedTuple

from quorbit.network.routes.isl_cache import CACHED_STEPS
from quorbit.network.spreading.dissemination import Unicast
from quorbit.network.spreading.gossip import Gossip, GossipRules
from quorbit.network.transport.shortcuts import gossip_arrays_from
from quorbit.scenario import Scenario
from quorbit.scenario.assumptions.alternatives import has_queues, has_shortcuts
from quorbit.scenario.checks.protocol import may_be_lottery
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.name_lookup import Places
from quorbit.world.route_choice import count_peers, mines_by_pair

PAIR_IN_ORBIT_BYTES: Final = 120
"""Memory for the delay and route of one pair of replicas."""
_PAIR_IN_LABORATORY_BYTES: Final = 60
_LATER_PAIR_BYTES: Final = 55
"""Memory for a pair's route after each further reconfiguration, of which a few are cached."""
_BOUND_PAIR_BYTES, _LATER_BOUND_PAIR_BYTES = 150, 50
"""Further memory for a pair in orbit while the lower bound is computed, and after each further reconfiguration."""
_FIBRE_BYTES, _FIBRE_IN_RUN_BYTES, _LATER_FIBRE_BYTES = 100, 400, 120
"""Memory for the fibre from one station to another in a graph with satellites: to build it, to run on it, and after
each further reconfiguration."""
_SITE_PAIR_BYTES, _SITE_HOST_BYTES = 40, 24
"""On fibre, memory to compute the delay between two sites, and for the delay and rate from one site to one host."""
_GOSSIP_PAIR_BYTES, _MINER_PAIR_BYTES = 4, 24
"""Memory for a pair that does not talk: the diagnosis marks those that are connected. For miners on fibre that send
directly, the theory of forks also weighs each pair's delay."""
_HOST_BYTES, _GOSSIP_LINK_BYTES = 20_000, 3_000
"""Memory for a host, and for its link to one peer of its gossip, without the connection."""
_SEARCH_BYTES, _RECEIVER_OVER_LINKS_BYTES = 30_000_000, 55_000
"""Memory for SciPy's search, and for the bursts of a direct broadcast to one miner in orbit if links have queues."""
_ROUTE_OVER_LINKS_BYTES: Final = 1_500
"""Further memory for the route to a peer, if its links have queues."""


class RouteUse(NamedTuple):
    """How much a run sends. Zeros stand for a network that is only built."""

    periods: int = 0
    """The number of periods between reconfigurations in which it sends anything."""
    blocks: int = 0
    bounds_all_pairs: bool = False
    """True if the protocol's lower bound tabulates the delays of all pairs."""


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
    has_outages = any(FAULTS[fault.kind].harms == "places" for fault in scenario.active_faults)
    if not mines_by_pair(scenario, replicas, has_outages=has_outages):
        all_send = gossips or not is_mined
        of_bound = use.bounds_all_pairs * (_BOUND_PAIR_BYTES + later * _LATER_BOUND_PAIR_BYTES)
        return replicas**2 * (PAIR_IN_ORBIT_BYTES + all_send * later * _LATER_PAIR_BYTES + of_bound)
    if scenario.network.dissemination == Unicast.name:
        of_proposers = min(replicas, use.blocks) * replicas * PAIR_IN_ORBIT_BYTES
        each_bytes = _HOST_BYTES + has_queues(scenario) * _RECEIVER_OVER_LINKS_BYTES
        return _SEARCH_BYTES + of_proposers + replicas * each_bytes
    if not gossips:
        return _talking_bytes(scenario, replicas)
    # Peers from a file may be laser neighbours, which need no trees unless an outage does.
    needs_trees = has_outages or scenario.network.rules(GossipRules).peers_file is None
    satellites = sum(map(Places(scenario).satellites, scenario.shell))
    of_tables = needs_trees * replicas * satellites * (1 + later)  # a byte each
    return _SEARCH_BYTES + of_tables + _talking_bytes(scenario, replicas)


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
    copies = min(count_peers(gossip, replicas), gossip.push + gossip.lazy)
    if has_shortcuts(scenario) and copies >= gossip_arrays_from(replicas):
        return of_all
    peer_bytes = _GOSSIP_LINK_BYTES + (_ROUTE_OVER_LINKS_BYTES if scenario.shell and has_queues(scenario) else 0)
    pair_bytes = _GOSSIP_PAIR_BYTES if scenario.fault or not scenario.shell else 0
    return replicas * (_HOST_BYTES + copies * peer_bytes + replicas * pair_bytes)
