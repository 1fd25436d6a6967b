"""Predicts how often a longest chain reverses blocks at each depth, and the revenue of a miner that withholds blocks.

Reversals have two causes. Honest miners fork the chain before they have received each other's blocks, and a fork that
lasts k blocks reverses a block with k confirmations. An attacker with a secret branch races the others: it finds each
block with a probability equal to its share of hash power, until its strategy publishes or abandons the branch.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from copy import replace
from typing import Final, NamedTuple

import numpy as np

from quorbit.bounds.fork_rates import Prediction
from quorbit.consensus.byzantine.mining import PrivateAttack, SelfishMining
from quorbit.measure.metrics import BlockMetrics, ConsensusMetrics
from quorbit.measure.reversals import MinerRevenue, ReversalRate, miner_revenues, revenue, reversal_rates
from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.world.run_settings import Setup, protocol_parameters

UNDECIDED: Final = 1e-9
"""The computation stops when the probability that the race is still undecided falls below this value."""
LONGEST_RACE: Final = 10_000
"""Maximum length of a computed race, in blocks. Only attackers with nearly half of the hash power race this long."""
SAMPLED_BLOCKS: Final = 32
"""Number of blocks whose propagation times are sampled to predict the length of forks."""

Ended = tuple[BoolArray, BoolArray]
Rule = Callable[[IntArray, IntArray, int], Ended]
"""An attacker's strategy. `rule(own, public, confirmations)` returns (has won, gives up) for the given lengths of the
secret and the public branch."""


def _selfish(own: IntArray, public: IntArray, confirmations: int) -> Ended:
    """Return two boolean arrays, (won, gave up), that say when a selfish miner's race against the public chain ends.

    Each entry is one state of the race: the miner's secret branch has `own` blocks, and the public one has `public`.
    `confirmations` is unused.
    """
    # The attacker loses all ties. Source: Eyal and Sirer, FC 2014, algorithm 1.
    return (public >= 1) & (own == public + 1), own < public


def _private(own: IntArray, public: IntArray, confirmations: int) -> Ended:
    """Return two boolean arrays, (won, gave up), that say when a double-spending attack with a secret branch ends.

    Each entry is one state of the attack: the secret branch has `own` blocks, and the public one has `public`. To win,
    the attacker must be ahead once the public branch has at least `confirmations` blocks.
    """
    # The attacker gives up when it is more than `confirmations` blocks behind. Source: Nakamoto 2008, section 11.
    return (public >= confirmations) & (own > public), public - own > confirmations


RULES: Final[Mapping[str, Rule]] = {SelfishMining.name: _selfish, PrivateAttack.name: _private}


class Race(NamedTuple):
    """The predicted effect of an attacker that mines secret branches: reversed blocks and the attacker's revenue."""

    reversed: FloatArray
    """Share of reversed blocks among those that reached 1, 2, … confirmations."""
    revenue: float
    """The secret miner's share of the final chain."""


def race(rule: Rule, share: float, confirmations: int, deepest: int) -> Race | None:
    """Predict how often an attacker that mines secret branches reverses blocks, and what share of blocks it earns.

    - `rule`: says when the attacker has beaten the public branch, and when it gives up
    - `share`: the attacker's share of the hash power
    - `confirmations`: passed on to `rule`
    - `deepest`: the largest block depth for which to compute a reversal rate

    Returns None if an attack may still be undecided after `LONGEST_RACE` blocks.
    """
    # A win reverses all blocks of the public branch.
    wins, earned, final = np.zeros(LONGEST_RACE), 0.0, 0.0
    alive = np.ones(1)
    for found in range(1, LONGEST_RACE):
        alive = np.append(0.0, alive * share) + np.append(alive * (1 - share), 0.0)
        own = np.arange(found + 1)
        won, lost = (alive * ended for ended in rule(own, found - own, confirmations))
        alive -= won + lost
        # Index by the length of the public branch, which is `found` minus the attacker's own.
        wins[: found + 1] += won[::-1]
        earned += float(won @ own)
        final += float(won @ own + lost @ (found - own))
        if alive.sum() < UNDECIDED:
            gone = np.zeros(deepest)
            some = _reversed_by_depth(wins)[:deepest]
            gone[: len(some)] = some
            return Race(gone / (gone + final), earned / final)
    return None


def _reversed_by_depth(wins: FloatArray) -> FloatArray:
    """Return the expected numbers of reversed blocks that had at least 1, 2, … confirmations.

    `wins[k]` is the probability that an attacker reverses a branch of k blocks.
    """
    longer = wins[::-1].cumsum()[::-1]  # at least so long
    beyond: FloatArray = np.append(longer[1:][::-1].cumsum()[::-1], 0.0)
    return beyond


