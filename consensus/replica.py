"""A replica: events in, effects out, no I/O.

Protocol authors subclass `Replica` (or `ChainReplica`, which also keeps a block tree and fetches what it lacks),
write `on_start`, `on_message` and `on_timer`, and call one verb, `emit`. Nothing is ever re-entered: one's own words
come back through `receive` as events of their own.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any, ClassVar, Literal, Protocol

import msgspec

from quorbit.consensus.effects import Effect, Reason, Rejected
from quorbit.consensus.messages import AnyPayload, Block, Message
from quorbit.consensus.recent_voters import Elect
from quorbit.consensus.tally import MakeBallots, MakeTally, Tally, brought_one_by_one
from quorbit.consensus.types import Committee, Leaders, ReplicaId, View, round_robin

NOTHING: Sequence[Effect] = ()
"""The answer to an event that changes nothing: votes are almost all traffic, so it is shared and allocates nothing."""

NOT_RETURNED = "a handler returns nothing: it asks for effects with emit()"

Payloads = Callable[[int, int, Block], AnyPayload]
"""`payloads(now_ns, max_bytes, parent)`: the transactions that may go into a child of `parent` now."""

ViewNames = Callable[[int], str]
"""What a protocol calls its views: `Replica.view_name` in a committee."""
NUMBERED: ViewNames = "view {}".format

Recovered = Mapping[str | bytes, Any]
"""The values that a replica had persisted before it stopped, by key; empty at its first start."""


class StateMachine(Protocol):
    """The methods that a host calls, on honest replicas and Byzantine wrappers alike."""

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]: ...
    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]: ...
    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]: ...


class MakeMember(Protocol):
    """See `Seat.member`."""

    def __call__(self, protocol: type[Replica], seat: Seat, members: Sequence[ReplicaId]) -> StateMachine: ...


def honest_member(protocol: type[Replica], seat: Seat, members: Sequence[ReplicaId]) -> StateMachine:
    """See `Seat.member`: the protocol's replica as it is."""
    return protocol(seat)


@dataclass(frozen=True, slots=True)
class Seat:
    """A replica's place in the committee and its surroundings: everything that it is given when it is made."""

    me: ReplicaId
    committee: Committee
    delta_ns: int
    timeout_ns: int | None
    """Time after which a view is given up; None leaves it to the protocol, in multiples of Δ."""
    random: Random
    payloads: Payloads
    block_max_bytes: int
    parameters: Any
    """The scenario's `[consensus] parameters`, as the protocol's `Parameters`."""
    leaders: Leaders = round_robin
    tally: MakeTally = Tally
    """`tally(quorum, stakes)`: a new count of votes.

    A protocol that takes it here promises that a vote which completes no quorum does nothing but count, and that votes
    which it ignores now it ignores for good. In large committees most votes are then not brought to the replica one by
    one; the tally knows of them all the same."""
    ballots: MakeBallots = brought_one_by_one
    """`ballots(quorum, counted, stakes)` makes the `Ballot` of a first vote, for protocols that also look at how many
    have voted, for whatever it is.

    Taking it promises the same of all votes that are `counted`: they do nothing but count, except the one with which a
    quorum has voted, and those after it until a quorum is for one block."""
    elect: Elect | None = None
    """The rule by which a leader follows from the certificate before; None if leaders only take turns, as `leaders`
    says. Only protocols whose facts have `recent_voters` are given one."""
    member: MakeMember = honest_member
    """`member(protocol, seat, members)` makes the replica that takes a seat in a group of `members`, for `Group`: a
    Byzantine replica misbehaves there too."""


class AllToAll(msgspec.Struct, frozen=True):
    """The zero-load shape of a protocol whose leader proposes and then all vote to all, `phases` times."""

    phases: int
    relayed: bool = False
    """True if all send the certificate of the first phase on, and the second may begin with it in place of votes."""


class TwoPaths(msgspec.Struct, frozen=True):
    """The zero-load shape of a protocol whose leader proposes and then all vote to all: 80 % of the votes make a block
    final, or a quorum and then another one in a second phase, whichever is first. All send certificates on."""


class PlaneByPlane(msgspec.Struct, frozen=True):
    """The zero-load shape of a protocol whose leader proposes to the first replica of each plane. These do the same in
    their planes, where all vote to all, twice; then they vote to each other, twice, and tell their planes."""


class Chained(msgspec.Struct, frozen=True):
    """The zero-load shape of a protocol whose votes go to the next leader and that commits `chain` blocks deep."""

    chain: int
    returned: bool = False
    """True if votes go to the proposer too, who tells all when there is a quorum."""


