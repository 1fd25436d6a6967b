"""The files that the user's code has used in a study's run. A stored run is reused only while they are unchanged."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache

import msgspec

from quorbit.node.file_use import stamp, use_of
from quorbit.scenario.files.code_files import CodeFiles


class UsedFiles(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    read: Mapping[str, str] = {}
    """The stamp of each file that Python has opened for the code, by its path."""
    unseen: Mapping[str, str] = {}
    """The stamp of each other file on which the run may depend."""
    written: Sequence[str] = ()
    """The files that this run was the first of its process to write."""
    output: str | None = None
    """Any file that the code has written, which rules out reruns that the user has not asked for."""


class FileWatch:
    """Notes what the code does to files from now on."""

    def __init__(self, code: CodeFiles) -> None:
        self._began_ns = time.time_ns()
        self._inputs = code.list_inputs()

    def finish(self, code: CodeFiles, reported: Collection[str]) -> UsedFiles:
        """`code` is as the run has left it, and `reported` has the written files that earlier rows list."""
        read, use = code.list_read(), use_of(code.modules)
        # A file that was edited during the run keeps its earlier stamp, so that the run is repeated.
        unseen = {path: self._inputs.get(path, each) for path, each in code.list_inputs().items() if path not in read}
        written = use.written | code.list_written_databases(self._began_ns)
        output = code.find_written(self._began_ns)
        return UsedFiles(read=read, unseen=unseen, written=sorted(written.difference(reported)), output=output)


class EditFinder:
    """Compares the stamps of some runs with the files as they are now, each file once."""

    def __init__(self, runs: Iterable[UsedFiles]) -> None:
        self._outputs = {path for each in runs for path in each.written}
        self._stamp = cache(stamp)

    def find_edit(self, stamps: Mapping[str, str]) -> str | None:
        """Return a file that has changed, unless one of the runs has written it."""
        changed = (path for path, each in stamps.items() if self._stamp(path) != each)
        return next((path for path in changed if path not in self._outputs), None)