def fork_survival_probability(metrics: BlockMetrics, weights: FloatArray, interval_s: float) -> float | None:
    """Estimate the probability that a fork between honest miners is still unresolved after the next block.

    The estimate uses the run's measured block delays, and assumes that they are much shorter than the block interval.
    Return None if no block reached all replicas.
    """
    # In a fork, each miner extends the branch that it received first. The fork survives if both branches grow at nearly
    # the same time, before either side hears of the other side's new block.
    block_log = metrics.block_log
    reached_all = np.flatnonzero((block_log.held_ns >= 0).all(axis=1))
    if not len(reached_all):
        return None
    rows = reached_all[np.linspace(0, len(reached_all) - 1, min(SAMPLED_BLOCKS, len(reached_all))).astype(np.int64)]
    miners = np.array([block_log.blocks[row].proposer for row in rows.tolist()])
    after_s = (block_log.held_ns[rows] - block_log.proposed_ns[rows][:, None]) / 1e9
    one, other = np.nonzero(miners[:, None] != miners)
    # A rival block can be found until its miner receives the first block, so longer windows weigh more.
    window_s = after_s[one, miners[other]]
    late_s = 0.0
    for part in (0.125, 0.375, 0.625, 0.875):
        first = after_s[one] <= after_s[other] + part * window_s[:, None]
        late_s += _delay_across(first, miners, after_s * weights / weights.sum(), window_s) / 4
    return -math.expm1(-late_s / interval_s)


def _delay_across(first: BoolArray, miners: IntArray, weighted_s: FloatArray, frequency: FloatArray) -> float:
    """Return the mean time that a block needs to reach the miners on the other side of a fork.

    The mean is over a sample of blocks and over several forks. A fork splits the replicas into two sides.

    - `first[fork, replica]`: True if the replica is on the first side
    - `miners[block]`: the replica that mined the block
    - `weighted_s[block, replica]`: the block's delay to the replica, weighted by the replica's hash power
    - `frequency[fork]`: the fork's weight in the mean
    """
    if not frequency.any():
        return 0.0
    to_first = weighted_s @ first.T
    across = np.where(first.T[miners], weighted_s.sum(axis=1)[:, None] - to_first, to_first)
    return float(np.average(across.mean(axis=0), weights=frequency))


def add_reversals(
    found: ConsensusMetrics, setup: Setup, metrics: BlockMetrics, stale: Prediction | None, proposers: IntArray
) -> ConsensusMetrics:
    """Return a copy of the metrics `found` with block reversal rates and Byzantine miners' revenues added.

    `stale` is the predicted rate of stale blocks. If it is given, predicted reversal rates and revenues are added too.
    `proposers` has the miner that earns each final height.
    """
    weights = np.array(setup.committee.weights)
    honest = np.isin(np.arange(len(weights)), sorted(setup.honest))
    confirmations = getattr(protocol_parameters(setup.scenario, setup.protocol), "confirmations", 1)
    final = metrics.whole.chain.rows
    rates: Sequence[ReversalRate] = reversal_rates(metrics.block_log, final, confirmations, metrics.since_ns)
    revenues: Sequence[MinerRevenue] = miner_revenues(proposers, weights, honest)
    if stale is not None:
        rates, revenues = _with_predictions(setup, metrics, stale, rates, revenues)
    if revenues:
        total = revenue(~honest[proposers]) if revenues[1:] else revenues[0].revenue
        found = replace(found, byzantine_revenue_total=total)
    interval_s = getattr(protocol_parameters(setup.scenario, setup.protocol), "block_interval_s", None)
    if isinstance(interval_s, int | float):
        found = replace(found, mining_interval_ms=1e3 * interval_s)
    return replace(found, reversed_blocks=metrics.chain.reversed, reversals=rates, byzantine_revenue=revenues or None)


def _with_predictions(
    setup: Setup,
    metrics: BlockMetrics,
    stale: Prediction,
    rates: Sequence[ReversalRate],
    revenues: Sequence[MinerRevenue],
) -> tuple[Sequence[ReversalRate], Sequence[MinerRevenue]]:
    """Add theoretical predictions to the measured block reversal `rates` and miner `revenues`, and return both.

    `stale` is the predicted rate of stale blocks. Nothing is added if no theory covers the scenario.
    """
    parameters = protocol_parameters(setup.scenario, setup.protocol)
    weights = np.array(setup.committee.weights)
    lasts = fork_survival_probability(metrics, weights, parameters.block_interval_s)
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
    """Predict how often the scenario's attacking miner reverses blocks, and what share of blocks it earns.

    `delays` is the mean message delay divided by the block interval. `deepest` is the largest block depth to cover.
    Returns None if theory does not cover the scenario.
    """
    # The theory covers a single Byzantine miner that uses selfish mining or a private-chain attack for the whole run.
    # It leaves out pools, whose miners also lose blocks to each other, and rivals.
    # `delays` determines how much hash power the honest miners lose to forks.
    adversaries = setup.config.adversaries
    if len(revenues) != 1 or len(adversaries) != 1:
        return None
    (adversary,), (miner,) = adversaries, revenues
    if adversary.behaviour not in RULES or adversary.begin_ns or adversary.end_ns is not None:
        return None
    others = (1 - miner.power) / (1 + (1 - miner.power) * delays)
    confirmations = getattr(protocol_parameters(setup.scenario, setup.protocol), "confirmations", 1)
    return race(RULES[adversary.behaviour], miner.power / (miner.power + others), confirmations, deepest)
