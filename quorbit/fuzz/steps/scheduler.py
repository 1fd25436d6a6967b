"""Random step schedules. Each run draws its own mix of steps (swarm testing: Groce et al., ISSTA 2012)."""

from __future__ import annotations

import random
from collections import Counter, defaultdict
from collections.abc import Callable, Generator, Hashable, Iterator
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from msgspec.structs import replace

from quorbit.consensus.replica import Chained, Dag, Lottery
from quorbit.fuzz.draw import draw_parameters
from quorbit.fuzz.steps.cluster import ADVERSARIES, DELTA_NS
from quorbit.fuzz.steps.mutations import draw_changes
from quorbit.fuzz.steps.run import Link, Run
from quorbit.fuzz.steps.script import Script, Step
from quorbit.fuzz.trial import Trial
from quorbit.node.protocol_menu import load_protocol
from quorbit.node.random_streams import python_random
from quorbit.node.wire import Envelope
from quorbit.virtual.simulation import no_collection

PLANES: Final = ((2, 8), (2, 8), (2, 8), (3, 12), (4, 13), (4, 16))
"""Sizes of planes and committees, for protocols that agree plane by plane: four planes, so that one may be lost."""
CLASSES: Final[tuple[Callable[[Link, int], Hashable], ...]] = (
    lambda link, _: frozenset(link[:2]),
    lambda link, _: link[0::2],
    lambda link, _: link[1:],
    lambda link, _: link,
    lambda link, favoured: (link[2], link[1] == favoured),
    lambda link, favoured: (link[2], link[1] == favoured),
)
"""Classes of messages that are held back together: by pair of replicas, by sender and kind, by receiver and kind, by
all three, and by kind with an exception for one receiver."""
FORKING: Final = (
    *("equivocate", "double_vote", "twins", "fork", "deep_fork", "two_chains"),
    *("stale_certificate", "weak_certificate", "borrowed_certificate", "old_certificate", "old_timeout", "out_of_turn"),
)
"""The behaviours that can give a block a rival."""
MOST_FORGERIES: Final = 60
"""About the number of messages that a run forges at most: they cost more than other steps."""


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
        ambush = number % 2 == 1
        run = Run(draw_script(rng, protocol, ambush=ambush))
        scheduler = (Ambush if ambush else Scheduler)(run, rng)
        with no_collection():
            trial = run.play(scheduler)
        results.add(StepResults(1, trial.deliveries, Counter(trial.features)))
        if trial.failed:
            results.failures[number] = replace(run.script, steps=tuple(scheduler.steps)), trial
            break
    return results


def draw_script(rng: random.Random, protocol: str, *, ambush: bool = False) -> Script:
    """Draw all of a script but its steps."""
    replica = load_protocol(protocol)
    facts, mined = replica.facts, isinstance(replica.facts.shape, Lottery)
    parameters = {} if mined or rng.random() < 0.5 else draw_parameters(rng, replica, DELTA_NS / 1e6)
    n = facts.resilience + rng.choice([1, 1, 1, 1, 1, 1, 1, 2, 3 if facts.crashes_only else 1])
    if isinstance(facts.shape, Chained) and rng.random() < (0.8 if ambush else 0.4):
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
    if facts.crashes_only or mined or (not ambush and rng.random() < 0.35):
        return script
    if ambush:
        forking = rng.sample(FORKING, rng.choice([0, 0, 1, 1, 2, 3]))
        return replace(script, byzantine=rng.randrange(n), behaviours=tuple(forking), commits=2)
    behaviours = rng.choice([[], [], [], ["twins"], rng.sample(ADVERSARIES, 1), rng.sample(ADVERSARIES, 2)])
    # The first leaders have the most to say in a short run.
    byzantine = rng.choice([0, 1, rng.randrange(n), rng.randrange(n)])
    return replace(script, byzantine=byzantine, behaviours=tuple(behaviours), repeats=rng.random() < 0.5)


