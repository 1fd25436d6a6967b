"""The length of a steady run does not decide the rates and typical times that it prints."""

from math import inf, sqrt
from random import Random

import pytest

from quorbit import simulate
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from tests.cases import SEED, sample
from tests.laws.harness import SMALL_EXAMPLES, SMALL_PRESETS, Case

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


# Law 13: a run of 20 blocks agrees with a long one.

UNPACED = [name for name in BUILT_IN if not load_protocol(name).facts.forks]
LOADS = [{"block_bytes": 20_000}, {"block_bytes": 300_000}, {"transactions_per_s": 50}, {"transactions_per_s": 600}]
TWISTS = [
    {},
    {},
    {"network.transport.restart_after_idle": False},
    {"network.dissemination": "gossip"},
    {"fault": [{"kind": "crash", "target": "all", "count": 1}]},
]
STILL = {"network.update_interval_s": inf, "network.reconfiguration_interval_s": inf}


def draw_steady_case(rng):
    protocol = rng.choice(UNPACED)
    count = 7 if protocol in ("mysticeti", "mahi_mahi", "autobahn") else rng.choice([7, 10, 13])
    settings = {
        "seed": rng.randrange(1000),
        "committee": [{"on": "orbit", "count": count, "select": "random"}],
        "consensus": {"protocol": protocol, "delta_ms": 1500},
        "compute.signatures": "modelled",
        "network.model": "full",
        "workload": rng.choice(LOADS),
    }
    return Case("smoke", settings | STILL | rng.choice(TWISTS))


def find_disagreements(case):
    short = simulate(case.changed({"duration_blocks": 20}).load())
    long = simulate(case.changed({"duration_s": 6 * short.engine.virtual_s}).load())
    assert short.engine.counted_blocks >= 20, case
    first = len(short.blocks)
    for column in ("block", "proposed_ns"):
        assert short.blocks[column].to_pylist() == long.blocks[column].to_pylist()[:first], case
    pairs = {
        "finality": (short.consensus.finality_ms.p50, long.consensus.finality_ms.p50, 0.0),
        "throughput": (short.consensus.transactions_per_s, long.workload.steady_transactions_per_s, 0.0),
    }
    if "transactions_per_s" in case.settings["workload"]:
        error = 2 / sqrt(short.workload.final)  # of a Poisson count, at 95 %
        pairs["throughput"] = (*pairs["throughput"][:2], error)
        pairs["latency"] = short.consensus.transaction_latency_ms.mean, long.workload.steady_latency_ms, 0.0
    ratios = {name: (own / steady, error) for name, (own, steady, error) in pairs.items()}
    return {name: round(ratio, 2) for name, (ratio, error) in ratios.items() if abs(ratio - 1) > 0.1 + error}


@pytest.mark.seeded
@pytest.mark.timeout(900)
def test_twenty_blocks_agree_with_a_long_run():
    """There are two exceptions: 20 blocks meet only five of Alpenglow's leaders, and under a load, default TCP can
    take longer to slip into slow start."""
    cases = [draw_steady_case(Random(f"{SEED}/{number}")) for number in range(sample(4, 40))]
    misses = [f"{found}: {case}" for case in cases if (found := find_disagreements(case))]
    print(*misses, sep="\n")
    assert len(misses) <= max(1, len(cases) // 10)
