"""The rules that a host holds its replica to, and the error that ends a run when a protocol breaks.

A protocol may come from anybody. Whatever goes wrong in its code ends the run with one `ProtocolError` that names the
protocol, the replica, the handler and the time; what goes wrong in ours stays the exception it is. A run that goes
well pays next to nothing for that: of each type that a protocol sends or persists, one value is looked at closely, and
everything else only after something has failed.
"""

from __future__ import annotations

import os
import sys
import traceback
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from traceback import FrameSummary
from typing import NoReturn

from quorbit.consensus.effects import Effect
from quorbit.consensus.replica import Replica
from quorbit.consensus.types import ReplicaId
from quorbit.node.effect_validation import Grammar, shown

TRACEBACK = "QUORBIT_TRACEBACK"
"""Name of the environment variable that has the whole traceback of a protocol's exception printed."""
RAISED = (Exception, SystemExit, GeneratorExit)
"""Exceptions that are a protocol's fault if its code raises them. Ctrl-C is nobody's."""


end_process = os._exit
"""Ends this process at once, also inside `exits_heard`."""


@contextmanager
def exits_heard() -> Iterator[None]:
    """Make `os._exit` raise `SystemExit` in here, as `sys.exit` does.

    A protocol that called it would end the run without a word, and with the exit code of a good one if it liked.
    Processes that it has forked may use it as ever.
    """
    own = os.getpid()

    def leave(status: int) -> NoReturn:
        if os.getpid() != own:
            end_process(status)
        raise SystemExit(f"os._exit({status})")

    os._exit = leave
    try:
        yield
    finally:
        os._exit = end_process


class ProtocolError(Exception):
    """A protocol broke, in one sentence that names it; `__cause__` is what its code raised, if it did."""


def printable(error: ProtocolError, environment: Mapping[str, str]) -> str:
    """The text to print for an error: its sentence, after the whole traceback where the environment asks for it."""
    cause = error.__cause__
    if cause is None or not environment.get(TRACEBACK):
        return str(error)
    return "".join((*traceback.format_exception(cause), str(error)))


class BreachError(Exception):
    """An effect of a replica's cannot be carried out or recorded, in words that go after the replica's name."""


class Contract:
    """The rules for the replicas of one protocol in a committee of `n`; all hosts of a process share them."""

    def __init__(self, name: str, protocol: type[Replica], n: int) -> None:
        """`name` is what the scenario calls the protocol."""
        self.n = n
        self.checked: set[type] = set()
        """Types of which a message or a persisted value has been looked at closely."""
        self._name = name
        self._grammar = Grammar(protocol.messages, n)
        self._file = getattr(sys.modules.get(protocol.__module__), "__file__", None)

    def fault_in(self, effect: Effect) -> str | None:
        """Say what is wrong with an effect, in words that go after the replica's name; None if nothing is."""
        fault = self._grammar.fault_in(effect)
        return None if fault is None else f"emitted {shown(effect)}, {fault}"

    def check(self, effect: Effect) -> None:
        """Look closely at an effect. Raises `BreachError`."""
        fault = self.fault_in(effect)
        if fault is not None:
            raise BreachError(fault)

    def error(self, me: ReplicaId, handler: str, now_ns: int, fault: str) -> ProtocolError:
        """The error that says who did it, in which handler, when, and what."""
        time = f"{now_ns / 1e9:.9f}".rstrip("0").rstrip(".")
        return ProtocolError(f"protocol {self._name}, replica {me}, {handler} at {time} s: {fault}")

    def place(self, called: Sequence[FrameSummary], verb: str) -> str:
        """Say, in brackets, where the code that a host has called stands: the last line of the protocol's own file.

        If it had called something else, that line comes after `verb`. Empty if the protocol's file is not among them.
        """
        own = next((frame for frame in reversed(called) if frame.filename == self._file), None)
        if own is None:
            return ""
        last = called[-1]
        below = "" if last is own else f"; {verb} {_short(last.filename)}:{last.lineno}"
        return f" ({_short(own.filename)}:{own.lineno}, in {own.name}{below})"


def error_text(error: BaseException) -> str:
    """An exception on one line."""
    text = " ".join(str(error).split())
    return f"{type(error).__name__}: {text}" if text else type(error).__name__


def _short(file: str) -> str:
    """A file's path relative to the working directory, if the file is below it."""
    return file.removeprefix(os.getcwd() + os.sep)
