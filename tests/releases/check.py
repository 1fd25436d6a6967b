"""`make release` checks a commit that has passed CI, and ends with one line for each step.

Each step is a program whose last line begins with the number of things that it has checked.
"""

import argparse
import re
import subprocess
import sys
import time
from contextlib import suppress

from benchmarks.trees import ROOT, WORKING

STEPS = {
    "sample": "-m tests.releases.sample",
    "studies": "-m benchmarks.studies --probe",
    "benchmarks": "-m benchmarks quick full-model paper-windows --write",
    "install": "-m tests.releases.installed",
}
"""The arguments of Python, by the step's name."""


def run_step(arguments):
    """Run Python while showing its output. Returns its exit code and its last line."""
    printed = b""
    command = [sys.executable, "-u", *arguments.split()]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE) as process:
        try:
            # Not line by line, because pytest shows its progress within a line.
            while part := process.stdout.read1():
                sys.stdout.buffer.write(part)
                sys.stdout.flush()
                printed += part
        finally:
            process.communicate()  # after Ctrl-C, the step still ends the processes that it has started
    return process.returncode, printed.decode(errors="replace").strip().rpartition("\n")[2]


def judge(code, last_line):
    """Return whether a step has passed, and what to say of it."""
    count = re.match(r"([\d,]+) ", last_line)
    if count is None:
        return False, f"it ended without a count, with exit code {code}; see its output above"
    return code == 0 and count[1] != "0", last_line


def main(arguments):
    parser = argparse.ArgumentParser(prog="python -m tests.releases.check", description=__doc__)
    parser.add_argument("steps", nargs="*", metavar="STEP", help=f"any of {', '.join(STEPS)} [default: all]")
    names = parser.parse_args(arguments).steps or STEPS
    if unknown := [name for name in names if name not in STEPS]:
        parser.error(f"{unknown[0]}: must be one of {', '.join(STEPS)}")
    try:
        commit = WORKING.commit
    except OSError, subprocess.CalledProcessError:
        parser.error("a release is a commit: run this in a clone of the repository")
    if " " in commit:
        parser.error("a release is a commit: commit your changes first")
    outcomes = dict.fromkeys(names, (False, "not finished"))
    with suppress(KeyboardInterrupt):  # the steps before it still get their lines
        for name in outcomes:
            print(f"\n== {name}: python {STEPS[name]}", flush=True)
            began_s = time.monotonic()
            passed, said = judge(*run_step(STEPS[name]))
            minutes = (time.monotonic() - began_s) / 60
            outcomes[name] = passed, f"{'passed' if passed else 'FAILED'}  {minutes:4.1f} min  {said}"
    print(f"\n== At {commit}")
    for name, (_, line) in outcomes.items():
        print(f"{name:<10}  {line}")
    return int(not all(passed for passed, _ in outcomes.values()))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
