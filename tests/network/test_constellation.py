"""Constellations: names and order, mixed shells, and satellites that cannot fly."""

import json
from datetime import UTC, datetime, timedelta

import numpy as np
import pytest
from sgp4.api import WGS72, Satrec
from sgp4.conveniences import jday_datetime
from sgp4.exporter import export_tle

from quorbit.network.arrays import NO_PLANE
from quorbit.network.space.constants import DAY_S
from quorbit.network.space.constellation import Constellation, ElementShell
from quorbit.network.space.elements import read_elements
from quorbit.network.space.frames import Epoch
from quorbit.network.space.walker import WalkerShell, kozai_mean_motion_rad_min, walker_models
from tests.network.element_files import FALLING, days_until_return, orbits, sets_file
from tests.network.element_files import element_file as omm_file
from tests.shared import element_sets

START = datetime(2026, 11, 22, tzinfo=UTC)


def walker(name="s1", pattern="walker_delta", planes=3, satellites_per_plane=2, phasing=1, **keys):
    keys = {"altitude_km": 550, "inclination_deg": 53} | keys
    return WalkerShell(name, pattern, planes, satellites_per_plane, phasing, **keys)


def test_names_are_plane_major_with_two_digits():
    constellation = Constellation([walker(), walker("big", planes=101, satellites_per_plane=1)], START)
    assert constellation.endpoints[:6] == (
        "sat/s1/00/00", "sat/s1/00/01", "sat/s1/01/00", "sat/s1/01/01", "sat/s1/02/00", "sat/s1/02/01",
    )  # fmt: skip
    assert constellation.endpoints[-1] == "sat/big/100/00"
    assert constellation.plane_of[:7].tolist() == [0, 0, 1, 1, 2, 2, 0]
    assert constellation.index_in_plane[:7].tolist() == [0, 1, 0, 1, 0, 1, 0]
    assert constellation.satellites_of("big").tolist() == list(range(6, 107))
    assert len(constellation) == 107
    with pytest.raises(ValueError, match="'s9' is unknown, where there are s1, big"):
        constellation.satellites_of("s9")


def test_a_star_spreads_over_half_the_circle():
    star = list(walker_models(walker(pattern="walker_star", planes=6, first_raan_deg=20), START))
    delta = list(walker_models(walker(planes=6, first_raan_deg=20), START))
    assert np.degrees([model.nodeo for model in star[::2]]) == pytest.approx([20, 50, 80, 110, 140, 170])
    assert np.degrees([model.nodeo for model in delta[::2]]) == pytest.approx([20, 80, 140, 200, 260, 320])


@pytest.mark.parametrize("inclination_deg", [0, 53, 63.4349, 86.4, 97.6, 180])
@pytest.mark.parametrize("altitude_km", [120, 550, 20_200, 50_000])
def test_the_semi_major_axis_is_as_asked(altitude_km, inclination_deg):
    (model,) = walker_models(
        walker(planes=1, satellites_per_plane=1, phasing=0, altitude_km=altitude_km, inclination_deg=inclination_deg),
        START,
    )
    assert model.a * model.radiusearthkm - 6378.137 == pytest.approx(altitude_km, abs=1e-7)
    assert model.no_kozai == pytest.approx(kozai_mean_motion_rad_min(altitude_km, inclination_deg), rel=1e-15)


def test_elements_and_walkers_together_move_as_they_do_apart(scattered_file):
    elements = ElementShell("scattered", scattered_file)
    start = datetime(2022, 9, 15, tzinfo=UTC)
    together = Constellation([walker(), elements, walker("s2")], start)
    apart = [Constellation([shell], start) for shell in (walker(), elements, walker("s2"))]
    assert list(together.endpoints) == [name for single in apart for name in single.endpoints]
    alone_km = np.concatenate([single.positions_itrs_km(77.7) for single in apart])
    assert np.array_equal(together.positions_itrs_km(77.7), alone_km)
    assert set(together.plane_of[6:-6]) == {NO_PLANE}
    assert together.endpoints[6] == "sat/scattered/101"


@pytest.mark.validate
@pytest.mark.parametrize(
    ("name", "flying", "warnings"),
    [
        ("Starlink", 3021, ["2 of 3023 satellites left out: 2 with a mean altitude"]),
        ("Iridium", 31, []),
        ("OneWeb", 426, []),
    ],
)
def test_real_files_fly_at_their_median_epoch(name, flying, warnings):
    constellation = Constellation([ElementShell("s", element_sets(name))])
    assert len(constellation) == flying
    assert constellation.start.date() == datetime(2022, 9, 14).date()
    assert len(constellation.list_warnings(0)) == len(warnings)
    assert all(text in said for text, said in zip(warnings, constellation.list_warnings(0), strict=True))
    assert not np.isnan(constellation.positions_itrs_km(0)).any()


