"""A Twins schedule played at speed: the state machines alone, without hosts, signatures or a network.

Rules of this file:

- A play is what a run of the same schedule would be. The rules are in `consensus.byzantine.twins_schedule`, and what
  honest replicas commit here is what they commit in a run on a laboratory network; a test compares the two.
- Every message takes equally long. So messages arrive in the order in which they were sent, and the network is a queue.
- Nobody signs, because nobody forges: what the copies say beyond honest code they do not sign for others.
- A play can be copied between any two events, and the copy goes on by another schedule. Both share what happened until
  the schedules differ. So whatever asks the schedule about a round calls `_use` first, which notes the event.

Nodes 0 to n-1 are the replicas, node n is the second copy of the twin. Rounds are numbered from 1; round 0 stands for
what belongs to none, where all nodes hear each other.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from heapq import heappop, heappush

import msgspec

from quorbit.consensus.effects import Broadcast, CancelTimer, Committed, Effect, Entered, Persist, Send, SetTimer
from quorbit.consensus.messages import Ancestors, Fetch, Message, Vote
from quorbit.consensus.replica import StateMachine
from quorbit.consensus.types import ReplicaId, View
from quorbit.fuzz.twins.arena import Arena
from quorbit.fuzz.twins.checks import Outcome, TwinsWatch
from quorbit.fuzz.twins.fast_copy import Memo, copied
from quorbit.fuzz.twins.reachability import Hearing, Machines
from quorbit.fuzz.twins.schedules import Choices
from quorbit.node.contract import PROTOCOL_EXCEPTIONS
from quorbit.node.watchdog import TIMEOUT_VARIABLE, OverdueError

PATIENCE = 16
"""Number of view timeouts after the schedule's end within which every replica should have committed something new. A
replica that has not is stalled if others are as many rounds past the schedule's end by then. Otherwise all get more
time, because timeouts may double with each view."""
_RESTART, _SPEAK = "restart/", "speak/"
"""The names of alarms that are no replica's timers: a replica restarts, or the copies say what they have held back."""
_TO_ALL = -1
"""Stands for the addressee of a broadcast."""
_RECEIVERS, _OUTSIDE = -1, 0
"""Stand for the round of a message that does not say its own: `_RECEIVERS` for the round that its receiver is in,
`_OUTSIDE` for none, so that all hear it."""

Alarm = tuple[int, int, int, str]
"""A timer that is set: due time in ns, serial number, node, name."""
Delivery = tuple[int, int, int, Message, Machines | None, int]
"""A message under way: due time in ns, serial number, sender, message, receivers, and addressee. The receivers are None
where they follow from the rounds that replicas are in when it arrives."""


def _is_first(alarm: Alarm, letter: Delivery) -> bool:
    """True if an alarm is due before a message arrives or, at the same time, was set before the message was sent."""
    due_ns, arrives_ns = alarm[0], letter[0]
    return due_ns < arrives_ns or (due_ns == arrives_ns and alarm[1] < letter[1])


