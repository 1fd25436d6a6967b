"""Simulates the flooding of many blocks over links with numpy arrays, without scheduling an event per copy.

A node forwards a block once, after validating the first copy that it receives. The forwarding times of all (block,
node) pairs are stored in an array and processed in rounds.

A round begins at the earliest pending forwarding. It covers the minimum time needed to cross a link and validate a
block, so no forwarding in a round can cause another in the same round. Each link still transmits copies in arrival
order.

Blocks that are in flight at overlapping times compete for links. They form a group, whose blocks share their rounds.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import FAR_NS, NOWHERE, BoolArray, FloatArray, IntArray
from quorbit.network.delivery.channel import Drop
from quorbit.virtual.batched_mining.arrival_table import NeedsEventsError
from quorbit.virtual.batched_mining.batch import BlockBatch
from quorbit.virtual.batched_mining.link_arrays import LinkArrays

FIRST_TURN: Final = 2
"""Tie-breaker of the first copy that crosses a link. Lower values are for the miner itself and miners on its node."""


class LinkCrossings(NamedTuple):
    """A table with one row for each transmission of a block over a link, stored as one array per column."""

    # Some columns use 32-bit integers to save memory, because there are millions of rows.

    block: npt.NDArray[np.int32]
    life: npt.NDArray[np.int32]
    """The link that each copy crossed, as an index of link lifetimes in `LinkArrays`."""
    now_ns: IntArray
    wait_ns: IntArray
    """Time that each copy queued behind other copies of the run."""
    free_ns: FloatArray
    """Time at which the link finished transmitting each copy."""
    due_ns: IntArray
    """Time at which each copy reaches the far end, even if the link disappears earlier; or `Drop.BUFFER_FULL`."""

    def only(self, some: BoolArray) -> LinkCrossings:
        """Return a table with only the rows (link transmissions) that the boolean mask `some` selects."""
        return self if some.all() else LinkCrossings._make(column[some] for column in self)

    @staticmethod
    def together(parts: Sequence[LinkCrossings]) -> LinkCrossings:
        return LinkCrossings._make(np.concatenate(column) for column in zip(*parts, strict=True))


class FloodArrays:
    """Simulates how a batch of blocks floods the network, with array operations instead of one event per message."""

    # The arrays have one entry, called a cell, per (block, node) pair. A cell's index is `block * nodes + node`.

    def __init__(self, links: LinkArrays, validation_ns: int, mined: BlockBatch, source: IntArray) -> None:
        """Prepare to flood the `mined` blocks over the `links`. `source` has the node at which each block starts."""
        self._links = links
        self._validation_ns = validation_ns
        self._mined = mined
        blocks, self._nodes = len(source), links.nodes
        self.passed_ns = np.full(blocks * self._nodes, FAR_NS)
        """Time at which each node forwarded each block, by cell."""
        self.turns = np.zeros(blocks * self._nodes, np.int64)
        """Sequence number of the first copy that reached each cell, which breaks ties in time."""
        self._next_ns = np.full(blocks * self._nodes, FAR_NS)
        """Time at which each node will forward each block, given the copies in flight; `FAR_NS` once it has done so."""
        self._from = np.full(blocks * self._nodes, NOWHERE)
        """The node that sent the first copy."""
        self._next_ns[np.arange(blocks) * self._nodes + source] = mined.at_ns
        self._live = np.arange(blocks)
        """Indices of the blocks that are still spreading."""
        lives = (int(mined.group[-1]) + 1) * len(links.links)
        self._free_ns, self._clear_ns = np.zeros(lives), np.zeros(lives, np.int64)
        """`Link.free_ns` and `Link.clear_ns`, for each group of blocks and link lifetime."""
        self._fastest_ns = int(mined.full_bytes.min() * links.ns_per_byte.min(initial=0))
        """A lower bound on the time that any link takes to transmit a block."""
        self._count = FIRST_TURN
        self._crossed: list[LinkCrossings] = []
        self.over_ns = mined.at_ns.copy()
        """Time at which the last copy of each block has crossed its link."""

    def spread(self) -> LinkCrossings:
        """Flood all blocks until no node has anything left to forward, and return a table of all link transmissions."""
        while len(cells := self._due()):
            self._forward(cells)
        return LinkCrossings.together(self._crossed)

    def _due(self) -> IntArray:
        """Return the next batch of forwarding events, each of which is the index of a (block, node) pair.

        The events of a batch are so close in time that none can cause another.
        """
        next_ns = self._next_ns.reshape(-1, self._nodes)
        if len(self._live) < len(next_ns):
            next_ns = next_ns[self._live]
        soonest_ns, group = next_ns.min(axis=1), self._mined.group[self._live]
        until_ns = np.full(int(self._mined.group[-1]) + 1, FAR_NS)
        np.minimum.at(until_ns, group, soonest_ns)
        going = until_ns < FAR_NS
        step = self._links.step(until_ns[going])
        ahead_ns = self._links.least_ns(step) + self._validation_ns + self._fastest_ns
        if not ahead_ns.all():
            raise NeedsEventsError("blocks cross links with zero delay")
        # Delays change with the step.
        until_ns[going] = np.minimum(until_ns[going] + ahead_ns, self._links.steps_ns[step + 1])
        some, node = np.divmod(np.flatnonzero(next_ns < until_ns[group][:, None]), self._nodes)
        cells = self._live[some] * self._nodes + node
        self._live = self._live[soonest_ns < FAR_NS]
        return cells

    def _forward(self, cells: IntArray) -> None:
        """Forward blocks from nodes to all their neighbours, except the neighbour that the block came from.

        `cells` has the indices of the (block, node) pairs to process.
        """
        links, now_ns = self._links, self._next_ns[cells]
        self.passed_ns[cells], self._next_ns[cells] = now_ns, FAR_NS
        order = np.lexsort((self.turns[cells], now_ns))
        cells, now_ns = cells[order], now_ns[order]
        block, node = np.divmod(cells, self._nodes)
        step = links.step(now_ns)
        which, edge = links.leaving(step, node)
        life = links.life(step[which], edge)
        onwards = np.flatnonzero(links.head[life] != self._from[cells][which])
        which, edge, life = which[onwards], edge[onwards], life[onwards]
        block, now_ns = block[which], now_ns[which]
        crossed = self._cross(block, life, links.delay_ns(step[which], edge), now_ns)
        self._crossed.append(crossed)
        np.maximum.at(self.over_ns, block, crossed.due_ns)
        self._deliver(crossed, np.arange(self._count, self._count + len(block)))
        self._count += len(block)

    def _cross(self, block: IntArray, life: IntArray, delay_ns: IntArray, now_ns: IntArray) -> LinkCrossings:
        """Send blocks over links with queues, and return a table of each transmission's waiting, sending and arrival
        time.

        Transmission i hands the block `block[i]` to the link `life[i]` at the time `now_ns[i]`.
        """
        links, size_bytes = self._links, self._mined.full_bytes[block]
        takes_ns = size_bytes * links.ns_per_byte[life]
        wait_ns, due_ns, free_ns = np.zeros_like(now_ns), np.empty_like(now_ns), np.empty(len(now_ns))
        server = self._mined.group[block] * len(links.links) + life
        for some in _split_into_rounds(server):
            at_ns, by = now_ns[some], server[some]
            start_ns = np.maximum(self._free_ns[by], at_ns)
            sent_ns = start_ns + takes_ns[some]
            there_ns = np.rint(sent_ns).astype(np.int64) + delay_ns[some]
            full = there_ns - delay_ns[some] - at_ns > links.buffer_ns[life[some]]
            # A link never reorders copies, even when its delay falls.
            there_ns = np.where(there_ns < self._clear_ns[by], self._clear_ns[by] + 1, there_ns)
            wait_ns[some] = np.rint(start_ns).astype(np.int64) - at_ns
            free_ns[some], due_ns[some] = sent_ns, np.where(full, int(Drop.BUFFER_FULL), there_ns)
            sends = ~full
            self._free_ns[by[sends]], self._clear_ns[by[sends]] = sent_ns[sends], there_ns[sends]
        return LinkCrossings(block.astype(np.int32), life.astype(np.int32), now_ns, wait_ns, free_ns, due_ns)

    def _deliver(self, crossed: LinkCrossings, turns: IntArray) -> None:
        """Process the arrivals of the transmissions `crossed`. Each node uses only the first copy of a block."""
        come = (crossed.due_ns >= 0) & (crossed.due_ns < self._links.ends_ns[crossed.life])
        goals = crossed.block.astype(np.int64) * self._nodes + self._links.head[crossed.life]
        come &= self.passed_ns[goals] == FAR_NS
        valid_ns = crossed.due_ns + self._validation_ns
        sooner = np.flatnonzero(come & (valid_ns < self._next_ns[goals]))
        goals, valid_ns = goals[sooner], valid_ns[sooner]
        np.minimum.at(self._next_ns, goals, valid_ns)
        # Among simultaneous arrivals the first sent wins, so it is written last.
        first = np.flatnonzero(self._next_ns[goals] == valid_ns)[::-1]
        self._from[goals[first]] = self._links.tail[crossed.life[sooner[first]]]
        self.turns[goals[first]] = turns[sooner[first]]


def _split_into_rounds(server: IntArray) -> list[IntArray]:
    """Split jobs into rounds in which each server handles at most one job, and return each round's job indices.

    Job i goes to `server[i]`, and each server takes its jobs in order. For example, [5, 5, 7] gives [0, 2] and then
    [1].
    """
    order = np.argsort(server, kind="stable")
    begins = np.diff(server[order], prepend=-1) != 0
    if begins.all():
        return [np.arange(len(server))]
    place = np.arange(len(order))
    rank = place - np.maximum.accumulate(np.where(begins, place, 0))
    return [order[rank == turn] for turn in range(int(rank.max()) + 1)]
