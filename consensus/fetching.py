"""The limits on what a host serves to peers that fetch old data. A Byzantine peer does not wait for its answers.

- An `AnswerQuota` serves each peer twice the bytes that the replica stores, and beyond that one small answer per 2Δ.
- Where links have queues, a `RateLimit` serves each peer a share of the slowest link on the route to that peer. Links
  that the answer does not cross play no part.
"""

from collections.abc import Callable, Iterable

from quorbit.consensus.fetcher import MAX_ANSWER_BYTES
from quorbit.consensus.messages import MIN_ANSWER_BYTES
from quorbit.consensus.replica import RouteRate, Seat
from quorbit.consensus.types import ReplicaId

BURST_DELTAS = 4
"""The time in multiples of Δ for which a peer may save up its rate."""
MAX_ANSWER_SHARES = 8
"""A replica serves one peer at 1/n of a route, so that all answers together fit, but at no less than 1 in this many."""
SYNC_SHARES = 3
"""A new voter or a follower depends on a single source, which serves it at 1 in this many parts of the route."""


class RateLimit:
    """A leaky bucket for each peer, which limits the bytes per second of the answers to that peer."""

    __slots__ = ("_buckets", "_delta_ns", "_route_bytes_per_s", "_shares", "granted_bytes")

    def __init__(self, delta_ns: int, route_bytes_per_s: RouteRate, shares: int) -> None:
        """Create empty buckets, each of which drains at one of `shares` equal parts of its peer's route."""
        self.granted_bytes = 0
        """A running total of bytes that every peer may be sent beyond its rate."""
        self._delta_ns, self._route_bytes_per_s, self._shares = delta_ns, route_bytes_per_s, shares
        self._buckets: dict[ReplicaId, tuple[int, int, int]] = {}
        """Each peer's level after its last answer, with the time and the `granted_bytes` of that moment."""

    def allowance(self, peer: ReplicaId, now_ns: int) -> int:
        """Return the number of bytes that the next answer to `peer` may have; 0 or less if it gets no answer."""
        if (rate := self._rate(peer)) is None:
            return MAX_ANSWER_BYTES
        burst_bytes = max(MIN_ANSWER_BYTES, rate * BURST_DELTAS * self._delta_ns // 10**9)
        return min(burst_bytes - self._level(peer, now_ns, rate), MAX_ANSWER_BYTES)

    def wait_ns(self, peer: ReplicaId, now_ns: int) -> int:
        """Return 0 if `peer` may get an answer now, and else the time until it may get one of the smallest size."""
        allowance, rate = self.allowance(peer, now_ns), self._rate(peer)
        return 0 if allowance > 0 or rate is None else 1 + (MIN_ANSWER_BYTES - allowance) * 10**9 // rate

    def spend(self, peer: ReplicaId, now_ns: int, size_bytes: int) -> None:
        if (rate := self._rate(peer)) is not None:
            self._buckets[peer] = self._level(peer, now_ns, rate) + size_bytes, now_ns, self.granted_bytes

    def _rate(self, peer: ReplicaId) -> int | None:
        bytes_per_s = self._route_bytes_per_s(peer)
        return None if bytes_per_s is None else max(1, bytes_per_s // self._shares)

    def _level(self, peer: ReplicaId, now_ns: int, rate: int) -> int:
        level, then_ns, granted_bytes = self._buckets.get(peer, (0, now_ns, 0))
        return max(0, level - (now_ns - then_ns) * rate // 10**9 - (self.granted_bytes - granted_bytes))


class AnswerQuota:
    """A per-peer limit on the bytes that a replica sends in answer to fetches.

    The limit grows with the amount of stored data. The replica must therefore add each stored block's size to
    `held_bytes`.
    """

    # Each peer has a leaky bucket of twice `held_bytes`; an honest peer needs each block only once.
    __slots__ = ("_delta_ns", "_rate", "_served", "held_bytes")

    def __init__(self, seat: Seat) -> None:
        self.held_bytes = 0
        self._rate = RateLimit(seat.delta_ns, seat.route_bytes_per_s, min(seat.committee.n, MAX_ANSWER_SHARES))
        if seat.answer_bytes_per_s is not None:
            self._rate = RateLimit(seat.delta_ns, lambda peer: seat.answer_bytes_per_s, 1)
        self._delta_ns = max(1, seat.delta_ns)
        self._served: dict[ReplicaId, tuple[int, int]] = {}
        """The bytes in each peer's bucket, and the time of its last answer."""

    def take[Item](
        self, peer: ReplicaId, now_ns: int, items: Iterable[Item], size: Callable[[Item], int], max_bytes: int
    ) -> tuple[Item, ...]:
        """Return the leading `items` that fit into one answer to `peer`, and deduct their bytes from the peer's quota.

        `size(item)` gives an item's size in bytes. The result is empty if the quota is used up.
        """
        # The last item returned may overshoot `max_bytes` or the quota.
        served, then_ns = self._served.get(peer, (0, now_ns))
        served = max(0, served - (now_ns - then_ns) * MIN_ANSWER_BYTES // (2 * self._delta_ns))
        left = min(2 * self.held_bytes + MIN_ANSWER_BYTES - served, self._rate.allowance(peer, now_ns))
        if left <= 0:
            return ()
        taken, total, limit = [], 0, min(max_bytes, left)
        for item in items:
            taken.append(item)
            total += size(item)
            if total >= limit:
                break
        self._served[peer] = served + total, now_ns
        self._rate.spend(peer, now_ns, total)
        return tuple(taken)
