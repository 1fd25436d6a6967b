"""Booked passes, antennas and horizons decide which ground contacts a run has."""

import csv
import re
from datetime import timedelta

import numpy as np
import pytest
from skyfield.api import EarthSatellite, load, wgs84

from quorbit.bounds.run_setup import setup_of
from quorbit.cli import main
from quorbit.network.routes.ground_schedule import GroundWindow, assign_antennas
from quorbit.network.routes.handover import Handover, ReconfigurationSchedule
from quorbit.network.space.ground import GroundStation
from quorbit.network.space.passes import find_passes
from quorbit.network.tables.table_files import TableError
from quorbit.node.protocol_registry import load_protocol
from quorbit.scenario import ScenarioError, load_scenario
from quorbit.scenario.files.booking_files import read_bookings
from quorbit.scenario.files.contact_files import read_contacts
from quorbit.scenario.files.time_windows import parse_timestamp_ns, unix_ns
from quorbit.study.design.repetition import repetition, with_epochs
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from quorbit.world.contact_waits import longest_wait_s
from tests.few_satellites import START, five_satellites
from tests.ideal import make_scenario

S = 10**9
HEADER = "station,satellite,start,end\n"
TLE = """\
IRIDIUM 137
1 43076U 17083G   21040.48082306  .00000103  00000-0  29798-4 0  9990
2 43076  86.3940  58.5385 0002505  86.4765 273.6717 14.34216701164142
"""


def changed(scenario, settings, folder):
    (folder / "scenario.toml").write_text(scenario.toml())
    return load_scenario(folder / "scenario.toml", set=settings)


def booked(folder, text, **settings):
    (folder / "booked.csv").write_text(text)
    return changed(five_satellites(), {"network.bookings": "booked.csv", **settings}, folder)


def uplinks(world, until_s=86_400):
    plan = world.network.contacts(until_s * S)
    found = [
        (each.begin_ns / S, each.end_ns / S, plan.names[each.tail], plan.names[each.head]) for each in plan.contacts
    ]
    return sorted(each for each in found if each[2].startswith("gs/") and each[3].startswith("sat/"))


@pytest.fixture(scope="module")
def passes():
    """The first day's passes of five satellites as (start, end, station, satellite), without those at the start."""
    return [each for each in uplinks(build_world(five_satellites())) if each[0] > 0 and each[1] < 86_400]


def rows(passes):
    return "".join(f"{station},{satellite},{begin},{end}\n" for begin, end, station, satellite in passes)


def test_a_repetition_does_not_move_bookings_in_seconds(passes, tmp_path):
    scenario = booked(tmp_path, HEADER + rows(passes))
    later = repetition(with_epochs(scenario, START), 1, START, ("start",), 1)
    shift_s = (later.start - START).total_seconds()
    world = build_world(later)
    expected = [each for each in passes if each[0] > shift_s]
    found = [each for each in uplinks(world) if each[0] > 0]
    assert shift_s > 3600
    assert [each[2:] for each in found] == [each[2:] for each in expected] != []
    assert [each[0] + shift_s for each in found] == pytest.approx([each[0] for each in expected], abs=15)


def test_a_start_of_bookings_without_any_is_reported(tmp_path):
    scenario = changed(five_satellites(), {"network.bookings_start": START}, tmp_path)
    assert "network.bookings_start has no effect without network.bookings in seconds" in build_world(scenario).warnings


def test_only_the_booked_part_of_a_pass_is_a_contact(passes, tmp_path):
    begin, end, *link = passes[3]
    wanted = [(begin + 7.5, end - 100, *link)]
    world = build_world(booked(tmp_path, HEADER + rows(wanted)))
    assert uplinks(world) == wanted
    between = world.delays_between(link)
    assert [between.at(round(at_s * S)).reachable[0, 1] for at_s in (begin, begin + 30, end - 60)] == [
        False,
        True,
        False,
    ]
    assert not world.warnings


