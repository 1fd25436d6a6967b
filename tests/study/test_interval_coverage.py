"""Every kind of 95 % interval that Quorbit prints holds the true value about that often, on known distributions."""

import math
from types import SimpleNamespace

import numpy as np
import pytest
from scipy.stats import binom

from quorbit.measure.backlog import STUDENT, estimate_backlog_growth
from quorbit.measure.reversals import miner_revenues
from quorbit.measure.statistics import proportion
from quorbit.study.metrics.ranking import Contender, compare_paired, estimate, pool_rate
from quorbit.study.metrics.success import estimate_success, widen_ratio
from quorbit.study.runs.row import Row
from quorbit.study.verdict.comparison import Comparison

STUDIES = 600
"""A coverage of 95 % is then measured to ±1.8 percentage points."""
FORKS = "consensus.fork_rate"
RATES = {
    "alike": lambda rng, n: np.full(n, 0.05),
    "unlike": lambda rng, n: rng.beta(4, 76, n),
    "skewed": lambda rng, n: rng.beta(1, 19, n),
}
"""The fork rates of n repetitions. Each has the mean 0.05."""
pytestmark = pytest.mark.validate


def coverage(truth, draw):
    rng = np.random.default_rng(1)
    return np.mean([found.low <= truth <= found.high for found in (draw(rng) for _ in range(STUDIES))])


@pytest.mark.parametrize("n", [3, 10])
@pytest.mark.parametrize(
    ("draw", "geometric", "truth", "least"),
    [
        (lambda rng, n: rng.lognormal(0, 1, n), True, 1, 0.92),
        (lambda rng, n: rng.exponential(1, n), True, math.exp(-np.euler_gamma), 0.91),
        (lambda rng, n: rng.normal(0, 1, n), False, 0, 0.92),
        (lambda rng, n: rng.poisson(3, n).astype(float), False, 3, 0.91),
        (lambda rng, n: rng.exponential(1, n), False, 1, 0.86),  # statistics.md names this exception
    ],
)
def test_means(draw, geometric, truth, least, n):
    assert least < coverage(truth, lambda rng: estimate(draw(rng, n), geometric=geometric)) < 0.98


@pytest.mark.parametrize("n", [3, 10])
def test_ratios_of_skewed_times(n):
    def draw(rng):
        base, new = rng.lognormal(0, 0.5, n) * rng.exponential(1, (2, n)) * [[1], [2]]
        return compare_paired("", new, base, [estimate(new), estimate(base)], pooled=False)

    assert 0.92 < coverage(2, draw) < 0.98


@pytest.mark.parametrize("n", [3, 10])
@pytest.mark.parametrize("rates", RATES.values(), ids=RATES)
def test_pooled_rates(rates, n):
    assert (
        0.91 < coverage(0.05, lambda rng: pool_rate(1.0 * rng.binomial(200, rates(rng, n)), np.full(n, 200.0))) < 0.995
    )


@pytest.mark.parametrize(("n", "ratio"), [(5, 3.5), (20, 3.5), (5, 0.3)])
@pytest.mark.parametrize("rates", RATES.values(), ids=RATES)
def test_ratios_of_rates(rates, n, ratio):
    def draw(rng):
        hits = rng.binomial(200, np.minimum(1, rates(rng, n) * [[ratio], [1]])).astype(float)
        return compare_paired("", *(hits / 200), [pool_rate(each, np.full(n, 200.0)) for each in hits], pooled=True)

    assert 0.9 < coverage(ratio, draw) < 0.98


def test_a_ranking_has_the_ratio_of_the_rates_that_it_shows():
    rows = [
        Row(key="", variant=name, repetition=at, ok=True, numbers=numbers)
        for name, counts in {"few": (1, 9, 5), "many": (20, 21, 19), "none": (0, 0, 0)}.items()
        for at, count in enumerate(counts)
        for numbers in [{f"{FORKS}.value": count / 100, f"{FORKS}.count": count, f"{FORKS}.of": 100}]
    ]
    comparison = Comparison.of(rows, f"{FORKS}.value", ())
    assert comparison.against("many", "few").ratio == pytest.approx(4)
    assert comparison.against("none", "few").high > 0.2, "no fork in 300 blocks does not rule out 1 %"


@pytest.mark.parametrize("n", [5, 30])
@pytest.mark.parametrize(("own", "other"), [(0.9, 0.9), (0.3, 0.9), (0.9, 0.3), (0.05, 0.5)])
def test_success_rates_and_their_ratios(own, other, n):
    def covers(wins, others):
        found, reference = estimate_success(wins, n), estimate_success(others, n)
        ratio = widen_ratio(Contender("", found, wins / others, 0, 0, True), reference)
        return ratio.low <= own / other <= ratio.high

    mine, theirs = (binom.pmf(range(n + 1), n, share) for share in (own, other))
    rates = [estimate_success(wins, n) for wins in range(n + 1)]
    assert mine @ [each.low <= own <= each.high for each in rates] > 0.91
    held = [[covers(wins, others) for others in range(1, n + 1)] for wins in range(n + 1)]
    assert mine @ held @ theirs[1:] / theirs[1:].sum() > 0.92


@pytest.mark.parametrize(("share", "blocks"), [(0.005, 1000), (0.05, 200), (0.5, 50)])
def test_rates_of_one_run(share, blocks):
    assert 0.92 < coverage(share, lambda rng: proportion(rng.binomial(blocks, share), blocks)) < 0.99


def test_a_revenue_that_comes_in_bursts():
    def draw(rng):
        proposers = np.repeat(rng.random(200) > 0.3, rng.geometric(0.4, 200)).astype(int)
        return miner_revenues(proposers, np.array([0.3, 0.7]), np.array([False, True]))[0].revenue

    assert coverage(0.3, draw) > 0.93


@pytest.mark.parametrize("blocks", [6, 10, 15, 200])
@pytest.mark.parametrize("burst", [1, 20])
def test_the_growth_of_a_backlog(burst, blocks):
    """400 transactions arrive per second, alone or in bursts, and 100 become final, in `blocks` blocks over 20 s."""
    final_ns = np.arange(1, blocks + 1) * 20 * 10**9 // blocks
    counts = np.full(blocks, 2000 / blocks)
    metrics = SimpleNamespace(final_ns=(None, final_ns), final_counts=counts, since_ns=0, mined=False)
    metrics.whole = metrics

    def draw(rng):
        arrived = burst * rng.poisson(0.4 / burst, 20_001).cumsum()
        pool = SimpleNamespace(arrived=lambda at_ns: arrived[at_ns // 10**6], lost=lambda at_ns: 0)
        growth = estimate_backlog_growth(metrics, pool, 20 * 10**9)
        margin = STUDENT[growth.segments] * growth.se
        return SimpleNamespace(low=growth.per_s - margin, high=growth.per_s + margin)

    assert 0.92 < coverage(300, draw) < 0.98
