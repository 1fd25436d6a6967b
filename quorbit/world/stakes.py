"""Converts stakes, which may be fractional or very large, to integer numbers of votes."""

from bisect import bisect_right
from copy import replace
from decimal import Decimal
from fractions import Fraction
from itertools import accumulate
from math import ceil, lcm
from typing import Final

from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.replica import ProtocolFacts
from quorbit.consensus.types import Committee, Planes, representative_weights

MAX_VOTES: Final = 2**62
"""Maximum total votes of a committee, so that any sum of votes fits into 64 bits."""


def committee_with(
    weights: tuple[float, ...], facts: ProtocolFacts, quorum: int | None = None, planes: Planes = ()
) -> Committee:
    """Build the `Committee` for a protocol, with one replica for each stake in `weights`.

    `quorum` is in the same unit as the stakes. If `planes` groups the replicas by orbital plane, only the first replica
    of each plane has voting power.
    """
    if planes:
        weights = representative_weights(weights, planes)
    votes, scale = _integer_votes(weights) if facts.by_stake and len(set(weights)) > 1 else (weights, Fraction(1))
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


def _integer_votes(weights: tuple[float, ...]) -> tuple[tuple[int, ...], Fraction]:
    """Scale stakes to integers, and return (integers, scale factor). For example, (0.5, 1.5) gives ((1, 3), 2).

    If the total would exceed `MAX_VOTES`, the stakes are scaled down and rounded.
    """
    exact = [Fraction(Decimal(repr(weight))) for weight in weights]
    scale = min(Fraction(lcm(*(each.denominator for each in exact))), MAX_VOTES / sum(exact, Fraction()))
    return tuple(max(1, round(weight * scale)) if weight else 0 for weight in exact), scale


def format_stake(votes: int, committee: Committee) -> str:
    """Format a number of `votes` as the stake that it represents, in the unit in which the scenario gives stakes."""
    scale = 1.0 if committee.stakes is None else sum_in_order(committee.weights) / committee.total
    return f"{votes * scale:,.15g}"


def replicas_within(votes: int, committee: Committee) -> int:
    """Count how many replicas fit within a total voting power of `votes`, taking the largest stakes first.

    For example, with stakes 5, 3 and 1, two replicas fit within 8 votes.
    """
    if committee.stakes is None:
        return votes
    return bisect_right([*accumulate(sorted(committee.stakes, reverse=True))], votes)
