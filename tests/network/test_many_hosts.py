"""Hosts on fibre pay for the pairs that talk, and get the results that a link for every pair would give."""

import tracemalloc
from unittest import mock

import numpy as np
import pytest
from scipy.sparse import csgraph

from quorbit import ScenarioError, simulate
from quorbit.network.arrays import UNREACHABLE
from quorbit.network.delay_map import MatrixDelays, Outage
from quorbit.network.delivery import calm_traffic, hazards, queued_links
from quorbit.network.delivery.link_table import LinkTable
from quorbit.network.delivery.traffic import Traffic
from quorbit.network.lazy_matrix import SharedRows, positive_quantile, weighted_entries
from quorbit.network.routes.mesh import PrivateLinks
from quorbit.network.spreading.peer_mesh import components, reached_from
from quorbit.network.transport import light_messages, shortcuts
from quorbit.report.globe import drawn_network
from quorbit.report.globe.page import globe_page
from quorbit.virtual.assemble import assemble
from quorbit.world import resource_estimate
from quorbit.world.build import build_world
from tests.ideal import make_scenario

MINERS = {
    "duration_s": 4,
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 1, "confirmations": 1}},
    "workload": {"block_bytes": 20_000},
    "network": {"model": "full", "dissemination": "gossip", "gossip": {"peers": 4, "push": 0, "lazy": 4}},
    "committee": [{"on": "terrestrial", "count": 20, "uplink_mbps": 30, "cities": {"London": 2, "Tokyo": 1}}],
    "compute": {"signatures": "modelled"},
    "fault": [
        {"kind": "outage", "target": "city/Tokyo", "window_s": [0.5, 2]},
        {"kind": "partition", "target": "replica/3", "window_s": [1, 3]},
    ],
}
LATENCY = ["network.model=latency", "network.transport.kind=tcp"]
OUTAGES = {
    "none": [],
    "an endpoint": [Outage(0, None, endpoints=frozenset("b"))],
    "a link": [Outage(0, None, links=frozenset({("a", "c")}))],
    "both": [Outage(0, None, frozenset("c"), frozenset({("a", "c"), ("d", "a")}))],
}


def shared_and_whole(outages=()):
    """Six hosts at three sites and a client. Two hosts share an endpoint, and the last site has no link to itself."""
    names, sites = "aabcdef", np.array([0, 0, 0, 1, 1, 2, 1])
    rows_ns = np.array([[3, 5, 7], [6, 4, 8], [9, 2, UNREACHABLE]])[:, sites[:6]]
    common = {"ns_per_byte": 2.0, "outages": outages, "receivers": 6, "accounted": True}
    return MatrixDelays(names, rows_ns, row_of=sites, **common), MatrixDelays(names, rows_ns[sites], **common)


@pytest.mark.parametrize("outages", OUTAGES.values(), ids=OUTAGES)
def test_shared_rows_give_the_entries_of_the_whole_matrix(outages):
    shared, whole = (delays.at(0) for delays in shared_and_whole(outages))
    some = np.array([0, 3, 5])
    for key in (3, 6, np.int64(2), np.s_[1:7:2], np.s_[:4, :3], np.s_[:, 3], (3, some), (some, 3), (some, some), some):
        for name in ("delay_ns", "hops", "ns_per_byte", "mean_delay_ns", "reachable"):
            assert np.array_equal(getattr(shared, name)[key], getattr(whole, name)[key])
    assert [shared.delay_ns.item(*pair) for pair in np.ndindex(7, 6)] == whole.delay_ns.ravel().tolist()
    assert np.array_equal(shared.among(5).hops, whole.hops[:5, :5])
    assert (shared.slowest_ns, shared.lacks_routes) == (whole.delay_ns.max(), bool(outages))


def test_an_outage_of_a_link_cuts_only_the_hosts_at_its_ends():
    missing = ~shared_and_whole(OUTAGES["a link"])[0].at(0).reachable
    assert np.argwhere(missing).tolist() == [[0, 3], [1, 3], [3, 0], [3, 1]]


