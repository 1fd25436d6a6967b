"""Packets without devices: how many a large one stands for, who overtakes whom, and what is counted as late."""

import struct
from collections.abc import Iterator, Sequence
from math import inf

import numpy as np
import pytest

from quorbit.emulate.emulation import invalid_because
from quorbit.emulate.packet_counters import STEP_NS, PacketCounters
from quorbit.emulate.packet_forwarder import InOrder, packets_in
from quorbit.network.arrays import IntArray
from quorbit.network.delivery.channel import Channel, Drop


def segment(payload: int, piece: int, *, tcp: bool) -> bytes:
    """A large segment as a TUN device hands it out: the kernel's header, then IPv4 and TCP with a timestamp, or UDP."""
    header = struct.pack("<BBHHHH", 1, 1 if tcp else 5, 52, piece, 20, 16 if tcp else 6)
    transport = bytes(12) + bytes([8 << 4]) + bytes(19) if tcp else bytes(8)
    return header + bytes([0x45]) + bytes(19) + transport + bytes(payload)


@pytest.mark.parametrize(("tcp", "each"), [(True, 52), (False, 28)])
def test_a_large_segment_counts_as_its_pieces(tcp: bool, each: int) -> None:
    assert packets_in(segment(3000, 1000, tcp=tcp)) == (3, 3000 + 3 * each)
    assert packets_in(segment(3001, 1000, tcp=tcp)) == (4, 3001 + 4 * each)


class Told(Channel):
    """Due times that are given beforehand."""

    def __init__(self, *due_ns: int) -> None:
        self._due_ns: Iterator[int] = iter(due_ns)

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        return np.array([next(self._due_ns) for _ in targets], dtype=np.int64)


def test_no_packet_overtakes_another_of_its_pair() -> None:
    channel = InOrder(Told(50, 90, int(Drop.LOSS), 70, 60))
    passages: Sequence[tuple[int, int]] = [(0, 1), (0, 1), (0, 1), (0, 1), (1, 0)]
    assert [channel.carry_few(source, [target], 1, 0)[0] for source, target in passages] == [50, 90, Drop.LOSS, 90, 60]


def test_lateness_is_over_packets_and_missed_ones_are_later_than_all_others() -> None:
    account = PacketCounters(2)
    account.arrive(0, 1, 98, 9800, 5_000_000, 10 * STEP_NS)
    account.arrive(0, 1, 1, 100, 5_000_000, 1_000_000_000_000)
    assert [account.lateness_ns(share) for share in (0.5, 0.98, 1.0)] == [11 * STEP_NS, 11 * STEP_NS, 1_000_000_000_000]
    account.miss(2)
    assert account.lateness_ns(0.99) == inf
    assert account.of_pair(0, 1) == (99, 9900, 99 * 5_000_000)
    assert account.of_pair(1, 0) is None


@pytest.mark.parametrize("early_ms", [0.001, 150, 270, 1300, 600_000])
def test_an_early_packet_is_not_late(early_ms: float) -> None:
    account = PacketCounters(2)
    account.arrive(0, 1, 1, 100, 5_000_000, -round(early_ms * 1e6))
    account.arrive(0, 1, 1, 100, 5_000_000, 500 * STEP_NS)
    assert [account.lateness_ns(share) for share in (0.5, 1.0)] == [STEP_NS, 500 * STEP_NS]


def test_three_late_packets_say_nothing_about_a_machine() -> None:
    account = PacketCounters(2)
    account.arrive(0, 1, 40, 4000, 5_000_000, 0)
    account.arrive(0, 1, 2, 200, 5_000_000, 500 * STEP_NS)
    account.miss(1)
    assert account.judged_ns() == STEP_NS
    assert account.lateness_ns(0.99) == inf
    account.arrive(0, 1, 1, 100, 5_000_000, 500 * STEP_NS)
    assert account.judged_ns() == 500 * STEP_NS
    account.arrive(0, 1, 956, 95600, 5_000_000, 0)
    assert account.judged_ns() == STEP_NS


def test_windows_hold_what_arrived_in_them() -> None:
    account = PacketCounters(2)
    for end_ns in (10, 20):
        account.arrive(0, 1, 3, 300, 1, 1)
        account.end_window(end_ns)
    found = [(begin_ns, packets[0, 1], size[0, 1]) for begin_ns, packets, size in account.by_window()]
    assert found == [(0, 3, 300), (10, 3, 300)]


def test_a_run_is_invalid_over_its_budget_and_says_what_to_change() -> None:
    assert invalid_because(5.0, 5.0) is None
    for late_ms in (5.1, inf):
        assert "mqtt.lateness_budget_ms" in (invalid_because(late_ms, 5.0) or "")
