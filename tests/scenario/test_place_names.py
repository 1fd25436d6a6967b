"""Stations are called as people call places: with blanks, in any letter case, and as other tables write them."""

import unicodedata

import pytest

from quorbit.scenario import ScenarioError, make_scenario
from quorbit.world.build import build_world

CITIES = "id,city,lat,lng\n7,New York,40.71,-74.01\n8,São Paulo,-23.55,-46.63\n9,tokyo,35.69,139.69\n"


@pytest.fixture
def cities(tmp_path):
    (tmp_path / "cities.csv").write_text(CITIES, encoding="utf-8")
    return tmp_path


def scenario(folder, *overrides, **tables):
    given = {"ground_stations": "cities.csv", "committee": [{"on": "terrestrial"}], **tables}
    return make_scenario(given, overrides, folder=folder)


def test_names_with_blanks_are_endpoints_and_targets(cities):
    accent = unicodedata.normalize("NFD", "são-paulo")
    fault = {"kind": "outage", "target": ["net/new-york", f"link/net/TOKYO~net/{accent}"]}
    made = scenario(cities, fault=[fault], client=[{"at": "net/NEW_YORK", "transactions_per_s": 1}])
    assert made.fault[0].targets == ("net/New York", "link/net/tokyo~net/São Paulo")
    assert made.client[0].at == "net/New York"
    world = build_world(made)
    assert world.delays.endpoints == ("net/New York", "net/São Paulo", "net/tokyo")
    assert world.endpoint("new york") == world.endpoint("net/new-york") == "net/New York"


def test_the_name_of_a_station_alone_is_its_city(cities):
    assert scenario(cities, fault=[{"kind": "outage", "target": "new york"}]).fault[0].target == "city/new york"


def test_slashes_in_a_list_of_places_are_hyphens(tmp_path):
    (tmp_path / "cities.csv").write_text("name,lat,lon\nFrankfurt / Main,50.1,8.7\nEurope/London,51.5,-0.1\n")
    made = scenario(tmp_path, committee=[{"on": "terrestrial", "select": ["net/europe/london"]}])
    assert [station.name for station in made.ground_station] == ["Frankfurt-Main", "Europe-London"]
    assert made.committee[0].select == ("net/Europe-London",)


def test_stations_that_differ_in_letter_case_alone_are_one_only_if_they_are_in_one_place():
    stations = [{"name": name, "latitude_deg": 0, "longitude_deg": east} for east, name in enumerate(("a", "A"))]
    tables = {"committee": [{"on": "terrestrial", "select": ["net/A"]}], "ground_station": stations}
    assert build_world(make_scenario(tables)).delays.endpoints == ("net/A",)
    stations[1]["longitude_deg"] = 0
    with pytest.raises(ScenarioError, match='is the same station as "a"'):
        make_scenario(tables)


@pytest.mark.parametrize(
    "text",
    [
        "source,target,rtt_ms\nnew-york,Tokyo,170\nNEW YORK,Sao_Paulo,120\nTOKYO,sao_paulo,260\n".replace("ao", "ão"),
        "source,target,rtt_ms\n7,9,170\n7,8,120\n9,8,260\n",
    ],
    ids=["other spellings", "numbers of servers"],
)
def test_tables_of_round_trips_may_call_stations_otherwise(cities, text):
    (cities / "rtt.csv").write_text(text, encoding="utf-8")
    world = build_world(scenario(cities, network={"terrestrial": "rtt.csv"}))
    assert (world.delays.at(0).delay_ns / 1e6).tolist() == [[0, 60, 85], [60, 0, 130], [85, 130, 0]]
    assert world.warnings == ()


def test_a_table_without_labels_does_not_say_which_station_is_which(cities):
    (cities / "rtt.csv").write_text("0,1,2\n1,0,3\n2,3,0\n")
    with pytest.raises(ScenarioError, match="needs the names of the stations over its columns") as raised:
        build_world(scenario(cities, network={"terrestrial": "rtt.csv"}))
    assert len(raised.value.problems) == 1


def test_a_station_that_no_fibre_reaches_is_named(cities):
    (cities / "rtt.csv").write_text("source,target,rtt_ms\nnew york,tokyo,170\n")
    shell = {"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 80}
    network = {"terrestrial": "rtt.csv", "hybrid": True}
    world = build_world(scenario(cities, shell=[shell], committee=[{"on": "ground"}], network=network))
    assert f"{cities / 'rtt.csv'}: has no round-trip times for São Paulo; no fibre leads there" in world.warnings
