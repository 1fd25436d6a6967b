"""Each shortcut of the default network agrees with the exact model, just beside the case that it was made for.

A shortcut moves no median of finality or propagation by over 2 %, and the result is within 5 % of a written `links`.
"""

import math
import operator
import random
from statistics import mean, stdev

import pytest
from scipy import stats

from quorbit import simulate
from quorbit.network.delivery import calm_traffic
from quorbit.network.transport import connection
from quorbit.network.transport.channel import TransportChannel
from quorbit.scenario import make_scenario
from tests.cases import sample

pytestmark = pytest.mark.validate

SHELL = {"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 55}


def scenario_with(protocol, count, block_bytes, **network):
    tables = {
        "consensus": {"protocol": protocol, "delta_ms": 3000},
        "shell": [SHELL],
        "committee": [{"on": "s1", "count": count, "select": "random"}],
        "network": network,
        "workload": {"block_bytes": block_bytes},
        "compute": {"signatures": "modelled"},
        "duration_s": 6,
    }
    if protocol == "longest_chain":
        tables["consensus"]["parameters"] = {"block_interval_s": 5}
        tables["duration_s"] = 60
    return tables


MADE_FOR = {
    "calm_gossip": lambda: scenario_with("longest_chain", 20, 300_000, dissemination="gossip", gossip={"peers": 4}),
    "calm_votes": lambda: scenario_with("tendermint", 18, 10_000),
    "calm_shreds": lambda: scenario_with(
        "hotstuff", 12, 300_000, dissemination="shreds", shreds={"data": 8, "parity": 8}
    ),
    "slow_start_miners": lambda: scenario_with("longest_chain", 30, 1_000_000, isl_rate_gbps=10),
    "slow_start_leaders": lambda: scenario_with("hotstuff", 20, 500_000, isl_rate_gbps=5) | {"duration_s": 15},
}


def as_it_is(rng, tables):
    pass


def narrow_links(rng, tables):
    tables["network"]["isl_rate_gbps"] = tables["network"].get("isl_rate_gbps", 20) / rng.choice([1.5, 3, 10])


def one_ring(rng, tables):
    """All routes share the links of one plane."""
    narrow_links(rng, tables)
    tables["shell"] = [SHELL | {"planes": 1, "satellites_per_plane": 36}]


def many_broadcasters(rng, tables):
    tables |= {"consensus": {"protocol": "mysticeti", "delta_ms": 3000}, "duration_s": 3}
    tables["committee"][0]["count"] = 10


def large_blocks(rng, tables):
    tables["workload"]["block_bytes"] *= rng.choice([3, 8])


def narrow_uplinks(rng, tables):
    tables["committee"][0]["uplink_mbps"] = rng.choice([200, 1000])


def faults(rng, tables):
    window = {"window_s": [0.2 * tables["duration_s"], 0.35 * tables["duration_s"]]}
    choices = [
        {"kind": "crash", "target": "replica/3", **window},
        {"kind": "outage", "target": "shell/s1", "among": "links", "share": 0.1, **window},
        {"kind": "blackhole", "target": "shell/s1", "among": "satellites", "share": 0.03, **window},
        {"kind": "slow", "target": "all", "delay_ms": 30},
    ]
    tables["fault"] = [choices[tables["seed"] % len(choices)]]


def quic(rng, tables):
    tables["network"]["transport"] = {"kind": "quic", "warm": tables["seed"] % 2 == 1}


def jitter(rng, tables):
    tables["ground_stations"] = ["London", "Singapore", "New York"]
    tables["committee"].append({"on": "ground"})
    tables["network"] |= {"gsl_max_range_km": 3000, "gsl_rate_mbps": 50_000, "access_jitter_ms": 4}


BESIDE = {
    each.__name__: each
    for each in (
        as_it_is,
        narrow_links,
        narrow_uplinks,
        one_ring,
        many_broadcasters,
        large_blocks,
        faults,
        quic,
        jitter,
    )
}


def medians_ms(tables, *settings):
    result = simulate(make_scenario(tables, settings))
    assert result.ok
    is_mined = tables["consensus"]["protocol"] == "longest_chain"
    return [result.propagation.t90_ms.p50] + ([] if is_mined else [result.consensus.finality_ms.p50])


def largest_error(found_ms, expected_ms):
    return max((own / other - 1 for own, other in zip(found_ms, expected_ms, strict=True)), key=abs)


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("beside", BESIDE)
@pytest.mark.parametrize("case", MADE_FOR)
@pytest.mark.ci_cases(
    "calm_gossip-narrow_uplinks-1",
    "calm_gossip-quic-1",
    "calm_votes-narrow_links-1",
    "calm_shreds-as_it_is-1",
    "calm_shreds-one_ring-1",
    "calm_shreds-large_blocks-1",
    "slow_start_leaders-as_it_is-1",
    "slow_start_leaders-many_broadcasters-1",
    "slow_start_leaders-faults-1",
    "slow_start_leaders-jitter-1",
)
def test_a_shortcut_agrees_beside_its_case(case, beside, seed, monkeypatch):
    tables = MADE_FOR[case]() | {"seed": seed + 2 * list(MADE_FOR).index(case)}
    BESIDE[beside](random.Random(tables["seed"]), tables)
    kind = make_scenario(tables).network.transport.kind
    found_ms = medians_ms(tables)
    exact_ms = medians_ms(tables, "network.model=links", f"network.transport.kind={kind}")
    monkeypatch.setattr(calm_traffic, "CALM_SHARE", -1)
    monkeypatch.setattr(TransportChannel, "least_trips", lambda *_: 1)
    moved, error = largest_error(found_ms, medians_ms(tables)), largest_error(found_ms, exact_ms)
    print(f"moved by {moved:+.2%}, and {error:+.2%} from the exact model")
    assert moved or beside != "as_it_is", "the shortcut was not taken"
    assert abs(moved) <= 0.02
    assert abs(error) <= 0.05


@pytest.mark.parametrize("beside", [name for name in BESIDE if name != "many_broadcasters"])
@pytest.mark.ci_cases("as_it_is")
@pytest.mark.timeout(1800)
def test_shared_rehearsals_keep_the_mean_and_the_scatter_of_seeds(beside, monkeypatch):
    """Losses are random, so the means may also differ by three standard errors."""
    seeds = range(sample(5, 16))

    def propagation_ms():
        found_ms = []
        for seed in seeds:
            tables = scenario_with("longest_chain", 30, 60_000, loss=0.01) | {"seed": seed, "duration_s": 100}
            BESIDE[beside](random.Random(1), tables)
            found_ms += medians_ms(tables)
        return found_ms

    shared_ms = propagation_ms()
    monkeypatch.setattr(connection, "REHEARSALS_OF_A_KIND", math.inf)
    own_ms = propagation_ms()
    assert shared_ms != own_ms, "the shortcut was not taken"
    error_ms = stdev(map(operator.sub, shared_ms, own_ms, strict=True)) / math.sqrt(len(seeds))
    print(f"{mean(shared_ms):.0f} ± {stdev(shared_ms):.0f} ms against {mean(own_ms):.0f} ± {stdev(own_ms):.0f}")
    assert abs(mean(shared_ms) - mean(own_ms)) <= 0.02 * mean(own_ms) + 3 * error_ms
    most_ratio = math.sqrt(stats.f.ppf(0.995, len(seeds) - 1, len(seeds) - 1))
    assert 1 / most_ratio <= stdev(shared_ms) / stdev(own_ms) <= most_ratio
