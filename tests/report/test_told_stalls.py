"""A chain that goes on is not said to stop or stall for lack of a quorum, nor to be overloaded by a stall."""

from datetime import UTC, datetime
from pathlib import Path

import pytest

from quorbit import simulate
from quorbit.report.run_tables import _downtime, is_overloaded
from tests.ideal import make_scenario

pytestmark = pytest.mark.validate
COUNCIL = {"protocol": "elected:Elected", "delta_ms": 50, "parameters": {"seats": 4, "block_interval_ms": 100}}


def crash(replicas, *window_s):
    return {"kind": "crash", "target": [f"replica/{each}" for each in replicas], "window_s": list(window_s)}


def run(consensus, count, duration_s, *faults, **more):
    tables = {
        "duration_s": duration_s,
        "consensus": consensus,
        "committee": [{"on": "laboratory", "count": count}],
        "network": {"model": "fixed", "delay_ms": 10},
        "compute": {"signatures": "modelled"},
        "workload": {"transactions_per_s": 100},
        "fault": list(faults),
    }
    return simulate(make_scenario(tables | more, folder=Path(__file__).parents[2] / "examples/groups"))


@pytest.mark.parametrize("later", [[], [crash([15], 4.99)]], ids=["alone", "and another crash just before the end"])
def test_a_council_needs_no_quorum_of_all_replicas(later):
    result = run(COUNCIL, 16, 5, crash(range(6), 1), *later)
    assert result.consensus.downtime.without_quorum_s == pytest.approx(4)
    assert result.consensus.committed_blocks > 35
    assert result.outcome.kind == "healthy"
    assert "quorum" not in " ".join([result.answer, *result.warnings, _downtime(result.consensus.downtime, result)])


def test_a_chain_that_needs_a_quorum_still_stops_without_it():
    result = run({"protocol": "pbft"}, 4, 1, crash([2, 3], 0.99))
    assert (result.outcome.kind, result.outcome.detail) == ("stopped", "2 of 4 votes are left, and it needs 3")
    assert "no quorum for" in _downtime(result.consensus.downtime, result)


def test_stored_messages_need_no_quorum_that_is_up_at_once():
    shell = {"planes": 1, "satellites_per_plane": 5, "altitude_km": 600, "inclination_deg": "sun_synchronous"}
    tables = {
        "start": datetime(2026, 3, 20, tzinfo=UTC),
        "duration_s": 86_400,
        "consensus": {"protocol": "simplex"},
        "shell": [{"name": "fleet", "isl": "none", **shell}],
        "ground_station": [
            {"name": "north", "latitude_deg": 78.2, "longitude_deg": 15.4, "elevation_mask_deg": 10},
            {"name": "south", "latitude_deg": -72.0, "longitude_deg": 2.5, "elevation_mask_deg": 10},
        ],
        "committee": [{"on": "fleet", "select": "all"}],
        "network": {"store_and_forward": True, "hybrid": True},
        "workload": {"transactions_per_s": 0.01},
    }
    intact = simulate(make_scenario(tables))
    result = simulate(make_scenario(tables | {"fault": [{"kind": "crash", "target": "all", "during": "shadow"}]}))
    assert result.consensus.committed_blocks >= intact.consensus.committed_blocks - 1
    assert result.stalls.unusual  # the stored stalls count every wait without a quorum
    assert "stalled" not in result.answer
    assert "quorum" not in result.answer


@pytest.mark.parametrize(("block_max_bytes", "is_too_much"), [(1_000_000, False), (9000, True)])
def test_a_chain_that_kept_up_until_its_last_stall_is_not_overloaded(block_max_bytes, is_too_much):
    """Three crashed neighbours stall each rotation for 11 s, and the run ends late in the second stall."""
    workload = {"transactions_per_s": 100, "block_max_bytes": block_max_bytes}
    more = {"network": {"model": "fixed", "delay_ms": 100}, "workload": workload}
    result = run({"protocol": "hotstuff", "delta_ms": 300}, 16, 23, crash([5, 6, 7], 0), **more)
    assert result.workload.stable is False
    assert not result.outcome.ends_in_pause
    assert is_overloaded(result) == is_too_much


def test_the_throughput_of_a_stopped_chain_counts_its_stop_despite_an_earlier_stall():
    result = run({"protocol": "pbft", "delta_ms": 50}, 4, 6, crash([1, 2], 1, 3), crash([1, 2], 4))
    assert result.running.transactions_per_s == pytest.approx(result.workload.final / 6, rel=0.05)


@pytest.mark.parametrize("duration_s", [10, 60])
def test_the_wait_for_a_crashed_first_leader_is_no_part_of_the_running_throughput(duration_s):
    """Blocks of 40 transactions take three delays."""
    more = {"network": {"model": "fixed", "delay_ms": 50}, "workload": {"block_bytes": 10_000}}
    result = run({"protocol": "pbft"}, 4, duration_s, crash([0], 0), **more)
    assert result.running.transactions_per_s == pytest.approx(40 / 0.15, rel=0.02)
