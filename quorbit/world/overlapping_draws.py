"""The warning that simultaneous faults drew the same replica, because each draws on its own."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import combinations, pairwise
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.spreading.peer_mesh import components
from quorbit.scenario import Scenario
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.quantities import in_short, seconds
from quorbit.world.fault_targets import Directory
from quorbit.world.fault_windows import Episodes, active_intervals

_MOST_NAMED: Final = 3


class _Loss(NamedTuple):
    """The replicas that a fault takes out of the committee, and when."""

    number: int
    victims: frozenset[int]
    candidates: frozenset[int]
    periods_ns: Sequence[tuple[int, int]]
    """They ascend, and do not overlap."""

    def drew_victim_of(self, other: _Loss) -> bool:
        """Return True if both hit a replica at the same time, and a draw of either could have chosen another."""
        hit = self.victims | other.victims
        if self.victims.isdisjoint(other.victims) or not any(each.candidates - hit for each in (self, other)):
            return False
        return _overlap(self.periods_ns, other.periods_ns)


def overlap_warnings(
    written: Scenario, drawn: Scenario, directory: Directory, episodes: Sequence[Episodes]
) -> Iterator[str]:
    """Yield one warning for each set of faults that hit fewer replicas because their draws met."""
    if all(each.count is each.share is None for each in written.fault):
        return
    losses = list(_list_losses(written, drawn, directory, episodes))
    meet = np.zeros((len(losses), len(losses)), np.bool_)
    for (one, first), (other, second) in combinations(enumerate(losses), 2):
        meet[one, other] = meet[other, one] = first.drew_victim_of(second)
    if not meet.any():
        return
    sets: dict[int, list[_Loss]] = {}
    for label, loss in zip(components(meet), losses, strict=True):
        sets.setdefault(label, []).append(loss)
    yield from (_describe(_find_worst_moment(each)) for each in sets.values() if len(each) > 1)


def _list_losses(
    written: Scenario, drawn: Scenario, directory: Directory, episodes: Sequence[Episodes]
) -> Iterator[_Loss]:
    """Yield the crashes, attacks and outages of written times, unless they draw satellites or links."""
    for number, (fault, result) in enumerate(zip(written.fault, drawn.fault, strict=False)):
        takes_replicas = FAULTS[fault.kind].harms in ("replicas", "places") and fault.among in (None, "replicas")
        has_written_times = fault.during is None and fault.crashes_per_day is None
        if takes_replicas and has_written_times and not (result.idle or fault.of_dish):
            victims, candidates = (directory.resolve(each.targets).replicas for each in (result, fault))
            yield _Loss(number, victims, candidates, active_intervals(episodes[number], seconds(written.run_s)))


def _overlap(ones_ns: Sequence[tuple[int, int]], others_ns: Sequence[tuple[int, int]]) -> bool:
    """Return True if two lists of disjoint periods have a moment in common."""
    periods_ns = sorted([*ones_ns, *others_ns])
    return any(earlier[1] > later[0] for earlier, later in pairwise(periods_ns))


def _find_worst_moment(losses: Sequence[_Loss]) -> list[_Loss]:
    """Return those of the `losses` that are active when the most victims are missing."""
    edges: list[tuple[int, bool, int]] = []
    for index, loss in enumerate(losses):
        for begin_ns, end_ns in loss.periods_ns:
            edges += [(begin_ns, True, index), (end_ns, False, index)]
    active, moments = frozenset[int](), set[frozenset[int]]()
    for _, begins, index in sorted(edges):  # at equal times, an end comes first
        active = active | {index} if begins else active - {index}
        moments.add(active)
    candidates = ([losses[index] for index in moment] for moment in sorted(map(sorted, moments)))
    return max(candidates, key=lambda some: (_count_missing(some), len(some)))


def _count_missing(losses: Sequence[_Loss]) -> int:
    hits = _count_hits(losses)
    return hits.total() - len(hits)


def _count_hits(losses: Sequence[_Loss]) -> Counter[int]:
    return Counter(victim for each in losses for victim in each.victims)


def _describe(losses: Sequence[_Loss]) -> str:
    hits = _count_hits(losses)
    faults = in_short([each.number for each in losses], _MOST_NAMED, "fault[{}]".format)
    twice = in_short(sorted(victim for victim, count in hits.items() if count > 1), _MOST_NAMED, "replica/{}".format)
    return (
        f"simultaneous faults ({faults}) drew the same victims ({twice}), so fewer replicas are faulty: {len(hits):,}"
        f" instead of {hits.total():,}; give the faults targets that do not overlap, such as different host groups or"
        " lists of replicas"
    )
