"""Failure domains and cuts: what has to fail before no quorum hangs together, against counts made by hand."""

from itertools import combinations

import numpy as np
import pytest

from quorbit import simulate
from quorbit.analysis.cuts import Cut, VotingGraph, fewest_with_votes, smallest_cut
from quorbit.analysis.data_availability import Coding
from quorbit.analysis.domains import domain_rows, voting_graph
from quorbit.consensus.types import Committee
from quorbit.network.arrays import NOWHERE
from quorbit.world.build import build_world
from tests.few_satellites import five_satellites
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD

FIRST_SHELL = {"planes": 72, "satellites_per_plane": 22, "phasing": 1, "altitude_km": 550, "inclination_deg": 53}
STAR = {
    "name": "star", "pattern": "walker_star", "planes": 6, "satellites_per_plane": 11, "phasing": 2,
    "altitude_km": 780, "inclination_deg": 86.4, "seam": "open",
}  # fmt: skip
CITIES = {"quito": (-0.2, -78.5), "tokyo": (35.7, 139.7), "london": (51.5, -0.1), "cairo": (30.0, 31.2)}


def world(shells, on, **keys):
    return build_world(make_scenario({"shell": shells, "committee": [{"on": on}], **keys}))


def rows(built, coding=None):
    return {row["domains"]: row for row in domain_rows(built, coding or Coding(), 0.0)}


def ring(votes, quorum, *more):
    """Places in a ring with so many votes each, and further links."""
    count = len(votes)
    links = [(place, (place + 1) % count) for place in range(count)]
    return VotingGraph(np.array([*links, *more]), np.ones(count, bool), np.array(votes), quorum)


@pytest.fixture(scope="module")
def first_shell():
    return world([FIRST_SHELL], "s1")


@pytest.mark.validate
def test_two_planes_halt_starlinks_first_shell(first_shell):
    found = rows(first_shell)
    assert found["planes"] == {
        "domains": "planes", "there": 72, "hold_a_third": 25, "cut_at_least": 2, "cut_at_most": 2,
        "cut": ["plane/s1/0", "plane/s1/24"], "cut_until_s": None, "data_survives": 32,
    }  # fmt: skip
    assert {
        name: (row["there"], row["cut_at_most"], row["cut"]) for name, row in found.items() if name != "planes"
    } == {
        "altitudes": (1, 1, ["shell/s1"]),
        "shells": (1, 1, ["shell/s1"]),
        "operators": (1, 1, ["all"]),
    }


def test_planes_0_and_k_halt_it_for_25_of_71_choices_of_k(first_shell):
    graph = voting_graph(first_shell.network, np.ones(1584, int), Committee.of(1584).quorum, 0.0)
    plane_of = first_shell.constellation.plane_of
    halting = [
        k for k in range(1, 72) if graph.votes[graph.largest_group(np.isin(plane_of, [0, k]))].sum() < graph.quorum
    ]
    assert halting == list(range(24, 49))


def test_one_plane_halts_a_star_with_an_open_seam():
    planes = rows(world([STAR], "star"))["planes"]
    assert (planes["there"], planes["hold_a_third"], planes["cut_at_least"], planes["cut"]) == (
        6,
        3,
        1,
        ["plane/star/2"],
    )


@pytest.mark.validate
def test_operators_altitudes_and_stations_are_domains_too():
    low = FIRST_SHELL | {"name": "low", "planes": 6, "satellites_per_plane": 10, "operator": "north"}
    high = low | {"name": "high", "altitude_km": [1200, 1230, 1300], "operator": "south", "links_to": ["low"]}
    stations = [
        {"name": name, "latitude_deg": north, "longitude_deg": east, "operator": "south", "elevation_mask_deg": 5}
        for name, (north, east) in CITIES.items()
    ]
    committee = [{"on": "low", "count": 6}, {"on": "high", "count": 2}, {"on": "ground", "select": "all"}]
    network = {"isl_max_range_km": 6000}
    scenario = {"shell": [low, high], "ground_station": stations, "committee": committee, "network": network}
    found = rows(build_world(make_scenario(scenario)))
    assert {name: row["there"] for name, row in found.items()} == {
        "planes": 24, "altitudes": 3, "shells": 2, "operators": 2, "stations": 4,
    }  # fmt: skip
    assert found["operators"]["cut"] == ["operator/north"]
    # 12 votes, a quorum of 8: the four stations hold fewer than the five that it takes.
    assert found["stations"]["hold_a_third"] is None
    assert found["stations"]["data_survives"] == 4


