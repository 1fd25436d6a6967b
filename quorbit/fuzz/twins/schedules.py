"""All Twins schedules of a committee, numbered: every leader and every partition in every round.

A schedule is the tuple of its rounds. Its index has their numbers in `Space.choices` as digits, the first round's most
significant, so that neighbours share their first rounds.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import product
from typing import NamedTuple

from quorbit.consensus.byzantine import Partition
from quorbit.consensus.types import Committee, ReplicaId


class Round(NamedTuple):
    """The leader of one round, and who hears whom in it."""

    leader: int
    groups: Partition
    votes_reach: Partition = ()
    """The groups of nodes that hear each other's votes, if these are not `groups`. The first group hears all votes."""
    restarts: tuple[int, ...] = ()
    """The honest replicas that crash and restart soon after the first honest replica has come to this round."""
    patient: bool = False
    """True if they restart only when that replica has given up its view."""
    late: int = 0
    """If not 0, what the copies say about this round arrives so many quarters of a delay after the first honest replica
    has given up its view. They say nothing else until then. Only one round of a schedule may be late."""


Choices = tuple[Round, ...]
"""A schedule: the choice of each round."""

FANS = (4, 13)
"""Number of choices that a family of schedules has for its last round but one, and for its last."""


def set_partitions(nodes: int, most_groups: int) -> Iterator[Partition]:
    """The ways to put nodes into at most `most_groups` groups, in ascending order of their restricted growth
    strings."""

    def grow(groups: list[list[int]], node: int) -> Iterator[Partition]:
        if node == nodes:
            yield tuple(tuple(group) for group in groups)
            return
        for group in groups:
            group.append(node)
            yield from grow(groups, node + 1)
            group.pop()
        if len(groups) < most_groups:
            yield from grow([*groups, [node]], node + 1)

    return grow([], 0)


@dataclass(frozen=True)
class Space:
    """The schedules of so many rounds of a committee whose last replica exists twice."""

    committee: Committee
    rounds: int
    most_groups: int = 2

    @property
    def twin(self) -> ReplicaId:
        """The replica that exists twice. Leaders and groups take all values, so it does not matter which it is."""
        return ReplicaId(self.committee.n - 1)

    @cached_property
    def partitions(self) -> tuple[Partition, ...]:
        """The partitions that a round may have; in the first, all nodes are together.

        One group always has a quorum. Without one, replicas could only wait for the next round.
        """
        n, quorum = self.committee.n, self.committee.quorum
        return tuple(
            groups
            for groups in set_partitions(n + 1, self.most_groups)
            if any(len({min(node, self.twin) for node in group}) >= quorum for group in groups)
        )

    @cached_property
    def choices(self) -> Choices:
        """All that one round may be."""
        return tuple(Round(leader, groups) for leader in range(self.committee.n) for groups in self.partitions)

    @property
    def size(self) -> int:
        """Number of schedules in the space."""
        return int(len(self.choices) ** self.rounds)

    def __getitem__(self, index: int) -> Choices:
        return tuple(self._digits(index, self.rounds))

    def spread(self) -> Iterator[Choices]:
        """Every schedule once, always in the same order, each stretch of which is from everywhere.

        They come in families, which have all in common but their last two rounds, of whose choices each has some
        `FANS`, evenly spaced. Families are visited by a stride that has no factor in common with their number: the
        golden section of that number, so that all choices keep changing.
        """
        steps = [max(1, len(self.choices) // fan) for fan in FANS[-self.rounds :]]
        families = int(len(self.choices) ** (self.rounds - len(steps))) * math.prod(steps)
        stride = (math.isqrt(5 * families**2) - families) // 2
        while math.gcd(stride, families) > 1:
            stride += 1
        for turn in range(families):
            yield from self._family(turn * stride % families, steps)

    def _family(self, number: int, steps: list[int]) -> Iterator[Choices]:
        last = []
        for step in steps:
            number, offset = divmod(number, step)
            last.append(self.choices[offset::step])
        first = self._digits(number, self.rounds - len(steps))
        return ((*first, *rest) for rest in product(*last))

    def _digits(self, number: int, count: int) -> list[Round]:
        rounds = []
        for _ in range(count):
            number, digit = divmod(number, len(self.choices))
            rounds.append(self.choices[digit])
        return rounds[::-1]
