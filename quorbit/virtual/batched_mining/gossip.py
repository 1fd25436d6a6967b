"""Batched gossip: spreads mined blocks by announcing them to all peers, and counts the resulting traffic."""

from collections.abc import Sequence

import numpy as np

from quorbit.network.arrays import FAR_NS, BoolArray, IntArray
from quorbit.network.bus import Directions
from quorbit.network.delivery.forwarding import Direct
from quorbit.network.delivery.internet import Internet
from quorbit.network.spreading.gossip import Gossip, GossipRules
from quorbit.node.wire import Envelope
from quorbit.virtual.assemble import Machine
from quorbit.virtual.batched_mining.arrival_table import ArrivalTable, NeedsEventsError
from quorbit.virtual.batched_mining.batch import BatchArrivals, BlockBatch
from quorbit.virtual.batched_mining.gossip_arrays import REQUESTED, TOLD, GossipArrays, GossipMessages, Numbers
from quorbit.virtual.batched_mining.mined_blocks import MinedBlock


class BatchedGossip:
    """Spreads batches of mined blocks by gossip, and records the resulting traffic."""

    def __init__(self, machine: Machine, count: int) -> None:
        """Allocate arrays for a run that mines at most `count` blocks."""
        messaging, rules = machine.messaging, machine.setup.messaging.spreading
        assert isinstance(messaging.dissemination, Gossip), "see why_mining_needs_events"
        assert isinstance(rules, GossipRules), "gossip has rules"
        assert isinstance(messaging.channel, Internet), "see why_mining_needs_events"
        self._machine = machine
        self._gossip = messaging.dissemination
        self._internet = messaging.channel
        cpu, validation_ns = machine.setup.config.cpu, machine.setup.messaging.validation_ns
        self._waves = GossipArrays(messaging.channel, rules, self._gossip.peers, messaging.compact, cpu, validation_ns)
        self._told_ns = np.full((count, len(machine.hosts)), FAR_NS)
        """Time at which each miner announces each block to its peers, int64[blocks, miners]."""
        self._left_out_bytes = np.zeros(count, np.int64)
        self._announced_bytes = np.zeros(count, np.int64)
        self._sent: list[GossipMessages] = []

    @property
    def least_ns(self) -> int:
        """A lower bound on the delay of any message in the Internet model."""
        return self._internet.least_ns

    def sizes(self, envelope: Envelope) -> tuple[int, int]:
        """Return a block's full size, and the number of bytes that its compact form omits."""
        compact, size_bytes = self._machine.messaging.compact, envelope.size_bytes
        return size_bytes, 0 if compact is None else compact.sizes(envelope, size_bytes)[1]

    def spread(self, mined: BlockBatch) -> BatchArrivals:
        """Gossip a batch of blocks and return their arrival times at all miners."""
        wave = self._waves.spread(mined)
        self._left_out_bytes[mined.row] = mined.left_out_bytes
        self._announced_bytes[mined.row] = wave.announced_bytes
        self._told_ns[mined.row] = wave.told_ns
        sent = wave.sent
        self._sent.append(sent._replace(block=mined.row[sent.block]).narrow())
        return wave.reached

    def forget(self, rows: BoolArray) -> None:
        """Discard the recorded messages of the blocks selected by `rows`."""
        kept = [some.only(~rows[some.block]) for some in self._sent]
        self._sent = [some for some in kept if len(some.block)]

    def account(self, known: ArrivalTable, mined_blocks: Sequence[MinedBlock], end_ns: int) -> None:
        """Add the gossip traffic of `mined_blocks` to the run's counters. Messages sent after `end_ns` do not count.

        `known` is the table of the blocks' arrival times.
        """
        messaging, clock, counters = self._machine.messaging, self._machine.clock, self._gossip.counters
        forwarding, n = messaging.delivery.forwarding, len(self._waves.degree)
        assert isinstance(forwarding, Direct), "gossip between members needs no links"
        directions = Directions(n)
        if not self._machine.setup.config.cpu.sign_ns:
            self._check_busy(known, mined_blocks)
        for mined_block in mined_blocks:
            me, size_bytes = mined_block.envelope.sender, mined_block.envelope.size_bytes
            egress_bytes = self._gossip.egress_bytes(me, directions.targets(me, None), size_bytes)
            messaging.bus.per_proposal.append(egress_bytes)
        sent = GossipMessages.together([some.only(some.now_ns <= end_ns) for some in self._sent])
        told_ns = self._told_ns[: len(mined_blocks)]
        tells = told_ns <= end_ns
        # A miner's announcement of its own block counts as sent once the miner has handled its timer.
        tells[np.arange(len(mined_blocks)), [mined_block.envelope.sender for mined_block in mined_blocks]] = True
        row, teller = np.nonzero(tells)
        news_bytes, told = self._announced_bytes[row], self._waves.degree[teller]
        messaging.meter.send_many(
            np.append(sent.source, teller),
            np.append(sent.size_bytes, told * news_bytes),
            np.append(sent.now_ns, told_ns[row, teller]),
        )
        told_bytes = _sums(teller, news_bytes, n)
        heard_bytes = np.array([told_bytes[list(peers)].sum() for peers in self._gossip.peers], np.int64)
        messaging.meter.came_together += heard_bytes + _sums(sent.target, sent.size_bytes, n)
        counters.rumours += len(mined_blocks)
        counters.announcements += int(told.sum())
        counters.requests += int((sent.after == TOLD).sum())
        counters.bodies += int((sent.after == REQUESTED).sum())
        copies = int(told.sum()) + len(sent.block)
        clock.aside = int((sent.due_ns > end_ns).sum()) + self._count_announcements_in_flight(tells, end_ns)
        clock.delivered = copies - clock.aside
        forwarding.copies += copies

    def _check_busy(self, known: ArrivalTable, mined_blocks: Sequence[MinedBlock]) -> None:
        """Raise `NeedsEventsError` (fall back to a full simulation) if a miner would announce two blocks at once.

        The array-based simulation cannot order such announcements. Call this only if signing a block takes no time.
        """
        # The case arises if a miner finds a block while its CPU is verifying another one.
        for came_ns, mined_block in zip(known.came_ns, mined_blocks, strict=True):
            if mined_block.proposed_ns > came_ns[mined_block.envelope.sender]:
                raise NeedsEventsError("a miner announces two blocks in the same instant")

    def _count_announcements_in_flight(self, tells: BoolArray, end_ns: int) -> int:
        """Count the block announcements that are still in flight at `end_ns`.

        `tells[block, miner]` is True if the miner has announced the block.
        """
        # An announcement counts only if it will reach its peer before all earlier announcements of that block do.
        flying = 0
        lasts_ns = self._told_ns[: len(tells)].max(axis=1) + self._internet.longest_ns
        for row in np.flatnonzero(lasts_ns > end_ns).tolist():
            tellers, told_ns = np.flatnonzero(tells[row]), self._told_ns[row]
            tellers = tellers[np.argsort(told_ns[tellers], kind="stable")]
            news_bytes = int(self._announced_bytes[row])
            first_ns: dict[int, int] = {int(tellers[0]): 0}
            for member in tellers.tolist():
                peers = self._gossip.peers[member]
                dues_ns = self._internet.carry_few(member, peers, news_bytes, int(told_ns[member]))
                for peer, due_ns in zip(peers, dues_ns, strict=True):
                    if due_ns < first_ns.get(peer, FAR_NS):
                        first_ns[peer] = due_ns
                        flying += due_ns > end_ns
        return flying


def _sums(places: Numbers, numbers: Numbers, count: int) -> IntArray:
    """Sum `numbers` by group, and return the totals of all `count` groups. `places` has each number's group."""
    return np.bincount(places, numbers, count).astype(np.int64)
