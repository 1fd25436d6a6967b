"""What theory expects of a longest chain: how often blocks are reversed at each depth, and what a secret miner earns.

Two things reverse blocks. Honest miners who have not heard of each other's blocks yet fork the chain, and a fork that
lasts for k blocks reverses one that had k confirmations. And a miner who keeps a branch to itself races the others:
each block is its own with the probability of its share of power, until its rule says that it has won or lost.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

import numpy as np
from msgspec.structs import replace

from quorbit.bounds.prediction import Prediction
from quorbit.consensus.byzantine.mining import PrivateAttack, SelfishMining
from quorbit.measure.metrics import BlockMetrics, ConsensusMetrics
from quorbit.measure.reversals import MinerRevenue, ReversalRate, miner_revenues, reversal_rates
from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.world.run_settings import Setup, protocol_parameters

UNDECIDED: Final = 1e-9
"""Probability of races that are still going on at which no more is computed."""
LONGEST_RACE: Final = 10_000
"""Number of blocks after which a race is given up; only against nearly half of the power do races last so long."""
SPREADS: Final = 32
"""Number of blocks whose ways to all replicas stand for all others when forks are predicted."""

Ended = tuple[BoolArray, BoolArray]
Rule = Callable[[IntArray, IntArray, int], Ended]
"""`rule(own, public, confirmations)`: whether a miner has won, and whether it gives up, with branches of these lengths
since they parted."""


def _selfish(own: IntArray, public: IntArray, confirmations: int) -> Ended:
    """Eyal and Sirer, FC 2014, algorithm 1, where ties go to the block heard first, never to the pool's."""
    return (public >= 1) & (own == public + 1), own < public


def _private(own: IntArray, public: IntArray, confirmations: int) -> Ended:
    """Nakamoto 2008, section 11, by somebody who gives up further behind than others wait for."""
    return (public >= confirmations) & (own > public), public - own > confirmations


RULES: Final[Mapping[str, Rule]] = {SelfishMining.name: _selfish, PrivateAttack.name: _private}


class Race(NamedTuple):
    """The outcome of many races, one after the other."""

    reversed: FloatArray
    """Share of blocks that are reversed, of those with 1, 2, … confirmations."""
    revenue: float
    """The secret miner's share of the final chain."""


def race(rule: Rule, share: float, confirmations: int, deepest: int) -> Race | None:
    """The expectation for a miner with this share of power; None if races hardly ever end.

    The state is the length of the secret branch; that of the public one is what is left of the blocks found so far.
    Whoever wins reverses the public branch, whose blocks had 1, 2, … confirmations.
    """
    wins, earned, final = np.zeros(LONGEST_RACE), 0.0, 0.0
    alive = np.ones(1)
    for found in range(1, LONGEST_RACE):
        alive = np.append(0.0, alive * share) + np.append(alive * (1 - share), 0.0)
        own = np.arange(found + 1)
        won, lost = (alive * ended for ended in rule(own, found - own, confirmations))
        alive -= won + lost
        # By the length of the public branch, which is the longer the shorter one's own is.
        wins[: found + 1] += won[::-1]
        earned += float(won @ own)
        final += float(won @ own + lost @ (found - own))
        if alive.sum() < UNDECIDED:
            gone = np.zeros(deepest)
            some = _beyond(wins)[:deepest]
            gone[: len(some)] = some
            return Race(gone / (gone + final), earned / final)
    return None


def _beyond(wins: FloatArray) -> FloatArray:
    """Number of blocks that are reversed with more than 0, 1, … others on them, by how often branches of 0, 1, …
    blocks are."""
    longer = wins[::-1].cumsum()[::-1]  # at least so long
    beyond: FloatArray = np.append(longer[1:][::-1].cumsum()[::-1], 0.0)
    return beyond


