"""The first hour of a newcomer: its commands run, its changes fit, and what it shows is what they print.

A block says after its language what it is: `diff FILE` changes a file and `csv FILE` is one. `text LINES`, such as
`text 1-3`, has these lines of what the last command printed, and `text warning` what it warned of.
`QUORBIT_REWRITE=1 pytest -m validate tests/test_first_hour.py` writes these blocks and the page's figure anew.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorbit import load_scenario

ROOT = Path(__file__).parent.parent
PAGE = ROOT / "docs/first-hour.md"
FIGURE = ROOT / "docs/pictures/first_hour.svg"
REWRITE = bool(os.environ.get("QUORBIT_REWRITE"))
COLUMNS = 100
BLOCK = re.compile(r"^```(\w+) ?(\S*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)


def run(command: str, folder: Path) -> subprocess.CompletedProcess[str]:
    """A command of the page, with this interpreter and this checkout."""
    program, *words = command.split()
    assert program == "quorbit"
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "COLUMNS": str(COLUMNS)}
    done = subprocess.run(
        [sys.executable, "-m", "quorbit", *words],
        cwd=folder, env=environment, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    return done


def change(file: Path, difference: str) -> None:
    """Carry out a change; what it replaces is there once."""
    lines = difference.splitlines(keepends=True)
    before, after = ("".join(line[1:] for line in lines if line[0] in signs) for signs in (" -", " +"))
    text = file.read_text(encoding="utf-8")
    assert text.count(before) == 1, before
    file.write_text(text.replace(before, after), encoding="utf-8")


def shown(done: subprocess.CompletedProcess[str], which: str) -> str:
    """Some lines of what a command printed, without those that hang on the machine."""
    if which == "warning":
        warnings = [line for line in done.stderr.splitlines() if line.startswith("warning: ")]
        assert warnings
        return "".join(textwrap.fill(warning, COLUMNS) + "\n" for warning in warnings)
    lines = [line.rstrip() for line in done.stdout.splitlines() if not line.startswith((" Engine ", " Digest "))]
    first, _, last = which.partition("-")
    return "\n".join(lines[int(first) - 1 : int(last or first)] if which else lines).strip("\n") + "\n"


def edits(page: str, folder: Path) -> Iterator[re.Match[str]]:
    """Go through the blocks of the page, and carry out those that write files."""
    for block in BLOCK.finditer(page):
        language, name, text = block.groups()
        if language == "csv":
            (folder / name).write_text(text, encoding="utf-8")
        elif language == "diff":
            change(folder / name, text)
        yield block


def test_after_each_change_the_scenario_loads(tmp_path: Path) -> None:
    shutil.copy(ROOT / "scenarios/smoke.toml", tmp_path)
    members = []
    for block in edits(PAGE.read_text(encoding="utf-8"), tmp_path):
        if block[1] == "sh":
            scenario = load_scenario(str(tmp_path / "smoke.toml"))
            members.append((len(scenario.committee), len(scenario.ground_station), len(scenario.fault)))
    assert (members[0], members[-1]) == ((1, 0, 0), (2, 10, 1))


@pytest.mark.validate
@pytest.mark.timeout(900)
def test_the_commands_print_what_is_shown(tmp_path: Path) -> None:
    page = PAGE.read_text(encoding="utf-8")
    expected = page
    for block in edits(page, tmp_path):
        language, which, text = block.groups()
        if language == "sh":
            for command in text.splitlines():
                done = run(command, tmp_path)
        elif language == "text":
            now = block[0].removesuffix(f"{text}```") + shown(done, which) + "```"
            expected = expected.replace(block[0], now, 1)
    assert (tmp_path / "first_hour.svg").stat().st_size > 1000
    if REWRITE:
        PAGE.write_text(expected, encoding="utf-8")
        shutil.copy(tmp_path / "first_hour.svg", FIGURE)
    assert PAGE.read_text(encoding="utf-8") == expected
