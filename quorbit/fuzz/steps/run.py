"""Runs a fuzzer script: a list of steps, such as delivering one message, firing a timer or restarting a replica.

A fair phase follows the steps. In it all messages arrive on time, and the honest replicas must commit again.
"""

import os
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from copy import replace
from itertools import chain
from operator import attrgetter
from typing import Final

from quorbit.consensus.messages import Message, QuorumCertificate, Vote
from quorbit.consensus.replica import Checkpoints, Dag
from quorbit.consensus.type_hints import Hint
from quorbit.consensus.types import ReplicaId
from quorbit.fuzz.draw import must_recover
from quorbit.fuzz.steps.certificates import Wrapping, certificate_fields
from quorbit.fuzz.steps.cluster import DELTA_NS, NO_TIMES, Cluster, scenario_tables
from quorbit.fuzz.steps.mutations import mutate, value_at
from quorbit.fuzz.steps.script import Script, Step
from quorbit.fuzz.trial import Trial
from quorbit.node.contract import ProtocolError
from quorbit.node.handler_timeout import is_overdue
from quorbit.node.trace_observers import Observer
from quorbit.node.watchdog import patience_s, watched
from quorbit.node.wire import Envelope, decoder, encode
from quorbit.report.number_format import counted

FEATURES = VIEW_CHANGES, COMMITS, RESTARTS, FORGERIES, RECOVERIES = (
    "view changes",
    "commits",
    "restarts",
    "forgeries",
    "recoveries",
)
"""The kinds of event counted per run. A recovery is a fair phase that reached its goal; the others occur during the
steps."""
DELAY_NS: Final = DELTA_NS * 713 // 1000
"""The delay of honest messages in the fair phase, chosen so that arrivals rarely coincide with timers. The Byzantine
replica's messages arrive at once."""
STALLED: Final = 40
"""A replica has stalled after this many view timeouts without a commit, plus a multiple of the steps' duration, since
timeouts may have doubled during the steps."""
MOST_EVENTS: Final = 100_000
"""The number of events after which a fair phase is abandoned without a verdict."""
KNOWN: Final = 6
"""The number of messages per sender and kind that the Byzantine replica keeps as templates for forgeries."""
REPEATED: Final = 30
"""The number of recent forged messages that the Byzantine replica repeats in the fair phase."""

Link = tuple[int, int, str]
"""Sender, receiver and kind of a message."""


