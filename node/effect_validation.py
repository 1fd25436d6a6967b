"""Checks that the effects (actions such as sending or setting a timer) that a replica returns are well-formed.

Not every effect is checked. A check runs when carrying out an effect fails, and when a type of message or persisted
value first appears. Whatever a user's attack changes is checked too.
"""

import re
import reprlib
from collections.abc import Callable, Sequence
from types import UnionType

import msgspec

from quorbit.consensus.effects import (
    Adopted,
    Broadcast,
    CancelTimer,
    Committed,
    Entered,
    Finished,
    Held,
    Measured,
    Persist,
    Proposed,
    Rejected,
    Send,
    SetTimer,
    Settled,
    Speculated,
)
from quorbit.consensus.epochs.messages import InEpoch
from quorbit.consensus.messages import Block, Message
from quorbit.node.own_messages import WRAPPERS, wrapped_types
from quorbit.node.wire import decoder, encode

_SHOWN = 120


class EffectValidator:
    """A validator for the effects of a protocol with the given message types, in a committee of `n`."""

    def __init__(self, messages: Sequence[type[Message]], n: int) -> None:
        self._messages = messages
        self._n = n
        self._decode = decoder(messages).decode
        self._last_valid: Message | None = None
        """An attack may send one message to many replicas, and each of its effects is checked."""
        self._wrapped: dict[type, frozenset[type]] = {}
        """The `wrapped_types` of each wrapper that has been sent."""

    def fault_in(self, effect: object) -> str | None:
        """Return a clause such as "whose delay is negative" that says why `effect` is invalid; None if it is valid."""
        match effect:
            case Persist():
                return self._fault_in_promise(effect)
            case Send():
                return self._fault_in_target(effect.to) or self._fault_in_message(effect.message)
            case Broadcast():
                wrong = (self._fault_in_target(to) for to in effect.to or ())
                return next(filter(None, wrong), None) or self._fault_in_message(effect.message)
            case SetTimer():
                return _fault_in_fields(effect) or _fault_in_delay(effect.delay_ns)
            case Entered():
                return _fault_in_fields(effect) or _fault_in_view(effect.view)
            case Proposed() | Held() | Adopted() | Speculated() | Committed() | Settled():
                return _fault_in_block(effect.block)
            case CancelTimer() | Rejected():
                return _fault_in_fields(effect)
            case Measured() | Finished():  # a value's constructor has checked it
                return None
            case _:
                return "which is not an effect"

    def fault_in_wrapped(self, message: Message) -> str | None:
        """Return a clause that names a type inside `message` which its wrapper does not list; None if there is none."""
        while isinstance(message, WRAPPERS):
            wrapper, message = type(message), message.message
            if wrapper not in self._wrapped:
                self._wrapped[wrapper] = frozenset(wrapped_types(wrapper))
            if type(message) in self._wrapped[wrapper]:
                continue
            if issubclass(wrapper, InEpoch):
                return _describe_undeclared(message)
            return f"but {_kind(message)} is not among the types in the `Within[…]` of {wrapper.__name__}; add it there"
        return None

    def _fault_in_target(self, to: object) -> str | None:
        if type(to) is int and 0 <= to < self._n:
            return None
        return f"but replicas are the integers 0 to {self._n - 1}"

    def _fault_in_message(self, message: object) -> str | None:
        if not isinstance(message, Message):
            return f"whose message must be a quorbit.protocol.Message, not {_kind(message)}"
        if message is self._last_valid:
            return None
        if type(message) not in self._messages:
            return _describe_undeclared(message)
        if (fault := self.fault_in_wrapped(message)) is not None:
            return fault
        try:
            arrived = self._decode(encode(message))
        except Exception as error:  # msgspec's, or whatever a __post_init__ raises
            return f"which cannot be encoded and decoded: {_describe_error(error, type(message))}"
        if arrived != message:
            return f"which arrives as {short_repr(arrived)}"
        if (fault := _fault_in_answers(message)) is None:
            self._last_valid = message
        return fault

    def _fault_in_promise(self, effect: Persist) -> str | None:
        if not isinstance(effect.key, str | bytes):
            return f"whose key must be str or bytes, not {_kind(effect.key)}"
        value = effect.value
        if not isinstance(value, msgspec.Struct):
            return f"whose value must be a msgspec.Struct, not {_kind(value)}"
        return _fault_in_copy(value)