def test_weighted_entries_of_shared_rows_have_the_mean_of_the_whole_matrix():
    matrix, weights = shared_and_whole()[0].at(0).among(6).delay_ns, np.arange(1.0, 7.0)
    entries, products = weighted_entries(matrix, weights)
    assert (entries * products).sum() == weights @ np.asarray(matrix) @ weights
    assert products.sum() == weights.sum() ** 2


@pytest.mark.parametrize("outages", OUTAGES.values(), ids=OUTAGES)
def test_quantiles_of_shared_rows_are_those_of_the_whole_matrix(outages):
    shared, whole = (delays.at(0).mean_delay_ns for delays in shared_and_whole(outages))
    for share in np.linspace(0, 1, 23):
        assert positive_quantile(shared, share) == np.quantile(whole[whole > 0], share)


def test_the_links_that_an_outage_ends_are_those_that_the_graph_loses():
    links = PrivateLinks(shared_and_whole([Outage(10, 20, frozenset("b"), frozenset({("a", "c")}))])[0])
    before, after = (links.mesh(at_ns).graph for at_ns in (0, 10))
    lost = ~np.isin(before.codes, after.codes)
    ends = hazards.Hazards(links, [10, 20], []).between(0, 30)
    assert [pair in ends for pair in zip(before.tail.tolist(), before.head.tolist(), strict=True)] == lost.tolist()
    assert np.array_equal(hazards.mark_among(ends, before.tail, before.head, before.nodes), lost)


@pytest.mark.parametrize("hosts", [4, 200], ids=["most pairs talk", "few pairs talk"])
def test_traffic_is_counted_on_the_link_of_each_pair(hosts):
    names = ["a", "a", *map(str, range(2, hosts))]
    traffic = Traffic(MatrixDelays(names, np.ones((1, hosts), np.int64), row_of=np.zeros(hosts, int), accounted=True))
    traffic.count(0, np.array([1, 2, 3]), np.array([5, 5, -2]), 100, 0)
    traffic.count(0, [2], [5], 10, 0)
    traffic.count(3, 2, 5, 7, 0)
    assert traffic.loads().per_link() == {("a", "2"): (2, 110), ("3", "2"): (1, 7)}


def test_components_and_paths_are_those_that_scipy_finds():
    one_way = np.random.default_rng(1).random((40, 40)) < 0.02
    linked = one_way | one_way.T
    assert components(linked).tolist() == csgraph.connected_components(linked, connection="strong")[1].tolist()
    reached = np.isfinite(csgraph.dijkstra(one_way))
    assert np.array_equal([reached_from(one_way, host) for host in range(40)], reached)


@pytest.mark.validate
@pytest.mark.parametrize(
    "settings",
    [[], ["network.model=links", "network.transport.kind=quic"], ["network.dissemination=unicast"]],
    ids=["full", "links", "broadcasts"],
)
def test_a_run_is_the_same_with_a_link_for_every_pair(settings, monkeypatch):
    lazy = simulate(make_scenario(MINERS, settings))
    monkeypatch.setattr(queued_links, "DirectLinks", LinkTable)
    monkeypatch.setattr(hazards, "PrivateLinks", type(None))
    monkeypatch.setattr(calm_traffic, "CALM_SHARE", -1)  # as on fibre, nothing is calm
    eager = simulate(make_scenario(MINERS, settings))
    assert len(lazy.links) > 20
    assert (lazy.digest, lazy.network, lazy.links, lazy.loads) == (
        eager.digest,
        eager.network,
        eager.links,
        eager.loads,
    )


@pytest.mark.validate
@pytest.mark.parametrize("settings", [[], [*LATENCY, "network.transport.warm=false"]], ids=["full", "latency"])
def test_a_run_and_its_result_build_no_matrix_of_numbers_and_no_graph_of_all_pairs(settings, monkeypatch):
    monkeypatch.setattr(SharedRows, "_dense", property(lambda _: pytest.fail("the whole matrix was built")))
    monkeypatch.delattr(PrivateLinks, "mesh")
    result = simulate(make_scenario(MINERS, settings))
    assert all(fault.effect.count for fault in result.faults)


