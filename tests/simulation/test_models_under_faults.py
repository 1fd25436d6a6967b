"""Under faults, a transport gives about the same times in every network model."""

import pytest

from quorbit import simulate
from tests.ideal import make_scenario

TUNED_TCP = {"kind": "tcp", "warm": True, "restart_after_idle": False}
LEADER = {
    "duration_s": 8,
    "ground_stations": ["Frankfurt", "Paris", "London", "Amsterdam", "Madrid"],
    "consensus": {"protocol": "raft", "delta_ms": 2000, "first_leader": 0},
    "committee": [{"on": "terrestrial", "uplink_mbps": 100}],
    "network": {"transport": TUNED_TCP},
    "workload": {"block_bytes": 1_000_000},
}
SHELL = {"name": "s", "planes": 8, "satellites_per_plane": 12, "phasing": 1, "altitude_km": 1200, "inclination_deg": 60}
PACED = "consensus.parameters.block_interval_ms=400"
ORBIT = {
    "consensus": {"protocol": "simplex", "delta_ms": 20_000},
    "committee": [{"on": "s", "count": 5}],
    "shell": [SHELL],
    "workload": {"block_bytes": 300_000},
    "compute": {"signatures": "modelled"},
    "network": {"transport": TUNED_TCP, "update_interval_s": float("inf"), "reconfiguration_interval_s": float("inf")},
}


def consensus(tables, *settings):
    result = simulate(make_scenario(tables, settings))
    assert result.ok
    return result.consensus


# Shares of an uplink


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "fault",
    [
        {"kind": "crash"},
        {"kind": "outage"},
        {"kind": "partition"},
        {"kind": "one_way_partition"},
        {"kind": "partition", "window_s": [2, 6]},
        {"kind": "partition", "window_s": [1, 2.3], "every_s": 2},
        {"kind": "crash", "window_s": [1, 6.5]},
        {"kind": "incoming_loss", "rate": 0.7},
    ],
    ids=lambda fault: " ".join(map(str, fault.values())),
)
def test_followers_that_cannot_receive_leave_their_share_to_the_others(fault):
    tables = LEADER | {"fault": [fault | {"target": ["replica/3", "replica/4"]}]}
    simple, full = (consensus(tables, f"network.model={model}") for model in ("latency", "full"))
    assert simple.committed_blocks == pytest.approx(full.committed_blocks, rel=0.05)
    assert simple.finality_ms.p50 == pytest.approx(full.finality_ms.p50, rel=0.05)
    assert simple.finality_ms.p50 < 4 * 2 * 80 * 0.8, "two blocks in flight, with four copies of 80 ms each"


@pytest.mark.validate
@pytest.mark.parametrize("fault", [{"kind": "crash"}, {"kind": "partition"}, {"kind": "loss", "rate": 0.01}], ids=str)
def test_a_fault_at_the_end_changes_no_earlier_block(fault):
    tables = LEADER | {"ground_stations": ["London", "Paris", "Tokyo", "Sydney", "Madrid"], "duration_s": 4}
    tables |= {"consensus": {"protocol": "tendermint"}, "workload": {"block_bytes": 200_000}}
    late = fault | {"target": "replica/3", "window_s": [3.999, 3.9995]}
    without, found = (consensus(tables | {"fault": each}, "network.transport={kind='tcp'}") for each in ([], [late]))
    assert found.committed_blocks == without.committed_blocks > 3
    assert found.finality_ms.mean == without.finality_ms.mean


