"""Records the groups whose honest replicas settled different blocks, and which the check of agreement excuses."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple


class ForkedGroup(NamedTuple):
    epoch: int
    name: bytes
    hosts: tuple[int, ...]


class GroupForks:
    def __init__(self) -> None:
        self.first_heights: dict[ForkedGroup, int] = {}
        """The lowest height of its own chain at which each group has forked, in the order of their forks."""

    def note(self, epoch: int, voters: Sequence[int], members: Sequence[int], name: bytes, height: int) -> None:
        """Record a fork at `height`. The group's `members` are positions among the epoch's `voters`."""
        group = ForkedGroup(epoch, name, tuple(voters[member] for member in members))
        self.first_heights[group] = min(height, self.first_heights.get(group, height))
