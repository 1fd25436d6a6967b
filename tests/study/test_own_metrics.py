"""Formulas and Python functions as metrics of a study."""

import json
import re
import sys

import pytest

from quorbit import load_study, run_study
from quorbit.cli import main
from quorbit.study.analysis import analyse, name_columns
from quorbit.study.metrics.functions import MetricFunction
from quorbit.study.metrics.metric import Metric, is_metric
from quorbit.study.output.tables import make_tables
from quorbit.study.runs.row import Row

SCENARIO = """
duration_s = 0.2
consensus = { protocol = "pbft" }
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 20 }
compute = { signatures = "modelled" }
"""
NUMBERS = {"network.bytes": 900.0, "workload.final": 3.0, "faults.0.effect.count": 2.0, "network.messages": 0.0}
NUMBERS |= {"network.drops.loss": 5.0, "network.drops.no_route": 1.0, "network.by_kind.new-view.bytes": 7.0}


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("network.bytes / workload.final", 300),
        ("network.bytes/1e3*faults.0.effect.count", 1.8),
        ("(workload.final - network.bytes) / workload.final", -299),
        ("network.drops.loss-network.drops.no_route", 4),
        ("network.by_kind.new-view.bytes", 7),
        ("network.bytes / network.messages", None),
        ("network.bytes * 1e308", None),
        ("network.bytes / consensus.finality_ms.p50", None),
    ],
)
def test_a_formula_is_computed_from_a_runs_numbers(text, value):
    assert is_metric(text)
    assert Metric(text).value(NUMBERS, ok=True) == pytest.approx(value)
    assert Metric(text).value(NUMBERS, ok=False) is None


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("network.byte / 2", "network.byte: is not a metric; did you mean network.bytes"),
        ("network.bytes /", "a formula must be"),
        ("network.bytes ** 2", "a formula must be"),
        ("print(network.bytes)", "a formula must be"),
        ("1 + 2", "a formula must be"),
        ("mine:energy / 2", "a formula must be"),
        ("100 * success_rate", "cannot be in a formula"),
    ],
)
def test_a_wrong_formula_is_refused(text, words):
    with pytest.raises(ValueError, match=words):
        Metric(text)


def test_a_formula_keeps_the_caveats_of_its_times_and_is_no_share():
    numbers = {"consensus.finality_ms.p50": 100.0, "engine.virtual_s": 6.0}
    rows = [
        Row(key="", variant=name, repetition=1, ok=True, last_final_s=last_s, outcome=outcome, numbers=numbers)
        for name, last_s, outcome in (("stops", 1.0, "stopped"), ("goes on", 6.0, "healthy"))
    ]
    assert analyse(rows, "consensus.finality_ms.p50 / 1000", ()).points["stops"].unranked == "stopped after 1 s"
    assert not Metric("2 * consensus.fork_rate.value").is_share


def test_functions_of_one_name_get_a_column_each():
    assert list(name_columns(["a:cost", "b:cost", "b:tail_ms"])) == ["a:cost", "b:cost", "Tail (ms)"]


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    (tmp_path / "small.toml").write_text(SCENARIO)
    (tmp_path / "my_costs.py").write_text(
        "from my_rates import RATE\ndef cost(r):\n    return RATE * len(r.replicas)\n"
    )
    (tmp_path / "my_rates.py").write_text("RATE = 2\n")
    yield tmp_path
    forget()


def forget():
    for module in ("my_costs", "my_rates"):
        sys.modules.pop(module, None)


def mean_and_runs(metric, **options):
    study = run_study("small.toml", metrics=[metric], repeat=1, resume=True, **options)
    return study.table()["mean"].to_pylist(), len((study.folder / "runs.jsonl").read_text().split('"schema"')) - 1


def test_values_are_reused_only_for_the_code_that_made_them_and_reading_runs_none(folder):
    assert [mean_and_runs("my_costs:cost") for _ in range(2)] == [([8], 1)] * 2
    loaded = MetricFunction.load("my_costs:cost", folder)
    (folder / "my_rates.py").write_text("RATE = 3\n")
    forget()
    with pytest.raises(ValueError, match="was edited after it was loaded"):
        loaded(None)
    assert mean_and_runs("my_costs:cost") == ([12], 2)
    forget()
    stored = load_study("studies/small")
    assert stored.table("my_costs:cost", "network.bytes / network.bytes")["mean"].to_pylist() == [12, 1]
    with pytest.raises(ValueError, match="has no values of it"):
        stored.table("my_costs:other")
    assert "my_costs" not in sys.modules


def test_a_function_object_or_an_imported_module_is_never_reused(folder, monkeypatch):
    def size(result):
        return factor * len(result.replicas)

    for factor in (1, 2):
        assert mean_and_runs(size) == ([4 * factor], factor)
    monkeypatch.syspath_prepend(folder)
    __import__("my_costs")
    assert [mean_and_runs("my_costs:cost")[1] for _ in range(2)] == [3, 4]
    with pytest.raises(ValueError, match="needs workers=1"):
        mean_and_runs(size, workers=2)
    with pytest.raises(ValueError, match="needs a name"):
        mean_and_runs(lambda result: 1)


