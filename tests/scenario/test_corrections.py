"""The error for a guessed key shows a correction that was tried, or else the nearest keys."""

import re
import shlex
import tomllib
from copy import deepcopy

import pytest

from quorbit import ScenarioError, load_scenario, make_scenario
from quorbit.cli import main
from quorbit.scenario.merge import build
from quorbit.scenario.overrides import Setting, apply_override

ORBIT = {"constellation": "iridium", "committee": [{"on": "orbit", "count": 4}]}
MINING = ORBIT | {"consensus": {"protocol": "longest_chain"}}
GROUND = ORBIT | {"committee": [{"on": "ground", "cities": ["Tokyo", "London"]}]}
FIBRE = {"committee": [{"on": "terrestrial", "cities": ["Tokyo", "London"]}]}
LAB = {"network": {"delay_ms": 10}, "committee": [{"count": 4}]}
CRASH = LAB | {"fault": [{"kind": "crash", "target": "all"}]}
NO_GROUPS = {"committee": [{}]}
NOWHERE = {"committee": [{"count": 4}]}
SILENT = LAB | {"fault": [{"behaviour": "silent"}]}


def written(tables, *lines):
    tables = deepcopy(tables)
    for line in lines:
        apply_override(tables, Setting.read(line))
    return tables


def told(tables, overrides=()):
    with pytest.raises(ScenarioError) as raised:
        make_scenario(tables, overrides)
    return str(raised.value)


def nearest(tables, line):
    """The keys that the error lists, each with its value if it has one."""
    text = told(written(tables, line))
    assert "; write" not in text
    return re.findall(r"^    (.+?) (?:in \[|at the top)", text, re.MULTILINE)


CORRECTED = [
    # Another unit
    (LAB, "consensus.delta_s=0.3", "delta_ms = 300 in [consensus]"),
    (LAB, "consensus.parameters.block_interval_s=1", "parameters.block_interval_ms = 1000 in [consensus]"),
    (LAB, "duration_hours=0.5", "duration_s = 1800 at the top of the file"),
    (LAB, "network.loss_percent=2", "loss = 0.02 in [network]"),
    (ORBIT, "network.isl_rate_mbps=50", "isl_rate_gbps = 0.05 in [network]"),
    (LAB, "workload.transactions_per_min=120", "transactions_per_s = 2 in [workload]"),
    (LAB, "network.bandwidth_Mbps=10", "uplink_mbps = 10 in [[committee]]"),
    (CRASH, "fault.window_ms=[500,1500]", "window_s = [0.5,1.5] in [[fault]]"),
    # Another table
    (LAB, "committee.duration_s=5", "duration_s = 5 at the top of the file"),
    (LAB, "consensus.parameters.delta_ms=50", "delta_ms = 50 in [consensus]"),
    (LAB, "simulation.seed=2", "seed = 2 at the top of the file"),
    (LAB, "cpu.sign_ms=1", "sign_us = 1000 in [compute]"),
    (LAB, "network.bandwidth_gbps=1", "uplink_mbps = 1000 in [[committee]]"),
    # Other words
    (LAB, "RandomSeed=3", "seed = 3 at the top of the file"),
    (NOWHERE, "network.message_delay_ms=9", "delay_ms = 9 in [network]"),
    (LAB, "committee.voting_power=2", "weight = 2 in [[committee]]"),
    (MINING, "consensus.block_time_min=10", "parameters.block_interval_s = 600 in [consensus]"),
    (MINING, "workload.block_size_kib=1", "block_bytes = 1024 in [workload]"),
    (ORBIT, "committee.bandwidth_mbps=5", "uplink_mbps = 5 in [[committee]]"),
    (CRASH, "fault.fraction=0.25", "share = 0.25 in [[fault]]"),
    # The known value of another key
    (LAB, "network.broadcast=gossip", 'dissemination = "gossip" in [network]'),
    (LAB, "network.transport=quic", 'transport.kind = "quic" in [network]'),
    (LAB, "consensus=raft", 'protocol = "raft" in [consensus]'),
    (LAB | {"fault": [{"target": "replica/1"}]}, "fault.kind=silent", 'behaviour = "silent" in [[fault]]'),
    (NO_GROUPS, 'committee.regions=["us-east-1"]', 'cities = ["us-east-1"] in [[committee]]'),
    # A table, and a long list
    (NO_GROUPS, "committee.regions={us-east-1=2}", 'cities = {"us-east-1"=2} in [[committee]]'),
    (NO_GROUPS, f"committee.sites={['Tokyo'] * 9}", f"cities = [{','.join(['"Tokyo"'] * 9)}] in [[committee]]"),
]


