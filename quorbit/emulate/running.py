"""Emulations that run: which folders are theirs, and how one enters a member with a shell or a command."""

from __future__ import annotations

import ctypes
import json
import os
import shutil
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, Any, Final

from quorbit.emulate.emulation_result import EMULATION_FILE, RUNNING_FILE
from quorbit.emulate.isolation import environment_inside
from quorbit.escaping import command_line
from quorbit.scenario.quantities import nothing_called

_NAMESPACES: Final = ("user", "net", "mnt", "pid")
"""The user's first: it gives the right to join the others."""
REPLACED: Final = ("files", "logs")
"""The folders of an emulation that the next one in the same place deletes."""


class TakenError(Exception):
    """An emulation cannot have a folder: one sentence that says why, and what to do."""


def runs_in(folder: Path) -> bool:
    """True while an emulation runs in a folder."""
    try:
        with (folder / RUNNING_FILE).open("r+", encoding="utf-8") as file:
            return not _lock(file)
    except OSError:
        return False


def running_here() -> list[Path]:
    """The folders of the emulations that run now and were started in the folder that one is in, wherever theirs are."""
    here, found = Path.cwd(), set[Path]()
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has just ended, or is somebody else's
            if (process / "cwd").readlink() == here:
                files = [file.resolve() for file in (process / "fd").iterdir()]
                found |= {file.parent for file in files if file.name == RUNNING_FILE}
    return sorted(Path(os.path.relpath(folder)) for folder in found if runs_in(folder))


def check_folder(folder: Path) -> None:
    """Raise `TakenError` if an emulation runs in a folder, or if one would delete there what is not an emulation's."""
    if runs_in(folder):
        raise _taken(folder)
    if any((folder / name).is_file() for name in (EMULATION_FILE, RUNNING_FILE)):
        return
    for place in (folder / name for name in REPLACED):
        if place.exists() and not (place.is_dir() and not any(place.iterdir())):
            raise TakenError(
                f"{place}: is not from an emulation, and would be deleted; choose another folder with --out"
            )


def delete_earlier(folder: Path) -> None:
    """Delete what the last emulation in a folder has left there, which would be taken for the next one's. Raises
    `TakenError` if that is not allowed."""
    for place in (folder / name for name in REPLACED):
        try:
            if place.exists():
                shutil.rmtree(place)
        except OSError as error:
            why = f"{place}: cannot be deleted: {error.strerror or error}"
            raise TakenError(f"{why}; if root has run an emulation there, choose another folder with --out") from None


@contextmanager
def claimed(folder: Path) -> Iterator[None]:
    """Have a folder for an emulation while it runs, see `runs_in`. Raises `TakenError`."""
    check_folder(folder)
    with (folder / RUNNING_FILE).open("a", encoding="utf-8") as file:
        if not _lock(file):  # another one has just begun
            raise _taken(folder)
        # Members of an earlier run may stand there, whose process ids are others' by now.
        (folder / RUNNING_FILE).write_text("[]", encoding="utf-8")
        yield


def _taken(folder: Path) -> TakenError:
    enter_it = command_line("quorbit", "emulate", "--enter", 0, "--out", folder)
    return TakenError(
        f"{folder}: an emulation runs there already; {enter_it} gives a shell at its member 0, and --out DIR gives "
        "another emulation a folder of its own"
    )


def _lock(file: IO[str]) -> bool:
    """Lock a file until it is closed, at the latest when this process ends; False if another has locked it."""
    if sys.platform == "linux":  # nothing is emulated elsewhere
        import fcntl

        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        except OSError:  # some network file systems have no locks
            pass
    return True


def running_member(folder: Path, name: str) -> Mapping[str, Any]:
    """The member with this number or place, `london` for gs/london, in the run that goes on in a folder.

    Raises ValueError with a sentence.
    """
    if not runs_in(folder):
        raise ValueError(f"nothing runs in {folder}; quorbit emulate SCENARIO starts something")
    members: list[dict[str, Any]] = json.loads((folder / RUNNING_FILE).read_text(encoding="utf-8"))
    found = [
        member
        for member in members
        if name in (str(member["number"]), member["place"]) or member["place"].endswith(f"/{name}")
    ]
    if not found:
        raise ValueError(nothing_called(name, "member that is up", [member["place"] for member in members]))
    return found[0]


def enter(member: Mapping[str, Any], command: Sequence[str]) -> int:
    """Run a command, or a shell, at a member; returns its exit code. Raises OSError if it has gone, or is not ours."""
    theirs, ours = Path("/proc", str(member["pid"]), "ns"), Path("/proc/self/ns")
    # All are opened before any is joined, as /proc looks different from inside. Root's runs share the user namespace.
    others = [name for name in _NAMESPACES if (theirs / name).readlink() != (ours / name).readlink()]
    files = [os.open(theirs / name, os.O_RDONLY | os.O_CLOEXEC) for name in others]
    setns = ctypes.CDLL(None, use_errno=True).setns
    for file in files:
        if setns(file, 0):
            raise OSError(ctypes.get_errno(), "the member cannot be entered")
    process = os.fork()
    if process:
        return os.waitstatus_to_exitcode(os.waitpid(process, 0)[1])
    words = list(command) or [os.environ.get("SHELL", "/bin/sh")]
    with suppress(OSError):
        os.chdir(member["folder"])
        os.execvpe(words[0], words, environment_inside())
    os.write(2, f"{words[0]}: no such program\n".encode())
    os._exit(127)
