"""A burst that skips links arrives as it would with an event at each, and needs few events."""

import pytest

from quorbit.network.delivery.hazards import Hazards
from tests.network.meshes import HandMade, Net, both_ways, line

S = 10**9
LONG = line(*[(1000, 1.0)] * 10)
FORK = both_ways((0, 2, 1000, 1.0), (1, 2, 1000, 1.0), *((node, node + 1, 1000, 1.0) for node in range(2, 8)))


def both(plan, sends, until_ns=3 * S, **settings):
    """Return an exact network and one that skips links, after the same `sends` of (time, source, target, size)."""
    nets = []
    for hazards in (None, Hazards(plan, plan.changes_ns(until_ns), ())):
        net = Net(plan, until_ns=until_ns, hazards=hazards, **settings)
        for number, send in enumerate(sends):
            net.send(*send, number)
            if hazards is not None:
                net.fabric.skipping.claim(*send[1:3])
        net.run(until_ns)
        assert net.missing == 0
        nets.append(net)
    return nets


def loads(net):
    found = net.fabric.loads()
    return found.links, *(column.tolist() for column in (found.link, found.window, found.messages, found.bytes))


@pytest.mark.parametrize("size_bytes", [100, 1500, 60_000])
def test_an_idle_route_takes_one_event(size_bytes):
    exact, fast = both(HandMade(11, LONG), [(0, 0, 10, size_bytes)])
    assert fast.got == exact.got != []
    assert exact.clock.scheduled - fast.clock.scheduled == 9
    assert loads(fast) == loads(exact)


def test_routes_that_meet_queue_there_and_nowhere_after_it():
    exact, fast = both(HandMade(9, FORK), [(0, 0, 8, 9000), (0, 1, 8, 9000), (0, 0, 8, 9000), (0, 1, 8, 9000)])
    assert fast.times_ns[-1] == exact.times_ns[-1] > 4 * 9000
    assert fast.clock.scheduled < exact.clock.scheduled - 12


def test_a_released_route_no_longer_stops_others():
    def events(release):
        plan = HandMade(9, FORK)
        net = Net(plan, until_ns=S, hazards=Hazards(plan, (), ()))
        net.fabric.skipping.claim(1, 8)
        if release:
            net.fabric.skipping.release(1, 8)
        net.send(0, 0, 8, 100)
        assert len(net.run(S)) == 1
        return net.clock.scheduled

    assert events(release=False) - events(release=True) == 1


def test_a_slower_link_queues():
    plan = HandMade(5, line((1000, 1.0), (1000, 1.0), (1000, 5.0), (1000, 5.0)))
    exact, fast = both(plan, [(0, 0, 4, 9000)] * 3)
    assert fast.got == exact.got


def test_after_a_slow_link_a_burst_stays_whole_and_ends_with_its_last_packet():
    plan = HandMade(5, line((1000, 50.0), (1000, 1.0), (1000, 1.0), (1000, 10.0)))
    exact, fast = both(plan, [(0, 0, 4, 60_000)])
    assert fast.got == exact.got
    assert fast.clock.scheduled < exact.clock.scheduled / 10


def test_a_whole_burst_does_not_overflow_a_buffer_that_its_packets_would_pass():
    plan = HandMade(4, both_ways((0, 2, 1000, 50.0), (1, 2, 1000, 50.0), (2, 3, 1000, 10.0)))
    exact, fast = both(plan, [(0, 0, 3, 9000), (0, 1, 3, 9000)], buffer_bytes=lambda kind: 10_000)
    assert len(fast.got) == len(exact.got) == 2
    assert fast.link(2, 3).messages > 2


@pytest.mark.parametrize("vanished", ["lost", "rerouted"])
def test_a_link_that_vanishes_ahead_of_a_skipping_burst_loses_it(vanished):
    broken = {ends: link for ends, link in LONG.items() if set(ends) != {5, 6}}
    exact, fast = both(HandMade(11, LONG, (6000, broken)), [(0, 0, 10, 100), (0, 0, 3, 100)], vanished=vanished)
    assert fast.got == exact.got
    assert fast.fabric.counters.drops == exact.fabric.counters.drops
    assert exact.fabric.counters.drops.total() == 1


def test_a_burst_meets_the_delays_that_links_have_when_it_gets_there():
    exact, fast = both(HandMade(11, LONG, (6000, line(*[(3000, 1.0)] * 10))), [(0, 0, 10, 100)])
    assert fast.got == exact.got == [(6 * 1100 + 4 * 3100, 10, 0)]


@pytest.mark.parametrize("sent_ns", [0, 3000], ids=["under way", "sent later"])
def test_a_burst_takes_a_shorter_route_that_appears_ahead_of_it(sent_ns):
    shorter = LONG | both_ways((0, 5, 1000, 1.0), (5, 10, 1000, 1.0))
    exact, fast = both(HandMade(11, LONG, (2500, shorter)), [(sent_ns, 0, 10, 100)])
    assert fast.got == exact.got
    assert loads(fast) == loads(exact)
    assert fast.link(5, 10).messages == 1


def test_loads_fall_into_the_windows_in_which_links_are_crossed_and_end_with_the_run():
    exact, fast = both(HandMade(11, LONG), [(S - 5000, 0, 10, 100), (3 * S - 5000, 0, 10, 100)])
    assert loads(fast) == loads(exact)
    assert set(loads(fast)[2]) == {0, 1, 2}


def test_a_link_with_jitter_is_not_skipped():
    exact, fast = both(HandMade(11, LONG, jitter_ns=500), [(0, 0, 10, 100)])
    assert fast.got == exact.got


def test_hazards_are_the_links_that_vanish_within_the_time():
    short = line((1000, 1.0), (1000, 1.0))
    plan = HandMade(3, short, (100, line((1000, 1.0))), (200, short), (300, {}))
    hazards = Hazards(plan, [100, 200, 300], ())
    assert hazards.between(0, 99) == hazards.between(100, 299) == frozenset()
    assert hazards.between(0, 100) == hazards.between(99, 299) == {(1, 2), (2, 1)}
    assert hazards.between(0, 300) == short.keys()


def test_idle_links_get_only_the_latest_change_before_a_message():
    detour = LONG | both_ways((0, 5, 1000, 1.0))
    plan = HandMade(11, LONG, (S, detour), (2 * S, line(*[(3000, 1.0)] * 10)))
    exact, fast = both(plan, [(0, 0, 10, 100), (2 * S + 1, 0, 10, 100)])
    assert fast.times_ns == exact.times_ns == [11_000, 2 * S + 31_001]
    assert len(exact.fabric.wiring.free_ns) == len(detour)
    assert len(fast.fabric.wiring.free_ns) == len(LONG)


def test_a_link_that_vanishes_for_a_while_loses_its_queue_of_light_messages():
    plan = HandMade(11, LONG, (100, {}), (200, LONG))
    net = Net(plan, until_ns=S, hazards=Hazards(plan, [100, 200], ()))
    net.link(0, 1).free_ns = 5000
    net.send(300, 0, 1, 100)
    assert net.run(S) == [(1400, 1, None)]
