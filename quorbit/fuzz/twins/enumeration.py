"""Runs batches of Twins schedules for a protocol, and counts their events and failures.

The schedules are either enumerated systematically, or drawn at random to attack safety rules ("aimed").
"""

import math
import os
import threading
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import islice

from quorbit.consensus.replica import Replica
from quorbit.consensus.types import Committee
from quorbit.fuzz.cancellation import until_cancelled
from quorbit.fuzz.twins.arena import Arena
from quorbit.fuzz.twins.checks import Outcome
from quorbit.fuzz.twins.play import play_all
from quorbit.fuzz.twins.schedules import FANS, Space
from quorbit.fuzz.twins.targeted import search
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.random_streams import python_random
from quorbit.node.watchdog import give_up, interrupt, patience_s, wakeable
from quorbit.virtual.event_loop import collector_for

ROUNDS = 8
BATCH = 5 * math.prod(FANS)
"""The number of enumerated schedules in one task of a worker process. It is a multiple of the size of a family."""
AIMED_BATCH = BATCH // 2
"""The number of aimed schedules in one task of a worker process. They share one entry of `MISBEHAVIOURS`."""
AIMED_ROUNDS = 12
"""The number of rounds of an aimed schedule: enough for a three-phase protocol to commit both before and after the
attack."""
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
"""The additional Byzantine behaviours of the twin in aimed schedules. Each batch takes the next entry."""
_TICKS = 10


@dataclass
class Enumeration:
    """The results of a batch of Twins schedules: how many were simulated, which events occurred, and which failed."""

    schedules: int = 0
    features: Counter[str] = field(default_factory=Counter)
    failures: dict[int, Outcome] = field(default_factory=dict)
    """Outcomes of the schedules that failed, by the schedule's number."""

    def add(self, other: Enumeration) -> None:
        """Merge the counts and failures of another batch of schedules into these."""
        self.schedules += other.schedules
        self.features.update(other.features)
        self.failures |= other.failures


def has_schedules(protocol: type[Replica]) -> bool:
    """Return True if Twins schedules apply to `protocol`: it must have views and tolerate a Byzantine replica."""
    return protocol.facts.timeout_deltas is not None and not protocol.facts.crashes_only


def space_of(protocol: type[Replica]) -> Space:
    """Return all Twins schedules for `protocol`, in the smallest committee that tolerates one Byzantine replica."""
    facts = protocol.facts
    committee = Committee.of(facts.resilience + 1, resilience=facts.resilience, two_rounds=facts.two_rounds)
    return Space(committee, ROUNDS)


def play_enumerated(name: str, begin: int, end: int) -> Enumeration:
    """Test the protocol `name` with the Twins schedules numbered `begin` to `end` - 1, until one fails.

    Call this in the main thread, so that a watchdog can interrupt a protocol that hangs.
    """
    # Schedules are numbered in the order of `Space.spread`.
    protocol = load_protocol(name)
    arena = Arena(protocol, space_of(protocol))
    return _count(name, play_all(arena, islice(arena.space.spread(), begin, end)), begin)


def play_aimed(name: str, seed: int, begin: int, end: int) -> Enumeration:
    """Simulate random Twins schedules that attack the safety rules of the protocol `name`, until one fails.

    The schedules are numbers `begin` to `end` - 1 of this `seed`. Call this in the main thread: a watchdog interrupts
    that thread if the protocol hangs.
    """
    protocol = load_protocol(name)
    space = Space(space_of(protocol).committee, AIMED_ROUNDS, most_groups=3)
    behaviours = MISBEHAVIOURS[begin // AIMED_BATCH % len(MISBEHAVIOURS)]
    arena = Arena(protocol, space, behaviours=behaviours)
    return _count(name, islice(search(arena, python_random(seed, f"fuzz/{name}/aimed/{begin}")), end - begin), begin)


def _count(name: str, outcomes: Iterable[Outcome], begin: int) -> Enumeration:
    seen = Enumeration()
    with wakeable(), _Watchdog(patience_s(os.environ)) as watchdog, collector_for([name]):
        for number, outcome in until_cancelled(enumerate(outcomes, begin)):
            watchdog.renew()
            seen.schedules += 1
            seen.features.update(outcome.features)
            if outcome.failed:
                seen.failures[number] = outcome
                break
    return seen


class _Watchdog(threading.Thread):
    """A watchdog that interrupts the main thread when a schedule takes too long, and ends the process if that fails."""

    def __init__(self, patience_s: float) -> None:
        super().__init__(name="quorbit-patience", daemon=True)
        self._tick_s = patience_s / _TICKS
        self._over = threading.Event()
        self._ticks = 0

    def renew(self) -> None:
        """Restart the timeout for the next schedule."""
        self._ticks = 0

    def run(self) -> None:
        while not self._over.wait(self._tick_s):
            self._ticks += 1
            if self._ticks >= _TICKS:
                interrupt(threading.main_thread().ident or 0)
            if self._ticks >= 2 * _TICKS:
                give_up("a handler has not returned, and could not be interrupted")

    def __enter__(self) -> _Watchdog:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self.join()
