"""What other tools get to read: the same numbers as in the result, by the rules of each format."""

import gzip
import json
from collections import defaultdict
from copy import replace
from datetime import datetime
from pathlib import Path
from typing import Any
from xml.etree import ElementTree
from zipfile import ZipFile

import msgspec
import networkx as nx
import numpy as np
import pytest
from pyarrow import csv, types
from scipy.interpolate import BarycentricInterpolator

from quorbit import Result, simulate
from quorbit.cli import main
from quorbit.report.answer.compose import answer
from quorbit.report.exports import workbook
from quorbit.report.exports.czml import czml_packets
from quorbit.report.exports.formats import CSV_TABLES, EXPORTS, export_run
from quorbit.report.exports.perfetto import trace_of
from quorbit.world.build import build_world
from tests.ideal import make_scenario

FILES = ("run.xlsx", "blocks.csv", "run.czml", "run.graphml", "run.trace.json")
LABORATORY = {
    "duration_s": 0.2,
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 10},
}


@pytest.fixture(scope="module")
def run() -> Result:
    """Seven satellites and a city vote; the leader of a view crashes."""
    return simulate(
        make_scenario(
            {
                "title": "Exported",
                "duration_s": 4,
                "consensus": {"protocol": "hotstuff", "delta_ms": 200},
                "committee": [{"on": "s1", "count": 7}, {"on": "ground"}],
                "shell": [{"planes": 6, "satellites_per_plane": 11, "altitude_km": 780, "inclination_deg": 86.4}],
                "ground_station": [
                    {"name": "quito", "latitude_deg": -0.18, "longitude_deg": -78.47, "altitude_m": 2850}
                ],
                "network": {"isl_max_range_km": 9000, "gsl_policy": "all"},
                "fault": [{"kind": "crash", "target": "replica/3", "window_s": [1, 2]}],
            }
        )
    )


@pytest.fixture(scope="module")
def packets(run: Result) -> dict[str, Any]:
    return {packet["id"]: packet for packet in json.loads(msgspec.json.encode(czml_packets(run)))}


@pytest.mark.validate
def test_the_same_run_gives_the_same_bytes(run: Result, tmp_path: Path) -> None:
    run.write(tmp_path / "run")
    for name in FILES:
        export_run(run, tmp_path / name)
        export_run(Result.read(tmp_path / "run"), tmp_path / f"{name}.gz")
        assert gzip.decompress((tmp_path / f"{name}.gz").read_bytes()) == (tmp_path / name).read_bytes(), name


# CZML


@pytest.mark.parametrize("end_s", [4.0, 3600.0])
def test_cesium_finds_satellites_where_they_are(run: Result, end_s: float) -> None:
    """Cesium puts a polynomial through the positions that are nearest in time."""
    longer = replace(run, engine=replace(run.engine, virtual_s=end_s))
    packets = {packet["id"]: packet for packet in czml_packets(longer)}
    constellation = build_world(run.scenario).constellation
    assert constellation is not None
    for at_s in (0.0, end_s / 3, end_s * 0.999):
        own_m = constellation.positions_itrs_km(at_s) * 1000
        for endpoint, place_m in list(zip(constellation.endpoints, own_m, strict=True))[::7]:
            position = packets[endpoint]["position"]
            samples = np.array(position["cartesian"]).reshape(-1, 4)
            assert (np.diff(samples[:, 0]) > 0).all()
            first = min(max(0, np.searchsorted(samples[:, 0], at_s) - 3), len(samples) - 6)
            near = samples[first : first + position["interpolationDegree"] + 1]
            shown_m = BarycentricInterpolator(near[:, 0] - near[0, 0], near[:, 1:])(at_s - near[0, 0])
            assert np.linalg.norm(shown_m - place_m) < 15, (endpoint, at_s)


