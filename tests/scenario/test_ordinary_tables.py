"""Tables as people, spreadsheets and other programs write them say the same as clean ones, or say what is odd."""

import re
from pathlib import Path

import pytest

from quorbit.scenario import ScenarioError, make_scenario
from quorbit.scenario.files.booking_files import read_bookings
from quorbit.scenario.files.data_files import (
    TableError,
    read_delays,
    read_peers,
    read_regions,
    read_rtts,
    read_transactions,
)
from quorbit.scenario.files.station_files import read_stations
from quorbit.world.build import build_world, world_for


@pytest.fixture
def write(tmp_path):
    def written(text, name="table.csv"):
        file = tmp_path / name
        file.write_text(text, encoding="utf-8")
        return file

    return written


OSLO = {"name": "oslo", "latitude_deg": 59.91, "longitude_deg": 10.75, "altitude_m": 1250.5, "weight": 2}
LIMA = {"name": "lima", "latitude_deg": -12.05, "longitude_deg": -77.04, "altitude_m": 154, "weight": 1}


@pytest.mark.parametrize(
    "text",
    [
        "name,latitude_deg,longitude_deg,altitude_m,weight\noslo,59.91,10.75,1250.5,2\nlima,-12.05,-77.04,154,1\n",
        "Name,Latitude (deg),LONGITUDE DEG,Altitude_m,Weight\noslo,59.91,10.75,1250.5,2\nlima,-12.05,-77.04,154,1\n",
        "weight;lng;lat;city;alt\n2;10,75;59,91°;oslo;1250,5\n1;-77,04;-12,05 deg;lima;154 m\n",
        "weight;lng;lat;city;alt\n2;10,75;59,91;oslo;1.250,5\n1;\u221277,04;\u221212,05;lima;154\n",
        'city,lat,lng,altitude,weight\noslo,59.91,10.75,"1,250.5",2\nlima,-12.05,-77.04,154,1\n',
        "sep=;\nname;lat;lon;altitude_m;weight\noslo;59.91;10.75;1250.5;2\nlima;-12.05;-77.04;154;1\n",
        "Stations,,,,\n,,,,\nname,lat,lon,altitude_m,weight\noslo,59.91,10.75,1250.5,2\n,,,,\nlima,-12.05,-77.04,154,1\n",
        "name\tlat\tlon\taltitude_m\tweight\t\noslo\t59.91\t10.75\t1250.5\t2\t\nlima\t-12.05\t-77.04\t154\t1\t\n",
        "# name,lat,lon,altitude_m,weight\noslo,59.91,10.75,1250.5,2\nlima,-12.05,-77.04,154,1\n",
        "Bodenstation;Breitengrad;Längengrad;Höhe (m);weight\n"
        "oslo;59,91° N;10,75° O;1.250,5;2\nlima;12,05° S;77,04° W;154;1\n",
        "lieu;Latitude;Longitude;altitude_m;weight\noslo;N59,91;10,75 E;1250,5;2\nlima;12,05 S;77,04 O;154;1\n",
        '"","name","lat","lon","altitude_m","weight"\n"1","oslo",59.91,10.75,1250.5,2\n"2","lima",-12.05,-77.04,154,1\n',
    ],
)
def test_stations_in_every_form_are_the_same_stations(write, text):
    read = read_stations(write(text))
    assert [table for _, table in read.tables] == [OSLO, LIMA]
    assert read.warnings == ()


def test_three_decimals_are_no_thousands_where_semicolons_separate(write):
    ((_, oslo),) = read_stations(write("name;lat;lon\noslo;59,913;10,752\n")).tables
    assert (oslo["latitude_deg"], oslo["longitude_deg"]) == (59.913, 10.752)
    assert read_stations(write("name\tlat\tlon\noslo\t59,913\t10,752\n")).tables[0][1] == oslo  # angles are small
    with pytest.raises(TableError, match='2: altitude_m "1,250" must be a number; it may be'):
        read_stations(write("name\tlat\tlon\taltitude_m\noslo\t59\t10\t1,250\n"))