def test_bookings_that_the_orbits_or_names_do_not_allow_get_a_warning_with_their_line(passes, tmp_path):
    (begin, end, *link), other = passes[:2]
    text = rows([(begin, end + 200, *link), (other[1] + 600, other[1] + 900, *other[2:])])
    world = build_world(booked(tmp_path, f"{HEADER}{text}svalbrad,00/01,0,9\ntroll,Sat7,0,9\ntroll,Sat7,10,19\n"))
    assert uplinks(world) == [(begin, end, *link)]
    assert [each.partition("booked.csv:")[2] for each in world.warnings] == [
        '4: the booking is not used: no ground station is called "svalbrad", did you mean "svalbard"?',
        '5: the booking is not used: "Sat7" does not name one satellite; write an endpoint, such as sat/s/00/00'
        ", or add the name to network.satellite_names (also line 6)",
        f"2: the booking of {link[1]} at {link[0][3:]} is cut by 200 s to the pass above elevation_mask_deg = 10",
        f"3: the booking of {other[3]} at {other[2][3:]} is outside every pass above elevation_mask_deg = 10,"
        " and is not used",
    ]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            "troll,00/01,0,60\nTroll,sat/s/00/01,50,90",
            "line 3 has a booking of sat/s/00/01 at troll that overlaps the one on line 2 by 10 s",
        ),
        ("troll,00/01,60,60", 'line 2 ends at "60", which must be later than its start'),
        ("troll,00/01,soon,60", 'line 2 start "soon" must be seconds from the start'),
        ("troll,00/01,0", 'line 2 end "" must be seconds'),
        (",00/01,0,60", "line 2 needs a station and a satellite"),
        ("troll,00/01,0,2026-03-20T00:01:00Z", "must be seconds from the start, like the times before it"),
        ("troll,00/01,03/04/2026 10:00,03/04/2026 10:05", "may have the day or the month first"),
        ("troll,00/01,46101.25,46101.256", "a spreadsheet's day numbers"),
        ("troll,00/01,2026-02-30T00:00:00Z,2026-03-20T00:00:00Z", "line 2 start"),
        ("troll,00/01,2027-01-01 10:00,2027-01-01 10:05", "at 2027-01-01T10:00:00Z, and none lies within the run"),
        ("kiruna,00/01,0,60", 'line 2 cannot be used, nor can any other: no ground station is called "kiruna"'),
    ],
)
def test_a_malformed_or_overlapping_booking_is_refused_with_its_line(text, message, tmp_path):
    with pytest.raises(ScenarioError, match=re.escape(message)):
        build_world(booked(tmp_path, HEADER + text))


@pytest.mark.parametrize(
    "written",
    [
        "2026-03-20T13:04:05.5Z",
        "2026-03-20 14:04:05.5+01:00",
        "2026-03-20 13:04:05.500 UTC",
        "20 Mar 2026 13:04:05.500",
        "2026/03/20-13:04:05.5",
        "2026-079T13:04:05.5",
        "20.03.2026 13:04:05.5",
        "20/03/2026 13:04:05.5",
        "3/20/26 1:04:05.5 PM",
        "1774011845.5",
        "1774011845500",
        "2026-03-20 14:04:05.5 UTC+1",
        "2026-03-20 18:34:05.5 GMT+0530",
        "2026-03-20 08:04:05.5 -5",
        "2026-03-20 12:34:05.5 -0:30",
        '"Fri, 20 Mar 2026 13:04:05.5 GMT"',
        "20-Mar-26 13:04:05.5",
        "March 20 2026 1:04:05.5 pm",
    ],
)
def test_times_are_read_in_the_formats_of_planning_tools(written, tmp_path):
    (tmp_path / "b.csv").write_text(f"Ground Station,NORAD ID,AOS (UTC),LOS (UTC)\na,1,{written},2027-01-01T00:00Z\n")
    read = read_bookings(tmp_path / "b.csv")
    assert read.absolute
    assert read.rows[0].begin_ns == unix_ns(START + timedelta(hours=13, minutes=4, seconds=5.5))


def test_a_day_may_end_at_24_hours():
    assert parse_timestamp_ns("2026-03-19T24:00:00Z") == unix_ns(START)


