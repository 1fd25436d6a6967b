"""What there is to see of a network: the way between two places over time, with or without a committee."""

from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

from quorbit.analysis import condition_counts
from quorbit.analysis.network_statistics import RouteHistory, route_histories, survey
from quorbit.analysis.station_coverage import station_rows, why_uncounted
from quorbit.network.arrays import SECOND_NS, UNREACHABLE
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.network.space.conditions import Shadow
from quorbit.scenario import Scenario, load_scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.ideal import make_scenario

SHELL = {
    "pattern": "walker_delta",
    "planes": 8,
    "satellites_per_plane": 8,
    "altitude_km": 1200,
    "inclination_deg": 60.0,
    "polar_cutoff_deg": 50.0,
}
STATIONS = [
    {"name": "quito", "latitude_deg": -0.18, "longitude_deg": -78.47, "elevation_mask_deg": 10.0},
    {"name": "tokyo", "latitude_deg": 35.7, "longitude_deg": 139.7, "elevation_mask_deg": 10.0},
]


def scenario(**tables: Any) -> Scenario:
    return make_scenario(
        {"committee": [{"on": "s1", "count": 4}], "shell": [SHELL], "ground_station": STATIONS} | tables
    )


class Scripted:
    """A plan between gs/a and gs/b that changes every second; None is no route."""

    endpoints = ("gs/a", "gs/b")
    constant = False

    def __init__(self, *ways: tuple[int, str] | None) -> None:
        self._steps = [self._step(way) for way in ways]

    def _step(self, way: tuple[int, str] | None) -> Any:
        delay_ms, between = way or (0, "")
        path = ("gs/a", *(f"sat/s1/{name}" for name in between.split()), "gs/b") if way else ()
        delay_ns = np.full((2, 2), delay_ms * 1_000_000 if way else UNREACHABLE)
        return SimpleNamespace(delay_ns=delay_ns, routes=SimpleNamespace(path=lambda source, target: path))

    def at(self, now_ns: int) -> Any:
        return self._steps[now_ns // SECOND_NS]

    def changes_ns(self, until_ns: int) -> list[int]:
        return [second * SECOND_NS for second in range(1, len(self._steps))]


def history(*ways: tuple[int, str] | None, until_s: int) -> RouteHistory:
    (found,) = route_histories(Scripted(*ways), [(0, 1)], until_s * SECOND_NS)
    return found


def test_the_way_between_two_places_is_followed_through_every_change() -> None:
    """a is served by 1, 1, nobody, 4; b by 2, 3, nobody, 3. The last way lasts for two seconds."""
    found = history((10, "1 2"), (12, "1 3"), None, (20, "4 3"), until_s=5)
    assert found == RouteHistory(
        source="gs/a",
        target="gs/b",
        until_s=5,
        min_ms=10,
        mean_ms=(10 + 12 + 2 * 20) / 4,
        max_ms=20,
        without_route_s=1,
        route_changes=3,
        handovers=2,
    )


def test_fibre_hands_nothing_over_and_no_route_has_no_delay() -> None:
    assert history((10, ""), (11, ""), until_s=2).handovers == 0
    never = history(None, None, until_s=2)
    assert (never.min_ms, never.mean_ms, never.without_route_s, never.route_changes) == (None, None, 2, 0)


@pytest.mark.validate
def test_a_long_history_is_read_at_the_choices_of_links(monkeypatch: pytest.MonkeyPatch) -> None:
    """It tells nearly what every update would: what changes in between is the length of links, for 15 s."""
    shell = {"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 60.0}
    plan = build_world(scenario(shell=[shell])).delays_between(["tokyo", "quito"])
    (whole,) = route_histories(plan, [(0, 1)], 1500 * SECOND_NS)
    monkeypatch.setattr("quorbit.analysis.network_statistics.MOST_READ", 100)
    (long,) = route_histories(plan, [(0, 1)], 1500 * SECOND_NS)
    assert long != whole
    assert (long.until_s, long.handovers) == (whole.until_s, whole.handovers)
    for name in ("min_ms", "mean_ms", "max_ms"):
        assert getattr(long, name) == pytest.approx(getattr(whole, name), abs=0.5)
    assert long.without_route_s == pytest.approx(whole.without_route_s, abs=60)


def test_changes_are_counted_until_the_last_time_asked_for() -> None:
    asked = survey(scenario(), [0.0, 2700.0])["handovers"][0]
    assert (asked["until_s"], asked["choices"]) == (2700, 180)
    assert survey(scenario(duration_s=60.0), [0.0])["handovers"][0]["until_s"] == 60


def test_clients_change_nothing_about_the_network() -> None:
    """With one, nobody was told of handovers."""
    alone, served = (
        survey(scenario(**tables), [0.0]) for tables in ({}, {"client": [{"at": "gs/tokyo", "transactions_per_s": 1}]})
    )
    assert alone["handovers"] == served["handovers"] != []
    assert alone["links"] == served["links"]


def test_places_have_short_names_if_no_other_has_the_same() -> None:
    world = build_world(scenario())
    assert world.delays_between(["tokyo", "gs/quito", "00/07", "net/tokyo"]).endpoints == (
        "gs/tokyo",
        "gs/quito",
        "sat/s1/00/07",
        "net/tokyo",
    )
    fibre = scenario(shell=[], committee=[{"on": "terrestrial"}])
    assert build_world(fibre).endpoint("tokyo") == "net/tokyo"
    laboratory = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 5.0}}
    assert build_world(make_scenario(laboratory)).delays_between(["lab/3", "0"]).at(0).delay_ns[0, 1] == 5_000_000


