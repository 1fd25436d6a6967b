"""Only `quorbit/migrations/` knows of releases. All other source describes today's product."""

import re

import pytest

from benchmarks.trees import ROOT
from tests.releases.folders import find

FOLDERS = ("quorbit", "consensus", "network", "node", "scenarios", "examples")
SUFFIXES = {".py", ".html", ".js", ".css", ".toml", ".md"}
OF_OTHER_PROGRAMS = {
    "node/applications/abci.py": "2.0.0",
    "quorbit/starter/pyproject.toml": "0.1.0",
}
"""Files in which the number of one of our releases is the version of something else."""
DATED = re.findall(r"^## (\d+\.\d+)\.\d+ ", (ROOT / "CHANGELOG.md").read_text(encoding="utf-8"), re.MULTILINE)
RELEASED = sorted({*DATED, *(archive.parent.name.rpartition(".")[0] for archive in find("stored.zip"))})
"""The first two numbers of each release. The changelog has at most the newest, which may not have a folder yet."""
_SERIES = "|".join(map(re.escape, RELEASED))
RELEASE = re.compile(rf"(?<![\w.@=-])(?:{_SERIES})\.0(?!\.?\w)|\b(?:Quorbit|[Rr]eleases?) (?:{_SERIES})(?!\.?\w)")


def named_releases(root):
    """Return the places below `root` that name a release. `quorbit/` has links to the other folders."""
    files = {file.resolve() for folder in FOLDERS for file in (root / folder).rglob("*") if file.suffix in SUFFIXES}
    found = []
    for file in sorted(files):
        name = file.relative_to(root.resolve()).as_posix()
        if not name.startswith("quorbit/migrations/"):
            releases = RELEASE.findall(file.read_text(encoding="utf-8"))
            found += [f"{name}: {each}" for each in releases if each != OF_OTHER_PROGRAMS.get(name)]
    return found


@pytest.mark.validate
def test_no_source_outside_the_migrations_names_a_release():
    assert named_releases(ROOT) == [], "move what reads old data to quorbit/migrations/, and describe today's product"


def test_a_named_release_is_found(tmp_path):
    sources = {
        "node/log.py": "# Logs of Quorbit 0.1 lack it.",
        "quorbit/migrations/rows.py": "# Rows of 1.0.0 lack it.",
        "quorbit/page.html": "Releases up to 1.10.0.",
        "scenarios/client.toml": 'address = "10.1.0.0"  # lodestar@1.5.0, every 1.5 s, release 1.55',
    }
    for name, text in sources.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text, encoding="utf-8")
    assert named_releases(tmp_path) == ["node/log.py: Quorbit 0.1", "quorbit/page.html: 1.10.0"]
