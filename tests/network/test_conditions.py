"""Conditions of the orbit: shadow against Skyfield and closed forms, radiation against AP8, and the edges of both."""

from datetime import UTC, datetime
from importlib.resources import files

import numpy as np
import pytest
from skyfield.api import load_file
from skyfield.framelib import itrs
from skyfield.positionlib import Geocentric

from quorbit.network.key_declarations import keys_of
from quorbit.network.space.conditions import CONDITIONS, Belt, Shadow, windows
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.frames import time_scale
from quorbit.network.space.radiation import trapped_protons
from quorbit.network.space.sunlight import shadow_depth_rad, sun_itrs_km
from quorbit.network.space.walker import WalkerShell

START = datetime(2026, 1, 1, tzinfo=UTC)
DAY_S = 86_400.0
AU_KM = 149_597_870.7
SECOND_NS = 1_000_000_000
SOUTH_ATLANTIC = -26.0, -48.0


def constellation(altitude_km=550.0, inclination_deg=53.0, planes=12, each=11, start=START, **keys):
    shell = WalkerShell("s1", "walker_delta", planes, each, 0, altitude_km, inclination_deg, **keys)
    return Constellation([shell], start)


def everybody(flying):
    return np.arange(len(flying))


@pytest.fixture(scope="module")
def ephemeris():
    kernel = load_file(str(files("skyfield_data") / "data" / "de421.bsp"))
    yield kernel
    kernel.close()


@pytest.mark.parametrize(
    ("altitude_km", "inclination_deg"), [(550, 53), (525, 30), (1400, 97.6), (20_200, 55), (35_786, 0)]
)
def test_the_shadow_is_that_of_skyfield_all_year(ephemeris, altitude_km, inclination_deg):
    flying = constellation(altitude_km, inclination_deg)
    dark = 0
    for day in range(0, 365, 28):
        position_km = flying.positions_itrs_km(day * DAY_S)
        now = flying.epoch.skyfield_time(day * DAY_S)
        times = time_scale().tt_jd(np.full(len(flying), now.tt))
        theirs = Geocentric((position_km @ itrs.rotation_at(now)).T / AU_KM, t=times, center=399).is_sunlit(ephemeris)
        depth_rad = shadow_depth_rad(position_km, sun_itrs_km(flying.epoch, day * DAY_S))
        # The Sun is known to 0.01 degrees, which a low satellite flies in a sixth of a second.
        certain = np.abs(depth_rad) > np.radians(0.01)
        assert np.array_equal((depth_rad < 0)[certain], theirs[certain])
        assert certain.mean() > 0.98
        dark += int((depth_rad > 0).sum())
    assert dark > 0


@pytest.mark.parametrize(("altitude_km", "dark"), [(550, 0.050), (800, 0.028), (1000, 0.015), (1400, 0.0)])
def test_a_dawn_dusk_orbit_is_dark_as_the_closed_form_says(altitude_km, dark):
    # Over a year: from the angle between the orbit's plane and the Sun, with a cylinder for a shadow.
    flying = constellation(altitude_km, "sun_synchronous", 1, 60, node_local_time_h=18.0)
    shares = [Shadow().holds(flying, everybody(flying), day * DAY_S).mean() for day in range(0, 365, 5)]
    assert np.mean(shares) == pytest.approx(dark, abs=0.003)


@pytest.mark.parametrize(
    ("altitude_km", "inclination_deg", "per_cm2_s"),
    [(550, 53, 38.7), (1200, 53, 736.6), (525, 30, 38.8), (1975, 30, 8149)],
)
def test_protons_over_a_day_are_those_of_ap8(altitude_km, inclination_deg, per_cm2_s):
    # What the model itself gives for the same places: `benchmarks.trapped_protons.flux`.
    flying = constellation(altitude_km, inclination_deg, 12, 5, datetime(2026, 3, 20, tzinfo=UTC))
    flux = [trapped_protons(flying.positions_itrs_km(at_s)).mean() for at_s in np.arange(0, DAY_S, 1200)]
    assert np.mean(flux) == pytest.approx(per_cm2_s, rel=0.02)


def places_km(height_km, latitudes_deg, longitudes_deg):
    north, east = np.meshgrid(np.radians(latitudes_deg), np.radians(longitudes_deg))
    toward = np.stack([np.cos(north) * np.cos(east), np.cos(north) * np.sin(east), np.sin(north)], axis=-1)
    return (6378.137 + height_km) * toward.reshape(-1, 3)


