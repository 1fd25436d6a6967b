"""The `full` model sends a light message in one step, and any other as `links` does.

Each test hands the same messages to both models, between 20 satellites of Iridium.
"""

from collections import Counter
from functools import cache, partial
from itertools import accumulate, pairwise

import numpy as np
import pytest

from quorbit.bounds.run_setup import setup_of
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.channel_stack import channels
from quorbit.network.delivery.forwarding import UNDER_WAY, Direct
from quorbit.network.delivery.in_flight import ignore_drop
from quorbit.network.delivery.time_order import InTimeOrder
from quorbit.network.model import DeliveryParts
from quorbit.network.transport.rules import TransportRules
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.random_streams import python_random
from quorbit.world.build import build_world
from tests.ideal import make_scenario

MS, S, N = 10**6, 10**9, 20
TABLES = {
    "duration_s": 10,
    "constellation": "iridium",
    "consensus": {"protocol": "pbft", "delta_ms": 5000},
    "committee": [{"on": "s1", "select": "random", "count": N}],
    "network": {"isl_rate_gbps": 0.1, "update_interval_s": float("inf"), "transport": {"kind": "tcp", "warm": True}},
}


@cache
def setup_for(*settings):
    return setup_of(build_world(make_scenario(TABLES, settings), warn=False), load_protocol("pbft"))


class Run:
    """Sends each of `sends`, which are (time, source, targets, size), and notes the arrivals by (number, target)."""

    def __init__(self, model, sends, *settings, out_of_order=False, early_ns=0):
        setup, clock = setup_for(f"network.model={model}", *settings), VirtualClock()
        config, self.arrived_ns, self.foreseen_ns, self.world = setup.config, {}, {}, setup.world
        stack = channels(config.conditions, setup.world.all_delays, config.rng)
        parts = DeliveryParts(
            clock,
            stack.channel,
            partial(Direct, clock),
            python_random(1, "jitter"),
            connections=stack.connections,
            faults=stack.faults.values(),
            host_limits=config.conditions.host_limits,
        )
        delivery = setup.world.network.delivery(parts)
        forwarding = InTimeOrder(delivery.forwarding, clock, 0, ignore_drop) if out_of_order else delivery.forwarding
        actions = [partial(self.note, target) for target in range(len(setup.world.hosts))]

        def send(number, _):
            at_ns, source, targets, size_bytes = sends[number]
            due_ns = forwarding.carry(source, np.array(targets), size_bytes, number, actions, at_ns)
            self.foreseen_ns |= {(number, each): ns for each, ns in zip(targets, due_ns.tolist(), strict=True)}

        for number, (at_ns, *_) in enumerate(sends):
            clock.at(max(0, at_ns - early_ns), send, number)
        clock.run(10 * S, 10**7)
        self.usage = delivery.usage(10 * S)
        assert self.usage.copies.sent == sum(self.usage.copies[1:]) == len(self.foreseen_ns)

    def note(self, target, number, now_ns):
        self.arrived_ns[number, target] = now_ns

    @property
    def light(self):
        return {copy for copy, due_ns in self.foreseen_ns.items() if due_ns != UNDER_WAY}


def compare(sends, *settings, within_ns=0.2 * MS, **how):
    """Return the run under `full`, whose copies must arrive as under `links`."""
    full, exact = (Run(model, sends, *settings, **how) for model in ("full", "links"))
    assert exact.arrived_ns
    assert full.arrived_ns == pytest.approx(exact.arrived_ns, abs=within_ns)
    if max(size_bytes for *_, size_bytes in sends) <= 1448:  # `links` counts the bursts of a larger one
        assert full.usage.loads.per_link() == exact.usage.loads.per_link()
    return full


def others(source):
    return [each for each in range(N) if each != source]


def long_route():
    """Return the receiver that is most hops from replica 0, and the names along the route."""
    snapshot = setup_for("network.model=full").world.delays.at(0)
    target = int(snapshot.hops[0].argmax())
    return target, snapshot.routes.path(0, target)


@pytest.mark.parametrize(("kind", "header_bytes", "segment_bytes"), [("tcp", 52, 1448), ("quic", 68, 1160)])
@pytest.mark.parametrize("model", ["links", "full"])
def test_packets_have_headers_and_each_hop_waits_for_one_packet(model, kind, header_bytes, segment_bytes):
    target, path = long_route()
    run = Run(model, [(0, 0, [target], 2 * segment_bytes)], f"network.transport.kind={kind}")
    packet_bytes = segment_bytes + header_bytes
    assert TransportRules(kind).packet_bytes == packet_bytes
    assert [use.bytes for use in run.usage.links.values()] == [2 * packet_bytes] * (len(path) - 1)
    sending_ns = run.arrived_ns[0, target] - run.world.delays.at(0).delay_ns[0, target]
    assert sending_ns == pytest.approx(len(path) * packet_bytes * 80, abs=packet_bytes * 80 * (kind == "quic") + 2)


