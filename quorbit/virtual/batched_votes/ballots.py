"""Large committees: votes that complete no quorum are counted together instead of being brought one by one.

Where all vote to all, a phase has n² votes, and each replica acts on one of them: the one that completes its quorum.
When a vote leaves, all its arrivals are known, and become a column of a table. Two things follow from it:

- *Which replica to wake, and when* (`poll.py`). Votes are counted by the millisecond in which they are due. When a
  millisecond begins in which a replica may get its quorum, its row tells which vote completes that, and its host gets
  this vote in the ordinary way. A vote that is sent later and arrives earlier moves the moment forward, so no least
  delay is assumed. One vote too many does a replica no harm; it must only get the one that counts.
- *What the others cost.* Only a replica's own events look at its CPU. Before each of them it catches up with the votes
  that have come since the last one (`cpu.py`).

So a run has the same digest and the same result as without all this, but for the number of signatures really verified:
those of honest replicas are only where a certificate carries them. Votes come as events to replicas that crash or are
Byzantine, and from Byzantine replicas; so do those that are said again.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import compress
from typing import Final

import numpy as np

from quorbit.consensus.messages import QuorumCertificate, Vote
from quorbit.consensus.tally import Ballot, MakeBallots, MakeTally, Tally, brought_one_by_one
from quorbit.consensus.types import BlockId, ReplicaId
from quorbit.network.arrays import BoolArray, IntArray
from quorbit.network.clock import Actions, Cargo, KeptAction, VirtualClock
from quorbit.network.delivery.channel import Channel
from quorbit.network.delivery.forwarding import Count, Direct
from quorbit.network.delivery.meter import Meter
from quorbit.node.cpu import SIGNATURE_CACHE_SIZE, Cpu, Processor
from quorbit.node.wire import Envelope
from quorbit.virtual.batched_votes.cpu import BatchedCpu
from quorbit.virtual.batched_votes.poll import LOST, STEP_NS, Moment, Poll, Slot
from quorbit.world.features import Feature

_KEPT: Final = 128
"""Number of polls of which it is known who has voted. In older ones no replica waits for a quorum any more."""
_ANY: Final = BlockId(b"any")
"""Stands for all blocks, where votes are counted whatever they are for."""
_NO_MORE: Final = 2**63 - 1
"""Stands for the next quorum where there is none."""

SUPPORTS: Final = frozenset(
    {
        *(Feature.ROUTED_DELAYS, Feature.RANDOM_DELAYS, Feature.INTERNET, Feature.ACCESS_JITTER, Feature.MESSAGE_LOSS),
        *(Feature.CLIENTS, Feature.SIGNATURE_TIME, Feature.PAYLOAD_TIME, Feature.RECENT_VOTERS),
        *(Feature.CRASHES, Feature.NETWORK_FAULTS, Feature.BYZANTINE, Feature.TRANSPORT, Feature.LANES),
    }
)


class Ballots:
    """All polls of a run."""

    def __init__(self, clock: VirtualClock, n: int, cpu: Cpu, apart: frozenset[int], faulty: frozenset[int]) -> None:
        """Those `apart`, who crash or are Byzantine, get every vote as an event; all get those of the `faulty` so."""
        self.clock = clock
        self.cpu = cpu
        self.members = [ReplicaId(i) for i in range(n)]
        self.open: list[Poll] = []
        """The polls with votes under way, or whose signatures somebody may remember."""
        self.bringing = False
        """True while a host gets a vote of the table."""
        self._faulty = faulty
        self._apart = np.isin(np.arange(n), list(apart | faulty))
        self._tallies: list[CountedTally] = []
        self._quorums: list[int] = []
        self._stakes: Sequence[int] | None = None
        """The number of votes of each replica, as tallies and ballots are told; None if each has one."""
        self._alike = True
        """False if they are told different ones. Then all votes are brought."""
        self._counted: Callable[[Vote], bool] | None = None
        """Says which votes are counted, whatever they are for; None if votes for each block are counted alone."""
        self._waiting: dict[Slot, list[CountedBallot]] = {}
        """Ballots that began with a vote that is not in the table."""
        self._processors: list[BatchedCpu] = []
        self._polls: dict[Slot, Poll] = {}
        self._signed: dict[bytes, tuple[Poll, int]] = {}
        """The counted vote with each signature, by poll and number."""
        self._counted_in: dict[Envelope, list[tuple[Poll, IntArray]]] = {}
        self._serial = 0
        self._ticking = False

    @property
    def now(self) -> Moment:
        """The moment of the event at hand."""
        return self.clock.now_ns, self.clock.turn

    # What replicas and hosts are given

    def tally(self, me: int) -> MakeTally:
        """See `Seat.tally`."""
        return Tally if self._apart[me] else partial(self._tally, me)

    def _tally(self, me: int, quorum: int, stakes: Sequence[int] | None = None) -> Tally:
        self._count_by(stakes)
        if quorum not in self._quorums:
            self._quorums = sorted([*self._quorums, quorum])
        self._tallies.append(CountedTally(self, me, quorum, stakes))
        return self._tallies[-1]

    def ballots(self, me: int) -> MakeBallots:
        """See `Seat.ballots`."""
        return brought_one_by_one if self._apart[me] else partial(self._make_ballots, me)

    def _make_ballots(
        self, me: int, quorum: int, counted: Callable[[Vote], bool], stakes: Sequence[int] | None = None
    ) -> Callable[[Vote], Ballot]:
        self._count_by(stakes)
        self._quorums, self._counted = [quorum], counted

        def make(vote: Vote) -> Ballot:
            if not counted(vote):
                return Ballot(stakes=stakes)
            ballot = CountedBallot(self, me, quorum, self._slot(vote), stakes)
            if self.poll(ballot.slot) is None:
                self._waiting.setdefault(ballot.slot, []).append(ballot)
            return ballot

        return make

    def _count_by(self, stakes: Sequence[int] | None) -> None:
        if not self._quorums:
            self._stakes = stakes
        self._alike = self._alike and (stakes is self._stakes or stakes == self._stakes)

    @property
    def used(self) -> bool:
        """True if any vote was counted here; in many protocols none is."""
        return self._serial > 0

    def _slot(self, vote: Vote) -> Slot:
        return vote.phase, vote.view, vote.height, vote.block if self._counted is None else _ANY

    def processor(self, me: int) -> Processor:
        """The CPU of a replica."""
        if self._apart[me] or not self.cpu.takes_time:
            return Processor(self.cpu)
        self._processors.append(BatchedCpu(self, me))
        return self._processors[-1]

    # Votes leave

    def take(self, envelope: object, targets: IntArray, due_ns: IntArray, actions: Sequence[KeptAction]) -> bool:
        """Take over a parcel, if it is a vote that can be counted; returns whether it is."""
        if type(envelope) is not Envelope or envelope.to is not None:
            return False
        vote = envelope.message
        if type(vote) is not Vote or not self._quorums or not self._alike or envelope.sender in self._faulty:
            return False
        if self._counted is not None and not self._counted(vote):
            return False
        slot = self._slot(vote)
        poll = self._polls.get(slot) or self._open(slot)
        if poll.over or envelope.sender in poll.number or envelope.sender in poll.alone:
            return False
        arrives = due_ns >= 0
        if not arrives.all():
            targets, due_ns = targets[arrives], due_ns[arrives]
        if not len(targets) or due_ns.max() - poll.begin_ns >= LOST:
            poll.alone.add(envelope.sender)
            return False
        place = self.clock.reserve(len(self.members))
        apart = self._apart[targets]
        if apart.any():
            for receiver, at_ns in zip(targets[apart].tolist(), due_ns[apart].tolist(), strict=True):
                self.clock.at_place(at_ns, place + receiver, actions[receiver], envelope, delivers=True)
            targets, due_ns = targets[~apart], due_ns[~apart]
            if not len(targets):
                return True
        self._actions = actions
        self._signed[vote.signature] = poll, len(poll.places)
        self._serial += 1
        self.clock.aside += len(targets)
        self._wake(poll, poll.go_on(self.clock.now_ns))
        self._wake(poll, poll.enter(envelope, targets, due_ns - poll.begin_ns, place, self._serial))
        if not self._ticking:
            self._ticking = True
            self.clock.before((self.clock.now_ns // STEP_NS + 1) * STEP_NS, self._tick)
        return True

    def poll(self, slot: Slot) -> Poll | None:
        """The votes for one thing; None if none are counted."""
        return self._polls.get(slot)

    def _open(self, slot: Slot) -> Poll:
        self._close()
        stakes = None if self._stakes is None else np.array(self._stakes, np.int64)
        poll = self._polls[slot] = Poll(len(self.members), self.clock.now_ns, self._quorums[0], stakes)
        for tally in self._tallies:
            for sender in tally.brought(slot):
                poll.note(tally.me, sender)
        for ballot in self._waiting.pop(slot, ()):
            for sender in ballot.votes:
                poll.note(ballot.me, sender)
        for receiver in np.flatnonzero(poll.ahead >= poll.quorum).tolist():
            self.go_on(poll, receiver, int(poll.ahead[receiver]))
        self.open.append(poll)
        return poll

    def _close(self) -> None:
        """End the polls whose votes have all come, once their signatures are forgotten or there are too many."""
        now_ns, most = self.clock.now_ns, 4 + 4 * SIGNATURE_CACHE_SIZE // len(self.members)
        for poll in [poll for poll in self.open if poll.last_ns < now_ns]:
            behind = [each for each in self._processors if each.needs(poll)]
            if behind and len(self.open) <= most:
                continue
            for processor in behind:
                processor.part_with(poll)
            for sender in poll.number:
                del self._signed[poll.signatures[sender]]
            self._counted_in.clear()
            self.clock.aside -= poll.copies
            self.clock.delivered += poll.copies
            poll.end(keep=self._counted is not None)
            self.open.remove(poll)
        if len(self._polls) > _KEPT:
            oldest = next(iter(self._polls))
            if self._polls[oldest].over:
                del self._polls[oldest]

    # Votes complete a quorum

    def recount(self, poll: Poll, receiver: int, sender: ReplicaId, votes: int) -> None:
        """Note that a vote came as an event, and that there are so many now: another one may complete a quorum."""
        poll.note(receiver, sender)
        if votes >= poll.quorum[receiver]:
            self._pass(poll, receiver, votes)
        if poll.ahead[receiver] >= poll.quorum[receiver]:
            self._wake(poll, (receiver,))

    def _tick(self, _: None, now_ns: int) -> None:
        waiting = [poll for poll in self.open if poll.last_ns >= now_ns and poll.quorum.min() < _NO_MORE]
        for poll in waiting:
            self._wake(poll, poll.go_on(now_ns))
        self._ticking = bool(waiting)
        if waiting:
            self.clock.before(now_ns + STEP_NS, self._tick)

    def _wake(self, poll: Poll, receivers: Iterable[int]) -> None:
        """Have the vote that completes the quorum brought to each of these, if it is known which one that is."""
        for receiver in map(int, () if poll.over else receivers):
            number = poll.completing(receiver)
            if number is None:
                continue
            after_ns, place = int(poll.due_ns[receiver, number]), poll.places[number] + receiver
            poll.waking_ns[receiver], poll.waking[receiver] = after_ns, number
            if place not in poll.called:
                poll.called.add(place)
                self.clock.at_place(poll.begin_ns + after_ns, place, self._bring, (poll, number, receiver))

    def _bring(self, copy: tuple[Poll, int, int], due_ns: int) -> None:
        poll, number, receiver = copy
        while poll.waking[receiver] == number:  # by stake, one vote may complete several quorums
            self._pass(poll, receiver, int(poll.quorum[receiver]))
        self.bringing = True
        self._actions[receiver](poll.envelopes[number], due_ns)
        self.bringing = False

    def _pass(self, poll: Poll, receiver: int, votes: int) -> None:
        """Wait for the next quorum that is larger than so many votes."""
        following = bisect_right(self._quorums, votes)
        more = following < len(self._quorums)
        self._wait_for(poll, receiver, self._quorums[following] if more else _NO_MORE)

    def _wait_for(self, poll: Poll, receiver: int, quorum: int) -> None:
        more = quorum < _NO_MORE
        poll.quorum[receiver] = quorum
        poll.waking_ns[receiver], poll.waking[receiver] = LOST if more else 0, -1
        if poll.ahead[receiver] >= poll.quorum[receiver]:
            self._wake(poll, (receiver,))

    def go_on(self, poll: Poll, receiver: int, votes: int) -> None:
        """Bring the next vote after so many, whatever it completes."""
        self._wait_for(poll, receiver, votes + 1)

    # Signatures

    def counted_in(self, envelope: Envelope) -> list[tuple[Poll, IntArray]]:
        """The counted votes whose signatures a message carries: their numbers, by poll."""
        found = self._counted_in.get(envelope)
        if found is None:
            numbers: dict[Poll, list[int]] = {}
            for signature in envelope.signatures & self._signed.keys():
                poll, number = self._signed[signature]
                numbers.setdefault(poll, []).append(number)
            found = [(poll, np.array(sorted(each))) for poll, each in numbers.items()]
            if len(self._counted_in) > 4 * len(self.members):
                self._counted_in.clear()
            self._counted_in[envelope] = found
        return found

    def settle(self) -> None:
        """Count what has been delivered until now, where the run ends."""
        for poll in self.open:
            come = sum(int(np.count_nonzero(poll.come(member, self.now))) for member in self.members)
            self.clock.aside -= come
            self.clock.delivered += come


class CountedTally(Tally):
    """The votes that one replica has got, most of which are only in the table."""

    def __init__(self, ballots: Ballots, me: int, quorum: int, stakes: Sequence[int] | None) -> None:
        super().__init__(quorum, stakes)
        self.me = me
        self._ballots = ballots

    def brought(self, slot: Slot) -> Iterable[ReplicaId]:
        """Those whose votes came as events."""
        return self._votes.get(slot, ())

    def add(self, sender: ReplicaId, vote: Vote) -> QuorumCertificate | None:
        """See `Tally.add`. It gets one's own vote, those that came as events, and those that complete a quorum."""
        slot = (vote.phase, vote.view, vote.height, vote.block)
        poll = self._ballots.poll(slot)
        if poll is None:
            return super().add(sender, vote)
        brought = self._votes.setdefault(slot, {})
        if sender in brought:
            return None
        now = self._ballots.now
        come, number = poll.come(self.me, now), poll.number.get(sender)
        if number is None or not come[number]:
            brought[sender] = vote.signature
            votes = self._count_all(poll, come, brought)
            self._ballots.recount(poll, self.me, sender, votes)
        elif poll.over or poll.places[number] + self.me != now[1]:
            return None  # said again
        else:
            votes = self._count_all(poll, come, brought)
        completes = votes - poll.stake(sender) < self._quorum <= votes
        return self._certificate(vote, poll, come, brought) if completes else None

    def _count_all(self, poll: Poll, come: BoolArray, brought: Iterable[ReplicaId]) -> int:
        """The number of votes that have come in either way."""
        numbers = ((sender, poll.number.get(sender)) for sender in brought)
        alone = sum(poll.stake(sender) for sender, number in numbers if number is None or not come[number])
        return poll.count(come) + alone

    def _certificate(
        self, vote: Vote, poll: Poll, come: BoolArray, brought: dict[ReplicaId, bytes]
    ) -> QuorumCertificate:
        signed = np.zeros(len(poll.signatures), np.bool_)
        signed[poll.senders[: len(come)][come]] = True
        signed[list(brought)] = True
        chosen = signed.tobytes()
        signers, signatures = tuple(compress(self._ballots.members, chosen)), tuple(compress(poll.signatures, chosen))
        if any(signature != poll.signatures[sender] for sender, signature in brought.items()):
            signatures = tuple((dict(zip(signers, signatures, strict=True)) | brought).values())
        return QuorumCertificate(vote.view, signers, signatures, vote.phase, vote.height, vote.block)


