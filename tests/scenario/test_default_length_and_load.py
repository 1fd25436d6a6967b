"""What a scenario gets that gives no length, or no load."""

import pytest
import tomli_w

from quorbit import ScenarioError, load_scenario, make_scenario, run_study, simulate
from quorbit.report.answer.compose import answer
from quorbit.scenario.unused.missing_load import BLOCKS_WERE_EMPTY
from quorbit.study.plan import plan_study

FIXED = {
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 100},
    "compute": {"signatures": "modelled"},
}
ORBIT = {"constellation": "iridium", "committee": [{"on": "orbit", "count": 4}]}
ON_THE_GROUND = ["ground_stations=['Paris','Rome']", "committee=[{on='ground',select='all'}]"]
CRASH = 'fault=[{kind="crash",target="replica/3",window_s=[5,10]}]'
MINERS = ["consensus.protocol=longest_chain", "consensus.parameters.block_interval_s=600"]
LATENCY = "consensus.transaction_latency_ms.p50"


def fixed(*settings):
    return make_scenario(FIXED, settings)


def length_of(scenario):
    return scenario.duration_blocks or f"{scenario.duration_s:g} s"


def stored(scenario, folder):
    file = folder / "scenario.toml"
    file.write_text(scenario.toml(), encoding="utf-8")
    return file


LENGTHS = {
    "nothing timed": (FIXED, [], 20),
    "a lasting fault": (FIXED, ['fault=[{kind="crash",target="replica/3"}]'], 20),
    "a window": (ORBIT, ["at_s=600"], 20),
    "a timed fault": (FIXED, [CRASH], "60 s"),
    "a repeating fault": (FIXED, [CRASH, "fault.0.every_s=20"], "60 s"),
    "a dish": (ORBIT, [*ON_THE_GROUND, "ground_station=[{name='London',dish='starlink'}]"], "60 s"),
    "handovers": (ORBIT, [*ON_THE_GROUND, "network.gsl_policy=best", "network.gsl_acquisition_s=1"], "60 s"),
    "epochs": (FIXED, ["consensus.epochs={length_s=10,count=4}"], "60 s"),
    "contacts": (ORBIT, ["network.store_and_forward=true"], "60 s"),
    "no progress expected": (FIXED, ["expect.progress=false"], "60 s"),
    "miners": (FIXED, MINERS, "15600 s"),
    "miners and a timed fault": (FIXED, [*MINERS, CRASH], "15600 s"),
    "miners and a late fault": (FIXED, [*MINERS, CRASH, "fault.0.window_s=[100,200]"], "15600 s"),
    "a written time": (FIXED, ["duration_s=3"], "3 s"),
    "a written count": (FIXED, ["duration_blocks=7"], 7),
}


@pytest.mark.parametrize("case", LENGTHS)
def test_the_length_follows_from_the_scenario_also_once_it_is_stored(case, tmp_path):
    tables, settings, length = LENGTHS[case]
    scenario = make_scenario(tables, settings)
    assert length_of(scenario) == length
    assert load_scenario(stored(scenario, tmp_path)) == scenario
    changed = load_scenario(stored(make_scenario(tables), tmp_path), settings)
    assert (changed.duration_blocks, changed.duration_s) == (scenario.duration_blocks, scenario.duration_s)


@pytest.mark.parametrize(
    "settings",
    [
        [],
        ["consensus.parameters.block_interval_ms=1"],
        ["consensus.parameters.block_interval_ms=5000"],
        ["consensus.protocol=tendermint", "consensus.parameters.timeout_commit_ms=1000"],
        pytest.param(["consensus.protocol=gasper"], marks=pytest.mark.validate),
        pytest.param(["consensus.protocol=gasper", "network.delay_ms=2000"], marks=pytest.mark.validate),
        ["network.delay_ms=3000", "consensus.parameters.block_interval_ms=10"],
    ],
    ids=str,
)
def test_twenty_blocks_become_final(settings):
    result = simulate(fixed(*settings))
    assert result.consensus.committed_blocks >= 20
    assert not result.warnings


def test_miners_have_time_for_twenty_blocks_beyond_their_confirmations():
    assert length_of(fixed(*MINERS, "consensus.parameters.confirmations=30")) == f"{(20 + 30) * 600} s"


def lengths_in_study(scenario, **given):
    return {length_of(each) for each in plan_study(scenario, given).sweep.variants.values()}


