"""Quorbit destroys no file of the user's and no earlier result, in any folder or file that it writes."""

import errno
import json
import os
import shutil
import sys
from copy import replace
from itertools import count
from pathlib import Path

import pytest

from quorbit import Result, load_scenario, load_study, run_study, simulate
from quorbit.cli import main
from quorbit.emulate.emulation_result import EmulationResult
from quorbit.result.file_list import LIST_FILE
from quorbit.result.output_folder import find_free_name, storing, write_scenario_file

LAB = """
duration_s = 0.5
[consensus]
protocol = "pbft"
[[committee]]
on = "laboratory"
count = 4
[network]
model = "matrix"
file = "delays.csv"
round_trips = false
"""
OWN = "from quorbit.consensus.protocols.pbft import Pbft\nclass Own(Pbft): pass\n"
WITH_CODE = "lab.toml --set consensus.protocol=kept_safe:Own"
STUDY = "sweep lab.toml --over chance --workers 1 --repeat 1"


def delays(delay_ms):
    rows = (",".join([str(row), *(str(delay_ms * (row != column)) for column in range(4))]) for row in range(4))
    return "\n".join([",0,1,2,3", *rows, ""])


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delitem(sys.modules, "kept_safe", raising=False)
    put("lab.toml", LAB)
    put("delays.csv", delays(20))
    put("kept_safe.py", OWN)


def put(name, text="mine"):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def quorbit(line):
    return main(line.split())


def run(words="lab.toml", out="out"):
    return quorbit(f"run {words} --no-cross-check --out {out}")


def contents(folder="."):
    files = (file for file in Path(folder).rglob("*") if file.is_file() and "__pycache__" not in file.parts)
    return {file.relative_to(folder).as_posix(): file.read_bytes() for file in files}


def earlier(folder="out"):
    return sorted(Path(folder).glob("earlier-*"))


def assert_refused(line, name, capsys):
    before = contents()
    capsys.readouterr()
    assert quorbit(line) == 2
    out, err = capsys.readouterr()
    assert (out, len(err.splitlines())) == ("", 1)
    assert name in err
    assert contents() == before


@pytest.mark.parametrize(
    ("command", "name"),
    [
        *(("run lab.toml", name) for name in ("scenario.toml", "result.json", "blocks.parquet", "report.html")),
        ("run lab.toml --bus mqtt", "scenario.toml"),
        ("run lab.toml --bus mqtt --clock stepped", "scenario.toml"),
        (f"run {WITH_CODE}", "protocol/notes.txt"),
        ("serve ledger --set client=[] --port 0 --no-live", "scenario.toml"),
        *((STUDY, name) for name in ("report.html", "study.json", "runs.parquet", "first-runs/notes.txt")),
        ("sweep lab.toml --sensitivity", "study.json"),
        ("compare lab.toml smoke", "study.json"),
        pytest.param("demo", "report.html", marks=pytest.mark.validate),
    ],
)
def test_a_folder_is_refused_before_any_work(command, name, capsys):
    put(f"out/{name}", '{"schema": "mine"}')
    assert_refused(f"{command} --out out", f"{Path('out', name)} is not from a stored result", capsys)


def test_python_refuses_too():
    put("out/report.html")
    with pytest.raises(FileExistsError, match=r"report\.html"):
        simulate("lab.toml").write("out")
    with pytest.raises(FileExistsError, match=r"report\.html"):
        run_study("lab.toml", out="out")
    assert contents("out") == {"report.html": b"mine"}


@pytest.mark.parametrize("name", ["scenario.toml", "delays.csv", "protocol/kept_safe.py"])
def test_what_the_user_has_edited_is_theirs(name, capsys):
    assert run(WITH_CODE) == 0
    with Path("out", name).open("a") as file:
        file.write("\n")
    assert_refused(f"run {WITH_CODE} --out out", str(Path("out", name)), capsys)


