"""TCP or QUIC for a node that knows the delays only some time ahead, as those of a served chain do.

A connection computes a message's arrival when it is sent. To the connection, a cut that outlasts the known delays would
look endless. Such a message is therefore held, with all that follow on its connection, and is computed as of the time
of its sending once more is known. It cannot be due before then.
"""

from collections import deque
from collections.abc import Iterator
from copy import deepcopy, replace
from dataclasses import dataclass
from itertools import count
from typing import Final

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.delivery.channel import Channel
from quorbit.network.routes.precomputed_delays import RollingTimetable, Timetable
from quorbit.network.transport.channel import TransportChannel
from quorbit.network.transport.connection import Connection, Path
from quorbit.network.transport.connections import Connections
from quorbit.network.transport.sender_links import SenderLinks
from quorbit.network.transport.uplinks import Rates

HELD: Final = -1_000
"""In place of its due time, each held copy gets a code of its own, from this one downwards."""


class _OutlastsDelaysError(Exception):
    """A connection would still wait for its path when the known delays end."""


@dataclass(slots=True)
class _HeldCopy:
    """The arguments of `TransportChannel._send`, and what the caller has attached."""

    source: int
    target: int
    size_bytes: int
    now_ns: int
    path: Path
    wait_ns: float
    shared_ns_per_byte: float
    lost: bool
    code: int = HELD
    attachment: object = None


class RollingChannel(TransportChannel):
    """The channel of one sender. For a copy that it holds, it returns a code of `HELD` or less."""

    def __init__(
        self,
        latency: Channel,
        rates: Rates,
        connections: Connections,
        rng: np.random.Generator,
        links: SenderLinks | None,
    ) -> None:
        super().__init__(latency, rates, connections, rng, links)
        assert isinstance(self._paths.delays, RollingTimetable), "other delays are known to the end"
        self._delays = self._paths.delays
        self._held: dict[tuple[int, int], deque[_HeldCopy]] = {}
        """By target and lane, oldest first."""
        self._codes = count(HELD, -1)

    def attach(self, target: int, attachment: object) -> None:
        """Keep `attachment` with the copy for `target` that has just been held."""
        self._held[target, self._connections.lane][-1].attachment = attachment

    def extend(self, timetable: Timetable, until_ns: int) -> Iterator[tuple[int, int, int, object]]:
        """Add the delays up to `until_ns`, and release the copies whose fate they decide.

        Yields (code, target, due time or `Drop` code, attachment) for each.
        """
        oldest_ns = min((copies[0].now_ns for copies in self._held.values()), default=until_ns)
        self._delays.extend(timetable, until_ns, oldest_ns)
        self._paths.find_phases()
        for (target, lane), copies in list(self._held.items()):
            self._connections.lane = lane
            while copies and (due_ns := self._try(copies[0])) is not None:
                copy = copies.popleft()
                yield copy.code, target, due_ns, copy.attachment
            if not copies:
                del self._held[target, lane]

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        if not self._held:
            return super().carry(source, targets, size_bytes, now_ns)
        return np.array(self.carry_few(source, targets.tolist(), size_bytes, now_ns), np.int64)

    def _shortcuts_until_ns(self, source: int, large: bool, now_ns: int) -> float:
        return now_ns if self._held else super()._shortcuts_until_ns(source, large, now_ns)

    def _send(
        self,
        source: int,
        target: int,
        size_bytes: int,
        now_ns: int,
        path: Path,
        wait_ns: float,
        shared_ns_per_byte: float = 0.0,
        *,
        lost: bool = False,
    ) -> int:
        copy = _HeldCopy(source, target, size_bytes, now_ns, path, wait_ns, shared_ns_per_byte, lost)
        key = target, self._connections.lane
        if key not in self._held and (due_ns := self._try(copy)) is not None:
            return due_ns
        copy.code = next(self._codes)
        self._held.setdefault(key, deque()).append(copy)
        return copy.code

    def _try(self, copy: _HeldCopy) -> int | None:
        """Send a copy, or return None and leave its connection as it was."""
        message = copy.source, copy.target, copy.size_bytes, copy.now_ns
        try:
            return super()._send(*message, replace(copy.path), copy.wait_ns, copy.shared_ns_per_byte, lost=copy.lost)
        except _OutlastsDelaysError:
            return None

    def _transmit(
        self, source: int, target: int, connection: Connection, size_bytes: int, now_ns: int, path: Path, lost: bool
    ) -> float:
        # A route that exists when the known delays end is taken to stay. That spares most messages the trial.
        until_ns = self._delays.until_ns
        if until_ns < self._paths.end_ns and not self._paths.has_route(source, target, until_ns):
            trial = deepcopy(connection)
            trial.send(now_ns, size_bytes, path, lost=lost)
            if any(stall.end_ns >= until_ns for stall in trial.stalls):
                raise _OutlastsDelaysError
        return super()._transmit(source, target, connection, size_bytes, now_ns, path, lost)
