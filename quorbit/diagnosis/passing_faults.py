"""Tells whether a chain had to wait for faults that passed before any view timed out."""

import numpy as np

from quorbit.diagnosis.cuts import open_pairs_at, sides_of
from quorbit.diagnosis.stop_causes import has_quorum, voters_at
from quorbit.diagnosis.unrouted_leaders import leader_of
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.stalls import Period
from quorbit.world.run_settings import Setup


def hit_needed_replicas(setup: Setup, whole: BlockMetrics, period: Period) -> bool:
    """Return True if the faults that ended during a period hit a leader of that time, or spared no quorum."""
    struck: set[int] = set()
    for episodes in setup.world.episodes:
        for each in episodes:
            if each.window.end_ns is not None and period.begin_ns <= each.window.end_ns < period.end_ns:
                struck |= each.target.replicas
    if not struck:
        return False
    log = whole.block_log
    rows = np.flatnonzero((period.begin_ns <= log.proposed_ns) & (log.proposed_ns < period.end_ns))
    if any(leader_of(setup, whole, view) in struck for view in {log.blocks[row].view for row in rows}):
        return True
    passes, inactive = open_pairs_at(setup, period.end_ns)
    return not has_quorum(setup, voters_at(setup, whole, period.begin_ns), sides_of(setup, passes), inactive | struck)
