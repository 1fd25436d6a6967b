"""The warning about keys without effect: its words, and when it keeps quiet. The laws compare it with runs."""

import tomllib

import pytest

from quorbit import ScenarioError, load_scenario, make_scenario, run_study
from quorbit.cli import main
from quorbit.example_menu import FOLDER, Example, example_names
from quorbit.scenario.unused.keys import unused_key_warnings, unused_keys
from quorbit.study.plan import plan_study
from quorbit.world.build import build_world, world_for
from tests.cases import sized

PEERS = 'network.gossip.peers has no effect without network.dissemination = "gossip"'
VALIDATORS = "name,lat,lon,weight,access_delay_ms\n" + "".join(f"v{at},{at},{at},{at + 5},30\n" for at in range(4))


def told(name, *settings):
    return unused_key_warnings(load_scenario(name, settings))


@pytest.mark.parametrize(
    ("name", "settings", "words"),
    [
        ("orbit_forks", "network.gossip.peers=3", PEERS),
        ("orbit_forks", "network.gossip.peers=3 network.gossip.push=2", "peers and network.gossip.push have no effect"),
        ("orbit_forks", "network.validation_us=500000", 'without network.dissemination = "gossip" or "flood"'),
        ("orbit_forks", "consensus.timeout_ms=300", "in a protocol without view timeouts"),
        ("cardano", "network.access_delay_ms=300", "no host or gateway on the ground has a link to a satellite"),
        ("cardano", "constellation=iridium", "the constellation has no effect while no message crosses a satellite"),
        ("cardano", "network.isl_rate_gbps=1", "while no message crosses a link between satellites"),
        ("cosmos_hub", "consensus.timeout_ms=300", "consensus.parameters has timeout_propose_ms, timeout_prevote_ms"),
        ("cosmos_hub", "workload.block_max_bytes=5000", "while blocks are empty"),
        ("smoke", "network.model=latency network.isl_buffer_mb=1", 'without network.model = "full" or "links"'),
        ("smoke", "consensus.protocol=gasper consensus.parameters.publish_spread_ms=9", "without publish_ms above 0"),
    ],
)
def test_the_warning_says_what_is_missing(name, settings, words):
    (warning,) = told(name, *settings.split())
    assert words in warning


def test_unused_stations_and_columns_are_named(tmp_path):
    (tmp_path / "validators.csv").write_text(VALIDATORS)
    (file := tmp_path / "mine.toml").write_text('chain = "cosmos_hub"\nground_stations = "validators.csv"\n')
    (stations,) = told(file)
    assert stations.startswith("the ground stations v0, v1, v2 and 1 more have no effect on a run")
    (column,) = told(file, 'committee=[{on="terrestrial",select="all"}]')
    assert column.startswith("ground_station.access_delay_ms (of v0, v1, v2 and 1 more) has no effect")
    assert told(file, 'committee=[{on="terrestrial",weight=2}]')[0].startswith("committee[0].weight has no effect")


def test_a_station_beside_a_replicas_own_site_is_not_said_to_lack_a_replica():
    committee = 'committee=[{on="ground",cities={London=2,Tokyo=2}}]'
    (warning,) = told("smoke", committee, 'ground_stations=["London","Tokyo"]')
    assert warning.endswith('because committee.cities gives each replica a station of its own, such as "London 1"')
    assert "no replica, client or route is there" in told("smoke", committee, 'ground_stations=["Paris"]')[0]


def test_inherited_keys_get_no_warning():
    assert not told("cardano", "network.dissemination=unicast")
    assert not unused_keys(make_scenario({"chain": "cardano", "network": {"dissemination": "unicast"}}))


@pytest.mark.parametrize("settings", [(), ("network.access_preset=starlink_2025",), ("constellation=iridium",)])
def test_a_stored_scenario_warns_of_no_default(tmp_path, settings):
    (file := tmp_path / "scenario.toml").write_text(load_scenario("cardano", settings).toml())
    assert told(file) == told("cardano", *settings)


