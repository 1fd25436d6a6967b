# ruff: noqa: E501 - a sentence is easiest to judge as it will be read, on one line
"""Wrong scenarios with several mistakes, with files, and with what Python has to say; single ones are in `mistakes.py`."""

import pytest

from quorbit.node.protocol_registry import load_protocol
from quorbit.scenario import ScenarioError, load_scenario, make_scenario
from tests.scenario.mistakes import BREAKABLE, ISS, ORBIT, problems

changed = BREAKABLE["an orbit"].broken


@pytest.mark.parametrize(
    "target",
    ["gs/kiruna", "link/sat/s1/00/00~sat/s1/03/04", "link/plane/s1/0~gs/kiruna", "plane/s1/3", "shell/s1", "all"],
)
def test_a_target_that_matches_something(target):
    fault = {"kind": "outage", "target": target}
    station = {"name": "kiruna", "latitude_deg": 67.86, "longitude_deg": 20.22}
    shell = {"planes": 4, "satellites_per_plane": 5, "altitude_km": 600, "inclination_deg": 53}
    tables = {"committee": [{"on": "s1"}], "shell": [shell], "ground_station": [station], "fault": [fault]}
    assert make_scenario(tables).fault[0].targets == (target,)


# -- many at once -----------------------------------------------------------------------------------------------------


def test_all_mistakes_come_at_once_in_the_order_of_the_file_and_overrides_last(tmp_path):
    text = (
        changed("seed = 7", "sede = 7")
        .replace("count = 4", "count = 50")
        .replace("inclination_deg = 53.0", "inclination_deg = 190")
        .replace("latitude_deg = 67.86", 'latitude_deg = "north"')
        .replace("replica/3", "gs/oslo")
    )
    assert problems(tmp_path, text, "consensus.delta_ms=0", "network.hybird=true", "nonsense") == (
        '2: sede: unknown key, did you mean "seed"?',
        '14: committee[0].count = 50: must be at most 20, the number of satellites of shell "s1"',
        '22: shell[0].inclination_deg = 190: must be between 0 and 180 degrees, or "sun_synchronous"',
        '27: ground_station[0].latitude_deg = "north": must be a number, between -90 and 90 degrees',
        '36: fault[0].target = "gs/oslo": no ground station is called "oslo"; there is kiruna;'
        " to add it, give a [[ground_station]] this name, latitude_deg and longitude_deg",
        "--set consensus.delta_ms=0: must be 0.001 ms or more",
        '--set network.hybird=true: unknown key, did you mean "hybrid"?',
        "--set nonsense: must be key=value, such as consensus.delta_ms=250",
    )


def test_a_key_that_cannot_be_read_silences_only_what_needs_it(tmp_path):
    text = (
        changed("planes = 4", "planes = 0")
        .replace("count = 4", "count = 50")
        .replace("window_s = [20, 40]", "window_s = [70]")
    )
    assert problems(tmp_path, text) == (
        "18: shell[0].planes = 0: must be at least 1",
        "38: fault[0].window_s = [70]: must begin before it ends and lie inside the run, 0 to 60 s",
    )  # fmt: skip


# -- members and networks that do not fit -----------------------------------------------------------------------------


def test_laboratory_members_do_not_mix_with_others(tmp_path):
    text = changed("isl_rate_gbps = 100", 'model = "fixed"\ndelay_ms = 5')
    assert problems(tmp_path, text) == (
        '12: committee[0].on = "s1": must be "laboratory", the only location in a network of model = "fixed"',
    )


def test_names_are_not_given_twice_and_do_not_mean_something_else(tmp_path):
    shell = "planes = 1\nsatellites_per_plane = 1\naltitude_km = 500\ninclination_deg = 0\n"
    text = f'{ORBIT}[[shell]]\nname = "s1"\n{shell}[[shell]]\nname = "ground"\n{shell}'
    assert problems(tmp_path, text) == (
        '40: shell[1].name = "s1": is taken; each needs its own',
        '46: shell[2].name = "ground": is reserved for committee.on; use another',
    )


def test_members_and_targets_on_element_sets_go_by_catalogue_number(tmp_path):
    (tmp_path / "iss.tle").write_text(ISS)
    text = """\
[[committee]]
on = "s1"
select = "plane:0"
[[committee]]
on = "s1"
select = ["sat/s1/25544", "sat/s1/25545", "gs/x"]
[[shell]]
pattern = "elements"
file = "iss.tle"
[[fault]]
kind = "outage"
target = ["sat/s1/25544", "plane/s1/0"]
"""
    assert problems(tmp_path, text) == (
        '3: committee[0].select = "plane:0": shell "s1" has no recognisable orbital planes',
        '6: committee[1].select[1] = "sat/s1/25545": no satellite of shell "s1" has the catalogue number "25545"',
        '6: committee[1].select[2] = "gs/x": must be an endpoint of "s1", such as sat/s1/25544',
        '12: fault[0].target[1] = "plane/s1/0": "plane/s1/0" matches nothing; there are none',
    )


