"""Simulates many Twins schedules, and runs the common prefix of similar schedules only once.

One simulation, the trunk, runs up to the last event that the schedules share. Each schedule then continues from a copy
of the trunk.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import groupby, islice

from quorbit.fuzz.twins.arena import Arena
from quorbit.fuzz.twins.checks import Outcome
from quorbit.fuzz.twins.play import Play
from quorbit.fuzz.twins.schedules import FANS, Choices

RECOVERING = 26
"""Every `RECOVERING`-th schedule is played until all honest replicas have recovered. The others end when one honest
replica leaves the last round. Waiting for all replicas takes 25 % longer and finds almost no further bugs."""
_BATCH = 4 * math.prod(FANS)
"""The number of schedules that are searched together for common prefixes. It is a multiple of the size of a family."""

Script = tuple[Choices, bool]
"""A schedule, and whether it is played on until all honest replicas have recovered."""


def play_all(arena: Arena, schedules: Iterable[Choices]) -> Iterator[Outcome]:
    """Simulate each Twins schedule (a leader and a network partition per round), and yield the outcomes in order.

    If an outcome reports that the protocol raised an exception, the caller must stop iterating.
    """
    # Neighbouring schedules share the simulation of their common prefix. After an exception, that state cannot be
    # reused.
    remaining = ((choices, number % RECOVERING == 0) for number, choices in enumerate(schedules))
    while batch := list(islice(remaining, _BATCH)):
        yield from play_similar(arena, batch)


def play_similar(arena: Arena, scripts: Sequence[Script]) -> Iterator[Outcome]:
    """Simulate a batch of Twins schedules (a leader and a network partition per round), and yield their outcomes.

    Each entry of `scripts` is (schedule, whether to test afterwards that the replicas recover).
    """
    # With `arena.branching`, initial rounds that several schedules share are simulated only once.
    if arena.branching:
        yield from _play_branches(arena, None, scripts)
    else:
        yield from (Play(arena, choices).run(recover) for choices, recover in scripts)


def _play_branches(arena: Arena, trunk: Play | None, scripts: Sequence[Script]) -> Iterator[Outcome]:
    """Simulate Twins schedules that all begin with the same rounds, and yield their outcomes.

    `trunk` is a paused simulation of those first rounds, from which each schedule in `scripts` continues. If it is
    None, they start from the beginning.
    """
    (first, recover), *others = scripts
    play = _start_play(arena, trunk, first)
    yield play.run(recover)
    forks = [(common, list(branch)) for common, branch in groupby(others, key=partial(_common_rounds, first))]
    trunks = {}
    for common in sorted({common for common, _ in forks}):
        events = play.in_common(common)
        if trunk is None or trunk.events < events:
            trunk = _start_play(arena, trunk, first)
            trunk.run_to(events)
        trunks[common] = trunk
    for common, branch in forks:
        yield from _play_branches(arena, trunks[common], branch)


def _start_play(arena: Arena, trunk: Play | None, choices: Choices) -> Play:
    return Play(arena, choices) if trunk is None else trunk.branch(choices)


def _common_rounds(one: Choices, script: Script) -> int:
    """Return for how many rounds, from the start, the schedule `one` agrees with the schedule in `script`."""
    other, _ = script
    return next((number for number, (a, b) in enumerate(zip(one, other, strict=True)) if a != b), len(one))
