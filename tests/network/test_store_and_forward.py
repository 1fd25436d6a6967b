"""Store and forward: messages wait for contacts, and what befalls them does so where they are then."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from quorbit.network.arrays import FAR_NS
from quorbit.network.delay_map import Outage
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.channel_stack import ChannelConfig, ChannelStack, channels
from quorbit.network.delivery.faults import FaultSpec, Strike
from quorbit.network.delivery.relay_buffers import RelayBuffer, Stay
from quorbit.network.delivery.store_and_forward import StoreAndForwardRules
from quorbit.network.routes.contacts import Contact
from quorbit.network.routes.precomputed_delays import Timetable
from quorbit.node.random_streams import numpy_random
from tests.network.test_contacts import SECOND_NS, both_ways, contact, plan_between

RELAYED = both_ways(contact(0, 1, 10, 20), contact(1, 2, 30, 40), contact(0, 1, 50, 60), contact(1, 2, 70, 80))
"""Satellite 0 meets 1, which meets 2 later, and the same again."""


def stack(*contacts: Contact, faults: tuple[FaultSpec, ...] = (), loss: float = 0.0, **rules: Any) -> ChannelStack:
    plan = plan_between(3, *contacts)
    storage = StoreAndForwardRules(plan, rules.pop("duration_ns", 100 * SECOND_NS), **rules)
    members = Timetable.without_routes(_Members(plan.names))
    return channels(ChannelConfig(storage=storage, faults=faults, loss=loss), members, partial(numpy_random, 1))


class _Members:
    constant = True

    def __init__(self, endpoints: tuple[str, ...]) -> None:
        self.endpoints = endpoints


def due_s(stack: ChannelStack, sent_s: float = 0.0, size_bytes: int = 100) -> float:
    """When a message from satellite 0 is at satellite 2, without light's way; a `Drop` stays as it is."""
    due_ns = stack.channel.carry_one(0, 2, size_bytes, round(sent_s * 1e9))
    return due_ns if due_ns < 0 or due_ns == FAR_NS else due_ns // 1000 / 1e6


def fault(kind: str, begin_s: float, end_s: float | None, members: tuple[int, ...], **values: float) -> FaultSpec:
    end_ns = None if end_s is None else round(end_s * 1e9)
    return FaultSpec(0, kind, (Strike(round(begin_s * 1e9), end_ns, members),), values)


def test_a_message_travels_on_at_the_next_contact() -> None:
    assert [due_s(stack(*RELAYED), sent_s) for sent_s in (0, 15, 25, 45)] == [30, 30, 70, 70]
    assert due_s(stack(*RELAYED), 65) == FAR_NS


def test_what_arrives_after_the_end_is_still_under_way() -> None:
    made = stack(*RELAYED, duration_ns=30 * SECOND_NS)
    assert due_s(made) == FAR_NS
    assert made.channel.late_bytes == [0, 0, 100]
    assert made.channel.waiting()["sat/s/1"].longest_ns == 20 * SECOND_NS - 5


def test_a_link_sends_one_message_after_the_other() -> None:
    made = stack(contact(0, 2, 10, 20, ns_per_byte=1e6), contact(0, 2, 50, 60, ns_per_byte=1e6))
    assert [due_s(made, size_bytes=4000) for _ in range(3)] == [14, 18, 54]


def test_a_partition_stops_what_was_sent_before_it() -> None:
    assert due_s(stack(*RELAYED, faults=(fault("partition", 25, 35, (2,)),))) == 35
    assert due_s(stack(*RELAYED, faults=(fault("partition", 25, 45, (2,)),))) == 70
    assert due_s(stack(*RELAYED, faults=(fault("partition", 25, None, (2,)),))) == FAR_NS


def test_what_reaches_a_crashed_replica_waits_for_it() -> None:
    down = lambda *window: ((), (), (window,))  # noqa: E731
    assert due_s(stack(*RELAYED, down=down(25 * SECOND_NS, 44 * SECOND_NS))) == 44
    assert due_s(stack(*RELAYED, down=down(25 * SECOND_NS, None))) == FAR_NS
    assert due_s(stack(*RELAYED, down=down(31 * SECOND_NS, None))) == 30


