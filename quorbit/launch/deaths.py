"""The deaths of node processes that the scenario did not plan, and the warnings that name them."""

from __future__ import annotations

import signal
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

MAX_LISTED: Final = 5
"""Number of deaths that get a warning of their own."""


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
    """Yield a warning for each of the first `deaths`. `down` has each replica's downtimes, in the same time."""
    for node, at_ns, code in sorted(deaths, key=lambda death: death.at_ns)[:MAX_LISTED]:
        back_ns = next((up_ns for _, up_ns in down[node] if up_ns is not None and up_ns >= at_ns), None)
        when = f"{'after' if code is None else 'at'} {at_ns / 1e9:.1f} s"
        back = "did not come back" if back_ns is None else f"was back at {back_ns / 1e9:.1f} s"
        yield f"node {node} {describe_exit(code)} {when}, not by the scenario, and {back}"
    if len(deaths) > MAX_LISTED:
        yield f"nodes died {len(deaths):,} times in all without the scenario planning it"
