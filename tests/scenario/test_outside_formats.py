"""Files as SatNOGS, AWS Ground Station, STK, GMAT, gpredict and ION write them; empty cells; control characters."""

import json
import re
from datetime import UTC, datetime

import pytest

from quorbit.commands.terminal import warn
from quorbit.network.routes.contacts import Contact, ContactPlan
from quorbit.network.tables.table_files import TableError
from quorbit.report.exports.ion_plan import ion_commands
from quorbit.scenario import ScenarioError, load_scenario, make_scenario
from quorbit.scenario.files.booking_files import read_bookings
from quorbit.scenario.files.contact_files import read_contacts
from quorbit.scenario.files.data_files import read_delays, read_transactions
from quorbit.scenario.files.station_files import read_stations
from quorbit.scenario.files.time_windows import unix_ns
from quorbit.scenario.place_names import PlaceNames
from quorbit.world.bookings import bookings_of
from quorbit.world.build import build_world
from quorbit.world.committee_schedule import read_committees

S = 10**9
DAY = datetime(2026, 3, 20, tzinfo=UTC)
STK_HEADER = """\
                  Access        Start Time (UTCG)           Stop Time (UTCG)        Duration (sec)
                  ------    ------------------------    ------------------------    --------------
"""
STK_TEXT = f"""\
                                                   2 Mar 2026 09:00:00
Facility-Hill-To-Satellite-Kite-1, Satellite-Kite-2:  Access Summary Report

Hill-To-Kite-1
--------------
{STK_HEADER}\
                       1    20 Mar 2026 00:01:00.000    20 Mar 2026 00:02:00.000            60.000

Global Statistics
-----------------
Min Duration           1    20 Mar 2026 00:01:00.000    20 Mar 2026 00:02:00.000            60.000
Total Duration                                                                              60.000

Hill-To-Kite-2
--------------
No Access Found
                                                   2 Mar 2026 09:00:05
Facility-Bay-To-Satellite-Kite-2:  Access Summary Report
{STK_HEADER}\
                       1    20 Mar 2026 00:05:00.000    20 Mar 2026 00:07:00.000           120.000
"""
STK_CSV = "".join(f"Bay-To-Owl{number}\nNo Access Found\n\n" for number in range(30)) + (
    'Hill-To-Kite-1\n"Access","Start Time (UTCG)","Stop Time (UTCG)","Duration (sec)"\n'
    "1,20 Mar 2026 00:01:00.000,20 Mar 2026 00:02:00.000,60.000\n\nHill-To-Kite-2\nNo Access Found\n\n"
    'Bay-To-Kite-2\n"Access","Start Time (UTCG)","Stop Time (UTCG)","Duration (sec)"\n'
    "1,20 Mar 2026 00:05:00.000,20 Mar 2026 00:07:00.000,120.000\n"
)
GMAT = """\
Target: Kite-1

Observer: Hill
Start Time (UTC)            Stop Time (UTC)               Duration (s)
20 Mar 2026 00:01:00.000    20 Mar 2026 00:02:00.000      60.000000000

Number of events : 1

Target: Kite-2

Observer: Hill
There are no contact events in the time interval 20 Mar 2026 00:00:00.000 to 21 Mar 2026 00:00:00.000.

Number of events : 0

Observer: Bay
Start Time (UTC)            Stop Time (UTC)               Duration (s)
20 Mar 2026 00:05:00.000    20 Mar 2026 00:07:00.000      120.00000000

Number of events : 1
"""
GPREDICT = "".join(
    f"Upcoming passes for {satellite}\nObserver: {station}, Some Town, Norway\nLAT:60.00 LON:5.00\n{'-' * 80}\n"
    f" AOS                  TCA                  LOS                  Duration  Max El  AOS Az  LOS Az\n{'-' * 80}\n"
    f" 2026/03/20 00:0{begin}:00  2026/03/20 00:0{begin}:30  2026/03/20 00:0{end}:00  00:01:00  11.00  2.00  100.00\n"
    for station, satellite, begin, end in (("Hill", "Kite-1", 1, 2), ("Bay", "Kite-2", 5, 7))
)
ARN = "arn:aws:groundstation::123456789012:satellite/"


@pytest.fixture
def write(tmp_path):
    def file_with(text):
        file = tmp_path / f"{len(list(tmp_path.iterdir()))}.txt"
        file.write_text(text if isinstance(text, str) else json.dumps(text, indent=0), encoding="utf-8")
        return file

    return file_with


def notes(read):
    return [warning.partition(".txt:")[2] for warning in read.warnings]


