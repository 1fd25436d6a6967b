"""Decides how many leaders' turns a run that counts blocks must cover, so that each kind of leader has its share."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from math import ceil
from typing import Final, NamedTuple

import numpy as np

from quorbit.consensus.replica import leaders_rotate
from quorbit.consensus.types import ReplicaId, View
from quorbit.diagnosis.timeout_advice import FEW_PER_BLOCK, FEW_VIEW_CHANGES
from quorbit.measure.block_log import BlockLog
from quorbit.network.arrays import NEVER_NS
from quorbit.network.clock import VirtualClock
from quorbit.world.host_rates import has_unequal_links
from quorbit.world.host_strata import stratify
from quorbit.world.run_settings import Setup, protocol_parameters, view_ns_of

_TOLERANCE: Final = 0.05
"""The relative difference that is accepted between some replicas' share of the counted turns and of the stake."""


class _Minority(NamedTuple):
    """Replicas whose turns may be slower than the others'."""

    replicas: frozenset[int]
    share: float
    """Their share of the stake, and so of the turns."""
    since_ns: int


class LeaderTurns:
    """Follows the views in which blocks become final. A count can grow to `most_views`, and no further."""

    def __init__(self, setup: Setup, clock: VirtualClock, block_log: BlockLog, most_views: int) -> None:
        self._setup, self._clock, self._block_log, self._most_views = setup, clock, block_log, most_views
        self.rotation = setup.committee.n * setup.facts.views_per_turn
        self.passed = 0
        """The number of views since the count began."""
        self._views = [0] * block_log.n
        self._view = 0
        """The highest view in which a block became final."""
        self._entered_ns: dict[View, int] = {}
        """When each later view began."""
        self._began_ns: list[int] = []
        self._leaders: list[ReplicaId] = []
        """The leader of each view up to `_view`, if there are minorities."""
        self._first = 0
        """The place in `_leaders` at which the count began."""
        self._faults_since_ns = min((since_ns for _, _, since_ns in _list_faults(setup)), default=NEVER_NS)
        self._hosts_differ = _hosts_differ(setup)
        self._minorities = list(_find_minorities(setup))

    def entered(self, now_ns: int, replica: ReplicaId, view: View) -> None:
        self._views[replica] = view
        if view > self._view:
            self._entered_ns.setdefault(view, now_ns)

    def follow(self, committers: Iterable[int]) -> None:
        """Advance to the view of the replicas that have just made a block final."""
        view = max(self._views[replica] for replica in committers)
        if view <= self._view:
            return
        entered = sorted(each for each in self._entered_ns if each <= view)
        # A view's number may hold a height and a round, so only its remainder tells the place in the rotation.
        rotations = len(entered) // self._setup.committee.n
        self.passed += rotations * self.rotation + (view - self._view) % self.rotation
        self._view = view
        for reached in entered:
            self._began_ns.append(self._entered_ns.pop(reached))
            if self._minorities:
                self._leaders.append(self._setup.terms(0).leaders(self._setup.committee, reached))

    def begin_count(self) -> None:
        self.passed = 0
        self._first = len(self._leaders)

    def last_view(self, views: float) -> int:
        """Return the value of `passed` from which a count may end, if it has its blocks after so many `views`."""
        if not self._matter() or self.rotation > self._most_views:
            return 0
        if minorities := self._minorities_in_reach():
            return max(self.rotation, *map(self._views_between_turns, minorities))
        return self.rotation * ceil(views / self.rotation)

    def are_covered(self, last_view: int) -> bool:
        if not self._matter():
            return True
        return self.passed >= last_view and all(map(self._has_its_share, self._minorities_in_reach()))

    def find_missed(self) -> Iterator[tuple[str, int]]:
        """Yield what the count has left out, with the number of views in which that shows."""
        if not self._matter():
            return
        if self.passed < self.rotation:
            yield "rotations of leaders", self.rotation
        for each in self._present_minorities():
            if not self._has_its_share(each):
                yield "turns of small stakes", ceil(self._views_between_turns(each) / _TOLERANCE)

    def is_timeout_too_short(self) -> bool:
        """Return True if no fault has begun, many views timed out, and most came near their timeout.

        Timeouts grow after each failure, so that such a chain may no longer fail in most of its views.
        """
        if self._faults_since_ns <= self._clock.now_ns or len(self._began_ns) < 2:
            return False
        log = self._block_log
        if len(log.view_changes_ns) < max(FEW_VIEW_CHANGES, FEW_PER_BLOCK * len(log.views)):
            return False
        usual_ns = float(np.median(np.diff(self._began_ns)))
        return 2 * usual_ns > view_ns_of(self._setup.scenario, self._setup.facts)

    def has_replaced_slow_leader(self, since_ns: int) -> bool:
        """Return True if a leader that would stay has timed out since then, for no other cause than its own host."""
        is_disturbed = self._faults_since_ns <= self._clock.now_ns or self._setup.scenario.network.loss
        if is_disturbed or not (self._setup.config.keeps_leader and self._hosts_differ):
            return False
        return any(at_ns >= since_ns for at_ns in self._block_log.view_changes_ns.values())

    def _matter(self) -> bool:
        """Return True if leaders rotate, and a part of a rotation could miss what some of them cost."""
        if self._setup.config.keeps_leader or self._block_log.has_stable_leader or self.is_timeout_too_short():
            return False
        has_faults = self._faults_since_ns <= self._clock.now_ns
        return self._hosts_differ or has_faults or bool(self._block_log.view_changes_ns)

    def _present_minorities(self) -> list[_Minority]:
        return [each for each in self._minorities if each.since_ns <= self._clock.now_ns]

    def _minorities_in_reach(self) -> list[_Minority]:
        return [each for each in self._present_minorities() if self._views_between_turns(each) <= self._most_views]

    def _views_between_turns(self, minority: _Minority) -> int:
        return round(self._setup.facts.views_per_turn / minority.share)

    def _has_its_share(self, minority: _Minority) -> bool:
        has_led = [leader in minority.replicas for leader in self._leaders]
        before, counted = has_led[: self._first], has_led[self._first :]
        expected = minority.share * len(counted)
        if not counted or abs(sum(counted) - expected) > _TOLERANCE * expected:
            return False
        # A slow turn delays the blocks before it, and the transactions of those after it. So a turn that the end of the
        # count cuts in two needs another at its beginning.
        reach = min(len(before), self._setup.pace.finality_blocks + 1)
        return sum(has_led[len(has_led) - reach :]) == sum(before[len(before) - reach :])


