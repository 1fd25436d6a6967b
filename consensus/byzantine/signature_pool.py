"""The store of received messages and signatures from which the `assembler` adversary builds certificates.

This module knows no protocol. Type annotations give the structure of each message, and `Certificate.evidence` gives the
statements that a certificate's signatures cover. A certificate can thus be built from individually received statements.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from copy import replace
from functools import cache, partial
from random import Random
from typing import Any, NamedTuple

from msgspec import Struct

from quorbit.consensus.bounded_dict import BoundedDict
from quorbit.consensus.groups import Within
from quorbit.consensus.message_parts import encode_with_sorted_sets, is_record, parts_of
from quorbit.consensus.messages import GENESIS, Block, Certificate, Message, number_in
from quorbit.consensus.type_hints import Hint, field_hints, hints_within, return_hint
from quorbit.consensus.types import BlockId, Committee, ReplicaId, View

CACHE_SIZE = 256
"""Size limit of each cache: certificate templates, statements, blocks, and views per message type."""
MAX_ITEMS_SEARCHED = 8
"""Number of items of each collection in a message that are searched for certificates and blocks."""

Shares = dict[ReplicaId, tuple[Any, ...]]
"""Each signer's contribution to a certificate: its signature, and its value for each further per-signer field."""


class Provable(NamedTuple):
    """A certificate that the adversary has received, or has enough signatures for."""

    view: View
    phase: str
    """The phase of its votes, or ""."""
    make: Callable[[Random], Certificate]
    """Builds the certificate. The random generator picks the signers if there are more than enough."""


@cache
def fields(record: Any) -> dict[str, Hint]:
    """Return the hints of a record's fields by name, without `signature`. Fields with a `Block` come last."""
    hints = field_hints(record)
    hints.pop("signature", None)
    if Hint(record).is_subclass(Within):
        hints["message"] = Hint(Any)  # a group's messages use its own numbers, and prove nothing outside it
    # That order matters because a forged block is built to match the certificates in the other fields.
    return dict(sorted(hints.items(), key=lambda field: is_required_block(field[1])))


def is_required_block(hint: Hint) -> bool:
    return hint.kind is Block and not hint.is_optional


@cache
def records_in_fields(record: Any) -> tuple[type, ...]:
    """Return the classes of all records that the fields of `record` can hold, at any depth."""
    return _records_within(fields(record).values())


def _records_within(hints: Iterable[Hint]) -> tuple[type, ...]:
    return tuple(hint.kind for hint in hints_within(hints, fields_of=fields) if hint.is_record)


def as_key(value: Struct) -> Hashable:
    """Return a dictionary key for a message or certificate, which is not hashable itself if it holds a list."""
    try:
        hash(value)
    except TypeError:
        return type(value), encode_with_sorted_sets(value)
    return value