@pytest.mark.parametrize("text", [STK_TEXT, STK_CSV, GMAT, GPREDICT], ids=["stk", "stk_csv", "gmat", "gpredict"])
def test_a_report_names_its_pairs_in_titles(write, text):
    read, day_ns = read_bookings(write(text)), unix_ns(DAY)
    found = [(*row[1:3], (row.begin_ns - day_ns) / S, (row.end_ns - day_ns) / S) for row in read.rows]
    assert found == [("Hill", "Kite-1", 60, 120), ("Bay", "Kite-2", 300, 420)]
    assert read.warnings == ()


@pytest.mark.parametrize(
    ("reader", "text", "message"),
    [
        (read_bookings, GMAT.replace("    20 Mar 2026 00:07:00.000      120.00000000", ""), ":18: Stop Time"),
        (read_bookings, STK_TEXT.replace("UTCG", "LCLG"), "not in UTC"),
        (read_bookings, "Hill-To-Kite\nNo Access Found\n", "is a report without any pass"),
        (read_bookings, STK_CSV.rpartition("Bay-To-Kite-2\n")[2], "Access report of STK that names no pair; save it"),
        (read_bookings, "Pass details for Kite (orbit 7)\nObserver: Hill, Norway\n", "one pass of gpredict"),
        (read_bookings, "Target: Kite\n\nObserver    Start Time (UTCGregorian)\n", "ReportFormat to Legacy"),
        (read_bookings, '"Time (UTCG)","Azimuth (deg)","Elevation (deg)"\n', "AER report of STK"),
        (read_contacts, "node 0 a\nnode 1 b\ncontact 0 1 0 60 100 1\n", "A-SABR, which is not read; .* ION's"),
        (read_contacts, {"vertices": {"a": ["b"]}, "edges": []}, "dtn-tvg-util, which is not read; .* HDTN's"),
        (read_contacts, "some,other\nkind,of file\n", "a contact plan is read from ION's commands, HDTN's JSON"),
        (read_contacts, "a contact +0 +9 1.4294967296 2 5", "ALLOCATOR.NODE"),
    ],
)
def test_what_is_not_read_is_named(write, reader, text, message):
    with pytest.raises(TableError, match=message):
        reader(write(text))


def booked(file, **network):
    shell = {"name": "f", "planes": 1, "satellites_per_plane": 2, "altitude_km": 600, "inclination_deg": 0}
    tables = {
        "start": DAY,
        "committee": [{"on": "f"}],
        "consensus": {"protocol": "pbft"},
        "shell": [shell | {"isl": "none"}],
        "ground_station": [{"name": "Hill", "latitude_deg": 0, "longitude_deg": 0}],
        "network": {"store_and_forward": True, "bookings": str(file), **network},
    }
    return make_scenario(tables)


def matched(scenario):
    found = bookings_of(scenario, build_world(scenario, to_run=False, warn=False).constellation, ["Hill"])
    return [(each.begin_ns / S, each.satellite) for each in found.windows], "\n".join(found.warnings)


def test_observations_of_satnogs_count_by_their_status_and_find_their_station_by_name(write):
    observations = [
        {"start": f"2026-03-20T00:0{minute}:00Z", "end": f"2026-03-20T00:0{minute}:30Z", "ground_station": 7}
        | {"station_name": "Hill", "norad_cat_id": 99001, "status": status, "demoddata": []}
        for minute, status in enumerate(("future", "failed", "good", "bad", "unknown"))
    ]
    windows, warnings = matched(booked(write(observations), satellite_names={"99001": "f/00/01"}))
    assert windows == [(0, 1), (120, 1), (240, 1)]
    assert 'SatNOGS rates a pass "bad"' in warnings


def test_a_key_names_the_satellites_of_aws(write):
    contacts = [
        {"contactStatus": status, "groundStation": "Hill", "satelliteArn": ARN + name}
        | {"startTime": f"2026-03-19T17:0{minute}:00-07:00", "endTime": f"2026-03-19T17:0{minute}:30-07:00"}
        for minute, (name, status) in enumerate((("a-1", "SCHEDULED"), ("b-2", "COMPLETED"), ("a-1", "AVAILABLE")))
    ]
    file = write({"contactList": contacts})
    windows, warnings = matched(booked(file, satellite_names={ARN + "a-1": "0/1", "b-2": "00/00", "c": "00/00"}))
    assert windows == [(0, 1), (60, 0)]
    assert warnings.endswith("has no booking of c")
    with pytest.raises(ScenarioError, match=r"add the name to network\.satellite_names"):
        matched(booked(file))
    with pytest.raises(ScenarioError, match=r'satellite_names\.b-2 = "00/09": does not name one satellite'):
        matched(booked(file, satellite_names={"b-2": "00/09"}))


