"""`quorbit`: the menu of commands, and what holds for all of them.

A command is a function in `quorbit.commands`, with its options, its help and what it does. Its file is imported when
the command is asked for, and loads what is heavy when it runs: `quorbit protocols` must not wait for numpy.
Exit codes: 0 done and safe; 1 a safety or liveness check failed; 2 the user's mistake, one sentence on stderr;
3 a run that finished but is invalid; 130 stopped by Ctrl-C.
"""

import errno
import gc
import os
import re
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any, Final

import typer
from typer.core import TyperCommand, TyperGroup

from quorbit.commands.terminal import INTERRUPTED, MISTAKE, speak_plainly
from quorbit.ctrl_c import stopped

GROUPS: Final = {
    "Get started": {"demo": "demo", "scenarios": "scenarios", "run": "run", "report": "report", "doctor": "doctor"},
    "Inspect a run": {"view": "view", "trace": "tracing", "plot": "plot", "export": "export"},
    "Run studies": {"sweep": "study", "compare": "study", "reproduce": "reproduce"},
    "Analyse a scenario": {"sky": "sky", "bound": "bound", "schema": "json_schema"},
    "Develop a protocol": {"protocols": "protocols", "init": "init", "fuzz": "fuzz"},
    "Run real processes": {"emulate": "emulate", "node": "node"},
}
"""The commands as `quorbit --help` groups them. Each maps to the module in `quorbit/commands/` that defines a function
of the same name."""
FILES: Final = {name: file for group in GROUPS.values() for name, file in group.items()}
NOBODY_READS: Final = 141
"""The exit code of a process that SIGPIPE ended, which is what `quorbit schema | head` expects."""


@contextmanager
def _ctrl_c_answered() -> Iterator[None]:
    """End a command by Ctrl-C with a sentence, if it does not say one itself."""
    try:
        yield
    except (KeyboardInterrupt, ImportError, SystemError) as error:  # the last two come from what was half loaded
        if not stopped(error):
            raise
        raise typer.Exit(INTERRUPTED) from None


def command(name: str) -> Any:
    """Import the file of a command, and read the options of its function."""
    file = import_module(f"quorbit.commands.{FILES[name]}")
    alone = typer.Typer(add_completion=False, rich_markup_mode=None)
    alone.command(name, **getattr(file, "SETTINGS", {}))(getattr(file, name))
    return typer.main.get_command(alone)


class _Entry(TyperCommand):
    """A command in the list of commands, which need not be imported for that."""

    def get_short_help_str(self, limit: int = 45) -> str:
        """Return the first line of the command's docstring, read from its source. It is never truncated."""
        file = Path(__file__).with_name("commands") / f"{FILES[str(self.name)]}.py"
        found = re.search(
            rf'^def {self.name}\(.*?"""(.*?)"""', file.read_text(encoding="utf-8"), re.DOTALL | re.MULTILINE
        )
        return found[1].partition("\n")[0] if found is not None else ""

    def make_context(self, *args: Any, **extra: Any) -> Any:
        """Read the words of the command itself, which is what runs from here on."""
        return command(str(self.name)).make_context(*args, **extra)


class _Menu(TyperGroup):
    def __init__(self, **settings: Any) -> None:
        """List all commands, and import none."""
        super().__init__(**{**settings, "commands": {name: _Entry(name) for name in FILES}})

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """List the commands in their groups, with the summaries aligned across groups."""
        width = max(map(len, FILES))
        for heading, names in GROUPS.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), self.commands[name].get_short_help_str()) for name in names])

    def make_context(self, *args: Any, **extra: Any) -> Any:
        """Read the words of a command line, which takes Typer long enough to be interrupted."""
        with _ctrl_c_answered():
            return super().make_context(*args, **extra)

    def invoke(self, ctx: Any) -> Any:
        """Run the command that was given."""
        with _ctrl_c_answered():
            return super().invoke(ctx)


