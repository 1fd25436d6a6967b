"""Random Twins schedules aimed at safety rules, which matter when one replica knows something that the others do not.

An attack on agreement needs a certificate that only one replica has seen, and the others must continue without that
replica. So most rounds here deliver all votes to one replica only, or cut off the best-informed replica. Some schedules
follow the template of a complete attack. When an honest replica has committed alone, several continuations are tried.
"""

import random
from collections.abc import Iterator
from itertools import count

from quorbit.consensus.byzantine import Partition
from quorbit.fuzz.twins.arena import Arena
from quorbit.fuzz.twins.checks import Outcome
from quorbit.fuzz.twins.play import Play
from quorbit.fuzz.twins.schedules import Choices, Round, Space

CONTINUATIONS = 8
"""The number of continuations that are tried after one honest replica has committed alone."""
ATTACK_EVERY = 3
"""Every `ATTACK_EVERY`-th iteration of `search` plays each attack template once, instead of one random schedule."""


def search(arena: Arena, rng: random.Random) -> Iterator[Outcome]:
    """Simulate random Twins schedules that attack safety rules, and yield their outcomes without end."""
    arena.restarting = True
    # Each group has its own generator, so that adding a group does not change the draws of the others.
    trouble, attacks, forks, silences = (Aim(arena.space, each) for each in (rng, *(_copy_rng(rng) for _ in range(3))))
    for turn in count(1):
        if turn % ATTACK_EVERY:
            yield from _play_with_continuations(arena, trouble, trouble.schedule(()))
        else:
            for attack in (*attacks.attacks, forks.attack_by_two_blocks, silences.attack_after_silence):
                yield Play(arena, attack()).run(recover=False)


def _copy_rng(rng: random.Random) -> random.Random:
    same = random.Random()
    same.setstate(rng.getstate())
    return same


def _play_with_continuations(arena: Arena, aim: Aim, choices: Choices) -> Iterator[Outcome]:
    """Simulate the test schedule `choices` and yield its outcome. If it looks promising, also try variants of it.

    It is promising if one honest replica committed a block that another had not. Each variant repeats the schedule up
    to that point, and continues with random rounds from the generator `aim`.
    """
    outcome = Play(arena, choices).run(recover=False)
    yield outcome
    if outcome.alone and not outcome.failed:
        begun = outcome.choices[: outcome.alone]
        others = sorted(aim.schedule(begun) for _ in range(CONTINUATIONS))
        yield from (Play(arena, each).run(recover=False) for each in others)


