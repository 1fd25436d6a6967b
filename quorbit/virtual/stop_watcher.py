"""Ends a run that counts blocks once its chain has stopped, because those blocks would never come."""

from typing import Final

from quorbit.checks.observers import Watch
from quorbit.diagnosis.cuts import fault_windows
from quorbit.diagnosis.run_length import has_nothing_to_propose
from quorbit.diagnosis.stop_causes import find_stop, is_idle, lacks_hosts
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.statistics import MS
from quorbit.network.arrays import SECOND_NS
from quorbit.network.clock import VirtualClock
from quorbit.node.transactions.mempool import Pool
from quorbit.result.measurements import block_metrics
from quorbit.world.run_settings import Setup, view_ns_of
lazy from quorbit.virtual.block_counter import BlockCounter

_GROWTH: Final = 1.25
"""Each check waits for a pause this many times as long as the last one, since it reads the whole block log."""
_STOP_FACTOR: Final = 4
"""A stop without a proof must last this many times as long as when it was first found."""
_SLOW_BLOCKS: Final = 16
"""It must also last this many times the slowest arrival of a block, since timeouts may have to grow beyond that."""
_PASS_NS: Final = 600 * SECOND_NS
"""About one pass in low orbit. Moving satellites may bring missing routes within this time."""


class StopWatcher:
    """Checks long pauses by the rules that decide a run's outcome."""

    def __init__(self, setup: Setup, clock: VirtualClock, watch: Watch, pool: Pool, counter: BlockCounter) -> None:
        self._setup, self._clock, self._watch, self._pool, self._counter = setup, clock, watch, pool, counter
        self._first_pause_ns = max(view_ns_of(setup.scenario, setup.facts), setup.config.delta_ns, 1)
        self._pause_ns = self._first_pause_ns
        """The pause between final blocks that is checked next."""
        self._suspect_pause: tuple[int, int] | None = None
        """The beginning of a pause that looks like a stop, and its length when it first did."""

    def start(self) -> None:
        self._clock.at(self._pause_ns, self._wake)

    def _wake(self, _: None, now_ns: int) -> None:
        begin_ns = self._counter.last_final_ns
        if now_ns >= begin_ns + self._pause_ns:
            if self._has_stopped(begin_ns, now_ns):
                self._clock.end_at(now_ns)
                return
            self._pause_ns = round(_GROWTH * (now_ns - begin_ns)) + 1
        self._clock.at(begin_ns + self._pause_ns, self._wake)

    def _has_stopped(self, begin_ns: int, now_ns: int) -> bool:
        setup, pause_ns = self._setup, now_ns - begin_ns
        metrics, _ = block_metrics(setup, self._watch, now_ns)
        may_idle = is_idle(setup, metrics, self._pool)
        stop = find_stop(setup, metrics, may_idle=may_idle, busy_share=0.0)
        if stop is not None and stop.is_proven:
            return True
        if has_nothing_to_propose(setup):
            return pause_ns >= _STOP_FACTOR * self._first_pause_ns
        has_stopped = self._leaves_most_behind(metrics) if stop is None else stop.needed_s is None
        if may_idle or not has_stopped:
            return False
        if lacks_hosts(setup, metrics):
            self._suspect_pause = None
            return not self._may_regain_hosts(now_ns, pause_ns)
        if self._suspect_pause is None or self._suspect_pause[0] != begin_ns:
            self._suspect_pause = begin_ns, pause_ns
        arrival_ms = metrics.propagation().pooled_ms
        slowest_ns = 0 if arrival_ms is None else arrival_ms.max * MS
        return pause_ns >= max(_STOP_FACTOR * self._suspect_pause[1], _SLOW_BLOCKS * slowest_ns)

    def _may_regain_hosts(self, now_ns: int, pause_ns: int) -> bool:
        if any(now_ns in each and each.end_ns is not None for each in fault_windows(self._setup)):
            return True
        return pause_ns < _PASS_NS and not self._setup.world.all_delays.constant

    def _leaves_most_behind(self, metrics: BlockMetrics) -> bool:
        """Return True if a few replicas with a quorum of the stake go on alone, so that no block counts as final."""
        return len(metrics.chain.rows) - len(metrics.finality_ns[0]) > self._counter.wanted
