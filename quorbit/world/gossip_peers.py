"""The peers with which each replica gossips."""

from collections.abc import Iterator

from quorbit.network.arrays import BoolArray
from quorbit.network.spreading.dissemination import Peers
from quorbit.network.spreading.gossip import Gossip, GossipRules, regular_peers
from quorbit.network.spreading.peer_mesh import adjacency, components
from quorbit.node.random_streams import python_random
from quorbit.scenario import Scenario
from quorbit.scenario.files.data_files import read_peers
from quorbit.scenario.merge.default_network import replacement_ns
from quorbit.scenario.mistakes import Mistake


def peers_of(scenario: Scenario, n: int) -> Peers:
    """Return each replica's gossip peers, from `peers_file` or from a seeded random regular graph."""
    gossip = scenario.network.rules(GossipRules)
    if gossip.peers_file is None:
        return regular_peers(n, gossip.peers, python_random(scenario.seed, "peers").getrandbits(32))
    peers: list[list[int]] = [[] for _ in range(n)]
    for one, other in read_peers(gossip.peers_file):
        peers[one].append(other)
        peers[other].append(one)
    return [sorted(some) for some in peers]


def with_relays(scenario: Scenario, reachable: BoolArray) -> BoolArray:
    """Add to the hosts' routes, `reachable`, the pairs between which gossip relays a broadcast."""
    if scenario.network.dissemination != Gossip.name or reachable.all():
        return reachable
    linked = reachable & reachable.T
    gossip = scenario.network.rules(GossipRules)
    if gossip.peers_file is not None or not replacement_ns(scenario):
        linked &= adjacency(peers_of(scenario, len(reachable)))
    island = components(linked)
    relayed: BoolArray = reachable | (island[:, None] == island)
    return relayed


def peer_mistakes(scenario: Scenario, n: int) -> Iterator[Mistake]:
    """Yield a mistake if the gossip graph names a replica that does not exist, or is not connected."""
    gossip = scenario.network.rules(GossipRules)
    if scenario.network.dissemination != Gossip.name:
        return
    key, value = ("peers", gossip.peers) if gossip.peers_file is None else ("peers_file", gossip.peers_file.name)
    path = ("network", "gossip", key)
    if gossip.peers_file is not None:
        unknown = sorted({peer for pair in read_peers(gossip.peers_file) for peer in pair if peer >= n})
        if unknown:
            yield Mistake(path, f"names replica {unknown[0]}, but replicas are 0 to {n - 1}", value)
            return
    peers, reached, pending = peers_of(scenario, n), {0}, [0]
    while pending and n:
        new = set(peers[pending.pop()]) - reached
        reached |= new
        pending += new
    if len(reached) < n:
        unreachable = min(set(range(n)) - reached)
        yield Mistake(path, f"leaves replica {unreachable} disconnected from replica 0 in the gossip graph", value)