class Run(Cluster):
    """A cluster of replicas that executes a fuzzer script, and then tests that they recover on a timely network."""

    def __init__(self, script: Script, observers: Sequence[Observer] = ()) -> None:
        super().__init__(script, observers)
        self.in_transit: dict[Link, list[Envelope]] = {}
        """The undelivered messages on each link, oldest first."""
        self.fresh: list[tuple[Link, Envelope]] = []
        """The messages in transit that the scheduler has not seen yet."""
        self.known: dict[tuple[int, str], deque[Message]] = {}
        """The latest messages from and to the Byzantine replica, by sender and kind, oldest first."""
        self.votes: dict[tuple[int, Vote], None] = {}
        """The signed votes that were sent, each with its sender, oldest first."""
        self.stopped: set[int] = set()
        self.events = 0
        self.features: set[str] = set()
        self.stall = ""
        """The description of the stall in the fair phase; empty if there was none."""
        self.on_event: Callable[[int, Envelope | str], None] | None = None
        """An optional callback before each event, with the replica and either the message or a description of the
        event."""
        self.forging = False
        """True while a forged message is being reported to the observers."""
        self._rules: dict[tuple[int, str], Step] = {}
        self._forged: deque[tuple[int, Envelope]] = deque(maxlen=REPEATED)
        self._heard_ns = [0] * self.n
        """When each replica last received a message."""

    def play(self, steps: Iterable[Step], stalled: float = STALLED) -> Trial:
        """Execute `steps`, then let the replicas recover on a timely network, and return the outcome.

        The run stops at the first failure. `stalled` is the time allowed for recovery, in view timeouts.
        """
        try:
            with watched(self.hosts, patience_s(os.environ)):
                for me in range(self.n):
                    self._restart(me, "start")
                self._collect()
                for step in chain((Step("stop", me) for me in self.script.absent), steps):
                    self._take(step)
                    if self._is_unsafe():
                        break
                else:
                    self._run_fairly(stalled)
        except ProtocolError as error:
            return Trial(
                ("error: ProtocolError",),
                (f"ProtocolError: {error}",),
                deliveries=self.events,
                overdue=is_overdue(error),
            )
        failed = {check.name: check.violations[0] for check in self.checks if check.broken}
        failed |= {"recovery": self.stall} if self.stall else {}
        sentences = tuple(f"{name}: {sentence}" for name, sentence in failed.items())
        return Trial(tuple(failed), sentences, frozenset(self.features), deliveries=self.events)

    def _is_unsafe(self) -> bool:
        return any(map(attrgetter("broken"), self.checks))

    # Steps

    def _take(self, step: Step) -> None:
        verb, me = step.verb, step.replica
        if me in self.stopped:
            return
        if verb in ("deliver", "duplicate", "echo", "postdate"):
            self._carry(step)
        elif verb == "lead":
            self.next_leader = me
        elif verb == "transfer":
            self._announce(step.sender, f"is told to transfer its leadership to {me}")
            self.nodes[step.sender].transferee = me
        elif verb == "fire":
            self._fire(me)
        elif verb == "restart":
            self._restart(me, "restart")
        elif verb == "rewind":
            self.nodes[me].rewind(step.age)
            self._restart(me, f"lose the last {counted(step.age, 'write')}, restart")
        elif verb == "crash":
            self.nodes[me].crashing = True
        elif verb == "stop":
            self._announce(me, "stop for good")
            self.stopped.add(me)
            self.nodes[me].timers.clear()
            self.in_transit = {link: waiting for link, waiting in self.in_transit.items() if link[0] != me}
        elif verb == "corrupt":
            self._rules[me, step.kind] = step
        elif verb == "certify":
            self._certify(step)
        elif (forged := self.forge(step)) is not None:
            self._forged.append((me, forged))
            self._send_forged(me, forged)
        if self.nodes[me].down and not self._is_unsafe():
            self._restart(me, "crash right after sending, restart")
        self._collect()

    def delivery_of(self, link: Link, envelope: Envelope) -> Step:
        """Return the step that delivers `envelope`, which must be in transit on `link`."""
        age = next(age for age, each in enumerate(reversed(self.in_transit[link])) if each is envelope)
        return Step("deliver", link[1], link[2], link[0], age)

    def _carry(self, step: Step) -> None:
        """Deliver the message in transit that `step` selects. The step's verb decides how:

        - `deliver`: the message arrives and is no longer in transit.
        - `duplicate`: the message arrives and stays in transit.
        - `echo`: a copy signed by the Byzantine replica arrives, and the original stays in transit.
        - `postdate`: the message arrives, and then a copy for a later view, which tells nothing else that is new.
        """
        if waiting := self.in_transit.get((step.sender, step.replica, step.kind)):
            index = max(0, len(waiting) - 1 - step.age)
            if step.verb == "postdate":
                self._postdate(waiting.pop(index), step)
            elif step.verb != "echo":
                self._deliver(step.replica, waiting.pop(index) if step.verb == "deliver" else waiting[index])
            elif (echo := self.sign_changed(waiting[index].message, step)) is not None:
                self._send_forged(step.replica, echo)

    def _collect(self) -> None:
        """Move the messages that were just sent from `outbox` to `in_transit`."""
        for to, envelope in self.outbox:
            link = envelope.sender, to, envelope.message.kind
            self.in_transit.setdefault(link, []).append(envelope)
            self.fresh.append((link, envelope))
            if type(envelope.message) is Vote:
                self.votes[envelope.sender, envelope.message] = None
            if self.script.byzantine in link[:2]:
                known = self.known.setdefault(link[0::2], deque(maxlen=KNOWN))
                if not known or known[-1] != envelope.message:
                    known.append(envelope.message)
        self.outbox.clear()

    def _announce(self, me: int, event: Envelope | str) -> None:
        self.events += 1
        if self.on_event is not None:
            self.on_event(me, event)

    def _restart(self, me: int, words: str) -> None:
        self._announce(me, words)
        if me < len(self.hosts):
            self.features.add(RESTARTS)
        self.start(me)

    def first_timer(self, absent: int | None = None) -> tuple[int, int] | None:
        """Return (due time, replica) for the earliest timer of any replica but `absent`, or None."""
        timers = [(timer[0], node.me) for node in self.nodes if node.me != absent for timer in node.timers.values()]
        return min(timers, default=None)

    def _fire(self, me: int) -> None:
        """Fire the earliest timer of replica `me`, and advance the clock to that timer's due time."""
        # Other timers and messages may be overdue after this jump.
        timers = self.nodes[me].timers
        if timers:
            due_ns, fire, timer = timers.pop(min(timers, key=lambda name: timers[name][0]))
            self.now_ns = max(self.now_ns, due_ns)
            self._announce(me, f"{timer.name} timer")
            fire(timer, self.now_ns)

    def _deliver(self, me: int, envelope: Envelope) -> None:
        if envelope.sender == self.script.byzantine and (rule := self._rules.get((me, envelope.message.kind))):
            forged = self.sign_changed(envelope.message, rule)
            if forged is not None:
                self._send_forged(me, forged)
                return
        self._hand_over(me, envelope)

    def _hand_over(self, me: int, envelope: Envelope) -> None:
        self._announce(me, envelope)
        self.forging, self._heard_ns[me] = False, self.now_ns
        self.hosts[me].deliver(envelope, self.now_ns)

    # The Byzantine replica

    def forge(self, step: Step) -> Envelope | None:
        """Build the altered copy of a sent or received message that `step` describes, or return None."""
        # It cannot be built if there is no such message, or if the signatures of the result would not verify.
        found = self.known.get((step.sender, step.kind))
        if not found or step.replica == self.script.byzantine:
            return None
        return self.sign_changed(found[max(0, len(found) - 1 - step.age)], step)

    def _postdate(self, envelope: Envelope, step: Step) -> None:
        self._deliver(step.replica, envelope)
        if not self._is_unsafe() and (later := self.sign_changed(envelope.message, step)) is not None:
            with self.later_views.arrival(value_at(later.message, step.field), int(step.change)):
                self._send_forged(step.replica, later)

    def _certify(self, step: Step) -> None:
        """Send a certificate of the votes that equal the one that `step` selects, if its message can be built."""
        theirs = [vote for sender, vote in self.votes if sender == step.sender]
        kind, me = certificate_fields(self.protocol.messages).get(step.kind), self.script.byzantine
        if not theirs or kind is None or me is None or me == step.replica:
            return
        said = theirs[max(0, len(theirs) - 1 - step.age)]
        same = {who: vote.signature for who, vote in self.votes if vote.statement() == said.statement()}
        same[me] = self.notary.sign(ReplicaId(me), said.statement())
        signers, signatures = zip(*sorted(same.items()), strict=True)
        certificate = QuorumCertificate(said.view, signers, signatures, said.phase, said.height, said.block)
        try:
            wrapping = Wrapping(certificate, ReplicaId(me), [*chain(*self.known.values())])
            message = wrapping.build(Hint(kind), tuple(step.kind.split(".")[1:]))
        except LookupError, TypeError, ValueError:  # also from a struct that validates its fields
            return
        if (forged := self.sign_changed(message, step)) is not None:
            self._send_forged(step.replica, forged)

    def sign_changed(self, message: Message, step: Step) -> Envelope | None:
        """Mutate `message` and sign it with the Byzantine key; None if that fails or the result is invalid."""
        assert self.script.byzantine is not None, "only a Byzantine replica knows messages, or has rules"
        me = ReplicaId(self.script.byzantine)
        # Other values come from earlier messages of the same sender and kind, or else from the latest of any.
        known = chain((each[-1] for each in self.known.values()), self.known.get((step.sender, step.kind), ()))
        changed = mutate(message, step.field, step.change, [*known] if step.change.startswith("other") else ())
        # The protocol's message classes may raise at any point here. A real node would then drop the message.
        with suppress(Exception):
            if changed is not None:
                signed = replace(changed, signature=self.notary.sign(me, changed))
                envelope = Envelope(me, decoder([type(signed)]).decode(encode(signed)))
                return envelope if self.notary.check(envelope) else None
        return None

    def _send_forged(self, to: int, envelope: Envelope) -> None:
        self.features.add(FORGERIES)
        self.forging = True
        envelope = envelope.addressed(ReplicaId(to))
        if (block := envelope.message.proposes()) is not None:
            self.trace.proposed(self.now_ns, envelope.sender, block, envelope.message)
        self.trace.sent(self.now_ns, envelope, NO_TIMES, self.now_ns)
        self._hand_over(to, envelope)

    # The fair phase

    def _run_fairly(self, stalled: float) -> None:
        """After the fuzzer's script, deliver all messages on time and check that the replicas commit new blocks again.

        `stalled` is how many view timeouts a replica may go without a commit, in addition to a grace period.
        """
        # The grace period allows for timeouts that grew during the script. The test ends when every honest replica has
        # committed enough new blocks, or one has stalled.
        script, progress = self.script, self.progress
        faulty = self.stopped | {me for me in range(self.n) if me == script.byzantine}
        awaited = [me for me in range(self.n) if me not in faulty]
        self.features |= {VIEW_CHANGES} if progress.view_changes else set()
        self.features |= {COMMITS} if progress.height else set()
        progress.fair, self.next_leader = True, None
        for node in self.nodes:
            node.crashing, node.transferee = False, None
        self._announce(-1, f"the network is fair from here on; messages in transit are {script.in_transit}")
        if script.in_transit == "delivered":
            self.outbox += [(to, each) for (_, to, _), waiting in self.in_transit.items() for each in waiting]
        must = not script.absent and must_recover(scenario_tables(script), self.facts, faulty)
        longest_ns = max(node.longest_timer_ns for node in self.nodes)
        timeout_ns = DELTA_NS * self.facts.timeout_deltas if self.facts.timeout_deltas else max(DELTA_NS, longest_ns)
        if isinstance(self.facts.shape, Checkpoints):
            timeout_ns = 0.7e9 * self.facts.shape.epoch_s(DELTA_NS / 1e6)  # so that 2n of them reach the first commit
        # After `lead` steps a faulty replica may have several turns in a row, and timeouts may double in each.
        doubled = 15 if faulty & set(self.leaders.values()) else 3
        limit_ns = (doubled * self.now_ns + stalled * timeout_ns) if must else 2 * self.n * timeout_ns
        goal = script.commits * (self.n if isinstance(self.facts.shape, Dag) else 1)
        queue: deque[tuple[int, int, Envelope]] = deque()
        least, since_ns, end = 0, self.now_ns, self.events + MOST_EVENTS
        while least < goal and self.events < end and not self._is_unsafe():
            if not self._advance(queue) or self.now_ns > since_ns + limit_ns:
                stuck = [str(me) for me in awaited if progress.new_commits[me] == least]
                who = f"replica {stuck[0]} commits" if len(stuck) == 1 else f"replicas {', '.join(stuck)} commit"
                what = "no more new blocks" if least else "no new blocks"
                self.stall = f"{who} {what}, although the network is fair" if must else ""
                return
            if (now_least := min(progress.new_commits[me] for me in awaited)) > least:
                least, since_ns = now_least, self.now_ns
        self.features |= {RECOVERIES} if least >= goal else set()

    def _advance(self, queue: deque[tuple[int, int, Envelope]]) -> bool:
        """After the script, deliver the next messages or fire the next timer. Return False if none is left."""
        for to, envelope in self.outbox:  # which grows meanwhile
            if to in self.stopped:
                continue
            if envelope.sender == self.script.byzantine:
                self._deliver(to, envelope)
                if self._is_unsafe():
                    return True
            else:
                queue.append((self.now_ns + DELAY_NS, to, envelope))
        self.outbox.clear()
        timer = self.first_timer()
        if timer is not None and not (queue and queue[0][0] <= timer[0]):
            self._fire(timer[1])
            if self.now_ns > self._heard_ns[timer[1]] + 1000:  # a timer right after a message only defers work
                self._repeat_forged(timer[1])
            return True
        if not queue:
            return False
        self.now_ns = queue[0][0]
        while queue and queue[0][0] == self.now_ns and not self._is_unsafe():
            self._deliver(*queue.popleft()[1:])
        return True

    def _repeat_forged(self, me: int) -> None:
        """Resend the recent forged messages to replica `me`, which may have discarded them when its timer fired."""
        for to, envelope in self._forged if self.script.repeats else ():
            if to == me and not self._is_unsafe():
                self._send_forged(to, envelope)
