"""Delays for other testbeds, read back: Shadow's graph by networkx, CometBFT's table as its script reads it."""

import csv
import io

import networkx as nx
import numpy as np
import pytest

from quorbit.cli import main
from quorbit.network.delay_map import DelayMap, MatrixDelays, Outage
from quorbit.report.exports.testbed_delays import cometbft, netem, shadow
from tests.laboratory import MS

DELAYS_MS = np.array([[0, 20, 30], [25, 0, 40], [30, 40, 0]])


@pytest.fixture
def plan() -> DelayMap:
    """Three places, of which the last is out from the second second to the third."""
    outage = Outage(2_000 * MS, 3_000 * MS, frozenset({"lab/2"}))
    return MatrixDelays(["lab/0", "lab/1", "lab/2"], DELAYS_MS * MS, ns_per_byte=8.0, outages=[outage])


def test_shadows_graph(plan: DelayMap) -> None:
    graph = nx.parse_gml(shadow(plan, 0, 0), label="id")
    assert {(a, b): edge["latency"] for a, b, edge in graph.edges(data=True)}[1, 0] == "25000 us"
    assert graph.nodes[0] == {"label": "lab/0", "host_bandwidth_up": "1000 Mbit", "host_bandwidth_down": "1000 Mbit"}
    assert graph.number_of_edges() == 9
    cut = nx.parse_gml(shadow(plan, 2, 2), label="id").edges
    lost = {(one, other) for one, other, loss in cut.data("packet_loss") if loss == 1}
    assert (len(cut), lost) == (9, {(0, 2), (1, 2), (2, 0), (2, 1)})


@pytest.mark.parametrize("scale", [1, 1_000_000])
def test_shadows_shortest_paths_avoid_a_host_without_a_route(scale: int) -> None:
    outage = Outage(0, MS, frozenset({"lab/2"}))
    plan = MatrixDelays(["lab/0", "lab/1", "lab/2"], DELAYS_MS * MS * scale, outages=[outage])
    graph = nx.parse_gml(shadow(plan, 0, 0), label="id")
    for *_, edge in graph.edges(data=True):
        edge["us"] = int(edge["latency"].removesuffix(" us"))
    assert nx.single_source_dijkstra(graph, 0, 1, weight="us") == (20_000 * scale, [0, 1])
    assert nx.single_source_dijkstra(graph, 1, 0, weight="us") == (25_000 * scale, [1, 0])
    assert "packet_loss" not in graph.edges[0, 1]


def test_cometbfts_table(plan: DelayMap) -> None:
    corner, *rows = csv.reader(io.StringIO(cometbft(plan, 0, 0)))
    assert corner == ["from/to", "lab-0", "lab-1", "lab-2"]
    assert [[int(cell) for cell in row[1:]] for row in rows] == DELAYS_MS.tolist()
    near = MatrixDelays(["lab/0", "lab/1"], np.array([[0, 300_000], [1_700_000, 0]]))
    assert [row[1:] for row in csv.reader(io.StringIO(cometbft(near, 0, 0)))][1:] == [["0", "1"], ["2", "0"]]
    with pytest.raises(ValueError, match="no route"):
        cometbft(plan, 2, 2)


def test_netems_schedule_has_each_change(plan: DelayMap) -> None:
    lines = netem(plan, 0, 4).partition("<<END\n")[2].splitlines()
    assert lines[:2] == ["0 0 1 delay 20000us", "0 0 2 delay 30000us"]
    assert [line for line in lines if line.startswith(("1 ", "2 0"))] == ["2 0 2 loss 100%"]
    assert "3 2 1 delay 40000us" in lines


def test_a_testbed_is_printed(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["sky", "smoke", "--export", "cometbft"]) == 0
    assert len(capsys.readouterr().out.splitlines()) == 5
    assert main(["sky", "smoke", "--export", "ns3"]) == 2
    assert "must be netem, shadow, cometbft" in capsys.readouterr().err
