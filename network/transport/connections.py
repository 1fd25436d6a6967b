"""All TCP or QUIC connections of a run, and their statistics.

There is one connection per sender, receiver and lane (class of messages). A crash of either end resets it.
"""

import math
import random
from bisect import bisect_right, insort
from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from itertools import pairwise, takewhile

import numpy as np

from quorbit.network.arrays import FloatArray
from quorbit.network.delivery.channel import Drop
from quorbit.network.transport.connection import Connection, PacketCount, Rehearsed, Stall
from quorbit.network.transport.paths import Paths
from quorbit.network.transport.rules import TransportRules
from quorbit.network.transport.silences import CUTTING_LOSS, Silence, SilenceLog
from quorbit.network.transport.uplinks import Uplinks

Windows = tuple[tuple[int, int | None], ...]
"""A replica's periods of downtime as ascending (begin, end) times in ns. An end of None means for ever."""


@dataclass(frozen=True)
class TransportConfig:
    """The TCP or QUIC settings of a run, as plain data that can be sent to a replica's process."""

    rules: TransportRules
    end_ns: int
    down: tuple[Windows, ...] = ()
    """The downtimes of each replica."""


@dataclass
class TransportCounters:
    """Statistics of a run's connections: retransmitted bytes, and the number and delays of delivered messages."""

    retransmitted_bytes: float = 0.0
    restarted_messages: int = 0
    """The number of messages that began on a window which idling had shrunk, and did not fit into it."""
    messages: list[int] = field(default_factory=lambda: [0, 0])
    """The number of messages delivered within the run, counted once per receiver, as [one-segment, larger]."""
    delay_ns: list[float] = field(default_factory=lambda: [0.0, 0.0])
    """The total time from sending to delivery of the delivered messages, as [one-segment, larger]. Messages that a
    cut path or its backlog has held up are left out, in `messages` too."""
    added_ns: list[float] = field(default_factory=lambda: [0.0, 0.0])
    """The part of `delay_ns` beyond propagation and transmission on an idle route, as [one-segment, larger]."""
    silences: SilenceLog = field(default_factory=SilenceLog)
    packets: PacketCount = field(default_factory=PacketCount)

    def count(self, large: bool, copies: int, delay_ns: float, idle_ns: float) -> None:
        """Add `copies` delivered messages to the statistics.

        - `large` is True if each message needs more than one packet.
        - `delay_ns` is the sum of their actual delays.
        - `idle_ns` is the sum of their ideal delays, from propagation and transmission alone.
        """
        self.messages[large] += copies
        self.delay_ns[large] += delay_ns
        self.added_ns[large] += delay_ns - idle_ns

    def count_large(self, delay_ns: FloatArray, idle_ns: FloatArray) -> None:
        """Add delivered messages of several packets. The sums round exactly as with one `count` for each message."""
        self.messages[True] += len(delay_ns)
        self.delay_ns[True] = np.append(self.delay_ns[True], delay_ns).cumsum().item(-1)
        self.added_ns[True] = np.append(self.added_ns[True], delay_ns - idle_ns).cumsum().item(-1)

    def take_counts(self, connection: Connection) -> None:
        """Add what `connection` has counted to these statistics, and reset the connection's own counters."""
        self.restarted_messages += connection.restarted_messages
        connection.restarted_messages = 0
        self.retransmitted_bytes += connection.retransmitted_bytes
        connection.retransmitted_bytes = 0.0

    def add(self, other: TransportCounters) -> None:
        self.retransmitted_bytes += other.retransmitted_bytes
        self.packets.sent += other.packets.sent
        self.packets.lost += other.packets.lost
        self.restarted_messages += other.restarted_messages
        self.silences.add(other.silences)
        for large in (False, True):
            delay_ns = other.delay_ns[large]
            self.count(large, other.messages[large], delay_ns, delay_ns - other.added_ns[large])


