"""Run `quorbit run` with each numeric key at extreme values, under limits on memory and processor time.

`python -m tests.scenario.extreme_runs [PATTERN]` prints what goes wrong, for the keys that match the pattern.
Quorbit is imported once, and each key runs in a fork.
"""

import gc
import io
import math
import os
import re
import resource
import signal
import sys
import tempfile
import time
import traceback
import warnings
from contextlib import chdir, redirect_stderr, redirect_stdout
from pathlib import Path

from quorbit.cli import main
from quorbit.world.resource_estimate import LIMITS_VARIABLE
from tests.cases import sized
from tests.scenario.numeric_keys import LABORATORY, ORBIT, REGIONS, numeric_keys

REFUSAL_CPU_S, RUN_CPU_S = 2, 10
MEMORY_BYTES = 4 * 2**30
STRIDE = sized(15, 1)
"""CI tries every fifteenth key."""


def ladders(key):
    """List the extreme values of a key. Each list is tried in its order, up to the first value that is accepted."""
    huge = [2**63 - 1, 10**12, 10**9] if key.whole else [1.7e308, 1e100, 1e18, 1e15, 1e12, 1e9]
    lowest = [-(2**63) if key.whole else -1.7e308, 0 if key.least is None else key.least]
    if key.whole:
        return [[math.inf, math.nan, *huge], lowest]
    # The first tiny times are rounded to 0 ns, which often switches something off. The others are not.
    tiny = [[5e-324, 1e-300, 1e-100, 1e-12, 1e-9, 1e-6]]
    if key.name.endswith(("_s", "_ms", "_deltas")):
        tiny.append([1e-6, 1e-3])
    return [[math.inf], [math.nan], huge if key.most is None else [huge[0], key.most], lowest, *tiny]


def run(text, settings):
    """Run a scenario in this folder, and return the exit code and the error output."""
    Path("scenario.toml").write_text(text)
    with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()) as errors:
        code = main(["run", "scenario.toml", "--out", "out", *(f"--set={each}" for each in settings)])
    return code, errors.getvalue()


def _out_of_time(*_):
    raise TimeoutError(f"not done after {RUN_CPU_S} CPU-s")


def try_value(key, value):
    """Run one case and print what is wrong with it. Return True if the value was accepted and the run ended."""
    began_s = time.process_time()
    # The timer gives a traceback. The limit ends what the timer cannot interrupt.
    resource.setrlimit(resource.RLIMIT_CPU, (int(began_s) + RUN_CPU_S + 2, resource.getrlimit(resource.RLIMIT_CPU)[1]))
    signal.setitimer(signal.ITIMER_PROF, RUN_CPU_S)
    try:
        code, message = run(key.text, key.set_to(value))
    except Exception as error:
        where = traceback.extract_tb(error.__traceback__)[-3:]
        code, message = None, f"{error!r} at {' '.join(f'{Path(each.filename).name}:{each.lineno}' for each in where)}"
    signal.setitimer(signal.ITIMER_PROF, 0)
    cpu_s = time.process_time() - began_s
    refused = code == 2 and key.is_named_in(message) and cpu_s < REFUSAL_CPU_S and len(message) < 600
    ended = code in (0, 1) and "artefacts in" in message and not math.isnan(value)
    if not refused and not ended:
        print(f"{key}: {value}: exit code {code} after {cpu_s:.1f} CPU-s: {message[-400:]!r}", flush=True)
    return ended


def try_key(key):
    """Try all extreme values of a key in a process of its own."""
    if child := os.fork():
        if status := os.waitpid(child, 0)[1]:
            print(f"{key}: the process ended with {os.waitstatus_to_exitcode(status)}", flush=True)
        return
    status = 1
    try:
        resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES, resource.getrlimit(resource.RLIMIT_AS)[1]))
        signal.signal(signal.SIGPROF, _out_of_time)
        warnings.simplefilter("error", RuntimeWarning)  # numpy's overflows
        for ladder in ladders(key):
            any(try_value(key, value) for value in ladder)
        status = 0
    finally:
        os._exit(status)


if __name__ == "__main__":
    os.environ.pop(LIMITS_VARIABLE, None)
    keys = [key for key in numeric_keys() if re.search("".join(sys.argv[1:]), str(key))][::STRIDE]
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        Path("regions.csv").write_text(REGIONS)
        for text in (LABORATORY, ORBIT):  # these import what a run needs
            assert run(text, ())[0] == 0
        gc.freeze()
        for key in keys:
            try_key(key)
    print(f"{len(keys)} keys tried")
