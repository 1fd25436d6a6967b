"""`quorbit`: the list of commands, argument handling and exit codes.

Each command is a function in `quorbit.commands`. Its module is imported only when the command is used, and imports
heavy libraries only when it runs, so that quick commands do not load numpy. Exit codes: 0 done and safe; 1 a safety or
liveness check failed; 2 the user's mistake, one sentence on stderr; 3 a run that finished but is invalid; 130 stopped
by Ctrl-C.
"""

import errno
import gc
import os
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any, Final, NamedTuple
lazy from importlib import metadata

import typer
from typer.core import TyperCommand, TyperGroup

from quorbit.commands.repeated_options import check_repetitions
from quorbit.commands.terminal import INTERRUPTED, MISTAKE, enable_ascii_fallback
from quorbit.ctrl_c import stopped
from quorbit.node.run_isolation import isolating_runs
lazy from quorbit.example_menu import example_names


class _Listing(NamedTuple):
    """What is known of a command before its module is imported."""

    module: str
    """The module in `quorbit/commands/` that defines a function of the command's name."""
    summary: str
    """The first line of that function's docstring. A test keeps the two equal."""


GROUPS: Final = {
    "Get started": {
        "demo": _Listing("demo", "Compare a blockchain in orbit with one over fibre."),
        "scenarios": _Listing("scenarios", "List or copy the example scenarios and studies."),
        "run": _Listing("run", "Run a scenario, print a summary, store the result."),
        "report": _Listing("report", "Write the HTML report of a run or a study."),
        "doctor": _Listing("doctor", "Check the installation and suggest fixes."),
    },
    "Inspect a run": {
        "view": _Listing("view", "Write an interactive globe of a run, as HTML."),
        "trace": _Listing("tracing", "Print the messages and events of a run."),
        "plot": _Listing("plot", "Draw a figure of a run or a study for a paper."),
        "export": _Listing("export", "Export a run to Cesium, Perfetto, Gephi or Excel."),
    },
    "Run studies": {
        "sweep": _Listing("study", "Vary a scenario's keys and compare the results."),
        "compare": _Listing("study", "Compare scenarios or stored runs."),
        "reproduce": _Listing("reproduce", "Compare Quorbit with published measurements."),
    },
    "Analyse a scenario": {
        "sky": _Listing("sky", "Show the network: satellites, links, routes, delays."),
        "bound": _Listing("bound", "Predict minimum finality or fork rate without a run."),
    },
    "Develop a protocol": {
        "protocols": _Listing("protocols", "List the protocols, or describe one."),
        "init": _Listing("init", "Write a starter protocol or application."),
        "fuzz": _Listing("fuzz", "Test a protocol with random faults and adversaries."),
    },
    "Use a chain": {
        "serve": _Listing("serve", "Run a chain that accepts transactions, until Ctrl-C."),
        "transfer": _Listing("ledger_client", "Pay on a served ledger, and wait for the commit."),
        "balance": _Listing("ledger_client", "Read an account's balance from a served ledger."),
    },
    "Run unmodified software": {
        "emulate": _Listing("emulate", "Run your own programs over a scenario's network."),
    },
}
"""The commands as `quorbit --help` groups them."""
FOR_PROGRAMS: Final = {
    "schema": _Listing("json_schema", "Print a JSON Schema: scenario, result or replica."),
    "node": _Listing("node", "Run replicas as a process on an MQTT broker."),
}
"""Commands that only programs call. `quorbit --help` leaves them out."""
_LISTINGS: Final = {**group for group in (*GROUPS.values(), FOR_PROGRAMS)}
FILES: Final = {name: each.module for name, each in _LISTINGS.items()}
BROKEN_PIPE: Final = 141
"""The exit code of a process that SIGPIPE ended, which is what `quorbit schema | head` expects."""


@contextmanager
def _handle_ctrl_c() -> Iterator[None]:
    """Turn a Ctrl-C that the command did not handle into a message and exit code 130."""
    try:
        yield
    except (KeyboardInterrupt, ImportError, SystemError) as error:  # an interrupted import can raise the last two
        if not stopped(error):
            raise
        raise typer.Exit(INTERRUPTED) from None


