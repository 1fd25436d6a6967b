"""Finds a recovery that was mostly the wait of connections for their next retransmission, and not the protocol's."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from quorbit.diagnosis.caveats import RunCaveat
from quorbit.measure.recovery import recovery
from quorbit.network.arrays import SECOND_NS
from quorbit.scenario.assumptions.network import ETCD_GIVE_UP_S
from quorbit.scenario.quantities import milliseconds
from quorbit.time_units import format_duration

if TYPE_CHECKING:
    from quorbit.measure.metrics import BlockMetrics
    from quorbit.network.transport.silences import Silence

SILENT_CONNECTIONS: Final = "silent_connections"
SHORT_WAIT_NS: Final = 2 * SECOND_NS
"""The advice does not shorten such a wait: a new connection sends its handshake after 0, 1 and 3 of its 5 seconds."""
EXAMINED: Final = 8
"""Number of the times at which paths returned that are examined, from the one with the longest wait."""


def silence_caveats(metrics: BlockMetrics, silences: Sequence[Silence]) -> Iterator[RunCaveat]:
    """Yield at most one caveat, and only for a wait that its advice would shorten."""
    waits_ns: dict[int, list[int]] = {}
    for each in silences:
        down_ns, wait_ns = each.returned_ns - each.cut_ns, each.until_ns - each.returned_ns
        # After a shorter cut, giving up comes hardly sooner than the retransmission, and loses messages too.
        if wait_ns > SHORT_WAIT_NS and max(down_ns, wait_ns) > ETCD_GIVE_UP_S * SECOND_NS:
            waits_ns.setdefault(each.returned_ns, []).append(wait_ns)
    for returned_ns in sorted(waits_ns, key=lambda at_ns: -max(waits_ns[at_ns]))[:EXAMINED]:
        if detail := _describe_wait(metrics, returned_ns, waits_ns[returned_ns]):
            yield RunCaveat(
                kind=SILENT_CONNECTIONS,
                summary="most of a recovery is the transport's wait for its next retransmission",
                detail=detail,
                remedy="real programs dial again sooner, so set network.transport.give_up_s ="
                f" {ETCD_GIVE_UP_S} as in etcd, or to your program's value",
            )
            return


def _describe_wait(metrics: BlockMetrics, returned_ns: int, waits_ns: Sequence[int]) -> str:
    """Describe the wait of connections whose paths returned together; "" if it was not most of their recovery."""
    found = recovery(metrics, metrics.honest_at_end, returned_ns, returned_ns)
    paths = f"after their paths returned at {_format_time(returned_ns)}"
    if found.level_ms is None and returned_ns + max(waits_ns) >= metrics.duration_ns:
        return f"connections were still silent when the run ended, {_format_time(max(waits_ns))} {paths}"
    for taken_ms in filter(None, (found.level_ms, found.received_ms, found.resumed_ms)):
        # The recovery has not needed a connection that stayed silent for longer.
        taken_ns = milliseconds(taken_ms)
        wait_ns = max((each for each in waits_ns if each <= taken_ns), default=0)
        if 2 * wait_ns > taken_ns:
            return f"connections stayed silent for {_format_time(wait_ns)} {paths}"
    return ""


def _format_time(time_ns: int) -> str:
    return format_duration(time_ns / SECOND_NS, digits=3)
