"""The deaths and pauses of node processes that the scenario did not plan, and the warnings that name them."""

import signal
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario.quantities import in_short

MAX_LISTED: Final = 5
"""Number of unplanned downtimes that get a warning of their own."""
KILLED_FROM_OUTSIDE: Final = (-9, -15)
"""The exit codes after SIGKILL and SIGTERM. The user or the machine sends these, as when memory runs out."""


class Death(NamedTuple):
    """An end of a node's process that the scenario did not plan."""

    node: int
    at_ns: int
    code: int | None
    """The exit code, which is minus the number of a fatal signal; None for a node that the user has started."""


class Pause(NamedTuple):
    """A period in which a node gave no sign of life, but which did not end the run. The times are Unix times."""

    replicas: tuple[int, ...]
    begin_ns: int
    end_ns: int | None


def name_node(replicas: Sequence[int]) -> str:
    """Name a node after its first replica, and list the replicas if it has several."""
    return f"node {replicas[0]}" + (f" (replicas {in_short(replicas, 4)})" if replicas[1:] else "")


def pause_warnings(pauses: Sequence[Pause], emulated_ns: Callable[[int], int]) -> Iterator[RunWarning]:
    for replicas, begin_ns, end_ns in pauses[:MAX_LISTED]:
        end = "the end" if end_ns is None else f"{emulated_ns(end_ns) / 1e9:.1f} s"
        yield RunWarning(
            Kind.NODE,
            name_node(replicas),
            f"{name_node(replicas)} did not answer from {max(0, emulated_ns(begin_ns)) / 1e9:.1f} s to {end}",
        )
    if len(pauses) > MAX_LISTED:
        yield RunWarning(Kind.NODE, "nodes", f"nodes were silent {len(pauses):,} times in all")


def describe_exit(code: int | None) -> str:
    """Return how a process ended, such as "was killed by SIGSEGV"."""
    if code is None:
        return "died"
    if code >= 0:
        return "was shut down by SIGTERM or SIGINT"
    names = {each.value: each.name for each in signal.Signals}
    return f"was killed by {names.get(-code, f'signal {-code}')}"


def death_warnings(
    deaths: Sequence[Death], down: Sequence[Sequence[tuple[int, int | None]]], groups: Sequence[Sequence[int]]
) -> Iterator[RunWarning]:
    """Yield a warning for each of the first downtimes that `deaths` caused.

    `down` has all downtimes of each replica, and `groups` the replicas of each node.
    """
    names = {replicas[0]: name_node(replicas) for replicas in groups}
    first: dict[tuple[int, int | None], Death] = {}
    for death in sorted(deaths, key=lambda each: each.at_ns):
        back_ns = next((up_ns for _, up_ns in down[death.node] if up_ns is not None and up_ns >= death.at_ns), None)
        first.setdefault((death.node, back_ns), death)
    for (node, back_ns), (_, at_ns, code) in islice(first.items(), MAX_LISTED):
        when = f"{'after' if code is None else 'at'} {at_ns / 1e9:.1f} s"
        back = "did not come back" if back_ns is None else f"was back at {back_ns / 1e9:.1f} s"
        yield RunWarning(
            Kind.NODE, names[node], f"{names[node]} {describe_exit(code)} {when}, not by the scenario, and {back}"
        )
    if len(first) > MAX_LISTED:
        yield RunWarning(
            Kind.NODE,
            "nodes",
            f"nodes went down {len(first):,} times in all, not by the scenario; the table events has them",
        )
