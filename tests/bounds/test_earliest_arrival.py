"""Earliest arrivals while delays change: nothing is there sooner, and something can be there then."""

from __future__ import annotations

from collections import Counter

import networkx as nx
import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorbit.bounds.earliest_arrival import PlanArrivals, shortest_delays_ns
from quorbit.bounds.zero_load import FAR
from quorbit.network.arrays import SECOND_NS, UNREACHABLE
from quorbit.network.delivery.link_table import LinkTable
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.scenario import Scenario, make_scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.laboratory import ZERO_LOAD, Stepping


@pytest.mark.validate
@given(st.data())
def test_nothing_that_is_sent_later_arrives_sooner(data: st.DataObject) -> None:
    """Against every instant at which a message can leave, with routes that come and go."""
    delays = st.one_of(st.integers(0, 9), st.just(UNREACHABLE))
    changes_ns = [0, *sorted(data.draw(st.sets(st.integers(1, 20), max_size=5)))]
    matrices = [np.array([[0, data.draw(delays)], [data.draw(delays), 0]]) for _ in changes_ns]
    plan = Stepping(changes_ns, matrices)
    arrive = PlanArrivals(plan, 20).within(0, len(changes_ns) - 1)
    for sent_ns in range(25):
        arrivals = [
            at_ns + int(delay_ns)
            for at_ns in range(sent_ns, 35)
            if (delay_ns := plan.at(at_ns).delay_ns[0, 1]) != UNREACHABLE
        ]
        earliest_ns = arrive(np.array([sent_ns]), np.array([0]), np.array([1]))
        assert earliest_ns.tolist() == [min(arrivals, default=FAR)]
        # Where few things are sent, only some of the steps are looked at.
        few = PlanArrivals(plan, 20, jumps_ns=changes_ns).within(0, len(changes_ns) - 1, times=0)
        assert few(np.array([sent_ns]), np.array([0]), np.array([1])).tolist() == earliest_ns.tolist()


def test_steps_that_begin_when_everything_has_arrived_are_not_looked_at(monkeypatch):
    """A run may last for days after its last message, and routes change every few seconds."""
    delay_ns = np.array([[0, 25], [UNREACHABLE, 0]])
    changes_ns = range(0, 10_000, 10)
    plan = Stepping(changes_ns, [delay_ns] * len(changes_ns))
    asked, at = set(), plan.at
    monkeypatch.setattr(plan, "at", lambda now_ns: (asked.add(now_ns), at(now_ns))[1])
    arrive = PlanArrivals(plan, 10_000, jumps_ns=changes_ns).within(0, len(changes_ns) - 1, times=0)
    sent_ns, sender = np.array([3, 5_003]), np.array([0, 0])
    assert arrive(sent_ns, sender, sender + 1).tolist() == [28, 5_028]
    assert asked == {0, 10, 20, 5_000, 5_010, 5_020}