app = typer.Typer(cls=_Menu, rich_markup_mode=None, pretty_exceptions_enable=False)


@app.callback(invoke_without_command=True)
def quorbit(
    context: typer.Context,
    version: Annotated[bool, typer.Option("--version", help="Print the version.")] = False,
) -> None:
    """A testbed for blockchain consensus on satellite networks.

    Start here: quorbit demo
    """
    if version:
        from importlib import metadata

        print(f"quorbit {metadata.version('quorbit')}")
    elif context.invoked_subcommand is None:
        print(context.get_help())


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a command line and return its exit code; the user's mistakes become sentences on stderr."""
    for stream in (sys.stdout, sys.stderr):
        speak_plainly(stream)
    # Before numpy is loaded: its idle threads spin for a fifth of a second, and no matrix here is large.
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    # Pydantic would look through all installed packages for plugins, of which tables of a scenario need none.
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")
    # What is loaded stays: looking through it for garbage every 700 objects is a tenth of a short command.
    gc.set_threshold(50_000)
    words = spread_options(sys.argv[1:] if arguments is None else list(arguments))
    try:
        code = app(args=words, prog_name="quorbit", standalone_mode=False)
        sys.stdout.flush()
    except typer.TyperException as error:
        return _usage_mistake(error)
    except typer.Abort:
        return INTERRUPTED
    except (BrokenPipeError, SystemExit) as end:
        if isinstance(end, SystemExit) and not isinstance(end.__context__, BrokenPipeError):
            return end.code if isinstance(end.code, int) else 0  # tab completion ends like this
        _forget_stdout()
        return NOBODY_READS
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        _forget_stdout()
        print(f"quorbit: the output cannot be written: {error.strerror}", file=sys.stderr)
        return MISTAKE
    code = code if isinstance(code, int) else 0
    others = {*threading.enumerate()} - {threading.main_thread()}
    if arguments is None and not all(thread.daemon for thread in others):
        # A protocol has left threads behind, for which Python would wait, perhaps for ever.
        sys.stderr.flush()
        os._exit(code)
    return code


def _forget_stdout() -> None:
    """Nothing more can be written there, and the interpreter flushes once more."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)


def spread_options(words: Sequence[str]) -> list[str]:
    """`--set a=1 b=2` as `--set a=1 --set b=2`, and `--at 0 60` likewise: options that take several values. What comes
    after -- is another program's."""
    spread: list[str] = []
    option = ""
    end = words.index("--") if "--" in words else len(words)
    for word in words[:end]:
        if word in _SEVERAL:
            option = word
        elif option and spread[-1] != option:  # the first value needs no help
            if _SEVERAL[option](word):
                spread.append(option)
            else:
                option = ""
        spread.append(word)
    return [*spread, *words[end:]]


def _is_setting(word: str) -> bool:
    return "=" in word and not word.startswith("-")


def _is_time(word: str) -> bool:
    try:
        float(word)
    except ValueError:
        return ".." in word and word[:1].isdigit()  # 0..86400:3600
    return True


def _is_place(word: str) -> bool:
    """True unless the word is an option or means the scenario or the run."""
    from quorbit.example_menu import example_names

    means_scenario = word.endswith(".toml") or Path(word).exists() or word in example_names()
    return not word.startswith("-") and not means_scenario


_SEVERAL: dict[str, Callable[[str], bool]] = {
    "--set": _is_setting,
    "--at": _is_time,
    "--between": _is_place,
    "--spread-from": _is_place,
    "--by-hand": str.isdecimal,
    "--replica": str.isdecimal,
    "--vary": _is_setting,
}


def _usage_mistake(error: typer.TyperException) -> int:
    context = getattr(error, "ctx", None)
    command = context.command_path if context is not None else "quorbit"
    sentence = " ".join(error.format_message().split()).rstrip(".")
    print(f"{command}: {sentence} (see {command} --help)", file=sys.stderr)
    return MISTAKE


if __name__ == "__main__":
    sys.exit(main())
