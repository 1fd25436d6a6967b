"""Each mistake in a scenario is found, at its line and key; what is said of it is for people to judge.

`QUORBIT_REWRITE=1 pytest tests/scenario/test_mistakes.py` writes down in `mistakes.txt` what is said now.
"""

import os
import re
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

import pytest

from quorbit.scenario import load_scenario
from tests.scenario.mistakes import BREAKABLE, mistakes, told

PAGE = Path(__file__).parent / "mistakes.txt"


def place(problem: str) -> str:
    """Line and key: `18 shell[0].planes` of `18: shell[0].planes = 0: must be at least 1`."""
    found = re.match(r"--set .+?(?=: )|(\d+: )?[^\s:=]+", problem)
    assert found is not None, problem
    return found[0] if problem.startswith("--set") else found[0].replace(": ", " ")


@pytest.mark.parametrize(("name", "old", "new", "places"), [*mistakes()])
def test_each_mistake_is_found(tmp_path: Path, name: str, old: str, new: str, places: tuple[str, ...]) -> None:
    assert tuple(map(place, told(tmp_path, name, old, new))) == places


@pytest.mark.parametrize("name", [name for name, scenario in BREAKABLE.items() if scenario.text])
def test_the_scenarios_that_are_broken_here_are_right(tmp_path: Path, name: str) -> None:
    for file, text in {**BREAKABLE[name].files, "s.toml": BREAKABLE[name].text}.items():
        (tmp_path / file).write_text(text, encoding="utf-8")
    assert load_scenario(tmp_path / "s.toml").committee


def page(folder: Path) -> Iterator[str]:
    """What goes, what comes instead, and what is said to it, for each mistake."""
    yield "What wrong scenarios are told, as `QUORBIT_REWRITE=1 pytest tests/scenario/test_mistakes.py` writes it down."
    for name, each in groupby(mistakes(), key=lambda mistake: mistake[0]):
        yield f"\n\n{name}\n{'=' * len(name)}"
        for _, old, new, _ in each:
            yield ""
            if old == "--set":
                yield f"--set {new}"
            else:
                yield from (f"- {line}" for line in old.splitlines())
                yield from (f"+ {line}" for line in new.splitlines())
            yield from (f"    {sentence}" for sentence in told(folder, name, old, new))


def test_they_are_told_what_stands_on_the_page(tmp_path: Path) -> None:
    now = "\n".join(page(tmp_path)) + "\n"
    if os.environ.get("QUORBIT_REWRITE"):
        PAGE.write_text(now, encoding="utf-8")
    assert PAGE.read_text(encoding="utf-8") == now
