"""From a public table of validators to a preset's hosts, and the cities and tables of hosts as names."""

import pytest

from quorbit import ScenarioError, load_scenario, make_scenario, simulate
from quorbit.report.committee_table import committee_table
from quorbit.report.run_tables import cells
from quorbit.report.stake_rows import stake_rows
from quorbit.scenario.cities import suggest_city
from quorbit.scenario.name_lookup import committee_key
from quorbit.scenario.reference import scenario_schema
from quorbit.world.build import build_world
from quorbit.world.host_rates import uplinks_gbps

SIX = {"committee.0.count": 6, "committee.0.cities": {"Frankfurt": 2, "New York": 2, "Tokyo": 2}}


def world_of(folder, text, chain="cardano", **settings):
    (folder / "hosts.csv").write_text(text)
    tables = {"chain": chain, "ground_stations": "hosts.csv", "committee": [{"name": "producers", "select": "all"}]}
    return build_world(make_scenario(tables, folder=folder, set=settings))


@pytest.mark.parametrize(
    ("text", "names", "weights"),
    [
        ("city,lat,lon\nUlm,48,10\nUlm,48,10\nUlm-2,48,10", ["Ulm", "Ulm-3", "Ulm-2"], (1, 1, 1)),
        ("uuid,latitude,longitude,stake_weight\na,1,2,30\nb,1,2,25", ["host 1", "host 2"], (30, 25)),
        ("uuid,lat,lon,stake\na,1,2,30\nb,3,5,25\nTotal,4,7,55", ["host 1", "host 2"], (30, 25)),
        ("name,weight,long,lat\npool,60,8,50\nrelay,0,4,52", ["pool", "relay"], (60, 0)),
        ("moniker,lat,lon,Voting Power\nx,1,2,7\n,3,4,9", ["x", "host 2"], (7, 9)),
        ("name,city,lat,lon,stake\nx,Ulm,1,2,7\n,Rom,3,4,9", ["x", "Rom"], (7, 9)),
    ],
)
def test_a_table_of_validators_becomes_the_hosts_of_a_preset(tmp_path, text, names, weights):
    world = world_of(tmp_path, text)
    assert (world.hosts, world.weights) == (tuple(f"net/{name}" for name in names), weights)


def test_a_column_gives_each_host_its_uplink(tmp_path):
    world = world_of(tmp_path, "lat,lon,stake,Uplink (Gbit/s)\n1,2,1,0.015\n3,4,1,1")
    assert (uplinks_gbps(world), world.warnings) == ([0.015, 1], ())
    assert world.scenario.ground_station[0].gsl_rate_mbps.up == 15


@pytest.mark.parametrize(("chain", "other", "why"), [("cosmos_hub", 5, "only a miner"), ("cardano", 0, "ever mined")])
def test_a_relay_needs_a_chain_with_miners(tmp_path, chain, other, why):
    by_name = {"committee.0.select": ["net/host 1", "net/host 2"]}
    with pytest.raises(ScenarioError, match=f"hosts.csv:2.*{why}"):
        world_of(tmp_path, f"lat,lon,stake\n1,2,0\n3,4,{other}", chain, **by_name)


def test_a_station_of_the_scenario_is_a_city():
    station = {"name": "Ashburn", "latitude_deg": 39.0, "longitude_deg": -77.5}
    settings = SIX | {"ground_station": [station], "committee.0.cities": {"Ashburn": 2, "Paris": 1}}
    world = build_world(load_scenario("cardano", set=settings))
    assert [each.latitude_deg for each in world.scenario.ground_station if "Ashburn " in each.name] == [39] * 4
    assert world.warnings == ()


def test_the_round_trips_of_a_city_apply_to_its_hosts(tmp_path):
    file = tmp_path / "trips.csv"
    file.write_text("source,target,rtt_ms\nFrankfurt,New York,400\nFrankfurt,Tokyo,900\nTokyo,New York,700")
    world = build_world(load_scenario("cardano", set=SIX | {"network.terrestrial": str(file)}))
    assert (world.delays.at(0).delay_ns[0] / 1e6).tolist() == [0, 200, 450, 0, 200, 450]


