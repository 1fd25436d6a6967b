"""Busy connections get equal shares of their host's uplink, and each keeps its order, under every network model.

A host in London sends to three in New York. Its uplink carries 1 kB per ms.
"""

import random
from functools import cache, partial

import pytest

from quorbit import simulate
from quorbit.bounds.run_setup import setup_of
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.channel_stack import channels
from quorbit.network.delivery.forwarding import UNDER_WAY, Direct
from quorbit.network.delivery.meter import Meter
from quorbit.network.model import DeliveryParts
from quorbit.network.transport.shared_uplinks import SharedUplinks
from quorbit.node.protocol_registry import load_protocol
from quorbit.world.build import build_world
from tests.cases import validated
from tests.ideal import make_scenario

MS, KB = 10**6, 1000
TABLES = {
    "duration_s": 30,
    "consensus": {"protocol": "pbft"},
    "committee": [{"on": "terrestrial", "cities": each, "uplink_mbps": 8} for each in ({"London": 1}, {"New York": 3})],
    "network": {"transport": {"kind": "tcp", "warm": True, "initial_window": 10_000}},
}
each_model = pytest.mark.parametrize("model", validated(["latency", "full", "links"]))


def fault(kind, replica, window_s):
    return f'fault=[{{kind="{kind}", target="replica/{replica}", window_s={window_s}}}]'


@cache
def setup_for(*settings):
    return setup_of(build_world(make_scenario(TABLES, settings), warn=False), load_protocol("pbft"))


class Run:
    """Host 0 sends each of `sends`, which are (ms, target, bytes). `left_ms` has their arrivals, less the delay."""

    def __init__(self, model, sends, *settings, until_ms=30_000, shared=True):
        setup, clock = setup_for(f"network.model={model}", *settings), VirtualClock()
        conditions, delays = setup.config.conditions, setup.world.all_delays
        self.left_ms, self.due_ns, self.lost, self.meter = {}, {}, {}, Meter(4)
        stack = channels(conditions, delays, setup.config.rng, SharedUplinks(4, clock) if shared else None)
        direct = partial(Direct, clock, meter=self.meter)
        parts = clock, stack.channel, direct, random.Random(1), self.meter, self.note_loss, stack.connections
        delivery = setup.world.network.delivery(DeliveryParts(*parts, host_limits=conditions.host_limits))

        def arrive(number, now_ns):
            self.left_ms[number] = (now_ns - delays.at(0).delay_ns[0, 1]) / MS

        def send(number, now_ns):
            self.due_ns[number] = delivery.forwarding.carry_one(0, *sends[number][1:], number, [arrive] * 4, now_ns)

        for number, (at_ms, *_) in enumerate(sends):
            clock.at(round(at_ms * MS), send, number)
        clock.run(until_ms * MS, 10**6)
        self.copies, self.connections = delivery.usage(clock.now_ns).copies, stack.connections
        assert self.copies.sent == sum(self.copies[1:]) == len(sends)
        assert self.copies.delivered == len(self.left_ms)

    def note_loss(self, number, reason, now_ns):
        self.lost[number] = reason, now_ns / MS


def near(expected, model=None):
    """Pass the `model` if a share is withdrawn. Under `links`, the burst that had it still leaves, in up to 22 ms."""
    return pytest.approx(expected, abs=25 if model == "links" else 3)


@pytest.mark.parametrize("begin_ns", [0, 3 * 10**16], ids=["at once", "after a year"])
def test_flows_end_as_under_round_robin_in_small_steps(begin_ns):
    rng, clock, done_ms = random.Random(1), VirtualClock(), {}
    uplinks = SharedUplinks(1, clock)
    flows = [(rng.randrange(5000), rng.randrange(1, 600)) for _ in range(20)]

    def note(number, now_ns):
        done_ms[number] = (now_ns - begin_ns) / MS

    for number, (at_ms, _) in enumerate(flows):
        clock.at(begin_ns + at_ms * MS, lambda each, _: uplinks.serve(0, flows[each][1], MS, note, each), number)
    assert not clock.run(begin_ns + 10**12, 1000)
    unsent, expected_ms = {number: size for number, (_, size) in enumerate(flows)}, {}
    for now_ms in range(10_000):
        busy = [number for number, size in unsent.items() if size > 1e-9 and flows[number][0] <= now_ms]
        for number in busy:
            unsent[number] -= 1 / len(busy)
            expected_ms[number] = now_ms + 1
    assert done_ms == near(expected_ms)