def test_replicas_have_the_colour_of_the_newest_block_that_they_hold(run: Result, packets: dict[str, Any]) -> None:
    """At any time two replicas look alike if and only if they hold the same one, or both none."""
    height = run.blocks["height"].to_numpy()
    held_ns = run.arrivals["held_ns"].fill_null(2**62).to_numpy().reshape(len(height), -1)
    for at_ns in (10_000_000, 800_000_000, 1_400_000_000, 3_900_000_000):
        newest = [
            max((height[rows], rows) for rows in np.flatnonzero(of <= at_ns)) if (of <= at_ns).any() else None
            for of in held_ns.T
        ]
        colours = []
        for endpoint in run.replicas["endpoint"].to_pylist():
            steps = np.array(packets[endpoint]["point"]["color"]["rgba"]).reshape(-1, 5)
            assert (np.diff(steps[:, 0]) > 0).all()
            colours.append(tuple(steps[np.searchsorted(steps[:, 0], at_ns / 1e9, side="right") - 1, 1:]))
        assert len(set(zip(newest, colours, strict=True))) == len(set(newest)) == len(set(colours))


def test_lines_hold_to_places_and_are_shown_within_the_run(run: Result, packets: dict[str, Any]) -> None:
    begin, end = map(datetime.fromisoformat, packets["document"]["clock"]["interval"].split("/"))
    assert (end - begin).total_seconds() == 4
    lines = [packet for packet in packets.values() if "polyline" in packet]
    for line in lines:
        for reference in line["polyline"]["positions"]["references"]:
            assert "position" in packets[reference.removesuffix("#position")]
        times = [datetime.fromisoformat(time) for span in line["availability"] for time in span.split("/")]
        assert begin <= times[0]
        assert times == sorted(set(times))
        assert times[-1] <= end
    pairs = {frozenset(pair) for pair in zip(*(run.links[name].to_pylist() for name in ("from", "to")), strict=True)}
    assert len(lines) == len(pairs)


# Perfetto


def test_a_run_without_messages_has_places_and_no_lines(run: Result) -> None:
    quiet = replace(run, links=run.links[:0], loads=run.loads[:0])
    assert not any("polyline" in packet for packet in czml_packets(quiet))


def test_arrows_join_the_marks_of_sending_and_receiving(run: Result) -> None:
    """Viewers tie an arrow to the mark that was made last on its thread, and want events by ascending time."""
    ends: dict[int, list[tuple[str, str]]] = defaultdict(list)
    last: dict[int, Any] = {}
    before = 0.0
    for event in trace_of(run)["traceEvents"]:
        if event["ph"] == "M":
            assert not last, "names come first"
            continue
        assert event["ts"] >= before
        before = event["ts"]
        if event["ph"] == "X":
            last[event["tid"]] = event
        else:
            mark = last[event["tid"]]
            assert mark["ts"] == event["ts"]
            ends[event["id"]].append((event["ph"], mark["name"].split()[0]))
    assert len(ends) == run.messages.num_rows - run.messages["due_ns"].null_count > 0
    assert all(both == [("s", "sends"), ("f", "gets")] for both in ends.values())


def test_slices_on_one_thread_do_not_overlap(run: Result) -> None:
    events = [event for event in trace_of(run)["traceEvents"] if event["ph"] == "X"]
    free: dict[int, float] = defaultdict(float)
    for event in events:
        assert event["ts"] >= free[event["tid"]] - 1e-6
        free[event["tid"]] = event["ts"] + event["dur"]
    blocks = [event for event in events if event["name"].startswith("block ")]
    assert len(blocks) == run.arrivals.num_rows - run.arrivals["held_ns"].null_count
    committed = run.arrivals["committed_ns"].drop_null().to_numpy() / 1000
    ends = {round(event["ts"] + event["dur"], 3) for event in blocks if event["dur"]}
    assert ends == set(committed.round(3).tolist())


def test_crashes_faults_and_view_changes_are_there(run: Result) -> None:
    trace = trace_of(run)["traceEvents"]
    processes = {event["pid"]: event["args"]["name"] for event in trace if event["name"] == "process_name"}
    found = {
        (processes[event["pid"]].split(",")[0], event["name"], event["ts"] / 1e6) for event in trace if "ts" in event
    }
    assert {("replica 3", "crash", 1.0), ("replica 3", "restart", 2.0), ("network", "crash", 1.0)} <= found
    assert any(name == "view change" for _, name, _ in found)


# Others


