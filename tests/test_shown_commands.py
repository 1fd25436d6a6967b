"""Every command that a page shows is one that `quorbit` understands, and works after those that precede it there."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
import typer

from quorbit.cli import FILES, command, main, spread_options
from quorbit.commands import run, study_runner
from quorbit.example_menu import example_names, shipped_study

ROOT = Path(__file__).parent.parent
PAGES = sorted([*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")])
TAKE_EXAMPLES = {"run", "sky", "bound", "sweep", "emulate", "serve"}
BLOCK = re.compile(r"^```.*?^```$", re.DOTALL | re.MULTILINE)


def typed(page: Path) -> Iterator[str]:
    """The commands in blocks, whole as somebody types them; not those in a table of what something costs."""
    for block in BLOCK.findall(page.read_text(encoding="utf-8")):
        yield from re.findall(r"^(?:\$ )?(quorbit .*)$", block.replace("\\\n", " "), re.MULTILINE)


def mentioned(page: Path) -> Iterator[str]:
    """The commands in sentences, which may leave out what comes after an option."""
    yield from re.findall(r"`(quorbit\s[^`…]+)`", BLOCK.sub("", page.read_text(encoding="utf-8")))


def mistake(line: str) -> str:
    """What `quorbit` would object to in a command line, which is only read."""
    _, name, *words = spread_options(shlex.split(line, comments=True))
    assert name in FILES or name in ("--help", "--version", "--install-completion"), line
    if name in TAKE_EXAMPLES and words and re.fullmatch(r"(?!runs/|studies/)[a-z][\w/]*", words[0]):
        assert words[0] in example_names() or shipped_study(Path(words[0])), line
    if name in FILES:
        try:
            command(name).make_context(name, list(words))
        except typer.TyperException as error:
            return str(error)
    return ""


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_commands_are_understood(page: Path) -> None:
    for line in typed(page):
        assert not mistake(line), line
    for line in mentioned(page):
        assert re.match("$|Missing parameter|Option .* requires an argument", mistake(line)), line


WALKTHROUGH = re.compile(r"^<!-- (\w+): kept true by tests/test_walkthroughs.py -->.*?^<!-- /\1 -->", re.S | re.M)
READS = re.compile(r"quorbit (plot|report|trace|view|export|\w+ (runs|studies)/)")
NEEDS_MORE = re.compile(r"quorbit (emulate|serve|node|transfer|balance|fuzz) |.*://|.*neighbours\.csv")
"""Commands that need a server, a cluster or another program, or that only take time. Their features' tests run them."""
ASSUMED = {
    "README.md": ["cp scenarios/small_pbft.toml small.toml"],
    "docs/reference/commands.md": ["quorbit run smoke"],
    "docs/recipes.md": ["cp benchmarks/orbit_miners.toml ."],
}
"""What a page's sentences or its walkthrough have the reader do first."""


class Accepted(BaseException):
    """A command has accepted its input, and would now simulate."""


def stop(*_):
    raise Accepted


def script(page: str) -> list[str]:
    """The commands of a page that no walkthrough runs, in order."""
    text = WALKTHROUGH.sub("", (ROOT / page).read_text(encoding="utf-8")).replace("\\\n", " ")
    lines = re.findall(r"^(?:\$ )?((?:quorbit|cd) .*)$", "\n".join(BLOCK.findall(text)), re.MULTILINE)
    return [line for line in lines if not NEEDS_MORE.match(line)]


NEEDS_GO = "docs/any-language.md"
SCRIPTED = [name for page in PAGES if script(name := page.relative_to(ROOT).as_posix()) and name != NEEDS_GO]
SCRIPTED.append("examples/groups/README.md")
LONG = {"docs/few-satellites.md"}


def follow(page: str) -> None:
    """Run a page's commands. A simulation that no later one reads ends once its files, keys and values are accepted."""
    lines = [*ASSUMED.get(page, ()), *script(page)]
    for number, line in enumerate(lines):
        program, *words = (word for word in shlex.split(line, comments=True) if word != "--open")
        if program != "quorbit":
            {"cd": os.chdir, "cp": shutil.copy}[program](*words)
            continue
        if words[0] in ("sweep", "compare") and "--repeat" not in words:
            words += ["--repeat", "1"]
        with pytest.MonkeyPatch.context() as patch, suppress(Accepted):
            if not any(map(READS.match, lines[number:])):
                patch.setattr(run, "check_run_folder", stop)
                patch.setattr(study_runner, "_choose_executor", stop)
            assert main(words) == 0, line


@pytest.mark.validate
@pytest.mark.parametrize("page", SCRIPTED)
@pytest.mark.ci_cases(*(page for page in SCRIPTED if page not in LONG))
def test_commands_work_in_the_order_of_their_page(page: str, tmp_path: Path) -> None:
    """A new process follows the page, because other tests have imported protocols of the same names."""
    for folder in ("benchmarks", "examples", "scenarios"):
        shutil.copytree(ROOT / folder, tmp_path / folder)
    command = [sys.executable, "-c", f"from {__name__} import follow; follow({page!r})"]
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_the_help_begins_with_the_demo_and_a_run_on_nodes(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--help"]) == 0
    demo, on_nodes = re.findall(r"^ +(quorbit .*?)  ", capsys.readouterr().out, re.MULTILINE)
    assert demo == "quorbit demo"
    assert on_nodes.endswith(" --bus mqtt")
    assert not mistake(on_nodes)
