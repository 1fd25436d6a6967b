"""Adds up values along all routes of one sender at once."""

from functools import cached_property
from typing import Any

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import NOWHERE, FloatArray, IntArray


class SourceTree:
    """The least-delay routes from one node to a list of target nodes, without the branches that lead to no target."""

    def __init__(self, entered_by: IntArray, tail: IntArray, targets: IntArray) -> None:
        """Keep only the parts of a shortest-path tree that lead to the nodes `targets`.

        `entered_by[node]` is the tree's edge into that node. `tail[edge]` is the node at which that edge starts.
        """
        # `take` is several times as fast as indexing, and thousands of senders come through here.
        is_entered = entered_by != NOWHERE
        self.reached = is_entered.take(targets)
        kept = np.zeros(len(entered_by), dtype=np.bool_)
        nodes = targets[self.reached]
        while len(nodes):
            kept[nodes] = True
            nodes = tail.take(entered_by.take(nodes))
            nodes = nodes[is_entered.take(nodes) & ~kept.take(nodes)]
        # The kept nodes are renumbered from 1. Number 0 stands for the source and for targets without a route.
        nodes, number = np.flatnonzero(kept), np.zeros(len(kept), dtype=np.int64)
        number[nodes] = np.arange(1, len(nodes) + 1)
        self.edges = entered_by.take(nodes)
        self._targets = number.take(targets)
        self._ancestors = [np.append(0, number.take(tail.take(self.edges)))]
        """For k = 0, 1, …, each node's ancestor 2**k hops up, so that a sum over any route takes few array steps."""
        while (higher := self._ancestors[-1].take(self._ancestors[-1])).any():
            self._ancestors.append(higher)

    @cached_property
    def first_edges(self) -> IntArray:
        """The edge over which the route to each target leaves the source; `NOWHERE` if it has none."""
        leaves_source = self._ancestors[0][1:] == 0
        edges: IntArray = self.along(np.where(leaves_source, self.edges - NOWHERE, 0)) + NOWHERE
        return edges

    def combine(self, per_edge: npt.NDArray[Any], operation: np.ufunc = np.add) -> npt.NDArray[Any]:
        """Add up `per_edge` along the route to each target, or combine it with `operation`, such as `np.maximum`."""
        return self.along(per_edge[self.edges], operation)

    def along(self, values: npt.NDArray[Any], operation: np.ufunc = np.add) -> npt.NDArray[Any]:
        """Do what `combine` does, given only the `values` of this tree's `edges`."""
        total = np.zeros(len(self.edges) + 1, dtype=values.dtype)
        total[1:] = values
        for ancestor in self._ancestors:
            operation(total, total.take(ancestor), out=total)
        return total.take(self._targets)

    def edge_loads(self, amount: FloatArray) -> FloatArray:
        """Return the traffic on each edge of this tree. `amount` has the traffic sent to each target."""
        size = len(self.edges) + 1
        load = np.bincount(self._targets, amount, size).astype(np.float64)
        for ancestor in self._ancestors:
            load += np.bincount(ancestor, load, size)
        return load[1:]