@pytest.mark.parametrize("reader", [read_bookings, read_contacts])
@pytest.mark.parametrize(
    ("columns", "written", "message"),
    [
        (
            "Start Time (LCLG),Stop Time (LCLG)",
            "20 Mar 2026 01:00:00",
            ':1: has times that are not in UTC under "Start',
        ),
        ("AOS (UTC+1),LOS (UTC+1)", "2026-03-20 01:00", ":1: has times that are not in UTC"),
        ("start_cest,end_cest", "2026-03-20 01:00", ":1: has times that are not in UTC"),
        ("start,end", "2026-03-20 01:00:00 CET", 'have an offset such as +01:00 in place of "CET"'),
        ("start,end", "2026-03-20 01:00 Europe/Berlin", 'in place of "Europe/Berlin"'),
        ("start,end", "2026-03-20 13:00 AM", "must be seconds from the start"),
        ("start,end", "2026-03-20 24:01", "must be seconds from the start"),
        ("start,end", "20 Marzo 2026 01:00", "must be seconds from the start"),
    ],
)
def test_local_and_impossible_times_are_refused(reader, columns, written, message, tmp_path):
    (tmp_path / "b.csv").write_text(f"station,satellite,{columns}\na,1,{written},2027-01-01T00:00Z\n")
    with pytest.raises(TableError, match=re.escape(message)):
        reader(tmp_path / "b.csv")


def test_an_access_report_of_stk_names_its_links_in_titles(tmp_path):
    head = '"Access","Start Time (UTCG)","Stop Time (UTCG)","Duration (sec)"\n'
    row = "1,20 Mar 2026 00:01:00.000,20 Mar 2026 00:02:00.000,60.000\n"
    text = f'"Troll-To-Sat1"\n{head}{row}\nGlobal Statistics\n"Min Duration",{row[2:]}\n"Troll-To-Sat2"\n{head}{row}'
    (tmp_path / "b.csv").write_text(text)
    read = read_bookings(tmp_path / "b.csv")
    assert [each[:3] for each in read.rows] == [(3, "Troll", "Sat1"), (10, "Troll", "Sat2")]
    assert not read.warnings


def test_an_antenna_serves_passes_in_order_and_needs_its_setup_time():
    def served(**station):
        windows = [GroundWindow(begin * S, 0, number, end * S) for number, (begin, end) in enumerate(spans)]
        found = assign_antennas(windows, [GroundStation("a", 0, 0, **station)])
        return [(each.begin_ns // S, each.end_ns // S) for each in found]

    spans = [(0, 100), (10, 90), (50, 200), (210, 300)]
    assert served() == served(antennas=3) == spans
    assert served(antennas=1) == [(0, 100), (100, 200), (210, 300)]
    assert served(antennas=1, setup_s=30) == [(0, 100), (130, 200), (230, 300)]
    assert served(antennas=2, setup_s=30) == [(0, 100), (10, 90), (120, 200), (210, 300)]


def test_a_booking_without_a_free_antenna_gets_a_warning(passes, tmp_path):
    first, second = [each for each in passes if each[2] == "gs/svalbard"][:2]
    station = {"ground_station.0.antennas": 1, "ground_station.0.setup_s": second[0] - first[1] + 45}
    world = build_world(booked(tmp_path, HEADER + rows([first, second]), **station))
    assert uplinks(world) == [first, (second[0] + 45, *second[1:])]
    assert re.search(r"booked.csv:3: .* loses its first 45 s, because with antennas = 1", world.warnings[0])


def test_without_store_and_forward_antennas_limit_the_links_to_the_nearest():
    def links(**more):
        shell = {"planes": 6, "satellites_per_plane": 6, "altitude_km": 8000, "inclination_deg": 60}
        stations = [{"name": "a", "latitude_deg": 0, "longitude_deg": 0, **more}]
        tables = {"shell": [shell], "ground_station": stations, "committee": [{"on": "ground"}]}
        world = build_world(make_scenario(tables | {"consensus": {"protocol": "pbft"}}), warn=False)
        return sorted(world.links_at(0).gsl_km)

    assert len(links()) > 2
    assert links(antennas=2) == links()[:2]


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"ground_station.0.setup_s": 60}, "needs antennas"),
        ({"ground_station.0.setup_s": 60, "network.store_and_forward": False}, "needs network.store_and_forward"),
        ({"network.store_and_forward": False}, "needs store_and_forward = true"),
        ({"network.gsl_policy": "best"}, "the bookings choose the links"),
        ({"ground_station.0.horizon_deg": [[0, 5]], "network.gsl_max_range_km": 900}, "is replaced by network.gsl_max"),
        ({"ground_station.0.horizon_deg": [[400, 5]]}, "azimuths from 0 to 360"),
        ({"shell.0.first_longitude_deg": 5, "shell.0.first_raan_deg": 5}, "takes the place of first_raan_deg"),
    ],
)
def test_a_key_that_would_have_no_effect_is_refused(settings, message, tmp_path):
    with pytest.raises(ScenarioError, match=message):
        booked(tmp_path, HEADER + "troll,00/01,0,60", **settings)


