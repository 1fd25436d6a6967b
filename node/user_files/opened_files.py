"""The data files that the user's modules have opened, and that may be copied with them.

They are named relative to the folder of their code, so a node or a worker can report them from its own copy of that.
"""

import os
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from quorbit.node.protocol_source import Source, pinned_copies
from quorbit.node.user_files.file_stamps import stamp
from quorbit.node.user_files.file_use import LIBRARY_FOLDERS, add_reads, count_reads, use_of


def list_opened(sources: Iterable[Source]) -> dict[str, str]:
    """Return the `stamp` of each such file by its name. One that was edited after it was read is not the run's."""
    return {**_select_unchanged(source, use_of(_list_modules(source)).read) for source in sources}


def list_still_unchanged(source: Source, opened: Mapping[str, str]) -> dict[str, str]:
    """Return those of the files from an earlier `list_opened` that belong to `source`, and were not edited since."""
    return _select_unchanged(source, _by_path(source, opened))


def note_opened(sources: Iterable[Source], opened: Mapping[str, str]) -> None:
    """Record what `list_opened` has returned in a node or a worker."""
    for source in sources:
        add_reads(_list_modules(source), _by_path(source, opened))


def _by_path(source: Source, opened: Mapping[str, str]) -> dict[str, str]:
    return {os.path.abspath(source.root / name): each for name, each in opened.items()}


def _select_unchanged(source: Source, read: Mapping[str, str]) -> dict[str, str]:
    shareable = select_shareable(source, read)
    return {name: read[path] for name, path in shareable.items() if read[path] == stamp(path)}


class OpenedOnNode:
    """Finds the files for a node's reports, which are too frequent to examine each file every time."""

    def __init__(self) -> None:
        self._reads = 0

    def take_news(self) -> dict[str, str]:
        """Return `list_opened` of all of the user's code; nothing if that has opened no new file since."""
        before, self._reads = self._reads, count_reads()
        return {} if self._reads == before else list_opened(pinned_copies().values())


def select_shareable(source: Source, paths: Iterable[str]) -> dict[str, str]:
    """Return those of the absolute `paths` that may be copied with `source`, by their names.

    They lie in a module's folder or below it, and the code does not write them. Any other file may be a secret, and so
    may a hidden one, such as `.env`, or the target of a link.
    """
    modules = _list_modules(source)
    folders = {Path(module).parent for module in modules}
    no_data = modules | use_of(modules).written
    files = (Path(path) for path in paths if path not in no_data and os.path.isfile(path))
    shareable = (file for file in files if any(_is_plainly_below(file, folder) for folder in folders))
    root = os.path.abspath(source.root)
    return {file.relative_to(root).as_posix(): str(file) for file in shareable}


def _list_modules(source: Source) -> set[str]:
    return {os.path.abspath(file) for file, _ in source.files.values()}


def _is_plainly_below(file: Path, folder: Path) -> bool:
    """Return True if `file` lies below `folder`, with no link on the way, and is neither hidden nor a library's."""
    if not file.is_relative_to(folder):
        return False
    below = file.relative_to(folder)
    return not _has_private_part(below.parts) and file.resolve() == folder.resolve() / below


def _has_private_part(parts: Collection[str]) -> bool:
    return any(part.startswith(".") or part in ("__pycache__", *LIBRARY_FOLDERS) for part in parts)
