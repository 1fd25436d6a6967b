"""A damaged or incomplete folder of a run is one sentence and exit code 2."""

import json
import shutil

import pyarrow as pa
import pytest
from pyarrow import parquet

from quorbit import Result, load_scenario, simulate
from quorbit.cli import main
from quorbit.result import stored_run
from quorbit.result.columns import COLUMNS
from quorbit.stored_format import UnreadableRunError


@pytest.fixture(scope="module")
def intact(tmp_path_factory):
    folder = tmp_path_factory.mktemp("intact")
    simulate(load_scenario("smoke", ["duration_s=0.5"])).write(folder)
    return folder


@pytest.fixture
def run(intact, tmp_path):
    return shutil.copytree(intact, tmp_path / "run")


def change_table(name, change):
    def damage(run):
        file = run / f"{name}.parquet"
        parquet.write_table(change(parquet.read_table(file)), file)

    return damage


def fill_column(name, column, value, kind=None):
    def change(table):
        return table.set_column(table.column_names.index(column), column, pa.array([value] * len(table), kind))

    return change_table(name, change)


def change_text(name, change):
    return lambda run: (run / name).write_text(change((run / name).read_text(encoding="utf-8")), encoding="utf-8")


def set_keys(**keys):
    return change_text("result.json", lambda text: json.dumps(json.loads(text) | keys))


def overwrite_pages(run):
    file = run / "blocks.parquet"
    content = file.read_bytes()
    file.write_bytes(content[:4] + b"\xff" * 400 + content[404:])


DAMAGE = {
    "no column `height`": change_table("blocks", lambda table: table.drop_columns("height")),
    "holds string, not integers": fill_column("blocks", "proposed_ns", "soon"),
    "`block` of blocks.parquet has empty cells": fill_column("blocks", "block", None, pa.string()),
    "rows that replicas.parquet does not have": fill_column("blocks", "proposer", 99),
    "does not fit": change_table("arrivals", lambda table: table.slice(1)),
    "rows that links.parquet does not have": change_table("links", lambda table: table.slice(0, 1)),
    "blocks.parquet (cannot be decoded|is truncated)": overwrite_pages,
    "scenario.toml has lost `title`": change_text("scenario.toml", lambda text: ""),
    "scenario.toml has lost `": change_text("scenario.toml", lambda text: text.partition("[workload]")[0]),
    "has lost `duration_s`": change_text("scenario.toml", lambda text: text.replace("ion_s = 0.5", 'ion_s = "x"')),
    "is not JSON": change_text("result.json", lambda text: "[" * 100_000),
    "result.json lacks something": set_keys(consensus=3),
    "a value of the wrong type": set_keys(schema="quorbit/result/3", safety=3),
    "has no 'virtual_s'": set_keys(schema="quorbit/result/4", engine={}),
}


@pytest.mark.quick_cases(14)
@pytest.mark.parametrize("large", [False, True], ids=["small", "large"])
@pytest.mark.parametrize("sentence", DAMAGE)
def test_damage_is_named(run, sentence, large, monkeypatch, capsys):
    monkeypatch.setattr(stored_run, "LARGE_BYTES", 0 if large else 2**20)
    DAMAGE[sentence](run)
    with pytest.raises(UnreadableRunError, match=sentence):
        [getattr(Result.read(run), name) for name in COLUMNS]
    assert main(["export", str(run), str(run / "a.xlsx")]) == 2
    assert capsys.readouterr().err.count("\n") == 1


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("name", COLUMNS)
def test_every_missing_column_is_named(run, name):
    table = parquet.read_table(run / f"{name}.parquet")
    for column in COLUMNS[name]:
        parquet.write_table(table.drop_columns(column), run / f"{name}.parquet")
        with pytest.raises(UnreadableRunError, match=f"{name}.parquet has no column `{column}`"):
            Result.read(run)


def test_a_column_that_a_user_has_added_is_no_damage(run):
    change_table("blocks", lambda table: table.append_column("note", pa.array(["x"] * len(table))))(run)
    assert "note" in Result.read(run).blocks.column_names
