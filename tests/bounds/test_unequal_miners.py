"""Twenty blocks give the stale rate also if its cause is a miner that finds none of them, or other traffic."""

from itertools import permutations

import msgspec
import numpy as np
import pytest

from quorbit import simulate
from quorbit.consensus.protocols.longest_chain import LongestChain, LongestChainParameters
from quorbit.measure.stale_shares import ENOUGH_STALE
from quorbit.virtual.reruns.sample_checks import rests_on_few_samples
from tests.ideal import make_scenario

pytestmark = pytest.mark.validate

FAST = {"on": "laboratory", "count": 9}
SLOW = {"on": "laboratory", "count": 1, "weight": 0.5}


def run(committee, blocks=20, interval_s=10, **more):
    tables = {
        "duration_blocks": blocks,
        "consensus": {"protocol": "longest_chain", "delta_ms": 60_000, "parameters": {"block_interval_s": interval_s}},
        "committee": committee,
        "network": {"model": "fixed", "delay_ms": 10, "transport": {"kind": "tcp", "warm": True}},
        "compute": {"signatures": "modelled"},
        "workload": {"block_bytes": 10_000},
    }
    return simulate(make_scenario(tables | more))


def mine(*arguments, **more):
    return run(*arguments, **more).consensus


def refusals(result):
    return [each for each in result.warnings if " estimated: " in each]


@pytest.mark.parametrize(
    "slow",
    [{"uplink_mbps": 0.1}, {"uplink_mbps": 0.04}, {"compute": {"sign_us": 4e6}}],
    ids=["uplink", "slower_than_the_interval", "processor"],
)
@pytest.mark.ci_cases("slower_than_the_interval")
def test_an_unnamed_slow_miner_counts_in_every_run(slow):
    count = mine([FAST, SLOW | slow], 2000).stale_rate
    assert count.count >= 15
    for seed in (1, 2):
        rate = mine([FAST, SLOW | slow], seed=seed).stale_rate
        assert count.low < rate.estimated < count.high
        assert rate.predicted != rate.estimated, "that remains the formula's"


def test_one_slow_host_of_a_named_group_counts_as_if_it_had_its_own():
    listed = FAST | {"name": "all", "count": 10, "uplink_mbps": [1000] * 9 + [0.1], "weight": [1] * 9 + [0.1]}
    apart = [FAST | {"uplink_mbps": 1000}, SLOW | {"name": "slow", "uplink_mbps": 0.1, "weight": 0.1}]
    assert mine([listed]).stale_rate.estimated == pytest.approx(mine(apart).stale_rate.estimated, rel=0.1)


def test_a_stratum_that_adds_little_need_not_be_precise():
    uneven, slow = [0.01] * 11 + [0.2], [0.7] * 12
    stale, power, strata = np.array(uneven + slow), np.repeat([0.9, 0.1], 12) / 12, np.repeat([0, 1], 12)
    assert rests_on_few_samples(stale[:12], power[:12], strata[:12])
    assert not rests_on_few_samples(stale, power, strata)


def test_a_rare_miner_whose_cpu_hardly_keeps_up_leaves_a_rough_estimate():
    result = run([FAST, SLOW | {"compute": {"verify_us": 1.8e6}}], interval_s=2)
    assert result.consensus.stale_rate.estimated > 0
    assert refusals(result) == [
        "some miners differ and find few blocks, so the stale rate is only roughly estimated:"
        " blocks queue at the miners' CPUs; count it in a longer run"
    ]


def test_a_run_that_has_counted_enough_is_not_told_to_count():
    result = run([FAST | {"count": 2}, SLOW | {"name": "slow", "compute": {"verify_us": 1.8e6}}], 300, interval_s=2)
    assert result.consensus.stale_rate.count >= ENOUGH_STALE
    assert refusals(result) == ["no host group's stale rate is estimated: blocks queue at the miners' CPUs"]


def test_a_run_that_listed_delays_keep_too_short_has_samples_once_it_is_longer(tmp_path):
    pairs = list(permutations(range(10), 2))
    rows = [f"{at_s},{a},{b},{ms}\n" for at_s, ms in ((0, 10), (50, 12)) for a, b in pairs]
    (tmp_path / "delays.csv").write_text("".join(["at_s,source,target,one_way_ms\n", *rows]))
    network = {"model": "matrix", "file": str(tmp_path / "delays.csv"), "transport": {"kind": "tcp", "warm": True}}
    short, longer = (run([FAST, SLOW | {"uplink_mbps": 0.04}], blocks, network=network) for blocks in (20, 40))
    assert short.consensus.stale_rate.estimated > 0
    assert refusals(short)[0].endswith("lengthen it")
    assert not refusals(longer)
    assert longer.consensus.stale_rate.estimated == pytest.approx(84 / 2012, rel=0.15), "the count of a long run"


def with_clients(transactions_per_s, **workload):
    return {
        "interval_s": 2,
        "workload": {"transaction_bytes": 10_000, "block_max_bytes": 10_000, **workload},
        "client": [{"at": f"lab/{number}", "transactions_per_s": transactions_per_s} for number in range(4)],
    }


@pytest.mark.parametrize(("mempool_bytes", "is_busy"), [(10**9, True), (30_000, False)], ids=["shared", "dropped"])
def test_sample_blocks_wait_for_the_transactions_that_mempools_take(mempool_bytes, is_busy):
    group, load = FAST | {"count": 4, "uplink_mbps": 2}, with_clients(6, mempool_max_bytes=mempool_bytes)
    own, sampled = (mine([group | name], **load).stale_rate.estimated for name in ({}, {"name": "all"}))
    assert sampled == pytest.approx(own, rel=0.2)
    assert (sampled > 0.07) is is_busy, "idle uplinks give 4.7 %"


def test_a_miner_whose_uplink_its_client_overloads_has_only_the_count():
    """It loses nearly all its blocks, but finds none in this run, and over an idle uplink it would lose few."""
    narrow = SLOW | {"name": "narrow", "weight": 0.01, "uplink_mbps": 1}
    result = run([FAST | {"count": 3}, narrow], **with_clients(6))
    assert result.consensus.by_committee["narrow"].stale_rate.of == 0
    assert result.consensus.by_committee["narrow"].stale_rate.estimated is None
    assert "the clients' transactions" in refusals(result)[0]


class MoreParameters(LongestChain):
    class Parameters(LongestChainParameters, frozen=True, kw_only=True):
        reward: int = 0


class OwnParameters(LongestChain):
    class Parameters(msgspec.Struct, frozen=True):
        block_interval_s: float = 2
        confirmations: int = 6
        tie_break: str = "first_seen"
        reward: int = 0


@pytest.mark.parametrize("variant", ["MoreParameters", "OwnParameters"])
def test_a_variant_with_other_parameters_has_the_same_estimate(variant):
    committee = [FAST, SLOW | {"uplink_mbps": 1}]
    consensus = {"protocol": f"{__name__}:{variant}", "parameters": {"block_interval_s": 10, "reward": 1}}
    assert mine(committee, consensus=consensus).stale_rate.estimated == mine(committee).stale_rate.estimated > 0
