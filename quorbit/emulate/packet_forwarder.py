"""The packet forwarder: reads IP packets from the emulated hosts' TUN devices, and delivers each at its due time.

Delay and loss come from the network model that simulations use, driven here by the wall clock. Whole IP
packets are forwarded, so TCP, UDP and QUIC work. A large offloaded segment passes as one unit, with the kernel's
segmentation header, and counts as the packets that it represents.
"""

import os
import select
import time
from collections.abc import Callable, Sequence
from socket import IPPROTO_TCP, IPPROTO_UDP
from typing import Final, NamedTuple

import numpy as np

from quorbit.emulate.packet_counters import PacketCounters
from quorbit.network.arrays import IntArray
from quorbit.network.clock import Action, VirtualClock
from quorbit.network.delivery.channel import Channel, Drop
from quorbit.network.delivery.forwarding import UNDER_WAY, Forwarding

_HEADER: Final = 10
"""Bytes that the kernel puts before each packet: see `virtio_net_hdr`."""
_PROTOCOL: Final = _HEADER + 9
_DESTINATION: Final = slice(_HEADER + 16, _HEADER + 20)
_TCP_CHECKSUM: Final = 16
"""Offset of the checksum in a TCP header. It differs in UDP, so it identifies the protocol."""
_LARGEST: Final = 65_600
_BURST: Final = 32
"""Maximum number of packets read from one device before the next device is served."""
_SLICE: Final = 64
"""Maximum number of packets delivered before the devices are polled again."""
_LONGEST_SLEEP_NS: Final = 200_000_000
_MOST_OVERSLEPT_NS: Final = 80_000
"""Cap on the measured wake-up latency. A longer one comes from CPU contention, which an earlier timer cannot fix."""


class InOrder(Channel):
    """A channel wrapper that keeps the packets between any two emulated hosts in order.

    Network delays change abruptly. Without this wrapper a falling delay would reorder packets, and programs would
    mistake that for loss.
    """

    def __init__(self, inner: Channel) -> None:
        self._inner = inner
        self._last_ns: dict[tuple[int, int], int] = {}

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        """Return a packet's arrival time in ns at each of `targets`; a negative value means that it is dropped there.

        The packet never overtakes an earlier one between the same two hosts.
        """
        each_ns = [self.carry_one(source, target, size_bytes, now_ns) for target in targets.tolist()]
        return np.array(each_ns, dtype=np.int64)

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        """Return a packet's arrival time in ns at `target`; a negative value means that it is dropped.

        The packet never overtakes an earlier one between the same two hosts.
        """
        due_ns, pair = self._inner.carry_one(source, target, size_bytes, now_ns), (source, target)
        if due_ns >= 0:
            self._last_ns[pair] = due_ns = max(due_ns, self._last_ns.get(pair, 0))
        return due_ns


class Packet(NamedTuple):
    """An IP packet in flight. With TCP or UDP segmentation offload, one such object can stand for several packets."""

    content: bytes
    source: int
    packets: int
    size_bytes: int
    sent_ns: int
    unseen_ns: int
    """Upper bound on the time that the packet waited at its device before it was read."""

    @property
    def connection(self) -> bytes:
        """The destination's address and, for TCP and UDP, both ports."""
        content = self.content
        has_ports = content[_PROTOCOL] in (IPPROTO_TCP, IPPROTO_UDP)
        ports = _HEADER + 4 * (content[_HEADER] & 0xF)
        return content[_DESTINATION] + content[ports : ports + 4 * has_ports]


