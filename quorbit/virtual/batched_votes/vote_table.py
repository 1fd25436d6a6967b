"""Defines `Poll`, a table of when each replica's vote in one voting phase reaches each other replica.

Invariants:

- A vote is added once, when it is sent. All its arrival times are known then.
- The table advances one millisecond at a time (`Poll.go_on`). `Poll.ahead` counts the votes that each receiver will
  have by the end of the current millisecond.
- Simultaneous events are ordered by a tie-breaker. A vote that is due right now has arrived, unless it is ordered after
  the current event.
- Once the table is closed (`Poll.end`), it remembers only whether each vote reached each receiver.
"""

from bisect import bisect_right
from typing import Final, cast

import numpy as np
import numpy.typing as npt

from quorbit.consensus.messages import Vote
from quorbit.consensus.types import BlockId, Height, ReplicaId, View
from quorbit.network.arrays import BoolArray, IntArray
from quorbit.node.wire import Envelope

STEP_NS: Final = 1_000_000
LOST: Final = 2**32 - 1
"""Table entry for a copy that never arrives. Every real entry is smaller."""

Moment = tuple[int, int]
"""A time in ns, and a position among the clock's events of that instant: see `VirtualClock.turn`."""
Slot = tuple[str, View, Height, BlockId]
"""The key of a poll: phase, view, height and block."""


