"""Run each fixed case of the slow and the full tier once, and then new random cases for a while: `make validate`.

Passed cases are recorded in build/validate/, by commit and seed, and the next call leaves them out.
"""

import argparse
import hashlib
import math
import os
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.cases import EXAMPLES, FIXED_SEED, RUNS
from tests.resumption import SKIPPED, UNFINISHED

ON_TWO_CORES = ("-n", "2", "--dist", "worksteal")
IN_REAL_TIME = ("-m", "validate and realtime", "tests/realtime")
FIXED = {
    "virtual": (*ON_TWO_CORES, "-rfEs", "-m", "(validate or drawn) and not realtime", "tests"),
    # Other work on the machine can make one of these fail, so it is tried again, and named in the summary.
    "realtime": ("--reruns", "1", "-rfEsR", *IN_REAL_TIME),
}
FRESH = (*ON_TWO_CORES, "-m", "(seeded or hypothesis and (validate or drawn)) and not realtime", "tests")


def git(*words):
    return subprocess.run(["git", *words], check=True, capture_output=True).stdout


def state_of_checkout():
    """Return the commit, with a hash of any uncommitted changes. Without git, no two calls have the same state."""
    try:
        commit = git("rev-parse", "--short=8", "HEAD").decode().strip()
    except OSError, subprocess.CalledProcessError:
        print("This is not a git checkout, so the next call will start from the beginning.")
        return f"unknown-{time.time_ns()}"
    changes = git("diff", "--binary", "HEAD")
    for name in git("ls-files", "-z", "--others", "--exclude-standard", "*.py", "*.toml").split(b"\0")[:-1]:
        changes += name + Path(os.fsdecode(name)).read_bytes()
    return f"{commit}+{hashlib.sha256(changes).hexdigest()[:8]}" if changes else commit


def record_of(name, seed, folder):
    return folder / f"{name}-seed-{seed}-runs-{RUNS}.txt"


def count_lines(files):
    return sum(len(file.read_bytes().splitlines()) for file in files if file.exists())


def describe_ending(folder):
    """Say what all calls at this commit have shown, and what they have not."""
    fixed = [record_of(name, FIXED_SEED, folder) for name in FIXED]
    skipped = count_lines(file.with_suffix(SKIPPED) for file in fixed)
    fresh = count_lines(folder.glob("fresh-*.txt"))
    passed = f"At {folder.name}, {count_lines(fixed):,} fixed cases and {fresh:,} with new seeds have passed."
    if skipped:
        return f"{passed} Fixed cases that were SKIPPED, and so show nothing: {skipped:,}. Their reasons are above."
    return f"{passed} No fixed case remains."


def start_cases(name, options, seed, folder, deadline, **how):
    """Start pytest. `how` is passed to `Popen`."""
    record = record_of(name, seed, folder)
    command = [sys.executable, "-m", "pytest", f"--passed={record}", f"--deadline={deadline}", "--cpu-report", *options]
    # Where CI is set, Hypothesis draws the same examples each time.
    environment = os.environ | {"FUZZ_SEED": str(seed), EXAMPLES: "all", "CI": "true"}
    return subprocess.Popen(command, env=environment, **how)


@contextmanager
def real_time_beside(folder, deadline):
    """Try the cases in real time meanwhile, since they mostly wait. Those that fail so are left for an idle machine."""
    with start_cases("realtime", IN_REAL_TIME, FIXED_SEED, folder, deadline, stdout=subprocess.DEVNULL):
        yield
        print("\nWaiting for the cases in real time", flush=True)


def run_cases(name, options, seed, folder, deadline):
    """Run pytest, and return its exit code."""
    print(f"\nThe {name} cases, with FUZZ_SEED={seed}", flush=True)
    yielding = {"preexec_fn": lambda: os.nice(19)} if name == "virtual" else {}
    with start_cases(name, options, seed, folder, deadline, **yielding) as process:
        try:
            return process.wait()
        finally:
            process.wait()  # after Ctrl-C, pytest still ends the processes of its tests


def draw_until(deadline, seed, folder):
    """Run the random tests with one seed after the other. Returns False if one fails."""
    while time.time() < deadline:
        drawing = ("--hypothesis-profile=fresh", f"--hypothesis-seed={seed}")
        # A short budget would never reach the last files without the shuffle.
        code = run_cases("fresh", (*drawing, f"--shuffle={seed}", *FRESH), seed, folder, deadline)
        if code not in (pytest.ExitCode.OK, UNFINISHED):
            settings = f"FUZZ_SEED={seed} FUZZ_RUNS={RUNS} {EXAMPLES}=all"
            # Hypothesis also draws constants of the imported modules, so all tests must be collected again.
            command = f"{settings} .venv/bin/pytest {' '.join(drawing)} tests -k NAME"
            print(f"\nA new random case FAILED. Repeat it with:\n{command}")
            return False
        seed += 1
    return True


def main(arguments):
    parser = argparse.ArgumentParser(prog="python -m tests.validate", description=__doc__)
    parser.add_argument("--minutes", type=float, default=math.inf, help="start no case after this time")
    parser.add_argument("--fresh-minutes", type=float, default=10, help="the time for new random cases")
    parser.add_argument("--seed", type=int, default=int(time.time()), help="the first seed of the new random cases")
    asked = parser.parse_args(arguments)
    deadline = time.time() + 60 * asked.minutes
    folder = Path("build/validate", state_of_checkout())
    with real_time_beside(folder, deadline):
        codes = {run_cases("virtual", FIXED["virtual"], FIXED_SEED, folder, deadline)}
    codes.add(run_cases("realtime", FIXED["realtime"], FIXED_SEED, folder, deadline))
    if codes - {pytest.ExitCode.OK, UNFINISHED}:
        print("\nA fixed case FAILED. The next call runs those that have not passed.")
        return 1
    if UNFINISHED in codes:
        print("\nThe time is up, and nothing has failed. Call `make validate` again for the cases that remain.")
        return UNFINISHED
    if not draw_until(min(deadline, time.time() + 60 * asked.fresh_minutes), asked.seed, folder):
        return 1
    print(f"\n{describe_ending(folder)}")
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit("\nInterrupted. Call `make validate` again to continue.")