@pytest.mark.parametrize(
    ("written", "latitude_deg"),
    [
        ("""33°09'36" S""", -33.16),
        ("33° 9,6' S", -33.16),
        ("N 33 9 36", 33.16),
        ("33°09’36”N", 33.16),
        ("33deg 9′ 36″ N", 33.16),
        ("33,16°S", -33.16),
    ],
)
def test_degrees_minutes_and_seconds(write, written, latitude_deg):
    ((_, station),) = read_stations(write(f"name;lat;lon\na;{written};10\n")).tables
    assert station["latitude_deg"] == pytest.approx(latitude_deg)


@pytest.mark.parametrize("written", ["-33,15 S", "N 33,15 S", "33° 75' N", "33,5° 20' N", "33 N 15"])
def test_what_is_no_latitude_stays_as_it_is(write, written):
    ((_, station),) = read_stations(write(f"name;lat;lon\na;{written};10\n")).tables
    assert station["latitude_deg"] == written


def test_a_decimal_comma_beside_a_side_of_the_earth_settles_what_a_point_means(write):
    ((_, station),) = read_stations(write("name;lat;lon;alt\na;33,15° S;10,5° E;1.700\n")).tables
    assert station["altitude_m"] == 1700


def test_a_letter_that_may_be_east_or_west_stops_the_run(write):
    with pytest.raises(TableError, match=r'2: longitude_deg "10,5 O" .* O is east in German and west in French'):
        read_stations(write("name;lat;lon\na;33,15 S;10,5 O\nb;33 N;12 O\n"))
    with pytest.raises(TableError, match='2: latitude_deg "10,5 E" must be a number, or degrees with N or S'):
        read_stations(write("name;lat;lon\na;10,5 E;33,15 S\n"))


def test_a_table_names_the_operators_of_stations(write):
    file = write("name,lat,lon,Operator\noslo,59.9,10.7,North/Link\nlima,-12,-77,2\n")
    assert [table["operator"] for _, table in read_stations(file).tables] == ["North-Link", "2"]
    fault = {"kind": "crash", "target": "operator/North-Link"}
    scenario = make_scenario({"committee": [{"on": "terrestrial"}], "ground_stations": str(file), "fault": [fault]})
    assert build_world(scenario).target([fault["target"]]).replicas == {0}
    with pytest.raises(TableError, match='2: operator "#N/A" must be a name'):
        read_stations(write("name,lat,lon,operator\noslo,59.9,10.7,#N/A\n"))


def test_a_table_has_the_rates_of_stations(write):
    file = write("name,lat,lon,Up (Mbps),down_mbps\noslo,59.9,10.7,20,\nlima,-12,-77,,\nrome,42,12,0,9\n")
    oslo, lima, rome = (table for _, table in read_stations(file).tables)
    assert (oslo["gsl_rate_mbps"], rome["gsl_rate_mbps"]) == ({"up": 20}, {"up": 0, "down": 9})
    assert "gsl_rate_mbps" not in lima
    with pytest.raises(
        ScenarioError, match=r"table.csv:4: ground_station\[2\].gsl_rate_mbps.up = 0: must be more than 0"
    ):
        make_scenario({"committee": [{"on": "terrestrial"}], "ground_stations": str(file)})


def test_stations_of_hypatia_have_no_header(write):
    text = "0,São-Paulo,-23.5475,-46.63611,0\n1,Delhi,28.66667,77.21667,0\n"
    long = "0,Manila,14.604200,120.982200,0.000000,-3177879.424386,5292603.275242,1597759.166873\n"
    assert [table["name"] for _, table in read_stations(write(text)).tables] == ["São-Paulo", "Delhi"]
    ((line, manila),) = read_stations(write(long)).tables
    assert (line, manila.pop("id")) == (1, "0")
    assert manila == {"name": "Manila", "latitude_deg": 14.6042, "longitude_deg": 120.9822, "altitude_m": 0}


def test_places_of_one_name_are_numbered(write):
    file = write("name,lat,lon\nHyderabad,17.4,78.5\nLima,-12,-77\nHyderabad,25.4,68.4\nLima,-12,-77\n")
    read = read_stations(file)
    assert [table["name"] for _, table in read.tables] == ["Hyderabad", "Lima", "Hyderabad-2", "Lima-2"]
    renamed = "that on line 4 is called Hyderabad-2, that on line 5 is called Lima-2"
    assert read.warnings == (f"{file}: several stations have the same name: {renamed}",)


