"""A Δ that nobody has chosen decides how protocols compare where leaders are down, so a run says so."""

import pytest

from quorbit import simulate
from tests.ideal import make_scenario
from tests.laws.harness import advice_on_timeouts, settings_in

CRASH = {"kind": "crash", "target": "replica/1"}
NO_QUORUM = {"kind": "crash", "target": ["replica/1", "replica/2"], "window_s": [0.5, 5]}


@pytest.mark.parametrize(
    ("changes", "advised"),
    [
        ({}, [{"consensus.delta_ms": 80}]),
        ({"network.delay_ms": 200}, []),  # half of Δ would leave no margin
        ({"fault.0.window_s": [4]}, []),
        ({"consensus.protocol": "streamlet", "fault": [NO_QUORUM], "duration_s": 9}, []),
        ({"consensus.delta_ms": 500}, []),
        ({"consensus.timeout_ms": 900}, []),
    ],
)
def test_a_smaller_delta_is_advised_if_waiting_for_faulty_leaders_dominates(changes, advised):
    tables = {
        "duration_s": 6,
        "consensus": {"protocol": "simplex"},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 40},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "workload": {"block_bytes": 1000},
        "fault": [CRASH],
    }
    result = simulate(make_scenario(tables, set=changes))
    assert result.consensus.view_changes
    assert [settings_in(each) for each in advice_on_timeouts(result)] == advised
