"""Like metrics share a panel of a study's figure, or at least its scale."""

from copy import replace

import pytest

from quorbit.scenario.models import label_of
from quorbit.study.analysis import analyse, name_columns
from quorbit.study.design.variants import Variant, design_of
from quorbit.study.output.chart import chart
from quorbit.study.runs.row import Row

T50, T90, FINALITY = "propagation.t50_ms.p50", "propagation.t90_ms.p50", "consensus.finality_ms.p50"
GROUND, ORBIT = (f"consensus.by_committee.{name}.stale_rate.estimated" for name in ("ground", "orbit"))
NUMBERS = {T50: 40.0, T90: 300.0, FINALITY: 500.0, GROUND: 0.01, ORBIT: 0.2}
SIZES = [[("committee.0.count", count)] for count in ("4", "7")]
PROTOCOLS = [[("consensus.protocol", name)] for name in ("pbft", "raft")]


def panels_of(settings, *metrics, dots=False):
    variants = [Variant(str(each), tuple(each), tuple(each)) for each in settings]
    rows = [Row(key="", variant=each.name, repetition=1, ok=True, numbers=NUMBERS) for each in variants]
    rows += [replace(row, repetition=2) for row in rows] * dots
    runs = {each.name: [row for row in rows if row.variant == each.name] for each in variants if dots}
    return chart(
        analyse(rows, metrics[0], (), design_of(variants), name_columns(metrics)), 3.7 if dots else 10, runs=runs
    ).axes


def legend_of(axes):
    return [each.get_text() for each in axes.get_legend().get_texts()]


def test_the_times_to_two_shares_are_curves_in_one_panel():
    shared, alone = panels_of(SIZES, T50, FINALITY, T90)
    assert legend_of(shared) == ["Median propagation to 50 %", "Median propagation to 90 %"]
    assert shared.get_ylabel() == "Median propagation time (ms)"
    curves = {line.get_color(): list(line.get_ydata()) for line in shared.lines if len(line.get_ydata()) == 2}
    assert list(curves.values()) == [[40, 40], [300, 300]]
    assert alone.get_legend() is None


@pytest.mark.validate
def test_the_stale_rates_of_two_groups_share_their_rows():
    (shared,) = panels_of(PROTOCOLS, GROUND, ORBIT)
    assert shared.get_xlabel() == "Estimated stale rate (%)"
    assert [line.get_xdata()[0] for line in shared.lines if "protocol" in line.get_label()] == [1, 1, 20, 20]


@pytest.mark.validate
def test_with_several_series_dashes_tell_the_metrics_apart():
    (shared,) = panels_of([one + other for one in SIZES for other in PROTOCOLS], T50, T90)
    curves = [line for line in shared.lines if len(line.get_ydata()) == 2]
    assert len({(line.get_color(), line.get_linestyle()) for line in curves}) == 4


@pytest.mark.validate
def test_the_dots_of_runs_beside_four_curves_are_inside_the_panel():
    (shared,) = panels_of([one + other for one in SIZES for other in PROTOCOLS], T50, T90, dots=True)
    shared.figure.draw_without_rendering()
    dots = [dot for line in shared.lines if line.get_gid() for dot in line.get_transform().transform(line.get_xydata())]
    assert len(dots) == 16
    assert all(shared.get_window_extent().contains(*dot) for dot in dots)


@pytest.mark.validate
def test_like_metrics_that_could_not_be_told_apart_have_one_scale():
    transports = [[("network.transport.kind", kind)] for kind in ("tcp", "quic")]
    first, second = panels_of([one + other for one in transports for other in PROTOCOLS], T50, T90)
    assert first.get_xlim() == second.get_xlim()


@pytest.mark.parametrize(
    ("key", "heading"),
    [
        ("fault.0.window_s.1", "Fault end (s)"),
        ("fault[1].window_s[0]", "Fault start (s)"),
        ("fault.1.window_s", "Fault window (s)"),
    ],
)
def test_an_end_of_a_faults_window_is_labelled_so(key, heading):
    assert label_of(key).heading == heading