def _describe_undeclared(message: object) -> str:
    return f"but {_kind(message)} is not among the `messages` that the protocol declares"


def short_repr(value: object) -> str:
    """Return the `repr` of `value` on one line, truncated if it is long. A `repr` that raises is tolerated."""
    try:
        text = " ".join(repr(value).split())
    except Exception:
        text = reprlib.repr(value)
    return text if len(text) <= _SHOWN else f"{text[:_SHOWN]}…"


def _fault_in_answers(message: Message) -> str | None:
    """Call the methods of `message`. Return an error phrase for the first that misbehaves, or None."""
    wanted: dict[str, tuple[Callable[[], object], type | UnionType]] = {
        "kind": (lambda: message.kind, str),
        "payload_bytes": (lambda: message.payload_bytes, int),
        "payload_count": (lambda: message.payload_count, int),
        "proposes()": (message.proposes, Block | None),
        "statement()": (message.statement, Message),
        "certificates()": (lambda: tuple(message.certificates()), tuple),
        "evidence()": (lambda: tuple(message.evidence()), tuple),
    }
    for name, (ask, kind) in wanted.items():
        try:
            answer = ask()
        except Exception as error:
            return f"whose {name} raises {type(error).__name__}: {error}"
        if not isinstance(answer, kind):
            return f"whose {name} gives {short_repr(answer)}"
    return None


def _fault_in_fields(effect: SetTimer | CancelTimer | Entered | Rejected) -> str | None:
    try:
        msgspec.convert(msgspec.structs.asdict(effect), type(effect))
    except msgspec.ValidationError as error:
        return f"which is wrong: {_describe_error(error, type(effect))}"
    return None


def _fault_in_delay(delay_ns: int) -> str | None:
    return "whose delay is negative" if delay_ns < 0 else None


def _fault_in_view(view: int) -> str | None:
    return None if 0 <= view < 1 << 63 else "whose view is less than 0, or more than 63 bits"


def _fault_in_block(block: object) -> str | None:
    if not isinstance(block, Block):
        return f"whose block must be a quorbit.protocol.Block, not {_kind(block)}"
    return _fault_in_copy(block)


def _fault_in_copy(value: msgspec.Struct) -> str | None:
    """Return None if `value` survives encoding and decoding, else a phrase such as "which is read back as …"."""
    try:
        copy = msgspec.msgpack.decode(msgspec.msgpack.encode(value), type=type(value))
    except Exception as error:  # msgspec's, or whatever a __post_init__ raises
        return f"which cannot be stored and read back: {_describe_error(error, type(value))}"
    return None if copy == value else f"which is read back as {short_repr(copy)}"


def _describe_error(error: Exception, kind: type[msgspec.Struct]) -> str:
    """Reword a msgspec validation error so that it names the field of the struct type `kind`."""
    found = re.fullmatch(r"Expected `(.+)`, got `(.+)` - at `\$\.?(\w*)(?:\[(\d+)\])?(.*)`", str(error))
    if found is None:
        return str(error)
    wanted, given, name, place, deeper = found.groups()
    if place is not None and not name:
        # In an array, the tag stands first.
        position = int(place) - (kind.__struct_config__.tag is not None)
        name = kind.__struct_fields__[position] if 0 <= position < len(kind.__struct_fields__) else f"[{place}]"
    return f"its {name}{deeper} must be {wanted}, not {given}"


def _kind(value: object) -> str:
    return f"{type(value).__module__}.{type(value).__qualname__}".removeprefix("builtins.")
