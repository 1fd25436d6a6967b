"""Twins schedules of a protocol, enumerated and aimed, stretch by stretch, with counts of what happened and failed."""

from __future__ import annotations

import math
import os
import threading
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import islice

from quorbit.consensus.replica import Replica
from quorbit.consensus.types import Committee
from quorbit.fuzz.twins.arena import Arena
from quorbit.fuzz.twins.branching import play_all
from quorbit.fuzz.twins.checks import Outcome
from quorbit.fuzz.twins.schedules import FANS, Space
from quorbit.fuzz.twins.targeted import search
from quorbit.node.protocol_menu import PROTOCOLS, load_protocol
from quorbit.node.random_streams import python_random
from quorbit.node.watchdog import give_up, interrupt, patience_s, wakeable
from quorbit.virtual.simulation import gc_disabled

ROUNDS = 8
STRETCH = 5 * math.prod(FANS)
"""Number of schedules that one process plays at a time: whole families."""
AIMED_STRETCH = STRETCH // 2
"""Number of aimed schedules that one process plays at a time, all with the same misbehaviours."""
AIMED_ROUNDS = 12
"""Enough for three phases to decide before the trouble, and again after it."""
MISBEHAVIOURS: tuple[tuple[str, ...], ...] = (
    (),
    ("deep_fork",),
    ("stale_certificate",),
    ("weak_certificate",),
    ("out_of_turn",),
    ("deep_fork", "stale_certificate"),
    ("two_chains", "stale_certificate"),
    ("slow",),
    ("borrowed_certificate",),
    ("weak_certificate", "stale_certificate"),
    ("old_certificate",),
    ("old_timeout",),
)
"""What both copies do in aimed schedules beyond being two; each stretch takes the next of these."""
_TICKS = 10


@dataclass
class Enumeration:
    """Counts over the Twins schedules played so far."""

    schedules: int = 0
    features: Counter[str] = field(default_factory=Counter)
    failures: dict[int, Outcome] = field(default_factory=dict)
    """Outcomes of the schedules that failed, by the schedule's number."""

    def add(self, other: Enumeration) -> None:
        """Merge the counts of another stretch of schedules."""
        self.schedules += other.schedules
        self.features.update(other.features)
        self.failures |= other.failures


def has_schedules(protocol: type[Replica]) -> bool:
    """True if a protocol has views, and so rounds to schedule, and bears a Byzantine replica, as a twin is one."""
    return protocol.facts.timeout_deltas is not None and not protocol.facts.crashes_only


def space_of(protocol: type[Replica]) -> Space:
    """The schedules of the smallest committee that bears one Byzantine replica."""
    facts = protocol.facts
    committee = Committee.of(facts.resilience + 1, resilience=facts.resilience, two_rounds=facts.two_rounds)
    return Space(committee, ROUNDS)


def play_stretch(name: str, begin: int, end: int) -> Enumeration:
    """Play schedules `begin` to `end` - 1 of a protocol, in the order of `Space.spread`, up to the first that fails.

    It must run in the main thread, which is interrupted when a handler does not return.
    """
    protocol = load_protocol(name)
    arena = Arena(protocol, space_of(protocol), branching=name in PROTOCOLS)
    return _count(play_all(arena, islice(arena.space.spread(), begin, end)), begin)


def play_aimed(name: str, seed: int, begin: int, end: int) -> Enumeration:
    """Play aimed schedules `begin` to `end` - 1 of the campaign with this seed, as `play_stretch` plays others."""
    protocol = load_protocol(name)
    space = Space(space_of(protocol).committee, AIMED_ROUNDS, most_groups=3)
    behaviours = MISBEHAVIOURS[begin // AIMED_STRETCH % len(MISBEHAVIOURS)]
    arena = Arena(protocol, space, branching=name in PROTOCOLS, behaviours=behaviours)
    return _count(islice(search(arena, python_random(seed, f"fuzz/{name}/aimed/{begin}")), end - begin), begin)


def _count(outcomes: Iterable[Outcome], begin: int) -> Enumeration:
    seen = Enumeration()
    with wakeable(), _Patience(patience_s(os.environ)) as patience, gc_disabled():
        for number, outcome in enumerate(outcomes, begin):
            patience.renew()
            seen.schedules += 1
            seen.features.update(outcome.features)
            if outcome.failed:
                seen.failures[number] = outcome
                break
    return seen


class _Patience(threading.Thread):
    """Interrupts the main thread when a schedule takes too long, and ends the process if that does not help."""

    def __init__(self, patience_s: float) -> None:
        super().__init__(name="quorbit-patience", daemon=True)
        self._tick_s = patience_s / _TICKS
        self._over = threading.Event()
        self._ticks = 0

    def renew(self) -> None:
        """Begin to count anew, because the next schedule has begun."""
        self._ticks = 0

    def run(self) -> None:
        while not self._over.wait(self._tick_s):
            self._ticks += 1
            if self._ticks >= _TICKS:
                interrupt(threading.main_thread().ident or 0)
            if self._ticks >= 2 * _TICKS:
                give_up("a handler has not returned, and could not be interrupted")

    def __enter__(self) -> _Patience:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self.join()
