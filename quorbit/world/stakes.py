"""Stakes as people have them, in coins with decimals or in billions of lamports, as whole numbers of votes."""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import replace
from decimal import Decimal
from fractions import Fraction
from itertools import accumulate
from math import ceil, lcm
from typing import Final

from quorbit.consensus.replica import ProtocolFacts
from quorbit.consensus.types import Committee, Planes, representative_weights

MOST_VOTES: Final = 2**62
"""Number of votes that a whole committee may have: 64 bits hold any sum of them."""


def committee_with(
    weights: tuple[float, ...], facts: ProtocolFacts, quorum: int | None = None, planes: Planes = ()
) -> Committee:
    """The committee of a protocol: one replica for each weight. `quorum` is in the unit of the weights.

    With `planes`, only the first replica of each has votes.
    """
    if planes:
        weights = representative_weights(weights, planes)
    votes, scale = _votes(weights) if facts.by_stake and len(set(weights)) > 1 else (weights, Fraction(1))
    committee = Committee.of(
        len(weights),
        resilience=facts.resilience,
        quorum=None if quorum is None else ceil(quorum * scale),
        weights=votes,
        by_stake=facts.by_stake,
        two_rounds=facts.two_rounds,
        planes=planes,
    )
    return replace(committee, weights=weights)


def _votes(weights: tuple[float, ...]) -> tuple[tuple[int, ...], Fraction]:
    """Whole numbers of votes in proportion to the weights, and how many there are for a weight of 1.

    It is 1 where all weights are whole. Otherwise it is the least that makes them so or, if there were more than
    `MOST_VOTES` then, what makes it so many, to the nearest vote.
    """
    exact = [Fraction(Decimal(repr(weight))) for weight in weights]
    scale = min(Fraction(lcm(*(each.denominator for each in exact))), MOST_VOTES / sum(exact, Fraction()))
    return tuple(max(1, round(weight * scale)) if weight else 0 for weight in exact), scale


def in_stakes(votes: int, committee: Committee) -> str:
    """A number of votes in words, in the unit in which the scenario gives stakes."""
    scale = 1.0 if committee.stakes is None else sum(committee.weights) / committee.total
    return f"{votes * scale:,.15g}"


def replicas_within(votes: int, committee: Committee) -> int:
    """The number of replicas that have no more votes together than these, whichever they are."""
    if committee.stakes is None:
        return votes
    return bisect_right([*accumulate(sorted(committee.stakes, reverse=True))], votes)
