"""Records selected events of a run: each replica's actions and messages, and which replicas received each message."""

from collections import deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from typing import Final

from quorbit.consensus.byzantine import Rounds
from quorbit.consensus.byzantine.twins import Twins
from quorbit.consensus.effects import Adopted, Committed, Entered, Held, Measured, Proposed, Reason, Rejected
from quorbit.consensus.epochs.messages import InEpoch
from quorbit.consensus.messages import Ancestors, Block, Fetch, Message, UnsentProposal, Vote
from quorbit.consensus.types import BlockId, ReplicaId, View
from quorbit.network.arrays import IntArray
from quorbit.network.bus import Directions
from quorbit.network.delivery.forwarding import UNDER_WAY
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope
lazy from quorbit.world.run_settings import Setup

_TURNS: Final = 4
CRASHED: Final = "crashed"
RESTARTED: Final = "restarted"
FINISHED: Final = "finished"
Occurrence = Message | Proposed | Entered | Held | Adopted | Committed | Rejected | Measured | str
"""The content of an event: a message sent, a replica's action, `FINISHED`, `CRASHED` or `RESTARTED`."""


@dataclass(eq=False, slots=True)
class ReplicaEvent:
    """One event of one replica. A message to several recipients is a single event."""

    at_ns: int
    replica: int
    what: Occurrence
    copy: int | None = None
    """Which copy of a Byzantine twin sent the message, 1 or 2; None for other replicas."""
    to: set[int] | None = None
    """Recipients of the message; None for a broadcast."""
    lost: set[int] = field(default_factory=set)
    """Recipients that never get the message, because it is lost or their node is down."""
    absent: frozenset[int] = frozenset()
    """Replicas whose nodes were down when the message was sent."""
    arrived_ns: dict[int, int] = field(default_factory=dict)
    """Arrival time of the message by recipient, where known."""
    times: int = 1
    """Number of repetitions of this event. Only counted if the transcript keeps just the latest events."""
    last_ns: int = 0
    envelopes: list[Envelope] = field(default_factory=list)

    @property
    def kind(self) -> Hashable:
        """A hashable key for the kind of event, such as a vote's phase or a message's type."""
        if isinstance(self.what, str):  # a restart must not hide the crash before it
            return self.what
        if isinstance(self.what, Vote):
            return self.what.phase
        return self.what.reason if isinstance(self.what, Rejected) else type(self.what)

    @property
    def subject(self) -> BlockId | None:
        """Id of the block that the event concerns, if any."""
        if isinstance(self.what, Message):
            block = self.what.proposes() or getattr(self.what, "block", None)
        else:
            block = getattr(self.what, "block", None)
        return block.id if isinstance(block, Block) else BlockId(block) if isinstance(block, bytes) else None


class TwinTracker:
    """Tracks a Twins attack, in which a Byzantine replica runs as two copies with one identity.

    It tells which copy sent a message, and which messages the attack's network partitions block.
    """

    def __init__(self, setup: Setup) -> None:
        self._twins: set[int] = set()
        self._rounds: Rounds | None = None
        for adversary in setup.config.adversaries:
            if adversary.behaviour == Twins.name:
                self._twins.update(adversary.replicas)
                if adversary.schedule is not None:
                    self._rounds = Rounds(adversary.schedule, setup.protocol, setup.committee)

    def copy(self, envelope: Envelope) -> int | None:
        """Return which of a Byzantine twin's two copies sent a message, 1 or 2, or None if the sender is not a twin."""
        return 1 + envelope.second_copy if envelope.sender in self._twins else None

    def is_blocked(self, envelope: Envelope, listener: int, due_ns: int) -> bool:
        """Return True if a scheduled network partition keeps a message from reaching the replica `listener`.

        `due_ns` is the time at which the message would arrive.
        """
        # The partitions come from `consensus.byzantine.twins_schedule`. Messages to or from the attacking twins always
        # give False.
        message = envelope.message
        if self._rounds is None or isinstance(message, Fetch | Ancestors) or {envelope.sender, listener} & self._twins:
            return False
        number = self._rounds.round_of(message)
        return number is not None and not self._rounds.passes(number, envelope.sender, listener, message, due_ns)


def _own_message(envelope: Envelope) -> Message:
    """Return the protocol message in `envelope`, unwrapping it if it is tagged with an epoch."""
    return envelope.message.unwrapped if isinstance(envelope.message, InEpoch) else envelope.message


def _continues_message(event: ReplicaEvent, envelope: Envelope, copy: int | None) -> bool:
    """Return True if `envelope` carries the same message as the recorded `event`, but to a new recipient.

    If the sender is a Byzantine replica that runs as two copies, `copy` says which one sent the envelope.
    """
    # This lets the log show one event when a Byzantine replica sends a message to each recipient separately.
    if event.to is None or envelope.to is None or envelope.to in event.to or event.copy != copy:
        return False
    return event.what == _own_message(envelope)


