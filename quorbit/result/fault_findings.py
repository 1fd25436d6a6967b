"""Decides what each fault has cost a run, from reruns without it.

The same procedure asks for the reruns and later reads the stored ones, so the two cannot disagree. It removes each
fault alone, and then all together, because faults can hide each other. If that gains what no single removal explains,
it puts each fault back in turn, to find those that matter.

Among many faults, there may be only the rerun without them all. It says nothing of any single one: two may cancel each
other, and one may do all the harm.

Any removal also changes which message gets which random loss, delay or peer. So a change must exceed those between the
draws: reruns that keep all faults, and only draw the network's random numbers anew.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, NamedTuple

from quorbit.diagnosis.compared_times import NOTABLE_RATIO
from quorbit.result.compared_figures import SAFE, SMALL_RATIO, Figure, list_figures
from quorbit.scenario.fault_kinds import FAULTS
lazy from quorbit.result.model import Result

EXPLAINED: Final = 0.5
"""Single removals explain a joint gain if their gains add up to this share of it."""
MANY_FAULTS: Final = 5
"""Number of faults from which the rerun without them all comes first, and stands alone if need be."""
DRAWS: Final = 4
"""Number of reruns with other random numbers in the network."""
MOST_MARGIN: Final = 2.0
"""A value must lie outside of the draws' range by the ratio of its ends, or by this factor if that is less."""
NEGLIGIBLE: Final = 0.1
"""A fault whose own harm is small is not named for a joint one of which it makes less than this share."""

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

    @property
    def is_harmful(self) -> bool:
        return any(each.harm > 0 and each.is_large for each in self.changes)


class FaultFindings(NamedTuple):
    """Each fault that acted is in a cost, harmless, unmeasured or unclear."""

    costs: Sequence[Cost]
    harmless: Faults
    unmeasured: Faults
    unclear: Faults = ()
    """Faults whose effects may all come from random variation."""
    together: Cost | None = None
    """What the removal of all faults changes, which may be nothing. Only if other reruns are missing."""
    is_together_unclear: bool = False
    """True if that removal had changes, and all of them may come from random variation."""

    @property
    def all_costs(self) -> Sequence[Cost]:
        return self.costs if self.together is None else [*self.costs, self.together]

    def explains(self, change: Change) -> bool:
        """Return True if single removals undo most of a harm."""
        return change.harm > 0 and _is_explained(change, [cost for cost in self.costs if not cost.faults[1:]])

    def innocent_of(self, keys: Collection[str]) -> set[int]:
        """Return the faults that did not cause the main harm in these figures; none while any is unmeasured."""
        if self.unmeasured:
            return set()
        measured = {*self.harmless, *self.unclear, *_faults_of(self.costs)}
        singles = [cost for cost in self.costs if not cost.faults[1:]]
        for cost in self.costs:
            harms = (each for each in cost.changes if each.harm > 0 and each.figure.key in keys)
            if any(cost in singles or not _is_explained(each, singles) for each in harms):
                measured.difference_update(cost.faults)
        return measured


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
    if not stored:
        return FaultFindings([], (), list_acting_faults(result))
    draws = [each.figures for each in result.fault_costs or () if each.figures and not each.without]
    return _without_random_changes(result, judge_faults(result, stored.get), draws)


def may_be_random(result: Result, cost: Cost) -> bool:
    """Return False for a successful attack, or the sole source of losses: a draw without their harm is only lucky."""
    if cost.worsens({SAFE}) and any(result.faults[number].behaviour for number in cost.faults):
        return False
    faults = {number: result.scenario.fault[number] for number in list_acting_faults(result)}
    lossy = {number for number, each in faults.items() if FAULTS[each.kind].loses and "rate" in each.values}
    return result.scenario.network.loss > 0 or not lossy or not lossy.issubset(cost.faults)