class Poll:
    """A table of the arrival times of all votes for one block in one phase of one view.

    Votes are numbered in sending order. `due_ns[receiver, vote]` is the arrival time, measured from the table's start
    time `begin_ns`. It is `LOST` if the vote never arrives.
    """

    def __init__(self, n: int, now_ns: int, quorum: int, stakes: IntArray | None) -> None:
        self.begin_ns = now_ns // STEP_NS * STEP_NS
        self.last_ns = now_ns
        """The latest arrival time of any vote added so far."""
        self.due_ns = np.empty((n, n), np.uint32)
        self.envelopes: list[Envelope] = []
        self.senders = np.empty(n, np.int64)
        self.number: dict[ReplicaId, int] = {}
        """The number of each sender's vote."""
        self.signatures = [b""] * n
        """The signature of each sender's vote."""
        self.alone: set[ReplicaId] = set()
        """Senders whose first vote is not in the table, because its arrival times are unknown or do not fit 32 bits."""
        self.places: list[int] = []
        """Clock position reserved for each vote's copy to replica 0. The copy to replica i has position + i."""
        self.serials = np.empty(n, np.int64)
        """Each vote's serial number, which is unique across all polls."""
        self.sizes = np.empty(n, np.int64)
        """The size of each vote in bytes."""
        self.copies = 0
        self.brought: dict[int, set[ReplicaId]] = {}
        """For each receiver, the senders whose votes arrived as unbatched events."""
        self.quorum = np.full(n, quorum)
        """The number of votes that each receiver waits for. All vote counts in this class are weighted by stake."""
        self.ahead = np.zeros(n, np.int64)
        """The maximum number of votes that each receiver can have by the end of the current step."""
        self.waking_ns = np.full(n, LOST)
        """The time after `begin_ns` at which each receiver gets the vote that completes its quorum; LOST if unknown."""
        self.waking = np.full(n, -1)
        """The number of the vote that completes each receiver's quorum; -1 if unknown."""
        self.called: set[int] = set()
        """Clock positions of the copies that have been scheduled as events."""
        self._step = 0
        self._stakes = stakes
        self._in_step = np.zeros((256, n), np.uint16 if stakes is None else np.int64)
        """Number of votes that are due in each step, [step, receiver]."""
        self.votes: list[Vote] = []
        """The votes of a closed poll, kept only if a ballot may still read them."""
        self._arrived: npt.NDArray[np.uint8] | None = None

    @property
    def over(self) -> bool:
        """True once the poll is closed: all votes have arrived, and their arrival times have been discarded."""
        return self._arrived is not None

    def stake(self, sender: ReplicaId) -> int:
        return 1 if self._stakes is None else int(self._stakes[sender])

    def enter(self, envelope: Envelope, receivers: IntArray, after_ns: IntArray, place: int, serial: int) -> IntArray:
        """Add the vote `envelope` to this table of arrival times.

        - `after_ns`: the vote's arrival time at each of the `receivers`, relative to the table's start time
        - `place`: a tie-breaker that orders the vote among simultaneous events
        - `serial`: an id that is unique among all votes of the run

        Returns the receivers for which this vote may complete a quorum within the current millisecond.
        """
        number, last_ns = len(self.places), int(after_ns.max())
        column = np.full(len(self.quorum), LOST, np.uint32)
        column[receivers] = after_ns
        self.due_ns[:, number] = column
        self.envelopes.append(envelope)
        self.places.append(place)
        self.senders[number], self.serials[number] = envelope.sender, serial
        self.sizes[number] = envelope.size_bytes
        self.number[envelope.sender] = number
        self.signatures[envelope.sender] = envelope.message.signature
        self.copies += len(receivers)
        self.last_ns = max(self.last_ns, self.begin_ns + last_ns)
        more = last_ns // STEP_NS + 1 - len(self._in_step)
        if more > 0:
            self._in_step = np.concatenate([self._in_step, np.zeros((2 * more, len(column)), self._in_step.dtype)])
        stake, steps = self.stake(envelope.sender), after_ns // STEP_NS
        soon = steps <= self._step
        if not soon.any():
            self._in_step[steps, receivers] += stake
            return receivers[:0]
        self._in_step[steps[~soon], receivers[~soon]] += stake
        receivers, after_ns = receivers[soon], after_ns[soon]
        self.ahead[receivers] += stake
        woken: IntArray = receivers[
            (self.ahead[receivers] >= self.quorum[receivers]) & (after_ns < self.waking_ns[receivers])
        ]
        return woken

    def go_on(self, now_ns: int) -> IntArray:
        """Advance the vote counts to the millisecond that contains `now_ns`.

        Return the receivers that may reach a quorum in that millisecond.
        """
        step = (now_ns - self.begin_ns) // STEP_NS
        if step == self._step:
            return self.senders[:0]
        self.ahead += self._in_step[self._step + 1 : step + 1].sum(axis=0, dtype=np.int64)
        self._step = step
        return np.flatnonzero((self.ahead >= self.quorum) & (self.waking_ns == LOST))

    def note(self, receiver: int, sender: ReplicaId) -> None:
        """Count the vote of `sender`, which was delivered to `receiver` individually."""
        brought = self.brought.setdefault(receiver, set())
        if sender not in brought:
            brought.add(sender)
            self.ahead[receiver] += self.stake(sender)

    def come(self, receiver: int, by: Moment) -> BoolArray:
        """Return a boolean mask of the votes that have reached `receiver` by the moment `by`, inclusive.

        A moment is a (time, position) pair. The position orders events that happen at the same time.
        """
        if self._arrived is not None:
            return np.unpackbits(self._arrived[receiver], count=len(self.places)).view(np.bool_)
        row = self.due_ns[receiver, : len(self.places)]
        after_ns = by[0] - self.begin_ns
        if not 0 <= after_ns < LOST:
            return np.less(row, LOST if after_ns > 0 else 0)
        before = bisect_right(self.places, by[1] - receiver)
        come = np.empty(len(row), np.bool_)
        np.less_equal(row[:before], after_ns, out=come[:before])
        np.less(row[before:], after_ns, out=come[before:])
        return come

    def count(self, come: BoolArray) -> int:
        """Return the total voting weight of the votes selected by a boolean mask."""
        if self._stakes is None:
            return int(np.count_nonzero(come))
        return int(self._stakes[self.senders[: len(come)][come]].sum())

    def find_completing_vote(self, receiver: int) -> int | None:
        """Return the index of the vote that gives `receiver` a quorum.

        Returns None if the votes sent so far give no quorum by the end of the current millisecond.
        """
        row, brought = self.due_ns[receiver, : len(self.places)], self.brought.get(receiver, ())
        if twice := [self.number[sender] for sender in brought if sender in self.number]:
            row = row.copy()
            row[twice] = LOST
        if self._stakes is not None:
            soon = np.flatnonzero(row < min((self._step + 1) * STEP_NS, LOST))
            soon = soon[row[soon].argsort(kind="stable")]
            votes = self._stakes[self.senders[soon]].cumsum()
            last = int(votes.searchsorted(self.quorum[receiver] - self._stakes[list(brought)].sum()))
            return int(soon[last]) if last < len(soon) else None
        before = int(self.quorum[receiver]) - len(brought) - 1
        if before >= len(row):
            return None
        due_ns = np.partition(row, before)[before]
        if due_ns // STEP_NS > self._step:
            return None
        same = np.flatnonzero(row == due_ns)
        return int(same[before - np.count_nonzero(row < due_ns)] if len(same) > 1 else same[0])

    def all_votes(self) -> list[Vote]:
        """Return the votes in sending order. The list is empty if the table was closed without keeping them."""
        return self.votes if self.over else [cast(Vote, envelope.message) for envelope in self.envelopes]

    def end(self, keep: bool) -> None:
        """Close this vote table, and free the memory of its arrival times.

        The table still remembers whether each vote reached each receiver. It keeps the vote messages only if `keep` is
        true.
        """
        votes = self.all_votes() if keep else []
        self._arrived = np.packbits(self.due_ns[:, : len(self.places)] < LOST, axis=1)
        self.due_ns, self._in_step = self.due_ns[:0].copy(), self._in_step[:0].copy()
        self.votes = votes
        self.envelopes.clear()
        self.called.clear()
