"""Computes the downtime of each node, and counts the effect that each fault had on a run."""

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from quorbit.network.delivery.faults import Window
from quorbit.node.checked_attack import stray_timers_key
from quorbit.scenario import Fault
from quorbit.scenario.fault_kinds import FAULTS, OutageFault
from quorbit.scenario.quantities import in_short, seconds
from quorbit.world.fault_windows import active_intervals, merge_intervals
lazy from quorbit.world.build import World

Crashes = list[list[tuple[int, Window]]]
"""For each replica, its crashes as (fault index, time window)."""


@dataclass(frozen=True)
class FaultEffect:
    """One fault and how much it affected a run. `count` is the amount, and `unit` says what was counted."""

    kind: str
    target: tuple[str, ...]
    window_s: tuple[float, ...]
    count: int
    unit: str
    behaviour: str | None = None
    during: str | None = None
    """The orbital condition that triggers the fault, if any."""
    struck_ns: tuple[tuple[int, int], ...] | None = None
    """The intervals in which the fault was active, if an orbital condition or a random process triggers it."""
    mistake: str = ""
    """Why the fault, as written, cannot have any effect. Empty for a valid fault, even if its count is 0."""
    rate: float | None = None
    """The share of messages that the fault draws, if it draws any."""
    every_s: float | None = None
    of_dish: bool = False
    """True for a dish's pause or gap. The user has not written it, so it is no mistake if it meets no message."""
    leader: int | None = None
    """The replica that the target "leader" stands for."""
    stray_timers: int = 0
    """The number of timers that a user's attack has set for itself, although none can reach it."""

    @property
    def name(self) -> str:
        """The fault's name in messages, such as "crash of replica/3"."""
        kind = self.kind if self.behaviour is None else f"{self.kind} ({self.behaviour})"
        when = "" if self.during is None else f" during {self.during}"
        return f"{kind} of {in_short(self.target, 12)}{when}"


def crashes_of(world: World) -> Crashes:
    """Return, for each host, its scheduled crashes as (fault index, time window)."""
    crashes: Crashes = [[] for _ in world.hosts]
    for number, (fault, episodes) in enumerate(zip(world.scenario.fault, world.episodes, strict=True)):
        if FAULTS[fault.kind].stops_nodes:
            for episode in episodes:
                for replica in episode.target.replicas:
                    crashes[replica].append((number, episode.window))
    return crashes


def windows_down(crashes: Iterable[tuple[int, Window]]) -> list[tuple[int, int | None]]:
    """Merge one node's crashes into sorted (begin, end) intervals of downtime in ns.

    Each crash is (fault index, time window). An end of None means that the node never restarts.
    """
    found = merge_intervals((window.begin_ns, _end_ns(window)) for _, window in crashes)
    return [(int(begin_ns), None if end_ns == math.inf else int(end_ns)) for begin_ns, end_ns in found]


def fault_effects(
    world: World, affected: Mapping[int, int], crashes_ns: Sequence[Sequence[int]], until_ns: int
) -> list[FaultEffect]:
    """Count the effect of every fault in a run that ended at `until_ns`, in the scenario's order.

    `affected` maps a fault's index to its number of affected messages or Byzantine actions. `crashes_ns` has the times
    at which each replica's node crashed.
    """
    alone, down = Counter[int](), set[int]()
    for crashes, at_ns in zip(crashes_of(world), crashes_ns, strict=False):
        begun = [(number, window) for number, window in crashes if window.begin_ns <= until_ns]
        alone += count_unshared_crashes(begun, at_ns)
        first_ns = min(at_ns, default=math.inf)
        down.update(number for number, window in crashes if first_ns <= window.begin_ns)

    def effect(number: int, fault: Fault) -> int | None:
        kind = FAULTS[fault.kind]
        if fault.idle:
            return 0
        if kind.stops_nodes:
            return alone[number] if number in down else None
        return world.outage_effect(number, until_ns) if kind.harms == "places" else affected.get(number, 0)

    end_ns = min(until_ns, seconds(world.scenario.run_s))
    faults = world.faults
    counts = [effect(number, fault) for number, fault in enumerate(faults)]
    return [
        FaultEffect(
            kind=fault.kind,
            target=() if fault.idle else fault.targets,
            window_s=tuple(fault.window_s),
            count=count or 0,
            unit=_unit(world, fault),
            behaviour=fault.behaviour,
            during=fault.during,
            struck_ns=active_intervals(episodes, end_ns) if fault.recurs or fault.idle else None,
            # A fault that follows the orbit or is drawn at random may strike no replica at all.
            mistake="" if count is not None or fault.recurs else FAULTS[fault.kind].no_effect_reason,
            rate=fault.values.get("rate"),
            every_s=fault.every_s,
            of_dish=bool(fault.of_dish),
            leader=world.leaders[number].replica if number in world.leaders else None,
            stray_timers=affected.get(stray_timers_key(number), 0),
        )
        for number, (fault, count, episodes) in enumerate(zip(faults, counts, world.episodes, strict=True))
    ]


def _unit(world: World, fault: Fault) -> str:
    kind = FAULTS[fault.kind]
    if kind is OutageFault and world.network.contacts is not None:
        return OutageFault.counted_waiting
    return OutageFault.counted_with_clients if kind is OutageFault and world.scenario.client else kind.counted


def count_unshared_crashes(crashes: Iterable[tuple[int, Window]], crashes_ns: Sequence[int]) -> Counter[int]:
    """Count, for each fault index, the crashes of one replica that made its downtime longer.

    `crashes` has the scheduled crashes as (fault index, time window). `crashes_ns` has the times at which the replica
    really crashed.
    """
    # A crash adds nothing if other crashes keep the replica down for the same period anyway.
    found = Counter[int]()
    first_ns, before_ns = min(crashes_ns, default=math.inf), -math.inf
    ascending = sorted(crashes, key=lambda each: each[1].begin_ns)
    for place, (number, window) in enumerate(ascending):
        # Find how far earlier and later crashes cover this window without a gap.
        covered_ns, following = max(window.begin_ns, before_ns), place + 1
        while covered_ns < _end_ns(window) and following < len(ascending):
            other = ascending[following][1]
            if other.begin_ns > covered_ns:
                break
            covered_ns, following = max(covered_ns, _end_ns(other)), following + 1
        # Scheduled crashes before the first actual crash are not counted.
        if covered_ns < _end_ns(window) and first_ns <= window.begin_ns:
            found[number] += 1
        before_ns = max(before_ns, _end_ns(window))
    return found


def _end_ns(window: Window) -> float:
    return math.inf if window.end_ns is None else window.end_ns
