"""Simulates the CPU time for verifying batched votes, which arrive without a delivery event.

Before each of a replica's events, its CPU is charged for the votes that have arrived since its previous event.
"""

from collections.abc import Sequence
from typing import Protocol

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.node.cpu import Cpu, Processor, Work
from quorbit.node.wire import Envelope
from quorbit.virtual.batched_votes.vote_table import Moment, Poll


class CountedVotes(Protocol):
    """The interface through which a replica's simulated CPU reads the run's batched votes. `Ballots` implements it."""

    cpu: Cpu
    open: list[Poll]
    """The polls that have votes in flight, or whose signatures may still be in a CPU's signature cache."""
    bringing: bool
    """True while a batched vote is being delivered to a host."""

    @property
    def now(self) -> Moment:
        """The current point in the simulation, as (time, tie-breaker). The tie-breaker orders simultaneous events."""

    def counted_in(self, envelope: Envelope) -> Sequence[tuple[Poll, IntArray]]:
        """Find the bulk-counted votes whose signatures the message `envelope` contains, for example in a certificate.

        Returns pairs of a vote table and the indices of those votes in that table.
        """


class BatchedCpu(Processor):
    """A replica's simulated CPU that also spends time on batched votes, which arrive without a delivery event.

    Before any other work, the CPU verifies the batched votes that have arrived.
    """

    # A verified signature is normally cached. Batched votes get no cache entries; their signatures count as cached if
    # they arrived recently enough.

    __slots__ = ("_ballots", "_early", "_me", "_since", "_since_before", "_until")

    def __init__(self, ballots: CountedVotes, me: int, previous: Processor) -> None:
        """Create a CPU model for replica `me` that takes over the state of its `previous` CPU model.

        `ballots` holds the batched votes that this CPU must also verify.
        """
        for name in Processor.__slots__:
            setattr(self, name, getattr(previous, name))
        self._ballots = ballots
        self._me = me
        self._until: Moment = (-1, 0)
        """The moment up to which, inclusive, all batched votes have been verified."""
        self._since = self._since_before = self._until
        """Signatures that arrived after `_since` count as in `_seen`; those after `_since_before`, as in `_seen` or
        `_seen_before`."""
        self._early: dict[Poll, dict[int, bytes]] = {}
        """Signatures that arrived in another message before their batched vote did, by poll and vote number. They are
        in `_seen` or `_seen_before`, unless they have been evicted."""

    def check(self, envelope: Envelope, due_ns: int, now_ns: int) -> int:
        """Verify the batched votes that arrived earlier, then check the message, and return when that ends."""
        self._catch_up()
        counted = self._ballots.counted_in(envelope) if self._verifies and not self._ballots.bringing else ()
        for poll, numbers in counted:
            self._load_into_cache(poll, numbers)
        self._until = self._ballots.now
        now_ns = super().check(envelope, due_ns, max(now_ns, self.busy_until_ns))
        for poll, numbers in counted:
            for number in numbers[~poll.come(self._me, self._until)[numbers]].tolist():
                self._early.setdefault(poll, {})[number] = poll.envelopes[number].message.signature
        return now_ns

    def take(self, size_bytes: int, due_ns: int, now_ns: int) -> int:
        """Verify the batched votes that arrived earlier, then hash the transactions, and return when that ends."""
        self._catch_up()
        return super().take(size_bytes, due_ns, max(now_ns, self.busy_until_ns))

    def ready_ns(self, now_ns: int) -> int:
        """Return the first time from `now_ns` at which the CPU is free, after verifying the arrived votes."""
        self._catch_up()
        return max(now_ns, self.busy_until_ns)

    def work(self, by_ns: int) -> Work:
        """Return the CPU's total work up to `by_ns`, including the verification of batched votes."""
        self._catch_up()
        return super().work(by_ns)

    def needs(self, poll: Poll) -> bool:
        """Return True if this CPU may still need to read the vote table `poll`."""
        # That is the case if some of the votes are not verified yet, or their signatures may still count as cached.
        return (self._since_before if self._verifies else self._until)[0] <= poll.last_ns

    def copy_signatures_from(self, poll: Poll) -> None:
        """Add the signatures of the votes that this replica has recently received to its cache of verified signatures.

        `poll` is the table that holds those votes. Call this before the table is freed.
        """
        # Only signatures that still count as cached are copied.
        self._catch_up()
        if self._verifies:
            self._load_into_cache(poll, np.arange(len(poll.places)))
            self._early.pop(poll, None)

    def _load_into_cache(self, poll: Poll, numbers: IntArray) -> None:
        """Mark the signatures of the votes with the indices `numbers` in `poll` as verified by this CPU."""
        # Votes that have not arrived, or are too old for the cache, are skipped.
        come = poll.come(self._me, self._until)
        if early := self._early.get(poll):
            come[list(early)] = False
        new = come & ~poll.come(self._me, self._since)
        old = come & ~new & ~poll.come(self._me, self._since_before)
        for seen, which in ((self._seen, new), (self._seen_before, old)):
            seen.update(poll.envelopes[number].message.signature for number in numbers[which[numbers]].tolist())

    def _catch_up(self) -> None:
        """Verify the batched votes that have arrived since the replica's previous event."""
        after, (now_ns, turn) = self._until, self._ballots.now
        by = now_ns, turn - 1
        if by > after:
            if polls := [poll for poll in self._ballots.open if poll.places and poll.last_ns >= after[0]]:
                self._verify(polls, after, by)
            self._until = by

    def _verify(self, polls: Sequence[Poll], after: Moment, by: Moment) -> None:
        begin_ns, first = min(poll.begin_ns for poll in polls), min(int(poll.serials[0]) for poll in polls)
        bits = (max(int(poll.serials[len(poll.places) - 1]) for poll in polls) - first).bit_length()
        early: dict[int, tuple[Poll, int]] = {}
        found, sizes = [], []
        for poll in polls:
            come = poll.come(self._me, by)
            if after[0] >= poll.begin_ns:
                come ^= poll.come(self._me, after)
            due_ns = poll.due_ns[self._me, : len(come)][come].astype(np.int64) + (poll.begin_ns - begin_ns)
            found.append(due_ns << bits | poll.serials[: len(come)][come] - first)
            sizes.append(poll.sizes[: len(come)][come])
            if self._early:
                numbers = [number for number in self._early.get(poll, ()) if come[number]]
                early |= {int(poll.serials[number]): (poll, number) for number in numbers}
        # One sort key per vote: the arrival time in the high bits, and the order within that instant in the low bits.
        votes = np.concatenate(found)
        hash_ns = np.zeros_like(votes)
        if self.hashes:
            order = votes.argsort()
            votes, hash_ns = votes[order], self._ballots.cpu.hashing_ns(np.concatenate(sizes)[order])
        else:
            votes.sort()
        due_ns, serials = (votes >> bits) + begin_ns, (votes & (1 << bits) - 1) + first
        verify_ns = np.full(len(votes), self._ballots.cpu.verify_ns if self._verifies else 0)
        begin = 0
        while begin < len(votes):
            end = min(len(votes), begin + self.room)
            new = end - begin
            for vote in [vote for vote in range(begin, end) if serials[vote] in early] if early else ():
                poll, number = early[int(serials[vote])]
                signature = self._early[poll][number]
                if signature in self._seen or signature in self._seen_before:
                    verify_ns[vote], new = 0, new - 1
                else:
                    del self._early[poll][number]
            self.check_many(due_ns[begin:end], verify_ns[begin:end], hash_ns[begin:end])
            if self._verifies:
                if new == self.room:
                    self._until = int(due_ns[end - 1]), self._place(polls, int(serials[end - 1]))
                self._remember(new)
            begin = end

    def _place(self, polls: Sequence[Poll], serial: int) -> int:
        """Return the tie-breaker that orders a vote's arrival at this replica among simultaneous events.

        `serial` is the vote's id. The vote must be in one of the vote tables `polls`.
        """
        for poll in polls:
            number = int(np.searchsorted(poll.serials[: len(poll.places)], serial))
            if number < len(poll.places) and poll.serials[number] == serial:
                return poll.places[number] + self._me
        raise LookupError(f"no vote has the number {serial}")

    def _remember(self, verified: int) -> None:
        before = self._seen
        super()._remember(verified)
        if self._seen is not before:
            self._since_before, self._since = self._since, self._until
