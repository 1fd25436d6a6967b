"""The files that the user's code has used in a study's run. A stored run is reused only while they are unchanged."""

import os
import time
from collections.abc import Collection, Mapping, Sequence
from functools import cache, partial

import msgspec

from quorbit.node.user_files.file_stamps import is_own_output, stamp
from quorbit.node.user_files.file_use import use_of
from quorbit.node.user_files.unseen_files import ALL_FILES, stamp_input
from quorbit.scenario.files.code_files import CodeFiles


class UsedFiles(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    read: Mapping[str, str] = {}
    """The stamp of each file that Python has opened for the code, by its path."""
    unseen: Mapping[str, str] = {}
    """The stamp of each other file on which the run may depend."""
    written: Sequence[str] = ()
    """The files that this run was the first of its process to write, and those that the code reads too. The stamp
    of these is taken after the run."""
    output: str | None = None
    """Any file that the code has written, which rules out reruns that the user has not asked for."""


class FileWatch:
    """Notes what the code does to files from now on."""

    def __init__(self, code: CodeFiles, *, on_nodes: bool = False) -> None:
        self._began_ns = time.time_ns()
        # The stamp of a whole folder must wait until the run has shown which of its files are outputs.
        self._inputs = {path: each for path, each in code.list_inputs().items() if not path.endswith(ALL_FILES)}
        named = code.list_shareable(for_other_runs=True) if on_nodes else []
        self._named = {str(file): stamp(file) for file in named}
        """The files that nodes may read, which this process does not see."""

    def finish(self, code: CodeFiles, reported: Collection[str]) -> UsedFiles:
        """`code` is as the run has left it, and `reported` has the written files that earlier rows list."""
        read, use = code.list_read(), use_of(code.modules)
        # A file that was edited during the run keeps its earlier stamp, so that the run is repeated.
        unseen = {path: self._inputs.get(path, each) for path, each in code.list_inputs().items() if path not in read}
        unseen |= {path: each for path, each in self._named.items() if path not in read}
        written = use.written | code.list_written_databases(self._began_ns)
        output = code.find_written(self._began_ns)
        rewritten = {path: stamp(path) for path in (use.written & use.read.keys()) - use.databases}
        listed = sorted(written.difference(reported) | rewritten.keys())
        return UsedFiles(read=read | rewritten, unseen=unseen, written=listed, output=output)


class EditFinder:
    """Compares the stamps of some runs with the files as they are now, each file once."""

    def __init__(self, runs: Collection[UsedFiles]) -> None:
        inputs = {*each.read for each in runs}
        self._outputs = {*each.written for each in runs} - inputs
        self._as_written = {(path, each.read[path]) for each in runs for path in each.written if path in each.read}
        self._stamp = cache(partial(stamp_input, outputs=self._outputs))

    def find_edit(self, stamps: Mapping[str, str]) -> str | None:
        """Return a file that has changed, unless it is only an output, or is as one of the runs has left it."""
        changed = (path for path, each in stamps.items() if self._stamp(path) != each)
        edited = (path for path in changed if (path, self._stamp(path)) not in self._as_written)
        return next((path for path in edited if path not in self._outputs and not _is_log_of_command(path)), None)


def _is_log_of_command(path: str) -> bool:
    return os.path.isfile(path) and is_own_output(os.stat(path))
