"""Law 16: twenty blocks give a fork rate.

Up to a stale rate of 30 %, the mean estimates of ten such runs are within 15 % of the rates that a long run counts,
apart from both sampling errors. That also holds under dishes, and under network faults that last or repeat.
"""

import math
from functools import partial
from statistics import mean, stdev

import pytest
import tomli_w

from quorbit import simulate
from tests.cases import sized
from tests.ideal import make_scenario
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
HARDER = (2, 5, 8, 11, 13, 14, 17, 18)
"""The draws that have a harder form: announcements to only three peers, or unlike miners that execute blocks."""
FAULTS = (
    ({"kind": "slow", "delay_ms": 400}, None),
    ({"kind": "loss", "rate": 0.03}, None),
    ({"kind": "loss", "rate": 0.1}, None),
    ({"kind": "slow", "delay_ms": 400}, 0.3),
    ({"kind": "partition"}, 0.1),
    ({"kind": "outage"}, 0.1),
    ({"kind": "outage", "target": "relay"}, None),
    ({"kind": "partition"}, 0.1),
)
"""Each with the share of a period for which it acts, or None if it lasts. Every second one meets a transport."""
CITIES = ("London", "New York", "Tokyo", "Sao Paulo", "Sydney", "Frankfurt", "Chicago", "Singapore")


def draw(number, *, harder=False):
    """The satellites stand still, so that short and long runs have the same routes."""
    rng = rng_for("fork estimates", number)
    count = rng.randint(5, 9)
    satellites = [f"sat/s1/{each // 11:02}/{each % 11:02}" for each in rng.sample(range(66), count)]
    weights, usual = rng.choices((1, 2, 5, 20), k=count), count - rng.randint(1, 2)
    executes = "execute_us" in CPU_COSTS[number % 5]
    unlike = {} if executes and not harder else UNLIKE_HOSTS[number // 4][number % 2]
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
    if harder and number % 3 == 2:
        tables["network"]["gossip"] = BROADCASTS[2]["gossip"] | {"lazy": 3}
    return with_interval(tables, rng.uniform(0.1, 0.45))


def with_interval(tables, delay_per_interval):
    delay_s = simulate(make_scenario(tables)).propagation.mean_weighted_ms / 1e3
    tables["consensus"]["parameters"]["block_interval_s"] = round(delay_s / delay_per_interval, 3)
    return tables


def draw_fault(number):
    """The fault hits one or two miners, which have a name in half of the draws, or else a satellite without one."""
    rng, tables = rng_for("fork estimates under faults", number), draw(number)
    fault, share = FAULTS[number]
    usual, target = (group["select"] for group in tables["committee"])
    if "target" in fault:
        plane = (f"{target[0][:-2]}{slot:02}" for slot in range(11))
        target = rng.choice([each for each in plane if each not in usual + target])
    tables["fault"] = [fault | {"target": target}]
    parameters = tables["consensus"]["parameters"]
    parameters["block_interval_s"] = 2 * parameters["block_interval_s"] + 1  # the fault adds to the stale rate
    if share:
        period_s = round(rng.uniform(3, 8) * parameters["block_interval_s"], 1)
        begin_s = rng.uniform(0, 1 - share) * period_s
        tables["fault"][0] |= {"every_s": period_s, "window_s": [begin_s, begin_s + share * period_s]}
    if number in (1, 3, 4, 6):
        tables["committee"][1]["name"] = "hit"
    return tables


def draw_dishes(number):
    rng = rng_for("fork estimates under dishes", number)
    cities, dishes = rng.sample(CITIES, 5), rng.randint(1, 3)
    tables = draw(3) | {
        "shell": [{"planes": 12, "satellites_per_plane": 12, "altitude_km": 2000, "inclination_deg": 60}],
        "ground_stations": cities[dishes:],
        "ground_station": [{"name": city, "dish": ("starlink", "starlink_poor")[number]} for city in cities[:dishes]],
        "committee": [{"on": "ground"}],
        "compute": {"signatures": "modelled"},
    }
    del tables["constellation"]
    tables["consensus"]["parameters"]["block_interval_s"] = 10
    return with_interval(tables, rng.uniform(0.05, 0.2))


DRAWS = {
    **{str(number): partial(draw, number) for number in range(20)},
    **{f"harder{number}": partial(draw, number, harder=True) for number in HARDER},
    **{f"fault{number}": partial(draw_fault, number) for number in range(len(FAULTS))},
    **{f"dishes{number}": partial(draw_dishes, number) for number in range(2)},
}
MISSES = {"fault4": pytest.mark.xfail(reason="these ten short runs meet too few partitions; see docs/trust.md")}


def compare(tables):
    """Return (mean estimate, count, allowed difference) for the stale rate and for the fork rate."""
    seeds = range(2, 12)  # a seed also draws the peers, so each needs its own long run
    short = [simulate(make_scenario(tables | {"seed": seed})).consensus for seed in seeds]
    longer = tables | {"duration_blocks": sized(80, 300)}
    long = [simulate(make_scenario(longer | {"seed": seed})).consensus for seed in seeds]
    found = []
    for key in ("stale_rate", "fork_rate"):
        estimates = [getattr(each, key).estimated for each in short]
        assert None not in estimates
        hits, of = sum(getattr(each, key).count for each in long), sum(getattr(each, key).of for each in long)
        assert hits >= 20
        count = hits / of
        error = math.hypot(stdev(estimates) / math.sqrt(len(seeds)), math.sqrt(count * (1 - count) / of))
        found.append((mean(estimates), count, 0.15 * count + 2 * error))
    return found


@pytest.mark.validate
@pytest.mark.seeded
@pytest.mark.parametrize("name", [pytest.param(name, marks=MISSES.get(name, ())) for name in DRAWS])
@pytest.mark.ci_cases("0", "3", "fault0")
def test_twenty_blocks_give_the_rates_of_a_long_run(name):
    tables = DRAWS[name]()
    for estimate, count, allowed in compare(tables):
        print(f"{name}: estimated / counted = {estimate:.1%} / {count:.1%} = {estimate / count:.2f}")
        commands = "quorbit sweep FILE --vary duration_blocks=20,300"
        assert abs(estimate - count) <= allowed, f"{commands}\n{tomli_w.dumps(tables)}"
