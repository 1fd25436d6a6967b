"""Counting votes: a certificate is handed out exactly once, when the quorum is reached."""

from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Protocol

from quorbit.consensus.messages import QuorumCertificate, Timeout, TimeoutCertificate, Vote
from quorbit.consensus.types import BlockId, Height, ReplicaId, View

_BlockSlot = tuple[str, View, Height, BlockId]

MAX_OPEN_SLOTS = 1024
"""Number of voting slots that one replica may open by voting first. No honest replica stays that far ahead for long."""


def may_open(places: Collection[Collection[ReplicaId]], sender: ReplicaId) -> bool:
    """Return True if a vote from `sender` may start a new vote count, for example for a view not seen before.

    The number of counts per sender is limited, so that a Byzantine replica cannot exhaust memory. `places` has one
    entry per existing count: its voters, beginning with the one that started it.
    """
    return len(places) < MAX_OPEN_SLOTS or sum(next(iter(voters), None) == sender for voters in places) < MAX_OPEN_SLOTS


class Votes[Slot, VoteValue]:
    """A generic counter of votes on several subjects, such as views. Only a replica's first vote on a subject counts.

    `stakes` gives each replica's voting weight. If it is None, all weights are 1.
    """

    def __init__(self, quorum: int, stakes: Sequence[int] | None = None) -> None:
        self._quorum = quorum
        self._stakes = stakes
        self._votes: dict[Slot, dict[ReplicaId, VoteValue]] = {}
        self._staked: dict[Slot, int] = {}
        """The stake that has voted in each slot. Empty without stakes, because the number of voters then suffices."""

    def _count(self, sender: ReplicaId, place: Slot, said: VoteValue) -> dict[ReplicaId, VoteValue] | None:
        """Count the vote `said`, which `sender` has cast on the subject `place`, such as a view.

        If this vote completes a quorum, return all votes on that subject, sorted by replica. Otherwise return None.
        """
        votes = self._votes.get(place)
        if votes is None:
            if not may_open(self._votes.values(), sender):
                return None
            votes = self._votes[place] = {}
        elif sender in votes:
            return None
        votes[sender] = said
        before, now = len(votes) - 1, len(votes)
        if self._stakes is not None:
            before = self._staked.get(place, 0)
            now = self._staked[place] = before + self._stakes[sender]
        return dict(sorted(votes.items())) if before < self._quorum <= now else None

    def _keep(self, wanted: Callable[[Slot], bool]) -> None:
        """Keep only the votes whose key, such as a view, satisfies the predicate `wanted`."""
        self._votes = {place: votes for place, votes in self._votes.items() if wanted(place)}
        self._staked = {place: votes for place, votes in self._staked.items() if wanted(place)}


class Tally(Votes[_BlockSlot, bytes]):
    """A counter of votes by phase, view, height and block. A replica's repeated vote is ignored."""

    def add(self, sender: ReplicaId, vote: Vote) -> QuorumCertificate | None:
        """Count one vote; returns the certificate if this vote completes the quorum, otherwise None."""
        slot = (vote.phase, vote.view, vote.height, vote.block)
        votes = self._votes.get(slot)
        if votes is not None and self._stakes is None and len(votes) + 1 != self._quorum and sender not in votes:
            # Fast path: votes are almost all traffic, and most neither open a slot nor complete a quorum.
            votes[sender] = vote.signature
            return None
        votes = self._count(sender, slot, vote.signature)
        if votes is None:
            return None
        return QuorumCertificate(vote.view, tuple(votes), tuple(votes.values()), vote.phase, vote.height, vote.block)

    def rivals(self, vote: Vote) -> set[ReplicaId]:
        """Return the replicas that voted for a different block than `vote` in the same phase and view."""
        return {
            sender
            for (phase, view, _, block), votes in self._votes.items()
            if (phase, view) == (vote.phase, vote.view) and block != vote.block
            for sender in votes
        }

    def forget_heights(self, up_to: Height) -> None:
        """Drop the votes for heights up to and including `up_to`."""
        self._keep(lambda slot: slot[2] > up_to)

    def forget_views(self, below: View) -> None:
        """Drop the votes of all views before `below`."""
        self._keep(lambda slot: slot[1] >= below)


class TimeoutTally(Votes[View, Timeout]):
    """A counter of timeout messages per view. It returns a certificate once, when a view reaches the quorum."""

    def add(self, sender: ReplicaId, timeout: Timeout) -> TimeoutCertificate | None:
        """Count one timeout; returns the certificate if it completes the quorum, otherwise None."""
        votes = self._count(sender, timeout.view, timeout)
        return None if votes is None else timeout.certified(votes)

    def count(self, view: View) -> int:
        """Return the voting weight of the replicas whose timeouts for `view` have been counted."""
        return len(self._votes.get(view, ())) if self._stakes is None else self._staked.get(view, 0)

    def forget_views(self, below: View) -> None:
        """Drop the timeouts of all views before `below`."""
        self._keep(lambda view: view >= below)


class Ballot:
    """Counts the votes for each block in one phase of one view. Only a replica's first vote counts."""

    __slots__ = ("_stakes", "count", "votes")

    def __init__(self, first: Vote | None = None, stakes: Sequence[int] | None = None) -> None:
        """Create an empty counter: the caller must still `add` the vote `first`. Stakes are 1 by default."""
        self.votes: dict[ReplicaId, Vote] = {}
        self.count: dict[BlockId, int] = {}
        self._stakes = stakes

    def __iter__(self) -> Iterator[ReplicaId]:
        return iter(self.votes)

    def __len__(self) -> int:
        return len(self.votes)

    def __contains__(self, sender: object) -> bool:
        return sender in self.votes

    def add(self, sender: ReplicaId, vote: Vote) -> int:
        """Count a vote. Returns the voting weight now behind its block, or 0 if `sender` has already voted."""
        if sender in self.votes:
            return 0
        self.votes[sender] = vote
        own = 1 if self._stakes is None else self._stakes[sender]
        count = self.count[vote.block] = self.count.get(vote.block, 0) + own
        return count

    def certificate(self, of: Vote) -> QuorumCertificate:
        """Build a certificate from all votes for the same block as the vote `of`."""
        signers = tuple(sorted(sender for sender, vote in self.votes.items() if vote.block == of.block))
        signatures = tuple(self.votes[signer].signature for signer in signers)
        return QuorumCertificate(of.view, signers, signatures, of.phase, of.height, of.block)

    def all_votes(self) -> dict[ReplicaId, Vote]:
        return self.votes


def brought_one_by_one(
    quorum: int, counted: Callable[[Vote], bool], stakes: Sequence[int] | None = None
) -> Callable[[Vote], Ballot]:
    """Return a factory of plain vote counters (`Ballot`), to which a replica adds each vote as it arrives.

    `stakes` gives each replica's voting weight. `quorum` and `counted` are ignored: only the simulator's faster, bulk
    counters need them.
    """
    # This is the default of `Seat.ballots`.
    return Ballot if stakes is None else partial(Ballot, stakes=stakes)


class MakeTally(Protocol):
    """The type of a function that creates a vote counter (`Tally`), given the quorum size and the voting weights."""

    def __call__(self, quorum: int, stakes: Sequence[int] | None = None) -> Tally: ...


class MakeBallots(Protocol):
    """The type of a function that returns a factory of vote counters (`Ballot`)."""

    # This is the type of `Seat.ballots`.

    def __call__(
        self, quorum: int, counted: Callable[[Vote], bool], stakes: Sequence[int] | None = None
    ) -> Callable[[Vote], Ballot]: ...
