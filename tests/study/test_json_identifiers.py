"""What programs select by in a study's JSON and CSV does not depend on the labels that people see."""

import csv
from pathlib import Path

import pytest

from quorbit.study.analysis import reanalyse
from quorbit.study.output.stored_study import read_stored_study, write_study
from quorbit.study.output.tables import as_csv, as_markdown
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row
from quorbit.study.runs.run_table import tabulate_runs

NUMBERS = {"consensus.finality_ms.p50": 30.0, "consensus.view_changes": 2.0}
PROTOCOLS = "consensus.protocol=pbft,hotstuff"


def analysed(file, **given):
    plan = plan_study(Path(file), given)
    jobs = plan.sweep.jobs(1)
    rows = [Row(key=job.key, variant=job.variant, repetition=1, ok=True, numbers=NUMBERS) for job in jobs]
    return plan.analyse(rows), rows, tabulate_runs(rows, jobs, plan.design)


@pytest.mark.parametrize(
    ("vary", "name", "grid"),
    [
        ((PROTOCOLS, "consensus.delta_ms=100,200,400"), "pbft delta_ms 100", ("pbft", "delta_ms 100", "PBFT")),
        (
            ("committee.count=4,7", PROTOCOLS, "network.loss=0,0.010"),
            "count 4 pbft loss 0.010",
            ("count 4", "pbft loss 0.010", "4 replicas"),
        ),
    ],
)
def test_row_and_column_are_parts_of_the_name_and_labels_have_their_own_keys(vary, name, grid):
    findings, _, _ = analysed("smoke", vary=vary)
    for variants in (findings.to_dict()["variants"], csv.DictReader(as_csv(findings).splitlines())):
        (found,) = (each for each in variants if each["name"] == name)
        assert (found["row"], found["column"], found["row_label"]) == grid
        assert f"{found['row_label']}, {found['column_label']}" == found["label"]


@pytest.mark.validate
def test_with_worlds_the_column_is_the_network():
    findings, _, _ = analysed("bent_pipe", vary=(PROTOCOLS, "consensus.delta_ms=100,200"), worlds=True)
    point = findings.points["pbft delta_ms 100 in orbit"]
    assert (point.row, point.column) == ("pbft delta_ms 100", "in orbit")


def test_an_alias_is_in_the_json_only_and_stays_there_when_stored(tmp_path):
    file = tmp_path / "study.toml"
    file.write_text(f'[study]\nscenario = "smoke"\nvary = ["{PROTOCOLS}"]\n')
    without, _, _ = analysed(file)
    file.write_text(f'{file.read_text()}[study.aliases]\n"old key" = "consensus.view_changes"\n')
    findings, rows, table = analysed(file)
    write_study(tmp_path / "out", findings, table, {})
    stored = read_stored_study(tmp_path / "out")
    assert stored.asked == without.asked
    for each in (findings, stored, reanalyse(stored, rows, x="consensus.protocol")):
        assert [variant["mean"] for variant in each.to_dict()["columns"]["old key"]["variants"]] == [2, 2]
        assert (as_markdown(each), as_csv(each)) == (as_markdown(without), as_csv(without))
    assert "columns" not in reanalyse(stored, rows, ["consensus.finality_ms.p50"]).to_dict()
