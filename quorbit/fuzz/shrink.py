"""Shrinking: from a scenario that fails to a smaller one that fails in the same way."""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from copy import deepcopy
from functools import reduce
from itertools import chain
from operator import getitem
from typing import Any

from quorbit.fuzz.draw import Tables, committee_size

_NAMES = ("target", "victims")
_LEFT_ALONE = ("title", "seed", "duration_s", "consensus", "committee", "fault", "expect")
"""Top-level keys that `_without_keys` keeps, because they are required or are shrunk by other rules."""
MAX_CANDIDATES = 300
"""The default limit on the number of candidates tried while shrinking."""


def shrink(
    tables: Tables, fails: Callable[[Tables], bool], max_candidates: int = MAX_CANDIDATES, *, keys_too: bool = False
) -> Tables:
    """Simplify the failing scenario `tables` step by step, and return the simplest version that still fails.

    `fails` tests one version, and is called at most `max_candidates` times. With `keys_too`, optional keys are removed
    as well.
    """
    # The search is greedy: it takes the first simplification that still fails, until none does.
    tried = 0
    smaller = True
    while smaller and tried < max_candidates:
        smaller = False
        for candidate in chain(_simplify_scenario(tables), _without_keys(tables) if keys_too else ()):
            tried += 1
            if tried > max_candidates:
                break
            if fails(candidate):
                tables, smaller = candidate, True
                break
    return tables


def _simplify_scenario(tables: Tables) -> Iterator[Tables]:
    """Yield simpler variants of a scenario, each with one change such as a fault or a replica removed.

    The most drastic changes come first.
    """
    for index in range(len(tables["fault"])):
        copy = deepcopy(tables)
        del copy["fault"][index]
        yield copy
    if "shell" in tables or tables["network"].get("model") != "fixed" or len(tables["committee"]) > 1:
        yield _on_laboratory_network(tables)
    all_vote = "epochs" not in tables["consensus"] and "follower" not in tables
    if len(tables["committee"]) == 1 and committee_size(tables) > 1 and all_vote:
        yield from _without_one_replica(tables)
    if tables["workload"].get("transactions_per_s"):
        yield {**tables, "workload": {"transactions_per_s": 0}}
    for index, fault in enumerate(tables["fault"]):
        for lesser in _weaken_fault(fault):
            faults = tables["fault"]
            yield {**tables, "fault": [*faults[:index], lesser, *faults[index + 1 :]]}
    if "progress_after_s" not in tables["expect"] and tables["duration_s"] > 1:
        yield {**tables, "duration_s": round(tables["duration_s"] / 2, 3)}


def _without_keys(tables: Tables) -> Iterator[Tables]:
    """Yield copies of a scenario, often invalid, that each lack one key, table or item, top level first."""
    if "epochs" in tables["consensus"]:
        yield {**tables, "consensus": {key: value for key, value in tables["consensus"].items() if key != "epochs"}}
    paths: deque[tuple[Any, ...]] = deque((key,) for key in tables if key not in _LEFT_ALONE)
    paths.extend(("consensus", key) for key in tables["consensus"] if key == "parameters")
    while paths:
        *parents, key = path = paths.popleft()
        copy = deepcopy(tables)
        table: Any = reduce(getitem, parents, copy)
        value = table[key]
        if isinstance(value, dict | list):
            paths.extend((*path, inner) for inner in (value if isinstance(value, dict) else range(len(value))))
        if parents:
            del table[key]
        elif value:
            table[key] = type(value)()
        else:
            continue
        yield copy


def _without_one_replica(tables: Tables) -> Iterator[Tables]:
    """Yield the scenario without its last replica that no fault involves, if any. Later ones are renumbered."""
    named = {*fault.get(key, ()) for fault in tables["fault"] for key in _NAMES}
    spare = [i for i in range(committee_size(tables)) if f"replica/{i}" not in named]
    if not spare:
        return
    copy = deepcopy(tables)
    copy["committee"][0]["count"] -= 1
    lower = {f"replica/{i}": f"replica/{i - (i > spare[-1])}" for i in range(committee_size(tables))}
    for fault in copy["fault"]:
        for key in _NAMES:
            if key in fault:
                fault[key] = [lower.get(name, name) for name in fault[key]]
    yield copy


def _weaken_fault(fault: Tables) -> Iterator[Tables]:
    """Yield weaker variants of a scenario's `fault`, for example with one target fewer or half the duration."""
    # Each variant has one change. It has half the time window, or lacks one target, victim, attack, Twins round or
    # partition.
    for names in (*_NAMES, "habits"):
        listed = fault.get(names, ())
        if len(listed) > 1:
            for left_out in range(len(listed)):
                yield {**fault, names: _without(listed, left_out)}
    for number, groups in enumerate(fault.get("partitions", ())):
        if len(fault["partitions"]) > 1:
            by_round = ("leaders", "partitions", "votes_reach")
            yield fault | {key: _without(fault[key], number) for key in by_round if key in fault}
        if len(groups) > 1:
            everybody = sorted(*group for group in groups)
            yield {**fault, "partitions": _without(fault["partitions"], number, [everybody])}
    for number, groups in enumerate(fault.get("votes_reach", ())):
        if groups:
            yield {**fault, "votes_reach": _without(fault["votes_reach"], number, [])}
    window = fault["window_s"]
    if len(window) == 2 and window[1] - window[0] > 0.05:
        middle_s = round((window[0] + window[1]) / 2, 3)
        yield {**fault, "window_s": [window[0], middle_s]}
        yield {**fault, "window_s": [middle_s, window[1]]}


def _without[Item](listed: Sequence[Item], number: int, *instead: Item) -> list[Item]:
    return [*listed[:number], *instead, *listed[number + 1 :]]


def _on_laboratory_network(tables: Tables) -> Tables:
    """Return a copy of a scenario without satellites: the same number of replicas, one fixed delay and equal stakes."""
    copy = deepcopy(tables)
    for key in ("shell", "ground_station"):
        copy.pop(key, None)
    copy["committee"] = [{"on": "laboratory", "count": committee_size(tables)}]
    copy["network"] = {"model": "fixed", "delay_ms": round(copy["consensus"]["delta_ms"] / 2, 3)}
    return copy
