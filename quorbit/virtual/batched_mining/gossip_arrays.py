"""Simulates the gossip of many blocks with numpy arrays, without scheduling an event per message.

A miner gets a block in fixed stages: it receives an announcement, requests the block, perhaps requests missing
transactions, and accepts the block. Each (block, miner) pair thus has at most one pending event. These events are
stored in arrays and processed in rounds.

A round begins at the earliest pending event. It covers the minimum message delay, so no event in a round can cause
another in the same round. Uplinks and CPUs still serve their jobs in arrival order.

Blocks that are in flight at overlapping times compete for uplinks and CPUs. They form a group, whose blocks share their
rounds.
"""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import FAR_NS, BoolArray, IntArray
from quorbit.network.delivery.internet import Internet, serve_fifo
from quorbit.network.spreading.compact import Compact
from quorbit.network.spreading.dissemination import Peers
from quorbit.network.spreading.gossip import GossipRules
from quorbit.node.cpu import Cpu
from quorbit.virtual.batched_mining.batch import BatchArrivals, BlockBatch

Numbers = npt.NDArray[np.signedinteger]
TOLD, REQUESTED, HEADER, ASKED, BODY, HAS = range(6)
"""The steps of fetching a block, in order: an announcement arrives, the request reaches the peer, a compact block
arrives, the request for missing transactions reaches the peer, the block is complete, and nothing is pending."""


class GossipMessages(NamedTuple):
    """A table of gossip requests and replies, with one array per column. Announcements are not included.

    Stored tables use small integer types to save memory, because there are millions of messages.
    """

    block: Numbers
    source: Numbers
    target: Numbers
    now_ns: Numbers
    due_ns: Numbers
    size_bytes: Numbers
    causes: Numbers
    """The step of fetching a block that each message triggers when it arrives."""
    after: Numbers
    """The step of fetching a block in which each message was sent."""

    def only(self, some: BoolArray) -> GossipMessages:
        """Return the messages selected by a boolean mask."""
        return self if some.all() else GossipMessages(*[column[some] for column in self])

    def narrow(self) -> GossipMessages:
        """Return this table of messages with smaller integer types in its columns, to save memory."""
        kinds = (np.int32, np.int32, np.int32, np.int64, np.int64, np.int64, np.int8, np.int8)
        return GossipMessages(*[column.astype(kind, copy=False) for column, kind in zip(self, kinds, strict=True)])

    @staticmethod
    def together(parts: Sequence[GossipMessages]) -> GossipMessages:
        return GossipMessages(*[np.concatenate(column) for column in zip(*parts, strict=True)])


class GossipArrays:
    """Simulates the gossip of batches of blocks.

    Each miner announces a new block to all its peers. A peer requests the block from the miner whose announcement
    arrives first.
    """

    def __init__(
        self,
        internet: Internet,
        rules: GossipRules,
        peers: Peers,
        compact: Compact | None,
        cpu: Cpu,
        validation_ns: int,
    ) -> None:
        """Store each miner's peers and gossip settings in arrays.

        `validation_ns` is how long a received block waits before the miner's CPU verifies it.
        """
        self.cpu = cpu
        self.validation_ns = validation_ns
        self.internet = internet
        self.rules = rules
        self.compact = compact
        self.degree = np.array([len(some) for some in peers], np.int64)
        # Pad short peer lists with the miner itself, which ignores its own announcements.
        self.peers = np.repeat(np.arange(len(peers))[:, None], int(self.degree.max()), axis=1)
        for member, some in enumerate(peers):
            self.peers[member, : len(some)] = some
        self.soonest_ns = internet.soonest_ns(np.arange(len(peers))[:, None], self.peers)
        takes = [None] * len(peers) if compact is None else compact.rules
        self.takes_compact = np.array([each is not None for each in takes], np.bool_)
        self.question_bytes = np.array([0 if each is None else each.request_bytes for each in takes], np.int64)

    def spread(self, mined: BlockBatch) -> GossipBatch:
        """Gossip a batch of blocks to completion and return its final state."""
        wave = GossipBatch(self, mined)
        while len(cells := wave.due()):
            wave.advance(cells)
        return wave