@pytest.mark.validate
@pytest.mark.parametrize("kind", ["crash", "partition"])
@pytest.mark.parametrize(("count", "block_bytes"), [(5, 1_000_000), (24, 500)])
def test_a_copy_that_never_leaves_is_no_traffic(kind, count, block_bytes):
    fault = {"kind": kind, "target": [f"replica/{number}" for number in range(2, 2 + (count - 1) // 2)]}
    tables = LEADER | {
        "ground_stations": [],
        "duration_s": 3,
        "fault": [fault],
        "workload": {"block_bytes": block_bytes},
    }
    settings = (
        f"committee.0.cities={{London={count}}}",
        f"committee.0.count={count}",
        "consensus.parameters.block_interval_ms=200",
    )
    simple, full = (
        simulate(make_scenario(tables, [*settings, f"network.model={model}"])) for model in ("latency", "full")
    )
    assert simple.ok
    assert simple.network.egress_mbps.max == pytest.approx(full.network.egress_mbps.max, rel=0.1)


@pytest.mark.validate
def test_a_connection_that_waits_for_its_timer_takes_no_share_of_the_fastest_route():
    """Its path is back after 4 s, but its next retransmission comes only after the run."""
    tables = LEADER | {"committee": [{"on": "terrestrial"}], "duration_s": 6.5}
    cut = {"kind": "partition", "target": ["replica/3", "replica/4"]}
    passing, lasting = (
        consensus(tables | {"fault": [cut | {"window_s": window_s}]}, "network.terrestrial_rate_gbps=0.1")
        for window_s in ([0.5, 4.5], [0.5])
    )
    assert passing.committed_blocks == lasting.committed_blocks > 30


@pytest.mark.validate
@pytest.mark.parametrize(
    ("settings", "alive", "down"),
    [
        pytest.param(["committee.0={on='terrestrial'}"], 3, 2, id="no uplink of its own"),
        pytest.param(["workload.block_bytes=500", "committee.0.uplink_mbps=0.5"], 3, 2, id="single packets"),
        pytest.param(["workload.block_bytes=500", "committee.0.uplink_mbps=2"], 13, 11, id="single packets in arrays"),
    ],
)
def test_a_leader_reaches_its_live_followers_as_if_there_were_no_others(settings, alive, down):
    def slowest_ms(count, faults):
        tables = LEADER | {"ground_stations": [], "fault": faults, "duration_s": 2}
        cities = f"committee.0.cities={{London={count}}}"
        scenario = make_scenario(tables, [*settings, cities, f"committee.0.count={count}", PACED])
        return simulate(scenario).propagation.pooled_ms.max

    crash = {"kind": "crash", "target": [f"replica/{number}" for number in range(2, down + 2)]}
    assert slowest_ms(alive + down, [crash]) == pytest.approx(slowest_ms(alive, []), rel=0.02)


# A cut lowers the threshold once


@pytest.mark.validate
@pytest.mark.ci_cases("full-*", "links-tcp-cubic")
@pytest.mark.parametrize(("kind", "control"), [("tcp", "cubic"), ("tcp", "reno"), ("quic", "cubic")])
@pytest.mark.parametrize("model", ["full", "links"])
def test_links_that_drop_every_retransmission_slow_no_later_block(model, kind, control):
    """Linux needed 42 ms for 300 kB a few seconds after such a cut, and 45 ms without it."""
    cut = {"kind": "blackhole", "target": "shell/s", "window_s": [2, 5]}
    settings = f"network.transport.kind={kind}", f"network.transport.control={control}"
    queued, simple = (
        consensus(ORBIT | {"duration_s": 30, "fault": [cut]}, *settings, f"network.model={each}")
        for each in (model, "latency")
    )
    assert queued.finality_ms.max > 3000
    assert queued.finality_ms.p50 == pytest.approx(simple.finality_ms.p50, rel=0.1)


# A share of loss is a share of packets


@pytest.mark.validate
@pytest.mark.parametrize("model", ["full", "links"])
@pytest.mark.parametrize(
    "fault",
    [
        {"kind": "blackhole", "target": "shell/s", "rate": 0.002},
        {"kind": "byzantine", "behaviour": "silent", "target": "sat/s/00/01", "relay_loss": 0.005},
    ],
    ids=lambda fault: fault["kind"],
)
def test_a_relay_drops_packets_and_not_bursts(fault, model):
    def run(model):
        row = [{"on": "s", "select": [f"sat/s/00/{slot:02}" for slot in range(4)]}]
        tables = ORBIT | {"duration_s": 40, "committee": row, "fault": [fault]}
        result = simulate(make_scenario(tables, [f"network.model={model}", "consensus.protocol=pbft"]))
        return result.consensus.finality_ms.mean, result.network.transport.retransmitted_bytes

    (queued_ms, queued_bytes), (simple_ms, simple_bytes) = run(model), run("latency")
    assert simple_bytes > 50_000
    assert queued_bytes == pytest.approx(simple_bytes, rel=0.3)
    assert queued_ms == pytest.approx(simple_ms, rel=0.25)


# Heavy loss


def heavy_loss_notes(*settings):
    tables = LEADER | {
        "duration_s": 200,
        "consensus": {"protocol": "raft", "delta_ms": 100_000, "parameters": {"block_interval_ms": 10_000}},
        "workload": {"block_bytes": 100_000},
        "committee": [{"on": "terrestrial"}],
    }
    result = simulate(make_scenario(tables, settings))
    assert result.network.transport.retransmitted_bytes
    return [each for each in result.caveats if each.kind == "heavy_loss"]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("settings", "percent"),
    [
        (["network.loss=0.2"], 20),
        (["network.loss=0.1"], 10),
        (["network.loss=0.2", "workload.block_bytes=5000000"], 20),
        (["network.loss=0.2", "network.model=full"], 20),
        (["network.loss=0.2", "network.model=links", "network.transport.kind=quic"], 20),
        (["network.loss=0.06", "fault=[{kind='loss',rate=0.06,target='all'}]"], 11.6),
    ],
)
def test_heavy_loss_is_named_with_its_share_of_all_packets(settings, percent):
    (note,) = heavy_loss_notes(*settings)
    assert int(note.detail.split()[0]) == pytest.approx(percent, abs=2)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "setting",
    [
        "fault=[{kind='loss',rate=0.3,target='all',window_s=[45,65]}]",
        "fault=[{kind='loss',rate=0.15,target='replica/4'}]",
        "fault=[{kind='partition',target='all',share=0.4,window_s=[20,120]}]",
        "network.loss=0.05",
        "network.loss=0.05 workload.block_bytes=20000000",
    ],
)
def test_a_brief_local_or_light_loss_and_a_cut_are_not_called_heavy_loss(setting):
    assert not heavy_loss_notes(*setting.split())
