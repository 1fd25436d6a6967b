"""The regions of AWS, Google Cloud and Azure are places, as known cities are."""

import csv
import re

import numpy as np
import pytest

from quorbit.network.space.ground import GroundStation
from quorbit.network.space.terrestrial import fibre_delays_ns, great_circle_km
from quorbit.node.forecast_table import PositionTable
from quorbit.scenario import ScenarioError, load_scenario
from quorbit.scenario.assumptions import list_assumptions
from quorbit.scenario.assumptions.network import REGIONS_MEDIAN_ERROR
from quorbit.scenario.cities import cloud_regions, find_city, find_place, suggest_city
from quorbit.scenario.load import load_warnings, with_cities
from quorbit.scenario.place_names import city_key
from quorbit.world.build import build_world
from quorbit.world.host_positions import named_places
from tests.ideal import make_scenario
from tests.shared import shared

ONE_OF_EACH = {"us-east-1": 1, "us-east-2": 1, "us-east1": 1, "westeurope": 1}
OWN = {"name": "us-east-1", "latitude_deg": 10.0, "longitude_deg": 20.0}


def over_fibre(hosts=None, **tables):
    committee = [{"on": "terrestrial", **(hosts or {"cities": ONE_OF_EACH})}]
    return make_scenario({"consensus": {"protocol": "pbft"}, "committee": committee, **tables})


def station(name):
    place = find_place(name)
    return GroundStation(name, place["latitude_deg"], place["longitude_deg"])


def assumed_delays(scenario):
    return [each.text for each in list_assumptions(scenario) if each.topic == "Delays"]


def test_each_region_has_a_name_of_its_own():
    regions = cloud_regions()
    assert {each.provider for each in regions.values()} == {"AWS", "Google Cloud", "Azure"}
    assert [name for name in regions if city_key(name) != name or find_city(name)] == []


def test_a_region_is_where_its_city_is():
    pairs = [(name, each.city) for name, each in cloud_regions().items() if find_city(each.city)]
    assert len(pairs) > 40
    assert [pair for pair in pairs if great_circle_km([*map(station, pair)])[0, 1] > 20] == []


@pytest.mark.parametrize(
    "written",
    [
        {},
        {"hosts": {"select": [f"net/{name}" for name in ONE_OF_EACH]}},
        {"hosts": {"count": 4}, "ground_stations": list(ONE_OF_EACH)},
        {"hosts": {"count": 4}, "ground_station": [{"name": name.upper()} for name in ONE_OF_EACH]},
    ],
    ids=["cities", "select", "list", "tables"],
)
@pytest.mark.parametrize("target", ["city/us-east-1", "us-east-1"])
def test_each_region_is_one_city_also_when_stored(written, target, tmp_path):
    scenario = over_fibre(**written, fault=[{"kind": "crash", "target": target}])
    assert [each.city_name for each in scenario.ground_station] == list(ONE_OF_EACH)
    assert [each.latitude_deg for each in scenario.ground_station] == [39.04, 39.96, 33.2, 52.37]
    assert not load_warnings(scenario)
    (tmp_path / "scenario.toml").write_text(scenario.toml(), encoding="utf-8")
    assert load_scenario(tmp_path / "scenario.toml").ground_station == scenario.ground_station


def test_a_client_a_centre_and_a_command_can_name_a_region():
    scenario = over_fibre(client=[{"at": "net/asia-southeast1", "transactions_per_s": 1}])
    assert scenario.ground_station[-1].latitude_deg == 1.35
    assert build_world(with_cities(scenario, ["eu-west-1"]), warn=False).endpoint("eu-west-1") == "net/eu-west-1"
    compact = load_scenario("orbit_pbft", ["committee.0.select=compact", "committee.0.near=japaneast"])
    assert compact.committee[0].near == "japaneast"


def test_a_protocol_can_ask_for_a_regions_position():
    table = PositionTable(1, named_places(build_world(over_fibre(), warn=False)))
    place_km = table.geometry(4, 1, None).place_km
    assert place_km("gs/US_WEST_1") == place_km((37.34, -121.89))
    assert place_km("gs/US_WEST1") == place_km((45.59, -121.18))


