"""Tests of the protocol's promises: in its scenario, to the nanosecond in a laboratory, and when things go wrong."""

from pathlib import Path

from quorbit import load_scenario, make_scenario, simulate

HERE = Path(__file__).parent
LABORATORY = {
    "duration_s": 21,
    "consensus": {"protocol": "my_protocol:MyProtocol", "delta_ms": 150},
    "committee": [{"count": 7}],
    "network": {"delay_ms": 100},
    "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
}


def test_the_scenario_is_as_expected() -> None:
    result = simulate(load_scenario(HERE / "scenario.toml"))
    assert result.ok, result.safety.violations
    assert result.consensus.view_changes == 0
    finality = result.consensus.finality_ms
    assert finality is not None, "no block is final"
    assert 200 < finality.p50 < 260


def test_a_block_is_final_after_three_delays_and_two_votes_of_everybody() -> None:
    result = simulate(make_scenario(LABORATORY, folder=HERE))
    finality = result.consensus.finality_ms
    assert finality is not None, "no block is final"
    assert finality.p50 == 300
    assert result.bound.ratio == 1
    blocks, votes = result.consensus.proposed_blocks, result.network.by_kind
    assert votes["certify"].messages == votes["finalize"].messages == 7 * 6 * blocks


def test_crashes_and_a_partition_cost_time_and_nothing_else() -> None:
    faults = [
        {"kind": "crash", "target": [2, 5], "window_s": [2, 9]},
        {"kind": "partition", "target": [0, 1, 3], "window_s": [5, 8]},
    ]
    result = simulate(make_scenario({**LABORATORY, "fault": faults}, folder=HERE))
    assert result.ok, result.safety.violations
    assert result.consensus.view_changes > 0
    assert result.consensus.committed_blocks > 20
