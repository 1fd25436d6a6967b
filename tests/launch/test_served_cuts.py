"""Nodes that know the delays only three seconds ahead, as served ones know 30, recover from a cut of any length."""

import pytest

from quorbit.network.routes.precomputed_delays import RollingTimetable
from tests.ideal import make_scenario
from tests.launch.instant_nodes import InstantNodes

pytestmark = pytest.mark.validate

LOOKAHEAD_NS = 3 * 10**9
TABLES = {
    "duration_s": 22,
    "consensus": {"protocol": "tendermint", "delta_ms": 300, "parameters": {"block_interval_ms": 400}},
    "committee": [{"on": "laboratory", "count": 4}],
    "workload": {"block_bytes": 20_000},
    "compute": {"signatures": "modelled"},
    "network": {
        "model": "pairs",
        "delay_low_ms": 20,
        "delay_high_ms": 60,
        "transport": {"kind": "tcp", "warm": True, "give_up_s": float("inf")},
    },
}
CASES = {
    "short": ([5.5, 6], {}),
    "long": ([4.5, 11], {}),
    "gives up": ([4.5, 11], {"network.transport.give_up_s": 5}),
    "lanes": ([4.5, 11], {"network.transport.lanes": "by_type"}),
    "quic": ([4.5, 11], {"network.transport.kind": "quic"}),
    "gossip": ([4.5, 11], {"network.dissemination": "gossip"}),
    "narrow uplinks": ([4.5, 11], {"committee.0.uplink_mbps": 1}),
}


def run(case, lookahead_ns):
    """Return the result, and each node's height."""
    window_s, settings = CASES[case]
    outage = {"fault": [{"kind": "outage", "target": "lab/3", "window_s": window_s}]}
    nodes = InstantNodes(make_scenario(TABLES | outage, set=settings), [(0, 1, 2, 3)], lookahead_ns)
    return nodes.run(), [each.runner.progress.height for each in nodes.replicas.values()]


@pytest.mark.parametrize("case", CASES)
async def test_all_nodes_follow_after_a_cut_that_they_did_not_know_at_first(case):
    (result, heights), (expected, expected_heights) = run(case, LOOKAHEAD_NS), run(case, None)
    assert min(heights) >= max(heights) - 1 > 10
    assert heights == pytest.approx(expected_heights, rel=0.1)
    assert result.network.drops.keys() == expected.network.drops.keys()


async def test_held_messages_arrive_exactly_as_if_the_cut_had_been_known(monkeypatch):
    # The nodes keep all old delays here, since their timers follow the round trip from before the cut.
    extend = RollingTimetable.extend
    monkeypatch.setattr(RollingTimetable, "extend", lambda self, table, until_ns, _: extend(self, table, until_ns, 0))
    (result, _), (expected, _) = run("long", LOOKAHEAD_NS), run("long", None)
    assert result.consensus == expected.consensus
    assert result.propagation == expected.propagation
