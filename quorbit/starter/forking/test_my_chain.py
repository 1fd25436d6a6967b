"""Tests of the chain: it forks as often as theory says, and recovers from crashes and a partition."""

from pathlib import Path

from quorbit import Result, load_scenario, make_scenario, simulate

HERE = Path(__file__).parent
LABORATORY = {
    "duration_blocks": 100,
    "consensus": {"protocol": "my_chain:MyChain"},
    "committee": [{"count": 7}],
    "network": {"delay_ms": 100},
    "compute": {"signatures": "modelled"},
}


def run(**changes: object) -> Result:
    result = simulate(make_scenario(LABORATORY | changes, folder=HERE))
    assert result.ok, result.safety.violations
    return result


def test_the_scenario_is_as_expected() -> None:
    result = simulate(load_scenario(HERE / "scenario.toml"))
    assert result.ok, result.safety.violations
    assert 0.1 < result.consensus.stale_blocks / result.consensus.proposed_blocks < 0.2


def test_it_forks_if_a_replica_signs_before_the_block_in_turn_arrives() -> None:
    # Three others may sign, and each does so within 100 of its 2,000 ms with a probability of 5 %.
    fork_rate = run(duration_blocks=1000).consensus.fork_rate
    assert fork_rate is not None
    assert fork_rate.value is not None
    assert abs(fork_rate.value - (1 - 0.95**3)) < 0.03


def test_a_replica_signs_again_after_a_crash_and_after_a_partition() -> None:
    crash = {"kind": "crash", "target": 1, "window_s": [20, 60]}
    partition = {"kind": "partition", "target": [2, 3], "window_s": [40, 90]}
    blocks = run(fault=[crash, partition]).blocks.to_pylist()
    assert {block["proposer"] for block in blocks if block["final"] and block["proposed_ns"] > 100e9} == set(range(7))
