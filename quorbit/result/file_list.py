"""The list of the files that Quorbit has stored in a folder, by which it tells them from the user's."""

import hashlib
import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final

import msgspec

from quorbit.atomic_files import STAGING_PREFIX

LIST_FILE: Final = ".quorbit-files.json"
NOT_OURS: Final = ""
"""The hash of a file that a result needs, but that has always been the user's."""


class FileList(msgspec.Struct, frozen=True):
    """The files of one run, study or emulation. Paths are relative to its folder, with forward slashes."""

    identity: str
    """A hash that identical results share."""
    files: dict[str, str]
    """The hash of each file, as it was stored."""
    attached: tuple[str, ...] = ()
    """Files and folders that are written later and belong to the result, such as its pages. They need not exist."""

    def is_unchanged(self, folder: Path, name: str) -> bool:
        """Return True if `folder` has the file as it was stored."""
        return name in self.files and is_plain_file(folder, name) and hash_file(folder / name) == self.files[name]

    def is_attached(self, name: str) -> bool:
        return any(PurePosixPath(name).is_relative_to(each) for each in self.attached)

    def write(self, folder: Path) -> None:
        (folder / LIST_FILE).write_bytes(msgspec.json.format(msgspec.json.encode(self)) + b"\n")

    @classmethod
    def read(cls, folder: Path) -> FileList | None:
        """Return a folder's list, or None if it is missing, damaged, or names anything outside the folder."""
        try:
            found = msgspec.json.decode((folder / LIST_FILE).read_bytes(), type=cls)
        except OSError, msgspec.MsgspecError:
            return None
        paths = map(Path, (*found.files, *found.attached))
        if any(path.anchor or not path.parts or ".." in path.parts for path in paths):
            return None
        return found if found.identity.isalnum() else None


def hash_file(file: Path) -> str:
    with file.open("rb") as stream:
        return hashlib.file_digest(stream, "sha256").hexdigest()


def hash_value(value: object) -> str:
    """Hash anything that can be written as JSON."""
    return hashlib.sha256(msgspec.json.encode(value, order="sorted")).hexdigest()


def is_inside(folder: Path, name: str) -> bool:
    """Return True if `folder` has something of that name, and no symbolic link leads to it. Quorbit stores no links."""
    return os.path.exists(folder / name) and (folder / name).resolve() == folder.resolve() / name


def is_plain_file(folder: Path, name: str) -> bool:
    return is_inside(folder, name) and (folder / name).is_file()


def files_at(folder: Path, name: str = "") -> Iterator[str]:
    """Yield `name` if it is a file or a link in `folder`, or else the files below it, apart from temporary ones."""
    place = folder / name
    if place.is_symlink() or place.is_file():
        yield name
    elif place.is_dir() and place.name != "__pycache__" and not (name and place.name.startswith(STAGING_PREFIX)):
        for entry in sorted(os.listdir(place)):
            yield from files_at(folder, PurePosixPath(name, entry).as_posix())
