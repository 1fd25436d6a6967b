"""The full model agrees with the exact one.

Median finality and propagation under `full` are within 5 % of `links` with the same transport. Two scenarios in forty
may miss: a run has few blocks, and one nanosecond can decide from which peer a replica fetches a block. Overflowing
buffers are an exception, and are not drawn.
"""

import random

import pytest
import tomli_w

from quorbit import simulate
from tests.cases import SEED
from tests.ideal import make_scenario

pytestmark = pytest.mark.validate

CLOSE = 0.05
SHELLS = [(6, 11, 780, 86), (12, 12, 1200, 55), (18, 18, 1200, 55), (20, 15, 1000, 70)]
CITIES = ["London", "Singapore", "New York", "Tokyo", "Sydney", "Frankfurt", "Mumbai", "Sao Paulo"]
ALL_TO_ALL = ["pbft", "tendermint", "simplex"]
PROTOCOLS = ["pbft", "hotstuff", "tendermint", "simplex", "jolteon", "mysticeti", "longest_chain"]


def draw_network(rng, count, rates_mbps, protocols):
    """Return a scenario on satellites whose run has ten blocks or more."""
    keys = ("planes", "satellites_per_plane", "altitude_km", "inclination_deg")
    shell = dict(zip(keys, rng.choice([each for each in SHELLS if each[0] * each[1] >= count]), strict=True))
    if shell["planes"] == 6:
        shell |= {"pattern": "walker_star", "seam": "open", "phasing": 2}
    protocol, rate_mbps = rng.choice(protocols), rng.choice(rates_mbps)
    # The copies of a block take this long on one link.
    sending_s = rng.choice([0.002, 0.02, 0.2, 1.0]) / (count if protocol == "mysticeti" else 1)
    block_bytes = round(min(2e6, max(500, sending_s * rate_mbps * 1e6 / 8 / count)))
    transport = {"kind": rng.choice(["tcp", "tcp", "tcp", "quic"]), "warm": rng.random() < 0.8}
    if transport["kind"] == "tcp":
        transport["restart_after_idle"] = rng.random() < 0.5
    transport |= rng.choice([{}, {}, {}, {"control": "bbr"}, {"lanes": "by_type"}])
    tables = {
        "seed": rng.randrange(10**6),
        "duration_s": 5 + 5 * (block_bytes > 20_000) + 5 * (sending_s > 0.1),
        "consensus": {"protocol": protocol, "delta_ms": 10_000},
        "shell": [shell],
        "committee": [{"on": "s1", "count": count, "select": "random"}],
        "network": {"isl_rate_gbps": rate_mbps / 1e3, "gsl_max_range_km": 3000, "transport": transport},
        "workload": {"block_bytes": block_bytes},
        "compute": {"signatures": "modelled"},
    }
    if protocol == "longest_chain":
        tables["consensus"]["parameters"] = {"block_interval_s": 3}
        tables["duration_s"] = 60
    return tables


def stations(rng, tables):
    tables["ground_stations"] = rng.sample(CITIES, 4)
    tables["committee"].append({"on": "ground"})
    tables["network"] |= {"gsl_rate_mbps": rng.choice([{"up": 20, "down": 100}, {"up": 160, "down": 1000}])}
    tables["network"] |= rng.choice([{}, {"access_delay_ms": 5, "access_jitter_ms": 4}])


def handovers(rng, tables):
    stations(rng, tables)
    tables["network"] |= {"gsl_policy": "best", "reconfiguration_interval_s": 2}


def make_cheaper(tables):
    """Relaying multiplies the messages of protocols in which all replicas broadcast."""
    protocol, committee = tables["consensus"]["protocol"], tables["committee"][0]
    if protocol in (*ALL_TO_ALL, "mysticeti"):
        committee["count"] = min(committee["count"], 7 if protocol == "mysticeti" else 10)


def gossip(rng, tables):
    make_cheaper(tables)
    tables["network"] |= {"dissemination": "gossip", "gossip": {"peers": 4}}


def shreds(rng, tables):
    make_cheaper(tables)
    tables["network"] |= {"dissemination": "shreds", "shreds": {"data": 8, "parity": 8}}


def clients(rng, tables):
    rate = tables["workload"]["block_bytes"] / (40_000 if tables["duration_s"] > 30 else 4000)
    tables["workload"] = {"transaction_bytes": 1000}
    tables["client"] = [{"at": "sat/s1/00/00", "transactions_per_s": min(200, max(1, rate))}]


def uplinks(rng, tables):
    tables["committee"][0]["uplink_mbps"] = tables["network"]["isl_rate_gbps"] * 1e3 / rng.choice([1, 2])


def faults(rng, tables):
    window = {"window_s": [0.2 * tables["duration_s"], 0.35 * tables["duration_s"]]}
    choices = [
        {"kind": "crash", "target": "replica/3", **window},
        {"kind": "partition", "target": ["replica/1", "replica/2"], **window},
        {"kind": "slow", "target": "all", "delay_ms": 30},
        {"kind": "outage", "target": "shell/s1", "among": "links", "share": 0.1, **window},
        {"kind": "blackhole", "target": "shell/s1", "among": "satellites", "share": 0.03, **window},
    ]
    tables["fault"] = [rng.choice(choices)]
    tables["consensus"]["delta_ms"] = 2000