class _Command(TyperCommand):
    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse the arguments, and refuse values that a later one would drop."""
        words = list(args)  # the parser empties its list
        rest = super().parse_args(ctx, args)
        if not ctx.resilient_parsing:  # as during tab completion
            check_repetitions(self.params, words)
        return rest

    def help_sections(self, ctx: Any) -> dict[str, list[tuple[str, str]]]:
        """Return each argument's and option's usage and help, by heading. `rich_help_panel` gives an own heading."""
        sections: dict[str, list[tuple[str, str]]] = {"Arguments": [], "Options": []}
        for parameter in self.get_params(ctx):
            if (record := parameter.get_help_record(ctx)) is not None:
                usual = "Arguments" if parameter.param_type_name == "argument" else "Options"
                sections.setdefault(getattr(parameter, "rich_help_panel", None) or usual, []).append(record)
        return {heading: records for heading, records in sections.items() if records}

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """List the options in their sections, which Typer does only in its help with boxes and colours."""
        for heading, records in self.help_sections(ctx).items():
            with formatter.section(heading):
                formatter.write_dl(records)


@cache
def command(name: str) -> Any:
    """Import a command's module and build the Typer command from its function."""
    file = import_module(f"quorbit.commands.{FILES[name]}")
    alone = typer.Typer(add_completion=False, rich_markup_mode=None)
    alone.command(name, cls=_Command, **getattr(file, "SETTINGS", {}))(getattr(file, name))
    return typer.main.get_command(alone)


class _Entry(TyperCommand):
    """A placeholder that lists a command in `--help` without importing its module."""

    def get_short_help_str(self, limit: int = 45) -> str:
        """Return the command's summary. It is never truncated."""
        return _LISTINGS[str(self.name)].summary

    def make_context(self, *args: Any, **extra: Any) -> Any:
        """Import the real command and let it parse its arguments."""
        return command(str(self.name)).make_context(*args, **extra)


class _Menu(TyperGroup):
    def __init__(self, **settings: Any) -> None:
        """Register the commands by name only, so that their modules are not imported yet."""
        super().__init__(**{**settings, "commands": {name: _Entry(name) for name in FILES}})

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """List the commands in their groups, with the summaries aligned across groups."""
        width = max(map(len, FILES))
        for heading, names in GROUPS.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), self.commands[name].get_short_help_str()) for name in names])

    def make_context(self, *args: Any, **extra: Any) -> Any:
        """Parse the command line, handling a Ctrl-C that arrives meanwhile."""
        with _handle_ctrl_c():
            return super().make_context(*args, **extra)

    def invoke(self, ctx: Any) -> Any:
        """Run the command that was given."""
        with _handle_ctrl_c():
            return super().invoke(ctx)


app = typer.Typer(
    cls=_Menu,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)


@app.callback(invoke_without_command=True)
def quorbit(
    context: typer.Context,
    version: Annotated[bool, typer.Option("--version", help="Print the version.")] = False,
) -> None:
    """A testbed for blockchain consensus on satellite networks.

    \b
    Start here:
      quorbit demo                       a chain in orbit, and one over fibre
      quorbit run small_pbft --bus mqtt  replicas as node processes, over MQTT
    """
    if version:
        print(f"quorbit {metadata.version('quorbit')}")
    elif context.invoked_subcommand is None:
        print(context.get_help())


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a command line and return its exit code. Usage errors are printed as one line on stderr."""
    for stream in (sys.stdout, sys.stderr):
        enable_ascii_fallback(stream)
    # Before numpy is loaded: its idle threads spin for a fifth of a second, and no matrix here is large.
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    # Pydantic would look through all installed packages for plugins, of which tables of a scenario need none.
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")
    words = spread_options(sys.argv[1:] if arguments is None else list(arguments))
    # Collect garbage less often: at the default threshold of 700, it takes a tenth of a short command's time. A process
    # that makes a single run has almost none.
    gc.set_threshold(500_000 if arguments is None and words[:1] == ["run"] else 50_000)
    try:
        with isolating_runs():
            code = app(args=words, prog_name="quorbit", standalone_mode=False)
        sys.stdout.flush()
    except typer.TyperException as error:
        return _usage_mistake(error)
    except typer.Abort:
        return INTERRUPTED
    except (BrokenPipeError, SystemExit) as end:
        if isinstance(end, SystemExit) and not isinstance(end.__context__, BrokenPipeError):
            return end.code if isinstance(end.code, int) else 0  # tab completion ends like this
        _discard_stdout()
        return BROKEN_PIPE
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        _discard_stdout()
        print(f"quorbit: the output cannot be written: {error.strerror}", file=sys.stderr)
        return MISTAKE
    code = code if isinstance(code, int) else 0
    if arguments is None:
        _prepare_exit(code)
    return code


def _prepare_exit(code: int) -> None:
    """Make the process end promptly. It exits here, with `code`, if other threads would keep it alive."""
    others = {*threading.enumerate()} - {threading.main_thread()}
    if not all(thread.daemon for thread in others):
        # A protocol has left threads behind, for which Python would wait, perhaps for ever.
        sys.stderr.flush()
        os._exit(code)
    sources = sys.modules.get("quorbit.node.protocol_source")
    if sources is None or not sources.any_imported():
        # Freeing all objects one by one takes a tenth of a short run. A user's code may need it, to flush its files.
        gc.freeze()


def _discard_stdout() -> None:
    """Redirect a broken stdout to the null device, so that the interpreter's final flush does not fail."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)


