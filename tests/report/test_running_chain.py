"""What the presets print: the figures of a running chain, what was changed, and how far to trust it."""

import json
from copy import replace
from functools import cache

import numpy as np
import pyarrow as pa
import pytest

from quorbit import load_scenario, run_study, simulate
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.diagnosis.stop_causes import lost_quorum_warning
from quorbit.example_menu import chain_names
from quorbit.measure.running_chain import measure_running_chain
from quorbit.measure.statistics import proportion
from quorbit.report.answer.compose import answer
from quorbit.report.figures.latency_curves import _percentiles_over_blocks
from quorbit.report.figures.message_log import message_log
from quorbit.report.number_format import rate_parts
from quorbit.report.run_tables import cells, facts_table
from quorbit.report.summary import summary_table
from quorbit.result.model import Result
from quorbit.study.output.tables import make_tables
from quorbit.world.build import build_world
from quorbit.world.fault_effects import fault_effects
from quorbit.world.run_settings import Setup
from tests.laws.harness import SMALL_PRESETS, as_options

ETHEREUM = SMALL_PRESETS[-1]


@cache
def run(name, *settings):
    (case,) = (each for each in SMALL_PRESETS if each.name == name)
    return simulate(load_scenario(name, [*as_options(case.settings), *settings]))


def rows(result):
    return dict(cells(summary_table(result)))


def test_ethereum_is_final_after_two_to_three_epochs_and_carries_a_block_per_slot():
    result = run("ethereum")
    assert 2 * 46e3 < result.running.finality_ms.p50 < result.running.finality_ms.max < 3 * 48e3
    assert result.consensus.finality_ms.max > 3 * 48e3
    assert rows(result)["Throughput"] == "15 tx/s"
    assert "8 blocks after the first epoch" in answer(result).text
    assert message_log(result).end_ms.max() < 12e3


def test_bitcoin_prints_compact_traffic_its_depth_and_the_median_propagation():
    result = run("bitcoin")
    assert result.network.sent_bytes == result.network.link_bytes < result.network.bytes / 5
    assert rows(result)["Traffic"].endswith(f"{result.network.link_bytes / 1e6:.1f} MB")
    assert rows(result)["Finality"].endswith("(6 blocks deep)")
    assert "Propagation to 50 %" in rows(result)


@pytest.mark.parametrize(
    ("took_s", "until_s", "expected"),
    [([50] * 100, 150, 10), ([1] * 100, 400, 2.5), (range(1, 101), 200, 5)],
    ids=["slow finality", "a stall at the end", "a growing queue"],
)
def test_throughput_counts_stalls_and_queues_but_not_the_wait_for_finality(took_s, until_s, expected):
    heights = np.arange(1, 101)
    times = {"proposed_ns": heights * 10**9, "finality_ns": np.array(took_s) * 10**9}
    blocks = pa.table({"height": heights, "final": [True] * 100, "transactions": [10] * 100, **times})
    found = measure_running_chain(
        blocks, {}, sent_bytes=0, until_ns=until_s * 10**9, warm_up_s=0, is_mined=False, has_full_blocks=True
    )
    assert found.transactions_per_s == pytest.approx(expected, rel=0.01)


@pytest.mark.parametrize(
    ("last_count", "goes_on", "expected"),
    [(10, True, 5), (9, False, 5), (9, True, 6.6)],
    ids=["full blocks", "a stop", "a chain that will catch up"],
)
def test_an_earlier_stall_excuses_a_last_one_only_if_the_chain_will_catch_up(last_count, goes_on, expected):
    """Blocks come for 50 s of every 100 s."""
    times = {"proposed_ns": np.r_[0:50, 100:150] * 10**9, "finality_ns": [10**8] * 100}
    counts = [10] * 99 + [last_count]
    blocks = pa.table({"height": np.arange(1, 101), "final": [True] * 100, "transactions": counts, **times})
    run = {"until_ns": 200 * 10**9, "warm_up_s": 0, "is_mined": False, "has_full_blocks": True, "goes_on": goes_on}
    found = measure_running_chain(blocks, {}, sent_bytes=0, **run)
    assert found.transactions_per_s == pytest.approx(expected, rel=0.01)


@pytest.mark.parametrize("name", chain_names())
def test_a_run_in_format_7_gets_the_same_figures(name, tmp_path):
    result = run(name)
    result.write(tmp_path)
    stored = json.loads((tmp_path / "result.json").read_text())
    del stored["running"], stored["preset_changes"], stored["network"]["sent_bytes"]
    (tmp_path / "result.json").write_text(json.dumps(stored | {"schema": "quorbit/result/7"}))
    loaded = Result.read(tmp_path)
    assert (loaded.running, loaded.network.sent_bytes) == (result.running, result.network.sent_bytes)


@pytest.mark.validate
@pytest.mark.parametrize("name", chain_names())
def test_an_unchanged_preset_has_no_changes_and_one_short_sentence_on_trust(name):
    result = simulate(load_scenario(name, ["duration_s=0.01", "seed=5"]))
    assert result.preset_changes == []
    trust = answer(result).details[-1]
    assert trust.startswith("The preset")
    assert len(trust.split()) <= 20
    assert "Unchanged" in dict(cells(facts_table(result)))["Validation"]


