"""A network pays for the links that carry something, and the others behave as if they had always had an object."""

import numpy as np
import pytest

from quorbit import make_scenario, simulate
from quorbit.network.arrays import UNREACHABLE
from quorbit.network.delay_map import MatrixDelays, Outage
from quorbit.network.delivery.link_register import LinkRegister
from quorbit.network.delivery.link_table import LinkTable
from quorbit.network.routes.mesh import PrivateLinks
from quorbit.network.routes.routing import Graph, ShortestPaths

MINERS = {
    "duration_blocks": 4,
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 1, "confirmations": 1}},
    "network": {"dissemination": "gossip", "gossip": {"peers": 4, "push": 0, "lazy": 4}},
    "committee": [{"on": "terrestrial", "count": 20, "cities": {"London": 1, "Tokyo": 1}}],
    "compute": {"signatures": "modelled"},
    "fault": [{"kind": "outage", "target": "replica/3", "window_s": [0.5, 2]}],
}


def table_with_outage(begin_ns, end_ns):
    outage = Outage(begin_ns, end_ns, endpoints=frozenset("a"))
    delays = MatrixDelays("abc", np.full((3, 3), 7), ns_per_byte=1.0, jitter_ns=np.full((3, 3), 2.0), outages=[outage])
    return LinkTable(PrivateLinks(delays), lambda _: 1000)


@pytest.mark.parametrize("model", ["full", "links"])
def test_fibre_needs_no_search_and_only_the_links_between_peers(model, monkeypatch):
    made, make = [], LinkRegister.make_link
    monkeypatch.setattr(LinkRegister, "make_link", lambda self, number: made.append(number) or make(self, number))
    monkeypatch.delattr(Graph, "costs_to")
    simulate(make_scenario(MINERS, set={"network.model": model}))
    assert 0 < len(made) <= 2 * 20 * 4


def test_direct_paths_are_those_of_a_search():
    delay_ns = np.random.default_rng(1).choice([UNREACHABLE, 0, 5], (6, 4))
    mesh = PrivateLinks(MatrixDelays("abcdef", delay_ns, receivers=4)).mesh(0)
    searched = ShortestPaths(mesh.graph, mesh.delay_ns)
    for node in range(12):
        for method in ("towards", "tree", "routes_from"):
            assert getattr(mesh.ways, method)(node).tolist() == getattr(searched, method)(node).tolist()


def test_links_keep_the_order_in_which_they_appeared_whenever_they_are_first_used():
    table = table_with_outage(0, 10)
    table.change(10)
    table.catch_up()
    (late,), (early,) = table.route(0, 1).links, table.route(2, 1).links
    assert (table.made, table.links) == ([late, early], [early, late])
    assert (late.present, late.delay_ns, late.jitter_ns, late.buffer_ns) == (True, 7, 2, 1000)


def test_a_link_without_an_object_loses_its_queue_and_keeps_its_counts():
    table = table_with_outage(10, 20)
    table.count(np.array([0]), np.array([1.0]), 100)
    table.free_ns[0] = 100.0
    (link,) = table.change(10)
    table.settle()
    assert (link.present, link.bytes, link.free_ns, link.busy_ns(15)) == (False, 100, 0, 10)
    table.change(20)
    assert table.route(0, 1).links == [link]
    assert link.present
