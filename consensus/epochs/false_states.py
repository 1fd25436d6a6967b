"""False states for new voters, which a Byzantine host makes from the true one by small changes."""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any, AnyStr, Final, Protocol

import msgspec

from quorbit.consensus.byzantine import Adversary
from quorbit.consensus.epochs.state_transfer import ApplicationState

MOST_TRIED: Final = 200
"""Limit on the false states that a forger tries on its own application for one checkpoint."""
_FORMATS: Final = (msgspec.msgpack, msgspec.json)


class ForgersApplication(ApplicationState, Protocol):
    """The access to its own application that a forger needs."""

    def would_adopt(self, state: bytes, state_hash: bytes, now_ns: int) -> bool:
        """Return True if the encoded `state` has this hash, and leave the application as it was."""


class StateForger:
    """Gives new voters nearly true states in place of a Byzantine host's own.

    It tries the false states on its own application first, and prefers those that have the true root.
    """

    def __init__(self, application: ForgersApplication, adversary: Adversary, misbehaviours: Counter[int]) -> None:
        self._application, self._adversary, self._misbehaviours = application, adversary, misbehaviours
        self._position = 0
        self._false: list[bytes] = []
        """The false states for the checkpoint at `_position`."""
        self._sent = 0

    def snapshot(self, position: int, now_ns: int) -> bytes | None:
        """Return another false state for each call while the fault is active; None if the host lacks the true one."""
        application = self._application
        true = application.snapshot(position, now_ns)
        if true is None or not self._adversary.active(now_ns):
            return true
        if position != self._position:
            state_hash, false = application.state_hash(position, now_ns), [*islice(near_copies(true), MOST_TRIED)]
            self._position = position
            self._false = [each for each in false if application.would_adopt(each, state_hash, now_ns)] or false
        self._misbehaviours[self._adversary.number] += 1
        self._sent += 1
        return self._false[(self._sent - 1) % len(self._false)]


def near_copies(value: Any) -> Iterator[Any]:
    """Yield copies of `value` with one small change each, also inside bytes that hold MessagePack or JSON."""
    if isinstance(value, dict):
        yield from _near_dictionaries(value)
    elif isinstance(value, list):
        for index in _some(range(len(value))):
            yield value[:index] + value[index + 1 :]
            yield from ([*value[:index], each, *value[index + 1 :]] for each in near_copies(value[index]))
    elif isinstance(value, bytes):
        yield from _near_encodings(value)
        yield from _other_lengths(value)
    elif isinstance(value, str):
        yield from _other_lengths(value)
    elif isinstance(value, bool):
        yield not value
    elif isinstance(value, int | float):
        yield value - 1 if value > 0 else value + 1
        yield from (value + 10**9,) if value < 2**62 else ()


def _other_lengths[AnyStr: (bytes, str)](text: AnyStr) -> Sequence[AnyStr]:
    return (text[:0], text[1:], text[:-1], text + text[-1:]) if text else ()


def _near_encodings(encoded: bytes) -> Iterator[bytes]:
    for codec in _FORMATS:
        with suppress(msgspec.MsgspecError, TypeError, ValueError, RecursionError):  # it has another format
            if isinstance(decoded := codec.decode(encoded), dict | list):
                yield from map(codec.encode, near_copies(decoded))


def _near_dictionaries(entries: dict[Any, Any]) -> Iterator[dict[Any, Any]]:
    keys = _some([*entries])
    for key, other in zip(keys, keys[1:] + keys[:1], strict=True):
        value, rest = entries[key], {each: entries[each] for each in entries if each != key}
        if {type(key), type(value)} in ({bytes}, {str}) and key and value:
            # A hash of key + value does not show where the key ends.
            yield rest | {key + value[:1]: value[1:]}
            yield rest | {key[:-1]: key[-1:] + value}
        yield rest
        if entries[other] != value:
            yield entries | {key: entries[other], other: value}
        yield from (entries | {key: each} for each in near_copies(value))


def _some(items: Sequence[Any]) -> list[Any]:
    """Return the first three and the last three of `items`."""
    return [*items[:3], *items[3:][-3:]]
