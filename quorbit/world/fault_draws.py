"""Turns faults with random targets into faults that name them, so that a stored scenario says what was hit."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from quorbit.network.arrays import IntArray
from quorbit.network.delivery.faults import Blackhole
from quorbit.node.random_streams import sample_indices
from quorbit.scenario import Fault, Scenario
from quorbit.scenario.fault_kinds import FAULTS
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
    for number, written in enumerate(scenario.fault):
        fault = _drawn(scenario, number, directory, isls)
        if fault.relay_loss is not None:
            blackholes.append(_blackhole_of(fault))
            fault = fault.model_copy(update={"relay_loss": None, "avoid_after_s": None})
        if _needs_replicas(written) and fault.among is None:
            hosting = tuple(name for name in fault.targets if directory.resolve([name]).replicas)
            nobody = {"target": written.target, "among": written.among, "count": 0}
            fault = fault.model_copy(update={"target": hosting} if hosting else nobody)
        faults.append(fault)
    return scenario.model_copy(update={"fault": (*faults, *blackholes)})


def _drawn(scenario: Scenario, number: int, directory: Directory, isls: Callable[[], IntArray]) -> Fault:
    fault = scenario.fault[number]
    if fault.count is fault.share is None:
        return fault
    names = _candidates(fault, directory, isls)
    count = _count(fault, len(names))
    if count > len(names) or not names:
        return fault
    if not count:
        return fault.model_copy(update={"count": 0, "share": None})
    target = tuple(names[i] for i in sample_indices(scenario.seed, f"fault/{number}", count, len(names)))
    drawn = {"count": None, "share": None, "among": None} if fault.among or fault.share is not None else {}
    return fault.model_copy(update={"target": target, **drawn})


def _count(fault: Fault, candidates: int) -> int:
    return int(fault.share * candidates + 0.5) if fault.share is not None else fault.count or 0


def _needs_replicas(fault: Fault) -> bool:
    """Return True if a fault draws satellites, and affects only those of them that have a replica."""
    return fault.among == "satellites" and FAULTS[fault.kind].harms in ("replicas", "messages")


def _blackhole_of(fault: Fault) -> Fault:
    unused = dict.fromkeys(
        Fault.model_fields.keys() - {"target", "window_s", "every_s", "during", "after_s", "avoid_after_s"}
    )
    del unused["protons_per_cm2_s"]
    if fault.idle:
        del unused["count"], unused["among"]
    return fault.model_copy(update={**unused, "kind": Blackhole.name, "rate": fault.relay_loss})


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
    """Yield a mistake for each fault whose target has too little to draw from."""
    for number, fault in enumerate(scenario.fault):
        if not fault.idle and (fault.count is not None or fault.share is not None):
            there, what = len(_candidates(fault, directory, isls)), fault.among or "replicas"
            if fault.count is not None and fault.count > there:
                text = f"must be at most {there}, the {what} of its target"
                yield Mistake(("fault", number, "count"), text, fault.count)
            elif not there:
                yield Mistake(("fault", number, "target"), f"has no {what} to draw from", fault.target)


def draw_warnings(
    written: Scenario, drawn: Scenario, directory: Directory, isls: Callable[[], IntArray]
) -> Iterator[str]:
    """Yield a warning for each fault that draws from less than it seems to, or that draws nobody without saying so."""
    yield from _grouping_warnings(written, directory)
    for number, (fault, result) in enumerate(zip(written.fault, drawn.fault, strict=False)):
        if not result.idle or fault.idle:
            continue
        there, what = len(_candidates(fault, directory, isls)), fault.among or "replicas"
        if not (count := _count(fault, there)):
            rounds = f"a share of {fault.share:g} of its {there:,} {what} rounds to 0"
            yield f"fault[{number}] changes nothing: {rounds}; use count, or a share of at least 1/{2 * there:,}"
        elif fault.relay_loss is None:
            yield f"fault[{number}] changes nothing: it drew {count:,} of {there:,} satellites, none with a replica"


def _grouping_warnings(scenario: Scenario, directory: Directory) -> Iterator[str]:
    for number, fault in enumerate(scenario.fault):
        drawn = fault.among is None and not (fault.count is fault.share is None)
        grouped = any(name.startswith(("shell/", "plane/", "operator/")) for name in fault.targets)
        if drawn and grouped and (FAULTS[fault.kind].harms in ("places", "relays") or fault.relay_loss):
            target = directory.resolve(fault.targets)
            satellites = sum(name.startswith("sat/") for name in target.endpoints)
            if satellites > len(target.replicas):
                yield (
                    f"fault[{number}] draws from the {len(target.replicas):,} replicas of its target, not from its"
                    f' {satellites:,} satellites: add among = "satellites", or among = "replicas" if that is meant'
                )
