"""Runs in their folders: what is written can be read again, and an old run has all that it needs."""

import errno
import json
import shutil
import subprocess
import sys
from copy import replace
from datetime import UTC, datetime
from functools import partialmethod
from pathlib import Path

import pytest
from pyarrow import parquet

from quorbit import load_scenario, simulate
from quorbit.result import stored_run
from quorbit.result.columns import COLUMNS
from quorbit.result.model import TABLES, Result
from quorbit.result.stored_run import UnreadableRunError
from quorbit.stored_format import NewerFormatError
from quorbit.study.design.scenario_diff import differences
from tests.ideal import make_scenario
from tests.network.element_files import element_file, orbits

START = datetime(2026, 11, 22, tzinfo=UTC)


@pytest.fixture(scope="module")
def short() -> Result:
    return simulate(load_scenario("smoke", ["duration_s=0.5"]))


def test_a_run_is_read_as_it_was_written(short, tmp_path):
    short.write(tmp_path)
    again = Result.read(tmp_path)
    assert again.to_dict() == short.to_dict()
    assert repr(again) == repr(short)
    for name in TABLES:
        assert getattr(again, name).equals(getattr(short, name)), name


def test_every_column_has_its_meaning(short):
    for name, meanings in COLUMNS.items():
        assert getattr(short, name).column_names == list(meanings), name


def test_every_file_says_what_the_run_was_for(short, tmp_path):
    short.write(tmp_path)
    for name in TABLES:
        about = parquet.read_schema(tmp_path / f"{name}.parquet").metadata
        assert about[b"question"].decode() == short.scenario.question != ""
        assert about[b"digest"].decode() == short.digest


def test_a_run_keeps_the_files_of_its_scenario(tmp_path):
    """Its satellites can be drawn, and it can be repeated, when the file has long been replaced by a newer one."""
    file = element_file(tmp_path, START, orbits(START, 6, 8))
    shells = [{"pattern": "elements", "file": str(file), "name": name} for name in ("one", "two")]
    scenario = make_scenario({"committee": [{"on": "one", "count": 4}], "shell": shells, "duration_s": 0.5})
    result = simulate(scenario)
    result.write(tmp_path / "run")
    file.unlink()
    assert (tmp_path / "run" / file.name).is_file()
    assert simulate(load_scenario(tmp_path / "run" / "scenario.toml")).digest == result.digest


def test_a_file_may_be_called_like_one_of_the_run(tmp_path):
    file = element_file(tmp_path, START, orbits(START, 6, 8)).rename(tmp_path / "result.json")
    shell = {"pattern": "elements", "file": str(file), "name": "s1"}
    result = simulate(make_scenario({"committee": [{"on": "s1", "count": 4}], "shell": [shell], "duration_s": 0.1}))
    result.write(tmp_path / "run")
    assert Result.read(tmp_path / "run").digest == result.digest


def test_a_run_of_a_later_release_is_refused_with_what_to_do(short, tmp_path):
    short.write(tmp_path)
    file = tmp_path / "result.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"schema": "quorbit/result/1000", "quorbit": "9.1"}))
    with pytest.raises(NewerFormatError, match=r"result\.json: written by Quorbit 9\.1, .*update Quorbit"):
        Result.read(tmp_path)


def test_keys_that_a_later_release_adds_are_no_hindrance(short, tmp_path):
    short.write(tmp_path)
    file = tmp_path / "result.json"
    found = json.loads(file.read_text())
    found["engine"]["threads"] = found["mood"] = 3
    file.write_text(json.dumps(found))
    assert Result.read(tmp_path).to_dict() == short.to_dict()


def cut(file: Path) -> None:
    file.write_bytes(file.read_bytes()[:-100])


@pytest.mark.parametrize(
    ("spoil", "sentence"),
    [
        (lambda folder, other: cut(folder / "result.json"), "result.json is truncated"),
        (lambda folder, other: cut(folder / "blocks.parquet"), "blocks.parquet is truncated"),
        (lambda folder, other: (folder / "links.parquet").unlink(), "links.parquet is missing"),
        (lambda folder, other: (folder / "scenario.toml").write_text("[["), "scenario.toml is missing or broken"),
        (
            lambda folder, other: (other / "blocks.parquet").replace(folder / "blocks.parquet"),
            "blocks.parquet belongs to another run",
        ),
    ],
)
def test_a_folder_that_is_not_whole_is_a_sentence(short, tmp_path, spoil, sentence):
    other = simulate(load_scenario("smoke", ["duration_s=0.5", "seed=2", "consensus.protocol=hotstuff"]))
    short.write(tmp_path / "one")
    other.write(tmp_path / "other")
    spoil(tmp_path / "one", tmp_path / "other")
    with pytest.raises(UnreadableRunError, match=f"{sentence}.*; to recreate it, run: quorbit run .*one/scenario.toml"):
        Result.read(tmp_path / "one")


@pytest.fixture
def large(short, tmp_path, monkeypatch):
    """The folder of a run whose tables all count as large."""
    monkeypatch.setattr(stored_run, "LARGE_BYTES", 0)
    short.write(tmp_path / "large")
    return tmp_path / "large"


def test_large_tables_are_read_once_and_only_when_they_are_looked_at(short, large, monkeypatch):
    read, whole = [], parquet.ParquetFile.read
    monkeypatch.setattr(parquet.ParquetFile, "read", lambda file: read.append(file) or whole(file))
    again = Result.read(large)
    assert again.to_dict()["digest"] == short.digest
    assert not read
    assert again.blocks.equals(short.blocks)
    shutil.rmtree(large)
    assert again.blocks is again.blocks
    assert len(read) == 1


