"""Law 15: a run that follows the advice on its timeouts no longer has the problem, and no other advice opposes it."""

import pytest

from quorbit import simulate
from quorbit.consensus.replica import Dag
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from tests.cases import sized
from tests.ideal import make_scenario
from tests.laws.harness import advice_on_timeouts, rng_for, settings_in

pytestmark = pytest.mark.validate

WITH_VIEWS = [name for name in BUILT_IN if load_protocol(name).facts.timeout_deltas]
CAUSES = ("slow lasers", "narrow uplinks", "loss", "large blocks")
STILL = {"update_interval_s": float("inf"), "reconfiguration_interval_s": float("inf")}
SKY = {
    "shell": [{"planes": 8, "satellites_per_plane": 10, "altitude_km": 1400, "inclination_deg": 55}],
    "network": {"model": "full", **STILL},
    "committee": [{"on": "orbit", "count": 7, "select": "random"}],
    "compute": {"signatures": "modelled"},
}
FAULTS = {
    "crashes": [{"kind": "crash", "target": ["replica/0", "replica/3"]}],
    "leader-and-partition": [
        {"kind": "crash", "target": "replica/0", "window_s": [1, 4]},
        {"kind": "partition", "target": ["replica/0", "replica/2", "replica/4"], "window_s": [7, 13]},
    ],
}


def run(settings):
    return simulate(make_scenario(SKY, set=settings))


def draw_slow_blocks(rng, cause):
    def between(low, high):
        return float(f"{low * (high / low) ** rng.random():.2g}")

    settings = {
        "seed": rng.randrange(1000),
        "duration_s": 30,
        "consensus.delta_ms": 500,
        "consensus.protocol": rng.choice(WITH_VIEWS),
        "committee.0.count": rng.randint(6, 10),
        "network.transport.kind": rng.choice(["tcp", "quic"]),
        "workload.block_bytes": int(between(100_000, 400_000)),
    }
    if cause == "slow lasers":
        return settings | {"network.isl_rate_gbps": between(0.0005, 0.003)}
    if cause == "narrow uplinks":
        return settings | {"committee.0.uplink_mbps": between(1, 6)}
    if cause == "loss":
        return settings | {"network.loss": between(0.02, 0.08), "consensus.delta_ms": between(200, 500)}
    large = {"workload.block_bytes": int(between(2e6, 8e6)), "consensus.delta_ms": between(150, 300)}
    if isinstance(load_protocol(settings["consensus.protocol"]).facts.shape, Dag):  # all propose, which is costly
        large |= {"committee.0.count": 4, "network.isl_rate_gbps": 0.1}
    return settings | large | {"duration_s": 15}


def follow(settings, result):
    """Return the run that the advice leads to. A lower limit promises no more than a run that can be measured."""
    for text in advice_on_timeouts(result):
        settings = settings | settings_in(text)
        result = run(settings)
        if "at least" in text:
            return follow(settings, result)
    return result


def test_the_advice_ends_the_timeouts_in_nine_of_ten_cases():
    count, failed = sized(4, 20), []
    for number in range(count):
        rng = rng_for("timeouts", number)
        drawn = (draw_slow_blocks(rng, CAUSES[number % len(CAUSES)]) for _ in range(20))
        settings, before = next((each, first) for each in drawn if (first := run(each)).consensus.view_changes >= 3)
        after = follow(settings, before)
        if after.consensus.view_changes or not after.consensus.committed_blocks:
            failed.append((settings, before.warnings))
    assert len(failed) <= count // 10, failed


@pytest.mark.parametrize("protocol", WITH_VIEWS)
@pytest.mark.parametrize("faults", FAULTS)
@pytest.mark.ci_cases("crashes-jolteon", "crashes-simplex", "leader-and-partition-streamlet")
def test_faults_are_not_blamed_on_blocks_and_a_smaller_delta_deposes_no_live_leader(protocol, faults):
    settings = {"consensus.protocol": protocol, "committee.0.count": 11, "workload.block_bytes": 5000}
    result = run(settings | {"duration_s": 20, "fault": FAULTS[faults]})
    assert not [text for text in result.warnings if "too short" in text and "delta_ms" in text]
    if (protocol, faults) in (("jolteon", "crashes"), ("simplex", "crashes")):
        assert advice_on_timeouts(result)
    for text in advice_on_timeouts(result):
        settings |= settings_in(text) | {"duration_s": 6}
        assert settings["consensus.delta_ms"] < 500
        intact, faulty = run(settings), run(settings | {"fault": FAULTS[faults]})
        assert intact.consensus.committed_blocks > intact.consensus.view_changes == 0
        assert not [each for each in (*intact.warnings, *faulty.warnings) if "too short" in each]


def test_a_block_in_a_blackhole_gives_no_lower_limit():
    """A transport keeps resending it, so the run counts no dropped message."""
    relays = [f"sat/s1/0{plane}/0{slot}" for plane in range(8) for slot in (1, 4, 7)]
    result = run(
        {"duration_s": 14, "consensus.protocol": "hotstuff", "fault": [{"kind": "blackhole", "target": relays}]}
    )
    assert (result.consensus.committed_blocks, dict(result.network.drops)) == (0, {})
    assert not advice_on_timeouts(result)
