"""Turns faults with random targets into faults that name them, so that a stored scenario says what was hit.

A draw avoids the victims of the faults whose windows overlap its own: those that any fault has drawn, and those that a
crash, an attack or an outage names. A draw of satellites or links avoids only outages, and other such draws. A fault
with `every_s` counts as lasting from its first window on. A named target is not avoided under `during` or
`crashes_per_day`, where it is only at risk.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import replace
from math import inf
from typing import Any

from quorbit.network.arrays import IntArray
from quorbit.network.delivery.faults import Blackhole
from quorbit.node.random_streams import numpy_random
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario import Fault, Scenario
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.merge.key_sources import with_derived
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.models import LEADER
from quorbit.world.fault_targets import Directory


def with_drawn_targets(scenario: Scenario, directory: Directory, isls: Callable[[], IntArray]) -> Scenario:
    """Return a copy in which each fault with a `count` or `share` targets what was drawn from its target.

    Every fault keeps its number, which studies and random streams refer to. So one that draws nobody stays, with a
    `count` of 0, and one that asks for too much is left unchanged for `draw_mistakes`. Each `relay_loss` becomes a
    blackhole at the end of the list. `isls()` gives the linked pairs of satellites at the start.
    """
    if all(each.count is each.share is each.relay_loss is None for each in scenario.fault):
        return scenario
    faults, blackholes = [], []
    for written, drawn in zip(scenario.fault, _draw_all(scenario, directory, isls), strict=True):
        fault = drawn
        if fault.relay_loss is not None:
            blackholes.append(_blackhole_of(fault))
            fault = replace(fault, relay_loss=None, avoid_after_s=None)
        if _needs_replicas(written) and fault.among is None:
            hosting = tuple(name for name in fault.targets if directory.resolve([name]).replicas)
            nobody = {"target": written.target, "among": written.among, "count": 0}
            fault = replace(fault, **({"target": hosting} if hosting else nobody))
        faults.append(fault)
    return with_derived(scenario, fault=(*faults, *blackholes))


def _draw_all(scenario: Scenario, directory: Directory, isls: Callable[[], IntArray]) -> list[Fault]:
    """Draw the victims of all faults, so that simultaneous ones have different victims where their targets allow it."""
    faults = list(scenario.fault)
    candidates = {number: _candidates(each, directory, isls) for number, each in enumerate(faults) if _draws(each)}
    settled = [number for number, each in enumerate(faults) if not (each.idle or _draws(each)) and _takes_out(each)]
    # In this order, a fault that has a choice does not take the victims that a later one needs.
    for number in sorted(candidates, key=lambda each: (len(candidates[each]), faults[each].begin_s)):
        fault, names = faults[number], candidates[number]
        count = _count(fault, len(names))
        if count > len(names) or not names:
            continue
        if not count:
            faults[number] = replace(fault, count=0, share=None)
            continue
        order: list[int] = numpy_random(scenario.seed, f"fault/{number}").permutation(len(names)).tolist()
        others = [faults[each] for each in settled if _avoids(fault, scenario.fault[each])]
        order = _put_victims_last(order, names, others, directory)
        victims = tuple(names[i] for i in sorted(order[:count]))
        if fault.among or fault.share is not None:
            faults[number] = replace(fault, target=victims, count=None, share=None, among=None)
        else:
            faults[number] = replace(fault, target=victims)
        settled.append(number)
    return faults


def _draws(fault: Fault) -> bool:
    return fault.count is not None or fault.share is not None


def _takes_out(fault: Fault) -> bool:
    """Return True if a fault's targets are certain to be faulty or gone, so that a further fault would add little."""
    has_written_times = fault.during is None and fault.crashes_per_day is None
    return has_written_times and FAULTS[fault.kind].harms in ("replicas", "places")


def _avoids(fault: Fault, other: Fault) -> bool:
    """Return True if the draw of `fault` keeps off the victims of `other`. Both are as written.

    A draw of satellites or links ignores faults on replicas. Otherwise these would shield the hosts' satellites.
    """
    is_alike = fault.among in (None, "replicas", other.among) or FAULTS[other.kind].harms == "places"
    return is_alike and _are_simultaneous(fault, other)


def _are_simultaneous(*faults: Fault) -> bool:
    """Return True if the faults' windows overlap. One that repeats counts as lasting, whatever the run's length."""
    ends_s = (inf if each.end_s is None or each.every_s else each.end_s for each in faults)
    return max(each.begin_s for each in faults) < min(ends_s)


def _put_victims_last(
    order: list[int], names: Sequence[str], faults: Sequence[Fault], directory: Directory
) -> list[int]:
    """Move the victims of `faults` to the end of an `order` of `names`. Those that are taken out come last of all."""
    if not faults:
        return order
    hit, out = _victims(faults, directory), _victims(filter(_takes_out, faults), directory)
    return sorted(order, key=lambda index: (names[index] in out, names[index] in hit))