@pytest.mark.validate
def test_timeouts_follow_from_the_booked_passes_even_if_these_end_with_the_run(passes, tmp_path):
    everything = longest_wait_s(build_world(five_satellites()))
    world = build_world(booked(tmp_path, HEADER + rows(passes[::3])))
    setup = setup_of(world, load_protocol("pbft"))
    consensus = setup.scenario.consensus
    assert 2 * everything < longest_wait_s(world) == consensus.delta_ms / 1e3 < consensus.timeout_ms / 1e3 < 86_400
    assert not setup.world.warnings


def test_bookings_that_end_early_get_a_warning(passes, tmp_path):
    world = build_world(booked(tmp_path, HEADER + rows(each for each in passes if each[1] < 30_000)))
    assert any("before the run does" in each for each in setup_of(world, load_protocol("pbft")).world.warnings)


@pytest.mark.validate
def test_the_passes_that_sky_writes_give_the_same_run(tmp_path):
    settings = {"ground_station.0.antennas": 1, "ground_station.0.setup_s": 900.5}  # station 1 has no limit
    scenario = changed(five_satellites(duration_s=20_000), settings, tmp_path)
    sets = [part for key, value in settings.items() for part in ("--set", f"{key}={value}")]
    assert main(["sky", str(tmp_path / "scenario.toml"), "--passes", str(tmp_path / "p.csv"), *sets]) == 0
    again = simulate(changed(scenario, {"network.bookings": "p.csv", **settings}, tmp_path))
    first = simulate(scenario)
    assert (again.digest, again.warnings) == (first.digest, first.warnings)
    assert first.ok


def one_satellite(folder, **station):
    (folder / "one.tle").write_text(TLE)
    lines = "".join(f"{key} = {value}\n" for key, value in station.items())
    (folder / "one.toml").write_text(
        'start = 2021-02-09T00:00:00Z\nshell = [{ pattern = "elements", file = "one.tle" }]\n'
        f'[[ground_station]]\nname = "hill"\nlatitude_deg = 48\nlongitude_deg = 11\n{lines}'
    )
    return folder / "one.toml"


def passes_of(file):
    topology = build_world(load_scenario(file, to_run=False), to_run=False, warn=False).topology
    return find_passes(topology.constellation, topology.ground, 86_400)


def skyfield_view():
    scale = load.timescale()
    return EarthSatellite(*TLE.splitlines()[1:], ts=scale), wgs84.latlon(48, 11), scale


def test_sky_writes_the_passes_that_skyfield_finds(tmp_path):
    assert main(["sky", str(one_satellite(tmp_path, elevation_mask_deg=5)), "--passes", str(tmp_path / "p.csv")]) == 0
    written = [
        row
        for row in csv.DictReader((tmp_path / "p.csv").read_text().splitlines())
        if "T00:00:00Z" not in row["rise"] + row["set"]
    ]
    satellite, station, scale = skyfield_view()
    times, kinds = satellite.find_events(station, scale.utc(2021, 2, 9), scale.utc(2021, 2, 10), 5)
    rises = [index for index in np.flatnonzero(kinds == 0) if index + 2 < len(kinds)]
    assert len(written) == len(rises) > 2
    for row, rise in zip(written, rises, strict=True):
        for column, event in (("rise", rise), ("set", rise + 2)):
            assert abs((times[event].utc_datetime() - START.fromisoformat(row[column])).total_seconds()) < 1
        highest_deg = (satellite - station).at(times[rise + 1]).altaz()[0].degrees
        assert float(row["max_elevation_deg"]) == pytest.approx(highest_deg, abs=0.1)


