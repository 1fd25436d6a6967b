"""Finds the part of a run's load that reaches no replica which proposes it. No capacity would make that part final.

An overloaded chain serves its transactions late, but in order. So a transaction counts as unserved only if it has had
more time than any final one took.
"""

from typing import Final, NamedTuple

from quorbit.measure.latency_windows import LatencyWindow
from quorbit.measure.throughput import FULL
from quorbit.scenario.quantities import seconds
lazy from quorbit.result.model import Result

_OVERFLOWS: Final = frozenset({FULL, "buffer_full", "storage_full", "expired"})
"""The reasons for dropping a transaction that a lower load may remove."""


class UnservedLoad(NamedTuple):
    """Shares of the offered load after the warm-up."""

    share: float = 0.0
    stranded_share: float = 0.0
    """The part that was not dropped but waits, and so makes the backlog grow."""


def find_unserved_load(result: Result, last_final_s: float) -> UnservedLoad:
    """Measure the unserved load of a run whose last block became final at `last_final_s`."""
    workload = result.workload
    windows = _list_settled_windows(result, last_final_s) if _may_miss_replicas(result) else []
    submitted, final = sum(each.submitted for each in windows), sum(each.final for each in windows)
    if not final or not workload.submitted:
        return UnservedLoad()
    # Drops have no times, so all overflows are taken to be in these windows.
    overflows = sum(count for reason, count in workload.dropped.items() if reason in _OVERFLOWS)
    share = max((submitted - final - overflows) / submitted, _share_of_unserved_clients(result))
    lost_share = (sum(workload.dropped.values()) - overflows) / workload.submitted
    return UnservedLoad(share, max(0.0, share - lost_share))


def _share_of_unserved_clients(result: Result) -> float:
    """Return the share of the load whose clients got nothing final. A silent replica's mempool fills at any load."""
    clients = (result.running.by_client or {}).values()
    return sum(each.submitted for each in clients if each.unserved) / max(1, sum(each.submitted for each in clients))


def _may_miss_replicas(result: Result) -> bool:
    """Return True if the run has another reason than its load for which transactions are left out.

    Without one, a DAG that leaves a slow replica behind is overloaded.
    """
    workload, clients = result.workload, (result.running.by_client or {}).values()
    return bool(
        result.active_faults
        or workload.dropped.keys() - _OVERFLOWS
        or workload.backlog_at_clients
        or any(each.unserved for each in clients)
    )


def _list_settled_windows(result: Result, last_final_s: float) -> list[LatencyWindow]:
    """Return the windows after the warm-up of the steady throughput, whose transactions have had enough time."""
    engine = result.engine
    warm_up_s = max(engine.lead_in_s or 0.0, 0.0 if engine.counted_blocks else engine.virtual_s / 3)
    windows = [LatencyWindow(**each) for each in result.latency_windows.to_pylist()]
    due_ns = seconds(last_final_s) - max((each.longest_ns or 0 for each in windows), default=0)
    return [each for each in windows if seconds(warm_up_s) <= each.begin_ns and each.end_ns <= due_ns]
