"""Short runs of drawn scenarios, at a known share of their capacity."""

import numpy as np

from quorbit import simulate
from tests.ideal import make_scenario

ONE_PROPOSER = ("pbft", "tendermint", "hotstuff", "hotstuff2", "jolteon", "simplex", "streamlet", "alpenglow", "raft")
ALL_PROPOSE = {"mysticeti": "round_interval_ms", "autobahn": "batch_interval_ms"}
"""Their blocks are counted in rounds, whose interval has this name."""
REPLICAS = 4


def draw_chain(rng):
    """Return a scenario without a load or a length. Half of the chains have a block interval."""
    protocol = str(rng.choice([*ONE_PROPOSER, *ALL_PROPOSE]))
    delay_ms = float(rng.uniform(10, 100))
    interval_ms = float(rng.uniform(5, 60) * delay_ms * rng.integers(2))
    return {
        "seed": int(rng.integers(2**31)),
        "consensus": {
            "protocol": protocol,
            "delta_ms": max(4 * delay_ms, interval_ms / 2),
            "parameters": {ALL_PROPOSE.get(protocol, "block_interval_ms"): interval_ms},
        },
        "committee": [{"on": "laboratory", "count": REPLICAS}],
        "network": {
            "model": "normal",
            "delay_mean_ms": delay_ms,
            "delay_std_ms": float(rng.uniform(0, 0.3) * delay_ms),
        },
        "compute": {"signatures": "modelled"},
        "workload": {"block_max_bytes": 250 * round(10 ** rng.uniform(2, 3.3))},
    }


def with_load(chain, share, blocks):
    """Return `chain` with `share` of its capacity, for about as long as `blocks` blocks, or rounds of a DAG, take."""
    consensus, size_bytes = chain["consensus"], chain["workload"]["block_max_bytes"]
    pilot_s = 30 * max(*consensus["parameters"].values(), consensus["delta_ms"]) / 1000
    pilot = simulate(make_scenario({**chain, "duration_s": pilot_s, "workload": {"block_bytes": size_bytes}}))
    capacity_per_s = pilot.workload.steady_transactions_per_s
    interval_s = size_bytes / 250 / capacity_per_s * (REPLICAS if consensus["protocol"] in ALL_PROPOSE else 1)
    duration_s = pilot.consensus.finality_ms.p50 / 1000 + blocks * interval_s
    workload = {**chain["workload"], "transactions_per_s": share * capacity_per_s}
    return make_scenario({**chain, "duration_s": duration_s, "workload": workload})


def warns(seed, least_share, most_share):
    """Return True if a drawn run of 10 to 20 blocks warns of overload, at a load between these shares of capacity."""
    rng = np.random.default_rng(seed)
    chain = draw_chain(rng)
    scenario = with_load(chain, float(rng.uniform(least_share, most_share)), float(rng.uniform(10, 20)))
    return any("cannot keep up with the load" in warning for warning in simulate(scenario).warnings)