def moving(update_interval_s, model="latency"):
    shell = {"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 60}
    return make_scenario(
        {
            "duration_s": 1,
            "consensus": {"protocol": "pbft"},
            "compute": {"signatures": "modelled"},
            "committee": [{"on": "s1", "count": 4}],
            "shell": [shell],
            "network": {"model": model, "update_interval_s": update_interval_s, "reconfiguration_interval_s": 0.5},
        }
    )


@pytest.mark.validate
@pytest.mark.parametrize("model", ["latency", "links"])
@pytest.mark.ci_cases("latency")
def test_delays_are_measured_when_somebody_needs_them_however_often_they_change(monkeypatch, model):
    """By messages, and by the bound."""
    made = Counter()
    measure = OrbitDelays._delays_ns

    def counted(plan, *when):
        made[plan] += 1
        return measure(plan, *when)

    monkeypatch.setattr(OrbitDelays, "_delays_ns", counted)
    for update_interval_s in (1e-3, 1e-4):
        assert simulate(moving(update_interval_s, model)).bound.ok
    few, many = made.values()
    assert many < 2 * few


@pytest.mark.validate
def test_a_step_of_many_updates_is_a_floor_for_all_of_them():
    """Links of a hundred updates together are no longer than any one of them has, and hardly shorter."""
    exact, coarse = (simulate(moving(interval_s, "links")).bound for interval_s in (1e-2, 1e-3))
    assert coarse.ok
    assert coarse.finality_ms == pytest.approx(exact.finality_ms, rel=1e-4)
    assert coarse.finality_ms < exact.finality_ms


@pytest.mark.validate
def test_the_bound_is_the_same_whether_all_updates_are_looked_at_or_those_that_matter(monkeypatch):
    few = simulate(moving(1e-3)).bound
    within = PlanArrivals.within
    monkeypatch.setattr(PlanArrivals, "within", lambda plan, first, last, times: within(plan, first, last))
    assert simulate(moving(1e-3)).bound == few


def flooding() -> Scenario:
    """Four satellites of a polar shell that flood over links, at zero load."""
    shell = {"pattern": "walker_star", "planes": 9, "satellites_per_plane": 9, "phasing": 1}
    return make_scenario(
        {
            "duration_s": 4.0,
            "consensus": {"protocol": "tendermint", "delta_ms": 150},
            "committee": [{"on": "s1", "select": "spread", "count": 4}],
            "shell": [{"name": "s1", "altitude_km": 1200, "inclination_deg": 53, **shell}],
            "network": {
                "model": "links",
                "dissemination": "flood",
                "isl_rate_gbps": float("inf"),
                "isl_max_range_km": 8000,
                "isl_grazing_altitude_km": 0,
            },
            **ZERO_LOAD,
        }
    )


def test_over_links_the_shortest_way_takes_each_at_its_least_delay() -> None:
    """Against networkx, over the links of two seconds; routes are older, so they are never shorter."""
    plan = build_world(flooding()).all_delays
    assert isinstance(plan, OrbitDelays)
    seconds = (13, 14)
    graph = nx.DiGraph()
    for mesh in (plan.mesh(second * SECOND_NS) for second in seconds):
        for tail, head, delay_ns in zip(mesh.graph.tail, mesh.graph.head, mesh.delay_ns.tolist(), strict=True):
            known_ns = graph.get_edge_data(tail, head, {"weight": delay_ns})["weight"]
            graph.add_edge(tail, head, weight=min(known_ns, delay_ns))
    expected = [
        [nx.dijkstra_path_length(graph, source, target) for target in plan.receivers.tolist()]
        for source in plan.senders.tolist()
    ]
    found = shortest_delays_ns([plan.mesh(second * SECOND_NS) for second in seconds], plan, members=4)
    assert found.tolist() == expected
    routed_ns = plan.at(seconds[1] * SECOND_NS).delay_ns
    assert (found <= routed_ns).all()
    assert (found < routed_ns).any()


@pytest.mark.validate
def test_floods_keep_the_bound_while_links_move() -> None:
    """They find ways that are shorter than the routes, which were chosen seconds ago."""
    bound = simulate(flooding()).to_dict()["bound"]
    assert bound["check"] == f"ok: all {bound['blocks']} blocks"
    assert 1 <= bound["ratio_min"] <= bound["ratio"] < 1.001


@pytest.mark.validate
def test_links_that_are_too_short_are_faster_than_possible(monkeypatch: pytest.MonkeyPatch) -> None:
    """A microsecond each is enough."""
    measure = LinkTable._update_delays

    def too_short(wiring: LinkTable) -> None:
        measure(wiring)
        for link in wiring.links:
            link.delay_ns -= 1_000

    monkeypatch.setattr(LinkTable, "_update_delays", too_short)
    bound = simulate(flooding()).to_dict()["bound"]
    assert bound["ok"] is False
    assert bound["ratio_min"] < 1
