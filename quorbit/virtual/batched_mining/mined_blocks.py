"""Draws random mining times and builds signed blocks, with the same results as an event-by-event simulation."""

from collections import Counter
from collections.abc import Sequence
from copy import replace
from dataclasses import dataclass
from heapq import heapify, heapreplace
from typing import NamedTuple

import numpy as np

from quorbit.consensus.messages import Block, Message, UnsentProposal
from quorbit.consensus.protocols.longest_chain import LongestChain, mined
from quorbit.consensus.types import ReplicaId
from quorbit.network.arrays import IntArray
from quorbit.network.delivery.forwarding import UNDER_WAY
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope
from quorbit.virtual.assemble import Machine


class MiningTimer(NamedTuple):
    """The timer of one block."""

    due_ns: int
    miner: ReplicaId
    found_ns: int
    """When the block is found. That is before `due_ns` if the miner has not yet signed its previous block."""
    serial: int
    """The block's number among those of its miner, from 1."""


class Timers:
    def __init__(self, machine: Machine) -> None:
        config = machine.setup.config
        self._sign_ns = config.cpu.sign_ns
        self._miners: list[LongestChain] = []
        self._due: list[MiningTimer] = []
        for me in map(ReplicaId, range(config.committee.n)):
            miner = config.spawner(LongestChain, me, machine.mempool.payloads(me), Counter())()
            assert isinstance(miner, LongestChain), "nobody is Byzantine"
            self._miners.append(miner)
            instant_ns = miner.draw_instant()
            if instant_ns is not None:
                self._due.append(MiningTimer(instant_ns, me, instant_ns, 1))
        heapify(self._due)

    @property
    def next(self) -> MiningTimer:
        return self._due[0]

    def go_on(self, now_ns: int) -> None:
        """Schedule the next block of the miner that has just mined one at `now_ns`, at a random later time."""
        me = self.next.miner
        instant_ns = self._miners[me].draw_instant()
        assert instant_ns is not None, "who has mined has a share"
        # The new timer includes the time that the miner needs to sign its block.
        due_ns = max(instant_ns, now_ns) + self._sign_ns
        heapreplace(self._due, MiningTimer(due_ns, me, instant_ns + self._sign_ns, self.next.serial + 1))

    def until(self, end_ns: int) -> list[MiningTimer]:
        """Advance mining to `end_ns`, and return the timer of each block that is mined by then.

        This assumes that a busy CPU never delays mining.
        """
        found = []
        while self.next.due_ns <= end_ns:
            found.append(self.next)
            self.go_on(self.next.due_ns)
        return found


@dataclass(eq=False)
class MinedBlock:
    """A mined block with its signed message and the times at which it was proposed and sent."""

    block: Block
    found_ns: int
    proposed_ns: int
    """Time at which the miner's CPU began to sign the block."""
    unsigned: Message
    envelope: Envelope
    sent_ns: int
    due_ns: IntArray
    """Arrival time at each other miner, as passed to `Observer.sent`."""

    def tell(self, observers: Sequence[Observer]) -> None:
        """Report the block's `proposed` and `sent` events to the observers."""
        if self.found_ns < self.proposed_ns:
            for observer in observers:
                observer.proposed(self.found_ns, self.envelope.sender, self.block, UnsentProposal(self.block))
        for observer in observers:
            observer.proposed(self.proposed_ns, self.envelope.sender, self.block, self.unsigned)
        for observer in observers:
            observer.sent(self.sent_ns, self.envelope, self.due_ns, self.proposed_ns)


def make_block(machine: Machine, parent: Block, timer: MiningTimer, now_ns: int) -> MinedBlock:
    """Build and sign the block of `timer`, which fires at `now_ns`."""
    config, me = machine.setup.config, timer.miner
    payload = machine.mempool.payloads(me)(timer.found_ns, config.block_max_bytes, parent)
    message = mined(parent, me, timer.serial, payload)
    signed = replace(message, signature=machine.notary.sign(me, message))
    envelope = Envelope(me, signed, None, False, *config.cpu.sizing(config.committee.n))
    unknown_ns = np.full(config.committee.n - 1, UNDER_WAY, np.int64)
    return MinedBlock(message.block, timer.found_ns, now_ns, message, envelope, now_ns + config.cpu.sign_ns, unknown_ns)
