"""Notices that a fault on some replicas hit the leader in some variants, and spared it in others.

Losing a leader costs a timeout, and losing a follower almost nothing. Which of them has a given number is an accident,
and says nothing about the variants.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from statistics import mean
from typing import Final

from quorbit.study.design.factors import Design
from quorbit.study.design.names import name_condition
from quorbit.study.findings import Caveat
from quorbit.study.runs.row import Row

SPARED_LEADER: Final = "spared_leader"
DECISIVE_HITS: Final = 3
"""Fewer additional hits do not by themselves make a difference significant, unless they are all repetitions."""
_REMEDY: Final = 'To hit the leader in every run, use target = "leader".'


def find_spared_leaders(runs: Mapping[str, Sequence[Row]], design: Design) -> Iterator[Caveat]:
    """Yield at most one caveat for each fault target that all runs of several variants share, and for drawn ones."""
    hits: dict[str, dict[str, list[bool | None]]] = {}
    drawn: dict[str, list[bool | None]] = {}
    for name, rows in runs.items():
        shared = [target for target in (rows[0].leader_hits if rows else ()) if _is_shared(target, rows)]
        for target in shared:
            hits.setdefault(target, {})[name] = [row.leader_hits[target] for row in rows]
        for row in () if shared else rows:
            drawn.setdefault(name, []).extend(row.leader_hits.values())
    for target, by_variant in hits.items():
        yield from _compare_hits(target, by_variant, design)
    # A drawn target favours no variant with a stable leader over another, but a few draws may all miss the leader.
    yield from _find_never_hit("the drawn target", {name: some for name, some in drawn.items() if some})


def is_spared(rows: Sequence[Row], others: Sequence[Row]) -> bool:
    """Return True if a variant's runs lost their stable leader decisively less often than those of another."""
    both = [*rows, *others]
    for target in (target for target in both[0].leader_hits if _is_shared(target, both)):
        own = _known(row.leader_hits[target] for row in rows)
        its = _known(row.leader_hits[target] for row in others)
        if own and its and _is_rarer(own, its) and _is_decisive(own, its):
            return True
    return False


def _known(hits: Iterable[bool | None]) -> list[bool]:
    return [hit for hit in hits if hit is not None]


def _is_rarer(fewer: Sequence[bool], more: Sequence[bool]) -> bool:
    return mean(fewer) < mean(more) and (all(more) or 2 * mean(fewer) <= mean(more))


def _is_decisive(fewer: Sequence[bool], more: Sequence[bool]) -> bool:
    """If the first leader is drawn, any variant loses it now and then, and the intervals allow for that."""
    return all(more) or sum(more) - sum(fewer) >= DECISIVE_HITS


def _is_shared(target: str, rows: Sequence[Row]) -> bool:
    return all(target in row.leader_hits for row in rows)


def _compare_hits(target: str, hits: Mapping[str, Sequence[bool | None]], design: Design) -> Iterator[Caveat]:
    known = {}
    for name, some in hits.items():
        if found := _known(some):
            known[name] = found
    shares = {name: mean(some) for name, some in known.items()}
    if not shares:
        return
    most, least = max(shares, key=shares.__getitem__), min(shares, key=shares.__getitem__)
    if _is_rarer(known[least], known[most]):
        is_random = not _is_decisive(known[least], known[most])
        counts = (
            f"{sum(known[name])} of {len(known[name])} runs {name_condition(design, [name])}" for name in (most, least)
        )
        text = f"When the first fault began, the target {target} had the lead in {', but in '.join(counts)}. {_REMEDY}"
        clause = f"the fault's target {target} had the lead more often in some variants than in others"
        yield Caveat(SPARED_LEADER, list(hits), clause, text, comparable=is_random)
    elif not shares[most]:
        yield from _find_never_hit(f"the target {target}", hits)


def _find_never_hit(target: str, hits: Mapping[str, Sequence[bool | None]]) -> Iterator[Caveat]:
    """Yield a caveat on the variants that never lost their stable leader, if others have none."""
    spared = [name for name, some in hits.items() if False in some and True not in some]
    if spared and any(set(some) == {None} for some in hits.values()):
        # That is the price of leading in turn, so the ranking holds. But it is no comparison of losing a leader.
        clause = f"{target} was not the leader when the first fault began"
        text = f"T{clause[1:]}, whereas other variants have no stable leader. {_REMEDY}"
        yield Caveat(SPARED_LEADER, spared, clause, text, comparable=True)