def _without_random_changes(
    result: Result, findings: FaultFindings, draws: Sequence[Mapping[str, float]]
) -> FaultFindings:
    def certain_part(cost: Cost) -> Cost:
        changes = [each for each in cost.changes if not may_be_random(result, cost) or _stands_out(each, draws)]
        return Cost(cost.faults, changes)

    if findings.together is not None and findings.together.changes:
        together = certain_part(findings.together)
        findings = findings._replace(together=together, is_together_unclear=not together.changes)
    costs = [cost for cost in map(certain_part, findings.costs) if cost.changes]
    unclear = _faults_of(findings.costs) - _faults_of(costs)
    return findings._replace(costs=costs, unclear=tuple(sorted(unclear)))


def _faults_of(costs: Sequence[Cost]) -> set[int]:
    return {*cost.faults for cost in costs}


def _stands_out(change: Change, draws: Sequence[Mapping[str, float]]) -> bool:
    key = change.figure.key
    values = [change.figure.value, *(each[key] for each in draws if key in each)]
    low, high = min(values), max(values)
    margin = high / low if high < MOST_MARGIN * low else MOST_MARGIN
    return not low / margin <= change.without <= high * margin


def judge_faults(result: Result, figures_without: FiguresWithout) -> FaultFindings:
    """Follow the module's procedure. It may ask for the same rerun several times."""
    acting, figures = list_acting_faults(result), list_figures(result)
    reruns = {number: rerun for number in acting if (rerun := figures_without((number,)))}
    costs = [Cost((number,), changes) for number, rerun in reruns.items() if (changes := _compare(figures, rerun))]
    joint, together = None, None
    if len(reruns) == len(acting):
        joint = _find_joint_cost(result, figures, costs, figures_without)
    if joint is None and len(acting) >= MANY_FAULTS and (rerun := figures_without(acting)):
        together = Cost(acting, _compare(figures, rerun))
    if joint is not None and joint.changes:
        costs.append(joint)
    others = tuple(sorted(set(acting) - _faults_of(costs)))
    return FaultFindings(costs, (), others, together=together) if joint is None else FaultFindings(costs, others, ())


def _compare(figures: Sequence[Figure], rerun: Mapping[str, float]) -> list[Change]:
    changes = (Change(each, rerun[each.key]) for each in figures if each.key in rerun)
    return [each for each in changes if each.counts]


def _find_joint_cost(
    result: Result, figures: Sequence[Figure], singles: Sequence[Cost], figures_without: FiguresWithout
) -> Cost | None:
    """Return the harm that only several removals together undo, which may be none. None if a rerun is missing."""
    faults = list_acting_faults(result)
    if not (rerun := figures_without(faults)):
        return None
    hidden = [each for each in _compare(figures, rerun) if _is_notable(_remainder(each, singles))]
    if result.scenario.network.loss:  # a small remainder may be random
        hidden = [each for each in hidden if not _is_explained(each, singles)]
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


def _remainder(joint: Change, singles: Sequence[Cost]) -> Change:
    """Return what is left of a joint change after the gains of all single removals."""
    figure = joint.figure
    gain = sum(max(0.0, each.harm) for cost in singles for each in cost.changes if each.figure.key == figure.key)
    value = figure.value + gain if figure.higher_is_better else figure.value - gain
    return Change(figure._replace(value=value), joint.without)


def _is_explained(joint: Change, singles: Sequence[Cost]) -> bool:
    return _remainder(joint, singles).harm <= EXPLAINED * joint.harm


def _is_notable(change: Change) -> bool:
    return change.harm > change.figure.noise and change.exceeds(NOTABLE_RATIO)


def _undoes(gain: Change, rerun: Mapping[str, float]) -> bool:
    """Return True if a `rerun` with one fault put back loses a notable part of a joint gain."""
    if gain.figure.key not in rerun:
        return True
    put_back = Change(gain.figure._replace(value=rerun[gain.figure.key]), gain.without)
    return _is_notable(put_back) or (put_back.exceeds(SMALL_RATIO) and put_back.harm > NEGLIGIBLE * gain.harm)
