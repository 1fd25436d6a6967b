"""A fast simulator for one Twins test case, in which a faulty replica (the twin) runs as two copies.

A test case, or schedule, fixes a leader and a network partition for each round. Only the replicas' state machines are
simulated, without hosts, signatures or a network model.

Rules of this file:

- The outcome must match a full simulation of the same schedule, as `consensus.byzantine.twins_schedule` defines it. A
  test checks that honest replicas commit the same blocks in both.
- All messages have the same delay, so they arrive in the order of sending and the network is a single queue.
- Messages are not signed, because the twin never forges the signatures of other replicas.

Nodes 0 to n-1 are the replicas, and node n is the second copy of the twin. Rounds are numbered from 1. Round 0 is for
messages that belong to no round, and has no partition.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import heappop, heappush

import msgspec

from quorbit.consensus.effects import Broadcast, CancelTimer, Committed, Effect, Entered, Persist, Send, SetTimer
from quorbit.consensus.messages import Ancestors, Fetch, Message, Vote
from quorbit.consensus.replica import StateMachine
from quorbit.consensus.types import ReplicaId, View
from quorbit.fuzz.twins.arena import Arena
from quorbit.fuzz.twins.checks import Outcome, TwinsWatch
from quorbit.fuzz.twins.reachability import Machines
from quorbit.fuzz.twins.schedules import Choices
from quorbit.node.contract import PROTOCOL_EXCEPTIONS
from quorbit.node.watchdog import TIMEOUT_VARIABLE, OverdueError

RECOVERY_TIMEOUTS = 16
"""The number of view timeouts after the schedule's end within which every replica should commit a new block.

A replica that has not is stalled if another has by then advanced the same number of rounds past the end. Otherwise all
replicas get more time, because timeouts may double with each view.
"""
RECOVERING = 26
"""Every `RECOVERING`-th schedule is played until all honest replicas have recovered. The others end when one honest
replica leaves the last round. Waiting for all replicas takes 25 % longer and finds almost no further bugs."""
_RESTART, _SPEAK = "restart/", "speak/"
"""The names of the simulator's own alarms: one restarts a replica, and the other sends the twin's held-back
messages."""
_TO_ALL = -1
"""The addressee of a broadcast."""
_RECEIVERS, _OUTSIDE = -1, 0
"""Round numbers for a message that names no round. With `_RECEIVERS`, the receiver's current round applies. With
`_OUTSIDE`, no partition applies."""

Alarm = tuple[int, int, int, str]
"""A timer that is set: due time in ns, serial number, node, name."""
Delivery = tuple[int, int, int, Message, Machines | None, int]
"""A message in transit: arrival time in ns, serial number, sender, message, receivers and addressee. The receivers are
None if they depend on the replicas' rounds at the time of arrival."""


def play_all(arena: Arena, schedules: Iterable[Choices]) -> Iterator[Outcome]:
    """Simulate each schedule from its start, and yield the outcomes in order."""
    for number, choices in enumerate(schedules):
        yield Play(arena, choices).run(recover=number % RECOVERING == 0)


def _is_first(alarm: Alarm, delivery: Delivery) -> bool:
    """Return True if `alarm` fires before `delivery` arrives. At equal times, the one created first wins."""
    due_ns, arrives_ns = alarm[0], delivery[0]
    return due_ns < arrives_ns or (due_ns == arrives_ns and alarm[1] < delivery[1])


