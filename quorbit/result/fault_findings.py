"""Decides what each fault has cost a run, from reruns without it.

The same procedure asks for the reruns and later reads the stored ones, so the two cannot disagree. It removes each
fault alone, and then all together, because faults can hide each other. If that gains what no single removal explains,
it puts each fault back in turn, to find those that matter.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from quorbit.diagnosis.cross_check import NOTABLE_RATIO
from quorbit.result.compared_figures import SMALL_RATIO, Figure, list_figures

if TYPE_CHECKING:
    from quorbit.result.model import Result

EXPLAINED: Final = 0.5
"""Single removals explain a joint gain if their gains add up to this share of it."""
NEGLIGIBLE: Final = 0.1
"""A fault that makes less than this share of a joint harm is not named for it."""

Faults = tuple[int, ...]
"""Numbers of faults, ascending."""
FiguresWithout = Callable[[Faults], Mapping[str, float] | None]
"""Returns the figures of the rerun without some faults; nothing if there is no such rerun, or it failed."""


class Change(NamedTuple):
    """A figure of the run, and its value in a rerun."""

    figure: Figure
    without: float

    @property
    def harm(self) -> float:
        """The amount by which the faults have made the figure worse; negative if they have improved it."""
        difference = self.figure.value - self.without
        return -difference if self.figure.higher_is_better else difference

    @property
    def counts(self) -> bool:
        return self.exceeds(self.figure.ratio) and abs(self.harm) > self.figure.noise

    @property
    def is_large(self) -> bool:
        return self.exceeds(NOTABLE_RATIO) and not self.figure.is_minor

    @property
    def size(self) -> float:
        """A measure from 0 to 1 that compares the changes of different figures."""
        return abs(self.harm) / (max(self.figure.value, self.without) + self.figure.noise)

    def exceeds(self, ratio: float) -> bool:
        return max(self.figure.value, self.without) >= ratio * min(self.figure.value, self.without)


class Cost(NamedTuple):
    """What the removal of some faults changes."""

    faults: Faults
    changes: Sequence[Change]

    def worsens(self, keys: Collection[str]) -> bool:
        return any(each.harm > 0 and each.figure.key in keys for each in self.changes)


class FaultFindings(NamedTuple):
    """Each fault that acted is in a cost, harmless or unmeasured."""

    costs: Sequence[Cost]
    harmless: Faults
    unmeasured: Faults

    def innocent_of(self, keys: Collection[str]) -> set[int]:
        """Return the faults that made none of these figures worse. None is while an unmeasured one may hide that."""
        if self.unmeasured:
            return set()
        measured = {*self.harmless, *(number for cost in self.costs for number in cost.faults)}
        return measured.difference(*(cost.faults for cost in self.costs if cost.worsens(keys)))


def list_acting_faults(result: Result) -> Faults:
    """Return the faults that had an effect. A dish's pauses are part of the network, which the user has not written."""
    faults = enumerate(zip(result.faults, result.scenario.fault, strict=False))
    return tuple(number for number, (report, fault) in faults if report.effect.count and not fault.of_dish)


def can_rerun_faults(result: Result) -> bool:
    """Return True if a rerun would repeat the run's events, and leave the state of outside programs alone."""
    application = result.scenario.application
    return not (result.partial or result.engine.in_real_time or (application is not None and application.is_external))


def findings_of(result: Result) -> FaultFindings:
    """Return what a result's stored reruns show."""
    stored = {tuple(each.without): each.figures for each in result.fault_costs or ()}
    return judge_faults(result, stored.get) if stored else FaultFindings([], (), list_acting_faults(result))


def judge_faults(result: Result, figures_without: FiguresWithout) -> FaultFindings:
    """Follow the module's procedure. It may ask for the same rerun several times."""
    acting, figures = list_acting_faults(result), list_figures(result)
    reruns = {number: rerun for number in acting if (rerun := figures_without((number,)))}
    costs = [Cost((number,), changes) for number, rerun in reruns.items() if (changes := _compare(figures, rerun))]
    joint = _find_joint_cost(acting, figures, costs, figures_without) if len(reruns) == len(acting) else None
    if joint is not None and joint.changes:
        costs.append(joint)
    others = tuple(number for number in acting if not any(number in cost.faults for cost in costs))
    return FaultFindings(costs, (), others) if joint is None else FaultFindings(costs, others, ())


def _compare(figures: Sequence[Figure], rerun: Mapping[str, float]) -> list[Change]:
    changes = (Change(each, rerun[each.key]) for each in figures if each.key in rerun)
    return [each for each in changes if each.counts]


def _find_joint_cost(
    faults: Faults, figures: Sequence[Figure], singles: Sequence[Cost], figures_without: FiguresWithout
) -> Cost | None:
    """Return the harm that only several removals together undo, which may be none. None if a rerun is missing."""
    if not (rerun := figures_without(faults)):
        return None
    harms = [each for each in _compare(figures, rerun) if each.harm > 0 and each.exceeds(NOTABLE_RATIO)]
    hidden = [each for each in harms if _add_up(each.figure, singles) < EXPLAINED * each.harm]
    needed = faults
    for number in faults:
        if not hidden or len(needed) < 2:
            break
        fewer = tuple(each for each in needed if each != number)
        if not (rerun := figures_without(fewer)):
            return None
        if not any(_undoes(each, rerun) for each in hidden):
            needed, hidden = fewer, _compare([each.figure for each in hidden], rerun)
    return Cost(needed, hidden if needed[1:] else [])


def _add_up(figure: Figure, costs: Sequence[Cost]) -> float:
    return sum(max(0.0, each.harm) for cost in costs for each in cost.changes if each.figure.key == figure.key)


def _undoes(gain: Change, rerun: Mapping[str, float]) -> bool:
    """Return True if a `rerun` with one fault put back loses a notable part of a joint gain."""
    if gain.figure.key not in rerun:
        return True
    put_back = Change(gain.figure._replace(value=rerun[gain.figure.key]), gain.without)
    return put_back.exceeds(SMALL_RATIO) and put_back.harm > NEGLIGIBLE * gain.harm
