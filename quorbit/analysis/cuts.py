"""Minimum cuts: the fewest failure domains that must fail so that no quorum remains connected.

A failure domain is a set of nodes that fail together, such as an orbital plane. Here, domains are identified only by
index.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from itertools import combinations, islice
from typing import Final

import numpy as np
lazy import networkx as nx
lazy from scipy.optimize import Bounds, LinearConstraint, milp
lazy from scipy.sparse import coo_array
lazy from scipy.sparse.csgraph import connected_components

from quorbit.network.arrays import NOWHERE, BoolArray, IntArray

MOST_EXACT: Final = 200
"""Largest number of domains for which the minimum cut is searched. Above it, only bounds are computed."""
MOST_TRIED: Final = 200
"""Number of cuts of one size that are tried, if spare links keep replacing those that fail."""
MOST_CONNECTED: Final = 1000
"""Largest number of relay nodes for which node connectivity is computed. A few thousand would take minutes."""
SOLVER_NODE_LIMIT: Final = 50
"""Branch limit of the integer-programming solver. A time limit would give different results on different machines."""


@dataclass(frozen=True, eq=False)
class VotingGraph:
    """An undirected graph of network nodes, with each node's votes and the number of votes in a quorum.

    - `links`: a row with two node indices for each link
    - `relays`: for each node, whether it forwards the messages of other nodes
    - `votes`: the number of votes of each node
    """

    links: IntArray
    relays: BoolArray
    votes: IntArray
    quorum: int

    def largest_group(self, down: BoolArray) -> BoolArray:
        """Return a mask of the connected group with the most votes, without the nodes in the mask `down`."""
        # Separate parts of the graph also form one group if a single non-forwarding node is linked to all of them,
        # because that node could act as leader and collect their votes.
        count = len(self.votes)
        links = self.links[~down[self.links].any(axis=1)]
        inner = links[self.relays[links].all(axis=1)]
        joined = coo_array((np.ones(len(inner)), tuple(inner.T)), shape=(count, count))
        part = connected_components(joined, directed=False)[1]
        # A non-relaying node counts in every component that it is linked to.
        leaf, relay = self.ends()
        heard = ~(down[leaf] | down[relay])
        reached = np.unique(np.column_stack((leaf[heard], part[relay[heard]])), axis=0).astype(np.int64)
        votes = np.where(down, 0, self.votes)
        held = np.zeros(count, dtype=np.int64)
        np.add.at(held, part, votes)
        np.add.at(held, reached[:, 1], votes[reached[:, 0]])
        most = np.array([np.argmax(held)])
        several = np.flatnonzero(np.bincount(reached[:, 0], minlength=count) > 1)
        if len(several):
            hears = coo_array((np.ones(len(reached), np.int64), tuple(reached.T)), shape=(count, count)).tocsr()
            relayed = np.zeros(count, dtype=np.int64)
            np.add.at(relayed, part, np.where(self.relays, votes, 0))
            collected = hears[several] @ relayed + ((hears[several] @ hears.T) > 0) @ votes
            if collected.max() > held[most[0]]:
                most = reached[reached[:, 0] == several[np.argmax(collected)], 1]
        found: BoolArray = np.isin(part, most)
        found[reached[np.isin(reached[:, 1], most), 0]] = True
        return found & ~down

    def has_quorum(self, down: BoolArray) -> bool:
        """Return True if a quorum is connected without the nodes in the mask `down`."""
        return int(self.votes[self.largest_group(down)].sum()) >= self.quorum

    def relevant_nodes(self) -> BoolArray:
        """Return a mask of the nodes that have a path to the connected group with the most votes.

        Only the failure of these nodes can help to disconnect a quorum.
        """
        # A path through non-forwarding nodes counts too. If the group is already short of a quorum, only the group
        # itself is selected.
        count = len(self.votes)
        together = self.largest_group(np.zeros(count, dtype=np.bool_))
        if int(self.votes[together].sum()) < self.quorum:
            return together
        joined = coo_array((np.ones(len(self.links)), tuple(self.links.T)), shape=(count, count))
        part = connected_components(joined, directed=False)[1]
        found: BoolArray = np.equal(part, part[np.argmax(together)])
        return found

    def ends(self) -> tuple[IntArray, IntArray]:
        """Return the links of the nodes that do not relay, as two arrays: that node, and the other end."""
        outer = self.links[~self.relays[self.links].all(axis=1)]
        turned: IntArray = np.where(self.relays[outer[:, :1]], outer[:, ::-1], outer)
        return turned[:, 0], turned[:, 1]

    def among(self, places: BoolArray) -> VotingGraph:
        """Return the subgraph of the nodes in the mask `places`, renumbered from 0."""
        links = self.links[places[self.links].all(axis=1)]
        number = np.cumsum(places) - 1
        return VotingGraph(number[links], self.relays[places], self.votes[places], self.quorum)

    def merged(self, domain_of: IntArray) -> tuple[VotingGraph, IntArray]:
        """Shrink the graph by merging linked forwarding nodes that belong to the same failure domain.

        `domain_of` gives each node's domain. Returns the smaller graph and the domain of each node in that graph.
        """
        count = len(self.votes)
        alike = self.relays[self.links].all(axis=1) & np.equal(*domain_of[self.links].T)
        joined = coo_array((np.ones(alike.sum()), tuple(self.links[alike].T)), shape=(count, count))
        places, place = connected_components(joined, directed=False)
        votes = np.zeros(places, dtype=np.int64)
        np.add.at(votes, place, self.votes)
        first = np.unique(place, return_index=True)[1]
        links = np.unique(np.sort(place[self.links[~alike]], axis=1), axis=0).astype(np.int64)
        return VotingGraph(links, self.relays[first], votes, self.quorum), domain_of[first]


@dataclass(frozen=True)
class Cut:
    """A set of failure domains whose joint failure leaves no connected quorum.

    `at_least` is a lower bound on the size of any such set. If `domains` has that size, no smaller cut exists.
    """

    domains: tuple[int, ...]
    at_least: int


def fewest_with_votes(held: IntArray, wanted: int) -> tuple[int, ...] | None:
    """Return the indices of the fewest failure domains that together hold at least `wanted` votes.

    `held` has the votes of each domain. Returns None if all domains together hold too few.
    """
    if wanted <= 0:
        return ()
    order = np.argsort(-held, kind="stable")
    enough = int(np.searchsorted(np.cumsum(held[order]), wanted)) + 1
    return None if enough > len(held) else tuple(sorted(order[:enough].tolist()))


def smallest_cut(
    graph: VotingGraph, domain_of: IntArray, count: int, holds: Callable[[Collection[int]], bool] = lambda _: True
) -> Cut | None:
    """Find the fewest failure domains whose joint failure leaves no connected quorum in `graph`.

    A domain is a group of nodes that fail together. `domain_of` assigns each node to one of `count` domains, or to
    `NOWHERE` if the node never fails. Returns None if a quorum survives the failure of all domains.

    `holds` says whether a cut of `graph` remains one after spare links have replaced those that failed.
    """
    # Each candidate cut is verified by removing its nodes from the graph.
    graph, domain_of = graph.merged(domain_of)
    # Ignore nodes that are already disconnected.
    there = graph.relevant_nodes()
    graph, domain_of = graph.among(there), domain_of[there]

    def splits(domains: Collection[int]) -> bool:
        return not graph.has_quorum(np.isin(domain_of, list(domains)))

    def halts(domains: Collection[int]) -> bool:
        return splits(domains) and holds(domains)

    if splits(()):
        return Cut((), 0)
    if not halts(range(count)):
        return None
    held = np.zeros(count + 1, dtype=np.int64)
    np.add.at(held, domain_of, graph.votes)  # those in no domain come last
    # Upper bound: removing enough votes prevents a quorum, however well the rest is connected.
    best = fewest_with_votes(held[:count], int(graph.votes.sum()) - graph.quorum + 1) or tuple(range(count))
    at_least = min(len(best), _connectivity_bound(graph, domain_of))
    if count > MOST_EXACT:
        return Cut(best, at_least)
    replaced = None
    while at_least < min(3, len(best)):
        candidates = filter(splits, combinations(range(count), at_least))
        for found in islice(candidates, MOST_TRIED):
            if holds(found):
                return Cut(found, at_least)
            replaced = found
        if any(candidates):  # one of those that were not tried may hold
            break
        at_least += 1
    if at_least < len(best):
        # The solver knows no spare links, and may take minutes to find a cut again that they have replaced.
        better, needed = _solve_cut_milp(graph, domain_of, count) if replaced is None else (replaced, 0)
        if better is not None and not halts(better):  # a station or a spare link joins both sides
            failing = set(best) | set(better)
            for domain in sorted(failing, key=set(better).__contains__):
                if halts(failing - {domain}):
                    failing.remove(domain)
            better = tuple(sorted(failing))
        best = better if better is not None and len(better) < len(best) else best
        at_least = min(len(best), max(at_least, needed))
    return Cut(best, at_least)


def _connectivity_bound(graph: VotingGraph, domain_of: IntArray) -> int:
    """Return a lower bound on how many failure domains must fail to split the graph into disconnected parts.

    The bound considers only connectivity, and ignores the votes that are lost with the failed nodes.
    """
    inner = graph.relays[graph.links].all(axis=1)
    relays = nx.Graph(graph.links[inner].tolist())
    needed = np.bincount(graph.ends()[0], minlength=len(graph.votes))[~graph.relays].tolist()
    if len(relays) > MOST_CONNECTED:
        needed.append(1 + nx.is_biconnected(relays))
    elif len(relays):
        needed.append(nx.node_connectivity(relays))
    in_one = int(np.bincount(domain_of[domain_of != NOWHERE]).max())
    return max(1, -(-min(needed, default=1) // in_one))


def _solve_cut_milp(graph: VotingGraph, domain_of: IntArray, count: int) -> tuple[tuple[int, ...] | None, int]:
    """Use an integer programme to find a small cut: a set of failures that leaves no connected quorum.

    Nodes fail in groups, and `domain_of` assigns each node to one of `count` groups. Returns the groups in the best cut
    found (or None), and a lower bound on the size of any cut. The model is approximate, so the caller must verify the
    cut.
    """
    # The programme ignores that a non-forwarding node can collect votes from separate parts of the graph, so more
    # domains may have to fail.
    # The surviving nodes must split into two sides, with no link between the sides and no quorum on either. Binary
    # variables say whether each domain fails, and whether each node is on each side. With only two sides, the model
    # misses a cut that removes no votes and leaves three parts with exactly a third of the votes each.
    places = len(graph.votes)
    unknowns = count + 1 + 2 * places  # an extra domain that never fails holds the nodes without one
    fails = np.where(domain_of == NOWHERE, count, domain_of)
    sides = [count + 1 + side * places + np.arange(places) for side in (0, 1)]

    def rule(low: float, high: float, *terms: tuple[IntArray, float]) -> LinearConstraint:
        """Build many linear constraints at once, each of the form `low` <= c1*x1 + c2*x2 + ... <= `high`.

        Each of the `terms` is a pair: an array with one variable index per constraint, and the coefficient.
        """
        rows = np.tile(np.arange(len(terms[0][0])), len(terms))
        columns = np.concatenate([column for column, _ in terms])
        values = np.repeat([value for _, value in terms], len(terms[0][0]))
        matrix = coo_array((values, (rows, columns)), shape=(len(terms[0][0]), unknowns))
        return LinearConstraint(matrix.tocsr(), low, high)

    relays, inner = np.flatnonzero(graph.relays), graph.relays[graph.links].all(axis=1)
    one, other = graph.links[inner].T
    leaf, relay = graph.ends()  # non-relaying nodes may be on both sides
    scale = min(1.0, 1e6 / graph.votes.sum())  # stakes in lamports are too large for the solver
    rules = [rule(1, 1, (fails[relays], 1), *((side[relays], 1) for side in sides))]
    for here, there in (sides, sides[::-1]):
        if len(one):
            rules.append(rule(0, 1, (here[one], 1), (there[other], 1)))
        if len(leaf):
            rules.append(rule(0, 2, (here[leaf], 1), (here[relay], -1), (fails[leaf], 1)))
        votes = coo_array((graph.votes * scale, (np.zeros(places, np.int64), here)), shape=(1, unknowns))
        rules.append(LinearConstraint(votes.tocsr(), 0, (graph.quorum - 1) * scale))
    most = np.ones(unknowns)
    most[count] = 0
    found = milp(
        np.arange(unknowns) < count,
        integrality=np.ones(unknowns, dtype=np.int64),
        bounds=Bounds(0, most),
        constraints=rules,
        options={"node_limit": SOLVER_NODE_LIMIT},
    )
    domains = None if found.x is None else tuple(np.flatnonzero(found.x[:count] > 0.5).tolist())
    return domains, 0 if found.mip_dual_bound is None else int(np.ceil(found.mip_dual_bound - 1e-6))