def test_dotted_nodes_of_ion_are_numbers_of_64_bits(write):
    plan = read_contacts(
        write("a contact +0 +9 1.10 1.2 5\na contact +0 +9 4294967298 0.7 5\na range +0 +9 1.2 1.10 3\n1 1.1 ''\n")
    )
    assert plan.nodes == ("7", "1.2", "1.10")
    assert [(*each[1:3], each.delay_ns / S) for each in plan.contacts] == [("1.10", "1.2", 3), ("1.2", "7", 0)]


def test_relative_times_of_ion_count_from_the_reference_or_the_start(write):
    def begins_s(text, origin_ns=0):
        return [(each.begin_ns - origin_ns) / S for each in read_contacts(write(text), DAY).contacts]

    contact = "a contact +1 +2 1 2 5\n"
    assert begins_s(f"@ +10\n{contact}@ +10\n{contact}@ 0\n{contact}") == [11, 21, 1]
    assert begins_s(f"@ 2026/03/20-00:01:00\n{contact}@ 0\n{contact}", unix_ns(DAY)) == [61, 1]


def test_a_plan_with_mixed_times_follows_the_start_of_its_scenario(write):
    file = write("a contact +5 2026/03/20-00:01:00 1 2 5\na contact +0 +9 2 1 5\na range +0 +99 1 2 1\n")
    tables = {"committee": [{"on": "laboratory", "count": 2}], "consensus": {"protocol": "pbft"}, "start": DAY}
    world = build_world(make_scenario(tables | {"network": {"model": "contacts", "file": str(file)}}))
    assert sorted(each[2:4] for each in world.network.contacts(99 * S).contacts) == [(0, 9 * S), (5 * S, 60 * S)]
    assert any("relative times count from start = 2026-03-20T00:00:00Z" in each for each in world.warnings)


def test_a_plan_for_ion_has_rates_of_32_bits_and_no_contacts_that_touch():
    contacts = [
        Contact(0, 1, 0, 10 * S, S, 1000.0),
        Contact(0, 1, 10 * S, 20 * S, 2 * S, 1000.0),  # joins the first
        Contact(0, 1, 20 * S, 30 * S, S, 0.08),  # 100 Gbit/s
        Contact(0, 1, 30 * S + S // 2, 40 * S, S // 2, 0.0),
        Contact(1, 0, S // 4, S // 2, S, 1000.0),
        Contact(1, 0, 5 * S, 6 * S, S, 4e9),
    ]
    lines, warnings = ion_commands(ContactPlan(("a", "b"), (0, 1), tuple(contacts), (0, 0), 40 * S), None)
    assert [line for line in lines if "+" in line] == [
        *("a contact +0 +20 1 2 1000000", "a range +0 +10 1 2 1", "a range +10 +20 1 2 2"),
        *("a contact +5 +6 2 1 1", "a range +5 +6 2 1 1"),
        *("a contact +21 +30 1 2 4294967295", "a range +21 +30 1 2 1"),
        *("a contact +31 +40 1 2 4294967295", "a range +31 +40 1 2 0.5"),
    ]
    assert sorted(each[:30] for each in warnings) == [
        "1 of 6 contacts: ION's lowest ",
        "1 of 6 contacts: left out, bec",
        "1 of 6 contacts: the range has",
        "2 of 6 contacts: ION's highest",
        "2 of 6 contacts: the start is ",
    ]


@pytest.mark.parametrize(
    ("reader", "text", "expected"),
    [
        (
            read_contacts,
            "node_a,node_b,start,end,rate_mbps,owlt,status\na,b,0,9,1,1,booked\na,c,0,9,,,booked\n"
            "b,c,0,9,,2,booked\nb,d,0,9,,,cancelled\n",
            [
                '3: "rate_mbps" is empty, so the rate is unlimited (also line 4)',
                '3: "owlt" is empty, so the delay is 0',
            ],
        ),
        (read_contacts, "node_a,node_b,start,end\na,b,0,9\n", []),
        (
            read_stations,
            "name,lat,lon,mask\na,1,2,5\nb,3,4\n",
            ['3: "mask" is empty, so the default of ground_station.elevation_mask_deg applies'],
        ),
        (
            lambda file: read_transactions(file, 250),
            "at_s,bytes\n1,40\n2,\n",
            ['3: "bytes" is empty, so the size is workload.transaction_bytes, 250'],
        ),
        (
            read_delays,
            "source,target,rtt_ms,std_ms\na,b,9,1\nb,a,9,\na,c,,\n",  # no delay means no link
            ['3: "std_ms" is empty, so the delay has no jitter'],
        ),
    ],
)
def test_an_empty_cell_is_no_silent_default(write, reader, text, expected):
    assert notes(reader(write(text))) == expected


@pytest.mark.parametrize("as_json", [False, True])
def test_names_lose_their_control_characters(write, as_json):
    row = {"node_a": "\x1b[31mred\x1b[0m", "node_b": "be\x07ll\u202e", "start": "0", "end": "9"}
    plan = read_contacts(write([row] if as_json else f"{','.join(row)}\n{','.join(row.values())}\n"))
    assert plan.nodes == ("red", "bell")
    assert notes(plan) == ["2: has control characters, which are left out"]


def test_a_warning_has_no_control_characters(capsys):
    warn(["a\x1b]0;b\x07"])
    assert capsys.readouterr().err == "warning: a]0;b\n"


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("seed\u00a0= 1", "U+00A0 (no-break space)"),
        ("seed =\u00a01", "U+00A0 (no-break space)"),
        ("seed = 1\u200b", "U+200B (zero width space)"),
        ("title = \u201cOrbit\u201d", "U+201C (left double quotation mark)"),
    ],
)
def test_an_odd_character_in_toml_is_named(write, line, named):
    with pytest.raises(ScenarioError, match=rf":2: not TOML: .*{re.escape(named)}"):
        load_scenario(write(f"# a comment\n{line}\n"))


