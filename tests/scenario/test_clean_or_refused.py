"""A table gives the result of its clean form, or is refused with the cause."""

import json
from datetime import UTC, datetime
from itertools import combinations, count, permutations

import pytest

from quorbit import ScenarioError, make_scenario
from quorbit.network.tables.pair_files import read_pair_rows
from quorbit.network.tables.table_files import TableError
from quorbit.scenario.files.booking_files import read_bookings
from quorbit.scenario.files.contact_files import read_contacts
from quorbit.scenario.files.data_files import read_delays, read_peers, read_region_table, read_rtts, read_transactions
from quorbit.scenario.files.ion_plans import parse_ion_plan
from quorbit.scenario.files.station_files import read_stations

HOSTS = ("Quito", "Accra", "Perth", "Malmö")
RTT_MS = ((0, 180.125, 290.375, 170.625), (180.125, 0, 310.875, 120.125), (290.375, 310.875, 0, 260.375))
RTT_MS += ((170.625, 120.125, 260.375, 0),)
ONE_WAY_NS = [[round(each * 500_000) for each in row] for row in RTT_MS]


def matrix(corner="RTT (ms)", cell=lambda ms, row, column: ms, rows=HOSTS, columns=HOSTS, separator=","):
    lines = [[corner, *columns]]
    lines += [[name, *(cell(ms, row, at) for at, ms in enumerate(RTT_MS[row]))] for row, name in enumerate(rows)]
    return "".join(separator.join(map(str, line)) + "\n" for line in lines)


def in_us(ms, *_):
    return round(ms * 1000)


def pairs(header="source,target,rtt_ms", row="{0},{1},{2}", cell=lambda ms: ms):
    rows = (
        row.format(HOSTS[a], HOSTS[b], cell(RTT_MS[a][b]), n) for n, (a, b) in enumerate(combinations(range(4), 2), 1)
    )
    return "\n".join([header, *rows]) + "\n"


def numbered(text, first=0):
    """Put a column of row numbers in front, as pandas does."""
    header, *rows = text.splitlines()
    return "\n".join([f",{header}", *(f"{number},{row}" for number, row in enumerate(rows, start=first))])


@pytest.fixture
def write(tmp_path):
    numbers = count()

    def written(content):
        file = tmp_path / f"{next(numbers)}.csv"  # readers cache by name and time
        file.write_bytes(content if isinstance(content, bytes) else content.encode())
        return file

    return written


@pytest.fixture
def load(write):
    def delays(content, **keys):
        network = {"model": "matrix", "file": str(write(content)), **keys}
        network = make_scenario({"committee": [{"on": "laboratory", "count": 2}], "network": network}).network
        return network.matrix_reader(network.file)

    return delays


