"""Draws random mining times and builds signed blocks, with the same results as an event-by-event simulation."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from heapq import heapify, heapreplace

import msgspec
import numpy as np

from quorbit.consensus.messages import Block, Message
from quorbit.consensus.protocols.longest_chain import LongestChain, mined
from quorbit.consensus.types import ReplicaId
from quorbit.network.arrays import IntArray
from quorbit.network.delivery.forwarding import UNDER_WAY
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope
from quorbit.virtual.assemble import Machine


class Timers:
    def __init__(self, machine: Machine) -> None:
        config = machine.setup.config
        self._sign_ns = config.cpu.sign_ns
        self._miners: list[LongestChain] = []
        self._drawn = [1] * config.committee.n
        self._due: list[tuple[int, int]] = []
        for me in map(ReplicaId, range(config.committee.n)):
            miner = config.spawner(LongestChain, me, machine.mempool.payloads(me), Counter())()
            assert isinstance(miner, LongestChain), "nobody is Byzantine"
            self._miners.append(miner)
            instant_ns = miner.draw_instant()
            if instant_ns is not None:
                self._due.append((instant_ns, me))
        heapify(self._due)

    @property
    def next(self) -> tuple[int, ReplicaId, int]:
        """The next block to be mined, as (time, miner, serial number among that miner's blocks)."""
        due_ns, me = self._due[0]
        return due_ns, ReplicaId(me), self._drawn[me]

    def go_on(self, now_ns: int) -> None:
        """Schedule the next block of the miner that has just mined one at `now_ns`, at a random later time."""
        _, me = self._due[0]
        instant_ns = self._miners[me].draw_instant()
        assert instant_ns is not None, "who has mined has a share"
        self._drawn[me] += 1
        # The new timer includes the time that the miner needs to sign its block.
        heapreplace(self._due, (max(instant_ns, now_ns) + self._sign_ns, me))

    def until(self, end_ns: int) -> list[tuple[int, ReplicaId, int]]:
        """Advance mining to `end_ns`, and return (time, miner, serial number) for each block that is mined by then.

        This assumes that a busy CPU never delays mining.
        """
        found = []
        while self.next[0] <= end_ns:
            found.append(self.next)
            self.go_on(self.next[0])
        return found


@dataclass(eq=False)
class MinedBlock:
    """A mined block with its signed message and the times at which it was proposed and sent."""

    block: Block
    proposed_ns: int
    """Time at which the miner created the block and began to sign it."""
    unsigned: Message
    envelope: Envelope
    sent_ns: int
    due_ns: IntArray
    """Arrival time at each other miner, as passed to `Observer.sent`."""

    def tell(self, observers: Sequence[Observer]) -> None:
        """Report the block's `proposed` and `sent` events to the observers."""
        for observer in observers:
            observer.proposed(self.proposed_ns, self.envelope.sender, self.block, self.unsigned)
        for observer in observers:
            observer.sent(self.sent_ns, self.envelope, self.due_ns, self.proposed_ns)


def make_block(machine: Machine, parent: Block, me: ReplicaId, instant: int, now_ns: int) -> MinedBlock:
    """Build and sign the block that the miner `me` mines on `parent` at `now_ns`.

    `instant` is the block's serial number among this miner's blocks.
    """
    config = machine.setup.config
    payload = machine.mempool.payloads(me)(now_ns, config.block_max_bytes, parent)
    message = mined(parent, me, instant, payload)
    signed = msgspec.structs.replace(message, signature=machine.notary.sign(me, message))
    aggregated = config.committee.n if config.cpu.verification == "aggregate" else 0
    envelope = Envelope(me, signed, aggregated=aggregated)
    unknown_ns = np.full(config.committee.n - 1, UNDER_WAY, np.int64)
    return MinedBlock(message.block, now_ns, message, envelope, now_ns + config.cpu.sign_ns, unknown_ns)
