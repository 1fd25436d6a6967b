"""The lines of an answer on what each fault has cost."""

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from quorbit.report.answer.line import Claim, Line, Subject
from quorbit.report.number_format import counted, format_percent, format_rate, name_targets, time_text
from quorbit.result.compared_figures import GOES_ON, PASSES_CHECKS, SAFE, STARTED
from quorbit.result.fault_findings import Change, Cost, FaultFindings, can_rerun_faults, findings_of
from quorbit.result.outcome import UNSAFE
from quorbit.scenario.fault_kinds import FAULTS
lazy from quorbit.result.model import FaultReport, Result

MOST_COSTS: Final = 5
"""Number of costs that get a line of their own."""
MOST_NAMED: Final = 4
"""Number of faults that one line names."""
LONGEST_TARGET: Final = 65
"""Number of characters up to which a fault's name lists its victims."""
_FLAGS: Final = {
    SAFE: ("safety would fail", "safety would hold"),
    GOES_ON: ("the chain would not go on", "the chain would go on"),
    STARTED: ("no block would become final", "blocks would become final"),
    PASSES_CHECKS: ("a check would fail", "no check would fail"),
}
"""The words for the values 0 and 1."""


def name_fault(result: Result, number: int) -> str:
    """Return a noun phrase such as "the crash of replica 2", or "the crash (fault.0)" if its victims do not name it."""
    kind, preposition, victims = name = _name(result.faults[number])
    if (fault := result.scenario.fault[number]).of_dish:  # the user has written no such fault
        dishes = f"the dish at {victims}" if victims and len(fault.targets) == 1 else "the dishes"
        return f"the handover {'gap' if FAULTS[fault.kind].loses else 'pause'} of {dishes}"
    is_unique = sum(_name(each) == name for each in result.active_faults) < 2
    return f"{kind} {preposition} {victims}" if victims and is_unique else f"{kind} (fault.{number})"


def name_victims(fault: FaultReport) -> str | None:
    """Return None if the target is long, or only the pool from which the orbit or random crashes pick victims."""
    victims = "all replicas" if list(fault.target) == ["all"] else name_targets(fault.target)
    is_pool = fault.struck_s is not None and fault.every_s is None
    return None if is_pool or len(victims) > LONGEST_TARGET else victims


def _name(fault: FaultReport) -> tuple[str, str, str | None]:
    if fault.behaviour is not None:
        return f'the attack "{fault.behaviour}"', "by", name_victims(fault)
    if _is_noun(fault.kind):
        return f"the {fault.kind}", "of", name_victims(fault)
    return f'the fault "{fault.kind}"', "on", name_victims(fault)


def _is_noun(name: str) -> bool:
    kind = FAULTS[name]
    return kind.stops_nodes or kind.isolates() or kind.harms == "places"


def _count_faults(result: Result, numbers: Sequence[int]) -> str:
    """Return a phrase such as "99 outages", or "99 faults" if their kinds differ."""
    kind, *others = {result.faults[number].kind for number in numbers}
    noun = kind if _is_noun(kind) and not others else "fault"
    return f"{len(numbers):,} {noun}{'es' if noun.endswith('sh') else 's'}"


def _name_faults(result: Result, numbers: Sequence[int], conjunction: str) -> str:
    names = [name_fault(result, number) for number in numbers[:MOST_NAMED]]
    if unnamed := numbers[MOST_NAMED:]:
        names.append(counted(len(unnamed), "more fault"))
    return f"{', '.join(names[:-1])} {conjunction} {names[-1]}" if names[1:] else names[0]


def describe_costs(result: Result) -> Iterator[Line]:
    """Yield a line for each fault that changed a figure, and for those that only do so together; the gravest first."""
    findings = findings_of(result)
    yield from _describe_together(result, findings)
    costs = sorted(_choose_costs(findings.costs), key=_gravity, reverse=True)
    for cost in costs[:MOST_COSTS]:
        change = _choose_change(cost.changes)
        faults = _name_faults(result, cost.faults, "and") + (" together" if cost.faults[1:] else "")
        claim = Claim(frozenset(cost.faults), "blames" if change.harm > 0 else "names", change.figure.key)
        yield Line(f"Without {faults}, {_describe_change(change)}.", claim=claim)
    if others := sorted({*cost.faults for cost in costs[MOST_COSTS:]}):
        faults = _name_faults(result, others, "and")
        yield Line(f"The JSON's fault_costs has the smaller effects of {faults}.", claim=Claim(frozenset(others)))