class PacketForwarder:
    """The event loop that forwards packets between the emulated hosts. It can also watch other file descriptors."""

    def __init__(self, clock: VirtualClock, forwarding: Forwarding, addresses: Sequence[bytes]) -> None:
        self.counters = PacketCounters(len(addresses))
        self._clock = clock
        self._forwarding = forwarding
        self._members = {address: member for member, address in enumerate(addresses)}
        self._devices: list[int | None] = [None] * len(addresses)
        self._actions = [self._make_delivery(member) for member in range(len(addresses))]
        self._poll = select.epoll()
        self._readers: dict[int, Callable[[], object]] = {}
        self._began_ns = time.monotonic_ns()
        self._unseen_ns = 0
        self._overslept_ns = 0.0
        self._woken_ns = 0

    @property
    def now_ns(self) -> int:
        return time.monotonic_ns() - self._began_ns

    def begin(self) -> None:
        """Set time 0 of the emulation to now."""
        self._began_ns = time.monotonic_ns()

    def at[Cargo](self, due_ns: int, action: Action[Cargo], parcel: Cargo | None = None) -> None:
        """Schedule the call `action(parcel, due_ns)` for the emulation time `due_ns`. `parcel` can be any value."""
        self._clock.at(due_ns, action, parcel)

    def restart_time(self, clock: VirtualClock, forwarding: Forwarding) -> None:
        """Reset the emulation to time 0, with a new `clock` and a new network model, `forwarding`.

        Packets still in flight are delivered at once, and the packet counters are reset.
        """
        while self._clock.next_ns is not None:
            self._clock.run(self._clock.next_ns, _SLICE)
        self._clock, self._forwarding, self.counters = clock, forwarding, PacketCounters(self.counters.members)
        self.begin()

    def watch(self, file: int, read: Callable[[], object]) -> None:
        """Call `read` whenever the file descriptor `file` is readable."""
        self._readers[file] = read
        self._poll.register(file, select.EPOLLIN)

    def forget(self, file: int) -> None:
        """Stop watching the file descriptor `file`, which must still be open."""
        del self._readers[file]
        self._poll.unregister(file)

    def attach(self, member: int, device: int) -> None:
        """Start forwarding the packets of the emulated host `member`, whose TUN device has the descriptor `device`."""
        self._devices[member] = device
        self.watch(device, lambda: self._read_packets(member, device))

    def detach(self, member: int) -> None:
        """Close an emulated host's TUN device, and drop packets to that host until it is attached again."""
        device = self._devices[member]
        if device is not None:
            self._devices[member] = None
            self.forget(device)
            os.close(device)

    def close(self) -> None:
        for member in range(len(self._devices)):
            self.detach(member)
        self._poll.close()

    def run(self, over: Callable[[], bool]) -> None:
        """Forward packets until `over()` returns True. It is polled at least five times per second."""
        clock, poll, began_ns = self._clock, self._poll, self._began_ns
        looked_ns = self.now_ns
        while not over():
            late = clock.run(time.monotonic_ns() - began_ns, _SLICE)
            ready = poll.poll(0)
            self._woken_ns = 0
            if not ready and not late:
                self._sleep()
                # A wake-up by a packet has the same latency as one by a timer.
                self._woken_ns = round(self._overslept_ns)
                looked_ns = time.monotonic_ns() - began_ns
                ready = poll.poll(0)
            self._unseen_ns = time.monotonic_ns() - began_ns - looked_ns
            looked_ns += self._unseen_ns
            for file, _ in ready:
                if file in self._readers:  # an earlier callback may have removed it
                    self._readers[file]()

    def _sleep(self) -> None:
        """Sleep until the next packet is nearly due or a file is readable.

        It uses `select`, because `epoll` has only millisecond resolution. The timeout is shortened by the system's mean
        wake-up latency.
        """
        next_ns, begin_ns, wait_ns = self._clock.next_ns, self.now_ns, _LONGEST_SLEEP_NS
        if next_ns is not None:
            wait_ns = min(wait_ns, next_ns - begin_ns - round(self._overslept_ns))
        if wait_ns > 0 and not select.select([self._poll], [], [], wait_ns / 1e9)[0]:
            overslept_ns = min(self.now_ns - begin_ns - wait_ns, _MOST_OVERSLEPT_NS)
            self._overslept_ns += (overslept_ns - self._overslept_ns) / 16

    def _read_packets(self, source: int, device: int) -> None:
        """Read up to `_BURST` packets from the TUN `device` of `source`, and pass them to the network model."""
        for _ in range(_BURST):
            try:
                content = os.read(device, _LARGEST)
            except BlockingIOError:
                return
            target = self._members.get(content[_DESTINATION])
            if target is None or content[_HEADER] >> 4 != 4:
                continue  # broadcasts, and IPv6 looking for a router
            count, size_bytes = packets_in(content) if content[1] else (1, len(content) - _HEADER)
            now_ns = max(self._clock.now_ns, time.monotonic_ns() - self._began_ns - self._woken_ns)
            packet = Packet(content, source, count, size_bytes, now_ns, self._unseen_ns)
            due_ns = self._forwarding.carry_one(source, target, size_bytes, packet, self._actions, now_ns)
            if due_ns < 0 and due_ns != UNDER_WAY:
                self.counters.lost[Drop(due_ns).name.lower()] += count

    def _make_delivery(self, target: int) -> Callable[[Packet, int], None]:
        devices = self._devices

        def hand_over(packet: Packet, due_ns: int) -> None:
            device = devices[target]
            try:
                if device is None:
                    raise BlockingIOError
                os.write(device, packet.content)
            except OSError:
                self.counters.lost["receiver_down"] += packet.packets
                return
            now_ns = time.monotonic_ns() - self._began_ns
            late_ns, took_ns = now_ns - due_ns + packet.unseen_ns, now_ns - packet.sent_ns
            self.counters.arrive(packet.source, target, packet.packets, packet.size_bytes, took_ns, late_ns)

        return hand_over


def packets_in(content: bytes) -> tuple[int, int]:
    """Return (number of IP packets, their total bytes) for one oversized TCP segment or UDP datagram.

    With segmentation offload, the kernel passes several packets as one such unit, `content`.
    """
    piece, transport, checksum = (int.from_bytes(content[at : at + 2], "little") for at in (4, 6, 8))
    header = transport + ((content[_HEADER + transport + 12] >> 4) * 4 if checksum == _TCP_CHECKSUM else 8)
    payload = len(content) - _HEADER - header
    count = max(1, -(-payload // piece))
    return count, payload + count * header
