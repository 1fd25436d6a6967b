"""All connections of a run: one for each ordered pair of members and lane, until either member crashes."""

from __future__ import annotations

import math
import random
from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, field

from quorbit.network.transport.connection import Connection
from quorbit.network.transport.paths import Paths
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
    messages: list[int] = field(default_factory=lambda: [0, 0])
    """Number of copies delivered within the run: those of one segment, and larger ones. So are the next two."""
    delay_ns: list[float] = field(default_factory=lambda: [0.0, 0.0])
    """Sum of their times from sending to delivery."""
    added_ns: list[float] = field(default_factory=lambda: [0.0, 0.0])
    """The part of that sum that exceeds propagation and transmission on an idle route."""

    def count(self, large: bool, copies: int, delay_ns: float, idle_ns: float) -> None:
        """Count delivered copies with the sum of their delays, and the sum that an idle route would have taken."""
        self.messages[large] += copies
        self.delay_ns[large] += delay_ns
        self.added_ns[large] += delay_ns - idle_ns

    def take_retransmissions(self, connection: Connection) -> None:
        """Move a connection's count of retransmitted bytes here."""
        self.retransmitted_bytes += connection.retransmitted_bytes
        connection.retransmitted_bytes = 0.0

    def add(self, other: TransportAccount) -> None:
        """Add the account of another node."""
        self.retransmitted_bytes += other.retransmitted_bytes
        for large in (False, True):
            delay_ns = other.delay_ns[large]
            self.count(large, other.messages[large], delay_ns, delay_ns - other.added_ns[large])


class Connections:
    """Opens connections when they are first used, and replaces them after a crash."""

    def __init__(self, config: TransportConfig, paths: Paths, rng: random.Random) -> None:
        self.paths = paths
        self.rules = config.rules
        self.account = TransportAccount()
        self.lane = 0
        """The lane of the message that is being sent; see `ByLane`."""
        self.crashes_ns: dict[int, Sequence[int]] = {
            member: [begin_ns for begin_ns, _ in windows] for member, windows in enumerate(config.down) if windows
        }
        """When each member that ever crashes does so."""
        self._down = config.down
        self.rng = rng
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
            connection = by_target[target] = Connection(self.rules, self.rng)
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

    def restarts_between(self, member: int, sent_ns: float, arrival_ns: float) -> bool:
        """Return whether a message finds its receiver running, but as another process than the one it was sent to."""
        was_down = self.is_down(member, sent_ns) or self.next_crash_ns(member, sent_ns) <= arrival_ns
        return was_down and not self.is_down(member, arrival_ns)