def test_a_column_that_may_be_a_slip_is_named(write):
    file = write("name,lat,lon,acess_delay_ms,elevation,population\noslo,59.91,10.75,4,30,700000\n")
    assert read_stations(file).warnings == (
        f'{file}: these columns are not read: "acess_delay_ms" (call it access_delay_ms, in ms, if it is that),'
        ' "elevation" (call it altitude_m, in m, or elevation_mask_deg, in deg, if it is that), "population"',
    )


def test_a_row_of_totals_is_no_station(write):
    file = write("name,lat,lon\nlagos,6.5,3.25\nquito,-0.25,-78.5\nTotal,6.25,-75.25\n")
    read = read_stations(file)
    assert [table["name"] for _, table in read.tables] == ["lagos", "quito"]
    assert read.warnings == (f"{file}:4: summarises the rows above it, and is not read as a station",)


@pytest.mark.parametrize(
    "text",
    [
        "at_s,bytes\n0.25,1250\n1.5,100\n",
        "At s;Bytes\n1,5;100\n0,25;1.250\n",
        "at_s\tsize_bytes\n0.25\t1250.0\n1.5\t100\n",
        "Trace\nat_s,bytes,fee\n0.25,1250,7\n1.5,100,8\n",
    ],
)
def test_traces_in_every_form_are_the_same_transactions(write, text):
    read = read_transactions(write(text), 9)
    assert (read.at_ns.tolist(), read.size_bytes.tolist()) == ([250_000_000, 1_500_000_000], [1250, 100])


@pytest.mark.parametrize(
    ("text", "times_ms"),
    [
        ("at_s\n1683029999.1\n1683030011\n", [0, 11_900]),
        ("at_s\n1683030011\n1683029999.1\n", [0, 11_900]),
        ("time_ms\n1683029999100\n1683030011000\n", [0, 11_900]),
        ("at_s\n1683029999100\n1683030011000\n", [0, 11_900]),
        ("at_s\n1683029999100.0\n1683030011000.0\n", [0, 11_900]),
        ("at_s\n1.6830299991E+09\n1.683030011E+09\n", [0, 11_900]),
        ("at_s\n1.683029999100000000e+12\n1.683030011000000000e+12\n", [0, 11_900]),
        ("at_s;bytes\n1683029999100,0;9\n1683030011000,0;9\n", [0, 11_900]),
        ("timestamp_ms,hash\n1790000000123,a\n1790000001123,b\n", [0, 1000]),
        ("timestamp_ms\n5\n", [5]),
        ("time,size\n2026-09-21 14:13:21,225\n2026-09-21 14:13:20,400\n", [0, 1000]),
        ("block_timestamp\n2026-09-21 14:13:20 UTC\n2026-09-21T16:13:20.5+02:00\n", [0, 500]),
        ("DateTime (UTC),UnixTimestamp\n2026-09-21 14:13,1790000000\n2026-09-21 14:13,1790000002\n", [0, 2000]),
        ("time,time_ms\n7,5\n", [5]),
        ("at_s\n1000000000\n", [0]),
        ("at_s\n999999999\n", [999_999_999_000]),
    ],
)
def test_unix_times_count_from_the_earliest_transaction(write, text, times_ms):
    assert read_transactions(write(text), 9).at_ns.tolist() == [each * 10**6 for each in times_ms]


