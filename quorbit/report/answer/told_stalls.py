"""Chooses the stalls and the gaps in the quorum that an answer tells of.

A run stores every wait without a quorum as a stall. But a council needs no quorum of all replicas, and under store and
forward replicas need not be up at the same time.
"""

from copy import replace

import numpy as np

from quorbit.measure.pauses import STALL_FACTOR
from quorbit.measure.running_chain import final_in_order
from quorbit.measure.stalls import LONG_STALL_MS, Period, Stalls, total_ns
from quorbit.measure.statistics import MS
from quorbit.network.arrays import NEVER_NS
from quorbit.result.run_stalls import find_timeouts_ns, list_quorum_gaps, stalls_of
lazy from quorbit.result.model import Result


def list_blocking_gaps(result: Result) -> list[Period]:
    """Return the periods without a quorum that can have held the chain up."""
    gaps = list_quorum_gaps(result)
    if not gaps:
        return []
    if result.network.storage is not None:  # messages wait for a replica that is down, as they do for a pass
        usual_ns = stalls_of(result).usual_ns or result.scenario.consensus.delta_ms * MS
        gaps = [each for each in gaps if each.length_ns > usual_ns]
    final = final_in_order(result.blocks)
    proposed_ns = final["proposed_ns"].to_numpy()
    final_ns = np.append(proposed_ns + final["finality_ns"].to_numpy(), NEVER_NS)
    following = np.searchsorted(proposed_ns, [each.begin_ns for each in gaps], side="right")
    # If a block was proposed and became final within a gap, the chain did not need that quorum.
    return [each for each, at_ns in zip(gaps, final_ns[following], strict=True) if at_ns >= each.end_ns]


def told_stalls(result: Result) -> Stalls:
    """Return a run's stalls, without the waits that are stalls only by a gap in the quorum which held nothing up."""
    stalls, blocking = stalls_of(result), list_blocking_gaps(result)
    if blocking == list_quorum_gaps(result):
        return stalls
    timeouts_ns = find_timeouts_ns(result, *Period.of_seconds((0, result.engine.virtual_s)))

    def is_long(wait: Period) -> bool:
        lacked_quorum = total_ns(wait.clip(blocking)) > stalls.usual_ns
        return lacked_quorum or wait.length_ns > STALL_FACTOR * stalls.usual_ns

    def is_stall(wait: Period) -> bool:
        if is_long(wait) or wait.length_ns >= LONG_STALL_MS * MS:
            return True
        return any(wait.begin_ns <= at_ns < wait.end_ns for at_ns in timeouts_ns)

    finished = [each for each in stalls.finished if is_stall(each)]
    periods = [*finished, *stalls.periods[len(stalls.finished) :]]
    return replace(
        stalls,
        longest_ms=max((each.length_ns for each in periods), default=0) / MS,
        periods_s=[each.times_s for each in periods],
        unusual=stalls.unusual and any(map(is_long, finished)),
    )
