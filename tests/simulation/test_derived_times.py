"""The defaults that follow from a world's delays: Δ, and the time after which a silent connection is dropped."""

import tomllib
from math import inf

import pytest

from quorbit import load_scenario, make_scenario, simulate
from quorbit.bounds.prediction import scenario_bound
from quorbit.bounds.run_setup import setup_of
from quorbit.report.answer.compose import answer
from quorbit.run_warnings import Kind
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.scenario.load import changed_scenario
from quorbit.scenario.merge.derived_delta import lengthened_delta_ms
from quorbit.study.design.factors import Design
from quorbit.study.design.repetition import repetition
from quorbit.study.runs.row import Row, row_of
from quorbit.study.saturation.loads import with_load
from quorbit.study.sensitivity.changes import _collect_alternatives
from quorbit.study.verdict.deltas import note_deltas
from quorbit.world.build import build_world
from quorbit.world.run_settings import give_up_s_of
from tests.first_format import first_format_tables

TABLES = {
    "duration_blocks": 4,
    "consensus": {"protocol": "streamlet"},
    "workload": {"transactions_per_s": 0},
    "network": {"model": "fixed", "delay_ms": 100, "transport": {"kind": "tcp", "warm": True}},
    "committee": [{"on": "laboratory", "count": 4}],
}
LARGE = "workload={block_bytes=1000000}"
MINERS = "consensus.protocol=longest_chain"
SLOW = "network.delay_ms=2000"
NARROW = "committee.0.uplink_mbps=5"
IDEAL = "network.transport={kind='none'}"


def scenario(*settings):
    return make_scenario(TABLES, settings)


def settled(loaded):
    return setup_of(build_world(loaded), load_scenario_protocol(loaded))


def delta_ms(loaded):
    return settled(loaded).scenario.consensus.delta_ms


def is_healthy(result):
    return result.consensus.committed_blocks >= 4 and not result.consensus.view_changes


@pytest.mark.parametrize(
    ("settings", "expected_ms"),
    [
        ([], 500),
        (["workload={block_bytes=50000}"], 500),
        ([LARGE, "consensus.protocol=pbft"], 500),
        ([LARGE, IDEAL], 500),
        ([LARGE, "network.transport.restart_after_idle=false"], 500),
        ([LARGE, "consensus.timeout_ms=3000"], 500),
        ([LARGE, "consensus.delta_ms=500"], 500),
        ([LARGE, "consensus.protocol=longest_chain"], 500),
        ([SLOW], 2500),
        ([SLOW, "consensus.protocol=longest_chain", "network.dissemination=gossip"], 2500),
        ([SLOW, "network.dissemination=gossip"], 6000),
        (["network={model='uniform',delay_low_ms=0,delay_high_ms=800}"], 1000),
        (["network={model='normal',delay_mean_ms=500,delay_std_ms=100}"], 1000),
    ],
)
def test_delta_grows_only_where_it_is_unwritten_and_too_short(settings, expected_ms):
    assert delta_ms(scenario(*settings)) == expected_ms


@pytest.mark.parametrize(
    "settings",
    [
        [LARGE],
        [SLOW, IDEAL],
        ["workload.transactions_per_s=3000"],
        pytest.param([LARGE, NARROW, "consensus.protocol=alpenglow"], marks=pytest.mark.validate),
        pytest.param([LARGE, NARROW, "consensus.protocol=hotstuff"], marks=pytest.mark.validate),
        pytest.param(
            [LARGE, NARROW, "consensus.protocol=autobahn", "committee.0.count=6", "duration_blocks=12"],
            marks=pytest.mark.validate,
        ),
    ],
)
def test_a_chain_that_times_out_with_the_usual_delta_runs_with_the_derived_one(settings):
    result = simulate(scenario(*settings))
    assert is_healthy(result)
    assert not [each for each in result.warnings if "delta_ms" in each]
    limit = f"duration_s={result.engine.virtual_s}"
    assert not is_healthy(simulate(scenario(*settings, "consensus.delta_ms=500", limit)))


def test_one_slow_host_lengthens_delta_only_if_its_turns_matter():
    def with_host(protocol, weight, mbps):
        fast = "{on='laboratory',count=9,weight=100,uplink_mbps=1000}"
        hosts = f"committee=[{fast},{{on='laboratory',count=1,weight={weight},uplink_mbps={mbps}}}]"
        return delta_ms(scenario(hosts, "workload.transactions_per_s=1000", f"consensus.protocol={protocol}"))

    assert with_host("streamlet", 100, 5) == with_host("streamlet", 100, 1000)
    assert with_host("simplex", 1, 5) == with_host("simplex", 1, 1000) < with_host("simplex", 100, 5)


def test_loss_does_not_pace_a_chain_so_slowly_that_it_is_overloaded():
    result = simulate(scenario("workload.transactions_per_s=150", "network.loss=0.01", "duration_blocks=20"))
    assert result.running.transactions_per_s == pytest.approx(150, rel=0.1)


def test_lanes_get_the_time_for_the_batches_ahead_of_their_votes():
    upload_ms = 3 * 8 * 1e6 / 5e3
    assert 5 * delta_ms(scenario(LARGE, NARROW, "consensus.protocol=autobahn")) > 3 * upload_ms