class Play:
    def __init__(self, arena: Arena, choices: Choices) -> None:
        space = arena.space
        self.arena, self.identity = arena, arena.identity
        self.length, self.round_ns, self.view_ns = space.rounds, arena.round_ns, arena.view_ns
        self.n, self.twin = space.committee.n, space.twin
        self.watch = TwinsWatch(arena)

        # Messages that the twin delays: see `Round.late`.
        self.held_back: list[tuple[int, Effect]] = []
        """The messages that the twin's copies are delaying, each with the node that sends it."""
        self.late = next((number for number, each in enumerate(choices, 1) if each.late), 0)
        """The round whose messages the twin delays; 0 for none, or once it has sent them."""

        # The schedule.
        self.choices = self.watch.outcome.choices = choices
        self.rounds = arena.rounds(choices)
        self.hearing = [arena.unhindered, *(arena.hearing(each.groups) for each in choices)]
        """Receivers of messages, by round."""
        self.voting = [arena.unhindered, *(arena.hearing_votes(each) for each in choices)]
        """Receivers of votes, by round."""
        self.leaders: dict[View, ReplicaId] = {}

        # The nodes, their timers, and the messages in transit.
        self.keeps = arena.restarting
        """True if replicas may restart, so their persisted state must be kept."""
        self.replicas: list[StateMachine] = []
        self.stores: list[dict[str | bytes, msgspec.Struct]] = []
        self.receives: list[Callable[[ReplicaId, Message, int], Sequence[Effect]]] = []
        """The method `receive` of each node's replica, which is looked up once."""
        self.now_ns = 0
        self.serial = 0
        """The number of messages and alarms created so far. It orders events that are due at the same time."""
        self.queue: deque[Delivery] = deque()
        self.alarms: list[Alarm] = []
        """The heap of timers. A cancelled or replaced timer stays in the heap, and is skipped when it is due."""
        self.timers: list[dict[str, int]] = [{} for _ in self.identity]
        """For each node and timer, the serial number of the alarm that is in force."""
        self.own: deque[tuple[int, Message, Machines]] = deque()
        """The messages that nodes sent to themselves. They are delivered right after the current event."""

        # The progress of the nodes.
        self.views = [0] * len(self.identity)
        """The view that each node is in."""
        self.finals = [0] * len(self.identity)
        """The height of the highest block that each node has committed."""
        self.furthest = 0
        """The latest round that an honest replica has reached."""
        self._highest = 0
        """The greatest height that an honest replica had committed when the round `furthest` began."""
        self.over = False
        """True once an honest replica has left the last round."""

    def leader(self, view: View) -> ReplicaId:
        leader = self.leaders.get(view)
        if leader is None:
            leader = self.leaders[view] = self.rounds.leader(self.arena.space.committee, view)
        return leader

    # Events

    def run(self, recover: bool = True) -> Outcome:
        """Simulate the schedule and return its outcome.

        The simulation runs until an honest replica has passed the schedule's last round. With `recover`, it continues
        until every honest replica has committed a new block. It stops early if the replicas stall.
        """
        waiting = self.watch.waiting
        healed_ns = self.length * self.round_ns
        # Even timeouts that have doubled in each round are over by `late_ns`.
        soon_ns, late_ns = healed_ns + RECOVERY_TIMEOUTS * self.view_ns, healed_ns + (self.view_ns << (self.length + 2))
        self.arena.leads = self.leader
        try:
            self._start()
            while (waiting if recover else not self.over) and self.now_ns <= late_ns:
                stuck = self.now_ns > soon_ns and self.furthest > self.length + RECOVERY_TIMEOUTS
                if stuck or not self._step():
                    break
        except OverdueError:
            cause = "a handler does not return, or replicas exchange messages without end"
            self.watch.violate(f"error: OverdueError: a schedule took longer than {TIMEOUT_VARIABLE} allows: {cause}")
        except PROTOCOL_EXCEPTIONS as error:  # any exception of a protocol is a finding
            self.watch.violate(f"error: {type(error).__name__}: {error}")
        return self.watch.ended(self.now_ns, recover or not self.over)

    def _step(self) -> bool:
        """Handle the next event. Return False if no event is left."""
        queue, alarms = self.queue, self.alarms
        if not alarms and not queue:
            return False
        if alarms and (not queue or _is_first(alarms[0], queue[0])):
            self._fire_alarm(*heappop(alarms))
        else:
            self.now_ns, _, sending_node, message, machines, to = queue.popleft()
            self._deliver(
                self._receivers(sending_node, to) if machines is None else machines,
                self.identity[sending_node],
                message,
            )
        return True

    def _start(self) -> None:
        """Start all replicas in order of their numbers, the two twins in the same event."""
        self.replicas = [self.arena.spawn(node) for node in range(len(self.identity))]
        self.receives = [replica.receive for replica in self.replicas]
        self.stores = [{} for _ in self.identity]
        for node in sorted(range(len(self.replicas)), key=lambda node: (self.identity[node], node)):
            self._execute(node, self.replicas[node].start({}, 0))
            if node != self.twin:
                self._deliver_to_self()

    def _fire_alarm(self, due_ns: int, serial: int, node: int, timer: str) -> None:
        """Fire `timer` at `node`, unless it was cancelled or set again after the call that `serial` identifies."""
        if self.timers[node].get(timer) == serial:
            del self.timers[node][timer]
            self.now_ns = due_ns
            if timer == _RESTART:
                self._restart(node)
            elif timer == _SPEAK:
                self._send_held_back()
            else:
                self._execute(node, self.replicas[node].fire(timer, due_ns))
            self._deliver_to_self()

    def _restart(self, node: int) -> None:
        """Crash the replica of `node`, and start a new one from its persisted state."""
        self.watch.outcome.restarts.append((self.now_ns, node))
        self.timers[node].clear()
        self.views[node] = self.finals[node] = 0
        self.replicas[node] = replica = self.arena.spawn(node)
        self.receives[node] = replica.receive
        self._execute(node, replica.start(dict(self.stores[node]), self.now_ns))

    def _deliver(self, machines: Machines, sender: ReplicaId, message: Message) -> None:
        """Deliver `message` to each node in `machines`, where the twins form one group and other nodes one each."""
        # A group handles any messages that it sends to itself before the next group gets `message`.
        receives, now_ns, own = self.receives, self.now_ns, self.own
        for machine in machines:
            for node in machine:
                effects = receives[node](sender, message, now_ns)
                if effects:
                    self._execute(node, effects)
            if own:
                self._deliver_to_self()

    def _deliver_to_self(self) -> None:
        """Deliver the messages that nodes have sent to themselves, until none is left."""
        own = self.own
        while own:
            sending_node, message, machines = own.popleft()
            self._deliver(machines, self.identity[sending_node], message)

    # Effects

    def _execute(self, node: int, effects: Sequence[Effect]) -> None:
        """Execute the `effects` that the replica of `node` returned, and report its commits and views to the checks."""
        if self.late and self.identity[node] == self.twin:
            effects = self._hold_back_late(node, effects)
        for effect in effects:
            if type(effect) is Persist:
                if self.keeps:
                    self.stores[node][effect.key] = effect.value
            elif type(effect) is Broadcast:
                for to in (_TO_ALL,) if effect.to is None else effect.to:
                    self._send(node, effect.message, to)
            elif type(effect) is Send:
                self._send(node, effect.message, effect.to)
            elif type(effect) is SetTimer:
                self._set_alarm(self.now_ns + effect.delay_ns, node, effect.timer)
            elif type(effect) is Entered:
                self.views[node] = effect.view
                self._note_progress(node)
                self.watch.entered(node, effect)
            elif type(effect) is Committed:
                self.finals[node] = effect.block.height
                self._note_progress(node)
                self.watch.committed(node, effect.block, self.now_ns)
            elif type(effect) is CancelTimer:
                self.timers[node].pop(effect.timer, None)

    def _hold_back_late(self, node: int, effects: Sequence[Effect]) -> Sequence[Effect]:
        """Delay the messages of the twin `node` if the schedule says so, and return the other effects."""
        # The schedule marks one round as late. Once a message of that round is held back, later messages are held back
        # too, which keeps their order.
        sends = [effect for effect in effects if isinstance(effect, Broadcast | Send)]
        if not sends or not (self.held_back or any(self._round_of(node, each.message) == self.late for each in sends)):
            return effects
        self.watch.outcome.held_back[self.now_ns] = 0
        self.held_back += [(node, each) for each in sends]
        return [effect for effect in effects if not isinstance(effect, Broadcast | Send)]

    def _send_held_back(self) -> None:
        """Send the messages that the Byzantine replica has been delaying."""
        held_back, self.held_back = self.held_back, []
        self.late = 0
        self.watch.outcome.held_back = dict.fromkeys(self.watch.outcome.held_back, self.now_ns)
        for node, effect in held_back:
            self._execute(node, (effect,))

    def _note_progress(self, node: int) -> None:
        """After `node` enters a view or commits, advance the schedule if it is the first honest one in a round."""
        if self.identity[node] != self.twin:
            number = self._round_at(node)
            if number > self.furthest:
                self._begin_round(number)
            if number > self.length:
                self.over = True

    def _begin_round(self, number: int) -> None:
        """Start round `number` of the test schedule, by setting timers for its replica restarts and delayed messages.

        Call this when the first honest replica reaches that round. Rounds that were skipped are started too.
        """
        honest = [final for node, final in enumerate(self.finals) if self.identity[node] != self.twin]
        if min(honest) < self._highest:
            self.watch.outcome.alone = self.furthest
        self._highest = max(honest)
        begun, self.furthest = self.furthest, number
        for entered in range(begun + 1, min(number, self.length) + 1):
            choice = self.choices[entered - 1]
            # Messages arrive at multiples of the delay, so restart halfway between two arrivals.
            at_ns = self.now_ns + self.arena.delay_ns // 2 + (self.view_ns if choice.patient else 0)
            for node in choice.restarts:
                self._set_alarm(at_ns, node, _RESTART)
            if choice.late:
                # Send so that the messages arrive `choice.late` quarters of a delay after the view times out.
                delay_ns = self.arena.delay_ns
                self._set_alarm(self.now_ns + self.view_ns - delay_ns + choice.late * delay_ns // 4, self.twin, _SPEAK)

    def _set_alarm(self, at_ns: int, node: int, timer: str) -> None:
        self.serial += 1
        self.timers[node][timer] = self.serial
        heappush(self.alarms, (at_ns, self.serial, node, timer))

    def _round_at(self, node: int) -> int:
        """Return the number of the Twins round that `node` has reached, based on its view and committed height."""
        return self.rounds.place(self.views[node], self.finals[node] + 1)

    # Messages

    def _send(self, node: int, message: Message, to: int) -> None:
        """Send `message` to the replica `to`, or to `_TO_ALL`, as far as the partition of its round allows."""
        me, now_ns = self.identity[node], self.now_ns
        due_ns = now_ns + self.arena.delay_ns
        number = self._round_of(node, message)
        hearing = self.hearing[0]
        # A round's partition is lifted when the round's time is over.
        # The time of sending counts for the duplicated replica's messages, and the time of arrival for all others.
        if 0 < number <= self.length and (now_ns if me == self.twin else due_ns) < number * self.round_ns:
            hearing = (self.voting if type(message) is Vote else self.hearing)[number]
        self.watch.said(node, message, number)
        if to == _TO_ALL:
            self.own.append((node, message, hearing.own[node]))
            machines = hearing.all[node]
        elif to == me:
            self.own.append((node, message, hearing.own[node]))
            return
        else:
            machines = hearing.one[node][to]
        self.serial += 1
        self.queue.append((due_ns, self.serial, node, message, machines if number != _RECEIVERS else None, to))

    def _round_of(self, node: int, message: Message) -> int:
        """Return the number of the test round whose network partition decides who receives `message` from `node`.

        There are two special values. `_OUTSIDE` means that no partition applies. `_RECEIVERS` means that each receiver
        applies the partition of its own current round.
        """
        kind = type(message)
        if kind is Fetch or kind is Ancestors:
            return _OUTSIDE
        number = self.rounds.round_of(message)
        if number is None:
            return self._round_at(node) if self.identity[node] == self.twin else _RECEIVERS
        return number

    def _receivers(self, sending_node: int, to: int) -> Machines:
        """Return the nodes that get a message from `sending_node` to the replica `to`, given their current partitions.

        This is for messages without a view number, which belong to no particular round. The nodes are returned in
        groups; the two copies of the Byzantine replica share a group.
        """
        everybody = self.hearing[0]
        meant = everybody.all[sending_node] if to == _TO_ALL else everybody.one[sending_node][to]
        heard = (tuple(node for node in machine if self._is_near(node, sending_node)) for machine in meant)
        return tuple(machine for machine in heard if machine)

    def _is_near(self, node: int, sending_node: int) -> bool:
        """Return True if the network partition currently lets `node` receive messages from `sending_node`."""
        # The partition is that of the round that the receiver is in.
        number = self._round_at(node)
        in_force = 0 < number <= self.length and self.now_ns < number * self.round_ns
        return not in_force or node in self.hearing[number].near[sending_node]
