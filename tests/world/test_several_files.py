"""Exports as their programs write them, in several files or joined into one."""

import json

import pytest

from quorbit.network.tables.table_files import TableError
from quorbit.scenario import ScenarioError, load_scenario
from quorbit.scenario.files.booking_files import read_bookings
from quorbit.scenario.files.bundle_files import Portable
from quorbit.world.bookings import bookings_of
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.network.test_element_forms import ISS, JOINABLE

STK_COLUMNS = "   Access        Start Time (UTCG)           Stop Time (UTCG)        Duration (sec)\n"
STK_CSV = '"Access","Start Time (UTCG)","Stop Time (UTCG)","Duration (sec)"\n'
PASS = "20 Sep 2008 13:00:00.000", "20 Sep 2008 13:05:00.000", "300.000"
GPREDICT = """\
Upcoming passes for {}
Observer: Kiruna, Northern Sweden, Europe
LAT:67.86 LON:20.96
-----------------------------------------------------------------------
 AOS                  TCA                  LOS                  Max El
-----------------------------------------------------------------------
 2008/09/20 13:00:00  2008/09/20 13:02:30  2008/09/20 13:05:00   12.73

 Orbit 100
----------------------------------------------
 Time                  Az      El  Range Footp
----------------------------------------------
 2008/09/20 13:00:00 224.67   0.00  2678  5071
"""


def stk_section(satellite):
    row = "    ".join(("1", *PASS))
    statistics = f"Min Duration    {row}\nMax Duration    {row}\nMean Duration    300.000\nTotal Duration    300.000\n"
    return f"Kiruna-To-{satellite}\n-----------\n{STK_COLUMNS}   {row}\n\n{statistics}\n"


def aws_page(*satellites):
    times = {"startTime": "2008-09-20T13:00:00Z", "endTime": "2008-09-20T13:05:00Z"}
    return json.dumps(
        {"contactList": [{"groundStation": "Kiruna", "satelliteArn": each} | times for each in satellites]}
    )


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    return tuple(folder / name for name in files)


def stk_csv(satellite, hour=13):
    row = ",".join(("1", *PASS)).replace(" 13:", f" {hour}:")
    return {f"passes/Satellite-{satellite}-To-Facility-Kiruna Access.csv": f"{STK_CSV}{row}\n"}


@pytest.mark.parametrize(
    "files",
    [
        {"stk.txt": stk_section("A-1") + stk_section("B")},
        {"gpredict.txt": GPREDICT.format("A-1") + GPREDICT.format("B")},
        {"aws.json": aws_page("A-1") + aws_page() + "\n" + aws_page("B")},
        {"1.json": aws_page("A-1"), "2.json": aws_page("B"), "3.json": aws_page()},
        stk_csv("A-1") | stk_csv("B-Sensor-Dish"),
        stk_csv("A-1") | {"b.txt": GPREDICT.format("B"), "Kiruna-To-C.csv": STK_CSV},
    ],
    ids=["stk", "gpredict", "joined pages", "pages", "stk csv", "mixed"],
)
def test_exports_give_the_same_bookings(files, tmp_path):
    rows = read_bookings(write(tmp_path, files)).rows
    assert [{row.station, row.satellite} for row in rows] == [{"Kiruna", "A-1"}, {"Kiruna", "B"}]
    assert {row.end_ns - row.begin_ns for row in rows} == {300 * 10**9}


def test_files_must_agree_on_dates_or_seconds(tmp_path):
    files = write(tmp_path, stk_csv("A") | {"b.csv": "station,satellite,start,end\nKiruna,B,0,300\n"})
    with pytest.raises(TableError, match=r"b\.csv:2: has times as seconds, and passes/Satellite-A.* as dates"):
        read_bookings(files)


def fleet(folder, **settings):
    forms = zip(("csv", "json", "kvn", "xml"), range(4), strict=True)
    sets = {
        f"sets/{form}.txt": JOINABLE[form](
            ISS | {"NORAD_CAT_ID": 7 + n, "OBJECT_NAME": f"S{n}", "MEAN_ANOMALY": 90 * n}
        )
        for form, n in forms
    }
    write(folder, sets | {"sets/.DS_Store": "\0"})
    tables = {
        "consensus": {"protocol": "pbft", "delta_ms": 1e8},
        "committee": [{"on": "s1"}],
        "shell": [{"pattern": "elements", "file": "sets"}],
        "ground_station": [{"name": "Kiruna", "latitude_deg": 50, "longitude_deg": 21}],
        "network": {"store_and_forward": True, "bookings": "passes"},
    }
    return make_scenario(tables, set=settings, folder=folder)


def test_a_folder_is_the_list_of_its_files_and_travels_with_the_run(tmp_path, monkeypatch):
    passes = write(tmp_path, stk_csv("S0") | stk_csv("S1", hour=14))
    scenario = fleet(tmp_path)
    assert scenario.network.bookings == passes
    monkeypatch.chdir(tmp_path / "passes")
    assert fleet(tmp_path, **{"network.bookings": [each.name for each in passes]}) == scenario
    moved = load_scenario(Portable.of(scenario).write(tmp_path / "run"))
    assert len(build_world(moved, warn=False).hosts) == 4
    assert [row[:5] for row in read_bookings(moved.network.bookings).rows] == [
        row[:5] for row in read_bookings(passes).rows
    ]


def test_many_files_with_one_name_travel_with_the_run_under_short_names(tmp_path):
    ((name, text),) = stk_csv("S0").items()
    (tmp_path / "passes").mkdir()
    write(tmp_path, {name.replace("/", f"/{day}/"): text for day in range(20)})
    moved = load_scenario(Portable.of(fleet(tmp_path)).write(tmp_path / "run"))
    rows = read_bookings(moved.network.bookings).rows
    assert [{row.station, row.satellite} for row in rows] == [{"Kiruna", "S0"}] * 20
    assert moved.network.bookings[-1].name == name.replace("passes/", "_19_")


def test_a_pass_that_two_exports_share_is_booked_once(tmp_path):
    write(tmp_path, stk_csv("S0") | {"passes/again.txt": GPREDICT.format("S0")})
    scenario = fleet(tmp_path)
    bookings = bookings_of(scenario, build_world(scenario, warn=False).constellation, ["Kiruna"])
    assert len(bookings.windows) == len(bookings.rows) == 1
    assert bookings.warnings == (f"{tmp_path}/passes/again.txt:7: repeats an earlier booking, which is used once",)


def test_a_mistake_in_a_folder_that_an_override_names_says_which_file_has_it(tmp_path):
    write(tmp_path, stk_csv("S0") | {"passes/old/monday.txt": "station,satellite\nKiruna,S0\n"})
    with pytest.raises(ScenarioError, match=r"line 1 of old/monday\.txt needs columns"):
        fleet(tmp_path, **{"network.bookings": "passes"})


def test_mistakes_name_the_file_that_has_them(tmp_path):
    write(tmp_path, stk_csv("S0") | {"passes/again.txt": GPREDICT.format("S0").replace("13:05", "13:06")})
    with pytest.raises(ScenarioError, match=r"line 7 of again\.txt has a booking .* on line 2 of Satellite-S0-To"):
        build_world(fleet(tmp_path))
    with pytest.raises(ScenarioError, match=r"no such file: .*gone\.csv"):
        fleet(tmp_path, **{"network.bookings": ["passes", "gone.csv"]})
    (tmp_path / "empty").mkdir()
    with pytest.raises(ScenarioError, match="has no files"):
        fleet(tmp_path, **{"network.bookings": "empty"})
