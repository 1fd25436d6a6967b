"""Groups: running an unmodified protocol among a subset of the replicas.

Replicas 3, 7 and 11, say, form a committee of their own, in which they are numbered 0, 1 and 2. The outer protocol
passes the group's messages to a `Group` and emits the effects that it returns. The `Group` translates replica numbers,
restricts broadcasts to the members, and prefixes the names of timers and persisted keys. Each message is wrapped with
the group's name, so that its signature is invalid in any other group.

The group has its own chain. Of the facts about that chain, only commits leave the group, as `Settled`.
"""

from collections.abc import Callable, Iterator, Sequence
from copy import replace
from typing import Any

from quorbit.consensus.effects import (
    Broadcast,
    CancelTimer,
    Committed,
    Effect,
    Measured,
    Persist,
    Reason,
    Rejected,
    Send,
    SetTimer,
    Settled,
)
from quorbit.consensus.messages import CastVote, Evidence, Message, votes_in
from quorbit.consensus.replica import Dag, Recovered, Replica, Seat, always_valid, leader_schedule
from quorbit.consensus.tally import Tally, brought_one_by_one
from quorbit.consensus.types import Committee, ReplicaId

GROUP_PREFIX = "group/"
"""The prefix of the timer names and persisted keys of all groups."""


class Within[Inner: Message](Message, frozen=True, array_like=True):
    """A wrapper for a message sent within a subgroup of the committee that runs its own protocol.

    A protocol subclasses this wrapper to declare the subgroup's message types.
    """

    group: bytes
    """The subgroup's name."""
    message: Inner
    """The message of the subgroup's protocol."""
    signers: tuple[ReplicaId, ...] = ()
    """The global numbers of the signers of the certificates in `message`, which uses the subgroup's own numbers."""

    @property
    def kind(self) -> str:
        return f"group_{self.message.kind}"

    @property
    def _is_relay(self) -> bool:
        return self.message._is_relay

    def statement(self) -> Message:
        """Return the content that the sender signs: the signed part of the inner message, plus the group's name."""
        return self._covered(self.message.statement())

    def evidence(self) -> Iterator[Evidence]:
        for signer, (_, statement, signature) in zip(self.signers, self.message.evidence(), strict=False):
            yield signer, self._covered(statement), signature

    def votes(self) -> Iterator[CastVote]:
        # Each group votes on its own chain, and its protocol may vote once per height whatever the outer one does.
        for phase, view, height, block in votes_in(self.message):
            yield f"{phase} at height {height} in group {self.group.hex()}", view, height, block

    def _covered(self, statement: Message) -> Message:
        covered: Any = statement  # a statement's type need not be one of the wire's message types
        return type(self)(self.group, covered)

    @property
    def payload_bytes(self) -> int:
        return self.message.payload_bytes

    @property
    def payload_count(self) -> int:
        return self.message.payload_count


