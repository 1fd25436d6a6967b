"""Law 16: twenty blocks give a fork rate.

Up to a stale rate of 30 %, the mean estimates of ten such runs are within 15 % of the rates that a long run counts,
apart from both sampling errors.
"""

import math
from statistics import mean, stdev

import pytest
import tomli_w

from quorbit import make_scenario, simulate
from tests.cases import sized
from tests.laws.harness import rng_for

NETWORKS = (
    {"model": "latency"},
    {"model": "latency", "transport": {"kind": "tcp", "warm": True}},
    {"model": "links", "isl_rate_gbps": 0.004},
    {"model": "full", "isl_rate_gbps": 0.01},
)
BROADCASTS = (
    {},
    {"dissemination": "gossip", "gossip": {"peers": 3}},
    {"dissemination": "gossip", "gossip": {"peers": 3, "push": 0, "lazy": 8}},
)
CPU_COSTS = ({"verify_us": 100_000}, {}, {"hash_us_per_mb": 2e6}, {"execute_us": 1000}, {})
NARROW, SLOW = {"uplink_mbps": 1}, {"compute": {"sign_us": 200_000, "verify_us": 20_000}}
UNLIKE_HOSTS = (({}, {}), (SLOW, NARROW), (SLOW, SLOW), ({}, NARROW | SLOW), (SLOW, NARROW))
"""How one or two unnamed miners differ, in networks without and with a transport. An uplink's rate needs one."""


def draw(number):
    """The satellites stand still, so that short and long runs have the same routes."""
    rng = rng_for("fork estimates", number)
    count = rng.randint(5, 9)
    satellites = [f"sat/s1/{each // 11:02}/{each % 11:02}" for each in rng.sample(range(66), count)]
    weights, usual = rng.choices((1, 2, 5, 20), k=count), count - rng.randint(1, 2)
    executes = "execute_us" in CPU_COSTS[number % 5]  # sample blocks do not, so unlike miners may have only the count
    unlike = {} if executes else UNLIKE_HOSTS[number // 4][number % 2]
    committee = [
        {"on": "orbit", "select": satellites[:usual], "weight": weights[:usual]},
        {"on": "orbit", "select": satellites[usual:], "weight": weights[usual:]} | unlike,
    ]
    still = {"update_interval_s": math.inf, "reconfiguration_interval_s": math.inf}
    tables = {
        "constellation": "iridium",
        "duration_blocks": 20,
        "consensus": {"protocol": "longest_chain", "delta_ms": 5000, "parameters": {"block_interval_s": 10}},
        "committee": committee,
        "network": still | NETWORKS[number % 4] | BROADCASTS[number % 3],
        "compute": {"signatures": "modelled"} | CPU_COSTS[number % 5],
        "workload": {"block_bytes": rng.choice((5_000, 20_000, 40_000))},
    }
    delay_s = simulate(make_scenario(tables)).propagation.mean_weighted_ms / 1e3
    tables["consensus"]["parameters"]["block_interval_s"] = round(delay_s / rng.uniform(0.1, 0.45), 3)
    return tables


def compare(tables):
    """Return (mean estimate, count, allowed difference) for the stale rate and for the fork rate."""
    seeds = range(2, 12)  # a seed also draws the peers, so each needs its own long run
    short = [simulate(make_scenario(tables | {"seed": seed})).consensus for seed in seeds]
    longer = tables | {"duration_blocks": sized(80, 300)}
    long = [simulate(make_scenario(longer | {"seed": seed})).consensus for seed in seeds]
    found = []
    for key in ("stale_rate", "fork_rate"):
        estimates = [getattr(each, key).estimated for each in short]
        hits, of = sum(getattr(each, key).count for each in long), sum(getattr(each, key).of for each in long)
        assert hits >= 20
        count = hits / of
        error = math.hypot(stdev(estimates) / math.sqrt(len(seeds)), math.sqrt(count * (1 - count) / of))
        found.append((mean(estimates), count, 0.15 * count + 2 * error))
    return found


@pytest.mark.validate
@pytest.mark.seeded
@pytest.mark.parametrize("number", range(20))
@pytest.mark.ci_cases("0", "3")
def test_twenty_blocks_give_the_rates_of_a_long_run(number):
    tables = draw(number)
    for estimate, count, allowed in compare(tables):
        commands = "quorbit sweep FILE --vary duration_blocks=20,300"
        assert abs(estimate - count) <= allowed, f"{commands}\n{tomli_w.dumps(tables)}"
