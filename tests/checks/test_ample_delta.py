"""A Δ that nobody has chosen decides how protocols compare where leaders are down, so a run says so."""

from __future__ import annotations

import pytest

from quorbit import make_scenario, simulate

CRASH = {"kind": "crash", "target": "replica/1"}


@pytest.mark.parametrize(
    ("consensus", "faults", "told"),
    [
        ({}, [CRASH], True),
        ({}, [], False),
        ({"delta_ms": 500}, [CRASH], False),
        ({"timeout_ms": 900}, [CRASH], False),
        ({"protocol": "longest_chain"}, [CRASH], False),
    ],
)
def test_a_delta_that_was_left_out_gets_a_warning_beside_faults(
    consensus: dict[str, object], faults: list[object], told: bool
) -> None:
    tables = {
        "duration_s": 1,
        "consensus": {"protocol": "pbft", **consensus},
        "committee": [{"on": "star", "count": 4}],
        "shell": [
            {"name": "star", "planes": 6, "satellites_per_plane": 11, "altitude_km": 780, "inclination_deg": 86.4}
        ],
        "fault": faults,
    }
    warnings = simulate(make_scenario(tables)).warnings
    assert any("consensus.delta_ms was left out and is 500, but" in each for each in warnings) == told