def test_the_variants_of_a_study_get_comparable_lengths():
    protocols = ("consensus.protocol=pbft,hotstuff",)
    assert lengths_in_study(fixed(), vary=protocols) == {20}
    assert lengths_in_study(fixed(), vary=protocols, metric="consensus.committed_blocks") == {"60 s"}
    assert lengths_in_study(fixed(CRASH), vary=("fault.0.count=0,1",)) == {"60 s"}
    assert lengths_in_study(fixed("duration_blocks=7"), vary=protocols, metric="consensus.committed_blocks") == {7}


def test_blocks_are_empty_without_a_load_and_the_answer_says_so():
    result = simulate(fixed())
    assert not any(result.blocks["payload_bytes"].to_pylist())
    assert BLOCKS_WERE_EMPTY in answer(result).details


@pytest.mark.parametrize(
    "load",
    [
        "workload.transactions_per_s=0",
        "workload.transactions_per_s=10",
        "workload.block_bytes=1000",
        'client=[{at="lab/0",transactions_per_s=10}]',
    ],
)
def test_a_written_load_gets_no_such_line_and_no_refusal(load):
    assert BLOCKS_WERE_EMPTY not in answer(simulate(fixed(load, "compute.execute_us=5"))).details


NEEDS_TRANSACTIONS = [
    "compute.execute_us=100",
    "workload.block_max_bytes=1000000",
    "workload.transaction_bytes=100",
    "network.compact.enabled=true",
    "workload.batches={}",
    "workload.batches.max_bytes=1000",
    "consensus.parameters.propose_empty=false",
    'fault=[{kind="byzantine",behaviour="equivocate",target="replica/1"}]',
    'fault=[{kind="byzantine",behaviour="twins",target="replica/1"}]',
]


@pytest.mark.parametrize("setting", NEEDS_TRANSACTIONS)
def test_a_key_that_needs_transactions_loads_but_runs_only_with_the_advised_line(setting):
    scenario = fixed(setting)
    for run in (simulate, lambda each: plan_study(each, {})):
        with pytest.raises(ScenarioError, match=r"needs transactions.* workload\.transactions_per_s = 1000$"):
            run(scenario)
    assert simulate(fixed(setting, "workload.transactions_per_s=1000", "duration_blocks=3")).workload.final


def test_keys_that_are_off_or_come_with_a_processor_need_no_load():
    assert simulate(fixed("network.compact.enabled=false", "compute.execute_us=0", "compute.preset=server")).ok


def test_a_stored_scenario_runs_without_a_load_unless_a_change_needs_one(tmp_path):
    file = stored(fixed("workload.block_max_bytes=5000"), tmp_path)
    assert simulate(file).ok
    with pytest.raises(ScenarioError, match="needs transactions"):
        simulate(load_scenario(file, ["compute.execute_us=100"]))


@pytest.mark.parametrize("metric", [LATENCY, "running.transactions_per_s", "network.bytes / workload.final"])
def test_a_named_metric_that_needs_transactions_is_refused_unless_a_variant_has_some(metric):
    with pytest.raises(ValueError, match="needs transactions"):
        plan_study(fixed(), {"metric": metric})
    assert plan_study(fixed(), {"metric": metric, "vary": ("workload.transactions_per_s=0,10",)})


@pytest.mark.validate
def test_a_search_for_the_knee_brings_its_own_load(tmp_path):
    (tmp_path / "chain.toml").write_text(tomli_w.dumps(FIXED | {"workload": {"block_max_bytes": 5000}}))
    (tmp_path / "knee.toml").write_text('[study]\nscenario = "chain.toml"\nsaturate = true\nrepeat = 1\n')
    said = run_study(tmp_path / "knee.toml", out=tmp_path / "out").answer
    assert "tx/s" in said
    assert BLOCKS_WERE_EMPTY not in said


@pytest.mark.validate
def test_a_study_says_once_that_its_blocks_were_empty(tmp_path):
    study = run_study(fixed(), vary={"consensus.protocol": ["pbft", "hotstuff"]}, repeat=2, workers=1, out=tmp_path)
    assert study.answer.count(BLOCKS_WERE_EMPTY) == 1


def test_a_chain_without_its_quorum_and_its_leader_fails_only_for_that():
    down = 'fault=[{kind="crash",target=["replica/0","replica/1"]}]'
    result = simulate(fixed("consensus.protocol=tendermint", down))
    assert [each.partition(":")[0] for each in result.safety.violations] == ["progress"]
