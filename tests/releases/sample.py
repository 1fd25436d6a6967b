"""Run a sample of the cases that CI leaves out, in an order that the commit's hash decides, until the time is up."""

import argparse
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests import validate
from tests.cases import FIXED_SEED
from tests.resumption import SKIPPED, UNFINISHED

LEFT_OUT = "full or drawn or seeded and validate"
"""The full tier, and the random tests of which CI draws only a part."""
PARTS = {
    "realtime": (0.2, ("--reruns", "1", "-rfEsR", "-m", "validate and realtime and not tolerant", "tests/realtime")),
    "virtual": (1.0, (*validate.ON_TWO_CORES, "-rfEs", "-m", f"({LEFT_OUT}) and not realtime", "tests")),
}
"""The share of the time after which a part starts no case, and its options. Cases in real time need an idle machine."""


def main(arguments):
    parser = argparse.ArgumentParser(prog="python -m tests.releases.sample", description=__doc__)
    parser.add_argument("--minutes", type=float, default=25, help="start no case after this time")
    duration_s, began = 60 * parser.parse_args(arguments).minutes, time.time()
    shuffle = f"--shuffle={int(validate.git('rev-parse', 'HEAD')[:8], 16)}"
    passed, skipped, problems = {}, 0, []
    with TemporaryDirectory() as folder:
        for name, (share, options) in PARTS.items():
            code = validate.run_cases(name, (shuffle, *options), FIXED_SEED, Path(folder), began + share * duration_s)
            record = validate.record_of(name, FIXED_SEED, Path(folder))
            passed[name] = validate.count_lines([record])
            skipped += validate.count_lines([record.with_suffix(SKIPPED)])
            if code not in (pytest.ExitCode.OK, UNFINISHED):
                problems.append(f"pytest's summary of the {name} cases names a failure")
            elif not passed[name]:
                problems.append(f"no {name} case ran")
    counts = f"{sum(passed.values()):,} cases passed, {passed['realtime']} of them in real time; {skipped} skipped"
    print(f"\n{'; '.join([counts, *problems])}")
    return int(bool(problems))


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit("\nInterrupted.")