class Connections:
    """The TCP or QUIC connections of a run. Each is created on first use, and replaced after either end crashes."""

    def __init__(self, config: TransportConfig, paths: Paths, rng: random.Random, uplinks: Uplinks) -> None:
        self.paths = paths
        self.uplinks = uplinks
        self.rules = config.rules
        self.counters = TransportCounters()
        self.lane = 0
        """The lane (class of messages with its own connections) of the message that is being sent."""
        self.crashes_ns: dict[int, Sequence[int]] = {
            member: [begin_ns for begin_ns, _ in windows] for member, windows in enumerate(config.down) if windows
        }
        """The crash times of each replica. Replicas that never crash have no entry."""
        self._down = config.down
        self.rng = rng
        self._rehearsed: Rehearsed = {}
        self._open: dict[int, dict[int, dict[int, Connection]]] = defaultdict(dict)
        """By sender, lane and receiver."""
        self._reset_ns: dict[Connection, float] = {}
        self.behind_until_ns: dict[int, FloatArray] = {}
        """By sender and receiver, until when a cut path, or the backlog that it has caused, holds up messages."""
        self._stalls: dict[int, dict[int, list[Stall]]] | None = None
        """By sender and receiver, in the order of their ends. Those that overlap are merged."""
        self._reopened: dict[int, list[tuple[int, bytes]]] = {}
        """By sender, when it reopened connections, and to whom as one bit for each host: most pairs never talk."""

    def of(self, source: int) -> dict[int, Connection]:
        """Return the open connections from `source` by target, for the class of messages `self.lane`."""
        found = self._open[source].get(self.lane)
        return self._open[source].setdefault(self.lane, {}) if found is None else found

    def between(self, source: int, target: int, now_ns: int) -> Connection:
        """Return the connection from `source` to `target`, creating it if none exists or a crash has reset it."""
        by_target = self.of(source)
        connection = by_target.get(target)
        if connection is not None and self._reset_ns and self._reset_ns.get(connection, math.inf) <= now_ns:
            del self._reset_ns[connection]
            connection = None
        if connection is None:
            crashes = source in self.crashes_ns or target in self.crashes_ns
            reopened = crashes and min(self.next_crash_ns(source, -1), self.next_crash_ns(target, -1)) <= now_ns
            rules = self.rules.cold if reopened else self.rules
            connection = by_target[target] = Connection(rules, self.rng, self.counters.packets, self._rehearsed)
            if crashes:
                self._reset_ns[connection] = min(self.next_crash_ns(source, now_ns), self.next_crash_ns(target, now_ns))
        return connection

    def reopen(self, source: int, targets: Sequence[int], now_ns: int) -> None:
        """Replace the connections from `source` to `targets` by cold ones, which wait for no retransmission timer."""
        if not targets:
            return
        self.counters.silences.give_up(source, targets, now_ns)
        if source in self.behind_until_ns:
            self.behind_until_ns[source][list(targets)] = 0
        if self._stalls is not None:
            for target in self._stalls[source].keys() & targets:
                del self._stalls[source][target]
            is_target = np.zeros(len(self.paths.delays.endpoints), np.bool_)
            is_target[list(targets)] = True
            self._reopened.setdefault(source, []).append((now_ns, np.packbits(is_target, bitorder="little").tobytes()))
        for by_target in self._open[source].values():
            for target in by_target.keys() & targets:
                old = by_target[target]
                by_target[target] = Connection(self.rules.cold, self.rng, self.counters.packets)
                if old in self._reset_ns:
                    self._reset_ns[by_target[target]] = self._reset_ns.pop(old)

    def take_stalls(self, source: int, target: int, connection: Connection) -> None:
        for stall in connection.stalls:
            self.note_stall(source, target, connection, stall)
        connection.stalls = ()

    def note_stall(self, source: int, target: int, connection: Connection, stall: Stall) -> None:
        """Record the parts of a stall in which the path was back, and whether the connection gave up."""
        log = self.counters.silences
        end_ns = min(stall.end_ns, self._reset_ns.get(connection, math.inf), self.paths.end_ns)
        if stall.gave_up and end_ns == stall.end_ns:
            log.gave_up_ns.append(round(end_ns))
        self.remember_stall(source, target, stall._replace(end_ns=end_ns))
        cuts = self.paths.cuts(source, target, stall.begin_ns, end_ns) if stall.met_cut else []
        if not cuts:
            return
        for (cut_ns, returned_ns), (until_ns, _) in pairwise([*cuts, (end_ns, end_ns)]):
            if returned_ns < until_ns:
                whole_ns = math.ceil(until_ns)
                log.note(Silence(source, target, round(cut_ns), round(returned_ns), whole_ns, whole_ns))
        if source not in self.behind_until_ns:
            self.behind_until_ns[source] = np.zeros(len(self.paths.delays.endpoints))
        self.behind_until_ns[source][target] = max(self.behind_until_ns[source][target], end_ns)

    def watch_stalls(self) -> None:
        """Keep the stalls for `is_flowing`. Other runs need not, and a lossy one may have millions."""
        self._stalls = defaultdict(dict)

    def remember_stall(self, source: int, target: int, stall: Stall) -> None:
        if self._stalls is None:
            return
        stalls = self._stalls[source].setdefault(target, [])
        last = stalls[-1] if stalls else None
        if last and last.begin_ns <= stall.begin_ns <= last.end_ns and not (last.gave_up or stall.gave_up):
            stalls[-1] = Stall(last.begin_ns, max(last.end_ns, stall.end_ns))
        else:
            insort(stalls, stall, key=lambda each: each.end_ns)

    def is_flowing(self, source: int, target: int, since_ns: int, now_ns: int) -> bool:
        """Return True if all that `source` has sent to `target` from `since_ns` on has arrived, or is on its way.

        A transport loses nothing while its connection lasts. So that holds unless a crash or giving up has closed the
        connection since, or it is cut off or waits for its timer now. Call `watch_stalls` before the run.
        """
        assert self._stalls is not None, "stalls are watched"
        if any(self.is_down(end, since_ns) or self.next_crash_ns(end, since_ns) <= now_ns for end in (source, target)):
            return False
        if self.paths.between(source, target, now_ns, 0.0).loss >= CUTTING_LOSS:
            return False
        byte, bit = divmod(target, 8)
        reopened = takewhile(lambda each: each[0] > since_ns, reversed(self._reopened.get(source, ())))
        if any(at_ns <= now_ns and bits[byte] >> bit & 1 for at_ns, bits in reopened):
            return False
        recent = takewhile(lambda stall: stall.end_ns > since_ns, reversed(self._stalls[source].get(target, ())))
        return not any(stall.begin_ns <= now_ns and (stall.gave_up or now_ns < stall.end_ns) for stall in recent)

    def blocked(self, source: int, targets: Sequence[int], ideal_ns: Sequence[int], now_ns: int) -> Collection[int]:
        """Return the `targets` to which nothing can leave now. `ideal_ns` is negative for those without a route.

        They are down or cut off, or their connection still waits for its timer after a cut.
        """
        phase, is_behind = self.paths.phase(now_ns), source in self.behind_until_ns
        if not (phase.impairments or self.crashes_ns or is_behind or min(ideal_ns, default=0) < 0):
            return ()
        return {
            target
            for target, at_ns in zip(targets, ideal_ns, strict=True)
            if at_ns < 0
            or (target in self.crashes_ns and self.is_down(target, now_ns))
            or (phase.impairments and phase.cuts(source, target))
            or (is_behind and self.counters.silences.is_silent(source, target, now_ns))
        }

    def is_answering(self, asker: int, peer: int, asked_ns: int, now_ns: int) -> bool:
        """Return True if the answer to a request of `asked_ns` is arriving, or only waits behind data that is."""
        if now_ns < asked_ns + self.paths.between(asker, peer, now_ns, 0.0).round_trip_ns:
            return False
        return self.is_flowing(asker, peer, asked_ns, now_ns) and self.is_flowing(peer, asker, asked_ns, now_ns)

    def joins_backlog(self, source: int, target: int, ideal_ns: float, arrival_ns: float) -> bool:
        """Return True if a cut or its backlog has held up a message, which then holds up later ones until it arrives.

        `ideal_ns` is the time at which the message would arrive if only latency delayed it.
        """
        until_ns = self.behind_until_ns.get(source)
        if until_ns is None or ideal_ns >= until_ns.item(target):
            return False
        arrival_ns = min(arrival_ns, self.paths.end_ns)
        until_ns[target] = max(until_ns.item(target), arrival_ns)
        self.counters.silences.note_backlog(source, target, ideal_ns, math.ceil(arrival_ns))
        return True

    def why_lost(self, source: int, target: int, sent_ns: int) -> Drop:
        """Return why a connection lost a message. A program may give up on a connection whose path is just back."""
        reason = self.paths.why_down(source, target, sent_ns)
        may_redial = reason is Drop.NO_ROUTE and self.rules.give_up_ns < math.inf
        return Drop.RESET if may_redial and not self.paths.cuts(source, target, sent_ns, sent_ns + 1) else reason

    def next_crash_ns(self, member: int, after_ns: float) -> float:
        """Return the time of the first crash of replica `member` after `after_ns`; infinity if there is none."""
        crashes_ns = self.crashes_ns.get(member, ())
        index = bisect_right(crashes_ns, after_ns)
        return crashes_ns[index] if index < len(crashes_ns) else math.inf

    def is_down(self, member: int, at_ns: float) -> bool:
        index = bisect_right(self.crashes_ns.get(member, ()), at_ns)
        if not index:
            return False
        end_ns = self._down[member][index - 1][1]
        return end_ns is None or at_ns < end_ns

    def restarts_between(self, member: int, sent_ns: float, arrival_ns: float) -> bool:
        """Return True if replica `member` is running at `arrival_ns`, but was down at some time since `sent_ns`."""
        was_down = self.is_down(member, sent_ns) or self.next_crash_ns(member, sent_ns) <= arrival_ns
        return was_down and not self.is_down(member, arrival_ns)