def test_the_scenarios_own_station_takes_the_place_of_a_region():
    scenario = over_fibre({"cities": {"us-east-1": 4}}, ground_station=[OWN])
    assert {each.latitude_deg for each in scenario.ground_station} == {10.0}
    assert not load_warnings(scenario)
    assert named_places(build_world(scenario, warn=False))["us-east-1"] == (10.0, 20.0, 0.0)


def test_a_name_in_a_matrix_takes_the_place_of_a_region(tmp_path):
    (tmp_path / "delays.csv").write_text("from,to,one_way_ms\nus-east-1,eu-west-1,35\n")
    tables = {
        "consensus": {"protocol": "raft"},
        "network": {"model": "matrix", "file": str(tmp_path / "delays.csv")},
        "committee": [{"count": 2}],
        "client": [{"at": "us-east-1", "transactions_per_s": 1}],
    }
    scenario = make_scenario(tables)
    assert (scenario.client[0].at, scenario.ground_station) == ("lab/0", ())


def test_own_stations_with_the_names_of_regions_are_numbered_hosts_of_one_city():
    stations = [{**OWN, "name": f"us-east-{number}"} for number in range(1, 5)]
    scenario = over_fibre({"count": 4}, ground_station=stations, fault=[{"kind": "crash", "target": "city/us-east"}])
    assert {each.city_name for each in scenario.ground_station} == {"us-east"}


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("eu-centrl-1", ["eu-central-1"]),
        ("ap-south-1a", ["ap-south-1"]),
        ("europe-west-4", ["europe-west4"]),
        ("East US 2", ["eastus2"]),
        ("useast1", ["us-east-1", "us-east1"]),
        ("eu-west", ["eu-west-1", "eu-west-2", "eu-west-3"]),
        ("Asia", []),
    ],
)
def test_a_misspelt_region_gets_a_hint(written, meant):
    assert re.findall(r'"(.*?)"', suggest_city(written)) == meant


def test_errors_have_the_hint():
    with pytest.raises(ScenarioError, match='no known city or cloud region, did you mean "westeurope"'):
        over_fibre({"cities": {"West Europe": 4}})
    with pytest.raises(ValueError, match='did you mean "ap-south-1"'):
        build_world(over_fibre(), warn=False).endpoint("ap-soth-1")


def test_only_a_run_with_modelled_fibre_to_regions_says_how_far_off_that_is(tmp_path):
    (text,) = assumed_delays(over_fibre())
    assert re.search("are modelled.* 13 % off", text)
    assert not assumed_delays(over_fibre({"cities": {"Tokyo": 4}}, ground_stations=["us-east-1"]))
    assert not assumed_delays(over_fibre({"on": "ground", "cities": ONE_OF_EACH}, constellation="iridium"))
    (tmp_path / "rtt.csv").write_text("from,to,rtt_ms\nus-east-1,eu-west-1,70\n")
    measured = over_fibre(
        {"cities": {"us-east-1": 2, "eu-west-1": 2}}, network={"terrestrial": str(tmp_path / "rtt.csv")}
    )
    assert not assumed_delays(measured)


def errors_of(measured):
    """Return the median and the 90th percentile of the model's relative errors, given (region, region, RTT in ms)."""
    errors = [
        abs(fibre_delays_ns([station(a), station(b)])[0, 1] / 5e5 / float(ms) - 1) for a, b, ms in measured if a != b
    ]
    return np.percentile(errors, [50, 90]).round(2).tolist()


def rows_of(name):
    return csv.DictReader(shared(f"data/latency/{name}").read_text(encoding="utf-8-sig").splitlines())


def test_the_error_against_aws_is_as_stated():
    measured = [(row["from"], row["to"], row["rtt_p50_ms"]) for row in rows_of("aws-33-regions-rtt-ms.csv")]
    assert errors_of(measured) == [REGIONS_MEDIAN_ERROR, 0.37]


def test_the_error_against_azure_is_as_stated():
    rows = {row.pop("Source"): row for row in rows_of("azure-latency-rtt-ms.csv")}
    measured = [(a.replace(" ", ""), b.replace(" ", ""), ms) for a in rows for b, ms in rows[a].items() if ms.strip()]
    assert errors_of(measured) == [0.14, 0.34]
