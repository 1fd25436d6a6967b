"""Curves: trends in words, scales, series that hide nothing, and caveats in every output."""

from itertools import combinations, pairwise
from pathlib import Path

import pyarrow as pa
import pytest

from quorbit import load_scenario, load_study, run_study, simulate
from quorbit.cli import main
from quorbit.diagnosis.caveats import RunCaveat
from quorbit.report.figures.canvas import DIM, FULL_IN, PAPER
from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.metrics.metric import Metric, _metric_definitions
from quorbit.study.metrics.units import format_interval
from quorbit.study.output.chart import PHONE_IN, chart
from quorbit.study.output.tables import make_tables
from quorbit.study.runs.row import Row, row_of
from tests.study.verdicts import words_of

FINALITY, THROUGHPUT = "consensus.finality_ms.p50", "consensus.transactions_per_s"
LATENCY = "consensus.transaction_latency_ms.p50"


def study_of(vary, values, more=lambda value: {}, fields=lambda value: {}, **options):
    """Analyse three repetitions of variants that have these finalities, within 1 %."""
    variants = variants_of(vary)
    rows = [
        Row(
            key="",
            variant=one.name,
            repetition=i,
            ok=True,
            numbers={FINALITY: value * noise, **more(value)},
            **fields(value),
        )
        for one, value in zip(variants, values, strict=True)
        for i, noise in enumerate((0.99, 1, 1.01))
    ]
    return analyse(rows, FINALITY, ("start",), design_of(variants), **options)


def markers(axes, study):
    return {line.get_label(): line for line in axes.get_lines() if line.get_label() in study.design.variants}


@pytest.mark.parametrize(
    ("values", "trend"),
    [
        ((400, 100, 200), "rises as the committee size grows from 4 to 64: from 100.0 to 400.0 ms"),
        ((100, 400, 200), "falls as the committee size grows from 4 to 64: from 400.0 to 100.0 ms"),
        ((200, 100, 400), "rises as the committee size grows from 4 to 16"),
        ((200, 200, 200), "by at most 1 %"),
    ],
)
def test_a_numeric_key_has_a_trend_and_rows_in_its_order(values, trend):
    study = study_of(["committee.count=64,4,16"], values)
    assert trend in study.sentences[0]
    assert [row[0] for row in make_tables(study)[0].texts] == ["4", "16", "64"]


def test_a_curve_with_a_trend_comes_before_one_without():
    study = study_of(["network.transport.kind=quic,tcp", "committee.count=4,16,64"], (100, 100, 100, 210, 330, 500))
    assert [each.word for each in study.contrasts if each.key == "committee.count"] == ["higher", "within"]


@pytest.mark.parametrize("other", ["committee.count=4,16", "shell.0.isl=plus_grid,none"])
def test_both_keys_of_a_study_have_their_finding(other):
    study = study_of([other, "consensus.protocol=pbft,hotstuff"], (100, 200, 300, 600))
    sizes = {each.key: [round(pair.size, 2) for pair in each.pairs] for each in study.contrasts}
    assert sizes == {other.partition("=")[0]: [3, 3], "consensus.protocol": [2, 2]}


@pytest.mark.parametrize(("bound", "colours"), [(lambda value: 90, 0), (lambda value: 0.9 * value, 2)])
def test_a_lower_bound_has_the_colour_of_a_series_only_if_it_is_its_own(bound, colours):
    vary = ["consensus.protocol=pbft,hotstuff", "committee.count=4,16,64"]
    study = study_of(vary, (100, 150, 200, 210, 330, 500), lambda value: {"bound.median_ms": bound(value)})
    dotted = [line.get_color() for line in chart(study, FULL_IN).axes[0].get_lines() if line.get_zorder() == 1]
    assert dotted
    assert len(set(dotted) - {DIM}) == colours


def test_a_median_has_the_median_of_the_bounds_averaged_as_it_is():
    """HotStuff's blocks differ by their leaders, so the mean of their bounds can be above their median finality."""
    settings = ["consensus.protocol=hotstuff", "committee.0.select=stratified", "duration_s=1"]
    results = [simulate(load_scenario("smoke", settings, seed=seed)) for seed in (1, 2, 3)]
    assert any(each.bound.finality_ms > each.consensus.finality_ms.p50 for each in results)
    rows = [row_of(result, "", "a", at) for at, result in enumerate(results)]
    for metric in (FINALITY, "consensus.finality_ms.mean"):
        (point,) = analyse(rows, metric, ()).variants
        assert 0.98 * point.mean < point.predicted < point.mean