@pytest.mark.parametrize("targets", [[5], [3, 9, 14], others(0)], ids=["one", "few", "all"])
@pytest.mark.parametrize("size_bytes", [120, 1400])
def test_a_light_message_knows_its_arrival_when_it_is_sent(targets, size_bytes):
    run = compare([(0, 0, targets, size_bytes)], within_ns=len(targets) * size_bytes * 80 / 3)
    assert run.foreseen_ns == run.arrived_ns


@pytest.mark.parametrize("targets", [[3, 9, 14], others(0)], ids=["few", "all"])
def test_a_block_is_not_light_and_a_vote_stays_behind_it(targets):
    sends = [(0, 0, targets, 120), (MS, 0, targets, 300_000), (2 * MS, 0, targets, 120), (5 * S, 0, targets, 120)]
    run = compare([*sends, (5 * S + MS, 0, targets, 300_000)], within_ns=MS)
    assert {number for number, _ in run.light} == {0, 3}
    assert all(run.arrived_ns[2, each] >= run.arrived_ns[1, each] for each in targets)


def test_a_vote_stays_behind_a_light_block_on_a_cold_connection():
    sends = [(0, 0, others(0), 120), (MS, 0, others(0), 100_000), (2 * MS, 0, others(0), 120)]
    run = compare(sends, "network.isl_rate_gbps=100", "network.transport.warm=false")
    assert len(run.light) == 3 * (N - 1)


