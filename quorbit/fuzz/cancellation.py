"""Lets a campaign end the batches that its worker processes have begun."""

from collections.abc import Iterable, Iterator
from ctypes import c_bool
from itertools import takewhile

_flags: list[c_bool] = []


def cancel_on(flag: c_bool) -> None:
    """Make the batches of this process end once the shared `flag` is set."""
    _flags.append(flag)


def is_cancelled() -> bool:
    return any(flag.value for flag in _flags)


def until_cancelled[Item](runs: Iterable[Item]) -> Iterator[Item]:
    return takewhile(lambda _: not is_cancelled(), runs)