@pytest.mark.parametrize(
    ("name", "why"),
    [
        ("tokio", 'no place is called "tokio", did you mean "tokyo"?'),
        ("gs/tokio", 'no ground station is called "tokio", did you mean "tokyo"?'),
        ("07", '"07" may be sat/s1/00/07 or sat/s1/01/07 or sat/s1/02/07: write it out'),
        ("replica/3", 'no place is called "replica/3"; there is sat/s1/00/00, quito, tokyo'),
    ],
)
def test_a_place_that_is_not_there_is_a_sentence(name: str, why: str) -> None:
    with pytest.raises(ValueError, match=r"\w") as caught:
        build_world(scenario()).endpoint(name)
    assert str(caught.value) == why


@pytest.mark.parametrize("stations", [STATIONS, []])
def test_nobody_has_to_vote_in_a_network_that_is_only_looked_at(tmp_path: Path, stations: Sequence[object]) -> None:
    text = "[[shell]]\n" + "\n".join(f"{key} = {value!r}" for key, value in SHELL.items())
    for station in STATIONS if stations else ():
        text += "\n[[ground_station]]\n" + "\n".join(f"{key} = {value!r}" for key, value in station.items())
    (tmp_path / "sky.toml").write_text(text)
    found = load_scenario(tmp_path / "sky.toml", to_run=False)
    shown = survey(found, [0.0])
    assert (shown["satellites"], shown["members"], shown["routes"]) == (64, 0, [])
    assert shown["handovers"][0]["acquisitions"] >= 0


def test_a_sky_serves_other_scenarios_over_the_same_network_and_no_others() -> None:
    """Seed 2 over the world of seed 1 once gave seed 1's run."""
    world = build_world(scenario(duration_s=1.0))
    other = scenario(duration_s=1.0, consensus={"protocol": "pbft"})
    assert simulate(other, sky=world).digest == simulate(other).digest != simulate(world.scenario, sky=world).digest
    with pytest.raises(ValueError, match="built for another scenario, which differs in seed, network;"):
        simulate(scenario(duration_s=1.0, seed=2, network={"isl_max_range_km": 4000.0}), sky=world)


def test_links_are_those_that_a_run_has_kept() -> None:
    """Chosen afresh, they would be others: where terminals are short, existing lasers go first."""
    world = build_world(load_scenario("smoke", ["shell.star.isl=nearest", "network.isl_terminals=3"]))
    plan, topology = world.delays, world.topology
    assert isinstance(plan, OrbitDelays)
    assert topology is not None
    carrying = plan.mesh(301 * SECOND_NS).graph
    pairs = {frozenset(pair) for pair in zip(carrying.tail.tolist(), carrying.head.tolist(), strict=True)}
    kept, fresh = (
        {frozenset(pair) for pair in links.isl.tolist()} for links in (world.links_at(301.0), topology.links_at(301.0))
    )
    assert len(pairs) > 50
    assert pairs <= kept
    assert not pairs <= fresh


