"""The state machine of every fetch of missing data: which peer to ask, when, and for how many bytes.

1. A fetch has at most one open request. Only the asked peer's answer to that request, or its timeout, closes it. The
   caller may use any other data that arrives, but that never moves a deadline or a turn.
2. Peers take turns in a fixed cyclic order. A turn ends with a timeout, with an answer that is smaller than requested,
   or with the first answer after `Timing.turn_ns`.
3. If a fetch meets another one for the same data, the older one goes on.
4. A peer without the data stays silent, and after a partition most peers may lack it. So after each silent turn the
   fetch returns to one of the peers that named the data, to each in turn. A return ends after one timeout, whatever
   that peer sends, and the cyclic order then goes on where it was. Autobahn's fetches make no such returns.

So whatever they send, f Byzantine peers keep a fetch from an honest peer for at most f times `Timing.liar_ns`. Each
honest peer without the data adds two timeouts. If an honest peer has named the data, at most f + 1 of those come first.

A replica does not know how busy its links are, and answers share their queues with votes. A turn therefore begins with
a small request. The next is twice as large while round trips grow by less than `Timing.queueing_ns`, and half as large
otherwise: the idea of LEDBAT (RFC 6817). `consensus/fetching.py` limits what the other side serves.

A protocol keeps one `Fetcher` for each gap, and one timer:

    fetcher = Fetcher.among(seat, source, due_ns)         # data is missing; set the timer to `fetcher.due_ns`
    Send(fetcher.ask(now_ns, key, named_by), ...)         # when it is due: request `key`, up to `fetcher.max_bytes`
    fetcher.answered(sender, now_ns, size_bytes, key)     # for every answer; if True, the next request is due

It drops the fetcher when the gap is closed, or when the fetcher is `exhausted`. `ChainReplica` does this for blocks.
"""

from collections.abc import Collection, Sequence
from copy import copy
from typing import Final, NamedTuple

from quorbit.consensus.messages import MIN_ANSWER_BYTES, Block, body_of
from quorbit.consensus.replica import Seat
from quorbit.consensus.types import ReplicaId

MAX_ANSWER_BYTES: Final = 8_000_000
"""The upper limit on the size of an answer, regardless of the size requested."""
HEADER_BYTES: Final = 64
"""The approximate size of a block without its transactions."""
ROUNDS: Final = 3
"""Number of times that each peer is asked in vain before a fetch is exhausted. All may have pruned the data."""
BACKOFF_DELTAS: Final = 8
"""The longest timeout that retries alone lead to, in multiples of Δ."""
TURN_DELTAS: Final = 32
"""Limit on one peer's turn (consecutive requests to that peer) and on any timeout, in multiples of Δ."""


def block_bytes(block: Block) -> int:
    """Return the size of `block` in bytes, with header and body. Answers to fetches are limited by this size."""
    return HEADER_BYTES + block.payload.size_bytes + len(body_of(block))


