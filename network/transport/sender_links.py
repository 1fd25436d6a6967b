"""The links over which senders' routes leave, where the network has no queues of its own.

Only the connections whose routes begin with the same link share its rate. Later links limit each connection by itself.
"""

from collections import defaultdict
from collections.abc import Collection, Sequence
from typing import NamedTuple

from quorbit.network.delay_map import DelayMap, FirstLink


class Turns(NamedTuple):
    """How the copies of one message get their first links. Each list has an entry for each target."""

    waits_ns: list[float]
    ns_per_byte: list[float]
    """The time per byte of a large copy, which shares its link equally with the others that take it."""


class SenderLinks:
    """A first-in, first-out queue for each link of each sender. Single packets wait only for each other."""

    def __init__(self, delays: DelayMap, segment_bytes: int) -> None:
        self._delays = delays
        self._segment_bytes = segment_bytes
        self._large_free_ns: dict[int, dict[int, float]] = defaultdict(dict)
        """By sender and the link's head, when the link will have sent all that it has been given."""
        self._small_free_ns: dict[int, dict[int, float]] = defaultdict(dict)

    def are_idle(self, source: int, at_ns: float) -> bool:
        return max(self._large_free_ns[source].values(), default=0) <= at_ns

    def line_up(
        self,
        source: int,
        targets: Sequence[int],
        blocked: Collection[int],
        size_bytes: int,
        uplink_ns_per_byte: float,
        now_ns: int,
    ) -> Turns | None:
        """Reserve the links for the copies to all `targets` but the `blocked` ones. Returns None if no link is shared.

        A link that is no slower than the sender's own uplink never has a queue, and is left out.
        """
        first_links = self._delays.at(now_ns).first_links
        if first_links is None:
            return None
        takers: dict[FirstLink, list[int]] = defaultdict(list)
        for index, link in enumerate(first_links(source, targets)):
            takers[link].append(index)
        turns, is_small = Turns([0.0] * len(targets), [0.0] * len(targets)), size_bytes <= self._segment_bytes
        for link, indices in takers.items():
            if link.ns_per_byte <= uplink_ns_per_byte:
                continue
            leaving = [index for index in indices if targets[index] not in blocked] if blocked else indices
            copy_ns = size_bytes * link.ns_per_byte
            wait_ns = _reserve(self._large_free_ns[source], link, len(leaving) * copy_ns, now_ns)
            if is_small:
                wait_ns = _reserve(self._small_free_ns[source], link, len(leaving) * copy_ns, now_ns)
                for turn, index in enumerate(leaving):
                    turns.waits_ns[index] = wait_ns + turn * copy_ns
                continue
            for index in indices:
                # When a blocked copy leaves at last, it is one among all.
                copies = len(indices) if targets[index] in blocked else len(leaving)
                turns.waits_ns[index], turns.ns_per_byte[index] = wait_ns, copies * link.ns_per_byte
        return turns


def _reserve(free_ns: dict[int, float], link: FirstLink, takes_ns: float, now_ns: int) -> float:
    """Add `takes_ns` to the queue of `link`, and return how long that was before."""
    start_ns = max(free_ns.get(link.head, 0.0), now_ns)
    free_ns[link.head] = start_ns + takes_ns
    return start_ns - now_ns
