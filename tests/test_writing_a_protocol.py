"""The walk through the starter protocol: its code is the starter's, its commands run, and it fails as it says."""

import os
import re
import subprocess
import sys
import textwrap
import tomllib
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from quorbit import make_scenario, protocol, simulate
from quorbit.commands.fuzz_findings import Destination, write_failure
from quorbit.commands.init import FILES
from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.node.effect_validation import EffectValidator
from quorbit.protocol import GENESIS, Broadcast, SetTimer, genesis_certificate
from tests.consensus.stage import seat, vote
from tests.test_shown_commands import WALKTHROUGH

ROOT = Path(__file__).parent.parent
WALK, VARIANTS, DECLARATIONS = "writing-a-protocol.md", "variants.md", "reference/declarations.md"
FUZZING = "finding-bugs.md"
STARTER = ROOT / "quorbit/starter"
WITHOUT_SHRINKING = """
import sys
from quorbit.cli import main
from quorbit.commands import fuzz_findings
from quorbit.fuzz.steps.replay import replay
fuzz_findings.shrink_script = lambda script, _: (script, replay(script))
sys.exit(main(sys.argv[1:]))
"""


def blocks(language: str, page: str = WALK) -> list[str]:
    """The code blocks of a page in one language; without one it is an error that a command prints."""
    outside_walkthroughs = WALKTHROUGH.sub("", (ROOT / "docs" / page).read_text("utf-8"))
    found = re.findall(r"^```(\w*)[^\n]*\n(.*?)^```$", outside_walkthroughs, re.S | re.M)
    return [text for kind, text in found if kind == language]


def run(command: str, folder: Path) -> subprocess.CompletedProcess[str]:
    """A command of the walk, with this interpreter and this checkout."""
    program, _, arguments = command.partition(" ")
    module = {"quorbit": "quorbit.cli", "pytest": "pytest"}[program]
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    return subprocess.run(
        [sys.executable, "-m", module, *arguments.split()],
        cwd=folder, env=environment, capture_output=True, text=True, check=False,
    )  # fmt: skip


def test_the_code_that_is_shown_is_the_starters() -> None:
    method, declarations = blocks("python")
    for shown in (textwrap.indent(method, "    "), declarations):
        assert shown in (STARTER / "my_protocol.py").read_text(encoding="utf-8")


def test_the_starter_is_under_a_hundred_lines() -> None:
    assert (STARTER / "my_protocol.py").read_text(encoding="utf-8").count("\n") < 100


def test_authors_need_one_import_and_nothing_private() -> None:
    text = (STARTER / "my_protocol.py").read_text(encoding="utf-8")
    assert set(re.findall(r"^(?:from|import) (\S+)", text, re.MULTILINE)) == {"quorbit.protocol"}
    assert not re.search(r"\._[a-z]", text)


def test_that_import_is_quick_and_its_docstring_names_all_it_has() -> None:
    heavy = "import sys, quorbit.protocol; print({'numpy', 'pydantic', 'asyncio'} & set(sys.modules))"
    done = subprocess.run([sys.executable, "-c", heavy], cwd=ROOT, capture_output=True, text=True, check=True)
    assert done.stdout == "set()\n"
    assert protocol.__doc__ is not None
    assert set(re.findall(r"`(\w+)`", protocol.__doc__)) == set(protocol.__all__)


def test_the_entry_point_is_the_starters() -> None:
    (shown,) = blocks("toml", DECLARATIONS)
    starters = tomllib.loads((STARTER / "pyproject.toml").read_text(encoding="utf-8"))
    assert tomllib.loads(shown)["project"]["entry-points"] == starters["project"]["entry-points"]


@pytest.mark.validate
def test_the_commands_run_and_a_mistake_is_the_sentence_that_is_shown(tmp_path: Path) -> None:
    *commands, fuzz = "".join(blocks("sh")).splitlines()
    assert fuzz.startswith("quorbit fuzz "), "only this command, which takes a minute, is left out"
    printed = ""
    for command in commands:
        done = run(command, tmp_path)
        assert done.returncode == 0, done.stdout + done.stderr
        printed += done.stdout
    (answer,) = blocks("text")
    assert " ".join(answer.split()) in " ".join(printed.split())
    protocol = tmp_path / "my/my_protocol.py"
    text = protocol.read_text(encoding="utf-8")
    (change,) = blocks("diff")
    before, after = (line[1:] for line in change.splitlines())
    assert text.count(before) == 1
    protocol.write_text(text.replace(before, after), encoding="utf-8")
    done = run("quorbit run my/scenario.toml", tmp_path)
    (sentence,) = blocks("")
    assert (done.returncode, done.stdout, done.stderr) == (2, "", sentence)


