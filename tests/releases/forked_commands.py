"""Runs each `quorbit` command in a new process, forked from a server that has imported the libraries already.

Importing them takes two seconds, which is longer than most commands of the releases work. The server never runs a
command and never imports a user's code, so no command can profit from what an earlier one has loaded.
"""

import gc
import json
import os
import runpy
import shlex
import subprocess
import sys
from contextlib import contextmanager
from functools import partial
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory

PRELOADED = (
    "jinja2",
    "matplotlib.backends.backend_svg",
    "matplotlib.figure",
    "pyarrow.compute",
    "pyarrow.parquet",
    "rich.console",
    "scipy.sparse.csgraph",
    "scipy.special",
    "skyfield.api",
    "typer",
    "quorbit.virtual.simulation",
)
SET_BEFORE_IMPORTS = {"OPENBLAS_NUM_THREADS": "1", "PYDANTIC_DISABLE_PLUGINS": "__all__", "PYTHONUTF8": "1"}


@contextmanager
def command_server():
    """Start the server, and yield a function that runs a command like `played_commands.play`."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    environment = {**os.environ, **SET_BEFORE_IMPORTS, "BROWSER": "true"}
    with (
        TemporaryDirectory() as folder,
        subprocess.Popen([sys.executable, "-P", __file__, folder], env=environment, **pipes) as server,
    ):
        yield partial(_request, server, Path(folder))


def _request(server, outputs, command):
    """Run a command in the current folder, and return its exit code, stdout and stderr."""
    print(json.dumps([os.getcwd(), shlex.split(command)[1:]]), file=server.stdin, flush=True)
    code = int(server.stdout.readline())
    return code, *((outputs / name).read_text(encoding="utf-8") for name in ("out", "err"))


def _serve(outputs):
    """Fork for each request on stdin. The child runs the command, and the server answers with the exit code."""
    gc.disable()
    for name in PRELOADED:
        import_module(name)
    gc.freeze()
    gc.enable()
    for line in sys.stdin:
        if (child := os.fork()) == 0:
            _run_command(outputs, *json.loads(line))
        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), flush=True)


def _run_command(outputs, folder, words):
    """Turn this process into `python -P -m quorbit`, with the packages in the folder's `installed/`. Never returns."""
    streams = [(os.devnull, "rb"), (outputs / "out", "wb"), (outputs / "err", "wb")]
    for descriptor, (path, mode) in enumerate(streams):
        with open(path, mode) as file:
            os.dup2(file.fileno(), descriptor)
    os.chdir(folder)
    sys.path.insert(0, os.path.abspath("installed"))
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (sys.path[0], os.environ.get("PYTHONPATH"))))
    sys.argv[1:] = words
    runpy.run_module("quorbit", run_name="__main__", alter_sys=True)
    sys.exit()


if __name__ == "__main__":
    _serve(Path(sys.argv[1]))