@pytest.mark.parametrize("pattern", ["a{99999999999}", "(" * 1500 + ")" * 1500, "(?a)(?u)a"], ids=range(3))
def test_any_pattern_that_does_not_compile_is_a_mistake(pattern):
    with pytest.raises(ScenarioError, match="is not a regular expression"):
        make_scenario({"program": [{"command": ["true"], "event": [{"name": "a", "pattern": pattern}]}]})


def test_committees_of_different_sizes_are_refused_as_such(write):
    with pytest.raises(TableError, match=r":2: .*all committees must have one size"):
        read_committees(write("lab/0,lab/1\nlab/0,lab/1,lab/2\n"), ["lab/0", "lab/1", "lab/2"], PlaceNames(()), 2)


@pytest.mark.parametrize(
    ("heights", "properties", "altitudes_m", "warned"),
    [
        ([[0], [50]], [{}, {}], [0, 50], False),
        ([[0], [50]], [{"alt": None}, {"alt": 50}], [0, 50], False),
        ([[0], [50]], [{"alt": 7}, {}], [7, 50], False),
        ([[0], [0]], [{"height_m": 7}, {"height_m": 8}], [7, 8], False),
        ([[], [50]], [{}, {}], [None, 50], True),
    ],
)
def test_a_height_of_0_in_geojson_is_no_empty_cell(write, heights, properties, altitudes_m, warned):
    features = [
        {"type": "Feature", "geometry": {"type": "Point", "coordinates": [1, 2, *height]}, "properties": {"name": name}}
        for name, height in zip("ab", heights, strict=True)
    ]
    for feature, more in zip(features, properties, strict=True):
        feature["properties"] |= more
    read = read_stations(write({"type": "FeatureCollection", "features": features}))
    assert [station.get("altitude_m") for _, station in read.tables] == altitudes_m
    assert bool(read.warnings) == warned


def test_only_a_pass_that_is_used_needs_a_station(write):
    text = "ground_station,norad_cat_id,start,end,status\n7,5,0,10,good\n,5,20,30,{}\n"
    assert [row.line for row in read_bookings(write(text.format("failed"))).rows] == [2]
    with pytest.raises(TableError, match=":3: needs a station"):
        read_bookings(write(text.format("good")))


def test_a_section_without_a_title_does_not_silently_go_to_the_pair_above(write):
    section = STK_CSV.rpartition("Bay-To-Kite-2\n")[2]
    read = read_bookings(write(f"Hill-To-Kite-1\n{section}{section.replace('00:0', '01:0')}Bay-To-Kite-2\n{section}"))
    assert [row.satellite for row in read.rows] == ["Kite-1", "Kite-1", "Kite-2"]
    assert notes(read) == ["5: the pass's section has no title, so it counts for Hill and Kite-1"]
