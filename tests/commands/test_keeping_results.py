"""Results are not lost, not mixed up with others, and not mixed with what a protocol prints."""

import json
import os
import signal
import sys
from pathlib import Path

import pytest
import typer

from quorbit.cli import main
from quorbit.commands.progress import ProgressLine
from quorbit.commands.run import run
from quorbit.commands.run_folder import link_latest, read_run, resolve_run_folder, run_folder
from quorbit.scenario import load_scenario

TINY = """
duration_s = 1
[consensus]
protocol = "loud:Loud"
[[committee]]
on = "laboratory"
count = 4
[network]
model = "matrix"
file = "delays.csv"
"""
LOUD = """
import loudness
from quorbit.consensus.protocols.pbft import Pbft

print("I am imported")

class Loud(Pbft):
    def on_start(self, recovered):
        print("I begin")
        super().on_start(recovered)
"""


@pytest.fixture
def tiny(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A scenario with a table and a protocol of its own, in the working folder."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    for module in ("loud", "loudness"):  # another test's
        sys.modules.pop(module, None)
    (tmp_path / "loud.py").write_text(LOUD)
    (tmp_path / "loudness.py").write_text("")
    delays = "\n".join(f"{row}," + ",".join("0" if row == column else "50" for column in range(4)) for row in range(4))
    (tmp_path / "delays.csv").write_text(f"one way,0,1,2,3\n{delays}\n")
    (tmp_path / "tiny.toml").write_text(TINY)
    return Path("tiny.toml")


def folder_of(file: Path, *overrides: str, bus: str = "virtual") -> Path:
    return run_folder(file.stem, load_scenario(file, overrides), bus)


def test_runs_that_differ_in_anything_have_different_folders(tiny: Path) -> None:
    same = folder_of(tiny)
    assert same == folder_of(tiny)
    assert same.name.startswith("tiny-seed1-")
    found = [
        same,
        folder_of(tiny, "seed=2"),
        folder_of(tiny, "duration_s=2"),
        folder_of(tiny, "consensus.protocol=pbft"),
        folder_of(tiny, bus="mqtt"),
    ]
    for file in ("delays.csv", "loud.py", "loudness.py"):
        Path(file).write_text(Path(file).read_text().replace("50", "60") + "\n")
        found.append(folder_of(tiny))
    assert len(set(found)) == 8


def test_two_protocols_do_not_overwrite_each_other_and_the_last_is_linked(tiny: Path) -> None:
    for protocol in ("hotstuff", "simplex"):
        assert main(["run", str(tiny), "--set", f"consensus.protocol={protocol}"]) == 0
    scenarios = [load_scenario(folder / "scenario.toml") for folder in Path("runs").glob("tiny-*")]
    assert {scenario.consensus.protocol for scenario in scenarios} == {"hotstuff", "simplex"}
    assert load_scenario("runs/latest/scenario.toml").consensus.protocol == "simplex"


def test_where_links_cannot_be_made_a_file_names_the_latest_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    link_latest(tmp_path / "first")
    assert (tmp_path / "latest").readlink() == Path("first")

    def refuse(*arguments: object, **options: object) -> None:
        raise OSError("a required privilege is not held by the client")

    monkeypatch.setattr(Path, "symlink_to", refuse)
    link_latest(tmp_path / "second")
    assert resolve_run_folder(tmp_path / "latest") == tmp_path / "second"
    assert [file.name for file in tmp_path.iterdir()] == ["latest"]


def test_a_run_that_was_stopped_does_not_replace_the_whole_one(tiny: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert main(["run", str(tiny)]) == 0
    whole = Path("runs/latest").resolve()
    monkeypatch.setattr("quorbit.virtual.event_loop._SLICE", 10)
    monkeypatch.setattr(ProgressLine, "__call__", lambda line, state: os.kill(os.getpid(), signal.SIGINT))
    assert main(["run", str(tiny)]) == 130
    assert Path("runs/latest").resolve() == whole.with_name(f"{whole.name}-partial")
    assert json.loads((whole / "result.json").read_text())["partial"] is False


def test_json_is_the_result_alone_whatever_a_protocol_prints(tiny: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["run", str(tiny), "--json"]) == 0
    out, err = capsys.readouterr()
    assert json.loads(out)["scenario"]["consensus"]["protocol"] == "loud:Loud"
    assert err.count("I begin") == 4


def test_a_list_of_protocols_is_json_whatever_their_modules_print(
    tiny: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("quorbit.commands.protocols.protocol_names", lambda: ["loud:Loud"])
    assert main(["protocols", "--json"]) == 0
    out, err = capsys.readouterr()
    assert [each["name"] for each in json.loads(out)] == ["loud:Loud"]
    assert err.startswith("I am imported")


def test_a_full_disk_costs_the_files_and_not_the_table(
    tiny: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    resource = pytest.importorskip("resource")
    monkeypatch.setattr(sys, "dont_write_bytecode", True)  # half a module would stay
    arguments = ["run", str(tiny), "--out", "kept"]
    assert main(arguments) == 0
    before = {file: file.read_bytes() for file in Path("kept").rglob("*") if file.is_file()}
    capsys.readouterr()
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (3000, limits[1]))  # as full as a disk can be made without being root
    try:
        assert main([*arguments, "--set", "title=other"]) == 2
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    out, err = capsys.readouterr()
    assert "blocks" in out
    assert "kept: cannot be written: File too large" in err
    assert {file: file.read_bytes() for file in Path("kept").rglob("*") if file.is_file()} == before, (
        "not one run's files beside another's"
    )


def test_a_closed_pipe_costs_the_table_and_not_the_files(tiny: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def closed(table: object) -> None:
        raise BrokenPipeError

    monkeypatch.setattr("quorbit.commands.run.print_table", closed)
    with pytest.raises(BrokenPipeError):
        run(tiny)
    assert len(list(Path("runs").glob("tiny-*/result.json"))) == 1


def test_a_run_is_found_by_its_folder_or_a_file_in_it(tiny: Path) -> None:
    with pytest.raises(typer.BadParameter, match=r"runs/latest: holds no run; quorbit run SCENARIO makes one"):
        read_run(Path("runs/latest"))
    assert main(["run", str(tiny)]) == 0
    folder = folder_of(tiny)
    assert read_run(Path("runs/latest")).digest == read_run(folder / "result.json").digest
    with pytest.raises(typer.BadParameter, match=f"elsewhere: holds no run; there are {folder}"):
        read_run(Path("elsewhere"))
    (folder / "blocks.parquet").unlink()
    with pytest.raises(typer.BadParameter, match="is damaged or incomplete"):
        read_run(folder)


def test_a_stored_scenario_that_gives_another_run_says_so(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("lab.toml").write_text('duration_s = 0.2\ncommittee = [{ on = "laboratory", count = 4 }]\n')
    assert main(["run", "lab.toml", "--set", 'network={model="fixed",delay_ms=10}', "--out", "run"]) == 0

    def is_told(*options):
        assert main(["run", "run/scenario.toml", *options]) == 0
        return "this is not the run that was stored in run" in capsys.readouterr().err

    assert not is_told()
    stored = Path("run/scenario.toml")
    stored.write_text(stored.read_text().replace("delay_ms = 10.0", "delay_ms = 12.0"))  # as a later model might
    assert is_told()
    assert not is_told("--seed", "2")
