"""A limit on inter-satellite links is named if it lengthens the routes between replicas, and only then."""

import re

import pytest

from quorbit.scenario.constellations import CONSTELLATIONS
from quorbit.world import link_limits
from quorbit.world.build import build_world
from tests.ideal import make_scenario

SHORT_RANGE = {"planes": 12, "satellites_per_plane": 9, "altitude_km": 1400, "inclination_deg": 55, "phasing": 1}
THROUGH_EARTH = SHORT_RANGE | {"satellites_per_plane": 8, "altitude_km": 550}
DENSE = SHORT_RANGE | {"satellites_per_plane": 12}
NEAREST = DENSE | {"isl": "nearest", "isl_per_satellite": 6}
POLAR = {"pattern": "walker_star", "planes": 6, "satellites_per_plane": 11, "altitude_km": 780, "inclination_deg": 86.4}


def world(shell, count=10, **network):
    consensus = {"protocol": "pbft", "delta_ms": 5000}
    tables = {"shell": [shell], "committee": [{"on": "s1", "count": count}], "consensus": consensus}
    return build_world(make_scenario(tables | {"network": {"isl_max_range_km": 5016} | network}))


def mean_delay_ns(built):
    return built.delays.at(0).delay_ns.mean()


@pytest.mark.parametrize("count", [10, 108])
def test_the_range_is_named_with_its_factor_and_a_remedy_that_works(count):
    limited = world(SHORT_RANGE, count)
    (told,) = limited.warnings
    assert told.startswith("network.isl_max_range_km = 5016 forbids 108 of 216 inter-satellite links")
    factor, enough_km = re.search(r"([\d.]+) times as long; (\d+) allows them all$", told).groups()
    free = world(SHORT_RANGE, count, isl_max_range_km=float(enough_km))
    assert free.warnings == ()
    assert float(factor) == pytest.approx(mean_delay_ns(limited) / mean_delay_ns(free), rel=0.1)


@pytest.mark.parametrize(
    ("shell", "network", "cause"),
    [
        (THROUGH_EARTH, {}, "96 of 192 ISLs would pass below network.isl_grazing_altitude_km = 80"),
        (POLAR | {"polar_cutoff_deg": 30}, {}, "shell.s1.polar_cutoff_deg = 30"),
        (DENSE | {"planes": 8}, {"isl_terminals": 3, "isl_max_range_km": 9000}, "isl_terminals = 3, only 144 of 192"),
        (NEAREST, {"isl_max_range_km": 2600}, "isl_max_range_km = 2600"),
    ],
)
def test_each_limit_is_named(shell, network, cause):
    (told,) = world(shell, **network).warnings
    assert cause in told
    assert "times as long" in told


def test_links_from_a_file_are_checked_too(tmp_path):
    ring = [(each, (each + 1) % 24) for each in range(24)]
    chords = [(each, (each + 4) % 24) for each in range(24)]
    file = tmp_path / "links.csv"
    file.write_text("".join(f"{one},{other}\n" for one, other in ring + chords))
    shell = {"planes": 1, "satellites_per_plane": 24, "altitude_km": 1400, "inclination_deg": 55, "isl": str(file)}
    assert world(shell).warnings == (), "the chords are forbidden, but the ring is hardly longer"
    (told,) = world(shell, processing_us_per_hop=10_000).warnings
    assert told.startswith("network.isl_max_range_km = 5016 forbids 24 of 48")


def test_a_limit_that_disconnects_replicas_shares_their_note():
    (told,) = world(SHORT_RANGE | {"phasing": 0}).warnings
    assert "routes between replicas do not exist" in told
    assert told.endswith("forbids 108 of 216 inter-satellite links at the start; 5400 allows them all")


def test_no_links_are_chosen_again_for_a_whole_grid(monkeypatch):
    monkeypatch.delattr(link_limits, "Topology")
    assert world(DENSE).warnings == ()


@pytest.mark.validate
@pytest.mark.parametrize("name", sorted(CONSTELLATIONS.keys() - {"starmind"}))
@pytest.mark.ci_cases("iridium", "starlink_shell4", "starlink_shell5")
def test_no_named_constellation_is_warned_of(name):
    tables = {"constellation": name, "committee": [{"on": "s1", "count": 20}], "consensus": {"protocol": "pbft"}}
    assert not [each for each in build_world(make_scenario(tables)).warnings if "times as long" in each]


@pytest.mark.validate
def test_limits_that_harm_only_together_are_named_together():
    shell = {"planes": 10, "satellites_per_plane": 10, "altitude_km": 1400, "inclination_deg": 70}
    (told,) = world(shell | {"polar_cutoff_deg": 60}, 20, isl_terminals=3).warnings
    assert re.match(
        r"limits on links .* 1.\d times as long: with shell.s1.polar_cutoff_deg.*, and with .*terminals", told
    )


@pytest.mark.validate
def test_a_raised_grazing_altitude_is_advised_to_be_lowered():
    (told,) = world(SHORT_RANGE, isl_max_range_km=6000, isl_grazing_altitude_km=1000).warnings
    (clear_km,) = re.search(r"times as long; (\d+) allows them all$", told).groups()
    assert world(SHORT_RANGE, isl_max_range_km=6000, isl_grazing_altitude_km=int(clear_km)).warnings == ()


def test_without_a_written_range_lasers_reach_to_the_horizon():
    tables = {"shell": [SHORT_RANGE], "committee": [{"on": "s1", "count": 10}], "consensus": {"protocol": "pbft"}}
    built = build_world(make_scenario(tables))
    assert (len(built.topology.links_at(0.0).isl), built.warnings) == (216, ())


def test_under_store_and_forward_a_range_gets_no_warning():
    assert world(SHORT_RANGE | {"phasing": 0}, store_and_forward=True).warnings == ()
