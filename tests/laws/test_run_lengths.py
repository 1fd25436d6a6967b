"""The length of a steady run does not decide the rates and typical times that it prints."""

import pytest

from quorbit import simulate
from tests.laws.harness import SMALL_EXAMPLES, SMALL_PRESETS

pytestmark = pytest.mark.validate

BITCOIN, CARDANO, HUB, ETHEREUM = SMALL_PRESETS
SHORTEST_ETHEREUM = ETHEREUM.changed({"duration_s": 200})
FULL_HUB = HUB.changed({"duration_s": 40, "workload.block_bytes": 5000})
PACED = [
    SHORTEST_ETHEREUM,
    SHORTEST_ETHEREUM.changed({"client.0": {"at": "net/Frankfurt 1", "transactions_per_s": 10}}),
    *(FULL_HUB.changed({"consensus.protocol": name}) for name in ("tendermint", "hotstuff", "mysticeti")),
    SMALL_EXAMPLES[0].changed({"duration_s": 3, "workload.transactions_per_s": 1000}),
]


def printed(case):
    running = simulate(case.load()).running
    wait_ms = running.transaction_latency_ms or running.finality_ms
    return {
        "finality": running.finality_ms.p50,
        "wait": wait_ms.p50,
        "throughput": running.transactions_per_s,
        "messages": running.messages_per_block,
        "bytes": running.bytes_per_block,
    }


@pytest.mark.parametrize("case", PACED, ids=str)
def test_a_run_of_three_times_the_length_prints_the_same(case):
    longer = case.changed({"duration_s": 3 * case.settings["duration_s"]})
    # The short runs have 7 blocks or more, of which one may be cut off.
    assert printed(case) == pytest.approx(printed(longer), rel=1 / 7), f"{case}\n{longer}"


@pytest.mark.parametrize("case", [BITCOIN, CARDANO], ids=str)
def test_a_mined_chains_rates_follow_from_the_blocks_that_were_drawn(case):
    short, long = (simulate(case.changed({"duration_blocks": blocks}).load()) for blocks in (14, 42))
    assert short.running.messages_per_block == pytest.approx(long.running.messages_per_block, rel=1 / 7)
    for run in (short, long):
        per_block = run.running.transactions_per_s * run.consensus.block_interval_ms.mean / 1e3
        assert per_block == pytest.approx(run.blocks["transactions"][0].as_py(), rel=1 / 7)
