"""Schedules aimed at the moments where a safety rule matters: when one replica knows what the others do not.

An attack on agreement needs two things: a certificate that only one replica has seen, and the others going on without
that replica. So most rounds here tell one replica all votes, or cut off the one that knows more, and some schedules are
a whole attack. Wherever an honest replica has decided something that another has not, play goes on from there in many
ways.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from itertools import count

from quorbit.consensus.byzantine import Partition
from quorbit.fuzz.twins.arena import Arena
from quorbit.fuzz.twins.branching import play_alike
from quorbit.fuzz.twins.checks import Outcome
from quorbit.fuzz.twins.play import Play
from quorbit.fuzz.twins.schedules import Choices, Round, Space

CONTINUATIONS = 8
"""Number of ways in which play goes on after an honest replica has decided alone."""
ATTACK_EVERY = 3
"""Every so many turns there are whole attacks, one of each kind, instead of a schedule with trouble."""


def search(arena: Arena, dice: random.Random) -> Iterator[Outcome]:
    """Play aimed schedules, without end."""
    arena.restarting = True
    # With dice of its own, each group draws what it drew before there were others.
    trouble, attacks, forks, silences = (Aim(arena.space, each) for each in (dice, *(_same(dice) for _ in range(3))))
    for turn in count(1):
        if turn % ATTACK_EVERY:
            yield from _explored(arena, trouble, trouble.schedule(()))
        else:
            for attack in (*attacks.attacks, forks.attack_by_two_blocks, silences.attack_after_silence):
                yield Play(arena, attack()).run(recover=False)


def _same(dice: random.Random) -> random.Random:
    """Dice that will fall as these do."""
    same = random.Random()
    same.setstate(dice.getstate())
    return same


def _explored(arena: Arena, aim: Aim, choices: Choices) -> Iterator[Outcome]:
    """Play a schedule and, if an honest replica has decided alone, others that begin like it."""
    outcome = Play(arena, choices).run(recover=False)
    yield outcome
    if outcome.alone and not outcome.failed:
        begun = outcome.choices[: outcome.alone]
        others = sorted(aim.schedule(begun) for _ in range(CONTINUATIONS))
        yield from play_alike(arena, [(each, False) for each in others])


class Aim:
    """Draws schedules of one space."""

    def __init__(self, space: Space, dice: random.Random) -> None:
        self._space, self._dice = space, dice
        self._everybody = tuple(range(space.committee.n + 1))
        self._honest = tuple(node for node in range(space.committee.n) if node != space.twin)
        self.attacks = (
            self.attack_on_lock,
            self.attack_by_reign,
            self.attack_by_memory,
            self.attack_after_timeout,
            self.attack_after_restart,
            self.attack_with_few,
        )

    def schedule(self, begun: Choices) -> Choices:
        """A schedule that begins with these rounds: some trouble, and calm in which it can show what it has done."""
        dice = self._dice
        rounds = list(begun) or [self._calm() for _ in range(dice.randint(0, 3))]
        last = begun[-1] if begun else None
        for _ in range(dice.randint(1, 3) if begun else dice.randint(2, 4)):
            last = self._trouble(last)
            rounds.append(last)
        return self._calmed(rounds)

    def _calmed(self, rounds: list[Round]) -> Choices:
        calm = [self._calm() for _ in range(self._space.rounds - len(rounds))]
        return tuple([*rounds, *calm][: self._space.rounds])

    def _calm(self) -> Round:
        return Round(self._dice.choice(self._honest), (self._everybody,))

    def _trouble(self, last: Round | None) -> Round:
        """A round after `last` that tells one replica all votes, cuts off the one that knows more, or neither."""
        dice, space = self._dice, self._space
        groups: Partition = (self._everybody,)
        votes_reach: Partition = ()
        restarts: tuple[int, ...] = ()
        # The replica that has heard all votes knows more than others. If there is none, the last leader may: votes may
        # have gone to it.
        knower = None if last is None else last.votes_reach[0][0] if last.votes_reach else last.leader
        chance = dice.random()
        if knower is not None and last is not None and chance < (0.7 if last.votes_reach else 0.4):
            groups = self._without(knower)
        elif chance < 0.85:
            told = dice.choice(self._honest)
            votes_reach = self._told(told)
            if dice.random() < 0.5:
                groups = self._without(told)
        else:
            groups = dice.choice(space.partitions)
        if dice.random() < 0.3:
            restarts = tuple(node for node in self._honest if node != knower)
        leader = space.twin if dice.random() < 0.5 else dice.choice(self._honest)
        return Round(leader, groups, votes_reach, restarts, bool(restarts) and dice.random() < 0.5)

    def attack_on_lock(self) -> Choices:
        """A schedule in which a copy hides a certificate, others lock on another block, and the copy leads them back.

        First only the copy hears enough votes for a block. Then the others certify a second one; a single one of them
        hears that it is final, and the copy proposes to the rest whatever it has. Everybody hears a quorum's votes in
        each of these rounds, if not for one block, so that nobody has to wait. Other trouble may replace any of them.
        """
        dice, twin, n = self._dice, self._space.twin, self._space.committee.n
        informed, late = dice.sample(self._honest, 2)
        hiding, other = dice.sample((twin, n), 2)
        leaders = [node for node in range(n) if node != late]
        only_one_decides = ((informed,), *self._without(informed, other)[1:], (other,))
        restarts = tuple(node for node in self._honest if node != informed) if dice.random() < 0.3 else ()
        back = Round(twin, self._without(informed, other), only_one_decides, restarts)
        rounds = [
            Round(dice.choice(leaders), self._without(late, other), self._without(hiding)),
            Round(dice.choice(leaders), self._without(late, hiding), self._without(hiding)),
            *[back] * dice.randint(2, 3),
        ]
        if dice.random() < 0.4:
            number = dice.randrange(len(rounds))
            rounds[number] = self._trouble(rounds[number - 1] if number else None)
        return self._calmed([self._calm() for _ in range(dice.randint(0, 3))] + rounds)

    def attack_by_reign(self) -> Choices:
        """A schedule in which the twin leads long enough to make two chains. Others go on with one of them, one replica
        decides alone, and the twin comes back with the other chain."""
        dice, twin = self._dice, self._space.twin
        late = dice.choice(self._honest)
        together, alone = (self._everybody,), self._without(late)
        others = [node for node in self._honest if node != late]
        return self._calmed(
            [
                *[self._calm() for _ in range(dice.randint(0, 2))],
                *[Round(twin, together)] * dice.randint(3, 5),
                *[Round(dice.choice(others), together) for _ in range(dice.randint(1, 3))],
                Round(late, alone),
                Round(twin, alone),
                Round(dice.choice(others), alone),
            ]
        )

    def attack_by_memory(self) -> Choices:
        """A schedule in which one replica keeps an older certificate, the others agree on another block, only one of
        them hears that it is final, and the first comes back in its place."""
        dice = self._dice
        keeper, late = dice.sample(self._honest, 2)
        others = [node for node in self._honest if node not in (keeper, late)]

        def led(groups: Partition, votes_reach: Partition = ()) -> Round:
            return Round(dice.choice([*others, self._space.twin]), groups, votes_reach)

        return self._calmed(
            [
                *[self._calm() for _ in range(dice.randint(0, 2))],
                led((self._everybody,), self._told(keeper)),
                *[led(self._without(keeper)) for _ in range(dice.randint(1, 2))],
                led(self._without(late), self._told(late)),
                *[led(self._without(late)) for _ in range(dice.randint(1, 3))],
            ]
        )

    def attack_after_timeout(self) -> Choices:
        """A schedule in which the twin's proposal comes just after the others have given up its view.

        Either all of them have restarted meanwhile, and remember it or not. Or one of them, who has restarted before,
        hears first that a quorum gave up, and leads the next view before the proposal comes.
        """
        dice, twin, honest = self._dice, self._space.twin, self._honest
        together = (self._everybody,)
        rounds = [self._calm() for _ in range(dice.randint(0, 3))]
        if dice.random() < 0.5:
            told = Round(dice.choice(honest), together, self._told(*honest))
            rounds += [told, Round(twin, together, (), honest, True, late=3)]
            rounds.append(Round(twin, together, self._without(dice.choice(honest))))
        else:
            first = dice.choice(honest)
            rounds += [self._calm(), Round(twin, together, (), (first,), late=5), Round(first, together)]
        return self._calmed(rounds)

    def attack_after_restart(self) -> Choices:
        """A schedule in which one replica decides alone, the others restart, and the twin leads them back.

        One copy has been away meanwhile, so that it is not locked either and votes for what the other one proposes.
        """
        dice, twin = self._dice, self._space.twin
        away = dice.choice((twin, self._space.committee.n))
        late = dice.choice(self._honest)
        others = tuple(node for node in self._honest if node != late)
        rest = tuple(node for node in self._everybody if node not in (late, away))
        return self._calmed(
            [
                *[self._calm() for _ in range(dice.randint(1, 3))],
                *[Round(dice.choice(others), self._without(away)) for _ in range(2)],
                Round(late, ((late,), (away,), rest), self._told(late)),
                Round(twin, self._without(late), (), others),
                *[Round(dice.choice(others), self._without(late)) for _ in range(dice.randint(0, 3))],
            ]
        )

    def attack_with_few(self) -> Choices:
        """A schedule in which a copy and one replica miss a block, and the copy leads others past it.

        Another replica alone has heard that the block is final. The copy has no more proof than those two can give.
        """
        dice, twin = self._dice, self._space.twin
        copy, other = dice.sample((twin, self._space.committee.n), 2)
        late, missing = dice.sample(self._honest, 2)
        rest = tuple(node for node in self._everybody if node not in (late, other))
        present = [node for node in self._honest if node != missing]
        return self._calmed(
            [
                *[self._calm() for _ in range(dice.randint(0, 2))],
                Round(dice.choice(self._honest), (self._everybody,), self._told(*self._honest)),
                Round(dice.choice(present), self._without(missing, copy)),
                Round(late, ((late,), (other,), rest), self._told(late)),
                Round(twin, self._without(late, other)),
                *[Round(dice.choice(self._honest), self._without(late)) for _ in range(dice.randint(0, 2))],
            ]
        )

    def attack_by_two_blocks(self) -> Choices:
        """A schedule in which the twin proposes two blocks that are both certified, and then goes on from both at once.

        Only the next leader hears that the first one is certified, and is cut off. The others certify the second one,
        which only a copy hears. Then somebody decides alone on the first, and the others go on with the second.
        """
        dice, twin, other = self._dice, self._space.twin, self._space.committee.n
        early, late = dice.sample(self._honest, 2)
        away = dice.choice([node for node in self._honest if node != early])
        alone = dice.choice([node for node in self._honest if node != away])
        others = [node for node in self._honest if node != alone]
        return self._calmed(
            [
                *[self._calm() for _ in range(dice.randint(1, 3))],
                Round(twin, self._without(late, other), self._told(early)),
                Round(early, self._without(early)),
                Round(late, (self._everybody,), self._told(other)),
                Round(twin, self._without(away, other), self._told(alone)),
                Round(alone, self._without(alone)),
                *[Round(dice.choice(others), self._without(alone)) for _ in range(dice.randint(1, 3))],
            ]
        )

    def attack_after_silence(self) -> Choices:
        """A schedule in which one replica decides alone, the others agree on the same, and nobody proposes for a while.

        Then all of them know the newest certificate and have voted for nothing after it, and the twin leads.
        """
        dice = self._dice
        late = dice.choice(self._honest)
        others, apart = [node for node in self._honest if node != late], self._without(late)
        silent = Round(late, apart)
        return self._calmed(
            [
                *[self._calm() for _ in range(dice.randint(1, 3))],
                Round(dice.choice(others), (self._everybody,), self._told(late)),
                *[silent, Round(dice.choice(others), apart)] * dice.randint(1, 2),
                silent,
                Round(self._space.twin, apart),
                *[Round(dice.choice(others), apart) for _ in range(dice.randint(1, 3))],
            ]
        )

    def _told(self, *nodes: int) -> Partition:
        """The groups in which these nodes hear all votes, and the others hear none but their own."""
        return nodes, *((node,) for node in self._everybody if node not in nodes)

    def _without(self, *nodes: int) -> Partition:
        """The groups in which these nodes are together, and the others go on without them."""
        return nodes, tuple(node for node in self._everybody if node not in nodes)
