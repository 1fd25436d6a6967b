"""Following the command or setting that an error advises leads to a run that works."""

import ast
import os
import re
import shlex
from pathlib import Path

import pytest

import quorbit
from quorbit import ScenarioError, load_scenario
from quorbit.cli import main
from tests.study.in_process import in_this_process

LAB = """
duration_s = 0.3
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 10 }
compute = { signatures = "modelled" }
workload = { block_max_bytes = 500 }
"""
FILES = {
    "lab.toml": LAB,
    "programs.toml": LAB + "[[program]]\ncommand = ['sleep', '1']\n",
    "traced.toml": LAB + "[[client]]\nat = 'lab/0'\ntrace = 'trace.csv'\n",
    "trace.csv": "at_s\n0.1\n",
    "elements.toml": "duration_s = 0.1\ncommittee = [{ on = 's1', count = 1 }]\n[[shell]]\npattern = 'elements'\n"
    "[consensus]\nprotocol = 'longest_chain'\n[expect]\nprogress = false\n",
}
ELEMENTS = shlex.quote(str(Path(__file__).parents[1] / "network/iridium_excerpt.tle"))
ADVISING = {
    "study/saturation/curves.py": "sweep traced.toml --saturate --repeat 1",
    "study/plan.py": "sweep programs.toml --repeat 1",
    "scenario/key_validation.py": "run elements.toml",
}
"""For each module that has an error with `--set`, a command that gets this error."""
ELSEWHERE = {
    "launch/nodes_result.py",  # the time scale that it advises depends on the machine
    *(
        "study/study_options.py",
        "study/sensitivity/changes.py",
        "study/tables.py",
        "scenario/overrides.py",
        "cli.py",
        "commands/options.py",
    ),  # no errors
}
PRINTING = {
    "commands/run.py": ("run lab.toml --set seed=5", "err", "--repeat 1", 0),
    "commands/scenarios.py": (
        "scenarios --copy starlink_elements",
        "out",
        "duration_s=0.1 committee.0.count=1 consensus.protocol=longest_chain expect.progress=false",
        0,
    ),
    "commands/sky_domains.py": ("sky smoke --domains --set duration_s=2", "out", "", 1),
    "commands/sky.py": None,  # it adds the user's settings to the command above
}
"""For each module that prints a command with `--set`: a command that prints it and on which stream, options that
make the advised command quick, and its exit code."""


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorbit.study.workers.on_all_cores", in_this_process)
    for name, text in FILES.items():
        Path(name).write_text(text)


@pytest.mark.validate
def test_no_advice_of_a_setting_is_left_out():
    root, found = Path(quorbit.__file__).parent, set()
    for file in (Path(at, name) for at, _, names in os.walk(root, followlinks=True) for name in names):
        if file.suffix == ".py" and "--set" in (text := file.read_text("utf-8")):
            nodes = list(ast.walk(ast.parse(text)))
            docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
            if any(isinstance(each, ast.Constant) and "--set" in str(each.value) for each in set(nodes) - docstrings):
                found.add(file.relative_to(root).as_posix())
    assert found - ELSEWHERE == ADVISING.keys() | PRINTING.keys()


@pytest.mark.validate
@pytest.mark.parametrize("command", ADVISING.values())
def test_an_advised_setting_makes_the_command_work(command, capsys):
    assert main(command.split()) == 2
    advice = re.search(r"--set .*", capsys.readouterr().err)[0]
    advice = advice.replace("NAME", "pbft").replace("PATH", ELEMENTS)
    assert main([*command.split(), *shlex.split(advice)]) == 0


@pytest.mark.validate
@pytest.mark.parametrize(("command", "stream", "quick", "code"), [each for each in PRINTING.values() if each])
def test_a_printed_command_does_what_it_promises(command, stream, quick, code, capsys):
    assert main(command.split()) == 0
    advice = re.findall(r"quorbit (.*--set .*)", getattr(capsys.readouterr(), stream))[-1]
    assert main([*shlex.split(advice.replace("PATH", ELEMENTS)), *quick.split()]) == code


def test_a_study_given_to_run_names_the_command_that_takes_it(capsys, monkeypatch):
    assert main(["run", "who_leads"]) == 2
    planned = []
    monkeypatch.setattr("quorbit.commands.study.run_planned_study", lambda plan, _: planned.append(plan.name) or 0)
    assert main(re.search(r": quorbit (.*)", capsys.readouterr().err)[1].split()) == 0
    assert planned == ["who_leads"]


@pytest.mark.parametrize(
    ("example", "mistake", "table"),
    [
        ("smoke", ["compute.verification=published"], "compute"),
        ("smoke", ["fault.0.target=all", "fault.0.kind=eclipse"], "fault.0"),
        ("smoke", ["fault.0.target=all", "fault.0.kind=saa"], "fault.0"),
        ("smoke", ["fault.0.target=all", "fault.0.kind=plane_loss", "shell.0.name=s1", "committee.0.on=s1"], "fault.0"),
        ("smoke", ["network.model=links", "network.dissemination=flood", "network.transport.kind=tcp"], "network"),
    ],
)
def test_an_advised_key_makes_the_scenario_load(example, mistake, table):
    with pytest.raises(ScenarioError) as raised:
        load_scenario(example, mistake)
    remedy = re.split(r"; |: write ", raised.value.problems[0])[-1]
    advice = [f"{table}.{key}={value}" for key, value in re.findall(r'(\w+) = ("[^"]+")', remedy)]
    assert advice
    load_scenario(example, [*mistake, *advice])
