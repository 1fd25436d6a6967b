"""A network pays for the links that carry something, and the others behave as if they had always had an object."""

import numpy as np
import pytest

from quorbit import simulate
from quorbit.network.arrays import UNREACHABLE
from quorbit.network.delay_map import MatrixDelays, Outage
from quorbit.network.delivery.direct_links import DirectLinks
from quorbit.network.delivery.in_flight import Link
from quorbit.network.delivery.link_table import LinkTable
from quorbit.network.routes.mesh import PrivateLinks
from quorbit.network.routes.routing import Graph
from quorbit.network.routes.shortest_paths import ShortestPaths
from tests.ideal import make_scenario

MINERS = {
    "duration_blocks": 4,
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 1, "confirmations": 1}},
    "network": {"dissemination": "gossip", "gossip": {"peers": 4, "push": 0, "lazy": 4}},
    "committee": [{"on": "terrestrial", "count": 20, "cities": {"London": 1, "Tokyo": 1}}],
    "compute": {"signatures": "modelled"},
    "fault": [{"kind": "outage", "target": "replica/3", "window_s": [0.5, 2]}],
}


both_tables = pytest.mark.parametrize("table_class", [LinkTable, DirectLinks])


def table_with_outage(table_class, begin_ns, end_ns):
    outage = Outage(begin_ns, end_ns, endpoints=frozenset("a"))
    delays = MatrixDelays("abc", np.full((3, 3), 7), ns_per_byte=1.0, jitter_ns=np.full((3, 3), 2.0), outages=[outage])
    return table_class(PrivateLinks(delays), lambda _: 1000)


@pytest.mark.parametrize("model", ["full", "links"])
def test_fibre_needs_no_search_and_only_the_links_between_peers(model, monkeypatch):
    made, make = [], Link.__init__
    monkeypatch.setattr(Link, "__init__", lambda self, number, *rest: made.append(number) or make(self, number, *rest))
    monkeypatch.delattr(Graph, "costs_to")
    simulate(make_scenario(MINERS, set={"network.model": model}))
    assert 0 < len(made) <= 2 * 20 * 4
    assert sorted(made) == list(range(len(made)))  # no other link has a number


def test_multicast_trees_over_fibre_need_no_search(monkeypatch):
    monkeypatch.delattr(Graph, "costs_from")
    tree, left_out = table_with_outage(DirectLinks, 0, 10).tree(1, np.array([0, 2]))
    assert ([link.head for link in tree.links[1]], left_out) == ([5], [0])


def test_a_broadcast_keeps_the_number_of_a_link_that_was_used_before():
    table = table_with_outage(DirectLinks, 10, 20)
    (link,) = table.route(0, 2).links
    assert table.neighbours(0)[1] is link


def test_direct_paths_are_those_of_a_search():
    delay_ns = np.random.default_rng(1).choice([UNREACHABLE, 0, 5], (6, 4))
    mesh = PrivateLinks(MatrixDelays("abcdef", delay_ns, receivers=4)).mesh(0)
    searched = ShortestPaths(mesh.graph, mesh.delay_ns)
    for node in range(12):
        for method in ("towards", "tree", "routes_from"):
            assert getattr(mesh.ways, method)(node).tolist() == getattr(searched, method)(node).tolist()


@both_tables
def test_links_keep_the_order_in_which_they_appeared_whenever_they_are_first_used(table_class):
    table = table_with_outage(table_class, 0, 10)
    table.change(10)
    table.catch_up()
    (late,), (early,) = table.route(0, 1).links, table.route(2, 1).links
    assert (table.made, table.links) == ([late, early], [early, late])
    assert (late.present, late.delay_ns, late.jitter_ns, late.buffer_ns) == (True, 7, 2, 1000)


@both_tables
def test_a_link_without_an_object_loses_its_queue_and_keeps_its_counts(table_class):
    table = table_with_outage(table_class, 10, 20)
    first = table.leaving(0).numbers[:1]
    table.count(first, np.array([1.0]), 100)
    table.free_ns[first.item()] = 100.0
    (link,) = table.change(10)
    table.settle()
    assert (link.present, link.bytes, link.free_ns, link.busy_ns(15)) == (False, 100, 0, 10)
    table.change(20)
    assert table.route(0, 1).links == [link]
    assert link.present
