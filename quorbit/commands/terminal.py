"""Terminal output and exit codes of commands. Results go to stdout, errors and warnings to stderr."""

import codecs
import json
import os
import shutil
import signal
import sys
import textwrap
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, redirect_stdout
from contextvars import ContextVar
from functools import wraps
from io import TextIOWrapper
from pathlib import Path
from typing import Any, Final, TextIO
lazy import webbrowser

import typer
lazy from rich.console import RenderableType

from quorbit.install_advice import install_command
from quorbit.network.tables.text_files import without_controls
from quorbit.node.signal_handlers import handling
lazy from quorbit.commands.literal_console import LiteralConsole
lazy from quorbit.network.clock import TimeStandsStillError
lazy from quorbit.node.contract import ProtocolError, format_protocol_error
lazy from quorbit.scenario import ScenarioError
lazy from quorbit.stored_format import UnreadableRunError

WIDE = 120
DONE, FAILED, MISTAKE, INVALID, INTERRUPTED = 0, 1, 2, 3, 130
"""The exit codes of all commands; `quorbit.cli` says what they mean."""

_RESULTS: ContextVar[TextIO | None] = ContextVar("stdout of results", default=None)
"""The real stdout during a command. `sys.stdout` is redirected to stderr, so protocols cannot print into the result."""


ASCII_REPLACEMENTS: Final = {
    "÷": "/", "×": "x", "±": "+-", "–": "-", "…": "...", "·": "*", "≥": ">=", "≤": "<=", "→": "->",
    "δ": "delta", "Δ": "Delta", "λ": "lambda", "µ": "u", "°": " deg", "²": "^2", "∞": "inf",
}  # fmt: skip
"""ASCII replacements for characters that the output's encoding may lack."""


def enable_ascii_fallback(stream: object) -> None:
    """Make a stream substitute ASCII for characters that its encoding lacks, as under LANG=C and on Windows."""

    def plain(error: UnicodeError) -> tuple[str, int]:
        assert isinstance(error, UnicodeEncodeError)
        signs = error.object[error.start : error.end]
        return "".join(ASCII_REPLACEMENTS.get(sign) or json.dumps(sign)[1:-1] for sign in signs), error.end

    codecs.register_error("quorbit.plain", plain)
    if isinstance(stream, TextIOWrapper):
        stream.reconfigure(errors="quorbit.plain")


def report_user_errors[**Arguments](command: Callable[Arguments, int]) -> Callable[Arguments, int]:
    """Decorate a command so that errors in a scenario or protocol are printed without a traceback, with exit code 2.

    While the command runs, anything that a protocol prints is redirected to stderr.
    """

    @wraps(command)
    def careful(*args: Arguments.args, **kwargs: Arguments.kwargs) -> int:
        before = _RESULTS.set(_RESULTS.get() or sys.stdout)  # one command may call another
        try:
            with redirect_stdout(sys.stderr):
                return command(*args, **kwargs)
        except ProtocolError as error:
            print(format_protocol_error(error, os.environ), file=sys.stderr)
        except TimeStandsStillError as error:
            print(error, file=sys.stderr)
        except MemoryError:
            print("out of memory; make the scenario smaller, or use a machine with more memory", file=sys.stderr)
        except ScenarioError as error:
            print(error, file=sys.stderr)
        except UnreadableRunError as error:  # a large table is read when it is first used
            print(error, file=sys.stderr)
        finally:
            _RESULTS.reset(before)
        return MISTAKE

    return careful


def exit_code(*, partial: bool, ok: bool, invalid: str | None) -> int:
    """Return the exit code of a run or an emulation: 130 if interrupted, 1 if failed, 3 if invalid, otherwise 0."""
    if partial:
        return INTERRUPTED
    if not ok:
        return FAILED
    return DONE if invalid is None else INVALID


def warn(sentences: Iterable[str]) -> None:
    """Print warnings on stderr: wrapped between words on a terminal, otherwise one per line."""
    for sentence in sentences:
        print(wrap_for_stderr(f"warning: {without_controls(sentence)}"), file=sys.stderr)


