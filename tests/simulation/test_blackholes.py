"""Satellites and links that drop what passes through them, against quorums that are counted here."""

from itertools import pairwise
from unittest.mock import ANY

import networkx as nx
import numpy as np
import pytest

from quorbit import ScenarioError, load_scenario, simulate
from quorbit.network.routes.crossings import count_crossings
from quorbit.report.answer.compose import answer
from quorbit.scenario.assumptions import list_assumptions
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.launch.instant_nodes import InstantNodes

SHELL = {"name": "s", "planes": 6, "satellites_per_plane": 8, "phasing": 1, "altitude_km": 1600, "inclination_deg": 53}
N, QUORUM = 7, 5
BASE = {
    "duration_s": 1.9,
    "shell": [SHELL],
    "committee": [{"on": "s", "count": N, "select": "random"}],
    "consensus": {"protocol": "pbft", "delta_ms": 5000, "parameters": {"block_interval_ms": 1000}},
    "network": {"isl_max_range_km": 9000, "isl_grazing_altitude_km": 0, "update_interval_s": 10},
    "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
    "workload": {"transactions_per_s": 0},
}
HIJACKED = {"kind": "blackhole", "target": "shell/s", "among": "satellites"}
LINKS = {"network.model": "links"}
TCP = {"network.transport.kind": "tcp", "network.transport.warm": True}


def scenario(*faults, seed=1, **changes):
    return make_scenario(BASE | {"fault": list(faults), "seed": seed}, set=changes)


def graph_of(world):
    """The links at the start, weighted by the distance between their satellites."""
    position_km, names = world.constellation.positions_itrs_km(0.0), world.constellation.endpoints
    graph = nx.Graph()
    for a, b in world.links_at(0.0).isl.tolist():
        graph.add_edge(names[a], names[b], weight=float(np.linalg.norm(position_km[a] - position_km[b])))
    return graph


def crossed(world):
    """For each pair of replicas, how many of the fault's satellites and links the shortest path has inside."""
    graph, targets = graph_of(world), {name for fault in world.scenario.fault for name in fault.targets}

    def count(path):
        links = (f"link/{a}~{b}" for pair in pairwise(path) for a, b in (pair, pair[::-1]))
        return sum(name in targets for name in (*path[1:-1], *links))

    # A symmetric shell has several shortest paths, so the run's own are taken once NetworkX has confirmed them.
    paths = [world.delays.at(0).routes.path(a, b) for a in range(N) for b in range(N)]
    for path in paths:
        assert nx.path_weight(graph, path, "weight") == pytest.approx(nx.dijkstra_path_length(graph, path[0], path[-1]))
    return np.array([count(path) for path in paths]).reshape(N, N)


def committers(hears):
    """The replicas that commit PBFT's first block, if `hears[a, b]` says whether b hears a. Replica 0 leads."""
    has_block = hears[0]
    prepared = has_block & ((hears & has_block[:, None]).sum(axis=0) >= QUORUM)
    return prepared, has_block & ((hears & prepared[:, None]).sum(axis=0) >= QUORUM)


def committed(result):
    first = result.arrivals["committed_ns"].to_pylist()[:N]
    return np.array([at_ns is not None for at_ns in first])


@pytest.mark.parametrize("among", ["satellites", "links"])
def test_crossings_are_those_of_the_shortest_paths(among):
    world = build_world(scenario(HIJACKED | {"among": among, "share": 0.5}))
    target = world.target(world.scenario.fault[0].targets)
    found = count_crossings(world.network.mesh(), 0, N, target.endpoints, target.links)
    assert (found == crossed(world)).all()
    assert found.max() >= 2


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("changes", [{}, LINKS, LINKS | {"network.dissemination": "multicast"}, TCP, LINKS | TCP])
@pytest.mark.parametrize("among", ["satellites", "links"])
@pytest.mark.ci_cases("*-changes1")
def test_a_replica_commits_if_a_quorum_can_reach_it(among, changes):
    outcomes = set()
    for seed in range(1, 9):
        world = build_world(scenario(HIJACKED | {"among": among, "count": 3 + seed}, seed=seed, **changes))
        found = committed(simulate(world.scenario, sky=world))
        prepared, may_commit = committers(crossed(world) == 0)
        assert (found >= (may_commit & prepared)).all(), seed
        assert found.any() == (may_commit & prepared).any(), seed
        outcomes.add(bool(found.any()))
    assert outcomes == {True, False}


