"""Counts the message bytes that each endpoint sends and receives, regardless of the links that they cross."""

from array import array
from collections.abc import Sequence

import numpy as np

from quorbit.network.arrays import SECOND_NS, IntArray

OPEN_SECONDS = 600
"""Number of per-second counters kept open. Sends are never further out of order, and the limit keeps memory
constant."""


class Meter:
    """Counts the bytes that each endpoint sends and receives, and its peak bytes sent per second."""

    def __init__(self, members: int) -> None:
        self.came: list[int] = [0] * members
        """Bytes received by each endpoint, from copies that were counted one by one."""
        self.came_together: IntArray = np.zeros(members, dtype=np.int64)
        """Bytes received by each endpoint, from copies that were counted as arrays."""
        self._groups: dict[int, tuple[Sequence[int], list[int]]] = {}
        """Pending counts of `come`, keyed by the `id` of the receiver list: the receivers, and the bytes that each has
        received."""
        self._sent = np.zeros(members, dtype=np.int64)
        """Bytes that each endpoint sent in the seconds whose counters are closed."""
        self._peaks = np.zeros(members, dtype=np.int64)
        self._seconds: dict[int, array[int]] = {}

    @property
    def received(self) -> list[int]:
        self._ungroup()
        both: list[int] = (self.came_together + self.came).tolist()
        return both

    def send(self, member: int, size_bytes: int, now_ns: int) -> None:
        """Count `size_bytes` as sent by the endpoint `member` at `now_ns`. Calls need not be in time order."""
        # A busy replica's local time runs ahead of the simulation clock, so `now_ns` can go backwards.
        second = now_ns // SECOND_NS
        (self._seconds.get(second) or self._open(second))[member] += size_bytes

    def send_steadily(self, member: int, size_bytes: int, ns_per_byte: float, until_ns: float) -> None:
        """Count `size_bytes` as sent at a constant rate, so that the last one leaves at `until_ns`."""
        begin_ns, end_ns = int(until_ns - size_bytes * ns_per_byte), int(until_ns)
        seconds = end_ns // SECOND_NS - begin_ns // SECOND_NS
        if seconds > 0:
            last_bytes = int(end_ns % SECOND_NS / ns_per_byte)
            self.send(member, last_bytes, end_ns)
            size_bytes -= last_bytes
        if seconds > 1:  # the seconds in between are full, and may be very many
            middle_bytes = int((seconds - 1) * SECOND_NS / ns_per_byte)
            self._sent[member] += middle_bytes
            self._peaks[member] = max(int(self._peaks[member]), middle_bytes // (seconds - 1))
            size_bytes -= middle_bytes
        self.send(member, size_bytes, begin_ns)

    def send_many(self, members: IntArray, size_bytes: IntArray, now_ns: IntArray) -> None:
        """Count a batch of sent messages. The arguments have one entry per message: the sender, the size and the time.

        Pass all messages of any one second in a single call. Otherwise the peak bytes per second come out too low.
        """
        second = now_ns // SECOND_NS
        used = np.bincount(second, minlength=1) > 0
        place = (np.cumsum(used) - 1)[second] * len(self.came) + members
        sums = np.bincount(place, size_bytes, int(used.sum()) * len(self.came)).astype(np.int64)
        per_second = sums.reshape(-1, len(self.came))
        self._sent += per_second.sum(axis=0)
        np.maximum(self._peaks, per_second.max(axis=0, initial=0), out=self._peaks)

    def come(self, members: Sequence[int], size_bytes: int) -> None:
        """Count `size_bytes` as received by each of `members`. Passing the same list object again is fast."""
        group = self._groups.get(id(members))
        if group is None:
            if len(self._groups) > len(self.came):
                self._ungroup()
            group = self._groups[id(members)] = members, [0]
        group[1][0] += size_bytes

    @property
    def sent(self) -> list[int]:
        rows = [np.frombuffer(row, dtype=np.int64) for row in self._seconds.values()]
        sent: list[int] = sum(rows, start=self._sent).tolist()
        return sent

    def peaks(self) -> IntArray:
        """Return each endpoint's peak sending rate: the most bytes that it sent in one whole second of the run."""
        peaks = self._peaks.copy()
        for row in self._seconds.values():
            np.maximum(peaks, row, out=peaks)
        return peaks

    def reset_peaks(self) -> None:
        self._sent = np.array(self.sent, dtype=np.int64)
        self._peaks[:] = 0
        self._seconds.clear()

    def _open(self, second: int) -> array[int]:
        if len(self._seconds) == OPEN_SECONDS:
            closed = self._seconds.pop(min(self._seconds))
            np.maximum(self._peaks, closed, out=self._peaks)
            self._sent += closed
        row = self._seconds[second] = array("q", bytes(8 * len(self.came)))
        return row

    def _ungroup(self) -> None:
        for members, (size_bytes,) in self._groups.values():
            for member in members:
                self.came[member] += size_bytes
        self._groups.clear()
