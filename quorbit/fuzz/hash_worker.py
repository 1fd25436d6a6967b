"""A worker process that runs scenarios under a given `PYTHONHASHSEED`.

That variable fixes the iteration order of sets of strings, which otherwise differs between processes. The parent and
the worker exchange pickles over pipes. The worker exits when its input is closed.
"""

import os
import pickle
import subprocess
import sys
from concurrent.futures import Future, ThreadPoolExecutor

from quorbit.fuzz.draw import Tables
from quorbit.fuzz.trial import Trial, attempt
from quorbit.node.worker_process import leave_ctrl_c_to_parent, shield_children_from_ctrl_c

GONE = Trial(("error: process",), ("error: the process that ran it has ended, or was out of memory",))


class HashWorker:
    """Runs scenarios, one at a time, in a child process that has a fixed `PYTHONHASHSEED`."""

    def __init__(self, hash_seed: str) -> None:
        self._hash_seed = hash_seed
        self._thread = ThreadPoolExecutor(1)
        self._process = self._start()

    def submit(self, tables: Tables) -> Future[Trial]:
        """Queue the scenario `tables` for the worker process, and return a future of the run's outcome."""
        return self._thread.submit(self._run, tables)

    def close(self) -> None:
        """Kill the worker process, even if it is running a scenario."""
        self._thread.shutdown(wait=False, cancel_futures=True)
        self._process.kill()
        self._process.communicate()

    def _start(self) -> subprocess.Popen[bytes]:
        here = {
            "PYTHONHASHSEED": self._hash_seed,
            "PYTHONPATH": os.pathsep.join(filter(None, sys.path)),
            "PYTHONSAFEPATH": "1",  # add nothing to PYTHONPATH
        }
        command = [sys.executable, "-c", f"from {__name__} import main; main()"]
        with shield_children_from_ctrl_c():
            return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={**os.environ, **here})

    def _run(self, tables: Tables) -> Trial:
        questions, answers = self._process.stdin, self._process.stdout
        assert questions is not None, "a worker is asked through a pipe"
        assert answers is not None, "and answers through another"
        try:
            pickle.dump(tables, questions)
            questions.flush()
            trial: Trial = pickle.load(answers)
        except EOFError, OSError:
            self._process = self._start()
            return GONE
        return trial


def main() -> None:
    """Run pickled scenarios from stdin, and write their pickled outcomes to stdout. Ctrl-C is the parent's."""
    leave_ctrl_c_to_parent()
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # a protocol's prints go to stderr, so that they cannot corrupt the pickles
    while True:
        try:
            tables = pickle.load(sys.stdin.buffer)
        except EOFError:
            return
        pickle.dump(attempt(tables), answers)
        answers.flush()
