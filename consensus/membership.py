"""The membership of a run: which hosts vote in which epoch, and which hosts follow the chain without voting.

A *host* is any participant, and has one number for the whole run. The *voters* of an epoch form its committee. Within
an epoch, the protocol knows each voter only by its *seat*: its index in the committee. All committees have one size.
"""

from functools import cached_property

import msgspec

from quorbit.consensus.messages import Block
from quorbit.consensus.types import ReplicaId

_NO_STAMP = (0, 0)


class Membership(msgspec.Struct, frozen=True, dict=True):
    """Which hosts vote in each epoch, and which follow the chain without voting."""

    hosts: int
    """Number of hosts. The voters of the first epoch have the lowest numbers, in the order of their seats."""
    committees: tuple[tuple[ReplicaId, ...], ...]
    """The voters of each epoch, in the order of their seats."""
    length_ns: int | None = None
    """Scheduled length of an epoch; None if the committee never changes and blocks need no timestamps."""
    followers: tuple[ReplicaId, ...] = ()
    """The hosts that receive every committed block, also while they do not vote."""

    @cached_property
    def seats(self) -> tuple[dict[ReplicaId, ReplicaId], ...]:
        """One dictionary per epoch, which maps each voting host to its index in that epoch's committee."""
        return tuple({host: ReplicaId(seat) for seat, host in enumerate(voters)} for voters in self.committees)

    @cached_property
    def follower_set(self) -> frozenset[ReplicaId]:
        return frozenset(self.followers)

    @cached_property
    def terms(self) -> dict[ReplicaId, list[int]]:
        """A dictionary that maps each voting host to the sorted list of epochs in which it votes."""
        terms: dict[ReplicaId, list[int]] = {}
        for epoch, voters in enumerate(self.committees):
            for host in voters:
                terms.setdefault(host, []).append(epoch)
        return terms

    def begin_ns(self, epoch: int) -> int:
        """Return the scheduled start of `epoch`. The handover can make the actual start later."""
        return epoch * (self.length_ns or 0)

    def end_ns(self, epoch: int) -> int | None:
        """Return the scheduled end of `epoch`, or None for the last epoch, which never ends."""
        return self.begin_ns(epoch + 1) if epoch + 1 < len(self.committees) else None

    def scheduled_epoch(self, now_ns: int) -> int:
        """Return the epoch in which the time `now_ns` lies according to the schedule."""
        return min(now_ns // self.length_ns, len(self.committees) - 1) if self.length_ns else 0

    def closes_epoch(self, block: Block) -> bool:
        """Return True if `block` ends its epoch: its timestamp has reached the epoch's scheduled end."""
        end_ns = self.end_ns(epoch_of(block))
        return end_ns is not None and timestamp_ns(block) >= end_ns


def epoch_of(block: Block) -> int:
    """Return the epoch in which `block` was proposed; 0 in a run without epochs."""
    return (getattr(block.payload, "stamp", None) or _NO_STAMP)[0]


def timestamp_ns(block: Block) -> int:
    """Return the time that the proposer wrote into `block`; 0 if the block has no timestamp."""
    return (getattr(block.payload, "stamp", None) or _NO_STAMP)[1]