class Star(msgspec.Struct, frozen=True):
    """The zero-load shape of a protocol whose leader proposes, counts the votes, and tells all that they are enough."""


class Lockstep(msgspec.Struct, frozen=True):
    """The zero-load shape of a protocol that proposes at fixed instants, whose votes all go to all, once, and whose
    blocks are final when the next one has its votes."""


class Dag(msgspec.Struct, frozen=True):
    """The shape of a protocol whose replicas all propose, in every round; the order of their blocks is found later."""

    decided_after: int | None = None
    """Rounds from a leader's block to those whose blocks, of a quorum, make it final, if everybody waits for the leader
    of each round. None leaves the protocol without a bound."""


class LaneCuts(Dag, frozen=True):
    """The shape of a protocol whose replicas propose side by side, and leaders take turns to collect what there is. A
    leader proposes that, counts votes, and tells all that everybody has voted or, after another phase, a quorum."""

    certified: bool = False
    """True if leaders take blocks only once f+1 replicas have said that they hold them."""
    whole: bool = True
    """True if the votes of all are enough without another phase."""


class Lottery(msgspec.Struct, frozen=True):
    """The shape of a protocol whose blocks appear at random instants and may fork."""


Shape = AllToAll | TwoPaths | PlaneByPlane | Chained | Star | Lockstep | Dag | Lottery
"""The shapes of protocols, from which their bounds follow."""

NOT_SAID = "not said"


class ProtocolFacts(msgspec.Struct, frozen=True, kw_only=True):
    """Facts about a protocol that are known before any run; `quorbit protocols` prints them and the bounds use them."""

    name: str
    paper: str = NOT_SAID
    fault_bound: str = NOT_SAID
    responsive: str = NOT_SAID
    commit_delays: str = NOT_SAID
    period: str = NOT_SAID
    messages_per_block: str = NOT_SAID
    view_change: str = NOT_SAID
    shape: Shape | None = None
    """The shape of its messages at zero load. None if it has none of these shapes: its runs are then compared with no
    bound."""
    timeout_deltas: float | None = None
    """The default view timeout in multiples of Δ; None where there are no views to time out."""
    one_vote_per: tuple[str, ...] = ()
    """The fields of a vote among which an honest replica votes for one block only."""
    final_phase: str = ""
    """The phase whose votes make a block final."""
    resilience: Literal[2, 3, 5] = 3
    """The protocol needs n > resilience·f replicas to bear f faulty ones; with 2 these may only crash."""
    two_rounds: bool = False
    """True if a second round of votes decides although n > 5f: a quorum is then as small as for others, for that f."""
    views_per_turn: int = 1
    """The number of views in a row that each leader has."""
    elected: bool = False
    """True if replicas elect the leader of a view, so that it may be any of them, but only one."""
    by_stake: bool = False
    """True if it counts votes with `Committee.stakes`; others give every replica one vote."""
    by_plane: bool = False
    """True if only the first replica of each orbital plane has votes, and `Committee.planes` says who is in which."""
    recent_voters: bool = False
    """True if leaders may be drawn from recent voters (`Seat.elect`)."""
    small_certificates: bool = False
    """True if 2f+1 votes make a certificate although a quorum decides; two of one view may then disagree."""
    aggregates: bool = False
    """True if its authors' implementation combines the signatures of a certificate into one. `[compute] verification`
    is then "aggregate", unless the scenario says otherwise."""
    verifies_in_batches: bool = False
    """True if its authors' implementation verifies the signatures of a certificate in one batch."""

    @property
    def published_verification(self) -> str:
        """The value that `[compute] verification = "published"` stands for."""
        return "aggregate" if self.aggregates else "batch" if self.verifies_in_batches else "single"

    @property
    def crashes_only(self) -> bool:
        """True if faulty replicas may crash, but not lie."""
        return self.resilience == 2

    def turn_of(self, view: int) -> int:
        """The turn of leading that a view belongs to; the first is 1, like the first view."""
        return 1 + (view - 1) // self.views_per_turn

    def leaders(self, first: int = 0) -> Leaders:
        """Replicas take turns, as `round_robin` says; `first` turns are left out at the beginning."""
        if first == 0 and self.views_per_turn == 1:
            return round_robin
        return lambda committee, view: round_robin(committee, View(self.turn_of(view) + first))

    def certificate_size(self, committee: Committee) -> int:
        """The number of votes that make a certificate."""
        return 2 * committee.f + 1 if self.small_certificates else committee.quorum


