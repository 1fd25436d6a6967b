"""A folder, a Python file or a guessed option gets an error that says what to type, and that advice works."""

import re
import shlex
from importlib.metadata import EntryPoint
from pathlib import Path

import pytest

from quorbit.cli import main
from quorbit.node.protocol_registry import advise_on_file_name
from quorbit.scenario import load_scenario

SCENARIO = """
network = { model = "fixed", delay_ms = 100 }
committee = [{ on = "laboratory", count = 4 }]
"""


@pytest.fixture(autouse=True)
def folders(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    files = "mine/scenario.toml both/scenario.toml both/study.toml other/a.toml other/pyproject.toml done/study.json"
    for file in map(Path, files.split()):
        file.parent.mkdir(exist_ok=True)
        file.write_text(SCENARIO)
    Path("empty").mkdir()
    Path("mine/guessed.py").write_text("from quorbit.consensus.protocols.pbft import Pbft\nclass Mine(Pbft): ...\n")


def error_of(line, capsys):
    assert main(shlex.split(line)) == 2
    out, err = capsys.readouterr()
    assert (out, err.count("\n")) == ("", 1)
    return err


@pytest.mark.parametrize("command", ["run", "sweep", "compare smoke", "sky", "bound", "serve", "fuzz", "trace"])
def test_a_folder_leads_to_its_scenario(command, capsys):
    assert str(Path("mine/scenario.toml")) in error_of(f"{command} mine", capsys)


def test_a_folder_does_not_hide_why_the_installed_protocol_of_its_name_fails(monkeypatch, capsys):
    entry = EntryPoint("mine", "mine.guessed:Renamed", "quorbit.protocols")
    monkeypatch.setattr("quorbit.node.protocol_registry._entries", lambda: [entry])
    assert "Renamed" in error_of("fuzz mine", capsys)


@pytest.mark.parametrize(
    ("path", "advice"),
    [
        ("both", "use both/scenario.toml, or quorbit sweep both/study.toml"),
        ("other", "use other/a.toml"),
        ("done", "quorbit report done"),
        ("empty", "quorbit scenarios lists the examples"),
        ("mine/guessed.py", "is Python, not a scenario; use mine/scenario.toml"),
    ],
)
def test_the_advice_follows_what_the_folder_holds(path, advice, capsys):
    assert error_of(f"sweep {path}", capsys).replace("\\", "/").endswith(f"{advice}\n")


@pytest.mark.parametrize(
    "line",
    [
        "run smoke --set consensus.protocol=mine/guessed.py:Mine",
        "run mine/scenario.toml --set consensus.protocol=guessed.py:Mine",
        "fuzz mine/guessed.py:Mine",
        "fuzz ./mine/guessed.py:Mine",
    ],
)
def test_a_protocols_file_leads_to_a_name_that_loads(line, capsys):
    (name,) = re.findall(r'names a file; write "(.*?)"', error_of(line, capsys))
    assert load_scenario("mine/scenario.toml", set={"consensus.protocol": name}).consensus.protocol == name


@pytest.mark.parametrize(
    "arguments",
    [
        "fuzz own.py",
        "run smoke --set consensus.protocol=own.py",
        "run smoke --set application.name=own.py",
        """run smoke --set 'fault=[{kind="byzantine", target="replica/0", behaviour="own.py"}]'""",
    ],
)
def test_a_file_without_a_class_leads_to_its_module(arguments, capsys):
    assert 'names a file; write "own:Class" with your class\'s name' in error_of(arguments, capsys)


def test_a_file_that_python_cannot_reach_is_told_where_to_be():
    assert '"my_own:Own", and keep my_own.py beside the scenario' in advise_on_file_name("../my-own.py:Own")
    assert [advise_on_file_name(name) for name in ("pbft", "happy:Own", "a.pyx:Own", "a/b")] == [None] * 4


@pytest.mark.parametrize(("option", "value"), [("--protocol", "raft"), ("--nodes", "5"), ("--duration", "7")])
def test_a_guessed_option_leads_to_its_key(option, value, capsys):
    error = error_of(f"run mine/scenario.toml {option} {value}", capsys)
    (key,) = re.findall(rf"No such option: {option}; use --set ([\w.]+)=[A-Z]+ \(see", error)
    scenario = load_scenario("mine/scenario.toml", [f"{key}={value}"])
    found = {
        "--protocol": scenario.consensus.protocol,
        "--nodes": f"{scenario.committee[0].count}",
        "--duration": f"{scenario.duration_s:g}",
    }
    assert found[option] == value


@pytest.mark.parametrize("line", ["fuzz --protocol pbft", "emulate smoke --protocol pbft", "--nodes 4"])
def test_a_command_that_cannot_use_the_key_does_not_name_it(line, capsys):
    assert "--set" not in error_of(line, capsys)
