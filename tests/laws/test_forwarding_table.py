"""Law 3 for thousands of miners in orbit: the forwarding table gives the results of the trees, and uses no matrix.

The table is forced on a small shell. At full size, one matrix of all pairs would cost a gigabyte. The cases with
neighbours as peers take the shortcuts that spare a sender its tree.
"""

import pytest

from quorbit import simulate
from quorbit.network import lazy_matrix
from quorbit.network.routes import delay_bounds, orbit_interval, route_cache
from quorbit.network.routes.search_meter import SEARCHES
from quorbit.network.routes.source_routes import SourceRoutes
from quorbit.report.globe.page import globe_page
from quorbit.world.build import build_world
from quorbit.world.link_limits import SAMPLED_REPLICAS
from tests.ideal import make_scenario

MINERS = {
    "duration_s": 20,
    "shell": [{"name": "s1", "planes": 8, "satellites_per_plane": 10, "altitude_km": 1500, "inclination_deg": 53}],
    "ground_stations": ["New York", "London", "Singapore"],
    "committee": [{"on": "orbit"}],
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 5, "confirmations": 1}},
    "workload": {"block_bytes": 80_000},
    "compute": {"signatures": "modelled"},
    "network": {"model": "full", "dissemination": "gossip", "gossip": {"peers": 4, "push": 1, "lazy": 3}},
}
TCP = {"network.model": "latency", "network.transport.kind": "tcp"}
STATIONS = {"committee.1": {"on": "ground"}, "network.access_jitter_ms": 3}
FIBRE = {"committee.1": {"on": "terrestrial", "count": 50, "cities": {"Madrid": 1, "Tokyo": 1}}, "network.hybrid": True}
NEIGHBOURS = {"network.gossip": {"peers_file": "peers.csv", "push": 0, "lazy": 4}}
LASERS = {"network.gossip": {"peers_file": "lasers.csv", "push": 0, "lazy": 4}}
PLANE = {"target": "plane/s1/2", "window_s": [4, 12]}
CRASHES = {"fault": [{"kind": "crash", **PLANE}, {"kind": "crash", "target": "all", "count": 9, "window_s": [8]}]}
OUTAGE = {"fault": [{"kind": "outage", **PLANE}]}
VANISHING = {"shell.0.polar_cutoff_deg": 52, "network.reconfiguration_interval_s": 1, "duration_s": 200}
CASES = {
    "full": {},
    "tcp": TCP,
    "neighbours that crash": NEIGHBOURS | CRASHES,
    "outage": OUTAGE,
    "stations over tcp": TCP | STATIONS,
    "crashes over tcp": TCP | CRASHES,
    "outage and new peers": TCP | OUTAGE | {"network.gossip.replace_ms": 3000},
    "repeated outage": {"fault": [{"kind": "outage", **PLANE, "every_s": 30}]},
    "partition": {"fault": [{"kind": "partition", **PLANE}]},
    "blackhole": {"fault": [{"kind": "blackhole", **PLANE}]},
    "attackers": {"fault": [{"kind": "byzantine", "behaviour": "withhold_block", "target": "plane/s1/2"}]},
    "latency": {"network.model": "latency"},
    "links": {"network.model": "links", "network.isl_rate_gbps": 0.05},
    "slow lasers": {"network.isl_rate_gbps": 0.02},
    "uplinks": {"committee.0.uplink_mbps": 3},
    "uplinks over tcp": TCP | {"committee.0.uplink_mbps": 3},
    "stations": STATIONS,
    "fibre": FIBRE,
    "a client": {"client": [{"at": "gs/london", "transactions_per_s": 1}]},
    "twenty peers": {"network.gossip": {"peers": 20, "push": 0, "lazy": 20}},
    "unicast": {"network.dissemination": "unicast"},
    "flood": {"network.model": "links", "network.dissemination": "flood"},
    "neighbours": LASERS,
    "neighbours on slow lasers": LASERS | {"network.isl_rate_gbps": 0.02},
    "neighbours on lasers at the limit of light messages": LASERS | {"network.isl_rate_gbps": 1.5},
    "neighbours with uplinks": LASERS | {"committee.0.uplink_mbps": 20, "network.isl_rate_gbps": 0.7},
    "neighbours with narrow uplinks": LASERS | {"committee.0.uplink_mbps": 3, "network.isl_rate_gbps": 0.2},
    "neighbours with uplinks over tcp": LASERS | TCP | {"committee.0.uplink_mbps": 3},
    "neighbours under latency": LASERS | {"network.model": "latency", "network.isl_rate_gbps": 0.02},
    "neighbours under links": LASERS | {"network.model": "links", "network.isl_rate_gbps": 0.05},
    "neighbours and an outage": LASERS | OUTAGE,
    "neighbours and a blackhole": LASERS | {"fault": [{"kind": "blackhole", **PLANE}]},
    "neighbours and fibre that relays": LASERS | {"network.hybrid": True},
    "neighbours on lasers that vanish": LASERS | VANISHING,
}


