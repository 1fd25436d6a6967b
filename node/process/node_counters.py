"""The statistics of a replica's process: its counters, and a histogram of how late it delivered messages."""

import math
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import astuple
from operator import add

import msgspec

from quorbit.network.spreading.gossip import GossipCounters
from quorbit.network.transport.connections import TransportCounters
from quorbit.node.cpu import Work

_DIGITS = 3


class NodeCounters(msgspec.Struct, kw_only=True):
    """Statistics of one replica's process, for one start or summed over several."""

    verifications: int = 0
    """Distinct signatures that were verified."""
    refused: dict[str, int] = msgspec.field(default_factory=dict)
    """Frames dropped, by reason."""
    affected: dict[int, int] = msgspec.field(default_factory=dict)
    """For each fault's number: the messages that a network fault affected, or the deviations of a Byzantine replica."""
    work: Work = msgspec.field(default_factory=Work)
    """Work of the modelled CPU."""
    slow_handlers: int = 0
    """Handlers that exceeded their modelled CPU time by more than the lateness budget."""
    slow_handlers_ns: int = 0
    """The sum of those excesses, in emulated time."""
    lost_in_queue: int = 0
    """Messages that had arrived, but still waited for the modelled CPU when the replica crashed."""
    resent: int = 0
    """Messages sent again because a receiver had missed them."""
    transport: TransportCounters = msgspec.field(default_factory=TransportCounters)
    """Statistics of the modelled TCP or QUIC connections from this node."""
    outages: list[tuple[int, int]] = msgspec.field(default_factory=list)
    """Periods without a broker: beginning and end, as Unix times in ns."""
    cpu_s: float = 0.0
    """CPU time of the process itself."""
    peak_rss_mb: float = 0.0
    gossip: GossipCounters = msgspec.field(default_factory=GossipCounters)
    saved_ns: int = 0
    """The time in the run up to which the trace was complete when these counters were saved."""
    opened: dict[str, str] = msgspec.field(default_factory=dict)
    """The data files that the user's modules have opened in the process, from `list_opened`."""

    def refuse(self, reason: str) -> None:
        self.refused[reason] = self.refused.get(reason, 0) + 1


def refusal_text(refused: Mapping[str, int]) -> str:
    """Return a clause that lists how many messages were `refused` for each reason; "" if none were."""
    listed = ", ".join(f"{count:,} {reason.replace('_', ' ')}" for reason, count in refused.items())
    return f", and refused frames from others: {listed}" if listed else ""


class Lateness:
    """A histogram of how late messages were delivered, in emulated µs, rounded down to three significant digits."""

    def __init__(self) -> None:
        self.count = 0
        self._buckets: Counter[int] = Counter()

    def add(self, lateness_us: int) -> None:
        """Count one message that was delivered `lateness_us` after its due time. A negative value counts as 0."""
        self.count += 1
        self._buckets[_rounded(max(0, lateness_us))] += 1

    def at(self, share: float, missing: int = 0) -> float:
        """Return a quantile of how late messages were delivered, in µs. `share` = 0.99 gives the 99th percentile.

        `missing` is the number of messages that were never delivered; they count as infinitely late. Returns 0 if there
        are no messages at all.
        """
        # The quantile is the ⌈share·m⌉-th smallest of the m values.
        wanted = max(1, math.ceil(share * (self.count + missing) - 1e-9))
        seen = 0
        for lateness_us in sorted(self._buckets):
            seen += self._buckets[lateness_us]
            if seen >= wanted:
                return lateness_us
        return math.inf if missing else 0.0


def total(several: Iterable[NodeCounters]) -> NodeCounters:
    """Sum the counters of several replica processes. For peak memory, take the maximum instead of the sum."""
    result = NodeCounters()
    refused, affected = Counter[str](), Counter[int]()
    for counters in several:
        result.verifications += counters.verifications
        result.work += counters.work
        result.slow_handlers += counters.slow_handlers
        result.slow_handlers_ns += counters.slow_handlers_ns
        result.lost_in_queue += counters.lost_in_queue
        result.resent += counters.resent
        result.transport.add(counters.transport)
        result.gossip = GossipCounters(*map(add, astuple(result.gossip), astuple(counters.gossip), strict=True))
        result.cpu_s += counters.cpu_s
        refused.update(counters.refused)
        affected.update(counters.affected)
        result.outages += counters.outages
        result.opened |= counters.opened
        result.peak_rss_mb = max(result.peak_rss_mb, counters.peak_rss_mb)
        result.saved_ns = max(result.saved_ns, counters.saved_ns)
    result.refused, result.affected = dict(refused), dict(affected)
    return result


def _rounded(value: int) -> int:
    """Round `value` down to three significant digits, which limits the number of histogram buckets."""
    scale: int = 10 ** max(0, len(str(value)) - _DIGITS)
    return value // scale * scale


encode_counters = msgspec.msgpack.Encoder().encode
decode_counters = msgspec.msgpack.Decoder(NodeCounters).decode
