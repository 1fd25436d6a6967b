"""Runs and times commands with the code of the working tree or of an earlier commit, and the same libraries."""

import json
import os
import platform
import re
import resource
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]


def timed(command: Sequence[str], folder: Path, environment: Mapping[str, str] | None = None) -> tuple[str, float]:
    """Run `command` in `folder`, and return its output and the CPU seconds of all its threads and children."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run(command, cwd=folder, env=environment, check=True, capture_output=True, text=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return done.stdout, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _git(folder: Path, *words: str) -> str:
    return timed(["git", *words], folder)[0].strip()


@dataclass(frozen=True)
class Tree:
    """A checkout of Quorbit."""

    root: Path

    @property
    def commit(self) -> str:
        changed = _git(self.root, "status", "--porcelain", "--untracked-files=no", "--", ":!*.md")
        return _git(self.root, "rev-parse", "--short=8", "HEAD") + (" with changes" if changed else "")

    @property
    def environment(self) -> dict[str, str]:
        """The variables with which Python imports this tree, whichever is installed, and keeps its bytecode."""
        return os.environ | {"PYTHONPATH": str(self.root), "PYTHONDONTWRITEBYTECODE": ""}

    def without_reruns(self, command: str) -> list[str]:
        """Return the options that turn off a command's reruns. It has none in some releases."""
        usage, _ = self.python("-m", "quorbit", command, "--help")
        return ["--no-cross-check"] if "--no-cross-check" in usage else []

    def python(self, *words: str, folder: Path | None = None) -> tuple[str, float]:
        """Run Python, and return its output and CPU seconds."""
        return timed([sys.executable, *words], folder or self.root, self.environment)

    def compile(self) -> None:
        """Write the bytecode, which the first timed command would otherwise pay for."""
        self.python("-m", "compileall", "-qq", "quorbit", "consensus", "network", "node", "benchmarks")

    def measure(self, module: str) -> dict[str, float]:
        """Run this tree's own version of a benchmark that calls internal functions."""
        printed, _ = self.python("-c", f"import json, benchmarks.{module} as it; print(json.dumps(it.measure()))")
        return json.loads(printed.splitlines()[-1])


WORKING: Final = Tree(ROOT)


def last_release() -> str:
    """Return the commit that added the highest version to `tests/releases/`. Unlike its tag, every full clone has it.

    Raises CalledProcessError if the history does not reach it.
    """
    files = _git(ROOT, "ls-tree", "-r", "--name-only", "HEAD", "tests/releases")
    versions = re.findall(r"^tests/releases/([\d.]+)/stored\.zip$", files, re.MULTILINE)
    newest = max(versions, key=lambda version: [*map(int, version.split("."))], default="")
    # The oldest commit of a shallow clone has no parents, and so seems to add every file.
    adding = ("--diff-filter=A", "--min-parents=1", "--", f"tests/releases/{newest}/stored.zip")
    return _git(ROOT, "rev-parse", "--verify", _git(ROOT, "log", "-1", "--format=%H", *adding))


def check_out(commit: str, folder: Path) -> Tree:
    """Copy a commit of this repository into an empty folder."""
    full_hash = _git(ROOT, "rev-parse", "--verify", "--end-of-options", f"{commit}^{{commit}}")
    _git(ROOT, "clone", "--quiet", "--shared", "--no-checkout", ".", str(folder))
    _git(folder, "checkout", "--quiet", "--detach", full_hash)
    return Tree(folder)


def machine() -> str:
    """Describe the processor and Python, for the line above a table of times."""
    processor = platform.processor() or platform.machine()
    with suppress(OSError, IndexError):
        processor = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())[0]
    return f"{os.cpu_count()} cores of {processor}, {platform.system()}, Python {platform.python_version()}"