def test_a_copied_example_warns_only_of_the_users_changes():
    tables = Example("big_blocks_starlink").tables
    tables["network"]["shreds"]["data"] = 8
    assert list(unused_keys(make_scenario(tables))) == [("network", "shreds", "data")]


def test_a_processor_that_is_written_into_a_stored_scenario_is_named():
    tables = tomllib.loads(load_scenario("smoke", ["compute.preset=server"]).toml())
    assert not unused_keys(make_scenario(tables))
    tables["compute"]["preset"] = "radiation_hardened"
    assert list(unused_keys(make_scenario(tables))) == [("compute", "preset")]


FOR_OTHER_COMMANDS = {
    "big_blocks_starlink": ("network", "shreds"),  # for the comparison in its comment
    "claims/data": ("ground_station",),  # for quorbit sky
    "million/": ("ground_station",),  # likewise
    "papers/starlink_paths": ("network", "access_preset"),  # for quorbit reproduce
}


@pytest.mark.validate
@pytest.mark.parametrize("name", [name for name in example_names() if name != "starlink_elements"])
def test_no_example_warns_and_a_renamed_copy_only_of_keys_for_other_commands(name):
    assert not told(name)
    file = Example(name).file
    tables = Example(name).tables
    assert not unused_keys(make_scenario(tables, folder=file.parent))
    copy = make_scenario(tables | {"title": "Mine"}, folder=file.parent)
    spare = [path for start, path in FOR_OTHER_COMMANDS.items() if name.startswith(start)]
    assert not [path for path in unused_keys(copy) if path[:1] not in spare and path[:2] not in spare]


@pytest.mark.validate
def test_no_shipped_study_warns():
    studies = [file for file in FOLDER.rglob("*.toml") if "study" in tomllib.loads(file.read_text("utf-8"))]
    jobs = [(file.name, job) for file in sorted(studies)[:: sized(4, 1)] for job in plan_study(file, {}).jobs(1)]
    assert jobs
    assert not {(name, warning) for name, job in jobs for warning in unused_key_warnings(job.scenario)}


def test_a_shared_world_has_the_warnings_of_its_own_scenario():
    plain, idle = (load_scenario("cosmos_hub", settings) for settings in ([], ["consensus.timeout_ms=300"]))
    world = world_for(idle, build_world(plain))
    assert world.warnings == build_world(idle).warnings != world_for(plain, world).warnings


def test_a_study_warns_only_of_a_key_that_acts_in_no_variant(tmp_path):
    for other, warns in (("gossip", False), ("shreds", True), ("gossip", False)):
        vary = {"network.dissemination": ["unicast", other]}
        study = run_study(
            "smoke", vary=vary, set={"network.gossip.peers": 3, "duration_s": 0.2}, repeat=1, out=tmp_path
        )
        assert any(PEERS in warning for warning in study.warnings) == warns


@pytest.mark.parametrize(
    ("keys", "words"),
    [
        ({"consensus": {"timeout_commit": "1s"}}, r"are:\s+parameters.timeout_commit_ms in \[consensus]"),
        ({"committee": [{"name": "producers", "weight": ["10710000", "9597732"]}]}, "has entries that are text"),
    ],
)
def test_the_spellings_of_cometbft_get_advice_that_works(keys, words):
    with pytest.raises(ScenarioError, match=words):
        make_scenario({"chain": "cosmos_hub", **keys})


@pytest.mark.validate
def test_keys_for_nodes_are_named_where_no_node_runs(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    once = ("--repeat", "1", "--workers", "1")
    for command, *words in (
        ("run", "mqtt.clock=stepped"),
        ("sweep", "mqtt.clock=stepped", "--vary", "consensus.protocol=pbft,hotstuff", *once),
        ("sweep", "--vary", "mqtt.clock=stepped,wall", *once),
    ):
        assert main([command, "smoke", "--set", "duration_s=1", *words]) == 0
        printed = " ".join("".join(capsys.readouterr()).split())
        assert "mqtt.clock has no effect in virtual time" in printed
        assert "node processes need --bus mqtt" in printed
        assert "identical runs" not in printed