class GossipBatch:
    """Tracks how far each block of a batch has spread to each miner during gossip."""

    # The state has one entry, called a cell, per (block, miner) pair. A cell's index is `block * miners + miner`.

    def __init__(self, gossip: GossipArrays, mined: BlockBatch) -> None:
        self._gossip = gossip
        self._mined = mined
        blocks, self._n = len(mined.miner), len(gossip.degree)
        self.came_ns = np.full((blocks, self._n), FAR_NS)
        """Arrival time of each block at each miner, int64[blocks, miners]."""
        self.told_ns = np.full((blocks, self._n), FAR_NS)
        """Time at which each miner has verified each block and announces it, int64[blocks, miners]."""
        self.turns = np.zeros((blocks, self._n), np.int64)
        """Send time of the latest message of each cell. Among simultaneous arrivals, the first sent comes first."""
        self.announced_bytes = np.array([*map(gossip.rules.announced_bytes, mined.full_bytes.tolist())], np.int64)
        """Size of each block's announcement."""
        self._sent: list[GossipMessages] = []
        self._phase = np.zeros(blocks * self._n, np.int8)
        self._next_ns = np.full(blocks * self._n, FAR_NS)
        self._heard_ns = np.full(blocks * self._n, FAR_NS)
        """Earliest known arrival time of an announcement, by cell."""
        self._asked_peer = np.full(blocks * self._n, -1)
        self._live = np.arange(blocks)
        """Indices of the blocks that are still spreading."""
        self._free_ns = np.zeros((int(mined.group[-1]) + 1) * self._n, np.int64)
        """Time at which each uplink becomes free, for each group and miner."""
        self._idle_ns = np.zeros_like(self._free_ns if gossip.cpu.takes_time else self._free_ns[:0])
        """Time at which each CPU becomes idle, for each group and miner."""
        cells = np.arange(blocks) * self._n + mined.miner
        self._heard_ns[cells] = 0
        # A miner's own block has no validation delay.
        self._phase[cells], self._next_ns[cells] = BODY, mined.mined_ns - gossip.validation_ns

    @property
    def reached(self) -> BatchArrivals:
        """The arrival times of this batch's blocks at all miners."""
        return BatchArrivals(self.came_ns, self.turns, self.told_ns.max(axis=1))

    @property
    def sent(self) -> GossipMessages:
        """All requests and replies sent so far; announcements are not included."""
        return GossipMessages.together(self._sent)

    def due(self) -> IntArray:
        """Return the next batch of events to process, each of which is the index of a (block, miner) pair.

        The events of a batch are so close in time that none can cause another.
        """
        next_ns = self._next_ns.reshape(-1, self._n)
        if len(self._live) < len(next_ns):
            next_ns = next_ns[self._live]
        soonest_ns, group = next_ns.min(axis=1), self._mined.group[self._live]
        until_ns = np.full(int(self._mined.group[-1]) + 1, FAR_NS)
        np.minimum.at(until_ns, group, soonest_ns)
        # A request causes another only after two messages, a reply and an announcement. If CPUs take time, the reply's
        # arrival is an event too, so the lookahead is one message.
        ahead_ns = self._gossip.internet.least_ns * (1 if self._gossip.cpu.takes_time else 2)
        until_ns[until_ns < FAR_NS] += ahead_ns
        some, member = np.divmod(np.flatnonzero(next_ns < until_ns[group][:, None]), self._n)
        cells = self._live[some] * self._n + member
        self._live = self._live[soonest_ns < FAR_NS]
        return cells

    def advance(self, cells: IntArray) -> None:
        """Process the pending event of each (block, miner) pair in `cells`.

        Either a peer answers the miner's request, or the miner accepts the complete block.
        """
        phase, now_ns = self._phase[cells], self._next_ns[cells]
        complete = phase == BODY
        if not complete.all():
            asked = ~complete
            self._answer(cells[asked], now_ns[asked], phase[asked] == ASKED)
        if complete.any():
            self._accept(cells[complete], now_ns[complete])

    def _lack(self, cells: IntArray) -> BoolArray:
        """Return a mask of the miners that lack some transactions of a compact block that they have received.

        `cells` has the (block, miner) pairs to check.
        """
        compact = self._gossip.compact
        assert compact is not None, "whole blocks have no header"
        block, member = np.divmod(cells, self._n)
        return compact.lack(self._mined.miner[block], self._mined.at_ns[block], member)

    def _request_missing(self, cells: IntArray, now_ns: IntArray) -> None:
        """Let the miners of the (block, miner) `cells` ask the senders of compact blocks for missing transactions."""
        block, member = np.divmod(cells, self._n)
        sizes, whom = self._gossip.question_bytes[member], self._asked_peer[cells]
        due_ns = self._gossip.internet.small_due_ns(member, whom, sizes, now_ns)
        causes, after = np.full(len(cells), ASKED), np.full(len(cells), HEADER)
        self._send(cells, GossipMessages(block, member, whom, now_ns, due_ns, sizes, causes, after))

    def _send(self, cells: IntArray, sent: GossipMessages) -> None:
        self._next_ns[cells], self._phase[cells] = sent.due_ns, sent.causes
        self.turns.ravel()[cells] = sent.now_ns
        self._sent.append(sent.narrow())

    def _answer(self, cells: IntArray, now_ns: IntArray, again: BoolArray) -> None:
        """Answer miners' requests for blocks. Each entry of `cells` is the index of a (block, requesting miner) pair.

        Where the mask `again` is True, the miner already has the compact block, and gets the transactions that it
        lacks.
        """
        gossip, mined = self._gossip, self._mined
        # An uplink serves in order of arrival.
        order = np.lexsort((self.turns.ravel()[cells], now_ns))
        cells, now_ns, again = cells[order], now_ns[order], again[order]
        block, member = np.divmod(cells, self._n)
        source, size_bytes, left_out_bytes = (
            self._asked_peer[cells],
            mined.full_bytes[block],
            mined.left_out_bytes[block],
        )
        self._note_requests(cells[~again], now_ns[~again])
        compactly = gossip.takes_compact[source] & gossip.takes_compact[member] & (left_out_bytes > 0)
        size_bytes = np.where(compactly, size_bytes - left_out_bytes, size_bytes)
        if gossip.compact is not None and again.any():
            size_bytes[again] = gossip.compact.lacked_bytes(
                mined.miner[block[again]], mined.at_ns[block[again]], member[again], left_out_bytes[again]
            )
        uplink = mined.group[block] * self._n + source
        due_ns = gossip.internet.due_ns(source, member, size_bytes, now_ns, uplink, self._free_ns)
        causes, after = np.where(compactly & ~again, HEADER, BODY), np.where(again, ASKED, REQUESTED)
        self._send(cells, GossipMessages(block, source, member, now_ns, due_ns, size_bytes, causes, after))
        self._look_ahead(cells, due_ns, causes == HEADER)

    def _note_requests(self, cells: IntArray, due_ns: IntArray) -> None:
        """Count the requests of the (block, requesting miner) `cells`, which arrive at `due_ns`, as traffic."""
        # A request is recorded only once it has arrived. Until then, the simulation may find an earlier announcement,
        # which changes the request's time and target.
        block, member = np.divmod(cells, self._n)
        sizes = np.full(len(cells), self._gossip.rules.request_bytes)
        causes, after = np.full(len(cells), REQUESTED), np.full(len(cells), TOLD)
        sent = GossipMessages(
            block, member, self._asked_peer[cells], self._heard_ns[cells], due_ns, sizes, causes, after
        )
        self._sent.append(sent.narrow())

    def _look_ahead(self, cells: IntArray, due_ns: IntArray, compactly: BoolArray) -> None:
        """Handle the arrival of requested blocks ahead of time, where no other event can affect it. This is an
        optimisation.

        `cells` has the indices of (block, miner) pairs, `due_ns` their arrival times, and `compactly` marks the compact
        blocks.
        """
        # A miner that lacks transactions of a compact block requests them. A miner with a complete block accepts it,
        # unless CPU time is modelled.
        if compactly.any():
            header, came_ns = cells[compactly], due_ns[compactly]
            lacking = self._lack(header)
            self._phase[header] = BODY
            self._request_missing(header[lacking], came_ns[lacking])
        if not self._gossip.cpu.takes_time:
            complete = self._phase[cells] == BODY
            self._accept(cells[complete], due_ns[complete])

    def _accept(self, cells: IntArray, now_ns: IntArray) -> None:
        """Let miners accept fully received blocks, for the (block, miner) pairs in `cells`.

        Each miner spends CPU time to verify the block, or to sign its own block. It then announces the block to its
        peers.
        """
        cpu, came_ns = self._gossip.cpu, now_ns + self._gossip.validation_ns
        self._next_ns[cells], self._phase[cells] = FAR_NS, HAS
        self.came_ns.ravel()[cells] = came_ns
        if cpu.takes_time:
            order = np.lexsort((self.turns.ravel()[cells], came_ns))
            cells, came_ns = cells[order], came_ns[order]
            block, member = np.divmod(cells, self._n)
            takes_ns = np.where(member == self._mined.miner[block], cpu.sign_ns, cpu.verify_ns)
            came_ns = serve_fifo(self._mined.group[block] * self._n + member, came_ns, takes_ns, self._idle_ns)
        self.told_ns.ravel()[cells] = came_ns
        self._announce(cells, came_ns)

    def _announce(self, cells: IntArray, now_ns: IntArray) -> None:
        """For each (block, miner) pair in `cells`, announce the block to the miner's peers.

        Each peer requests the block from the miner whose announcement arrives first.
        """
        gossip, n = self._gossip, self._n
        # Among simultaneous announcements the first sent wins, so it is written last.
        order = np.argsort(-now_ns, kind="stable")
        cells, now_ns = cells[order], now_ns[order]
        member = cells % n
        goals = gossip.peers.take(member, axis=0)
        goals += (cells - member)[:, None]
        # Skip the many announcements that would be too late even at their minimum latency. This includes all to miners
        # whose request has been answered.
        soonest_ns = gossip.soonest_ns.take(member, axis=0)
        soonest_ns += now_ns[:, None]
        in_time = np.flatnonzero(soonest_ns < self._heard_ns.take(goals))
        goals, teller = goals.take(in_time), in_time // gossip.peers.shape[1]
        source, sent_ns = member[teller], now_ns[teller]
        sizes = self.announced_bytes[goals // n]
        due_ns = gossip.internet.small_due_ns(source, goals - cells[teller] + source, sizes, sent_ns)
        sooner = np.flatnonzero(due_ns < self._heard_ns[goals])
        np.minimum.at(self._heard_ns, goals[sooner], due_ns[sooner])
        first = sooner[self._heard_ns[goals[sooner]] == due_ns[sooner]]
        self._asked_peer[goals[first]] = source[first]
        self._request(goals[first])

    def _request(self, cells: IntArray) -> None:
        """Schedule the request of each (block, miner) in `cells` for when the first announcement arrives."""
        heard_ns, sizes = self._heard_ns[cells], np.full(len(cells), self._gossip.rules.request_bytes)
        self._next_ns[cells] = self._gossip.internet.small_due_ns(
            cells % self._n, self._asked_peer[cells], sizes, heard_ns
        )
        self.turns.ravel()[cells] = heard_ns
