"""The migrations of a study's format."""

import json

import msgspec

from quorbit import load_study
from quorbit.migrations.studies import STUDY
from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.output.stored_study import read_stored_study
from quorbit.study.runs.row import Row

NUMBERS = {
    "consensus.committed_blocks": 9.0,
    "consensus.block_interval_ms.mean": 50.0,
    "consensus.transactions_per_s": 7.0,
}
NUMBERS |= {"consensus.finality_ms.p50": 100.0, "network.messages": 90.0, "network.bytes": 900.0}
WHOLE, STEADY = "consensus.transactions_per_s", "running.transactions_per_s"


def study_of(vary, metric="consensus.finality_ms.p50"):
    variants = variants_of(vary)
    rows = [Row(key="", variant=one.name, repetition=1, ok=True, numbers=NUMBERS) for one in variants]
    return analyse(rows, metric, (), design_of(variants))


def test_a_study_of_format_12_opens_with_the_analysis_that_its_text_showed(tmp_path):
    whole, steady = (study_of(["network.delay_ms=1,2"], metric).to_dict() for metric in (WHOLE, STEADY))
    judged = {key: value for key, value in steady.items() if key != "design"}
    judged |= {"columns": {"Steady": steady}, "beside": {"Load": whole}, "substitutes": {WHOLE: STEADY}}
    stored = whole | {"columns": {"Load": whole, "Steady": whole, "load": whole}, "aliases": ["Steady", "load"]}
    (tmp_path / "study.json").write_text(json.dumps(stored | {"judged": judged, "schema": "quorbit/study/12"}))
    study = load_study(tmp_path)
    assert steady["sentences"][0] in study.answer
    assert study.table()["metric"].to_pylist() == [STEADY] * 2
    assert read_stored_study(tmp_path).columns["load"].metric == WHOLE


def test_a_formula_of_format_4_has_no_best(tmp_path):
    stored = msgspec.to_builtins(study_of(["network.delay_ms=1,2"], "consensus.transactions_per_s / 1000"))
    stored["columns"] = {"plain": stored | {"metric": "consensus.transactions_per_s", "better": ""}}
    (tmp_path / "study.json").write_text(json.dumps(stored | {"schema": "quorbit/study/4"}))
    study = read_stored_study(tmp_path)
    assert STUDY.number > 4
    assert (study.better, study.columns["plain"].better) == ("", "more")