def test_a_function_that_fails_is_reported(folder):
    def broken(result):
        return 1 / 0

    def wordy(result):
        return "many"

    study = run_study("small.toml", metrics=["network.bytes", broken, wordy], repeat=1)
    assert [mean is None for mean in study.table()["mean"].to_pylist()] == [False, True, True]
    assert "raised ZeroDivisionError" in " ".join(study.warnings)
    assert "returned a str; return a number or None" in " ".join(study.warnings)


@pytest.mark.validate
def test_the_commands_take_functions(folder, capsys):
    sweep = ["sweep", "small.toml", "--vary", "committee.count=4,7", "--repeat", "1", "--workers", "1", "--metric"]
    assert main([*sweep, "my_costs:cost"]) == 0
    assert "from 4 to 7: from 8 to 14" in capsys.readouterr().out
    assert main([*sweep, "my_costs:missing"]) == 2
    assert "cannot be loaded" in capsys.readouterr().err
    for name in "ab":
        assert main(["run", "small.toml", "--out", name]) == 0
    assert main(["compare", "a", "b", "--metric", "my_costs:cost"]) == 0
    assert re.findall(r"^ ([ab]) +(\d+) +1\.00 ", capsys.readouterr().out, re.MULTILINE) == [("a", "8"), ("b", "8")]


@pytest.mark.parametrize(
    ("text", "better"),
    [
        ("consensus.transactions_per_s / 1000", "more"),
        ("1000 / consensus.finality_ms.p50", "more"),
        ("network.bytes / workload.final", "less"),
        ("1 - consensus.stale_rate.value", "more"),
        ("-2 * network.bytes", "more"),
        ("network.bytes / network.messages", ""),
        ("network.bytes * consensus.transactions_per_s", ""),
        ("(5 - network.bytes) * consensus.transactions_per_s", ""),
        ("network.bytes % 7", ""),
        ("network.bytes / seed", ""),
        ("mine:cost", ""),
        ("maximise network.bytes / network.messages", "more"),
        ("minimize mine:cost", "less"),
        ("maximise network.bytes", "more"),
    ],
)
def test_the_direction_follows_from_the_parts_or_is_stated(text, better):
    assert is_metric(text)
    assert Metric(text).better == better


@pytest.mark.parametrize(
    ("metric", "answer", "column"),
    [
        ("consensus.transactions_per_s / 1000", 'than with "fast"', "Relative to best"),
        ("consensus.transactions_per_s * seed", 'than with "slow"', "Relative to lowest"),
        ("maximise consensus.transactions_per_s * seed", 'than with "fast"', "Relative to best"),
    ],
)
def test_only_a_metric_with_a_direction_has_a_best(metric, answer, column):
    rows = [
        Row(
            key="", variant=name, repetition=at, ok=True, numbers={"consensus.transactions_per_s": rate + at, "seed": 1}
        )
        for name, rate in (("slow", 100.0), ("fast", 200.0))
        for at in range(3)
    ]
    study = analyse(rows, metric, ())
    assert answer in study.answer
    assert make_tables(study)[0].header[2] == column


def test_a_stated_direction_is_stored_with_a_function(folder):
    assert mean_and_runs("maximise my_costs:cost") == ([8], 1)
    assert json.loads((folder / "studies/small/study.json").read_text())["better"] == "more"
    assert load_study("studies/small").table("minimise my_costs:cost")["mean"].to_pylist() == [8]


@pytest.mark.parametrize(
    ("metric", "cause"),
    [
        ("mine:agreed_ms", "mine:agreed_ms returned no number"),
        ("measured.value.mean", "no honest replica measured a value of this name"),
        ("2 * measured.value.mean", "the run has no 2 * measured.value.mean"),
        ("consensus.finality_ms.p50 / 2", "nothing was committed"),
    ],
)
def test_a_missing_value_is_blamed_on_commits_only_if_it_needs_them(metric, cause):
    rows = [Row(key="", variant="a", repetition=1, ok=True, numbers={"consensus.committed_blocks": 0})]
    assert analyse(rows, metric, ()).footnotes() == [f"† No value in 1 of 1 repetitions ({cause})."]


def test_waits_that_were_not_measured_are_not_called_absent():
    numbers = {"consensus.committed_blocks": 5, "network.messages": 9, "network.bytes": 900}
    rows = [Row(key="", variant="a", repetition=1, ok=True, numbers=numbers)]
    (footnote,) = analyse(rows, "network.delays_ms.queueing", ()).footnotes()
    assert 'measured only if network.model = "links" is written' in footnote