FEATURES = [None, stations, handovers, gossip, shreds, clients, uplinks, faults, faults, None]


def draw_small(seed):
    rng = random.Random(seed)
    tables = draw_network(rng, rng.choice([7, 10, 16, 22]), [2, 10, 25, 100, 1000, 100_000], PROTOCOLS)
    if (feature := FEATURES[seed % len(FEATURES)]) is not None:
        feature(rng, tables)
    return tables


def draw_large(seed):
    """Every second one has links so slow that the votes of all to all congest them."""
    rng = random.Random(seed)
    rates_mbps, protocols = ([100, 1000, 10_000], [*PROTOCOLS[:5], PROTOCOLS[6]])
    if seed % 2:
        rates_mbps, protocols = [10, 25, 50, 100], ALL_TO_ALL
    count = rng.choice([40, 64, 100, 144])
    tables = draw_network(rng, count, rates_mbps, protocols)
    if tables["consensus"]["protocol"] in ALL_TO_ALL:  # `links` takes seconds for each of their blocks
        tables["duration_s"] = min(tables["duration_s"], 200 / count) + 2 * (tables["duration_s"] > 10)
    return tables


def draw_heavy(seed):
    """Blocks are so large, and links so fast, that `full` sends larger bursts than `links`."""
    rng = random.Random(seed)
    tables = draw_network(rng, 7, [1000, 3000, 10_000], ["pbft", "hotstuff", "jolteon", "longest_chain"])
    tables["duration_s"] = max(tables["duration_s"], 20)
    tables["workload"]["block_bytes"] = rng.choice([4_000_000, 10_000_000])
    if (feature := [None, gossip, uplinks, faults][seed % 4]) is not None:
        feature(rng, tables)
    return tables


DISTURBANCES = {
    "crash": {"target": "replica/3"},
    "partition": {"target": ["replica/1", "replica/2"]},
    "loss": {"target": "replica/1", "rate": 0.01},
    "handovers": None,
}


def draw_narrow(seed, disturbance):
    """Uplinks are far slower than links, so that `full` sends light copies where `links` sends bursts."""
    rng = random.Random(seed)
    tables = draw_network(rng, 7, [100_000], PROTOCOLS)
    tables["duration_s"] = max(tables["duration_s"], 30)
    tables["consensus"]["delta_ms"] = 3000
    tables["workload"]["block_bytes"] = rng.choice([20_000, 100_000, 200_000])
    if seed % 2:
        gossip(rng, tables)
    if disturbance == "handovers":
        handovers(rng, tables)
    else:
        tables["fault"] = [{"kind": disturbance, "window_s": [4, 7], **DISTURBANCES[disturbance]}]
    for group in tables["committee"]:
        group["uplink_mbps"] = rng.choice([5, 15])
    return tables


def error(tables):
    """Return the largest share by which a median of `full` differs from that of `links`."""
    full, exact = (simulate(make_scenario(tables, [f"network.model={each}"])) for each in ("full", "links"))
    assert full.ok == exact.ok
    assert full.network.link_drops == exact.network.link_drops == 0
    pairs = [(full.propagation.t90_ms, exact.propagation.t90_ms)]
    if exact.consensus.finality_ms is not None or full.consensus.finality_ms is not None:
        pairs.append((full.consensus.finality_ms, exact.consensus.finality_ms))
    return max((own.p50 / other.p50 - 1 for own, other in pairs), key=abs)


def check(scenarios, misses):
    found = [(error(tables), tables) for tables in scenarios]
    print("errors:", *(f"{share:+.1%}" for share, _ in found))
    missed = [f"{share:+.1%} with:\n{tomli_w.dumps(tables)}" for share, tables in found if abs(share) > CLOSE]
    how = "quorbit run FILE --set network.model=full, and the same with links"
    assert len(missed) <= misses, "\n".join([how, *missed])


@pytest.mark.parametrize("seed", [1, 2, 8, 9, 16, 33, 44], ids=lambda seed: f"small{seed}")
def test_a_sample_of_small_scenarios_agrees(seed):
    check([draw_small(seed)], misses=0)


@pytest.mark.parametrize("seed", range(16), ids=lambda seed: f"heavy{seed}")
@pytest.mark.ci_cases("heavy0")
def test_large_blocks_on_fast_links_agree(seed):
    check([draw_heavy(seed)], misses=0)


@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize("disturbance", DISTURBANCES)
@pytest.mark.ci_cases("crash-0", "partition-1", "loss-2", "handovers-4")
def test_narrow_uplinks_agree_under_disturbances(disturbance, seed):
    tables = draw_narrow(seed, disturbance)
    if disturbance == "loss":  # the models draw their losses separately, and each decides a window for long
        check([tables | {"seed": tables["seed"] + turn} for turn in range(3)], misses=1)
    else:
        check([tables], misses=0)


@pytest.mark.full
@pytest.mark.seeded
@pytest.mark.timeout(3600)
def test_38_of_40_scenarios_agree():
    first = 100 * SEED
    check([*map(draw_small, range(first, first + 30)), *map(draw_large, range(first, first + 10))], misses=2)