@pytest.mark.validate
def test_the_answer_names_a_move_first():
    sky = 'committee.1={name="sky",on="orbit",select="random",count=8,weight=1}'
    place = "constellation=iridium", 'ground_stations=["London"]'
    result = run("ethereum", *place, "committee.0.weight=1", sky, "duration_s=30")
    assert answer(result).details[-2].startswith("Changed from the preset: 50 % of the stake in orbit, ")


def test_a_wait_beyond_the_deadline_is_named_beside_the_wrong_votes():
    late = run("ethereum", "consensus.parameters.publish_ms=4100")
    assert "Proposers wait 4,100 ms (publish_ms), and votes are due after 4,000 ms." in answer(late).details
    assert "publish_ms" not in answer(run("ethereum")).text


def test_validation_is_quoted_only_for_its_chain_and_protocol():
    assert answer(run("bitcoin", "real_chain.name=Litecoin")).details[-1].startswith("Nothing was validated for Lite")
    assert load_scenario("ethereum").real_chain.validation_for("longest_chain") == ""
    own = load_scenario("bitcoin", ["real_chain.name=Litecoin", 'real_chain.validation="We measured it."'])
    assert own.real_chain.validation_for("longest_chain") == "We measured it."


def test_a_partial_run_counts_only_the_crashes_before_its_end():
    fault = 'fault=[{kind="crash",target="replica/0",window_s=[1,1.5],every_s=2}]'
    world = build_world(load_scenario("smoke", ["duration_s=20", fault]))
    (effect,) = fault_effects(world, {}, [[10**9, 3 * 10**9]], 3_200_000_000)
    assert (effect.count, effect.struck_ns[-1]) == (2, (3_000_000_000, 3_200_000_000))


@pytest.mark.parametrize("kind", ["crash", "outage"])
def test_a_partial_run_warns_only_of_a_quorum_that_it_has_lost(kind):
    fault = f'fault=[{{kind="{kind}",target=["replica/0","replica/1"],window_s=[10]}}]'
    setup = Setup(build_world(load_scenario("smoke", ["duration_s=20", fault])), Pbft)
    assert not list(lost_quorum_warning(setup, 9 * 10**9))
    assert list(lost_quorum_warning(setup, 11 * 10**9))


def test_propagation_does_not_run_backwards_where_slow_blocks_drop_out():
    times_ms = np.array([[0, 1, 2, 3]] * 2 + [[0, 5, 6, 7]] + [[0, 9, np.inf, np.inf]] * 2)
    curve = _percentiles_over_blocks(times_ms, np.ones_like(times_ms, dtype=bool))
    assert curve[:, 2].tolist() == [0, 1, 2, 3]


def test_a_rate_is_not_rounded_to_an_end_of_its_interval():
    assert rate_parts(proportion(81, 3023), "blocks")[::2] == ("2.7 %", "95 % interval 2.2 to 3.3 %")


@pytest.mark.validate
def test_a_study_shows_what_the_shortest_slot_loses(tmp_path):
    late = ETHEREUM.changed({"consensus.parameters.publish_ms": 1100}).load()
    vary = {"consensus.parameters.slot_ms": [4000, 12000]}
    findings = run_study(late, vary=vary, repeat=3, workers=1, out=tmp_path)._findings
    assert findings.metric == "running.finality_ms.p50"
    assert make_tables(findings)[0].header[2:4] == ["Stale rate (%)", "Share of wrong votes (%)"]
    assert "consensus.heads.wrong_vote_share" in {each.metric for each in findings.contrasts}


def test_the_answer_says_if_only_the_first_epoch_is_final():
    result = run("ethereum")
    early = replace(result, running=replace(result.running, warm_up_s=0.0))
    assert "Only the first epoch" in answer(early).text
    assert "Only the first epoch" not in answer(result).text


@pytest.mark.validate
def test_the_share_in_orbit_is_one_of_stake_and_not_of_hosts():
    sky = 'committee.1={name="sky",on="orbit",select="random",count=2,weight=12}'
    place = "constellation=iridium", 'ground_stations=["London"]'
    result = run("ethereum", *place, "committee.0.weight=1", sky, "duration_s=1")
    assert result.preset_changes[0] == "75 % of the stake in orbit"


@pytest.mark.validate
def test_a_study_does_not_blame_the_shortest_slot_for_what_all_lose(tmp_path):
    late = ETHEREUM.changed({"consensus.parameters.publish_ms": 1100, "duration_s": 130}).load()
    vary = {"consensus.parameters.slot_ms": [4000, 4001]}
    study = run_study(late, vary=vary, repeat=2, workers=1, out=tmp_path)
    assert min(study.table("consensus.heads.wrong_vote_share")["mean"].to_pylist()) > 0.1
    assert {each.metric for each in study._findings.contrasts} == {study._findings.metric}