def test_a_file_that_is_added_to_the_stored_code_stays_unless_the_next_run_needs_its_name(capsys):
    assert run(WITH_CODE) == 0
    put("out/protocol/kept_beside.py")
    assert run(f"{WITH_CODE} --seed 2") == 0
    assert (Path("out/protocol/kept_beside.py").read_text(), len(earlier())) == ("mine", 1)
    put("kept_beside.py", OWN)
    line = "run lab.toml --set consensus.protocol=kept_beside:Own --out out"
    assert_refused(line, str(Path("out/protocol/kept_beside.py")), capsys)


def test_the_users_files_stay_where_they_are_not_in_the_way():
    assert run(WITH_CODE) == 0
    put("out/notes.txt")
    put("out/protocol/notes.txt")
    assert run() == 0
    assert contents("out/protocol") == {"notes.txt": b"mine"}
    assert Path("out/notes.txt").exists()
    assert not any("notes" in name for name in contents(*earlier()))


def test_a_run_beside_its_own_data_keeps_a_copy_under_another_name():
    assert run(out=".") == 0
    digest = Result.read(".").digest
    put("delays.csv", delays(30))
    assert run(out=".") == 0
    assert Result.read(".").digest != digest
    assert Path("delays.csv").read_text() == delays(30)
    assert simulate(earlier(".")[0] / "scenario.toml").digest == digest


@pytest.mark.validate
def test_another_run_moves_the_earlier_one_which_opens_and_repeats(capsys):
    assert run(WITH_CODE) == 0
    put("out/report.html", "its page")
    before, digest = contents("out"), Result.read("out").digest
    assert run("smoke --set duration_s=0.3") == 0
    (kept,) = earlier()
    assert f"there before is in {kept}\n" in capsys.readouterr().err
    assert contents(kept) == before
    assert not {"report.html", "protocol", "delays.csv"} & set(os.listdir("out"))
    for name in ("kept_safe.py", "delays.csv"):
        Path(name).unlink()
    assert run(kept / "scenario.toml", "again") == 0
    assert Result.read(kept).digest == Result.read("again").digest == digest


@pytest.mark.parametrize("again", [WITH_CODE, "out/scenario.toml"])
def test_an_identical_run_makes_no_copy_and_keeps_the_page(again):
    assert run(WITH_CODE) == 0
    put("out/report.html", "its page")
    names = contents("out").keys()
    assert run(again) == 0
    assert contents("out").keys() == names


def test_a_stored_scenario_runs_into_its_own_folder_with_changes():
    assert run(WITH_CODE) == 0
    assert run("out/scenario.toml --seed 2") == 0
    assert [Result.read(folder).seed for folder in (*earlier(), "out")] == [1, 2]
    assert simulate("out/scenario.toml").digest == Result.read("out").digest


def test_runs_of_one_digest_may_differ():
    whole = simulate("lab.toml")
    measured = [replace(whole, engine=replace(whole.engine, bus="mqtt", wall_s=wall_s)) for wall_s in (1.0, 2.0)]
    titled = replace(whole, scenario=load_scenario("lab.toml", set={"title": "other"}))
    for result in (whole, replace(whole, partial=True), replace(whole, quorbit="9.0"), titled, *measured):
        result.write("out")
    assert len(earlier()) == 5


def test_a_file_that_appears_during_the_run_costs_neither(monkeypatch, capsys):
    monkeypatch.setattr("quorbit.commands.run.print_table", lambda table: put("out/scenario.toml"))
    assert run() == 2
    (aside,) = Path("out").glob("run-*")
    assert f"this run is in {aside}, because " in capsys.readouterr().err
    assert Result.read(aside).ok
    assert Path("out/scenario.toml").read_text() == "mine"


@pytest.mark.validate
def test_a_study_and_a_run_move_each_other():
    assert [quorbit(f"{STUDY} --out out"), run()] == [0, 0]
    (study,) = earlier()
    assert not Path("out/study.json").exists()
    assert quorbit(f"run {study} --repetition 1 --out again") == 0
    assert quorbit(f"{STUDY} --out out") == 0
    (single,) = set(earlier()) - {study}
    assert Result.read(single).ok
    assert not Path("out/result.json").exists()