@pytest.mark.validate
def test_the_fuzzer_finds_the_missing_lock_as_shown(tmp_path: Path) -> None:
    """Shrinking would take 20 CPU seconds. Without it, other replicas and blocks conflict."""
    (rule,) = re.findall(r"deleting\s`(.+?)`", (ROOT / "docs" / FUZZING).read_text("utf-8"))
    assert run("quorbit init my", tmp_path).returncode == 0
    file = tmp_path / "my/my_protocol.py"
    file.write_text(file.read_text("utf-8").replace(f" {rule}", ""), encoding="utf-8")
    words = ["fuzz", "my/scenario.toml", "--runs=1", "--twins=0", "--steps=2"]
    done = subprocess.run(
        [sys.executable, "-c", WITHOUT_SHRINKING, *words],
        cwd=tmp_path, env={**os.environ, "PYTHONPATH": str(ROOT)}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    (shown,) = blocks("text", FUZZING)
    printed, shown = (re.sub(r"replica \d has \w{8}", "a block", text) for text in (done.stderr, shown))
    assert (done.returncode, printed[-len(shown) :]) == (1, shown)
    again = run(re.search(r"repeat with: (.*)", shown)[1], tmp_path)
    assert (again.returncode, "agreement" in again.stdout + again.stderr) == (1, True)


@pytest.mark.validate
def test_a_scenario_that_the_fuzzer_saves_elsewhere_finds_the_protocol(tmp_path: Path) -> None:
    assert run("quorbit init my", tmp_path).returncode == 0
    tables = {
        "duration_blocks": 2,
        "consensus": {"protocol": "my_protocol:MyProtocol"},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 10},
    }
    campaign, trial = SimpleNamespace(protocol="mine", seed=1), SimpleNamespace(failed=(), sentences=())
    write_failure(campaign, Destination(tmp_path / "a/b", tmp_path / "my"), "found", 0, tables, trial)
    assert 'protocol_folder = "../../my"' in (tmp_path / "a/b/found.toml").read_text("utf-8")
    assert run("quorbit run a/b/found.toml", tmp_path).returncode == 0


def test_a_message_of_ones_own_is_as_short_as_shown() -> None:
    (shown,) = blocks("py", DECLARATIONS)
    names: dict[str, Any] = {}
    exec(compile(shown, "shown", "exec", dont_inherit=True), names)
    echo = names["Echo"](genesis_certificate("certify"))
    assert list(echo.certificates()) == [genesis_certificate("certify")]
    assert EffectValidator((names["Echo"],), 4).fault_in(Broadcast(echo)) is None


def test_a_group_is_made_as_shown() -> None:
    """Replica 7 starts, and hears a vote of replica 4."""
    *_, shown = blocks("py", VARIANTS)
    names: dict[str, Any] = {}
    exec(compile(shown, "shown", "exec", dont_inherit=True), names)
    replica = names["Shards"](seat(7, protocol.BftParameters(), 12))
    message = names["Said"](b"shard 1", vote("prepare", 0, GENESIS))
    assert {type(effect) for effect in replica.start({}, 0)} == {SetTimer}
    assert not replica.receive(4, message, 0)
    assert not replica.fire("another", 0)
    assert EffectValidator((names["Said"],), 12).fault_in(Broadcast(message, (4, 5, 6, 7))) is None


@pytest.mark.validate
def test_a_protocol_is_changed_as_shown(tmp_path: Path) -> None:
    """HotStuff takes seven delays, and three later leaders wait before a block is final."""
    shown, *_ = blocks("py", VARIANTS)
    (tmp_path / "patient.py").write_text(shown, encoding="utf-8")
    tables = {
        "duration_s": 2,
        "consensus": {"protocol": "patient:Patient"},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 10},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
    }
    finality = simulate(make_scenario(tables, folder=tmp_path)).consensus.finality_ms
    assert finality is not None
    assert finality.p50 == 7 * 10 + 3 * 20
    assert f"{HotStuff.__module__}:HotStuff" in run("quorbit protocols hotstuff", tmp_path).stdout


def test_the_scenario_opens_with_its_question() -> None:
    first, second, *_ = (STARTER / "scenario.toml").read_text(encoding="utf-8").splitlines()
    assert first.startswith("question = ")
    assert second.startswith("expectation = ")


def test_the_starters_have_the_default_network() -> None:
    files = list(STARTER.rglob("scenario.toml"))
    assert files
    for file in files:
        network = tomllib.loads(file.read_text(encoding="utf-8")).get("network", {})
        assert network.keys().isdisjoint({"model", "transport"}), file


def test_init_copies_all_that_the_starter_has() -> None:
    assert {path.name for path in STARTER.iterdir() if path.is_file()} == FILES.keys() | {"__init__.py"}
