"""The walkthroughs and snippets of the manual: their commands run, their changes fit, and they show what is printed.

A walkthrough stands between `<!-- NAME: kept true by tests/test_walkthroughs.py -->` and `<!-- /NAME -->`, on any page,
and starts in an empty folder. A block says after its language what it is:

- `toml FILE` and `csv FILE` are files, and `diff FILE` changes one.
- `toml +FILE`, such as `toml +small_pbft.toml`, is a snippet that is added to that file, and stays there.
- `sh` has commands that succeed, and `sh 1` one with that exit code.
- `text` has what the last command printed, `text 1-3` these lines of it, `text warning` its warnings, and `text error`
  why it was refused.

`toml +EXAMPLE`, such as `toml +small_pbft`, is a snippet that is added to a new copy of that example. It may stand
anywhere in a guide, also outside a walkthrough.

A snippet is added as `docs/scenarios.md` tells the reader: keys before its first table go to the top of the file, and
its tables to the end. The scenario must then give a healthy run without a warning, in which a load gets through. To
replace a key, or to show a run that goes wrong, use `diff FILE` and show the output.

A plain `toml` block in a guide is a whole scenario, because nothing says what a part would be added to.

A walkthrough draws each picture that it shows. `QUORBIT_REWRITE=1 pytest -m validate tests/test_walkthroughs.py` writes
the `text` blocks and the pictures anew; `-k NAME` selects one walkthrough, and `-k "snippet and PAGE"` the snippets
that a page adds to examples. Then check the numbers in the page's sentences.
"""

import os
import re
import shutil
import textwrap
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from quorbit import load_scenario, simulate
from quorbit.cli import main
from tests.cases import SHARE
from tests.releases.forked_commands import command_server

ROOT = Path(__file__).parent.parent
GUIDES = {page: page.read_text(encoding="utf-8") for page in [ROOT / "README.md", *sorted(ROOT.glob("docs/*.md"))]}
OPENING = re.compile(r"^<!-- (\w+): kept true by tests/test_walkthroughs.py -->$", re.MULTILINE)
PAGES = {name: page for page, text in GUIDES.items() for name in OPENING.findall(text)}
"""The page of each walkthrough."""
EXAMPLES = {"chainless": ROOT / "examples/snowflake", "own_values": ROOT / "examples/reputation"}
"""The walkthroughs that start in the folder of an example, instead of an empty one."""
SHOWS_ALL_WARNINGS = {"first_hour"}
"""A newcomer cannot tell which warnings matter, so these get only those that the page explains."""
REWRITE = bool(os.environ.get("QUORBIT_REWRITE"))
COLUMNS = 100
BLOCK = re.compile(r"^```(\w+) ?(\S*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
PICTURE = re.compile(r"\]\(pictures/(\S+)\)")
SNIPPETS = [
    pytest.param(example, text, id=f"{page.stem}-{number}")
    for page, guide in GUIDES.items()
    for number, (example, text) in enumerate(re.findall(r"^```toml \+([\w/]+)\n(.*?)^```$", guide, re.S | re.M), 1)
]
"""The snippets that are added to a new copy of an example."""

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


def add(file: Path, snippet: str) -> None:
    """Put a snippet's first keys at the top of a scenario, where they belong to no table, and its tables at the end."""
    keys, *tables = re.split(r"^(?=\[)", snippet, maxsplit=1, flags=re.MULTILINE)
    file.write_text("\n".join([keys + file.read_text(encoding="utf-8"), *tables]), encoding="utf-8")


def assert_healthy(file: Path) -> None:
    result = simulate(load_scenario(file))
    assert (result.ok, result.outcome.kind, list(result.warnings)) == (True, "healthy", []), result.answer
    if result.scenario.client or result.scenario.workload.transactions_per_s:
        assert result.consensus.transactions_per_s, result.answer


def adds_to_a_file(block: re.Match[str]) -> bool:
    return block[1] == "toml" and block[2].startswith("+") and block[2].endswith(".toml")


def shown(stdout: str, stderr: str, which: str) -> str:
    """Some lines of what a command printed, without those that hang on the machine."""
    if which == "warning":
        warnings = [line for line in stderr.splitlines() if line.startswith("warning: ")]
        assert warnings
        return "".join(textwrap.fill(warning, COLUMNS) + "\n" for warning in warnings)
    if which == "error":
        return "".join(textwrap.fill(line, COLUMNS) + "\n" for line in stderr.splitlines())
    lines = [line.rstrip() for line in stdout.splitlines() if not line.startswith((" Engine ", " Digest "))]
    first, _, last = which.partition("-")
    return "\n".join(lines[int(first) - 1 : int(last or first)] if which else lines).strip("\n") + "\n"


def edits(walkthrough: str, folder: Path) -> Iterator[re.Match[str]]:
    """Go through the blocks of a walkthrough, and carry out those that write files."""
    for block in BLOCK.finditer(walkthrough):
        language, name, text = block.groups()
        if adds_to_a_file(block):
            add(folder / name[1:], text)
        elif language in ("csv", "toml") and not name.startswith("+"):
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
        elif adds_to_a_file(block):
            assert_healthy(folder / detail[1:])
        elif language == "text" and not shortened:
            parts += [walkthrough[copied : block.start(3)], shown(stdout, stderr, detail)]
            copied = block.end(3)
    assert parts, "a walkthrough shows some output"
    return "".join([*parts, walkthrough[copied:]]), warnings


def test_after_each_change_of_the_first_hour_the_scenario_loads(tmp_path: Path) -> None:
    file = Path(shutil.copy(ROOT / "scenarios/small_pbft.toml", tmp_path))
    blocks = edits(read_walkthrough("first_hour"), tmp_path)
    faults = [len(load_scenario(file).fault) for block in blocks if block[1] == "sh"]
    assert (faults[0], faults[-1]) == (0, 1)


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


def test_each_walkthrough_has_a_name_of_its_own() -> None:
    assert [name for text in GUIDES.values() for name in OPENING.findall(text)] == list(PAGES)


@pytest.mark.validate
@pytest.mark.parametrize(("example", "snippet"), SNIPPETS)
def test_a_snippet_gives_a_healthy_run(example: str, snippet: str, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert main(["scenarios", "--copy", example]) == 0
    file = tmp_path / f"{Path(example).name}.toml"
    add(file, snippet)
    assert_healthy(file)


@pytest.mark.parametrize("page", GUIDES, ids=lambda page: page.stem)
def test_each_snippet_names_its_scenario(page: Path) -> None:
    """Only a walkthrough has files, and a plain block says who takes part, as a whole scenario does."""
    text = GUIDES[page]
    for name in OPENING.findall(text):
        text = text.replace(read_walkthrough(name), "")
    blocks = [block for block in BLOCK.finditer(text) if block[1] == "toml"]
    assert [block[2] for block in blocks if block[2].endswith(".toml")] == []
    plain = [block[3] for block in blocks if not block[2]]
    assert [each for each in plain if tomllib.loads(each).keys().isdisjoint({"committee", "chain", "study"})] == []
