"""Probes: a few fixed step schedules that test rules which nearly every protocol has.

Random schedules seldom reach these situations, so a campaign plays the probes first. Each has a check:

- A rival after a crash (`no double vote`): a replica restarts right after it answers a proposal, and is then sent
  another block for the same place.
- A missed ancestor (`ancestors`): a replica misses one proposal, and receives the next. It must have the ancestors of
  each block that it reports as `Adopted`.
- No quorum (`quorum`): one replica fewer than a quorum takes part, and nothing may be committed.
- A later view (`later views`): the Byzantine replica sends each of its messages again for a later view. No replica may
  leave its view on such a copy.
- A short certificate (`certificate soundness`): each certificate in the Byzantine replica's messages lacks a signer in
  turn. No honest replica may pass it on.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterator
from copy import replace
from functools import cache, partial
from itertools import islice, product
from typing import Any, Final

from quorbit.consensus.messages import Message
from quorbit.consensus.replica import Replica
from quorbit.consensus.type_hints import field_hints
from quorbit.consensus.types import View
from quorbit.fuzz.cancellation import until_cancelled
from quorbit.fuzz.draw import committee_of
from quorbit.fuzz.steps.cluster import scenario_tables
from quorbit.fuzz.steps.mutations import fields_of
from quorbit.fuzz.steps.probe_checks import FAR_VIEWS
from quorbit.fuzz.steps.run import Link, Run
from quorbit.fuzz.steps.scheduler import StepResults
from quorbit.fuzz.steps.script import Script, Step
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.wire import Envelope

PROBES = RIVAL, GAP, NO_QUORUM, LATER_VIEW, SHORT_CERTIFICATE = (
    "a rival after a crash",
    "a missed ancestor",
    "no quorum",
    "a later view",
    "a short certificate",
)
MOST_STEPS: Final = 600
"""The number of steps for which a probe waits for its situation."""
STEPS_AFTER: Final = 60
"""The number of steps in which a replica can react to the situation, before the fair phase."""
CUTS: Final = 4
"""The number of the Byzantine replica's first reactions, after each of which one probe cuts the run off."""
OWN_TIMERS: Final = 3
"""The number of timers that the Byzantine replica fires early, so that it gives up its view."""


