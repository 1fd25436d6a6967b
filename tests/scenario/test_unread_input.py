"""Everything in a table is used or named as unused, in every format that is read."""

import json
import re

import pytest

from quorbit.analysis.station_coverage import station_rows
from quorbit.cli import main
from quorbit.network.tables.pair_files import read_pair_rows
from quorbit.scenario import ScenarioError, make_scenario
from quorbit.scenario.files.data_files import (
    TableError,
    read_delays,
    read_peers,
    read_region_table,
    read_rtts,
    read_transactions,
)
from quorbit.scenario.files.station_files import read_stations
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world


@pytest.fixture
def write(tmp_path):
    def written(content, name="table.csv"):
        file = tmp_path / name
        file.write_text(content if isinstance(content, str) else json.dumps(content, indent=1), encoding="utf-8")
        return file

    return written


def stations(file):
    return [table for _, table in read_stations(file).tables]


def delays_ms(matrix):
    return (matrix.delay_ns / 1e6).tolist()


def point(coordinates, **properties):
    return {"type": "Feature", "geometry": {"type": "Point", "coordinates": coordinates}, "properties": properties}


def collection(*features, **more):
    return {"type": "FeatureCollection", "features": features, **more}


@pytest.mark.parametrize(
    ("column", "cell", "key", "value"),
    [
        *(
            (name, "5", "elevation_mask_deg", 5)
            for name in (
                *("min_horizon", "mask", "mask_deg", "horizon", "min_el", "Elevation angle", "minimum horizon (deg)"),
                *("minElevation", "Elevation mask [°]", "Min. elevation in degrees", "elevation_deg"),
            )
        ),
        ("mask_rad", "0.1", "elevation_mask_deg", pytest.approx(5.729578)),
        ("alt_km", "3.6", "altitude_m", 3600),
        ("altKm", "1.005", "altitude_m", 1005),
        ("Elevation (ft)", "1000", "altitude_m", 304.8),
        ("Height in metres", "12", "altitude_m", 12),
        ("altitude", "3.6 km", "altitude_m", 3600),
        ("alt_km", "154 m", "altitude_m", 154),
        ("access_delay_s", "0.02", "access_delay_ms", 20),
        ("Access jitter (µs)", "500", "access_jitter_ms", 0.5),
        ("Upload (Gbit/s)", "0.1", "gsl_rate_mbps", {"up": 100}),
        ("down (MB/s)", "10", "gsl_rate_mbps", {"down": 80}),
    ],
)
def test_usual_names_are_read_and_stated_units_are_converted(write, column, cell, key, value):
    file = write(f"name,lat,lon,{column}\na,1,2,{cell}\n")
    assert stations(file) == [{"name": "a", "latitude_deg": 1, "longitude_deg": 2, key: value}]
    assert read_stations(file).warnings == ()


def test_units_are_converted_in_every_kind_of_table(write):
    assert stations(write("name;lat;Longitude (°W)\na;1,5;85,5\n"))[0]["longitude_deg"] == -85.5
    assert stations(write("name,lat,lon,alt\n-,deg,deg,km\na,1,2,3.6\n"))[0]["altitude_m"] == 3600
    assert delays_ms(read_rtts(write("from;to;RTT (s)\na;b;0,069\n"))) == [[0, 34.5], [34.5, 0]]
    trace = read_transactions(write("time_ms,size_kb\n250,1.5\n"), 9)
    assert (trace.at_ns.tolist(), trace.size_bytes.tolist()) == ([250_000_000], [1500])
    regions, _ = read_region_table(write("region,up_gbps,down_kbps,A\nA,1,500,12\n"))
    assert (regions.up_mbps, regions.down_mbps) == ((1000,), (0.5,))
    with pytest.raises(TableError, match='needs a unit in the name "std"'):
        read_delays(write("from,to,rtt_us,std\na,b,69000,4\n"))


def test_a_hint_keeps_the_unit_of_a_misspelt_column(write):
    (warning,) = read_stations(write("name,lat,lon,altitud_km\na,1,2,3.6\n")).warnings
    assert warning.endswith('"altitud_km" (call it altitude_km, in km, if it is that)')