def test_cities_are_cut_off_by_the_planes_that_they_see():
    cities = [
        {"name": name, "latitude_deg": north, "longitude_deg": east, "elevation_mask_deg": 5}
        for name, (north, east) in CITIES.items()
    ]
    planes = rows(world([STAR], "ground", ground_station=cities))["planes"]
    assert planes["hold_a_third"] is None
    assert 1 <= planes["cut_at_least"] <= planes["cut_at_most"] < 6


@pytest.mark.validate
def test_a_city_that_hears_two_parts_leads_both():
    # Ten planes without lasers, and each city sees three of them: whoever leads hears the votes of four more cities.
    cities = [[(city + step) % 10, 10 + city] for city in range(10) for step in range(3)]
    graph = VotingGraph(np.array(cities), np.arange(20) < 10, np.repeat([0, 1], 10), 5)
    planes = np.append(np.arange(10), np.full(10, NOWHERE))
    cut = smallest_cut(graph, planes, 10)
    fewest = next(
        number
        for number in range(10)
        for some in combinations(range(10), number)
        if graph.votes[graph.largest_group(np.isin(planes, some))].sum() < 5
    )
    assert cut.at_least <= fewest <= len(cut.domains) < 10
    assert graph.votes[graph.largest_group(np.isin(planes, cut.domains))].sum() < 5


def test_clients_have_no_votes():
    keys = {"ground_station": [{"name": "quito", "latitude_deg": -0.2, "longitude_deg": -78.5}]}
    client = {"at": "gs/quito", "transactions_per_s": 1}
    without, with_client = (rows(world([STAR], "star", **keys, **more)) for more in ({}, {"client": [client]}))
    assert with_client == without


@pytest.mark.validate
def test_what_a_fault_has_taken_already_is_gone():
    low = FIRST_SHELL | {"planes": 24, "satellites_per_plane": 12, "altitude_km": 525, "inclination_deg": 30}
    asleep = {"kind": "outage", "target": "all", "during": "shadow"}
    stopped = {"kind": "crash", "target": ["replica/0", "replica/1"], "window_s": [0, 10]}
    awake, dark, crashed = (
        rows(world([low], "s1", fault=fault, consensus={"protocol": "pbft"}))["planes"]
        for fault in ([], [asleep], [stopped])
    )
    assert (awake["hold_a_third"], awake["data_survives"]) == (9, 11)
    # More than a third of 288 satellites are dark, and their data is with them.
    assert (dark["hold_a_third"], dark["cut_at_most"], dark["cut"]) == (0, 0, [])
    assert 0 < dark["data_survives"] < awake["data_survives"]
    # 286 votes are left, of which 192 are a quorum: eight planes of 12 hold the 95 that it takes.
    assert crashed["hold_a_third"] == 8


def test_a_committee_without_satellites_has_no_such_domains():
    laboratory = make_scenario(
        {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 10}}
    )
    with pytest.raises(ValueError, match="through satellites"):
        domain_rows(build_world(laboratory), Coding(), 0.0)


