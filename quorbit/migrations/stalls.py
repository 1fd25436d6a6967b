"""The evidence for the stalls of a run of 1.6.0 or earlier, which stored neither them nor routes and single waits.

It is read on first use. A migration of the format would read the largest table whenever such a run is opened.
"""

from collections.abc import Sequence

from quorbit.measure.block_log import NOT_YET
from quorbit.measure.latency_windows import LatencyWindow
from quorbit.measure.stalls import Period
from quorbit.network.arrays import BoolArray, IntArray
from quorbit.scenario.shared_parameters import waits_for_transactions
lazy from quorbit.result.model import Result


def read_commits(result: Result) -> tuple[IntArray, BoolArray]:
    """Return the time of each commit in ns, and whether its replica is honest. Both are indexed [block, replica]."""
    committed_ns = result.arrivals["committed_ns"].fill_null(NOT_YET).to_numpy().reshape(result.voters.shape)
    return committed_ns, result.replicas["honest"].to_numpy()[result.voters]


def read_windows(result: Result) -> list[LatencyWindow] | None:
    """Return the windows in which transactions were submitted; None unless leaders wait for transactions."""
    if not waits_for_transactions(result.scenario):
        return None
    return [LatencyWindow(**each) for each in result.latency_windows.to_pylist()]


def is_idle(windows: Sequence[LatencyWindow] | None, pause: Period) -> bool:
    """Return True if `windows` show no transaction that waited for as much as half of a pause."""
    if windows is None:
        return False
    middle_ns = pause.begin_ns + pause.length_ns / 2
    for window in windows:
        if pause.begin_ns < window.end_ns and window.begin_ns < middle_ns:
            # In a window that ends later, an unfinished transaction may have come after the pause.
            is_unfinished = window.final < window.submitted and window.end_ns <= middle_ns
            if is_unfinished or 2 * (window.longest_ns or 0) > pause.length_ns:
                return False
    return True
