"""The message types that built-in protocols have gained since their first release.

A user's variant or `Within` may list a protocol's messages as an earlier release had them. The wire carries the added
types all the same, so that such code works unchanged.
"""

from __future__ import annotations

from typing import Final

from quorbit.consensus.messages import Message

_ADDED: Final[dict[type[Message], tuple[type[Message], ...]]] = {}


def declare_added(*added: type[Message], beside: type[Message]) -> None:
    """Declare that a protocol has gained the types `added`. `beside` is a type of its own that it has always had."""
    _ADDED[beside] = added


def with_added(listed: tuple[type[Message], ...]) -> tuple[type[Message], ...]:
    """Return the `listed` types, and then those that their protocols have gained. A listed type keeps its tag."""
    tags = {kind.__struct_config__.tag for kind in listed}
    added = dict.fromkeys(each for kind in listed for each in _ADDED.get(kind, ()))
    return (*listed, *(kind for kind in added if kind.__struct_config__.tag not in tags))