# -- files ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("seed = \n", ":1: not TOML: invalid value (column 8)"),
        ("seed = 1\nseed = 2\n", ":2: not TOML: cannot overwrite a value (column 9)"),
        ("title = 'open", ':1: not TOML: expected "\'" (at the end of the file)'),
        ("seed = 1\ntitle = 'Málaga'".encode("latin-1"), ":2: not TOML: it is not UTF-8 text; save the file as UTF-8"),
        (b"PK\x03\x04", ": not TOML: it is a workbook or a ZIP archive, not text; save the sheet as CSV"),
    ],
)
def test_what_is_not_toml(tmp_path, text, why):
    path = tmp_path / "s.toml"
    path.write_bytes(text if isinstance(text, bytes) else text.encode())
    with pytest.raises(ScenarioError) as raised:
        load_scenario(path)
    assert raised.value.problems == (f"{path}{why}",)


def test_a_scenario_may_be_saved_as_windows_saves_it(tmp_path):
    path = tmp_path / "s.toml"
    text = ORBIT.replace("nothing special", "New\u00a0York").replace("\n", "\r\n")
    for encoding in ("utf-8-sig", "utf-16"):
        path.write_bytes(text.encode(encoding))
        assert load_scenario(path).title == "three shells of New\u00a0York"


def test_a_missing_file_and_a_folder(tmp_path):
    for path, why in (
        (tmp_path / "none.toml", "no such file"),
        (
            tmp_path,
            "must be a TOML file, this is a folder; it has no scenario, and quorbit scenarios lists the examples",
        ),
    ):
        with pytest.raises(ScenarioError) as raised:
            load_scenario(path)
        assert raised.value.problems == (f"{path}: {why}",)


def test_files_that_a_scenario_names_must_be_there(tmp_path):
    (tmp_path / "folder.csv").mkdir()
    text = (
        changed('isl = "plus_grid"', 'isl = "pairs.csv"')
        .replace('terrestrial = "fibre"', 'terrestrial = "folder.csv"')
        .replace("seed = 7", 'ground_stations = "cities.csv"')
        + '[[shell]]\nname = "flying"\npattern = "elements"\nfile = "all.tle"\n'
    )
    assert problems(tmp_path, text) == (
        f'2: ground_stations = "cities.csv": no such file in {tmp_path}',
        f'23: shell[0].isl = "pairs.csv": no such file in {tmp_path}',
        '32: network.terrestrial = "folder.csv": must be a file, this is a folder',
        f'42: shell[1].file = "all.tle": no such file in {tmp_path}',
    )


def test_a_broken_element_set_is_named_by_its_line(tmp_path):
    (tmp_path / "iss.tle").write_text(ISS.replace("563537", "563530"))
    text = '[[committee]]\non = "s1"\n[[shell]]\npattern = "elements"\nfile = "iss.tle"\n'
    (sentence,) = problems(tmp_path, text)
    assert sentence.startswith(f'5: shell[0].file = "iss.tle": {tmp_path / "iss.tle"}:2: ')


def test_the_rows_of_a_station_table_are_checked_like_stations_of_the_scenario(tmp_path):
    table = tmp_path / "cities.csv"
    table.write_text("name,latitude_deg,longitude_deg,altitude_m\noslo,95,10.75,\nkiruna,67,2x,\n")
    assert problems(tmp_path, 'ground_stations = "cities.csv"\n' + ORBIT) == (
        f"{table}:2: ground_station[1].latitude_deg = 95: must be between -90 and 90 degrees",
        f'{table}:3: ground_station[2].longitude_deg = "2x": must be a number, between -180 and 360 degrees',
        f'{table}:3: ground_station[2].name = "kiruna": is taken; each needs its own',
    )


def test_a_station_table_needs_its_columns(tmp_path):
    (tmp_path / "cities.csv").write_text("name,north,longitude_deg\noslo,59.9,10.7\n")
    assert problems(tmp_path, 'ground_stations = "cities.csv"\n' + ORBIT) == (
        '1: ground_stations = "cities.csv": line 1 needs a column latitude_deg; it has name, north, longitude_deg',
    )


@pytest.mark.parametrize(
    ("name", "why"),
    [("cities.csv", "needs columns called latitude_deg, longitude_deg"), ("none.csv", "no such file")],
)
def test_stations_that_cannot_be_read_are_one_mistake(tmp_path, name, why):
    """What needs stations says nothing of its own."""
    (tmp_path / "cities.csv").write_text("a,b\n1,2\n")
    text = ORBIT.replace('on = "s1"', 'on = "ground"').replace("replica/3", "gs/oslo")
    (sentence,) = problems(tmp_path, f'ground_stations = "{name}"\n{text}')
    assert why in sentence