@pytest.mark.validate
def test_the_smallest_cut_is_what_trying_all_of_them_finds():
    dice, sizes = np.random.default_rng(5), set()
    for _ in range(10):
        count = 10
        votes = dice.integers(1, 3, count)
        total = int(votes.sum())
        more = [pair for pair in combinations(range(count), 2) if dice.random() < 0.2]
        graph = ring(votes, 2 * total // 3 + 1, *more)
        tried = next(
            size
            for size in range(count + 1)
            for gone in combinations(range(count), size)
            if graph.votes[graph.largest_group(np.isin(np.arange(count), gone))].sum() < graph.quorum
        )
        cut = smallest_cut(graph, np.arange(count), count)
        assert (len(cut.domains), cut.at_least) == (tried, tried)
        sizes.add(tried)
    assert sizes == {2, 3}


@pytest.mark.parametrize("stake", [1, 10**17])
def test_a_cut_through_links_is_found_whatever_stakes_are_counted_in(stake):
    # Two cliques of seven that three places join: they are fewer than the five that hold a third of the votes.
    cliques = [pair for first in (0, 7) for pair in combinations(range(first, first + 7), 2)]
    joined = [(place, joint) for place in range(14) for joint in (14, 15, 16)]
    graph = VotingGraph(np.array(cliques + joined), np.ones(17, bool), np.full(17, stake), 12 * stake)
    assert smallest_cut(graph, np.arange(17), 17) == Cut((14, 15, 16), 3)


def test_a_domain_in_two_pieces_fails_as_one():
    # Six places in a ring; the first and the fourth fail together, which leaves two pairs.
    assert smallest_cut(ring([1] * 6, 4), np.array([0, 1, 2, 0, 3, 4]), 5) == Cut((0,), 1)


def test_places_that_never_fail_can_keep_a_quorum():
    never = np.array([0, NOWHERE, NOWHERE, NOWHERE, NOWHERE, NOWHERE])
    assert smallest_cut(ring([1] * 6, 4), never, 1) is None


def test_there_is_nothing_to_cut_where_no_quorum_hangs_together():
    apart = VotingGraph(np.array([[0, 1], [2, 3]]), np.ones(4, bool), np.ones(4, int), 3)
    assert smallest_cut(apart, np.arange(4), 4) == Cut((), 0)


def test_who_passes_on_nothing_joins_no_parts_but_can_lead_all_that_it_hears():
    # Three satellites without lasers; one city sees the first two, another one the last two.
    relays = np.array([True, True, True, False, False])
    graph = VotingGraph(np.array([[0, 3], [1, 3], [1, 4], [2, 4]]), relays, np.array([2, 3, 4, 1, 1]), 9)
    assert graph.largest_group(np.zeros(5, bool)).tolist() == [False, True, True, True, True]
    without_the_second_city = graph.largest_group(np.array([False] * 4 + [True]))
    assert without_the_second_city.tolist() == [True, True, False, True, False]


def test_the_fullest_domains_hold_a_third_first():
    assert fewest_with_votes(np.array([1, 5, 2, 5]), 10) == (1, 3)
    assert fewest_with_votes(np.array([1, 5, 2, 5]), 14) is None


@pytest.mark.parametrize(
    ("fault", "cut"),
    [
        (None, ["gs/svalbard", "gs/troll"]),
        ({"kind": "outage", "target": "gs/troll"}, ["gs/svalbard"]),
        # Messages wait for whatever comes back within the day.
        ({"kind": "outage", "target": "gs/troll", "window_s": [0, 36_000]}, ["gs/svalbard", "gs/troll"]),
        ({"kind": "crash", "target": ["replica/0", "replica/1"], "window_s": [0, 36_000]}, ["gs/svalbard", "gs/troll"]),
        ({"kind": "crash", "target": ["replica/0", "replica/1"]}, []),
    ],
)
def test_where_messages_wait_cuts_are_over_the_contacts_of_a_day(fault, cut):
    stations = rows(build_world(five_satellites(fault=[fault] if fault else [])))["stations"]
    assert (stations["cut"], stations["cut_at_least"], stations["cut_until_s"]) == (cut, len(cut), None)


def test_a_cut_over_contacts_lasts_until_another_station_comes_back_within_a_day():
    out = {"kind": "outage", "target": "gs/troll", "window_s": [0, 100_000]}
    stations = rows(build_world(five_satellites(fault=[out], duration_s=150_000)))["stations"]
    assert (stations["cut"], stations["cut_until_s"]) == (["gs/svalbard"], 86_400)


def test_the_search_goes_on_if_stations_turn_to_other_satellites():
    """Each station has one link. The planes that two stations use are no cut, but others split the shell."""
    shell = {"planes": 8, "satellites_per_plane": 12, "phasing": 1, "altitude_km": 1200, "inclination_deg": 55}
    keys = {"ground_stations": ["London", "Tokyo", "New York", "Sydney"], "network": {"gsl_policy": "best"}}
    planes = rows(world([shell], "ground", duration_s=1, **keys))["planes"]
    assert (planes["cut_at_least"], planes["cut_at_most"], planes["cut_until_s"]) == (2, 2, None)

    def blocks(failed):
        tables = {"shell": [shell], "committee": [{"on": "ground"}], "fault": [{"kind": "outage", "target": failed}]}
        return simulate(make_scenario(tables | keys | ZERO_LOAD | {"duration_s": 1})).consensus.committed_blocks

    assert blocks(planes["cut"]) == 0 < blocks(planes["cut"][:1])


def test_spare_links_raise_the_lower_bound_and_call_no_solver(monkeypatch):
    """A search that solved again after each replacement took minutes for Kuiper."""
    monkeypatch.setattr("quorbit.analysis.cuts._solve_cut_milp", None)
    graph = ring([1] * 12, 7)
    cut = smallest_cut(graph, np.arange(12), 12, holds=lambda domains: len(domains) > 3)
    assert (cut.at_least, len(cut.domains)) == (3, 4)
    assert not graph.has_quorum(np.isin(np.arange(12), cut.domains))
