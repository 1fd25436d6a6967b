"""Commands on a system that lacks what only Unix has, as Windows does. This imitates Windows; it does not run on it."""

import os
import signal
import subprocess
import sys

import pytest

from quorbit import load_scenario, simulate
from quorbit.cli import main

# Every process that a command starts loads this first.
SITECUSTOMIZE = """
import asyncio, builtins, multiprocessing, os, select, shutil, signal, subprocess, sys  # these know where they run

UNIX = {"fcntl", "grp", "posix", "pty", "pwd", "resource", "syslog", "termios", "tty"}
LACKING = {
    os: (
        "fork", "getpgid", "getpgrp", "getuid", "geteuid", "killpg", "sched_getaffinity", "setsid", "getloadavg",
        "statvfs", "fdatasync", "pread", "pwrite", "O_NONBLOCK", "O_DIRECTORY", "O_CLOEXEC", "O_NOFOLLOW",
    ),
    select: ("epoll", "poll"),
    signal: (
        "SIGALRM", "SIGCHLD", "SIGCONT", "SIGHUP", "SIGKILL", "SIGPIPE", "SIGQUIT", "SIGSTOP", "SIGURG", "SIGUSR1",
        "SIGPROF", "SIGVTALRM", "SIG_BLOCK", "SIG_SETMASK", "alarm", "setitimer", "pthread_kill", "pthread_sigmask",
    ),
}
for module, names in LACKING.items():
    for name in names:
        vars(module).pop(name, None)
os.process_cpu_count = os.cpu_count
shutil._rmtree_impl = shutil._rmtree_unsafe
import multiprocessing.heap
multiprocessing.heap.Arena._dir_candidates = []  # on Windows, Python's shared memory does not call statvfs
multiprocessing.set_start_method("spawn")
multiprocessing.get_all_start_methods = lambda: ["spawn"]
find = builtins.__import__


def windows_import(name, globals=None, *more, **named):
    if name in UNIX and (globals or {}).get("__name__", "").startswith("quorbit"):
        raise ModuleNotFoundError(f"No module named {name!r}")
    return find(name, globals, *more, **named)


def refuse(*arguments, **options):
    raise OSError("a required privilege is not held by the client")


builtins.__import__ = windows_import
os.symlink = refuse
"""
IMPORT_ALL = """
import importlib, pkgutil, quorbit

names = [each.name for each in pkgutil.walk_packages(quorbit.__path__, "quorbit.")]
for name in set(names) - {"quorbit.emulate.namespace_process"}:  # a script that only Linux starts
    try:
        importlib.import_module(name)
    except ModuleNotFoundError as error:
        if error.name not in ("distributed", "tornado"):  # an extra
            raise
print(len(names))
"""
SHORT = "smoke --set duration_s=1"


def python_without_unix(folder, *arguments):
    (folder / "site").mkdir(exist_ok=True)
    (folder / "site/sitecustomize.py").write_text(SITECUSTOMIZE)
    path = os.pathsep.join(filter(None, (str(folder / "site"), os.environ.get("PYTHONPATH"))))
    environment = {**os.environ, "PYTHONPATH": path}
    done = subprocess.run(
        [sys.executable, *arguments], cwd=folder, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.validate
@pytest.mark.parametrize(
    ("commands", "printed"),
    [
        ([f"run {SHORT} --verbose", "report", "export runs/latest out.xlsx"], "– MB"),
        ([f"sweep {SHORT} --vary consensus.protocol=pbft,simplex --repeat 2 --workers 1"], "over 2 repetitions"),
        (["fuzz pbft --runs 2 --steps 2 --twins 0"], "pbft"),
        (["sky smoke"], "satellites"),
        (["doctor"], "real nodes need"),
    ],
)
@pytest.mark.ci_cases("commands0-*")
def test_virtual_time_needs_nothing_that_only_unix_has(commands, printed, tmp_path):
    out = "".join(python_without_unix(tmp_path, "-m", "quorbit", *each.split()) for each in commands)
    assert printed in " ".join(out.split())


@pytest.mark.validate
def test_every_module_can_be_imported(tmp_path):
    assert int(python_without_unix(tmp_path, "-c", IMPORT_ALL)) > 200


@pytest.mark.parametrize("command", ["run smoke --bus mqtt", "node"])
def test_real_nodes_say_that_they_need_linux(command, monkeypatch, capsys):
    monkeypatch.delattr(os, "killpg", raising=False)
    assert main(command.split()) == 2
    assert "real nodes need the signals and process groups of Linux" in capsys.readouterr().err


def test_a_worker_that_ignores_ctrl_c_finishes_its_run(monkeypatch):
    monkeypatch.setattr("multiprocessing.parent_process", object)
    before = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        scenario = load_scenario("smoke", ["duration_s=0.3"])
        handlers = set()
        simulate(scenario, progress=lambda _: handlers.add(signal.getsignal(signal.SIGINT)))
    finally:
        signal.signal(signal.SIGINT, before)
    assert handlers == {signal.SIG_IGN}