def test_a_flood_goes_round_blackholes_until_they_cut_the_network():
    outcomes = set()
    for count in (12, 26, 40):
        world = build_world(scenario(HIJACKED | {"count": count}, **LINKS, **{"network.dissemination": "flood"}))
        result, graph = simulate(world.scenario, sky=world), graph_of(world)
        honest, leader = set(graph) - set(world.scenario.fault[0].targets), world.hosts[0]
        reached = [nx.has_path(graph.subgraph({*honest, leader, host}), leader, host) for host in world.hosts]
        assert [at_ns is not None for at_ns in result.arrivals["held_ns"].to_pylist()[:N]] == reached
        assert not [each for each in result.safety.violations if not each.startswith("progress")]
        outcomes.add(all(reached))
    assert outcomes == {True, False}


@pytest.mark.validate
@pytest.mark.parametrize("changes", [{}, LINKS, LINKS | {"workload.block_bytes": 50_000}])
def test_each_relay_drops_its_share(changes):
    """Miners broadcast each block once, and PBFT's votes would depend on the losses."""
    mining = {"protocol": "longest_chain", "parameters": {"block_interval_s": 0.01, "confirmations": 10_000}}
    made = scenario(
        HIJACKED | {"share": 0.4, "rate": 0.2}, consensus=mining | {"delta_ms": 9000}, duration_s=4, **changes
    )
    world = build_world(made)
    result = simulate(world.scenario, sky=world)
    lost = (1 - 0.8 ** crossed(world))[result.blocks["proposer"].to_numpy()]
    assert result.faults[0].effect.count == result.network.drops["fault_loss"]
    share = result.faults[0].effect.count / result.network.messages
    assert share == pytest.approx(lost.sum() / len(lost) / (N - 1), abs=0.04)


def test_the_chain_resumes_once_routing_notices():
    relays = set(build_world(scenario()).constellation.endpoints) - set(build_world(scenario()).hosts)
    stopping = {"kind": "blackhole", "target": sorted(relays)[::2]}
    paced = {"consensus.delta_ms": 150, "consensus.parameters.block_interval_ms": 200, "duration_s": 5}
    unnoticed, noticed = (simulate(scenario(stopping | more, **paced)) for more in ({}, {"avoid_after_s": 1}))
    assert unnoticed.consensus.committed_blocks == 0
    assert noticed.consensus.committed_blocks > 3
    assert min(at_ns for at_ns in noticed.arrivals["committed_ns"].to_pylist() if at_ns) > 1e9


def test_a_window_ends_it():
    fault = {"kind": "blackhole", "target": "shell/s", "window_s": [0, 1]}
    result = simulate(scenario(fault, **{"consensus.delta_ms": 150, "duration_s": 7}))
    assert min(at_ns for at_ns in result.arrivals["committed_ns"].to_pylist() if at_ns) > 1e9


async def test_real_nodes_drop_the_same_messages():
    made = scenario(HIJACKED | {"count": 5})
    real, ideal = InstantNodes(made, [tuple(range(N))]).run(), simulate(made)
    assert real.faults[0].effect.count == ideal.faults[0].effect.count > 0
    assert real.arrivals.equals(ideal.arrivals)


def test_byzantine_satellites_relay_unless_told_otherwise_and_the_run_says_so():
    silent = {"kind": "byzantine", "behaviour": "silent", "target": "shell/s", "among": "satellites", "count": 12}
    relaying, dropping = simulate(scenario(silent)), simulate(scenario(silent | {"relay_loss": 1.0}))
    assert [fault.kind for fault in dropping.faults] == ["byzantine", "blackhole"]
    assert set(relaying.faults[0].target) == set(dropping.faults[0].target) < set(dropping.faults[1].target)
    assert len(dropping.faults[1].target) == 12
    assert "still relay" in answer(relaying).text
    assert "still relay" not in answer(dropping).text
    for result, said in ((relaying, True), (dropping, False)):
        assert any("still relay" in each.text for each in list_assumptions(result.scenario)) == said
    assert simulate(dropping.scenario).digest == dropping.digest


