"""Records the traffic of queued links over time, by reading their counters at the end of each time window."""

from itertools import pairwise

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.traffic import Loads
from quorbit.network.delivery.wiring import Wiring


class LinkLoads:
    """Counts the messages and bytes on each link per time window, until `until_ns`."""

    def __init__(self, clock: VirtualClock, wiring: Wiring, until_ns: int, window_ns: int) -> None:
        self._clock = clock
        self._wiring = wiring
        self._until_ns = until_ns
        self._window_ns = window_ns
        self._counted = np.zeros((0, 2), dtype=np.int64)
        """Each link's message and byte counters at the last reading. Links may have been added since."""
        self._windows: list[tuple[int, IntArray, IntArray]] = []
        """The number of each window, the links that carried something in it, and their messages and bytes."""
        self._await_end(self._window_ns)

    def so_far(self) -> Loads:
        """Return the traffic of each link until now, per time window."""
        self._count(self._clock.now_ns // self._window_ns)
        ends = np.array([(link.tail, link.head) for link in self._wiring.made], dtype=np.int64).reshape(-1, 2)
        windows, used, amounts = zip(*self._windows, strict=True)
        return Loads.summed(
            self._wiring.node_names,
            ends[np.concatenate(used)],
            np.repeat(windows, [len(each) for each in used]),
            np.concatenate(amounts),
            self._window_ns,
        )

    def window_end_ns(self, now_ns: int) -> int:
        """Return the end of the time window that contains `now_ns`, or that of the run if it is earlier."""
        return min(self._until_ns, (now_ns // self._window_ns + 1) * self._window_ns)

    def add(self, link: IntArray, size_bytes: IntArray, now_ns: IntArray) -> None:
        """Add a batch of messages to the record of link traffic over time.

        Message i has `size_bytes[i]` bytes, and was sent over `Wiring.made[link[i]]` at `now_ns[i]`. The links' own
        counters must already include these messages.
        """
        count = len(self._wiring.made)
        keys, row = np.unique(now_ns // self._window_ns * count + link, return_inverse=True)
        amounts = np.stack([np.bincount(row, each, len(keys)) for each in (None, size_bytes)], axis=1).astype(np.int64)
        windows, links = np.divmod(keys, count)
        firsts = np.flatnonzero(np.diff(windows, prepend=-1)).tolist()
        for begin, end in pairwise((*firsts, len(keys))):
            self._windows.append((int(windows[begin]), links[begin:end], amounts[begin:end]))
        self._counted = self._read_counters()

    def _read_counters(self) -> IntArray:
        """Return an array with a row (messages, bytes) per link, with the link's totals so far."""
        self._wiring.settle()
        self._wiring.has_carried = False
        links = self._wiring.made
        return np.array([[link.messages for link in links], [link.bytes for link in links]], dtype=np.int64).T

    def _await_end(self, end_ns: int) -> None:
        if end_ns <= self._until_ns:  # else a clock that runs until nothing is left would never stop
            self._clock.before(end_ns, self._end)

    def _end(self, _: object, now_ns: int) -> None:
        if self._wiring.has_carried:  # between mined blocks, most windows are silent
            self._count(now_ns // self._window_ns - 1)
        self._await_end(now_ns + self._window_ns)

    def _count(self, window: int) -> None:
        """Read the links' counters, and record the traffic since the last reading under the time window number
        `window`."""
        counted = self._read_counters()
        news = counted.copy()
        news[: len(self._counted)] -= self._counted
        used = np.flatnonzero(news[:, 0])
        self._windows.append((window, used, news[used]))
        self._counted = counted
