"""Builds a run's changing gossip graph from its faults and routes."""

from quorbit.network.spreading.gossip import GossipRules
from quorbit.network.spreading.peer_mesh import PeerMesh
from quorbit.network.spreading.reachability import Reachability
from quorbit.node.random_streams import python_random
from quorbit.scenario.merge.default_network import replacement_ns
lazy from quorbit.world.run_settings import Setup


def reachability_of(setup: Setup, end_ns: int) -> Reachability:
    config, world = setup.config, setup.world
    faults = [spec.fault(len(world.all_delays.endpoints), config.rng) for spec in config.conditions.faults]
    delays = world.delays if world.network.contacts is None else None
    return Reachability(delays, faults, setup.down, end_ns)


def peer_mesh_of(setup: Setup, end_ns: int) -> PeerMesh | None:
    """Return the changing gossip graph of a run until `end_ns`, or None if it cannot change."""
    rules, replace_ns = setup.messaging.spreading, replacement_ns(setup.scenario)
    if not isinstance(rules, GossipRules) or not replace_ns:
        return None
    reachability = reachability_of(setup, end_ns)
    if reachability.always_whole:
        return None
    seed = None if rules.peers_file else python_random(setup.config.seed, "substitutes").getrandbits(32)
    return PeerMesh(setup.messaging.peers(), reachability, replace_ns, seed)