class Scheduler:
    """Chooses the steps of a run one by one, from what is in transit at that moment.

    A run has several periods. In each, some replicas are cut off and some classes of messages are held back.
    """

    def __init__(self, run: Run, rng: random.Random) -> None:
        self.steps: list[Step] = []
        self._run, self._rng = run, rng
        self._round = min(run.n, 8) ** 2 * (3 if isinstance(run.facts.shape, Dag) else 1)
        """The unit of periods: about as many steps as one round of messages from all to all. Where all replicas propose
        at once, a decision takes more messages."""
        self._count = rng.choice([1, 2, 3, 4, 6, 8])
        self._liar = None if run.script.byzantine is None else Liar(run, rng)
        # Probabilities for each step.
        self._early = rng.choice([0, 0.01, 0.03, 0.1])
        self._lies = rng.choice([0, 0.01, 0.03, 0.1]) if self._liar else 0
        self._duplicates = rng.choice([0, 0, 0.1])
        self._reorders = rng.choice([0, 0.1, 1])
        self._restarts = rng.choice([0, 0, 0.005, 0.03])
        self._strikes = rng.choice([0, 0.3, 0.8])
        """Probability that the first replica to commit a block is cut off at once, while the others go on."""
        self._triggers = rng.choice([0, 0, 0.15, 0.4])
        """Share of the kinds of message after which their sender or receiver often restarts."""
        self._is_trigger: dict[tuple[str, bool], bool] = {}
        self._loses = rng.random() < 0.3
        """True if what is held back is lost, and false if it comes in a later period."""
        self._victim = rng.choice([None, rng.randrange(run.n)])
        """The only replica that restarts, and the one that is cut off most; None for any."""
        self._by_view = False
        """True if other classes are held back in each view, and a link's first messages in a view overtake the rest."""
        self._carried: Counter[Link] = Counter()
        """The messages that each link has carried since the last new view, if `_by_view`."""
        self._rewinds = 0.0
        """Probability that the Byzantine replica rewinds after it has sent something."""
        self._free: list[tuple[Link, Envelope]] = []
        self._held: list[tuple[Link, Envelope]] = []

    def __iter__(self) -> Iterator[Step]:
        for step in self._choose():
            self.steps.append(step)
            yield step

    def _choose(self) -> Iterator[Step]:
        run, rng = self._run, self._rng
        yield from self._periods()
        if self._liar is not None:
            yield from self._liar.lie_last(self._victim)
            yield from self._restart_several(0.3)
        # Without one replica, all others are needed for a quorum.
        if rng.random() < 0.5 and not isinstance(run.facts.shape, Lottery):
            yield Step("stop", rng.randrange(run.n) if run.script.byzantine is None else run.script.byzantine)

    def _periods(self) -> Iterator[Step]:
        run, rng = self._run, self._rng
        for _ in range(self._count):
            one = rng.randrange(run.n)
            victim = one if self._victim is None else self._victim
            apart = rng.choice([set(), set(), {one}, {victim}, {victim}, set(rng.sample(range(run.n), run.n // 2))])
            share, rounds = rng.choice([0, 0, 0.15, 0.3, 0.5]), rng.choice([0.5, 1, 2, 4, 4, 16 / self._count])
            struck = yield from self._period(apart, share, rounds, self._strikes)
            if struck is not None:
                # What the others have seen, but not the decision, stays that way.
                self._free.clear()
                yield from self._restart_several(0.3)
                yield from self._period({struck}, rng.choice([0, 0, 0.15]), rng.choice([3, 6]), 0)
            yield from self._restart_several(0.1)

    def _period(
        self, apart: set[int], share: float, rounds: float, strikes: float
    ) -> Generator[Step, None, int | None]:
        """Cut `apart` off from the others and hold `share` of the classes of messages back, for about `rounds` rounds.

        With probability `strikes` it ends when a replica is the first to commit a block, and returns that replica.
        """
        run, rng = self._run, self._rng
        classify, favoured = rng.choice(CLASSES), rng.randrange(run.n)
        is_held: defaultdict[Hashable, bool] = defaultdict(lambda: rng.random() < share)
        run.fresh[:0] = self._free if self._loses else self._held[-8 * run.n :] + self._free
        self._free, self._held = [], []
        for _ in range(round(rounds * self._round)):
            for each in run.fresh:
                link = each[0]
                held = (link[0] in apart) != (link[1] in apart) or is_held[classify(link, favoured)]
                (self._held if held else self._free).append(each)
            run.fresh.clear()
            height, views, step = run.progress.height, len(run.progress.views), self._next_step()
            yield step
            if self._by_view and len(run.progress.views) > views:
                favoured = rng.randrange(run.n)
                is_held.clear()
                self._carried.clear()
            if self._rewinds and step.replica == run.script.byzantine and run.fresh and rng.random() < self._rewinds:
                yield Step("rewind", step.replica, age=rng.choice([1, 1, 2, 4]))
            if run.progress.height > height and rng.random() < strikes:
                return step.replica
            if self._victim in (None, step.replica) and rng.random() < self._restart_probability(step):
                yield Step(rng.choice(["restart", "restart", "restart", "crash"]), step.replica)
            if self._liar is not None and rng.random() < self._lies:
                yield from self._liar.lie(self._victim)
        return None

    def _restart_probability(self, step: Step) -> float:
        """Return how likely a replica restarts after a step: much more if it received or sent a trigger."""
        if self._triggers and self._run.fresh:
            for event in (step.kind, False), (self._run.fresh[-1][0][2], True):
                if event not in self._is_trigger:
                    self._is_trigger[event] = self._rng.random() < self._triggers
                if self._is_trigger[event]:
                    return 0.4
        return self._restarts

    def _restart_several(self, probability: float) -> Iterator[Step]:
        """With this probability, restart most replicas at once."""
        if self._rng.random() < probability:
            yield from (Step("restart", me) for me in range(self._run.n) if self._rng.random() < 0.8)

    def _next_step(self) -> Step:
        """Choose a timer that is due, a message that is not held back, or a timer that is not due yet."""
        run, rng = self._run, self._rng
        due_ns, owner = run.first_timer() or (0, 0)
        if due_ns <= run.now_ns and rng.random() < 0.5:
            return Step("fire", owner)
        # Without a clock, messages that answer each other for ever would crowd out all others, and all timers.
        carried, every = self._carried, range(len(self._free))
        first = [index for index in every if carried.get(self._free[index][0], 0) < 2] if carried else every
        if not self._free or rng.random() < (self._early if first else 0.3):
            return Step("fire", owner if rng.random() < 0.7 else rng.randrange(run.n))
        indices = first or every
        link, envelope = self._free.pop(rng.choice(indices) if rng.random() < self._reorders else indices[0])
        if self._by_view:
            carried[link] += 1
        age = next(age for age, each in enumerate(reversed(run.in_transit[link])) if each is envelope)
        if rng.random() < self._duplicates:
            self._held.append((link, envelope))
            return Step("duplicate", link[1], link[2], link[0], age)
        return Step("deliver", link[1], link[2], link[0], age)


class Ambush(Scheduler):
    """Aims at agreement: one replica commits alone and is cut off, and the others go on with as little as they know.

    One of them may have missed the block, others restart, and the Byzantine replica forgets that it voted for it.
    """

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        self._by_view, self._loses = True, rng.random() < 0.6
        self._lies, self._early = min(self._lies, 0.01), min(self._early, 0.03)
        self._restarts, self._triggers = min(self._restarts, 0.005), rng.choice([0, 0, 0, 0.15])
        self._rewinds = rng.choice([0, 0, 0, 0.15])

    def _periods(self) -> Iterator[Step]:
        run, rng, byzantine = self._run, self._rng, self._run.script.byzantine
        honest = [me for me in range(run.n) if me != byzantine]
        writes = [] if byzantine is None else run.nodes[byzantine].writes
        for _ in range(rng.choice([1, 2, 4])):
            written = len(writes)
            if rng.random() < 0.4:
                yield from self._period(set(), rng.choice([0, 0.3, 0.5]), rng.choice([1, 2, 4]), 0)
            ignorant = set(rng.sample(honest, rng.choice([0, 1, 1])))
            struck = yield from self._period(ignorant, rng.choice([0, 0, 0.15, 0.3]), 8, 1)
            if struck is None:
                return
            self._free.clear()
            if byzantine is not None and rng.random() < 0.8:
                yield Step("rewind", byzantine, age=rng.choice([max(0, len(writes) - written)] * 2 + [1, 2, 4]))
            yield from self._restart_several(0.4)
            # After a short period, the fair phase begins with replicas that are locked on different blocks.
            rounds = rng.choice([8, 8, 8, rng.uniform(1, 4)])
            if (yield from self._period({struck}, rng.choice([0, 0, 0.15, 0.3]), rounds, 1)) is None:
                return


class Liar:
    """Chooses what the Byzantine replica forges."""

    def __init__(self, run: Run, rng: random.Random) -> None:
        self._run, self._rng = run, rng
        self._others = [me for me in range(run.n) if me != run.script.byzantine]
        self._told: list[Step] = []
        self._left = MOST_FORGERIES

    def lie(self, victim: int | None) -> Iterator[Step]:
        """Tell an earlier lie again or new ones, once or from now on, to one replica or to many."""
        rng, others = self._rng, self._others
        if self._left <= 0:
            return
        lies = [rng.choice(self._told)] if self._told and rng.random() < 0.2 else self._draw_lies()
        self._told += lies
        one = [victim if victim in others else rng.choice(others)]
        receivers = rng.choice([others, rng.sample(others, len(others) // 2 + 1), one, one])
        lasting = len(lies) == 1 and lies[0].sender not in others and lies[0].change and rng.random() < 0.5
        self._left -= len(lies) * min(3, len(receivers))
        for lie in lies:
            yield from (lie._replace(verb="corrupt" if lasting else "forge", replica=to) for to in receivers)

    def lie_last(self, victim: int | None) -> Iterator[Step]:
        """Tell the lies that the fair phase begins with, often to the replica that is furthest behind."""
        heights = self._run.progress.heights
        behind = min(self._rng.sample(self._others, len(self._others)), key=heights.__getitem__)
        for _ in range(self._rng.choice([0, 1, 2, 3])):
            self._left = MOST_FORGERIES
            yield from self.lie(behind if heights[behind] < max(heights) else victim)

    def _draw_lies(self) -> list[Step]:
        """Draw one or many changes of a message. Rare kinds are drawn as often as common ones, and mostly the replica's
        own messages; those of others may also be signed as they are. Changes that break a signature are left out."""
        run, rng = self._run, self._rng
        own = rng.random() < 0.75
        sources = [source for source in run.known if (source[0] not in self._others) == own] or [*run.known]
        if not sources:
            return []
        sender, kind = rng.choice(sources)
        age = rng.choice([0, 0, 0, 1]) % len(run.known[sender, kind])
        changes = draw_changes(rng, run.known[sender, kind][-1 - age], run.n * run.facts.views_per_turn)
        if sender in self._others and rng.random() < 0.5:
            changes.insert(0, ("", ""))
        lies = (Step("forge", self._others[0], kind, sender, age, *change) for change in changes[:12])
        return [*islice(filter(run.forge, lies), rng.choice([1, 6, 6]))]