@pytest.mark.parametrize(("tables", "guess", "line"), CORRECTED)
def test_a_correction_is_shown_alone_and_loads(tables, guess, line):
    text = told(written(tables, guess))
    assert text.endswith(f"; write {line}")
    assert "\n" not in text

    (override,) = shlex.split(told(tables, [guess]).partition("; write ")[2])
    assert make_scenario(tables, [override])


def test_all_corrections_of_a_file_come_with_their_lines_and_change_nothing(tmp_path):
    text = "sed = 2\n[links]\nloss = 0.1\n[network]\nlatency_s = 0.2\n[[committee]]\nnum_nodes = 4\n"
    (tmp_path / "s.toml").write_text(text)
    with pytest.raises(ScenarioError) as raised:
        load_scenario(tmp_path / "s.toml")
    assert [each.partition("s.toml:")[2] for each in raised.value.problems] == [
        '1: sed: unknown key, did you mean "seed"?',
        "3: links.loss: unknown key; write loss = 0.1 in [network]",
        "5: network.latency_s: unknown key; write delay_ms = 200 in [network]",
        "7: committee[0].num_nodes: unknown key; write count = 4 in [[committee]]",
    ]
    tables = tomllib.loads(text)
    told(tables)
    assert tables == tomllib.loads(text)
    assert [file.read_text() for file in tmp_path.iterdir()] == [text]


@pytest.mark.parametrize(
    ("consensus", "line"),
    [
        ("consensus.delta_ms = 50", "consensus.parameters.block_interval_ms = 1000 at the top of the file"),
        ("[consensus]", "parameters.block_interval_ms = 1000 in [consensus]"),
        ("[consensus.parameters]", "block_interval_ms = 1000 in [consensus.parameters]"),
    ],
)
def test_a_correction_is_written_in_the_style_of_its_table(consensus, line, tmp_path):
    file = tmp_path / "s.toml"
    file.write_text(f"block_interval_s = 1\nnetwork.delay_ms = 10\n{consensus}\n[[committee]]\ncount = 4\n")
    with pytest.raises(ScenarioError, match=re.escape(f"; write {line}")):
        load_scenario(file)


