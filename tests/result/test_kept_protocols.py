"""A run keeps its own protocol and repeats with it, and opening a run executes nothing. See SECURITY.md.

Python remembers what it has imported, so most of this is tested in fresh processes.
"""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from quorbit import Result, ScenarioError, load_scenario, simulate
from quorbit.cli import main
from quorbit.node.protocol_source import KEPT
from quorbit.report.stored_report_parts import NOTES_FILE, stored_notes

ROOT = Path(__file__).parents[2]
MARK = "import os\nif 'MARKS' in os.environ: open(os.path.join(os.environ['MARKS'], __name__), 'w').close()\n"
"""The start of a module that leaves a file behind when it is executed."""
PROTOCOL = """
import kept_settings
from quorbit.consensus.protocols.tendermint import Tendermint

class Mine(Tendermint):
    def on_start(self, recovered):
        import kept_later
        __import__("kept_" + "computed")
        super().on_start(recovered)
"""
SCENARIO = """
duration_s = 6
consensus = { protocol = "kept_mine:Mine", quorum = 2, delta_ms = 150 }
committee = [{ on = "s1", count = 4 }]
fault = [{ kind = "partition", target = ["replica/0", "replica/1"] }]
ground_station = []
[[shell]]
name = "s1"
pattern = "walker_star"
planes = 6
satellites_per_plane = 11
altitude_km = 780
inclination_deg = 86.4
"""
COUNTED = """
from quorbit.consensus.protocols.tendermint import Tendermint

STARTS = []

class Mine(Tendermint):
    def on_start(self, recovered):
        STARTS.append(self.me)
        super().on_start(recovered)
"""
LIMITED = """
duration_s = 3
consensus = { protocol = "kept_mine:Mine", delta_ms = 2000 }
committee = [{ on = "laboratory", count = 4, uplink_mbps = 20 }]
network = { model = "fixed", delay_ms = 40, transport.kind = "tcp" }
workload.block_bytes = 300_000
"""
MODULES = {"kept_mine": PROTOCOL, "kept_settings": "", "kept_later": "", "kept_computed": ""}
SCRIPT = """
import pathlib, private_notes, quorbit
here = pathlib.Path(__file__).parent
quorbit.simulate(quorbit.load_scenario(here / "scenario.toml")).write(here.parent / "run")
"""


def write_protocol(folder, modules=MODULES, scenario=SCENARIO):
    for name, text in modules.items():
        file = folder / f"{name}.py"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(MARK + text)
    (folder / "scenario.toml").write_text(scenario)
    return folder / "scenario.toml"


