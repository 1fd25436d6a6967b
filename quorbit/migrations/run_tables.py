"""Migrations that upgrade a study's table of runs, `runs.parquet`. The oldest tables name no format.

In the table of a study in format 12 or earlier, a halted chain gets a steady throughput of 0. Up to format 4, `outcome`
is inferred for runs that plainly stopped or split, and is otherwise empty.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, Final

import pyarrow as pa

from quorbit.migrations.rows import STEADY_RATES, with_cut
from quorbit.result.outcome import SPLIT, STOPPED, has_halted

STOPPED_TAIL_SHARE: Final = 0.25
"""The share of a run, at its end, that must pass without a final block for the run to count as stopped."""
STILL_UNDER_WAY: Final = 3
"""A run has not stopped if its final stall is shorter than this many times its slowest block. Under overload, each
block is larger than the one before, and takes longer."""
UNROUTED_SHARE: Final = 0.01
"""A mining run counts as split if more than this share of its messages has no route."""

_Run = Mapping[str, Any]
"""The cells of one run that have a value."""


def upgrade_runs(table: pa.Table) -> pa.Table:
    """Return a stored table of runs with the outcomes and the halted chains' rates that a new one has."""
    if "outcome" not in table.column_names:
        table = _with_outcomes(table)
    if "outcome_cut" not in table.column_names:
        cuts = [with_cut(run)["outcome_cut"] for run in _list_runs(table)]
        table = table.append_column("outcome_cut", pa.array(cuts, pa.string()))
    return _with_halted_rates(table)


def _list_runs(table: pa.Table) -> list[dict[str, Any]]:
    return [{name: value for name, value in run.items() if value is not None} for run in table.to_pylist()]


def _with_halted_rates(table: pa.Table) -> pa.Table:
    """Give the halted chains of release 1.10.0 or earlier a steady throughput of 0, where they have none."""
    needed = table.select([name for name in ("outcome", "consensus.committed_blocks") if name in table.column_names])
    halted = [has_halted(run["outcome"], run.get("consensus.committed_blocks")) for run in needed.to_pylist()]
    for name in STEADY_RATES if any(halted) else ():
        if name in table.column_names:
            table = table.set_column(table.column_names.index(name), name, _with_zeros(table[name].to_pylist(), halted))
        elif all(halted):  # otherwise the release may not have measured this rate, and a mean would have only zeros
            table = table.append_column(name, pa.array([0.0] * len(table)))
    return table


def _with_zeros(rates: Sequence[float | None], halted: Sequence[bool]) -> pa.Array:
    filled = [0.0 if rate is None and is_halted else rate for rate, is_halted in zip(rates, halted, strict=True)]
    return pa.array(filled, pa.float64())


def _with_outcomes(table: pa.Table) -> pa.Table:
    """Mark the runs of release 1.0.0 or earlier that have plainly stopped or split. The others get no outcome."""
    runs = _list_runs(table)
    stopped = _find_stopped_variants(runs)
    some_started = any(run.get("consensus.committed_blocks") for run in runs)
    outcomes, times_s = [], []
    for run in runs:
        has_stopped = run["variant"] in stopped and _has_final_block(run)
        if run.get("mined"):  # mining pauses at random
            outcomes.append(SPLIT if _is_split(run) else "")
        else:
            outcomes.append(STOPPED if has_stopped or (some_started and _never_started(run)) else "")
        times_s.append(run["last_final_s"] if has_stopped and outcomes[-1] == STOPPED else None)
    table = table.append_column("outcome", pa.array(outcomes, pa.string()))
    return table.append_column("outcome.at_s", pa.array(times_s, pa.float64())) if any(times_s) else table


def _never_started(run: _Run) -> bool:
    """Return True if a run committed nothing, although it outlasted a view."""
    return run.get("consensus.committed_blocks") == 0 and run["engine.virtual_s"] >= _pace_s(run)


def _has_final_block(run: _Run) -> bool:
    return bool(run["ok"] and run.get("last_final_s"))


def _find_stopped_variants(runs: Sequence[_Run]) -> set[str]:
    """Return the variants whose blocks end far earlier than those of another variant, in all repetitions."""
    # A stall in only some runs may be a mere pause, for example while the next leaders are down.
    made = list(filter(_has_final_block, runs))
    furthest: dict[int, float] = defaultdict(float)
    for run in made:
        furthest[run["repetition"]] = max(furthest[run["repetition"]], _last_final_share(run))
    going_on = {run["variant"] for run in made if not _has_stopped(run, furthest[run["repetition"]])}
    return {run["variant"] for run in made} - going_on


def _has_stopped(run: _Run, furthest: float) -> bool:
    """Return True if a run ends in a long stall, and another run finalised a block in the second half of that.

    `furthest` is the latest time at which any run finalised a block, as a share of that run's duration.
    """
    silence = 1 - _last_final_share(run)
    usual_s = max(STILL_UNDER_WAY * _slowest_block_s(run), _pace_s(run))
    is_busy = run.get("compute.utilisation.p50", 0.0) > _last_final_share(run)
    if is_busy or silence * run["engine.virtual_s"] < usual_s:
        return False
    return silence >= STOPPED_TAIL_SHARE and furthest > 1 - silence / 2


def _slowest_block_s(run: _Run) -> float:
    """Return the longest finality of a run, or 0 if views changed: then timeouts may have delayed that block."""
    return 0.0 if run.get("consensus.view_changes") else run.get("consensus.finality_ms.max", 0.0) / 1e3


def _pace_s(run: _Run) -> float:
    """Return the usual time from one block to the next. Without two blocks, only the view timeout limits it."""
    return float(run.get("consensus.block_interval_ms.p50", run.get("consensus.view_timeout_ms", 0.0))) / 1e3


def _last_final_share(run: _Run) -> float:
    """Return when a run finalised its last block, as a share of its duration."""
    return float(run["last_final_s"] / run["engine.virtual_s"])


def _is_split(run: _Run) -> bool:
    lost = run.get("network.drops.no_route", 0.0) + run.get("network.drops.partition", 0.0)
    if lost > UNROUTED_SHARE * run.get("network.messages", 0.0):
        return True
    # Flooding and gossip record no drops at a partition; their messages just stop there.
    if "network.drops.loss" in run or "network.drops.buffer_full" in run or lost:
        return False
    return run.get("consensus.stale_blocks", 0.0) > 0 and not run.get("propagation.t100_ms.count")
