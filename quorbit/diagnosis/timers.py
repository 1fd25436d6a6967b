"""Finds out whether timers, and not the network, make most of a run's time to finality."""

from collections.abc import Iterator
from typing import Annotated, Final

import numpy as np

from quorbit.consensus.pace import units_per_s
from quorbit.consensus.replica import Chained, Dag, LaneCuts
from quorbit.measure.result_structs import LESS, ReportPart, Unit
from quorbit.measure.statistics import MS, percentile
from quorbit.world.run_settings import Setup, epoch_length_ns, leader_timeout
lazy from quorbit.measure.metrics import BlockMetrics, PropagationMetrics

MOST_DOUBLINGS: Final = 20
"""Timeouts double with each view that fails in a row. Further doublings outlast any pause."""


class TimerWait(ReportPart, frozen=True, kw_only=True):
    """The timer that makes most of the time to finality."""

    wait_ms: Annotated[float, Unit("ms"), LESS]
    """Estimate of the part of the median finality that the timer makes."""
    cause: str
    """What a block waits for, and the setting that decides it, as a clause."""


def find_timer_wait(setup: Setup, metrics: BlockMetrics, propagation: PropagationMetrics) -> TimerWait | None:
    """Return the timer that makes over half of the median finality, or None if there is none."""
    if metrics.finality_ms is None:
        return None
    finality_ms = metrics.finality_ms.p50
    waits = [*_epochs(setup), *_pacing(setup, metrics, propagation, finality_ms)]
    waits += _timeouts(setup, metrics, propagation)
    return next((each for each in waits if finality_ms / 2 < each.wait_ms <= finality_ms), None)


def _epochs(setup: Setup) -> Iterator[TimerWait]:
    if (length_ns := epoch_length_ns(setup.scenario, setup.facts)) is None:
        return
    length_ms = round(length_ns / MS, 3)
    setting = timer_settings(setup)
    if round(1e3 * setup.pace.interval_s, 3) >= length_ms:
        setting = _pace_setting(setup)
    yield TimerWait(wait_ms=length_ms, cause=f"a block waits for the next epoch, whose length follows from {setting}")


def _pacing(
    setup: Setup, metrics: BlockMetrics, propagation: PropagationMetrics, finality_ms: float
) -> Iterator[TimerWait]:
    """Yield the wait of a protocol in which later blocks make a block final, if a setting paces them."""
    shape, spread_ms, rows = setup.facts.shape, propagation.t90_ms, metrics.chain.rows
    if isinstance(shape, Chained):
        step = "block"
    elif isinstance(shape, Dag) and not isinstance(shape, LaneCuts):
        step = "round"
        rows = rows[metrics.proposers == metrics.proposers[0]]  # every replica proposes in every round
    else:
        return
    pace_ms = 1e3 * setup.pace.interval_s
    if not pace_ms or spread_ms is None or len(rows) < 2:
        return
    # Without pacing, a block and the votes for it would take about twice the block's propagation time. If blocks are
    # further apart than the pace and that time together, something else holds them up.
    each_ms = float(np.median(np.diff(np.sort(metrics.block_log.proposed_ns[rows] / MS))))
    if 0 < (idle_ms := each_ms - 2 * spread_ms.p50) <= pace_ms:
        later = setup.pace.finality_blocks - 1 if isinstance(shape, Chained) else int(finality_ms // each_ms)
        what = f"{later} more {step}s" if later > 1 else f"the next {step}"
        cause = f"a block waits for {what}, paced by {_pace_setting(setup)}"
        yield TimerWait(wait_ms=round(later * idle_ms, 3), cause=cause)


def _timeouts(setup: Setup, metrics: BlockMetrics, propagation: PropagationMetrics) -> Iterator[TimerWait]:
    """Yield the time that the median block spends in pauses between proposals which only a timeout ended."""
    (rows, final_ns), block_log = metrics.final_ns, metrics.block_log
    if not block_log.view_changes_ns or setup.world.network.contacts is not None:  # a pause may be for a contact
        return
    edges_ns = np.unique([*block_log.proposed_ns.tolist(), metrics.duration_ns])
    changes_ns, proposed_ns = sorted(block_log.view_changes_ns.values()), block_log.proposed_ns[rows]
    gaps_ns, changes = np.diff(edges_ns), np.searchsorted(changes_ns, edges_ns, "right")
    timer, views = setup.view_timer, np.diff(changes)
    # A block and the votes for it take about twice the block's propagation time, even if no timer runs out.
    network_ns = 0.0 if propagation.t90_ms is None else 2 * propagation.t90_ms.p50 * MS
    timed_out = (views > 0) & (gaps_ns >= max(timer.length_ns, network_ns))
    # A pause lasts longer than its timeouts if the next leader's block is slow to come.
    most_ns = timer.timeout_ns * (2.0 ** np.minimum(views, MOST_DOUBLINGS) - 1) + float(timer.extra_ns) * views
    lost_ns = np.concatenate([[0], np.cumsum(np.minimum(gaps_ns, most_ns) * timed_out)])
    waits_ns = np.interp(final_ns, edges_ns, lost_ns) - np.interp(proposed_ns, edges_ns, lost_ns)
    # A block that is final before the next view change did not wait for it.
    waits_ns *= np.searchsorted(changes_ns, final_ns, "right") > np.searchsorted(changes_ns, proposed_ns, "right")
    cause = f"most blocks wait for a view's timeout, which follows from {timer_settings(setup)}"
    yield TimerWait(wait_ms=round(percentile(np.sort(waits_ns), 0.5) / MS, 3), cause=cause)


def _pace_setting(setup: Setup) -> str:
    key = str(setup.pace.key)
    return f"{key} = {setup.pace.interval_s * units_per_s(key):.10g}"


def timer_settings(setup: Setup) -> str:
    """Name the settings that decide how long replicas wait for a leader."""
    key, value_ms = leader_timeout(setup)
    setting = f"{key} = {value_ms:.10g}"
    return f"{setting} and {_pace_setting(setup)}" if setup.view_timer.extra_ns else setting
