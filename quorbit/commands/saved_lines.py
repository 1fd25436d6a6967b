"""`quorbit run --save-lines`: saves the lines that Quorbit exchanges with a replica program."""

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

import typer

from quorbit.commands.terminal import report_write_errors
from quorbit.escaping import command_line
lazy from quorbit.node.external.command import command_of
lazy from quorbit.node.external.process import recording

_FILES: Final = ("input.jsonl", "output.jsonl")


@contextmanager
def saving_lines(folder: Path | None, protocol: str) -> Iterator[None]:
    """Context manager that records the input and output of a protocol's external program, as two files in `folder`.

    Does nothing if `folder` is None. Raises BadParameter if `protocol` is written in Python and so has no such program.
    """
    if folder is None:
        yield
        return
    command = command_of(protocol)
    if command is None:
        why = f"needs a scenario with consensus.command, and {protocol} is written in Python; use quorbit trace"
        raise typer.BadParameter(why, param_hint="--save-lines")
    with ExitStack() as stack:
        with report_write_errors(folder, "--save-lines"):
            _check_replaceable(folder)
            folder.mkdir(parents=True, exist_ok=True)
            files = [stack.enter_context((folder / name).open("wb")) for name in _FILES]
        replay = f"{command_line(*command.words)} < {command_line((folder / 'input.jsonl').absolute())}"
        print(f"saving lines in {folder}; to replay them, run in {command.folder}: {replay}", file=sys.stderr)
        with recording(lambda line, is_answer: files[is_answer].write(line)):
            yield


def _check_replaceable(folder: Path) -> None:
    """Raise BadParameter unless the files in `folder` are missing, empty or earlier lines, which are an export."""
    written = [file for name in _FILES if (file := folder / name).is_file() and file.stat().st_size]
    if not written:
        return
    with written[0].open("rb") as stream:
        if b'"hello"' not in stream.readline():
            why = f"{written[0]} has no saved lines, and would be lost; move it, or choose another folder"
            raise typer.BadParameter(why, param_hint="--save-lines")
