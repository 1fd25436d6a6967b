"""Store and forward: messages wait for contacts, and what befalls them does so where they are then."""

import random
from functools import partial
from itertools import combinations
from typing import Any
from unittest.mock import Mock

import numpy as np
import pytest

from quorbit.network.arrays import FAR_NS
from quorbit.network.delay_map import Outage
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.channel_stack import ChannelConfig, ChannelStack, channels
from quorbit.network.delivery.faults import FaultSpec, Strike
from quorbit.network.delivery.relay_buffers import RelayBuffer, Stay
from quorbit.network.delivery.store_and_forward import StoreAndForwardRules, _Outages
from quorbit.network.routes.contacts import Contact
from quorbit.network.routes.precomputed_delays import Timetable
from quorbit.node.random_streams import numpy_random
from tests.network.test_contacts import SECOND_NS, both_ways, contact, delays_between

RELAYED = both_ways(contact(0, 1, 10, 20), contact(1, 2, 30, 40), contact(0, 1, 50, 60), contact(1, 2, 70, 80))
"""Satellite 0 meets 1, which meets 2 later, and the same again."""
PASSES = [contact(0, 2, begin_s, begin_s + 10, ns_per_byte=1e6) for begin_s in (10, 40, 70)]
"""Three contacts that carry 10,000 bytes each."""


def stack(*contacts: Contact, faults: tuple[FaultSpec, ...] = (), loss: float = 0.0, **rules: Any) -> ChannelStack:
    plan = delays_between(rules.pop("nodes", 3), *contacts)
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
    assert [due_s(made, size_bytes=4000) for _ in range(3)] == [14, 18, 52]


def test_a_message_larger_than_any_contact_crosses_in_fragments() -> None:
    sizes = (10_000, 10_001, 25_000, 30_001)
    assert [due_s(stack(*PASSES), size_bytes=size) for size in sizes] == [20, 40.001, 75, FAR_NS]


def test_fragments_take_different_routes() -> None:
    """The direct contact and the contact with the relay each carry 10,000 bytes, and neither recurs."""
    made = stack(contact(0, 2, 10, 20, ns_per_byte=1e6), contact(0, 1, 30, 40, ns_per_byte=1e6), contact(1, 2, 0, 90))
    assert due_s(made, size_bytes=16_000) == 36
    assert {link: use[1] for link, use in made.channel.loads().per_link().items()} == {
        ("sat/s/0", "sat/s/2"): 10_000,
        ("sat/s/0", "sat/s/1"): 6_000,
        ("sat/s/1", "sat/s/2"): 6_000,
    }
    assert made.channel.waiting()["sat/s/0"].most_bytes == 16_000


def test_a_relay_gets_only_the_fragment_that_it_can_forward() -> None:
    made = stack(contact(0, 1, 0, 5), contact(1, 2, 10, 11, ns_per_byte=1e6), contact(0, 2, 50, 60))
    assert due_s(made, size_bytes=5000) == 50
    assert made.channel.loads().per_link()["sat/s/0", "sat/s/1"][1] == 1000


def test_a_contact_that_an_outage_prevents_splits_a_message_only_once() -> None:
    contacts = contact(0, 1, 0, 5), contact(1, 2, 10, 10.001, ns_per_byte=1e6), contact(0, 2, 50, 60)
    outage = Outage(8 * SECOND_NS, 12 * SECOND_NS, links=frozenset({("sat/s/1", "sat/s/2")}))
    made = stack(*contacts, contact(1, 2, 70, 80), outages=(outage,))
    assert due_s(made, size_bytes=5000) == 70
    assert tuple(made.channel.loads().per_link()["sat/s/0", "sat/s/1"]) == (1, 1)


def test_a_slow_link_delays_every_fragment() -> None:
    assert due_s(stack(*PASSES, faults=(fault("slow", 0, None, (2,), delay_ms=2000),)), size_bytes=25_000) == 77


def test_a_loss_during_a_later_pass_loses_the_fragmented_message() -> None:
    made = stack(*PASSES, faults=(fault("loss", 35, 55, (2,), rate=1.0),))
    assert due_s(made, size_bytes=25_000) == Drop.FAULT_LOSS


def test_after_an_outage_in_mid_pass_a_fragment_fills_the_rest_of_that_pass() -> None:
    """The 2,000 bytes from before the outage are sent again, so the first pass carries 7,000."""
    outage = Outage(12 * SECOND_NS, 13 * SECOND_NS, frozenset({"sat/s/2"}))
    assert due_s(stack(*PASSES, outages=(outage,)), size_bytes=25_000) == 78


