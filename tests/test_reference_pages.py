"""The generated pages on options and on the Python API are current, and have all that a release has promised.

`QUORBIT_REWRITE=1 pytest tests/test_reference_pages.py` writes them anew.
"""

import os
import re
from pathlib import Path

import pytest

from docs.generators.api import applications_markdown, attacks_markdown, protocols_markdown, runs_markdown
from docs.generators.options import options_markdown
from tests.releases.folders import INTERFACE
from tests.releases.public_surface import promises

REFERENCE = Path(__file__).parents[1] / "docs/reference"
PAGES = {
    "quorbit": "api.md",
    "quorbit.protocol": "api-protocol.md",
    "quorbit.application": "api-application.md",
    "quorbit.adversary": "api-adversary.md",
}
OTHER_HEADINGS = {
    "result.plot": ("api.md", "The figures of a run"),
    "an observer's envelope": ("api.md", "The envelope of a message"),
    "a ChainReplica's self.tree": ("api-protocol.md", "The tree of blocks"),
    "a Raft": ("api-protocol.md", "Built-in protocols as base classes"),
    "quorbit.__version__": ("api.md", "The version"),
}


@pytest.mark.validate
@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("options.md", options_markdown),
        ("api.md", runs_markdown),
        ("api-protocol.md", protocols_markdown),
        ("api-application.md", applications_markdown),
        ("api-adversary.md", attacks_markdown),
    ],
)
def test_a_page_is_what_the_code_says(file, text):
    if os.environ.get("QUORBIT_REWRITE"):
        (REFERENCE / file).write_text(text(), encoding="utf-8")
    assert (REFERENCE / file).read_text(encoding="utf-8") == text()


@pytest.fixture(scope="module")
def promised():
    files = [INTERFACE / "surface.txt", INTERFACE / "next.txt"]
    return {promise for file in files for promise in promises(file.read_text(encoding="utf-8"))}


@pytest.fixture(scope="module")
def sections():
    """The text of each section by page and heading. That of a class includes those of its bases."""
    found = {}
    for file in [*PAGES.values(), "options.md"]:
        for section in re.split(r"^#+ ", (REFERENCE / file).read_text(encoding="utf-8"), flags=re.MULTILINE):
            heading, _, text = section.partition("\n")
            found[file, heading.strip("`")] = text

    def with_bases(file, heading):
        bases = re.findall(r"It is a subclass of \[`(\w+)`", found[file, heading])
        return found[file, heading] + "".join(with_bases(file, base) for base in bases)

    return {place: with_bases(*place) for place in found}


def place_of(title):
    """The page and the heading for a title of the public surface, or None if it is not about Python."""
    module, _, name = title.replace("a ", "quorbit.protocol.", title.endswith("Replica")).rpartition(".")
    return OTHER_HEADINGS.get(title) or ((PAGES[module], name) if module in PAGES else None)


def test_every_promised_name_is_on_a_page(promised, sections):
    keys = "".join((REFERENCE / file).read_text(encoding="utf-8") for file in ("scenario.md", "metrics.md"))
    wanted = {
        (place, member[1] if (member := re.match(r"(?:self\.|\.)(\w+)|(?=\w+\(\)$)", line)) else None)
        for title, line in promised
        if (place := place_of(title))
    } | {(place_of(title), line.removesuffix("()")) for title, line in promised if title == "result.plot"}
    assert len(wanted) > 500
    assert [place for place, _ in wanted if place not in sections] == []
    texts = sections | {("api.md", name): sections["api.md", name] + keys for name in ("Scenario", "Result")}
    assert [
        (place, name) for place, name in wanted if name and not re.search(rf"`(@\w+ )*{name}\b", texts[place])
    ] == []


def test_every_promised_option_is_on_the_page(promised, sections):
    wanted = {
        (title.partition(" ")[2] or "Options of every command", re.match(r"[\w-]+", line)[0])
        for title, line in promised
        if re.fullmatch(r"quorbit( \w+)?", title) and line.startswith("-")
    }
    assert len(wanted) > 100
    rows = {name: re.findall(r"^\| `(.*?)` \| \w", sections["options.md", name], re.MULTILINE) for name, _ in wanted}
    assert [(name, option) for name, option in wanted if option not in re.split("[ ,`]", " ".join(rows[name]))] == []


def test_every_name_and_method_has_a_description(sections):
    """Only a field may go without, where its name or its class says all."""
    for (file, heading), text in sections.items():
        if file != "options.md":
            assert re.findall(r"^- `(?:@\w+ )*\w+\(.*`$", text, re.MULTILINE) == [], heading
            assert not text.strip().endswith("```") or text.count("```") > 2, heading