def test_a_graph_has_all_that_its_links_carried(run: Result, tmp_path: Path) -> None:
    export_run(run, tmp_path / "run.graphml")
    graph = nx.read_graphml(tmp_path / "run.graphml")
    for name in ("messages", "bytes"):
        assert sum(amount for _, _, amount in graph.edges(data=name)) == sum(run.links[name].to_pylist()) > 0
    assert graph.nodes["gs/quito"]["latitude_deg"] == -0.18


def test_tables_are_read_as_they_were(run: Result, tmp_path: Path) -> None:
    for name in CSV_TABLES:
        export_run(run, tmp_path / f"{name}.csv")
        again, table = csv.read_csv(tmp_path / f"{name}.csv"), getattr(run, name)
        assert again.column_names == table.column_names
        numbers = [field.name for field in table.schema if types.is_integer(field.type)]
        assert [again[column].to_pylist() for column in numbers] == [table[column].to_pylist() for column in numbers]


def sheets_of(file: Path) -> dict[str, list[list[object]]]:
    """The cells of each sheet of a workbook, by row, without empty ones."""
    main = "{http://schemas.openxmlformats.org/spreadsheetml/2006/main}"
    with ZipFile(file) as archive:
        book = ElementTree.fromstring(archive.read("xl/workbook.xml"))
        names = [sheet.attrib["name"] for sheet in book.iter(f"{main}sheet")]
        roots = [ElementTree.fromstring(archive.read(f"xl/worksheets/sheet{n + 1}.xml")) for n in range(len(names))]

    def content(cell: ElementTree.Element) -> object:
        text = "".join(cell.itertext())
        return text if cell.get("t") == "inlineStr" else text == "1" if cell.get("t") == "b" else float(text)

    return {
        name: [[content(cell) for cell in row] for row in root.iter(f"{main}row")]
        for name, root in zip(names, roots, strict=True)
    }


def test_a_workbook_has_every_number_with_its_meaning_and_the_tables(run: Result, tmp_path: Path) -> None:
    export_run(run, tmp_path / "run.xlsx")
    sheets = sheets_of(tmp_path / "run.xlsx")
    tables = [name for name in CSV_TABLES if name != "transactions"]
    assert list(sheets) == ["result", *tables]
    for name in tables:
        table = getattr(run, name)
        rows = [[cell for cell in row.values() if cell not in (None, "")] for row in table.to_pylist()]
        assert sheets[name] == [table.column_names, *rows]
    first, (answered,), *numbers = sheets["result"]
    assert (first, answered) == (["key", "value", "unit", "meaning"], answer(run).text)
    assert run.consensus.finality_ms is not None
    (row,) = (row for row in numbers if row[0] == "consensus.finality_ms.p50")
    meaning = "Time from a block's proposal to its commit by the median live replica."
    assert row[1:] == [run.consensus.finality_ms.p50, "ms", meaning]


def test_a_table_that_no_sheet_can_hold_is_named(run: Result, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(workbook, "MOST_ROWS", run.links.num_rows)
    export_run(run, tmp_path / "run.xlsx")
    sheets = sheets_of(tmp_path / "run.xlsx")
    assert sheets["links"] == [
        [f"The {run.links.num_rows:,} rows are more than a sheet holds. Export links.csv instead."]
    ]
    assert len(sheets["replicas"]) == run.replicas.num_rows + 1


def test_mistakes_are_sentences(run: Result, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    run.write(tmp_path / "run")
    simulate(make_scenario(LABORATORY)).write(tmp_path / "laboratory")
    for folder, file, said in (
        ("run", "run.kml", ".czml (Cesium), .graphml"),
        ("run", "bocks.csv", "no such table; there are blocks.csv"),
        ("run", "no/run.czml", "cannot be written: No such file"),
        ("laboratory", "run.czml", "have no location"),
    ):
        assert main(["export", str(tmp_path / folder), str(tmp_path / file)]) == 2
        out, err = capsys.readouterr()
        assert (out, err.count("\n")) == ("", 1)
        assert said in err
    assert main(["export", str(tmp_path / "laboratory"), str(tmp_path / "run.graphml")]) == 0


def test_every_format_is_documented() -> None:
    text = (Path(__file__).parents[2] / "docs/results.md").read_text(encoding="utf-8")
    assert all(f"`{end}`" in text for end in EXPORTS)
