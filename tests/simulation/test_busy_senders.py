"""A message enters its connection when it is sent, so a busy replica does not hold up what its host relays."""

import numpy as np
import pytest

from quorbit import simulate
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.forwarding import UNDER_WAY, Forwarding
from quorbit.network.delivery.time_order import InTimeOrder
from quorbit.virtual.assemble import assemble
from quorbit.world.build import build_world
from tests.ideal import make_scenario

MS = 10**6
TUNED_TCP = {"kind": "tcp", "warm": True, "restart_after_idle": False}
CITIES = ["London", "Frankfurt", "Paris", "New York"]
EXECUTING = {
    "duration_s": 6,
    "ground_stations": CITIES,
    "committee": [{"on": "terrestrial"}],
    "consensus": {"protocol": "pbft", "delta_ms": 1000},
    "compute": {"signatures": "modelled", "execute_us": 1600},
    "network": {"transport": TUNED_TCP},
    "client": [{"at": f"net/{city}", "transactions_per_s": 100} for city in CITIES],
}
SIGNING = {
    "duration_s": 3,
    "consensus": {"protocol": "pbft", "delta_ms": 2000},
    "committee": [{"on": "laboratory", "count": 8}],
    "workload": {"block_bytes": 500},
    "compute": {"signatures": "modelled", "sign_us": 100_000, "verify_us": 0},
    "network": {"model": "fixed", "delay_ms": 20, "dissemination": "gossip", "gossip": {"peers": 3, "push": 3}},
}


class Wire(Forwarding):
    """Notes (parcel, time of sending, time of the clock), and has no route to replica 2."""

    def __init__(self, clock):
        self.clock, self.sent = clock, []

    def carry(self, source, targets, size_bytes, parcel, actions, now_ns):
        self.sent.append((parcel, now_ns, self.clock.now_ns))
        return np.where(targets == 2, Drop.NO_ROUTE, now_ns + MS)


def ordered():
    clock, lost = VirtualClock(), []
    wire = Wire(clock)
    return clock, wire, InTimeOrder(wire, clock, MS, lambda *drop: lost.append(drop)), lost


def test_a_relayed_message_passes_a_held_one_and_a_later_one_does_not():
    clock, wire, order, _ = ordered()
    assert order.carry_one(0, 1, 100, "vote", (), 5 * MS) == UNDER_WAY
    clock.run(5 * MS - 10, 100)
    assert order.carry_one(0, 1, 100, "relayed", (), clock.now_ns) == clock.now_ns + MS
    order.carry_one(0, 1, 100, "next vote", (), 5 * MS + 10)
    assert order.held_copies == 2
    clock.run(9 * MS, 100)
    times_ns = {"relayed": 5 * MS - 10, "vote": 5 * MS, "next vote": 5 * MS + 10}
    assert wire.sent == [(parcel, at_ns, at_ns) for parcel, at_ns in times_ns.items()]
    assert order.held_copies == 0


@pytest.mark.parametrize(("method", "targets"), [("carry", np.array([1, 2])), ("carry_few", [1, 2]), ("carry_one", 2)])
def test_the_drop_of_a_held_message_is_reported(method, targets):
    clock, _, order, lost = ordered()
    getattr(order, method)(0, targets, 100, "batch", (), 5 * MS)
    clock.run(9 * MS, 100)
    assert lost == [("batch", "no_route", 5 * MS)]


@pytest.mark.validate
@pytest.mark.parametrize(
    "settings",
    [
        [],
        ["network.transport.kind=quic"],
        ["network.transport.lanes=by_type"],
        ["committee.0.uplink_mbps=10000"],
        ["consensus.protocol=simplex", "workload.batches={}"],
        ["consensus.protocol=jolteon", "network.dissemination=gossip"],
        ["network.compact.enabled=true"],
        ["compute.execute_us=0", "committee.0.compute={execute_us=1600}"],
    ],
    ids=lambda settings: " ".join(settings) or "plain",
)
def test_idle_links_give_the_same_latency_under_every_model(settings):
    results = [
        simulate(make_scenario(EXECUTING, [*settings, f"network.model={model}"])) for model in ("latency", "links")
    ]
    simple_ms, exact_ms = (each.consensus.transaction_latency_ms.mean for each in results)
    assert all(each.ok for each in results)
    assert simple_ms == pytest.approx(exact_ms, rel=0.1)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("kind", ["tcp", "quic"])
def test_single_packets_of_slow_signers_take_no_longer_over_a_transport(kind):
    ideal, carried = (
        simulate(make_scenario(SIGNING | {"network": SIGNING["network"] | {"transport": transport}}))
        for transport in ({"kind": "none"}, {"kind": kind, "warm": True})
    )
    assert carried.ok
    assert carried.consensus.finality_ms.p50 == pytest.approx(ideal.consensus.finality_ms.p50, rel=0.01)


def test_an_uplink_between_regions_is_not_taken_by_a_message_of_the_future(tmp_path):
    regions = tmp_path / "regions.csv"
    regions.write_text("region,up_mbps,down_mbps,A\nA,100,100,30\n", encoding="utf-8")
    tables = SIGNING | {
        "committee": [{"on": "laboratory", "count": 4, "region": "A"}],
        "network": {"model": "internet", "regions_file": str(regions), "dissemination": "gossip"},
    }
    bus = assemble(build_world(make_scenario(tables))).messaging.bus
    bus.send(0, 1, 5000, "signed later", 1000 * MS)
    assert 0 < bus.send(0, 2, 5000, "relayed now", 0).item() < 200 * MS