def fork_lasts(metrics: BlockMetrics, weights: FloatArray, interval_s: float) -> float | None:
    """The probability that a fork between honest miners outlives the next block, to first order in delay ÷ interval.

    Two blocks of one height divide the miners into those who heard of the one first and those who heard of the other.
    The fork goes on if, before the next block of one side has reached a miner of the other side, that miner finds one
    too. None if no block has reached everybody.
    """
    ledger = metrics.ledger
    whole = np.flatnonzero((ledger.held_ns >= 0).all(axis=1))
    if not len(whole):
        return None
    rows = whole[np.linspace(0, len(whole) - 1, min(SPREADS, len(whole))).astype(np.int64)]
    miners = np.array([ledger.blocks[row].proposer for row in rows.tolist()])
    after_s = (ledger.held_ns[rows] - ledger.proposed_ns[rows][:, None]) / 1e9
    one, other = np.nonzero(miners[:, None] != miners)
    # A rival is found at any time until its miner has heard of the first block: the longer that takes, the more often.
    window_s = after_s[one, miners[other]]
    late_s = 0.0
    for part in (0.125, 0.375, 0.625, 0.875):
        first = after_s[one] <= after_s[other] + part * window_s[:, None]
        late_s += _delay_across(first, miners, after_s * weights / weights.sum(), window_s) / 4
    return -math.expm1(-late_s / interval_s)


def _delay_across(first: BoolArray, miners: IntArray, weighted_s: FloatArray, frequency: FloatArray) -> float:
    """The mean over forks of the delay from one side to the other, weighted by both sides' power.

    `first` is bool[forks, replicas], the side of each replica; `weighted_s` is float64[blocks, replicas], the time that
    each block took to each replica, times the replica's power.
    """
    if not frequency.any():
        return 0.0
    to_first = weighted_s @ first.T
    across = np.where(first.T[miners], weighted_s.sum(axis=1)[:, None] - to_first, to_first)
    return float(np.average(across.mean(axis=0), weights=frequency))


def add_reversals(
    found: ConsensusMetrics, setup: Setup, metrics: BlockMetrics, stale: Prediction | None
) -> ConsensusMetrics:
    """The `consensus` part of a longest chain's result, with its reversals and the revenue of Byzantine miners.

    `stale` is the predicted rate of stale blocks, all of which had a confirmation.
    """
    weights = np.array(setup.committee.weights)
    honest = np.isin(np.arange(len(weights)), sorted(setup.honest))
    confirmations = getattr(protocol_parameters(setup.scenario, setup.protocol), "confirmations", 1)
    rates: Sequence[ReversalRate] = reversal_rates(metrics.ledger, metrics.chain.rows, confirmations)
    revenues: Sequence[MinerRevenue] = miner_revenues(metrics.proposers, weights, honest)
    if stale is not None:
        rates, revenues = _with_predictions(setup, metrics, stale, rates, revenues)
    return replace(found, reversed_blocks=metrics.chain.reversed, reversals=rates, byzantine_revenue=revenues or None)


def _with_predictions(
    setup: Setup,
    metrics: BlockMetrics,
    stale: Prediction,
    rates: Sequence[ReversalRate],
    revenues: Sequence[MinerRevenue],
) -> tuple[Sequence[ReversalRate], Sequence[MinerRevenue]]:
    """The same with what is predicted; as they are where no theory fits."""
    parameters = protocol_parameters(setup.scenario, setup.protocol)
    weights = np.array(setup.committee.weights)
    lasts = fork_lasts(metrics, weights, parameters.block_interval_s)
    if getattr(parameters, "tie_break", None) != "first_seen" or lasts is None:
        return rates, revenues
    delays = stale.predicted / (1 - stale.predicted)
    odds = delays * lasts ** np.arange(len(rates))
    if revenues:
        raced = _race_of(setup, delays, revenues, len(rates))
        if raced is None:
            return rates, revenues
        odds += raced.reversed / (1 - raced.reversed)
        revenues = [replace(each, revenue=replace(each.revenue, predicted=raced.revenue)) for each in revenues]
    expected = (odds / (1 + odds)).tolist()
    return [
        replace(each, rate=replace(each.rate, predicted=share)) for each, share in zip(rates, expected, strict=True)
    ], revenues


def _race_of(setup: Setup, delays: float, revenues: Sequence[MinerRevenue], deepest: int) -> Race | None:
    """The race that the scenario's only Byzantine miner runs from beginning to end; None if there is no such miner.

    `delays` is the mean delay ÷ block interval, by which forks slow the honest miners down.
    """
    adversaries = setup.config.adversaries
    if len(revenues) != 1 or len(adversaries) != 1:
        return None
    (adversary,), (miner,) = adversaries, revenues
    if adversary.behaviour not in RULES or adversary.begin_ns or adversary.end_ns is not None:
        return None
    others = (1 - miner.power) / (1 + (1 - miner.power) * delays)
    confirmations = getattr(protocol_parameters(setup.scenario, setup.protocol), "confirmations", 1)
    return race(RULES[adversary.behaviour], miner.power / (miner.power + others), confirmations, deepest)
