"""A file that is written without the manual: its errors, the heading, and advice on coverage."""

import pickle

import pytest

from quorbit import Result, simulate
from quorbit.cli import FILES, main
from quorbit.report.page.run_page import _header_context
from quorbit.scenario import Scenario, ScenarioError, load_scenario, make_scenario
from quorbit.scenario.labels import usual_of
from quorbit.scenario.overrides import parse_value
from quorbit.scenario.validation.table_types import inner_tables
from quorbit.world.build import build_world
from quorbit.world.missing_routes import advise_on_coverage

IRIDIUM = {"constellation": "iridium", "committee": [{"on": "orbit", "count": 4}]}
LAB = 'duration_s = 0.2\nnetwork = { model = "fixed", delay_ms = 20 }\ncommittee = [{ on = "laboratory", count = 4 }]\n'


def told(tables, overrides=()):
    with pytest.raises(ScenarioError) as raised:
        make_scenario(IRIDIUM | tables, overrides)
    return str(raised.value)


@pytest.mark.parametrize(
    ("tables", "expected"),
    [
        ({"ground_stations": [{"name": "Tokyo"}]}, "must be written as [[ground_station]]"),
        ({"fault": [], "faults": [{}]}, 'faults: unknown key, did you mean "fault"?'),
        ({"fault": [{"target": 3.5}]}, 'for example, "replica/3"'),
        ({"committee": [{"on": "orbit", "uplink_mbps": "10Mbps"}]}, "must be a number or a list"),
        ({"client": [{"at": "gs/Munich"}]}, 'no ground station or built-in city is called "Munich"; to add it'),
        ({"network": {"uplink": 3}}, "uplink_mbps in [[committee]]"),
        ({"consensus": {"delta": "3 ms"}}, 'consensus.delta = "3 ms": must be a number'),
    ],
)
def test_an_error_shows_what_to_write(tables, expected):
    assert expected in told(tables)


@pytest.mark.parametrize("header", ["[[faults]]", "[fault]", "[Faults]"])
def test_the_mistakes_in_a_misnamed_table_come_with_it(tmp_path, header):
    (tmp_path / "s.toml").write_text(f'{LAB}{header}\ntype = "crash"\ntarget = "node/1"\n')
    with pytest.raises(ScenarioError) as raised:
        load_scenario(tmp_path / "s.toml")
    assert f":4: fault: must be written as [[fault]], not {header}" in str(raised.value)
    assert ":5: fault[0].type: unknown key" in str(raised.value)
    assert ':6: fault[0].target = "node/1"' in str(raised.value)


def test_only_the_listed_keys_get_lines_of_their_own():
    with pytest.raises(ScenarioError) as raised:
        make_scenario(IRIDIUM | {"a\n\x1b": 1})
    error = pickle.loads(pickle.dumps(raised.value))
    first, *listed = str(error).split("\n    ")
    assert first.endswith("a\\n\\x1b: unknown key; the nearest keys are:")
    assert len(listed) == 3
    assert error.problems == error.reasons == (f"{first} {'; '.join(listed)}",)


def test_the_uplink_of_a_client_is_not_that_of_the_replicas():
    for text in (told({"client": [{"at": "gs/Tokyo", "uplink_mbps": 1}]}), told({}, ["client.0.uplink_mbps=1"])):
        assert "ground_station" in text
        assert "committee" not in text


def examples(model, without=()):
    names = [name for name in model.model_fields if name not in without]
    return {name: parse_value(usual.example) for name in names if (usual := usual_of(model, name))}


