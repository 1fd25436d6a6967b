"""The base class of all adversaries. An adversary wraps an honest replica and edits its output.

The wrapped replica runs the honest code and is unaware of the wrapper. Its reports, such as "I committed this block",
cannot be trusted and are hidden. Only its messages, their recipients and their timing are observable.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from copy import replace
from functools import cached_property
from typing import ClassVar, Literal, NamedTuple

import msgspec

from quorbit.consensus.byzantine.twins_schedule import Rounds, Schedule
from quorbit.consensus.effects import Broadcast, Committed, Effect, Fact, HiddenCommit, Restored, Send, SetTimer
from quorbit.consensus.groups import Within
from quorbit.consensus.messages import Block, Message
from quorbit.consensus.pacemaker import ViewTimer
from quorbit.consensus.replica import NOTHING, Recovered, Replica, Seat, StateMachine
from quorbit.consensus.types import ReplicaId


class Adversary(msgspec.Struct, frozen=True, kw_only=True):
    """The configuration of one Byzantine fault: a behaviour, its replicas, and its time windows in ns."""

    number: int
    """The fault's number, unique within a run."""
    behaviour: str
    replicas: tuple[int, ...]
    begin_ns: int
    end_ns: int | None
    again_ns: tuple[tuple[int, int | None], ...] = ()
    """Further (begin, end) windows in which the fault is active."""
    others: tuple[int, ...] = ()
    """The fault's replicas that have other windows, and so another `Adversary`."""
    victims: tuple[int, ...] | None = None
    """The targeted replicas, or clients (numbered after the replicas); None selects the behaviour's default."""
    delay_ns: int | None = None
    """The behaviour's delay, clock offset or period; None selects its default."""
    schedule: Schedule | None = None
    """The leaders and partitions of each round, for twins that follow a schedule."""
    habits: tuple[str, ...] = ()
    """The attacks of an `assembler`, as texts for `Habit.read`; if empty, it draws them at random."""

    def active(self, now_ns: int) -> bool:
        if self.begin_ns <= now_ns and (self.end_ns is None or now_ns < self.end_ns):
            return True
        return any(begin <= now_ns and (end is None or now_ns < end) for begin, end in self.again_ns)

    def renumbered(self, numbers: Mapping[ReplicaId, int]) -> Adversary:
        """Return a copy for a group or an epoch. `numbers` has each host's number there; other hosts are left out."""

        def there(hosts: Sequence[int]) -> tuple[int, ...]:
            return tuple(numbers[ReplicaId(host)] for host in hosts if host in numbers)

        victims = None if self.victims is None else there(self.victims)
        return replace(self, replicas=there(self.replicas), others=there(self.others), victims=victims)


class Part(NamedTuple):
    """The arguments for creating an adversary: the fault's settings, and how to create the honest replica inside."""

    seat: Seat
    protocol: type[Replica]
    adversary: Adversary
    misbehaviours: Counter[int]
    """The number of misbehaviours so far, by the adversary's number."""
    make: Callable[[Seat], StateMachine]
    """The factory of the replica to wrap."""
    outermost: bool = True
    """True if no other wrapper surrounds this one; it then hides the replica's facts."""
    rounds: Rounds | None = None
    """The adversary's schedule, if it has one."""
    whole_fault: Sequence[Adversary] = ()
    """The adversaries of all the fault's replicas, which differ in their windows; empty in a group or an epoch."""

    def passed_on(self, effect: Effect) -> tuple[Effect, ...]:
        """Return what leaves the wrapper of an effect of the honest replica that is not a message."""
        if not self.outermost or not isinstance(effect, Fact) or isinstance(effect, Restored):  # that is never traced
            return (effect,)
        return (HiddenCommit(effect.block),) if isinstance(effect, Committed) else ()


