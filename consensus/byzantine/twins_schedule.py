"""Twins schedules: Bano et al., "Twins: BFT systems made robust", OPODIS 2021 (arXiv 2004.10617), sections 4 and 5.

One replica exists in two copies with one key. A schedule gives every round a leader and a partition of the n+1 nodes:
nodes 0 to n-1 are the replicas, node n is the second copy. After the last round there is no partition, and leaders
rotate round robin.

A message's round is the leader's turn to which it belongs (`Replica.turn`). A message without a view gets its
receiver's current round or, if a twin copy sends it, that copy's. All-to-all votes of the final phase count in the next
round. Otherwise every node that receives a proposal would also receive all votes on it, and no node would ever have a
certificate that others lack. Block fetches cross all partitions. The partition of round r ends at time r · `round_ns`
at the latest, because no side of it may be able to finish the round.
"""

from collections.abc import Sequence

import msgspec

from quorbit.consensus.effects import Committed, Effect, Entered
from quorbit.consensus.messages import Ancestors, Fetch, Message, Vote, number_in
from quorbit.consensus.replica import NOTHING, Chained, Recovered, Replica, StateMachine, rotating_leaders
from quorbit.consensus.types import Committee, Leaders, ReplicaId, View

TIMEOUTS_PER_VIEW = 2
"""Number of view timeouts that a round is given for each of its views."""

Partition = tuple[tuple[int, ...], ...]
"""A partition of the nodes into groups; messages pass only within a group."""


class Schedule(msgspec.Struct, frozen=True):
    """The leader and the network partition of every round of a Twins attack. Rounds count from 1."""

    # In protocols such as PBFT, one view can commit many blocks and so span several rounds. The first of those rounds
    # then determines the view's leader.

    leaders: tuple[int, ...]
    partitions: tuple[Partition, ...]
    """The partition of each round; one per entry of `leaders`."""
    round_ns: int
    votes_reach: tuple[Partition, ...] = ()
    """For each round, a separate partition for votes; if empty, `partitions` applies. The first group receives all
    votes."""


class Rounds:
    def __init__(
        self, schedule: Schedule, protocol: type[Replica], committee: Committee, later: Leaders | None = None
    ) -> None:
        self._schedule = schedule
        self._turn = protocol.turn
        self._committee = committee
        self._later = later or rotating_leaders(protocol, committee)
        self._last_phase = None if isinstance(protocol.facts.shape, Chained) else protocol.facts.final_phase

    def leader(self, committee: Committee, view: View) -> ReplicaId:
        """Return the scheduled leader of `view`, or the protocol's own leader after the schedule ends."""
        number, leaders = self.place(view, 1), self._schedule.leaders
        if 1 <= number <= len(leaders):
            return ReplicaId(leaders[number - 1])
        return self._later(committee, view)

    def place(self, view: int, height: int) -> int:
        """Convert a replica's `view` and block `height` to a round number of the test schedule."""
        number = self._turn(self._committee, view, height)
        assert number is not None, "a view and a height are a place in any protocol"
        return number

    def round_of(self, message: Message) -> int | None:
        """Return the round to which `message` belongs, or None if its fields do not determine one."""
        if type(message) is Vote:
            number = self._turn(self._committee, message.view, message.height)
            return number + 1 if number is not None and message.phase == self._last_phase else number
        block = message.proposes()
        view, height = number_in(message, "view"), number_in(message, "height")
        if block is not None:
            view, height = block.view if view is None else view, block.height
        return None if view is None else self._turn(self._committee, view, height)

    def passes(self, number: int, sender: int, receiver: int, message: Message, now_ns: int) -> bool:
        """Return True if `message` can travel from `sender` to `receiver` in the round `number`."""
        partitions, votes_reach = self._schedule.partitions, self._schedule.votes_reach
        if not 1 <= number <= len(partitions) or now_ns >= number * self._schedule.round_ns:
            return True
        groups = partitions[number - 1]
        if votes_reach and votes_reach[number - 1] and type(message) is Vote:
            groups = votes_reach[number - 1]
            if receiver in groups[0]:
                return True
        return any(sender in group and receiver in group for group in groups)


class RoundTracker:
    """A tracker of one node's current round in a Twins schedule, which decides what the node may send and receive."""

    def __init__(self, rounds: Rounds, node: int) -> None:
        self.node = node
        self._rounds = rounds
        self._view = self._final = 0

    def note(self, effect: Effect) -> None:
        if type(effect) is Entered:
            self._view = effect.view
        elif type(effect) is Committed:
            self._final = effect.block.height

    def hears(self, other: int, message: Message, now_ns: int) -> bool:
        """Return True if `message` from the node `other` reaches this node."""
        return self._passes(other, self.node, message, now_ns)

    def reaches(self, other: int, message: Message, now_ns: int) -> bool:
        """Return True if `message` from this node reaches the node `other`."""
        return self._passes(self.node, other, message, now_ns)

    def _passes(self, sender: int, receiver: int, message: Message, now_ns: int) -> bool:
        if isinstance(message, Fetch | Ancestors):
            return True
        number = self._rounds.round_of(message)
        if number is None:
            number = self._rounds.place(self._view, self._final + 1)
        return self._rounds.passes(number, sender, receiver, message, now_ns)


class PartitionedReplica:
    """Wraps an honest replica, and drops the incoming messages that a test's network partition blocks.

    Messages from the faulty replica `twin` always pass, because that replica applies the partition when it sends.
    """

    def __init__(self, honest: StateMachine, tracker: RoundTracker, twin: ReplicaId) -> None:
        self._honest = honest
        self._tracker = tracker
        self._unhindered = (twin, tracker.node)

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        return self._noted(self._honest.start(recovered, now_ns))

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        if sender in self._unhindered or self._tracker.hears(sender, message, now_ns):
            return self._noted(self._honest.receive(sender, message, now_ns))
        return NOTHING

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        return self._noted(self._honest.fire(timer, now_ns))

    def _noted(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        for effect in effects:
            self._tracker.note(effect)
        return effects
