# ruff: noqa: E501 - a sentence is easiest to judge as it will be read, on one line
"""No scenario takes the machine down: each that is broken or too large is one sentence and exit code 2."""

import resource
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorbit import scenario as scenario_module
from quorbit.cli import main
from quorbit.scenario import ScenarioError, load_scenario
from quorbit.world import resource_estimate
from quorbit.world.build import build_world
from quorbit.world.resource_estimate import LIMITS_VARIABLE, check_needs, check_processes, exceeded_limits, needs_of
from quorbit.world.route_memory import PAIR_IN_ORBIT_BYTES
from tests.ideal import make_scenario

LABORATORY = """\
duration_s = 1
[consensus]
protocol = "pbft"
[[committee]]
on = "laboratory"
count = 4
[network]
model = "fixed"
delay_ms = 20
"""
ORBIT = """\
duration_s = 60
[[committee]]
on = "s1"
count = 4
[[shell]]
planes = 6
satellites_per_plane = 8
altitude_km = 1200
inclination_deg = 70
"""
GOSSIP = LABORATORY + 'dissemination = "gossip"\n'
SHREDS = LABORATORY + 'dissemination = "shreds"\n'
ROOM = f"of memory, and 8.0 GB are free; {LIMITS_VARIABLE}=off lifts this limit"
EXTREME = f"s of computing, and 5 s are allowed for so extreme a value; {LIMITS_VARIABLE}=off lifts this limit"
TLE = "1 25544U 98067A   08264.51782528 -.00002182  00000-0 -11606-4 0  2927\n"
DIGITS = "9" * 5000


READ_FREE_BYTES = resource_estimate.free_bytes
"""What tests of scenarios replace."""


