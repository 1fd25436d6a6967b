"""Updates the traffic counters of replicas and links after an array-based simulation of flooding.

The counters get exactly the values that an event-by-event simulation would give.
"""

from collections import Counter
from collections.abc import Sequence

import numpy as np

from quorbit.network.arrays import NOWHERE, IntArray
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.queued_links import Fabric
from quorbit.virtual.assemble import Machine
from quorbit.virtual.batched_mining.arrival_table import ArrivalTable
from quorbit.virtual.batched_mining.flood_arrays import LinkCrossings
from quorbit.virtual.batched_mining.link_arrays import LinkArrays
from quorbit.virtual.batched_mining.mined_blocks import MinedBlock


class FloodCounters:
    """Adds the block copies of a batched flood to the run's counters of traffic, drops and delays."""

    def __init__(
        self,
        machine: Machine,
        links: LinkArrays,
        known: ArrivalTable,
        mined_blocks: Sequence[MinedBlock],
        crossed: LinkCrossings,
        end_ns: int,
    ) -> None:
        """Work out which transmissions of blocks arrived, and which were lost to a full buffer or a broken link.

        `crossed` lists the transmissions over links. None may have been sent after `end_ns`, the end of the run.
        """
        fabric = machine.messaging.delivery.fabric
        assert fabric is not None, "a flood goes over links"
        self._machine = machine
        self._fabric: Fabric = fabric
        self._links = links
        self._known = known
        self._mined_blocks = mined_blocks
        self._crossed = crossed
        self._end_ns = end_ns
        self._size_bytes = np.array([mined_block.envelope.size_bytes for mined_block in mined_blocks], np.int64)[
            crossed.block
        ]
        self._sent_ns = np.where(links.ns_per_byte[crossed.life] > 0, np.rint(crossed.free_ns), crossed.now_ns)
        self._full = crossed.due_ns < 0
        self._lost = ~self._full & (links.ends_ns[crossed.life] <= np.minimum(crossed.due_ns, end_ns))
        self._come = ~(self._full | self._lost) & (crossed.due_ns <= end_ns)
        # Propagation is the delay that remains after transmission, processing and queueing.
        others_ns, hop_ns = links.others_ns[crossed.life], fabric.processing_ns_per_hop
        self._propagated_ns = crossed.due_ns - self._sent_ns.astype(np.int64) - others_ns - hop_ns
        self._waited_ns = crossed.wait_ns + others_ns

    def enter(self) -> None:
        """Add the traffic of all flooded blocks to the run's counters of deliveries, bytes and delays."""
        self._count_copies()
        self._count_replica_bytes()
        self._count_delays()
        self._count_link_traffic()

    def _count_copies(self) -> None:
        """Count the block copies that were delivered, were dropped, or are still in flight.

        Each miner that is unreachable when a block is sent counts as one drop with the reason `no_route`.
        """
        counters, clock, links = self._fabric.counters, self._machine.clock, self._links
        drops = Counter({Drop.BUFFER_FULL: int(self._full.sum()), Drop.LINK_LOST: int(self._lost.sum())})
        for row, mined_block in enumerate(self._mined_blocks):
            me = mined_block.envelope.sender
            node = self._fabric.wiring.senders[me]
            egress_bytes = mined_block.envelope.size_bytes * links.degree(int(self._known.came_ns[row][me]), node)
            self._machine.messaging.bus.per_proposal.append(egress_bytes)
            if mined_block.sent_ns <= self._end_ns:
                drops[Drop.NO_ROUTE] += len(links.cut_off(mined_block.sent_ns, node))
        delivered = int(self._come.sum())
        counters.entered += len(self._come) + drops[Drop.NO_ROUTE]
        counters.delivered += delivered
        counters.drops.update({reason.name.lower(): count for reason, count in drops.items() if count})
        clock.delivered += delivered
        self._fabric.aside = len(self._come) + drops[Drop.NO_ROUTE] - drops.total() - delivered

    def _count_replica_bytes(self) -> None:
        """Count the bytes that each replica sent and received.

        If several replicas share a network node, the traffic that the node relays is attributed to the lowest-numbered
        one.
        """
        links, crossed, meter = self._links, self._crossed, self._machine.messaging.meter
        senders, receivers = (np.array(each) for each in (self._fabric.wiring.senders, self._fabric.wiring.receivers))
        first = np.full(links.nodes, NOWHERE)
        first[receivers[::-1]] = np.arange(len(receivers))[::-1]
        tail, head = links.tail[crossed.life], links.head[crossed.life]
        miner = np.array([mined_block.envelope.sender for mined_block in self._mined_blocks], np.int64)[crossed.block]
        sender = np.where(tail == senders[miner], miner, first[tail])
        sent, heard = sender != NOWHERE, self._come & (first[head] != NOWHERE)
        meter.send_many(sender[sent], self._size_bytes[sent], crossed.now_ns[sent])
        meter.came_together += _sums(first[head[heard]], self._size_bytes[heard], len(receivers))

    def _count_delays(self) -> None:
        """Add up the propagation, queueing, processing and transmission delays of all delivered copies."""
        delays, come, crossed = self._fabric.counters.delays, self._come, self._crossed
        delays.propagation_ns += int(self._propagated_ns[come].sum())
        delays.queueing_ns += int(self._waited_ns[come].sum())
        delays.processing_ns += int(come.sum()) * self._fabric.processing_ns_per_hop
        delays.transmission_ns += int((self._sent_ns - crossed.now_ns - crossed.wait_ns)[come].sum())
        delays.longest_queueing_ns = max(delays.longest_queueing_ns, int(self._waited_ns[come].max(initial=0)))

    def _count_link_traffic(self) -> None:
        """Set each link's counters of messages, bytes, waiting time and drops.

        Links that disappeared during the run are marked as cut.
        """
        known = self._fabric.wiring.made
        places = {link: place for place, link in enumerate(known)}
        place = np.array([places[link] for link in self._links.links], np.int64)[self._crossed.life]
        sent, count = ~self._full, len(known)
        waited_ns, longest_ns = self._waited_ns[sent], np.zeros(count, np.int64)
        np.maximum.at(longest_ns, place[sent], waited_ns)
        columns = (
            np.bincount(place[sent], minlength=count),
            _sums(place[sent], self._size_bytes[sent], count),
            _sums(place[sent], waited_ns, count),
            longest_ns,
            _sums(place[sent], self._propagated_ns[sent], count),
            np.bincount(place[self._full], minlength=count),
        )
        for link, *numbers in zip(known, *(column.tolist() for column in columns), strict=True):
            link.messages, link.bytes, link.waited_ns, link.longest_wait_ns, link.propagated_ns, link.dropped = numbers
        self._fabric.link_loads.add(place[sent], self._size_bytes[sent], self._crossed.now_ns[sent])
        free_ns = np.zeros(len(self._links.links))
        np.maximum.at(free_ns, self._crossed.life[sent], self._crossed.free_ns[sent])
        for link, free_at_ns, ends_ns in zip(
            self._links.links, free_ns.tolist(), self._links.ends_ns.tolist(), strict=True
        ):
            link.free_ns = free_at_ns
            if ends_ns <= self._end_ns:
                link.cut(ends_ns)


def _sums(place: IntArray, numbers: IntArray, count: int) -> IntArray:
    """Sum `numbers` by group, and return the totals of all `count` groups. `place` has each number's group."""
    return np.bincount(place, numbers, count).astype(np.int64)
