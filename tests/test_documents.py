"""Documents that the code prints are what the code would print today.

`QUORBIT_REWRITE=1 pytest tests/test_documents.py` writes them anew.
"""

import os
import re
import tomllib
from collections.abc import Callable
from contextlib import chdir, redirect_stdout
from functools import partial
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import fill

import pytest
from rich.console import Console

from docs.generators.metrics import metrics_markdown
from docs.generators.scenario import scenario_markdown
from quorbit import load_scenario, simulate
from quorbit.cli import main
from quorbit.example_menu import Example
from quorbit.report.summary import render_summary
from quorbit.result.model import Result
from tests.cases import validated

ROOT = Path(__file__).parent.parent
REWRITE = bool(os.environ.get("QUORBIT_REWRITE"))
COLUMNS = 100


def printed(result: Result) -> str:
    """What `quorbit run` prints, but for what hangs on the machine: its speed, and the last bits of a cosine."""
    text = StringIO()
    Console(file=text, width=COLUMNS).print(render_summary(result))
    lines = [line.rstrip() for line in text.getvalue().splitlines()]
    return "\n".join(line for line in lines if not line.startswith((" Engine ", " Digest ")))


def demo() -> str:
    """Run `quorbit demo`, check its report, and return the verdict and the table that it prints."""
    with TemporaryDirectory() as folder, redirect_stdout(StringIO()) as output:
        assert main(["demo", "--no-nodes", "--out", folder]) == 0
        *lines, file = (line.rstrip() for line in output.getvalue().splitlines())
        sentences, table, notes, following = "\n".join(lines).split("\n\n")
        page = Path(file).read_text(encoding="utf-8")
    assert page.index("is faster than") < page.index("<iframe") < page.index("<svg", page.index("</iframe>"))
    assert "committee.0" not in page.partition("<details>")[0]
    assert following.count("  quorbit ") == 4
    return f"```\n{sentences}\n\n{table}\n\n{fill(notes, COLUMNS)}\n```"


def source(example: str) -> str:
    """Return an example's file, without the question and the expectation that precede its title."""
    text = Example(example).file.read_text(encoding="utf-8")
    return f"```toml\n{text[text.index('title = ') :]}```"


def answer() -> str:
    """Run the README's scenario and return the summary's answer and table."""
    headline, table, *_ = printed(simulate(load_scenario("small_pbft"))).split("\n\n")
    return f"```\n{headline}\n\n{table}\n```"


def row(example: str, label: str, **changes: object) -> str:
    """Run an example, and return the row of its summary that has this label, with the lines that continue it."""
    summary = printed(simulate(load_scenario(example, set=changes)))
    (lines,) = re.findall(rf"^ {label} .*(?:\n  .*)*", summary, re.MULTILINE)
    return f"```text\n{lines}\n```"


def output_of(command: str, paragraphs: int) -> str:
    """Run a command in an empty folder, and return the first paragraphs that it prints."""
    with TemporaryDirectory() as folder, chdir(folder), redirect_stdout(StringIO()) as output:
        assert main(command.split()) == 0
    text = "\n".join(line.rstrip() for line in output.getvalue().splitlines())
    return "\n".join(["```text", "\n\n".join(text.split("\n\n")[:paragraphs]), "```"])


SWEEP = "sweep small_pbft --vary consensus.protocol=pbft,hotstuff --repeat 3 --workers 1"
OUTPUTS = [
    ("docs/applications.md", "ledger", partial(row, "ledger", "Application")),
    ("docs/variants.md", "tiers", partial(row, str(ROOT / "examples/groups/tiers.toml"), "Traffic")),
    ("docs/studies.md", "sweep", partial(output_of, SWEEP, 2)),
    ("docs/few-satellites.md", "booked_passes", partial(output_of, "run booked_passes", 1)),
    ("docs/real-chains.md", "bitcoin", partial(output_of, "run bitcoin", 1)),
    ("docs/protocols.md", "list", partial(output_of, "protocols", 1)),
]


def decision() -> str:
    """How PBFT decides on its first block: the lines of the first script up to that commit."""
    script = (ROOT / "tests/consensus/interactions/pbft.txt").read_text(encoding="utf-8")
    lines = script.split("----\n")[1].splitlines()
    end = next(number for number, line in enumerate(lines, 1) if "commit b1" in line and "vote to" not in line)
    return "\n".join(["```", *lines[:end], "```"])


@pytest.mark.parametrize(
    ("file", "name", "text"),
    [
        *validated([("docs/claims.md", "demo", demo), ("README.md", "answer", answer)]),
        *validated(OUTPUTS),
        ("docs/reference/protocols.md", "decision", decision),
        ("README.md", "small_pbft", partial(source, "small_pbft")),
        ("docs/network.md", "large_blocks", partial(source, "large_blocks")),
        ("docs/forks.md", "starlink_miners", partial(source, "starlink_miners")),
        ("docs/scenarios.md", "sample", partial(source, "sample")),
        ("docs/scenarios.md", "small_pbft", partial(source, "small_pbft")),
    ],
)
@pytest.mark.cross_check
@pytest.mark.ci_cases("README.md-*", "docs/claims.md-*", "docs/applications.md-*")
def test_documents_show_what_the_code_prints(file: str, name: str, text: Callable[[], str]) -> None:
    document = ROOT / file
    block = re.compile(rf"(<!-- {name}:[^\n]*-->\n).*?(<!-- /{name} -->)", re.DOTALL)
    now = document.read_text(encoding="utf-8")
    expected, found = block.subn(lambda match: f"{match[1]}{text()}\n{match[2]}", now)
    assert found == 1
    if REWRITE:
        document.write_text(expected, encoding="utf-8")
    assert document.read_text(encoding="utf-8") == expected


@pytest.mark.parametrize(("file", "text"), [("metrics.md", metrics_markdown), ("scenario.md", scenario_markdown)])
def test_the_references_are_what_the_code_prints(file: str, text: Callable[[], str]) -> None:
    document = ROOT / "docs/reference" / file
    if REWRITE:
        document.write_text(text(), encoding="utf-8")
    assert document.read_text(encoding="utf-8") == text()


def test_the_table_of_published_experiments_has_the_values_that_their_runs_are_held_to() -> None:
    page = (ROOT / "docs/trust.md").read_text(encoding="utf-8")
    rows = re.findall(r"\| `(\w+)` \| ([\d.]+)(?: ms| %)? \| ([\d.]+)", page.replace(",", ""))
    shown = {name: (float(theirs), float(ours)) for name, theirs, ours in rows}
    files = {file.stem: tomllib.loads(file.read_text("utf-8")) for file in (ROOT / "scenarios/papers").glob("*.toml")}
    published = {name: tables["published"] for name, tables in files.items() if "published" in tables}
    due = {name: each for name, each in published.items() if each.get("target", True) or name in shown}
    assert shown == {name: (each["value"], each["ours"]) for name, each in due.items()} != {}
