"""Verdicts on drawn numbers, without any simulation: how often they are wrong, and what they see."""

import numpy as np
import pytest

from quorbit.measure.statistics import wilson
from quorbit.study.design.factors import Design
from quorbit.study.metrics.metric import Metric
from quorbit.study.metrics.ranking import estimate, pool_rate
from quorbit.study.verdict.caveats import Caveats
from quorbit.study.verdict.comparison import Comparison

STUDIES = 2000
LESS, MORE = Metric("consensus.finality_ms.p50"), Metric("consensus.transactions_per_s")


def rank_variants(values, *, higher_is_better=False):
    runs, caveats = dict.fromkeys(values, ()), Caveats([], {}, frozenset())
    return Comparison(
        MORE if higher_is_better else LESS, (), Design.of_names(values), runs, values, caveats, {}
    ).standings


def share_that_differs(seed: int, truth: float, spread: float, repetitions: int, variants: int = 2) -> float:
    """The share of studies that call some variant different from the best, when the last is `truth` times the others
    and variants draw apart by `spread`."""
    rng = np.random.default_rng(seed)
    found = 0
    for _ in range(STUDIES):
        common = 100 * (1 + 0.2 * rng.standard_normal(repetitions))  # places and starts, the same for all
        rows = {str(i): common + 100 * spread * rng.standard_normal(repetitions) for i in range(variants)}
        rows[str(variants - 1)] += 100 * (truth - 1)
        found += not all(standing.ties for standing in rank_variants({name: list(row) for name, row in rows.items()}))
    return found / STUDIES


@pytest.mark.validate
def test_equal_variants_differ_in_one_study_of_twenty() -> None:
    assert 0.035 <= share_that_differs(seed=1, truth=1.0, spread=0.1, repetitions=20) <= 0.065


@pytest.mark.validate
def test_more_variants_do_not_make_false_differences_more_frequent() -> None:
    assert share_that_differs(seed=2, truth=1.0, spread=0.1, repetitions=10, variants=5) <= 0.065


@pytest.mark.validate
def test_a_difference_of_two_percent_is_found_with_twenty_repetitions() -> None:
    """Where the paired differences spread by 2 %, though the values themselves spread by 20 %."""
    assert share_that_differs(seed=3, truth=1.02, spread=0.02 / 2**0.5, repetitions=20) >= 0.95


def test_a_certain_but_negligible_difference_is_a_tie() -> None:
    one, other = rank_variants({"a": [100.0, 110.0, 120.0], "b": [100.5, 110.5, 120.5]})
    assert (one.name, other.name, other.ties) == ("a", "b", True)


def test_who_fails_more_often_is_never_ahead() -> None:
    steady = [100.0, 101.0, 102.0, 103.0, 104.0]
    first, second = rank_variants({"hasty": [50.0, 51.0, None, 52.0, 53.0], "steady": steady})
    assert (first.name, first.estimate.count, second.estimate.count) == ("steady", 5, 4)
    assert second.ratio == pytest.approx(51.5 / 102.0, rel=1e-3)


def test_who_never_has_a_value_ties_with_nobody() -> None:
    """Nor who has one in a single repetition: there is nothing to compare."""
    steady = [100.0, 101.0, 102.0]
    first, *others = rank_variants({"steady": steady, "never": [None] * 3, "once": [None, 101.0, None]})
    assert (first.name, first.compared, first.ties) == ("steady", True, True)
    assert [(each.name, each.compared, each.ties) for each in others] == [
        ("once", False, False),
        ("never", False, False),
    ]


def test_one_very_slow_repetition_does_not_hide_that_all_others_agree() -> None:
    """HotStuff beside PBFT with a third silent, as once measured: twice as long each time, and once twenty times."""
    pbft = [300.0, 290.0, 310.0, 305.0, 295.0, 300.0, 302.0, 298.0, 301.0, 299.0]
    hotstuff = [600.0, 6103.0, 620.0, 645.0, 596.0, 610.0, 604.0, 599.0, 630.0, 615.0]
    first, second = rank_variants({"hotstuff": hotstuff, "pbft": pbft})
    assert (first.name, second.ties) == ("pbft", False)
    assert 1 < second.low < 2 < second.ratio < 3


def test_a_best_of_zero_has_no_ratios() -> None:
    """As when no block goes stale, which is what longest chains are compared by."""
    first, second = rank_variants({"calm": [0.0, 0.0, 0.0, 0.0], "forks": [0.1, 0.11, 0.12, 0.11]})
    assert (first.name, second.ties) == ("calm", False)
    assert np.isnan(second.ratio)


def test_more_can_be_better() -> None:
    assert [each.name for each in rank_variants({"a": [1.0, 2.0], "b": [5.0, 7.0]}, higher_is_better=True)] == [
        "b",
        "a",
    ]


def test_intervals_are_students() -> None:
    """t(0.975, 3) = 3.182; the standard deviation of 1, 2, 3, 4 is 1.291."""
    found = estimate(np.array([1.0, 2.0, 3.0, 4.0, np.nan]))
    assert (found.mean, found.count) == (2.5, 4)
    assert found.half == pytest.approx(3.182 * 1.291 / 2, rel=1e-3)
    for geometric in (False, True):
        alone = estimate(np.array([1.0]), geometric=geometric)
        assert (alone.mean, alone.low, alone.high) == (1.0, -np.inf, np.inf)


@pytest.mark.parametrize("unlike", [0.0, 0.06])
def test_shares_of_all_repetitions_have_honest_intervals(unlike: float) -> None:
    """Also where repetitions have shares of their own, which Wilson's interval of all things knows nothing of."""
    rng, of, inside = np.random.default_rng(1), np.full(10, 200.0), 0
    for _ in range(1000):
        shares = np.clip(rng.normal(0.2, unlike, 10), 0, 1)
        found = pool_rate(rng.binomial(200, shares).astype(np.float64), of)
        inside += found.low <= 0.2 <= found.high
    assert 0.91 < inside / 1000 < 0.985


def test_no_hits_at_all_leave_an_interval() -> None:
    found = pool_rate(np.zeros(4), np.full(4, 25.0))
    assert (found.mean, found.low) == (0.0, 0.0)
    assert found.high == pytest.approx(wilson(0, 100)[1])