class Probe:
    """Chooses the steps of one run: messages arrive in the order of their sending, except for one disturbance."""

    def __init__(self, run: Run) -> None:
        self.reached: set[str] = set()
        """The name of the probe, once its situation has arisen."""
        self._run = run
        self._queue: deque[tuple[Link, Envelope]] = deque()
        self._is_cut_off = False

    def show_rival(self, victim: int, skipped: int, verb: str) -> Iterator[Step]:
        """Restart `victim` once it has answered a proposal, and then send it another block for the same place.

        The Byzantine replica's first `skipped` proposals pass. The `verb` "crash" also loses what `victim` would have
        persisted after its answer, and "restart" does not.
        """
        run = self._run
        for step, message in self._timely(MOST_STEPS):
            if message and message.proposes() and (step.sender, step.replica) == (run.script.byzantine, victim):
                if not skipped:
                    break
                skipped -= 1
            yield step
        else:
            return
        if verb == "crash":
            yield Step("crash", victim)
        yield step
        waiting = self._timely(MOST_STEPS)
        while not any(link[0] == victim for link, _ in run.fresh):
            if (following := next(waiting, None)) is None:
                return
            yield following[0]
        if verb == "restart":
            yield Step("restart", victim)
        if (rival := self._rival_of(step, message)) is not None:
            self.reached.add(RIVAL)
            yield rival
            yield from (step for step, _ in self._timely(STEPS_AFTER))

    def _rival_of(self, delivery: Step, proposal: Message) -> Step | None:
        """Return the step that sends `proposal` again without its transactions, or None if that cannot be forged."""
        known = [*reversed(self._run.known[delivery.sender, delivery.kind])]
        paths = [".".join(path) for path, _, value in fields_of(proposal) if value == proposal.proposes()]
        if proposal not in known or not paths:
            return None
        step = delivery._replace(verb="forge", age=known.index(proposal), field=paths[0], change="shorter")
        forged = self._run.forge(step)
        return step if forged is not None and forged.message.proposes() != proposal.proposes() else None

    def hide_ancestor(self, victim: int, height: int) -> Iterator[Step]:
        """Lose the proposals of `height` on their way to `victim`, until it is sent a higher block."""
        lost = False
        for step, message in self._timely(MOST_STEPS):
            block = message.proposes() if message and step.replica == victim else None
            if block is not None and block.height == height:
                lost = True
                continue
            yield step
            if lost and block is not None and block.height > height:
                self.reached.add(GAP)
                break
        yield from (step for step, _ in self._timely(STEPS_AFTER))

    def repeat_messages(self) -> Iterator[Step]:
        """Deliver the first messages twice, so that a replica which counts a vote twice finds a quorum."""
        self.reached.add(NO_QUORUM)
        for step, message in self._timely(STEPS_AFTER):
            if message is not None:
                yield step._replace(verb="duplicate")
            yield step

    def claim_later_view(self, ahead: int) -> Iterator[Step]:
        """Send each Byzantine message again for the view `ahead` later, while only that replica times out."""
        yield from self._postdated(self._timely(STEPS_AFTER), ahead)
        for _ in range(OWN_TIMERS):
            yield Step("fire", self._byzantine)
            yield from self._postdated(islice(iter(self._next_message, None), STEPS_AFTER), ahead)

    def claim_far_view(self, ahead: int) -> Iterator[Step]:
        """Send each Byzantine message again for the view `ahead` later, while all replicas time out."""
        yield from self._cut_off(1)
        yield from self._postdated(self._timely(STEPS_AFTER), ahead)

    def _postdated(self, steps: Iterator[tuple[Step, Message | None]], ahead: int) -> Iterator[Step]:
        run = self._run
        for step, message in steps:
            if message is not None and step.sender == run.script.byzantine:
                # A view within a certificate cannot be changed, and one may have to agree with another.
                paths = (star + path for path in _view_fields(message) for star in ("*", ""))
                changed = (step._replace(verb="postdate", field=path, change=f"+{ahead}") for path in paths)
                step = next((each for each in changed if run.sign_changed(message, each)), step)
            if step.change:
                self.reached.add(LATER_VIEW)
            yield step

    def shorten_certificates(self, reactions: int) -> Iterator[Step]:
        """Cut the run off, and then drop a signer from each certificate in the Byzantine replica's messages in turn.

        A replica that accepts such a certificate gives itself away when it passes the certificate on.
        """
        run = self._run
        yield from self._cut_off(reactions)
        for step, message in self._timely(STEPS_AFTER):
            shorter = []
            if message is not None and step.sender == run.script.byzantine:
                paths = [".".join(path) for path, _, value in fields_of(message) if getattr(value, "signers", ())]
                changed = (step._replace(verb="echo", field=path, change="shorter") for path in paths)
                shorter = [each for each in changed if run.sign_changed(message, each)]
            if shorter:
                self.reached.add(SHORT_CERTIFICATE)
            yield from shorter or [step]

    def _cut_off(self, reactions: int) -> Iterator[Step]:
        """Lose all messages in transit once the Byzantine replica has persisted something in that many steps.

        It then knows more than the others. The replicas time out one by one, and the Byzantine one first.
        """
        run = self._run
        writes = run.nodes[self._byzantine].writes
        for step, _ in self._timely(MOST_STEPS):
            before = len(writes)
            yield step
            reactions -= len(writes) > before
            if not reactions:
                break
        run.fresh.clear()
        self._queue.clear()
        self._is_cut_off = True
        yield Step("fire", self._byzantine)

    @property
    def _byzantine(self) -> int:
        assert self._run.script.byzantine is not None, "this probe needs a Byzantine replica"
        return self._run.script.byzantine

    def _timely(self, count: int) -> Iterator[tuple[Step, Message | None]]:
        return islice(iter(self._next_step, None), count)

    def _next_step(self) -> tuple[Step, Message | None] | None:
        """Return a timer that is due, else the oldest message, else the next timer; None if nothing is left."""
        run = self._run
        timer = run.first_timer()
        is_due = timer is not None and timer[0] <= run.now_ns and not self._is_cut_off
        if not is_due and (delivery := self._next_message()) is not None:
            return delivery
        return None if timer is None else (Step("fire", timer[1]), None)

    def _next_message(self) -> tuple[Step, Message] | None:
        run = self._run
        self._queue.extend(each for each in run.fresh if run.stopped.isdisjoint(each[0][:2]))
        run.fresh.clear()
        if not self._queue:
            return None
        link, envelope = self._queue.popleft()
        return run.delivery_of(link, envelope), envelope.message