def test_generated_files_fly_at_their_median_epoch(decaying_file):
    constellation = Constellation([ElementShell("s", decaying_file)])
    assert len(constellation) == 25
    assert constellation.start == datetime(2022, 9, 14, 12, tzinfo=UTC)
    (warning,) = constellation.list_warnings(0)
    assert "2 of 27 satellites left out: 2 with a mean altitude" in warning
    assert not np.isnan(constellation.positions_itrs_km(0)).any()


def element_file(folder, *sets):
    """A TLE file of (number, eccentricity, revolutions per day, days after START)."""
    lines = []
    for number, eccentricity, revolutions, days in sets:
        model = Satrec()
        epoch = (START + timedelta(days=days)).replace(tzinfo=None) - datetime(1949, 12, 31)
        motion = revolutions * 2 * np.pi / 1440
        model.sgp4init(
            WGS72, "i", number, epoch.total_seconds() / 86400, 1e-4, 0, 0, eccentricity, 0.1, 0.9, 0.2, motion, 0.3
        )
        model.classification, model.intldesg, model.elnum, model.revnum = "U", "20001A", 1, 1
        lines += export_tle(model)
    file = folder / "made.tle"
    file.write_text("\n".join(lines))
    return file


def test_what_cannot_fly_is_left_out_and_counted_once(tmp_path):
    file = element_file(
        tmp_path,
        (1, 0.001, 15, 0),
        (2, 0.001, 16.75, 0),
        (3, 0.9, 15, 0),
        (4, 0.001, 15, 20),
        (1, 0.002, 15, 1),
        (5, 0.001, 0.3, 0),
    )
    constellation = Constellation([ElementShell("s", file)], START)
    assert tuple(constellation.endpoints) == ("sat/s/1", "sat/s/4", "sat/s/5")
    assert constellation.index_in_plane.tolist() == [0, 3, 5]
    assert [warning.replace(str(file), "FILE") for warning in constellation.list_warnings(0)] == [
        "FILE: 2 of 5 satellites left out: 1 with a mean altitude below 120 km (2), 1 refused by SGP4 (3)",
        "FILE: 1 of 6 element sets are not used: each satellite uses its set nearest to the start",
        "FILE: 1 of 3 element sets have an epoch more than 14 days from the run that begins at 2026-11-22T00:00:00Z,"
        " the farthest 20 days",
    ]
    assert {"sat/s/2", "sat/s/3", "1", "2", "4"} == constellation.left_out[0]


@pytest.mark.parametrize(("start_day", "flown"), [(-2, 0), (1, 0), (2.4, 0), (2.6, 1), (6, 2), (90, 2)])
def test_of_a_satellites_history_the_set_nearest_to_the_start_flies(tmp_path, start_day, flown):
    file = element_file(tmp_path, (1, 0.001, 15.5, 1), (1, 0.002, 15.4, 4), (1, 0.003, 15.3, 6))
    start = START + timedelta(days=start_day)
    constellation = Constellation([ElementShell("s", file)], start)
    assert tuple(constellation.endpoints) == ("sat/s/1",)
    sgp4 = Satrec.twoline2rv(*file.read_text().splitlines()[2 * flown : 2 * flown + 2])
    error, position_km, _ = sgp4.sgp4(*jday_datetime(start))
    assert error == 0
    assert constellation.positions_teme_km(0)[0] == pytest.approx(position_km, abs=0.01)


def test_a_history_starts_with_its_newest_sets(tmp_path):
    """A start half way between two sets that are years apart would suit neither."""
    file = element_file(tmp_path, (1, 0.001, 15, -900), (1, 0.001, 15, 0), (2, 0.001, 14, -900), (2, 0.001, 14, 0))
    assert Constellation([ElementShell("s", file)]).start == START


EQUATORIAL = {"INCLINATION": 0.01, "MEAN_MOTION": 1.0027}