class SignaturePool:
    """A store of data from received messages, from which an adversary builds new messages."""

    def __init__(self, messages: Sequence[type[Message]], committee: Committee, certificate_size: int) -> None:
        self._committee, self._enough = committee, certificate_size
        self._kinds = [kind for kind in _records_within(map(Hint, messages)) if issubclass(kind, Certificate)]
        self._gathered = {kind: _certificate_type(kind) for kind in messages if hasattr(kind, "certified")}
        """For each message type with a `certified` method, the type of certificate that a quorum of them forms."""
        self._quoted = {*records_in_fields(kind) for kind in messages}
        self._signatures: BoundedDict[bytes, None] = BoundedDict(16 * CACHE_SIZE)
        self._claims: BoundedDict[Hashable, list[tuple[Certificate, tuple[Any, ...]]]] = BoundedDict(CACHE_SIZE)
        """For each statement, the certificates (without signers) that a signature on it counts towards, each with the
        signer's other per-signer values."""
        self._shares: BoundedDict[Hashable, tuple[Certificate, Shares]] = BoundedDict(CACHE_SIZE)
        """Each certificate without signers, and the contributions to it that were received so far."""
        self._certificates: dict[type, BoundedDict[Hashable, Certificate]] = {}
        """The whole certificates that were received, by their type."""
        self.said: dict[type[Struct], BoundedDict[View, dict[ReplicaId, Message]]] = {
            kind: BoundedDict(CACHE_SIZE) for kind in messages
        }
        self.blocks: BoundedDict[BlockId, Block] = BoundedDict(CACHE_SIZE)
        self.blocks.put(GENESIS.id, GENESIS)
        self.values: dict[str, Any] = {}
        """The latest value of each field that is no struct, by field name."""
        self.phases: dict[str, set[str]] = {}
        """The phases of the certificates that were seen in fields of each name."""
        self.view = View(0)
        """The view that the latest message was about."""

    def learn(self, sender: ReplicaId, message: Message) -> bool:
        """Store the fields and signatures of `message`. Return True if they complete a new certificate."""
        self._index_field("", message)
        block = message.proposes()
        if (view := number_in(message, "view")) is not None:
            self.view = View(view)
        elif block is not None:
            self.view = block.view
        same = self.said[type(message)].keep(self.view, {})
        news = type(message) in self._gathered and self._completes(same, sender)
        same.setdefault(sender, message)
        for signer, statement, signature in (sender, message.statement(), message.signature), *message.evidence():
            if signature not in self._signatures:
                self._signatures.put(signature, None)
                news |= self._add_signature(signer, statement, signature)
        return news

    def helps(self, message: Message) -> bool:
        """Return True if another replica's signature on `message` would help the adversary to forge messages."""
        return type(message) in self._quoted or type(message) in self._gathered or bool(self._proves(message))

    def suffices(self, signers: Sequence[ReplicaId]) -> bool:
        """Return True if `signers` together have enough voting weight for a certificate."""
        return self._committee.votes(signers) >= self._enough

    def pick_signers(self, rng: Random, signers: Sequence[ReplicaId]) -> list[ReplicaId]:
        """Return a sorted random subset of `signers` just large enough for a certificate, or all if too few."""
        chosen = rng.sample(sorted(signers), len(signers))
        while chosen and self.suffices(chosen[1:]):
            del chosen[0]
        return sorted(chosen)

    def proofs(self, kind: type[Certificate]) -> Iterator[Provable]:
        """Yield every certificate of type `kind` that was received or can be built."""
        for whole in self._certificates.get(kind, BoundedDict()).values():
            yield Provable(whole.view, getattr(whole, "phase", ""), partial(_as_it_is, whole))
        for claim, shares in self._shares.values():
            if type(claim) is kind and self.suffices([*shares]):
                yield Provable(claim.view, getattr(claim, "phase", ""), partial(self._signed, claim, shares))
        for message, made in self._gathered.items():
            for view, same in self.said[message].items() if made is kind else ():
                if self.suffices([*same]):
                    yield Provable(view, "", partial(self._certified, message, same))

    def quorum(self, rng: Random, messages: Mapping[ReplicaId, Message]) -> dict[ReplicaId, Message]:
        """Return a random subset of `messages`, given by sender, whose senders form a quorum."""
        return {signer: messages[signer] for signer in self.pick_signers(rng, [*messages])}

    def _certified(self, message: Any, same: Mapping[ReplicaId, Message], rng: Random) -> Certificate:
        made: Certificate = message.certified(self.quorum(rng, same))
        return made

    def _signed(self, claim: Certificate, shares: Shares, rng: Random) -> Certificate:
        rows = [(signer, *shares[signer]) for signer in self.pick_signers(rng, [*shares])]
        columns = zip(_per_signer_fields(type(claim)), zip(*rows, strict=True), strict=True)
        hints = fields(type(claim))
        return replace(claim, **{name: hints[name].collect(column) for name, column in columns})

    def _completes(self, signers: Mapping[ReplicaId, Any], sender: ReplicaId) -> bool:
        return sender not in signers and not self.suffices([*signers]) and self.suffices([*signers, sender])

    def _add_signature(self, signer: ReplicaId, statement: Message, signature: bytes) -> bool:
        """Add a signature to every certificate that it counts towards. Returns True if it completes one."""
        complete = False
        for claim, own in self._proves(statement):
            _, shares = self._shares.keep(as_key(claim), (claim, {}))
            complete |= self._completes(shares, signer)
            shares.setdefault(signer, (signature, *own))
        return complete

    def _proves(self, statement: Message) -> list[tuple[Certificate, tuple[Any, ...]]]:
        key = as_key(statement)
        if key not in self._claims:
            found = [_certificate_template(kind, statement) for kind in self._kinds]
            self._claims.put(key, [each for each in found if each is not None])
        return self._claims[key]

    def _index_field(self, name: str, value: Any) -> None:
        """Store the `value` of a field called `name`, and what is inside it."""
        if value is not None and not isinstance(value, Struct):
            self.values[name] = value
        self._index_records(name, value)

    def _index_records(self, name: str, value: Any) -> None:
        """Store the certificates, the blocks and the fields of other records in a part of the field `name`."""
        if isinstance(value, Certificate):
            self.phases.setdefault(name, set()).add(getattr(value, "phase", ""))
            self._certificates.setdefault(type(value), BoundedDict(CACHE_SIZE)).put(as_key(value), value)
        elif isinstance(value, Block):
            self.blocks.keep(value.id, value)
        elif is_record(value):
            kind: type = type(value)
            for field in fields(kind):
                self._index_field(field, getattr(value, field))
        else:
            for item in parts_of(value)[:MAX_ITEMS_SEARCHED]:
                self._index_records(name, item)


def _as_it_is(certificate: Certificate, _: Random) -> Certificate:
    return certificate


def _certificate_type(message: Any) -> Any:
    """Return the certificate class that is built from messages of the class `message`."""
    return return_hint(message.certified).kind


@cache
def _per_signer_fields(kind: type[Certificate]) -> tuple[str, ...]:
    """Return the names of a certificate's fields with one entry per signer, "signers" and "signatures" first."""
    more = [name for name, hint in fields(kind).items() if _is_sequence(hint)]
    return tuple(dict.fromkeys(["signers", "signatures", *more]))


def _is_sequence(hint: Hint) -> bool:
    return hint.item is not None and hint.is_subclass(Sequence) and not hint.is_optional


def _certificate_template(kind: type[Certificate], statement: Message) -> tuple[Certificate, tuple[Any, ...]] | None:
    """Create an empty certificate of type `kind`, in which signatures on the message `statement` can be collected.

    Returns the certificate, and any values that it stores next to each signature, such as the signer's highest view.
    Returns None if this type of certificate cannot hold such signatures.
    """
    lists = _per_signer_fields(kind)
    said: dict[str, Any] = {name: getattr(statement, name, None) for name in fields(kind) if name not in lists}
    if any(value is None for value in said.values()):
        return None
    make: Callable[..., Certificate] = kind
    # An extra field (`high_views`) takes its entry from the statement's field with the singular name (`high_view`).
    # Without such a field, the entry is a flag that tells which of two possible statements was signed.
    for guess in (False, True):
        own = tuple(getattr(statement, name.removesuffix("s"), guess) for name in lists[2:])
        share = {name: (each,) for name, each in zip(lists, (ReplicaId(0), b"", *own), strict=True)}
        if next(iter(make(**said, **share).evidence()))[1] == statement:
            return make(**said, **dict.fromkeys(lists, ())), own
    return None
