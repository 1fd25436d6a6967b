"""Records the values that a protocol reports with `Measured`, and computes their statistics."""

from array import array
from collections import defaultdict
from collections.abc import Container, Iterator
from dataclasses import dataclass
from typing import Annotated

import numpy as np

from quorbit.consensus.membership import Membership
from quorbit.consensus.types import ReplicaId
from quorbit.measure.result_structs import SIGNED, ReportPart
from quorbit.measure.statistics import percentile
from quorbit.network.arrays import NEVER_NS, FloatArray, IntArray
from quorbit.node.trace_observers import Observer


class ValueStatistics(ReportPart, frozen=True, kw_only=True):
    """The values of one name, from all honest replicas, after any lead-in and warm-up."""

    count: int
    """Number of values that were reported."""
    mean: Annotated[float | None, SIGNED]
    """Arithmetic mean of these values; null if there are none."""
    p50: Annotated[float | None, SIGNED]
    """Their median."""
    min: Annotated[float | None, SIGNED]
    """The smallest of them."""
    max: Annotated[float | None, SIGNED]
    """The largest of them."""
    time_mean: Annotated[float | None, SIGNED]
    """Mean in which each value is weighted by the time for which it held. A value from the lead-in or warm-up counts
    for as long as it held afterwards."""
    last: Annotated[float | None, SIGNED]
    """Mean of the replicas' values that held at the end; null if none did."""


@dataclass(frozen=True, eq=False)
class ValueSeries:
    """The values of one name, ordered by replica and then by time. Each held from `at_ns` to `until_ns`."""

    replica: IntArray
    at_ns: IntArray
    until_ns: IntArray
    value: FloatArray

    def statistics(self, since_ns: int, end_ns: int) -> ValueStatistics:
        counted = np.sort(self.value[self.at_ns >= since_ns])
        held_ns = np.maximum(0, self.until_ns - np.maximum(self.at_ns, since_ns)).astype(np.float64)
        is_latest = np.append(self.replica[1:] != self.replica[:-1], True)
        last = self.value[is_latest & (self.until_ns == end_ns)]
        return ValueStatistics(
            count=len(counted),
            mean=_mean(counted, np.ones(len(counted))),
            p50=percentile(counted, 0.5) if len(counted) else None,
            min=float(counted[0]) if len(counted) else None,
            max=float(counted[-1]) if len(counted) else None,
            time_mean=_mean(self.value, held_ns),
            last=_mean(last, np.ones(len(last))),
        )


def _mean(values: FloatArray, weights: FloatArray) -> float | None:
    if not weights.any():
        return None
    # Rounding must not give a constant another mean in each run, which a study would take for a difference.
    counted = values[weights > 0]
    return float(np.clip(np.average(values, weights=weights), counted.min(), counted.max()))


class ValueLog(Observer):
    """An observer that keeps the values of honest replicas, and knows when each stops to hold.

    A value holds until its replica reports the next of that name, crashes, or is scheduled to leave the committee.
    """

    def __init__(self, honest: Container[int], membership: Membership | None) -> None:
        self._honest = honest
        self._membership = membership
        self._columns: dict[str, tuple[array[int], array[int], array[float]]] = {}
        self._crashes_ns: defaultdict[int, list[int]] = defaultdict(list)

    def measured(self, now_ns: int, replica: ReplicaId, name: str, value: float) -> None:
        if replica not in self._honest:
            return
        if name not in self._columns:
            self._columns[name] = array("i"), array("q"), array("d")
        replicas, times_ns, values = self._columns[name]
        replicas.append(replica)
        times_ns.append(now_ns)
        values.append(value)

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        self._crashes_ns[replica].append(now_ns)

    def series(self, end_ns: int) -> dict[str, ValueSeries]:
        """Return the values of a run that ended at `end_ns`, by name, in the order of their first reports."""
        found = {}
        for name, columns in self._columns.items():
            replica, at_ns, value = map(np.asarray, columns)
            order = np.argsort(replica, kind="stable")
            order = order[at_ns[order] <= end_ns]  # a busy CPU may be ahead of the run's clock
            if len(order):
                replica, at_ns = replica[order], at_ns[order]
                found[name] = ValueSeries(replica, at_ns, self._until_ns(replica, at_ns, end_ns), value[order])
        return found

    def _until_ns(self, replica: IntArray, at_ns: IntArray, end_ns: int) -> IntArray:
        until_ns = np.full(len(at_ns), end_ns, dtype=np.int64)
        until_ns[:-1] = np.where(replica[1:] == replica[:-1], at_ns[1:], end_ns)
        for host in np.unique(replica).tolist():
            if absences := sorted(self._absences_ns(host), key=lambda absence: absence[1]):
                own = slice(*np.searchsorted(replica, [host, host + 1]))
                begins_ns, ends_ns = np.array([*absences, (end_ns, end_ns + 1)]).T
                first_begin_ns = np.minimum.accumulate(begins_ns[::-1])[::-1]
                upcoming = np.searchsorted(ends_ns[:-1], at_ns[own], side="right")
                until_ns[own] = np.clip(first_begin_ns[upcoming], at_ns[own], until_ns[own])
        return until_ns

    def _absences_ns(self, host: int) -> Iterator[tuple[int, int]]:
        """Yield the instants of the crashes of `host`, and the periods between its terms, as (begin, end)."""
        for at_ns in self._crashes_ns.get(host, ()):
            yield at_ns, at_ns + 1
        if (membership := self._membership) is None:
            return
        terms = membership.terms.get(ReplicaId(host), [])
        for epoch, following in zip(terms, [*terms[1:], None], strict=False):
            if following != epoch + 1 and (leaves_ns := membership.end_ns(epoch)) is not None:
                yield leaves_ns, NEVER_NS if following is None else membership.begin_ns(following)