@pytest.mark.parametrize(
    ("sets", "names"),
    [
        ([(7, "OBJECT A", 0, 0, {"OBJECT_ID": "2026-001"}), (7, "LARK", 5, 90)], "7 7"),
        ([(7, "LARK", 0, 0), (7, "LARK", 0, 0.1), (7, "LARK", 9, 50)], "7 7 7"),
        ([(7, "", 0, 0, EQUATORIAL), (7, "", 0, 320, EQUATORIAL | {"RA_OF_ASC_NODE": 40})], "7 7"),
        ([(7, "A", 0, 0), (7, "B", 0, 2), (7, "A", 9, 50), (8, "A", 0, 4)], "7 7-2 7 8"),
        ([(7, "", 0, 0), (7, "", 0, 0, {"INCLINATION": 80})], "7 7-2"),
        ([(99999, "A", 0, 0), (99999, "B", 1, 0), (99999, "A", 2, 0)], "99999 99999-2 99999"),
        ([(0, "", 0, 0), (0, "", 1, 0), (0, "", 0, 0)], "0 0-2 0"),
        ([(0, "UNKNOWN", 0, 0), (0, "UNKNOWN", 1, 0)], "0 0-2"),
        ([(0, "SAT", 0, 0), (0, "SAT", 0, 90)], "0 0-2"),
    ],
)
def test_a_satellite_is_its_catalogue_number_unless_several_share_it(tmp_path, sets, names):
    assert read_elements(sets_file(tmp_path, START, *sets)).names == tuple(names.split())


def test_satellites_that_share_a_number_are_counted(tmp_path):
    file = sets_file(tmp_path, START, *((99999, f"LARK-{number}", number / 12, 46.5 * number) for number in range(3)))
    constellation = Constellation([ElementShell("s", file)], START)
    assert tuple(constellation.endpoints) == ("sat/s/99999", "sat/s/99999-2", "sat/s/99999-3")
    assert "3 satellites have the catalogue number 99999" in constellation.list_warnings(0)[0]


def test_an_orbit_that_cannot_be_foreseen_is_left_out(tmp_path):
    """SGP4 goes on raising a satellite as it was raised at its epoch, here to 49,000 km after three months."""
    file = omm_file(tmp_path, START, orbits(START, 1, 2, altitude_km=456))
    raised, kept = json.loads(file.read_text())
    file.write_text(json.dumps([raised | {"BSTAR": -0.032}, kept]))
    soon, late = (Constellation([ElementShell("s", file)], START + timedelta(days=days)) for days in (1, 92))
    assert tuple(soon.endpoints) == ("sat/s/1", "sat/s/2")
    assert tuple(late.endpoints) == ("sat/s/2",)
    assert "1 of 2 satellites left out: 1 whose orbit cannot be predicted that far (1)" in late.list_warnings(0)[0]


def test_nothing_left(tmp_path):
    file = element_file(tmp_path, (3, 0.9, 15, 0))
    with pytest.raises(ValueError, match="none of its 1 satellites is usable"):
        Constellation([ElementShell("s", file)], START)


def falling_and_healthy(folder):
    return ElementShell("s", sets_file(folder, START, (1, "", 0, 0, FALLING), (2, "", 0, 90, {"BSTAR": 1e-4})))


def test_a_decayed_satellite_never_returns(tmp_path):
    shell = falling_and_healthy(tmp_path)
    constellation, (falling, _) = Constellation([shell], START), read_elements(shell.file).models
    times_s = np.sort([*np.arange(0, 60 * DAY_S, 3600), days_until_return(falling) * DAY_S])
    is_down = np.isnan(constellation.tracks_itrs_km(times_s)).any(axis=2)
    changes_km = [falling.sgp4_tsince(at_s / 60) and (falling.am - falling.a) * 6378.135 for at_s in times_s]
    first = next(time for time, change_km in enumerate(changes_km) if change_km < -0.015 * falling.a * 6378.135)
    assert is_down.tolist() == [[time >= first for time in range(len(times_s))], [False] * len(times_s)]
    assert falling.sgp4_tsince(60 * 1440)[0] == 0  # SGP4 itself has it far away


def test_the_start_a_window_and_a_run_judge_an_orbit_alike(tmp_path):
    shell = falling_and_healthy(tmp_path)
    return_days = days_until_return(read_elements(shell.file).models[0])
    for days, flies in ((0, True), (1, True), (10, False), (return_days, False), (60, False), (-30, False)):
        at_s = days * DAY_S
        run, window = Constellation([shell], START), Constellation([shell], START, at_s)
        assert ("sat/s/1" in Constellation([shell], START + timedelta(days=days)).endpoints) == flies
        for position_km in (
            run.positions_itrs_km(at_s)[0],
            window.positions_itrs_km(0)[0],
            window.subset(np.array([1, 0])).positions_itrs_km(0)[1],
        ):
            assert np.isfinite(position_km).all() == flies