@each_model
def test_a_later_copy_gets_an_equal_share_at_once(model):
    run = Run(model, [(0, 1, 1000 * KB), (200, 2, 300 * KB)])
    assert run.left_ms == near({0: 1300, 1: 800})
    assert run.connections.counters.added_ns[True] / MS == near(300 + 300)
    assert run.connections.uplinks.use(10**10).waited_ns[0] / MS == near(1300 + 600)


@each_model
@pytest.mark.parametrize("kind", ["tcp", "quic"])
def test_a_connection_has_one_share_and_keeps_its_order(model, kind):
    sends = [(0, 1, 200 * KB), (1, 1, 100), (2, 1, 200 * KB), (3, 1, 100), (0, 2, 300 * KB)]
    run = Run(model, sends, f"network.transport.kind={kind}")
    assert run.left_ms == near({0: 400, 1: 400, 4: 600, 2: 700, 3: 700})
    assert list(run.left_ms) == [0, 1, 4, 2, 3]


@each_model
def test_a_copy_in_slow_start_leaves_its_share_to_the_others(model):
    settings = "network.transport.initial_window=1", "network.transport.warm=false"
    alone, both = (Run(model, [(0, target, 20 * KB) for target in some], *settings) for some in ([1], [1, 2]))
    assert alone.left_ms[0] > 250
    assert both.left_ms[0] == pytest.approx(alone.left_ms[0], abs=12)


@each_model
def test_votes_pass_the_blocks_of_other_connections_and_delay_them(model):
    run = Run(model, [(0, 1, 500 * KB), *((30 * turn, 2, KB) for turn in range(1, 11))])
    assert run.left_ms == near({0: 510} | {turn: 30 * turn + 1 for turn in range(1, 11)})
    assert (run.due_ns[1] == UNDER_WAY) == (model == "links"), "only votes with a known arrival can be batched"


@each_model
def test_a_flood_of_single_packets_leaves_a_block_its_share(model):
    flood = [(1 + turn / 2, 2 + turn % 2, 1400) for turn in range(400)]
    assert 150 <= Run(model, [(0, 1, 50 * KB), *flood]).left_ms[0] < 300


@each_model
def test_bytes_that_fill_up_a_packet_take_their_time_too(model):
    assert Run(model, [(0, 1, 2 * KB)] * 50).left_ms[49] == near(100)


@each_model
def test_a_cut_frees_the_share_and_the_rest_follows_after_the_backoff(model):
    run = Run(model, [(0, 1, 1000 * KB), (0, 2, 1000 * KB)], fault("partition", 1, [1, 6]))
    (silence,) = run.connections.counters.silences.among(4, 30 * 10**9)
    assert run.left_ms[1] == near(1500, model)
    assert silence.until_ns / MS > 9000, "the pauses double"
    assert 500 < run.left_ms[0] - silence.until_ns / MS < 1200


@each_model
def test_a_crash_of_the_receiver_frees_the_share_and_loses_the_copy(model):
    run = Run(model, [(0, 1, 1000 * KB), (0, 2, 1000 * KB)], fault("crash", 1, [1.5, 1.6]))
    assert run.left_ms == near({1: 1750}, model)
    assert run.lost == {0: ("reset", 1500)}
    assert run.connections.counters.messages == [0, 1]


@each_model
def test_a_restarted_sender_has_an_empty_uplink(model):
    sends = [(0, 1, 3000 * KB), (0, 2, 3000 * KB), (2000, 1, 500 * KB)]
    run, alone = (Run(model, some, fault("crash", 0, [1, 2])) for some in (sends, sends[2:]))
    assert run.left_ms == near({2: alone.left_ms[0]})


@each_model
def test_only_what_has_left_is_counted(model):
    run = Run(model, [(0, target, 2000 * KB) for target in (1, 2, 3)], until_ms=3500)
    assert run.copies.under_way == 3
    assert run.connections.counters.messages == [0, 0]
    assert run.connections.uplinks.use(3500 * MS).sent_bytes[0] == near(3500 * KB)
    assert (run.meter.sent[0], run.meter.peaks()[0]) == pytest.approx((3500 * KB, 1000 * KB), rel=0.03)


