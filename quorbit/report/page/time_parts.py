"""Splits a run's median finality, or its miners' propagation time, into its causes, from what the run has stored.

Nothing is rerun here. The only limit that gets a part is the one that the answer names, so the two cannot disagree.
"""

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from quorbit.bounds.ignored_faults import bound_ignores
from quorbit.diagnosis.compared_times import FINALITY
from quorbit.measure.result_structs import flat_numbers
from quorbit.measure.statistics import MS
from quorbit.network.arrays import BoolArray, FloatArray
from quorbit.result.median_bound import median_bound_ms
lazy from quorbit.result.model import Result


def split_finality(result: Result) -> dict[str, float]:
    """Split a run's median finality into parts in ms.

    - light: the lower bound that the answer gives, or else that of the undisturbed blocks.
    - limit: what the named limit adds to the undisturbed blocks.
    - timeouts: how far view changes, faults and the fetching of missing ancestors raise the median above these.
    - others: time whose cause no rerun has shown.

    Returns no parts if no block has a valid lower bound, or if any block was faster than its lower bound.
    """
    if result.bound.ok is False or result.consensus.finality_ms is None:
        return {}
    finality_ns, bound_ns = _blocks_with_valid_bounds(result)
    if not len(finality_ns):
        return {}
    median_ms = result.consensus.finality_ms.p50
    light_ms = min(median_ms, median_bound_ms(result) or float(np.median(bound_ns)) / MS)
    calm_ms = float(np.clip(np.quantile(finality_ns, 0.5, method="inverted_cdf") / MS, light_ms, median_ms))
    lifted_ms, search = calm_ms, result.limit
    if search is not None and search.metric == FINALITY and search.estimate_ms is not None:
        lifted_ms = float(np.clip(search.estimate_ms, light_ms, calm_ms))
    return {
        "light": light_ms,
        "limit": calm_ms - lifted_ms,
        "timeouts": median_ms - calm_ms,
        "others": lifted_ms - light_ms,
    }


def split_propagation(result: Result) -> dict[str, float]:
    """Split the median propagation time of a forking chain into `limit` and `routes`; no parts without a limit."""
    search = result.limit
    if search is None or search.metric == FINALITY or search.estimate_ms is None:
        return {}
    median_ms = dict(flat_numbers(result.to_dict())).get(search.metric, 0.0)
    return {"routes": search.estimate_ms, "limit": max(0.0, median_ms - search.estimate_ms)}


def is_always_under_faults(result: Result) -> bool:
    """Return True if every final block met a fault that the lower bounds ignore."""
    return bool(_under_faults(result, result.blocks.filter(result.blocks["finality_ns"].is_valid())).all())


def _blocks_with_valid_bounds(result: Result) -> tuple[FloatArray, FloatArray]:
    """Return two arrays in ns: the finality time of each block, and the theoretical lower bound on that time.

    Only final blocks with a valid bound are included. Those that were pending during a network fault are left out,
    unless that would leave none.
    """
    # Lower bounds take no account of faults that drop or delay messages.
    blocks = result.blocks
    known = pc.and_(blocks["finality_ns"].is_valid(), blocks["bound_ns"].is_valid())
    blocks = blocks.filter(pc.and_(known, blocks["bound_lifted_by"].is_null()))
    hit = _under_faults(result, blocks)
    blocks = blocks if hit.all() else blocks.filter(~hit)
    return blocks["finality_ns"].to_numpy().astype(np.float64), blocks["bound_ns"].to_numpy().astype(np.float64)


def _under_faults(result: Result, blocks: pa.Table) -> BoolArray:
    """Return a mask of the blocks for which a fault dropped or delayed messages between proposal and finality."""
    proposed_s = blocks["proposed_ns"].to_numpy() / 1e9
    final_s = proposed_s + blocks["finality_ns"].to_numpy() / 1e9
    hit = np.zeros(len(proposed_s), dtype=np.bool_)
    for fault in result.faults:
        if bound_ignores(fault.kind, fault.behaviour, waits=result.network.storage is not None):
            for begin_s, end_s in fault.times_s(np.inf):
                hit |= (begin_s <= final_s) & (proposed_s < end_s)
    return hit
