"""Where a verdict cuts a curve, which of its findings have no size, and which metrics its table and figure show."""

import csv
import io
from copy import replace

import numpy as np
import pytest

from quorbit.study.analysis import analyse, reanalyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.metrics.defaults import FINALITY, PAUSE, STALL
from quorbit.study.output.chart import chart
from quorbit.study.output.tables import as_csv, make_tables
from quorbit.study.runs.row import Row
from quorbit.study.verdict.templates import ENDLESS
from tests.study.verdicts import words_of

WAIT = "consensus.transaction_latency_ms.mean"
STEADY = 0.99, 1, 1.01
USUAL = {FINALITY: 186.0, "engine.virtual_s": 25, "workload.submitted": 1000, "workload.final": 990}
USUAL |= {"consensus.committed_blocks": 100, "consensus.block_interval_ms.mean": 185, "bound.median_ms": 180}
USUAL |= {"network.messages": 2700, "network.bytes": 1e6}


def point(wait_ms, spread=STEADY, *, stall_ms=None, trouble=""):
    """Return the runs of a variant, without its name."""
    rows = []
    for at, factor in enumerate(spread):
        numbers = USUAL | {WAIT: wait_ms * factor, "consensus.finality_ms.p90": 190}
        if stall_ms is not None:
            numbers |= {STALL: stall_ms * factor, PAUSE: stall_ms * factor + 185, "faults.0.effect.count": 1}
        row = Row(key="", variant="", repetition=at, ok=True, numbers=numbers, outcome="healthy", last_final_s=25)
        if trouble == "overloaded":
            row = replace(row, overloaded=True, numbers=numbers | {"workload.final": 600})
        if trouble == "stopped":
            row = replace(row, outcome="stopped", last_final_s=3, numbers=numbers | {"outcome.at_s": 3})
        rows.append(row)
    return rows


def study_of(*points, metric=WAIT):
    """Return a study over committees of 1, 2, 3 and so on, and its rows."""
    design = design_of(variants_of(["committee.count=" + ",".join(str(at + 1) for at in range(len(points)))]))
    rows = [replace(row, variant=name) for name, some in zip(design.variants, points, strict=True) for row in some]
    return analyse(rows, metric, ("start",), design), rows


def parts_of(study, metric=None):
    words = words_of(study, metric)
    return sorted((int(first.split()[1]), int(last.split()[1]), word) for (last, first), word in words.items())


def test_a_valley_beside_an_overload_and_a_noisy_value_is_told():
    valley = map(point, (242, 343, 632, 704))
    study, _ = study_of(point(9349, trouble="overloaded"), point(617, (0.8, 1, 1.25)), *valley)
    assert parts_of(study) == [(1, 2, "lower"), (2, 3, "perhaps lower"), (3, 6, "higher")]


def test_a_noisy_end_hides_no_clear_difference():
    study, _ = study_of(point(848, (0.8, 1, 1.25)), *map(point, (615, 804, 1756)))
    assert parts_of(study) == [(1, 2, "unclear"), (2, 4, "higher")]


def test_each_clear_turn_cuts_a_curve():
    study, _ = study_of(*map(point, (100, 300, 150, 400, 200, 500)))
    assert [word for *_, word in parts_of(study)] == ["higher", "lower", "higher", "lower", "higher"]


def test_a_small_dip_on_the_way_up_cuts_nothing():
    assert parts_of(study_of(*map(point, (100, 300, 290, 500)))[0]) == [(1, 4, "higher")]


def test_untested_differences_cut_a_curve_at_most_twice():
    waits_ms = np.random.default_rng(1).lognormal(5, 0.15, (10, 12))
    assert max(len(parts_of(study_of(*(point(each, [1]) for each in some))[0])) for some in waits_ms) == 3


def test_a_doubtful_value_is_not_compared_across_a_turn():
    study, _ = study_of(point(519, trouble="stopped"), *map(point, (684, 898, 395)))
    assert parts_of(study) == [(2, 3, "higher"), (3, 4, "lower")]


