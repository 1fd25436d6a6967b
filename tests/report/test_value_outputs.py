"""A protocol's own values in figures, pages, exports, traces and studies. Their names stay text everywhere."""

import csv
import io
import zipfile
from functools import cache
from pathlib import Path
from xml.etree import ElementTree

import numpy as np
import pytest

from quorbit import simulate
from quorbit.cli import main
from quorbit.report.exports.formats import export_run
from quorbit.report.figures.value_curves import Curve, choose_named, mean_curve, thinned
from quorbit.report.page.run_page import report_page
from quorbit.study.analysis import analyse
from quorbit.study.metrics.metric import Metric, split_metrics
from quorbit.study.runs.row import row_of
from tests.ideal import make_scenario
from tests.measuring import LABORATORY, run_ticking
from tests.report.test_names import Page

NAMES = ["[b]x[/b]", "<i>&amp;'", r"$\x$_^{%}", "=1+1", "{=1+1}", "<r>&</r>", "_a, b", "utilisation", "x-1.b.c*(2)"]


@cache
def with_names():
    return run_ticking(lambda me, ms: dict.fromkeys(NAMES, ms + me))


def test_a_curve_is_the_mean_of_the_values_that_hold():
    curve = mean_curve(np.array([0, 1, 1, 5]), np.array([2, 1, 3, 6]), np.array([1.0, 1e90, 3.0, 7.0]))
    np.testing.assert_array_equal(curve.at(np.arange(-1, 7)), [np.nan, 1, 2, 3, np.nan, np.nan, 7, np.nan])


def test_a_thinned_curve_keeps_its_peaks_and_its_end():
    values = np.zeros(10_001)
    values[[1234, 7777, -1]] = 5, -5, np.nan
    curve = thinned(Curve(np.arange(10_001), values), 10_000, 10)
    assert len(curve.value) <= 32
    np.testing.assert_array_equal(curve.at(np.array([1234, 7777, 10_000])), [5, -5, np.nan])


def test_of_many_curves_the_unusual_ones_are_named():
    curves = {str(number): Curve(np.array([0]), np.array([1.0 + (number == 42)])) for number in range(100)}
    assert choose_named(curves, 10) == ["42"]
    del curves["42"]
    assert choose_named(curves, 10) == []


def test_a_family_shares_a_panel_and_a_name_shows_each_replica():
    result = run_ticking(lambda me, ms: {"trust/0": me, "trust/1": 5, "wait": ms})
    family, single = result.plot.values().axes
    assert [text.get_text() for text in family.get_legend().get_texts()] == ["trust/0", "trust/1"]
    assert [line.get_ydata()[0] for line in family.lines] == [1.5, 5]
    assert [text.get_text() for text in single.get_legend().get_texts()] == [f"replica {me}" for me in range(4)]
    (chosen,) = result.plot.values(name="trust/0").axes
    assert [line.get_ydata()[0] for line in chosen.lines] == [0, 1, 2, 3]
    with pytest.raises(ValueError, match=r"no value has this name; the run has 60 values of trust/… \(2 names\)"):
        result.plot.values(name="trsut")


@pytest.mark.validate
def test_names_stay_text_on_the_page_and_in_a_plot(tmp_path):
    texts = Page(report_page(with_names(), tmp_path)).of("text")
    assert {*NAMES[:6], "3 more are left out; quorbit plot --name chooses one."} <= set(texts)
    with_names().write(tmp_path)
    assert main(["plot", str(tmp_path), "values", "--name", NAMES[6], "-o", str(tmp_path / "v.svg")]) == 0
    assert NAMES[6] in (tmp_path / "v.svg").read_text()


def test_names_are_no_formulas_in_spreadsheets(tmp_path):
    export_run(with_names(), tmp_path / "values.csv")
    names = {row["name"] for row in csv.DictReader(io.StringIO((tmp_path / "values.csv").read_text()))}
    assert names == {*NAMES} - {"=1+1"} | {"'=1+1"}
    export_run(with_names(), tmp_path / "run.xlsx")
    with zipfile.ZipFile(tmp_path / "run.xlsx") as book:
        sheet = ElementTree.fromstring(book.read(max(name for name in book.namelist() if "/sheet" in name)))
    assert sheet.find(".//{*}f") is None
    assert {"".join(row[0].itertext()) for row in sheet.iterfind(".//{*}row")} == {"name", *NAMES}


def test_a_trace_shows_values(tmp_path, capsys):
    consensus = {"protocol": "measuring:Talkative", "protocol_folder": str(Path(__file__).parents[1])}
    simulate(make_scenario(LABORATORY | {"consensus": consensus, "duration_s": 0.05})).write(tmp_path)
    assert main(["trace", str(tmp_path), "--replica", "2"]) == 0
    assert "replica 2 measures me = 2" in capsys.readouterr().out


@pytest.mark.parametrize("name", NAMES)
def test_any_name_is_a_metric_also_in_formulas_and_lists(name):
    numbers, key = row_of(with_names(), "", "a", 0).numbers, f"measured.{name}.max"
    metric = Metric(key)
    assert (metric.value(numbers, ok=True), metric.label.heading) == (403, f"Maximum of {name}")
    assert (metric.least, metric.has_direction) == (None, False)
    formula = f"maximise ({key}-measured.{name}.p50) / 2"
    assert Metric(formula).value(numbers, ok=True) == (403 - 201) / 2
    assert split_metrics(f"{key},network.bytes,{formula}") == (key, "network.bytes", formula)


def test_a_metric_without_a_statistic_lists_them():
    with pytest.raises(ValueError, match="one of count, mean, p50, min, max, time_mean, last"):
        Metric("measured.reputation/3")


@pytest.mark.parametrize("rest", [",consensus.finality_ms.p50", ",network.bytes,measured.t.mean", " / measured.t.mean"])
def test_an_unknown_statistic_does_not_swallow_the_next_key(rest):
    with pytest.raises(ValueError, match=r"measured\.t\.p99.*one of count"):
        list(map(Metric, split_metrics(f"measured.t.p99{rest}")))


def test_a_misspelt_name_gets_a_suggestion():
    rows = [row_of(with_names(), "", "a", repetition) for repetition in range(2)]
    assert any(
        'did you mean "utilisation"' in each.text for each in analyse(rows, "measured.utilization.mean", ()).caveats
    )


def test_a_variant_that_does_not_report_a_name_is_not_ranked():
    results = {"loud": with_names(), "silent": run_ticking(lambda me, ms: {})}
    rows = [row_of(result, "", name, repetition) for name, result in results.items() for repetition in range(2)]
    (caveat,) = (
        each for each in analyse(rows, "measured.utilisation.mean", ("start",)).caveats if each.kind == "failed"
    )
    assert list(caveat.variants) == ["silent"]
    assert "no honest replica measured a value of this name" in caveat.text


@pytest.mark.parametrize(("size", "shown"), [(-1, "-2 against -1"), (1e-12, "1 × 1e-12"), (1e77, "1 × 1e77")])
def test_variants_that_differ_only_in_their_values_are_told_apart(size, shown):
    results = {f"v{times}": run_ticking(lambda me, ms, times=times: {"x": times * size}) for times in (1, 2)}
    rows = [row_of(result, "", name, repetition) for name, result in results.items() for repetition in range(2)]
    found = analyse(rows, "maximise measured.x.mean" if size < 0 else "minimise measured.x.mean", ("start",))
    assert not [each for each in found.caveats if each.kind == "no_effect"]
    assert shown in found.verdict
    assert [point.ratio for point in found.variants] == ([None, None] if size < 0 else pytest.approx([1, 2]))