def _view_fields(message: Message) -> list[str]:
    """Return the paths of the fields that are called `view` or have the type `View`, outermost first."""
    paths = [
        path
        for path, key, value in fields_of(message)
        if type(value) is int and (path[-1] == "view" or _is_declared_view(key))
    ]
    return [".".join(path) for path in sorted(paths, key=len)]


@cache
def _is_declared_view(key: Any) -> bool:
    owner, name = key
    if not isinstance(owner, type):  # an item of a collection
        return False
    hint = field_hints(owner)[name]
    return hint.kind is View and not hint.is_optional


Plan = tuple[Script, Callable[[Probe], Iterator[Step]]]


def _plans(protocol: str) -> Iterator[Plan]:
    """Yield the settings and the steps of each probe that applies to `protocol`."""
    facts = load_protocol(protocol).facts
    n = facts.resilience + 1
    script = Script(protocol=protocol, replicas=n, in_transit="delivered", commits=1)
    if not (facts.crashes_only or facts.reverts):
        # Replica 0 or 1 leads first. The victim does not lead next, or its vote might stay with itself.
        for byzantine, skipped, verb in product((0, 1), (0, 1), ("crash", "restart")):
            steps = partial(Probe.show_rival, victim=(byzantine - 1) % n, skipped=skipped, verb=verb)
            yield replace(script, byzantine=byzantine), steps
    for victim, height in product((0, n - 1), (1, 2)):
        yield script, partial(Probe.hide_ancestor, victim=victim, height=height)
    if not facts.reverts:
        # A wrong formula for the quorum may be right for some sizes.
        for size, first in product(range(n, n + facts.resilience + 1), (0, 1)):
            larger = replace(script, replicas=size)
            present = range(first, first + committee_of(scenario_tables(larger), facts).quorum - 1)
            yield replace(larger, absent=tuple(me for me in range(size) if me not in present)), Probe.repeat_messages
    if not (facts.crashes_only or facts.reverts):
        yield from _forging_plans(load_protocol(protocol), replace(script, in_transit="lost"))


def _forging_plans(protocol: type[Replica], script: Script) -> Iterator[Plan]:
    """Yield the probes in which the Byzantine replica changes the views or the certificates of its messages."""
    n = script.replicas
    cycle = n * protocol.facts.views_per_turn  # after which the same replica leads again
    for byzantine in (0, 1, n - 1):
        lying = replace(script, byzantine=byzantine)
        yield lying, partial(Probe.claim_later_view, ahead=cycle)
        yield lying, partial(Probe.claim_later_view, ahead=FAR_VIEWS * cycle)
        yield lying, partial(Probe.claim_far_view, ahead=FAR_VIEWS * cycle)
    if any(kind.certificates is not Message.certificates for kind in protocol.messages):
        for reactions, byzantine in product(range(1, CUTS + 1), range(n)):
            yield replace(script, byzantine=byzantine), partial(Probe.shorten_certificates, reactions=reactions)


def play_probes(protocol: str) -> StepResults:
    """Play the probes until one fails. `features` counts those whose situation arose."""
    results = StepResults()
    for number, (script, choose) in until_cancelled(enumerate(_plans(protocol))):
        run = Run(script)
        probe = Probe(run)
        taken: list[Step] = []
        trial = run.play(_recorded(choose(probe), taken))
        results.add(StepResults(1, trial.deliveries, Counter(probe.reached)))
        if trial.failed:
            results.failures[number] = replace(script, steps=tuple(taken)), trial
            break
    return results


def _recorded(steps: Iterator[Step], taken: list[Step]) -> Iterator[Step]:
    for step in steps:
        taken.append(step)
        yield step
