"""Break one rule after the other, and see what notices: `make mutants`.

Each mutant is applied to a copy of the checkout, where its tests run, and with `--fuzz` also `quorbit fuzz` with its
default budget. Exit code 1 if one survives its tests, or if a test that noticed one also fails without it.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from importlib.util import cache_from_source
from pathlib import Path
from queue import Queue
from typing import NamedTuple

import pytest

from benchmarks.trees import Tree
from tests.mutants.catalogue import SAMPLE, Mutant, catalogue

ROOT = Path(__file__).parents[2]
PYTEST = ("-m", "pytest", "-q", "--cache-clear")
GROUPS = {
    "not validate and not realtime": {"CI": "true"},
    "(validate or drawn) and not full and not realtime": {"CI": "true", "FUZZ_RUNS": "20", "QUORBIT_EXAMPLES": "all"},
}
"""The quick tests of a mutant's files run first, and CI's slow ones only if it survives those."""
OUTPUTS = shutil.ignore_patterns(".*", "runs", "studies", "build", "*.egg-info")


class Found(NamedTuple):
    """What noticed a mutant, or "" if nothing did, and the CPU time until then."""

    by: str
    cpu_s: float
    group: str = ""

    def __str__(self) -> str:
        return f"{self.cpu_s:6.1f}  {self.by or 'SURVIVES'}"


def left_out(folder: str, names: list[str]) -> set[str]:
    """Return what a copy of the checkout does not need. Packages below the root have some of those names too."""
    return OUTPUTS(folder, names) if Path(folder) == ROOT else set()


def copy_checkout(copy: Path) -> Path:
    """Copy the working tree. It shares the history, if there is one, because some tests check out earlier releases."""
    shutil.copytree(ROOT, copy, symlinks=True, ignore=left_out)
    if (ROOT / ".git").exists():
        subprocess.run(["git", "clone", "--quiet", "--shared", "--bare", ROOT, copy / ".git"], check=True)
        subprocess.run(["git", "config", "core.bare", "false"], cwd=copy, check=True)
    return copy


def run(command: Sequence[str], root: Path, **settings: str) -> tuple[int, str, float]:
    """Run Python in a checkout; returns exit code, output and CPU seconds, with those of its children."""
    environment = Tree(root).environment | settings  # so that the processes which tests start have the mutant too
    with tempfile.TemporaryFile() as output:
        process = subprocess.Popen(
            [sys.executable, *command], cwd=root, env=environment, stdout=output, stderr=subprocess.STDOUT
        )
        _, status, used = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        output.seek(0)
        return process.returncode, output.read().decode(errors="replace"), used.ru_utime + used.ru_stime


def run_tests(group: str, arguments: Sequence[str], root: Path) -> tuple[list[str], float]:
    """Run the tests of one group; returns the ids of those that failed, and the CPU seconds."""
    code, output, cpu_s = run([*PYTEST, "-m", group, *arguments], root, **GROUPS[group])
    if code in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
        return [], cpu_s
    if code != pytest.ExitCode.TESTS_FAILED:
        sys.exit(f"{' '.join(arguments)} could not run\n{output}")
    return list(json.loads((root / ".pytest_cache/v/cache/lastfailed").read_bytes())), cpu_s


def by_tests(mutant: Mutant, root: Path) -> Found:
    """Run the mutant's tests until one fails."""
    total_s = 0.0
    for group in GROUPS:
        failed, cpu_s = run_tests(group, ["--exitfirst", *mutant.tests], root)
        total_s += cpu_s
        if failed:
            return Found(failed[0], total_s, group)
    return Found("", total_s)


def failing_anyway(found: Sequence[Found], root: Path) -> Iterator[str]:
    """Run the tests that noticed mutants in a copy without one. A test that fails there has noticed nothing."""
    for group in GROUPS:
        if tests := sorted({each.by for each in found if each.group == group}):
            yield from run_tests(group, tests, root)[0]


def by_fuzzing(mutant: Mutant, root: Path) -> Found:
    """Run the fuzzer's default campaign."""
    code, output, cpu_s = run(["-m", "quorbit", "fuzz", mutant.fuzz, "--out", "runs"], root)
    number = re.search(r"^(.* \d+) fails; making it smaller", output, re.MULTILINE)
    return Found(number[1] if code and number else "", cpu_s)


@contextmanager
def broken(mutant: Mutant, root: Path) -> Iterator[None]:
    """Break a rule for a while. Python compares times and sizes only, so what it has compiled goes before and after."""
    compiled = Path(cache_from_source(str(root / mutant.file)))
    text = mutant.apply(root)
    compiled.unlink(missing_ok=True)
    try:
        yield
    finally:
        (root / mutant.file).write_text(text, encoding="utf-8")
        compiled.unlink(missing_ok=True)


def main() -> int:
    """Print a line for each mutant, and how many were noticed."""
    parser = argparse.ArgumentParser(prog="python -m tests.mutants", description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("words", nargs="*", help="only mutants whose sentence has one of these words")
    parser.add_argument("--fuzz", action="store_true", help="also see what quorbit fuzz finds: an hour or more")
    parser.add_argument("--sample", action="store_true", help="only the fixed sample that CI runs")
    asked = parser.parse_args()
    mutants = [each for each in catalogue() if not asked.words or any(word in each.breaks for word in asked.words)]
    mutants = [each for each in mutants if not asked.sample or each.breaks in SAMPLE]
    if not mutants:
        parser.error("no mutant's sentence has one of these words")
    copies: Queue[Path] = Queue()

    def seen(mutant: Mutant) -> tuple[Found, Found | None]:
        root = copies.get()
        try:
            with broken(mutant, root):
                return by_tests(mutant, root), by_fuzzing(mutant, root) if asked.fuzz and mutant.fuzz else None
        finally:
            copies.put(root)

    found: list[Found] = []
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(os.cpu_count()) as pool:
        for number in range(os.cpu_count() or 1):
            copies.put(copy_checkout(Path(folder, str(number))))
        print("CPU-s  noticed by", flush=True)
        for mutant, (tests, fuzz) in zip(mutants, pool.map(seen, mutants), strict=True):
            found.append(tests)
            print(f"\n{mutant.breaks}{' (unforeseen)' if mutant.unforeseen else ''}\n{tests}", flush=True)
            if fuzz is not None:
                print(fuzz, flush=True)
        broken_tests = list(failing_anyway(found, copies.get()))
    for test in broken_tests:
        print(f"\n{test} FAILS WITHOUT A MUTANT")
    noticed = sum(each.by not in ("", *broken_tests) for each in found)
    print(f"\n{noticed} of {len(mutants)} mutants were noticed by tests")
    return 0 if noticed == len(mutants) else 1


if __name__ == "__main__":
    sys.exit(main())