def test_a_message_is_lost_if_its_last_fragment_expires() -> None:
    passes = contact(0, 2, 10, 20, ns_per_byte=1e6), contact(0, 2, 50, 60, ns_per_byte=1e6)
    assert due_s(stack(*passes, lifetime_ns=30 * SECOND_NS), size_bytes=15_000) == Drop.EXPIRED


def test_a_message_uses_the_idle_time_before_an_earlier_booking() -> None:
    """The first message reaches the relay at 50 s, and occupies its link until 54 s."""
    made = stack(contact(0, 1, 50, 60, delay_ns=0), contact(1, 2, 0, 90, delay_ns=0, ns_per_byte=1e6))
    assert due_s(made, size_bytes=4000) == 54
    assert made.channel.carry_one(1, 2, 1000, 10 * SECOND_NS) == 11 * SECOND_NS
    assert made.channel.carry_one(1, 2, 3000, 48 * SECOND_NS) == 55 * SECOND_NS


def random_plan(rng: np.random.Generator, nodes: int, most_ns_per_byte: int) -> list[Contact]:
    """Return one-way contacts within 1,000 ns, some with delays longer than the gap to the next contact."""
    return [
        Contact(tail, head, begin_ns, end_ns, int(rng.integers(60)), float(rng.integers(most_ns_per_byte + 1)))
        for tail, head in np.argwhere((rng.random((nodes, nodes)) < 0.4) & ~np.eye(nodes, dtype=bool)).tolist()
        for begin_ns, end_ns in np.sort(rng.choice(1000, 12, replace=False)).reshape(-1, 2).tolist()
    ]


def earliest_ns(contacts: list[Contact], source: int, target: int, sent_ns: int) -> int:
    """Return the earliest arrival by relaxing all contacts until nothing improves (Bellman-Ford)."""
    reached, before = {source: sent_ns}, None
    while reached != before:
        before = dict(reached)
        for tail, head, begin_ns, end_ns, delay_ns, _ in contacts:
            if reached.get(tail, FAR_NS) < end_ns:
                reached[head] = min(reached.get(head, FAR_NS), max(reached[tail], begin_ns) + delay_ns)
    return reached.get(target, FAR_NS)


@pytest.mark.parametrize("seed", range(5))
def test_with_infinite_rates_every_message_arrives_at_the_earliest_possible_time(seed: int) -> None:
    rng = np.random.default_rng(seed)
    contacts = random_plan(rng, 7, 0)
    channel, arrived = stack(*contacts, nodes=7).channel, 0
    for sent_ns in range(0, 1000, 8):
        source, target = rng.choice(7, 2, replace=False).tolist()
        due_ns = channel.carry_one(source, target, 10**6, sent_ns)
        assert due_ns == earliest_ns(contacts, source, target, sent_ns)
        arrived += due_ns < FAR_NS
    assert arrived > 40


@pytest.mark.parametrize("seed", range(5))
def test_under_load_no_contact_carries_more_than_its_volume_and_no_byte_is_lost(seed: int) -> None:
    rng = np.random.default_rng(seed)
    contacts = random_plan(rng, 6, 3)
    channel, crossed, delivered = stack(*contacts, nodes=6).channel, [], 0
    cross = channel.cross
    channel.cross = lambda leg, size_bytes: crossed.append((leg, size_bytes)) or cross(leg, size_bytes)
    for sent_ns in range(0, 600, 10):
        (source, target), size_bytes, first = rng.choice(6, 2, replace=False).tolist(), 80, len(crossed)
        due_ns = channel.carry_one(source, target, size_bytes, sent_ns)
        assert due_ns >= earliest_ns(contacts, source, target, sent_ns)
        if due_ns < FAR_NS:
            last_hops = [(leg.arrives_ns, size) for leg, size in crossed[first:] if leg.node == target]
            assert (max(last_hops)[0], sum(size for _, size in last_hops)) == (due_ns, size_bytes)
            delivered += len(last_hops) > 1
    assert delivered > 3
    for each in contacts:
        own = [(leg, size) for leg, size in crossed if leg.contact == each]
        assert sum(size for _, size in own) * each.ns_per_byte <= each.end_ns - each.begin_ns
        assert all(each.begin_ns <= leg.leaves_ns <= leg.sent_ns <= each.end_ns for leg, _ in own)


