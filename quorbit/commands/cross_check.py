"""The cross-check at the end of `quorbit run`."""

import sys
from typing import TYPE_CHECKING

from quorbit.commands.progress import ProgressLine
from quorbit.commands.terminal import warn

if TYPE_CHECKING:
    from quorbit.result.model import Result


def cross_checked(result: "Result", wanted: bool | None) -> "Result":
    """Return a run's result with its cross-check. If `wanted` is None, the cost decides."""
    from quorbit.virtual.reruns.cross_check import with_cross_check

    if wanted is False:
        return result
    if result.engine.in_real_time:
        warn(["--cross-check has no effect in real time; use --clock stepped"] if wanted else [])
        return result
    try:
        with ProgressLine("cross-checking the network model"):
            checked = with_cross_check(result, forced=bool(wanted))
    except KeyboardInterrupt:  # the run itself is complete, and must not be lost
        print("the cross-check was stopped by Ctrl-C", file=sys.stderr)
        return result
    if wanted and checked.cross_check is None:
        adds = "adds TCP, queues or one antenna to satellite links without them"
        warn([f"--cross-check has no effect: it only {adds}, and tunes TCP where slow start after idle may matter"])
    elif wanted and checked.cross_check is not None and checked.cross_check.skipped:
        warn([f"--cross-check: {checked.cross_check.skipped}"])
    return checked
