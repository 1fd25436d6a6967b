"""Every scenario key is classified, and an engine never ignores a feature that it does not list."""

import tomllib
from collections import Counter

import pytest

from quorbit.emulate.keys_left_to_programs import unused_keys
from quorbit.emulate.requirements import check_for_emulation
from quorbit.launch.supported_on_nodes import check_for_nodes
from quorbit.scenario import ScenarioError, features, load_scenario, make_scenario
from quorbit.scenario.features import ALL_ENGINES, DETAILS, SWITCHES, Feature, Switch, features_of, scenario_keys
from quorbit.scenario.reference import scenario_schema
from quorbit.virtual import assemble
from quorbit.virtual.simulation import simulate

LABORATORY = {
    "duration_s": 0.5,
    "consensus": {"protocol": "pbft"},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 50},
    "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
}
MINING = {"consensus.protocol": "longest_chain", "duration_s": 20}
PROGRAM = {"program": [{"command": ["true"]}]}


def laboratory(changes):
    return make_scenario(LABORATORY, set=changes)


def test_every_scenario_key_is_classified_once():
    classified = Counter([*SWITCHES, *DETAILS, *ALL_ENGINES])
    keys = scenario_keys().keys()
    assert not keys - classified.keys(), "classify these keys in quorbit/scenario/features.py"
    tables = {"application", "client", "committee.compute", "consensus.epochs", "follower", "workload.batches"}
    assert classified.keys() - keys == tables, "only these tables are no keys"
    assert max(classified.values()) == 1


@pytest.mark.parametrize("key", [key for key, rule in SWITCHES.items() if not isinstance(rule, Switch)])
def test_every_choice_is_classified(key):
    schema = scenario_schema()
    *_, table, name = key.split(".")
    keys = schema["$defs"].get(table.title()) or schema["$defs"][f"{table.title()}Table"]
    assert set(keys["properties"][name]["enum"]) == set(SWITCHES[key])


def test_every_feature_has_a_key():
    rules = SWITCHES.values()
    switched = {each for rule in rules for each in ([rule.feature] if isinstance(rule, Switch) else rule.values())}
    assert switched - {None} == set(Feature) - {Feature.UNCLASSIFIED}


def test_a_feature_names_the_key_that_turns_it_on():
    assert features_of(laboratory({})).uses == ()
    faults = [{"kind": "crash", "target": "replica/0"}, {"kind": "loss", "target": "all", "rate": 0.1}]
    found = features_of(laboratory({"network.loss": 0.1, "fault": faults}))
    assert [str(use) for use in found.outside({Feature.CRASHES})] == [
        "message loss (network.loss)",
        "network faults (fault[1].kind)",
    ]


@pytest.fixture
def unclassified_key(monkeypatch):
    """A key that was added to the scenario and not classified."""
    monkeypatch.setattr(features, "ALL_ENGINES", ALL_ENGINES - {"workload.transaction_bytes"})
    features._unclassified.cache_clear()
    yield {"workload.transaction_bytes": 100, "workload.transactions_per_s": 1000}
    features._unclassified.cache_clear()


def test_an_unclassified_key_selects_the_event_engine(unclassified_key, monkeypatch):
    monkeypatch.setattr(assemble, "BATCH_VOTES_FROM", 4)
    for changes, fast in ((MINING, "batched_mining"), ({}, "batched_votes")):
        assert simulate(laboratory(changes)).engine.name == fast
        engine = simulate(laboratory(changes | unclassified_key)).engine
        assert engine.name == "events"
        assert engine.ruled_out.endswith("(workload.transaction_bytes)")


@pytest.mark.parametrize("check", [check_for_nodes, check_for_emulation])
def test_real_processes_refuse_an_unclassified_key(check, unclassified_key):
    check(laboratory(PROGRAM))
    with pytest.raises(ScenarioError, match=r"workload\.transaction_bytes = 100: .* remove this key"):
        check(laboratory(PROGRAM | unclassified_key))


def test_the_result_names_the_parameter_that_ruled_out_batched_mining():
    engine = simulate(laboratory(MINING | {"consensus.parameters.tie_break": "uniform"})).to_dict()["engine"]
    assert engine["name"] == "events"
    assert engine["ruled_out"] == "batched mining does not support consensus.parameters.tie_break"


def test_a_small_committee_has_no_faster_engine_to_rule_out():
    engine = simulate(laboratory({})).engine
    assert (engine.name, engine.ruled_out) == ("events", None)


def named_as_unused(scenario):
    check_for_emulation(scenario)
    return [warning.partition(" not used: ")[0] for warning in unused_keys(scenario)]


def test_emulate_reports_keys_that_programs_do_not_use():
    network_only = {key: value for key, value in LABORATORY.items() if key not in ("consensus", "compute")} | PROGRAM
    assert named_as_unused(make_scenario(network_only)) == []
    assert named_as_unused(make_scenario(tomllib.loads(make_scenario(network_only).toml()))) == []
    clients = {"client": [{"at": "lab/1", "transactions_per_s": 5}], "network.dissemination": "gossip"}
    assert named_as_unused(laboratory(PROGRAM | clients)) == [
        "consensus, client, compute and network.dissemination are"
    ]


@pytest.mark.parametrize("leaders", SWITCHES["consensus.leaders"])
def test_emulate_leaves_the_choice_of_leaders_to_the_programs(leaders):
    scenario = laboratory(PROGRAM | {"consensus.protocol": "jolteon", "consensus.leaders": leaders})
    assert named_as_unused(scenario) == ["consensus and compute are"]


def test_emulate_reports_the_unused_keys_of_a_preset():
    of_replicas, of_transport = named_as_unused(load_scenario("cosmos_hub", set=PROGRAM))
    assert "network.gossip" in of_replicas
    assert of_transport == "network.transport.give_up_s is"


def test_emulate_leaves_the_transport_to_the_kernel():
    tcp = {"network.transport": {"kind": "tcp", "control": "reno"}}
    assert named_as_unused(laboratory(PROGRAM | tcp)) == ["consensus and compute are"]
    quic = {"network.transport": {"kind": "quic", "initial_window": 4}}
    assert 'network.transport.kind = "quic" and network.transport.initial_window are' in named_as_unused(
        laboratory(PROGRAM | quic)
    )
