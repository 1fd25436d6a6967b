"""Forks of the longest chain against closed forms: two miners, many miners, a measured coverage curve, chain growth.

Below, λ is the rate of blocks of the whole committee, D a delay, x = λD, and n equal miners. Two rates must not be
mixed: the share of *heights* with a conflict (Decker and Wattenhofer, 2013) and the share of *blocks* that are stale
(renewal argument). Confirmations are deep enough that no fork lasts longer, so that no run is unsafe. What
`make validate` runs is long enough to see a few per cent; the rest sees gross mistakes only.
"""

import math
from functools import cache
from typing import Any

import numpy as np
import pytest

from quorbit.measure.statistics import wilson
from quorbit.network.arrays import IntArray
from quorbit.result.model import Result
from tests.cases import sample, sized, validated
from tests.laboratory import constant, run_matrix
from tests.papers.measured import Estimate

SECOND_NS = 1_000_000_000
validate = pytest.mark.validate

# x, confirmations
TWO_MINERS = [(0.25, 20), (1.0, 40), (2.0, 70), (4.0, 120)]
MANY = 100
"""F1 asks for at least a hundred miners."""
COMMITTEE = 50
TEN = 10
"""T = 10 δ̄: the mean block interval in mean delays."""
FEW_BLOCKS, MORE_BLOCKS = 1_500, 7_800
"""Of a run. Longer ones with 50 miners take four times as long a block, because the recorder forgets messages."""


@cache
def mine(kind: str, n: int, x: float, blocks: int, confirmations: int, seed: int = 2) -> Result:
    """A run of about so many blocks, their interval 1/x of the delay ("flat") or of the mean delay ("sphere")."""
    delay_ns = constant(n, 1_000) if kind == "flat" else sphere(n)
    mean_s = 1.0 if kind == "flat" else float(delay_ns.mean()) / SECOND_NS
    interval_s = mean_s / x
    consensus = {"delta_ms": 500, "parameters": {"block_interval_s": interval_s, "confirmations": confirmations}}
    return run_matrix("longest_chain", delay_ns, blocks * interval_s, seed=seed, consensus=consensus)


def sphere(n: int) -> IntArray:
    """Delays in proportion to the angle between random places on a sphere, up to a second; routed, not all alike."""
    places = np.random.default_rng(0).normal(size=(n, 3))
    places /= np.linalg.norm(places, axis=1)[:, None]
    angle = np.arccos(np.clip(places @ places.T, -1.0, 1.0))
    delay_ns: IntArray = np.rint(angle / math.pi * SECOND_NS).astype(np.int64)
    np.fill_diagonal(delay_ns, 0)
    return delay_ns


def rate(name: str, *results: Result) -> Estimate:
    """A rate over all blocks of some results, with its standard error."""
    found = [getattr(result.consensus, name) for result in results]
    of = sum(each.of for each in found)
    share = sum(each.count for each in found) / of
    return Estimate(share, math.sqrt(share * (1 - share) / of))


def interval_s(*results: Result) -> Estimate:
    """Mean time between neighbours on the final chains."""
    final_ns = [np.array(result.blocks["proposed_ns"])[np.array(result.blocks["final"])] for result in results]
    return Estimate.of(np.concatenate([np.diff(each) for each in final_ns]) / 1e9)


def within(measured: Estimate, predicted: float, slack: float = 0.0) -> bool:
    """Within three standard errors, and a relative `slack`."""
    return abs(measured.mean - predicted) <= 3 * measured.se + slack * predicted


def block_interval_s(result: Result) -> float:
    """T, as the scenario says."""
    return float(result.to_dict()["scenario"]["consensus"]["parameters"]["block_interval_s"])


def replayed_heights(result: Result, delay_ns: IntArray) -> list[int]:
    """The height of each block from who mined when alone: one more than the highest it can have heard of."""
    blocks = result.blocks.to_pydict()
    mined = list(zip(blocks["proposed_ns"], blocks["proposer"], strict=True))
    heights: list[int] = []
    longest_ns = int(delay_ns.max())
    oldest, settled = 0, 0
    for at_ns, miner in mined:
        while mined[oldest][0] + longest_ns <= at_ns and oldest < len(heights):
            settled = max(settled, heights[oldest])
            oldest += 1
        recent = [
            heights[row]
            for row in range(oldest, len(heights))
            if mined[row][0] + delay_ns[mined[row][1], miner] <= at_ns
        ]
        heights.append(1 + max([settled, *recent]))
    return heights


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(("kind", "n", "x"), [("flat", 2, 4.0), ("flat", 20, 1.0), ("sphere", 20, 1.0)])
def test_every_block_extends_the_longest_chain_its_miner_has_heard_of(kind: str, n: int, x: float) -> None:
    """Section 5 of the paper, block by block, from nothing but who mined when and how long blocks travel."""
    result = mine(kind, n, x, 500, 120)
    delay_ns = constant(n, 1_000) if kind == "flat" else sphere(n)
    assert result.blocks["height"].to_pylist() == replayed_heights(result, delay_ns)


# F2: two miners on one link, exact