@pytest.mark.skipif(sys.platform != "linux", reason="looks into /proc")
def test_a_result_keeps_no_file_open(short, large, monkeypatch):
    # Arrow's threads may hold the mapping for some milliseconds after a read.
    monkeypatch.setattr(parquet.ParquetFile, "read", partialmethod(parquet.ParquetFile.read, use_threads=False))
    again = Result.read(large)
    assert again.blocks.equals(short.blocks)
    assert [file for file in Path("/proc/self/fd").iterdir() if large in file.resolve().parents] == []
    del again
    assert str(large) not in Path("/proc/self/maps").read_text()


def test_large_tables_outlive_their_folder(short, large):
    moved, replaced, deleted = (Result.read(large) for _ in range(3))
    large.rename(large.with_name("moved"))
    assert moved.blocks.equals(short.blocks)
    large.with_name("moved").rename(large)
    replace(short, messages=short.messages.slice(1)).write(large)
    assert replaced.messages.equals(short.messages)
    shutil.rmtree(large)
    assert all(getattr(deleted, name).equals(getattr(short, name)) for name in TABLES)


def test_a_large_table_is_never_taken_from_another_run(short, large):
    again, other = Result.read(large), large.with_name("other")
    replace(short, digest="0" * len(short.digest), messages=short.messages.slice(0, 1)).write(other)
    assert (other / "blocks.parquet").stat().st_size == (large / "blocks.parquet").stat().st_size
    shutil.copytree(other, large, dirs_exist_ok=True)  # writes into the mapped files
    for name in ("blocks", "messages"):
        with pytest.raises(UnreadableRunError, match=rf"{name}\.parquet: has been overwritten since the run"):
            getattr(again, name)


def test_large_tables_outlast_a_new_link_another_working_directory_and_saving_in_place(short, large, monkeypatch):
    monkeypatch.chdir(large.parent)
    Path("latest").symlink_to(large)
    one, other = Result.read("latest"), Result.read("latest")
    Path("latest").unlink()
    monkeypatch.chdir(large)
    one.write(large)
    assert all(getattr(other, name).equals(getattr(short, name)) for name in TABLES)


def test_too_many_open_files_are_not_called_damage(large, monkeypatch):
    def refuse(file):
        raise OSError(errno.EMFILE, "Failed to open local file")

    again = Result.read(large)
    monkeypatch.setattr(parquet, "ParquetFile", refuse)
    for attempt in (lambda: again.blocks, lambda: Result.read(large)):
        with pytest.raises(UnreadableRunError, match=r"blocks\.parquet: cannot be read: Too many open files$"):
            attempt()


OWN = """
from own_name import NAME
from quorbit.consensus.protocols.pbft import Pbft

Own = type(NAME, (Pbft,), {"__module__": __name__})
"""
WITH_LITTLE_MEMORY = """
import resource, sys
resource.setrlimit(resource.RLIMIT_AS, (10**9, 10**9))
from pathlib import Path
from quorbit import Result
result = Result.read(Path(sys.argv[1]))
print(result.digest, len(result.blocks))
"""


def python(*arguments: str) -> subprocess.CompletedProcess[str]:
    done = subprocess.run([sys.executable, *arguments], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done


@pytest.mark.validate
@pytest.mark.parametrize("where", ["beside", "package"])
@pytest.mark.ci_cases("package")
def test_a_run_opens_and_repeats_after_its_protocol_and_its_files_have_gone(tmp_path, monkeypatch, where):
    """Reading needs neither the protocol nor much memory; repeating finds the protocol in the run's folder."""
    monkeypatch.chdir(tmp_path)
    mine = tmp_path / "mine"
    source = mine if where == "beside" else mine / "own_package"
    source.mkdir(parents=True)
    (source / "own.py").write_text(OWN if where == "beside" else OWN.replace("own_name", "own_package.own_name"))
    (source / "own_name.py").write_text('NAME = "Own"')
    protocol = "own:Own" if where == "beside" else "own_package.own:Own"
    element_file(mine, START, orbits(START, 8, 16)).rename(mine / "sets.json")
    (mine / "own.toml").write_text(
        f'duration_s = 2\ncommittee = [{{ on = "s1", count = 4 }}]\nconsensus.protocol = "{protocol}"\n'
        '[[shell]]\npattern = "elements"\nfile = "sets.json"\n'
    )
    assert "artefacts in run" in python("-m", "quorbit", "run", "mine/own.toml", "--out", "run").stderr
    mine.rename(tmp_path / "elsewhere")
    (tmp_path / "own.py").write_text("raise RuntimeError('this is another protocol of that name')")
    digest, blocks = python("-c", WITH_LITTLE_MEMORY, "run").stdout.split()
    assert int(blocks) > 0
    told = python("-m", "quorbit", "trace", "run/scenario.toml", "--run-protocol")
    assert "commit" in told.stdout, digest
    assert "this is not the run that was stored" not in told.stderr


def test_runs_of_one_protocol_do_not_differ_in_where_each_keeps_it(short):
    scenarios = {}
    for folder in ("one", "other"):
        consensus = short.scenario.consensus.model_copy(update={"protocol_folder": Path(folder)})
        scenarios[folder] = short.scenario.model_copy(update={"consensus": consensus})
    assert differences(scenarios) == {}
