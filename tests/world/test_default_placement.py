"""A count of satellites is drawn, and each group keeps off the endpoints of earlier ones."""

import tomllib

import pytest

from quorbit import make_scenario, simulate
from quorbit.scenario.host_values import station_hosts
from quorbit.world.build import constellation_of
from quorbit.world.committee_schedule import place_hosts
from tests.first_format import first_format_tables

CITIES = ["London", "Paris", "Tokyo", "Sydney", "New York", "Frankfurt"]
BASE = {"constellation": "iridium", "ground_stations": CITIES, "duration_s": 1}


def groups(*counts, on="orbit", **keys):
    return [{"on": on, "count": count, **keys} for count in counts]


def hosts_of(scenario):
    return list(place_hosts(scenario, constellation_of(scenario))[0].hosts)


def stored(scenario):
    return tomllib.loads(scenario.toml())


def test_satellites_are_stratified_and_so_are_stations_after_the_first_group():
    committee = [*groups(2, 2, on="ground"), *groups(2, on="terrestrial"), *groups(2), {"on": "orbit"}]
    scenario = make_scenario(BASE | {"committee": committee, "follower": groups(1), "network": {"hybrid": True}})
    chosen = [each.select for each in (*scenario.committee, *scenario.follower)]
    assert chosen == ["spread", "stratified", "spread", "stratified", "spread", "stratified"]


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    "tables",
    [
        {"committee": groups(33, 22, 11)},
        {"committee": groups(30), "follower": groups(20, 16)},
        {"committee": groups(2, 2, 2, on="ground")},
        {"committee": groups(40, 26, select="random")},
        {"committee": groups(40, 26, select="random", keep_order=True)},
        {"committee": [{"on": "orbit", "select": "first", "count": 60}, *groups(6)]},
    ],
)
def test_groups_that_need_all_endpoints_get_them_all(tables):
    wanted = sum(each["count"] for some in tables.values() for each in some)
    for seed in range(3):
        hosts = hosts_of(make_scenario(BASE | tables, seed=seed))
        assert len(set(hosts)) == len(hosts) == wanted


def test_groups_share_only_as_many_satellites_as_they_must():
    hosts = hosts_of(make_scenario(BASE | {"committee": groups(40, 40)}))
    assert (len(set(hosts)), len(set(hosts[40:]))) == (66, 40)


def test_a_host_that_draws_again_stays_in_its_part_of_the_shell():
    for seed in range(3):
        hosts = hosts_of(make_scenario(BASE | {"committee": groups(33, 6)}, seed=seed))
        assert [int(host.split("/")[2]) for host in hosts[33:]] == list(range(6))


def test_a_group_on_stations_has_the_same_hosts_for_those_who_ask_the_scenario():
    scenario = make_scenario(BASE | {"committee": groups(2, 2, 2, on="ground")})
    asked = [f"gs/{host.station.name}" for number in range(3) for host in station_hosts(scenario, number)]
    assert asked == hosts_of(scenario)


@pytest.mark.parametrize(("written", "moved"), [({}, "stratified"), ({"select": "spread"}, "spread")])
def test_a_stored_group_moves_as_it_would_in_its_file(written, moved):
    tables = BASE | {"committee": groups(4, on="ground", **written)}
    for source in (tables, stored(make_scenario(tables))):
        assert make_scenario(source, ["committee.0.on=s1"]).committee[0].select == moved


def test_a_scenario_of_the_first_format_keeps_its_shared_satellites():
    tables = BASE | {"committee": groups(33, 33, select="stratified")}
    old = first_format_tables(make_scenario(tables))
    hosts = hosts_of(make_scenario(old))
    alone = hosts_of(make_scenario(tables, set={"committee.0.on": "ground", "committee.0.count": 1}))
    assert hosts[33:] == alone[1:]
    assert len(set(hosts)) < 66
    again = stored(make_scenario(old, ["duration_s=2"]))
    assert hosts_of(make_scenario(again)) == hosts


@pytest.mark.validate
def test_a_count_that_divides_the_planes_is_no_faster_than_its_neighbours():
    """Evenly spread, 12 hosts on 72 planes all have the same slot, and take 142 ms where 11 take 227."""
    tables = {"constellation": "starlink_shell1", "duration_blocks": 3, "consensus": {"protocol": "pbft"}}
    runs = [simulate(make_scenario(tables | {"committee": groups(12)}, seed=seed)) for seed in range(4)]
    assert sum(each.consensus.finality_ms.p50 for each in runs) / len(runs) == pytest.approx(205, rel=0.15)