@pytest.mark.parametrize(
    ("read", "text", "names"),
    [
        (read_stations, "name,country,lat,lon,status,\na,b,1,2,up,x\n", ["country", "status", "column 6"]),
        (read_delays, "source,target,one_way_ms,loss,bandwidth_mbps\na,b,1,0,9\n", ["loss", "bandwidth_mbps"]),
        (read_delays, "source,target,start_s,end_s,one_way_ms\na,b,60,90,1\n", ["start_s", "end_s"]),
        (read_delays, "from,to,one_way_ms,rtt_ms,p90_ms,p99_ms\na,b,1,3,2,4\n", ["rtt_ms", "p99_ms"]),
        (read_delays, ",a,b,Remarks,Average\na,0,1,ok,0.5\nb,1,0,ok,0.5\n", ["Remarks", "Average"]),
        (lambda file: read_transactions(file, 9), "at_s,fee\n1,2\n", ["fee"]),
        (read_pair_rows, "sat1,sat2,length_km\n0,1,900\n", ["length_km"]),
    ],
)
def test_one_warning_lists_all_columns_that_are_not_read(write, read, text, names):
    (warning,) = read(write(text)).warnings
    assert re.findall('"(.*?)"', warning) == names


def test_warnings_about_regions_peers_and_pairs_reach_the_world(write):
    regions = write("region,up_mbps,down_mbps,A,MARS\nA,1,5,12,9\n", "regions.csv")
    peers = write("source,target,since\n0,1,x\n1,2,x\n2,3,x\n", "peers.csv")
    network = {"model": "internet", "regions_file": str(regions), "dissemination": "gossip"}
    tables = {
        "committee": [{"on": "laboratory", "count": 4, "region": "A"}],
        "network": network | {"gossip": {"peers_file": str(peers)}},
    }
    assert build_world(make_scenario(tables), warn=False).warnings == (
        f'{regions}: this column is not read: "MARS"',
        f'{peers}: this column is not read: "since"',
    )
    pairs = write("source,target,km\n0,1,9\n", "pairs.csv")
    shell = {"planes": 1, "satellites_per_plane": 4, "altitude_km": 9000, "inclination_deg": 80, "isl": str(pairs)}
    world = build_world(make_scenario({"committee": [{"on": "s1"}], "shell": [shell]}), warn=False)
    assert world.warnings == (f'{pairs}: this column is not read: "km"',)


@pytest.mark.parametrize("command", ["run", "sky", "bound"])
def test_the_warning_reaches_each_command_and_the_stored_result(write, tmp_path, capsys, command):
    table = write("name,lat,lon,status\na,1,2,x\nb,2,3,x\nc,3,4,x\nd,4,5,x\n")
    scenario = write('duration_s = 0.3\nground_stations = "table.csv"\n[[committee]]\non = "terrestrial"\n', "s.toml")
    assert main([command, str(scenario), *(["--out", str(tmp_path / "run")] if command == "run" else [])]) == 0
    assert '"status"' in capsys.readouterr().err
    if command == "run":
        stored = json.loads((tmp_path / "run/result.json").read_text(encoding="utf-8"))
        assert f'{table}: this column is not read: "status"' in stored["warnings"]


def test_delays_of_later_instants_are_read(write):
    matrix = read_delays(write("at_s,source,target,one_way_ms\n0,a,b,10\n0.0,b,a,11\n2,a,b,100\n2,b,a,100\n"))
    assert delays_ms(matrix) == [[0, 10], [11, 0]]
    assert [(at_ns, delay_ns[0, 1]) for at_ns, delay_ns, _ in matrix.steps()] == [(0, 10**7), (2 * 10**9, 10**8)]
    assert not matrix.warnings
    with pytest.raises(TableError, match=r'3: gives a to b a second time; .* not read: "start_s", "end_s"'):
        read_delays(write("source,target,start_s,end_s,one_way_ms\na,b,0,30,1\na,b,60,90,1\n"))


