"""Chooses the leader with which a window's chain begins.

The chain of the whole flight has long since replaced a leader that is down. A new chain would wait for its timeout, and
show a stall that the flight does not have.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator
from copy import replace
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Final, NamedTuple

from quorbit.consensus.byzantine.withholding import Silent
from quorbit.consensus.replica import ProtocolFacts
from quorbit.consensus.types import Committee, ReplicaId
from quorbit.network.arrays import NEVER_NS
from quorbit.network.space.constants import DAY_S
from quorbit.scenario import Fault
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.quantities import seconds
from quorbit.world.fault_windows import Episode, episodes_since

if TYPE_CHECKING:
    from quorbit.world.build import World

_ROTATIONS: Final = 4
"""So many rotations are searched, because with stakes or drawn leaders a replica may have no turn in one."""
_SURE_TIMEOUTS: Final = 2
"""A leader that is down for so many view timeouts is sure to be replaced."""


class _Followed(NamedTuple):
    """The value of `first_leader` that gives the stable leader of the whole flight."""

    first: int
    is_settled: bool
    """False if the flight has lost its quorum at some time, or may still be changing its leader in the window."""


@dataclass(frozen=True)
class FirstLeader:
    """Finds values of `first_leader` for a window. `leader_with` gives each value's replica, if that is known."""

    world: World
    facts: ProtocolFacts
    committee: Committee
    view_ns: int
    leader_with: Callable[[int], int | None]

    def choose(self) -> int:
        """Return the value that gives the stable leader of the whole flight, or else the next replica that is up.

        If the flight's leader goes down in the lead-in, that stall is real. The stall of another replica would not be,
        so it must stay up until the lead-in ends.
        """
        given = self.world.scenario.consensus.first_leader
        if self._of_flight is not None:
            return self._of_flight.first
        for until_ns in (seconds(self.world.scenario.lead_in_s), 0):
            if (first := self._next_up(given, set(_find_down(self.world, until_ns)))) is not None:
                return first
        return given

    def is_that_of_flight(self, first: int) -> bool:
        """Return True if the replicas' downtimes leave the whole flight running with the same leader as `first`."""
        found = self._of_flight
        return found is not None and found.is_settled and self.leader_with(first) == self.leader_with(found.first)

    @cached_property
    def _of_flight(self) -> _Followed | None:
        """Follow a stable leader through the downtimes before the run; None if they do not say who leads."""
        scenario = self.world.scenario
        if "height" not in self.facts.one_vote_per or scenario.flown_s > DAY_S:
            return None
        sure_ns = _SURE_TIMEOUTS * self.view_ns
        changes: dict[int, Counter[int]] = defaultdict(Counter)
        brief: dict[int, set[int]] = defaultdict(set)
        for each in _find_downtimes_in_flight(self.world, sure_ns / 1e9):
            begin_ns, end_ns = each.window.begin_ns, NEVER_NS if each.window.end_ns is None else each.window.end_ns
            changes[begin_ns].update(each.target.replicas)
            changes[end_ns].subtract(each.target.replicas)
            if end_ns < begin_ns + sure_ns:
                brief[begin_ns] |= each.target.replicas
        first, down, is_settled = scenario.consensus.first_leader, Counter[int](), True
        for at_ns in sorted(each for each in changes if each <= 0):
            down += changes[at_ns]  # this keeps only the replicas that some episode still hits
            following = self._next_up(first, down)
            is_open = self.facts.elected or self.leader_with(first) in brief[at_ns]
            if following is None or (following != first and is_open):
                return None
            # The timeout doubles with each leader that is down.
            resumed_ns = at_ns + self.view_ns * (2 ** (following - first) - 1)
            is_settled &= resumed_ns <= seconds(scenario.lead_in_s) and self._has_quorum(down)
            first = following
        return _Followed(first, is_settled)

    def _has_quorum(self, down: Collection[int]) -> bool:
        committee = self.committee
        return committee.votes([ReplicaId(each) for each in range(committee.n) if each not in down]) >= committee.quorum

    def _next_up(self, first: int, down: Collection[int]) -> int | None:
        """Return the lowest value from `first` on whose replica is not `down`, or None."""
        candidates = range(first, first + _ROTATIONS * len(self.world.hosts))
        return next((each for each in candidates if not down or self.leader_with(each) not in down), None)


def _takes_down(fault: Fault) -> bool:
    """Return True if the replicas that `fault` hits cannot lead."""
    kind = FAULTS[fault.kind]
    return kind.stops_nodes or kind.harms == "places" or fault.behaviour == Silent.name


def takes_down_only(world: World, fault: Fault) -> bool:
    """Return True if `fault` takes replicas down, and hits no relay or link, whose loss could cut a leader off."""
    target = world.target(fault.targets)
    hits_others = FAULTS[fault.kind].harms == "places" and (target.links or not target.endpoints <= set(world.hosts))
    return _takes_down(fault) and not hits_others


def _find_downtimes_in_flight(world: World, after_s: float) -> Iterator[Episode]:
    """Yield the episodes that take replicas down, from the start of the flight until `after_s` into the window."""
    faults = tuple(_only_on_hosts(world, fault) for fault in world.faults)
    earlier = replace(world.scenario, fault=faults, duration_s=after_s)
    for episodes in episodes_since(earlier, world.directory, world.constellation, -seconds(earlier.flown_s)):
        yield from episodes


def _only_on_hosts(world: World, fault: Fault) -> Fault:
    """Narrow a fault to the hosts that it takes down, or make it idle. It keeps its number, which seeds its draws."""
    replicas = world.target(fault.targets).replicas if _takes_down(fault) and not fault.idle else ()
    if not replicas:
        return replace(fault, count=0, share=None)
    if FAULTS[fault.kind].harms != "places":
        return fault
    return replace(fault, target=tuple(sorted({world.hosts[each] for each in replicas})))


def _find_down(world: World, until_ns: int) -> Iterator[int]:
    """Yield the replicas that are down at some time from 0 to `until_ns`."""
    for fault, episodes in zip(world.scenario.fault, world.episodes, strict=True):
        for each in episodes if _takes_down(fault) else ():
            if each.window.begin_ns <= until_ns:
                yield from each.target.replicas