class Timing(NamedTuple):
    """The time constants of a fetch."""

    timeout_ns: int
    """The shortest timeout. It grows to twice a recent round trip."""
    backoff_ns: int
    """The timeout doubles whenever it expires, up to this."""
    turn_ns: int
    """The time after which a peer gets no further request in its turn. No timeout is longer."""
    queueing_ns: int
    """The growth of the round trip that makes requests smaller."""

    @classmethod
    def of(cls, delta_ns: int) -> Timing:
        """Return the constants for replicas with the delay bound `delta_ns`."""
        return cls(2 * delta_ns, BACKOFF_DELTAS * delta_ns, TURN_DELTAS * delta_ns, delta_ns // 4)

    @property
    def liar_ns(self) -> int:
        """The longest that one peer can hold a fetch: a whole turn, and the timeout of its last request."""
        return 2 * self.turn_ns


class _Return(NamedTuple):
    """A short turn outside the cyclic order, for a peer that has named the data."""

    silent_peer: ReplicaId
    """The peer after which the cyclic order goes on."""
    ends_ns: int


class Fetcher:
    """One fetch of missing data, which may take many requests."""

    __slots__ = (
        "_asked_ns",
        "_fastest_ns",
        "_heard",
        "_late",
        "_me",
        "_return",
        "_returned_to",
        "_timeout_ns",
        "_timing",
        "_turn_ends_ns",
        "begun_ns",
        "due_ns",
        "has_asked",
        "key",
        "max_bytes",
        "peer",
        "peers",
        "unanswered",
    )

    def __init__(self, me: ReplicaId, peers: Sequence[int], first: ReplicaId, due_ns: int, timing: Timing) -> None:
        """Begin a fetch whose first request goes to the peer `first` at `due_ns`. The rotation skips `me`."""
        self.peers = peers
        """The order of the turns. The caller may replace it when the set of useful peers changes."""
        self.peer = first
        """The peer whose turn it is."""
        self.due_ns = due_ns
        """The time at which to call `ask`: the open request's deadline, if there is one."""
        self.begun_ns = due_ns
        self.has_asked = False
        self.max_bytes = MIN_ANSWER_BYTES
        """The size to request. Read it after `ask`."""
        self.unanswered = 0
        """Requests since the last answer, without returns. Resetting it postpones `exhausted`, and nothing else."""
        self._me, self._timing, self._timeout_ns = me, timing, timing.timeout_ns
        self._asked_ns: int | None = None
        self.key: object = None
        """What the latest request was for."""
        self._late: dict[ReplicaId, int] = {}
        """For each peer that has missed a deadline since the last answer, the time of the first such request."""
        self._turn_ends_ns: int | None = None
        self._fastest_ns = timing.turn_ns
        """The shortest round trip of this turn."""
        self._heard = False
        """True if the peer has answered in this turn."""
        self._return: _Return | None = None
        self._returned_to: frozenset[ReplicaId] = frozenset()
        """The peers that get no further return until all others that named the data have had one."""
        if first == me:
            self.pass_turn()

    @classmethod
    def among(cls, seat: Seat, first: ReplicaId, due_ns: int) -> Fetcher:
        """Begin a fetch from the other replicas of the seat's committee."""
        return cls(seat.me, range(seat.committee.n), first, due_ns, Timing.of(seat.delta_ns))

    @property
    def in_flight(self) -> bool:
        """True while a request is open."""
        return self._asked_ns is not None

    @property
    def exhausted(self) -> bool:
        """True if every peer has been asked `ROUNDS` times without an answer."""
        return self.unanswered >= ROUNDS * len(self.peers)

    def older(self, other: Fetcher) -> Fetcher:
        """Return the fetch that goes on when two meet, which is this one if they began together."""
        # Otherwise a peer could restart the rotation for ever, by opening a new gap just before it closes the last.
        return other if other.begun_ns < self.begun_ns else self

    def fork(self) -> Fetcher:
        """Return a copy that goes on independently, for a gap that has turned out to be several."""
        other = copy(self)
        other._late = dict(self._late)
        return other

    def ask(self, now_ns: int, key: object = None, named_by: Collection[ReplicaId] = ()) -> ReplicaId:
        """Open a request, and return the peer to send it to. A request that is still open counts as timed out.

        `key` names what is requested, so that `answered` can tell the answer from a duplicate of an earlier one.
        `named_by` has the peers that referred to the data, and so should have it.
        """
        if self._asked_ns is not None:
            self._late.setdefault(self.peer, self._asked_ns)
            self._timeout_ns = max(self._timeout_ns, min(2 * self._timeout_ns, self._timing.backoff_ns))
            self._end_turn_at_timeout(now_ns, named_by)
        if self._turn_ends_ns is None:
            self._turn_ends_ns = now_ns + self._timing.turn_ns
        self._asked_ns, self.key, self.due_ns = now_ns, key, now_ns + self._timeout_ns
        self.has_asked = True
        if self._return is None:
            self.unanswered += 1
        else:
            self.due_ns = min(self.due_ns, self._return.ends_ns)
        return self.peer

    def _end_turn_at_timeout(self, now_ns: int, named_by: Collection[ReplicaId]) -> None:
        silent_peer = self.peer
        may_lack_data = not self._heard and self._return is None and silent_peer not in named_by
        self.pass_turn()
        sources = [peer for peer in named_by if peer != self._me]
        if not may_lack_data or not sources:
            return
        if self._returned_to.issuperset(sources):
            self._returned_to = frozenset()
        self.peer = next(peer for peer in sources if peer not in self._returned_to)
        self._returned_to |= {self.peer}
        self._return = _Return(silent_peer, now_ns + self._timeout_ns)
        self._turn_ends_ns = now_ns + self._timeout_ns // 2  # which leaves time for the last answer

    def answered(
        self, peer: ReplicaId, now_ns: int, size_bytes: int, key: object = None, *, complete: bool = False
    ) -> bool:
        """Return True if this answer closes the open request, which makes the next request due at once.

        Call this even if the answer's data has arrived otherwise meanwhile. Set `complete` if the peer could not have
        sent more than `size_bytes`.
        """
        if self._asked_ns is None or peer != self.peer or key != self.key:
            if peer in self._late:
                # Later requests must wait longer, or every answer of a slow link would come too late.
                self._timeout_ns = self._timeout_after(now_ns - self._late.pop(peer), self._timeout_ns)
            return False
        round_trip_ns, timing = now_ns - self._asked_ns, self._timing
        # Blocks differ in size, so one quick answer says little about the next: the timeout falls slowly.
        self._timeout_ns = self._timeout_after(round_trip_ns, self._timeout_ns * 7 // 8)
        self._asked_ns, self.due_ns, self.unanswered = None, now_ns, 0
        self._late.clear()
        self._heard = True
        if (complete or size_bytes >= self.max_bytes) and now_ns < (self._turn_ends_ns or 0):
            self._fastest_ns = min(self._fastest_ns, round_trip_ns)
            queued = round_trip_ns > min(self._fastest_ns + timing.queueing_ns, timing.timeout_ns)
            used = min(size_bytes, self.max_bytes)
            self.max_bytes = min(max(used // 2 if queued else 2 * used, MIN_ANSWER_BYTES), MAX_ANSWER_BYTES)
        else:
            self.pass_turn()
        return True

    def _timeout_after(self, round_trip_ns: int, at_least_ns: int) -> int:
        return min(max(2 * round_trip_ns, at_least_ns, self._timing.timeout_ns), self._timing.turn_ns)

    def pass_turn(self) -> None:
        """Give the turn to the next peer. Call it between requests to skip a peer that cannot have the data."""
        peers = self.peers
        last = self.peer if self._return is None else self._return.silent_peer
        self._return, self._heard = None, False
        at = peers.index(last) + 1 if last in peers else 0
        at += peers[at % len(peers)] == self._me
        self.peer = ReplicaId(peers[at % len(peers)])
        self.max_bytes, self._fastest_ns, self._turn_ends_ns = MIN_ANSWER_BYTES, self._timing.turn_ns, None