def assert_two_miners(x: float, blocks: int, confirmations: int) -> None:
    """stale = x/(2+2x), growth = λ(2+x)/(2+2x), conflict = x/(2+x)."""
    result = mine("flat", 2, x, blocks, confirmations)
    assert result.ok
    assert within(rate("stale_rate", result), x / (2 + 2 * x))
    assert within(rate("fork_rate", result), x / (2 + x))
    assert within(interval_s(result), block_interval_s(result) * (2 + 2 * x) / (2 + x))


@pytest.mark.validate
@pytest.mark.parametrize(("x", "confirmations"), TWO_MINERS[::3])
def test_two_miners_on_one_link(x: float, confirmations: int) -> None:
    """F2, the small version."""
    assert_two_miners(x, 3_000, confirmations)


@validate
@pytest.mark.parametrize(("x", "confirmations"), TWO_MINERS)
@pytest.mark.ci_cases("1.0-*")
def test_two_miners_on_one_link_in_detail(x: float, confirmations: int) -> None:
    """F2: at x = 0.25, 1, 2, 4 the stale rate is 0.1, 0.25, 0.3333, 0.4."""
    assert_two_miners(x, sample(6_000, 60_000), confirmations)


# F1: many miners, one delay


def assert_many_miners(x: float, blocks: int, confirmations: int) -> None:
    """stale = x/(1+x), growth = λ/(1+x), conflict = 1-e^(-x), up to 1/n relative for the finite n."""
    result = mine("flat", MANY, x, blocks, confirmations)
    assert result.ok
    assert within(rate("stale_rate", result), x / (1 + x), 1 / MANY)
    assert within(rate("fork_rate", result), -math.expm1(-x), 1 / MANY)
    assert within(interval_s(result), block_interval_s(result) * (1 + x), 1 / MANY)


@pytest.mark.validate
@pytest.mark.parametrize(("x", "confirmations"), [(0.1, 12)])
def test_many_miners_with_one_delay(x: float, confirmations: int) -> None:
    """F1, the small version."""
    assert_many_miners(x, 500, confirmations)


@validate
@pytest.mark.parametrize(("x", "confirmations"), [(0.1, 12), (1.0, 25)])
def test_many_miners_with_one_delay_in_detail(x: float, confirmations: int) -> None:
    """F1: at x = 0.1, 9.09 % stale and 9.52 % of heights with a conflict; at x = 1, 50 % and 63.2 %."""
    assert_many_miners(x, sample(1_500, 6_000), confirmations)


# F3, F4 and the stale rate: many delays, T = 10 δ̄


def many_delays(blocks: int, seed: int = 2) -> Result:
    return mine("sphere", COMMITTEE, 1 / TEN, blocks, confirmations=12, seed=seed)


def assert_many_delays(*results: Result, stale_tolerance: float) -> None:
    """Conflicts from the coverage curve, growth from its area, stale blocks from the mean delay.

    All are first order in x: where delays differ, those far away start late on the next height and fork less. Exact
    replays of 1.5 million blocks put these delays 1.3 % (stale), 0.4 % (conflict), 0.1 % (growth) below at x = 0.1.
    """
    assert all(result.ok for result in results)
    interval = block_interval_s(results[0])
    covered_s = float(np.mean([result.to_dict()["propagation"]["mean_weighted_ms"] for result in results])) / 1e3
    # F3: P(conflict) = 1-exp(-λ∫(1-f)dt).
    assert within(rate("fork_rate", *results), -math.expm1(-covered_s / interval))
    # F4: stale = λD/(1+λD), and the main chain grows by a block every (1+λD)/λ.
    assert within(rate("stale_rate", *results), (covered_s / interval) / (1 + covered_s / interval))
    assert within(interval_s(*results), interval + covered_s)
    # definitions.md: stale ≈ δ̄/(T+δ̄).
    assert rate("stale_rate", *results).mean == pytest.approx(1 / (TEN + 1), rel=stale_tolerance)


@pytest.mark.validate
def test_many_delays() -> None:
    """F3, F4 and the stale rate, the small version: tolerances are three standard errors."""
    p = 1 / (TEN + 1)
    assert_many_delays(many_delays(FEW_BLOCKS), stale_tolerance=3 * math.sqrt((1 - p) / p / FEW_BLOCKS))


@validate
def test_many_delays_in_detail() -> None:
    """F3, F4; and with n = 50 and T = 10 δ̄ the stale rate within 3 % (3 standard errors) over 100,000 blocks."""
    runs = sized(1, 14)
    results = [many_delays(MORE_BLOCKS, seed) for seed in range(runs)]
    assert sum(result.consensus.stale_rate.of for result in results) >= 100_000 * runs / 14
    assert_many_delays(*results, stale_tolerance=0.03 * math.sqrt(14 / runs))


@pytest.mark.validate
def test_small_committees_are_near_the_prediction_for_large_ones() -> None:
    """definitions.md: for other n within max(3 SE, 1.5/n) relative."""
    n = 7
    result = mine("sphere", n, 1 / TEN, 2_500, confirmations=12)
    found = rate("stale_rate", result)
    assert found.mean == pytest.approx(1 / (TEN + 1), rel=max(3 * found.se / found.mean, 1.5 / n))


