"""The numbered space of all Twins schedules of a committee: every leader and every partition in every round.

A schedule is a tuple of rounds. The digits of its index are the rounds' positions in `Space.choices`. The first round
is the most significant digit, so neighbouring schedules share a prefix.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import product
from typing import NamedTuple

from quorbit.consensus.byzantine import Partition
from quorbit.consensus.types import Committee, ReplicaId


class Round(NamedTuple):
    """One round of a Twins schedule: its leader, its network partition, and any restarts or delayed messages."""

    leader: int
    groups: Partition
    votes_reach: Partition = ()
    """A separate partition for votes; empty if `groups` applies to votes too. Its first group receives all votes."""
    restarts: tuple[int, ...] = ()
    """The honest replicas that crash and restart soon after the first honest replica has come to this round."""
    patient: bool = False
    """True if the restarts happen one view timeout later, after the first honest replica has timed out."""
    late: int = 0
    """If not 0, the twin's messages of this round arrive `late` quarters of a message delay after the first honest
    replica times out. The twin sends nothing else until then. At most one round of a schedule may be late."""


Choices = tuple[Round, ...]
"""A Twins schedule, as the tuple of its rounds."""

FANS = (4, 13)
"""The number of variants of the second-last and of the last round in a family: a set of schedules that share all
earlier rounds."""


def set_partitions(nodes: int, most_groups: int) -> Iterator[Partition]:
    """Yield, in a fixed order, every split of `range(nodes)` into at most `most_groups` groups, one group first."""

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
    """The set of all test schedules for the Twins fuzzer, in which the committee's last replica runs as two copies.

    A schedule picks a leader and a network partition for each of `rounds` rounds.
    """

    committee: Committee
    rounds: int
    most_groups: int = 2

    @property
    def twin(self) -> ReplicaId:
        """The replica that runs as two copies. By symmetry, it does not matter which replica this is."""
        return ReplicaId(self.committee.n - 1)

    @cached_property
    def partitions(self) -> tuple[Partition, ...]:
        """The network partitions that a round may have. The first one has all nodes in one group.

        Only partitions in which some group is a quorum are included. Under any other, replicas could only wait for the
        next round.
        """
        n, quorum = self.committee.n, self.committee.quorum
        return tuple(
            groups
            for groups in set_partitions(n + 1, self.most_groups)
            if any(len({min(node, self.twin) for node in group}) >= quorum for group in groups)
        )

    @cached_property
    def choices(self) -> Choices:
        """All possible rounds: every combination of a leader and a partition."""
        return tuple(Round(leader, groups) for leader in range(self.committee.n) for groups in self.partitions)

    @property
    def size(self) -> int:
        return int(len(self.choices) ** self.rounds)

    def __getitem__(self, index: int) -> Choices:
        return tuple(self._digits(index, self.rounds))

    def spread(self) -> Iterator[Choices]:
        """Yield every schedule once, in a fixed order that samples the whole space evenly even if stopped early."""
        # Schedules come in families: batches that differ only in their last two rounds.
        steps = [max(1, len(self.choices) // fan) for fan in FANS[-self.rounds :]]
        families = int(len(self.choices) ** (self.rounds - len(steps))) * math.prod(steps)
        # A stride of about 0.618 times the number of families keeps all rounds changing. It is made coprime to that
        # number, so that every family is visited.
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