@pytest.mark.parametrize(
    ("height_km", "peak"), [(120, 0), (200, 18.6), (250, 65.2), (12_000, 44.6), (13_000, 8.8), (15_000, 0), (35_786, 0)]
)
def test_protons_fall_to_zero_beyond_the_table_as_in_ap8(height_km, peak):
    # The peaks are those of `benchmarks.trapped_protons.flux` at the same places.
    flux = trapped_protons(places_km(height_km, range(-30, 31, 5), range(-180, 180, 20)))
    assert flux.max() == pytest.approx(peak, rel=0.3)


def test_the_south_atlantic_anomaly_is_centred_where_the_manual_says():
    places = places_km(550, range(-60, 10, 3), range(-120, 60, 3))
    longitude_deg = np.degrees(np.arctan2(places[:, 1], places[:, 0]))
    assert np.average(longitude_deg, weights=trapped_protons(places)) == pytest.approx(-35, abs=1)


def test_low_satellites_meet_strong_radiation_over_the_south_atlantic_alone():
    flying = constellation()
    inside = []
    for at_s in np.arange(0, DAY_S, 600):
        x, y, z = flying.positions_itrs_km(at_s)[Belt().holds(flying, everybody(flying), at_s)].T
        inside += zip(np.degrees(np.arcsin(z / 6928)), np.degrees(np.arctan2(y, x)), strict=True)
    apart_deg = np.abs(np.array(inside) - SOUTH_ATLANTIC).max(axis=0)
    assert len(inside) > 100
    assert (apart_deg < (30, 60)).all()


@pytest.mark.parametrize(("condition", "within_s"), [(Shadow(), 0.005), (Belt(), 1.0)])
def test_a_condition_begins_and_ends_at_the_edges_of_its_windows(condition, within_s):
    flying = constellation()
    found = windows(condition, flying, everybody(flying), 0, 6000 * SECOND_NS)
    edges = 0
    for satellite, own in enumerate(found):
        for begin_ns, end_ns in own:
            for edge_ns, before, after in ((begin_ns, False, True), (end_ns, True, False)):
                assert edge_ns % 1_000_000 == 0
                if edge_ns < 6000 * SECOND_NS and satellite % 5 == 0:
                    held = [
                        condition.holds(flying, np.array([satellite]), edge_ns / SECOND_NS + step_s)[0]
                        for step_s in (-within_s, within_s)
                    ]
                    assert held == [before, after]
                    edges += 1
    assert edges > 10


def test_windows_do_not_hang_on_the_time_that_is_asked_for():
    flying = constellation()
    some = np.array([3, 50, 101])
    hour = windows(Shadow(), flying, some, 0, 3600 * SECOND_NS)
    within = windows(Shadow(), flying, some, 777 * SECOND_NS, 3000 * SECOND_NS)
    expected = [
        [
            (begin, min(end, 3000 * SECOND_NS))
            for begin, end in own
            if end > 777 * SECOND_NS and begin < 3000 * SECOND_NS
        ]
        for own in hour
    ]
    assert within == expected


def test_a_shadow_that_began_before_has_its_true_beginning():
    flying = constellation()
    dark = np.flatnonzero(Shadow().holds(flying, everybody(flying), 0.0))
    found = windows(Shadow(), flying, dark, 0, SECOND_NS)
    lasted_s = [-begin_ns / SECOND_NS for ((begin_ns, end_ns),) in found]
    assert {end_ns for ((_, end_ns),) in found} == {SECOND_NS}
    assert min(lasted_s) > 0
    # At 550 km no shadow lasts longer than 35.6 minutes, and those in the middle of it have half of that behind them.
    assert 25 * 60 < max(lasted_s) < 36 * 60


def test_in_high_orbits_radiation_never_ends():
    flying = constellation(3000, 0)
    hour_ns = 3600 * SECOND_NS
    (own,) = windows(Belt(), flying, np.array([0]), 0, hour_ns)
    assert [end_ns for _, end_ns in own] == [hour_ns]
    assert own[0][0] <= -7200 * SECOND_NS


def test_each_condition_says_what_it_is():
    for name, condition in CONDITIONS.items():
        assert condition.name == name
        assert condition.does
    assert [(key.name, key.default, key.needed) for key in keys_of(Belt)] == [("protons_per_cm2_s", 100, False)]
    assert list(keys_of(Shadow)) == []
