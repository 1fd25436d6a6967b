"""The length of a steady run does not decide the rates and typical times that it prints."""

from math import inf, sqrt
from random import Random
from statistics import median

import pytest

from quorbit import simulate
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.scenario.load import changed_scenario
from tests.cases import SEED, sample
from tests.ideal import make_scenario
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
DAGS = ["mysticeti", "mahi_mahi", "autobahn"]
WINDOWED = ["pbft", "raft"]
LOADS = [{"block_bytes": 20_000}, {"block_bytes": 300_000}, {"transactions_per_s": 50}, {"transactions_per_s": 600}]
ONE_CRASH = {"fault": [{"kind": "crash", "target": "all", "count": 1}]}
WARM = {"network.transport.restart_after_idle": False}
TWISTS = [{}, {}, WARM, {"network.dissemination": "gossip"}, ONE_CRASH]
STILL = {"network.update_interval_s": inf, "network.reconfiguration_interval_s": inf}
HEAVY = 0.9
"""The share of its capacity that a heavily loaded chain carries."""


def in_orbit(count, **keys):
    return {"on": "orbit", "count": count, "select": "random", **keys}


def draw_plain(rng, protocol):
    count = 7 if protocol in DAGS else rng.choice([7, 10, 13])
    return {"committee": [in_orbit(count)], "workload": rng.choice(LOADS)} | rng.choice(TWISTS)


def draw_heavy(rng, protocol):
    """Full blocks, which `near_capacity` replaces by a load."""
    limits = [{"compute.execute_us": 1000}, {"committee": [in_orbit(7, uplink_mbps=20)]}, {}]
    block_bytes = 60_000 if protocol in DAGS else 400_000
    return {"workload": {"block_bytes": block_bytes}, "consensus.delta_ms": 3000} | WARM | rng.choice(limits)


def draw_batches(rng, protocol):
    batches = {"max_bytes": rng.choice([20_000, 500_000]), "max_delay_ms": rng.choice([300, 1000])}
    return {"workload": {"transactions_per_s": 300, "batches": batches}}


def draw_clients(rng, protocol):
    """Neighbours make blocks faster than a far client's transactions travel."""
    places = [f"sat/star/{rng.randrange(6):02}/{rng.randrange(11):02}" for _ in range(2)]
    clients = [{"at": place, "transactions_per_s": 100} for place in places]
    committee = rng.choice([in_orbit(7), in_orbit(4, select="compact", near="London")])
    sharing = "all" if protocol in WINDOWED else rng.choice(["all", "none"])
    return {"committee": [committee], "client": clients, "workload": {"share": sharing}} | WARM


def draw_unequal_hosts(rng, protocol):
    fast, slow = (3, 4) if protocol in DAGS else (rng.choice([8, 22]), 6)
    committees = [
        [in_orbit(fast), in_orbit(slow, uplink_mbps=10)],
        [in_orbit(fast), in_orbit(slow, compute={"sign_us": 50_000})],
        [in_orbit(fast + slow, uplink_mbps=[100] * fast + [10] * slow)],
    ]
    return {"committee": rng.choice(committees), "workload": rng.choice(LOADS[::2])} | WARM


def draw_stakes(rng, protocol):
    weights = [30, 20, 15, 12, 10, 8, rng.choice([2, 3, 5])]
    crash = {"kind": "crash", "target": "replica/6"}
    return {"committee": [in_orbit(7, weight=weights)], "fault": [crash], "workload": rng.choice(LOADS[::2])} | WARM


def draw_window(rng, protocol):
    light = {"workload": rng.choice(LOADS[2:])}
    return rng.choice([light, draw_heavy(rng, protocol)]) | {"consensus.parameters.window": rng.choice([4, 8])}


KINDS = [
    (draw_heavy, [name for name in UNPACED if name not in DAGS]),
    (draw_plain, UNPACED),
    (draw_stakes, UNPACED),
    (draw_batches, UNPACED),
    (draw_unequal_hosts, UNPACED),
    (draw_clients, UNPACED),
    (draw_window, WINDOWED),
    (draw_heavy, DAGS),
]


def draw_steady_case(number):
    """Return a case of each kind in turn, and the share of its capacity that its load takes, or 0 for a light one."""
    rng = Random(f"{SEED}/{number}")
    draw, protocols = KINDS[number % len(KINDS)]
    for protocol in rng.sample(protocols, len(protocols)):
        settings = {
            "seed": rng.randrange(1000),
            "duration_blocks": 20,
            "committee": [in_orbit(7)],
            "consensus": {"protocol": protocol, "delta_ms": 1500},
            "compute.signatures": "modelled",
            "network.model": "full",
        }
        drawn = draw(rng, protocol)
        case = Case("smoke", settings | STILL | drawn)
        if case.try_load():  # not all protocols have stakes or batches
            return (near_capacity(case), HEAVY) if "consensus.delta_ms" in drawn else (case, 0)
    raise AssertionError(f"no protocol accepts {case}")


def near_capacity(case):
    capacity = simulate(case.load()).consensus.transactions_per_s
    block_bytes = case.settings["workload"]["block_bytes"]
    return case.changed({"workload": {"block_max_bytes": block_bytes, "transactions_per_s": round(HEAVY * capacity)}})


