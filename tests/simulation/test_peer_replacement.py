"""Gossiping hosts that replace lost peers and tell their tips, and the warning for those that do not."""

import numpy as np
import pytest

from quorbit import simulate
from quorbit.bounds.run_setup import setup_of
from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.network.delivery.faults import FaultSpec, Strike
from quorbit.network.spreading.gossip import regular_peers
from quorbit.network.spreading.peer_mesh import PeerMesh, adjacency, components
from quorbit.network.spreading.reachability import Reachability
from quorbit.report.figures.block_times import block_times
from quorbit.world.build import build_world
from quorbit.world.changing_peers import peer_mesh_of
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD

TCP = {"kind": "tcp", "warm": True}


def graphs_by_time(peers, side, windows):
    strikes = tuple(Strike(*window, tuple(side)) for window in windows)
    fault = FaultSpec(0, "partition", strikes).fault(len(peers), None)
    mesh = PeerMesh(peers, Reachability(None, [fault], [()] * len(peers), 1000), replace_ns=30, seed=1)
    now, found = list(peers), {}
    for change in mesh.changes(0, 1000):
        now[change.host] = change.peers
        found[change.at_ns] = list(now)
    return found


@pytest.mark.parametrize("degree", [2, 3])
@pytest.mark.parametrize("seed", range(4))
def test_each_side_of_a_partition_is_connected_until_the_original_peers_return(degree, seed):
    ring = [sorted([(host - 1) % 40, (host + 1) % 40]) for host in range(40)]
    peers = ring if degree == 2 else regular_peers(40, degree, seed)
    graphs = graphs_by_time(peers, np.random.default_rng(seed).permutation(40)[:14].tolist(), [(100, 200)])
    assert list(graphs) == [130, 200]
    assert len(set(components(adjacency(graphs[130])))) == 2
    assert min(map(len, graphs[130])) == degree > np.mean([*map(len, graphs[130])]) - 0.5
    assert graphs[200] == peers


def test_short_gaps_do_not_add_up_to_a_lost_peer():
    assert graphs_by_time(regular_peers(8, 3, 1), [0], [(at, at + 14) for at in range(15, 300, 15)]) == {}


def mining_at(times_s):
    class Scripted(LongestChain):
        def draw_instant(self):
            self._instant_ns = 10**9 * [*times_s.get(self.me, ()), 10**6][self._instants]
            self._instants += 1
            return self._instant_ns

    return Scripted


def run(faults, times_s, network=None, **gossip):
    gossip = {"peers": 3, "push": 3, "lazy": 0, "replace_ms": 30_000} | gossip
    gossip = {key: value for key, value in gossip.items() if value is not None}
    tables = {
        "duration_s": 2000,
        "consensus": {"protocol": "longest_chain", "delta_ms": 60_000, "parameters": {"block_interval_s": 600}},
        "committee": [{"on": "laboratory", "count": 16}],
        "network": {"model": "fixed", "delay_ms": 100, "dissemination": "gossip", "gossip": gossip, **(network or {})},
        "fault": faults,
        "expect": {"progress": False},
        **ZERO_LOAD,
    }
    return simulate(make_scenario(tables), protocol=mining_at(times_s))


@pytest.mark.parametrize("network", [{}, {"transport": TCP}])
@pytest.mark.parametrize("kind", ["partition", "outage", "crash"])
@pytest.mark.parametrize("end_s", [440, 1440])
def test_a_miner_has_the_tip_within_seconds_after_a_long_gap(kind, network, end_s):
    result = run([{"kind": kind, "target": "replica/1", "window_s": [40, end_s]}], {0: [10, 60, 310]}, network)
    assert end_s < 310 + block_times(result).held_ms[-1, 1] / 1e3 < end_s + 2


