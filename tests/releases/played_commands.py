"""Command lines of the documented interface, played one after the other, each in a process of its own.

A file of them has parts, which `# …` begins, each played in a folder of its own. Below a command stand its exit code,
words that it must print (`out`) or say beside that (`err`), and files that it must leave (`file`).
"""

import os
import shlex
import subprocess
import sys
from pathlib import Path


def parts_of(text):
    """Each part's title with its commands, and what is expected of each."""
    parts = {}
    for line in text.splitlines():
        if line.startswith("# "):
            steps = parts[line.removeprefix("# ")] = []
        elif line.startswith("quorbit"):
            expected = []
            steps.append((line, expected))
        elif line.strip():
            kind, _, words = line.strip().partition(" ")
            expected.append((kind, words))
    return parts


def run_python(*arguments):
    """Run a new Python process in the current folder, with the packages of `installed/` and without a browser.

    One process for all steps would hide what a step only finds because an earlier one has imported it.
    """
    paths = filter(None, (str(Path("installed").resolve()), os.environ.get("PYTHONPATH")))
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(paths), "BROWSER": "true", "PYTHONUTF8": "1"}
    done = subprocess.run([sys.executable, *arguments], capture_output=True, encoding="utf-8", env=environment)
    return done.returncode, done.stdout, done.stderr


def play(command):
    """Return the exit code, stdout and stderr of a command. Like the installed command, it does not search the current
    folder for modules."""
    return run_python("-P", "-m", "quorbit", *shlex.split(command)[1:])


def check_program(*arguments):
    """Run Python with these arguments; it must end without an error."""
    code, out, err = run_python(*arguments)
    assert code == 0, out + err


def check(command, expected, play=play):
    """Play a command; it must do what is expected of it."""
    code, out, err = play(command)
    said = f"{command}\n\nexit code {code}\n\n{out[:3000]}\n{err[:3000]}"
    for kind, words in expected:
        if kind == "exit":
            assert code == int(words), f"not exit code {words}: {said}"
        elif kind == "file":
            assert Path(words).exists(), f"no file {words}: {said}"
        else:
            printed = " ".join({"out": out, "err": err}[kind].split())
            assert words in printed, f"{kind} lacks {words!r}: {said}"