class Transcript(Observer):
    """Observer that records the events accepted by a filter, and which replicas receive each recorded message."""

    _reads_placeholders = True

    def __init__(self, setup: Setup, wanted: Callable[[ReplicaEvent], bool], *, latest: bool = False) -> None:
        """Record the events for which `wanted` is true. With `latest`, keep only each replica's last event per kind."""
        self._wanted = wanted
        self._latest = latest
        self._is_mined = setup.facts.reverts
        self._twinned = TwinTracker(setup)
        self._directions = Directions(setup.hosts)
        self._kept: dict[Hashable, ReplicaEvent] = {}
        self._under_way: dict[int, ReplicaEvent] = {}
        """Message events by the `id()` of their envelopes. Each event references its envelopes, so the ids
        stay valid."""
        self._recent_messages: dict[int, deque[ReplicaEvent]] = {}
        """Recent message events of each replica. Several are kept because an equivocating replica alternates between
        them."""
        self._changes: list[tuple[int, int, str]] = []
        """Crashes and restarts as (replica, time in ns, `CRASHED` or `RESTARTED`)."""
        self._down: set[int] = set()
        """Replicas whose nodes are down now."""
        self.heard_ns = 0
        """Time of the latest message arrival, which shows how far the run has progressed."""

    def happenings(self) -> list[ReplicaEvent]:
        """Return the recorded events in order of time."""
        for each in self._kept.values():
            for replica in [who for who, at_ns in each.arrived_ns.items() if self._was_down(who, at_ns)]:
                del each.arrived_ns[replica]
                each.lost.add(replica)
        return sorted(self._kept.values(), key=lambda each: each.at_ns)

    def _was_down(self, replica: int, at_ns: int) -> bool:
        changes = [change for change in self._changes if change[0] == replica and change[1] <= at_ns]
        return bool(changes) and changes[-1][2] == CRASHED

    def _keep(self, happening: ReplicaEvent) -> ReplicaEvent | None:
        """Record an event and return its record, or None if the transcript's filter rejects the event."""
        # If only the latest events are kept, a repeat increments the count in the existing record, which is returned.
        if not self._wanted(happening):
            return None
        happening.last_ns = happening.at_ns
        key: Hashable = id(happening)
        if self._latest:
            key = happening.replica, happening.copy, happening.kind
            before = self._kept.pop(key, None)
            if before is not None and before.what == happening.what:
                before.times, before.last_ns, happening = before.times + 1, happening.at_ns, before
            elif before is not None:
                for envelope in before.envelopes:
                    del self._under_way[id(envelope)]
        self._kept[key] = happening
        return happening

    # Messages

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        copy = self._twinned.copy(envelope)
        before = self._recent_messages.setdefault(envelope.sender, deque(maxlen=_TURNS))
        event = next((each for each in before if _continues_message(each, envelope, copy)), None)
        if event is not None:
            event.to = {*(event.to or ()), *(() if envelope.to is None else (envelope.to,))}
        else:
            to = None if envelope.to is None else {int(envelope.to)}
            if envelope.targets is not None and not isinstance(envelope.message, InEpoch):
                to = set(envelope.targets.tolist())
            event = self._keep(ReplicaEvent(taken_ns, envelope.sender, _own_message(envelope), copy, to))
            if event is None:
                return
            event.absent = frozenset(self._down)
            before.append(event)
        event.envelopes.append(envelope)
        self._under_way[id(envelope)] = event
        targets = envelope.targets
        if targets is None:
            targets = self._directions.targets(envelope.sender, envelope.to)
        for target, at_ns in zip(targets.tolist(), due_ns.tolist(), strict=True):
            if (at_ns < 0 and at_ns != UNDER_WAY) or self._twinned.is_blocked(envelope, target, at_ns):
                event.lost.add(target)
            elif at_ns >= 0:
                event.arrived_ns.setdefault(target, at_ns)

    def received(self, now_ns: int, replica: ReplicaId, envelope: Envelope) -> None:
        self.heard_ns = max(self.heard_ns, now_ns)
        event = self._under_way.get(id(envelope))
        if event is not None and replica not in event.lost:
            event.arrived_ns.setdefault(replica, now_ns)

    # Facts

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        self._keep(ReplicaEvent(now_ns, replica, Entered(view, timed_out)))

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        if self._is_mined and isinstance(message, UnsentProposal):  # it is sent later than it was found
            self._keep(ReplicaEvent(now_ns, replica, Proposed(block)))

    def held(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._keep(ReplicaEvent(now_ns, replica, Held(block)))

    def adopted(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._keep(ReplicaEvent(now_ns, replica, Adopted(block)))

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._keep(ReplicaEvent(now_ns, replica, Committed(block)))

    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        self._keep(ReplicaEvent(now_ns, replica, Rejected(sender, Reason[reason.upper()])))

    def measured(self, now_ns: int, replica: ReplicaId, name: str, value: float) -> None:
        if not self._latest:  # a replica's last events explain a failure, in which a value has no part
            self._keep(ReplicaEvent(now_ns, replica, Measured(name, value)))

    def finished(self, now_ns: int, replica: ReplicaId) -> None:
        self._keep(ReplicaEvent(now_ns, replica, FINISHED))

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        self._down.add(replica)
        self._changes.append((replica, now_ns, CRASHED))
        self._keep(ReplicaEvent(now_ns, replica, CRASHED))

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        self._down.discard(replica)
        self._changes.append((replica, now_ns, RESTARTED))
        self._keep(ReplicaEvent(now_ns, replica, RESTARTED))
