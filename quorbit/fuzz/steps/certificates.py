"""Builds messages around a certificate of true votes, whatever its size and phase.

The Byzantine replica of a step schedule sees every vote that is sent. It can put their signatures into any field that
holds a certificate, and so tests whether receivers check what that field requires.
"""

from annotationlib import Format
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cache
from inspect import signature
from typing import Any, Union

from quorbit.consensus.byzantine.signature_pool import fields, is_required_block
from quorbit.consensus.message_parts import parts_of
from quorbit.consensus.messages import Block, Message, Payload, QuorumCertificate
from quorbit.consensus.type_hints import Hint
from quorbit.consensus.types import BlockId, Height, ReplicaId, View

Path = tuple[str, ...]
"""The names of the fields that lead to a certificate. A collection on the way adds no name."""


@cache
def certificate_fields(messages: tuple[type[Message], ...]) -> dict[str, type[Message]]:
    """Map the path of each field that holds a `QuorumCertificate`, such as "Commit.certificate", to its message."""
    return {".".join((kind.__name__, *path)): kind for kind in messages for path in _paths_in_fields(kind, ())}


def _paths_in_fields(record: Any, outer: tuple[Any, ...]) -> Iterator[Path]:
    for name, hint in fields(record).items():
        for path in _paths(hint, (*outer, record)):
            yield name, *path


def _paths(hint: Hint, outer: tuple[Any, ...] = ()) -> Iterator[Path]:
    """Yield the path to each certificate in a value of the type `hint`, which lies within the records `outer`."""
    if hint.kind is QuorumCertificate:
        yield ()
    elif not hint.is_record:
        for argument in hint.arguments:
            yield from _paths(argument, outer)
    # A message within a message needs its author's signature.
    elif not hint.is_subclass(Message) and hint.type not in outer:
        yield from _paths_in_fields(hint.type, outer)


@cache
def _required_fields(kind: type) -> frozenset[str]:
    parameters = signature(kind, annotation_format=Format.STRING).parameters.values()
    return frozenset(each.name for each in parameters if each.default is each.empty)


@dataclass(frozen=True)
class Wrapping:
    """Fills the other fields of a message by `sender` so that they fit `certificate`."""

    certificate: QuorumCertificate
    sender: ReplicaId
    known: Iterable[Message]
    """The messages in which to look for the block or proposal that the certificate names."""

    def build(self, record: Hint, path: Path) -> Any:
        """Return a `record` with the certificate at `path`. Raises `LookupError` if a field cannot be filled."""
        values = {}
        for name, hint in fields(record.type).items():
            if name == path[0]:
                values[name] = self._wrap(hint, path[1:])
            elif is_required_block(hint) and record.is_subclass(Message):
                values[name] = self._child(self._named(Block))
            elif name in _required_fields(record.kind):
                values[name] = self._fill(hint)
        return record.kind(**values)

    def _wrap(self, hint: Hint, path: Path) -> Any:
        """Return a value of the type `hint` with the certificate at `path`. A collection gets a single item."""
        if hint.is_record:
            return self.build(hint, path) if path else self.certificate
        if hint.item is not None:
            return hint.collect([self._wrap(hint.item, path)])
        holders = [each for each in hint.arguments if path in _paths(each)]
        if hint.kind is Union:
            return self._wrap(holders[0], path)
        return tuple(self._wrap(each, path) if each in holders else self._label(each) for each in hint.arguments)

    def _label(self, hint: Hint) -> Any:
        """Return a value that stands beside the certificate in a tuple, or is its key in a mapping."""
        proof = self.certificate
        labels = {View: proof.view, int: proof.view, BlockId: proof.block, str: proof.phase}
        return labels[hint.kind] if hint.kind in labels else self._fill(hint)

    def _fill(self, hint: Hint) -> Any:
        """Return a value for a field other than that of the certificate."""
        if hint.is_optional or hint.kind is Union:
            return None
        if hint.item is not None:
            return hint.collect(())
        if hint.is_fixed_tuple:
            return tuple(map(self._label, hint.arguments))
        if hint.choices:
            return hint.choices[0]
        proof = self.certificate
        plain = {QuorumCertificate: proof, View: proof.view + 1, Height: proof.height, ReplicaId: self.sender}
        return plain[hint.kind] if hint.kind in plain else self._named(hint.kind)

    def _named(self, kind: Any) -> Any:
        """Return the known value of the type `kind` whose hash, `id` or `name`, the certificate names."""
        for message in self.known:
            for value in parts_of(message):
                if type(value) is kind and getattr(value, "id", getattr(value, "name", None)) == self.certificate.block:
                    return value
        raise LookupError(kind)

    def _child(self, parent: Block) -> Block:
        payload = Payload(parent.payload.end, 0, 0)
        return Block(parent.id, Height(parent.height + 1), View(self.certificate.view + 1), self.sender, payload)
