"""The scenario's faults: the times at which nodes are down, and the effect that each fault has had."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorbit.network.delivery.faults import Window
from quorbit.scenario.fault_menu import FAULTS, OutageFault
from quorbit.scenario.quantities import seconds
from quorbit.world.episodes import struck_until, united

if TYPE_CHECKING:
    from quorbit.scenario import Fault
    from quorbit.world.build import World

Crashes = list[list[tuple[int, Window]]]
"""Each replica's crashes: the number of their fault, and when."""


@dataclass(frozen=True)
class FaultEffect:
    """A fault of the scenario, and what it did."""

    kind: str
    target: tuple[str, ...]
    window_s: tuple[float, ...]
    count: int
    unit: str
    behaviour: str | None = None
    during: str | None = None
    """The condition under which it strikes, if it follows the orbit."""
    struck_ns: tuple[tuple[int, int], ...] | None = None
    """The times at which it struck anybody, if the orbit or chance says when."""
    mistake: str = ""
    """What is wrong with its description, if that is why it had no effect; others may have found nothing to do."""

    @property
    def name(self) -> str:
        """The name of the fault in messages to people."""
        kind = self.kind if self.behaviour is None else f"{self.kind} ({self.behaviour})"
        when = "" if self.during is None else f" during {self.during}"
        return f"{kind} of {', '.join(self.target)}{when}"


def crashes_of(world: World) -> Crashes:
    """The crashes of each replica."""
    crashes: Crashes = [[] for _ in world.plan.endpoints]
    for number, (fault, episodes) in enumerate(zip(world.scenario.fault, world.episodes, strict=True)):
        if FAULTS[fault.kind].stops_nodes:
            for episode in episodes:
                for replica in episode.target.replicas:
                    crashes[replica].append((number, episode.window))
    return crashes


def windows_down(crashes: Iterable[tuple[int, Window]]) -> list[tuple[int, int | None]]:
    """Windows in ns in which a node is down: its crashes, joined where they overlap or touch, earliest first."""
    found = united((window.begin_ns, _end_ns(window)) for _, window in crashes)
    return [(int(begin_ns), None if end_ns == math.inf else int(end_ns)) for begin_ns, end_ns in found]


def fault_effects(world: World, affected: Mapping[int, int], crashes_ns: Sequence[Sequence[int]]) -> list[FaultEffect]:
    """Count what every fault did, in the scenario's order.

    `affected` counts the messages that network faults touched, and what adversaries did, by the fault's number;
    `crashes_ns` says for each replica when its node crashed.
    """
    alone, down = Counter[int](), set[int]()
    for crashes, at_ns in zip(crashes_of(world), crashes_ns, strict=False):
        alone += down_alone(crashes, at_ns)
        first_ns = min(at_ns, default=math.inf)
        down.update(number for number, window in crashes if first_ns <= window.begin_ns)

    def effect(number: int, fault: Fault) -> int | None:
        kind = FAULTS[fault.kind]
        if kind.stops_nodes:
            return alone[number] if number in down else None
        return world.outage_effect(number) if kind.harms == "places" else affected.get(number, 0)

    counts = [effect(number, fault) for number, fault in enumerate(world.scenario.fault)]
    return [
        FaultEffect(
            kind=fault.kind,
            target=fault.targets,
            window_s=tuple(fault.window_s),
            count=count or 0,
            unit=_unit(world, fault),
            behaviour=fault.behaviour,
            during=fault.during,
            struck_ns=struck_until(episodes, seconds(world.scenario.duration_s)) if fault.recurs else None,
            # A fault that follows the orbit or is drawn at random may strike no replica at all.
            mistake="" if count is not None or fault.recurs else FAULTS[fault.kind].vain_because,
        )
        for fault, count, episodes in zip(world.scenario.fault, counts, world.episodes, strict=True)
    ]


def _unit(world: World, fault: Fault) -> str:
    kind = FAULTS[fault.kind]
    waiting = kind is OutageFault and world.network.contacts is not None
    return OutageFault.counted_waiting if waiting else kind.counted


def down_alone(crashes: Iterable[tuple[int, Window]], crashes_ns: Sequence[int]) -> Counter[int]:
    """How often a replica was down for a time because of a fault and of no other, by the fault's number. It crashed at
    `crashes_ns`."""
    found = Counter[int]()
    first_ns, before_ns = min(crashes_ns, default=math.inf), -math.inf
    ascending = sorted(crashes, key=lambda each: each[1].begin_ns)
    for place, (number, window) in enumerate(ascending):
        # As far as the others cover it without a gap, those that began before it and those that follow.
        covered_ns, following = max(window.begin_ns, before_ns), place + 1
        while covered_ns < _end_ns(window) and following < len(ascending):
            other = ascending[following][1]
            if other.begin_ns > covered_ns:
                break
            covered_ns, following = max(covered_ns, _end_ns(other)), following + 1
        if covered_ns < _end_ns(window) and first_ns <= window.begin_ns:
            found[number] += 1
        before_ns = max(before_ns, _end_ns(window))
    return found


def _end_ns(window: Window) -> float:
    return math.inf if window.end_ns is None else window.end_ns
