"""Mining runs with one seed have the same blocks, so they are one sample however many there are."""

import pytest

from quorbit.cli import main
from quorbit.study.analysis import analyse
from quorbit.study.design.factors import Design
from quorbit.study.metrics.estimates import estimate_loss
from quorbit.study.runs.row import Row
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.substitutes import Preferences, choose_substitutes, find_contradictions
from tests.study.in_process import in_this_process

STALE, ESTIMATED, BLOCKS = "consensus.stale_rate.value", "consensus.stale_rate.estimated", "consensus.stale_blocks"
FINALITY = "consensus.finality_ms.p50"
ONE_SEED, TEN_SEEDS = [1] * 10, range(10)


def rows_of(stale, seeds, variant="a", *, mined=True, more=None):
    numbers = {STALE: stale / 100, "consensus.stale_rate.count": stale, "consensus.stale_rate.of": 100, BLOCKS: stale}
    numbers |= {ESTIMATED: 0.024, **(more or {})}
    runs = [numbers | {"seed": seed, FINALITY: 100 + at} for at, seed in enumerate(seeds)]
    return [
        Row(key="", variant=variant, repetition=at, ok=True, mined=mined, numbers=run) for at, run in enumerate(runs)
    ]


def interval(rows, metric):
    found = Comparison.of(rows, metric, ["start"]).estimates["a"]
    return found.low, found.high


@pytest.mark.parametrize("metric", [STALE, BLOCKS])
def test_without_an_event_ten_copies_give_the_bound_of_one_run(metric):
    assert interval(rows_of(0, ONE_SEED), metric) == pytest.approx(interval(rows_of(0, [1]), metric))
    assert interval(rows_of(0, TEN_SEEDS), metric)[1] < interval(rows_of(0, ONE_SEED), metric)[1] / 5


@pytest.mark.parametrize("stale", [3, 40])
def test_copies_that_agree_are_not_exact(stale):
    rows = rows_of(stale, ONE_SEED)
    one_run = interval(rows[:1], STALE)
    assert interval(rows, STALE) == pytest.approx(one_run)
    loss = estimate_loss("stale_rate.value", rows, [stale / 100] * 10, 1000)
    assert (loss.low, loss.high) == pytest.approx(one_run)
    low, high = interval(rows, BLOCKS)
    assert (high - low) / 2 == pytest.approx(1.96 * stale**0.5, rel=0.2)


def test_other_metrics_and_other_protocols_keep_their_intervals():
    assert interval(rows_of(3, ONE_SEED), FINALITY) == interval(rows_of(3, TEN_SEEDS), FINALITY)
    assert interval(rows_of(3, ONE_SEED, mined=False), STALE) == interval(rows_of(3, TEN_SEEDS), STALE)


@pytest.mark.parametrize("metric", [STALE, BLOCKS])
def test_one_more_stale_block_in_every_copy_is_no_difference(metric):
    def study(stale):
        return [*rows_of(6, ONE_SEED), *rows_of(stale, ONE_SEED, "b")]

    assert not Comparison.of(study(7), metric, ["start"]).find_differences(["a", "b"])
    assert Comparison.of(study(40), metric, ["start"]).find_differences(["a", "b"])
    counted = analyse(study(7), metric, ["start"], preferences=Preferences(wants_count=True))
    (advice,) = (each.text for each in counted.caveats if each.kind == "wide")
    assert "--over chance,start" in advice


def test_copies_neither_contradict_an_estimate_nor_add_blocks_of_rare_miners():
    assert [find_contradictions(STALE, rows_of(0, seeds)) for seeds in (ONE_SEED, TEN_SEEDS)] == [[], ["a"]]
    for seeds, kinds in ((ONE_SEED, ["rare_miners"]), (TEN_SEEDS, [])):
        rows = rows_of(2, seeds, more={"consensus.rare_miner_blocks": 2})
        chosen = choose_substitutes(rows, STALE, (), Design.of_names(["a"]), Preferences())
        assert [each.kind for each in chosen.notes] == kinds


MINERS = """
constellation = "iridium"
duration_s = 4
consensus = { protocol = "longest_chain", parameters = { block_interval_s = 0.1 } }
committee = [{ on = "orbit", count = 4 }]
workload = { transactions_per_s = 0 }
"""


@pytest.mark.validate
def test_until_stops_with_advice_that_works(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", in_this_process)
    monkeypatch.setattr("quorbit.commands.study_runner.MOST_REPETITIONS", 30)
    (file := tmp_path / "miners.toml").write_text(MINERS, encoding="utf-8")

    def sweep(over):
        options = ["--over", over, "--repeat", "2", "--until", "30%", "--metric", STALE, "--out", str(tmp_path / over)]
        assert main(["sweep", str(file), *options]) == 0
        return (tmp_path / over / "runs.jsonl").read_text().count('"key"'), capsys.readouterr().err.splitlines()[-1]

    runs, last_line = sweep("start")
    assert runs == 2
    assert last_line.endswith("use --over chance,start")
    runs, last_line = sweep("chance,start")
    assert runs > 2
    assert "not reached" not in last_line