class Group:
    """One replica's instance of a protocol that runs among a subset of the replicas.

    It translates messages and effects between the subset's replica numbers and the global ones.
    """

    def __init__(
        self,
        protocol: type[Replica],
        members: Sequence[ReplicaId],
        name: bytes,
        seat: Seat,
        within: Callable[[Message, tuple[ReplicaId, ...]], Message],
    ) -> None:
        """Set up this replica to run `protocol` within a subgroup of the committee.

        The subgroup is called `name` and consists of `members`. `seat` has the replica's settings in the whole
        committee, and `within` wraps each outgoing message. Raises `ValueError` for DAG and longest-chain protocols.
        """
        # `seat` supplies the replica's global number, its source of transactions and the protocol's parameters. The
        # wrapper is called as `within(message, signers)`.
        self.members = tuple(members)
        """The global numbers of the subgroup's replicas."""
        self._numbers = {member: ReplicaId(number) for number, member in enumerate(self.members)}
        self._name = name
        self._prefix = f"{GROUP_PREFIX}{name.hex()}/"
        self._within = within
        facts = protocol.facts_with(seat.parameters)
        if isinstance(facts.shape, Dag) or facts.forks:
            raise ValueError(f"{facts.name} cannot run in a group: it has no single irreversible chain")
        committee = Committee.of(len(members), resilience=facts.resilience, two_rounds=facts.two_rounds)
        forecast = seat.forecast.among(self.members)
        own = replace(
            seat,
            me=ReplicaId(self.members.index(seat.me)),
            committee=committee,
            leaders=leader_schedule(protocol, committee, forecast, seat.parameters),
            forecast=forecast,
            tally=Tally,
            ballots=brought_one_by_one,
            elect=None,
            keeps_leader=False,
            valid=always_valid,  # the group's chain does not continue the outer chain's transactions
            connected=lambda peer: seat.connected(self.members[peer]),
            route_bytes_per_s=lambda peer: seat.route_bytes_per_s(self.members[peer]),
        )
        self.replica = seat.member(protocol, own, self.members)
        """This replica's instance of the subgroup's protocol."""

    # Events

    def start(self, recovered: Recovered, now_ns: int) -> list[Effect]:
        """Start or restart the protocol within the group, and return its effects.

        `recovered` is the replica's entire persisted state, from which the group picks its own entries.
        """
        return self._translate_effects(self.replica.start(dict(self._own_state(recovered)), now_ns))

    def receive(self, sender: ReplicaId, within: Within[Any], now_ns: int) -> list[Effect]:
        """Pass a wrapped message to the group's protocol and return its effects. `sender` is a global replica
        number."""
        number = self._numbers.get(sender)
        if number is None or not self._names_its_signers(within):
            return [Rejected(sender, Reason.MALFORMED)]
        signed = replace(within.message, signature=within.signature)
        effects = self.replica.receive(number, signed, now_ns)
        return self._translate_effects(effects) if effects else []

    def fire(self, timer: str, now_ns: int) -> list[Effect]:
        """Pass an expired timer to the group's protocol, and return the effects.

        A timer whose name lacks this group's prefix is ignored.
        """
        if not timer.startswith(self._prefix):
            return []
        return self._translate_effects(self.replica.fire(timer.removeprefix(self._prefix), now_ns))

    def _names_its_signers(self, within: Within[Any]) -> bool:
        """Return True if the wrapper lists the members that signed the inner message's certificates."""
        signers = [signer for signer, _, _ in within.message.evidence()]
        if not signers:  # as in a vote, the most frequent message
            return not within.signers
        return signers == [self._numbers.get(signer) for signer in within.signers]

    # Translating the inner replica's effects into those of the outer replica

    def _translate_effects(self, effects: Sequence[Effect]) -> list[Effect]:
        return [outside for effect in effects if (outside := self._translate_effect(effect)) is not None]

    def _translate_effect(self, effect: Effect) -> Effect | None:
        match effect:
            case Send():
                return Send(self.members[effect.to], self._wrapped(effect.message), effect.second_copy)
            case Broadcast():
                to = self.members if effect.to is None else tuple(self.members[each] for each in effect.to)
                return Broadcast(self._wrapped(effect.message), to)
            case SetTimer():
                return effect._with_prefix(self._prefix)
            case CancelTimer():
                return CancelTimer(self._prefix + effect.timer)
            case Persist():
                return Persist(self._prefix + _encode_key(effect.key), effect.value)
            case Rejected():
                return Rejected(self.members[effect.sender], effect.reason)
            case Committed():
                return Settled(self.members, self._name, effect.block)
            case Measured():
                return effect
        return None

    def _wrapped(self, message: Message) -> Message:
        signers = tuple(self.members[signer] for signer, _, _ in message.evidence())
        return self._within(message, signers)

    def _own_state(self, recovered: Recovered) -> Iterator[tuple[str | bytes, Any]]:
        for key, value in recovered.items():
            if isinstance(key, str) and key.startswith(self._prefix):
                yield _decode_key(key.removeprefix(self._prefix)), value


def _encode_key(key: str | bytes) -> str:
    """Convert a subgroup's storage `key` to text, so that it cannot be mistaken for a block id, which is bytes."""
    return f"text/{key}" if isinstance(key, str) else f"bytes/{key.hex()}"


def _decode_key(key: str) -> str | bytes:
    kind, _, text = key.partition("/")
    return text if kind == "text" else bytes.fromhex(text)
