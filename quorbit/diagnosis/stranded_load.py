"""Finds the part of a load without clients that waited at replicas which were cut off.

Under a DAG or batches, such a load is dealt to all running replicas, and only that replica can pass its share on. Under
other protocols every replica knows all of it. So the wait is no overload, and makes a comparison unfair.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

from quorbit.consensus.messages import LanePayload
from quorbit.diagnosis.caveats import STRANDED_LOAD, RunCaveat
from quorbit.network.arrays import NEVER_NS, BoolArray, IntArray
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.node.transactions.mempool import PartitionedMempool
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.quantities import in_short
from quorbit.world.fault_windows import active_intervals

if TYPE_CHECKING:
    from quorbit.measure.metrics import BlockMetrics
    from quorbit.node.transactions.mempool import Pool
    from quorbit.world.run_settings import Setup

NOTABLE_FACTOR: Final = 1.25
"""The wait is named if it raises the mean transaction latency by this factor."""
NOTABLE_SHARE: Final = 0.05
"""It is also named if it keeps this share of the transactions from becoming final."""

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
    is_most_of_backlog: bool
    """True if they made up most of the backlog in the run's second half, in which its growth is measured."""


def stranded_load_caveats(
    setup: Setup, pool: Pool, metrics: BlockMetrics, *, lacked_routes: bool, backlog_grew: bool
) -> Iterator[RunCaveat]:
    """Yield a caveat if the wait changed the run's figures notably, unless the backlog grew for another reason.

    `lacked_routes` is True if the network dropped messages for lack of a route.
    """
    found = _find_stranded_load(setup, pool, metrics, lacked_routes=lacked_routes)
    if found is None or (backlog_grew and not found.is_most_of_backlog):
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

    A replica counts as cut off while the chain goes on without its transactions, if it is honest and up, and if a fault
    cuts the network then or the run `lacked_routes`. The chain's side of a partition thus follows from the run itself.
    """
    whole, end_ns = metrics.whole, metrics.duration_ns
    is_dealt = setup.scenario.workload.transactions_per_s and not setup.scenario.client
    if not is_dealt or not isinstance(pool, PartitionedMempool | Lanes):
        return None
    cuts = [(0, end_ns)] if lacked_routes else list(_cutting_periods(setup, end_ns))
    shares = _shares(pool, whole, setup.committee.n) if cuts else []
    if not any((share.final_ns < NEVER_NS).any() for share in shares):
        return None
    submitted_ns, final_ns = map(np.concatenate, zip(*shares, strict=True))
    is_final, left_ns = final_ns < NEVER_NS, np.minimum(final_ns, end_ns)
    progress = _Progress(submitted_ns[is_final], final_ns[is_final], setup.config.delta_ns)
    masks = [
        _submitted_in(share, [each for each in progress.without(share, end_ns) if _is_cut(setup, replica, each, cuts)])
        for replica, share in enumerate(shares)
    ]
    stranded, counted = np.concatenate(masks), submitted_ns >= metrics.since_ns
    if not (stranded & counted).any():
        return None
    latency_ns, late_wait_ns = left_ns - submitted_ns, (left_ns - np.maximum(submitted_ns, end_ns // 2)).clip(0)
    others_ns = latency_ns[counted & is_final & ~stranded]
    return _StrandedLoad(
        transactions=int((stranded & counted).sum()),
        replicas=[replica for replica, mask in enumerate(masks) if mask.any()],
        latency_factor=float(latency_ns[counted & is_final].mean() / others_ns.mean()) if others_ns.any() else 1.0,
        unfinished_share=float((stranded & ~is_final)[counted].mean()),
        is_most_of_backlog=bool(late_wait_ns[stranded].sum(dtype=float) > late_wait_ns[~stranded].sum(dtype=float)),
    )


def _cutting_periods(setup: Setup, end_ns: int) -> Iterator[_Period]:
    """Yield the periods of the faults that let no message pass between some running replicas."""
    for fault, episodes in zip(setup.world.faults, setup.world.episodes, strict=True):
        kind = FAULTS[fault.kind]
        if kind.loses and kind.harms != "replicas" and fault.values.get("rate", 1) == 1:
            yield from active_intervals(episodes, end_ns)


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


def _is_cut(setup: Setup, replica: int, period: _Period, cuts: Sequence[_Period]) -> bool:
    """Return True if one of the `cuts` can explain the replica's absence in `period`, and no fault of its own does."""

    def meets(periods: Sequence[tuple[int, int | None]]) -> bool:
        return any(begin < period[1] and (end is None or period[0] < end) for begin, end in periods)

    return replica in setup.honest and meets(cuts) and not meets(setup.down[replica])


def _submitted_in(share: _Share, periods: Sequence[_Period]) -> BoolArray:
    mask = np.zeros(len(share.submitted_ns), dtype=np.bool_)
    for period in periods:
        first, end = np.searchsorted(share.submitted_ns, period)
        mask[first:end] = True
    return mask
