"""A Δ that nobody has chosen decides how protocols compare where leaders are down, so a run says so."""

from __future__ import annotations

import pytest

from quorbit import make_scenario, simulate
from tests.laws.harness import advice_on_timeouts, settings_in

CRASH = {"kind": "crash", "target": "replica/1"}
NO_QUORUM = {"kind": "crash", "target": ["replica/1", "replica/2"], "window_s": [0.5, 5]}


@pytest.mark.parametrize(
    ("consensus", "fault", "delay_ms", "advised"),
    [
        ({}, CRASH, 40, [{"consensus.delta_ms": 80}]),
        ({}, CRASH, 200, []),  # half of Δ would leave no margin
        ({}, CRASH | {"window_s": [4]}, 40, []),
        ({"protocol": "streamlet"}, NO_QUORUM, 40, []),
        ({"delta_ms": 500}, CRASH, 40, []),
        ({"timeout_ms": 900}, CRASH, 40, []),
    ],
)
def test_a_smaller_delta_is_advised_if_waiting_for_faulty_leaders_dominates(consensus, fault, delay_ms, advised):
    tables = {
        "duration_s": 9 if fault is NO_QUORUM else 6,
        "consensus": {"protocol": "simplex", **consensus},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": delay_ms},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": [fault],
    }
    result = simulate(make_scenario(tables))
    assert result.consensus.view_changes
    assert [settings_in(each) for each in advice_on_timeouts(result)] == advised


@pytest.mark.parametrize(("block_bytes", "is_advised"), [(1000, True), (200_000, False)])
def test_no_smaller_delta_is_advised_beside_the_advice_of_a_transport(block_bytes, is_advised):
    tables = {
        "duration_s": 6,
        "consensus": {"protocol": "simplex"},
        "workload": {"block_bytes": block_bytes},
        "committee": [{"on": "orbit", "count": 4}],
        "shell": [{"planes": 6, "satellites_per_plane": 11, "altitude_km": 1400, "inclination_deg": 55}],
        "fault": [CRASH],
    }
    result = simulate(make_scenario(tables))
    assert bool(advice_on_timeouts(result)) is is_advised
    assert any(each.kind == "no_transport" for each in result.caveats) is not is_advised
