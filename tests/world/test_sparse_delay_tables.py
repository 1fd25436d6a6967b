"""Tables of delays that list each pair once, or only the pairs that are peers."""

import pytest

from quorbit import simulate
from quorbit.world.build import build_world
from tests.ideal import make_scenario

LINE = "source,target,rtt_ms\na,b,600\nb,c,800\nc,d,900\nd,e,1000"
MINERS = {
    "duration_blocks": 30,
    "compute": {"signatures": "modelled"},
    "workload": {"transactions_per_s": 0},
    "consensus": {"protocol": "longest_chain", "delta_ms": 60_000, "parameters": {"block_interval_s": 600}},
}


def scenario_with(folder, text, count, network=(), **tables):
    (folder / "delays.csv").write_text(text)
    tables["network"] = {"model": "matrix", "file": "delays.csv", **dict(network)}
    return make_scenario({"committee": [{"name": "all", "on": "laboratory", "count": count}], **tables}, folder=folder)


def test_a_round_trip_counts_in_both_directions_unless_the_other_has_its_own(tmp_path):
    world = build_world(scenario_with(tmp_path, "source,target,rtt_ms\na,b,20\na,c,40\nb,c,60\nc,b,80", 3))
    assert (world.delays.at(0).delay_ns / 1e6).tolist() == [[0, 10, 20], [10, 0, 30], [20, 40, 0]]
    assert world.warnings == ()


def test_so_does_a_round_trip_that_changes(tmp_path):
    world = build_world(scenario_with(tmp_path, "source,target,rtt_ms,at_s\na,b,20,0\na,b,60,5", 2))
    assert (world.delays.at(6 * 10**9).delay_ns / 1e6).tolist() == [[0, 30], [30, 0]]


def test_one_way_delays_that_lack_their_other_direction_get_a_remedy_that_works(tmp_path):
    text = "source,target,one_way_ms\na,b,20\na,c,40\nb,c,60"
    (warning,) = build_world(scenario_with(tmp_path, text, 3)).warnings
    assert warning.endswith("add their rows, or set network.round_trips = true to use each row for both directions")
    assert build_world(scenario_with(tmp_path, text, 3, {"round_trips": True})).delays.at(0).delay_ns[1, 0] == 20e6


def test_miners_that_gossip_connects_get_a_prediction_and_no_warning(tmp_path):
    result = simulate(scenario_with(tmp_path, LINE, 5, {"dissemination": "gossip"}, **MINERS))
    assert list(result.warnings) == []
    assert result.consensus.by_committee["all"].stale_rate.predicted > 0


@pytest.mark.parametrize(
    ("text", "network"),
    [
        (LINE, {}),
        (LINE.replace("c,d,900", "a,c,900"), {"dissemination": "gossip"}),
        (LINE, {"dissemination": "gossip", "gossip": {"peers_file": "peers.csv"}}),
    ],
    ids=["no gossip", "two islands", "peers without routes"],
)
def test_miners_that_gossip_does_not_connect_are_warned_of(tmp_path, text, network):
    (tmp_path / "peers.csv").write_text("0,1\n0,2\n0,3\n0,4")
    (warning,) = build_world(scenario_with(tmp_path, text, 5, network, **MINERS)).warnings
    assert "replicas are connected to each other" in warning


def test_voters_are_told_that_gossip_relays_only_broadcasts(tmp_path):
    scenario = scenario_with(tmp_path, LINE, 5, {"dissemination": "gossip"}, consensus={"delta_ms": 9000})
    (warning,) = build_world(scenario).warnings
    assert warning.endswith("; gossip relays broadcasts to all replicas, but no message to a single one")
