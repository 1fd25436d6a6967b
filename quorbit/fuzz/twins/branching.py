"""Plays many Twins schedules. Schedules that begin alike share the play of their common beginning.

The plays are a tree. A trunk is played to the last event that all its schedules share, and each of them goes on from
there as a copy: `Play.in_common` says how far that is.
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
"""One of this many schedules is played on until all honest replicas have recovered from it; the others end when an
honest replica has left the last round. Waiting for stragglers takes a quarter longer and finds next to nothing more."""
_BATCH = 4 * math.prod(FANS)
"""Number of schedules that are searched together for common beginnings: whole families."""

Script = tuple[Choices, bool]
"""A schedule, and whether it is played on until all honest replicas have recovered."""


def play_all(arena: Arena, schedules: Iterable[Choices]) -> Iterator[Outcome]:
    """Play schedules one after the other. Neighbours that begin alike are played as branches of one trunk.

    After one in which the protocol raised something, there is nothing to branch from.
    """
    remaining = ((choices, number % RECOVERING == 0) for number, choices in enumerate(schedules))
    while batch := list(islice(remaining, _BATCH)):
        yield from play_alike(arena, batch)


def play_alike(arena: Arena, scripts: Sequence[Script]) -> Iterator[Outcome]:
    """Play schedules of which many may have a beginning in common."""
    if arena.branching:
        yield from _grow(arena, None, scripts)
    else:
        yield from (Play(arena, choices).run(recover) for choices, recover in scripts)


def _grow(arena: Arena, trunk: Play | None, scripts: Sequence[Script]) -> Iterator[Outcome]:
    """Play schedules that share everything which has had an influence on the trunk so far."""
    (first, recover), *others = scripts
    play = _from(arena, trunk, first)
    yield play.run(recover)
    forks = [(common, list(branch)) for common, branch in groupby(others, key=partial(_common, first))]
    trunks = {}
    for common in sorted({common for common, _ in forks}):
        events = play.in_common(common)
        if trunk is None or trunk.events < events:
            trunk = _from(arena, trunk, first)
            trunk.run_to(events)
        trunks[common] = trunk
    for common, branch in forks:
        yield from _grow(arena, trunks[common], branch)


def _from(arena: Arena, trunk: Play | None, choices: Choices) -> Play:
    return Play(arena, choices) if trunk is None else trunk.branch(choices)


def _common(one: Choices, script: Script) -> int:
    """The number of first rounds that two schedules have in common."""
    other, _ = script
    return next((number for number, (a, b) in enumerate(zip(one, other, strict=True)) if a != b), len(one))
