"""Takes a burst over the links that cannot queue it without an event at each, for the `full` model.

A link cannot queue if all its traffic comes over one link before it that is no faster. To know that, each connection
claims the links of its route while it has data under way. A new claim does not call back the bursts that have
already skipped its links, and a short burst may overtake a longer one there by a packet's time per link.

No burst is taken past the *horizon*, at which the links are next updated or their loads are next read. It thus meets a
vanishing link at an event of its own, and the delays and loads of skipped links are exact.
"""

import math
from collections.abc import Callable, Sequence
from typing import Final

from quorbit.network.delivery.hazards import Ends, Hazards
from quorbit.network.delivery.in_flight import Link, MessageInFlight
from quorbit.network.delivery.wiring import Wiring

LONGEST_WAIT_NS: Final = 1_000_000
"""A burst that waits longer for a link has an event at the next, because other routes may be claimed meanwhile."""


class LinkSkipping:
    """The claims on all links, and the next horizon."""

    def __init__(self, wiring: Wiring, mtu_bytes: int, hazards: Hazards, horizon: Callable[[int], int]) -> None:
        """`horizon` returns the first horizon after a time."""
        self.hazards = hazards
        self.burst_bytes = math.inf
        """The size up to which a message counts as one burst. A transport sends nothing else."""
        self._wiring = wiring
        self._free_ns = wiring.free_ns
        self._mtu = mtu_bytes
        self._horizon = horizon
        self._horizon_ns = 0
        self._blackholes: Ends = frozenset()
        """The links that have a blackhole at some time before the horizon."""
        self._claimed: dict[tuple[int, int], Sequence[Link]] = {}

    def claim(self, source: int, target: int) -> Sequence[Link]:
        """Note that data is under way from the endpoint `source` to `target`, until `release`. Return its route."""
        if (route := self._claimed.get((source, target))) is not None:
            return route
        before = None
        route = self._claimed[source, target] = self._wiring.route(source, target).links
        for link in route:
            claims = link.claims
            if before in claims:
                claims[before] += 1
            else:
                claims[before] = 1
                _find_feeder(link)
            before = link
        return route

    def release(self, source: int, target: int) -> None:
        before = None
        for link in self._claimed.pop((source, target), ()):
            claims = link.claims
            if claims[before] > 1:
                claims[before] -= 1
            else:
                del claims[before]
                _find_feeder(link)
            before = link

    def release_all(self) -> None:
        for pair in list(self._claimed):
            self.release(*pair)

    def reroute(self) -> None:
        """Move all claims to the routes over the links that exist now."""
        for pair in list(self._claimed):
            self.release(*pair)
            self.claim(*pair)

    def is_long(self, size_bytes: int, ns_per_byte: float) -> bool:
        """Return True if a message is no burst, and passes so slowly that others must meet it at each link."""
        return size_bytes > self.burst_bytes and size_bytes * ns_per_byte > LONGEST_WAIT_NS

    def advance(
        self, flight: MessageInFlight, link: Link, head_ns: float, complete_ns: int, now_ns: int
    ) -> tuple[int, bool]:
        """Move `flight`, which has just been queued on `link`, over the links after it that cannot queue.

        Its first packet reaches the far end of `link` at `head_ns`, and its last one the near end at `complete_ns`.
        Returns the time of its next event, and True if it then joins the queue of its new `link`, or False if it then
        arrives at that link's far end.
        """
        size = packet_bytes = flight.size
        target, rest_ns = flight.target, 0.0
        if size > self._mtu:
            packet_bytes = self._mtu
            tail_ns = complete_ns + packet_bytes * link.ns_per_byte + link.delay_ns
            if tail_ns > link.clear_ns:  # after a slower link, the last packet comes later than this one could send it
                rest_ns = tail_ns - head_ns
                flight.feed = rest_ns / (size - packet_bytes)
            else:
                rest_ns = link.clear_ns - head_ns
        if link.head == target:
            return round(head_ns + rest_ns), False
        if now_ns >= self._horizon_ns:
            self._horizon_ns = self._horizon(now_ns)
            self._blackholes = self.hazards.between(now_ns, max(now_ns, self._horizon_ns - 1))
        latest_ns = self._horizon_ns - rest_ns - 2  # leaves room for rounding
        if head_ns <= latest_ns:
            blackholes, free_ns = self._blackholes, self._free_ns
            skips = flight.begin_ns - now_ns <= LONGEST_WAIT_NS and not self.is_long(size, flight.feed)
            ahead = flight.ahead or self._wiring.follow(link.head, target)
            for onward in ahead:
                if blackholes and (link.tail, link.head) in blackholes:
                    flight.ahead = None  # it lacks `onward` now
                    break
                # A link may still have a queue from the time when others fed it too.
                if onward.fed_by is link and skips and free_ns[onward.number] <= head_ns:
                    across_ns = head_ns + packet_bytes * onward.ns_per_byte + onward.delay_ns
                    if across_ns <= latest_ns:
                        onward.messages += 1
                        onward.bytes += size
                        link, head_ns = onward, across_ns
                        continue
                flight.link, flight.ahead = onward, ahead
                return round(head_ns), True
        flight.link = link
        return round(head_ns + rest_ns if link.head == target else head_ns), False


def _find_feeder(link: Link) -> None:
    """Update `link.fed_by`, after a link has begun or ceased to feed it."""
    link.fed_by = None
    if len(link.claims) == 1 and not link.jitter_ns:
        (before,) = link.claims
        if before is not None and before.ns_per_byte >= link.ns_per_byte:
            link.fed_by = before
