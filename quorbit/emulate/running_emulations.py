"""Lock and find the folders of running emulations, and run a shell or command inside one of their emulated hosts."""

import ctypes
import json
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from quorbit.atomic_files import try_lock
from quorbit.emulate.isolation import environment_inside
from quorbit.escaping import command_line
from quorbit.migrations.folders import is_list_of_members
from quorbit.result.output_folder import RUNNING_FILE, is_emulating
from quorbit.scenario.quantities import unknown_name_message

_NAMESPACES: Final = ("user", "net", "mnt", "pid")
"""The namespaces to join. The user namespace comes first, because it grants the right to join the others."""


class FolderError(Exception):
    """An emulation's output folder is in use or cannot be written. The message gives the remedy."""


def running_here() -> list[Path]:
    """Return the output folders of the running emulations that were started from the current directory."""
    here, found = Path.cwd(), set[Path]()
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # the process has exited, or belongs to another user
            if (process / "cwd").readlink() == here:
                files = [file.resolve() for file in (process / "fd").iterdir()]
                found |= {file.parent for file in files if file.name == RUNNING_FILE}
    return sorted(Path(os.path.relpath(folder)) for folder in found if is_emulating(folder))


def check_unclaimed(folder: Path) -> None:
    """Raise `FolderError` if an emulation is running in `folder`, or if a file of the user's has its lock's name."""
    if is_emulating(folder):
        raise _taken(folder)
    file = folder / RUNNING_FILE
    if file.is_file() and not is_list_of_members(file):
        raise FolderError(f"{file} is not from an emulation, and would be lost; move it, or choose another folder")


@contextmanager
def claimed(folder: Path) -> Iterator[None]:
    """Lock `folder` for an emulation for the duration of the context. Raises `FolderError` if it is unavailable."""
    check_unclaimed(folder)
    with (folder / RUNNING_FILE).open("a", encoding="utf-8") as file:
        if not try_lock(file):  # another one has just begun
            raise _taken(folder)
        # Clear the members of an earlier run, whose process ids may have been reused.
        (folder / RUNNING_FILE).write_text("[]", encoding="utf-8")
        yield


def _taken(folder: Path) -> FolderError:
    enter_it = command_line("quorbit", "emulate", "--enter", 0, "--out", folder)
    return FolderError(
        f"{folder}: an emulation runs there already; {enter_it} gives a shell at its member 0, and --out DIR gives "
        "another emulation a folder of its own"
    )


def running_member(folder: Path, name: str) -> Mapping[str, Any]:
    """Find a host of the emulation that is running in `folder`.

    `name` is the host's number or endpoint; `london` matches gs/london. Raises ValueError with a message for the user.
    """
    if not is_emulating(folder):
        raise ValueError(f"nothing runs in {folder}; quorbit emulate SCENARIO starts something")
    members: list[dict[str, Any]] = json.loads((folder / RUNNING_FILE).read_text(encoding="utf-8"))
    found = [
        member
        for member in members
        if name in (str(member["number"]), member["place"]) or member["place"].endswith(f"/{name}")
    ]
    if not found:
        raise ValueError(unknown_name_message(name, "member that is up", [member["place"] for member in members]))
    return found[0]


def enter(member: Mapping[str, Any], command: Sequence[str]) -> int:
    """Run `command`, or a shell, inside the namespaces of the emulated host `member`, and return the exit code.

    Raises OSError if the host has exited or belongs to another user.
    """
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