def spread_options(words: Sequence[str]) -> list[str]:
    """Repeat options that take several values: `--set a=1 b=2` becomes `--set a=1 --set b=2`. Arguments after `--` are
    unchanged."""
    spread: list[str] = []
    option, option_at = "", 0
    end = words.index("--") if "--" in words else len(words)
    for word in _split_set_options(words[:end]):
        if word in _MULTI_VALUE_OPTIONS:
            option, option_at = word, len(spread)
        elif option and spread[-1] != option:  # the first value already follows the option
            if _MULTI_VALUE_OPTIONS[option](word):
                spread.append(option)
            else:
                option = ""
        if option == "--set" and _is_length(word):
            earlier = _without_lengths(spread[:option_at])
            spread, option_at = [*earlier, *spread[option_at:]], len(earlier)
        spread.append(word)
    return [*spread, *words[end:]]


def _split_set_options(words: Sequence[str]) -> list[str]:
    """Write `--set=a=1` as `--set a=1`."""
    split: list[str] = []
    for word in words:
        split += word.split("=", 1) if word.startswith("--set=") else [word]
    return split


def _is_length(word: str) -> bool:
    return word.partition("=")[0].strip() in ("duration_s", "duration_blocks")


def _without_lengths(words: Sequence[str]) -> list[str]:
    """Remove the run's length from earlier `--set` options, because `duration_s` limits only the blocks beside it."""
    kept: list[str] = []
    for word in words:
        if kept[-1:] == ["--set"] and _is_length(word):
            kept.pop()
        else:
            kept.append(word)
    return kept


def _is_setting(word: str) -> bool:
    means_file = ("/" in word or word.endswith(".toml")) and os.path.exists(word)  # such as runs/n=4/scenario.toml
    return "=" in word and not word.startswith("-") and not means_file


def _is_time(word: str) -> bool:
    try:
        float(word)
    except ValueError:
        return ".." in word and word[:1].isdigit()  # 0..86400:3600
    return True


def _is_place(word: str) -> bool:
    """Return True if a command-line argument may name an endpoint, such as a city or a satellite.

    Options, `.toml` files, existing paths and the names of example scenarios do not qualify.
    """
    means_scenario = word.endswith(".toml") or Path(word).exists() or word in example_names()
    return not word.startswith("-") and not means_scenario


_MULTI_VALUE_OPTIONS: dict[str, Callable[[str], bool]] = {
    "--set": _is_setting,
    "--at": _is_time,
    "--between": _is_place,
    "--spread-from": _is_place,
    "--by-hand": str.isdecimal,
    "--replica": str.isdecimal,
    "--vary": _is_setting,
}


_KEYS_TAKEN_FOR_OPTIONS: Final = {
    "--protocol": "consensus.protocol=NAME",
    "--nodes": "committee.count=N",
    "--duration": "duration_s=SECONDS",
}
"""Options that newcomers guess, each with the setting that does the job."""
_KEYS_OF_STUDIES: Final = {
    "--clock": "mqtt.clock=NAME",
    "--time-scale": "mqtt.time_scale=X",
    "--broker": "mqtt.broker=URL",
}
"""Those of `quorbit run`, which the messages of a study's runs on nodes may advise."""


def _usage_mistake(error: typer.TyperException) -> int:
    context = getattr(error, "ctx", None)
    command = context.command_path if context is not None else "quorbit"
    sentence = _advise_on_guess(error, context) or " ".join(error.format_message().split()).rstrip(".")
    print(f"{command}: {sentence} (see {command} --help)", file=sys.stderr)
    return MISTAKE


def _advise_on_guess(error: typer.TyperException, context: Any) -> str | None:
    """Return the error for an unknown option that stands for a scenario key, if the command can set that key."""
    option = getattr(error, "option_name", None)
    if option in _KEYS_OF_STUDIES and context is not None and context.command.name in ("sweep", "compare"):
        return f"No such option: {option}; use --set {_KEYS_OF_STUDIES[option]}"
    if option not in _KEYS_TAKEN_FOR_OPTIONS or context is None:
        return None
    has_set = any("--set" in parameter.opts for parameter in context.command.params)
    is_unused = (context.command.name, option) == ("emulate", "--protocol")  # programs have their own
    return (
        f"No such option: {option}; use --set {_KEYS_TAKEN_FOR_OPTIONS[option]}" if has_set and not is_unused else None
    )


if __name__ == "__main__":
    sys.exit(main())