def test_the_delta_of_a_huge_block_is_one_that_could_be_written():
    huge = ["workload={block_bytes=100_000_000_000,transaction_bytes=1_000_000_000}", "committee.0.uplink_mbps=0.001"]
    derived = settled(scenario(*huge)).scenario
    assert make_scenario(tomllib.loads(derived.toml())).consensus.delta_ms == derived.consensus.delta_ms > 1e9


def test_only_a_written_delta_is_called_too_short():
    assert not build_world(scenario(SLOW)).warnings
    (warning,) = build_world(scenario(SLOW, "consensus.delta_ms=500")).warnings
    assert "too short" in warning


@pytest.mark.parametrize(
    "settings",
    [
        [],
        ["at_s=100", "constellation=iridium", "network={model='full'}", "committee=[{on='orbit',count=4}]", NARROW],
        ["consensus.protocol=gasper", NARROW],
        ["consensus.protocol=gasper", NARROW, "duration_s=7"],
        ["consensus.protocol=gasper", NARROW, "fault=[{kind='crash',target='replica/1',window_s=[1,2],every_s=5}]"],
    ],
)
def test_a_derived_delta_gives_the_times_of_a_written_one(settings):
    derived = settled(scenario(LARGE, *settings))
    written = settled(scenario(LARGE, *settings, f"consensus.delta_ms={lengthened_delta_ms(derived.scenario)}"))
    assert derived.scenario.resolved() == written.scenario.resolved()
    assert derived.config == written.config


def test_the_answer_and_the_bound_have_the_derived_delta():
    def named(result):
        return [each for each in answer(result).details if "raised Δ" in each]

    (line,) = named(simulate(scenario(SLOW)))
    assert line == "Slow routes or large blocks raised Δ (consensus.delta_ms): it is 2,500 ms."
    assert not named(simulate(scenario()))
    assert not named(simulate(scenario(SLOW, "consensus.delta_ms=2500")))
    assert scenario_bound(scenario(SLOW)) == scenario_bound(scenario(SLOW, "consensus.delta_ms=2500"))


def test_a_stored_run_repeats_its_delta_and_derives_another_after_a_change(tmp_path):
    result, file = simulate(scenario(SLOW)), tmp_path / "scenario.toml"
    file.write_text(result.scenario.toml())
    assert tomllib.loads(file.read_text())["consensus"]["delta_ms"] == 2500
    again = simulate(load_scenario(file))
    assert (again.digest, lengthened_delta_ms(again.scenario)) == (result.digest, 2500)
    for delay_ms, expected_ms in ((100, 500), (4000, 5000)):
        change = [f"network.delay_ms={delay_ms}"]
        assert (
            delta_ms(load_scenario(file, change)) == delta_ms(changed_scenario(result.scenario, change)) == expected_ms
        )


def test_each_load_of_a_study_derives_its_own_delta():
    stored = make_scenario(tomllib.loads(settled(scenario(LARGE)).scenario.toml()))
    first = repetition(stored, 1, None, (), seed=1)
    assert delta_ms(with_load(first, 10, 5)) == 500 < delta_ms(with_load(first, 3000, 5))


def test_a_study_names_the_variants_with_a_longer_delta():
    rows = [
        row_of(simulate(scenario(SLOW)), "", "far", 1),
        Row(key="", variant="far", repetition=2, ok=True, longer_delta_ms=2600),
        Row(key="", variant="near", repetition=1, ok=True),
    ]
    design = Design.of_names(["far", "near"])
    (note,) = note_deltas(design, rows)
    assert "2,500 to 2,600 ms" in note.text
    assert ("far" in note.text, "near" in note.text) == (True, False)
    assert not note_deltas(design, rows[2:])


def test_sensitivity_doubles_the_derived_delta():
    changed = [
        own["a"].settings for each, own in _collect_alternatives({"a": scenario(SLOW)}) if each.topic == "Timeouts"
    ]
    assert changed == [["consensus.delta_ms=5000"]]


@pytest.mark.parametrize(
    ("settings", "expected_s"),
    [
        ([], 5),
        ([SLOW], 16),
        ([SLOW, "network.transport.give_up_s=3"], 3),
        ([MINERS], 5),
        ([MINERS, "consensus.parameters.block_interval_s=120"], 120),
    ],
)
def test_connections_give_up_after_five_seconds_or_four_round_trips(settings, expected_s):
    assert settled(scenario(*settings)).config.conditions.transport.rules.give_up_ns == expected_s * 1e9


def test_a_preset_never_gives_up():
    assert {
        load_scenario(name).network.transport.give_up_s for name in ("bitcoin", "cardano", "cosmos_hub", "ethereum")
    } == {inf}


@pytest.mark.parametrize("transport", [IDEAL, "network.transport.kind=tcp"])
def test_a_scenario_of_the_first_format_keeps_both_times_without_a_warning(transport):
    tables = first_format_tables(scenario(transport, SLOW))
    world = build_world(make_scenario(tables))
    assert (delta_ms(world.scenario), give_up_s_of(world)) == (500, inf)
    assert [each.kind for each in world.warnings] == [Kind.SHORT_DELTA]
