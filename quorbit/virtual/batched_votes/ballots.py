"""Batched votes: speeds up large committees by scheduling an event only for the vote that completes a replica's quorum.

An all-to-all phase has n² vote deliveries, but each replica acts on only one of them. All arrival times of a vote are
known when it is sent. They are stored in a table, called a `Poll`, which serves two purposes:

- *Finding the vote that completes a quorum* (`vote_table.py`). Arrivals are counted per millisecond. When a replica may
  reach its quorum in the coming millisecond, the completing vote is looked up and scheduled. If a vote sent later
  arrives sooner, an earlier delivery is scheduled too. Delivering an extra vote is harmless. No minimum delay is
  assumed.
- *Charging CPU time for the other votes* (`cpu.py`). A replica's CPU affects only that replica's own events. Before
  each event, the CPU is charged for the votes that have arrived since the previous event.

The trace hash and the result are identical to those of an event-by-event simulation, with one exception: fewer
signatures are actually verified. An honest replica's signature is verified only if a certificate carries it.

A vote is still delivered as an event if it is a repeat, if its sender is Byzantine, or if its receiver crashes or is
Byzantine. So is a copy that crosses the links of the `full` model one by one, since its arrival time is not known.
"""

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
from quorbit.network.cache import Cache
from quorbit.network.clock import Actions, KeptAction, VirtualClock
from quorbit.network.delivery.channel import Channel
from quorbit.network.delivery.forwarding import Count, Direct
from quorbit.network.delivery.meter import Meter
from quorbit.node.cpu import SIGNATURE_CACHE_SIZE, Cpu
from quorbit.node.host import Host
from quorbit.node.wire import Envelope
from quorbit.scenario.features import Feature
from quorbit.virtual.batched_votes.cpu import BatchedCpu
from quorbit.virtual.batched_votes.vote_table import LOST, STEP_NS, Moment, Poll, Slot

_POLLS_KEPT: Final = 128
"""Number of recent polls whose voters are kept. No replica still waits for a quorum in an older poll."""
_ANY: Final = BlockId(b"any")
"""Wildcard block id, used when a poll counts the votes for all blocks together."""
_NO_MORE: Final = 2**63 - 1
"""Sentinel quorum size for a replica that waits for no further quorum."""
_MOST_UNFORESEEN: Final = 0.1
"""Batching pauses while recent copies without a known arrival time exceed this share of a phase. The event of each such
copy must read the table, which costs about ten times what batching saves on another."""

SUPPORTS: Final = frozenset(
    {
        *(Feature.ROUTED_DELAYS, Feature.RANDOM_DELAYS, Feature.INTERNET, Feature.ACCESS_JITTER, Feature.MESSAGE_LOSS),
        *(Feature.CLIENTS, Feature.SIGNATURE_TIME, Feature.PAYLOAD_TIME, Feature.RECENT_VOTERS),
        Feature.KEPT_LEADER,
        *(Feature.CRASHES, Feature.NETWORK_FAULTS, Feature.BLACKHOLES, Feature.BYZANTINE),
        *(Feature.TRANSPORT, Feature.LANES, Feature.FULL_NETWORK, Feature.WINDOW, Feature.BLOCK_COUNT),
    }
)


