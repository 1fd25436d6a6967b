"""What programs and earlier releases rely on: the number of a study's format, and the order of its CSV columns."""

import json

import msgspec
import pytest

from quorbit.migrations.studies import STUDY
from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.output.stored_study import read_stored_study
from quorbit.study.output.tables import as_csv
from quorbit.study.runs.row import Row

NUMBERS = {
    "consensus.committed_blocks": 9.0,
    "consensus.block_interval_ms.mean": 50.0,
    "consensus.transactions_per_s": 7.0,
}
NUMBERS |= {"consensus.finality_ms.p50": 100.0, "network.messages": 90.0, "network.bytes": 900.0}
BEGIN = "name,mean,from,to,ratio,low,high,ties,failures,predicted"
COSTS = '"a block every, ms",messages a block,kB a block'


def study_of(vary, metric="consensus.finality_ms.p50", failing=0):
    variants = variants_of(vary)
    rows = [
        Row(key="", variant=one.name, repetition=1, ok=at >= failing, numbers=NUMBERS)
        for at, one in enumerate(variants)
    ]
    return analyse(rows, metric, (), design_of(variants))


@pytest.mark.parametrize(
    ("vary", "failing", "header"),
    [
        (["consensus.protocol=pbft,raft"], 0, f"{BEGIN},{COSTS},unranked,label,consensus.protocol,caveats,metric"),
        (["network.delay_ms=1,2"], 1, f"{BEGIN},unranked,label,network.delay_ms,caveats,metric,{COSTS}"),
        (
            ["consensus.protocol=pbft,raft", "network.delay_ms=1,2,3"],
            0,
            f"{BEGIN},row,column,{COSTS},unranked,label,row_label,column_label,consensus.protocol,network.delay_ms,caveats,metric",
        ),
    ],
)
def test_the_csv_begins_with_the_columns_of_release_1_0_0(vary, failing, header):
    assert as_csv(study_of(vary, failing=failing)).startswith(f"{header},better")


def test_a_formula_of_format_4_has_no_best(tmp_path):
    stored = msgspec.to_builtins(study_of(["network.delay_ms=1,2"], "consensus.transactions_per_s / 1000"))
    stored["columns"] = {"plain": stored | {"metric": "consensus.transactions_per_s", "better": ""}}
    (tmp_path / "study.json").write_text(json.dumps(stored | {"schema": "quorbit/study/4"}))
    study = read_stored_study(tmp_path)
    assert STUDY.number > 4
    assert (study.better, study.columns["plain"].better) == ("", "more")