def test_a_study_file_gets_the_correction(tmp_path, capsys):
    (tmp_path / "study.toml").write_text('[study]\nscenario = "smoke"\nvary = ["consensus.delta_s=1,2"]\n')
    assert main(["sweep", str(tmp_path / "study.toml"), "--out", str(tmp_path / "out")]) == 2
    assert "unknown key; write consensus.delta_ms=1000" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("tables", "guess", "first"),
    [
        pytest.param(LAB | {"seed": "one"}, "consensus.delta_s=3", "delta_ms = 3000", id="another mistake"),
        pytest.param(LAB, "compute.execute_ms=1", "execute_us = 1000", id="no effect"),
        pytest.param(LAB, "network.peers=16", "gossip.peers", id="no effect, and the default"),
        pytest.param(GROUND, "network.isl_peak_rate_mbps=500", "isl_rate_gbps", id="an unknown word"),
        pytest.param(NO_GROUPS, "network.rtt_ms=10", "delay_ms", id="a word of another meaning"),
        pytest.param(FIBRE, "committee.leader=Tokyo", 'cities = "Tokyo"', id="only the value is known"),
        pytest.param(LAB, "view_timeout=3", "timeout_ms", id="no unit"),
        pytest.param(LAB, 'consensus.delta_s="3s"', "delta_ms", id="a unit in the value"),
        pytest.param(NO_GROUPS, "network.delay_min=1", "delay_ms", id="minutes or minimum"),
        pytest.param(LAB | {"duration_s": 1}, "duration_min=1", "duration_s = 60", id="the key is taken"),
        pytest.param(LAB, "consensus.epoch_length_s=9", "epochs.length_s", id="a new feature"),
        pytest.param(LAB | {"committee": [{"count": 2}] * 2}, "stake=2", "weight", id="several groups"),
        pytest.param(LAB, "committee.verify_us=9", "verify_us", id="one group's value for all"),
        pytest.param(CRASH, "fault.duration_s=5", "window_s", id="a fault's duration"),
        pytest.param(CRASH, "fault.time_s=5", "window_s", id="a vague word"),
        pytest.param(CRASH, "fault.times_s=[5,9]", "window_s", id="a vague word, and a list"),
        pytest.param(CRASH, "fault.restart_after_s=5", "window_s", id="a fault's end"),
        pytest.param(SILENT, "fault.replica=2", "target", id="one replica"),
        pytest.param(SILENT, "fault.nodes=[1,2]", "target", id="listed replicas"),
        pytest.param(SILENT, "fault.nodes=2", "count", id="counted replicas"),
        pytest.param(LAB, "name=x", "title", id="a name of many keys"),
        pytest.param(LAB, "workload.block_size_Mb=8", "block_bytes", id="bits or bytes"),
        pytest.param(LAB, "compute.block_execution_ms=50", "execute_us", id="per block, not per transaction"),
        pytest.param(LAB, "compute.verify_block_ms=50", "verify_us", id="per block, not per signature"),
        pytest.param(LAB, "workload.transactions_per_block=9", "transactions_per_s", id="per block, not per second"),
        pytest.param(NOWHERE, "network.round_trip_ms=9", "delay_ms", id="no gossip"),
        pytest.param(NOWHERE, "network.latency_matrix_ms=[[0,1],[1,0]]", "file", id="a matrix"),
        pytest.param(ORBIT, "network.gossip.fanout=8", "gossip.push", id="no shreds"),
        pytest.param(ORBIT, 'workload.clients=["Nairobi"]', "at", id="the name of an array"),
    ],
)
def test_in_doubt_the_three_nearest_keys_are_named(tables, guess, first):
    keys = nearest(tables, guess)
    assert (keys[0], len(keys)) == (first, 3)


def test_a_nearest_key_has_its_meaning_and_is_listed_once():
    text = told(LAB | {"committee": [{"count": 2, "power": "high"}] * 3})
    assert text.count("unknown key") == 3
    assert text.count("\n    weight in [[committee]]: Stake, voting power or hash power of each replica") == 1


@pytest.mark.parametrize(
    ("tables", "links"),
    [(ORBIT, {"isl"}), (GROUND, {"isl", "gsl"}), (FIBRE, {"terrestrial"}), (NO_GROUPS, set())],
    ids=["orbit", "ground", "fibre", "nowhere"],
)
def test_a_bandwidth_is_a_hosts_or_that_of_a_link_that_exists(tables, links):
    first, *others = nearest(tables, "network.bandwidth_mbps=100")
    assert first == "uplink_mbps"
    assert set(re.findall(r"(\w+)_rate_[mg]bps", " ".join(others))) == links


def test_the_bandwidth_of_a_shell_is_that_of_its_links():
    assert "are:\n    shell.0.isl_rate_gbps=0.1: " in told(ORBIT, ["shell.0.bandwidth_mbps=100"])


@pytest.mark.parametrize("guess", ["bandwidth_MBps=10", "bandwidth_mb_s=10", "rate_bytes_per_s=10", "data_rate=5Mbps"])
def test_a_data_rate_in_another_spelling_gets_its_key_without_a_value(guess):
    assert nearest(LAB, f"network.{guess}") == ["uplink_mbps"]


@pytest.mark.parametrize("tables", [ORBIT, FIBRE], ids=["orbit", "fibre"])
def test_no_fixed_delay_is_offered_beside_places(tables):
    assert "    delay_ms in [network]" not in told(written(tables, "network.latency_ms=20"))


