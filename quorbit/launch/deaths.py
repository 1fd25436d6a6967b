"""The deaths of node processes that the scenario did not plan, and the warnings that name them."""

from __future__ import annotations

import signal
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

MAX_LISTED: Final = 5
"""Number of unplanned downtimes that get a warning of their own."""


class Death(NamedTuple):
    """An end of a node's process that the scenario did not plan."""

    node: int
    at_ns: int
    code: int | None
    """The exit code, which is minus the number of a fatal signal; None for a node that the user has started."""


def describe_exit(code: int | None) -> str:
    """Return how a process ended, such as "was killed by SIGSEGV"."""
    if code is None:
        return "died"
    if code >= 0:
        return "was shut down"
    names = {each.value: each.name for each in signal.Signals}
    return f"was killed by {names.get(-code, f'signal {-code}')}"


def death_warnings(deaths: Sequence[Death], down: Sequence[Sequence[tuple[int, int | None]]]) -> Iterator[str]:
    """Yield a warning for each of the first downtimes that `deaths` caused. `down` has all of each replica."""
    first: dict[tuple[int, int | None], Death] = {}
    for death in sorted(deaths, key=lambda each: each.at_ns):
        back_ns = next((up_ns for _, up_ns in down[death.node] if up_ns is not None and up_ns >= death.at_ns), None)
        first.setdefault((death.node, back_ns), death)
    for (node, back_ns), (_, at_ns, code) in islice(first.items(), MAX_LISTED):
        when = f"{'after' if code is None else 'at'} {at_ns / 1e9:.1f} s"
        back = "did not come back" if back_ns is None else f"was back at {back_ns / 1e9:.1f} s"
        yield f"node {node} {describe_exit(code)} {when}, not by the scenario, and {back}"
    if len(first) > MAX_LISTED:
        yield f"nodes went down {len(first) - MAX_LISTED:,} more times, not by the scenario; the table events has all"
