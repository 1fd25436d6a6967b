"""Truth 2: defects found in other tools, each with the check that would have shown it and the size it had there.

Where it is cheap, the defect is committed here on purpose, to show that the tolerance sees it.
"""

from datetime import UTC, datetime, timedelta
from math import cos, pi, radians, sin, sqrt

import numpy as np
import pytest
from skyfield.api import EarthSatellite, wgs84
from skyfield.framelib import itrs

from quorbit.network.arrays import SECOND_NS, UNREACHABLE
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.network.routes.routing_nodes import RoutingNodes
from quorbit.network.space.constants import SPEED_OF_LIGHT_KM_S, propagation_ns
from quorbit.network.space.constellation import Constellation, ElementShell
from quorbit.network.space.elements import read_elements
from quorbit.network.space.frames import itrs_from_teme, time_scale
from quorbit.network.space.ground import GroundStation, positions_itrs_km
from quorbit.network.space.gsl import GslPolicy
from quorbit.network.space.isl import IslLimits, IslPolicy, closest_approach_km, lengths_km
from quorbit.network.space.links import LinkRates, LinkRules, Topology
from quorbit.network.space.walker import WalkerShell, walker_models
from tests.network.elevations import elevation_deg

START = datetime(2026, 11, 22, tzinfo=UTC)
SHELL = WalkerShell("s1", "walker_delta", 72, 22, phasing=39, altitude_km=550, inclination_deg=53)
PLACES = (
    GroundStation("svalbard", 78.23, 15.39, 450, 10),
    GroundStation("quito", -0.18, -78.47, 2850, 25),
    GroundStation("lhasa", 29.65, 91.1, 3650, 25),
    GroundStation("hobart", -42.88, 147.33, 0, 40),
    GroundStation("reykjavik", 64.13, -21.9, 0, 25),
)

A_MILLIMETRE_KM = 1e-6
TEN_METRES_KM = 0.01


@pytest.fixture(scope="module")
def constellation():
    return Constellation([SHELL], START)


@pytest.fixture(scope="module")
def topology(constellation):
    return Topology(constellation, PLACES, LinkRules(isl={"s1": IslPolicy()}))


def skyfield_satellites(every):
    """Skyfield's own satellites from our elements, which it flies and turns by itself."""
    return [EarthSatellite.from_satrec(model, time_scale()) for model in list(walker_models(SHELL, START))[::every]]


def skyfield_time(at_s):
    return time_scale().from_datetime(START + timedelta(seconds=at_s))


# StarryNet runs every link at 175,912 km/s, Stardust at 0.99 c, OpenSN at 300,000 km/s.
def test_every_kind_of_link_runs_at_the_speed_of_light(constellation, topology):
    links = topology.links_at(0)
    delay_ns = RoutingNodes(constellation.endpoints, PLACES).delays_ns(links)
    length_km = np.concatenate((links.isl_km, links.isl_km, links.gsl_km, links.gsl_km))
    assert np.abs(delay_ns - length_km / SPEED_OF_LIGHT_KM_S * 1e9).max() <= 0.5
    for wrong_km_s in (175_912.0, 0.99 * SPEED_OF_LIGHT_KM_S, 300_000.0):
        assert np.abs(delay_ns - length_km / wrong_km_s * 1e9).min() > 0.5


def test_the_link_that_starrynet_gives_11_ms():
    delay_ms = float(propagation_ns(np.array([1970.04]))[0]) / 1e6
    assert delay_ms == pytest.approx(6.571, abs=5e-4)


# StarryNet rounds delays to 0.01 ms, Celestial holds back changes below 0.5 ms.
def test_delays_have_nanoseconds_and_follow_every_update(topology):
    plan = OrbitDelays(["sat/s1/00/00", "sat/s1/20/10"], topology)
    delays = [int(plan.at(second * SECOND_NS).delay_ns[0, 1]) for second in range(10)]
    assert len(set(delays)) == 10
    assert any(delay % 10_000 for delay in delays)


# StarryNet's 25 degrees act as 8.6, Hypatia's flat triangle as 23.6.
@pytest.mark.parametrize("at_s", [0.0, 1234.5])
def test_the_elevation_mask_is_exact(constellation, topology, at_s):
    linked = {tuple(pair) for pair in topology.links_at(at_s).gsl.tolist()}
    position_km = constellation.positions_itrs_km(at_s)
    margins = []
    for number, place in enumerate(PLACES):
        above = elevation_deg(place, position_km) - place.elevation_mask_deg
        assert {satellite for station, satellite in linked if station == number} == set(np.flatnonzero(above >= 0))
        margins += np.abs(above).tolist()
    assert min(margins) < 1.4  # some satellite tries it: Hypatia's 23.6 degrees would be seen


def test_the_mask_at_550_km_reaches_1123_km(topology):
    # On the ellipsoid and with osculating heights the published 1,123.4 km holds to some 20 km.
    quito = [GroundStation("quito", -0.18, -78.47)]
    topology = Topology(topology.constellation, quito, topology.rules)
    reach = max(topology.links_at(at_s).gsl_km.max(initial=0) for at_s in range(0, 600, 20))
    assert reach == pytest.approx(1123.4, abs=20)


