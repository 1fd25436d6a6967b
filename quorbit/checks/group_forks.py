"""Records the groups whose honest replicas settled different blocks, and which the check of agreement excuses."""

from collections.abc import Sequence


class GroupForks:
    def __init__(self) -> None:
        self.first_heights: dict[tuple[int, bytes, tuple[int, ...]], int] = {}
        """Each group's lowest forked height, by its epoch, name and hosts, in the order of their forks."""

    def note(self, epoch: int, voters: Sequence[int], members: Sequence[int], name: bytes, height: int) -> None:
        """Record a fork at `height`. The group's `members` are positions among the epoch's `voters`."""
        group = epoch, name, tuple(voters[member] for member in members)
        self.first_heights[group] = min(height, self.first_heights.get(group, height))