class Aim:
    """A generator of random Twins schedules (a leader and a partition per round) that attack safety rules."""

    def __init__(self, space: Space, rng: random.Random) -> None:
        self._space, self._rng = space, rng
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
        """Extend `begun`, which may be empty, with a few random rounds that attack safety, then fault-free ones."""
        rng = self._rng
        rounds = list(begun) or [self._draw_fault_free_round() for _ in range(rng.randint(0, 3))]
        last = begun[-1] if begun else None
        for _ in range(rng.randint(1, 3) if begun else rng.randint(2, 4)):
            last = self._draw_adversarial_round(last)
            rounds.append(last)
        return self._pad(rounds)

    def _pad(self, rounds: list[Round]) -> Choices:
        calm = [self._draw_fault_free_round() for _ in range(self._space.rounds - len(rounds))]
        return tuple([*rounds, *calm][: self._space.rounds])

    def _draw_fault_free_round(self) -> Round:
        return Round(self._rng.choice(self._honest), (self._everybody,))

    def _draw_adversarial_round(self, last: Round | None) -> Round:
        """Draw the next round of a Twins schedule, with a network partition that is meant to endanger safety."""
        # The round is one of three kinds: only one replica receives the votes, the replica that learnt most in `last`
        # is cut off, or the partition is random.
        rng, space = self._rng, self._space
        groups: Partition = (self._everybody,)
        votes_reach: Partition = ()
        restarts: tuple[int, ...] = ()
        # The best-informed replica is the one that received all votes, or else the last leader, which may have
        # collected them.
        knower = None if last is None else last.votes_reach[0][0] if last.votes_reach else last.leader
        sample = rng.random()
        if knower is not None and last is not None and sample < (0.7 if last.votes_reach else 0.4):
            groups = self._without(knower)
        elif sample < 0.85:
            told = rng.choice(self._honest)
            votes_reach = self._votes_only_to(told)
            if rng.random() < 0.5:
                groups = self._without(told)
        else:
            groups = rng.choice(space.partitions)
        if rng.random() < 0.3:
            restarts = tuple(node for node in self._honest if node != knower)
        leader = space.twin if rng.random() < 0.5 else rng.choice(self._honest)
        return Round(leader, groups, votes_reach, restarts, bool(restarts) and rng.random() < 0.5)

    def attack_on_lock(self) -> Choices:
        """Generate a random test schedule that attacks the protocol's locking rule.

        After replicas have locked on a block, a Byzantine leader asks them to build on an older certified block
        instead.
        """
        # The Byzantine replica runs as two copies. First, block A is certified, but only one copy sees the certificate.
        # Next, the other nodes certify block B, and only one of them learns that B is final. Last, the copy that knows
        # A's certificate proposes to the remaining replicas. Sometimes one round is replaced with a random adversarial
        # round.
        rng, twin, n = self._rng, self._space.twin, self._space.committee.n
        informed, late = rng.sample(self._honest, 2)
        hiding, other = rng.sample((twin, n), 2)
        leaders = [node for node in range(n) if node != late]
        # In each round every node receives a quorum of votes, though not always for one block, so none has to wait.
        only_one_decides = ((informed,), *self._without(informed, other)[1:], (other,))
        restarts = tuple(node for node in self._honest if node != informed) if rng.random() < 0.3 else ()
        back = Round(twin, self._without(informed, other), only_one_decides, restarts)
        rounds = [
            Round(rng.choice(leaders), self._without(late, other), self._without(hiding)),
            Round(rng.choice(leaders), self._without(late, hiding), self._without(hiding)),
            *[back] * rng.randint(2, 3),
        ]
        if rng.random() < 0.4:
            number = rng.randrange(len(rounds))
            rounds[number] = self._draw_adversarial_round(rounds[number - 1] if number else None)
        return self._pad([self._draw_fault_free_round() for _ in range(rng.randint(0, 3))] + rounds)

    def attack_by_reign(self) -> Choices:
        """Generate a random test schedule in which a Byzantine leader has time to build two competing chains.

        Only one honest replica gets to commit the first chain. The Byzantine replica then leads again, and can try to
        get the second chain committed.
        """
        rng, twin = self._rng, self._space.twin
        late = rng.choice(self._honest)
        together, alone = (self._everybody,), self._without(late)
        others = [node for node in self._honest if node != late]
        return self._pad(
            [
                *[self._draw_fault_free_round() for _ in range(rng.randint(0, 2))],
                *[Round(twin, together)] * rng.randint(3, 5),
                *[Round(rng.choice(others), together) for _ in range(rng.randint(1, 3))],
                Round(late, alone),
                Round(twin, alone),
                Round(rng.choice(others), alone),
            ]
        )

    def attack_by_memory(self) -> Choices:
        """Draw a schedule in which an honest replica returns from a partition with an outdated certificate.

        - Only replica A sees the certificate of a block, and A is then cut off.
        - The others agree on a second block, but only replica B learns that it is final.
        - B is cut off, and A rejoins with its old certificate.
        """
        rng = self._rng
        keeper, late = rng.sample(self._honest, 2)
        others = [node for node in self._honest if node not in (keeper, late)]

        def led(groups: Partition, votes_reach: Partition = ()) -> Round:
            return Round(rng.choice([*others, self._space.twin]), groups, votes_reach)

        return self._pad(
            [
                *[self._draw_fault_free_round() for _ in range(rng.randint(0, 2))],
                led((self._everybody,), self._votes_only_to(keeper)),
                *[led(self._without(keeper)) for _ in range(rng.randint(1, 2))],
                led(self._without(late), self._votes_only_to(late)),
                *[led(self._without(late)) for _ in range(rng.randint(1, 3))],
            ]
        )

    def attack_after_timeout(self) -> Choices:
        """Draw a schedule whose Byzantine proposal arrives just after honest replicas time out and some restart."""
        # In the first variant, all honest replicas restart between their timeout and the proposal. This tests that they
        # persisted the timeout. In the second, one replica restarts early, and is then the first to see a quorum of
        # timeouts. It leads the next view before the late proposal arrives.
        rng, twin, honest = self._rng, self._space.twin, self._honest
        together = (self._everybody,)
        rounds = [self._draw_fault_free_round() for _ in range(rng.randint(0, 3))]
        if rng.random() < 0.5:
            told = Round(rng.choice(honest), together, self._votes_only_to(*honest))
            rounds += [told, Round(twin, together, (), honest, True, late=3)]
            rounds.append(Round(twin, together, self._without(rng.choice(honest))))
        else:
            first = rng.choice(honest)
            rounds += [
                self._draw_fault_free_round(),
                Round(twin, together, (), (first,), late=5),
                Round(first, together),
            ]
        return self._pad(rounds)

    def attack_after_restart(self) -> Choices:
        """Draw a Twins schedule that tests whether replicas keep their locks across a restart.

        One replica commits a block alone. The other honest replicas then restart, and the Byzantine replica leads.
        """
        # One copy of the Byzantine replica was cut off before. That copy has no lock, and can support a conflicting
        # block.
        rng, twin = self._rng, self._space.twin
        away = rng.choice((twin, self._space.committee.n))
        late = rng.choice(self._honest)
        others = tuple(node for node in self._honest if node != late)
        rest = tuple(node for node in self._everybody if node not in (late, away))
        return self._pad(
            [
                *[self._draw_fault_free_round() for _ in range(rng.randint(1, 3))],
                *[Round(rng.choice(others), self._without(away)) for _ in range(2)],
                Round(late, ((late,), (away,), rest), self._votes_only_to(late)),
                Round(twin, self._without(late), (), others),
                *[Round(rng.choice(others), self._without(late)) for _ in range(rng.randint(0, 3))],
            ]
        )

    def attack_with_few(self) -> Choices:
        """Generate a random test schedule in which a Byzantine leader tries to replace a committed block.

        Only one honest replica, which missed that block, backs the leader. That is too few, so the attempt should fail.
        """
        # The Byzantine replica runs as two copies. One copy and one honest replica miss a block. Another honest replica
        # alone learns that the block is final, and is cut off. The uninformed copy then leads, backed only by the
        # uninformed honest replica.
        rng, twin = self._rng, self._space.twin
        copy, other = rng.sample((twin, self._space.committee.n), 2)
        late, missing = rng.sample(self._honest, 2)
        rest = tuple(node for node in self._everybody if node not in (late, other))
        present = [node for node in self._honest if node != missing]
        return self._pad(
            [
                *[self._draw_fault_free_round() for _ in range(rng.randint(0, 2))],
                Round(rng.choice(self._honest), (self._everybody,), self._votes_only_to(*self._honest)),
                Round(rng.choice(present), self._without(missing, copy)),
                Round(late, ((late,), (other,), rest), self._votes_only_to(late)),
                Round(twin, self._without(late, other)),
                *[Round(rng.choice(self._honest), self._without(late)) for _ in range(rng.randint(0, 2))],
            ]
        )

    def attack_by_two_blocks(self) -> Choices:
        """Draw a Twins schedule in which the Byzantine replica gets two conflicting blocks certified.

        The aim is that one honest replica commits the first block while the others build on the second.
        """
        # Only the next leader sees the certificate of block A, and that leader is cut off. The others certify block B,
        # but only one copy of the Byzantine replica sees that certificate. Both blocks are then extended.
        rng, twin, other = self._rng, self._space.twin, self._space.committee.n
        early, late = rng.sample(self._honest, 2)
        away = rng.choice([node for node in self._honest if node != early])
        alone = rng.choice([node for node in self._honest if node != away])
        others = [node for node in self._honest if node != alone]
        return self._pad(
            [
                *[self._draw_fault_free_round() for _ in range(rng.randint(1, 3))],
                Round(twin, self._without(late, other), self._votes_only_to(early)),
                Round(early, self._without(early)),
                Round(late, (self._everybody,), self._votes_only_to(other)),
                Round(twin, self._without(away, other), self._votes_only_to(alone)),
                Round(alone, self._without(alone)),
                *[Round(rng.choice(others), self._without(alone)) for _ in range(rng.randint(1, 3))],
            ]
        )

    def attack_after_silence(self) -> Choices:
        """Draw a schedule in which the Byzantine replica leads after some views without a proposal."""
        # One honest replica commits alone and is cut off, so views that it leads have no proposal. The others certify
        # more blocks of the same chain, and then pass through such an empty view. When the Byzantine replica leads, the
        # others know the newest certificate, and have not voted since.
        rng = self._rng
        late = rng.choice(self._honest)
        others, apart = [node for node in self._honest if node != late], self._without(late)
        silent = Round(late, apart)
        return self._pad(
            [
                *[self._draw_fault_free_round() for _ in range(rng.randint(1, 3))],
                Round(rng.choice(others), (self._everybody,), self._votes_only_to(late)),
                *[silent, Round(rng.choice(others), apart)] * rng.randint(1, 2),
                silent,
                Round(self._space.twin, apart),
                *[Round(rng.choice(others), apart) for _ in range(rng.randint(1, 3))],
            ]
        )

    def _votes_only_to(self, *nodes: int) -> Partition:
        """Return a partition for votes in which only `nodes` collect them; every other node gets just its own."""
        return nodes, *((node,) for node in self._everybody if node not in nodes)

    def _without(self, *nodes: int) -> Partition:
        """Return the partition with `nodes` in one group and all other nodes in a second."""
        return nodes, tuple(node for node in self._everybody if node not in nodes)
