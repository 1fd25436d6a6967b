"""Names that loading makes up collide with no other, and a number in a user's name does not move its station."""

import pytest

from quorbit import load_scenario, make_scenario
from quorbit.world.build import build_world

ALL = [{"on": "terrestrial", "select": "all"}]
REGIONS = "name,lat,lon\nWest US,37.8,-122.4\nWest US 2,47.2,-119.9\nOslo,59.9,10.7\nOslo 2,60,10.8\n"


def scenario_with(folder, text, committee=ALL, **tables):
    (folder / "hosts.csv").write_text(text)
    return make_scenario({"ground_stations": "hosts.csv", "committee": committee, **tables}, folder=folder)


def struck(scenario, folder):
    """Return the hosts that the first fault strikes. They must be the same after storing."""
    (folder / "stored.toml").write_text(scenario.toml())
    assert load_scenario(folder / "stored.toml") == scenario
    world = build_world(scenario)
    return {world.hosts[at].removeprefix("net/") for at in world.target(scenario.fault[0].targets).replicas}


@pytest.mark.parametrize(
    ("rows", "cities", "sites"),
    [
        ("Paris,49,2\nParis,49,2", [{"Paris": 2}], ["Paris 1", "Paris 3"]),
        (
            "East US,37,-80\nEast US 2,36,-78",
            [{"East US": 2, "East US 2": 1}],
            ["East US 1", "East US 2 1", "East US 3"],
        ),
        ("Oslo,60,11", [{"New York": 1}, {"new-york": 1}], ["New York 1", "new-york 2"]),
    ],
)
def test_a_site_skips_the_names_that_are_in_use(tmp_path, rows, cities, sites):
    committee = [{"on": "terrestrial", "cities": each} for each in cities]
    scenario = scenario_with(tmp_path, f"name,lat,lon\n{rows}", committee)
    assert [each.name for each in scenario.ground_station if each.fibre_only] == sites
    (tmp_path / "stored.toml").write_text(scenario.toml())
    assert load_scenario(tmp_path / "stored.toml") == scenario


@pytest.mark.parametrize(
    ("more", "target", "hosts"),
    [
        ("", "West US", {"West US"}),
        ("", "West US 2", {"West US 2"}),
        ("", "Oslo", {"Oslo", "Oslo 2"}),
        ("Oslo,10,10", "Oslo", {"Oslo", "Oslo 2", "Oslo-3"}),
        ("West US 2,47.2,-119.9", "West US 2", {"West US 2", "West US 2-2"}),
        ("eu-1,1,2\neu-1,1,2", "eu-1", {"eu-1", "eu-1-2"}),
        ("Lima 1,-12,-77\nLima 2,-12,-77", "Lima", {"Lima 1", "Lima 2"}),
    ],
)
def test_a_fault_in_a_city_strikes_only_the_stations_there(tmp_path, more, target, hosts):
    scenario = scenario_with(tmp_path, REGIONS + more, fault=[{"kind": "crash", "target": target}])
    assert struck(scenario, tmp_path) == hosts


def test_stations_in_the_scenario_itself_follow_the_same_rule_unless_an_earlier_release_stored_them(tmp_path):
    stations = [{"name": name, "latitude_deg": 10.0 * at, "longitude_deg": 5.0} for at, name in enumerate(["A", "A-2"])]
    scenario = make_scenario(
        {"ground_station": stations, "committee": ALL, "fault": [{"kind": "crash", "target": "A"}]}
    )
    assert struck(scenario, tmp_path) == {"A"}
    (tmp_path / "earlier.toml").write_text(scenario.toml().replace('city = "A-2"', 'id = "x"'))
    assert struck(load_scenario(tmp_path / "earlier.toml"), tmp_path) == {"A", "A-2"}
