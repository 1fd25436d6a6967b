"""Make what a release leaves in its folder here, with that release: `README.md` says how.

It finishes a folder that has `scenarios/`, `commands.txt` and `programs/`, which people write, and plays
those with the release first: what does not work there is no promise.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from built_in_studies import all_identifiers
from folders import RELEASES, copy_release, find, pack
from outcomes import outcomes, write_by_line
from played_commands import check, check_program, parts_of
from public_surface import listing, promises, surface

STORED = {
    "run_with_signatures": "run scenarios/large_signatures_hotstuff.toml",
    "study": "sweep study.toml --workers 1",
    "emulation": "emulate smoke --set duration_s=2 network.model=full -- true",
}
"""Commands whose folders are kept, by name: the kinds of stored data that the newest release added or changed."""


def make(folder):
    """Finish the folder of a release."""
    for name, options in (("started", ""), ("replica", "--language javascript")):
        shutil.rmtree(folder / name, ignore_errors=True)
        quorbit(folder, f"init {name} {options}")
    store(folder)
    play_all(folder)
    earlier = {promise for file in find("surface.txt") if file.parent != folder for promise in read(file)}
    (folder / "surface.txt").write_text(listing(each for each in surface() if each not in earlier), encoding="utf-8")
    found = {file.stem: outcomes(file) for file in sorted((folder / "scenarios").glob("*.toml"))}
    write_by_line(folder / "outcomes.json", found)
    write_by_line(folder / "studies.json", all_identifiers())


def read(file):
    """The promises in a listing."""
    return promises(file.read_text(encoding="utf-8"))


def play_all(folder):
    """Play commands and programs, each part in a copy of the folder."""
    before = Path.cwd()
    for file in folder.glob("commands*.txt"):
        for steps in parts_of(file.read_text(encoding="utf-8")).values():
            in_copy(folder, lambda steps=steps: [check(*step) for step in steps])
    for program in sorted((folder / "programs").glob("*.py")):
        in_copy(folder, lambda program=program: check_program(f"programs/{program.name}"))
    os.chdir(before)


def in_copy(folder, do):
    """Do something in a copy of the folder."""
    with TemporaryDirectory() as copy:
        copy_release(folder, copy)
        os.chdir(copy)
        do()
        os.chdir(folder)


def store(folder):
    """Keep what runs, studies and emulations store. They are made elsewhere, so that no path leads to anything here."""
    with TemporaryDirectory() as copy, TemporaryDirectory() as kept:
        shutil.copytree(folder, copy, dirs_exist_ok=True)
        for name, command in STORED.items():
            words, dashes, program = command.partition(" -- ")
            quorbit(copy, f"{words} --out stored/{name}{dashes}{program}")
        left_out = shutil.ignore_patterns("files", "__pycache__")
        shutil.copytree(Path(copy) / "stored", kept, dirs_exist_ok=True, ignore=left_out)
        pack(Path(kept), folder / "stored.zip")


def quorbit(folder, command):
    """Run a command in a process of its own."""
    done = subprocess.run(
        [sys.executable, "-m", "quorbit", *shlex.split(command)], cwd=folder, capture_output=True, text=True
    )
    print(f"quorbit {command}: exit code {done.returncode}")
    if done.returncode == 2:
        sys.exit(done.stderr)


if __name__ == "__main__":
    make(RELEASES / sys.argv[1])
