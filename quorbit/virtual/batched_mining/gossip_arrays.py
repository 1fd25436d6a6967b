"""Many blocks that spread by gossip at once, without an event for each message.

A member does one thing after the other with a block: it is told of it, asks for it, perhaps lacks a part and asks
again, and has it. So there is one next event for each block and member, and all of them stand in arrays. They are
handled in rounds. What is due before a wave's earliest event plus the least delay of any message is handled together,
as none of it can cause another; only uplinks and CPUs serve what comes to them in its order. Waves that overlap in time
share both: they are one group and have one earliest event.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import FAR_NS, BoolArray, IntArray
from quorbit.network.delivery.internet import Internet, in_turn
from quorbit.network.spreading.compact import Compact
from quorbit.network.spreading.dissemination import Peers
from quorbit.network.spreading.gossip import GossipRules
from quorbit.node.cpu import Cpu
from quorbit.virtual.batched_mining.batch import Reached, ToSpread

Numbers = npt.NDArray[np.signedinteger]
TOLD, REQUESTED, HEADER, ASKED, BODY, HAS = range(6)
"""What happens between a member and a block: an announcement comes, its request arrives, a compact block comes, its
question for the rest arrives, the block is complete; and that nothing does any more, as it has the block."""


class Dispatched(NamedTuple):
    """Messages other than announcements. There are millions, so columns are as narrow as they can be."""

    block: Numbers
    source: Numbers
    target: Numbers
    now_ns: Numbers
    due_ns: Numbers
    size_bytes: Numbers
    causes: Numbers
    """The event that each of them is when it arrives."""
    after: Numbers
    """The event at which each of them was sent."""

    def only(self, some: BoolArray) -> Dispatched:
        """Some of them."""
        return self if some.all() else Dispatched(*[column[some] for column in self])

    def narrow(self) -> Dispatched:
        """The same in as little memory as they need."""
        kinds = (np.int32, np.int32, np.int32, np.int64, np.int64, np.int64, np.int8, np.int8)
        return Dispatched(*[column.astype(kind, copy=False) for column, kind in zip(self, kinds, strict=True)])

    @staticmethod
    def together(parts: Sequence[Dispatched]) -> Dispatched:
        """The messages of several parts."""
        return Dispatched(*[np.concatenate(column) for column in zip(*parts, strict=True)])


class GossipArrays:
    """Spreads blocks by gossip in which members announce to all peers, and ask the first that told them."""

    def __init__(
        self,
        internet: Internet,
        rules: GossipRules,
        peers: Peers,
        compact: Compact | None,
        cpu: Cpu,
        validation_ns: int,
    ) -> None:
        """`validation_ns` is how long a block that has come stays before a member's CPU gets it."""
        self.cpu = cpu
        self.validation_ns = validation_ns
        self.internet = internet
        self.rules = rules
        self.compact = compact
        self.degree = np.array([len(some) for some in peers], np.int64)
        # Who has fewer peers than others is a peer of its own, whom nothing is news to.
        self.peers = np.repeat(np.arange(len(peers))[:, None], int(self.degree.max()), axis=1)
        for member, some in enumerate(peers):
            self.peers[member, : len(some)] = some
        takes = [None] * len(peers) if compact is None else compact.rules
        self.takes_compact = np.array([each is not None for each in takes], np.bool_)
        self.question_bytes = np.array([0 if each is None else each.request_bytes for each in takes], np.int64)

    def spread(self, mined: ToSpread) -> GossipBatch:
        """Spread some blocks to everybody."""
        wave = GossipBatch(self, mined)
        while len(cells := wave.due()):
            wave.advance(cells)
        return wave