def test_transactions_after_the_run_are_reported_as_unused(write):
    trace = write("at_s\n1683029000\n1683029005\n1683029010.5\n")
    tables = {
        "network": {"model": "fixed", "delay_ms": 5},
        "committee": [{"on": "laboratory", "count": 4}],
        "client": [{"at": "lab/0", "trace": str(trace)}],
    }
    short, long = (make_scenario(tables | {"duration_s": duration_s}) for duration_s in (4, 11))
    expected = (f"{trace}: the run ends before 2 of its 3 transactions; to submit all, set duration_s to at least 11",)
    assert build_world(short).warnings == world_for(short, build_world(long)).warnings == expected
    assert build_world(long).warnings == world_for(long, build_world(short)).warnings == ()


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("at_s\n1683029999\n0\n", ':3: at_s "0" must be a date or a Unix time, like the times before it'),
        ("at_s\n0\n1683029999\n", ':3: at_s "1683029999" must be seconds from the start, like the times'),
        ("at_s\n1.68303E+09\n1.68303E+09\n", ':3: at_s "1.68303E+09" must be written with all its digits'),
        ("at_s\n1.68303e+09\n1.68303e+09\n", ':3: at_s "1.68303e+09" must be written with all its digits'),
        ("date,clock\n2026-09-21,10:00:01\n", ':2: date "2026-09-21" must be a date with its time of day'),
        ("timestamp\n250\n", ':2: timestamp "250" must be a date or a Unix time; for times from the start, call'),
        ("date\n01/02/2026 10:00\n", ':2: date "01/02/2026 10:00" may have the day or the month first'),
        ("at_s\n1.68303E+12\n", ':2: at_s "1.68303E+12" must be'),
        ("at_s,bytes\n#DIV/0!,250\n0.25,1250\n", ':2: at_s "#DIV/0!" must be seconds'),
        ("at_s,bytes\n0.25,1250\n#N/A,250\n", ':3: at_s "#N/A" must be seconds'),
        ("at_s\tbytes\n1\t1,250\n", ':2: bytes "1,250" must be an integer, 1 or more; it may be 1.250 or 1250'),
    ],
)
def test_cells_that_cannot_be_read_are_named(write, text, why):
    file = write(text)
    with pytest.raises(TableError) as raised:
        read_transactions(file, 250)
    assert str(raised.value).startswith(f"{file}{why}")


@pytest.mark.parametrize(
    "text",
    [
        "source,target,one_way_ms\nA,B,56.4\nA,C,99.9\nB,A,57.5\nB,C,1074.85\nC,A,101.25\nC,B,75\n",
        "Source;Target;One way ms\nA;B;56,4\nA;C;99,9\nB;A;57,5\nB;C;1.074,85\nC;A;101,25\nC;B;75\n",
        "src dst one_way_ms\nA B 56.4\nA C 99.9\nB A 57.5\nB C 1074.85\nC A 101.25\nC B 75\n",
        "source,target,one_way_ms\nA,b,56.4\na,C,99.9\nB,A,57.5\nb,c,1074.85\nC,A,101.25\nC,B,75\n",
        ",A,B,C\nA,0,56.4,99.9\nB,57.5,0,1074.85\nC,101.25,75,0\n",
        "Delays,,,,\n,a,b,c,\nA,0,56.4,99.9,\nB,57.5,0,1074.85,\nC,101.25,75,0,\n",
        "Places,Delays,,,\n,A,B,C,Remarks\nA,0ms,56.4 ms,99.9,ok\nB,57.5,0,1074.85,ok\nC,101.25,75,0,\n",
        "C,B,A,\n99.9,56.4,0,A\n1074.85,0,57.5,B\n0,75,101.25,C\n",
        "A,B,C\n0,56.4,99.9\n57.5,0,1074.85\n101.25,75,0\n",
        "0,56.4,99.9\n57.5,0,1074.85\n101.25,75,0\n",
        "0.0e+00 5.64e+01 9.99e+01\n5.75e+01 0.0e+00 1.07485e+03\n1.0125e+02 7.5e+01 0.0e+00\n",
    ],
)
def test_delays_in_every_form_are_the_same_matrix(write, text):
    matrix = read_delays(write(text))
    assert (matrix.delay_ns / 1e6).tolist() == [[0, 56.4, 99.9], [57.5, 0, 1074.85], [101.25, 75, 0]]
    assert len(matrix.labels) == 3


def test_places_that_differ_in_letter_case_alone_stay_two_if_there_is_a_way_between_them(write):
    assert read_delays(write("source,target,rtt_ms\na,A,4\nA,b,6\n")).labels == ("a", "A", "b")
    assert read_delays(write(",a,A\na,0,1\nA,2,0\n")).labels == ("a", "A")


def test_names_that_may_be_delays_are_told(write):
    """Nobody knows what a square without a diagonal means."""
    file = write(",13,104\n13,,94\n104,94,\n")
    assert read_delays(file).warnings == (
        f"{file}:1: the first row and column are read as names, though they are numbers",
    )
    for clear in (",1,2\n1,,94\n2,94,\n", ",13,104\n13,0,94\n104,94,0\n"):
        assert read_delays(write(clear)).warnings == ()


