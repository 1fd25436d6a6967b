"""Compact messages: the header at once, what is missing on request, to the byte."""

import random
from collections.abc import Sequence
from typing import Any

import numpy as np
import pytest

from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.forwarding import UNDER_WAY
from quorbit.network.spreading import DISSEMINATIONS, delays_needed
from quorbit.network.spreading.compact import Compact, CompactRules
from quorbit.network.spreading.gossip import GossipRules
from quorbit.network.spreading.shreds import ShredRules
from tests.network.spreading import Line, Party, steady

MS = 1_000_000
WHOLE, LEFT_OUT = 1_000, 900
HEADER = WHOLE - LEFT_OUT
SURE = CompactRules(misses=1.0, missing=(0.5,))
KNOWS_ALL = CompactRules()


def carry(
    line: Line,
    rules: Sequence[CompactRules | None],
    source: int,
    targets: Sequence[int],
    left_out_bytes: int = LEFT_OUT,
) -> tuple[list[tuple[int, int]], list[int]]:
    """(who took it and when, what the transport said) of one message."""
    party = Party(len(rules), line)
    compact = Compact(party.transport, lambda parcel, size_bytes: (size_bytes - left_out_bytes, left_out_bytes), rules,
                      random.Random(1))  # fmt: skip
    taken: list[tuple[int, int]] = []

    def action(member: int) -> Any:
        return lambda parcel, now_ns: taken.append((member, now_ns // MS))

    actions = [action(member) for member in range(len(rules))]
    due_ns = compact.carry(source, np.array(targets, dtype=np.int64), WHOLE, "news", actions, 0)
    party.run()
    return taken, due_ns.tolist()


def test_who_knows_every_transaction_has_the_message_with_its_header() -> None:
    line = steady(10 * MS)
    assert carry(line, [KNOWS_ALL] * 3, 0, [1, 2]) == ([(1, 10), (2, 10)], [UNDER_WAY, UNDER_WAY])
    assert [size for _, _, size, _ in line.sent] == [HEADER, HEADER]


def test_who_lacks_some_asks_whoever_sent_it_and_waits() -> None:
    """Header, request, the missing half: three passages."""
    line = steady(10 * MS)
    assert carry(line, [KNOWS_ALL, SURE], 0, [1])[0] == [(1, 30)]
    assert line.sent == [(0, 1, HEADER, 0), (1, 0, 64, 10 * MS), (0, 1, LEFT_OUT // 2, 20 * MS)]


def test_who_has_no_part_in_it_sends_and_takes_whole_messages() -> None:
    """A message is compact where both ends can, and only there."""
    line = steady(10 * MS)
    taken, due_ns = carry(line, [KNOWS_ALL, None, KNOWS_ALL], 0, [1, 2])
    assert sorted(taken) == [(1, 10), (2, 10)]
    assert due_ns == [10 * MS, UNDER_WAY]
    assert {(target, size) for _, target, size, _ in line.sent} == {(1, WHOLE), (2, HEADER)}
    line = steady(10 * MS)
    assert carry(line, [None, KNOWS_ALL], 0, [1]) == ([(1, 10)], [10 * MS])
    assert [size for _, _, size, _ in line.sent] == [WHOLE]


@pytest.mark.parametrize(
    ("name", "lacking"), [("unicast", False), ("unicast", True), ("gossip", False), ("gossip", True), ("shreds", False)]
)
def test_a_broadcast_may_take_as_many_delays_as_its_way_says(name: str, lacking: bool) -> None:
    """And no more, where all are peers: Δ is drawn, and checked, by it."""
    party, size_bytes = Party(12, steady(MS)), 100_000
    compact = Compact(party.transport, lambda parcel, size: (HEADER, size - HEADER), [SURE] * 12, random.Random(1))
    medium = party.medium(compact=compact if lacking else None)
    rules = {"gossip": GossipRules(push=2, lazy=16), "shreds": ShredRules()}
    way = DISSEMINATIONS[name](medium, *((rules[name], random.Random(1)) if name in rules else ()))
    party.spread(way, size_bytes=size_bytes)
    party.run()
    assert max(party.got_ns) == delays_needed(name, lacking) * MS


@pytest.mark.parametrize(("source", "copies"), [(0, 2), (1, 0)])
def test_what_was_spared_is_counted_for_copies_that_went_compactly(source: int, copies: int) -> None:
    """Three members take compact messages, one has no part in them; what is asked for afterwards changes nothing."""
    line = steady(MS)
    rules = [KNOWS_ALL, None, SURE, KNOWS_ALL]
    party = Party(len(rules), line)
    compact = Compact(party.transport, lambda parcel, size: (HEADER, LEFT_OUT), rules, random.Random(1))
    others = np.delete(np.arange(len(rules)), source)
    compact.carry(source, others, WHOLE, "news", [lambda parcel, now_ns: None] * len(rules), 0)
    spared_bytes = compact.spared_bytes(source, others, WHOLE, "news")
    assert sum(size for _, _, size, _ in line.sent) == WHOLE * len(others) - spared_bytes
    party.run()
    assert compact.spared_bytes(source, others, WHOLE, "news") == copies * LEFT_OUT


@pytest.mark.parametrize("able", [KNOWS_ALL, None])
def test_single_copies_go_as_those_among_many(able: CompactRules | None) -> None:
    line = steady(10 * MS)
    party = Party(2, line)
    compact = Compact(party.transport, lambda parcel, size: (HEADER, LEFT_OUT), [KNOWS_ALL, able], random.Random(1))
    taken: list[int] = []
    action = lambda parcel, now_ns: taken.append(now_ns)  # noqa: E731
    due_ns = compact.carry_few(0, (1,), WHOLE, "news", [action, action], 0)[0]
    party.run()
    assert taken == [10 * MS]
    assert due_ns == (UNDER_WAY if able else 10 * MS)
    assert [size for _, _, size, _ in line.sent] == [HEADER if able else WHOLE]


def test_what_leaves_nothing_out_goes_as_it_is() -> None:
    line = steady(10 * MS)
    assert carry(line, [SURE] * 2, 0, [1], left_out_bytes=0) == ([(1, 10)], [10 * MS])
    assert [size for _, _, size, _ in line.sent] == [WHOLE]


def test_a_header_that_is_lost_is_said_to_be_lost() -> None:
    assert carry(Line(lambda source, targets, size: -1), [KNOWS_ALL] * 2, 0, [1]) == ([], [Drop.LOSS])


def test_misses_come_as_often_as_they_should_and_their_sizes_are_drawn() -> None:
    n = 4_001
    line = steady(MS)
    rules = CompactRules(misses=0.27, missing=(0.1, 0.1, 0.4))
    taken, _ = carry(line, [rules] * n, 0, range(1, n))
    assert len(taken) == n - 1
    asked = sum(size == rules.request_bytes for _, _, size, _ in line.sent)
    assert asked / (n - 1) == pytest.approx(0.27, abs=0.02)
    answers = [size for _, _, size, _ in line.sent if size in (90, 360)]
    assert len(answers) == asked
    assert answers.count(360) / asked == pytest.approx(1 / 3, abs=0.04)


def test_one_that_never_misses_is_seen() -> None:
    """The mutant of the above: no request, and no third passage."""
    line = steady(MS)
    taken, _ = carry(line, [KNOWS_ALL, CompactRules(misses=0.0, missing=(0.5,))], 0, [1])
    assert taken != [(1, 3)]
    assert len(line.sent) == 1


def send_in_turn(rules: Sequence[CompactRules | None], copies: Sequence[tuple[int, int, int]], **more: Any) -> Line:
    """Send one block as each (source, target, time in ms), with a delay of 10 ms."""
    party = Party(len(rules), steady(10 * MS))
    compact = Compact(party.transport, lambda parcel, size: (HEADER, LEFT_OUT), rules, random.Random(1), **more)

    def send(copy: tuple[int, int], now_ns: int) -> None:
        compact.carry_few(copy[0], copy[1:], WHOLE, "news", party.receivers(), now_ns)

    for source, target, at_ms in copies:
        party.clock.at(at_ms * MS, send, (source, target))
    party.run()
    return party.line


def requests(line: Line) -> list[tuple[int, int]]:
    return [(source, target) for source, target, size, _ in line.sent if size == SURE.request_bytes]


def test_a_host_lacks_the_same_transactions_whichever_peer_sends_the_block() -> None:
    hosts = range(3, 203)
    rules = [CompactRules(misses=0.6, missing=(0.2, 0.4, 0.5))] * hosts.stop
    line = send_in_turn(rules, [(peer, host, peer) for peer in range(3) for host in hosts])
    replies = [
        {(target, size) for source, target, size, _ in line.sent if source == peer and size != HEADER}
        for peer in range(3)
    ]
    assert replies[0] == replies[1] == replies[2]
    assert len(replies[0]) / len(hosts) == pytest.approx(0.6, abs=0.1)


@pytest.mark.parametrize(
    ("first", "copies", "asked"),
    [
        (SURE, [(0, 1, 0), (2, 1, 21)], [(1, 0)]),
        (SURE, [(0, 1, 0), (2, 1, 19)], [(1, 0), (1, 2)]),
        (SURE, [(0, 1, 0), (1, 0, 30)], [(1, 0)]),
        (None, [(0, 1, 0), (2, 1, 1)], []),
    ],
    ids=["completed", "still incomplete", "its own", "received in full"],
)
def test_a_host_requests_nothing_for_a_block_that_it_has(first, copies, asked) -> None:
    assert requests(send_in_turn([first, SURE, SURE], copies)) == asked


def test_a_block_that_arrived_while_its_receiver_was_down_is_still_lacking() -> None:
    answers = iter([False])
    line = send_in_turn([None, SURE, SURE], [(0, 1, 0), (2, 1, 1)], up=lambda member: next(answers, True))
    assert requests(line) == [(1, 2)]
