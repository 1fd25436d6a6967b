"""An answer blames nothing that the user did not write, nor more of it than happened."""

import re

import pytest

from quorbit import simulate
from quorbit.report.answer.fault_sentences import name_fault
from tests.ideal import make_scenario
from tests.report.test_answer import answer

LABORATORY = {
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 10},
    "compute": {"signatures": "modelled"},
    "workload": {"transactions_per_s": 0},
}


def text_of(result):
    found = answer(result)
    return " ".join([found.text, *found.details])


@pytest.mark.parametrize(
    ("end_s", "clause"), [(0.7, "replica 0 was down for 0.16 s of that time"), (3, "replica 0 was down.")]
)
def test_a_downtime_that_is_much_shorter_than_the_stall_has_its_length(end_s, clause):
    crash = {"kind": "crash", "target": "replica/0", "window_s": [0.5, end_s]}
    consensus = {"protocol": "jolteon", "delta_ms": 500}
    assert clause in text_of(
        simulate(make_scenario(LABORATORY | {"duration_s": 3, "consensus": consensus, "fault": [crash]}))
    )


def test_a_stall_at_a_dishs_handover_names_the_dish():
    stations = [{"name": name, "dish": "starlink_poor"} for name in ("London", "Tokyo")]
    tables = {
        "duration_s": 18,
        "ground_station": [*stations, {"name": "Sydney"}, {"name": "Nairobi"}],
        "shell": [{"planes": 24, "satellites_per_plane": 16, "phasing": 1, "altitude_km": 1100, "inclination_deg": 60}],
        "committee": [{"on": "ground", "select": "all"}],
        "network": {"model": "full"},
        "consensus": {"protocol": "pbft", "delta_ms": 200},
    }
    result = simulate(make_scenario(LABORATORY | tables))
    assert "the handover gap of the dishes struck" in text_of(result)
    assert all(name_fault(result, number).startswith("the handover ") for number in range(len(result.faults)))


@pytest.mark.parametrize(("blocks", "is_told"), [(2, True), (10, False)])
def test_a_much_longer_count_is_explained(blocks, is_told):
    tables = {
        "duration_blocks": blocks,
        "committee": [{"on": "laboratory", "count": 10}],
        "consensus": {"protocol": "simplex", "delta_ms": 20},
        "fault": [{"kind": "crash", "target": "replica/5"}],
    }
    result = simulate(make_scenario(LABORATORY | tables))
    told = re.search(rf"counted {result.engine.counted_blocks} blocks instead of {blocks}, to cover", text_of(result))
    assert bool(told) == is_told
