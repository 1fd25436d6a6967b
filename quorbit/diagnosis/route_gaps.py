"""Finds the parts of a stall in which too few replicas for a quorum had a route to each other."""

from bisect import bisect_right
from collections.abc import Sequence
from enum import Enum, auto
from functools import cache, partial
from itertools import groupby, pairwise
from typing import Final

from quorbit.diagnosis.cuts import fault_windows, open_pairs_at, routes_at, sides_of
from quorbit.diagnosis.stop_causes import has_quorum, voters_at
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.stalls import Period, RouteGap, total_ns
from quorbit.world.run_settings import Setup

PARTS: Final = 4
"""Gaps count as a cause if one began with the stall, or if they fill one of this many parts of it. A brief gap during
the wait for a timeout explains nothing."""
ONSET_BLOCKS: Final = 2
"""A gap began with a stall if it did so within the usual time of this many blocks after the last commit."""
ONSET_PROBES: Final = 8


class _Routes(Enum):
    NO_OBSTACLE = auto()
    TOO_FEW = auto()
    TOO_FEW_WITH_FAULTS = auto()


def find_route_gaps(setup: Setup, whole: BlockMetrics, stall: Period, usual_ns: int) -> list[RouteGap]:
    """Return the gaps that explain a stall of a chain whose blocks usually take `usual_ns`. Miners need no quorum."""
    if setup.facts.reverts or not stall.length_ns:
        return []
    # Messages that were under way when a route broke may still make a block final.
    times_ns = list_changes_ns(setup, max(0, stall.begin_ns - usual_ns), stall.end_ns)
    judge = cache(partial(_judge_routes, setup, voters_at(setup, whole, stall.begin_ns)))

    def is_gap(at_ns: int) -> bool:
        return judge(times_ns[bisect_right(times_ns, at_ns) - 1]) is not _Routes.NO_OBSTACLE

    # If messages wait for contacts, a chain may commit without ever having all its routes at once.
    if setup.world.network.contacts is not None and is_gap(times_ns[0]) and is_gap(stall.end_ns):
        return []
    # Routes are costly, so a few probes decide whether all are looked up.
    onset_ns = [each for each in times_ns[:ONSET_PROBES] if each <= stall.begin_ns + ONSET_BLOCKS * usual_ns]
    began_with_gap = any(map(is_gap, onset_ns))
    later_ns = (stall.begin_ns + part * stall.length_ns // PARTS for part in range(1, PARTS))
    if not began_with_gap and not any(map(is_gap, later_ns)):
        return []
    gaps = {}
    for routes, group in groupby(pairwise([*times_ns, stall.end_ns]), key=lambda step: judge(step[0])):
        steps = list(group)
        if routes is not _Routes.NO_OBSTACLE:
            gaps[Period(steps[0][0], steps[-1][1])] = routes is _Routes.TOO_FEW_WITH_FAULTS
    if not began_with_gap and PARTS * total_ns(list(gaps)) < stall.length_ns:
        return []
    return [RouteGap(period_s=list(gap.times_s), needs_faults=needs_faults) for gap, needs_faults in gaps.items()]


def list_changes_ns(setup: Setup, since_ns: int, end_ns: int) -> list[int]:
    """Return `since_ns`, and the later times before `end_ns` at which links or faults change, ascending."""
    changes_ns = set(setup.world.all_delays.link_changes_ns(end_ns))
    for window in fault_windows(setup):
        changes_ns.update((window.begin_ns, window.end_ns or end_ns))
    return [since_ns, *sorted(each for each in changes_ns if since_ns < each < end_ns)]


def _judge_routes(setup: Setup, voters: Sequence[int], at_ns: int) -> _Routes:
    """Judge one moment. Hosts count as connected even through others, so that no protocol could have had a quorum."""
    if setup.world.all_delays.detour_ns(at_ns) is not None:  # all routes exist, and need not be computed
        return _Routes.NO_OBSTACLE
    routes = routes_at(setup, at_ns)
    if routes.all():
        return _Routes.NO_OBSTACLE
    if not has_quorum(setup, voters, sides_of(setup, routes), ()):
        return _Routes.TOO_FEW
    passes, inactive = open_pairs_at(setup, at_ns)
    if has_quorum(setup, voters, sides_of(setup, passes & routes), inactive):
        return _Routes.NO_OBSTACLE
    bears_faults = has_quorum(setup, voters, sides_of(setup, passes), inactive)
    return _Routes.TOO_FEW_WITH_FAULTS if bears_faults else _Routes.NO_OBSTACLE
