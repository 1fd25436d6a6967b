"""Finds the part of a load without clients that waited at replicas which were cut off.

Under a DAG or batches, such a load is dealt to all running replicas, and only that replica can pass its share on. Under
other protocols every replica knows all of it. So the wait is no overload, and makes a comparison unfair.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

from quorbit.consensus.messages import LanePayload
from quorbit.diagnosis.caveats import STRANDED_LOAD, RunCaveat
from quorbit.diagnosis.cuts import sides_at
from quorbit.diagnosis.route_gaps import list_changes_ns
from quorbit.measure.backlog import grows_without
from quorbit.network.arrays import NEVER_NS, BoolArray, IntArray
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.node.transactions.mempool import PartitionedMempool
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.quantities import in_short

if TYPE_CHECKING:
    from quorbit.measure.metrics import BlockMetrics
    from quorbit.node.transactions.mempool import Pool
    from quorbit.world.run_settings import Setup

NOTABLE_FACTOR: Final = 1.25
"""The wait is named if it raises the mean transaction latency by this factor."""
NOTABLE_SHARE: Final = 0.05
"""It is also named if it keeps this share of the transactions from becoming final."""
PROBES: Final = 8

_Period = tuple[int, int]


class _Share(NamedTuple):
    """The transactions of one replica, in their order."""

    submitted_ns: IntArray
    final_ns: IntArray
    """`NEVER_NS` for those that did not become final."""


class _StrandedLoad(NamedTuple):
    """What the transactions that waited at cut-off replicas did to a run."""

    transactions: int
    replicas: list[int]
    latency_factor: float
    """The mean latency of all final transactions, divided by that of those which did not wait there."""
    unfinished_share: float
    """The share of all transactions that still waited there at the end."""
    submitted_ns: list[int]
    final_ns: list[int]
    """The times at which some of them became final."""


def stranded_load_caveats(
    setup: Setup, pool: Pool, metrics: BlockMetrics, *, lacked_routes: bool, backlog_grew: bool
) -> Iterator[RunCaveat]:
    """Yield a caveat if the wait changed the run's figures notably, unless the backlog grew for another reason.

    `lacked_routes` is True if the network dropped messages for lack of a route.
    """
    found = _find_stranded_load(setup, pool, metrics, lacked_routes=lacked_routes)
    if found is None:
        return
    if backlog_grew and grows_without(found.submitted_ns, found.final_ns, metrics, pool, metrics.duration_ns):
        return
    if found.latency_factor >= NOTABLE_FACTOR:
        effect = f"the mean transaction latency is {found.latency_factor:.1f} times that of the others"
    elif found.unfinished_share >= NOTABLE_SHARE or backlog_grew:
        effect = f"{100 * found.unfinished_share:.0f} % of the load stayed there"
    else:
        return
    names = in_short([f"replica/{each}" for each in found.replicas], 4)
    yield RunCaveat(
        kind=STRANDED_LOAD,
        summary="a part of the load waited at cut-off replicas, which is no overload",
        detail=f"{found.transactions:,} transactions at {names}, and {effect}",
        remedy="it waits there only under a DAG or batches, so use [[client]] tables for a fair comparison",
    )


def _find_stranded_load(
    setup: Setup, pool: Pool, metrics: BlockMetrics, *, lacked_routes: bool
) -> _StrandedLoad | None:
    """Return what waited at cut-off replicas, or None if nothing did.

    Transactions count while the chain goes on without their replica, if faults or routes have cut that off from most
    of the stake. So the wait for a laser or for a retransmission after the cut counts too.
    """
    whole, end_ns = metrics.whole, metrics.duration_ns
    is_dealt = setup.scenario.workload.transactions_per_s and not setup.scenario.client
    if not is_dealt or not isinstance(pool, PartitionedMempool | Lanes):
        return None
    kinds = (FAULTS[fault.kind] for fault in setup.scenario.active_faults)
    may_be_cut = lacked_routes or any(each.loses and each.harms != "replicas" for each in kinds)
    shares = _shares(pool, whole, setup.committee.n) if may_be_cut else []
    if not any((share.final_ns < NEVER_NS).any() for share in shares):
        return None
    submitted_ns, final_ns = map(np.concatenate, zip(*shares, strict=True))
    is_final, left_ns = final_ns < NEVER_NS, np.minimum(final_ns, end_ns)
    progress = _Progress(submitted_ns[is_final], final_ns[is_final], setup.config.delta_ns)
    cuts = _Cuts(setup, end_ns)
    masks = [
        _submitted_in(share, [each for each in progress.without(share, end_ns) if cuts.isolate(replica, each)])
        for replica, share in enumerate(shares)
    ]
    stranded, counted = np.concatenate(masks), submitted_ns >= metrics.since_ns
    if not (stranded & counted).any():
        return None
    latency_ns = left_ns - submitted_ns
    others_ns = latency_ns[counted & is_final & ~stranded]
    return _StrandedLoad(
        transactions=int((stranded & counted).sum()),
        replicas=[replica for replica, mask in enumerate(masks) if mask.any()],
        latency_factor=float(latency_ns[counted & is_final].mean() / others_ns.mean()) if others_ns.any() else 1.0,
        unfinished_share=float((stranded & ~is_final)[counted].mean()),
        submitted_ns=submitted_ns[stranded].tolist(),
        final_ns=final_ns[stranded & is_final].tolist(),
    )


def _shares(pool: PartitionedMempool | Lanes, metrics: BlockMetrics, n: int) -> list[_Share]:
    """Return the transactions that each of the `n` replicas was dealt during the run."""
    shares, most = [], pool.arrived(metrics.duration_ns)
    for replica in range(n):
        dealt_ns = np.array(pool.arrivals_ns(LanePayload(0, most, 0, ((replica, 0, most),))), dtype=np.int64)
        dealt_ns = dealt_ns[dealt_ns <= metrics.duration_ns]
        shares.append(_Share(dealt_ns, np.full_like(dealt_ns, NEVER_NS)))
    for block, _, final_ns in metrics.blocks(*metrics.final_ns):
        for lane, first, count in block.payload.lanes:
            if 0 <= lane < n:
                shares[lane].final_ns[first : first + count] = final_ns
    return shares


class _Progress:
    """Knows, for each time, the newest transaction that was final by then."""

    def __init__(self, submitted_ns: IntArray, final_ns: IntArray, delta_ns: int) -> None:
        order = np.argsort(final_ns)
        self._final_ns = final_ns[order]
        self._newest_ns = np.concatenate(([0], np.maximum.accumulate(submitted_ns[order])))
        # A connected replica's transactions may be overtaken too, but not by so much. Most may be stranded ones, so the
        # usual latency is the lower quartile.
        self._margin_ns = max(delta_ns, 2 * int(np.quantile(final_ns - submitted_ns, 0.25)))

    def without(self, share: _Share, end_ns: int) -> list[_Period]:
        """Return the periods in which no waiting transaction of `share` became final, although much newer ones did."""
        until_ns = np.minimum(share.final_ns, end_ns)
        since_ns = np.maximum(share.submitted_ns, np.concatenate(([0], until_ns))[:-1])
        overtaken = self._newest_ns[np.searchsorted(self._final_ns, until_ns)] - since_ns > self._margin_ns
        return list(zip(since_ns[overtaken].tolist(), until_ns[overtaken].tolist(), strict=True))


class _Cuts:
    """Finds the honest, running replicas that are not on the side with most of the stake."""

    def __init__(self, setup: Setup, end_ns: int) -> None:
        self._setup, self._end_ns = setup, end_ns
        self._cut_off: dict[int, set[int]] = {}

    @cached_property
    def _changes_ns(self) -> list[int]:
        return list_changes_ns(self._setup, 0, self._end_ns)

    def isolate(self, replica: int, period: _Period) -> bool:
        """Return True if `replica` was cut off in `period`. Routes are costly, so a few probes decide."""
        return any(replica in self._cut_off_at(int(at_ns)) for at_ns in np.linspace(*period, PROBES, endpoint=False))

    def _cut_off_at(self, at_ns: int) -> set[int]:
        setup, since_ns = self._setup, self._changes_ns[bisect_right(self._changes_ns, at_ns) - 1]
        if since_ns not in self._cut_off:
            sides, inactive = sides_at(setup, since_ns, may_wait=True)
            side_of = sides.of[: setup.committee.n]
            main = np.bincount(side_of, setup.committee.stakes).argmax()
            self._cut_off[since_ns] = set(np.flatnonzero(side_of != main).tolist()) & (setup.honest - inactive)
        return self._cut_off[since_ns]


def _submitted_in(share: _Share, periods: Sequence[_Period]) -> BoolArray:
    mask = np.zeros(len(share.submitted_ns), dtype=np.bool_)
    for period in periods:
        first, end = np.searchsorted(share.submitted_ns, period)
        mask[first:end] = True
    return mask
