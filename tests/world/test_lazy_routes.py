"""Routes that are computed only for the miners that find a block equal those that are computed all at once."""

import weakref
from itertools import product
from operator import attrgetter

import numpy as np
import pytest

from quorbit.network import lazy_matrix
from quorbit.network.delay_map import Outage
from quorbit.network.delivery.link_table import LinkTable
from quorbit.network.routes.delay_bounds import DelayBounds
from quorbit.network.routes.isl_cache import CACHED_STEPS
from quorbit.network.routes.orbit_delays import LazyOrbitDelays, OrbitDelays, OrbitDelaysBySender
from quorbit.network.routes.route_cache import RecentSearches
from quorbit.network.routes.routing import Graph, find_routes
from quorbit.network.routes.shortest_paths import ShortestPaths
from quorbit.network.space.links import LinkRates
from quorbit.virtual.simulation import simulate
from quorbit.world import network_objects
from quorbit.world.build import build_world
from tests.ideal import make_scenario

SHELL = {"name": "s", "pattern": "walker_delta", "planes": 6, "satellites_per_plane": 10, "phasing": 0}
MINERS = {
    "duration_s": 40,
    "shell": [SHELL | {"altitude_km": 1_400, "inclination_deg": 60}],
    "ground_station": [
        {"name": "quito", "latitude_deg": -0.18, "longitude_deg": -78.47, "elevation_mask_deg": 5},
        {"name": "rome", "latitude_deg": 41.9, "longitude_deg": 12.5, "elevation_mask_deg": 5},
    ],
    "committee": [{"on": "s", "count": 20}, {"on": "s", "count": 2}, {"on": "ground", "select": "all"}],
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 2}},
    "workload": {"block_bytes": 30_000},
    "compute": {"signatures": "modelled"},
}
WARM = {"network.transport": {"kind": "tcp", "warm": True, "restart_after_idle": False}}
OUTAGE = {"kind": "outage", "target": "plane/s/2", "window_s": [4, 12]}
POLAR = {"ground_station.1.latitude_deg": 89, "ground_station.1.elevation_mask_deg": 40}


@pytest.mark.parametrize("seed", range(5))
def test_a_senders_tree_breaks_ties_as_the_targets_trees_do(seed):
    rng, nodes = np.random.default_rng(seed), np.arange(30)
    tail, head = np.nonzero((rng.random((30, 30)) < 0.12) & (nodes != nodes[:, None]))
    graph, delay_ns = Graph(30, tail, head), rng.integers(1, 3, len(tail))
    trees, ways = find_routes(graph, delay_ns, nodes, nodes), ShortestPaths(graph, delay_ns)
    for source in range(30):
        last_edges = [(trees.edges(source, target) or [-1])[-1] for target in range(30)]
        assert ways.routes_from(source).tolist() == last_edges


@pytest.mark.parametrize("seed", range(3))
def test_a_link_is_taken_without_a_search_only_if_it_is_the_route(seed):
    nodes = np.arange(24)
    tails = np.repeat(nodes, 3)
    graph = Graph(24, tails, (tails + np.tile([-1, 1, 2], 24)) % 24)  # a ring of triangles
    delay_ns = np.random.default_rng(seed).integers(0, 9, len(tails))
    trees, spared, detours = find_routes(graph, delay_ns, nodes, nodes), 0, 0
    for tail, head in zip(graph.tail.tolist(), graph.head.tolist(), strict=True):
        ways, route = ShortestPaths(graph, delay_ns), trees.edges(tail, head)
        assert ways.by_source.walk(tail, head)[::-1] == ways.by_target.walk(head, tail) == route
        assert ways.by_target.edge(head, tail) == route[0]
        spared += not (ways.by_source.trees or ways.by_target.trees)
        detours += len(route) > 1
    assert min(spared, detours) > 5


