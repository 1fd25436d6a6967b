"""Short forms in scenarios: exact block sizes, run lengths in blocks, named constellations and cities."""

import json
import tomllib

import pytest

import quorbit
from quorbit.cli import main
from quorbit.node.protocol_registry import PROTOCOLS
from quorbit.scenario import ScenarioError, load_scenario, make_scenario
from quorbit.scenario.constellations import CONSTELLATIONS

LABORATORY = """
consensus = { protocol = "pbft", delta_ms = 50 }
committee = [{ on = "laboratory", count = 6 }]
network = { model = "fixed", delay_ms = 20 }
compute = { signatures = "modelled" }
"""
ORBIT = 'committee = [{ on = "s1", count = 4 }]\n'
MINED = ("consensus.protocol=longest_chain", "consensus.parameters.block_interval_s=0.1")


def scenario_of(text, *settings):
    return make_scenario(tomllib.loads(text), settings)


def problem_of(text, *settings):
    with pytest.raises(ScenarioError) as raised:
        scenario_of(text, *settings)
    (problem,) = raised.value.problems
    return problem


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize("protocol", dict.fromkeys(["longest_chain", "pbft", "mysticeti", *PROTOCOLS]))
def test_blocks_have_the_exact_size_and_nothing_waits(protocol):
    settings = MINED if protocol == "longest_chain" else [f"consensus.protocol={protocol}"]
    duration = f"duration_s={5 if protocol == 'gasper' else 1.5}"
    result = quorbit.simulate(scenario_of(LABORATORY, *settings, duration, "workload.block_bytes=1001"))
    assert result.ok
    assert result.workload.final > 0
    # 1,001 bytes are four transactions of 250 bytes and a short one.
    assert result.workload.goodput_bytes_per_s == pytest.approx(result.consensus.transactions_per_s / 5 * 1001)
    assert (result.workload.backlog, result.consensus.transaction_latency_ms) == (0, None)
    assert not [warning for warning in result.warnings if "load" in warning]


def test_a_block_size_from_outside_replaces_the_load_of_the_file_and_back():
    loaded = load_scenario("mining_starlink", ["workload.block_bytes=10_000_000"])
    assert (loaded.workload.transactions_per_s, loaded.workload.block_max_bytes) == (None, 10_000_000)
    assert scenario_of(loaded.toml()) == loaded
    assert scenario_of(loaded.toml(), "workload.block_bytes=5").workload.block_max_bytes == 5
    assert scenario_of(loaded.toml(), "workload.transactions_per_s=7").workload.block_bytes is None


@pytest.mark.parametrize(
    ("settings", "duration_s"),
    [
        (MINED, 30),
        (("consensus.protocol=longest_chain",), 600),
        (("consensus.parameters.block_interval_ms=400",), 120),
        (("consensus.protocol=mysticeti", "consensus.parameters.round_interval_ms=100"), 30),
        ((*MINED, "duration_s=2"), 2),
    ],
)
def test_the_run_length_follows_the_block_interval(settings, duration_s):
    loaded = scenario_of("duration_s = 1\n" + LABORATORY, "duration_blocks=300", *settings)
    assert (loaded.duration_s, loaded.duration_blocks) == (duration_s, None)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("duration_blocks = 5\nexpect.progress_after_s = 1" + LABORATORY, "give duration_s instead"),
        ("duration_blocks = 5\nduration_s = -1" + LABORATORY, "duration_s = -1"),
        ("duration_blocks = 0" + LABORATORY, "at least 1"),
        (LABORATORY + "workload = { block_bytes = 5, transactions_per_s = 1 }", "the place of transactions_per_s"),
        (LABORATORY + "workload = { block_bytes = 5, block_max_bytes = 9 }", "the place of block_max_bytes"),
        (LABORATORY + "workload = { block_bytes = 0 }", "at least 1"),
        (LABORATORY + 'workload.block_bytes = 999\nclient = [{ at = "lab/0", transactions_per_s = 1 }]', "[[client]]"),
        (ORBIT + 'constellation = "kuyper"', 'did you mean "kuiper"?'),
        (ORBIT + 'constellation = "iridium"\nground_stations = ["Londn"]', 'did you mean "london"?'),
        (ORBIT + 'constellation = "iridium"\nground_stations = ["San"]', '"san-francisco" or "santiago"?'),
        (ORBIT + 'constellation = "iridium"\nground_station = [{ name = "Ulm" }]', "needs latitude_deg and longitude"),
        ('committee = [{ on = "terrestrial", select = ["net/rome", "net/pariss"] }]', 'did you mean "paris"?'),
    ],
)
def test_a_mistake_is_one_sentence_with_the_remedy(text, expected):
    assert expected in problem_of(text)


@pytest.mark.validate
def test_constellations_have_the_published_numbers_of_satellites():
    totals = {"starlink": 4408, "kuiper": 3236, "telesat": 1671, "oneweb": 588, "iridium": 66, "starmind": 1_000_716}
    totals |= {"starlink_shell1": 1584, "kuiper_shell1": 1156}
    for name in CONSTELLATIONS:
        loaded = scenario_of(ORBIT, f"constellation={name}")
        if name != "starlink_2026":  # tests/world/test_dishes.py counts its element sets
            satellites = sum(shell.all_planes * shell.satellites_per_plane for shell in loaded.shell)
            assert satellites == totals.pop(name, satellites)
        assert scenario_of(loaded.toml()) == loaded
    assert not totals