def test_an_orbit_that_lasts_only_hours_counts_in_those(tmp_path):
    shell = ElementShell("s", sets_file(tmp_path, START, (1, "", 0, 0, FALLING | {"BSTAR": 3})))
    assert np.isfinite(Constellation([shell], START).positions_itrs_km(60)).all()


def test_the_warnings_look_at_the_time_of_the_run(tmp_path):
    shell = falling_and_healthy(tmp_path)
    assert Constellation([shell], START).list_warnings(60) == []
    for flown_s, end_s in ((60 * DAY_S, 0), (0, 60 * DAY_S)):
        old, down = Constellation([shell], START, flown_s).list_warnings(end_s)
        assert "2 of 2 element sets have an epoch more than 14 days" in old
        assert old.endswith("the farthest 60 days")
        assert "1 of 2 satellites are down, without a position or links, by 5,184,000 s of flight" in down


@pytest.mark.parametrize(
    ("revolutions", "eccentricity", "inclination_deg"),
    [(2.006, 0.72, 63.4), (2.25, 0.72, 27), (1.0027, 0.0002, 0.05), (0.3, 0.85, 60), (12, 0.15, 80)],
    ids=["Molniya", "transfer", "geostationary", "very high", "low and eccentric"],
)
def test_eccentric_and_high_orbits_stay_usable(tmp_path, revolutions, eccentricity, inclination_deg):
    orbit = {"MEAN_MOTION": revolutions, "ECCENTRICITY": eccentricity, "INCLINATION": inclination_deg, "BSTAR": 1e-4}
    constellation = Constellation([ElementShell("s", sets_file(tmp_path, START, (1, "", 0, 0, orbit)))], START)
    assert np.isfinite(constellation.tracks_itrs_km(np.arange(0, 90 * DAY_S, 4000.0))).all()


@pytest.mark.parametrize(
    ("keys", "what"),
    [
        ({"planes": 0}, "planes"),
        ({"satellites_per_plane": 0}, "satellites_per_plane"),
        ({"phasing": 3}, "phasing = 3 must be between 0 and planes - 1"),
        ({"altitude_km": 100}, "altitude_km = 100 must be 120 to 50,000"),
        ({"inclination_deg": 190}, "inclination_deg = 190 must be 0 to 180"),
    ],
)
def test_shells_that_cannot_be(keys, what):
    with pytest.raises(ValueError, match=what):
        walker(**keys)


def test_constellations_that_cannot_be():
    with pytest.raises(ValueError, match="same name"):
        Constellation([walker(), walker()], START)
    with pytest.raises(ValueError, match="start is needed"):
        Constellation([walker()])
    with pytest.raises(ValueError, match="time zone"):
        Constellation([walker()], datetime(2026, 1, 1))


def test_the_earth_turns_alike_with_every_release_of_skyfield():
    """Each brings newer measurements, and predictions for a year: 33 ms between two of them are 15 m on the ground."""
    delta_t_s = [Epoch(datetime(year, 11, 22, tzinfo=UTC)).skyfield_time(0).delta_t for year in (1960, 2022, 2026)]
    assert delta_t_s == pytest.approx([33.3300433, 69.2026669, 69.0983910], abs=1e-7)


def test_a_few_satellites_fly_alone_as_they_do_among_all():
    shells = [
        WalkerShell("a", "walker_delta", 6, 4, 1, (550.0, 700.0), 53.0),
        WalkerShell("b", "walker_star", 3, 5, 0, (800.0,), "sun_synchronous"),
    ]
    flying = Constellation(shells, datetime(2026, 1, 1, tzinfo=UTC))
    some = np.array([60, 3, 47, 0, 25])
    for at_s in (0.0, 4321.5):
        assert np.array_equal(flying.subset(some).positions_itrs_km(at_s), flying.positions_itrs_km(at_s)[some])


def test_utc_falls_behind_by_a_second_at_a_leap_second():
    epoch = Epoch(datetime(2016, 12, 31, 23, 59, 58, tzinfo=UTC))
    times_s = np.array([0.25, 1.25, 2.25, 3.25, 4.25])
    days, fractions = epoch.all_utc_days(times_s)
    after_midnight_s = (days - 2457754.5 + fractions) * 86_400
    assert after_midnight_s == pytest.approx([-1.75, -0.75, -0.25, 0.25, 1.25], abs=1e-6)
    assert [epoch.utc_days(at_s) for at_s in times_s] == list(zip(days, fractions, strict=True))