def test_the_keys_of_an_unknown_array_are_sought_in_the_one_that_it_describes():
    text = told(LAB | {"attack": [{"type": "eclipse", "window_s": [1, 2]}]})
    assert re.findall(r"are:\n    (.+?):", text) == ["kind in [[fault]]", "window_s in [[fault]]"]


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        ({"behavior": "equivocate", "target": 1}, 'fault[0].behavior: unknown key, did you mean "behaviour"?'),
        ({"kind": "crash", "targets": [1, 2]}, 'fault[0].targets: unknown key, did you mean "target"?'),
    ],
)
def test_a_typo_hides_its_consequences(fault, expected):
    assert told(LAB | {"fault": [fault]}).endswith(expected)
    assert "missing" not in told(LAB | {"fault": [fault]})
    assert "quotes" not in told(LAB | {"fault": [fault], "seed": -1})


def test_a_missing_location_asks_for_a_network_or_for_a_choice():
    assert "add committee.cities for fibre, a constellation, or network.delay_ms for a laboratory" in told(NOWHERE)
    with_both = NOWHERE | {"constellation": "iridium", "ground_stations": "cities"}
    assert 'on: missing; "orbit", "ground", "terrestrial" or the name of a shell' in told(with_both)


def test_only_a_close_spelling_is_a_typo():
    assert told(written(LAB, "workload.block_byte=1")).endswith('did you mean "block_bytes"?')
    assert "did you mean" not in told(written(LAB, "workload.block_reward=1", "network.jitter_ms=1"))


def test_a_value_that_many_keys_know_belongs_to_none():
    assert "must be one of" in told(written(LAB, "network.dissemination=none"))


def test_no_key_is_named_that_a_shell_or_a_dish_overrules():
    text = told(ORBIT, ["shell.0.isl_rate_gbps=1", "network.bandwidth_mbps=5"])
    assert "shell.0.isl_rate_gbps=0.005" in text
    assert "network.isl_rate_gbps" not in text
    dishes = ORBIT | {"ground_station": [{"name": "Tokyo", "dish": "starlink"}], "committee": [{"on": "ground"}]}
    text = told(dishes, ["network.access_latency_ms=5"])
    assert "ground_station.0.access_delay_ms" in text
    assert "network.access_delay_ms" not in text


def test_a_known_value_in_place_of_its_array_is_refused():
    assert "[[committee]]" in told({"committee": "Tokyo"})


def test_a_table_of_cities_is_one_value():
    assert told(written(NO_GROUPS, "committee.sites={Paris=3}")).endswith("; write cities = {Paris=3} in [[committee]]")


def test_a_city_as_a_region_is_pointed_to_its_key():
    assert 'write cities = "Tokyo"' in told({"committee": [{"on": "terrestrial", "region": "Tokyo"}]})


@pytest.fixture
def loads(monkeypatch):
    """The inputs that were loaded."""
    inputs, merge = [], build._merge_layers
    monkeypatch.setattr(build, "_merge_layers", lambda given: inputs.append(given) or merge(given))
    return inputs


@pytest.mark.parametrize(
    ("tables", "count"),
    [
        (LAB | {"duration_min": 1, "random_seed": 2, "loss": 0.1}, 2),
        (LAB | {f"key_{number}": 1 for number in range(50)}, 1),
        (written(FIBRE, "committee.num_nodes=20000"), 1),
        (written(LAB, "duration_min=1", "consensus.protocol=absent:Mine"), 1),
        (written(LAB, "duration_min=1", 'consensus.command=["./absent"]'), 1),
        (LAB | {"command": ["./absent"]}, 1),
    ],
    ids=["one trial", "many keys", "many hosts", "a module", "a program", "a program in another table"],
)
def test_a_scenario_is_tried_once_and_only_if_that_is_quick_and_runs_no_code(tables, count, loads, capsys):
    told(tables)
    assert len(loads) == count
    assert capsys.readouterr() == ("", "")


@pytest.mark.parametrize(
    "odd", [{3: 1}, {"": {"": []}}, {"a": [[{"b": 1}]]}, {"duration_min": float("nan")}, {"duration_h": 10**400}]
)
def test_an_odd_key_or_value_is_refused_like_any_other(odd):
    assert "unknown key" in told(LAB | odd)
