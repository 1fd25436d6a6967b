"""Finds out whether faults have split a gossip graph whose peers are never replaced."""

from collections import Counter
from itertools import pairwise
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.arrays import BoolArray
from quorbit.network.spreading.dissemination import Peers
from quorbit.network.spreading.gossip import GossipRules
from quorbit.network.spreading.peer_mesh import adjacency, components
from quorbit.scenario.merge.default_network import replacement_ns
from quorbit.world.changing_peers import reachability_of
lazy from quorbit.world.run_settings import Setup

MOST_PHASES: Final = 20
"""Number of periods between changes of the faults that are examined, the longest first."""


class GossipSplit(NamedTuple):
    """Two running hosts that have a route at some time, but no chain of peers."""

    at_ns: int
    one: int
    other: int


def has_fixed_peers(setup: Setup) -> bool:
    """Return True if broadcasts follow a gossip graph in which no lost peer is replaced."""
    rules = setup.messaging.spreading
    return isinstance(rules, GossipRules) and (not replacement_ns(setup.scenario) or rules.peers_file is not None)


def peers_remedy(setup: Setup) -> str:
    rules = setup.messaging.spreading
    is_listed = isinstance(rules, GossipRules) and rules.peers_file is not None
    return "add pairs to network.gossip.peers_file" if is_listed else "set network.gossip.replace_ms = 30000"


def find_gossip_split(setup: Setup, end_ns: int) -> GossipSplit | None:
    if not has_fixed_peers(setup) or not setup.scenario.active_faults:
        return None
    reachability, peers = reachability_of(setup, end_ns), setup.messaging.peers()
    for at_ns in _longest_faulty_phases_ns(setup, end_ns):
        if pair := _first_split_pair(peers, reachability.separated(at_ns)):
            return GossipSplit(at_ns, *pair)
    return None


def _first_split_pair(peers: Peers, separated: BoolArray) -> tuple[int, int] | None:
    """Return two hosts that could talk, but have no path through peers that can."""
    usable = [[peer for peer in own if not separated[host, peer]] for host, own in enumerate(peers)]
    island = components(adjacency(usable))
    for host, row in enumerate(separated):
        if len(others := np.flatnonzero(~row & (island != island[host]))):
            return host, int(others[0])
    return None


def _longest_faulty_phases_ns(setup: Setup, end_ns: int) -> list[int]:
    """Return the beginnings of the longest periods in which the same faults, and at least one, are active."""
    steps = Counter[int]({end_ns: 0})
    for episode in (*episodes for episodes in setup.world.episodes):
        window = episode.window
        steps[min(window.begin_ns, end_ns)] += 1
        steps[end_ns if window.end_ns is None else min(window.end_ns, end_ns)] -= 1
    active, lengths_ns = 0, Counter[int]()
    for begin_ns, until_ns in pairwise(sorted(steps)):
        active += steps[begin_ns]
        if active:
            lengths_ns[begin_ns] = until_ns - begin_ns
    return [begin_ns for begin_ns, _ in lengths_ns.most_common(MOST_PHASES)]
