"""What a replica has heard, sorted by what it proves.

No protocol is named here. The types of a message's fields say what it is made of, and a certificate says which
statements its signatures cover (`evidence`), so that whoever hears these statements one by one can make it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache, partial
from random import Random
from typing import Any, NamedTuple, get_args, get_type_hints

from msgspec import Struct
from msgspec.structs import replace

from quorbit.consensus.bounded import BoundedDict
from quorbit.consensus.messages import GENESIS, Block, Certificate, Message
from quorbit.consensus.types import BlockId, Committee, ReplicaId, View

REMEMBERED = 256
"""Number of claims, statements, blocks, and places of each kind of message that are remembered."""
LOOKED_INTO = 8
"""Number of items of a list in a message that are looked into."""

Shares = dict[ReplicaId, tuple[Any, ...]]
"""For each signer its part of a certificate: one value for each list that the certificate has."""


class Provable(NamedTuple):
    """A certificate that one has or can make."""

    view: View
    phase: str
    """The phase of its votes, or ""."""
    make: Callable[[Random], Certificate]
    """The certificate; chance says whose signatures it has, if there are more than enough."""


@cache
def fields(kind: type[Struct]) -> dict[str, Any]:
    """The types of a struct's fields but its signature. Blocks come last, as they stand on what is proved beside."""
    hints = get_type_hints(kind)
    names = [name for name in kind.__struct_fields__ if name != "signature"]
    return {name: hints[name] for name in sorted(names, key=lambda name: hints[name] is Block)}


@cache
def structs_within(*types: Any) -> tuple[type[Struct], ...]:
    """All structs that values of these types may have in them, always in the same order."""
    found: dict[type[Struct], None] = {}
    waiting = [*types]
    while waiting:
        each = waiting.pop()
        if inner := get_args(each):
            waiting += inner
        elif isinstance(each, type) and issubclass(each, Struct) and each not in found:
            found[each] = None
            waiting += fields(each).values()
    return tuple(found)