def python(*arguments, cwd, marks):
    """Run Python, and return what it printed and the names of the modules that were executed."""
    shutil.rmtree(marks, ignore_errors=True)
    marks.mkdir()
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "MARKS": str(marks)}
    done = subprocess.run([sys.executable, *arguments], cwd=cwd, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done, {file.name for file in marks.iterdir()}


def forget_protocol():
    for name in [name for name in sys.modules if name.startswith("kept_")]:
        del sys.modules[name]


@pytest.fixture(autouse=True)
def marks(tmp_path, monkeypatch):
    (tmp_path / "marks").mkdir()
    monkeypatch.setenv("MARKS", str(tmp_path / "marks"))
    yield tmp_path / "marks"
    forget_protocol()


@pytest.fixture(scope="module")
def stored(tmp_path_factory):
    """A failed run of a user's protocol, whose original has been deleted."""
    folder = tmp_path_factory.mktemp("kept")
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("MARKS", raising=False)  # code that writes would not be rerun for the notes
        result = simulate(load_scenario(write_protocol(folder / "mine")))
        result.write(folder / "run")
    assert result.safety.first_violation is not None
    forget_protocol()
    shutil.rmtree(folder / "mine")
    return folder / "run"


@pytest.fixture
def run(stored, tmp_path):
    return shutil.copytree(stored, tmp_path / "run")


def files_in(folder):
    return {file.relative_to(folder).as_posix(): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def modules_in(run):
    return {name.removesuffix(".py") for name in files_in(run / "protocol") if not name.startswith(KEPT)}


# -- what is kept -----------------------------------------------------------------------------------------------------


@pytest.mark.validate
def test_imports_in_handlers_and_with_computed_names_are_kept(stored):
    assert modules_in(stored) == set(MODULES)


@pytest.mark.validate
def test_the_calling_script_and_its_modules_are_not_kept(tmp_path, marks):
    write_protocol(tmp_path / "mine", MODULES | {"make_run": SCRIPT, "private_notes": ""})
    python("mine/make_run.py", cwd=tmp_path, marks=marks)
    assert modules_in(tmp_path / "run") == set(MODULES)


def test_only_the_imported_modules_of_a_package_are_kept(tmp_path):
    mine = "from . import used\nfrom quorbit.consensus.protocols.pbft import Pbft as Mine"
    modules = {"kept_package/__init__": "", "kept_package/mine": mine, "kept_package/used": ""}
    scenario = write_protocol(tmp_path / "mine", modules | {"kept_package/private": ""})
    loaded = load_scenario(scenario, ["consensus.protocol=kept_package.mine:Mine", "duration_s=0.1"])
    __import__("kept_package.private")
    simulate(loaded).write(tmp_path / "run")
    assert modules_in(tmp_path / "run") == set(modules)


def test_the_code_that_ran_is_kept_if_its_file_is_edited_meanwhile(tmp_path):
    result = simulate(load_scenario(write_protocol(tmp_path / "mine"), ["duration_s=0.1"]))
    (tmp_path / "mine/kept_mine.py").write_text("edited = True")
    result.write(tmp_path / "run")
    assert (tmp_path / "run/protocol/kept_mine.py").read_text() == MARK + PROTOCOL


def test_a_copy_has_every_file_and_executes_none(run, tmp_path, marks):
    Result.read(run).write(tmp_path / "copy")
    before, after = files_in(run), files_in(tmp_path / "copy")
    assert after.keys() == before.keys()
    assert all(after[name] == before[name] for name in before if name.startswith(("protocol", "scenario")))
    assert not list(marks.iterdir())


# -- repeating --------------------------------------------------------------------------------------------------------

REPEAT = """
import sys, quorbit
stored = quorbit.Result.read(sys.argv[1])
print(quorbit.simulate(stored.scenario).digest == stored.digest)
"""


@pytest.mark.validate
def test_a_fresh_process_repeats_the_kept_protocol_beside_an_edited_one(run, tmp_path, marks):
    write_protocol(tmp_path, dict.fromkeys(MODULES, "raise RuntimeError('edited')"))
    done, _ = python("-c", REPEAT, "run", cwd=tmp_path, marks=marks)
    assert done.stdout == "True\n"


def test_a_stored_scenario_repeats_and_leaves_the_path_and_the_folder_as_they_were(run):
    path, files, result = list(sys.path), files_in(run / "protocol"), Result.read(run)
    assert simulate(result.scenario).digest == result.digest
    assert sys.path == path
    assert {name for name in files_in(run / "protocol") if "__pycache__" not in name} == files.keys()


def test_a_stored_scenario_repeats_on_its_stored_network(run):
    result = Result.read(run)
    assert simulate(result.scenario, sky=result.sky).digest == result.digest


@pytest.mark.parametrize("edited", ["kept_mine", "kept_settings"])
def test_a_process_that_has_loaded_an_edited_protocol_refuses_to_repeat(run, tmp_path, edited):
    load_scenario(write_protocol(tmp_path / "mine", MODULES | {edited: MODULES[edited] + "\nEDITED = True"}))
    with pytest.raises(ScenarioError, match=rf"has loaded \S+mine/{edited}.py, which differs from \S+/{edited}.py"):
        simulate(Result.read(run).scenario)


def test_a_process_that_has_loaded_the_same_protocol_repeats(run, tmp_path):
    load_scenario(write_protocol(tmp_path / "mine"))
    result = Result.read(run)
    assert simulate(result.scenario).digest == result.digest


def test_a_protocol_that_was_installed_repeats_by_its_name_where_it_is_not(run, monkeypatch):
    monkeypatch.setattr("quorbit.node.protocol_registry._KEPT_PATHS", {})
    (run / "protocol" / KEPT / "entry_points.txt").write_text("[quorbit.protocols]\nkept_name = kept_mine:Mine\n")
    file = run / "scenario.toml"
    file.write_text(file.read_text().replace("kept_mine:Mine", "kept_name"))
    assert simulate(load_scenario(file)).digest == Result.read(run).digest


# -- opening ----------------------------------------------------------------------------------------------------------

OPENING = (
    "report .",
    "view .",
    "plot . blocks -o blocks.svg",
    "compare . ../other",
    *(f"export . {file}" for file in ("a.xlsx", "blocks.csv", "a.czml", "a.graphml", "a.trace.json")),
)
LIBRARIES = ("pandas", "typer", "json", "__future__", "numpy", "dateutil", "cloudpickle", "PIL", "kept_mine")


@pytest.mark.validate
@pytest.mark.parametrize("words", OPENING)
@pytest.mark.ci_cases("report *", "export . a.trace.json")
def test_no_command_executes_a_file_of_the_run_or_of_the_working_directory(run, tmp_path, marks, words):
    shutil.copytree(run, tmp_path / "other")
    for folder in (run, run / "protocol"):
        for name in LIBRARIES:
            (folder / f"{name}.py").write_text(MARK)
    (run / "matplotlibrc").write_text("no_such_setting: 1\n")
    done, executed = python("-m", "quorbit", *words.split(), cwd=run, marks=marks)
    assert executed == set()
    assert "no_such_setting" not in done.stderr


@pytest.mark.parametrize("protocol", ["kept_mine:Mine", "kept_here:Mine", "tendermint"])
def test_opening_a_run_without_notes_imports_nothing_whatever_it_names(run, marks, monkeypatch, protocol):
    (run / "protocol" / NOTES_FILE).unlink()
    (run / "kept_here.py").write_text(MARK)
    file = run / "scenario.toml"
    file.write_text(file.read_text().replace("kept_mine:Mine", protocol))
    shutil.copytree(run, run.with_name("other"))
    monkeypatch.chdir(run)
    path = list(sys.path)
    for words in ("view .", "compare . ../other", "export . a.trace.json"):
        assert main(words.split()) == 0
    assert not list(marks.iterdir())
    assert sys.path == path


@pytest.mark.validate
@pytest.mark.parametrize("example", ["smoke", "fibre_pbft"])
def test_the_network_of_a_stored_run_imports_nothing_in_orbit_or_on_fibre(example, tmp_path, marks, monkeypatch):
    simulate(load_scenario(example, ["duration_s=0.2", "consensus.protocol=pbft"])).write(tmp_path / "run")
    file = tmp_path / "run/scenario.toml"
    file.write_text(file.read_text().replace('"pbft"', '"kept_here:Mine"'))
    (tmp_path / "kept_here.py").write_text(MARK)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr("quorbit.network.lazy_matrix.LARGE_FROM", 1)
    result = Result.read(tmp_path / "run")
    assert result.sky.scenario.consensus.protocol == "kept_here:Mine"
    assert not list(marks.iterdir())


@pytest.mark.validate
def test_the_bars_in_the_notes_of_an_earlier_release_are_ignored(run):
    before = stored_notes(Result.read(run))
    file = run / "protocol" / NOTES_FILE
    bars = {"finality_parts_ms": {"light": 1, "transmission": 2}, "propagation_parts_ms": {"routes": 1, "uplinks": 2}}
    file.write_text(json.dumps(json.loads(file.read_text()) | bars))
    assert stored_notes(Result.read(run)) == before
    assert before.failure is not None


@pytest.mark.validate
def test_without_the_cross_check_a_run_and_its_page_start_the_protocol_once(tmp_path):
    file, out = write_protocol(tmp_path, {"kept_mine": COUNTED}, LIMITED), str(tmp_path / "run")
    assert main(["run", str(file), "--no-cross-check", "--out", out]) == 0
    assert main(["report", out]) == 0
    assert "everything else</dt>" in (tmp_path / "run/report.html").read_text(encoding="utf-8")
    assert sorted(sys.modules["kept_mine"].STARTS) == [0, 1, 2, 3]


@pytest.mark.validate
def test_the_page_from_the_notes_is_the_page_from_the_protocol(run, marks, capsys):
    assert main(["report", str(run)]) == 0
    from_notes = (run / "report.html").read_text(encoding="utf-8")
    assert "What led to the first violation" in from_notes
    assert "not complete" not in from_notes
    assert json.loads((run / "protocol" / NOTES_FILE).read_text())["view_names"]

    (run / "protocol" / NOTES_FILE).unlink()  # as in a run of 0.2.0
    assert main(["report", str(run)]) == 0
    assert 'if you trust it, add <span class="option">--run-protocol<' in (run / "report.html").read_text(
        encoding="utf-8"
    )
    assert not list(marks.iterdir())

    assert main(["report", str(run), "--run-protocol"]) == 0
    assert str(run / "protocol/kept_mine.py") in capsys.readouterr().err
    assert (run / "report.html").read_text(encoding="utf-8") == from_notes


def test_trace_names_the_file_before_it_runs(run, capsys):
    (run / "protocol/kept_mine.py").write_text("print('it runs')\nraise SystemExit")
    assert main(["trace", str(run), "--run-protocol"]) == 2
    first, second, *_ = capsys.readouterr().err.splitlines()
    assert first == f"running the protocol of this run: '{run / 'protocol/kept_mine.py'}'"
    assert second == "it runs"