@pytest.mark.parametrize("seed", range(3))
def test_the_bounds_of_landmarks_hold_after_any_movement_and_without_routes(seed):
    rng = np.random.default_rng(seed)
    tail, head = np.nonzero((rng.random((30, 30)) < 0.08) & ~np.eye(30, dtype=bool))
    graph, chosen_ns = Graph(30, tail, head), rng.integers(0, 9, len(tail))
    now_ns = np.where(rng.random(len(chosen_ns)) < 0.1, rng.integers(0, 200, len(chosen_ns)), chosen_ns)
    receivers = rng.integers(0, 30, 40)
    rows_ns = find_routes(graph, chosen_ns, np.arange(30), receivers).delays_ns(now_ns, -1)
    bounds, proved = DelayBounds(ShortestPaths(graph, chosen_ns), now_ns, receivers), 0
    for sender, row_ns in enumerate(rows_ns):
        routed_ns = np.sort(row_ns[row_ns > 0]).tolist() or [0]
        assert bounds.most_longest_ns(sender) >= routed_ns[-1]
        proved += bounds.proves_median_from(sender, 1)
        assert not bounds.proves_median_from(sender, routed_ns[len(routed_ns) // 2] + 1)
    assert proved > 15


def test_fibres_between_hosts_do_not_loosen_the_bound_of_a_satellite(monkeypatch):
    """Their cost is 0. With a loose bound, each message would look for vanishing links until the end of the run."""
    monkeypatch.setattr(lazy_matrix, "LARGE_FROM", 1)
    on_fibre = {"on": "terrestrial", "count": 20, "cities": {"Madrid": 1, "Tokyo": 1}}
    scenario = make_scenario(MINERS, set={"committee.2": on_fibre, "network.hybrid": True})
    now = build_world(scenario, warn=False).network.delays.measured(20 * 10**9)
    assert 1 < now.longest_bound_ns(0) / now.median_and_longest_ns(0)[1] < 3


def test_the_fastest_route_of_a_sender_need_not_be_its_fastest_link(monkeypatch):
    """Most satellites have no host, and a station's fast link leads only to slower ones."""
    monkeypatch.setattr(lazy_matrix, "LARGE_FROM", 1)
    world = build_world(make_scenario(MINERS))
    rates = LinkRates(isl_gbps=np.random.default_rng(0).integers(1, 4, 60) / 100)
    maps = (each(world.hosts, world.network.orbits.topology, rates=rates) for each in (LazyOrbitDelays, OrbitDelays))
    lazy, dense = (each.at(20 * 10**9) for each in maps)
    assert list(map(lazy.fastest_ns_per_byte, range(24))) == list(map(dense.fastest_ns_per_byte, range(24)))
    assert 0 < sum(map(lazy.routes.is_searched, range(24))) < 24
    for source in range(24):
        first_links = dense.first_links(source, range(24))
        assert lazy.first_links(source, range(24)) == first_links
        lazy.routes.broadcasters[source] = lazy.routes.tree(source)
        assert lazy.first_links(source, range(24)) == first_links


def test_voters_and_clients_keep_their_rows_where_miners_do_not(monkeypatch):
    monkeypatch.setattr("quorbit.network.routes.orbit_delays.BY_PAIR_FROM", 24)
    world = build_world(make_scenario(MINERS), warn=False)
    maps = (each(world.hosts, world.network.orbits.topology) for each in (LazyOrbitDelays, OrbitDelaysBySender))
    assert [each.at(0).routes.by_pair for each in maps] == [True, False]
    with_client = LazyOrbitDelays([*world.hosts, world.hosts[0]], world.network.orbits.topology, receivers=24)
    assert not with_client.at(0).routes.by_pair


@pytest.mark.parametrize(("peers", "expected"), [(16, LazyOrbitDelays), (18, OrbitDelays)])
def test_miners_with_many_peers_keep_the_routes_of_all_pairs(peers, expected, monkeypatch):
    monkeypatch.setattr("quorbit.network.routes.orbit_delays.BY_PAIR_FROM", 24)
    scenario = make_scenario(MINERS, set={"network.dissemination": "gossip", "network.gossip.peers": peers})
    assert type(build_world(scenario, warn=False).network.delays) is expected


@pytest.mark.parametrize(("faults", "expected"), [([], OrbitDelays), ([OUTAGE], LazyOrbitDelays)])
def test_an_outage_takes_the_table_from_fewer_miners(faults, expected, monkeypatch):
    monkeypatch.setattr("quorbit.network.routes.orbit_delays.BY_PAIR_WITH_OUTAGES_FROM", 24)
    scenario = make_scenario(MINERS, set={"fault": faults, "network.dissemination": "gossip"})
    delays = build_world(scenario, warn=False).network.delays
    assert type(delays) is expected
    assert getattr(delays.at(0).routes, "by_pair", False) == bool(faults)


@pytest.mark.parametrize("changes", [{}, POLAR])
def test_connections_take_the_same_routes_from_the_delay_matrix_without_a_search(changes, monkeypatch):
    world = build_world(make_scenario(MINERS, set=changes))

    def links_between_all(delays):
        table = LinkTable(delays, lambda _: 1e6)
        routes = (table.route(*pair) for pair in product(range(24), repeat=2))
        return [[(link.tail, link.head) for link in route.links] for route in routes]

    lazy, with_matrix = (each(world.hosts, world.network.orbits.topology) for each in (LazyOrbitDelays, OrbitDelays))
    searched = links_between_all(lazy)
    with_matrix.at(0)
    monkeypatch.delattr(Graph, "costs_to")
    assert links_between_all(with_matrix) == searched


def test_a_reused_network_searches_no_route_again(monkeypatch):
    world = build_world(make_scenario(MINERS))
    delays = OrbitDelays(world.hosts, world.network.orbits.topology)
    for step in range(CACHED_STEPS + 1):  # the first step keeps its delays, but not its links
        delays.at(step * 15 * 10**9)
    monkeypatch.delattr(Graph, "costs_to")
    delays.at(0)
    assert LinkTable(delays, lambda _: 1e6).route(0, 9).links


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("changes", [WARM, {}, {"network.transport.kind": "tcp"}, WARM | POLAR])
def test_the_run_is_the_same(changes, monkeypatch):
    scenario, results = make_scenario(MINERS, set=changes), []
    for miners, expected in ((2, LazyOrbitDelays), (1_000, OrbitDelays)):
        monkeypatch.setattr(network_objects, "LAZY_ROUTES_FROM", miners)
        monkeypatch.setattr(network_objects, "_SENDER_COST", 0)
        world = build_world(scenario)
        assert type(world.network.delays) is expected
        results.append(simulate(scenario, sky=world).to_dict() | {"engine": None})
    assert results[0] == results[1]


@pytest.mark.parametrize("changes", [{}, POLAR])
def test_a_mean_delay_exists_only_if_all_pairs_have_routes(changes):
    network = build_world(make_scenario(MINERS, set=changes)).network
    assert network.has_mean_delay(24, 10**9) == (not changes)
    assert (network.mean_delay_s(np.ones((24, 24)), 10**9) is None) == bool(changes)


@pytest.mark.parametrize("large_from", [1, 1_000], ids=["by pair", "by row"])
@pytest.mark.quick_cases(1)
def test_every_way_to_read_a_snapshot_gives_the_values_of_the_trees(large_from, monkeypatch):
    """Two satellites have two hosts each, one of them is down, and a station sees none. A client comes last."""
    monkeypatch.setattr(lazy_matrix, "LARGE_FROM", large_from)
    world = build_world(
        make_scenario(MINERS, set=POLAR | {"network.access_jitter_ms": 2, "network.isl_max_range_km": 5016})
    )
    hosts, topology = [*world.hosts[:23], world.hosts[0], world.hosts[-1], "sat/s/05/09"], world.network.orbits.topology
    hosts[10] = hosts[3]
    outages = [Outage(0, None, frozenset({hosts[3]}))]
    maps = (each(hosts, topology, outages=outages, receivers=25) for each in (LazyOrbitDelays, OrbitDelays))
    lazy, dense = (each.at(3 * 10**9) for each in maps)
    for read in map(attrgetter, ("delay_ns", "hops", "ns_per_byte", "mean_delay_ns", "jitter.mean_ns")):
        matrix, expected = read(lazy), read(dense)
        assert [matrix.item(*pair) for pair in np.ndindex(expected.shape)] == expected.ravel().tolist()
        for key in (
            3,
            25,
            (0, [23, 3]),
            (1, (2, 4, 5, 6)),
            ([23, 25, 3], 0),
            (np.arange(26), 22),
            ([0, 1], [2, 1]),
            np.s_[2:9:3],
        ):
            assert np.array_equal(matrix[key], expected[key])
    assert lazy.rates_from[22].clip(1.0).take([1, 2]).tolist() == dense.rates_from[22].clip(1.0).take([1, 2]).tolist()
    for one, other in ((lazy, dense), (lazy.among(3), dense.among(3))):
        assert (one.slowest_ns, one.lacks_routes) == (other.slowest_ns, other.lacks_routes)
        assert np.array_equal(one.reachable, other.reachable)
    assert lazy.delay_ns[25] is lazy.delay_ns[25], "a client reads its row for each transaction"
    assert dense.lacks_routes > dense.among(3).lacks_routes


def test_a_table_takes_a_byte_for_each_node_and_is_freed_without_the_collector():
    delays = build_world(make_scenario(MINERS)).all_delays
    ways = ShortestPaths(delays.mesh(0).graph, delays.mesh(0).delay_ns)
    assert len(ways.routes_from(0)) == ways.by_source.trees[0].nbytes == ways.graph.nodes
    table = weakref.ref(ways.by_source)
    del ways
    assert table() is None


def test_a_rerun_of_many_miners_searches_the_first_routes_no_second_time(monkeypatch):
    monkeypatch.setattr(lazy_matrix, "LARGE_FROM", 1)
    slowest_ns = build_world(make_scenario(MINERS), warn=False).delays.at(0).slowest_ns
    monkeypatch.delattr(Graph, "costs_from")
    assert build_world(make_scenario(MINERS), warn=False).delays.at(0).slowest_ns == slowest_ns > 0


def test_a_look_at_later_periods_does_not_evict_the_table_of_the_present(monkeypatch):
    monkeypatch.setattr(lazy_matrix, "LARGE_FROM", 1)
    delays = build_world(make_scenario(MINERS), warn=False).delays
    slowest_ns = delays.measured(15 * 10**9).slowest_ns
    for period in range(2, 3 + CACHED_STEPS):
        delays.measured(period * 15 * 10**9).delay_ns.item(0, 1)
    monkeypatch.delattr(Graph, "costs_from")
    assert delays.measured(15 * 10**9).slowest_ns == slowest_ns > 0


def test_only_a_few_whole_tables_are_kept():
    recent = RecentSearches(hosts=2)
    for period in range(1, 7):
        recent.of(period, None, None).by_source.update({0: b"", 1: b""})
    assert [recent.of(period, None, None).trees for period in (6, 4, 3, 1)] == [2, 2, 0, 0]