def force_table(monkeypatch):
    """Only the sample of replicas by which links are judged may still have all its routes."""
    whole, find = lazy_matrix.LazyMatrix._dense.func, route_cache.ROUTE_CACHE.find

    def dense(matrix):
        return whole(matrix) if len(matrix) <= SAMPLED_REPLICAS else pytest.fail("a matrix of all pairs was built")

    def trees(graph, delay_ns, sources, targets):
        if len(targets) > SAMPLED_REPLICAS:
            pytest.fail("the trees of all pairs were built")
        return find(graph, delay_ns, sources, targets)

    monkeypatch.setattr(lazy_matrix, "LARGE_FROM", SAMPLED_REPLICAS + 1)
    monkeypatch.setattr(lazy_matrix.LazyMatrix, "_dense", property(dense))
    monkeypatch.setattr(orbit_interval.ROUTE_CACHE, "find", trees)
    monkeypatch.delattr(SourceRoutes, "load")  # its argument has all pairs


def run_and_count_trees(scenario):
    """Building the world searches those of a sample of replicas, unless an earlier test has left them in the cache."""
    world = build_world(scenario)
    before = SEARCHES.trees
    return simulate(scenario, sky=world), SEARCHES.trees - before


def stored(result):
    tables = {name: getattr(result, name).to_pydict() for name in ("blocks", "links", "loads")}
    return result.to_dict() | {"engine": None} | tables


@pytest.fixture
def peers_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    pairs = (f"{host},{(host + step) % 80}\n" for host in range(80) for step in (1, 10))
    (tmp_path / "peers.csv").write_text("".join(pairs))
    lasers = build_world(make_scenario(MINERS), warn=False).topology.links_at(0).isl
    (tmp_path / "lasers.csv").write_text("".join(f"{one},{other}\n" for one, other in lasers))


@pytest.mark.validate
@pytest.mark.ci_cases(
    "full", "tcp", "neighbours that crash", "neighbours with narrow uplinks", "outage", "stations over tcp"
)
@pytest.mark.parametrize("name", CASES)
def test_the_table_gives_the_result_of_the_trees_without_all_pairs(name, peers_file, monkeypatch):
    scenario = make_scenario(MINERS, set=CASES[name])
    by_trees = simulate(scenario, cross_check=name == "full")
    force_table(monkeypatch)
    by_table = simulate(scenario, cross_check=name == "full")
    assert by_trees.propagation.t90_ms.p50 > 0
    assert stored(by_table) == stored(by_trees)


@pytest.mark.validate
@pytest.mark.parametrize("changes", [{}, TCP, {"network.model": "links"}], ids=["full", "tcp", "links"])
def test_laser_neighbours_need_no_trees_but_those_of_a_few_senders(changes, peers_file, monkeypatch):
    force_table(monkeypatch)
    scenario = make_scenario(MINERS, set=LASERS | changes | {"seed": 2, "duration_s": 40})
    result, trees = run_and_count_trees(scenario)
    assert result.propagation.t90_ms.p50 > 0
    assert trees < 80 / 2


@pytest.mark.validate
def test_a_loose_bound_on_the_longest_delay_changes_no_result(peers_file, monkeypatch):
    """It looks so far ahead that it meets a blackhole which begins long after the message has arrived."""
    scenario = make_scenario(MINERS, set=CASES["neighbours and a blackhole"])
    by_trees = simulate(scenario)
    force_table(monkeypatch)
    monkeypatch.setattr(delay_bounds, "_GROWTH", 20.0)
    assert stored(simulate(scenario)) == stored(by_trees)


@pytest.mark.validate
def test_a_direct_broadcast_in_bursts_needs_no_tree_of_its_receivers(monkeypatch):
    force_table(monkeypatch)
    slow = {"network.dissemination": "unicast", "network.isl_rate_gbps": 0.02, "network.update_interval_s": 0.1}
    result, trees = run_and_count_trees(make_scenario(MINERS, set=slow | {"duration_s": 14}))
    assert result.propagation.t90_ms.p50 > 100
    assert trees < 80 / 2


@pytest.mark.validate
def test_gossiping_miners_keep_no_row_and_their_globe_needs_no_matrix(monkeypatch):
    force_table(monkeypatch)
    made, make = [], SourceRoutes.__init__
    monkeypatch.setattr(SourceRoutes, "__init__", lambda self, *a, **k: made.append(self) or make(self, *a, **k))
    result = simulate(make_scenario(MINERS))
    assert made
    assert not any(routes.broadcasters for routes in made)
    assert "<html" in globe_page(result)
