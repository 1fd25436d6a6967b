"""All connections of a run: one for each ordered pair of members and lane, until either member crashes."""

from __future__ import annotations

import math
import random
from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass

from quorbit.network.transport.connection import Connection
from quorbit.network.transport.rules import TransportRules

Windows = tuple[tuple[int, int | None], ...]
"""The times in ns in which a member is down, ascending; None is for ever."""


@dataclass(frozen=True)
class TransportConfig:
    """The transport of a run in plain numbers, which can travel to a node."""

    rules: TransportRules
    end_ns: int
    down: tuple[Windows, ...] = ()
    """The downtimes of each replica."""


@dataclass
class TransportAccount:
    """What the connections of a run have done so far."""

    retransmitted_bytes: float = 0.0


class Connections:
    """Opens connections when they are first used, and replaces them after a crash."""

    def __init__(self, config: TransportConfig, rng: random.Random) -> None:
        self.rules = config.rules
        self.account = TransportAccount()
        self.lane = 0
        """The lane of the message that is being sent; see `ByLane`."""
        self.crashes_ns: dict[int, Sequence[int]] = {
            member: [begin_ns for begin_ns, _ in windows] for member, windows in enumerate(config.down) if windows
        }
        """When each member that ever crashes does so."""
        self._down = config.down
        self._rng = rng
        self._open: dict[tuple[int, int], dict[int, Connection]] = {}
        self._reset_ns: dict[Connection, float] = {}

    def of(self, source: int) -> dict[int, Connection]:
        """Return a sender's connections on the present lane, by target."""
        found = self._open.get((source, self.lane))
        return self._open.setdefault((source, self.lane), {}) if found is None else found

    def between(self, source: int, target: int, now_ns: int) -> Connection:
        """Return the connection that takes a message now."""
        by_target = self.of(source)
        connection = by_target.get(target)
        if connection is not None and self._reset_ns and self._reset_ns.get(connection, math.inf) <= now_ns:
            del self._reset_ns[connection]
            connection = None
        if connection is None:
            connection = by_target[target] = Connection(self.rules, self._rng)
            if source in self.crashes_ns or target in self.crashes_ns:
                self._reset_ns[connection] = min(self.next_crash_ns(source, now_ns), self.next_crash_ns(target, now_ns))
        return connection

    def next_crash_ns(self, member: int, after_ns: float) -> float:
        """Return when a member next crashes; infinity if it never does."""
        crashes_ns = self.crashes_ns.get(member, ())
        index = bisect_right(crashes_ns, after_ns)
        return crashes_ns[index] if index < len(crashes_ns) else math.inf

    def is_down(self, member: int, at_ns: float) -> bool:
        """Return whether a member is down at a time."""
        index = bisect_right(self.crashes_ns.get(member, ()), at_ns)
        if not index:
            return False
        end_ns = self._down[member][index - 1][1]
        return end_ns is None or at_ns < end_ns