class Replica(ABC):
    """Base of all protocols: collects what the handlers emit, in order.

    Class attributes: `facts` for people and bounds, `Parameters` (a msgspec struct) for the scenario's
    `[consensus] parameters`, `messages` for the wire.
    """

    facts: ClassVar[ProtocolFacts]
    Parameters: ClassVar[type[msgspec.Struct]]
    messages: ClassVar[tuple[type[Message], ...]]

    def __init__(self, seat: Seat) -> None:
        self.me = seat.me
        self.committee = seat.committee
        self.parameters = seat.parameters
        self.now_ns = 0
        self._seat = seat
        self._outbox: list[Effect] = []
        self._later: list[tuple[ReplicaId, Message]] = []

    # These two are not copied from the seat, because Python lets objects of one class share a table of their attributes
    # only while there are at most 30: above that, a thousand replicas take more memory and more time.

    @property
    def delta_ns(self) -> int:
        """Δ, the longest delay of a message that the protocol may count on."""
        return self._seat.delta_ns

    @property
    def random(self) -> Random:
        """The replica's own source of chance."""
        return self._seat.random

    @classmethod
    def facts_with(cls, parameters: Any) -> ProtocolFacts:
        """The facts of the protocol with these parameters, for those that may turn it into a relative."""
        return cls.facts

    @classmethod
    def turn(cls, committee: Committee, view: int, height: int | None) -> int | None:
        """The turn of leading that a place in the protocol belongs to; the first is 1. None if that takes a height.

        Every view is a turn, or `facts.views_per_turn` of them are, or, where views outlast blocks, every height of
        every view, which then counts from 0.
        """
        if "height" not in cls.facts.one_vote_per:
            return cls.facts.turn_of(view)
        return None if height is None else view + height

    @classmethod
    def view_name(cls, committee: Committee, view: int) -> str:
        """What people call a view. A protocol whose numbers of views are made of others says those."""
        return NUMBERED(view)

    @classmethod
    def proposers(cls, committee: Committee, view: int, lead: Leaders) -> Collection[ReplicaId]:
        """The replicas whose blocks of a view may be committed: its leader, unless a protocol lets others propose too.

        `lead(committee, view)` is who leads a view in this run.
        """
        return (lead(committee, View(view)),)

    def leader(self, view: int) -> ReplicaId:
        """The replica that leads a view."""
        return self._seat.leaders(self.committee, View(view))

    def payload_for(self, parent: Block) -> AnyPayload:
        """The transactions that may go into a child of `parent` now."""
        return self._seat.payloads(self.now_ns, self._seat.block_max_bytes, parent)

    def emit(self, *effects: Effect) -> None:
        """Ask for effects, to be carried out in this order once the current event is handled."""
        self._outbox.extend(effects)

    def reject(self, sender: ReplicaId, reason: Reason) -> None:
        """Record that a peer misbehaved."""
        self._outbox.append(Rejected(sender, reason))

    def handle_later(self, sender: ReplicaId, message: Message) -> None:
        """Have a message handled, by `on_message`, right after the current event: it came too early until now."""
        self._later.append((sender, message))

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        """Begin, or begin again with what was persisted before a crash."""
        self.now_ns = now_ns
        if self.on_start(recovered) is not None:
            raise TypeError(NOT_RETURNED)
        return self._drain()

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        """Handle one message whose signatures the host has checked."""
        self.now_ns = now_ns
        if self.on_message(sender, message) is not None:
            raise TypeError(NOT_RETURNED)
        return self._drain() if self._outbox or self._later else NOTHING

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        """Handle a timer that has run out."""
        self.now_ns = now_ns
        if self.on_timer(timer) is not None:
            raise TypeError(NOT_RETURNED)
        return self._drain() if self._outbox or self._later else NOTHING

    def _drain(self) -> Sequence[Effect]:
        for sender, message in self._later:
            # This may put off more, which the loop reaches too.
            self.on_message(sender, message)
        self._later.clear()
        effects, self._outbox = self._outbox, []
        return effects

    @abstractmethod
    def on_start(self, recovered: Recovered) -> None:
        """Handle the first event, and the first after a restart."""

    @abstractmethod
    def on_message(self, sender: ReplicaId, message: Message) -> None:
        """Handle a message; it may be one's own."""

    @abstractmethod
    def on_timer(self, timer: str) -> None:
        """Handle a timer that was set and has run out."""