# Independent authority: Skyfield's own WGS84, frames and altaz.
@pytest.mark.parametrize("at_s", [0.0, 0.5, 4321.25, 86_400.0])
def test_slant_range_and_elevation_as_skyfield_says(constellation, at_s):
    every = 97
    position_km = constellation.positions_itrs_km(at_s)[::every]
    for place in PLACES:
        station = wgs84.latlon(place.latitude_deg, place.longitude_deg, elevation_m=place.altitude_m)
        station_km = np.broadcast_to(positions_itrs_km([place]), position_km.shape)
        range_km, elevation = lengths_km(station_km, position_km), elevation_deg(place, position_km)
        for number, satellite in enumerate(skyfield_satellites(every)):
            altitude, _, distance = (satellite - station).at(skyfield_time(at_s)).altaz()
            assert range_km[number] == pytest.approx(distance.km, abs=TEN_METRES_KM)
            assert elevation[number] == pytest.approx(altitude.degrees, abs=1e-3)


# Celestial and DSNS turn the Earth once in 86,400 s, Celestial by whole seconds only.
@pytest.mark.parametrize("at_s", [0.0, 0.75, 1000.5, 86_400.0, 432_000.25])
def test_the_earth_turns_by_the_stars_and_without_steps(constellation, at_s):
    every = 211
    ours_km = constellation.positions_itrs_km(at_s)[::every]
    theirs_km = np.array([s.at(skyfield_time(at_s)).frame_xyz(itrs).km for s in skyfield_satellites(every)])
    assert np.abs(ours_km - theirs_km).max() < TEN_METRES_KM / 10
    teme_km = constellation.positions_teme_km(at_s)[::every]
    start_rad = constellation.epoch.sidereal_angle_rad(0.0)
    if at_s >= 1000:
        solar_km = itrs_from_teme(teme_km, start_rad + 2 * pi * at_s / 86_400)
        assert np.abs(solar_km - theirs_km).max() > 1
    if at_s % 1:
        stepped_km = itrs_from_teme(teme_km, constellation.epoch.sidereal_angle_rad(int(at_s)))
        assert np.abs(stepped_km - theirs_km).max() > TEN_METRES_KM


# Celestial cuts positions to whole kilometres: 0.96 km off in the mean.
def test_positions_are_not_cut(constellation):
    position_km = constellation.positions_itrs_km(7.0)
    assert np.abs(position_km - np.trunc(position_km)).mean() == pytest.approx(0.5, abs=0.02)


# Celestial's in-plane gaps run from 1,856 to 1,976 km.
def test_satellites_are_evenly_spaced_in_their_plane():
    models = list(walker_models(SHELL, START))
    anomalies = np.degrees([model.mo for model in models]).reshape(72, 22)
    gaps = (anomalies - np.roll(anomalies, 1, axis=1)) % 360
    assert np.abs(gaps - 360 / 22).max() < 1e-9


def test_in_plane_links_are_equally_long(constellation):
    ring = Topology(constellation, rules=LinkRules(isl={"s1": IslPolicy(kind="ring")})).links_at(0)
    chord_km = 2 * (6378.137 + 550) * sin(pi / 22)
    assert np.abs(ring.isl_km - chord_km).max() < 3  # short-period J2; the defect has over a hundred


# Celestial has no phasing, many state none.
def test_planes_are_phased():
    models = list(walker_models(SHELL, START))
    first = np.degrees([model.mo for model in models[::22]])
    steps = np.diff(first) % 360
    assert np.abs(steps - 360 * 39 / 1584).max() < 1e-9
    nodes = np.degrees([model.nodeo for model in models[::22]])
    assert np.abs(np.diff(nodes) - 5).max() < 1e-9


# Hypatia's 550 km fly at 508.7, because 15.19 rev/day is not their mean motion.
def test_shells_fly_where_they_are_asked_to(constellation):
    models = list(walker_models(SHELL, START))
    altitude_km = np.array([model.a * model.radiusearthkm - 6378.137 for model in models])
    assert np.abs(altitude_km - 550).max() < A_MILLIMETRE_KM
    assert models[0].no_kozai * 1440 / (2 * pi) == pytest.approx(15.05, abs=0.01)
    heights_km = np.linalg.norm(constellation.positions_teme_km(0), axis=1) - 6378.137
    assert heights_km.mean() == pytest.approx(550, abs=3)


# DSNS has two-body orbits: no nodal precession.
def test_planes_precess(constellation):
    def node_deg(at_s):
        one, other = constellation.positions_teme_km(at_s)[[0, 5]]
        normal = np.cross(one, other)
        return np.degrees(np.arctan2(normal[0], -normal[1]))

    drift_deg = (node_deg(86_400.0) - node_deg(0.0) + 180) % 360 - 180
    assert drift_deg == pytest.approx(-4.49, abs=0.03)