@pytest.mark.parametrize(
    ("draw", "hit"),
    [
        ({"among": "satellites", "count": 9}, 9),
        ({"among": "satellites", "share": 0.25}, 12),
        ({"among": "links", "share": 0.25}, 24),
        ({"among": "replicas", "share": 0.3}, 2),
        ({"among": "satellites", "count": 0}, 0),
    ],
)
def test_a_draw_hits_so_many(draw, hit):
    world = build_world(scenario({"kind": "outage", "target": "shell/s"} | draw), warn=False)
    assert len({name for fault in world.scenario.active_faults for name in fault.targets}) == hit
    assert not world.warnings


def test_a_fault_that_draws_nobody_keeps_its_number_and_changes_nothing():
    crash, duplicate = {"kind": "crash", "target": "all"}, {"kind": "duplicate", "target": "all", "rate": 0.2}
    none, rounded, late = (
        simulate(scenario(crash | draw, duplicate))
        for draw in ({"share": 0.0}, {"share": 0.05}, {"count": 1, "window_s": [1.899]})
    )
    assert [(each.kind, each.effect.count) for each in none.faults] == [("crash", 0), ("duplicate", ANY)]
    assert none.faults == rounded.faults
    assert none.faults[1].effect.count == late.faults[1].effect.count > 0
    assert (none.ok, none.warnings) == (True, [])
    (warning,) = rounded.warnings
    assert "fault[0] changes nothing: a share of 0.05 of its 7 replicas rounds to 0" in warning


@pytest.mark.parametrize("kind", [{"kind": "outage"}, {"kind": "byzantine", "behaviour": "silent", "relay_loss": 1.0}])
def test_a_run_with_an_idle_fault_is_the_run_without_it(kind, tmp_path):
    calm, idle = (
        simulate(scenario()),
        simulate(scenario(kind | {"target": "shell/s", "count": 0, "among": "satellites"})),
    )
    assert (idle.digest, idle.bound, idle.safety, idle.warnings) == (
        calm.digest,
        calm.bound,
        calm.safety,
        calm.warnings,
    )
    assert answer(idle) == answer(calm)
    idle.write(tmp_path)
    again = simulate(load_scenario(tmp_path / "scenario.toml"))
    assert again.faults == idle.faults


def test_faults_keep_their_numbers_whether_or_not_the_drawn_satellites_have_replicas():
    fault = {"kind": "byzantine", "behaviour": "silent", "target": "shell/s", "among": "satellites", "count": 4}
    worlds = [build_world(scenario(fault | {"relay_loss": 0.1}, seed=seed), warn=False) for seed in range(8)]
    assert {tuple(each.kind for each in world.scenario.fault) for world in worlds} == {("byzantine", "blackhole")}
    assert {world.scenario.fault[0].idle for world in worlds} == {True, False}


def test_a_rare_loss_is_not_blamed_on_missing_messages():
    (warning,) = simulate(scenario({"kind": "loss", "target": "all", "rate": 1e-7})).warnings
    assert warning.endswith("no message was drawn at its rate of 1e-07; raise the rate, or run for longer")


def test_a_count_on_a_shell_says_what_it_drew_from():
    world = build_world(scenario({"kind": "outage", "target": "shell/s", "count": 2}), warn=False)
    assert all(name.startswith("replica/") for name in world.scenario.fault[0].targets)
    assert "draws from the 7 replicas of its target, not from its 48 satellites" in world.warnings[0]