def test_a_level_horizon_equals_a_mask(tmp_path):
    level = passes_of(one_satellite(tmp_path, horizon_deg=[[0, 5], [180, 5]]))
    assert level == passes_of(one_satellite(tmp_path, elevation_mask_deg=5)) != []


def test_a_mask_limits_a_negative_horizon_and_is_negative_only_with_one(tmp_path):
    limited = passes_of(one_satellite(tmp_path, horizon_deg=[[0, -2]], elevation_mask_deg=0))
    assert limited == passes_of(one_satellite(tmp_path, elevation_mask_deg=0)) != []
    with pytest.raises(ScenarioError, match=r"must be 0 or more; .* give horizon_deg"):
        passes_of(one_satellite(tmp_path, elevation_mask_deg=-2))


def test_a_station_links_to_a_satellite_below_the_horizontal(tmp_path):
    file = one_satellite(tmp_path, horizon_deg=[[0, -3]])
    rise_s = next(each.rise_s for each in passes_of(file) if each.rise_s > 10)
    world = build_world(load_scenario(file, to_run=False), to_run=False, warn=False)
    ground, satellites = world.topology.ground, world.topology.constellation
    links = [len(ground.links(at_s, satellites.positions_itrs_km(at_s))) for at_s in (rise_s - 2, rise_s + 2)]
    assert links == [0, 1]


@pytest.mark.parametrize("skyline", [[[30, 2], [90, 20], [200, 4], [300, 11]], [[0, -4], [120, -2], [240, 3]]])
def test_satellites_rise_and_set_on_the_skyline(tmp_path, skyline):
    found = passes_of(one_satellite(tmp_path, horizon_deg=skyline))
    at_s = np.array([time_s for each in found for time_s in (each.rise_s, each.set_s) if 0 < time_s < 86_400])
    satellite, station, scale = skyfield_view()
    elevation, azimuth, _ = (satellite - station).at(scale.utc(2021, 2, 9, 0, 0, at_s)).altaz()
    assert len(at_s) > 5
    assert elevation.degrees == pytest.approx(np.interp(azimuth.degrees, *np.array(skyline).T, period=360), abs=0.05)


def test_a_booking_may_name_a_satellite_as_its_element_set_does(tmp_path):
    first = next(each for each in passes_of(one_satellite(tmp_path)) if each.set_s - each.rise_s > 60)
    begin_s = round(first.rise_s) + 1
    (tmp_path / "b.csv").write_text(f"{HEADER}Facility/Hill,Satellite/Iridium_137,{begin_s},{begin_s + 30}\n")
    settings = {"network.store_and_forward": True, "network.bookings": "b.csv"}
    world = build_world(load_scenario(tmp_path / "one.toml", set=settings, to_run=False), to_run=False)
    assert uplinks(world) == [(begin_s, begin_s + 30, "gs/hill", "sat/s1/43076")]


def test_a_geostationary_satellite_stays_at_its_longitude():
    shell = {"planes": 1, "satellites_per_plane": 1, "altitude_km": 35_786, "inclination_deg": 0}
    tables = {"shell": [shell | {"first_longitude_deg": 19.2}], "committee": [{"on": "s1"}], "start": START}
    world = build_world(make_scenario(tables | {"consensus": {"protocol": "pbft"}}), warn=False)
    x_km, y_km, _ = world.constellation.tracks_itrs_km(np.array([0.0, 40_000, 86_400]))[0].T
    assert np.degrees(np.arctan2(y_km, x_km)) == pytest.approx(19.2, abs=0.1)


def test_handovers_counted_at_once_equal_those_counted_one_by_one(tmp_path):
    world = build_world(load_scenario(one_satellite(tmp_path, elevation_mask_deg=0), to_run=False), to_run=False)
    handover = Handover(world.topology, ReconfigurationSchedule(120 * S))
    counts = handover.vectorised_counts(sorted(handover.choices.until_ns(20_000 * S)))
    assert counts == handover.turns(20_000 * S)
    assert sum(each.handovers for each in counts) > 0