def test_a_block_that_was_mined_in_a_gap_reaches_all_hosts_after_it():
    result = run([{"kind": "partition", "target": "replica/1", "window_s": [40, 1440]}], {0: [10], 1: [60]})
    assert 1440 < 60 + block_times(result).held_ms[-1].max() / 1e3 < 1443


@pytest.mark.parametrize("kind", ["partition", "one_way_partition"])
def test_a_fault_that_gossip_avoids_is_not_called_harmless(kind):
    result = run([{"kind": kind, "target": "replica/1", "window_s": [40, 440]}], {0: [310]})
    assert block_times(result).held_ms[0, 1] > 130_000
    assert not any("changed nothing" in each for each in result.warnings)


def test_nothing_changes_while_no_peer_is_lost():
    faults = [{"kind": "partition", "target": "replica/1", "window_s": [50, 70]}]
    assert len({run(faults, {0: [10, 60, 310]}, replace_ms=each).digest for each in (0, 30_000)}) == 1


@pytest.mark.parametrize("replace_ms", [0, 30_000])
def test_a_tip_does_not_make_a_secret_miner_give_up(replace_ms):
    attack = {"kind": "byzantine", "behaviour": "private_attack", "target": "replica/0"}
    gap = {"kind": "partition", "target": "replica/0", "window_s": [100, 200]}
    times_s = {0: [10, *range(400, 1000, 100)], 1: [20, 30, 150, 310, 320, 330], 2: range(1000, 1700, 100)}
    result = run([attack, gap], times_s, replace_ms=replace_ms)
    assert 900 < 10 + block_times(result).held_ms[0, 1] / 1e3 < 901
    assert result.consensus.stale_rate.count == 6


MOST_DOWN = [{"kind": "crash", "target": [f"replica/{each}" for each in range(5, 16)], "window_s": [5]}]


@pytest.mark.parametrize("replace_ms", [0, 30_000])
def test_a_split_graph_is_mended_or_reported(replace_ms):
    result = run(MOST_DOWN, {0: [60]}, replace_ms=replace_ms)
    assert np.isfinite(block_times(result).held_ms[0, :5]).all() == bool(replace_ms)
    assert ("split_gossip" in {each.kind for each in result.caveats}) != bool(replace_ms)


@pytest.mark.parametrize(("network", "is_mended"), [({"transport": TCP}, True), ({}, False)])
def test_by_default_only_connections_replace_their_peers(network, is_mended):
    result = run(MOST_DOWN, {0: [60]}, network, replace_ms=None)
    assert np.isfinite(block_times(result).held_ms[0, :5]).all() == is_mended
    assert ("split_gossip" in {each.kind for each in result.caveats}) != is_mended


@pytest.mark.parametrize(("on", "may_change"), [("orbit", False), ("ground", True)])
def test_without_faults_peers_change_only_where_routes_may_be_lost(on, may_change):
    tables = {
        "constellation": "starlink_shell1",
        "committee": [{"on": on, "count": 8}],
        "consensus": {"protocol": "longest_chain"},
        "network": {"model": "latency", "dissemination": "gossip", "transport": {"kind": "tcp"}},
    }
    scenario = make_scenario(tables | ({"ground_stations": "cities"} if on == "ground" else {}))
    setup = setup_of(build_world(scenario, warn=False), LongestChain)
    assert (peer_mesh_of(setup, 10**9) is not None) == may_change


def test_a_partition_that_leaves_both_sides_connected_is_no_split_of_the_graph():
    assert not run([{"kind": "partition", "target": "replica/1"}], {0: [60]}, replace_ms=0).caveats


def test_listed_peers_are_not_replaced(tmp_path):
    (tmp_path / "star.csv").write_text("".join(f"15,{each}\n" for each in range(15)))
    result = run(MOST_DOWN, {0: [60]}, peers_file=str(tmp_path / "star.csv"))
    assert np.isfinite(block_times(result).held_ms[0]).sum() == 1
    assert any("add pairs to network.gossip.peers_file" in each for each in result.warnings)
