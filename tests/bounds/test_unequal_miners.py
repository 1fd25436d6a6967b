"""Twenty blocks give the stale rate also if its cause is a miner that finds none of them, or other traffic."""

import msgspec
import pytest

from quorbit import make_scenario, simulate
from quorbit.consensus.protocols.longest_chain import LongestChain, LongestChainParameters

pytestmark = pytest.mark.validate

FAST = {"on": "laboratory", "count": 9}
SLOW = {"on": "laboratory", "count": 1, "weight": 0.5}


def mine(committee, blocks=20, interval_s=10, **more):
    tables = {
        "duration_blocks": blocks,
        "consensus": {"protocol": "longest_chain", "delta_ms": 60_000, "parameters": {"block_interval_s": interval_s}},
        "committee": committee,
        "network": {"model": "fixed", "delay_ms": 10, "transport": {"kind": "tcp", "warm": True}},
        "compute": {"signatures": "modelled"},
        "workload": {"block_bytes": 10_000},
    }
    return simulate(make_scenario(tables | more)).consensus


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


def test_a_rare_miner_whose_cpu_hardly_keeps_up_has_only_the_count():
    assert mine([FAST, SLOW | {"compute": {"verify_us": 1.8e6}}], interval_s=2).stale_rate.estimated is None


def test_sample_blocks_wait_for_the_transactions_of_clients_too():
    load = {
        "workload": {"transaction_bytes": 10_000, "block_max_bytes": 10_000},
        "client": [{"at": f"lab/{number}", "transactions_per_s": 6} for number in range(4)],
    }
    group = FAST | {"count": 4, "uplink_mbps": 2}
    own, sampled = (mine([group | name], interval_s=2, **load).stale_rate.estimated for name in ({}, {"name": "all"}))
    assert sampled == pytest.approx(own, rel=0.2)
    assert sampled > 0.07, "idle uplinks give 4.7 %"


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