@pytest.mark.parametrize(
    ("fault", "changes", "said"),
    [
        (HIJACKED | {"count": 49}, {}, "must be at most 48, the satellites of its target"),
        (HIJACKED, {}, "needs count or share"),
        (HIJACKED | {"count": 1, "share": 0.5}, {}, "cannot be given together with count"),
        (HIJACKED | {"kind": "crash", "among": "links", "count": 1}, {}, 'needs kind = "outage" or "blackhole"'),
        (HIJACKED | {"among": "links", "share": 1.0, "target": "sat/s/00/00"}, {}, "has no links to draw from"),
        (HIJACKED | {"among": "links", "count": 9, "during": "shadow"}, {}, 'among = "links": no link is in the'),
        ({"kind": "outage", "target": "replica/1", "avoid_after_s": 0.1}, {}, 'needs kind = "blackhole"'),
        ({"kind": "crash", "target": "replica/1", "relay_loss": 1.0}, {}, 'belongs to kind = "byzantine"'),
        (HIJACKED | {"count": 1}, {"network.store_and_forward": True}, "drops stored messages is not modelled"),
    ],
)
def test_mistakes(fault, changes, said):
    with pytest.raises(ScenarioError, match=said):
        build_world(scenario(fault, **changes))


def test_a_mistake_names_its_fault_although_an_earlier_one_drew_nothing():
    with pytest.raises(ScenarioError, match=r"fault\[1\].target = .sat/s/03/03.: affects no replica"):
        build_world(scenario(HIJACKED | {"count": 0}, {"kind": "crash", "target": "sat/s/03/03"}))


@pytest.mark.parametrize(("more", "said"), [({}, "changed nothing"), ({"avoid_after_s": 0}, "dropped no message")])
def test_a_blackhole_on_no_route_says_so(more, said):
    result = simulate(scenario({"kind": "blackhole", "target": "sat/s/03/03"} | more))
    assert result.network.messages
    assert f"of sat/s/03/03 {said}: it drops only messages whose route passes through it" in result.warnings[-1]


@pytest.mark.parametrize(
    ("window_s", "after_s", "unused"), [([0], 2, 1), ([0, 1], 1, 1), ([1], 1, 1), ([0, 1], 0.9, 0)]
)
def test_rerouting_that_comes_too_late_is_reported(window_s, after_s, unused):
    late = HIJACKED | {"count": 3, "window_s": window_s, "avoid_after_s": after_s}
    warnings = build_world(scenario(late), warn=False).warnings
    assert sum(f"avoid_after_s = {after_s} has no effect" in each for each in warnings) == unused


def test_a_blackhole_elsewhere_does_not_hide_that_byzantine_satellites_relay():
    silent = {"kind": "byzantine", "behaviour": "silent", "target": "replica/3"}
    made, said = scenario(silent, HIJACKED | {"count": 1}), "Byzantine satellites that are no blackholes still relay"
    assert said in answer(simulate(made)).text
    assert any(said in each.text for each in list_assumptions(made))


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("changes", [{}, LINKS])
def test_a_station_drops_what_it_relays(changes):
    sites = [(north, east) for north in (-35, 0, 35) for east in range(-170, 180, 30)]
    stations = [
        {"name": f"g{at}", "latitude_deg": north, "longitude_deg": east, "elevation_mask_deg": 0}
        for at, (north, east) in enumerate(sites)
    ]
    changes = changes | {"ground_station": stations, "network.ground_relay": True}
    world = build_world(scenario({"kind": "blackhole", "target": "ground"}, **changes))
    direct = [not any(name.startswith("gs/") for name in world.delays.at(0).routes.path(0, b)) for b in range(N)]
    held = simulate(world.scenario, sky=world).arrivals["held_ns"].to_pylist()[:N]
    assert [at_ns is not None for at_ns in held] == direct
    assert not all(direct)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("changes", [{}, LINKS])
def test_a_link_drops_the_transactions_of_a_client(changes):
    station = {"name": "a", "latitude_deg": 40, "longitude_deg": 10, "elevation_mask_deg": 5}
    changes = changes | {"ground_station": [station], "client": [{"at": "gs/a", "transactions_per_s": 20}]}
    routes = build_world(scenario(**changes, workload={})).all_delays.at(0).routes
    links = sorted({f"link/gs/a~{routes.path(N, b)[1]}" for b in range(N)})
    result = simulate(scenario({"kind": "blackhole", "target": links}, **changes, workload={}))
    assert result.workload.dropped == {"fault_loss": result.faults[0].effect.count}
    assert result.workload.final == 0 < result.workload.submitted
