"""Earliest arrivals while delays change: nothing is there sooner, and something can be there then."""

from collections import Counter
from itertools import permutations

import networkx as nx
import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorbit.bounds import earliest_arrival
from quorbit.bounds.earliest_arrival import PlanArrivals, RoutedArrivals
from quorbit.bounds.fastest_links import UNKNOWN, FastestLinks
from quorbit.bounds.zero_load import FAR
from quorbit.network.arrays import SECOND_NS, UNREACHABLE
from quorbit.network.delivery.link_table import LinkTable
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.network.routes.routing import Graph
from quorbit.scenario import Scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD, Stepping
from tests.network.meshes import HandMade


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


@pytest.fixture
def on_demand(monkeypatch):
    monkeypatch.setattr(earliest_arrival, "ON_DEMAND_FROM", 0)


def changing_links(rng, step_ns, density):
    """Return a plan of eight steps with many ties. Hosts 0 and 1 share a node."""
    edges = [
        {ends: (int(rng.integers(1, 4)) ** 3, 0.0) for ends in permutations(range(8), 2) if rng.random() < density}
        for _ in range(8)
    ]
    later = [(step * step_ns, edges[step]) for step in range(1, 8)]
    links = HandMade(8, edges[0], *later, senders=[0, 0, 1, 2, 3, 4], within_ns=2)
    links.endpoints = "abcdef"
    return PlanArrivals(links, 8 * step_ns, links=links)


@pytest.mark.parametrize("density", [0.2, 0.7], ids=["with gaps", "connected"])
@pytest.mark.parametrize("step_ns", [3, 12, 100])
def test_routes_that_are_searched_on_demand_give_the_arrivals_of_all_routes(step_ns, density, on_demand):
    for seed in range(4):
        lazy, whole = (changing_links(np.random.default_rng(seed), step_ns, density) for _ in range(2))
        rng, everybody = np.random.default_rng(seed), np.arange(6)
        for first, last in ((0, 4), (3, 7)):
            arrive, expected = lazy.within(first, last), whole.tabulate(first, last)
            assert isinstance(arrive, RoutedArrivals)
            for source, target in (
                (everybody[2:3], everybody),
                (everybody, everybody[:1]),
                (everybody, everybody[:, None]),
            ):
                sent_ns = rng.integers(first * step_ns, (last + 2) * step_ns, (20, 1, len(source)))
                sent_ns[0] = FAR
                assert arrive(sent_ns, source, target).tolist() == expected(sent_ns, source, target).tolist()


def test_a_broadcast_and_its_votes_take_one_search_each(on_demand, monkeypatch):
    searched, forwards, backwards = [], Graph.costs_from, Graph.costs_to
    monkeypatch.setattr(Graph, "costs_from", lambda *given: (searched.append([given[1]]), forwards(*given))[1])
    monkeypatch.setattr(Graph, "costs_to", lambda *given: (searched.append(list(given[1])), backwards(*given))[1])
    arrive = changing_links(np.random.default_rng(0), 1000, 0.7).within(0, 7)
    for _ in range(2):
        held_ns = arrive(np.array([2000]), np.array([2]), np.arange(6))
        arrive(held_ns, np.arange(6), np.array([5]))
    assert searched == [[1], [4]]


@pytest.mark.validate
@pytest.mark.parametrize("protocol", ["hotstuff", "pbft", "mysticeti", "autobahn"])
@pytest.mark.ci_cases("hotstuff")
def test_a_run_has_the_same_bound_if_its_routes_are_searched_on_demand(protocol, monkeypatch):
    outage = {"kind": "outage", "target": "replica/3", "window_s": [1.7, 1.8]}
    changes = {"consensus.protocol": protocol, "duration_s": 2, "committee.0.count": 7, "fault": [outage]}
    scenario = moving(0.1, "links", changes)
    expected = simulate(scenario).bound
    monkeypatch.setattr(earliest_arrival, "ON_DEMAND_FROM", 0)
    assert expected.blocks > 1
    assert simulate(scenario).bound == expected


def moving(update_interval_s, model="latency", changes=None):
    shell = {"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 60}
    return make_scenario(
        {
            "duration_s": 1,
            "consensus": {"protocol": "pbft"},
            "compute": {"signatures": "modelled"},
            "committee": [{"on": "s1", "count": 4}],
            "shell": [shell],
            "network": {"model": model, "update_interval_s": update_interval_s, "reconfiguration_interval_s": 0.5},
        },
        set=changes or {},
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
    found, members = np.full((4, 4), UNKNOWN), np.arange(4)
    FastestLinks([plan.mesh(second * SECOND_NS) for second in seconds], plan, members).fill(found, members, members)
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
        links = wiring.present
        measure(wiring)
        for link in links:
            link.delay_ns -= 1_000

    monkeypatch.setattr(LinkTable, "_update_delays", too_short)
    bound = simulate(flooding()).to_dict()["bound"]
    assert bound["ok"] is False
    assert bound["ratio_min"] < 1
