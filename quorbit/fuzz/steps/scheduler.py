"""Random step schedules. Each run draws its own mix of steps (swarm testing: Groce et al., ISSTA 2012)."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from quorbit.consensus.replica import Chained, Lottery
from quorbit.fuzz.draw import draw_parameters
from quorbit.fuzz.steps.cluster import ADVERSARIES, DELTA_NS
from quorbit.fuzz.steps.mutations import draw_change
from quorbit.fuzz.steps.run import Link, Run
from quorbit.fuzz.steps.script import Script, Step
from quorbit.fuzz.trial import Trial
from quorbit.node.chance import python_random
from quorbit.node.protocol_menu import load_protocol
from quorbit.node.wire import Envelope
from quorbit.virtual.simulation import no_collection

PLANES: Final = ((2, 8), (2, 8), (2, 8), (3, 12), (4, 13), (4, 16))
"""Sizes of planes and committees, for protocols that agree plane by plane: four planes, so that one may be lost."""
CLASSES: Final[tuple[Callable[[Link], Hashable], ...]] = (
    lambda link: frozenset(link[:2]),
    lambda link: link[0::2],
    lambda link: link[1:],
    lambda link: link,
    lambda link: link[2],
)
"""Classes of messages that are held back together: by pair of replicas, by sender and kind, by receiver and kind, by
all three, and by kind."""


@dataclass
class StepResults:
    """Counts of the step schedules that were played."""

    schedules: int = 0
    events: int = 0
    features: Counter[str] = field(default_factory=Counter)
    failures: dict[int, tuple[Script, Trial]] = field(default_factory=dict)
    """The scripts that failed, by their numbers."""

    def add(self, other: StepResults) -> None:
        """Merge the counts of other schedules."""
        self.schedules += other.schedules
        self.events += other.events
        self.features += other.features
        self.failures |= other.failures


def play_steps(protocol: str, seed: int, begin: int, end: int) -> StepResults:
    """Play step schedules `begin` to `end` - 1 of the campaign with this seed, up to the first that fails."""
    results = StepResults()
    for number in range(begin, end):
        rng = python_random(seed, f"fuzz/steps/{number}")
        run = Run(draw_script(rng, protocol))
        scheduler = Scheduler(run, rng)
        with no_collection():
            trial = run.play(scheduler)
        results.add(StepResults(1, trial.deliveries, Counter(trial.features)))
        if trial.failed:
            results.failures[number] = replace(run.script, steps=tuple(scheduler.steps)), trial
            break
    return results


def draw_script(rng: random.Random, protocol: str) -> Script:
    """Draw all of a script but its steps."""
    replica = load_protocol(protocol)
    facts, mined = replica.facts, isinstance(replica.facts.shape, Lottery)
    parameters = {} if mined or rng.random() < 0.5 else draw_parameters(rng, replica, DELTA_NS / 1e6)
    n = facts.resilience + rng.choice([1, 1, 1, 1, 1, 1, 1, 2, 3 if facts.crashes_only else 1])
    if isinstance(facts.shape, Chained) and rng.random() < 0.4:
        n = max(n, facts.shape.chain + 2)  # enough honest leaders in a row to commit beside a faulty one
    if facts.by_plane:
        parameters["plane_size"], n = rng.choice(PLANES)
    script = Script(
        protocol=protocol,
        replicas=n,
        parameters=parameters,
        seed=rng.randrange(1000),
        in_transit=rng.choice(["lost", "delivered"]),
        commits=rng.choice([2, 3, 3, 3, 2 * n]),
    )
    # A block of a longest chain stands for work, which cannot be forged.
    if facts.crashes_only or mined or rng.random() < 0.35:
        return script
    behaviours = rng.choice([[], [], [], ["twins"], rng.sample(ADVERSARIES, 1), rng.sample(ADVERSARIES, 2)])
    # The first leaders have the most to say in a short run.
    byzantine = rng.choice([0, 1, rng.randrange(n), rng.randrange(n)])
    return replace(script, byzantine=byzantine, behaviours=tuple(behaviours), repeats=rng.random() < 0.4)


class Scheduler:
    """Chooses the steps of a run one by one, from what is in transit at that moment."""

    def __init__(self, run: Run, rng: random.Random) -> None:
        self.steps: list[Step] = []
        self._run, self._rng = run, rng
        self._length = round(rng.choice([8, 20, 40, 40, 80, 160]) * min(run.n, 8) ** 2 / 4)
        # Probabilities for each step.
        self._early = rng.choice([0, 0.01, 0.05, 0.2])
        self._restarts = rng.choice([0, 0, 0.005, 0.02, 0.1])
        self._duplicates = rng.choice([0, 0, 0.1])
        self._regroups = rng.choice([2, 4, 8, 16]) / self._length
        self._forges = 0 if run.script.byzantine is None else rng.choice([0, 0.01, 0.03, 0.1, 0.1])
        self._strikes = rng.choice([0, 0.2, 0.6])
        """Probability that the first replica to commit a block is cut off at once."""
        self._held_share = rng.choice([0, 0.15, 0.3, 0.5])
        self._reorders = rng.choice([0, 0.1, 1])
        self._loses = rng.random() < 0.3
        self._victim = rng.choice([None, rng.randrange(run.n)])
        """The only replica that restarts, and the one that is cut off most; None for any."""
        self._classify = rng.choice(CLASSES)
        self._is_held: dict[Hashable, bool] = {}
        self._apart: set[int] = set()
        """Replicas that are cut off from the others."""
        self._free: list[tuple[Link, Envelope]] = []
        self._held: list[tuple[Link, Envelope]] = []
        self._lies: list[Step] = []

    def __iter__(self) -> Iterator[Step]:
        for step in self._choose():
            self.steps.append(step)
            yield step

    def _choose(self) -> Iterator[Step]:
        run, rng, height = self._run, self._rng, 0
        self._regroup()
        while len(self.steps) < self._length:
            self._sort(run.fresh)
            run.fresh.clear()
            if rng.random() < self._forges:
                yield from self._lie()
            step = self._timer() if not self._free or rng.random() < self._early else self._message()
            yield step
            me = step.replica
            if run.progress.height > height and rng.random() < self._strikes:
                self._regroup({me})
            elif rng.random() < self._regroups:
                self._regroup()
            height = run.progress.height
            # A replica that has just spoken has most to forget.
            weight = (3 if run.fresh else 1) * (1 if self._victim is None else 2)
            if self._victim in (None, me) and rng.random() < weight * self._restarts:
                yield Step(rng.choice(["restart", "restart", "crash"]), me)
        yield from self._stop_one()

    def _stop_one(self) -> Iterator[Step]:
        """In some runs, stop as faulty a replica as may be, so that all others are needed for a quorum."""
        byzantine = self._run.script.byzantine
        if self._rng.random() < 0.5 and not isinstance(self._run.facts.shape, Lottery):
            yield Step("stop", self._rng.randrange(self._run.n) if byzantine is None else byzantine)

    def _regroup(self, apart: set[int] | None = None) -> None:
        """Draw anew which messages are held back and which replicas are cut off."""
        rng, n = self._rng, self._run.n
        one = rng.randrange(n)
        victim = one if self._victim is None else self._victim
        self._apart = apart or rng.choice([set(), set(), {one}, {victim}, set(rng.sample(range(n), n // 2))])
        self._is_held.clear()
        waiting = self._free if self._loses else self._held[-8 * n :] + self._free
        self._free, self._held = [], []
        self._sort(waiting)

    def _sort(self, messages: list[tuple[Link, Envelope]]) -> None:
        """Divide messages into those that may be delivered now and those that are held back."""
        for each in messages:
            link = each[0]
            group = self._classify(link)
            if group not in self._is_held:
                self._is_held[group] = self._rng.random() < self._held_share
            cut = (link[0] in self._apart) != (link[1] in self._apart)
            (self._held if cut or self._is_held[group] else self._free).append(each)

    def _message(self) -> Step:
        rng = self._rng
        index = rng.randrange(len(self._free)) if rng.random() < self._reorders else 0
        link, envelope = self._free.pop(index)
        waiting = self._run.in_transit[link]
        age = next(age for age, each in enumerate(reversed(waiting)) if each is envelope)
        if rng.random() < self._duplicates:
            self._held.append((link, envelope))
            return Step("duplicate", link[1], link[2], link[0], age)
        return Step("deliver", link[1], link[2], link[0], age)

    def _timer(self) -> Step:
        """Fire the timer that is due first, or the first one of any replica."""
        nodes = self._run.nodes
        timers = [(due_ns, node.me) for node in nodes for due_ns, _, _ in node.timers.values()]
        if timers and self._rng.random() < 0.6:
            return Step("fire", min(timers)[1])
        return Step("fire", self._rng.randrange(len(nodes)))

    def _lie(self) -> Iterator[Step]:
        """Make the Byzantine replica tell a new lie or an earlier one again, once or from now on, to some or to all."""
        run, rng = self._run, self._rng
        others = [me for me in range(run.n) if me != run.script.byzantine]
        lie = rng.choice(self._lies) if self._lies and rng.random() < 0.4 else self._draw_lie(others[0])
        if lie is None:
            return
        self._lies.append(lie)
        verb = "corrupt" if lie.sender == run.script.byzantine and lie.change and rng.random() < 0.3 else "forge"
        victim = self._victim if self._victim in others else rng.choice(others)
        for to in rng.choice([others, rng.sample(others, len(others) // 2 + 1), [rng.choice(others)], [victim]]):
            yield lie._replace(verb=verb, replica=to)

    def _draw_lie(self, to: int) -> Step | None:
        """Draw a change that verifies: rare kinds of message as often as common ones, and mostly the replica's own."""
        run, rng = self._run, self._rng
        for _ in range(4):
            own = rng.random() < 0.75
            newest = {each.message.kind: each for each in run.known if (each.sender == run.script.byzantine) == own}
            if newest:
                kind, envelope = rng.choice([*newest.items()])
                change = draw_change(rng, envelope.message, run.n * run.facts.views_per_turn)
                as_it_is = not own and rng.random() < 0.4
                lie = Step("forge", to, kind, envelope.sender, rng.choice([0, 0, 0, 1]), *(() if as_it_is else change))
                if run.forge(lie) is not None:
                    return lie
        return None