def find_disagreements(case, utilisation):
    short = simulate(case.load())
    long_s = 3 * short.engine.lead_in_s + 6 * short.counted_s
    long = simulate(changed_scenario(case.load(), [f"duration_s={long_s}"]))
    assert short.engine.counted_blocks >= 20, case
    first = len(short.blocks)
    for column in ("block", "proposed_ns"):
        assert short.blocks[column].to_pylist() == long.blocks[column].to_pylist()[:first], case
    has_load = "block_bytes" not in case.settings["workload"]
    rate_error = 2 / sqrt(short.workload.final) if has_load else 0.0  # of a Poisson count, at 95 %
    time_error = rate_error * utilisation / (1 - utilisation)  # times grow as 1 / (1 - utilisation)
    pairs = {
        "finality": (short.consensus.finality_ms.p50, long.consensus.finality_ms.p50, time_error),
        "throughput": (short.consensus.transactions_per_s, long.workload.steady_transactions_per_s, rate_error),
    }
    if has_load:
        pairs["latency"] = short.consensus.transaction_latency_ms.mean, long.workload.steady_latency_ms, time_error
    ratios = {name: (own / steady, error) for name, (own, steady, error) in pairs.items()}
    return {name: round(ratio, 2) for name, (ratio, error) in ratios.items() if abs(ratio - 1) > 0.1 + error}


@pytest.mark.seeded
@pytest.mark.timeout(1800)
def test_twenty_blocks_agree_with_a_long_run():
    """There are three exceptions. 20 blocks meet only five of Alpenglow's leaders. Default TCP can take
    longer to enter or leave slow start. And a DAG's slowest lane may not carry its share of what full blocks reach, so
    that there is no steady value."""
    cases = [draw_steady_case(number) for number in range(sample(4, 40))]
    misses = [f"{found}: {case}" for case, utilisation in cases if (found := find_disagreements(case, utilisation))]
    print(*misses, sep="\n")
    assert len(misses) <= max(1, len(cases) // 10)


def over_default_tcp(protocol, count, workload, *settings):
    tables = {
        "constellation": "iridium",
        "consensus": {"protocol": protocol, "delta_ms": 1500},
        "committee": [{"on": "orbit", "select": "stratified", "count": count}],
        "network": {"model": "full", "update_interval_s": inf, "reconfiguration_interval_s": inf},
        "workload": workload,
        "compute": {"signatures": "modelled"},
    }
    return simulate(make_scenario(tables, ["network.transport.kind=tcp", *settings]))


@pytest.mark.parametrize(
    ("protocol", "count", "workload", "begins_again"),
    [
        pytest.param("jolteon", 7, {"transactions_per_s": 1000}, False, id="stays_slow"),
        pytest.param("minimmit", 7, {"transactions_per_s": 1000}, True, id="leaves_slow_start"),
        pytest.param("tendermint", 16, {"block_bytes": 30_000}, True, id="leaves_it_slowly"),
        pytest.param("minimmit", 16, {"block_bytes": 30_000}, True, id="pauses_on_the_way"),
        pytest.param("simplex", 7, {"block_bytes": 1000}, False, id="small_blocks"),
        pytest.param("pbft", 16, {"block_bytes": 100_000}, False, id="stable_leader"),
        pytest.param("mysticeti", 7, {"block_bytes": 100_000}, False, id="dag"),
    ],
)
def test_twenty_blocks_over_warm_tcp_agree_with_a_long_cold_run(protocol, count, workload, begins_again):
    short = over_default_tcp(protocol, count, workload, "duration_blocks=20", "network.transport.warm=true")
    long_s = 3 * (short.engine.lead_in_s + short.counted_s)
    long = over_default_tcp(protocol, count, workload, f"duration_s={long_s}", "network.transport.warm=false")
    later = [row for row in long.blocks.to_pylist() if row["finality_ns"] and row["proposed_ns"] > long_s / 3 * 1e9]
    consensus, steady = short.consensus, long.workload
    assert consensus.finality_ms.p50 == pytest.approx(median(row["finality_ns"] for row in later) / 1e6, rel=0.1)
    assert consensus.transactions_per_s == pytest.approx(steady.steady_transactions_per_s, rel=0.1)
    if "transactions_per_s" in workload:
        assert consensus.transaction_latency_ms.mean == pytest.approx(steady.steady_latency_ms, rel=0.1)
    assert (short.engine.lead_in_s > short.counted_s) == begins_again


def test_warm_tcp_does_not_skip_a_slow_state_that_every_start_leads_into():
    """An empty first block is followed by votes, and the loaded ones then silence the replicas."""
    given = "simplex", 7, {"transactions_per_s": 1000}
    short = over_default_tcp(*given, "duration_blocks=20", "network.transport.warm=true", "seed=2")
    long = over_default_tcp(*given, "duration_s=40", "network.transport.warm=false", "seed=2")
    assert short.consensus.finality_ms.p50 == pytest.approx(long.consensus.finality_ms.p50, rel=0.1)