QUOTED = tuple(f'"{name}"' for name in HOSTS)
CLOUDPING = json.dumps({"data": {a: dict(zip(HOSTS, row, strict=True)) for a, row in zip(HOSTS, RTT_MS, strict=True)}})
REMARKS = ("Latency measured every 10 seconds", "delays, sampled once per 0.5 seconds", "ping timeout=2 seconds")
REMARKS += ("RTT averaged over sixty seconds", "Unix time in seconds", "window: 5 minutes")
REMARKS += ("Collected during business hours", "timestamps are in seconds", "Latency us east")
REMARKS += ("Latency in ms, jitter in us", "RTT in ms (converted from seconds)", "Latency at office hours")
IN_MICROSECONDS = ("Latency, microseconds", "Latency, us", "RTT (mean us)", "Ping duration (us)", "rtt_us", "unit: us")
IN_MICROSECONDS += ("RTT (µs), measured every 10 seconds", "Microsecond latencies", "All values are microseconds")
UNCLEAR_TITLES = ("Ping interval in seconds", "RTT per 10 s window (us)", "Delays after some seconds")
UNCLEAR_TITLES += ("RTT in units of 10 us", "Raw pings in seconds converted to ms", "interval in ms and RTT in us")
UNCLEAR_TITLES += ("One-way delays in light minutes", "All delays are minutes")
CONVERSIONS = ("converted from RTT in seconds", "raw latencies were in microseconds", "latency in us and eu regions")
COUNTRIES = ("Latency in the US", "Ping times in US", "latencies in the us")
SAYS_ITS_KIND = {
    "clean": matrix(),
    "title in microseconds": "Round trips in microseconds\n" + matrix("RTT", in_us),
    "comment in µs": "# All values in µs\n" + matrix("RTT", in_us),
    "list under a title": "Round trips in microseconds\n" + pairs("source,target,rtt", cell=in_us),
    "corner against a title": "Times in seconds\n" + matrix(),
    "title with an interval": "Measured every 10 s\n" + matrix("RTT"),
    "title with a comma": "AWS latencies, last 24 hours\n" + matrix("RTT"),
    **{f"{remark} below": f"{matrix('RTT')}# {remark}\n" for remark in (*REMARKS, "Oslo,1,2,3,4", "values in ms")},
    **{title: f"# {title}\n{matrix()}" for title in (*CONVERSIONS, *COUNTRIES)},
    "precision": "# Latency with millisecond precision\n" + matrix("RTT (µs)", in_us),
    "column of units": pairs("source,target,rtt,unit", "{0},{1},{2},ms"),
    "title with a pronoun": "Measured by us\n" + matrix("RTT"),
    **{title: f"# {title}\n{matrix('RTT')}" for title in REMARKS},
    **{title: f"# {title}\n{matrix('RTT', in_us)}" for title in IN_MICROSECONDS},
    "unit of the times": "# time in seconds\n" + pairs("at_s,source,target,rtt", "0,{0},{1},{2}"),
    "three decimals with tabs": matrix(cell=lambda ms, *_: f"{ms:.3f}", separator="\t"),
    "three decimals with commas": matrix(cell=lambda ms, *_: f"{ms:.3f}".replace(".", ","), separator=";"),
    "ms in Russian": matrix("RTT (мс)"),
    "upper triangle": matrix(cell=lambda ms, row, column: ms if column > row else 0),
    "lower triangle": matrix(cell=lambda ms, row, column: ms if column < row else 0.0),
    "one filler": matrix(cell=lambda ms, row, column: 0 if (row, column) == (2, 1) else ms),
    "list with fillers": pairs(row="{0},{1},{2}\n{1},{0},0"),
    "unread commas": pairs("source,target,rtt_ms,hops", '{0},{1},{2},"3,5"'),
    "row in capitals": matrix(rows=tuple(map(str.upper, HOSTS))),
    "pandas' row numbers": numbered(matrix("RTT")),
    "pandas' list": numbered(pairs()),
    "R's list": pairs('"source" "target" "rtt_ms"', '"{3}" "{0}" "{1}" {2}'),
    "UTF-16": matrix(separator="\t").encode("utf-16"),
}
NEEDS_THE_KEY = {
    "empty corner": matrix(""),
    "latency": matrix("Latency (ms)"),
    "Chinese corner": matrix("延迟(毫秒)"),
    "cloudping": CLOUDPING,
    "French corner": matrix("Région (départ)"),
    "arrow in the corner": matrix("site (from→to)"),
    "title with an interval": "Measured every 10 s\n" + matrix(""),
    "unit in a title": "All values in microseconds\n" + matrix("", in_us),
    "pandas' row numbers": numbered(matrix("From")),
    "row numbers from 1": numbered(matrix("From"), first=1),
    "R's matrix": matrix("", rows=QUOTED, columns=QUOTED, separator=" ").lstrip(),
    "R's matrix without quotes": matrix("", separator=" ").lstrip(),
    "R's matrix with tabs": matrix("", separator="\t").lstrip(),
}


@pytest.mark.parametrize("form", SAYS_ITS_KIND)
def test_a_table_of_delays_gives_those_of_its_clean_form(load, form):
    found = load(SAYS_ITS_KIND[form])
    assert (found.labels, found.delay_ns.tolist()) == (HOSTS, ONE_WAY_NS)