@pytest.mark.validate
def test_a_study_that_only_adds_runs_makes_no_copy_unless_it_has_a_page():
    def kept_after(repeat):
        run_study("lab.toml", repeat=repeat, out="out")
        return sorted(len(load_study(folder).runs) for folder in earlier())

    assert [kept_after(repeat) for repeat in (2, 2, 3, 2)] == [[], [], [], [3]]
    put("out/report.html", "its page")
    assert kept_after(4) == [2, 3]


@pytest.mark.parametrize(
    "name",
    [
        *("0.1.0/stored/run", "0.1.0/stored/study", "0.1.0/stored/emulation", "0.2.0/stored/run_of_own_protocol"),
        *("1.8.0/stored/run_with_attack", "1.10.0/stored/study", "1.10.0/stored/emulation"),
    ],
)
def test_a_folder_of_an_earlier_release_is_accepted_and_kept_whole(name, unpacked):
    shutil.copytree(unpacked(name), "out")
    stored = {name: content for name, content in contents("out").items() if name != "runs.jsonl"}
    put("out/notes.txt")
    store("new")
    (kept,) = earlier()
    assert {name: content for name, content in contents(kept).items() if name != LIST_FILE} == stored
    assert Path("out/notes.txt").exists()
    read = load_study if "study" in name else EmulationResult.read if "emulation" in name else Result.read
    read(kept)


def test_an_unlisted_run_beside_its_own_data_leaves_that_in_place():
    """Up to 1.10.0, such a run named the user's file itself."""
    simulate("lab.toml").write("out")
    for file in Path("out").glob("[!.]*"):
        file.replace(file.name)
    store("new", ".")
    put("delays.csv", Path("delays.csv").read_text() + "edited")
    assert (earlier(".")[0] / "delays.csv").read_text() == delays(20)


@pytest.mark.parametrize("has_list", [True, False])
def test_a_damaged_run_is_kept(has_list):
    result = simulate("lab.toml")
    result.write("out")
    put("out/result.json", "{")
    if not has_list:
        Path("out", LIST_FILE).unlink()
    result.write("out")
    assert (earlier()[0] / "result.json").read_text() == "{"
    assert Result.read("out").ok


def files_of(name):
    return {"result.json": name, "blocks.parquet": name, "scenario.toml": name, f"protocol/{name}.py": name}


def store(name, folder="out"):
    with storing(Path(folder), name, ["report.html"]) as staged:
        for file, text in files_of(name).items():
            put(staged / file, text)


def holders_of(name):
    """List the visible folders that have all files of a result."""
    files = {file: text.encode() for file, text in files_of(name).items()}
    return [
        folder for folder in (Path("out"), *Path("out").glob("[!.]*/")) if files.items() <= contents(folder).items()
    ]


def test_alternating_results_are_each_kept_once():
    for name in "ababa":
        store(name)
    assert len(earlier()) == 2


@pytest.mark.parametrize("change", ["result.json", "report.html", LIST_FILE])
def test_a_place_that_has_something_else_is_left_alone(change):
    for name in "aba":
        store(name)
    taken = holders_of("a")[1]
    put(taken / change)
    put("out/report.html", "its page")
    before = contents(taken)
    store("c")
    assert contents(taken) == before
    assert Path(f"{taken}-2") in holders_of("a")


