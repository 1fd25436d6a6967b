"""Batched flooding: spreads mined blocks over links, with each node forwarding the blocks that are new to it."""

from collections.abc import Sequence

import numpy as np

from quorbit.network.arrays import FAR_NS, BoolArray, IntArray
from quorbit.node.wire import Envelope
from quorbit.virtual.assemble import Machine
from quorbit.virtual.batched_mining.arrival_table import ArrivalTable, NeedsEventsError
from quorbit.virtual.batched_mining.batch import BatchArrivals, BlockBatch
from quorbit.virtual.batched_mining.flood_arrays import FIRST_TURN, FloodArrays, LinkCrossings
from quorbit.virtual.batched_mining.flood_counters import FloodCounters
from quorbit.virtual.batched_mining.link_arrays import LinkArrays
from quorbit.virtual.batched_mining.mined_blocks import MinedBlock


class BatchedFlood:
    """Spreads batches of mined blocks by flooding them over all links, and records the resulting traffic."""

    def __init__(self, machine: Machine) -> None:
        fabric = machine.messaging.delivery.fabric
        assert fabric is not None, "a flood goes over links"
        self._machine = machine
        self._validation_ns = machine.setup.messaging.validation_ns
        self._links = LinkArrays(fabric.wiring, machine.setup.config.duration_ns)
        self._senders, self._receivers = (np.array(each) for each in (fabric.wiring.senders, fabric.wiring.receivers))
        self._within_ns = np.array([fabric.wiring.within_ns(me) for me in range(len(machine.hosts))], np.int64)
        self._crossed: list[LinkCrossings] = []

    @property
    def least_ns(self) -> int:
        """A lower bound on the time for a block to cross a link and be validated."""
        return max(1, int(self._links.least_ns(np.zeros(1, np.int64))[0]) + self._validation_ns)

    def sizes(self, envelope: Envelope) -> tuple[int, int]:
        """Return (bytes sent, bytes saved by compact blocks) for a block message. Flooding always sends the
        full block."""
        return envelope.size_bytes, 0

    def spread(self, mined: BlockBatch) -> BatchArrivals:
        """Flood a batch of blocks and return their arrival times at all miners."""
        flooding = FloodArrays(self._links, self._validation_ns, mined, self._senders[mined.miner])
        crossed = flooding.spread()
        self._crossed.append(crossed._replace(block=mined.row[crossed.block].astype(np.int32)))
        shape = len(mined.row), self._links.nodes
        came_ns = flooding.passed_ns.reshape(shape)[:, self._receivers]
        turns = flooding.turns.reshape(shape)[:, self._receivers]
        for block, (me, at_ns) in enumerate(zip(mined.miner.tolist(), mined.at_ns.tolist(), strict=True)):
            # Miners on the sender's node get the block locally. Miners unreachable at sending never get it.
            beside = np.flatnonzero(self._senders == self._senders[me])
            came_ns[block, beside], turns[block, beside] = at_ns + self._within_ns[me], FIRST_TURN - 1
            came_ns[block, self._links.cut_off(at_ns, int(self._senders[me]))] = FAR_NS
            turns[block, me] = 0
        self._check_local_copies(mined, came_ns)
        return BatchArrivals(came_ns, turns, flooding.over_ns)

    def _check_local_copies(self, mined: BlockBatch, came_ns: IntArray) -> None:
        """Raise `NeedsEventsError` if a block reaches a miner on its sender's node just as another block arrives.

        Busy CPUs cause such ties. Local copies have no sequence numbers of their own, which would break them.
        """
        local_ns = mined.at_ns + self._within_ns[mined.miner]
        shares_node = np.bincount(self._senders)[self._senders[mined.miner]] > 1
        if not shares_node.any():
            return
        times_ns = np.concatenate((local_ns, came_ns[came_ns != local_ns[:, None]]))
        if np.isin(times_ns, local_ns[shares_node]).sum() > shares_node.sum():
            raise NeedsEventsError("a block reaches a miner on its sender's node just as another block arrives")

    def forget(self, rows: BoolArray) -> None:
        """Discard the link traffic that was recorded for some blocks. `rows` is a boolean mask over all blocks."""
        self._crossed = [some.only(~rows[some.block]) for some in self._crossed]

    def account(self, known: ArrivalTable, mined_blocks: Sequence[MinedBlock], end_ns: int) -> None:
        """Add every block copy that was handed to a link by `end_ns` to the run's traffic counters."""
        crossed = LinkCrossings.together([some.only(some.now_ns <= end_ns) for some in self._crossed])
        counters = FloodCounters(self._machine, self._links, known, mined_blocks, crossed, end_ns)
        counters.enter()