@pytest.mark.parametrize(
    ("read", "content", "why"),
    [
        (
            read_stations,
            "name,lat,lon,latitude\na,1,2,1.0\nb,3,4,5\n",
            ':3: has "3" under "lat" and "5" under "latitude"',
        ),
        (read_stations, "name,lat,lon,alt_m,alt_km\na,1,2,3.6,3.6\n", ':2: has "3.6" under "alt_m" and "3.6 km" under'),
        (read_stations, "name,lat,lon,mask,min_horizon\na,1,2,5,10\n", ":2: .* both mean elevation_mask_deg"),
        (read_stations, "name,lat,lon,Name\na,1,2,b\n", ":2: .* both mean name"),
        (read_stations, collection(point([2, 1, 5], name="a", alt=9)), ":4: .* both mean altitude_m"),
        (read_stations, '[\n{"name": "a", "lat": 1, "lon": 2, "lat": 3}]', ':2: has the key "lat" twice'),
        (read_delays, "from,to,rtt_ms,rtt_ms\na,b,4,5\n", ":2: .* both mean rtt_ms"),
        (read_region_table, "region,up_mbps,down_mbps,A,a\nA,1,1,12,13\n", ":2: has different values in two columns"),
        (read_delays, "from,to,rtt_ms\na,b,5²\n", ':2: delay "5²" must be a number'),
        (read_delays, ",a,b\na,0,1½\nb,1,0\n", ':2: delay "1½" must be a number'),
        (read_delays, "from;to;rtt_ms\na;b;1,5\nb;a;①\n", ':3: delay "①" must be a number'),
        (read_peers, "0,1\n1,2³\n", ":2: must be two different replica numbers"),
        (read_stations, 'name,lat,lon,note\na,1,2,"5 m dish\nb,3,4,\n', ":2: opens a quote that is never closed"),
    ],
)
def test_contradictions_and_footnotes_are_refused_with_their_line(write, read, content, why):
    with pytest.raises(TableError, match=why):
        read(write(content))


def test_a_footnote_in_a_latitude_is_refused_with_its_line(write):
    file = write("name,lat,lon\nAccra,5²,0\n")
    with pytest.raises(ScenarioError, match=r'table.csv:2: .*latitude_deg = "5²": must be a number'):
        make_scenario({"committee": [{"on": "terrestrial"}], "ground_stations": str(file)})


def test_two_columns_that_agree_are_one(write):
    file = write("name,lat,lon,alt_m,alt_ft\na,1,2,3600,11811\nb,3,4,,1000\n")
    assert [station["altitude_m"] for station in stations(file)] == [3600, 304.8]
    assert read_stations(file).warnings == ()


def test_a_number_counts_more_than_text_in_a_second_column(write):
    read = read_stations(write("name,Latitude,lat,lon\na,33°30' S,-33.5,2\n"))
    assert read.tables[0][1]["latitude_deg"] == -33.5
    assert read.warnings[0].endswith('not read: "Latitude" (where "lat" has a number)')


PINE = {"name": "Pine Hill", "lat": 32.5, "lng": -85.5, "altitude": 200}
PIER = {"name": "North Pier", "lat": 54.34, "lng": 10.12, "altitude": 43}
FEATURES = point([-85.5, 32.5, 200], Name="Pine Hill"), point([10.12, 54.34, 0], Name="North Pier", alt_km=0.043)


@pytest.mark.parametrize(
    "content",
    [
        [PINE, PIER],
        json.dumps([PINE, PIER]),
        f"```json\n{json.dumps([PINE, PIER])}\n```\n",
        {"results": [PINE, PIER]},
        {each["name"]: {key: each[key] for key in ("lat", "lng", "altitude")} for each in (PINE, PIER)},
        [{"name": each["name"], "location": {key: each[key] for key in list(each)[1:]}} for each in (PINE, PIER)],
        collection(*FEATURES),
        "# Stations\n\nname | lat | lon | alt\n--|--:|--|--\n"
        "[Pine Hill](x) | 32.5 | -85.5 | 200\n`North Pier`|54.34|10.12|43",
        "name|lat|lon|alt\nPine Hill|32,5|-85,5|200\nNorth Pier|54,34|10,12|43\n",
        "Stations,,,,,\n0,Pine Hill,32.5,-85.5,200,\n1.0,North Pier,54.34,10.12,43,\n",
    ],
)
def test_stations_are_the_same_in_every_format(write, content):
    read = read_stations(write(content))
    keys = ("name", "latitude_deg", "longitude_deg", "altitude_m")
    assert [[table[key] for key in keys] for _, table in read.tables] == [list(PINE.values()), list(PIER.values())]
    assert read.warnings == ()


