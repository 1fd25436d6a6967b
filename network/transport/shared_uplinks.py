"""Shares each host's uplink equally among its connections that have data ready, as Linux does."""

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from heapq import heapify, heappop, heappush
from itertools import count
from typing import Final

from quorbit.network.arrays import AFTER_ANY_RUN_NS
from quorbit.network.clock import KeptAction, VirtualClock
from quorbit.network.transport.uplinks import Uplinks

LONGEST_PRIORITY_NS: Final = 50e6
"""The backlog of reserved time from which single packets must share too. A flood of them would starve the others."""


@dataclass(eq=False, slots=True)
class _Uplink:
    flows: list[tuple[float, int, object, KeptAction]] = field(default_factory=list)
    """A heap of (`served_ns` at which a flow is done, serial number, flow, callback)."""
    served_ns: float = 0.0
    """A counter of the link time that each flow gets. With three flows, it rises by 1 ms in 3 ms. A flow that needs
    5 ms, and comes when the counter is at 2 ms, is done when it reaches 7 ms."""
    at_ns: float = 0.0
    """The time up to which `served_ns` has counted. It lies ahead of the clock while the uplink sends reserved data."""
    alarm_ns: int = AFTER_ANY_RUN_NS

    def advance(self, now_ns: int) -> None:
        if now_ns > self.at_ns:
            if self.flows:
                self.served_ns += (now_ns - self.at_ns) / len(self.flows)
            else:
                self.served_ns = 0.0
            self.at_ns = now_ns


class SharedUplinks(Uplinks):
    """The hosts' uplinks under processor sharing. A flow is the data that one connection has ready.

    Invariants:

    - An uplink is never idle while it has data, and never exceeds its rate.
    - All its flows advance at the same rate, whenever and in whichever call they came.
    - Time that `reserve` grants comes first, and delays all flows. So single packets keep a known arrival time.
    - Each flow's callback is called once, unless the flow is withdrawn. A connection keeps its order by waiting for it.
    - An uplink with flows has an alarm, which is due no later than the first of them is done.
    """

    def __init__(
        self, members: int, clock: VirtualClock, is_block: Callable[[object], bool] = lambda parcel: True
    ) -> None:
        super().__init__(members, is_block)
        self._clock = clock
        self._uplinks = [_Uplink() for _ in range(members)]
        self._serials = count()
        self._idle_from_ns = [0.0] * members

    def is_shared(self, source: int) -> bool:
        return bool(self._uplinks[source].flows)

    def is_flooded(self, source: int) -> bool:
        """Return True if reserving more time would starve the flows of `source`."""
        uplink = self._uplinks[source]
        return bool(uplink.flows) and uplink.at_ns > self._clock.now_ns + LONGEST_PRIORITY_NS

    def idle_from_ns(self, source: int) -> float:
        return self._idle_from_ns[source]

    def reserve(self, source: int, size_bytes: int, takes_ns: float, now_ns: int, *, small: bool) -> float:
        if now_ns > self._clock.now_ns:  # a busy replica sends ahead of the clock
            self._clock.at(now_ns, self._pause_flows, (source, takes_ns))
        else:
            self._pause_flows((source, takes_ns), now_ns)
        return super().reserve(source, size_bytes, takes_ns, now_ns, small=small)

    def serve[Flow](
        self, source: int, size_bytes: int, ns_per_byte: float, done: Callable[[Flow, int], None], flow: Flow
    ) -> None:
        """Give `flow` a share of the uplink until it has sent `size_bytes`, and then call `done(flow, now_ns)`."""
        takes_ns = size_bytes * ns_per_byte
        self.count_work(source, size_bytes, takes_ns)
        uplink = self._add_work(source, takes_ns)
        done_at_served_ns = uplink.served_ns + takes_ns
        heappush(uplink.flows, (done_at_served_ns, next(self._serials), flow, done))
        self._set_alarm(uplink)

    def withdraw(self, source: int, flow: object, ns_per_byte: float) -> int:
        """Stop serving `flow`, and return the bytes that it has not sent."""
        uplink = self._uplinks[source]
        uplink.advance(self._clock.now_ns)
        entry = next(entry for entry in uplink.flows if entry[2] is flow)
        uplink.flows.remove(entry)
        heapify(uplink.flows)
        done_at_served_ns, _, _, _ = entry
        unsent_ns = max(0.0, done_at_served_ns - uplink.served_ns)
        unsent_bytes = round(unsent_ns / ns_per_byte) if ns_per_byte else 0
        self._idle_from_ns[source] -= unsent_ns
        self.count_work(source, -unsent_bytes, -unsent_ns)
        self._set_alarm(uplink)
        return unsent_bytes

    def unsent_ns(self) -> dict[object, float]:
        """Return the link time that each flow of any host still needs."""
        now_ns = self._clock.now_ns
        unsent_ns: dict[object, float] = {}
        for uplink in self._uplinks:
            for done_at_served_ns, _, flow, _ in uplink.flows:
                uncounted_ns = max(0.0, now_ns - uplink.at_ns) / len(uplink.flows)  # what `advance` would add
                unsent_ns[flow] = done_at_served_ns - uplink.served_ns - uncounted_ns
        return unsent_ns

    def _pause_flows(self, reserved: tuple[int, float], now_ns: int) -> None:
        source, takes_ns = reserved
        uplink = self._add_work(source, takes_ns)
        uplink.at_ns += takes_ns  # flows get no link time until then

    def _add_work(self, source: int, takes_ns: float) -> _Uplink:
        """Bring the uplink of `source` up to date, add `takes_ns` to its backlog, and return it."""
        uplink = self._uplinks[source]
        now_ns = self._clock.now_ns
        uplink.advance(now_ns)
        idle_from_ns = self._idle_from_ns[source]
        begin_ns = idle_from_ns if idle_from_ns > now_ns else now_ns
        self._idle_from_ns[source] = begin_ns + takes_ns
        return uplink

    def _set_alarm(self, uplink: _Uplink) -> None:
        """Make sure that the uplink's alarm is due no later than its first flow is done."""
        flows = uplink.flows
        if not flows:
            return
        least_unsent_ns = flows[0][0] - uplink.served_ns
        done_ns = uplink.at_ns + least_unsent_ns * len(flows)
        # An alarm that comes too early is kept, since setting the next one then costs less than a new one now.
        if done_ns <= uplink.alarm_ns - 1:
            now_ns = self._clock.now_ns
            uplink.alarm_ns = math.ceil(done_ns) if done_ns > now_ns else now_ns
            self._clock.at(uplink.alarm_ns, self._on_alarm, uplink)

    def _on_alarm(self, uplink: _Uplink, now_ns: int) -> None:
        """End the flows that are done, and set the next alarm."""
        if now_ns != uplink.alarm_ns:  # another alarm has replaced this one
            return
        uplink.advance(now_ns)
        flows = uplink.flows
        while flows:
            least_unsent_ns = flows[0][0] - uplink.served_ns
            # Late in a long run, floats have steps of several ns. A rest that is too small to add counts as done.
            is_done = float(now_ns) + least_unsent_ns <= float(now_ns + 1)
            if not is_done:
                break
            _, _, flow, done = heappop(flows)
            done(flow, now_ns)
        uplink.alarm_ns = AFTER_ANY_RUN_NS
        self._set_alarm(uplink)