def _victims(faults: Iterable[Fault], directory: Directory) -> set[str]:
    """Return all that `faults` hit, by the names that `_candidates` uses."""
    victims = set[str]()
    for name in (name for fault in faults for name in fault.targets if name != LEADER):
        target = directory.resolve([name])
        victims.update(target.endpoints, (f"replica/{replica}" for replica in target.replicas))
        victims.update(f"link/{one}~{other}" for link in target.links for one, other in (link, link[::-1]))
    return victims


def _count(fault: Fault, candidates: int) -> int:
    return int(fault.share * candidates + 0.5) if fault.share is not None else fault.count or 0


def _needs_replicas(fault: Fault) -> bool:
    """Return True if a fault draws satellites, and affects only those of them that have a replica."""
    return fault.among == "satellites" and FAULTS[fault.kind].harms in ("replicas", "messages")


def _blackhole_of(fault: Fault) -> Fault:
    unused: dict[str, Any] = dict.fromkeys(
        Fault.model_fields.keys() - {"target", "window_s", "every_s", "during", "after_s", "avoid_after_s"}
    )
    del unused["protons_per_cm2_s"]
    if fault.idle:
        del unused["count"], unused["among"]
    changes: dict[str, Any] = unused | {"kind": Blackhole.name, "rate": fault.relay_loss}
    return replace(fault, **changes)


def _candidates(fault: Fault, directory: Directory, isls: Callable[[], IntArray]) -> Sequence[str]:
    """Return the names from which a fault draws, in a fixed order."""
    if fault.targets == (LEADER,):
        return [LEADER]
    target = directory.resolve(fault.targets)
    if fault.among in (None, "replicas"):
        return [f"replica/{replica}" for replica in sorted(target.replicas)]
    names = directory.satellites
    if fault.among == "satellites":
        return [name for name in names if name in target.endpoints]
    pairs = sorted((min(pair), max(pair)) for pair in isls().tolist()) if names else ()
    return [f"link/{names[a]}~{names[b]}" for a, b in pairs if {names[a], names[b]} <= target.endpoints]


def draw_mistakes(scenario: Scenario, directory: Directory, isls: Callable[[], IntArray]) -> Iterator[Mistake]:
    """Yield a mistake for each fault whose target has too little to draw from, or that does not say what to draw."""
    for number, fault in enumerate(scenario.fault):
        if not fault.idle and _draws(fault):
            there, what = len(_candidates(fault, directory, isls)), fault.among or "replicas"
            if fault.count is not None and fault.count > there:
                text = f"must be at most {there}, the {what} of its target"
                yield Mistake(("fault", number, "count"), text, fault.count)
            elif not there:
                yield Mistake(("fault", number, "target"), f"has no {what} to draw from", fault.target)
            if fault.share is not None and _hits_places(fault) and (doubt := _doubt_on_draw(fault, directory)):
                yield Mistake(("fault", number, "share"), f"would draw {doubt}", fault.share)


def draw_warnings(
    written: Scenario, drawn: Scenario, directory: Directory, isls: Callable[[], IntArray]
) -> Iterator[RunWarning]:
    """Yield a warning for each fault that draws from less than it seems to, or that draws nobody without saying so."""
    yield from _grouping_warnings(written, directory)
    for number, (fault, result) in enumerate(zip(written.fault, drawn.fault, strict=False)):
        if not result.idle or fault.idle:
            continue
        there, what = len(_candidates(fault, directory, isls)), fault.among or "replicas"
        if not (count := _count(fault, there)):
            rounds = f"a share of {fault.share:g} of its {there:,} {what} rounds to 0"
            yield RunWarning(
                Kind.IDLE_FAULT,
                f"fault[{number}]",
                f"fault[{number}] changes nothing: {rounds}; use count, or a share of at least 1/{2 * there:,}",
            )
        elif fault.relay_loss is None:
            yield RunWarning(
                Kind.IDLE_FAULT,
                f"fault[{number}]",
                f"fault[{number}] changes nothing: it drew {count:,} of {there:,} satellites, none with a replica",
            )


def _grouping_warnings(scenario: Scenario, directory: Directory) -> Iterator[RunWarning]:
    for number, fault in enumerate(scenario.fault):
        if _draws(fault) and (_hits_places(fault) or fault.relay_loss) and (doubt := _doubt_on_draw(fault, directory)):
            yield RunWarning(Kind.FAULT_DRAW, f"fault[{number}]", f"fault[{number}] draws {doubt}")


def _hits_places(fault: Fault) -> bool:
    return FAULTS[fault.kind].harms in ("places", "relays")


def _doubt_on_draw(fault: Fault, directory: Directory) -> str | None:
    """Return the end of a sentence if a fault draws replicas from a group of satellites without saying so."""
    if fault.among is not None or not any(name.startswith(("shell/", "plane/", "operator/")) for name in fault.targets):
        return None
    target = directory.resolve(fault.targets)
    satellites = sum(name.startswith("sat/") for name in target.endpoints)
    if satellites <= len(target.replicas):
        return None
    return (
        f"from the {len(target.replicas):,} replicas of its target, not from its {satellites:,} satellites:"
        ' add among = "satellites", or among = "replicas" if that is meant'
    )