class GossipBatch:
    """The state of some blocks' waves. A cell is a block and a member: block * members + member."""

    def __init__(self, ways: GossipArrays, mined: ToSpread) -> None:
        self._ways = ways
        self._mined = mined
        blocks, self._n = len(mined.miner), len(ways.degree)
        self.came_ns = np.full((blocks, self._n), FAR_NS)
        """When each member has each block, int64[blocks, members]."""
        self.told_ns = np.full((blocks, self._n), FAR_NS)
        """When each member has verified each block and tells its peers, int64[blocks, members]."""
        self.turns = np.zeros((blocks, self._n), np.int64)
        """When the last message that it needed was sent: of two that arrive at once, the first sent comes first."""
        self._sent: list[Dispatched] = []
        self._phase = np.zeros(blocks * self._n, np.int8)
        self._next_ns = np.full(blocks * self._n, FAR_NS)
        self._heard_ns = np.full(blocks * self._n, FAR_NS)
        """When each member gets the first announcement of each block, by what is known so far."""
        self._whom = np.full(blocks * self._n, -1)
        self._live = np.arange(blocks)
        """The blocks that still spread."""
        self._free_ns = np.zeros((int(mined.group[-1]) + 1) * self._n, np.int64)
        """When each uplink is free, for each group and member."""
        self._idle_ns = np.zeros_like(self._free_ns if ways.cpu.takes_time else self._free_ns[:0])
        """When each CPU has nothing to do, in the same way."""
        cells = np.arange(blocks) * self._n + mined.miner
        # What a miner finds need not stay before its CPU gets to it.
        self._phase[cells], self._next_ns[cells] = BODY, mined.mined_ns - ways.validation_ns

    @property
    def reached(self) -> Reached:
        """When the blocks have reached everybody."""
        return Reached(self.came_ns, self.turns, self.told_ns.max(axis=1))

    @property
    def sent(self) -> Dispatched:
        """All messages but announcements."""
        return Dispatched.together(self._sent)

    def due(self) -> IntArray:
        """The cells whose events are due and cannot cause one another."""
        next_ns = self._next_ns.reshape(-1, self._n)
        if len(self._live) < len(next_ns):
            next_ns = next_ns[self._live]
        soonest_ns, group = next_ns.min(axis=1), self._mined.group[self._live]
        until_ns = np.full(int(self._mined.group[-1]) + 1, FAR_NS)
        np.minimum.at(until_ns, group, soonest_ns)
        # Whoever is asked answers, and the answer is told: that makes two messages until somebody else asks. Only where
        # a CPU has to get to the answer, something happens after one.
        ahead_ns = self._ways.internet.least_ns * (1 if self._ways.cpu.takes_time else 2)
        until_ns[until_ns < FAR_NS] += ahead_ns
        some, member = np.divmod(np.flatnonzero(next_ns < until_ns[group][:, None]), self._n)
        cells = self._live[some] * self._n + member
        self._live = self._live[soonest_ns < FAR_NS]
        return cells

    def advance(self, cells: IntArray) -> None:
        """Handle the events of some cells. Towards the end of a wave most kinds of events have none."""
        phase, now_ns = self._phase[cells], self._next_ns[cells]
        complete = phase == BODY
        if not complete.all():
            asked = ~complete
            self._answer(cells[asked], now_ns[asked], phase[asked] == ASKED)
        if complete.any():
            self._take(cells[complete], now_ns[complete])

    def _lack(self, cells: IntArray, now_ns: IntArray) -> BoolArray:
        """Whether each member lacks a part of the compact block that has come."""
        compact = self._ways.compact
        assert compact is not None, "whole blocks have no header"
        block, member = np.divmod(cells, self._n)
        return compact.lack(self._whom[cells], member, self._mined.left_out_bytes[block], now_ns)

    def _ask_again(self, cells: IntArray, now_ns: IntArray) -> None:
        """Let members ask for what they lack those from whom they have the rest."""
        block, member = np.divmod(cells, self._n)
        sizes, whom = self._ways.question_bytes[member], self._whom[cells]
        due_ns = self._ways.internet.small_due_ns(member, whom, sizes, now_ns)
        causes, after = np.full(len(cells), ASKED), np.full(len(cells), HEADER)
        self._send(cells, Dispatched(block, member, whom, now_ns, due_ns, sizes, causes, after))

    def _send(self, cells: IntArray, sent: Dispatched) -> None:
        self._next_ns[cells], self._phase[cells] = sent.due_ns, sent.causes
        self.turns.ravel()[cells] = sent.now_ns
        self._sent.append(sent.narrow())

    def _answer(self, cells: IntArray, now_ns: IntArray, again: BoolArray) -> None:
        """Send blocks, or `again` what compact ones lacked, to those whose requests have arrived."""
        ways, mined = self._ways, self._mined
        # An uplink serves in order of arrival.
        order = np.lexsort((self.turns.ravel()[cells], now_ns))
        cells, now_ns, again = cells[order], now_ns[order], again[order]
        block, member = np.divmod(cells, self._n)
        source, size_bytes, left_out_bytes = self._whom[cells], mined.whole_bytes[block], mined.left_out_bytes[block]
        self._note_requests(cells[~again], now_ns[~again])
        compactly = ways.takes_compact[source] & ways.takes_compact[member] & (left_out_bytes > 0)
        size_bytes = np.where(compactly, size_bytes - left_out_bytes, size_bytes)
        if ways.compact is not None and again.any():
            size_bytes[again] = ways.compact.lacked_bytes(
                member[again], source[again], left_out_bytes[again], now_ns[again]
            )
        uplink = mined.group[block] * self._n + source
        due_ns = ways.internet.due_ns(source, member, size_bytes, now_ns, uplink, self._free_ns)
        causes, after = np.where(compactly & ~again, HEADER, BODY), np.where(again, ASKED, REQUESTED)
        self._send(cells, Dispatched(block, source, member, now_ns, due_ns, size_bytes, causes, after))
        self._look_ahead(cells, due_ns, causes == HEADER)

    def _note_requests(self, cells: IntArray, due_ns: IntArray) -> None:
        """Note the requests that have arrived: until then an earlier announcement could have changed them."""
        block, member = np.divmod(cells, self._n)
        sizes = np.full(len(cells), self._ways.rules.request_bytes)
        causes, after = np.full(len(cells), REQUESTED), np.full(len(cells), TOLD)
        sent = Dispatched(block, member, self._whom[cells], self._heard_ns[cells], due_ns, sizes, causes, after)
        self._sent.append(sent.narrow())

    def _look_ahead(self, cells: IntArray, due_ns: IntArray, compactly: BoolArray) -> None:
        """Handle what follows from copies that are on their way, and whatever else happens until they come: who lacks a
        part asks for it, and where CPUs take no time the others have the block."""
        if compactly.any():
            header, came_ns = cells[compactly], due_ns[compactly]
            lacking = self._lack(header, came_ns)
            self._phase[header] = BODY
            self._ask_again(header[lacking], came_ns[lacking])
        if not self._ways.cpu.takes_time:
            complete = self._phase[cells] == BODY
            self._take(cells[complete], due_ns[complete])

    def _take(self, cells: IntArray, now_ns: IntArray) -> None:
        """Let the CPUs of members that have the block now verify it, or sign it; then they tell their peers."""
        cpu, came_ns = self._ways.cpu, now_ns + self._ways.validation_ns
        self._next_ns[cells], self._phase[cells] = FAR_NS, HAS
        self.came_ns.ravel()[cells] = came_ns
        if cpu.takes_time:
            order = np.lexsort((self.turns.ravel()[cells], came_ns))
            cells, came_ns = cells[order], came_ns[order]
            block, member = np.divmod(cells, self._n)
            takes_ns = np.where(member == self._mined.miner[block], cpu.sign_ns, cpu.verify_ns)
            came_ns = in_turn(self._mined.group[block] * self._n + member, came_ns, takes_ns, self._idle_ns)
        self.told_ns.ravel()[cells] = came_ns
        self._announce(cells, came_ns)

    def _announce(self, cells: IntArray, now_ns: IntArray) -> None:
        """Let members tell their peers of a block, each of whom asks the first to do so."""
        ways, n = self._ways, self._n
        # Of several announcements that come at once the first sent counts: it is written last.
        order = np.argsort(-now_ns, kind="stable")
        cells, now_ns = cells[order], now_ns[order]
        member = cells % n
        goals = ((cells - member)[:, None] + ways.peers[member]).ravel()
        heeded = np.flatnonzero(self._phase[goals] == TOLD)
        goals, teller = goals[heeded], heeded // ways.peers.shape[1]
        source, sent_ns = member[teller], now_ns[teller]
        # Most would be too late, however short their latency is.
        in_time = ways.internet.soonest_ns(source, goals % n, sent_ns) < self._heard_ns[goals]
        goals, source, sent_ns = goals[in_time], source[in_time], sent_ns[in_time]
        sizes = np.full(len(goals), ways.rules.announcement_bytes)
        due_ns = ways.internet.small_due_ns(source, goals % n, sizes, sent_ns)
        sooner = np.flatnonzero(due_ns < self._heard_ns[goals])
        np.minimum.at(self._heard_ns, goals[sooner], due_ns[sooner])
        first = sooner[self._heard_ns[goals[sooner]] == due_ns[sooner]]
        self._whom[goals[first]] = source[first]
        self._request(goals[first])

    def _request(self, cells: IntArray) -> None:
        """Let members ask for a block as soon as they hear of it."""
        heard_ns, sizes = self._heard_ns[cells], np.full(len(cells), self._ways.rules.request_bytes)
        self._next_ns[cells] = self._ways.internet.small_due_ns(cells % self._n, self._whom[cells], sizes, heard_ns)
        self.turns.ravel()[cells] = heard_ns