def test_the_first_starlink_shell_is_that_of_the_examples():
    named = load_scenario("starlink_shell1_hotstuff", ["constellation=starlink_shell1"])
    assert named.shell == load_scenario("starlink_shell1_hotstuff").shell


def test_the_keys_of_a_constellation_can_be_changed_in_the_file_and_from_outside():
    text = 'constellation = "kuiper"\ncommittee = [{ on = "orbit", count = 4 }]\n[[shell]]\nisl = "none"\n'
    text += '[[shell]]\nname = "s3"\nphasing = 5\n'
    text += "[[shell]]\nplanes = 2\nsatellites_per_plane = 3\naltitude_km = 900\ninclination_deg = 10\n"
    loaded = scenario_of(text, "shell.s2.planes=9")
    assert [(shell.isl, shell.planes, shell.phasing) for shell in loaded.shell] == [
        ("none", 34, 1),
        ("plus_grid", 9, 1),
        ("plus_grid", 28, 5),
        ("plus_grid", 2, 0),
    ]
    assert loaded.committee[0].on == ("s1", "s2", "s3", "s4")
    other = scenario_of(text, "shell.0.planes=8", "constellation=starlink")
    assert (other.shell[0].isl, other.shell[0].planes, other.shell[0].altitude_km) == ("none", 8, 550)


def test_a_constellation_from_outside_replaces_the_shells_and_keeps_their_names():
    first, second = load_scenario("smoke", ["constellation=telesat"]).shell
    assert (first.name, first.pattern, first.altitude_km, second.links_to) == ("star", "walker_delta", 1015, ("star",))


def test_a_mistake_in_a_changed_shell_has_its_own_line(tmp_path):
    file = tmp_path / "x.toml"
    file.write_text(ORBIT + 'constellation = "kuiper"\n[[shell]]\nname = "s3"\nplanes = 0\n')
    with pytest.raises(ScenarioError, match=r"x\.toml:5: shell\[2\]\.planes = 0"):
        load_scenario(file)


def test_cities_need_only_their_names():
    text = """
    committee = [{ on = "terrestrial", select = ["net/Tokyo", "net/new_york", "net/sao-paulo"] }]
    client = [{ at = "net/kiev", transactions_per_s = 1 }]
    ground_station = [{name="Tokyo", elevation_mask_deg=10}, {name="paris", latitude_deg=33, longitude_deg=1}]
    ground_stations = ["São Paulo"]
    """
    loaded = scenario_of(text)
    found = {station.name: round(station.latitude_deg) for station in loaded.ground_station}
    assert found == {"Tokyo": 36, "paris": 33, "São Paulo": -24, "new_york": 41, "kiev": 50}
    assert loaded.ground_station[0].elevation_mask_deg == 10
    assert scenario_of(loaded.toml()) == loaded


def test_all_cities_are_those_of_the_table():
    assert load_scenario("fibre_pbft", ["ground_stations=cities"]) == load_scenario("fibre_pbft")


def test_a_client_does_not_add_its_city_to_a_committee_of_all_stations():
    text = 'committee = [{ on = "terrestrial" }]\nground_stations = ["rome", "lima"]\n'
    assert "add a [[ground_station]]" in problem_of(text + 'client = [{ at = "net/perth", transactions_per_s = 1 }]')


def test_sky_finds_routes_between_cities(capsys):
    assert main(["sky", "smoke", "--between", "London", "gs/new-york", "--at", "0", "--json"]) == 0
    assert "gs/London" in json.dumps(json.loads(capsys.readouterr().out)["between"])


def test_orbit_without_satellites_asks_for_a_constellation():
    text = 'committee = [{ on = "orbit", count = 4 }]'
    with pytest.raises(
        ScenarioError, match='needs satellites; add a constellation, such as constellation = "starlink"'
    ):
        scenario_of(text)
    assert scenario_of(text, "constellation=starlink").shell


FIBRE = 'ground_stations = ["London", "Paris", "Tokyo", "Chicago"]\ncommittee = [{ on = "terrestrial" }]\n'


@pytest.mark.parametrize(
    ("text", "settings", "warns"),
    [
        (FIBRE, ["constellation=iridium"], True),
        (LABORATORY, ["constellation=iridium"], True),
        (FIBRE, ["constellation=iridium", "committee.0.on=orbit", "committee.0.count=4"], False),
        (FIBRE, ["constellation=iridium", "network.hybrid=true"], False),
        (FIBRE + 'constellation = "iridium"', [], True),
    ],
)
def test_a_run_reports_a_constellation_that_is_set_in_vain(tmp_path, capsys, text, settings, warns):
    (file := tmp_path / "mine.toml").write_text(text)
    assert main(["run", str(file), "--json", "--out", str(tmp_path / "run"), "--set", "duration_s=0.5", *settings]) == 0
    assert ("the constellation has no effect" in capsys.readouterr().err) == warns
