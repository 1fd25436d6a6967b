"""Which folders emulations take, find and leave alone, and what they keep of a program's words."""

import json
import sys
from copy import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from quorbit.cli import main
from quorbit.emulate.emulation_result import FILES, EmulationResult, ProgramReport
from quorbit.emulate.isolation import environment_inside
from quorbit.emulate.log_text import MOST_PRINTED, last_line
from quorbit.emulate.running_emulations import FolderError, check_unclaimed, claimed
from quorbit.report.page.emulation_page import answer_from_last_lines, program_rows
from quorbit.scenario import load_scenario
from tests.ideal import make_scenario
from tests.realtime.emulations import in_orbit

needs_locks = pytest.mark.skipif(sys.platform != "linux", reason="nothing is emulated elsewhere")
SLEEP = ["--", "sleep", "1"]


@pytest.mark.parametrize("name", ["files/thesis.tex", "logs/a.log", "running.json", "scenario.toml", "emulation.json"])
def test_nobodys_own_files_are_deleted(name: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    own = tmp_path / name
    own.parent.mkdir(exist_ok=True)
    own.write_text("[1]")
    assert main(["emulate", "smoke", "--out", str(tmp_path), *SLEEP]) == 2
    assert f"{own} is not from " in capsys.readouterr().err
    assert [file for file in tmp_path.rglob("*") if file.is_file()] == [own]
    assert own.read_text() == "[1]"


def begin(folder: Path, log: str) -> None:
    FILES.write_scenario(folder, load_scenario("smoke"))
    (folder / "logs").mkdir()
    (folder / "logs/0-sleep.log").write_text(log)


@needs_locks
def test_each_emulation_keeps_its_logs_even_if_it_was_killed(tmp_path: Path, unpacked: Any) -> None:
    result = EmulationResult.read(unpacked("1.10.0/stored/emulation"))
    with claimed(tmp_path):
        begin(tmp_path, "killed")
    for log in ("first", "second"):
        with claimed(tmp_path):
            begin(tmp_path, log)
            result.write(tmp_path, running=True)
        replace(result, warnings=[log]).write(tmp_path)
    kept = {(folder / "logs/0-sleep.log").read_text(): folder for folder in tmp_path.glob("earlier-*")}
    assert kept.keys() == {"killed", "first"}
    assert EmulationResult.read(kept["first"]).warnings == ["first"]
    assert EmulationResult.read(tmp_path).warnings == [(tmp_path / "logs/0-sleep.log").read_text()]


@needs_locks
def test_a_run_leaves_a_running_emulation_alone(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with claimed(tmp_path):
        begin(tmp_path, "running")
        assert main(["run", "smoke", "--out", str(tmp_path)]) == 2
    assert "an emulation runs there" in capsys.readouterr().err


@needs_locks
def test_a_second_start_leaves_the_first_alone(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with claimed(tmp_path):
        (tmp_path / "logs").mkdir()
        (tmp_path / "logs" / "0-sleep.log").touch()
        assert main(["emulate", "smoke", "--out", str(tmp_path), *SLEEP]) == 2
        with pytest.raises(FolderError):
            check_unclaimed(tmp_path)
    said = capsys.readouterr().err
    assert len(said.splitlines()) == 1
    assert f"runs there already; quorbit emulate --enter 0 --out {tmp_path} " in said
    assert (tmp_path / "logs" / "0-sleep.log").exists()
    check_unclaimed(tmp_path)


@needs_locks
def test_of_two_that_start_at_once_one_has_the_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorbit.emulate.running_emulations.check_unclaimed", lambda folder: None)  # both have looked
    with claimed(tmp_path), pytest.raises(FolderError, match="runs there already"), claimed(tmp_path):
        pass


@needs_locks
def test_entering_finds_what_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Wherever its folder is, and whatever `runs/latest` is by now; the members' names show which was found."""
    monkeypatch.chdir(tmp_path)
    folders = [Path("runs/a"), Path("elsewhere/b"), Path("runs/c")]

    def tell_member(folder: Path) -> None:
        (folder / "running.json").write_text(json.dumps([{"number": 0, "place": f"gs/{folder.name}"}]))

    for folder in folders:
        folder.mkdir(parents=True)
        tell_member(folder)
    Path("runs/latest").symlink_to("a")

    def said() -> str:
        assert main(["emulate", "--enter", "9", "--", "true"]) == 2
        return capsys.readouterr().err

    assert "nothing that was started in this folder runs" in said()
    with claimed(folders[1]):
        assert "there is none" in said(), "those of an earlier run are not up"
        tell_member(folders[1])
        assert "there is gs/b" in said()
        with claimed(folders[0]):
            assert "2 emulations run: choose one with --out elsewhere/b or --out runs/a" in said()


def test_proxies_stay_outside(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HTTP_PROXY", "http://proxy:3128")
    monkeypatch.setenv("https_proxy", "http://proxy:3128")
    monkeypatch.setenv("PROXY_IS_FINE", "1")
    names = environment_inside()
    assert not {"HTTP_PROXY", "https_proxy"} & names.keys()
    assert {"PROXY_IS_FINE", "PATH"} <= names.keys()


@pytest.mark.parametrize(
    ("log", "line"),
    [
        ("", ""),
        ("one\ntwo\n\n  \n", "two"),
        ("10 %\r20 %", "20 %"),
        ("info:    synced", "info: synced"),
        ("\x1b[2J\x1b[1;31mred\x1b[0m", "red"),
        ("\x1b]0;title\x07\x1b(Bplain\x07", "plain"),
        ("é" * 20_000, "é" * (MOST_PRINTED - 1) + "…"),
    ],
)
def test_the_last_line_of_a_log(log: str, line: str, tmp_path: Path) -> None:
    file = tmp_path / "0-program.log"
    assert last_line(file) == ""
    file.write_text(log, encoding="utf-8", newline="")
    assert last_line(file) == line


def test_no_kind_of_program_hides_another() -> None:
    """Where there are too many to be shown, some of each kind are, and those that failed."""
    ended = [("etcd", None), ("nats", None), ("client", 0)]
    result: Any = SimpleNamespace(
        programs=[
            ProgramReport(name=name, member=member, starts=1, exit_code=code, ended_s=None, cpu_s=0.5, printed="bye")
            for member in range(10)
            for name, code in ended
        ],
    )
    rows = program_rows(result)
    assert rows[:3] == [("0", name, "0.50", "bye") for name, _ in ended]
    assert [name for _, name, _, _ in rows] == 6 * ["etcd", "nats", "client"]


@pytest.mark.parametrize(
    ("printed", "said"),
    [
        (
            ["a write takes 0.198 s, a read 0.05 s", "a write takes 0.35 s, a read 0.05 s"],
            "A write takes 0.198 to 0.35 s, a read 0.05 s",
        ),
        (["9 writes", "10 writes"], "9 to 10 writes"),
        (["in 5 s"], "In 5 s"),
        (["5 of 6 hold 10.0.0.1", "6 of 6 hold 10.0.0.1"], "5 to 6 of 6 hold 10.0.0.1"),
        (["reached 10.0.0.1 in 5 ms", "reached 10.0.0.2 in 5 ms"], ""),
        (["a write takes 1 s", "no leader"], ""),
        (["ready", "ready"], ""),
        ([], ""),
    ],
)
def test_the_answer_is_what_all_programs_say(printed: list[str], said: str) -> None:
    """It needs a question: without one, where a program failed, and for an invalid run, the page says what ran."""

    def answered(question: str, exit_code: int | None = None, invalid: str | None = None) -> str:
        programs = [
            ProgramReport(name="client", member=member, starts=1, exit_code=exit_code, ended_s=None, printed=line)
            for member, line in enumerate(printed)
        ]
        scenario = make_scenario({**in_orbit(4, 5, {"command": ["client"]}), "question": question})
        failed = [program for program in programs if program.exit_code]
        result: Any = SimpleNamespace(scenario=scenario, programs=programs, failed=failed, invalid=invalid)
        return answer_from_last_lines(result)

    assert answered("How long does it take?") == said
    assert answered("") == ""
    assert answered("How long does it take?", exit_code=1) == ""
    assert answered("How long does it take?", invalid="too late") == ""
