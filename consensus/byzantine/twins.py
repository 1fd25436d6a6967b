"""The `twins` adversary: two honest copies of a replica share one key, and each talks to a subset of the peers.

Bano et al., "Twins: BFT systems made robust", OPODIS 2021: two copies equivocate, vote twice and forget each other's
locks without a line of attacking code.
"""

from collections import deque
from collections.abc import Sequence
from copy import replace

from quorbit.consensus.byzantine.twins_schedule import RoundTracker
from quorbit.consensus.byzantine.wrapper import Byzantine, Part
from quorbit.consensus.effects import Broadcast, CancelTimer, Effect, Fact, Persist, Proposed, Send, SetTimer
from quorbit.consensus.messages import AnyPayload, Block, Message
from quorbit.consensus.replica import Payloads, Recovered
from quorbit.consensus.types import ReplicaId

_SECOND = "second/"
FIRST, SECOND = 0, 1


def all_but_last(payloads: Payloads) -> Payloads:
    """Wrap `payloads` to leave out each block's last transaction, so that the two twins' blocks differ.

    The smaller payload also comes from `payloads`, so it is valid: with `workload.block_bytes`, it is empty.
    """

    def fewer(now_ns: int, max_bytes: int, parent: Block) -> AnyPayload:
        found = payloads(now_ns, max_bytes, parent)
        return payloads(now_ns, found.size_bytes - 1, parent) if found.count else found

    return fewer


class Twins(Byzantine):
    """An adversary that runs two honest copies of a replica, which sign with the same key.

    Outside the fault's time window, only the first copy sends messages to other replicas.
    """

    name = "twins"
    does = (
        "is two correct copies with one key: one talks with the victims (every second other replica, counted by each "
        "target for itself) and proposes smaller blocks, one talks with the rest"
    )
    suits = "leaders"
    takes = ("victims", "leaders", "partitions", "votes_reach")
    groups_apart = False
    needs_transactions = True

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self.second = part.make(replace(part.seat, payloads=all_but_last(part.seat.payloads)))
        self._own: deque[tuple[bool, bool]] = deque()
        """For each pending message to this replica itself, whether the first copy receives it and whether the second
        does."""

    def hears(self, copy: int, sender: ReplicaId, message: Message) -> bool:
        """Return True if `message` from the replica `sender` is delivered to `copy` (`FIRST` or `SECOND`)."""
        return not self.active or (copy == SECOND) == (sender in self.victims)

    def reaches(self, copy: int, to: ReplicaId, message: Message) -> bool:
        """Return True if `message` from `copy` (`FIRST` or `SECOND`) is sent to the replica `to`."""
        return (copy == SECOND) == (self.active and to in self.victims)

    def overhears(self, copy: int, message: Message) -> bool:
        """Return True if `message` from `copy` (`FIRST` or `SECOND`) also reaches the other copy."""
        # Only asked for broadcasts, and for messages that a copy addresses to its own replica number.
        return False

    def note(self, copy: int, effect: Effect) -> None:
        """Observe an effect of one of the two copies. Subclasses use this to track each copy's round."""

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        self.now_ns = now_ns
        return [
            *self._first_copy_effects(self.inner.start(recovered, now_ns)),
            *self._second_copy_effects(self.second.start({}, now_ns)),
        ]

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        self.now_ns = now_ns
        if sender == self.me:
            to_first, to_second = self._own.popleft()
        else:
            to_first, to_second = self.hears(FIRST, sender, message), self.hears(SECOND, sender, message)
        effects: list[Effect] = []
        if to_first:
            effects += self._first_copy_effects(self.inner.receive(sender, message, now_ns))
        if to_second:
            effects += self._second_copy_effects(self.second.receive(sender, message, now_ns))
        return effects

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        self.now_ns = now_ns
        if timer.startswith(self._timer + _SECOND):
            return self._second_copy_effects(self.second.fire(timer.removeprefix(self._timer + _SECOND), now_ns))
        return self._first_copy_effects(self.inner.fire(timer, now_ns))

    def _first_copy_effects(self, effects: Sequence[Effect]) -> list[Effect]:
        said: list[Effect] = []
        for effect in effects:
            self.note(FIRST, effect)
            if isinstance(effect, Send | Broadcast):
                said += self._route(effect, FIRST)
            else:
                said += self._part.passed_on(effect)
        return said

    def _second_copy_effects(self, effects: Sequence[Effect]) -> list[Effect]:
        """Filter the effects of the duplicated replica's second copy, so that both copies can share one host.

        Messages go only to the peers that the second copy may reach. Its timers are renamed, and its storage writes are
        dropped.
        """
        # Facts (reports such as commits) are dropped too, except `Proposed`.
        said: list[Effect] = []
        for effect in effects:
            self.note(SECOND, effect)
            if isinstance(effect, Send | Broadcast):
                said += self._route(effect, SECOND)
            elif isinstance(effect, SetTimer):
                said.append(effect._with_prefix(self._timer + _SECOND))
            elif isinstance(effect, CancelTimer):
                said.append(CancelTimer(self._timer + _SECOND + effect.timer))
            elif isinstance(effect, Proposed):
                said.append(effect)
            else:
                assert isinstance(effect, Persist | Fact), "nothing else can be asked for"
        return said

    def _route(self, outgoing: Send | Broadcast, copy: int) -> list[Effect]:
        message = outgoing.message
        said: list[Effect] = []
        for to in self.recipients(outgoing):
            if to == self.me:
                overheard = self.overhears(copy, message)
                self._own.append((copy == FIRST or overheard, copy == SECOND or overheard))
                said.append(Send(to, message, copy == SECOND))
            elif self.reaches(copy, to, message):
                self._part.misbehaviours[self._adversary.number] += copy == SECOND
                said.append(Send(to, message, copy == SECOND))
        return said


class ScheduledTwins(Twins):
    """Two copies of one replica whose connectivity follows a schedule with one network partition per round."""

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        assert part.rounds is not None, "whose copies follow a schedule has one"
        self._trackers = tuple(RoundTracker(part.rounds, node) for node in (self.me, self.n))

    def hears(self, copy: int, sender: ReplicaId, message: Message) -> bool:
        return self._trackers[copy].hears(sender, message, self.now_ns)

    def reaches(self, copy: int, to: ReplicaId, message: Message) -> bool:
        return self._trackers[copy].reaches(to, message, self.now_ns)

    def overhears(self, copy: int, message: Message) -> bool:
        # Messages between the copies take no time.
        return self._trackers[copy].reaches(self._trackers[1 - copy].node, message, self.now_ns)

    def note(self, copy: int, effect: Effect) -> None:
        self._trackers[copy].note(effect)