def test_a_place_that_is_a_slip_for_another_is_named(write):
    file = write("source,target,rtt_ms\ntokio,delhi,56\ndelhi,tokyo,57\ntokyo,paris,132\nparis,delhi,9\n")
    assert read_rtts(file).warnings == (f'{file}:2: "tokio" occurs only on this line; did you mean "tokyo"?',)
    regions = write("source,target,rtt_ms\neu-west-1,eu-west-2,9\neu-west-2,eu-west-3,9\n")
    assert not any("eu-west-2" in warning for warning in read_rtts(regions).warnings)


def test_pings_are_round_trips_of_which_the_mean_counts(write):
    """As WonderNetwork publishes them: every hour, with names over the columns or without."""
    names = '"source","destination","timestamp","min","avg","max","mdev"\n'
    rows = '"1","2","2020-07-19 00:05:02","10.9","11","12.2","0.3"\n"1","2","2020-07-19 01:05:02","9","13","15","0.3"\n'
    for text in (names + rows, rows):
        matrix = read_delays(write(text))
        assert matrix.labels == ("1", "2")
        assert matrix.delay_ns.tolist() == [[0, 6_000_000], [6_000_000, 0]]
        assert not matrix.jitter_ns.any()


def test_a_spread_may_lack_the_kind_of_delay_in_its_name(write):
    file = write("source,target,one_way_ms,std_ms\na,b,10,4\n")
    matrix = read_delays(file)
    assert (matrix.delay_ns[0, 1], matrix.jitter_ns[0, 1]) == (6_000_000, 4_000_000)


def test_a_row_with_a_cell_too_many_is_no_delay(write):
    """A decimal comma where commas separate cells."""
    with pytest.raises(TableError, match="has 4 cells under 3 column names"):
        read_delays(write("source,target,rtt_ms\na,b,56,4\n"))


@pytest.mark.parametrize(
    "text", ["0,1\n1,2\n", "source,target\n1,0\n2,1\n", '"","a","b"\n', "0 1\n1\t2 # twice\n2;1\n"]
)
def test_peers_in_every_form(write, text):
    text = '"","source","target"\n"1","0","1"\n"2","1","2"\n' if '"a"' in text else text
    assert read_peers(write(text)) == [(0, 1), (1, 2)]


STATIONS = [
    {"name": "london", "latitude_deg": 51.5, "longitude_deg": -0.1},
    {"name": "tokyo", "latitude_deg": 35.7, "longitude_deg": 139.8},
    {"name": "paris", "latitude_deg": 48.9, "longitude_deg": 2.3},
]


@pytest.mark.parametrize(
    ("rtt_ms", "warned"), [("211,4,212", False), ("0,4,212", True), ("85,4,86", True)], ids=["real", "lost", "one way"]
)
def test_round_trips_that_beat_light_are_named(write, rtt_ms, warned):
    far, near, other = rtt_ms.split(",")
    file = write(f"source,target,rtt_ms\nlondon,tokyo,{far}\nlondon,paris,{near}\nparis,tokyo,{other}\n")
    network = {"terrestrial": str(file)}
    scenario = make_scenario({"committee": [{"on": "terrestrial"}], "ground_station": STATIONS, "network": network})
    found = [each for each in build_world(scenario).warnings if "light" in each]
    assert len(found) == warned
    assert all(" to tokyo: " in each or "tokyo to " in each for each in found)


def test_warnings_about_files_reach_the_run(write):
    stations = write("name,latitude_deg,longitude_deg,wieght\noslo,59.9,10.7,2\n", "stations.csv")
    scenario = make_scenario({"committee": [{"on": "terrestrial"}], "ground_stations": str(stations)})
    assert build_world(scenario).warnings == (
        f'{stations}: this column is not read: "wieght" (call it weight if it is that)',
    )
    assert read_rtts(write(",a,b\na,0,4\nb,4,0\n")).warnings == ()


def test_the_examples_on_the_page_about_files_are_read_without_a_warning(write):
    page = (Path(__file__).parents[2] / "docs/reference/files.md").read_text(encoding="utf-8")
    examples = re.findall(r"```csv\n(.*?)```", page, re.DOTALL)

    def transactions(file):
        return read_transactions(file, 250)

    readers = [read_stations, read_rtts, read_rtts, read_bookings, transactions, read_regions, read_peers]
    for read, text in zip(readers, examples, strict=True):
        assert not getattr(read(write(text)), "warnings", ())