# What is reported


def interval(found: dict[str, Any]) -> dict[str, Any]:
    """The 95 % interval of a reported rate. It is nearly Wilson's if few lost branches have more than one block."""
    low, high = wilson(found["count"], found["of"])
    tolerance = 0.02 * (high - low)
    return {"low": pytest.approx(low, abs=tolerance), "high": pytest.approx(high, abs=tolerance)}


@pytest.mark.validate
def test_both_rates_are_reported_with_counts_intervals_and_predictions() -> None:
    """Value, interval, count, of how many, and what theory predicts of the delays."""
    result = many_delays(FEW_BLOCKS).to_dict()
    report: dict[str, Any] = result["consensus"]
    stale, fork, x = report["stale_rate"], report["fork_rate"], 1 / TEN
    heights = report["committed_blocks"]
    assert stale == {
        "value": report["stale_blocks"] / (report["stale_blocks"] + heights),
        **interval(stale),
        "count": report["stale_blocks"],
        "of": report["stale_blocks"] + heights,
        "predicted": pytest.approx(x / (1 + x)),
        "estimated": pytest.approx(x / (1 + x), rel=0.05),
    }
    assert fork == {
        "value": fork["count"] / heights,
        **interval(fork),
        "count": fork["count"],
        "of": heights,
        "predicted": pytest.approx(-math.expm1(-x)),
        "estimated": pytest.approx(-math.expm1(-x), rel=0.05),
    }
    predicted = {name: p["predicted"] for name, p in (("stale_rate", stale), ("fork_rate", fork))}
    assert result["bound"] == {
        "blocks": 0,
        "finality_ms": None,
        "ratio": None,
        "ratio_min": None,
        "ok": None,
        "check": "not applicable: a longest chain has only probabilistic finality",
        "unchecked": {},
        **{
            name: {"predicted": p, "se": pytest.approx(math.sqrt(p * (1 - p) / report[name]["of"]))}
            for name, p in predicted.items()
        },
    }


@pytest.mark.validate
def test_ties_by_coin_fork_no_less() -> None:
    """Which of two tips of one height is kept changes who wins, not how many conflict."""
    x, blocks = 1.0, 3_000
    parameters = {"block_interval_s": 1 / x, "confirmations": 60, "tie_break": "uniform"}
    consensus = {"delta_ms": 500, "parameters": parameters}
    result = run_matrix("longest_chain", constant(2, 1_000), blocks / x, consensus=consensus)
    assert result.ok
    assert within(rate("stale_rate", result), x / (2 + 2 * x))


# Mutants: a wrong rate, and too few confirmations


@pytest.mark.validate
def test_a_delay_a_fifth_too_long_is_seen() -> None:
    """F2 at x = 1 does not pass for a run at x = 1.2."""
    result = mine("flat", 2, 1.2, 6_000, 40)
    assert not within(rate("stale_rate", result), 1 / 4)
    assert not within(rate("fork_rate", result), 1 / 3)


@pytest.mark.parametrize(
    ("kind", "n", "x", "blocks", "confirmations"),
    [("flat", 2, 0.25, 3_000, 20), *validated([("sphere", COMMITTEE, 1 / TEN, FEW_BLOCKS, 12)])],
)
def test_forks_outlive_the_next_block_as_often_as_delays_say(
    kind: str, n: int, x: float, blocks: int, confirmations: int
) -> None:
    """A block with two confirmations is reversed by a fork that lasts; the prediction is of first order in x."""
    result = mine(kind, n, x, blocks, confirmations)
    assert result.consensus.reversals is not None
    once, twice, *_, deepest = result.consensus.reversals
    stale = result.consensus.stale_rate
    assert (once.rate.count, once.rate.of, once.rate.predicted) == (stale.count, stale.of, stale.predicted)
    assert twice.rate.predicted is not None
    expected = twice.rate.predicted * twice.rate.of
    assert abs(twice.rate.count - expected) < 3 * math.sqrt(expected) + x * expected
    assert deepest.confirmations == confirmations
    assert deepest.rate.count == 0


@pytest.mark.validate
def test_too_few_confirmations_are_seen() -> None:
    """Forks deeper than the confirmations reverse what was committed, which is a failure if the scenario says so."""
    consensus = {"delta_ms": 500, "parameters": {"block_interval_s": 0.25, "confirmations": 2}}
    expectations: list[dict[str, int]] = [{}, {"reversals_at_most": 1000}, {"reversals_at_most": 5}]
    found = [
        run_matrix("longest_chain", constant(2, 1_000), 125.0, consensus=consensus, expect=expect)
        for expect in expectations
    ]
    assert [result.ok for result in found] == [True, True, False]
    report = found[0].consensus
    assert report.reversals is not None
    assert report.reversed_blocks == report.reversals[1].rate.count > 5
    told = f"reversals: {report.reversed_blocks} of {report.committed_blocks} committed blocks were reversed, 5 may be"
    assert found[2].safety.violations == [told]
