"""`quorbit run --save-lines`: saves the lines that Quorbit exchanges with a replica program."""

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import typer

from quorbit.commands.terminal import report_write_errors
from quorbit.escaping import command_line


@contextmanager
def saving_lines(folder: Path | None, protocol: str) -> Iterator[None]:
    """Context manager that records the input and output of a protocol's external program, as two files in `folder`.

    Does nothing if `folder` is None. Raises BadParameter if `protocol` is written in Python and so has no such program.
    """
    if folder is None:
        yield
        return
    from quorbit.node.external.command import command_of
    from quorbit.node.external.process import recording

    command = command_of(protocol)
    if command is None:
        why = f"needs a scenario with consensus.command, and {protocol} is written in Python; use quorbit trace"
        raise typer.BadParameter(why, param_hint="--save-lines")
    with ExitStack() as stack:
        with report_write_errors(folder, "--save-lines"):
            folder.mkdir(parents=True, exist_ok=True)
            files = [stack.enter_context((folder / name).open("wb")) for name in ("input.jsonl", "output.jsonl")]
        replay = f"{command_line(*command.words)} < {command_line((folder / 'input.jsonl').absolute())}"
        print(f"saving lines in {folder}; to replay them, run in {command.folder}: {replay}", file=sys.stderr)
        with recording(lambda line, is_answer: files[is_answer].write(line)):
            yield
