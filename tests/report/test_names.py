"""Names with signs that mean something elsewhere, in everything that is written about a run or a study."""

import csv
import io
import json
import re
import shlex
from copy import replace
from html.parser import HTMLParser

import msgspec
import networkx as nx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorbit import simulate
from quorbit.analysis.link_graph import write_graph
from quorbit.cli import main
from quorbit.report.exports.perfetto import trace_of
from quorbit.report.figures.registry import figure_svg
from quorbit.report.page.run_page import report_page
from quorbit.study.analysis import analyse
from quorbit.study.output.study_page import study_page
from quorbit.study.runs.row import Row
from tests.ideal import make_scenario

STATIONS = ["[b]", '"東京"', "a#b\\c.d", "<i>&amp;'", "$x$_^{%}", "=1+1", "long" * 60]
TEXTS = st.text("ab <>&;\"'`$_[]\\/#|", min_size=1, max_size=12).filter(str.strip)


class Page(HTMLParser):
    """The texts of a page, each with the element that begins before it, and spaces as people see them."""

    def __init__(self, html):
        super().__init__()
        self.texts = [("", "")]
        self.feed(html)
        self.close()

    def handle_starttag(self, tag, attributes):
        self.texts.append((tag, ""))

    def handle_endtag(self, tag):
        self.texts.append(("", ""))

    def handle_data(self, data):
        tag, before = self.texts[-1]
        self.texts[-1] = tag, before + data

    def of(self, tag):
        return [" ".join(text.split()) for name, text in self.texts if name == tag]


def study_of(names, question=""):
    numbers = {"consensus.committed_blocks": 10.0, "network.messages": 300.0, "network.bytes": 2e4}
    rows = [
        Row(key="", variant=name, repetition=one, ok=True, numbers={**numbers, "consensus.finality_ms.p50": 9.0 + one})
        for name in names
        for one in range(3)
    ]
    return replace(analyse(rows, "consensus.finality_ms.p50", ("start",)), question=question)


@pytest.mark.validate
@settings(max_examples=12)
@given(st.lists(TEXTS, min_size=2, max_size=3, unique_by=lambda text: " ".join(text.split())))
def test_a_studys_page_and_its_chart(names):
    """The page is read as a browser reads it, and the chart in it as the text that it keeps."""
    page = Page(study_page(study_of(names)))
    shown = {" ".join(name.split()) for name in names}
    assert shown == {*page.of("th")} & shown
    assert shown == {*page.of("text")} & shown


def test_the_first_sentence_of_a_verdict_is_whole():
    (line,) = Page(study_page(study_of(["St. Louis (a) b", "c"]))).of("li")
    assert line == '"c" is within 7 % of "St. Louis (a) b".'


def test_a_number_and_its_interval_stand_on_one_line():
    assert re.search(r"answer.>.*\d\xa0±\xa0[\d.]+\xa0ms", study_page(study_of(["fast"])))


@pytest.fixture(scope="module")
def run():
    """A run whose stations have all of these names."""
    places = [{"name": name, "latitude_deg": 5.0 * n, "longitude_deg": 3.0 * n} for n, name in enumerate(STATIONS)]
    shell = {"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 60}
    return simulate(
        make_scenario(
            {
                "title": "[/b] :rocket: </script><b> $x$",
                "question": "Is `a|b` <i>text</i>?",
                "duration_s": 1,
                "committee": [{"on": "ground"}],
                "shell": [shell],
                "ground_station": places,
            }
        )
    )


@pytest.fixture(scope="module")
def folder(run, tmp_path_factory):
    folder = tmp_path_factory.mktemp("it's a run")
    run.write(folder)
    return folder


@pytest.mark.validate
def test_the_page_of_a_run(run, folder):
    page = Page(report_page(run, folder))
    assert page.of("title")[0] == run.scenario.title
    assert "a|b" in page.of("code")
    commands = [shlex.split(text) for text in page.of("code") if text.startswith("quorbit run")]
    assert commands == [["quorbit", "run", str(folder / "scenario.toml")]]
    drawn = " ".join(page.of("text"))
    assert all(f"gs/{name}" in drawn for name in STATIONS[:-1])


def test_figures_have_room_however_long_a_name_is(run):
    (longest,) = [text for text in Page(figure_svg(run, "messages", width_in=3.5)).of("text") if "long" in text]
    assert re.fullmatch(r"gs/(long)+l?o?n?…o?n?g?(long)+", longest)


def test_exports(folder, tmp_path, capsys):
    places = {f"gs/{name}" for name in STATIONS}
    for name in ("run.czml", "run.graphml", "run.trace.json", "replicas.csv"):
        assert main(["export", str(folder), str(tmp_path / name)]) == 0
    packets = {packet["id"]: packet for packet in json.loads((tmp_path / "run.czml").read_text())}
    assert places <= packets.keys()
    for packet in packets.values():
        for reference in packet.get("polyline", {}).get("positions", {}).get("references", ()):
            found = re.fullmatch(r"((?:\\.|[^\\#])*)#position", reference)
            assert re.sub(r"\\(.)", r"\1", found[1]) in packets
    assert places <= set(nx.read_graphml(tmp_path / "run.graphml"))
    events = json.loads((tmp_path / "run.trace.json").read_text())["traceEvents"]
    assert places <= {event["args"]["name"].partition(", ")[2] for event in events if event["name"] == "process_name"}
    with (tmp_path / "replicas.csv").open(newline="") as file:
        assert {row["endpoint"] for row in csv.DictReader(file)} == places


def test_delays_for_other_testbeds(folder, tmp_path, capsys):
    scenario = str(folder / "scenario.toml")
    assert main(["sky", scenario, "--export", "shadow"]) == 0
    graph = nx.parse_gml(capsys.readouterr().out, label="id")
    assert [label for _, label in graph.nodes(data="label")] == [f"gs/{name}" for name in STATIONS]
    assert main(["sky", scenario, "--delays", str(tmp_path / "delays.csv")]) == 0
    with (tmp_path / "delays.csv").open(newline="") as file:
        assert {row["source"] for row in csv.DictReader(file)} == {f"gs/{name}" for name in STATIONS}


@settings(max_examples=30)
@given(title=st.text(st.characters(exclude_categories=["Cs"])))
def test_perfetto_has_any_title(run, title):
    named = replace(run, scenario=run.scenario.model_copy(update={"title": title}))
    assert json.loads(msgspec.json.encode(trace_of(named)))["otherData"]["title"] == title


@pytest.mark.validate
@given(st.sets(st.text(st.characters(exclude_categories=["Cc", "Cn", "Cs", "Zl", "Zp", "Zs"]), min_size=1)))
def test_graphml_has_any_name(names):
    """Scenarios allow no control characters and no spaces in names."""
    graph = nx.Graph()
    graph.add_nodes_from(names, kind="station")
    file = io.BytesIO()
    write_graph(file, graph)
    file.seek(0)
    assert set(nx.read_graphml(file)) == names