def test_the_examples_of_usual_keys_make_a_scenario():
    def of(name, *without):
        return examples(inner_tables(Scenario, name)[0], without)

    tables = {
        name: of(name, "transactions_per_s", "block_bytes") for name in ("consensus", "network", "workload", "compute")
    }
    tables |= {name: [of(name)] for name in ("shell", "client")}
    tables["ground_station"] = [of("ground_station") | {"name": "Mine"}]
    tables["committee"] = [of("committee", "cities"), of("committee", "select") | {"on": "ground"}]
    tables["fault"] = [
        of("fault", "rate", "delay_ms", "behaviour"),
        of("fault", "rate", "delay_ms") | {"kind": "byzantine"},
        of("fault", "rate", "behaviour") | {"kind": "slow"},
        of("fault", "delay_ms", "behaviour") | {"kind": "loss"},
    ]
    assert make_scenario(examples(Scenario) | tables)
    assert make_scenario(IRIDIUM | {"workload": of("workload", "transactions_per_s", "block_max_bytes")})


@pytest.mark.parametrize("command", [[], *([name] for name in FILES)], ids=str)
def test_every_command_has_the_short_option_for_help(command, capsys):
    assert main([*command, "-h"]) == 0
    assert "-h, --help" in capsys.readouterr().out


def test_a_run_without_a_title_is_headed_by_its_file(tmp_path, capsys):
    (tmp_path / "mine.toml").write_text(LAB)
    main(["run", str(tmp_path / "mine.toml"), "--out", str(tmp_path / "out")])
    assert capsys.readouterr().out.startswith("mine.toml  hotstuff, 4 replicas")
    stored = Result.read(tmp_path / "out")
    header = _header_context(stored)
    assert (stored.scenario.title, header["title"], header["question"]) == ("", "mine.toml", "mine.toml")


@pytest.mark.parametrize(
    "change",
    [
        "shell.0.planes=5",
        "shell.0.phasing=0",
        "shell.0.ground_links=false",
        "constellation=oneweb",
        "network.gsl_max_range_km=3000",
        'ground_station=[{name="Tokyo",horizon_deg=[[0,5]]}]',
    ],
)
def test_a_range_is_advised_only_where_it_closes_the_gaps(change):
    assert "network.gsl_max_range_km=2500" in advise_on_coverage(make_scenario(IRIDIUM))
    assert not advise_on_coverage(make_scenario(IRIDIUM, [change]))


def run_in_cities(last, duration_s, **more):
    tables = {"ground_stations": ["London", "New York", "Sao Paulo", last], "committee": [{"on": "ground"}]}
    return simulate(make_scenario(IRIDIUM | tables | {"duration_s": duration_s} | more))


@pytest.mark.validate
@pytest.mark.parametrize(("city", "duration_s", "count"), [("Nairobi", 15, 0), ("Nairobi", 20, 1), ("Tokyo", 20, 1)])
def test_the_range_is_named_once_if_a_replica_meets_a_gap(city, duration_s, count):
    result = run_in_cities(city, duration_s, consensus={"protocol": "pbft", "parameters": {"block_interval_ms": 1000}})
    assert "".join(result.warnings).count("gsl_max_range_km=2500") == count


@pytest.mark.validate
@pytest.mark.parametrize("faults", [[], [{"kind": "crash", "target": "gs/Tokyo", "window_s": [10]}]])
def test_a_leader_without_a_satellite_is_named_even_if_it_crashes_later(faults):
    detail = run_in_cities("Tokyo", 12, fault=faults).outcome.detail
    assert detail.startswith("at the start no satellite is above the elevation_mask_deg of gs/Tokyo; the protocol")


@pytest.mark.validate
def test_the_advised_range_closes_iridiums_gaps():
    clients = [{"at": f"gs/{city}", "transactions_per_s": 5} for city in ("Sydney", "Nairobi")]
    tables = IRIDIUM | {"client": clients, "duration_s": 20}
    assert sum("network.gsl_max_range_km=2500" in each for each in simulate(make_scenario(tables)).warnings) == 1
    stations = [{"name": f"at{deg}", "latitude_deg": deg, "longitude_deg": 0} for deg in range(-90, 91, 15)]
    world = build_world(make_scenario(tables | {"ground_station": stations}, ["network.gsl_max_range_km=2500"]))
    assert not any(each.longest_gap_s for each in world.topology.coverages(86_400))
