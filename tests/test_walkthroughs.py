"""The walkthroughs of the manual: their commands run, their changes fit, and what they show is what is printed.

A walkthrough stands between two comments with its name, and starts in an empty folder. A block says after its language
what it is:

- `toml FILE` and `csv FILE` are files, and `diff FILE` changes one.
- `sh` has commands that succeed, and `sh 1` one with that exit code.
- `text` has what the last command printed, `text 1-3` these lines of it, and `text warning` its warnings.

A walkthrough draws each picture that it shows. `QUORBIT_REWRITE=1 pytest -m validate tests/test_walkthroughs.py` writes
the `text` blocks and the pictures anew; `-k NAME` selects one walkthrough. Then check the numbers in its sentences.
"""

from __future__ import annotations

import os
import re
import shutil
import textwrap
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from quorbit import load_scenario
from tests.cases import SHARE
from tests.releases.forked_commands import command_server

ROOT = Path(__file__).parent.parent
PAGES = {
    "first_hour": ROOT / "docs/first-hour.md",
    "own_scenario": ROOT / "docs/scenarios.md",
    "forks": ROOT / "docs/forks.md",
    "own_chain": ROOT / "docs/moving-to-orbit.md",
    "timing": ROOT / "docs/recipes.md",
    "fault_bound": ROOT / "docs/recipes.md",
    "commit_wait": ROOT / "docs/recipes.md",
    "execution": ROOT / "docs/recipes.md",
    "chainless": ROOT / "docs/recipes.md",
    "study_chart": ROOT / "docs/study-metrics.md",
    "leader_crash": ROOT / "docs/faults.md",
    "redial": ROOT / "docs/reconnecting.md",
    "etcd_knee": ROOT / "docs/saturation.md",
}
"""The page of each walkthrough."""
EXAMPLES = {"chainless": ROOT / "examples/snowflake"}
"""The walkthroughs that start in the folder of an example, instead of an empty one."""
SHOWS_ALL_WARNINGS = {"first_hour"}
"""A newcomer cannot tell which warnings matter, so these get only those that the page explains."""
REWRITE = bool(os.environ.get("QUORBIT_REWRITE"))
COLUMNS = 100
BLOCK = re.compile(r"^```(\w+) ?(\S*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
PICTURE = re.compile(r"\]\(pictures/(\S+)\)")

Run = Callable[[str], tuple[int, str, str]]


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Run]:
    """Run a command of this checkout in `tmp_path`, and return its exit code, stdout and stderr."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("COLUMNS", str(COLUMNS))
    with command_server() as request:
        yield request


def read_walkthrough(name: str) -> str:
    marked = rf"^<!-- {name}: kept true by tests/test_walkthroughs.py -->\n(.*?)^<!-- /{name} -->$"
    (text,) = re.findall(marked, PAGES[name].read_text(encoding="utf-8"), re.DOTALL | re.MULTILINE)
    return text


def change(file: Path, difference: str) -> None:
    """Carry out a change; what it replaces is there once."""
    lines = difference.splitlines(keepends=True)
    before, after = ("".join(line[1:] for line in lines if line[0] in signs) for signs in (" -", " +"))
    text = file.read_text(encoding="utf-8")
    assert text.count(before) == 1, before
    file.write_text(text.replace(before, after), encoding="utf-8")


def shown(stdout: str, stderr: str, which: str) -> str:
    """Some lines of what a command printed, without those that hang on the machine."""
    if which == "warning":
        warnings = [line for line in stderr.splitlines() if line.startswith("warning: ")]
        assert warnings
        return "".join(textwrap.fill(warning, COLUMNS) + "\n" for warning in warnings)
    lines = [line.rstrip() for line in stdout.splitlines() if not line.startswith((" Engine ", " Digest "))]
    first, _, last = which.partition("-")
    return "\n".join(lines[int(first) - 1 : int(last or first)] if which else lines).strip("\n") + "\n"


def edits(walkthrough: str, folder: Path) -> Iterator[re.Match[str]]:
    """Go through the blocks of a walkthrough, and carry out those that write files."""
    for block in BLOCK.finditer(walkthrough):
        language, name, text = block.groups()
        if language in ("csv", "toml"):
            (folder / name).write_text(text, encoding="utf-8")
        elif language == "diff":
            change(folder / name, text)
        yield block


def follow(walkthrough: str, folder: Path, run: Run) -> tuple[str, list[str]]:
    """Do what a walkthrough says, and return it with today's output in its `text` blocks, and all warnings."""
    parts, copied, warnings = [], 0, []
    for block in edits(walkthrough, folder):
        language, detail, text = block.groups()
        if language == "sh":
            for command in text.replace("\\\n", " ").splitlines():
                assert command.startswith("quorbit ")
                shortened = SHARE < 1 and "--sensitivity" in command  # CI checks only that such a long study runs
                code, stdout, stderr = run(f"{command} --repeat 1" if shortened else command)
                assert code == int(detail or 0), stdout + stderr
                warnings += re.findall(r"^warning: .*", stderr, re.MULTILINE)
        elif language == "text" and not shortened:
            parts += [walkthrough[copied : block.start(3)], shown(stdout, stderr, detail)]
            copied = block.end(3)
    assert parts, "a walkthrough shows some output"
    return "".join([*parts, walkthrough[copied:]]), warnings


def test_after_each_change_of_the_first_hour_the_scenario_loads(tmp_path: Path) -> None:
    shutil.copy(ROOT / "scenarios/smoke.toml", tmp_path)
    members = []
    for block in edits(read_walkthrough("first_hour"), tmp_path):
        if block[1] == "sh":
            scenario = load_scenario(str(tmp_path / "smoke.toml"))
            members.append((len(scenario.committee), len(scenario.ground_station), len(scenario.fault)))
    assert (members[0], members[-1]) == ((1, 0, 0), (2, 10, 1))


@pytest.mark.validate
@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", PAGES)
@pytest.mark.ci_cases("first_hour", "own_scenario", "leader_crash", "chainless")
def test_the_commands_print_what_is_shown(name: str, tmp_path: Path, run: Run) -> None:
    walkthrough = read_walkthrough(name)
    if name in EXAMPLES:
        shutil.copytree(EXAMPLES[name], tmp_path, dirs_exist_ok=True)
    expected, warnings = follow(walkthrough, tmp_path, run)
    pictures = [tmp_path / file for file in PICTURE.findall(walkthrough)]
    assert all(picture.stat().st_size > 1000 for picture in pictures)
    if REWRITE:
        page = PAGES[name].read_text(encoding="utf-8")
        PAGES[name].write_text(page.replace(walkthrough, expected), encoding="utf-8")
        for picture in pictures:
            shutil.copy(picture, ROOT / "docs/pictures")
    assert read_walkthrough(name) == expected
    if name in SHOWS_ALL_WARNINGS:
        assert [each for each in warnings if textwrap.fill(each, COLUMNS) not in expected] == []
