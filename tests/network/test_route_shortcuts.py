"""Cached routes, searches from gateways and sampled handovers agree with the full computation."""

from itertools import product

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.network.routes import route_cache, routing
from quorbit.network.routes.routing import Graph, find_routes
from quorbit.network.routes.shortest_paths import ShortestPaths

RELAYS, HOSTS = 12, 10


def network_with_gateways(seed):
    """Return the arguments of `find_routes` for hosts that relay nothing, with many ties and some missing routes."""
    rng = np.random.default_rng(seed)
    senders = RELAYS + np.arange(HOSTS)
    receivers = senders + HOSTS
    possible = np.zeros((RELAYS + 2 * HOSTS,) * 2, dtype=bool)
    possible[:RELAYS, :RELAYS] = ~np.eye(RELAYS, dtype=bool)
    possible[senders, :3] = possible[:3, receivers] = possible[np.ix_(senders, receivers)] = True
    graph = Graph(len(possible), *np.nonzero(possible & (rng.random(possible.shape) < 0.3)))
    return graph, rng.integers(0, 4, len(graph.tail)), np.append(senders, 7), np.append(receivers, 7)


def paths(trees):
    return [trees.edges(*pair) for pair in np.ndindex(trees.state.shape)]


def test_searching_from_gateways_finds_the_same_routes(monkeypatch):
    networks = [network_with_gateways(seed) for seed in range(30)]
    short = [paths(find_routes(*each)) for each in networks]
    monkeypatch.setattr(routing, "MOST_GATEWAY_STATES", 0)
    assert short == [paths(find_routes(*each)) for each in networks]


def test_leaving_out_other_hosts_fibres_finds_the_same_routes(monkeypatch):
    def search(graph, delay_ns, sources, targets):
        ways = ShortestPaths(graph, delay_ns)
        trees = [each(node).tolist() for each in (ways.towards, ways.routes_from, ways.tree) for node in (7, 13, 25)]
        return paths(find_routes(graph, delay_ns, sources, targets)), trees

    networks = [network_with_gateways(seed) for seed in range(6)]
    whole = [search(*each) for each in networks]
    monkeypatch.setattr(routing, "DENSE_FROM", 0)
    monkeypatch.setattr(routing, "STATES_AT_ONCE", 100)
    assert [search(*each) for each in networks] == whole


def test_a_search_among_hosts_on_fibre_tries_only_its_own_hosts_edges():
    """A hundred hosts have a fibre to each other, and to one relay."""
    senders, receivers = np.arange(1, 101), np.arange(101, 201)
    graph = Graph(201, *np.array(list(product([0, *senders], [0, *receivers]))[1:]).T)
    cost = np.ones(len(graph.tail))
    assert len(graph.part_from(5, cost).cost) == len(graph.part_to(np.array([105]), cost).cost) == 201


def test_the_cache_returns_the_same_routes_and_keeps_its_limit(monkeypatch):
    monkeypatch.setattr(route_cache, "LEAST_STATES", 0)
    cache = route_cache.RouteCache(limit_bytes=20_000)
    graph, delay_ns, *ends = network_with_gateways(1)
    for seed in range(100):
        delay_ns = np.random.default_rng(seed).permutation(delay_ns)
        expected = paths(find_routes(graph, delay_ns, *ends))
        assert paths(cache.find(graph, delay_ns, *ends)) == expected
    assert 19_000 < cache.size_bytes <= 20_000
    monkeypatch.delattr(route_cache, "find_routes")
    assert paths(cache.find(graph, delay_ns, *ends)) == expected


@pytest.mark.validate
def test_estimated_handovers_are_marked_and_near_the_count(monkeypatch):
    moved = ["constellation=starlink_shell1", "ground_stations=['London','Sydney','Tokyo']", "committee.0.on=orbit"]
    scenario = load_scenario("bitcoin", [*moved, "committee.1.count=2", "duration_blocks=8", "network.model=latency"])
    counted = simulate(scenario).network
    monkeypatch.setattr("quorbit.analysis.handover_counts.MOST_UNSEEN_POSITIONS", 0)
    estimated = simulate(scenario).network
    assert (counted.sampled_reconfigurations, estimated.sampled_reconfigurations) == (None, 24)
    # Two standard errors of a Poisson count, for the 24 of 320 reconfigurations in the sample.
    assert estimated.handovers == pytest.approx(counted.handovers, rel=2 / (counted.handovers * 24 / 320) ** 0.5)
