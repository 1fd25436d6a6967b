"""Decides whether a scenario's miners in orbit keep only the routes of the pairs that talk."""

from typing import Final

from quorbit.network.routes.orbit_delays import LazyOrbitDelays
from quorbit.network.spreading.gossip import Gossip, GossipRules
from quorbit.network.tables.table_files import TableError
from quorbit.scenario import Scenario
from quorbit.scenario.checks.protocol import may_be_lottery
from quorbit.scenario.files.data_files import read_peers

FEW_PEERS: Final = 16
"""With up to this many peers, adding up each pair's route takes no longer than computing all routes at once."""


def mines_by_pair(scenario: Scenario, hosts: int, *, has_outages: bool) -> bool:
    network = scenario.network
    has_many_peers = network.dissemination == Gossip.name and count_peers(network.rules(GossipRules), hosts) > FEW_PEERS
    is_busy = has_many_peers or bool(scenario.client)
    are_many = LazyOrbitDelays.keeps_routes_by_pair(hosts, has_outages=has_outages, is_busy=is_busy)
    return are_many and may_be_lottery(scenario.consensus.protocol)


def count_peers(gossip: GossipRules, hosts: int) -> int:
    """Return the mean number of a host's peers."""
    if gossip.peers_file is None:
        return gossip.peers
    try:
        return round(2 * len(read_peers(gossip.peers_file)) / max(1, hosts))
    except TableError:  # the file of a stored run may be gone
        return 0
