"""Makes the reruns that follow a single run, which users know as its cross-check."""

from copy import replace

from quorbit.node.fresh_modules import SecondImportError
from quorbit.node.user_files.file_use import RefusedWriteError
from quorbit.result.model import Result
from quorbit.run_warnings import Kind, is_about, with_fields
from quorbit.virtual.reruns.fault_reruns import measure_fault_costs
from quorbit.virtual.reruns.limit_search import search_limit
from quorbit.virtual.unasked_runs import explain_skipped_reruns, reruns_asked
lazy from quorbit.virtual.reruns.real_time_comparison import with_simulated_time


def with_cross_check(result: Result, *, forced: bool) -> Result:
    """Return `result` with its limit and its faults' costs or, after a run in real time, compared with a simulation.

    `forced` ignores the cost, and lets the user's code write its files again.
    """
    in_real_time = result.engine.in_real_time
    try:
        with reruns_asked(forced):
            return with_simulated_time(result) if in_real_time else _with_causes(result, forced=forced)
    except (RefusedWriteError, SecondImportError) as error:
        # A run on stepped nodes has already tried a rerun, and said so.
        if any(is_about(with_fields(warning), Kind.NO_RERUNS) for warning in result.warnings):
            return result
        purpose = "compare the run with a simulation" if in_real_time else "find the limit or the cost of faults"
        return replace(result, warnings=[*result.warnings, explain_skipped_reruns(purpose, error)])


def _with_causes(result: Result, *, forced: bool) -> Result:
    if result.outcome.is_chainless:  # both searches compare the figures of blocks
        return result
    if (limit := search_limit(result, forced=forced)) is not None:
        result = replace(result, limit=limit)
    costs = measure_fault_costs(result, forced=forced)
    return result if costs is None else replace(result, fault_costs=costs)