@pytest.mark.validate
@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs a child process")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
@pytest.mark.parametrize("following", ["old", "new", "third"])
@pytest.mark.ci_cases("third")
def test_a_kill_at_any_step_loses_neither_result(following):
    def store_and_die(step):
        steps = count()

        def die(event, arguments):
            is_change = event in ("os.rename", "os.remove", "os.link", "os.rmdir", "os.mkdir")
            if is_change and any(Path("out").glob("incoming-*")) and next(steps) == step:
                os._exit(9)

        sys.addaudithook(die)
        try:
            store("new")
        finally:
            os._exit(0)

    for step in count():
        shutil.rmtree("out", ignore_errors=True)
        store("old")
        put("out/report.html", "its page")
        if not (child := os.fork()):
            store_and_die(step)
        if not os.waitpid(child, 0)[1]:
            break
        assert holders_of("old"), step
        assert holders_of("new"), step
        if Path("out/result.json").exists():
            assert Path("out") in holders_of(Path("out/result.json").read_text()), step
        store(following)
        assert holders_of("new"), step
        assert any((folder / "report.html").exists() for folder in holders_of("old")), step
        here = {name for name in contents("out") if not name.startswith("earlier-")}
        assert here - {"report.html"} == {LIST_FILE, *files_of(following)}, step
    assert step > 15


def test_hard_links_are_not_needed(monkeypatch):
    def refuse(*arguments):
        raise OSError(errno.EPERM, "no links")

    monkeypatch.setattr(Path, "hardlink_to", refuse)
    store("old")
    store("new")
    assert (holders_of("old"), holders_of("new")) == (earlier(), [Path("out")])


def test_of_two_writers_at_once_the_later_has_the_folder():
    with storing(Path("out"), "slow", []) as staged:
        put(staged / "result.json", "slow")
        store("fast")
    assert (holders_of("fast"), Path("out/result.json").read_text()) == (earlier(), "slow")


def test_nothing_outside_the_folder_is_touched():
    store("old")
    Path("out/protocol").rename("code")
    Path("out/protocol").symlink_to("../code")
    with pytest.raises(FileExistsError, match="protocol is not from"):
        store("new")
    listed = json.loads(Path("out", LIST_FILE).read_text())
    put(Path("out", LIST_FILE), json.dumps(listed | {"attached": ["../code"]}))
    with storing(Path("out"), "other", []) as staged:
        put(staged / "study.json")
    assert contents("code") == {"old.py": b"old"}


def test_a_scenario_of_a_failure_never_replaces_another():
    written = [write_scenario_file(Path("out"), "fuzz-1", ".steps.toml", text).name for text in "aba"]
    assert written == ["fuzz-1.steps.toml", "fuzz-1-2.steps.toml", "fuzz-1.steps.toml"]
    store("old")
    assert find_free_name(Path("out"), "scenario.toml") == "scenario.toml"
    put("out/scenario.toml")
    assert find_free_name(Path("out"), "scenario.toml") == "_scenario.toml"


@pytest.mark.parametrize(
    "line",
    [
        *(f"report out -o {name}" for name in ("lab.toml", "kept_safe.py", "no_suffix", "link.html")),
        *(f"report out -o out/{name}" for name in ("result.json", "blocks.parquet", LIST_FILE)),
        "view out -o out/scenario.toml",
        "plot out finality -o link.svg",
        "export out out/delays.csv",
        "sky lab.toml --view -o lab.toml",
        "sky lab.toml --delays delays.csv",
        "sky lab.toml --graph out/result.json",
        "sky lab.toml --passes lab.toml",
    ],
)
def test_an_output_file_replaces_no_scenario_and_no_stored_file(line, capsys):
    simulate("lab.toml").write("out")
    put("no_suffix", LAB)
    for link in ("link.html", "link.svg"):
        Path(link).symlink_to("out/result.json")
    assert_refused(line, "choose another name", capsys)


@pytest.mark.parametrize(
    "line",
    [
        "export out out/blocks.csv",
        "sky lab.toml --delays other.csv",
        pytest.param("report out -o out/report.html", marks=pytest.mark.validate),
        pytest.param("plot out finality -o out/figure.svg", marks=pytest.mark.validate),
    ],
)
def test_an_output_file_replaces_a_page_figure_or_export(line):
    simulate("lab.toml").write("out")
    put(file := line.split()[-1], "earlier")
    assert quorbit(line) == 0
    assert Path(file).read_text() != "earlier"