@pytest.mark.parametrize("receivers", [3, N - 1], ids=["few", "all"])
def test_votes_that_would_congest_links_stop_being_light(receivers):
    """One replica's votes are light even on these links. All replicas' are not, though they are spread over time."""
    sends = [(number * MS // 2, number % N, others(number % N)[:receivers], 120) for number in range(60)]
    run = compare(
        sends, "network.isl_rate_gbps=0.006" if receivers > 3 else "network.isl_rate_gbps=0.0015", within_ns=9 * MS
    )
    assert {(0, each) for each in range(1, receivers + 1)} <= run.light
    assert len(run.light) < 0.8 * len(run.arrived_ns)


@pytest.mark.parametrize("to_all", [False, True], ids=["one", "all"])
def test_a_vote_that_would_meet_a_long_queue_is_not_light(to_all):
    routes = setup_for("network.model=full").world.delays.at(0).routes
    leader = routes.endpoints[0]
    voter, target = next((a, b) for a in others(0) for b in others(a) if leader in routes.path(a, b)[1:-1])
    sends = [(0, 0, others(0), 400_000), (50 * MS, voter, others(voter) if to_all else [target], 120)]
    run = compare(sends, "network.transport.restart_after_idle=false", within_ns=6 * MS)
    assert (1, target) not in run.light
    assert bool(run.light) == to_all


@pytest.mark.parametrize("to_all", [False, True], ids=["one", "all"])
@pytest.mark.parametrize("kind", ["outage", "blackhole"])
def test_a_message_is_lost_where_its_route_fails_while_it_is_under_way(kind, to_all):
    target, path = long_route()
    fault = f'fault=[{{kind="{kind}", target="{path[-2]}", window_s=[1, 1.1]}}]'
    targets = others(0) if to_all else [target]
    run = compare([(0, 0, targets, 120), (S - 5 * MS, 0, targets, 120)], fault)
    assert (0, target) in run.light
    assert (1, target) not in run.light
    assert any(number == 1 for number, _ in run.light) == to_all
    # An outage makes the others choose new routes, but a blackhole does not.
    assert kind == "outage" or run.arrived_ns[1, target] > S + 200 * MS


@pytest.mark.parametrize("kind", ["partition", "crash"])
def test_nothing_is_light_to_a_replica_that_is_cut_off_or_down(kind):
    fault = f'fault=[{{kind="{kind}", target="replica/4", window_s=[1, 2]}}]'
    run = compare([(1500 * MS, 0, others(0), 120), (1500 * MS, 1, [4, 5], 120), (9 * S, 0, others(0), 120)], fault)
    assert run.foreseen_ns.keys() - run.light == {(0, 4), (1, 4)}


def test_a_slow_uplink_makes_a_large_message_heavy_and_delays_small_ones_alike():
    sends = [(0, 0, others(0), 120), (S, 0, others(0), 5000)]
    run = compare(sends, "network.isl_rate_gbps=100", "committee.0.uplink_mbps=2")
    assert {number for number, _ in run.light} == {0}


def test_copies_that_wait_for_a_ground_link_wait_together():
    settings = 'ground_stations=["London"]', 'committee.1={on="ground"}', "network.access_jitter_ms=5"
    run = Run("full", [(0, N, range(N), 120), (0, N, [7], 120)], *settings, "network.gsl_policy=best")
    delay_ns = run.world.delays.at(0).delay_ns[N]
    waits_ns = [due_ns - delay_ns[target] for (_, target), due_ns in run.arrived_ns.items()]
    assert len(run.light) == N + 1
    assert min(waits_ns) > 0.4 * MS > np.ptp(waits_ns)


def test_a_relayed_block_goes_before_a_vote_that_was_handed_over_first_for_a_later_time():
    sends = [(2 * MS, 0, [5], 120), (MS, 0, [5], 300_000)]
    run = compare(sends, out_of_order=True, early_ns=2 * MS)
    assert run.arrived_ns[0, 5] >= run.arrived_ns[1, 5]


def test_a_message_to_near_receivers_may_queue_less_than_one_to_far_ones():
    nearest, *_, farthest = setup_for("network.model=full").world.delays.at(0).delay_ns[0].argsort()[1:].tolist()
    run = compare([(0, 0, [nearest], 14_000), (S, 0, [farthest], 14_000)], "network.isl_rate_gbps=0.05")
    assert run.light == {(1, farthest)}


def test_a_restart_replaces_a_connection_whose_block_is_still_under_way():
    fault = 'fault=[{kind="crash", target="replica/5", window_s=[0.002, 0.003]}]'
    run = compare([(0, 0, [5], 300_000), (4 * MS, 0, [5], 300_000)], fault)
    assert run.arrived_ns.keys() == {(1, 5)}


@pytest.mark.validate
@pytest.mark.parametrize("loss", [0.02, 0.1])
def test_a_connection_keeps_its_order_between_bursts_and_single_steps(loss):
    rng, targets = python_random(1, "sends"), others(0)[::2]
    times_ns = accumulate(rng.choice([1, 600]) * MS for _ in range(24))
    sends = [(at_ns, 0, targets, rng.choice([120, 120, 8000])) for at_ns in times_ns]
    run = Run("full", sends, f"network.loss={loss}", "network.isl_rate_gbps=0.01")
    changes = 0
    for target in targets:
        arrived = [number for number, receiver in run.arrived_ns if receiver == target]
        assert arrived == list(range(len(arrived)))
        changes += sum(one != other for one, other in pairwise((number, target) in run.light for number in arrived))
    assert changes > 2 * len(targets)


FASTER = "network.isl_rate_gbps=5"


@pytest.mark.parametrize("targets", [others(0)[:8], others(0)], ids=["few", "all"])
def test_a_block_in_slow_start_is_light_and_one_on_open_windows_is_not(targets):
    """The same data takes as long on the links both times, but the second block has only one flight."""
    sends = [(0, 0, targets, 500_000)]
    assert len(compare(sends, FASTER, within_ns=8 * MS).light) == len(targets)
    assert len(Run("full", sends, FASTER, "network.transport.restart_after_idle=false").light) < len(targets) / 4


def test_slow_start_makes_a_block_light_only_while_no_other_is_being_sent():
    first = (0, 0, others(0), 500_000)
    together, later = (Run("full", [first, (at_ns, 7, others(7), 500_000)], FASTER) for at_ns in (0, S))
    assert Counter(number for number, _ in later.light) == {0: N - 1, 1: N - 1}
    assert sum(number == 1 for number, _ in together.light) < N / 4


def test_a_window_that_a_message_to_one_receiver_has_opened_is_noticed():
    """A short pause only halves it."""
    opening = (0, 0, [5], 500_000)
    times_ns = Run("full", [opening], FASTER).arrived_ns[0, 5] + 400 * MS, 5 * S
    soon, late = (Run("full", [opening, (at_ns, 0, others(0), 500_000)], FASTER) for at_ns in times_ns)
    assert (1, 5) not in soon.light
    assert len(late.light) == N


def test_votes_keep_the_windows_of_a_block_open():
    votes = [(at_ns, 0, others(0), 120) for at_ns in range(1200 * MS, 5 * S, 150 * MS)]
    sends = [(0, 0, others(0), 500_000), *votes, (5 * S, 0, others(0), 500_000)]
    light = Counter(number for number, _ in Run("full", sends, FASTER).light)
    assert light[0] == N - 1
    assert light[len(sends) - 1] < N / 4


@pytest.mark.parametrize("model", ["links", "full"])
@pytest.mark.parametrize("targets", [[5], others(0)], ids=["one", "all"])
def test_loads_stand_in_their_own_windows_between_silent_ones(model, targets):
    run = Run(model, [(2 * S, 0, targets, 120), (6 * S, 0, targets, 120)])
    assert set(run.usage.loads.window.tolist()) == {2, 6}