class Play:
    """One schedule being played."""

    def __init__(self, arena: Arena, choices: Choices) -> None:
        space = arena.space
        self.arena, self.identity = arena, arena.identity
        self.length, self.round_ns, self.view_ns = space.rounds, arena.round_ns, arena.view_ns
        self.n, self.twin = space.committee.n, space.twin
        self.watch = TwinsWatch(arena)

        # Copies that speak late: see `Round.late`.
        self.held_back: list[tuple[int, Effect]] = []
        """Messages that the copies have not sent yet, though they would have, each with the copy's node."""
        self.late = self.spoken = 0
        """The round about which the copies will speak late, and the last one about which they have; 0 for none."""

        # The schedule.
        self.hearing: list[Hearing] = []
        """Receivers of messages, by round."""
        self.voting: list[Hearing] = []
        """Receivers of votes, by round."""
        self.follow(choices)

        # The nodes, and what is under way between them.
        self.keeps = arena.restarting
        """True if replicas may restart, so that what they persist is kept."""
        self.replicas: list[StateMachine] = []
        self.stores: list[dict[str | bytes, msgspec.Struct]] = []
        self.receives: list[Callable[[ReplicaId, Message, int], Sequence[Effect]]] = []
        """The method `receive` of each node's replica, which is looked up once."""
        self.now_ns = 0
        self.serial = 0
        """Number of messages and alarms so far: of two that are due at the same time, the older one comes first."""
        self.queue: deque[Delivery] = deque()
        self.alarms: list[Alarm] = []
        """Timers that are set, as a heap. One that is cancelled or set anew stays in it, and is skipped when due."""
        self.timers: list[dict[str, int]] = [{} for _ in self.identity]
        """For each node and timer, the serial number of the alarm that is in force."""
        self.own: deque[tuple[int, Message, Machines]] = deque()
        """Messages of nodes to themselves, which arrive as soon as the event that they come from is over."""

        # How far the nodes have come.
        self.views = [0] * len(self.identity)
        """The view that each node is in."""
        self.finals = [0] * len(self.identity)
        """The height of the highest block that each node has committed."""
        self.furthest = 0
        """The latest round that an honest replica has reached."""
        self._highest = 0
        """The highest final block of an honest replica when that round began."""

        # What other schedules share with this one.
        self.events = 0
        """Number of events so far, the one that is being handled included."""
        self.untouched: list[int] = []
        """By k = 0, 1, and so on: number of events that were over before any round after the first k had an influence.
        Schedules that have their first k rounds in common share these events."""
        self.over = 0
        """Number of events until the first honest replica left the last round; 0 while none has."""

    def branch(self, choices: Choices) -> Play:
        """A copy of the play up to here, which goes on by another schedule."""
        arena = self.arena
        memo: Memo = {id(arena): arena}
        # Their entries never change, so that `copied` need not look at each: it gets the play without them.
        queue, alarms, hearing, voting = self.queue, self.alarms, self.hearing, self.voting
        self.queue, self.alarms, self.hearing, self.voting = deque(), [], [], []
        branch: Play = copied(self, memo)
        self.queue, self.alarms, self.hearing, self.voting = queue, alarms, hearing, voting
        branch.queue, branch.alarms = queue.copy(), alarms.copy()
        branch.follow(choices)
        return branch

    def follow(self, choices: Choices) -> None:
        """Go on by this schedule. All rounds that had an influence so far are as in the schedule before."""
        arena = self.arena
        self.choices = choices
        self.rounds = arena.rounds(choices)
        self.hearing = [arena.unhindered, *(arena.hearing(each.groups) for each in choices)]
        self.voting = [arena.unhindered, *(arena.hearing_votes(each) for each in choices)]
        self.leaders: dict[View, ReplicaId] = {}
        self.late = next((number for number, each in enumerate(choices, 1) if each.late and number > self.spoken), 0)
        self.watch.outcome.choices = choices

    def in_common(self, rounds: int) -> int:
        """Number of events that a schedule with the same `rounds` first rounds is sure to share."""
        # A schedule from which nobody has to recover ends at `over`, even if this one was played on.
        untouched = self.untouched[rounds] if rounds < len(self.untouched) else self.events
        return min(untouched, self.over) if self.over else untouched

    def leader(self, view: View) -> ReplicaId:
        """The leader of a view."""
        leader = self.leaders.get(view)
        if leader is None:
            self._use(self.rounds.place(view, 1))
            leader = self.leaders[view] = self.rounds.leader(self.arena.space.committee, view)
        return leader

    def _use(self, number: int) -> None:
        """Note that a round has an influence on the event that is being handled."""
        if number <= self.length:
            while len(self.untouched) < number:
                self.untouched.append(self.events - 1)

    # Events

    def run(self, recover: bool = True) -> Outcome:
        """Play until an honest replica has left the last round or, with `recover`, all have committed something new.

        It ends sooner if nothing can happen any more, or if some replicas are stuck: see `PATIENCE`.
        """
        waiting = self.watch.waiting
        healed_ns = self.length * self.round_ns
        # Even timeouts that have doubled in each round are over by `late_ns`.
        soon_ns, late_ns = healed_ns + PATIENCE * self.view_ns, healed_ns + (self.view_ns << (self.length + 2))
        self.arena.leads = self.leader
        try:
            while (waiting if recover else not self.over) and self.now_ns <= late_ns:
                stuck = self.now_ns > soon_ns and self.furthest > self.length + PATIENCE
                if stuck or not self._step():
                    break
        except OverdueError:
            cause = "a handler does not return, or replicas exchange messages without end"
            self.watch.violate(f"error: OverdueError: a schedule took longer than {TIMEOUT_VARIABLE} allows: {cause}")
        except PROTOCOL_EXCEPTIONS as error:  # any exception of a protocol is a finding
            self.watch.violate(f"error: {type(error).__name__}: {error}")
        return self.watch.ended(self.now_ns, recover or not self.over)

    def run_to(self, events: int) -> None:
        """Play until `events` events have been handled."""
        self.arena.leads = self.leader
        while self.events < events:
            self._step()

    def _step(self) -> bool:
        """Handle the next event; returns False if there will never be one."""
        queue, alarms = self.queue, self.alarms
        self.events += 1
        if self.events == 1:
            self._start()
        elif not alarms and not queue:
            return False
        elif alarms and (not queue or _is_first(alarms[0], queue[0])):
            self._ring(*heappop(alarms))
        else:
            self.now_ns, _, speaker, message, machines, to = queue.popleft()
            self._hear(self._listening(speaker, to) if machines is None else machines, self.identity[speaker], message)
        return True

    def _start(self) -> None:
        """Start all replicas in their order. Both copies start in one event, because they are on one machine."""
        self.replicas = [self.arena.spawn(node) for node in range(len(self.identity))]
        self.receives = [replica.receive for replica in self.replicas]
        self.stores = [{} for _ in self.identity]
        for node in sorted(range(len(self.replicas)), key=lambda node: (self.identity[node], node)):
            self._carry(node, self.replicas[node].start({}, 0))
            if node != self.twin:
                self._hear_own()

    def _ring(self, due_ns: int, serial: int, node: int, timer: str) -> None:
        """Fire a timer, unless it was cancelled or set anew after this alarm."""
        if self.timers[node].get(timer) == serial:
            del self.timers[node][timer]
            self.now_ns = due_ns
            if timer == _RESTART:
                self._restart(node)
            elif timer == _SPEAK:
                self._speak()
            else:
                self._carry(node, self.replicas[node].fire(timer, due_ns))
            self._hear_own()

    def _restart(self, node: int) -> None:
        """Crash a replica, and start another one in its place with what it had persisted."""
        self.watch.outcome.restarts.append((self.now_ns, node))
        self.timers[node].clear()
        self.views[node] = self.finals[node] = 0
        self.replicas[node] = replica = self.arena.spawn(node)
        self.receives[node] = replica.receive
        self._carry(node, replica.start(dict(self.stores[node]), self.now_ns))

    def _hear(self, machines: Machines, sender: ReplicaId, message: Message) -> None:
        """Deliver a message to each machine, and then what each node sends to itself in return."""
        receives, now_ns, own = self.receives, self.now_ns, self.own
        for machine in machines:
            for node in machine:
                effects = receives[node](sender, message, now_ns)
                if effects:
                    self._carry(node, effects)
            if own:
                self._hear_own()

    def _hear_own(self) -> None:
        """Deliver what nodes have sent to themselves, and what they send to themselves in return."""
        own = self.own
        while own:
            speaker, message, machines = own.popleft()
            self._hear(machines, self.identity[speaker], message)

    # Effects

    def _carry(self, node: int, effects: Sequence[Effect]) -> None:
        """Carry out what a replica has asked for, and note the facts that the checks need."""
        if self.late and self.identity[node] == self.twin:
            effects = self._in_time(node, effects)
        for effect in effects:
            if type(effect) is Persist:
                if self.keeps:
                    self.stores[node][effect.key] = effect.value
            elif type(effect) is Broadcast:
                for to in (_TO_ALL,) if effect.to is None else effect.to:
                    self._say(node, effect.message, to)
            elif type(effect) is Send:
                self._say(node, effect.message, effect.to)
            elif type(effect) is SetTimer:
                self._set_alarm(self.now_ns + effect.delay_ns, node, effect.timer)
            elif type(effect) is Entered:
                self.views[node] = effect.view
                self._moved(node)
                self.watch.entered(node, effect)
            elif type(effect) is Committed:
                self.finals[node] = effect.block.height
                self._moved(node)
                self.watch.committed(node, effect.block, self.now_ns)
            elif type(effect) is CancelTimer:
                self.timers[node].pop(effect.timer, None)

    def _in_time(self, node: int, effects: Sequence[Effect]) -> Sequence[Effect]:
        """The effects of a copy that is late: from its first message about the late round on, all are held back."""
        words = [effect for effect in effects if isinstance(effect, Broadcast | Send)]
        if not words or not (self.held_back or any(self._round_of(node, each.message) == self.late for each in words)):
            return effects
        self._use(self.late)
        self.watch.outcome.held_back[self.now_ns] = 0
        self.held_back += [(node, each) for each in words]
        return [effect for effect in effects if not isinstance(effect, Broadcast | Send)]

    def _speak(self) -> None:
        """Send the messages that the copies have held back."""
        held_back, self.held_back = self.held_back, []
        self.spoken, self.late = self.late, 0
        self.watch.outcome.held_back = dict.fromkeys(self.watch.outcome.held_back, self.now_ns)
        for node, effect in held_back:
            self._carry(node, (effect,))

    def _moved(self, node: int) -> None:
        """Note how far a node has come; only honest replicas lead the schedule on."""
        if self.identity[node] != self.twin:
            number = self._round_at(node)
            if number > self.furthest:
                self._begin_round(number)
            if number > self.length and not self.over:
                self.over = self.events

    def _begin_round(self, number: int) -> None:
        """Begin a round, which the first honest replica has just reached: set the alarms for what is to happen in it.

        Replicas can skip rounds; what was to happen in those happens now.
        """
        honest = [final for node, final in enumerate(self.finals) if self.identity[node] != self.twin]
        if min(honest) < self._highest:
            self.watch.outcome.alone = self.furthest
        self._highest = max(honest)
        begun, self.furthest = self.furthest, number
        for entered in range(begun + 1, min(number, self.length) + 1):
            self._use(entered)
            choice = self.choices[entered - 1]
            # Messages arrive whole delays apart; replicas restart in the middle between.
            at_ns = self.now_ns + self.arena.delay_ns // 2 + (self.view_ns if choice.patient else 0)
            for node in choice.restarts:
                self._set_alarm(at_ns, node, _RESTART)
            if choice.late:
                # What is sent a delay before arrives so many quarters of a delay after the view was given up.
                delay_ns = self.arena.delay_ns
                self._set_alarm(self.now_ns + self.view_ns - delay_ns + choice.late * delay_ns // 4, self.twin, _SPEAK)

    def _set_alarm(self, at_ns: int, node: int, timer: str) -> None:
        self.serial += 1
        self.timers[node][timer] = self.serial
        heappush(self.alarms, (at_ns, self.serial, node, timer))

    def _round_at(self, node: int) -> int:
        """The round that a node is in: that of the next block which it can commit in its view."""
        return self.rounds.place(self.views[node], self.finals[node] + 1)

    # Messages

    def _say(self, node: int, message: Message, to: int) -> None:
        """Put a message on its way to one replica, or to all (`_TO_ALL`), as far as the partition of its round lets it.

        A partition divides what a copy says as it leaves, and what others say as it arrives.
        """
        me, now_ns = self.identity[node], self.now_ns
        due_ns = now_ns + self.arena.delay_ns
        number = self._round_of(node, message)
        hearing = self.hearing[0]
        # A round's partition is lifted when the round's time is over.
        if 0 < number <= self.length and (now_ns if me == self.twin else due_ns) < number * self.round_ns:
            self._use(number)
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
        """The round of a message; `_OUTSIDE` or `_RECEIVERS` if it does not say its own."""
        kind = type(message)
        if kind is Fetch or kind is Ancestors:
            return _OUTSIDE
        number = self.rounds.round_of(message)
        if number is None:
            return self._round_at(node) if self.identity[node] == self.twin else _RECEIVERS
        return number

    def _listening(self, speaker: int, to: int) -> Machines:
        """Receivers of a message that does not say its round: the round that each receiver is in decides."""
        everybody = self.hearing[0]
        meant = everybody.all[speaker] if to == _TO_ALL else everybody.one[speaker][to]
        heard = (tuple(node for node in machine if self._is_near(node, speaker)) for machine in meant)
        return tuple(machine for machine in heard if machine)

    def _is_near(self, node: int, speaker: int) -> bool:
        """True if a node hears another one in the round that it is in itself."""
        number = self._round_at(node)
        in_force = 0 < number <= self.length and self.now_ns < number * self.round_ns
        if in_force:
            self._use(number)
        return not in_force or node in self.hearing[number].near[speaker]
