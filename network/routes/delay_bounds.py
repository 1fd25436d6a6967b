"""Bounds on the median and the longest delay of every sender, from the searches of a few of them, the *landmarks*.

They follow from the triangle inequality, so they always hold, and a decision that they settle is the exact one.
"""

from typing import Final

import numpy as np

from quorbit.network.arrays import UNREACHABLE, IntArray
from quorbit.network.routes.shortest_paths import ShortestPaths

MOST_LANDMARKS: Final = 32
"""Each takes three searches. What this many leave open, more would rarely settle."""
_GROWTH: Final = 1.5
"""A factor by which few links grow between two reconfigurations. Any value gives a valid bound."""


class DelayBounds:
    """Bounds for routes that were chosen by `ways`, and whose links have since moved to `link_delay_ns`.

    A sender for which the bounds are too weak becomes a landmark. Senders and receivers are given as graph nodes.
    """

    def __init__(self, ways: ShortestPaths, link_delay_ns: IntArray, receivers: IntArray) -> None:
        self._chosen, self._now, self._receivers = ways, ShortestPaths(ways.graph, link_delay_ns), receivers
        from_relays = ways.graph.entered[ways.graph.tail]
        self._excess_ns = np.maximum(link_delay_ns - _GROWTH * ways.delay_ns, 0).sum(where=from_relays)
        """The most that the links which have grown by more than `_GROWTH` can add to a route from a relay."""
        self._landmarks: set[int] = set()
        self._least_median_ns = np.zeros(ways.graph.nodes, np.int64)
        self._most_longest_ns = np.full(ways.graph.nodes, np.inf)

    def proves_median_from(self, sender: int, delay_ns: float) -> bool:
        """Return True if the median of the positive delays from `sender` is certainly at least `delay_ns`."""
        if self._least_median_ns.item(sender) < delay_ns:
            self._add_landmark(sender)
        return self._least_median_ns.item(sender) >= delay_ns

    def most_longest_ns(self, sender: int) -> float:
        """Return a delay that no route from `sender` exceeds; inf if none is known."""
        if self._most_longest_ns.item(sender) == np.inf:
            self._add_landmark(sender)
        return float(self._most_longest_ns[sender])

    def _add_landmark(self, landmark: int) -> None:
        relays = self._chosen.graph.entered[landmark]
        if not relays or landmark in self._landmarks or len(self._landmarks) == MOST_LANDMARKS:
            return
        self._landmarks.add(landmark)
        now_ns, onwards_ns = self._now.arrivals(landmark)[0], self._chosen.arrivals(landmark)[0]
        there_ns = self._chosen.delays_to_ns(landmark)
        reached = self._receivers[now_ns[self._receivers] != UNREACHABLE]
        if not len(reached):
            return
        # Only a sender with routes to and from the landmark reaches the same receivers.
        alike = np.flatnonzero((now_ns != UNREACHABLE) & (there_ns != UNREACHABLE))
        # No receiver is nearer to a sender than to the landmark by more than the delay between these two.
        median_ns = np.sort(now_ns[reached])[len(reached) // 2]
        self._least_median_ns[alike] = np.maximum(self._least_median_ns[alike], median_ns - now_ns[alike])
        # When a route was chosen, it was no longer than the detour through the landmark.
        longest_ns = _GROWTH * (there_ns[alike] + onwards_ns[reached].max()) + self._excess_ns
        self._most_longest_ns[alike] = np.minimum(self._most_longest_ns[alike], longest_ns)