@pytest.fixture(autouse=True)
def _little_memory(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Should a limit be missing, this process fails to allocate, and not the machine."""
    soft, hard = resource.getrlimit(resource.RLIMIT_AS)
    room = 8_000_000_000 if hard == resource.RLIM_INFINITY else min(8_000_000_000, hard)
    resource.setrlimit(resource.RLIMIT_AS, (room, hard))
    monkeypatch.setattr(resource_estimate, "free_bytes", lambda: 8e9)
    yield
    resource.setrlimit(resource.RLIMIT_AS, (soft, hard))


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        # Too large for this machine.
        (ORBIT.replace("planes = 6", "planes = 1000000000"), f"6: shell[0].planes = 1000000000: 8,000,000,000 satellites would need 24,800 GB {ROOM}"),
        (LABORATORY.replace("count = 4", "count = 100000"), f"6: committee[0].count = 100000: the routes between 100,000 replicas would need 600 GB {ROOM}"),
        (SHREDS + "shreds = { data = 1000000000 }", f"11: network.shreds.data = 1000000000: 1,000,000,032 shreds of a message would need 112 GB {ROOM}"),
        (ORBIT + "[network]\nreconfiguration_interval_s = 1e-9", f"11: network.reconfiguration_interval_s = 1e-09: 60,000,000,000 link reconfigurations would need 6,000 GB {ROOM}"),
        (ORBIT + "[network]\nupdate_interval_s = 1e-9", f"11: network.update_interval_s = 1e-09: 60,000,000,000 delay updates would need 6,000 GB {ROOM}"),
        (ORBIT.replace("duration_s = 60", "duration_s = 31536000") + "[network]\nstore_and_forward = true\n[workload]\ntransactions_per_s = 0.01", f"11: network.store_and_forward = true: the contacts of 48 satellites, found at 2,108,160 times, would need 10 GB {ROOM}"),
        (LABORATORY + "[workload]\ntransactions_per_s = 1e12", f"11: workload.transactions_per_s = 1000000000000: 1,000,000,000,000 transactions would need 8,000 GB {ROOM}"),
        (GOSSIP + "gossip = { rounds = 1000000000, round_ms = 1e-6 }", f"11: network.gossip.rounds = 1000000000: 1,000,000,000 rounds for each message would take about 23 days of computing, and 7 are allowed; {LIMITS_VARIABLE}=off lifts this limit"),
        (LABORATORY + '[[fault]]\nkind = "crash"\ntarget = "all"\ncrashes_per_day = 1e12\nreboot_s = 1e-9', f"13: fault[0].crashes_per_day = 1000000000000: 91,533,181 crashes would need 92 GB {ROOM}"),
        (LABORATORY + "[consensus.parameters]\nwindow = 1000000000", f"11: consensus.parameters.window = 1000000000: 1,000,000,000 blocks, 1,000,000,000 of them in flight at once, would need 600 GB {ROOM}"),
        # Values that make even a short run slow.
        (LABORATORY + "[consensus.parameters]\nwindow = 10000", f"11: consensus.parameters.window = 10000: 20,000 blocks, 10,000 of them in flight at once, would take about 200 {EXTREME}"),
        (LABORATORY.replace("[consensus]", "[consensus]\ntimeout_ms = 0.001"), f"3: consensus.timeout_ms = 0.001: 20,000 timeouts would take about 18 {EXTREME}"),
        (LABORATORY.replace("delay_ms = 20", "delay_ms = 0") + "[compute]\nsign_us = 0", f"11: compute.sign_us = 0: 1,000,000,000 blocks on a network without delay would take about 220,000 {EXTREME}"),
        (LABORATORY.replace("[consensus]", "[consensus]\nquorum = 1"), "3: consensus.quorum = 1: lets the leader of pbft commit alone without end; set consensus.parameters.block_interval_ms"),
        # Numbers that nothing can be counted in.
        (LABORATORY.replace("duration_s = 1", "duration_s = inf"), "1: duration_s = inf: must be at most 1,000,000,000 seconds, about 32 years"),
        (LABORATORY.replace("duration_s = 1", "duration_s = 1e300"), "1: duration_s = 1e+300: must be at most 1,000,000,000 seconds, about 32 years"),
        (LABORATORY.replace("delay_ms = 20", "delay_ms = 1e300"), "9: network.delay_ms = 1e+300: must be at most 1,000,000,000 seconds, about 32 years"),
        (LABORATORY + "[workload]\ntransaction_bytes = 1000000000000000000", "11: workload.transaction_bytes = 1000000000000000000: must be at most 1,000,000,000,000"),
        ("seed = 99999999999999999999\n" + LABORATORY, "1: seed = 99999999999999999999: must fit into 64 bits, as all integers in TOML do"),
        ("start = 0001-01-01T00:00:00+10:00\n" + LABORATORY, "1: start = 0001-01-01T00:00:00+10:00: must lie in the years 1 to 9999 in UTC"),
        # Text that is no scenario.
        (f"x = {'[' * 30_000}{']' * 30_000}\n", " has brackets or keys that are nested more than 64 levels deep"),
        (f"x = {'{a=' * 30_000}1{'}' * 30_000}\n", " has brackets or keys that are nested more than 64 levels deep"),
        (f"seed = {DIGITS}\n", " has a number of more than 308 digits"),
        (TLE, ' holds element sets, not a scenario; a scenario can name them: [[shell]] with pattern = "elements" and file = "s.toml"'),
        # Names without end, and characters that terminals obey.
        (LABORATORY.replace("pbft", "a" * 10_000 + ":B"), f'3: consensus.protocol = "{"a" * 56}...: has 10,002 characters; no text may have more than 4,000'),
        (LABORATORY + f'[[fault]]\nkind = "crash"\ntarget = "replica/{DIGITS}"', f'12: fault[0].target = "replica/{"9" * 48}...: has 5,008 characters; no text may have more than 4,000'),
        (ORBIT + 'name = "a\\u0000b"', r'10: shell[0].name = "a\x00b": must not have control characters; it has \x00'),
        (ORBIT + 'name = "a\\u202eb"', r'10: shell[0].name = "a\u202eb": must not have control characters; it has \u202e'),
        ('"\\u001bseed" = 1\n' + LABORATORY, r' \x1bseed: unknown key, did you mean "seed"?'),
        # Keys that are nearly right.
        (LABORATORY.replace('protocol = "pbft"', "block_interval_ms = 9"), "3: consensus.block_interval_ms: unknown key; write parameters.block_interval_ms = 9 in [consensus]"),
    ],
)  # fmt: skip
def test_a_broken_scenario_is_one_sentence_and_exit_code_2(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, text: str, sentence: str
) -> None:
    file = tmp_path / "s.toml"
    file.write_text(text, encoding="utf-8")
    assert main(["run", str(file), "--out", str(tmp_path / "out")]) == 2
    out, err = capsys.readouterr()
    assert (out, err) == ("", f"{file}:{sentence}\n")


@pytest.mark.parametrize(
    "text",
    [
        'ground_stations = "SECRETS"\n' + LABORATORY,
        LABORATORY.replace("fixed", "matrix").replace("delay_ms = 20", 'file = "SECRETS"'),
        LABORATORY.replace("fixed", "internet").replace("delay_ms = 20", 'regions_file = "SECRETS"'),
        GOSSIP + 'gossip = { peers_file = "SECRETS" }',
        ORBIT + '[network]\nterrestrial = "SECRETS"',
        ORBIT + 'isl = "SECRETS"',
        LABORATORY + '[[client]]\nat = "lab/0"\ntrace = "SECRETS"',
    ],
)
def test_what_is_in_a_file_that_is_no_table_of_ours_stays_there(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, text: str
) -> None:
    (tmp_path / "users.csv").write_text("root:hunter2,admin\nalice:hunter2,staff\n")
    (tmp_path / "s.toml").write_text(text.replace("SECRETS", "users.csv"))
    assert main(["run", str(tmp_path / "s.toml"), "--out", str(tmp_path / "out")]) == 2
    told = capsys.readouterr().err
    assert "users.csv" in told
    assert not {"hunter2", "admin", "staff", "alice"} & {*told.replace(":", " ").replace(",", " ").split()}


@pytest.mark.validate
@pytest.mark.parametrize(
    ("tables", "sentence"),
    [
        ({"client": [{"at": "lab/0", "transactions_per_s": 1}] * 30_000}, None),
        ({"client": [{"at": "lab/0", "transactions_per_s": 1}] * 30_000, "committee": 9000}, "client: 30,000 clients of 9,000 replicas would need 2.8 GB of memory, and 2.0 GB are free"),
        ({"fault": [{"kind": "partition", "target": "replica/0"}] * 3000}, None),
    ],
)  # fmt: skip
@pytest.mark.ci_cases("tables1-*", "tables2-*")
def test_clients_and_faults_have_room_and_are_named_where_they_have_not(monkeypatch, tables, sentence):
    monkeypatch.setattr(resource_estimate, "free_bytes", lambda: 2e9 if sentence else 1e8)
    committee = [{"on": "laboratory", "count": tables.get("committee", 4)}]
    scenario = make_scenario(
        {"network": {"model": "fixed", "delay_ms": 20}, "duration_s": 1, **tables, "committee": committee}
    )
    if sentence is None:
        check_needs(scenario)
        return
    with pytest.raises(ScenarioError) as error:
        check_needs(scenario)
    assert any(sentence in problem for problem in error.value.problems)


@pytest.mark.validate
def test_fibre_between_all_stations_of_a_hybrid_network_needs_room():
    stations = [{"name": f"g{number}", "latitude_deg": 0, "longitude_deg": number / 100} for number in range(10_000)]
    shell = {"planes": 6, "satellites_per_plane": 8, "altitude_km": 1200, "inclination_deg": 70}
    tables = {"committee": [{"on": "s1", "count": 4}], "shell": [shell], "ground_station": stations}
    with pytest.raises(
        ScenarioError, match=r"network.hybrid = true: the fibre between 10,000 stations would need 76 GB"
    ):
        check_needs(make_scenario({**tables, "network": {"hybrid": True, "terrestrial": "fibre"}}))


def test_a_byte_order_mark_is_none_of_the_scenarios_business(tmp_path: Path) -> None:
    (tmp_path / "s.toml").write_text(LABORATORY, encoding="utf-8-sig")
    assert main(["run", str(tmp_path / "s.toml"), "--out", str(tmp_path / "out")]) == 0


def test_a_million_satellites_with_fifty_voters_have_room_and_others_can_try(monkeypatch: pytest.MonkeyPatch) -> None:
    shell = {"planes": 990, "satellites_per_plane": 1010, "altitude_km": 550, "inclination_deg": 53}
    tables = {"committee": [{"on": "s1", "count": 50}], "shell": [shell]}
    million, all_vote = make_scenario(tables), make_scenario({**tables, "committee": [{"on": "s1"}]})
    check_needs(million)
    with pytest.raises(ScenarioError, match="the routes between 999,900 replicas would need"):
        check_needs(all_vote)
    monkeypatch.setenv(LIMITS_VARIABLE, "off")
    check_needs(all_vote)


@pytest.mark.parametrize(
    ("text", "follower", "duration_s", "sentence"),
    [
        (LABORATORY, {"on": "laboratory", "count": 100_000}, 1, r"follower\[0\].count = 100000: 100,000 followers and their routes would need"),
        (LABORATORY, {"on": "laboratory", "count": 1000}, 86_400, "duration_s = 86400: 2,160,000 blocks, each for 1,000 followers, would need 36 GB"),
        (ORBIT.replace("planes = 6", "planes = 200000"), {"on": "s1"}, 1, "1,599,996 followers and their routes would need"),
    ],
    ids=["many", "long", "in orbit"],
)  # fmt: skip
def test_followers_count_towards_the_memory_limit(text, follower, duration_s, sentence):
    tables = tomllib.loads(text) | {"duration_s": duration_s}
    check_needs(make_scenario(tables))
    check_needs(make_scenario(tables | {"follower": [follower | {"count": 10}]}))
    with pytest.raises(ScenarioError, match=sentence):
        check_needs(make_scenario(tables | {"follower": [follower]}))


def test_every_candidate_of_a_laboratory_counts_as_a_host():
    changes = {"consensus.epochs.count": 4, "committee.0.count": 4000}
    needed = sum(need.memory_bytes for need in needs_of(make_scenario(tomllib.loads(LABORATORY), set=changes)))
    assert 0.8 < needed / 221e6 < 1  # measured, beyond the memory of an empty run
    with pytest.raises(ScenarioError, match=r"committee.0.count = 50000: 50,000 candidates and their routes would"):
        check_needs(make_scenario(tomllib.loads(LABORATORY), set=changes | {"committee.0.count": 50_000}))


def test_the_voters_of_later_epochs_count_once_they_are_chosen(monkeypatch):
    monkeypatch.setattr(resource_estimate, "free_bytes", lambda: 5e7)
    changes = {"consensus.epochs": {"count": 20, "length_s": 1}, "committee.0.count": 2000, "shell.0.planes": 250}
    scenario = make_scenario(tomllib.loads(ORBIT), set=changes)
    check_needs(scenario)
    with pytest.raises(ScenarioError, match=r"epochs.length_s = 1: the \d\d\d replicas of all epochs and their routes"):
        build_world(scenario)


def test_handovers_and_the_applications_of_followers_count():
    changes = {"consensus.epochs": {"count": 400, "length_s": 0.01}, "committee.0.count": 400, "duration_s": 40.005}
    with pytest.raises(ScenarioError, match=r"length_s = 0.01: 4,000 handovers, each to 400 voters, would need 13 GB"):
        check_needs(make_scenario(tomllib.loads(LABORATORY), set=changes))
    changes = {"application": {}, "client": [{"at": "lab/0", "transactions_per_s": 1e5}]}
    check_needs(make_scenario(tomllib.loads(LABORATORY), set=changes))
    changes["follower"] = [{"on": "laboratory", "count": 1000}]
    with pytest.raises(ScenarioError, match="100,000 transactions would need 20 GB"):
        check_needs(make_scenario(tomllib.loads(LABORATORY), set=changes))


def test_processes_need_more_than_replicas_in_virtual_time() -> None:
    laboratory = {"committee": [{"on": "laboratory", "count": 500}], "network": {"model": "fixed", "delay_ms": 20}}
    check_needs(make_scenario(laboratory))
    with pytest.raises(ScenarioError, match="500 processes would need 10 GB of memory"):
        check_processes(make_scenario(laboratory), 500)


def test_the_largest_is_named_where_only_all_together_are_too_much() -> None:
    shell = {"planes": 1000, "satellites_per_plane": 1000, "altitude_km": 550, "inclination_deg": 53}
    tables = {"committee": [{"on": "s1", "count": 5}], "shell": [{**shell, "name": name} for name in ("a", "s1")]}
    (mistake,) = exceeded_limits(needs_of(make_scenario(tables)), 2e9)
    assert mistake.path == ("shell", 0, "planes")
    assert "satellites would need 1.4 GB of memory, the whole scenario 2.8 GB, and 2.0 GB are free" in mistake.text


def test_files_that_a_container_has_read_take_no_memory_away(tmp_path: Path) -> None:
    container = tmp_path / "sys/fs/cgroup"
    container.mkdir(parents=True)
    (container / "memory.max").write_text("4000000000\n")
    (container / "memory.current").write_text("3900000000\n")
    (container / "memory.stat").write_text("anon 900000000\ninactive_file 2000000000\nactive_file 900000000\n")
    assert READ_FREE_BYTES(tmp_path) == 3e9
    (container / "memory.max").write_text("max\n")
    (container / "memory.current").write_text("2899999999\n")
    assert READ_FREE_BYTES(tmp_path) > 3e9, "there is no limit"


@pytest.mark.parametrize(
    "settings",
    [
        ["consensus.parameters={window=1000000000,block_interval_ms=10}"],
        ["consensus.parameters={window=1000000000,propose_empty=false}"],
        ["consensus.parameters.window=1000", "duration_s=600"],
        ['fault=[{kind="crash",target="all",crashes_per_day=1e12}]'],
        ['fault=[{kind="crash",target="all",crashes_per_day=1000,reboot_s=1}]', "duration_s=86400"],
        ["network.delay_ms=0.01", "consensus.delta_ms=0.02", "duration_s=600"],
        ["network.delay_ms=0", "compute.sign_us=0", "consensus.protocol=streamlet"],
        ["consensus.quorum=1", "consensus.parameters.block_interval_ms=10"],
        ["workload.transactions_per_s=1e6", "duration_s=600"],
    ],
    ids=" ".join,
)
def test_unusual_scenarios_that_can_run_are_accepted(settings):
    assert len(build_world(make_scenario(tomllib.loads(LABORATORY), settings)).delays.endpoints) == 4


@pytest.mark.parametrize("options", [[], ["--between", "00/00", "00/01"], ["--export", "netem", "--at", "31"]])
def test_sky_does_not_apply_the_limits_of_a_run(capsys, tmp_path, options):
    (tmp_path / "s.toml").write_text(ORBIT)
    arguments = [str(tmp_path / "s.toml"), "--set", "duration_s=1e9"]
    assert main(["sky", *arguments, "--at", "30", *options]) == 0
    assert main(["run", *arguments]) == 2
    assert "blocks would need" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("at_s", "sentence"),
    [("1e15", "must be between 0 and 1,000,000,000 seconds"), ("1e9", "more than 1,000,000 link reconfigurations")],
)
def test_sky_names_the_limit_of_its_times(capsys, at_s, sentence):
    assert main(["sky", "smoke", "--at", at_s]) == 2
    assert sentence in capsys.readouterr().err
    assert main(["sky", "smoke", "--at", at_s, "--domains"]) == 2
    assert sentence in capsys.readouterr().err


def test_real_nodes_may_not_take_years_because_of_their_time_scale():
    scenario = make_scenario(tomllib.loads(LABORATORY), ["mqtt.time_scale=1e9"])
    check_needs(scenario)
    with pytest.raises(ScenarioError, match=r"time_scale.*would take about 11,574 days"):
        check_needs(scenario, on_nodes=True)


@pytest.mark.parametrize(
    ("text", "setting", "connections", "memory_bytes"),
    [
        (LABORATORY, "consensus.protocol=pbft", 380, 12_160),
        (LABORATORY, "consensus.protocol=hotstuff", 20, 11_400),
        (GOSSIP, "network.gossip.peers=4", 80, 45_600),
        (ORBIT + '[consensus]\nprotocol = "pbft"', "network.model=links", 380, 570_000),
        (ORBIT + '[consensus]\nprotocol = "pbft"', "network.model=full", 380, 12_160),
    ],
)
def test_the_connections_of_a_transport_need_memory(text, setting, connections, memory_bytes):
    tables = tomllib.loads(text.replace("count = 4", "count = 20"))
    scenario = make_scenario(tables, [setting, "network.transport.kind=tcp"])
    (need,) = (need for need in needs_of(scenario) if "connections" in need.what)
    assert (need.what, need.memory_bytes) == (f"{connections} connections between 20 replicas", memory_bytes)


def pbft_on_fibre(count, *settings):
    committee = {"on": "terrestrial", "count": count, "cities": {"Paris": 1, "Tokyo": 1, "Lima": 1}}
    return scenario_module.make_scenario({"consensus": {"protocol": "pbft"}, "committee": [committee]}, settings)


@pytest.mark.parametrize(("count", "measured_gb"), [(600, 0.65), (1500, 3.8)])
def test_the_memory_of_votes_on_fibre_is_estimated_within_a_factor_of_two(count, measured_gb):
    estimated_gb = sum(need.memory_bytes for need in needs_of(pbft_on_fibre(count))) / 1e9
    assert measured_gb / 2 < estimated_gb < measured_gb


def test_a_default_network_that_has_no_room_is_named_and_the_ideal_one_fits():
    with pytest.raises(ScenarioError, match=r'network.model = "full": 8,997,000 connections between 3,000 replicas'):
        check_needs(pbft_on_fibre(3000))
    check_needs(pbft_on_fibre(3000, "network.model=latency"))


EVERY_SATELLITE = Path(__file__).parents[2] / "examples/every_satellite/scenario.toml"
ON_FIBRE = 'committee=[{on="orbit",count=1},{on="terrestrial",count=1000,cities={Madrid=1,Tokyo=1}}]'


@pytest.mark.validate
@pytest.mark.parametrize(
    ("settings", "measured_gb"),
    [
        (["constellation=starlink_2026"], 1.14),
        (["constellation=kuiper"], 0.4),
        ([], 0.25),
        ([ON_FIBRE, "network.hybrid=true"], 1.1),
    ],
    ids=["9,682 satellites", "3,236 satellites", "1,584 satellites", "one satellite beside fibre"],
)
def test_the_memory_of_many_miners_in_orbit_is_estimated_within_a_factor_of_two(settings, measured_gb):
    """The measured peaks are those of whole commands with eight peers, less the 0.13 GB that any command takes."""
    scenario = load_scenario(EVERY_SATELLITE, [*settings, "network.gossip.peers=8"])
    estimated_gb = sum(need.memory_bytes for need in needs_of(scenario)) / 1e9
    assert measured_gb / 2 < estimated_gb < 1.3 * measured_gb


HOTSTUFF = ['consensus={protocol="hotstuff",delta_ms=2000,parameters={block_interval_ms=2000}}']


def direct(planes):
    return ["network.dissemination=unicast", f"shell.0.planes={planes}", "shell.0.satellites_per_plane=40"]


@pytest.mark.validate
@pytest.mark.parametrize(
    ("settings", "measured_gb"),
    [
        (direct(50), 0.22),
        (direct(200), 0.67),
        ([*direct(200), "network.model=latency"], 0.26),
        ([*HOTSTUFF, "network.dissemination=unicast"], 0.97),
        ([*HOTSTUFF, "network.dissemination=unicast", "network.model=latency", "duration_s=60"], 1.9),
    ],
    ids=["2,000 miners", "8,000 miners", "8,000 without queues", "HotStuff", "HotStuff for a minute"],
)
def test_the_memory_of_direct_broadcasts_in_orbit_is_estimated_within_a_factor_of_two(settings, measured_gb):
    estimated_gb = sum(need.memory_bytes for need in needs_of(load_scenario(EVERY_SATELLITE, settings))) / 1e9
    assert measured_gb / 2 < estimated_gb < 1.3 * measured_gb


@pytest.mark.validate
def test_flooding_miners_are_charged_for_each_pair_at_most_once():
    flood = ["network.model=links", "network.dissemination=flood", "duration_blocks=2000"]
    routes = (need for need in needs_of(load_scenario(EVERY_SATELLITE, flood)) if need.what.startswith("the routes"))
    assert 0 < next(routes).memory_bytes <= 1_584**2 * PAIR_IN_ORBIT_BYTES


@pytest.mark.validate
def test_42000_laser_neighbours_fit_where_random_peers_or_an_outage_do_not(tmp_path, monkeypatch):
    monkeypatch.setattr(resource_estimate, "free_bytes", lambda: 3e9)
    pairs = (f"{host},{(host + step) % 42_000}\n" for host in range(42_000) for step in (1, 210))
    (file := tmp_path / "peers.csv").write_text("".join(pairs))
    shell = ["shell.0.planes=200", "shell.0.satellites_per_plane=210"]
    neighbours = [*shell, f"network.gossip={{peers_file='{file}',push=0,lazy=8}}"]
    estimated_gb = sum(need.memory_bytes for need in needs_of(load_scenario(EVERY_SATELLITE, neighbours))) / 1e9
    assert 2.17 / 2 < estimated_gb < 2.17  # measured
    for settings in (shell, [*neighbours, 'fault=[{kind="outage",target="plane/s1/3"}]']):
        with pytest.raises(ScenarioError, match="the routes between 42,000 replicas would need"):
            check_needs(load_scenario(EVERY_SATELLITE, settings))


@pytest.mark.validate
def test_miners_that_send_directly_need_the_routes_of_each_that_finds_a_block():
    direct = ["constellation=kuiper", "network.dissemination=unicast"]
    few, many = (load_scenario(EVERY_SATELLITE, [*direct, f"duration_blocks={blocks}"]) for blocks in (10, 1_010))
    few_bytes, many_bytes = (max(need.memory_bytes for need in needs_of(each)) for each in (few, many))
    assert many_bytes - few_bytes == 1_000 * 3_236 * 120
