import networkx as nx
import numpy as np
import pytest
from skyfield.api import wgs84

from quorbit.analysis.link_graph import link_graph, write_graph
from quorbit.world.build import build_world
from tests.ideal import make_scenario

STATION = {"name": "quito", "latitude_deg": -0.18, "longitude_deg": -78.47, "elevation_mask_deg": 10}
SCENARIO = {
    "committee": [{"on": "s1"}],
    "shell": [
        {"pattern": "walker_delta", "planes": 5, "satellites_per_plane": 8, "altitude_km": 1200, "inclination_deg": 60}
    ],
    "ground_station": [STATION],
    "network": {"isl_max_range_km": 9000},
}


def test_the_graph_has_the_plans_delays(tmp_path):
    """The shortest paths that networkx finds are those the plan routes along, within a nanosecond per link."""
    world = build_world(make_scenario(SCENARIO))
    assert world.topology is not None
    graph = link_graph(world.topology, 0.0)
    file = tmp_path / "links.graphml"
    write_graph(file, graph)
    again = nx.read_graphml(file)
    assert dict(again.nodes(data="kind")) == dict(graph.nodes(data="kind"))
    satellites = [name for name, kind in again.nodes(data="kind") if kind == "satellite"]
    relayed = again.subgraph(satellites)  # stations do not relay
    snapshot = world.delays.at(0)
    for source in (0, 7, 23):
        found = nx.single_source_dijkstra_path_length(relayed, world.delays.endpoints[source], weight="delay_ms")
        assert [round(found[name] * 1e6) for name in world.delays.endpoints] == snapshot.delay_ns[source].tolist()


def test_networkx_draws_the_written_file_where_everything_is(tmp_path):
    """Every link is as long as the way between the positions of its ends, as Skyfield computes it."""
    topology = build_world(make_scenario(SCENARIO)).topology
    assert topology is not None
    write_graph(tmp_path / "links.graphml", link_graph(topology, 60.0))
    graph = nx.read_graphml(tmp_path / "links.graphml")
    nodes = graph.nodes(data=True)
    drawing = nx.to_latex_raw(graph, pos={name: (at["longitude_deg"], at["latitude_deg"]) for name, at in nodes})
    assert "(-78.47, -0.18) node (gs/quito)" in drawing
    assert drawing.count("node (") == 41
    place_km = {
        name: wgs84.latlon(at["latitude_deg"], at["longitude_deg"], elevation_m=1000 * at["altitude_km"]).itrs_xyz.km
        for name, at in nodes
    }
    assert {kind for _, _, kind in graph.edges(data="kind")} == {"ISL", "GSL"}
    for one, other, length_km in graph.edges(data="length_km"):
        assert np.linalg.norm(place_km[one] - place_km[other]) == pytest.approx(length_km, abs=1e-3)


def test_every_link_says_what_it_is():
    topology = build_world(make_scenario(SCENARIO)).topology
    assert topology is not None
    graph = link_graph(topology, 0.0)
    kinds = {kind for _, _, kind in graph.edges(data="kind")}
    assert kinds == {"ISL", "GSL"}
    for one, other, data in graph.edges(data=True):
        assert data["kind"] == ("GSL" if one.startswith("gs/") or other.startswith("gs/") else "ISL")
        assert abs(data["delay_ms"] - data["length_km"] / 299.792458) < 1e-6


def test_a_ground_link_takes_its_stations_access_delay_as_well():
    slow = [STATION | {"access_delay_ms": 7.5}]
    plain, late = (
        build_world(make_scenario(SCENARIO | {"ground_station": each})).topology for each in ([STATION], slow)
    )
    assert plain is not None
    assert late is not None
    before, after = link_graph(plain, 0.0), link_graph(late, 0.0)
    for one, other, delay_ms in after.edges(data="delay_ms"):
        more_ms = 7.5 if after.edges[one, other]["kind"] == "GSL" else 0.0
        assert delay_ms == pytest.approx(before.edges[one, other]["delay_ms"] + more_ms)
