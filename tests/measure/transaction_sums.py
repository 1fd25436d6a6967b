"""Checks the table `transactions` against the run's own counts and means."""

import numpy as np
import pytest


def columns_of(result):
    """The table's columns as floats, with NaN for null."""
    table = result.transactions
    return {name: table[name].to_numpy().astype(float) for name in table.column_names}


def assert_transactions_add_up(result):
    columns, workload = columns_of(result), result.workload
    submitted, entered, proposed, final, confirmed = (
        columns[f"{name}_ns"] for name in ("submitted", "entered", "proposed", "final", "confirmed")
    )
    assert len(submitted) == sum(result.latency_windows["submitted"].to_pylist()) > 0
    assert (np.diff(submitted) >= 0).all()
    lead_in_ns = round(1e9 * (result.engine.lead_in_s or 0))
    if not lead_in_ns:
        assert len(submitted) == workload.submitted
        assert np.isnan(final).sum() == workload.backlog + sum(workload.dropped.values())
    counts = (proposed >= lead_in_ns) & ~np.isnan(final)
    assert counts.sum() == workload.final
    for statistics, taken_ns in [
        (result.consensus.transaction_latency_ms, (final - submitted)[counts]),
        (workload.to_replica_ms, (entered - submitted)[counts]),
        (workload.in_mempool_ms, (proposed - entered)[counts]),
        (workload.confirmation_ms, (confirmed - submitted)[(proposed >= lead_in_ns) & ~np.isnan(confirmed)]),
    ]:
        assert len(taken_ns) == (statistics.count if statistics else 0)
        assert not statistics or taken_ns.mean() / 1e6 == pytest.approx(statistics.mean, abs=1e-3)
    blocks = result.blocks.to_pydict()
    rows = columns["block"][~np.isnan(columns["block"])].astype(int)
    in_blocks = np.bincount(rows, minlength=len(result.blocks))
    assert in_blocks.tolist() == np.multiply(blocks["transactions"], blocks["final"]).tolist()
