"""Under faults, a study shows the longest stall, which a median of the blocks' times hides."""

import csv
import io
from copy import replace
from pathlib import Path

import pytest

from quorbit import run_study
from quorbit.study.analysis import analyse, name_columns, reanalyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.metrics.defaults import FINALITY, PAUSE, STALL
from quorbit.study.output.notable_runs import list_notable_runs
from quorbit.study.output.tables import as_csv, as_latex, as_markdown, make_tables
from quorbit.study.runs.row import Row
from tests.study.verdicts import words_of

DESIGN = design_of(variants_of(["fault.0.count=0,2"]))
SCENARIO = """
duration_s = 4
consensus = { protocol = "pbft", delta_ms = 100 }
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 40 }
compute = { signatures = "modelled" }
workload = { transactions_per_s = 1000 }
fault = [{ kind = "crash", target = "all", count = 1, window_s = [1, 3] }]
"""


def rows_of(stall_ms, *, has_faults=True):
    fault = {"faults.0.effect.count": 1.0} if has_faults else {}
    return [
        Row(
            key="",
            variant=name,
            repetition=at,
            ok=True,
            numbers={FINALITY: 250.0 + at, PAUSE: ms + at, STALL: ms + at, **fault},
        )
        for name, ms in zip(DESIGN.variants, (250.0, stall_ms), strict=True)
        for at in range(3)
    ]


def judge(rows, metric=FINALITY):
    return analyse(rows, metric, ("chance",), DESIGN)


def test_idle_time_is_no_stall():
    rows = [replace(row, numbers=row.numbers | {STALL: 0.0}) for row in rows_of(8000.0)]
    study = judge(rows)
    assert study.substitutes == {PAUSE: STALL}
    assert [each["mean"] for each in study.to_dict()["losses"]["Longest stall (ms)"]["variants"]] == [0, 0]
    assert {each.metric for each in study.contrasts} == {FINALITY}
    _, (_, notable) = list_notable_runs(study, {rows[3].variant: rows[3:]}, Path("study"))
    assert [each.role for each in notable] == ["typical", "worst"]


def test_older_rows_and_a_named_pause_are_judged_by_the_pause_under_that_name():
    rows = rows_of(8000.0)
    assert judge(rows, PAUSE).metric == PAUSE
    del rows[0].numbers[STALL]
    study = judge(rows)
    assert "Longest pause rises" in study.answer
    assert "Longest pause (ms)" in make_tables(study)[0].header
    assert [each.metric for each in study.drawn.values()] == [FINALITY, PAUSE]


@pytest.mark.parametrize(("stall_ms", "words"), [(8000.0, ["higher"]), (260.0, [])])
def test_the_stall_has_a_column_and_a_panel_and_a_line_if_it_differs(stall_ms, words):
    study = judge(rows_of(stall_ms))
    assert list(words_of(study, STALL).values()) == words
    assert "Longest stall (ms)" in make_tables(study)[0].header
    assert [each.metric for each in study.drawn.values()] == [FINALITY, STALL]
    assert [row["metric"] for row in csv.DictReader(io.StringIO(as_csv(study)))] == [FINALITY] * 2


def test_a_stall_that_lacks_a_failed_run_has_its_footnote():
    rows = rows_of(250.0)
    rows[5] = replace(
        rows[5], ok=False, error="progress: nothing was committed", numbers={PAUSE: 20_000.0, STALL: 20_000.0}
    )
    lines = as_markdown(judge(rows)).splitlines()
    header, _, complete, lacking = (line.split("|") for line in lines if line.startswith("|"))
    column = header.index(" Longest stall (ms) ")
    assert "†" in lacking[column]
    assert "†" not in complete[column]
    assert any(line.startswith("† No value in 1 of 3") for line in lines)


def test_the_page_leads_to_the_run_that_stalled_although_its_finality_is_the_best():
    rows = rows_of(260.0)
    rows[3].numbers[STALL] = 900.0
    study = judge(rows)
    _, (_, notable) = list_notable_runs(study, {rows[3].variant: rows[3:]}, Path("study"))
    assert {each.role: each.command[-1] for each in notable} == {"typical": "1", "worst": "2", "longest stall": "0"}
    assert notable[-1].value == "900 ms"


def test_without_faults_there_is_no_stall():
    study = judge(rows_of(8000.0, has_faults=False))
    assert (study.losses, words_of(study, STALL), len(study.drawn)) == ({}, {}, 1)


def test_a_figure_of_named_metrics_has_only_those():
    rows = rows_of(8000.0)
    study = reanalyse(analyse(rows, FINALITY, ("chance",), DESIGN), rows, [FINALITY])
    assert [each.metric for each in study.drawn.values()] == [FINALITY]
    assert words_of(study, STALL)


def test_tables_say_that_their_means_are_geometric():
    rows, said = rows_of(8000.0), "Means are geometric for times."
    study = analyse(rows, FINALITY, ("chance",), DESIGN)
    assert all(said in text for text in (as_markdown(study), as_latex(study), " ".join(study.remarks())))
    assert said not in as_markdown(analyse(rows[::3], FINALITY, ("chance",), DESIGN))
    rows[0].numbers[STALL] = 0.0
    assert judge(rows).describe_means() == ["Means are geometric for median finality."]
    with_zero = [replace(row, numbers={FINALITY: float(row.repetition)}) for row in rows]
    assert said not in as_markdown(analyse(with_zero, FINALITY, ("chance",), DESIGN))


@pytest.mark.validate
def test_a_chain_without_a_quorum_for_half_of_its_run_is_told_and_drawn(tmp_path):
    (tmp_path / "stall.toml").write_text(SCENARIO)
    study = run_study(tmp_path / "stall.toml", vary={"fault.0.count": [0, 2]}, repeat=3, out=tmp_path / "out")
    assert "Longest stall rises as the number of faulty replicas grows" in study.answer
    panels = [" ".join(axes.get_ylabel().split()) for axes in study.plot().axes]
    assert panels == ["Median finality (ms)", "Mean transaction latency (ms)", "Longest stall (ms)"]
    assert study.table()["metric"].to_pylist() == [FINALITY] * 2


def test_the_pause_has_one_name_everywhere():
    study = analyse(rows_of(8000.0), FINALITY, ("chance",), DESIGN, name_columns([FINALITY, PAUSE]))
    assert list(study.to_dict()["columns"]) == make_tables(study)[0].header[1:]
    assert study.columns["Longest pause (ms)"].metric == PAUSE


def test_a_named_stall_has_no_pause_beside_it():
    assert not judge(rows_of(8000.0), STALL).losses
