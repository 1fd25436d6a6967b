"""Packet statistics of an emulation: counts, bytes and delays per pair of emulated hosts.

A histogram records lateness, which is how long after its due time a packet was delivered.
"""

from array import array
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from math import ceil, inf
from typing import Final

import numpy as np

from quorbit.network.arrays import FloatArray, IntArray

STEP_NS: Final = 2_000
"""Bin width of the lateness histogram."""
_CLASSES: Final = 100_000
TOLERATED_OUTLIERS: Final = 3
"""Number of late packets that are always tolerated as random outliers, even in a run with few packets."""


@dataclass(frozen=True, eq=False)
class PacketWindow:
    """The total packets and bytes delivered by the end of a time window, as matrices indexed by sender and receiver."""

    end_ns: int
    packets: IntArray
    bytes: IntArray


class PacketCounters:
    """Counts the packets, bytes and delays between each pair of emulated hosts.

    If the kernel passes several packets as one large segment (segmentation offload), each packet counts.
    """

    def __init__(self, members: int) -> None:
        self.members = members
        self.lost: Counter[str] = Counter()
        """Packets that never arrived, by reason."""
        self.windows: list[PacketWindow] = []
        self.latest_ns = 0
        """The greatest lateness."""
        self._missed = 0
        self._packets = [0] * members**2
        self._bytes = [0] * members**2
        self._delay_ns = [0] * members**2
        self._lateness = array("q", bytes(8 * _CLASSES))

    def arrive(self, source: int, target: int, packets: int, size_bytes: int, delay_ns: int, late_ns: int) -> None:
        """Count `packets` that arrived together, `delay_ns` after they were sent and `late_ns` after they were due."""
        pair = source * self.members + target
        self._packets[pair] += packets
        self._bytes[pair] += size_bytes
        self._delay_ns[pair] += packets * delay_ns
        step = max(0, late_ns) // STEP_NS  # a restart of the time delivers the packets in flight early
        self._lateness[step if step < _CLASSES else -1] += packets
        if late_ns > self.latest_ns:
            self.latest_ns = late_ns

    @property
    def total(self) -> int:
        """Total number of packets that have arrived."""
        return sum(self._packets)

    def end_window(self, now_ns: int) -> None:
        """Take a snapshot of the total packet and byte counts at `now_ns`, so that traffic can be shown over time."""
        self.windows.append(PacketWindow(now_ns, self._square(self._packets), self._square(self._bytes)))

    def miss(self, packets: int) -> None:
        """Count packets that a device's full queue lost. Statistics treat them as infinitely late."""
        self._missed += packets
        if packets:
            self.lost["too_late"] += packets

    def of_pair(self, source: int, target: int) -> tuple[int, int, int] | None:
        """Return (packets, bytes, sum of delays in ns) delivered from `source` to `target`, or None if there
        were none."""
        pair = source * self.members + target
        return (self._packets[pair], self._bytes[pair], self._delay_ns[pair]) if self._packets[pair] else None

    def by_window(self) -> Iterator[tuple[int, FloatArray, FloatArray]]:
        """Yield (start in ns, packets, bytes) for each time window. Both counts are matrices by sender and receiver."""
        before = PacketWindow(0, *(np.zeros((self.members, self.members), dtype=np.int64) for _ in range(2)))
        for window in self.windows:
            yield before.end_ns, (window.packets - before.packets) * 1.0, (window.bytes - before.bytes) * 1.0
            before = window

    def lateness_ns(self, share: float) -> float:
        """Return a quantile of how late packets were delivered, rounded up to `STEP_NS`; `share=0.99` gives the p99.

        Packets lost to a queue overflow count as infinitely late.
        """
        return self._lateness_of(ceil(share * (self.total + self._missed)))

    def judged_ns(self) -> float:
        """Return the 99th percentile of how late packets were delivered, which decides whether the run is valid.

        A run with few packets uses a lower percentile, so that a handful of outliers cannot invalidate it.
        """
        # At least `TOLERATED_OUTLIERS` late packets are excused.
        packets = self.total + self._missed
        return self._lateness_of(min(ceil(0.99 * packets), packets - TOLERATED_OUTLIERS))

    def _lateness_of(self, wanted: int) -> float:
        """Return the `wanted`-th smallest lateness in ns; infinite if fewer packets were delivered."""
        reached = np.cumsum(np.array(self._lateness, dtype=np.int64))
        if wanted <= 0:
            return 0.0
        if wanted > reached[-1]:
            return inf
        step = int(np.searchsorted(reached, wanted))
        return float(self.latest_ns if step == _CLASSES - 1 else min(self.latest_ns, (step + 1) * STEP_NS))

    def _square(self, counts: list[int]) -> IntArray:
        return np.array(counts, dtype=np.int64).reshape(self.members, self.members)