def _list_faults(setup: Setup) -> Iterator[tuple[str, set[int], int]]:
    """Yield each fault's kind, the replicas that it strikes, and when it first does. A dish's pauses are no fault."""
    for fault, episodes in zip(setup.scenario.fault, setup.world.episodes, strict=True):
        if episodes and not fault.of_dish:
            struck = {*each.target.replicas for each in episodes}
            yield fault.kind, struck, min(each.window.begin_ns for each in episodes)


def _hosts_differ(setup: Setup) -> bool:
    """Return True if leaders differ in their group, and so in processor, in link rate, or in their transactions."""
    rules = setup.submissions
    is_shared = rules is None or rules.batches or rules.side_by_side or rules.share_interval_ns is not None
    if setup.scenario.client and not is_shared:
        return True
    n = setup.committee.n
    return len(set(setup.world.groups[:n])) > 1 or has_unequal_links(setup.world, n)


def _sort_hosts(setup: Setup) -> list[set[int]]:
    """Return the sets of replicas that have similar link rates, and the same processor, location and parameters."""
    strata = stratify(setup, by_group=False)
    kinds = defaultdict[object, set[int]](set)
    for replica in range(setup.committee.n):
        table = setup.scenario.committee[setup.world.groups[replica]]
        kinds[strata[replica], table.on, repr(table.parameters)].add(replica)
    return list(kinds.values())


def _find_minorities(setup: Setup) -> Iterator[_Minority]:
    """Yield the victims of each kind of fault, and each kind of host, if leaders take turns by their stake."""
    stakes, parameters = setup.committee.stakes, protocol_parameters(setup.scenario, setup.protocol)
    if stakes is None or setup.config.recent_voters or not leaders_rotate(setup.protocol, parameters):
        return

    def minority_of(replicas: set[int], since_ns: int) -> _Minority:
        stake = sum(stakes[replica] for replica in replicas if replica < len(stakes))
        return _Minority(frozenset(replicas), stake / sum(stakes), since_ns)

    found = [minority_of(each, 0) for each in _sort_hosts(setup)]
    found.remove(max(found, key=lambda each: each.share))  # its share follows from the others'
    victims = defaultdict[str, set[int]](set)
    firsts_ns: dict[str, int] = {}
    for kind, struck, since_ns in _list_faults(setup):
        victims[kind] |= struck
        firsts_ns[kind] = min(since_ns, firsts_ns.get(kind, NEVER_NS))
    found += [minority_of(struck, firsts_ns[kind]) for kind, struck in victims.items()]
    yield from (each for each in found if 0 < each.share < 1)