def test_access_jitter_applies_to_ground_links_and_not_to_fibre() -> None:
    plan = delays_between(3, contact(0, 1, 0, 90, 0), contact(1, 2, 0, 90, 0))._replace(
        names=("sat/s/0", "gs/a", "gs/b")
    )
    rules = StoreAndForwardRules(plan, 100 * SECOND_NS, jitter_ns={"gs/a": 1000, "gs/b": 10**6})
    members = Timetable.without_routes(_Members(plan.names))
    channel = channels(ChannelConfig(storage=rules), members, partial(numpy_random, 1)).channel
    assert np.mean([channel.carry_one(0, 2, 100, 0) for _ in range(400)]) == pytest.approx(1000, abs=4 * 50)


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


def off(node: int, begin_s: int, end_s: int | None) -> Outage:
    return Outage(begin_s * SECOND_NS, end_s and end_s * SECOND_NS, frozenset({f"sat/s/{node}"}))


@pytest.mark.parametrize(
    "outages",
    [
        (off(2, 5, 25),),
        (Outage(5 * SECOND_NS, 25 * SECOND_NS, links=frozenset({("sat/s/1", "sat/s/2")})),),
        (off(2, 5, 25), off(2, 90, None)),
    ],
    ids=["receiver", "last link", "receiver that fails for good later"],
)
def test_an_outage_that_meets_no_contact_changes_nothing(outages: tuple[Outage, ...]) -> None:
    assert due_s(stack(*RELAYED, outages=outages), 6) == due_s(stack(*RELAYED), 6) == 30


def test_a_message_for_a_receiver_that_is_off_avoids_a_failed_relay() -> None:
    contacts = *RELAYED, contact(0, 3, 12, 15), contact(3, 2, 45, 48)
    assert due_s(stack(*contacts, nodes=4, outages=(off(1, 5, 95), off(2, 5, 25))), 6) == 45


@pytest.mark.parametrize("windows_s", [[(5, None)], [(5, 10**6)], [(5, 50), (50, None)]], ids=str)
def test_a_message_for_a_receiver_that_never_returns_takes_no_storage_at_a_relay(windows_s) -> None:
    made = stack(*RELAYED, outages=tuple(off(2, *each) for each in windows_s))
    assert due_s(made, 6) == FAR_NS
    assert list(made.channel.waiting()) == ["sat/s/0"]


def test_an_outage_cuts_off_what_is_being_sent() -> None:
    slow = contact(0, 2, 10, 20, ns_per_byte=1e6), contact(0, 2, 50, 60, ns_per_byte=1e6)
    out = Outage(12 * SECOND_NS, 18 * SECOND_NS, links=frozenset({("sat/s/0", "sat/s/2")}))
    assert due_s(stack(*slow, outages=(out,)), size_bytes=4000) == 52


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


def pauses(every_s):
    """Return a fault like a dish's."""
    begins_ns = range(SECOND_NS // 7, 100 * SECOND_NS, round(every_s * 1e9))
    return FaultSpec(0, "slow", tuple(Strike(at_ns, at_ns + 10**6, (0,)) for at_ns in begins_ns), {"delay_ms": 50})


@pytest.mark.parametrize(("sent_s", "arrives_s"), [(0, 30), (65, FAR_NS)])
def test_a_waiting_message_is_not_routed_again_at_every_pause(sent_s, arrives_s):
    made = stack(*RELAYED, faults=(pauses(0.1),))
    made.channel.graph.route = searches = Mock(wraps=made.channel.graph.route)
    assert due_s(made, sent_s) == arrives_s
    assert searches.call_count <= 5


def arrivals_in_random_network(seed):
    rng = random.Random(seed)
    contacts = [
        contact(*pair, begin_s, begin_s + rng.randint(1, 15), ns_per_byte=1e6)
        for pair in combinations(range(4), 2)
        for begin_s in range(rng.randint(0, 30), 100, rng.randint(16, 60))
    ]
    outage = Outage(rng.randint(1, 30) * SECOND_NS, 50 * SECOND_NS, frozenset({f"sat/s/{rng.randrange(4)}"}))
    made = stack(*both_ways(*contacts), faults=(pauses(5),), nodes=4, outages=(outage,))
    return [due_s(made, sent_s, rng.choice([100, 3_000, 20_000])) for sent_s in range(0, 40, 8)]


def test_skipping_the_changes_during_a_wait_moves_no_arrival(monkeypatch):
    skipping = list(map(arrivals_in_random_network, range(30)))
    monkeypatch.setattr(_Outages, "last_change_ns", lambda *_: 0)
    assert list(map(arrivals_in_random_network, range(30))) == skipping