@pytest.mark.parametrize(("bounds", "drawn"), [((100, 400), 200), ((100, None), None), ((110, 400), None)])
def test_a_lower_bound_is_never_above_its_times(bounds, drawn):
    runs = [{FINALITY: ms, "bound.median_ms": bound} for ms, bound in zip((100, 400), bounds, strict=True)]
    known = [{key: value for key, value in run.items() if value} for run in runs]
    rows = [Row(key="", variant="a", repetition=at, ok=True, numbers=run) for at, run in enumerate(known)]
    assert analyse(rows, FINALITY, ()).variants[0].predicted == drawn


@pytest.mark.parametrize(
    ("key", "subject"),
    [
        ("consensus.view_changes", "The number of view changes"),
        ("consensus.downtime.at_once", "The number of replicas down at once"),
        ("workload.final_share", "The share of transactions finalised"),
        ("epochs.exposure.blocking_planes.p50", "The median number of planes that block a quorum"),
        ("network.link_bytes", "Traffic on links"),
    ],
)
def test_a_plural_metric_is_not_the_subject_of_a_singular_verb(key, subject):
    study = study_of(["committee.count=4,16"], (100, 200), lambda value: {key: value / 1e3}, columns={"it": key})
    assert study.columns["it"].verdict.startswith(f"{subject} rises as")


def test_a_key_has_an_effect_if_only_some_of_its_values_give_identical_runs():
    study = study_of(["consensus.delta_ms=40,80,150"], (300, 100, 100), fields=lambda value: {"digest": str(value)})
    (text,) = (each.text for each in study.caveats if each.kind == "no_effect")
    assert text == "Some values of the assumed delay bound Δ gave identical runs: 80 and 150 ms."


def test_categories_are_compared_at_each_point():
    study = study_of(["consensus.protocol=pbft,hotstuff", "committee.count=4,16,64"], (100, 150, 200, 210, 330, 500))
    assert "HotStuff is slower than PBFT: a factor of 2.10 to 2.50, depending on the committee size." in study.sentences
    crossing = study_of(["consensus.protocol=pbft,hotstuff", "committee.count=4,16,64"], (100, 150, 900, 200, 300, 450))
    assert crossing.sentences[0].startswith("With 4 or 16 replicas, HotStuff is slower than PBFT")
    assert crossing.sentences[1].startswith("With 64 replicas, HotStuff is faster than PBFT")


@pytest.mark.parametrize(("counts", "scale"), [("4,16,64", "log"), ("10,20,30", "linear")])
def test_values_that_span_decades_get_a_logarithmic_axis(counts, scale):
    study = study_of([f"committee.count={counts}"], (100, 200, 300), lambda value: {"bound.median_ms": value / 2})
    figure = chart(study)
    assert (figure.axes[0].get_xscale(), figure.axes[0].get_yscale()) == (scale, "linear")
    assert [text.get_text() for text in figure.legends[0].texts] == ["Simulated", "Lower bound"]


def test_a_metric_can_be_the_x_axis():
    study = study_of(
        ["workload.transactions_per_s=1,2"], (100, 300), lambda value: {THROUGHPUT: 2 * value}, x=THROUGHPUT
    )
    (axes,) = chart(study).axes
    assert axes.get_xlabel() == "Throughput including the run's end (tx/s)"
    assert list(axes.get_lines()[0].get_xdata()) == pytest.approx([200, 600])


@pytest.mark.parametrize(("series", "width_in"), [(3, PHONE_IN), (7, FULL_IN)])
def test_each_series_has_its_own_place_and_look_and_the_legend_covers_nothing(series, width_in):
    titles = ",".join("abcdefg"[:series])
    study = study_of(["consensus.protocol=pbft,raft", f"title={titles}"], [20] * 2 * series)
    figure = chart(study, width_in)
    figure.draw_without_rendering()
    (axes,) = figure.axes
    drawn = markers(axes, study).values()
    assert len(drawn) == 2 * series
    assert min(high - low for low, high in pairwise(sorted(each.get_ydata()[0] for each in drawn))) > 0.05
    assert len({each.get_marker() for each in drawn}) == series
    boxes = [each.get_window_extent().padded(-1) for each in (*figure.legends, axes.patch, axes.xaxis.label)]
    assert not any(one.overlaps(other) for one, other in combinations(boxes, 2))


def test_every_metric_has_a_label_without_underscores():
    assert [key for key in _metric_definitions() if "_" in Metric(key).label.text] == []


def test_transactions_under_way_at_the_end_are_not_lost():
    def numbers(finality_ms):
        return {"engine.virtual_s": 2.0, "workload.submitted": 2000.0, "workload.final": 2000.0 - finality_ms}

    assert study_of(["consensus.protocol=pbft,hotstuff"], (100, 800), numbers).caveats == []


