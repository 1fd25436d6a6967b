"""The files of `examples/every_satellite/`, on small shells."""

import heapq
import runpy
import shutil
from datetime import UTC, datetime
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.analysis.link_graph import link_graph
from quorbit.scenario.files.data_files import read_peers
from quorbit.study.design.scenario_diff import differing_values
from quorbit.study.plan import plan_study
from quorbit.world.build import build_world
from tests.network.element_files import element_file, orbits

pytestmark = pytest.mark.validate

EXAMPLE = Path(__file__).parents[1] / "examples/every_satellite"
SMALL = ["shell.0.planes=10", "shell.0.satellites_per_plane=12"]
NEIGHBOURS = 'network.gossip={peers_file="neighbours.csv",push=0,lazy=8}'


def copy_with_neighbours(folder, settings):
    shutil.copytree(EXAMPLE, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("*.csv"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("sys.argv", ["neighbours.py", "--set", *settings])
        runpy.run_path(str(folder / "neighbours.py"))
    return folder


@pytest.fixture(scope="module")
def small(tmp_path_factory):
    return copy_with_neighbours(tmp_path_factory.mktemp("every_satellite"), SMALL)


@pytest.fixture(scope="module")
def variants(small):
    """The scenarios of the study's first repetition, which has another date than the file of peers."""
    plan = plan_study(small / "peers.toml", {"settings": [*SMALL, "duration_blocks=3"]})
    return {job.variant: job.scenario for job in plan.jobs(1)}


def spread_by_hand_ms(lasers, miner, trips):
    """Return when each satellite has a block that it requests from the first neighbour that announces it."""
    held_ms, announcements = {}, [(0, 0, miner)]
    while announcements:
        _, at_ms, satellite = heapq.heappop(announcements)
        if satellite not in held_ms:
            held_ms[satellite] = at_ms
            for _, neighbour, delay_ms in lasers.edges(satellite, data="delay_ms"):
                heapq.heappush(announcements, (at_ms + delay_ms, at_ms + trips * delay_ms, neighbour))
    return list(held_ms.values())


def assert_trips(result, trips):
    """Assert that every block took `trips` times the delay of each laser link on its way."""
    assert not result.warnings
    held_ns = result.arrivals["held_ns"].to_numpy().reshape(len(result.blocks), -1)
    blocks = zip(result.blocks.to_pylist(), held_ns, strict=True)
    complete = [(block, held) for block, held in blocks if np.isfinite(held).all()]
    assert len(complete) > 1
    for block, held in complete:
        lasers = link_graph(result.sky.topology, block["proposed_ns"] / 1e9)
        by_hand_ms = spread_by_hand_ms(lasers, result.sky.delays.endpoints[block["proposer"]], trips)
        assert np.mean(held - block["proposed_ns"]) / 1e6 == pytest.approx(np.mean(by_hand_ms), rel=0.01)


def test_a_block_of_the_example_crosses_each_laser_seven_times(small, monkeypatch):
    """An announcement, a request, and flights of 10, 20 and 40 segments with two acknowledgements between them."""
    monkeypatch.chdir(small)
    assert_trips(simulate(load_scenario("scenario.toml", [*SMALL, NEIGHBOURS, "duration_blocks=3"])), 7)


@pytest.mark.parametrize(("tcp", "flights"), [("Default", 7), ("Tuned", 1)])
def test_the_study_agrees_with_the_hand_model(variants, tcp, flights):
    """1 MB is 691 segments, and six flights of slow start carry only 630."""
    assert_trips(simulate(variants[f"{tcp} Laser neighbours"]), 2 * flights + 1)


def test_both_kinds_of_peers_are_equally_many_and_nothing_else_differs(small, variants):
    degrees = {degree for _, degree in nx.Graph(list(read_peers(small / "neighbours.csv"))).degree}
    for name in (name for name in variants if name.endswith("Random peers")):
        pair = variants[name], variants[name.replace("Random peers", "Laser neighbours")]
        assert degrees == {pair[0].network.gossip.peers}
        assert {path[-1] for path in differing_values(pair)} == {"peers", "peers_file"}


def test_satellites_outside_the_planes_are_nobodys_peers(tmp_path, monkeypatch):
    """As in `starlink_2026`, they stand among the miners in the file, and so shift the replicas' numbers."""
    monkeypatch.chdir(tmp_path)
    start = datetime(2026, 8, 22, 12, tzinfo=UTC)
    miners, climbing = orbits(start, 6, 20), orbits(start, 2, 1, altitude_km=400, inclination_deg=43)
    file = element_file(tmp_path, start, [climbing[0], *miners[:50], climbing[1], *miners[50:]])
    settings = ["constellation=starlink_2026", f"shell.0.file={file}"]
    copy_with_neighbours(tmp_path, settings)
    world = build_world(load_scenario("scenario.toml", [*settings, NEIGHBOURS]))
    hosts, lasers = world.delays.endpoints, link_graph(world.topology, 0)
    assert (len(hosts), len(lasers)) == (120, 122)
    peers = {frozenset((hosts[one], hosts[other])) for one, other in read_peers(tmp_path / "neighbours.csv")}
    assert peers == set(map(frozenset, lasers.subgraph(hosts).edges))
