"""When all satellites have a block: the shortest ways of the graph that people see, and never before light."""

from math import acos, pi, sqrt
from typing import Any

import networkx as nx
import numpy as np
import pytest

from quorbit.analysis.block_propagation import (
    arrival_rows,
    arrivals,
    delays_from,
    everywhere_ms,
    round_the_earth_km,
    times_ms,
)
from quorbit.analysis.link_graph import link_graph
from quorbit.network.arrays import UNREACHABLE
from quorbit.scenario import Scenario
from quorbit.world.build import World, build_world
from tests.ideal import make_scenario

SHELL = {"planes": 9, "satellites_per_plane": 12, "phasing": 4, "altitude_km": 1200, "inclination_deg": 60}
TOKYO = {"name": "tokyo", "latitude_deg": 35.7, "longitude_deg": 139.7, "elevation_mask_deg": 10, "access_delay_ms": 2}


def scenario(**tables: Any) -> Scenario:
    given = {"committee": [{"on": "s1", "count": 4}], "shell": [SHELL], "ground_station": [TOKYO]} | tables
    return make_scenario(given)


@pytest.fixture(scope="module")
def world() -> World:
    return build_world(scenario())


@pytest.mark.parametrize("name", ["sat/s1/03/05", "tokyo"])
def test_arrivals_are_the_shortest_ways_of_the_graph(world: World, name: str) -> None:
    (found,) = arrivals(delays_from(world, [name]), 0.0)
    assert world.topology is not None
    assert world.constellation is not None
    graph = link_graph(world.topology, 0.0)
    if name != "tokyo":
        graph.remove_node("gs/tokyo")  # it does not relay
    ways = nx.single_source_dijkstra_path_length(graph, world.endpoint(name), weight="delay_ms")
    assert [round(ways[satellite] * 1e6) for satellite in world.constellation.endpoints] == found.delay_ns.tolist()
    assert (found.delay_ns >= found.light_ns).all()
    assert found.hops.min() == (0 if name.startswith("sat/") else 1)


def test_everywhere_is_the_last_satellite_whoever_votes(world: World) -> None:
    (found,) = arrivals(delays_from(world, world.delays.endpoints[2:3]), 0.0)
    assert everywhere_ms(world, 2, 0) == found.delay_ns.max() / 1e6
    for block in ({"on": "s1", "select": "all"}, {"on": "ground"}):  # nobody else is there, or no voter in orbit
        assert everywhere_ms(build_world(scenario(committee=[block])), 0, 0) is None


def test_light_goes_round_the_air() -> None:
    """By hand: two satellites on opposite sides have two tangents and the arc between them."""
    here, low = np.array([7_000.0, 0.0, 0.0]), 6_458.0
    there = np.array([[-7_000.0, 0.0, 0.0], [7_000.0, 100.0, 0.0]])
    arc_km = low * (pi - 2 * acos(low / 7_000))
    assert round_the_earth_km(here, there, low) == pytest.approx([2 * sqrt(7_000**2 - low**2) + arc_km, 100])
    overhead = round_the_earth_km(np.array([6_378.0, 0.0, 0.0]), np.array([[6_928.0, 0.0, 0.0]]), low)
    assert overhead == pytest.approx([550])


def test_shares_count_those_who_never_get_it() -> None:
    delay_ns = np.array([3, 1, UNREACHABLE, 2, 4, 5, 6, 7, 8, 9]) * 10**6
    delay_ns[2] = UNREACHABLE
    assert times_ms(delay_ns) == {"t50_ms": 5.0, "t90_ms": 9.0, "t99_ms": None, "t100_ms": None}


def test_rows_over_time_and_places_without_satellites(world: World) -> None:
    rows = arrival_rows(world, ["tokyo", "03/05"], [0.0, 600.0])
    assert [(row["source"], row["at_s"], row["by"]) for row in rows[:4]] == [
        ("gs/tokyo", 0.0, "lasers"), ("gs/tokyo", 0.0, "light alone"),
        ("sat/s1/03/05", 0.0, "lasers"), ("sat/s1/03/05", 0.0, "light alone"),
    ]  # fmt: skip
    assert len(rows) == 8
    with pytest.raises(ValueError, match="needs satellites"):
        arrival_rows(world, ["net/tokyo"], [0.0])


def test_nobody_is_reached_where_no_shell_serves_the_ground() -> None:
    two = [SHELL | {"ground_links": False}, SHELL | {"name": "s2", "altitude_km": 1300}]
    alone = build_world(scenario(shell=two))
    (found,) = arrivals(delays_from(alone, ["tokyo"]), 0.0)
    assert (found.delay_ns[:108] == UNREACHABLE).all()
    assert (found.delay_ns[108:] != UNREACHABLE).all()
    (row, _) = arrival_rows(build_world(scenario(shell=[two[0]])), ["tokyo"], [0.0])
    assert (row["t50_ms"], row["mean_hops"], row["without"]) == (None, None, 108)


def test_a_committee_over_several_shells() -> None:
    """Their satellites are one row, from which members are taken at equal distances."""
    shells = [SHELL, SHELL | {"name": "s2", "altitude_km": [1300, 1400]}]
    world = build_world(scenario(shell=shells, committee=[{"on": ["s1", "s2"], "count": 6}]))
    places = ("s1/00/00", "s1/04/06", "s2/00/00", "s2/04/06", "s2/09/00", "s2/13/06")
    assert world.delays.endpoints == tuple(f"sat/{place}" for place in places)