def _describe_together(result: Result, findings: FaultFindings) -> Iterator[Line]:
    """Describe the rerun without all faults, unless single removals show the same.

    The line has no claim, because it neither blames nor clears any one.
    """
    if (together := findings.together) is None:
        return
    faults = f"all {_count_faults(result, together.faults)}"
    if len(together.faults) < sum(not each.of_dish for each in result.scenario.active_faults):
        faults += " that acted"
    if findings.is_together_unclear:
        yield Line(f"Removing {faults} changes no more than random variation would.")
    elif not together.changes:
        yield Line(f"Without {faults}, {_describe_no_change(result)}.")
    elif not findings.explains(change := _choose_change(together.changes)):
        yield Line(f"Without {faults}, {_describe_change(change)}.")


def _choose_costs(costs: Sequence[Cost]) -> list[Cost]:
    """Leave out a joint cost that adds little, or else the small costs of its faults, which would understate them."""
    singles = [cost for cost in costs if not cost.faults[1:]]
    joint = next((cost for cost in costs if cost.faults[1:]), None)
    harmful = {cost.faults[0] for cost in singles if cost.is_harmful}
    if joint is None or (harmful.issuperset(joint.faults) and not joint.worsens(_FLAGS)):
        return singles
    return [*(cost for cost in singles if cost.is_harmful or cost.faults[0] not in joint.faults), joint]


def _gravity(cost: Cost) -> tuple[bool, bool, bool, float]:
    return cost.is_harmful, cost.worsens(_FLAGS), not cost.faults[1:], max(each.size for each in cost.changes)


def _choose_change(changes: Sequence[Change]) -> Change:
    """Return the most important change. A gain beside a harm is often false: a latency omits what is still waiting."""
    major = [each for each in changes if not each.figure.is_minor] or changes
    return max(major, key=lambda each: (each.is_large, each.harm > 0))


def _describe_change(change: Change) -> str:
    figure = change.figure
    if figure.unit == "flag":
        return _FLAGS[figure.key][round(change.without)]
    without, own = (_format(value, figure.unit) for value in (change.without, figure.value))
    return f"{figure.name} would be {without} instead of {own}"


def _format(value: float, unit: str) -> str:
    if unit == "ms":
        return time_text(value)
    if unit == "tx/s":
        return f"{format_rate(value)} tx/s"
    return format_percent(round(value, 4)) if unit == "share" else f"{value:,.0f}"


def describe_other_faults(result: Result, named: Collection[Subject]) -> Iterator[Line]:
    """Clear the faults that changed nothing, or name those that were not measured, unless they are `named` already."""
    findings = findings_of(result)
    if harmless := [number for number in findings.harmless if number not in named]:
        faults = _name_faults(result, harmless, "or")
        yield Line(f"Without {faults}, {_describe_no_change(result)}.", claim=Claim(frozenset(harmless), "clears"))
    if unclear := [number for number in findings.unclear if number not in named]:
        faults = _name_faults(result, unclear, "or")
        text = f"Removing {faults} changes no more than random variation would."
        yield Line(text, claim=Claim(frozenset(unclear)))
    if unmeasured := [number for number in findings.unmeasured if number not in named]:
        has_failed = any(not each.figures for each in result.fault_costs or ())
        option = "--cross-check" if can_rerun_faults(result) and not has_failed else ""
        if findings.together is not None and len(unmeasured) > MOST_NAMED:
            unmeasured = list(findings.unmeasured)  # a count names none, so it repeats no other line
            text = f"The separate costs of {_count_faults(result, unmeasured)} were not measured."
        elif unmeasured[1:]:
            text = f"The costs of {_name_faults(result, unmeasured, 'and')} were not measured."
        else:
            text = f"The cost of {name_fault(result, unmeasured[0])} was not measured."
        yield Line(text, option=option, claim=Claim(frozenset(unmeasured)))


def _describe_no_change(result: Result) -> str:
    if result.outcome.kind == UNSAFE or result.outcome.is_interrupted:
        return "the chain would fare no better"
    figures = "times" if result.consensus.reversals is None else "stale blocks"
    return f"the chain's {figures} and throughput would be about the same"