@pytest.mark.parametrize("metric", [WAIT, FINALITY])
def test_the_wait_under_an_overload_has_a_direction_but_no_size(metric):
    study, _ = study_of(point(278), point(278), point(2836, trouble="overloaded"), metric=metric)
    (rise,) = (each for each in study.contrasts if each.word.is_clear)
    assert rise.sentence == f"Mean transaction latency rises as the committee size grows from 2 to 3: {ENDLESS}."


def test_a_doubtful_end_does_not_cut_the_steady_rise_of_a_leading_metric():
    last = [replace(row, numbers=row.numbers | {"workload.final": 540}) for row in point(2472)]
    study, _ = study_of(point(263), point(406), point(947), last, metric=FINALITY)
    assert parts_of(study, WAIT) == [(1, 4, "higher")]


def crashes(metric=FINALITY, *, stall_of_two=STEADY):
    points = point(295, stall_ms=0), point(668, stall_ms=1600), point(877, stall_of_two, stall_ms=2019)
    return study_of(*points, point(296, stall_ms=22_000, trouble="stopped"), metric=metric)[0]


@pytest.mark.parametrize(("spread", "last"), [(STEADY, 3), ((0.85, 1, 1.15), 2)])
def test_the_line_on_stalls_is_about_those_that_ended_and_differ_clearly(spread, last):
    assert parts_of(crashes(stall_of_two=spread), STALL) == [(1, last, "higher")]


def test_the_stall_of_a_chain_that_stopped_has_no_size_and_never_wins_or_ties():
    assert [ENDLESS in each.sentence for each in crashes(STALL).contrasts] == [False, True]
    stopped = point(296, stall_ms=22_000, trouble="stopped")
    for other in (stopped, point(296, stall_ms=23_000)):
        assert not study_of(other, stopped, metric=STALL)[0].contrasts


def test_the_table_shows_the_leading_metric_with_its_marks_and_is_no_wider():
    study, rows = study_of(point(278), point(278), point(2836, trouble="overloaded"), metric=FINALITY)
    (table,) = make_tables(study)
    assert table.header[1:3] == ["Median finality (ms)", "Mean transaction latency (ms)"]
    assert [(round(float(row[2].text.replace(",", ""))), row[2].marks) for row in table.rows] == [
        (278, ""),
        (278, ""),
        (2836, "†"),
    ]
    assert len(table.header) == len(make_tables(study)[0].header)
    named = reanalyse(study, rows, [FINALITY])
    assert (make_tables(named), len(named.drawn)) == ([table], 1)


def test_under_faults_the_table_marks_the_stall_of_a_stop_and_leaves_out_the_traffic():
    (table,) = make_tables(crashes())
    assert table.header[2:] == ["Mean transaction latency (ms)", "Longest stall (ms)", "Block interval (ms)"]
    assert [row[3].marks for row in table.rows] == ["", "", "", "†"]


def test_the_leading_metric_brings_its_own_footnote():
    *complete, last = point(2000, STEADY * 2)
    lacking = replace(last, numbers=USUAL)
    study = study_of(point(278, STEADY * 2), [*complete, lacking], metric=FINALITY)[0]
    (table,) = make_tables(study)
    assert [cell.marks for cell in table.rows[1][1:3]] == ["", "†"]
    assert study.footnotes()[0].startswith("† No value in 1 of 6 repetitions")


def test_a_leading_metric_stands_beside_the_studys_own():
    study, _ = study_of(point(278), point(2000), metric=FINALITY)
    assert [each.metric for each in study.beside.values()] == [WAIT]
    assert [row["metric"] for row in csv.DictReader(io.StringIO(as_csv(study)))] == [FINALITY] * 2


def test_a_metric_that_does_not_lead_gets_no_column():
    study, _ = study_of(point(278), point(400), metric=FINALITY)
    assert (parts_of(study, WAIT), study.beside) == ([(1, 2, "higher")], {})


@pytest.mark.validate
def test_the_figure_has_a_panel_for_the_leading_metric_with_its_marks():
    study, _ = study_of(point(278), point(278), point(2836, trouble="overloaded"), metric=FINALITY)
    _, latency = chart(study).axes
    assert latency.get_ylabel().startswith("Mean transaction latency")
    assert [(mark.get_text(), round(mark.xy[1])) for mark in latency.texts] == [("†", 2836)]
