"""Finds a recovery that was mostly the wait of connections for their next retransmission, and not the protocol's."""

import math
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from typing import Final

from quorbit.diagnosis.caveats import RunCaveat
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.recovery import recovery
from quorbit.network.arrays import SECOND_NS
from quorbit.network.transport.silences import Silence
from quorbit.scenario.assumptions.alternatives import is_cutting
from quorbit.scenario.quantities import milliseconds
from quorbit.scenario.transport_keys import ETCD_GIVE_UP_S
from quorbit.time_units import format_duration
from quorbit.world.run_settings import Setup

SILENT_CONNECTIONS: Final = "silent_connections"
EXAMINED: Final = 8
"""Number of the times at which paths returned that are examined, from the one with the longest wait."""


def silences_by_fault_end(setup: Setup, silences: Sequence[Silence]) -> dict[int | None, list[Silence]]:
    """Group silences by the last end of a cutting fault within their cut. None has those that no fault explains.

    After an outage, a path returns only once its links are up again.
    """
    world = setup.world
    cutting = (some for fault, some in zip(world.faults, world.episodes, strict=True) if is_cutting(fault))
    ends_ns = [0, *sorted(each.window.end_ns for some in cutting for each in some if each.window.end_ns)]
    found: dict[int | None, list[Silence]] = {}
    for each in silences:
        end_ns = ends_ns[bisect_right(ends_ns, each.returned_ns) - 1]
        found.setdefault(end_ns if each.cut_ns < end_ns else None, []).append(each)
    return found


def silence_caveats(setup: Setup, metrics: BlockMetrics, silences: Sequence[Silence]) -> Iterator[RunCaveat]:
    """Yield at most one caveat, and only for a wait that its advice would shorten."""
    give_up_s = setup.scenario.network.transport.give_up_s
    if give_up_s is None:  # the default is already the best value
        return
    waits_ns: dict[tuple[int, int], list[int]] = {}
    for end_ns, some in silences_by_fault_end(setup, silences).items():
        for each in some:
            # Giving up comes hardly sooner than the end of a shorter wait, and loses messages too.
            if (wait_ns := each.until_ns - each.returned_ns) > ETCD_GIVE_UP_S * SECOND_NS:
                waits_ns.setdefault((end_ns or each.returned_ns, each.returned_ns), []).append(wait_ns)
    for since_ns, returned_ns in sorted(waits_ns, key=lambda times: (-max(waits_ns[times]), times))[:EXAMINED]:
        if detail := _describe_wait(metrics, since_ns, returned_ns, waits_ns[since_ns, returned_ns]):
            yield RunCaveat(
                kind=SILENT_CONNECTIONS,
                summary="most of a recovery is the transport's wait for its next retransmission",
                detail=detail,
                remedy=_remedy(give_up_s),
            )
            return


def _remedy(give_up_s: float) -> str:
    advice = f"network.transport.give_up_s = {ETCD_GIVE_UP_S} as in etcd"
    if give_up_s < math.inf:
        return f"connections give up only after {give_up_s:g} s; to dial again sooner, set {advice}"
    return f"real programs dial again sooner, so set {advice}, or to your program's value"


def _describe_wait(metrics: BlockMetrics, since_ns: int, returned_ns: int, waits_ns: Sequence[int]) -> str:
    """Describe the wait of connections whose paths returned together; "" if it was not most of their recovery.

    The recovery counts from `since_ns`, as in a fault's row.
    """
    found = recovery(metrics, metrics.honest_at_end, since_ns, since_ns)
    paths = f"after their paths returned at {_format_time(returned_ns)}"
    if found.level_ms is None and returned_ns + max(waits_ns) >= metrics.duration_ns:
        return f"connections were still silent when the run ended, {_format_time(max(waits_ns))} {paths}"
    for taken_ms in filter(None, (found.level_ms, found.received_ms, found.resumed_ms)):
        # The recovery has not needed a connection that stayed silent for longer.
        taken_ns = milliseconds(taken_ms)
        wait_ns = max((each for each in waits_ns if returned_ns + each <= since_ns + taken_ns), default=0)
        if 2 * wait_ns > taken_ns:
            return f"connections stayed silent for {_format_time(wait_ns)} {paths}"
    return ""


def _format_time(time_ns: int) -> str:
    return format_duration(time_ns / SECOND_NS, digits=3)
