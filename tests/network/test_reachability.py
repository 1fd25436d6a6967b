"""What is cached for the links of a satellite network agrees with its delays at each time."""

import numpy as np
import pytest

from quorbit.network.arrays import SECOND_NS
from quorbit.network.routes.isl_cache import CACHED_STEPS
from quorbit.network.spreading.reachability import Reachability
from quorbit.world.build import build_world
from tests.ideal import make_scenario

DURATION_S = 6000


def lone_satellite():
    tables = {
        "duration_s": DURATION_S,
        "consensus": {"protocol": "longest_chain"},
        "shell": [{"planes": 1, "satellites_per_plane": 1, "altitude_km": 900, "inclination_deg": 90, "isl": "none"}],
        "ground_station": [{"name": "north", "latitude_deg": 88, "longitude_deg": 0}],
        "committee": [{"on": "orbit", "count": 1}, {"on": "ground", "select": "all"}],
        "network": {"reconfiguration_interval_s": 120, "gsl_acquisition_s": 50},
    }
    return build_world(make_scenario(tables)).delays


@pytest.mark.parametrize("step", [1, -1])
def test_a_satellite_is_separated_exactly_while_it_has_no_route(step):
    times_ns = range(0, DURATION_S * SECOND_NS, 70 * SECOND_NS)[::step]
    reachability, delays = Reachability(lone_satellite(), (), [(), ()], DURATION_S * SECOND_NS), lone_satellite()
    separated = [reachability.separated(at_ns)[0, 1] for at_ns in times_ns]
    assert separated == [not np.all(delays.at(at_ns).reachable) for at_ns in times_ns]
    assert set(separated) == {True, False}


def test_more_steps_are_kept_only_meanwhile():
    delays, times_ns = lone_satellite(), [second * SECOND_NS for second in range(3 * CACHED_STEPS)]
    with delays.keeping_steps():
        first, *_ = map(delays.mesh, times_ns)
        assert delays.mesh(0) is first
    assert delays.mesh(0) is not first