class CountedBallot(Ballot):
    """The votes of one phase of one view that a replica has got. It takes those of the table in when it is asked."""

    __slots__ = ("_ballots", "_quorum", "me", "slot")

    def __init__(self, ballots: Ballots, me: int, quorum: int, slot: Slot, stakes: Sequence[int] | None) -> None:
        super().__init__(stakes=stakes)
        self.me = me
        self.slot = slot
        self._ballots = ballots
        self._quorum = quorum

    def add(self, sender: ReplicaId, vote: Vote) -> int:
        """See `Ballot.add`."""
        poll = self._ballots.poll(self.slot)
        if poll is None:
            return super().add(sender, vote)
        now, number = self._ballots.now, poll.number.get(sender)
        itself = number is not None and not poll.over and poll.places[number] + self.me == now[1]
        self._take_in(poll, (now[0], now[1] - 1))
        count = super().add(sender, vote)
        if not itself and count:
            self._ballots.recount(poll, self.me, sender, sum(self.count.values()))
        votes = sum(self.count.values())
        if votes >= self._quorum > max(self.count.values()) and not poll.over:
            self._ballots.go_on(poll, self.me, votes)
        return count

    def all_votes(self) -> dict[ReplicaId, Vote]:
        """See `Ballot.all_votes`."""
        poll = self._ballots.poll(self.slot)
        if poll is not None:
            self._take_in(poll, self._ballots.now)
        return self.votes

    def _take_in(self, poll: Poll, by: Moment) -> None:
        for vote, sender in compress(zip(poll.all_votes(), poll.number, strict=True), poll.come(self.me, by)):
            super().add(sender, vote)


class CountingDirect(Direct):
    """Carries votes of all to all into the table of `ballots`, and everything else in the ordinary way."""

    def __init__(
        self, ballots: Ballots, clock: VirtualClock, channel: Channel, count: Count | None, meter: Meter
    ) -> None:
        super().__init__(clock, channel, count, meter)
        self._ballots = ballots

    def _bring(self, targets: IntArray, due_ns: IntArray, parcel: Cargo, actions: Actions[Cargo]) -> None:
        if not self._ballots.take(parcel, targets, due_ns, actions):
            super()._bring(targets, due_ns, parcel, actions)