def test_what_changes_elsewhere_makes_no_message_faster() -> None:
    """It is under way from 8 to 13 s, when an outage begins that has nothing to do with it."""
    slow = contact(0, 1, 0, 90)._replace(delay_ns=5 * SECOND_NS), contact(1, 2, 0, 90)
    elsewhere = Outage(10 * SECOND_NS, 11 * SECOND_NS, links=frozenset({("sat/s/0", "sat/s/2")}))
    assert [due_s(stack(*slow, outages=outages), 8) for outages in ((), (elsewhere,))] == [13, 13]


def test_an_outage_is_not_foreseen() -> None:
    detour = both_ways(contact(0, 2, 60, 65))
    place = frozenset({"sat/s/1"})
    # At 20 s the message is at satellite 1, and stays there while that is out.
    assert due_s(stack(*RELAYED, *detour, outages=(Outage(25 * SECOND_NS, 75 * SECOND_NS, place),))) == 75
    # What has not left goes another way.
    assert due_s(stack(*RELAYED, *detour, outages=(Outage(5 * SECOND_NS, 75 * SECOND_NS, place),))) == 60
    link = frozenset({("sat/s/1", "sat/s/2")})
    assert due_s(stack(*RELAYED, outages=(Outage(25 * SECOND_NS, 33 * SECOND_NS, links=link),))) == 33


def test_an_outage_cuts_off_what_is_being_sent() -> None:
    slow = contact(0, 2, 10, 20, ns_per_byte=1e6), contact(0, 2, 50, 60, ns_per_byte=1e6)
    out = Outage(12 * SECOND_NS, 18 * SECOND_NS, links=frozenset({("sat/s/0", "sat/s/2")}))
    assert due_s(stack(*slow, outages=(out,)), size_bytes=4000) == 54


@pytest.mark.parametrize(("begin_s", "lost"), [(5, True), (25, True), (41, False)])
def test_a_loss_strikes_whatever_crosses_a_link_then(begin_s: float, lost: bool) -> None:
    made = stack(*RELAYED, faults=(fault("loss", begin_s, begin_s + 8, (2,), rate=1.0),))
    assert due_s(made) == (Drop.FAULT_LOSS if lost else 30)
    assert made.faults[0].affected == lost


def test_a_fault_has_one_chance_at_each_message() -> None:
    made = stack(*RELAYED, faults=(fault("loss", 0, None, (2,), rate=0.5),))
    lost = sum(due_s(made) == Drop.FAULT_LOSS for _ in range(400))
    assert abs(lost - 200) < 4 * 10  # two links, of which one alone strikes; four standard deviations


def test_who_is_late_may_miss_the_next_contact() -> None:
    assert due_s(stack(*RELAYED, faults=(fault("slow", 5, 15, (2,), delay_ms=35_000),))) == 70


def test_places_keep_what_they_have_room_for() -> None:
    made = stack(*RELAYED, storage_bytes=250)
    assert [due_s(made) for _ in range(3)] == [30, 30, Drop.STORAGE_FULL]
    assert due_s(made, 45) == 70  # the others have left
    assert made.channel.waiting()["sat/s/1"].most_bytes == 200


def test_what_is_too_old_is_given_up() -> None:
    assert due_s(stack(*RELAYED, lifetime_ns=31 * SECOND_NS)) == 30
    assert due_s(stack(*RELAYED, lifetime_ns=29 * SECOND_NS)) == Drop.EXPIRED
    assert due_s(stack(*RELAYED, lifetime_ns=29 * SECOND_NS, duration_ns=20 * SECOND_NS)) == FAR_NS


def test_loads_stand_where_and_when_messages_crossed() -> None:
    made = stack(*RELAYED, window_ns=SECOND_NS)
    due_s(made)
    loads = made.channel.loads()
    assert loads.links == [("sat/s/0", "sat/s/1"), ("sat/s/1", "sat/s/2")]
    assert loads.window.tolist() == [10, 30]
    assert loads.bytes.tolist() == [100, 100]


def test_who_leaves_makes_room_for_who_comes() -> None:
    storage = RelayBuffer(100)
    assert storage.try_reserve(Stay(0, 10, 60), 0)
    assert storage.try_reserve(Stay(10, 20, 60), 0)
    assert not storage.try_reserve(Stay(5, 11, 60), 0)
    assert storage.waiting().most_bytes == 60
