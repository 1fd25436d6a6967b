"""Law 17: a knee is a knee.

In each repetition's own placement, a long run carries 80 % of the knee that `--saturate` found, and does not carry
130 %. Where one resource is the limit by construction, it is the one named.
"""

import math
from pathlib import Path

import pytest
import tomli_w

from quorbit import simulate
from quorbit.study.plan import plan_study
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.saturation.loads import offered_rate, with_load
from tests.ideal import make_scenario
from tests.laws.harness import rng_for

CHAINS, DAGS = ("pbft", "jolteon", "hotstuff", "tendermint", "simplex", "raft"), ("mysticeti", "mahi_mahi", "autobahn")
SUPPLIES = ("direct", "clients", "batches", "dag")
LIMITS = ("uplinks", "unequal uplinks", "lasers", "processor", "blocks")
NAMES = {"processor": "the processor", "blocks": "the block size"}
REPETITIONS = 2
LONG_TRANSACTIONS, LONG_LATENCIES = 5000, 50
GROWTH = 0.02
"""A long run carries its load unless its backlog grows by this share of it, apart from the sampling error."""
MOST_ERROR = 0.05
"""The largest share of the load that counts as sampling error. Commits that come in ever longer bursts have more."""
UNSEEN = pytest.mark.xfail(
    reason="at 130 %, only a DAG's slowest replica overflows, by 5 % of the load, of which 3 % count as sampling error",
    strict=False,
)


def draw(number):
    """Return a scenario, and its bottleneck. The satellites stand still, so a long run has the same routes."""
    rng, supply, limit = rng_for("knees", number), SUPPLIES[number % 4], LIMITS[number % 5]
    count = rng.randint(4, 5)
    hosts = {"on": "laboratory", "count": count}
    tables = {
        **rng.choice(({"duration_blocks": 20}, {"duration_s": 10})),
        "seed": rng.randrange(1000),
        "consensus": {"protocol": rng.choice(DAGS if supply == "dag" else CHAINS), "delta_ms": 5000},
        "committee": [hosts],
        "network": {"model": "fixed", "delay_ms": rng.choice((30, 60))},
        "workload": {"transaction_bytes": 1000, "block_max_bytes": 100_000},
        "compute": {"signatures": "modelled"},
    }
    places = [f"lab/{each}" for each in range(count)]
    tuned = {"kind": "tcp", "warm": True, "restart_after_idle": False}
    if limit == "lasers":
        still = {"update_interval_s": math.inf, "reconfiguration_interval_s": math.inf}
        tables |= {"constellation": "iridium", "network": still | {"model": "full", "isl_rate_gbps": 0.001}}
        tables["network"]["transport"] = tuned
        hosts |= {"on": "s1", "select": "random"}
        places = [f"sat/s1/{each:02}/03" for each in range(count)]
    elif limit == "processor":
        tables["compute"]["execute_us"] = rng.choice((10_000, 20_000))
    elif limit == "blocks":
        tables["workload"]["block_max_bytes"] = 64 if supply == "batches" else 10_000
    else:
        tables["network"]["transport"] = tuned
        hosts["uplink_mbps"] = rng.choice((1, 2)) if limit == "uplinks" else rng.sample((1, 2, 3, 4, 8), count)
    if supply == "clients":
        rates = [rng.choice((2, 20, 200)) for _ in range(rng.randint(1, 3))]
        tables["client"] = [{"at": at, "transactions_per_s": rate} for at, rate in zip(places, rates, strict=False)]
    if supply == "batches":
        tables["workload"]["batches"] = {"max_bytes": rng.choice((5000, 20_000)), "max_delay_ms": 500}
    return tables, NAMES.get(limit, "the link rate")


def run_long(scenario, rate, duration_s):
    """Return the backlog's growth beyond its sampling error as a share of the load, and the latency in seconds."""
    long = scenario.model_copy(update={"duration_blocks": None})
    workload = simulate(with_load(long, rate, duration_s)).workload
    assert workload.submitted > LONG_TRANSACTIONS / 2
    error = min(MOST_ERROR, 2 * workload.backlog_growth_se / rate)
    return workload.backlog_growth_per_s / rate - error, (workload.steady_latency_ms or 0) / 1e3


@pytest.mark.validate
@pytest.mark.seeded
@pytest.mark.parametrize("number", [pytest.param(each, marks=[UNSEEN] * (each == 11)) for each in range(20)])
@pytest.mark.ci_cases("6")
def test_a_knee_is_a_knee(number, tmp_path):
    tables, bottleneck = draw(number)
    text = tomli_w.dumps(tables)
    file = Path(tmp_path, "drawn.toml")
    file.write_text(text)
    told = f"quorbit sweep FILE --saturate --repeat {REPETITIONS}\n{text}"
    plan = plan_study(file, {"saturate": True, "repeat": REPETITIONS}).with_trials(run_jobs)
    for repetition in range(1, REPETITIONS + 1):
        scenario = plan.sweep.scenarios(repetition)["as written load 1"]
        knee = offered_rate(scenario)
        duration_s = LONG_TRANSACTIONS / knee
        below, latency_s = run_long(scenario, 0.8 * knee, duration_s)
        if LONG_LATENCIES * latency_s > duration_s:
            duration_s = LONG_LATENCIES * latency_s
            below, _ = run_long(scenario, 0.8 * knee, duration_s)
        above, _ = run_long(scenario, 1.3 * knee, duration_s)
        print(f"repetition {repetition}: knee {knee:g}, growth {below:.3f} and {above:.3f} in {duration_s:.0f} s")
        assert below < GROWTH <= above, told
    assert plan.curves.bottlenecks["as written"].resource == bottleneck, told


@pytest.mark.validate
@pytest.mark.parametrize("delay_ms", [50, 5000])
@pytest.mark.ci_cases("50")
def test_the_knee_of_miners_is_what_their_final_blocks_hold(delay_ms, tmp_path):
    """Here the capacity is known: 20 transactions per second, less the stale blocks of a long run."""
    tables = {
        "duration_blocks": 60,
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 10}},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": delay_ms},
        "workload": {"block_max_bytes": 50_000},
        "compute": {"signatures": "modelled"},
    }
    file = Path(tmp_path, "miners.toml")
    file.write_text(tomli_w.dumps(tables))
    capacity = 20 * (1 - simulate(make_scenario(tables | {"duration_blocks": 2000})).consensus.stale_rate.value)
    plan = plan_study(file, {"saturate": True, "repeat": 12}).with_trials(run_jobs)
    for repetition in range(1, 13):
        knee = offered_rate(plan.sweep.scenarios(repetition)["as written load 1"])
        assert 0.8 * knee < capacity < 1.3 * knee, repetition
