"""Sends packets through an emulation's network in virtual time, without devices or programs."""

import struct
from functools import partial
from socket import IPPROTO_TCP

from quorbit.emulate.packet_forwarder import Packet
from quorbit.emulate.packet_network import packet_network_of
from quorbit.network.clock import VirtualClock
from quorbit.scenario.quantities import seconds


def tcp_packet(source, target, port, size_bytes, sent_ns):
    """Return a packet with the headers that a TUN device hands out, and no payload."""
    header = struct.pack("!B8xB2x4s4s", 0x45, IPPROTO_TCP, bytes([10, 0, 0, source + 1]), bytes([10, 0, 0, target + 1]))
    return Packet(bytes(10) + header + struct.pack("!HH", port, 80), source, 1, size_bytes, sent_ns, 0)


def deliver(world, sendings):
    """Send each (time in ns, source, target, port, bytes). Return each (target, port, arrival ns), and the network."""
    clock, arrivals = VirtualClock(), []
    network = packet_network_of(world, clock)

    def arrive(target, packet, now_ns):
        arrivals.append((target, int.from_bytes(packet.content[30:32]), now_ns))

    def send(sending, now_ns):
        source, target, port, size_bytes = sending
        packet = tcp_packet(source, target, port, size_bytes, now_ns)
        network.forwarding.carry_one(source, target, size_bytes, packet, actions, now_ns)

    actions = [partial(arrive, member) for member in range(len(world.delays.endpoints))]
    for at_ns, *sending in sendings:
        clock.at(at_ns, send, sending)
    clock.run(seconds(world.scenario.duration_s), 10**7)
    return arrivals, network