# Stardust puts every satellite at about 412 km.
def test_every_element_set_flies_on_its_own_orbit(scattered_file):
    constellation = Constellation([ElementShell("scattered", scattered_file)])
    radius_km = np.linalg.norm(constellation.positions_teme_km(0), axis=1)
    for radius, model in zip(radius_km, read_elements(scattered_file).models, strict=True):
        axis_km = (398600.8 / (model.no_kozai / 60) ** 2) ** (1 / 3)
        assert abs(radius - axis_km) < axis_km * model.ecco + 15


# LeoEM uses y twice and never z, so that a first hop is shorter than straight up.
def test_lengths_use_all_three_axes():
    ends = np.eye(3) * [3.0, 4.0, 12.0]
    assert lengths_km(np.zeros((3, 3)), ends).tolist() == [3.0, 4.0, 12.0]
    assert lengths_km(np.zeros((1, 3)), np.array([[3.0, 4.0, 12.0]])).tolist() == [13.0]


def test_no_first_hop_is_shorter_than_straight_up(topology):
    lowest_km = 550 - 12 - 21.4  # short-period J2, and the equator's bulge under the poles
    assert min(topology.links_at(at_s).gsl_km.min(initial=9e9) for at_s in range(0, 600, 30)) > lowest_km


# OpenSN adds geodetic altitudes to a spherical radius: kilometres.
def test_stations_stand_on_the_ellipsoid():
    places = [GroundStation("equator", 0, 0), GroundStation("pole", 90, 0), GroundStation("up", 0, 90, 1000)]
    expected_km = [[6378.137, 0, 0], [0, 0, 6356.752314245], [0, 6379.137, 0]]
    assert np.abs(positions_itrs_km(places) - expected_km).max() < A_MILLIMETRE_KM
    for place in PLACES:
        theirs_km = wgs84.latlon(place.latitude_deg, place.longitude_deg, place.altitude_m).itrs_xyz.km
        assert np.abs(positions_itrs_km([place])[0] - theirs_km).max() < A_MILLIMETRE_KM


# OpenSN links a station to its nearest satellite even below the horizon.
@pytest.mark.parametrize("policy", [GslPolicy("best", 3), GslPolicy("best", 1, 20_000), GslPolicy("all", 1, 20_000)])
def test_no_station_sees_through_the_earth(constellation, policy):
    topology = Topology(constellation, PLACES, LinkRules(gsl=policy))
    position_km = constellation.positions_itrs_km(0)
    links = topology.links_at(0)
    lowest = 0 if policy.max_range_km else 10
    for station, satellite in links.gsl.tolist():
        assert elevation_deg(PLACES[station], position_km[[satellite]])[0] >= lowest
    assert "svalbard" not in {PLACES[station].name for station in links.gsl[:, 0]}  # 53 degrees do not reach it


# Emulators that link whatever is listed.
def test_no_link_through_the_earth(tmp_path, constellation):
    file = tmp_path / "pairs.csv"
    file.write_text("0,11\n0,1\n0,2\n0,3\n")  # the far side, then one, two and three places along the plane
    for grazing_km, longest in ((80.0, 2), (0.0, 2), (-6378.0, 11)):
        rules = LinkRules({"s1": IslPolicy("pairs", pairs_file=file)}, IslLimits(grazing_altitude_km=grazing_km))
        links = Topology(constellation, rules=rules).links_at(0)
        assert links.isl[:, 1].max() == longest


def test_grazing_height_is_where_the_line_comes_lowest():
    apart = radians(40)
    one, other = np.array([[7000.0, 0, 0]]), np.array([[7000 * cos(apart), 7000 * sin(apart), 0]])
    assert closest_approach_km(one, other)[0] == pytest.approx(7000 * cos(apart / 2))
    above = np.array([[9000.0, 100, 0]])
    assert closest_approach_km(one, above)[0] == 7000  # rising away: lowest at its own end


def test_grazing_limit_at_550_km_is_5016_km():
    half = sqrt((6378.137 + 550) ** 2 - (6378.137 + 80) ** 2)
    limits = IslLimits()
    for stretch, allowed in ((0.9999, True), (1.0001, False)):
        across = half * stretch
        height = sqrt((6378.137 + 550) ** 2 - across**2)
        assert limits.allow(np.array([[height, across, 0]]), np.array([[height, -across, 0]]))[0] == allowed
    assert 2 * half == pytest.approx(5016.6, abs=0.1)


# Celestial gives ground-to-ground paths their delay as bandwidth.
def test_a_ground_path_has_the_rate_of_its_slowest_link(constellation):
    cities = [GroundStation("tokyo", 35.68, 139.77), GroundStation("london", 51.51, -0.13)]
    topology = Topology(constellation, cities, LinkRules(isl={"s1": IslPolicy()}))
    rates = LinkRates(isl_gbps=100, gsl_up_mbps=160, gsl_down_mbps=1000)
    snapshot = OrbitDelays(["gs/tokyo", "gs/london", "sat/s1/00/00"], topology, rates=rates).at(0)
    assert snapshot.ns_per_byte.tolist() == [[0, 50, 50], [50, 0, 50], [8, 8, 0]]
    assert (snapshot.delay_ns != UNREACHABLE).all()
