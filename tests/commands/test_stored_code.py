"""No command executes the code in a colleague's run unasked."""

import os
import shutil
from pathlib import Path

import pytest

from tests.releases.forked_commands import command_server

pytestmark = pytest.mark.validate

SCENARIO = """
duration_s = 0.5
network = { model = "fixed", delay_ms = 25 }
committee = [{ on = "laboratory", count = 4 }]
"""
MARK = "was executed"
MODULES = {
    "theirs.py": f"""
import sys
import helper
from quorbit.adversary import Byzantine
from quorbit.consensus.protocols.pbft import Pbft

print("it {MARK}", file=sys.stderr)

class Protocol(Pbft):
    pass

class Attack(Byzantine):
    pass
""",
    "helper.py": "",
}
CODE = {
    "protocol": 'consensus.protocol = "theirs:Protocol"',
    "attack": 'fault = [{ kind = "byzantine", target = "replica/1", behaviour = "theirs:Attack" }]',
}
ASKING = ["trace RUN --block 1", "sky RUN/scenario.toml", "bound RUN/scenario.toml"]
READING = ["report RUN -o page.html", "plot RUN", "export RUN blocks.csv", "compare RUN RUN"]


@pytest.fixture(scope="module")
def play():
    with command_server() as run_command:
        yield lambda command: run_command(f"quorbit {command.replace('RUN', 'run')}")


@pytest.fixture(scope="module", params=CODE)
def colleague(request, play, tmp_path_factory):
    folder = tmp_path_factory.mktemp("colleague")
    for name, text in {**MODULES, "lab.toml": SCENARIO + CODE[request.param]}.items():
        (folder / name).write_text(text)
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        assert play("run lab.toml --no-cross-check --out RUN")[0] == 0
    return folder


@pytest.fixture(autouse=True)
def folder(colleague, tmp_path, monkeypatch):
    shutil.copytree(colleague / "run", tmp_path / "run")
    monkeypatch.chdir(tmp_path)


def is_refused(outcome):
    code, _, err = outcome
    return code == 2 and "add --run-protocol" in err and f"it {MARK}" not in err


@pytest.mark.ci_cases(f"protocol-{ASKING[1]}", f"attack-{ASKING[0]}", f"attack-{ASKING[2]}")
@pytest.mark.parametrize("command", ASKING)
def test_a_command_that_needs_the_code_asks_for_it(play, command):
    assert is_refused(play(command))
    code, _, err = play(f"{command} --run-protocol")
    assert (code, f"it {MARK}" in err) == (0, True), err


@pytest.mark.ci_cases("protocol-export *")
@pytest.mark.parametrize("command", READING)
def test_the_other_commands_do_without_it(play, command):
    code, _, err = play(command)
    assert (code, f"it {MARK}" in err) == (0, False), err


def test_trace_asks_for_the_code_of_a_studys_first_run(play):
    shutil.copytree("run", "study/first-runs/1")
    Path("study/first-runs/1/result.json").unlink()
    assert is_refused(play("trace study/first-runs/1/scenario.toml"))


def test_code_that_equals_the_users_own_files_needs_no_option(play):
    for name, text in MODULES.items():
        Path(name).write_text(text)
    assert play(ASKING[0])[0] == 0
    Path("run/protocol/helper.py").write_text("pass")
    assert is_refused(play(ASKING[0]))


def test_the_stored_files_are_not_the_users_own_inside_their_folder(play, monkeypatch):
    monkeypatch.chdir("run/protocol")
    assert is_refused(play("trace .. --block 1"))


def test_a_copy_of_the_stored_scenario_asks_too(play):
    shutil.copy("run/scenario.toml", "run/bigger.toml")
    assert is_refused(play("bound run/bigger.toml"))


def test_the_runs_original_folder_is_the_users_own_below_the_working_directory(play, colleague):
    shutil.copytree(colleague, "my", ignore=shutil.ignore_patterns("run"))
    assert is_refused(play(ASKING[0]))
    assert play("run my/lab.toml --no-cross-check --out mine")[0] == 0
    assert play("trace mine --block 1")[0] == 0


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a folder to another user")
def test_an_original_folder_that_another_user_owns_is_not_the_users_own(play, colleague):
    shutil.copytree(colleague, "my", ignore=shutil.ignore_patterns("run"))
    assert play("run my/lab.toml --no-cross-check --out mine")[0] == 0
    os.chown("my", 1234, 1234)
    assert is_refused(play("trace mine --block 1"))