@pytest.mark.parametrize("form", NEEDS_THE_KEY)
def test_a_matrix_whose_kind_is_stated_nowhere_needs_round_trips(load, form):
    with pytest.raises(ScenarioError, match=r"network\.round_trips = true .* network\.round_trips = false"):
        load(NEEDS_THE_KEY[form])
    found = load(NEEDS_THE_KEY[form], round_trips=True)
    assert (found.labels, found.delay_ns.tolist(), found.warnings) == (HOSTS, ONE_WAY_NS, ())
    assert (load(NEEDS_THE_KEY[form], round_trips=False).delay_ns // 2).tolist() == ONE_WAY_NS


@pytest.mark.parametrize("text", ["Round trips of May\n" + matrix(""), CLOUDPING.replace("data", "rtt_ms")])
def test_a_title_is_not_overruled(load, text):
    for keys in ({}, {"round_trips": False}):
        with pytest.raises(ScenarioError, match=r"has the title .* set network\.round_trips = true"):
            load(text, **keys)
    assert load(text, round_trips=True).delay_ns.tolist() == ONE_WAY_NS


def test_a_title_of_one_way_delays_is_not_halved(load):
    text = "One-way delays\n" + matrix("", lambda ms, *_: ms / 2)
    assert load(text).delay_ns.tolist() == ONE_WAY_NS
    with pytest.raises(ScenarioError, match="but is read as round trips"):
        load(text, round_trips=True)


UNCLEAR_CORNERS = ("RTT (мкс)", "RTT (?s)", "RTT (\ufffds)", "RTT (Âµs)", "RTT (cs)", "RTT (0.1 ms)", "RTT (???)")
UNCLEAR_CORNERS += ("from/to (us)", "median [s]", "Distance in km", "RTT (US)")
MARKDOWN = "RTT|a|b\n---|---|---\na|0|20000\nb|20000|0\n"


@pytest.mark.parametrize(
    ("content", "why"),
    [
        *((matrix(corner), f':1: has "{corner}" in its corner, whose unit is not') for corner in UNCLEAR_CORNERS),
        *(
            (pairs(f"source,target,{name}"), f':1: has the column "{name}", whose unit is not understood')
            for name in ("rtt (?s)", "rtt_?s", "rtt (мкс)", "rtt (cs)")
        ),
        ("Delays in мкс\n" + matrix("RTT"), ':1: has the title "Delays in мкс", which leaves the unit unclear'),
        *(
            (f"{each}\n{matrix('RTT')}", f':1: has the title "{each}", which leaves the unit')
            for each in UNCLEAR_TITLES
        ),
        ("transit time (s)\n" + pairs("at_s,source,target,rtt", "0,{0},{1},{2}"), ':1: has the title "transit time'),
        ("Delays in ms\nDelays in ns\n" + matrix("RTT"), ':2: has the title "Delays in ns", which leaves the unit'),
        ("Round trips in µs\n" + matrix(), ':1: says "Round trips in µs", but has its delays in ms'),
        ("RTT in seconds\n" + pairs(), ':1: says "RTT in seconds", but has its delays in ms'),
        (matrix("RTT") + "# all values in µs\n", ':6: says "# all values in µs", but has its delays in ms'),
        (pairs("source,target,rtt") + "# unit: us\n", ':8: says "# unit: us", but has its delays in ms'),
        (MARKDOWN + "\nAll values in microseconds.\n", ':6: says "All values in microseconds.", but has'),
        (f"{MARKDOWN}\nAll values in µs.\n\n{MARKDOWN}", ':6: says "All values in µs.", but has'),
        (pairs("source,target,rtt,unit", "{0},{1},{2},US"), ':1: says "unit: US", but has its delays in ms'),
        (pairs("source,target,rtt,unit", "{0},{1},{2},us"), ':1: says "unit: us", but has its delays in ms'),
        (pairs("source,target,rtt,rtt_unit", "{0},{1},{2},s"), ':1: says "rtt_unit: s", but has its delays in ms'),
        ('{"unit": "us", "pings": [{"from": "a", "to": "b", "rtt": 9}]}', ':1: says "unit: us", but has its'),
        (matrix("one way", lambda ms, row, column: ms if column >= row else ""), ":1: has one-way delays in only one"),
        (matrix("one way", lambda ms, row, column: ms * (column > row)), ":3: has a delay of 0 in one direction"),
        ("from,to,rtt_ms\nb,a,1\n??,a,250\n??,b,240\n", ':3: has the name "??", which has lost letters'),
        ("RTT,??,??\n??,0,9\n??,9,0\n", ':1: has the name "??", which has lost letters'),
        (matrix(rows=(*HOSTS[:3], "Malmoe")), ':5: has "Malmoe" and "Malmö", which seem to be one host'),
        (matrix(rows=(*HOSTS[:3], "MMX")), ':5: has "MMX" and "Malmö", which seem to be one host'),
        (pairs().replace("Perth,Malmö", "Perth,Malmo"), ':7: has "Malmo" and "Malmö", which seem to be one host'),
        (pairs().replace("Accra,Perth", "Accra,Perht"), ':5: has "Perht" and "Perth", which seem to be one host'),
        (matrix().encode("cp1252"), ':1: is not UTF-8; save the file as UTF-8, which in Excel is "CSV UTF-8"'),
        (pairs().encode("cp1252"), ":4: is not UTF-8"),
        *(
            (text, ":1: is a list of pairs without a header; add the line `source,target,rtt_ms`")
            for text in ("a b 128ms\na c 40ms\nb c 90ms\n", "a,b,128\n", "0,1,128\n0,2,40\n1,2,90\n")
        ),
    ],
)
def test_a_table_of_delays_is_refused_with_the_cause(write, content, why):
    file = write(content)
    with pytest.raises(TableError) as raised:
        read_delays(file)
    assert str(raised.value).startswith(f"{file}{why}")


@pytest.mark.parametrize("caption", ["## Delays in seconds", "Delays in seconds:"])
def test_the_caption_of_a_second_table_does_not_concern_the_first(load, caption):
    found = load(f"{MARKDOWN}\n{caption}\n\n{MARKDOWN}")
    assert found.delay_ns.tolist() == [[0, 10**10], [10**10, 0]]


@pytest.mark.parametrize(
    ("text", "delays_ms"),
    [
        ("one way,a,b\na,0,0\nb,1,0\n", [[0, 0], [1, 0]]),
        ("RTT,a,b\na,0,0\nb,1,0\n", [[0, 0], [0.5, 0]]),
        ("0,1,2\n1,0,3\n2,3,0\n", [[0, 1, 2], [1, 0, 3], [2, 3, 0]]),
        (",0,1\n0,0,7\n1,7,0\n", [[0, 7], [7, 0]]),
        ('{"latency_us": [[0, 500], [500, 0]]}', [[0, 0.5], [0.5, 0]]),
    ],
)
def test_small_numbers_are_no_fillers_and_no_hosts(write, text, delays_ms):
    assert (read_delays(write(text)).delay_ns / 1e6).tolist() == delays_ms


@pytest.mark.parametrize("separator", [",", " "])
def test_the_points_that_r_puts_into_the_names_of_columns_are_named(write, separator):
    with pytest.raises(TableError, match=r'has "us-east-1" and "us\.east\.1", which seem to be one host'):
        read_rtts(write('"us.east.1","eu"\n"us-east-1",0,20\n"eu",20,0\n'.replace(",", separator)))


def test_round_trips_may_really_lack_a_row_and_a_column(write):
    found = read_rtts(write("Source,a,b,c\na,,20,40\nb,20,,60\nd,80,100,120\n"))
    assert (found.labels, found.delay_ns[2, 3], found.delay_ns[3, 0]) == (tuple("abcd"), 60_000_000, 40_000_000)


def test_numbered_hosts_do_not_depend_on_the_order_of_the_rows(write):
    for rows in permutations(["2,0,40", "0,1,20", "1,2,60"]):
        found = read_delays(write("\n".join(["source,target,rtt_ms", *rows])))
        assert (found.delay_ns // 10**6).tolist() == [[0, 10, 20], [10, 0, 30], [20, 30, 0]]


def stations(file):
    return [table for _, table in read_stations(file).tables]


def sizes(file):
    return read_transactions(file, 250).size_bytes.tolist()


def times_s(file):
    return (read_transactions(file, 250).at_ns / 1e9).tolist()


def contacts(file):
    return read_contacts(file, datetime(2026, 3, 4, tzinfo=UTC))


@pytest.mark.parametrize(
    "text",
    [
        "name,lat,N/S,lon,E/W\nSantiago,33.45,S,70.67,W\nOslo,59.91,N,10.75,E\n",
        "name,lat,lon,lat_dir,lon_dir\nSantiago,33.45,70.67,south,west\nOslo,59.91,10.75,north,east\n",
        "name,lat,,lon,\nSantiago,33.45,S,70.67,W\nOslo,59.91,N,10.75,E\n",
        "name,lat,lon,hemisphere\nSantiago,33.45,70.67,SW\nOslo,59.91,10.75,NE\n",
        "name,lat,lon,a,b\nSantiago,33.45,70.67,S,W\nOslo,59.91,10.75,N,E\n",
        "name,lat,NS,lon,EW\nSantiago,-33.45,S,-70.67,W\nOslo,59.91,,10.75,\n",
        "name,lat,dir,lon,dir\nSantiago,33.45,South,70.67,West\nOslo,59.91,North,10.75,East\n",
        "name,lat,NS,lon,side\nSantiago,33.45,S,70.67,W\nOslo,59.91,N,10.75,E\n",
        "S/N,name,lat,lon\n1,Santiago,-33.45,-70.67\n2,Oslo,59.91,10.75\n",
        "name,lat,lon,zone\nSantiago,-33.45,-70.67,E\nOslo,59.91,10.75,W\n",
        "name,lat,lon\nSantiago,-33.45,-70.67\nunknown,0,0\nOslo,59.91,10.75\n",
    ],
)
def test_santiago_is_in_south_america(write, text):
    positions = [(each["latitude_deg"], each["longitude_deg"]) for each in stations(write(text))]
    assert positions == [(-33.45, -70.67), (59.91, 10.75)]


@pytest.mark.parametrize(
    ("text", "position"),
    [
        ("name,lon,lat,band\nKiruna,20.9,67.8,S\n", (67.8, 20.9)),
        ("name,country,lat,lon\nKiruna,SE,67.8,20.9\nSvalbard,NO,78.2,15.4\n", (67.8, 20.9)),
        ("name,lat,lon,region\nKöln,50.9,6.9,W\nBerlin,52.5,13.4,O\n", (50.9, 6.9)),
        ("name\tlat\tlon\nLondon\t51.507\t-0.128\nTokyo\t35.69\t139.692\n", (51.507, -0.128)),
        ("name;lat;lon\nLondon;51,507;-0,128\n", (51.507, -0.128)),
        ("name;lat;lon\nMünchen;48,137;11,575\nGraz;47;15\n", (48.137, 11.575)),
        ('name,lat,lon,stake\nLondon,51.507,-0.128,"1,250,000"\n', (51.507, -0.128)),
    ],
)
def test_a_plain_position_stays_as_it_is_written(write, text, position):
    first = stations(write(text))[0]
    assert (first["latitude_deg"], first["longitude_deg"]) == position


REGIONS = "region,up_mbps,down_mbps,A,B\nA,20,50,12000,117000\nB,18,48,117000,11000\n"


def test_the_title_of_a_table_of_regions_gives_the_unit(write):
    titled = read_region_table(write("Latencies in microseconds\n" + REGIONS))[0]
    assert titled == read_region_table(write(REGIONS.replace("000", "")))[0]


@pytest.mark.parametrize(
    ("read", "content", "why"),
    [
        (stations, "name,lat,NS,lon,EW\na,-33.45,N,70.67,W\n", ':2: latitude_deg "-33.45" must be in the hemisphere'),
        (stations, "name,lat,NS,lon,EW\na,33.45,X,70.67,W\n", ':2: hemisphere "X" must be N or S'),
        (stations, "name,lat,NS,lon,EW\na,33.45,S,70.67,W\nb,12.05,,77.04,\n", ':3: has no hemisphere for "12.05"'),
        (read_region_table, REGIONS + "# latencies in µs\n", ':4: says "# latencies in µs", but has its delays in ms'),
        (stations, "name,lat,lon,alt (км)\na,1,2,3\n", ':1: has the column "alt (км)", whose unit is not understood'),
        (stations, "name,lat,lon,alt (??)\na,1,2,3\n", ':1: has the column "alt (??)", whose unit is not understood'),
        (stations, "Altitudes in km\nname,lat,lon,altitude\na,1,2,3\n", ':1: gives the unit "km" only in a title'),
        (stations, "name,lat,lon\n??,1,2\n??,30,40\n", ':3: has the name "??", which has lost letters'),
        (stations, "name,lat,lon,stake\na,1,2,30\nb,3,4,25\nc,5,6,5 %\n", ':4: stake "5 %" must be a number, in the'),
        (stations, 'name,lat,lon,stake\na,1,2,500\nb,3,4,"1,000"\n', ':3: stake "1,000" must be a number'),
        (stations, "name,lat,lon\nMálaga,36.7,-4.4\n".encode("cp1252"), ":2: is not UTF-8"),
        (sizes, "at_s;bytes\n0,5;500\n1,5;1,000\n", ':3: bytes "1,000" must be an integer, 1 or more; it may be'),
        (sizes, "at_s;bytes\n1;1,000\n", ':2: bytes "1,000" must be an integer, 1 or more; it may be'),
        (times_s, "at_s\tnote\n1,250\t2.5\n", ':2: at_s "1,250" must be'),
        (times_s, "date\n26-03-04 10:07:00\n", ':2: date "26-03-04 10:07:00" may have the day or the year first'),
        (times_s, "date,due\n01/02/2026 10:00,25/02/2026 10:00\n", ':2: date "01/02/2026 10:00" may have the day or'),
        (times_s, "time (?s)\n250\n", ':1: has the column "time (?s)", whose unit is not understood'),
        (contacts, "source,target,start,end\na,b,26-03-04 10:07,26-03-04 10:09\n", ':2: start "26-03-04 10:07" may'),
        (contacts, "Times in min\nsource,target,start,end\na,b,0,5\n", ':1: gives the unit "min" only in a title'),
        (contacts, "source,target,start,end,delay (?s)\na,b,0,5,9\n", ':1: has the column "delay (?s)", whose unit'),
        (contacts, "source,target,start,end\n??,b,0,5\n??,c,0,5\n", ':2: has the name "??", which has lost letters'),
        (contacts, "source,target,start,end\nMalmö,b,0,5\nb,Malmo,0,5\n", ':3: has "Malmo" and "Malmö", which seem'),
        (contacts, "a contact +0 +9 1 2 100\n# Málaga\n".encode("cp1252"), ":2: is not UTF-8"),
        (
            contacts,
            "a contact +0 +9 1 2 9\na range +20 +30 1 2 1\n",
            ":1: has no contact between two different nodes; the",
        ),
        (read_region_table, "Latencies (?s)\n" + REGIONS, ':1: has the title "Latencies (?s)", which leaves the unit'),
        (read_peers, '0,1\n2,"1,200"\n', ':2: must be two different replica numbers, and has "2" and "1,200"'),
        (read_pair_rows, "0 1\n# Málaga\n".encode("cp1252"), ":2: is not UTF-8"),
    ],
)
def test_other_tables_are_refused_with_the_cause(write, read, content, why):
    file = write(content)
    with pytest.raises(TableError) as raised:
        read(file)
    assert str(raised.value).startswith(f"{file}{why}")


@pytest.mark.parametrize(
    ("text", "expected_s"),
    [
        ('at_s,note\n1.250,"3,5"\n', [1.25]),
        ("at_s;note\n1,250;3.5\n2,5;4.5\n", [1.25, 2.5]),
        ("date\n2026-03-04 10:07:00\n2026-03-04 10:07:02\n", [0, 2]),
        ("date\n12/03/2026 23:59:59\n13/03/2026 00:00:01\n", [0, 2]),
        ('"at_s" "bytes"\n"1" 0.5 100\n"2" 2 100\n', [0.5, 2]),
    ],
)
def test_only_the_cells_that_are_read_decide_how_they_are_read(write, text, expected_s):
    assert times_s(write(text)) == expected_s


def test_whole_numbers_may_have_spaces_or_full_width_digits(write):
    assert sizes(write("at_s,bytes\n1,250\n2,1 200\n3,25\u202f000\n")) == [250, 1200, 25_000]
    assert read_peers(write("source,target\n0,1 200\n")) == [(0, 1200)]
    passes = read_bookings(write("station,satellite,start,end\na,25 544,0,60\nb,２５５４４,0,60\n"))
    assert [each.satellite for each in passes.rows] == ["25544", "25544"]


@pytest.mark.parametrize(
    ("commands", "parts_s"),
    [
        ("a range +20 +40 2 1 3", [(20, 40, 3)]),
        ("a range +0 +99 1 2 1\na range +20 +40 2 1 3", [(10, 20, 1), (20, 40, 3), (40, 60, 1)]),
        ("a range +0 +20 2 1 3\na range +30 +99 2 1 3", [(10, 20, 3), (30, 60, 3)]),
        ("a range +0 +20 2 1 3\na range +20 +99 2 1 3", [(10, 60, 3)]),
        ("a range +70 +99 2 1 3", []),
        ("a range +0 +99 2 1 3\nq\na contact +70 +80 2 1 100\nnonsense", [(10, 60, 3)]),
    ],
)
def test_a_range_of_ion_covers_only_its_own_times_and_q_ends_the_plan(tmp_path, commands, parts_s):
    _, found, _, warnings = parse_ion_plan(tmp_path, f"a contact +10 +60 2 1 100\n{commands}\n", None)
    assert [(each.begin_ns / 1e9, each.end_ns / 1e9, each.delay_ns / 1e9) for each in found] == parts_s
    assert bool(warnings) == (sum(end - begin for begin, end, _ in parts_s) < 50)
