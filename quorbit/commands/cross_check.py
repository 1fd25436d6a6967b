"""The cross-check at the end of `quorbit run`."""

import sys
from typing import TYPE_CHECKING

from quorbit.commands.progress import ProgressLine
from quorbit.commands.terminal import warn

if TYPE_CHECKING:
    from quorbit.result.model import Result


def cross_checked(result: Result, wanted: bool | None) -> Result:
    """Return a run's result with its cross-check. If `wanted` is None, the cost decides."""
    from quorbit.virtual.reruns.cross_check import with_cross_check

    if wanted is False:
        return result
    if result.engine.in_real_time:
        warn(["--cross-check has no effect in real time; use --clock stepped"] if wanted else [])
        return result
    try:
        with ProgressLine("cross-checking with reruns"):
            checked = with_cross_check(result, forced=bool(wanted))
    except KeyboardInterrupt:  # the run itself is complete, and must not be lost
        print("the cross-check was stopped by Ctrl-C", file=sys.stderr)
        return result
    if wanted:
        warn(_list_omissions(checked))
    return checked


def _list_omissions(result: Result) -> list[str]:
    if parts := [each for each in (result.cross_check, result.limit) if each is not None]:
        return [f"--cross-check: {reason}" for reason in dict.fromkeys(each.skipped for each in parts) if reason]
    if result.fault_costs:
        return []
    return [
        "--cross-check has no effect: it only adds TCP, queues or one antenna to satellite links without them, tunes"
        " TCP where slow start after idle may matter, finds the limit of a run that is far above its lower bound, and"
        " measures the cost of faults"
    ]