@pytest.mark.parametrize(
    ("target", "replicas"),
    [("Frankfurt", {0, 3}), ("city/new-york", {1, 4}), ("mine", {6}), ("committee/mine", {6}), (["Tokyo"], {2, 5, 6})],
)
def test_a_fault_hits_a_city_or_a_table(target, replicas):
    mine = {"name": "mine", "on": "terrestrial", "cities": {"Tokyo": 1}}
    scenario = load_scenario("cardano", set=SIX | {"committee.1": mine, "fault": [{"kind": "crash", "target": target}]})
    assert build_world(scenario).target(scenario.fault[0].targets).replicas == replicas


def test_a_column_gives_each_host_its_city(tmp_path):
    world = world_of(tmp_path, "name,city,lat,lon\nx,Ulm,1,2\ny,Rom,3,4\nz,Ulm,1,2")
    assert world.target(["city/Ulm"]).replicas == {0, 2}


@pytest.mark.parametrize(
    ("target", "hint"), [("city/Lima", "Frankfurt"), ("committee/producer", "producers"), ("net/Tokyo", "city/Tokyo")]
)
def test_a_wrong_target_gets_a_hint(target, hint):
    with pytest.raises(ScenarioError, match=hint):
        load_scenario("cardano", set=SIX | {"fault": [{"kind": "crash", "target": target}]})


def test_only_a_misspelt_city_gets_a_suggestion():
    assert [name for name in ("Hamburg", "Ashburn", "Munich", "Lyon", "Nuremberg") if suggest_city(name)] == []
    for written, meant in {"Tokio": "tokyo", "Amsterdan": "amsterdam", "Frankfurt am Main": "frankfurt"}.items():
        assert meant in suggest_city(written)


def test_the_summary_says_who_got_what_stake():
    dealt = {"cities": {"Frankfurt": 3, "Sydney": 2, "Tokyo": 2}, "weight": [30, 25, 20, 10, 5, 5, 5]}
    tables = [{"on": "terrestrial", **dealt}, {"name": "new", "on": "terrestrial", "cities": {"Lima": 4}, "weight": 25}]
    result = simulate(make_scenario({"duration_s": 1, "committee": tables}))
    assert [row[:2] for row in cells(committee_table(result.consensus))] == [["0", "50 %"], ["new", "50 %"]]
    assert dict(stake_rows(result)) == {"Stake by city": "Frankfurt 22.5 %, Sydney 15 %, Tokyo 12.5 %"}
    mined = simulate(make_scenario({"duration_s": 1, "committee": tables}, ["consensus.protocol=longest_chain"]))
    assert list(dict(stake_rows(mined))) == ["Weight by city"]  # it may be hash power


def test_too_many_hosts_are_refused_before_they_are_placed():
    with pytest.raises(ScenarioError, match="at most 50,000 replicas"):
        load_scenario("cardano", set={"committee.0.count": 99_999})


def test_a_column_that_another_one_hides_is_explained(tmp_path):
    rows = ",city,lat,lon\nx,Ulm,1,2\ny,Rom,3,4"
    world = world_of(tmp_path, f"moniker{rows}")
    assert world.hosts == ("net/Ulm", "net/Rom")  # as in 1.1.0, whose scenarios refer to these names
    assert '"moniker" ("city" is read as name; call this column name to read it instead)' in world.warnings[0]
    assert world_of(tmp_path, f"name{rows}").hosts == ("net/x", "net/y")