def wrap_for_stderr(line: str) -> str:
    """Wrap `line` between words, with a hanging indent, if stderr is a terminal."""
    if not sys.stderr.isatty():
        return line
    width = min(WIDE, shutil.get_terminal_size().columns)
    indent = " " * (2 + len(line) - len(line.lstrip()))
    return textwrap.fill(line, width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)


def print_json(value: Mapping[str, Any] | Sequence[Any]) -> None:
    stdout = _RESULTS.get() or sys.stdout
    escaped = not (stdout.encoding or "utf").lower().startswith("utf")
    print(json.dumps(value, indent=2, ensure_ascii=escaped, allow_nan=False), file=stdout, flush=True)


def print_line(text: object) -> None:
    """Print one line on stdout, and flush."""
    print(text, file=_RESULTS.get(), flush=True)


def print_verbatim(text: str) -> None:
    """Print text that has its own line ends, such as CSV. On Windows, `print` would double each carriage return."""
    stdout = _RESULTS.get() or sys.stdout
    stdout.flush()
    if isinstance(stdout, TextIOWrapper):
        stdout.buffer.write(text.encode(stdout.encoding, stdout.errors or "strict"))
    else:
        stdout.write(text)
    stdout.flush()


def print_page(file: Path, show: bool) -> None:
    """Print the path of an HTML page and, if `show` is set, open it in the browser."""
    print_line(file)
    if show:
        webbrowser.open(file.resolve().as_uri())


def print_table(renderable: RenderableType) -> None:
    """Print a rich renderable on stdout, `WIDE` characters wide for a file or a pipe, and flush."""
    stdout = _RESULTS.get() or sys.stdout
    LiteralConsole(stdout, None if stdout.isatty() else WIDE).print(renderable, crop=False)
    stdout.flush()


def table_width() -> int:
    """Return the width in characters that `print_table` has."""
    return shutil.get_terminal_size().columns if (_RESULTS.get() or sys.stdout).isatty() else WIDE


def check_writable(folder: Path, option: str) -> None:
    """Raise BadParameter if a folder cannot be written, so that a command fails before its run. Leaves no files."""
    missing = [each for each in (folder, *folder.parents) if not each.exists()]
    probe = folder / ".quorbit-probe"
    with report_write_errors(folder, option):
        folder.mkdir(parents=True, exist_ok=True)
        probe.touch()
        probe.unlink()
        for each in missing:
            each.rmdir()


@contextmanager
def report_write_errors(file: Path, option: str) -> Iterator[None]:
    """Convert an OSError in the `with` block to a BadParameter that says that `file` cannot be written."""
    try:
        yield
    except OSError as error:
        raise typer.BadParameter(f"{file}: cannot be written: {error.strerror}", param_hint=option) from None


@contextmanager
def uninterrupted() -> Iterator[None]:
    """Ignore Ctrl-C and SIGTERM inside the `with` block. This has no effect outside the main thread."""
    with handling(signal.SIGINT, signal.SIG_IGN), handling(signal.SIGTERM, signal.SIG_IGN):
        yield


def terminating_like_ctrl_c() -> AbstractContextManager[object]:
    """Inside the `with` block, treat SIGTERM as Ctrl-C. A batch system sends it when a job's time is up."""

    def interrupt(number: int, frame: object) -> None:
        handler = signal.getsignal(signal.SIGINT)
        if not callable(handler):  # a job in the background ignores Ctrl-C
            raise KeyboardInterrupt
        handler(signal.SIGINT, None)

    return handling(signal.SIGTERM, interrupt)


@contextmanager
def report_scheduler_errors() -> Iterator[None]:
    """Context manager that turns errors from connecting to a Dask cluster into a BadParameter for `--scheduler`.

    It catches ValueError, and the ModuleNotFoundError that occurs if Dask is not installed.
    """
    try:
        yield
    except ModuleNotFoundError:
        raise typer.BadParameter(f"needs Dask: {install_command('distributed')}", param_hint="--scheduler") from None
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--scheduler") from None