def test_what_is_left_out_of_a_document_is_named(write):
    area = {"type": "Feature", "geometry": {"type": "Polygon", "coordinates": []}, "properties": {"name": "Area"}}
    (warning,) = read_stations(write(collection(area, *FEATURES))).warnings
    assert warning.endswith(":4: features that are not points are not read: 1 in all")
    (warning,) = read_stations(write({"next": "page 2", "results": [PINE | {"antenna": [{"band": "UHF"}]}]})).warnings
    assert warning.endswith('not read: "next", "antenna" (call it antennas if it is that)')
    (warning,) = read_rtts(write("||a|b|\n|-|-|-|\n|a||4|\n\n||c|\n|-|-|\n|a|9|\n")).warnings
    assert ":5: only the first table of the page is read" in warning
    matrix = read_rtts(write(",a,b\na,0,4\nb,4,0\nTotal,4,4\n"))
    assert matrix.labels == ("a", "b")
    assert ':4: the row "Total"' in matrix.warnings[0]


IRIDIUM_137 = """\
1 43076U 17083G   21040.48082306  .00000103  00000-0  29798-4 0  9990
2 43076  86.3940  58.5385 0002505  86.4765 273.6717 14.34216701164142
"""


def test_masks_and_eastern_longitudes_give_the_passes_that_sgp4_counts(write):
    """The shares of 9 February 2021 were counted second by second with sgp4; Skyfield finds the same passes."""
    lake = {"name": "Dry Lake", "lat": 35.43, "lng": 243.11, "min_horizon": 10}
    tables = {
        "committee": [{"on": "s1"}],
        "shell": [{"pattern": "elements", "file": str(write(IRIDIUM_137, "iridium.tle"))}],
        "ground_stations": str(write([PINE | {"min_horizon": 5}, PIER | {"min_horizon": 10}, lake])),
    }
    scenario = make_scenario(tables, ["start=2021-02-09T00:00:00Z"])
    assert scenario.ground_station[2].longitude_deg == -116.89
    rows = station_rows(build_world(scenario, warn=False), 86_400)
    assert [100 * row["in_view"] for row in rows] == pytest.approx([3.08, 3.31, 2.26], abs=0.01)
    assert [row["passes_per_day"] for row in rows] == [5, 6, 4]


@pytest.mark.parametrize(
    ("corner", "cell", "one_way_ms"),
    [
        ("RTT (ms)", 69, 34.5),
        ("round-trip time", 69, 34.5),
        ("ping_us", 69_000, 34.5),
        ("rttMs", 69, 34.5),
        ("RTT [s]", 0.069, 34.5),
        ("Latency (µs)", 69_000, 69),
        ("RTT/2", 69, 69),
        ("RTT ÷ 2", 69, 69),
        ("RTT (half)", 69, 69),
        ("0.5 x RTT", 69, 69),
        ("2-way (ms)", 69, 34.5),
        ("Time(s)", 0.069, 69),
        ("µs", 69_000, 69),
        ("Ping from region(s)", 69, 34.5),
        ("Latency from us west", 69, 69),
        ("from/to (ms)", 69, 69),
        ("Region(s)", 69, 69),
        ("Latency in the US", 69, 69),
        ("Latency from us-east-1", 69, 69),
    ],
)
def test_a_corner_label_says_what_the_numbers_are(write, corner, cell, one_way_ms):
    matrix = read_delays(write(f"{corner},a,b\na,-,{cell}\nb,{cell},0\n"))
    assert (delays_ms(matrix), matrix.warnings) == ([[0, one_way_ms], [one_way_ms, 0]], ())


def test_bits_and_bytes_per_second_are_told_apart(write):
    (station,) = stations(write("name,lat,lon,Upload (MB/s),Download (Gb/s)\nA,1,2,10,2\n"))
    assert station["gsl_rate_mbps"] == {"up": 80, "down": 2000}


