"""Work grows no faster than the job: counted in calls of functions, as times hang on the machine."""

import cProfile
import pstats

import pytest

from quorbit import simulate
from tests.ideal import make_scenario

LABORATORY = {
    "duration_s": 5,
    "consensus": {"protocol": "pbft"},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 20},
    "compute": {"signatures": "modelled"},
}


def crashes(count):
    width_s = 4 / count
    windows_s = [[number * width_s, (number + 0.5) * width_s] for number in range(count)]
    faults = [{"kind": "crash", "target": f"replica/{k % 2}", "window_s": each} for k, each in enumerate(windows_s)]
    return {"fault": faults, "expect": {"progress": False}}


@pytest.mark.validate
def test_ten_times_the_crashes_take_at_most_ten_times_the_calls():
    simulate(make_scenario({**LABORATORY, **crashes(1)}))  # imports are no part of it
    few, many = (calls(crashes(count)) for count in (200, 2000))
    assert many < 10 * few


def calls(tables):
    scenario = make_scenario({**LABORATORY, **tables})
    profile = cProfile.Profile()
    profile.runcall(simulate, scenario)
    return pstats.Stats(profile).total_calls