def bytes_after_a_message_from_each(hosts, settings):
    scenario = make_scenario(MINERS, [*settings, f"committee.0.count={hosts}"])
    tracemalloc.start()
    try:
        machine = assemble(build_world(scenario))
        forwarding, receivers = machine.messaging.delivery.forwarding, [lambda parcel, now_ns: None] * hosts
        for host in range(hosts):
            forwarding.carry_few(host, [(host + 1) % hosts], 100, None, receivers, 0)
        machine.clock.run(1, 10**6)  # some copies wait for an event of their own
        machine.messaging.delivery.usage(1)
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.validate
@pytest.mark.parametrize("settings", [[], LATENCY], ids=["full", "latency"])
def test_memory_follows_the_hosts_and_not_their_pairs(settings):
    """One number for each pair would make the ratio about 6."""
    bytes_after_a_message_from_each(20, settings)  # loads the modules
    few, many = (bytes_after_a_message_from_each(hosts, settings) for hosts in (250, 1_000))
    assert many < 4.4 * few


@pytest.mark.validate
@pytest.mark.parametrize(("many_hosts", "keeps_arrays"), [(1_000, True), (200, False)])
def test_twenty_peers_among_many_hosts_keep_no_arrays_of_all(many_hosts, keeps_arrays, monkeypatch):
    monkeypatch.setattr(shortcuts, "MANY_HOSTS", many_hosts)
    monkeypatch.setattr(light_messages, "_Fan", fan := mock.Mock(wraps=light_messages._Fan))
    twenty = {"network.gossip": {"peers": 20, "push": 0, "lazy": 20}, "committee.0.count": 200}
    result = simulate(make_scenario(MINERS | {"fault": []}, set=twenty | {"duration_s": 2}))
    assert result.consensus.committed_blocks
    assert fan.called == keeps_arrays


@pytest.mark.validate
def test_hosts_that_return_from_an_outage_keep_nothing_for_each_pair():
    scenario = make_scenario(MINERS, [*LATENCY, "committee.0.count=500", "network.gossip.replace_ms=100"])
    connections = assemble(build_world(scenario)).messaging.connections
    connections.watch_stalls()
    tracemalloc.start()
    try:
        for host in range(500):
            connections.reopen(host, list(range(500)), 1)
        assert tracemalloc.get_traced_memory()[1] < 2 * 500**2
    finally:
        tracemalloc.stop()


def test_a_world_without_satellites_names_none_in_its_progress():
    stages = []
    build_world(make_scenario(MINERS), stages.append)
    assert stages == ["placing hosts", "linking hosts", "finding routes"]


@pytest.mark.validate
def test_the_globe_leaves_out_the_links_of_too_many_hosts(monkeypatch):
    result = simulate(make_scenario(MINERS))
    assert "too many hosts" not in globe_page(result)
    monkeypatch.setattr(drawn_network, "MOST_ON_FIBRE", 19)
    monkeypatch.delattr(PrivateLinks, "mesh")
    assert "Links are left out: there are too many hosts to see any." in globe_page(result)


@pytest.mark.validate
def test_the_estimate_counts_the_pairs_that_talk(monkeypatch):
    """These 3,000 miners take 0.4 GB with 12 peers. PBFT's replicas all talk to each other."""
    many = ["committee.0.count=3000", "network.gossip.peers=12", "network.gossip.lazy=12"]
    miners = make_scenario(MINERS, many)
    monkeypatch.setattr(resource_estimate, "free_bytes", lambda: 0.5e9)
    resource_estimate.check_needs(miners)
    voters = make_scenario(MINERS | {"consensus": {"protocol": "pbft"}, "network": {}, "fault": []}, many[:1] + LATENCY)
    with pytest.raises(ScenarioError, match="the routes between 3,000 replicas would need"):
        resource_estimate.check_needs(voters)
    monkeypatch.setattr(resource_estimate, "free_bytes", lambda: 0.2e9)
    with pytest.raises(ScenarioError, match="the routes between 3,000 replicas would need"):
        resource_estimate.check_needs(miners)
