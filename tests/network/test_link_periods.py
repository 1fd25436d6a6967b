"""Contacts do not depend on how they are found, and a run looks no further ahead than it must."""

import numpy as np
import pytest

from quorbit.network.model import DAY_NS
from quorbit.network.routes import link_periods
from quorbit.network.routes.contacts import ContactFinder
from quorbit.network.space.links import Topology
from quorbit.world.build import build_world
from tests.few_satellites import HOUR_NS, drawn_satellites, five_satellites
from tests.ideal import make_scenario

SHELL = {"name": "s", "planes": 3, "satellites_per_plane": 4, "phasing": 0, "isl": "nearest"}
SHELL |= {"altitude_km": 1_000, "inclination_deg": 60}
FLEET = {
    "duration_s": 7_200,
    "consensus": {"protocol": "longest_chain"},
    "network": {"store_and_forward": True, "isl_max_range_km": 5_000, "reconfiguration_interval_s": 60},
    "committee": [{"on": "s"}],
    "shell": [SHELL],
}
HIGH = SHELL | {"name": "high", "altitude_km": 3_000, "isl": "ring", "links_to": ["s"]}
ROME = {"name": "rome", "latitude_deg": 41.9, "longitude_deg": 12.5, "elevation_mask_deg": 5}
FLEETS = {
    "nearest": {"shell.0.isl_per_satellite": 1, "network.isl_acquisition_s": 150},
    "no-range": {"shell.0.altitude_km": 4_000, "shell.0.isl_per_satellite": 3, "network.isl_max_range_km": 1e6},
    "ties": {"shell.0.planes": 1, "shell.0.satellites_per_plane": 12, "shell.0.inclination_deg": 0}
    | {"shell.0.isl_per_satellite": 1},
    "shells": {"shell": [SHELL, HIGH], "network.isl_max_range_km": 14_000},
    "grid": {"shell.0.isl": "plus_grid", "shell.0.satellites_per_plane": 10, "network.isl_acquisition_s": 45},
    "one-antenna": {"ground_station": [ROME | {"antennas": 1}], "shell.0.isl_per_satellite": 2},
}


def scenario_of(fleet, folder):
    if fleet == "elements":
        return drawn_satellites(folder, np.random.default_rng(3), 7)
    return five_satellites() if fleet == "stations" else make_scenario(FLEET, set=FLEETS[fleet])


@pytest.mark.validate
@pytest.mark.parametrize("fleet", [*FLEETS, "elements", "stations"])
@pytest.mark.ci_cases("nearest", "ties", "shells", "stations")
def test_all_steps_at_once_give_the_contacts_of_each_step(fleet, tmp_path, monkeypatch):
    scenario = scenario_of(fleet, tmp_path)

    def plans(steps):
        monkeypatch.setattr(link_periods, "_MOST_STEPS", steps)
        delays = build_world(scenario).delays
        return [delays.contacts(int(hours * HOUR_NS)) for hours in (1.001, 3, 0.7)]

    assert build_world(scenario).topology.possible_isls() is not None
    in_one_block, in_many_blocks = plans(10**6), plans(7)
    monkeypatch.setattr(Topology, "possible_isls", lambda _: None)
    assert in_one_block == in_many_blocks == plans(7)
    assert len(in_one_block[1].contacts) > 10


@pytest.mark.validate
def test_plans_share_their_equal_contacts():
    delays = build_world(make_scenario(FLEET)).delays
    longer, shorter = (delays.contacts(hours * HOUR_NS).contacts for hours in (3, 2))
    assert len(set(map(id, longer)) & set(map(id, shorter))) == len(set(longer) & set(shorter)) > 10


@pytest.mark.validate
@pytest.mark.parametrize(("phasing", "days"), [(0, [2]), (1, [2, 11])])
def test_later_contacts_are_searched_for_a_mean_delay_only_if_a_route_is_missing(phasing, days, monkeypatch):
    asked_ns, until = [], ContactFinder.until
    monkeypatch.setattr(ContactFinder, "until", lambda finder, at_ns: asked_ns.append(at_ns) or until(finder, at_ns))
    network = build_world(make_scenario(FLEET, set={"shell.0.phasing": phasing})).network
    exists = network.has_mean_delay(12, DAY_NS)
    assert asked_ns == [each * DAY_NS for each in days]
    assert exists == (network.mean_delay_s(np.ones((12, 12)), DAY_NS) is not None) == (phasing == 0)


@pytest.mark.validate
def test_exact_ties_go_to_the_lower_index(monkeypatch):
    topology = build_world(make_scenario(FLEET, set={"shell.0.isl_per_satellite": 1})).topology
    lattice_km = np.array([(9_000.0, 100.0 * (number // 4), 100.0 * (number % 4)) for number in range(12)])
    monkeypatch.setattr(topology.constellation, "positions_itrs_km", lambda _: lattice_km)
    pairs = topology.possible_isls()
    linked, _ = topology.isls_along(pairs, np.zeros(1), lattice_km[:, None])
    assert pairs[linked[:, 0]].tolist() == sorted([[0, 1], [1, 2], [2, 3], *([each, each + 4] for each in range(8))])