def test_a_connection_on_a_slow_route_leaves_the_rest_to_the_others():
    capped = "network.terrestrial_rate_of=connection", "network.terrestrial_rate_gbps=0.006"
    run = Run("latency", [(0, 1, 1500 * KB), (1600, 2, 3000 * KB)], *capped)
    # Alone, it has sent 1,200 kB at 6 Mbit/s. The other 300 kB get 4.
    assert run.left_ms[0] == pytest.approx(2200, abs=80)
    assert run.left_ms[1] == pytest.approx(2200 + 2700 / 0.75, abs=80)


def test_links_that_are_faster_than_the_uplink_drop_nothing():
    narrow = "network.terrestrial_rate_gbps=0.016", "network.isl_buffer_mb=0.05"
    run = Run("full", [(0, target, 500 * KB) for target in (1, 2, 3)], *narrow)
    assert max(run.left_ms.values()) == near(1500)
    assert run.connections.counters.retransmitted_bytes == 0


@each_model
def test_a_loss_that_begins_during_a_flight_hits_its_rest(model):
    loss = 'fault=[{kind="loss", target="replica/1", window_s=[0.5, 9], rate=0.99}]'
    assert Run(model, [(0, 1, 1000 * KB)], loss).left_ms[0] > 9000


@each_model
def test_single_packets_leave_one_after_another(model):
    run = Run(model, [(0, target, KB) for target in (1, 2, 3)])
    assert run.left_ms == pytest.approx({0: 1, 1: 2, 2: 3}, abs=0.01)


@each_model
def test_a_short_copy_does_not_wait_for_all_of_a_longer_one(model):
    assert Run(model, [(0, 1, 20 * KB), (0, 2, 3 * KB)]).left_ms == near({0: 23, 1: 6})


@pytest.mark.parametrize("shared", [True, False], ids=["shared", "simpler rule"])
def test_a_tiny_quic_message_stays_behind_a_block_that_the_links_delay(shared):
    settings = "network.transport.kind=quic", "network.terrestrial_rate_gbps=1"
    run = Run("full", [(0, 2, 100 * KB), (0, 1, 100 * KB), (1, 1, 10)], *settings, shared=shared)
    assert list(run.left_ms)[-1] == 2


@each_model
@pytest.mark.parametrize("window", [10, 10_000], ids=["merged flights", "one flight"])
def test_a_delay_that_begins_during_a_flight_hits_its_rest(model, window):
    slow = 'fault=[{kind="slow", target="replica/1", window_s=[2], delay_ms=500}]'
    sends, settings = [(1000, target, 600 * KB) for target in (1, 2)], f"network.transport.initial_window={window}"
    plain, delayed = Run(model, sends, settings), Run(model, sends, settings, slow)
    assert delayed.left_ms[0] - plain.left_ms[0] == pytest.approx(500, abs=50)


@pytest.mark.validate
@pytest.mark.parametrize("model", ["full", "links"])
def test_a_fault_adds_its_delay_to_the_wait_for_a_link(model):
    """The packets' headers make a link of the uplink's rate fall behind by 108 ms."""
    sends, narrow = [(0, 1, 3000 * KB)], "network.terrestrial_rate_gbps=0.008"
    slow = 'fault=[{kind="slow", target="replica/1", delay_ms=500}]'
    assert Run(model, sends, narrow).left_ms[0] == near(3108)
    assert Run(model, sends, narrow, slow).left_ms[0] == near(3608)


@pytest.mark.validate
def test_direct_broadcasts_take_as_long_without_queues_as_with_them():
    cities = {"London": 2, "New York": 1, "Tokyo": 1, "Sydney": 1}
    tables = {
        "duration_blocks": 6,
        "consensus": {"protocol": "tendermint", "delta_ms": 2000},
        "committee": [{"on": "terrestrial", "cities": cities, "uplink_mbps": 10}],
        "workload": {"block_bytes": 200 * KB},
        "network": {"transport": {"kind": "tcp", "warm": True}},
    }
    plain, full = (simulate(make_scenario(tables, [f"network.model={model}"])) for model in ("latency", "full"))
    assert plain.consensus.finality_ms.p50 == pytest.approx(full.consensus.finality_ms.p50, rel=0.01)