def test_a_survey_says_how_many_satellites_and_members_are_dark() -> None:
    found = survey(scenario(duration_s=1800), [600.0])
    shadow, belt = found["conditions"]
    assert (shadow["condition"], belt["condition"]) == ("shadow", "belt")
    # At 1,200 km no more than 32 % of an orbit is dark.
    assert 0 < shadow["least"] <= shadow["satellites"] <= shadow["most"] <= 0.32 * 64 + 1
    assert shadow["least_members"] <= shadow["members"] <= shadow["most_members"] <= 4
    assert belt["most"] > 0
    fibre = scenario(shell=[], committee=[{"on": "terrestrial", "select": "all"}])
    assert survey(fibre, [0.0])["conditions"] == []


@pytest.mark.validate
def test_conditions_are_counted_until_the_end_of_a_long_run() -> None:
    """This satellite comes into the shadow after 50 minutes."""
    alone = {"planes": 1, "satellites_per_plane": 1, "altitude_km": 550, "inclination_deg": 0, "first_raan_deg": 200}
    start = datetime(2026, 1, 1, tzinfo=UTC)
    for asked_s, duration_s, most in (([0.0], 2000, 0), ([0.0], 6000, 1), ([0.0, 6000.0], 60, 1)):
        tables = {"shell": [alone], "committee": [{"on": "s1"}], "start": start, "duration_s": duration_s}
        shadow, _ = survey(scenario(**tables), asked_s)["conditions"]
        assert (shadow["least"], shadow["most"], shadow["most_members"]) == (0, most, most)


@pytest.mark.validate
def test_stations_are_told_what_they_see_before_any_run() -> None:
    """Over a day, or longer if a later time is asked for; where that takes long, a sentence says so."""
    found = survey(scenario(), [0.0, 60.0])["stations"]
    assert [(row["station"], row["until_s"]) for row in found] == [("gs/quito", 86400), ("gs/tokyo", 86400)]
    assert all(0 < row["in_view"] <= 1 and row["passes_per_day"] > 64 for row in found)
    rare_handovers = scenario(network={"reconfiguration_interval_s": 600})
    assert survey(rare_handovers, [172800.0])["stations"][0]["until_s"] == 172800
    assert survey(scenario(ground_station=[]), [0.0])["stations"] == []
    world = build_world(scenario())
    assert why_uncounted(world, 86400.0) is None
    assert why_uncounted(world, 86400.0 * 1000) == (
        "passes over ground stations are not counted: for 2 of them and 1,000 days that is done for up to 37"
        " satellites, and there are 64"
    )
    assert station_rows(world, 86400.0 * 1000) == []


def test_members_are_counted_every_minute_however_large_the_constellation(monkeypatch) -> None:
    """All satellites are counted at the start and the end only, and the members' extremes lie in between."""
    monkeypatch.setattr(condition_counts, "MAX_SATELLITE_SAMPLES", 1)
    monkeypatch.setattr(condition_counts, "ENOUGH_TIMES", 2)
    world = build_world(scenario(duration_s=3600))
    members = np.array([world.constellation.endpoints.find(endpoint) for endpoint in world.delays.endpoints])
    dark = [Shadow().holds(world.constellation, members, float(at_s)).sum() for at_s in range(0, 3601, 60)]
    assert {min(dark), max(dark)} - {dark[0], dark[-1]}
    shadow, _ = condition_counts.condition_rows(world, 0.0, 3600.0)
    assert (shadow["least_members"], shadow["most_members"]) == (min(dark), max(dark))


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    ("shell", "network", "constant"),
    [
        ({}, {}, True),
        ({}, {"isl_max_range_km": 4000}, False),  # some links between planes are too long part of the time
        ({"polar_cutoff_deg": 50.0}, {}, False),
        ({"altitude_km": 350}, {}, False),  # the Earth comes between some neighbours
    ],
)
def test_links_that_never_change_are_counted_without_computing_every_reconfiguration(shell, network, constant):
    grid = {key: value for key, value in SHELL.items() if key != "polar_cutoff_deg"}
    grid |= {"planes": 10, "satellites_per_plane": 16, "altitude_km": 1500} | shell
    network = network | {"reconfiguration_interval_s": 120}
    found = scenario(shell=[grid], ground_station=[], network=network)
    world = build_world(found)
    handover = world.network.orbits.handover
    assert (handover.vectorised_counts([10**9]) is not None) == constant
    (row,) = survey(found, [7200.0], world)["handovers"]
    assert row["acquisitions"] == sum(turn.acquisitions for turn in handover.turns(7200 * SECOND_NS))
    assert (row["acquisitions"] == 0) == constant