def test_a_partition_is_not_an_ordinary_fork_rate():
    def fields(value):
        return {"mined": True, "outcome": "split" if value > 100 else "healthy"}

    study = study_of(["shell.0.isl=plus_grid,none"], (100, 900), fields=fields)
    assert [(each.kind, each.variants) for each in study.caveats] == [("partitioned", ["none"])]
    assert study.verdict.startswith("With no ISLs, the chain split in 3 of 3 runs")
    assert words_of(study) == {("none", "plus_grid"): "higher"}


def test_marks_of_points_that_coincide_are_drawn_once():
    varied, split = ["title=a,b", "committee.count=4,16"], {"mined": True, "outcome": "split"}
    (axes,) = chart(study_of(varied, (100, 900, 101, 300), fields=lambda _: split)).axes
    assert len(axes.texts) == 3


def test_different_marks_of_points_that_coincide_stand_apart():
    def fields(value):
        caveat = RunCaveat(kind="no_access_delay", summary="reason", detail="", remedy=f"remedy {value % 2}")
        return {"caveats": [caveat]}

    (axes,) = chart(study_of(["title=a,b", "committee.count=4,16"], (100, 900, 101, 301), fields=fields)).axes
    assert sorted(mark.xyann[1] for mark in axes.texts) == [-9, 3, 3, 3]


def test_an_interval_that_stops_at_zero_is_printed_with_its_ends():
    assert format_interval(1.7, 0.0, 3.8, 1) == "(0.0 to 3.8)"
    assert format_interval(72.7, 38.8, 100.0, 1, most=100) == "(38.8 to 100.0)"
    assert format_interval(1.7, -0.2, 3.6, 1) == "± 1.9"


def test_warnings_that_differ_in_numbers_are_one():
    def fields(value):
        return {"warnings": [f"{value} routes do not exist: gs/a to gs/b{value}"] * (value > 100)}

    (warning,) = study_of(["committee.count=4,8,16"], (100, 200, 300), fields=fields).describe_warnings()
    assert warning == "With 8 or 16 replicas, in 6 runs, for example: 200 routes do not exist: gs/a to gs/b200"


STUDY = """
[study]
scenario = "lab.toml"
vary = [["workload.block_max_bytes=1000000,10000000", "consensus.timeout_ms=900,1000"]]
repeat = 1
[study.variants]
"<b>$near$" = []
"_far" = ["network.delay_ms=20", "consensus.delta_ms=100"]
"""


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("lab.toml").write_text("""
        duration_s = 0.5
        committee = [{ on = "laboratory", count = 4 }]
        network = { model = "fixed", delay_ms = 10 }
        consensus = { protocol = "tendermint" }
        workload = { transactions_per_s = 1000 }
        compute = { signatures = "modelled" }
    """)
    return "lab.toml"


def test_named_variants_typed_columns_and_a_key_without_effect(lab):
    Path("mine.toml").write_text(STUDY)
    study = run_study("mine.toml")
    assert study.runs.schema.field("workload.block_max_bytes").type == pa.int64()
    assert study.runs["network.delay_ms"].to_pylist() == [None, 20, None, 20]
    assert study.table(THROUGHPUT)["Variant"].to_pylist() == ["<b>$near$"] * 2 + ["_far"] * 2
    assert "Block size limit had no effect: 1 and 10 MB gave identical runs." in study.warnings
    assert "because the load did not fill them" in study.warnings[0]
    assert r"| Block size limit | \<b>\$near\$ | \_far |" in study.markdown()


@pytest.mark.validate
def test_an_overloaded_point_is_marked_in_every_output_of_the_stored_study(lab, capsys):
    settings = {"compute.execute_us": 2000, "workload.block_max_bytes": 100_000, "duration_s": 3}
    run_study(lab, vary={"workload.transactions_per_s": [50, 200, 5000]}, set=settings, metrics=[LATENCY], repeat=2)
    Path(lab).unlink()
    study = load_study("studies/lab")
    assert "from 50 to 200 tx/s" in study.answer
    drawn = {line.get_label(): line.get_markerfacecolor() for line in study.plot().axes[0].get_lines()}
    assert [name for name, face in drawn.items() if face == PAPER] == ["transactions_per_s 5000"]
    for form in ("table", "markdown", "latex", "csv", "json"):
        assert main(["report", "studies/lab", "--format", form]) == 0
        assert "cover only the" in capsys.readouterr().out
    assert main(["report", "studies/lab"]) == 0
    page = Path("studies/lab/report.html").read_text()
    assert page.count("† Overloaded") == 1, "under the table, and not again in the figures"
    assert page.count(">†</text>") == 2, "at the point in both figures"
    assert "†</small>" in page, "in the table's cell"
    assert main(["plot", "studies/lab", "--x", THROUGHPUT, "--y-scale", "log"]) == 0
    assert b"/MediaBox [ 0 0 252 " in Path("lab.pdf").read_bytes()  # 88.9 mm
    assert main(["plot", "studies/lab", "--x", "luck"]) == 2