class Ballots:
    """Stores a run's votes in tables of arrival times, and schedules events only for votes that complete a quorum."""

    def __init__(self, clock: VirtualClock, n: int, cpu: Cpu, apart: frozenset[int], faulty: frozenset[int]) -> None:
        """Prepare to count the votes of `n` replicas in arrays, instead of delivering each vote as an event.

        `apart` has the replicas that crash during the run, and `faulty` has the Byzantine ones. Both kinds still
        receive their votes one by one.
        """
        # Votes sent by `faulty` replicas are never batched.
        self.clock = clock
        self.cpu = cpu
        self.members = [ReplicaId(i) for i in range(n)]
        self.hosts: Sequence[Host] = ()
        """The replicas' hosts. They must be set before any replica starts."""
        self.open: list[Poll] = []
        """The polls that have votes in flight, or whose signatures may still be in a CPU's signature cache."""
        self.bringing = False
        """True while a batched vote is being delivered to a host."""
        self._faulty = faulty
        self._unbatched = np.isin(np.arange(n), list(apart | faulty))
        self._tallies: list[CountedTally] = []
        self._quorums: list[int] = []
        self._stakes: Sequence[int] | None = None
        """Each replica's voting weight, as given to tallies and ballots; None if each has one vote."""
        self._same_stakes = True
        """False if tallies were given different stakes. Every vote is then delivered as an event."""
        self._counted: Callable[[Vote], bool] | None = None
        """Predicate for the votes that are batched regardless of their block; None if each block has its own poll."""
        self._waiting: dict[Slot, list[CountedBallot]] = {}
        """Ballots that were started by an unbatched vote before their poll existed, by slot."""
        self._processors: list[BatchedCpu] = []
        self._polls: dict[Slot, Poll] = {}
        self._unpolled: Cache[Slot, None] = Cache(limit=_POLLS_KEPT)
        """The slots whose votes are all delivered as events."""
        self._unforeseen = 0.0
        """The number of copies of recent votes without a known arrival time. Each new slot halves it."""
        self._signed: dict[bytes, tuple[Poll, int]] = {}
        """Maps the signature of each batched vote to its poll and its number in that poll."""
        self._counted_in: dict[Envelope, list[tuple[Poll, IntArray]]] = {}
        self._serial = 0
        self._ticking = False

    @property
    def now(self) -> Moment:
        """The current event's time, and its position among the events of that instant."""
        return self.clock.now_ns, self.clock.turn

    # Factories for replicas and hosts

    def tally(self, me: int) -> MakeTally:
        """Return the factory with which replica `me` creates a `Tally`, which collects votes into certificates."""
        # The tallies also count batched votes, unless the replica crashes or is Byzantine. Such replicas receive every
        # vote as an event.
        return Tally if self._unbatched[me] else partial(self._tally, me)

    def _tally(self, me: int, quorum: int, stakes: Sequence[int] | None = None) -> Tally:
        self._count_by(stakes)
        if quorum not in self._quorums:
            self._quorums = sorted([*self._quorums, quorum])
        self._tallies.append(CountedTally(self, me, quorum, stakes))
        return self._tallies[-1]

    def ballots(self, me: int) -> MakeBallots:
        """Return the factory with which replica `me` creates a vote counter (`Ballot`) for each phase of each view."""
        # The ballots also count batched votes, unless the replica crashes or is Byzantine. Such replicas receive every
        # vote as an event.
        return brought_one_by_one if self._unbatched[me] else partial(self._make_ballots, me)

    def _make_ballots(
        self, me: int, quorum: int, counted: Callable[[Vote], bool], stakes: Sequence[int] | None = None
    ) -> Callable[[Vote], Ballot]:
        self._count_by(stakes)
        self._quorums, self._counted = [quorum], counted

        def make(vote: Vote) -> Ballot:
            if not counted(vote):
                return Ballot(stakes=stakes)
            ballot = CountedBallot(self, me, quorum, self._slot(vote), stakes)
            if self.poll(ballot.slot) is None and ballot.slot not in self._unpolled:
                self._waiting.setdefault(ballot.slot, []).append(ballot)
            return ballot

        return make

    def _count_by(self, stakes: Sequence[int] | None) -> None:
        if not self._quorums:
            self._stakes = stakes
            self._replace_processors()
        self._same_stakes = self._same_stakes and (stakes is self._stakes or stakes == self._stakes)

    def _replace_processors(self) -> None:
        """Give the replicas a CPU model that includes the time to verify votes which are counted in bulk."""
        # That model slows down every event, so it is installed only once the protocol asks for batching.
        for host in self.hosts if self.cpu.takes_time else ():
            if not self._unbatched[host.me]:
                self._processors.append(BatchedCpu(self, host.me, host.processor))
                host.replace_processor(self._processors[-1])

    @property
    def used(self) -> bool:
        """True if at least one vote of this run has been batched instead of being delivered as separate events."""
        return self._serial > 0

    def _slot(self, vote: Vote) -> Slot:
        return vote.phase, vote.view, vote.height, vote.block if self._counted is None else _ANY

    # Sending votes

    def take(self, envelope: object, targets: IntArray, due_ns: IntArray, actions: Sequence[KeptAction]) -> bool:
        """Try to store a broadcast vote's arrival times in a table, to avoid scheduling each delivery.

        `due_ns` has the arrival time at each of `targets`. Returns False if the message `envelope` is not a vote that
        can be handled this way. The caller must then deliver it normally.
        """
        if type(envelope) is not Envelope or (slot := self._batched_slot(envelope)) is None:
            return False
        poll = self._poll_for(slot)
        if poll is None or poll.over or envelope.sender in poll.number or envelope.sender in poll.alone:
            return False
        arrives = due_ns >= 0
        if not arrives.all():
            targets, due_ns = targets[arrives], due_ns[arrives]
        if not len(targets) or due_ns.max() - poll.begin_ns >= LOST or not self._pays:
            poll.alone.add(envelope.sender)
            return False
        place = self.clock.reserve(len(self.members))
        apart = self._unbatched[targets]
        if apart.any():
            for receiver, at_ns in zip(targets[apart].tolist(), due_ns[apart].tolist(), strict=True):
                self.clock.at_place(at_ns, place + receiver, actions[receiver], envelope, delivers=True)
            targets, due_ns = targets[~apart], due_ns[~apart]
            if not len(targets):
                return True
        self._actions = actions
        self._signed[envelope.message.signature] = poll, len(poll.places)
        self._serial += 1
        self.clock.aside += len(targets)
        self._wake(poll, poll.go_on(self.clock.now_ns))
        self._wake(poll, poll.enter(envelope, targets, due_ns - poll.begin_ns, place, self._serial))
        if not self._ticking:
            self._ticking = True
            self.clock.before((self.clock.now_ns // STEP_NS + 1) * STEP_NS, self._tick)
        return True

    def note_unforeseen(self, envelope: object, copies: int) -> None:
        """Note that some `copies` of a broadcast have no known arrival time. Call `take` for the others first."""
        if type(envelope) is not Envelope or (slot := self._batched_slot(envelope)) is None:
            return
        poll = self._poll_for(slot)
        self._unforeseen += copies
        if poll is not None and envelope.sender not in poll.number:
            poll.alone.add(envelope.sender)

    def _batched_slot(self, envelope: Envelope) -> Slot | None:
        """Return the slot of a broadcast vote that may be batched; None for any other message."""
        vote = envelope.message
        if type(vote) is not Vote or envelope.to is not None or envelope.sender in self._faulty:
            return None
        if not self._quorums or not self._same_stakes or (self._counted is not None and not self._counted(vote)):
            return None
        return self._slot(vote)

    @property
    def _pays(self) -> bool:
        return self._unforeseen <= _MOST_UNFORESEEN * len(self.members) ** 2

    def _poll_for(self, slot: Slot) -> Poll | None:
        """Return the poll for `slot`, and open one if the slot is new, unless batching would not pay."""
        if slot in self._polls or slot in self._unpolled:
            return self._polls.get(slot)
        self._unforeseen /= 2
        if self._pays:
            return self._open(slot)
        self._close()
        self._waiting.pop(slot, None)
        self._unpolled.put(slot, None)
        return None

    def poll(self, slot: Slot) -> Poll | None:
        """Return the table of batched votes for `slot`, a (phase, view, height, block) tuple; None if there is none."""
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
        """Free the vote tables whose votes have all arrived."""
        # A table normally stays open while some replica's simulated CPU needs the signatures in it. If too many tables
        # are open, each such CPU gets a copy of the signatures instead.
        now_ns, most = self.clock.now_ns, 4 + 4 * SIGNATURE_CACHE_SIZE // len(self.members)
        for poll in [poll for poll in self.open if poll.last_ns < now_ns]:
            behind = [each for each in self._processors if each.needs(poll)]
            if behind and len(self.open) <= most:
                continue
            for processor in behind:
                processor.copy_signatures_from(poll)
            for sender in poll.number:
                del self._signed[poll.signatures[sender]]
            self._counted_in.clear()
            self.clock.aside -= poll.copies
            self.clock.delivered += poll.copies
            poll.end(keep=self._counted is not None)
            self.open.remove(poll)
        if len(self._polls) > _POLLS_KEPT:
            oldest = next(iter(self._polls))
            if self._polls[oldest].over:
                del self._polls[oldest]

    # Completing quorums

    def recount(self, poll: Poll, receiver: int, sender: ReplicaId, votes: int) -> None:
        """Update `poll` after a vote of `sender`, delivered individually, brought `receiver` a total of `votes`."""
        # The receiver may now reach its quorum sooner, so the event for reaching it is rescheduled.
        poll.note(receiver, sender)
        if votes >= poll.quorum[receiver]:
            self._advance_quorum(poll, receiver, votes)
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
        """For each of `receivers`, schedule the delivery of the one vote that completes its quorum.

        `poll` is the table of the votes' arrival times. A receiver is skipped if it will not reach a quorum in the
        current millisecond.
        """
        for receiver in map(int, () if poll.over else receivers):
            number = poll.find_completing_vote(receiver)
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
            self._advance_quorum(poll, receiver, int(poll.quorum[receiver]))
        self.bringing = True
        self._actions[receiver](poll.envelopes[number], due_ns)
        self.bringing = False

    def _advance_quorum(self, poll: Poll, receiver: int, votes: int) -> None:
        """Schedule the next notification of `receiver` for when its vote total reaches the protocol's next threshold.

        `votes` is its current total. `poll` is the table of the votes' arrival times.
        """
        # A protocol can have several quorum sizes. The receiver gets a delivery event only for a vote that completes
        # one.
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
        """Deliver the next vote to `receiver` individually, even if that vote completes no quorum.

        `votes` is its current vote total. `poll` is the table of the votes' arrival times.
        """
        self._wait_for(poll, receiver, votes + 1)

    # Signatures

    def counted_in(self, envelope: Envelope) -> list[tuple[Poll, IntArray]]:
        """Find the votes whose signatures appear in the message `envelope`, for example in a certificate.

        Only votes that are stored in vote tables are found. Returns (table, indices of the votes) pairs.
        """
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

    def count_unsettled(self) -> int:
        """Return the number of batched votes that have arrived, but that the clock still counts as in flight."""
        return sum(int(np.count_nonzero(poll.come(member, self.now))) for poll in self.open for member in self.members)

    def settle(self) -> None:
        """Count the batched votes that have arrived as deliveries. Call this once, when the run ends."""
        come = self.count_unsettled()
        self.clock.aside -= come
        self.clock.delivered += come


class CountedTally(Tally):
    """A replica's vote counter that also includes batched votes, which arrive without a delivery event."""

    def __init__(self, ballots: Ballots, me: int, quorum: int, stakes: Sequence[int] | None) -> None:
        super().__init__(quorum, stakes)
        self.me = me
        self._ballots = ballots

    def brought(self, slot: Slot) -> Iterable[ReplicaId]:
        """Return the replicas whose votes were delivered individually, instead of being counted in bulk.

        `slot` is the (phase, view, height, block) that the votes are for.
        """
        return self._votes.get(slot, ())

    def add(self, sender: ReplicaId, vote: Vote) -> QuorumCertificate | None:
        """Add a vote. Return a certificate if this vote completes the quorum, and None otherwise.

        The quorum also includes batched votes, which are read from a shared table instead of being added one by one.
        """
        # This method is called only for the replica's own votes, unbatched votes and votes that may complete a quorum.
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
            return None  # a repeated vote
        else:
            votes = self._count_all(poll, come, brought)
        completes = votes - poll.stake(sender) < self._quorum <= votes
        return self._certificate(vote, poll, come, brought) if completes else None

    def _count_all(self, poll: Poll, come: BoolArray, brought: Iterable[ReplicaId]) -> int:
        """Return the total weight of the votes that this replica has received, counting each sender once.

        The mask `come` selects the votes in the table `poll` that have arrived. `brought` lists the senders whose votes
        were delivered individually.
        """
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
    """A replica's collection of the votes for one phase of one view, including batched votes.

    Batched votes arrive without a delivery event. They are loaded from their table whenever this object is used.
    """

    __slots__ = ("_ballots", "_quorum", "me", "slot")

    def __init__(self, ballots: Ballots, me: int, quorum: int, slot: Slot, stakes: Sequence[int] | None) -> None:
        super().__init__(stakes=stakes)
        self.me = me
        self.slot = slot
        self._ballots = ballots
        self._quorum = quorum

    def add(self, sender: ReplicaId, vote: Vote) -> int:
        """Add `sender`'s vote, after loading the batched votes that arrived before it.

        Return the total weight of the votes for the same block, or 0 if the sender has already voted.
        """
        poll = self._ballots.poll(self.slot)
        if poll is None:
            return super().add(sender, vote)
        now, number = self._ballots.now, poll.number.get(sender)
        itself = number is not None and not poll.over and poll.places[number] + self.me == now[1]
        self._load_batched(poll, (now[0], now[1] - 1))
        count = super().add(sender, vote)
        if not itself and count:
            self._ballots.recount(poll, self.me, sender, sum(self.count.values()))
        votes = sum(self.count.values())
        if votes >= self._quorum > max(self.count.values()) and not poll.over:
            self._ballots.go_on(poll, self.me, votes)
        return count

    def all_votes(self) -> dict[ReplicaId, Vote]:
        """Return all votes received so far by sender, including batched votes."""
        poll = self._ballots.poll(self.slot)
        if poll is not None:
            self._load_batched(poll, self._ballots.now)
        return self.votes

    def _load_batched(self, poll: Poll, by: Moment) -> None:
        for vote, sender in compress(zip(poll.all_votes(), poll.number, strict=True), poll.come(self.me, by)):
            super().add(sender, vote)


class CountingDirect(Direct):
    """Delivers messages, but counts the broadcast votes that qualify in a table instead."""

    def __init__(
        self, ballots: Ballots, clock: VirtualClock, channel: Channel, count: Count | None, meter: Meter
    ) -> None:
        super().__init__(clock, channel, count, meter)
        self._ballots = ballots

    def note_unforeseen(self, parcel: object, copies: int) -> None:
        self._ballots.note_unforeseen(parcel, copies)

    def _bring[Cargo](self, targets: IntArray, due_ns: IntArray, parcel: Cargo, actions: Actions[Cargo]) -> None:
        if not self._ballots.take(parcel, targets, due_ns, actions):
            super()._bring(targets, due_ns, parcel, actions)
