"""The load of the replicas' modelled CPUs, and the time that messages waited for them."""

from collections.abc import Iterable, Sequence
from typing import Annotated

import numpy as np

from quorbit.measure.result_structs import NEITHER, AtMost, ReportPart, Source, Unit
from quorbit.measure.statistics import MS, Summary, summary
from quorbit.node.cpu import Work


class BusiestCpu(ReportPart, frozen=True, kw_only=True):
    """The modelled CPU with the highest utilisation."""

    replica: Annotated[int, NEITHER]
    """Number of the replica whose CPU had the highest utilisation."""
    utilisation: Annotated[float, AtMost(1.0)]
    """Share of the run in which the busiest CPU worked."""


class CpuQueueing(ReportPart, frozen=True, kw_only=True):
    """Time that messages waited for a CPU."""

    count: Annotated[int, NEITHER]
    """Number of messages that arrived at a running replica; 0 if computing takes no time."""
    mean: float | None
    """Mean wait of a message."""
    max: float
    """Longest wait of a message."""


class CpuWork(ReportPart, frozen=True, kw_only=True):
    """Work given to all CPUs together, by kind."""

    sign: float
    """Time to sign messages."""
    verify: float
    """Time to verify signatures."""
    hash: float
    """Time to hash payloads."""
    execute: float
    """Time to execute transactions."""
    undone: float
    """Work left unfinished by a crash or the end of the run. It is included in `sign`, `verify`, `hash` and
    `execute`."""


class ComputeMetrics(ReportPart, frozen=True, kw_only=True):
    """The load on the replicas' modelled CPUs: utilisation, queueing time and work by kind."""

    utilisation: Annotated[Summary | None, AtMost(1.0)]
    """Share of the run in which a replica's modelled CPU worked, over replicas; a CPU that is down does not work.
    Where a second core executes blocks on arrival, the busier core counts."""
    busiest: BusiestCpu
    """The replica whose CPU had the highest utilisation."""
    queueing_ms: Annotated[CpuQueueing, Unit("ms"), Source("virtual waiting time, FIFO")]
    """Time that a message waits for its receiver's modelled CPU. Where hashing takes time, transactions that clients
    send and replicas pass on count as messages too."""
    work_ms: Annotated[CpuWork, Unit("ms")]
    """Work of all CPUs together."""


def compute_metrics(work: Sequence[Work], reached_ns: int) -> ComputeMetrics:
    """Compute the `compute` part of a result from each replica's CPU work, for a run that lasted `reached_ns`."""
    busy_ns = np.array([each.busy_ns for each in work], dtype=np.int64)
    shares = busy_ns / max(reached_ns, 1)
    messages = sum(each.messages for each in work)
    busiest = int(busy_ns.argmax())

    def total_ms(spent_ns: Iterable[int]) -> float:
        return round(sum(spent_ns) / MS, 6)

    return ComputeMetrics(
        utilisation=summary(shares),
        busiest=BusiestCpu(replica=busiest, utilisation=round(float(shares[busiest]), 6)),
        queueing_ms=CpuQueueing(
            count=messages,
            mean=round(sum(each.queued_ns for each in work) / messages / MS, 6) if messages else None,
            max=round(max(each.queued_max_ns for each in work) / MS, 6),
        ),
        work_ms=CpuWork(
            sign=total_ms(each.sign_ns for each in work),
            verify=total_ms(each.verify_ns for each in work),
            hash=total_ms(each.hash_ns for each in work),
            execute=total_ms(each.execute_ns for each in work),
            undone=total_ms(max(0, each.undone_ns) for each in work),  # a CPU may have caught up since a lead-in
        ),
    )
