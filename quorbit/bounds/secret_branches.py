"""Finds the secret branch that will replace final blocks once its miners publish it, after the run has ended."""

from __future__ import annotations

from collections.abc import Collection

import numpy as np

from quorbit.measure.block_log import NOT_YET
from quorbit.measure.metrics import BlockMetrics
from quorbit.network.arrays import IntArray


def lasting_proposers(metrics: BlockMetrics, withholders: Collection[int]) -> IntArray:
    """Return the miner of each final height, after the `withholders` that are up at the end have published their lead.

    A selfish miner with about half of the power, or more, may keep its lead for the rest of a run. It never loses a
    lead, so the final blocks beside its branch are as good as reversed.
    """
    log, proposers = metrics.block_log, metrics.proposers.copy()
    places = {log.blocks[row].height: place for place, row in enumerate(metrics.chain.rows.tolist())}
    row = _find_leading_tip(metrics, withholders)
    while row >= 0:
        block = log.blocks[row]
        if block.height in places:
            proposers[places[block.height]] = block.proposer
        row = log.row(block.parent)
    return proposers


def _find_leading_tip(metrics: BlockMetrics, withholders: Collection[int]) -> int:
    """Return the row of the highest block of a withholder that is up, or -1 if an honest miner has one as high."""
    log = metrics.block_log
    may_publish = np.isin(np.arange(log.n), list(withholders)) & log.up_within(metrics.duration_ns, metrics.duration_ns)
    heights = np.array([block.height for block in log.blocks], dtype=np.int64)
    held = log.held_ns != NOT_YET
    secret = np.where(held[:, may_publish].any(axis=1), heights, 0)
    public = np.where(held[:, metrics.honest].any(axis=1), heights, 0)
    return int(secret.argmax()) if secret.max(initial=0) > public.max(initial=0) else -1
