"""Notices that a fault on a numbered replica hit the leader in some variants, and spared it in others.

Losing a leader costs a timeout, and losing a follower almost nothing. Which of them has a given number is an accident,
and says nothing about the variants.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from statistics import mean
from typing import Final

from quorbit.study.design.factors import Design
from quorbit.study.findings import Caveat
from quorbit.study.runs.row import Row

SPARED_LEADER: Final = "spared_leader"
_REMEDY: Final = 'To hit the leader in every run, use target = "leader".'


def find_spared_leaders(runs: Mapping[str, Sequence[Row]], design: Design) -> Iterator[Caveat]:
    """Yield at most one caveat for each fault target that several variants share."""
    hits: dict[str, dict[str, list[bool | None]]] = {}
    for name, rows in runs.items():
        for row in rows:
            for target, hit in row.leader_hits.items():
                hits.setdefault(target, {}).setdefault(name, []).append(hit)
    for target, by_variant in hits.items():
        yield from _compare_hits(target, by_variant, design)


def _compare_hits(target: str, hits: Mapping[str, Sequence[bool | None]], design: Design) -> Iterator[Caveat]:
    known = {name: found for name, some in hits.items() if (found := [hit for hit in some if hit is not None])}
    shares = {name: mean(some) for name, some in known.items()}
    if not shares:
        return
    most, least = max(shares, key=shares.__getitem__), min(shares, key=shares.__getitem__)
    # If the first leader is drawn, all variants lose it now and then, and the intervals allow for small differences.
    if shares[least] < shares[most] and (shares[most] == 1 or 2 * shares[least] <= shares[most]):
        counts = (f"{sum(known[name])} of {len(known[name])} runs {design.under(name)}" for name in (most, least))
        text = f"The fault on {target} hit the leader in {', but in '.join(counts)}. {_REMEDY}"
        clause = f"the fault on {target} hit the leader more often in some variants than in others"
        yield Caveat(SPARED_LEADER, list(hits), clause, text)
    elif len(known) < len(hits) and not shares[most]:
        # That is the price of leading in turn, so the ranking holds. But it is no comparison of losing a leader.
        clause = f"the fault on {target} never hit the leader"
        text = f"T{clause[1:]}, whereas other variants have no stable leader. {_REMEDY}"
        yield Caveat(SPARED_LEADER, list(known), clause, text, comparable=True)