class Byzantine:
    """The base class of adversaries: a wrapper around an honest replica, which by default changes no message.

    A subclass misbehaves by overriding `edit_message` or `receive`. In a group or an epoch, the replica there gets an
    instance of its own, which knows only the numbers of that committee. A restart creates a new instance.
    """

    name: ClassVar[str]
    does: ClassVar[str]
    """The misbehaviour, as a sentence without its subject."""
    suits: ClassVar[Literal["all", "leaders", "mining"]] = "all"
    """The protocols to which the behaviour applies: all, leader-based ones, or mining."""
    drawn_alone: ClassVar[bool] = False
    """True if the fuzzer draws this behaviour from a separate random stream, so that older campaigns stay
    repeatable."""
    only_aimed: ClassVar[bool] = False
    """True if the fuzzer uses this behaviour only in targeted schedules, so that older campaigns stay repeatable."""
    by_pause: ClassVar[bool] = False
    """True if the fuzzer judges this behaviour by the pause that it causes, and leaves it out of step schedules."""
    aims_at: ClassVar[Literal["replicas", "clients"]] = "replicas"
    """The kind of its victims. A behaviour that targets clients has no default victims."""
    groups_apart: ClassVar[bool] = True
    """True if the behaviour wraps the replica separately in each group (`consensus/groups.py`); the outer wrapper then
    leaves group messages unchanged. False if it applies to the replica as a whole."""
    needs_transactions: ClassVar[bool] = False
    """True if the behaviour's conflicting blocks differ only in their transactions."""
    wraps_host: ClassVar[bool] = False
    """In a run with epochs or followers: True if the behaviour also applies to proofs of finality and to the handover.
    False if it applies only to the protocol's instance in each epoch."""
    takes: ClassVar[tuple[str, ...]] = ()
    """The behaviour-specific keys that a scenario may set."""

    def __init__(self, part: Part) -> None:
        """A subclass with a constructor passes the argument on, and does not look into it."""
        self.inner = part.make(part.seat)
        self.seat: Seat = part.seat
        """The honest replica's settings, such as its committee, its leaders and Δ."""
        self.me: ReplicaId = part.seat.me
        """The number of the attacking replica."""
        self.n = part.seat.committee.n
        self.now_ns: int = 0
        """The time of the current event."""
        self.delay_ns: int | None = part.adversary.delay_ns
        """The fault's `delay_ms`, or None if the scenario gives none."""
        self._part = part
        self._adversary = part.adversary
        self._timer = f"byzantine/{part.adversary.number}/"
        self.__waiting: dict[str, list[Effect]] = {}
        self.__timers_set = 0

    @property
    def active(self) -> bool:
        """True while the current time is within one of the fault's windows."""
        return self._adversary.active(self.now_ns)

    @property
    def victims(self) -> frozenset[int]:
        """The replicas that this adversary targets: by default, half of the others."""
        chosen = self._adversary.victims
        others = [i for i in range(self.seat.committee.n) if i != self.me]
        return frozenset(others[::2] if chosen is None else chosen)

    @cached_property
    def accomplices(self) -> frozenset[int]:
        """The replicas that have this fault at any time, including this one. An attack may set its own."""
        # A cached property yields to an attribute of the instance or a subclass, but would hide that of a later base.
        return getattr(super(), "accomplices", frozenset((*self._adversary.replicas, *self._adversary.others)))

    @property
    def view_timeout_ns(self) -> int:
        """The honest replicas' view timer, or Δ if the protocol has no views."""
        protocol = self._part.protocol
        return ViewTimer.of(protocol, self.seat, protocol.facts.timeout_deltas or 1).length_ns

    def count_deviation(self) -> None:
        """Count one misbehaviour for the fault's report. An attack need not call it: its changes are then counted."""
        self._part.misbehaviours[self._adversary.number] += 1

    # Events from the host

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        self.now_ns = now_ns
        return self.edit(self.inner.start(recovered, now_ns))

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        """Pass a message to the honest replica, and return its effects as `edit_message` has changed them.

        It is called for every message, also for the replica's own, and also while the fault is not `active`.
        """
        self.now_ns = now_ns
        return self.edit(self.inner.receive(sender, message, now_ns))

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        self.now_ns = now_ns
        if timer in self.__waiting:
            return self.__waiting.pop(timer)
        return self.edit(self.inner.fire(timer, now_ns))

    # Hooks and helpers for behaviours

    def edit(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        """Apply this adversary's misbehaviour to the honest replica's `effects`."""
        if not effects:
            return NOTHING
        kept: list[Effect] = []
        for effect in effects:
            if isinstance(effect, Send | Broadcast):
                elsewhere = self.groups_apart and isinstance(effect.message, Within)
                kept.extend(self.edit_message(effect) if self.active and not elsewhere else (effect,))
            else:
                kept += self._part.passed_on(effect)
        return kept

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        """Return the effects that replace an outgoing message. Called only while the fault is active."""
        return (outgoing,)

    def _is_proposal(self, message: Message) -> bool:
        """Return True if this replica proposes a block with `message`, and does not merely relay it.

        A BFT leader may propose another's block again. Where chains fork, a block has only one proposer.
        """
        block = message.proposes()
        return block is not None and (block.proposer == self.me or not self._part.protocol.facts.forks)

    def recipients(self, outgoing: Send | Broadcast) -> list[ReplicaId]:
        """Return the intended recipients of a `Send` or `Broadcast`, which may include this replica."""
        if isinstance(outgoing, Send):
            return [outgoing.to]
        return [ReplicaId(i) for i in range(self.seat.committee.n)] if outgoing.to is None else [*outgoing.to]

    def send_only_to(self, outgoing: Send | Broadcast, chosen: Callable[[ReplicaId], bool]) -> Iterator[Effect]:
        """Send `outgoing` only to the recipients that `chosen` accepts, and always to this replica."""
        for to in self.recipients(outgoing):
            if to == self.me or chosen(to):
                yield Send(to, outgoing.message)
            else:
                self.count_deviation()

    def send_instead(self, outgoing: Send | Broadcast, message: Message) -> Iterator[Effect]:
        """Yield an effect that sends `message` instead of the honest message in `outgoing`, to the same recipients."""
        self.count_deviation()
        yield Send(outgoing.to, message) if isinstance(outgoing, Send) else Broadcast(message, outgoing.to)

    def send_to_others(self, outgoing: Send | Broadcast, message: Message) -> Iterator[Effect]:
        """Send `message` to the recipients of an outgoing message, except this replica."""
        for to in self.recipients(outgoing):
            if to != self.me:
                self.count_deviation()
                yield Send(to, message)

    def later(self, delay_ns: int, effects: Iterable[Effect]) -> SetTimer:
        """Return a `SetTimer` whose expiry releases `effects` after `delay_ns`, without editing them again."""
        self.__timers_set += 1
        timer = f"{self._timer}{self.__timers_set}"
        self.__waiting[timer] = list(effects)
        return SetTimer(timer, delay_ns)


def rewritten(message: Message, **changes: object) -> Message:
    """Return an unsigned copy of `message` with the fields in `changes` replaced."""
    return replace(message, signature=b"", **changes)


def proposed_block(message: Message) -> Block | None:
    """Return the block that `message` proposes, or None if it has none in a field called `block`."""
    block = message.proposes()
    return block if "block" in message.__struct_fields__ and getattr(message, "block", None) == block else None