def test_a_table_of_round_trip_times_knows_every_station(tmp_path):
    (tmp_path / "rtt.csv").write_text(",a,b\na,,x\nb,1,\n")
    text = changed('terrestrial = "fibre"', 'terrestrial = "rtt.csv"').replace('on = "s1"', 'on = "terrestrial"')
    text = text.replace("count = 4", "count = 1").replace("quorum = 3", "").replace("replica/3", "replica/0")
    assert problems(tmp_path, text) == (
        '32: network.terrestrial = "rtt.csv": line 2 delay "x" must be a number of ms, 0 or more',
    )
    (tmp_path / "rtt.csv").write_text(",a,b\na,,3\nb,1,\n")
    assert problems(tmp_path, text) == (
        '12: committee[0].on = "terrestrial": rtt.csv has no round-trip times for kiruna',
    )


def test_an_unknown_parameter_shows_the_protocols_own(tmp_path):
    (sentence,) = problems(tmp_path, changed("window = 1", "windw = 1"))
    known = ", ".join(load_protocol("pbft").Parameters.__struct_fields__)
    assert sentence == (f'9: consensus.parameters.windw: unknown parameter, did you mean "window"? pbft has {known}')


@pytest.mark.parametrize(
    ("name", "why"),
    [
        ("no_such_module:Mine", "cannot be loaded: No module named 'no_such_module'"),
        ("quorbit.consensus.chain:ChainReplica", "does not define on_start, facts, Parameters"),
        ("tests.fuzz.mutants:OddJolteon", "declares facts that are of resilience 4, which must be 2, 3 or 5"),
    ],
)
def test_a_protocol_from_outside_must_be_there_and_whole(tmp_path, name, why):
    override = f"consensus.protocol={name}"
    (sentence,) = problems(tmp_path, ORBIT.replace("parameters = { window = 1 }", ""), override)
    assert sentence.startswith(f"--set {override}: protocol {name!r} {why}")


def test_a_lottery_has_no_quorum(tmp_path):
    text = changed('protocol = "pbft"', 'protocol = "longest_chain"').replace("window = 1", "confirmations = 6")
    assert problems(tmp_path, text) == ("8: consensus.quorum = 3: longest_chain has no quorum",)
    assert problems(tmp_path, text, "consensus.quorum=9") == (
        "--set consensus.quorum=9: longest_chain has no quorum",
    )  # fmt: skip


LABORATORY = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 1}}


@pytest.mark.parametrize(
    ("key", "value", "sentence"),
    [
        ("broker", "localhost", 'mqtt.broker = "localhost": must be mqtt://host:port, mqtts://host:port, or a broker'),
        ("broker", "http://localhost", 'mqtt.broker = "http://localhost": must be mqtt://host:port or mqtts://'),
        ("broker", "mqtt://me:secret@host", "mqtt.broker: must not have a password in it"),
        ("broker", "mqtt://host:99999", 'mqtt.broker = "mqtt://host:99999": has a port that is not between'),
        ("time_scale", 0, 'mqtt.time_scale = 0: must be more than 0, or "auto"'),
        ("lateness_budget_ms", -1, "mqtt.lateness_budget_ms = -1: must be more than 0 ms"),
    ],
)
def test_what_real_nodes_cannot_have(key, value, sentence):
    with pytest.raises(ScenarioError) as error:
        make_scenario({**LABORATORY, "mqtt": {key: value}})
    assert len(error.value.problems) == 1
    assert sentence in error.value.problems[0]
    assert "secret" not in error.value.problems[0]


@pytest.mark.parametrize("broker", ["mqtt://localhost:1883", "mqtts://me@[::1]:8883", "mosquitto", "nats", "amqtt"])
def test_what_real_nodes_can_have(broker):
    made = make_scenario({**LABORATORY, "mqtt": {"broker": broker, "time_scale": 10, "lateness_budget_ms": 2.5}})
    assert (made.mqtt.broker, made.mqtt.time_scale) == (broker, 10)


# -- computing --------------------------------------------------------------------------------------------------------


def test_a_preset_of_no_table_is_a_mistake_and_no_crash(tmp_path):
    text = "compute = 7\n" + ORBIT
    (problem,) = problems(tmp_path, text)
    assert problem.startswith("1: compute = 7: must be a table, with keys such as preset, sign_us")
    assert problems(tmp_path, ORBIT + "[compute]\npreset = [1]\nverification = {}") == (
        '40: compute.preset = [1]: must be one of "server", "radiation_hardened"',
        '41: compute.verification = {}: must be one of "single", "batch", "aggregate", "published"',
    )
