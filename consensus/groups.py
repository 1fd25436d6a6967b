"""Groups: a protocol that runs, as its file is, among a few of the replicas.

Replicas 3, 7 and 11 then are a committee of their own, numbered 0, 1 and 2, and know of no other. Whoever makes the
group hands it what its replica receives, and emits what it returns: numbers are those of all replicas again, what was
meant for everybody goes to the members, and timers and promises have names that nobody else uses. What members say to
each other travels within a message that names the group, so that a signature is worth nothing in another one.

The group has a chain of its own. Of the facts about it only what is final leaves the group, as `Settled`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any, Generic, TypeVar

import msgspec

from quorbit.consensus.effects import (
    Broadcast,
    CancelTimer,
    Committed,
    Effect,
    Persist,
    Reason,
    Rejected,
    Send,
    SetTimer,
    Settled,
)
from quorbit.consensus.messages import CastVote, Evidence, Message, votes_in
from quorbit.consensus.replica import Dag, Lottery, Recovered, Replica, Seat
from quorbit.consensus.tally import Tally, brought_one_by_one
from quorbit.consensus.types import Committee, ReplicaId

Inner = TypeVar("Inner", bound=Message)
"""The messages of the protocol that a group runs."""

GROUPS = "group/"
"""The names of all timers and promises of groups begin with this."""


class Within(Message, Generic[Inner], frozen=True, array_like=True):
    """What one member of a group says to others. A protocol with groups makes a subclass that names their messages.

    Who signed the proofs inside is said in the group's numbers there, and in everybody's in `signers`.
    """

    group: bytes
    message: Inner
    signers: tuple[ReplicaId, ...] = ()

    @property
    def kind(self) -> str:
        return f"group_{self.message.kind}"

    def statement(self) -> Message:
        """The signature covers the group's name and what the member would have signed without a group."""
        return self._covered(self.message.statement())

    def evidence(self) -> Iterator[Evidence]:
        for signer, (_, statement, signature) in zip(self.signers, self.message.evidence(), strict=False):
            yield signer, self._covered(statement), signature

    def votes(self) -> Iterator[CastVote]:
        # Each group votes on its own chain, and its protocol may vote once per height whatever the outer one does.
        for phase, view, height, block in votes_in(self.message):
            yield f"{phase} at height {height} in group {self.group.hex()}", view, height, block

    def _covered(self, statement: Message) -> Message:
        covered: Any = statement  # of a type that need not travel by itself
        return type(self)(self.group, covered)

    @property
    def payload_bytes(self) -> int:
        return self.message.payload_bytes

    @property
    def payload_count(self) -> int:
        return self.message.payload_count


class Group:
    """One member's part in a group."""

    def __init__(
        self,
        protocol: type[Replica],
        members: Sequence[ReplicaId],
        name: bytes,
        seat: Seat,
        within: Callable[[Message, tuple[ReplicaId, ...]], Message],
    ) -> None:
        """`seat` is the member's place among all; what else it says, such as `payloads` and `parameters`, is the
        group's. `within(message, signers)` makes the message in which one of the protocol's travels. Raises ValueError
        for a protocol that does not end with one chain for good, by which members could be compared."""
        self.members = tuple(members)
        self._name = name
        self._prefix = f"{GROUPS}{name.hex()}/"
        self._within = within
        facts = protocol.facts_with(seat.parameters)
        if isinstance(facts.shape, Dag | Lottery):
            raise ValueError(f"{facts.name} cannot run in a group: its blocks make no chain that stays")
        own = replace(
            seat,
            me=ReplicaId(self.members.index(seat.me)),
            committee=Committee.of(len(members), resilience=facts.resilience, two_rounds=facts.two_rounds),
            leaders=facts.leaders(),
            tally=Tally,
            ballots=brought_one_by_one,
            elect=None,
        )
        self.replica = seat.member(protocol, own, self.members)

    # Events

    def start(self, recovered: Recovered, now_ns: int) -> list[Effect]:
        """Begin, or begin again with what the group had persisted, of all that its member had."""
        return self._outside(self.replica.start(dict(self._own(recovered)), now_ns))

    def receive(self, sender: ReplicaId, within: Within[Any], now_ns: int) -> list[Effect]:
        """Handle what another member, or this one, has said in the group."""
        message = within.message
        signers = [signer for signer, _, _ in message.evidence()]
        known = sender in self.members and all(0 <= signer < len(self.members) for signer in signers)
        if not known or within.signers != tuple(self.members[signer] for signer in signers):
            return [Rejected(sender, Reason.MALFORMED)]
        signed = msgspec.structs.replace(message, signature=within.signature)
        return self._outside(self.replica.receive(ReplicaId(self.members.index(sender)), signed, now_ns))

    def fire(self, timer: str, now_ns: int) -> list[Effect]:
        """Handle a timer, by the name that it has outside, if it is the group's."""
        if not timer.startswith(self._prefix):
            return []
        return self._outside(self.replica.fire(timer.removeprefix(self._prefix), now_ns))

    # What the replica inside asks for, as its member has to ask for it

    def _outside(self, effects: Sequence[Effect]) -> list[Effect]:
        return [outside for effect in effects if (outside := self._translated(effect)) is not None]

    def _translated(self, effect: Effect) -> Effect | None:
        match effect:
            case Send():
                return Send(self.members[effect.to], self._wrapped(effect.message), effect.second_copy)
            case Broadcast():
                to = self.members if effect.to is None else tuple(self.members[each] for each in effect.to)
                return Broadcast(self._wrapped(effect.message), to)
            case SetTimer():
                return SetTimer(self._prefix + effect.timer, effect.delay_ns)
            case CancelTimer():
                return CancelTimer(self._prefix + effect.timer)
            case Persist():
                return Persist(self._prefix + _written(effect.key), effect.value)
            case Rejected():
                return Rejected(self.members[effect.sender], effect.reason)
            case Committed():
                return Settled(self.members, self._name, effect.block)
        return None

    def _wrapped(self, message: Message) -> Message:
        signers = tuple(self.members[signer] for signer, _, _ in message.evidence())
        return self._within(message, signers)

    def _own(self, recovered: Recovered) -> Iterator[tuple[str | bytes, Any]]:
        for key, value in recovered.items():
            if isinstance(key, str) and key.startswith(self._prefix):
                yield _read(key.removeprefix(self._prefix)), value


def _written(key: str | bytes) -> str:
    """A key as text, whatever it is: keys that are bytes are blocks' names, and would be taken for the member's own."""
    return f"text/{key}" if isinstance(key, str) else f"bytes/{key.hex()}"


def _read(key: str) -> str | bytes:
    kind, _, text = key.partition("/")
    return text if kind == "text" else bytes.fromhex(text)
