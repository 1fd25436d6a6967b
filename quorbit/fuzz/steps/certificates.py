"""Builds messages around a certificate of true votes, whatever its size and phase.

The Byzantine replica of a step schedule sees every vote that is sent. It can put their signatures into any field that
holds a certificate, and so tests whether receivers check what that field requires.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any, get_args, get_origin

from msgspec import Struct

from quorbit.consensus.byzantine.signature_pool import fields
from quorbit.consensus.messages import Block, Message, Payload, QuorumCertificate
from quorbit.consensus.types import Height, ReplicaId, View


@cache
def certificate_fields(messages: tuple[type[Message], ...]) -> dict[str, type[Message]]:
    """Map the path of each field that holds a `QuorumCertificate`, such as "Commit.certificate", to its message."""
    return {path: kind for kind in messages for path in _paths(kind, kind.__name__, ())}


def _paths(kind: type[Struct], path: str, outer: tuple[type, ...]) -> Iterator[str]:
    for name, hint in fields(kind).items():
        inner = _content(hint)
        if inner is QuorumCertificate:
            yield f"{path}.{name}"
        # A message within a message needs its author's signature.
        elif _is_struct(inner) and not issubclass(inner, Message) and inner not in outer:
            yield from _paths(inner, f"{path}.{name}", (*outer, kind))


def _content(hint: Any) -> Any:
    """Return the type within an optional type or a tuple type, or else `hint` itself."""
    return next(iter(get_args(hint)), hint)


def _is_struct(hint: Any) -> bool:
    return isinstance(hint, type) and issubclass(hint, Struct)


@dataclass(frozen=True)
class Wrapping:
    """Fills the other fields of a message by `sender` so that they fit `certificate`."""

    certificate: QuorumCertificate
    sender: ReplicaId
    known: Iterable[Message]
    """The messages in which to look for the block or proposal that the certificate names."""

    def build(self, kind: type[Struct], path: list[str]) -> Any:
        """Return a `kind` with the certificate at `path`. Raises `LookupError` if a field cannot be filled."""
        values = {}
        required = kind.__struct_fields__[: len(kind.__struct_fields__) - len(kind.__struct_defaults__)]
        for name, hint in fields(kind).items():
            if name == path[0]:
                value = self.build(_content(hint), path[1:]) if path[1:] else self.certificate
                values[name] = (value,) if get_origin(hint) is tuple else value
            elif hint is Block and issubclass(kind, Message):
                values[name] = self._child(self._named(Block))
            elif name in required:
                values[name] = self._fill(hint)
        return kind(**values)

    def _fill(self, hint: Any) -> Any:
        proof = self.certificate
        if get_args(hint):
            return () if get_origin(hint) is tuple else None
        plain = {QuorumCertificate: proof, View: proof.view + 1, Height: proof.height, ReplicaId: self.sender}
        return plain[hint] if hint in plain else self._named(hint)

    def _named(self, kind: Any) -> Any:
        """Return the known value of the type `kind` whose hash, `id` or `name`, the certificate names."""
        for message in self.known:
            for value in (getattr(message, name) for name in message.__struct_fields__):
                if type(value) is kind and getattr(value, "id", getattr(value, "name", None)) == self.certificate.block:
                    return value
        raise LookupError(kind)

    def _child(self, parent: Block) -> Block:
        payload = Payload(parent.payload.end, 0, 0)
        return Block(parent.id, Height(parent.height + 1), View(self.certificate.view + 1), self.sender, payload)