@pytest.mark.validate
@pytest.mark.parametrize("chain", ["bitcoin", "cardano", "cosmos_hub", "ethereum"])
def test_the_changes_from_the_preset_are_those_of_the_hosts(tmp_path, chain):
    world = world_of(tmp_path, "lat,lon,stake\n1,2,4\n3,4,3\n5,6,3\n7,8,3", chain, duration_s=0.01)
    count, *others = simulate(world.scenario).preset_changes
    assert count == "committee.producers.count = 4"
    peers = ["network.gossip.peers = 3"] * (chain in ("cardano", "cosmos_hub"))
    assert others == ['own stakes of "producers"', 'other locations of "producers"', *peers]
    for settings, moved in ((SIX, True), ({"committee.0.count": 6}, False)):
        changes = simulate(load_scenario(chain, ["duration_s=0.01"], set=settings)).preset_changes
        assert [each for each in changes if "locations" in each] == ['other locations of "producers"'] * moved


def test_a_count_of_0_drops_a_table_and_later_tables_keep_their_lines(tmp_path):
    file = tmp_path / "own.toml"
    own = 'name = "own"\non = "terrestrial"\ncities = { Lima = 2 }\nweight = -1'
    file.write_text(f'chain = "bitcoin"\n[[committee]]\nname = "relays"\ncount = 0\n[[committee]]\n{own}')
    with pytest.raises(ScenarioError, match=r"own.toml:9: committee\[1\].weight = -1"):
        load_scenario(file)
    assert [table.name for table in load_scenario(file, ["committee.own.weight=1"]).committee] == ["producers", "own"]
    assert load_scenario(file, ["committee.own.weight=1", "committee.relays.count=3"]).committee[1].count == 3
    assert committee_key(load_scenario(file, ["committee.own.weight=1"]), 1) == "committee.own"


def test_the_schema_allows_a_count_of_0():
    assert scenario_schema()["$defs"]["CommitteeTable"]["properties"]["count"]["minimum"] == 0


def test_an_override_of_a_dropped_table_is_reported():
    dropped = ["committee.relays.count=0"]
    assert not load_scenario("miner_with_relay", dropped)._sources.warnings
    (warning,) = load_scenario("miner_with_relay", [*dropped, "committee.1.weight=50"])._sources.warnings
    assert "committee[1].weight is not used: count = 0 drops that host group" in warning


def test_advice_works_after_a_table_was_dropped():
    settings = ["committee.relays.count=0", "committee.mine.weight=0.0", "consensus.protocol=pbft"]
    with pytest.raises(ScenarioError) as refused:
        load_scenario("miner_with_relay", settings)
    advice = str(refused.value).rpartition("add --set ")[2]
    assert load_scenario("miner_with_relay", [*settings, advice]).committee[1].weight == 0.01
    with pytest.raises(ScenarioError, match=r"no block is ever mined$"):
        load_scenario("bitcoin", ["committee.producers.count=0"])


@pytest.mark.parametrize(
    ("key", "value"), [("weight", 1), ("weight", 2), ("uplink_mbps", 10)], ids=["default", "stake", "uplink"]
)
def test_an_override_that_loses_to_a_column_is_reported(tmp_path, key, value):
    text, setting = "lat,lon,stake,uplink_mbps\n1,2,5,50\n3,4,6,50", {f"committee.producers.{key}": value}
    (warning,) = world_of(tmp_path, text, **setting).warnings
    assert warning.startswith(f"committee[0].{key} has no effect while each of the group's stations has")
    assert not any("no effect" in each for each in world_of(tmp_path, f"{text}\n5,6,,", **setting).warnings)


@pytest.mark.parametrize(("chain", "suggested"), [("cosmos_hub", False), (None, True)])
def test_a_follower_is_suggested_only_where_the_scenario_can_have_one(chain, suggested):
    sentries = {"name": "sentries", "on": "terrestrial", "cities": {"Frankfurt": 2}, "weight": 0}
    tables = {"chain": chain} if chain else {}
    with pytest.raises(ScenarioError, match="only a miner can just relay") as refused:
        make_scenario({**tables, "committee": [sentries]})
    assert ("[[follower]]" in str(refused.value)) == suggested
