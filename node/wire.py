"""Encoding of replicas' messages: their bytes, their size, and what a signature covers."""

from collections.abc import Collection, Iterator, Sequence, Set
from typing import Any, Final, TypeVar
from weakref import WeakKeyDictionary

import msgspec

from quorbit.consensus.message_parts import compound_parts, encode_with_sorted_sets, field_names
from quorbit.consensus.messages import Content, Message
from quorbit.consensus.type_hints import Hint, field_hints, hints_within
from quorbit.consensus.types import ReplicaId
from quorbit.node.own_messages import WRAPPERS, signatures_in_fields
from quorbit.node.protocol_source import is_ours
lazy from quorbit.network.arrays import IntArray

ENCODED_SIGNATURE_BYTES: Final = 64
"""Length of a signature in the encoding of a message, whether it is real or modelled."""
BLS_SIGNATURE_BYTES: Final = 96
"""Length of a compressed signature of BLS12-381 with public keys of 48 bytes."""
_encode = msgspec.msgpack.Encoder().encode
_CONTENT_KEY: Final = _encode("content")
"""Bytes that occur in the encoding of every message that has a block with content."""

Aggregate = tuple[tuple[ReplicaId, ...], tuple[bytes, ...]]
"""(signers, signatures) of a certificate or another proof, which can be combined into one signature."""
_AGGREGATE_FIELDS: Final = frozenset({"signers", "signatures"})
_HAS_SETS: Final = WeakKeyDictionary[type[Message], bool]()
"""Whether each type of message so far can hold a set. Only those pay for sorting."""
_WITHOUT_SETS: Final[set[type[Message]]] = set()
"""The built-in types among them that cannot. These live for ever, and a plain set is faster to ask."""


def encode(message: Message) -> bytes:
    """Encode `message` so that every process gets the same bytes, without which its signature would not hold."""
    if type(message) in _WITHOUT_SETS or not _may_hold_set(message):
        return _encode(message)
    return encode_with_sorted_sets(message)


def _may_hold_set(message: Message) -> bool:
    kind = type(message)
    has_sets = _HAS_SETS.get(kind)
    if has_sets is None:
        has_sets = _HAS_SETS[kind] = any(hint.is_subclass(Set) for hint in hints_within([Hint(kind)]))
    if isinstance(message, WRAPPERS):  # it also wraps statements, whose types it does not declare
        return has_sets or _may_hold_set(message.message)
    if not has_sets and is_ours(kind.__module__):
        _WITHOUT_SETS.add(kind)
    return has_sets


def decoder(messages: Sequence[type[Message]]) -> msgspec.msgpack.Decoder[Message]:
    """Make a decoder of a protocol's messages; it raises `msgspec.DecodeError` for anything else."""
    union = messages[0]
    for message in messages[1:]:
        union |= message  # type: ignore[assignment]
    return msgspec.msgpack.Decoder(union)


def signed_bytes(statement: Message, domain: bytes) -> bytes:
    """Return the bytes that a signature covers: the run's `domain`, then the encoded statement."""
    return domain + encode(statement)


def aggregates_in(value: Any) -> Iterator[Aggregate]:
    """Yield (signers, signatures) for each record in a message that has these fields, however deeply nested."""
    if _AGGREGATE_FIELDS.issubset(field_names(type(value))):
        signers, signatures = value.signers, value.signatures
        if signers and isinstance(signers, Collection) and isinstance(signatures, Collection):
            yield tuple(signers), tuple(signatures)
    for part in compound_parts(value):
        yield from aggregates_in(part)


def _content_bytes(value: object) -> int:
    """Return the encoded size of the transactions of all blocks in a message, however deeply they are nested."""
    if isinstance(value, Content):
        return len(_encode(value.transactions))
    return sum(map(_content_bytes, compound_parts(value)))


def can_aggregate(messages: Sequence[type[Message]]) -> bool:
    """Return True if messages of these types can contain a certificate whose signatures could be aggregated."""
    return any(map(_may_be_aggregate, hints_within(map(Hint, messages))))


def _may_be_aggregate(hint: Hint) -> bool:
    if hint.is_record:
        return _AGGREGATE_FIELDS.issubset(field_hints(hint.type))
    is_unknown = hint.kind in (Any, object) or isinstance(hint.kind, TypeVar)
    return is_unknown or hint.item == Hint(Any)