class Heard:
    """Signatures by what they prove together, and the latest of everything else by its type."""

    def __init__(self, messages: Sequence[type[Message]], committee: Committee, certificate_size: int) -> None:
        self._committee, self._enough = committee, certificate_size
        self._kinds = [kind for kind in structs_within(*messages) if issubclass(kind, Certificate)]
        self._gathered = {kind: _made_of(kind) for kind in messages if hasattr(kind, "certified")}
        """Messages whose type says itself what a quorum of them makes, and the type of that."""
        self._quoted = {part for kind in messages for part in structs_within(*fields(kind).values())}
        self._signatures: BoundedDict[bytes, None] = BoundedDict(16 * REMEMBERED)
        self._claims: BoundedDict[Message, list[tuple[Certificate, tuple[Any, ...]]]] = BoundedDict(REMEMBERED)
        """What a signature under each statement helps to prove, and the signer's part of that but the signature."""
        self.shares: BoundedDict[Certificate, Shares] = BoundedDict(REMEMBERED)
        """By certificate without signers, the parts of it that were heard."""
        self.certificates: dict[type[Struct], BoundedDict[Certificate, None]] = {
            kind: BoundedDict(REMEMBERED) for kind in self._kinds
        }
        self.said: dict[type[Struct], BoundedDict[View, dict[ReplicaId, Message]]] = {
            kind: BoundedDict(REMEMBERED) for kind in messages
        }
        self.blocks: BoundedDict[BlockId, Block] = BoundedDict(REMEMBERED)
        self.blocks.put(GENESIS.id, GENESIS)
        self.values: dict[str, Any] = {}
        """The latest value of each field that is no struct, by its name."""
        self.phases: dict[str, set[str]] = {}
        """The phases of the certificates that were seen in fields of each name."""
        self.view = View(0)
        """The view that the latest message was about."""

    def learn(self, sender: ReplicaId, message: Message) -> bool:
        """Take everything out of a message; True if something can be proved that could not be before."""
        self._look_into(message, "")
        block = message.proposes()
        self.view = getattr(message, "view", self.view if block is None else block.view)
        same = self.said[type(message)].keep(self.view, {})
        news = type(message) in self._gathered and self._completes(same, sender)
        same.setdefault(sender, message)
        for signer, statement, signature in (sender, message.statement(), message.signature), *message.evidence():
            if signature not in self._signatures:
                self._signatures.put(signature, None)
                news |= self._share(signer, statement, signature)
        return news

    def helps(self, message: Message) -> bool:
        """True if one more signature under the same may prove something."""
        return type(message) in self._quoted or type(message) in self._gathered or bool(self._proves(message))

    def suffices(self, signers: Sequence[ReplicaId]) -> bool:
        """True if these replicas can make a certificate."""
        return self._committee.votes(signers) >= self._enough

    def some(self, chance: Random, signers: Sequence[ReplicaId]) -> list[ReplicaId]:
        """As few of these replicas as can make a certificate, or all, in ascending order."""
        chosen = chance.sample(sorted(signers), len(signers))
        while chosen and self.suffices(chosen[1:]):
            del chosen[0]
        return sorted(chosen)

    def proofs(self, kind: type[Certificate]) -> Iterator[Provable]:
        """Everything of a kind that can be proved."""
        for whole in self.certificates.get(kind, ()):
            yield Provable(whole.view, getattr(whole, "phase", ""), partial(_as_it_is, whole))
        for claim, shares in self.shares.items():
            if type(claim) is kind and self.suffices([*shares]):
                yield Provable(claim.view, getattr(claim, "phase", ""), partial(self._signed, claim))
        for message, made in self._gathered.items():
            for view, same in self.said[message].items() if made is kind else ():
                if self.suffices([*same]):
                    yield Provable(view, "", partial(self._certified, message, same))

    def quorum(self, chance: Random, same: Mapping[ReplicaId, Message]) -> dict[ReplicaId, Message]:
        """What enough replicas have said of one view."""
        return {signer: same[signer] for signer in self.some(chance, [*same])}

    def _certified(self, message: Any, same: Mapping[ReplicaId, Message], chance: Random) -> Certificate:
        made: Certificate = message.certified(self.quorum(chance, same))
        return made

    def _signed(self, claim: Certificate, chance: Random) -> Certificate:
        shares = self.shares[claim]
        parts = [(signer, *shares[signer]) for signer in self.some(chance, [*shares])]
        return replace(claim, **dict(zip(_lists(type(claim)), zip(*parts, strict=True), strict=True)))

    def _completes(self, signers: Mapping[ReplicaId, Any], sender: ReplicaId) -> bool:
        return sender not in signers and not self.suffices([*signers]) and self.suffices([*signers, sender])

    def _share(self, signer: ReplicaId, statement: Message, signature: bytes) -> bool:
        """Put a signature to the others that prove the same; True if there are enough now."""
        complete = False
        for claim, own in self._proves(statement):
            shares = self.shares.keep(claim, {})
            complete |= self._completes(shares, signer)
            shares.setdefault(signer, (signature, *own))
        return complete

    def _proves(self, statement: Message) -> list[tuple[Certificate, tuple[Any, ...]]]:
        if statement not in self._claims:
            found = [_claim(kind, statement) for kind in self._kinds]
            self._claims.put(statement, [each for each in found if each is not None])
        return self._claims[statement]

    def _look_into(self, value: Any, name: str) -> None:
        """Remember what a field of this name has in it."""
        if isinstance(value, Certificate):
            self.phases.setdefault(name, set()).add(getattr(value, "phase", ""))
            self.certificates.setdefault(type(value), BoundedDict(REMEMBERED)).put(value, None)
        elif isinstance(value, Block):
            self.blocks.keep(value.id, value)
        elif isinstance(value, Struct):
            for field in fields(type(value)):
                self._look_into(getattr(value, field), field)
        elif value is not None:
            self.values[name] = value
            for each in value[:LOOKED_INTO] if isinstance(value, tuple) else ():
                if isinstance(each, Struct):
                    self._look_into(each, name)


def _as_it_is(certificate: Certificate, _: Random) -> Certificate:
    return certificate


def _made_of(message: Any) -> Any:
    """The type of certificate that a quorum of such messages makes."""
    return get_type_hints(message.certified)["return"]


@cache
def _lists(kind: type[Certificate]) -> tuple[str, ...]:
    """The lists of a certificate that pair with one another: the signers, then the signatures, then what each said."""
    more = [name for name, hint in fields(kind).items() if get_args(hint)[1:] == (...,)]
    return tuple(dict.fromkeys(["signers", "signatures", *more]))


def _claim(kind: type[Certificate], statement: Message) -> tuple[Certificate, tuple[Any, ...]] | None:
    """The certificate, without signers, that a signature under this statement is a part of, and what stands there
    beside that signature; None if such certificates collect something else.

    What each signer said has the name of the statement's field in the plural. Where the statement has no such field, it
    says which of two statements was signed.
    """
    lists = _lists(kind)
    said: dict[str, Any] = {name: getattr(statement, name, None) for name in fields(kind) if name not in lists}
    if any(value is None for value in said.values()):
        return None
    make: Callable[..., Certificate] = kind
    for guess in (False, True):
        own = tuple(getattr(statement, name.removesuffix("s"), guess) for name in lists[2:])
        share = {name: (each,) for name, each in zip(lists, (ReplicaId(0), b"", *own), strict=True)}
        if next(iter(make(**said, **share).evidence()))[1] == statement:
            return make(**said, **dict.fromkeys(lists, ())), own
    return None
