"""The gossip graph of hosts that replace their lost peers.

A peer is lost once it has been down or unreachable for `GossipRules.replace_ns`. It returns as soon as it is reachable,
and its substitute is dropped: otherwise the two sides of a partition would never meet again. The graph depends only on
which pairs are lost, so a simulation and real nodes have the same one.
"""

from bisect import bisect_right
from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from quorbit.network.arrays import NEVER_NS, NOWHERE, ROWS_AT_ONCE, BoolArray, IntArray
from quorbit.network.spreading.dissemination import Peers
from quorbit.network.spreading.reachability import Reachability


class PeerChange(NamedTuple):
    """What changes for one host at one time."""

    at_ns: int
    host: int
    peers: list[int]
    connected: list[int]
    """Those of `peers` that are new, or back."""
    reopened: list[int]
    """All hosts that are back. Their old connections were given up."""


class PeerMesh:
    """Follows the graph through a run. Times must ascend."""

    def __init__(self, peers: Peers, reachability: Reachability, replace_ns: int, seed: int | None) -> None:
        """`seed` decides which substitutes a host prefers. With None, it takes none, and only reconnects."""
        self.reachability = reachability
        self._replace_ns = replace_ns
        self._seed = seed
        self._original = adjacency(peers)
        # These three mark pairs of hosts, as of the last call of `advance`.
        self._linked = self._original
        """The pairs that are peers."""
        self._lost = np.zeros_like(self._original)
        """The pairs that have been separated for at least `replace_ns`."""
        self._closed = self._lost
        """The pairs whose connection is given up: those that are lost, or of which a host is down."""

    def advance(self, now_ns: int) -> Iterator[PeerChange]:
        """Move the graph on to `now_ns`, and return what has changed for each host since the last call."""
        lost = self.reachability.separated_throughout(now_ns - self._replace_ns, now_ns)
        linked = self._linked if np.array_equal(lost, self._lost) else self._graph_without(lost)
        closed = lost | self.reachability.crashed(now_ns)
        reopened = self._closed & ~closed
        connected = linked & ~closed & (reopened | ~self._linked)
        changed_hosts = ((linked != self._linked) | reopened).any(axis=1)
        self._lost, self._closed, self._linked = lost, closed, linked
        # The changes are made one by one, because together they may list millions of pairs.
        return (
            PeerChange(
                at_ns=now_ns,
                host=host,
                peers=_listed(linked[host]),
                connected=_listed(connected[host]),
                reopened=_listed(reopened[host]),
            )
            for host in _listed(changed_hosts)
        )

    def next_change_ns(self, now_ns: int) -> int:
        """Return when a pair that is separated now may next be lost or back; `NEVER_NS` if there is none."""
        reachability = self.reachability
        if not reachability.separated(now_ns).any():
            return NEVER_NS
        back_ns = reachability.next_edge_ns(now_ns)
        edges_ns = reachability.edges_ns(now_ns)
        # A separated pair that is not lost yet was separated at one of the edges of the last `replace_ns`.
        first_recent = bisect_right(edges_ns, now_ns - self._replace_ns)
        lost_ns = edges_ns[first_recent] + self._replace_ns
        return min(back_ns, lost_ns)

    def changes(self, begin_ns: int, end_ns: int) -> Iterator[PeerChange]:
        """Yield all changes of a period, for hosts that do not know the whole network."""
        edges_ns = self.reachability.all_edges_ns
        # A pair can come back at an edge, and can be lost `replace_ns` after one.
        losses_ns = (edge_ns + self._replace_ns for edge_ns in edges_ns)
        for at_ns in sorted({begin_ns, *edges_ns, *losses_ns}):
            if begin_ns <= at_ns <= end_ns:
                yield from self.advance(at_ns)

    def _graph_without(self, lost: BoolArray) -> BoolArray:
        """Return the original graph without the `lost` pairs, and with substitutes for them if hosts take any."""
        linked = self._original & ~lost
        if self._seed is None:
            return linked
        lacking = (self._original & lost).sum(axis=1)  # the number of peers that each host has yet to replace
        seekers = _listed(lacking > 0)
        usable = ~lost & ~np.eye(len(lost), dtype=np.bool_)
        for host in seekers:
            while lacking[host] > 0:
                candidates = usable[host] & ~linked[host]
                if not candidates.any():
                    break
                # Hosts that lack a peer too go first, which keeps everyone's number of peers.
                also_seeking = candidates & (lacking > 0)
                if also_seeking.any():
                    candidates = also_seeking
                peer = self._link(linked, host, candidates)
                lacking[[host, peer]] -= 1
        # A few peers can form an island by accident. The many peers of real nodes do not.
        island = components(linked)
        for host in seekers:
            outside = usable[host] & (island != island[host])
            if outside.any():
                peer = self._link(linked, host, outside)
                island[island == island[peer]] = island[host]  # the two islands are now one
        return linked

    def _link(self, linked: BoolArray, host: int, candidates: BoolArray) -> int:
        """Link `host` to the candidate that it prefers, and return that one."""
        assert self._seed is not None, "a fixed graph gets no links"
        # A host ranks all hosts in the same random order each time, so the graph does not depend on earlier calls.
        ranking = np.random.default_rng([self._seed, host]).permutation(len(candidates))
        ranked_candidates = ranking[candidates[ranking]]
        peer = int(ranked_candidates[0])
        linked[host, peer] = linked[peer, host] = True
        return peer


def adjacency(peers: Peers) -> BoolArray:
    linked = np.zeros((len(peers), len(peers)), np.bool_)
    for host, own in enumerate(peers):
        linked[host, list(own)] = True
    return linked


def components(linked: BoolArray) -> IntArray:
    """Label each host with the number of its connected component in the symmetric matrix `linked`.

    The numbers follow the order of the hosts: of four hosts with the only link 0-2, the labels are [0, 1, 0, 2].
    """
    labels = np.full(len(linked), NOWHERE, dtype=np.int64)
    count = 0
    for host in range(len(linked)):
        if labels[host] == NOWHERE:
            labels[reached_from(linked, host)] = count
            count += 1
    return labels


def reached_from(linked: BoolArray, host: int) -> BoolArray:
    """Mark `host` and those to which a path leads from it. SciPy's search needs over 16 bytes for each pair."""
    reached = np.zeros(len(linked), np.bool_)
    new = reached.copy()
    new[host] = True
    while new.any():
        reached |= new
        hosts = np.flatnonzero(new)
        new = np.zeros_like(new)
        for begin in range(0, len(hosts), ROWS_AT_ONCE):
            new |= linked[hosts[begin : begin + ROWS_AT_ONCE]].any(axis=0)
        new &= ~reached
    return reached


def _listed(mask: BoolArray) -> list[int]:
    hosts: list[int] = np.flatnonzero(mask).tolist()
    return hosts