class Envelope:
    """A signed message in transit. All its receivers in one process share the same object."""

    __slots__ = (
        "_aggregates",
        "_charged",
        "_copies",
        "message",
        "second_copy",
        "sender",
        "signatures",
        "size_bytes",
        "targets",
        "to",
        "valid",
    )

    def __init__(
        self,
        sender: ReplicaId,
        message: Message,
        to: ReplicaId | None = None,
        second_copy: bool = False,
        aggregated: int = 0,
        signature_bytes: int = ENCODED_SIGNATURE_BYTES,
    ) -> None:
        """Wrap `message`. `aggregated` is the number of replicas if signatures are aggregated, and otherwise 0.

        With aggregation, `size_bytes` counts each certificate as one signature plus one bit per replica. Without,
        it counts each signature as `signature_bytes`.
        """
        self.sender = sender
        """The replica that sent the message."""
        self.to = to
        """The receiver, or None for a broadcast."""
        self.targets: IntArray | None = None
        """The receivers of a broadcast to some of the hosts, and otherwise None."""
        self.second_copy = second_copy
        """True if the second instance of a Byzantine replica that runs twice (a twin) sent the message."""
        self.message = message
        """The message itself. Its `kind` names its type."""
        encoded = _encode(message)
        self.size_bytes = len(encoded) + message.payload_bytes
        """The size of the encoded message plus its transactions."""
        if _CONTENT_KEY in encoded:
            # `payload_bytes` already counts the transactions that the protocol sends with this message.
            self.size_bytes -= _content_bytes(message)
        charged = (message.signature, *(signature for _, _, signature in message.evidence()))
        if carried := signatures_in_fields(message):
            declared = frozenset(charged)
            charged += tuple(signature for signature in carried if signature not in declared)
        self.signatures = frozenset(charged)
        """The sender's signature and all signatures inside the message."""
        self._charged = self.signatures
        """Those of them that the modelled CPU verifies."""
        if message._is_relay:
            charged = charged[1:]
            self._charged = frozenset(charged)
        self.valid: bool | None = None
        """The result of verifying those signatures, or None until then."""
        self._aggregates: tuple[Aggregate, ...] | None = None
        self._copies: dict[int, Envelope] | None = None
        if aggregated:
            self.size_bytes += _longer_if_aggregated(self.aggregates, self.signatures, aggregated)
        elif signature_bytes != ENCODED_SIGNATURE_BYTES:
            self.size_bytes += _longer_if_resized(charged, signature_bytes)

    @property
    def aggregates(self) -> tuple[Aggregate, ...]:
        """The (signers, signatures) of each certificate in the message, for modelling signature aggregation."""
        if self._aggregates is None:
            self._aggregates = tuple(aggregates_in(self.message)) if len(self.signatures) > 1 else ()
        return self._aggregates

    def addressed(self, to: ReplicaId) -> Envelope:
        """Return a copy of this envelope that is addressed to the replica `to`."""
        copy = object.__new__(Envelope)
        copy.sender, copy.to, copy.second_copy = self.sender, to, self.second_copy
        copy.message, copy.size_bytes, copy.signatures = self.message, self.size_bytes, self.signatures
        copy.valid, copy._aggregates, copy.targets = self.valid, self._aggregates, None
        copy._charged, copy._copies = self._charged, None
        return copy


def bundle(envelope: Envelope, receivers: Sequence[ReplicaId]) -> Envelope:
    """Return one envelope that the network carries in place of a copy for each receiver.

    It is addressed, so that nothing on the way takes it for a broadcast to all.
    """
    whole = envelope.addressed(receivers[0])
    whole._copies = {to: envelope.addressed(to) for to in receivers}
    return whole


def own_copy(envelope: Envelope, receiver: int) -> Envelope:
    """Return the envelope that observers saw leave for `receiver`. They match arrivals to sends by identity."""
    return envelope if envelope._copies is None else envelope._copies[receiver]


def _longer_if_resized(signatures: Sequence[bytes], signature_bytes: int) -> int:
    """Return the change in a message's size if each of its `signatures`, also a repeated one, had `signature_bytes`."""
    return sum(signature_bytes - len(signature) for signature in signatures)


def _longer_if_aggregated(aggregates: Sequence[Aggregate], signatures: Set[bytes], n: int) -> int:
    """Return the change in a message's size, in bytes, if it used BLS aggregate signatures. It is usually negative.

    `aggregates` holds the message's certificates, and `signatures` holds all its signatures. `n` is the size of the
    committee.
    """
    # Each certificate becomes one BLS signature and a bitmap of `n` bits. Signatures outside certificates grow, because
    # they must be BLS signatures too.
    more_bytes, alone = 0, set(signatures)
    for signers, combined in aggregates:
        alone.difference_update(combined)
        more_bytes += len(_encode((bytes((n + 7) // 8), bytes(BLS_SIGNATURE_BYTES))))
        more_bytes -= len(_encode((signers, combined)))
    return more_bytes + sum(BLS_SIGNATURE_BYTES - len(signature) for signature in alone)
