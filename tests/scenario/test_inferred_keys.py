"""A key with one reading is inferred, and gives the scenario that writing it gives. One with several is asked for."""

import pytest

from quorbit import ScenarioError, load_scenario, make_scenario, simulate
from quorbit.scenario.merge.key_sources import Source, source_of
from quorbit.scenario.reference import scenario_schema
from quorbit.world.build import build_world

FOUR = {"duration_s": 1, "committee": [{"count": 4}]}
FIXED = FOUR | {"network": {"delay_ms": 10}}
ORBIT = FOUR | {"constellation": "iridium"}
CITIES = {"duration_s": 1, "committee": [{"cities": {"Tokyo": 1, "Lima": 1}}]}
STATIONS = {"duration_s": 1, "ground_stations": ["Tokyo", "Lima"], "committee": [{}]}
MATRIX = {"duration_s": 1, "committee": [{"count": 3}], "network": {"file": "ms.csv", "round_trips": True}}
PLAN = {"duration_s": 1, "committee": [{"count": 2}], "network": {"file": "plan.csv", "nodes": ["mars", "earth"]}}


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rows = ",Ohio,São Paulo,leader,Sydney\nOhio,0,9,9,9\nSão Paulo,9,0,9,9\nleader,9,9,0,9\nSydney,9,9,9,0\n"
    (tmp_path / "ms.csv").write_text(rows, encoding="utf-8")
    (tmp_path / "plan.csv").write_text("source,target,start,end\nearth,mars,0,9\nmars,earth,0,9\n")
    (tmp_path / "ion.csv").write_text("source,target,start,end\n1,2,0,9\n2,1,0,9\n")


def told(tables, *overrides):
    with pytest.raises(ScenarioError) as raised:
        make_scenario(tables, overrides)
    return str(raised.value)


def with_fault(tables, **fault):
    return tables | {"fault": [fault]}


def with_group(tables, **keys):
    return tables | {"committee": [tables["committee"][0] | keys]}


@pytest.mark.parametrize(
    ("tables", "written"),
    [
        (FIXED, ["network.model=fixed", "committee.on=laboratory"]),
        (FOUR | {"network": {"delay_mean_ms": 9, "delay_std_ms": 1}}, ["network.model=normal"]),
        (FOUR | {"network": {"model": "pairs", "delay_low_ms": 1, "delay_high_ms": 9}}, ["committee.on=laboratory"]),
        (MATRIX, ["network.model=matrix"]),
        (PLAN, ["network.model=contacts"]),
        (with_group(FIXED, on="ground"), ["network.model=fixed", "committee.on=laboratory"]),
        (FIXED | {"follower": [{"count": 2}]}, ["follower.on=laboratory"]),
        (ORBIT, ["committee.on=orbit"]),
        (CITIES, ["committee.on=terrestrial"]),
        (CITIES | {"constellation": "iridium"}, ["committee.on=ground"]),
        (with_group(CITIES, on="ground"), ["committee.on=terrestrial"]),
        (STATIONS, ["committee.on=terrestrial"]),
        (with_group(STATIONS, on="ground"), ["committee.on=terrestrial"]),
        (with_group(STATIONS | {"constellation": "iridium"}, select=["gs/Lima"]), ["committee.on=ground"]),
        (with_group(STATIONS | {"constellation": "iridium"}, select=["sat/s1/0/0"]), ["committee.on=orbit"]),
        (with_group(CITIES, cities=["Tokyo", "Lima"]), ["committee.cities={Tokyo=1, Lima=1}"]),
        (with_group(CITIES, cities=["Lima", "Tokyo", "Lima"]), ["committee.cities={Lima=2, Tokyo=1}"]),
        (with_group(CITIES, cities="Lima", count=3), ["committee.cities={Lima=1}"]),
        (with_fault(FIXED, behaviour="silent", count=1), ["fault.kind=byzantine", "fault.target=all"]),
        (with_fault(ORBIT, kind="crash", share=0.25), ["fault.target=all"]),
        (with_fault(ORBIT, kind="outage", share=0.25, among="links"), ["fault.target=all"]),
        (with_fault(FIXED, kind="crash", target=0), ["fault.target=replica/0"]),
        (with_fault(FIXED, kind="crash", target=[1, "leader"]), ['fault.target=["replica/1", "leader"]']),
        (with_fault(FIXED, behaviour="equivocate", target=0, victims=[2]), ['fault.victims=["replica/2"]']),
        (FIXED | {"client": [{"at": "lab/0", "to": 2, "transactions_per_s": 1}]}, ["client.to=replica/2"]),
        (MATRIX | {"client": [{"at": "são-paulo", "transactions_per_s": 1}]}, ["client.at=lab/1"]),
        (with_fault(MATRIX, kind="outage", target="link/Ohio~São Paulo"), ["fault.target=link/lab/0~lab/1"]),
        (with_fault(PLAN, kind="crash", target="earth"), ["fault.target=lab/1"]),
        (CITIES | {"client": [{"at": "gs/Nairobi", "transactions_per_s": 1}]}, ["client.at=net/Nairobi"]),
        (with_fault(STATIONS, kind="crash", target="gs/Lima"), ["fault.target=net/Lima"]),
    ],
)
def test_an_inferred_key_gives_the_scenario_that_writing_it_gives(tables, written):
    inferred = make_scenario(tables)
    assert inferred.resolved() == make_scenario(tables, written).resolved()


