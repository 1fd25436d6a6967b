"""A named constellation has Starlink's access delay, unless the scenario has its own. Written shells have none."""

import tomllib

import pytest

from quorbit import make_scenario, simulate
from quorbit.scenario.assumptions.alternatives import has_access_delay
from quorbit.scenario.assumptions.network import access_delay, antennas, starlink_model
from quorbit.scenario.constellations import CONSTELLATIONS
from quorbit.scenario.features import Feature, features_of
from quorbit.scenario.load import changed_scenario
from quorbit.scenario.unused.keys import unused_keys

CITIES = {"ground_stations": ["London", "Paris", "Frankfurt", "Madrid"], "committee": [{"on": "ground"}]}
NAMED = CITIES | {"constellation": "starlink_shell1"}
WRITTEN = CITIES | {"shell": CONSTELLATIONS["starlink_shell1"].shell_tables()}
STARLINK = (1.33, 2.5)


def access_of(scenario):
    return scenario.network.access_delay_ms, scenario.network.access_jitter_ms


def stored(tables):
    return tomllib.loads(make_scenario(tables).toml())


@pytest.mark.parametrize(
    ("tables", "settings", "expected"),
    [
        (NAMED, [], STARLINK),
        (NAMED, ["constellation=kuiper_shell1"], STARLINK),
        (NAMED, ["shell.0.altitude_km=540"], STARLINK),
        (NAMED, ["network.access_delay_ms=0"], (0, 0)),
        (NAMED, ["network.access_preset=starlink_2024"], (1.33, 4.5)),
        (NAMED | {"network": {"access_delay_ms": 5}}, ["constellation=iridium"], (5, 0)),
        (NAMED | {"network": {"access_preset": "starlink_2025"}}, ["network.access_delay_ms=0"], (0, 2.5)),
        (NAMED | {"network": {"access_delay_ms": 0}}, ["constellation=iridium"], (0, 0)),
        (WRITTEN, [], (0, 0)),
        (WRITTEN, ["constellation=iridium"], STARLINK),
    ],
)
def test_the_access_delay_is_the_same_for_a_file_and_its_stored_form(tables, settings, expected):
    assert [access_of(make_scenario(each, settings)) for each in (tables, stored(tables))] == [expected] * 2


def test_hosts_in_orbit_do_not_notice_it():
    tables = {"constellation": "iridium", "committee": [{"on": "orbit", "count": 4}], "duration_s": 0.5}
    assert not unused_keys(make_scenario(stored(tables)))
    assert Feature.ACCESS_JITTER not in features_of(make_scenario(tables)), "that would rule out faster engines"
    with_access, without = (simulate(make_scenario(tables, each)) for each in ([], ["network.access_delay_ms=0"]))
    assert with_access.digest == without.digest


def test_sensitivity_tries_none_and_varies_the_satellites_alone():
    (none,) = access_delay(make_scenario(NAMED)).alternatives
    assert access_of(make_scenario(NAMED, none.settings)) == (0, 0)
    for tables in (NAMED, WRITTEN):
        scenario = make_scenario(tables)
        (flown,) = starlink_model(scenario).alternatives
        assert access_of(make_scenario(tables, flown.settings)) == access_of(scenario)


def test_sensitivity_takes_the_delay_from_dishes_too_and_leaves_the_flown_model_its_antennas():
    dishes = ["ground_station.0.dish=starlink", "constellation=starlink_2026"]
    scenario = make_scenario(NAMED | {"ground_station": [{"name": "Rome"}]}, dishes)
    (none,) = access_delay(scenario).alternatives
    assert not has_access_delay(changed_scenario(scenario, none.settings))
    assert not antennas(scenario).alternatives


@pytest.mark.parametrize(("constellation", "kind"), [("starlink_2026", "udp"), ("starlink", "none")])
def test_multicast_shares_the_rate_of_a_dish_that_takes_the_best_route(constellation, kind):
    tables = NAMED | {"ground_station": [{"name": "Rome", "dish": "starlink"}], "constellation": constellation}
    assert make_scenario(tables, ["network.dissemination=multicast"]).network.transport.kind == kind
