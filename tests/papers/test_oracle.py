"""The oracle itself: exact with constant delay, and equal to the published tables under N(250 ms, 50 ms)."""

from functools import cache

import numpy as np
import pytest

from tests.cases import quickly, validated
from tests.papers.measured import Estimate
from tests.papers.oracle import Chain, gaussian, leader_and_rounds, still, vote_to_next
from tests.papers.published import (
    BFT_SIMULATOR_HUNDRED,
    BFT_SIMULATOR_PBFT,
    HOTSTUFF_QUORUM,
    MEAN_MS,
    ORACLE_HUNDRED,
    PBFT_QUORUM,
    ROTATING,
    STD_MS,
    TABLE_SE,
    THREE_PHASES,
    TWO_ROUNDS,
    faulty,
)

MESSAGES = 60_000
"""Votes to one replica that a sample of PBFT decisions is drawn from: large committees need fewer decisions."""
DRAWN_BLOCKS = 2_000


def constant(n: int, delay: int) -> np.ndarray:
    return delay * (1 - np.eye(n, dtype=np.int64))


@cache
def decisions(n: int, quorum: int, rounds: int, seed: int = 1) -> np.ndarray:
    """[decision, replica], ascending, in ms."""
    network = gaussian(n, MEAN_MS, STD_MS, seed)
    times = [leader_and_rounds(network, 0, quorum, rounds) for _ in range(MESSAGES // n)]
    return np.sort(np.array(times), axis=1)


def rotating(n: int, quorum: int, blocks: int = DRAWN_BLOCKS, *, own_vote_travels: bool = False) -> Chain:
    network = gaussian(n, MEAN_MS, STD_MS, seed=2)
    return vote_to_next(network, [b % n for b in range(blocks)], quorum, own_vote_travels=own_vote_travels)


def hundred_decisions(chain: Chain, n: int) -> Estimate:
    """From the proposal of a block until n-f replicas have decided the 99th after it."""
    decided = np.sort(chain.committed(3), axis=1)[:, n - faulty(n) - 1][99::100]
    return Estimate.of(decided - chain.proposed[::100][: len(decided)])


@pytest.mark.parametrize("n", [4, 7, 16, 31])
def test_constant_delay_is_exact(n: int) -> None:
    """3δ, 2δ, period 2δ, 5δ - δ/n and 7δ - δ/n."""
    delta, quorum = 1_000 * n, 2 * faulty(n) + 1
    network = still(constant(n, delta))
    assert leader_and_rounds(network, 0, quorum, 2).tolist() == [3 * delta] * n
    assert leader_and_rounds(network, 0, quorum, 1).tolist() == [2 * delta] * n
    chain = vote_to_next(network, [b % n for b in range(10)], quorum)
    assert chain.proposed.tolist() == [2 * delta * b for b in range(10)]
    assert (chain.finality(2).sum(axis=1) == (5 * n - 1) * delta).all()
    assert (chain.finality(3).sum(axis=1) == (7 * n - 1) * delta).all()


@pytest.mark.validate
@pytest.mark.parametrize("n", THREE_PHASES)
def test_three_phases_equal_the_published_table(n: int) -> None:
    """First, mean, (n-f)-th and last replica within three combined standard errors."""
    times = decisions(n, PBFT_QUORUM[n], rounds=2)
    drawn = (times[:, 0], times.mean(axis=1), times[:, n - faulty(n) - 1], times[:, -1])
    away = [
        Estimate.of(ours).away(Estimate(theirs, TABLE_SE)) for ours, theirs in zip(drawn, THREE_PHASES[n], strict=True)
    ]
    assert max(away) <= 3, away


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("n", BFT_SIMULATOR_PBFT)
def test_three_phases_equal_bft_simulator(n: int) -> None:
    """BFT-Simulator's PBFT: the time at which n-f replicas have decided."""
    times = decisions(n, PBFT_QUORUM[n], rounds=2)
    assert Estimate.of(times[:, n - faulty(n) - 1]).away(BFT_SIMULATOR_PBFT[n]) <= 3


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("n", TWO_ROUNDS)
def test_two_rounds_equal_the_published_table(n: int) -> None:
    """n > 5f, q = n-f: mean and last replica."""
    times = decisions(n, n - (n - 1) // 5, rounds=1)
    away = [
        Estimate.of(ours).away(Estimate(theirs, TABLE_SE))
        for ours, theirs in zip((times.mean(axis=1), times[:, -1]), TWO_ROUNDS[n], strict=True)
    ]
    assert max(away) <= 3, away


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("n", quickly(ROTATING, lambda n: n < 128))
def test_votes_to_the_next_leader_equal_the_published_table(n: int) -> None:
    """Block period, two-chain and three-chain commit; blocks that overlap are averaged in batches of twenty."""
    chain = rotating(n, HOTSTUFF_QUORUM[n])
    drawn = (np.diff(chain.proposed), chain.finality(2).mean(axis=1), chain.finality(3).mean(axis=1))
    away = [
        Estimate.of(ours, batch=20).away(Estimate(theirs, TABLE_SE))
        for ours, theirs in zip(drawn, ROTATING[n], strict=True)
    ]
    assert max(away) <= 3, away


@pytest.mark.validate
def test_the_published_hotstuff_table_was_not_made_with_2f_plus_1_votes() -> None:
    """At n = 128 that would be 85; the table has the figures of n-f = 86."""
    chain = rotating(128, 85)
    three_links = Estimate.of(chain.finality(3).mean(axis=1), batch=20)
    assert three_links.away(Estimate(ROTATING[128].three_links, TABLE_SE)) > 3


@pytest.mark.parametrize("n", [16, *validated([32, 64, 128])])
@pytest.mark.ci_cases("32", "64")
def test_a_hundred_decisions_equal_bft_simulator(n: int) -> None:
    """In BFT-Simulator's HotStuff-NS a collector's own vote crosses the network like all others."""
    theirs = hundred_decisions(rotating(n, HOTSTUFF_QUORUM[n], 3_003, own_vote_travels=True), n)
    assert theirs.away(BFT_SIMULATOR_HUNDRED[n]) <= 3
    assert theirs.away(ORACLE_HUNDRED[n]) <= 3


def test_a_free_own_vote_is_faster_than_bft_simulator() -> None:
    """What definitions.md calls `chained`: at n = 16 a hundred decisions come some 400 ms earlier."""
    ours = hundred_decisions(rotating(16, 11, 3_003), 16)
    assert ours.mean < BFT_SIMULATOR_HUNDRED[16].mean
    assert ours.away(BFT_SIMULATOR_HUNDRED[16]) > 3