def test_the_schema_allows_what_is_inferred():
    tables = scenario_schema()["$defs"]
    assert not any(tables[name]["required"] for name in ("CommitteeTable", "Follower", "Fault"))
    assert {"type": "string"} in tables["CommitteeTable"]["properties"]["cities"]["anyOf"]
    assert {"type": "integer", "minimum": 0} in tables["Fault"]["properties"]["target"]["anyOf"]


def test_an_inferred_key_gives_the_same_run_and_the_same_words():
    short = with_fault(FIXED, behaviour="silent", count=1)
    written = ["network.model=fixed", "committee.on=laboratory", "fault.kind=byzantine", "fault.target=all"]
    one, other = (simulate(make_scenario(short, overrides)) for overrides in ([], written))
    assert (one.digest, one.answer, one.warnings) == (other.digest, other.answer, other.warnings)
    assert source_of(one.scenario, ("network", "model")) is Source.WRITTEN


@pytest.mark.parametrize(
    ("tables", "message"),
    [
        (FOUR, "committee[0].on: missing"),
        (STATIONS | {"constellation": "iridium"}, "committee[0].on: missing"),
        (CITIES | {"constellation": "iridium", "network": {"hybrid": True}}, "committee[0].on: missing"),
        (ORBIT | {"network": {"delay_ms": 10}}, 'to use it, set it and committee.on = "laboratory"'),
        (CITIES | {"network": {"delay_ms": 10}}, 'belongs to model = "fixed"'),
        (CITIES | {"network": {"file": "ms.csv"}}, "name the file in network.terrestrial"),
        (FOUR | {"network": {"delay_ms": 10, "delay_std_ms": 1}}, "network.delay_mean_ms: missing"),
        (FOUR | {"network": {"delay_low_ms": 1, "delay_high_ms": 9}}, 'model = "pairs": each pair'),
        (FOUR | {"network": {"file": "ms.csv"}}, 'model = "contacts": links exist'),
        (with_fault(ORBIT, kind="outage", share=0.1), "fault[0].among: missing"),
        (CITIES | {"committee": [*CITIES["committee"], {"count": 4}]}, "committee[1].on: missing"),
        (with_fault(FIXED, kind="crash"), "fault[0].target: missing"),
        (with_fault(FIXED, kind="crash", target=True), "fault[0].target = true"),
        (with_fault(FIXED, kind="crash", target=4), "there are replica/0 to replica/3"),
        (with_fault(PLAN | {"network": {"file": "ion.csv", "nodes": ["1", "2"]}}, kind="crash", target=1), "= 1: must"),
        (with_fault(MATRIX, kind="crash", target="Ohoi"), 'did you mean "Ohio"?'),
        (with_fault(MATRIX, kind="crash", target="Tokyo"), "the file has Ohio, São Paulo"),
        (with_fault(MATRIX, kind="crash", target="Sydney"), '"Sydney" is lab/3, and has no replica'),
        (with_group(CITIES, cities=[]), "committee[0].cities"),
    ],
)
def test_what_has_several_readings_or_none_is_refused(tables, message):
    assert message in told(tables)


def test_a_choice_of_the_model_is_the_only_mistake():
    tables = with_fault(FOUR | {"network": {"delay_low_ms": 1, "delay_high_ms": 9}}, kind="crash", target="lab/1")
    with pytest.raises(ScenarioError) as raised:
        make_scenario(tables)
    assert len(raised.value.problems) == 1


def test_a_name_in_a_matrix_does_not_take_a_word_that_has_a_meaning():
    assert make_scenario(with_fault(MATRIX, kind="crash", target="leader")).fault[0].target == "leader"


def test_commands_take_the_names_of_a_matrix():
    assert build_world(make_scenario(MATRIX)).endpoint("São Paulo") == "lab/1"


@pytest.mark.parametrize(
    ("tables", "override", "on"),
    [
        (CITIES, "constellation=iridium", "terrestrial"),
        (ORBIT, 'ground_stations=["Tokyo"]', "s1"),
        (FIXED, "constellation=iridium", "laboratory"),
        (with_group(CITIES, on="ground"), "constellation=iridium", "ground"),
        (ORBIT, "committee.cities=Tokyo", "ground"),
        (FOUR, "constellation=iridium", "s1"),
        (FOUR, "network.delay_ms=10", "laboratory"),
    ],
)
def test_an_override_moves_only_the_hosts_that_it_places(tables, override, on):
    assert make_scenario(tables, [override]).committee[0].on == on


def test_a_list_of_cities_takes_overrides_of_its_shares():
    scenario = make_scenario(with_group(CITIES, cities=["Tokyo"]), ["committee.0.cities.Lima=2"])
    assert sorted(scenario.committee[0].select) == ["net/Lima 1", "net/Lima 2", "net/Tokyo 1"]


def test_an_override_makes_the_first_fault():
    (fault,) = load_scenario("smoke", ["fault.kind=crash", "fault.target=2"]).fault
    assert (fault.kind, fault.target) == ("crash", "replica/2")


def test_an_override_makes_no_station_beside_the_listed_ones():
    assert "has 0 entries" in told(STATIONS, "ground_station.elevation_mask_deg=10")
