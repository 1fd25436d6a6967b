"""The rules that a host enforces on its replica, and the error that ends a run when a protocol breaks them.

A protocol or an attack may be third-party code. Any failure in it ends the run with one `ProtocolError` that names the
protocol, the replica, the handler and the time. A failure in Quorbit's own code remains an ordinary exception. The
checks are almost free: only the first value of each type that a protocol sends or persists is validated, and any other
only after a failure. Of a wrapped message, only the type is checked each time.
"""

import inspect
import os
import sys
import threading
import traceback
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from traceback import FrameSummary
from typing import NoReturn

from quorbit.consensus.effects import Broadcast, Effect, Persist, Send
from quorbit.consensus.epochs.messages import wire_messages
from quorbit.consensus.membership import Membership
from quorbit.consensus.replica import Replica
from quorbit.consensus.types import ReplicaId
from quorbit.node.effect_validation import EffectValidator, short_repr
from quorbit.node.own_messages import WRAPPERS
from quorbit.node.protocol_source import is_ours
from quorbit.node.value_limit import ValueLimit

TRACEBACK = "QUORBIT_TRACEBACK"
"""Name of the environment variable that enables printing the full traceback of a protocol's exception."""
PROTOCOL_EXCEPTIONS = (Exception, SystemExit, GeneratorExit)
"""The exceptions that are blamed on a protocol if its code raises them. `KeyboardInterrupt` is not among them."""


end_process = os._exit
"""The original `os._exit`, which ends the process at once even inside `intercept_exits`."""


@contextmanager
def intercept_exits() -> Iterator[None]:
    """Within this context, make `os._exit` raise `SystemExit`, as `sys.exit` does.

    Otherwise a protocol could end the run silently, even with exit code 0. Forked child processes keep the real
    `os._exit`. So do threads that were there before, such as the one that ends a Dask worker whose parent has died.
    """
    own, before = os.getpid(), os._exit
    bystanders = set(threading.enumerate()) - {threading.current_thread()}

    def leave(status: int) -> NoReturn:
        if os.getpid() != own:
            end_process(status)
        if threading.current_thread() in bystanders:
            before(status)
        raise SystemExit(f"os._exit({status})")

    os._exit = leave
    try:
        yield
    finally:
        os._exit = before


class ProtocolError(Exception):
    """A protocol's code failed or broke the host's rules. `__cause__` is the exception that it raised, if any."""


def format_protocol_error(error: ProtocolError, environment: Mapping[str, str]) -> str:
    """Format `error` for the terminal, after the full traceback if `QUORBIT_TRACEBACK` is set."""
    cause = error.__cause__
    if cause is None or not environment.get(TRACEBACK):
        return str(error)
    return "".join((*traceback.format_exception(cause), str(error)))


class BreachError(Exception):
    """A replica emitted an invalid effect. The text is a phrase such as "emitted X, which …"."""


class Contract:
    """Validates the effects of a protocol's replicas, and builds the errors. A process's hosts share one."""

    def __init__(
        self,
        name: str,
        protocol: type[Replica],
        n: int,
        membership: Membership | None = None,
        attacks: Mapping[int, Mapping[str, type]] | None = None,
    ) -> None:
        """Set up the validation for `n` hosts. `membership` is None in a run without epochs or followers.

        `attacks` has the classes of the user's attacks, by host and name.
        """
        # With epochs or followers, hosts wrap the protocol's messages, so other message types are valid.
        self.n = n
        self.voters = n if membership is None else len(membership.committees[0])
        self.checked: set[type] = set()
        """The types of messages and persisted values of which one instance has been validated, except wrappers."""
        self._checked_wrappers: set[type] = set()
        self.value_limit = ValueLimit()
        self._name = name
        self._grammar = EffectValidator(wire_messages(protocol.messages, membership), n)
        self._attacks = attacks or {}
        classes = {*own.values() for own in self._attacks.values()}
        modules = {protocol.__module__}
        for attack in classes:
            modules.update(base.__module__ for base in attack.__mro__ if not is_ours(base.__module__))
        self._files = {getattr(sys.modules.get(module), "__file__", None) for module in modules}

    def fault_in(self, effect: Effect) -> str | None:
        """Return a phrase such as "emitted X, which …" that describes why `effect` is invalid; None if it is valid."""
        fault = self._grammar.fault_in(effect)
        return None if fault is None else f"emitted {short_repr(effect)}, {fault}"

    def check(self, effect: Effect) -> None:
        """Validate `effect`. Raises `BreachError` if it is invalid."""
        fault = self.fault_in(effect)
        if fault is not None:
            raise BreachError(fault)

    def check_type(self, kind: type, effect: Persist | Send | Broadcast) -> None:
        """Validate an `effect` that sends or persists a `kind` which is not in `checked`. Raises `BreachError`.

        A wrapper never enters `checked`, because each instance may hold another type, which nodes could not decode.
        """
        if isinstance(effect, Persist) or kind not in self._checked_wrappers:
            self.check(effect)
            (self._checked_wrappers if issubclass(kind, WRAPPERS) else self.checked).add(kind)
        elif fault := self._grammar.fault_in_wrapped(effect.message):
            raise BreachError(f"emitted {short_repr(effect)}, {fault}")

    def error(self, me: ReplicaId, handler: str, now_ns: int, fault: str) -> ProtocolError:
        """Build a `ProtocolError` that names the protocol, the replica `me`, the handler, the time and the `fault`."""
        replica = f"replica {me}"
        if attacks := self._attacks.get(me):
            replica += f" with the attack {' and '.join(attacks)}"
        return ProtocolError(f"protocol {self._name}, {replica}, {handler} at {format_seconds(now_ns)} s: {fault}")

    def place(self, called: Sequence[FrameSummary], verb: str) -> str:
        """Say where in the source of the protocol or of an attack a failure occurred; see `describe_location`."""
        return describe_location(self._files, called, verb)


def describe_location(files: Collection[str | None], called: Sequence[FrameSummary], verb: str) -> str:
    """Return text that says where in `files` a failure occurred, such as " (mine.py:12, in on_timer)".

    `called` is the call stack, innermost frame last; the text is "" if it has no frame in `files`. If the stack ends
    in another file, that location is added after `verb`, as in "raised at helper.py:3".
    """
    own = next((frame for frame in reversed(called) if frame.filename in files), None)
    if own is None:
        return ""
    last = called[-1]
    below = "" if last is own else f"; {verb} {_short(last.filename)}:{last.lineno}"
    return f" ({_short(own.filename)}:{own.lineno}, in {own.name}{below})"


def describe_definition(function: Callable[..., object]) -> str:
    """Return text that says where `function` is defined, in the form of `describe_location`."""
    code = getattr(inspect.unwrap(function), "__code__", None)
    return "" if code is None else f" ({_short(code.co_filename)}:{code.co_firstlineno}, in {code.co_name})"


def format_seconds(time_ns: int) -> str:
    """Format a time in ns as seconds, exactly and without trailing zeros."""
    return f"{time_ns / 1e9:.9f}".rstrip("0").rstrip(".")


def error_text(error: BaseException) -> str:
    text = " ".join(str(error).split())
    return f"{type(error).__name__}: {text}" if text else type(error).__name__


def _short(file: str) -> str:
    """Return `file` relative to the working directory if it is below it; otherwise unchanged."""
    return file.removeprefix(os.getcwd() + os.sep)