def test_delays_that_are_labelled_one_way_are_never_halved(write):
    assert delays_ms(read_rtts(write("One-way (ms),a,b\na,0,69\nb,,0\n"))) == [[0, 69], [69, 0]]


RTT_MS = {"a": [5, 69, 148, 114], "b": [69, 4, 203, 177], "c": [148, 203, 4, 259], "d": [114, 177, 259, 4]}
CLOUDPING = {"data": {name: dict(zip(RTT_MS, row, strict=True)) for name, row in RTT_MS.items()}}
MARKDOWN = "| Average latency (ms) | a | b | c | d |\n| --- | :---: | :---: | :---: | :---: |\n" + "".join(
    f"| **{name}** | {' | '.join(map(str, row))} |\n" for name, row in RTT_MS.items()
)
AVERAGES = [
    {"region": name, "averages": [{"regionTo": to, "average": ms} for to, ms in row.items()]}
    for name, row in CLOUDPING["data"].items()
]


@pytest.mark.parametrize(
    ("content", "name"),
    [(CLOUDPING, "m.json"), (json.dumps(CLOUDPING), "m.json"), (AVERAGES, "m.json"), (MARKDOWN, "m.md")],
    ids=["cloudping", "on one line", "averages", "markdown"],
)
def test_round_trips_are_the_same_in_every_format(write, content, name):
    file = write(content, name)
    assert delays_ms(read_rtts(file)) == [[ms / 2 for ms in row] for row in RTT_MS.values()]
    places = [{"name": name, "latitude_deg": 0, "longitude_deg": east} for east, name in enumerate(RTT_MS)]
    tables = {"committee": [{"on": "terrestrial"}], "ground_station": places, "network": {"terrestrial": str(file)}}
    assert build_world(make_scenario(tables)).delays.at(0).delay_ns[0, 1] == 34_500_000


def test_a_run_over_round_trips_in_the_corner_equals_one_that_is_told_so(write):
    def finality_ms(file, *settings):
        network = {"model": "matrix", "file": str(file)}
        tables = {"duration_s": 1, "committee": [{"on": "laboratory", "count": 4}], "network": network}
        result = simulate(make_scenario(tables, ["consensus.protocol=pbft", *settings]))
        return result.to_dict()["consensus"]["finality_ms"]["mean"]

    by_corner = finality_ms(write(MARKDOWN.replace("Average latency", "RTT"), "m.md"))
    assert by_corner == finality_ms(write(CLOUDPING, "m.json"), "network.round_trips=true")
    assert 190 < by_corner < 230


@pytest.mark.parametrize(
    "text",
    [
        "Lasers of shell 1,\n,\nsource,target\n0,1\n1,12\n",
        "sep=;\n0;1\n1,0;12,0\n",
        'Lasers\none other\n0 1 # a, "b\n1,12\n',
        "| from | to |\n|---|---|\n| 0 | 1 |\n| 1 | 12 |\n",
        "[[0, 1], [1, 12]]",
        '[{"source": 0, "target": 1}, {"source": 1, "target": 12}]',
    ],
)
def test_pairs_are_the_same_in_every_format(write, text):
    assert [names for _, names in read_pair_rows(write(text)).rows] == [["0", "1"], ["1", "12"]]


@pytest.mark.parametrize("read", [read_stations, read_delays, read_peers])
@pytest.mark.parametrize(
    ("text", "what"),
    [
        ('<?xml version="1.0"?>\n<kml><Placemark/></kml>', "is KML"),
        ("# plan\na contact +0 +30 4 1 125000\na range +0 +30 4 1 1\n", "is a contact plan of ION"),
        ("PK\x03\x04", "is a workbook or a ZIP archive"),
        ('// note\n[{"name": "a"}]', "is not JSON"),
    ],
)
def test_other_formats_are_refused_with_a_list_of_those_that_are_read(write, read, text, what):
    with pytest.raises(TableError, match=f"{what}.*CSV, TSV, Markdown, JSON and GeoJSON"):
        read(write(text))


def test_geojson_in_a_projection_is_refused(write):
    crs = {"type": "name", "properties": {"name": "urn:ogc:def:crs:EPSG::3857"}}
    with pytest.raises(TableError, match="other than WGS 84"):
        read_stations(write(collection(*FEATURES, crs=crs)))
