"""The scenario's faults on real nodes: crashes are kills, and what comes of all faults is what virtual time says."""

from pathlib import Path
from typing import Any

import pytest

from quorbit.launch.launcher import Options, simulate_on_nodes
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.external.programs import needs_node, starter_scenario
from tests.ideal import make_scenario
from tests.launch.test_planned_crashes import CRASH_WHILE_BUSY
from tests.realtime.nodes import run_in_time, run_on_nodes, starlink
from tests.simulation.runs import crash, partition

pytestmark = [pytest.mark.realtime]


def both(tables: dict[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """The reports of a run over nodes and of one in virtual time."""
    return run_in_time(tables).to_dict(), simulate(make_scenario(tables)).to_dict()


@pytest.mark.validate
def test_crashed_nodes_are_killed_and_come_back_when_the_scenario_says() -> None:
    """One comes back and fetches what it missed, one never does, one comes late: dates, counts and blocks agree."""
    faults = [crash(3, 2, 4), crash(5, 6), crash(1, 0, 1.5)]
    real, ideal = both(starlink("hotstuff", 7, 8, consensus={"delta_ms": 100}, fault=faults))
    assert failed_checks(real) == set()
    assert real["engine"]["node_deaths"] == 2
    assert [fault["effect"] for fault in real["faults"]] == [fault["effect"] for fault in ideal["faults"]]
    for key in ("proposed_blocks", "committed_blocks", "view_changes", "stale_blocks"):
        assert real["consensus"][key] == ideal["consensus"][key]
    allowed_ms = 7 * real["engine"]["lateness_ms"]["p50"] + 2
    finality = (report["consensus"]["finality_ms"]["p50"] for report in (real, ideal))
    assert abs(next(finality) - next(finality)) < allowed_ms
    assert "fetch" in real["network"]["by_kind"]
    assert abs(real["network"]["drops"]["receiver_down"] - ideal["network"]["drops"]["receiver_down"]) <= 7


@pytest.mark.validate
@pytest.mark.tolerant
def test_a_busy_node_saves_its_records_at_its_crash_and_is_then_killed() -> None:
    real, ideal = run_in_time(CRASH_WHILE_BUSY), simulate(make_scenario(CRASH_WHILE_BUSY))
    assert real.engine.node_deaths == 1
    assert real.consensus.proposed_blocks == ideal.consensus.proposed_blocks
    assert [row["at_ns"] for row in real.events.to_pylist() if row["event"] == "crash"] == [1_500_000_000]
    assert real.network.drops == ideal.network.drops


@pytest.mark.validate
def test_partitions_losses_delays_and_lies_are_the_senders_business_on_nodes_too() -> None:
    faults = [
        partition([0], 1, 2),
        {"kind": "slow", "target": "replica/2", "window_s": [2.5, 3.5], "delay_ms": 40},
        {"kind": "loss", "target": "replica/3", "window_s": [4, 5], "rate": 0.5},
        {"kind": "byzantine", "behaviour": "double_vote", "target": "replica/1", "window_s": [5.2, 6]},
    ]
    real, ideal = both(starlink("pbft", 4, 6, fault=faults, consensus={"parameters": {"block_interval_ms": 250}}))
    assert failed_checks(real) == set()
    counts = [[fault["effect"]["count"] for fault in report["faults"]] for report in (real, ideal)]
    assert counts[0][:2] == counts[1][:2]
    assert counts[0][3] == counts[1][3]
    assert min(counts[0]) > 0
    assert real["network"]["drops"]["partition"] == ideal["network"]["drops"]["partition"]
    assert real["network"]["drops"]["fault_loss"] == counts[0][2]


@pytest.mark.validate
@pytest.mark.tolerant
def test_a_users_attack_runs_on_nodes() -> None:
    fault = {
        "kind": "byzantine",
        "behaviour": "own_attacks:WithholdBlock",
        "target": "replica/0",
        "victims": "replica/2",
    }
    consensus = {
        "protocol_folder": str(Path(__file__).parents[1] / "consensus"),
        "parameters": {"block_interval_ms": 250},
    }
    result = run_on_nodes(starlink("pbft", 4, 1, fault=[fault], consensus=consensus))
    assert result.ok
    assert result.faults[0].effect.count > 0


@pytest.mark.validate
@pytest.mark.parametrize("rules", [{}, {"push": 0, "sleep_ms": 5}], ids=["push", "announcements"])
@pytest.mark.ci_cases("push")
def test_gossip_passes_on_a_withheld_block_on_nodes(rules: dict[str, int]) -> None:
    fault = {"kind": "byzantine", "behaviour": "withhold_block", "target": "replica/0"}
    network = {"dissemination": "gossip", "gossip": rules}
    consensus = {"parameters": {"block_interval_ms": 500}}
    real, ideal = both(starlink("pbft", 4, 2.45, fault=[fault], network=network, consensus=consensus))
    assert failed_checks(real) == set()
    assert real["consensus"]["view_changes"] == 0
    assert real["consensus"]["committed_blocks"] == ideal["consensus"]["committed_blocks"] >= 4
    assert "fetch" not in real["network"]["by_kind"]
    assert real["network"]["gossip"]["rumours"] == ideal["network"]["gossip"]["rumours"]
    assert real["engine"]["undelivered"] == 0


@pytest.mark.validate
@pytest.mark.parametrize("restarts", [False, True], ids=["up", "restart"])
@pytest.mark.ci_cases("restart")
def test_an_attackers_mempool_empties_on_nodes(restarts: bool) -> None:
    """It has room for 1.5 s of the load, so after a restart it must know what was committed before."""
    tables = {
        "duration_s": 6,
        "consensus": {"protocol": "pbft", "delta_ms": 250, "parameters": {"block_interval_ms": 400}},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 20},
        "workload": {"transaction_bytes": 100, "mempool_max_bytes": 6000},
        "client": [{"at": "lab/1", "to": "replica/1", "transactions_per_s": 40}],
        "fault": [{"kind": "byzantine", "behaviour": "replay", "target": "replica/1", "window_s": [0, 1]}],
    }
    tables["fault"] += [crash(1, 3, 4.5)] * restarts
    real, ideal = both(tables)
    assert failed_checks(real) == set()
    assert real["workload"]["dropped"].keys() == ideal["workload"]["dropped"].keys() <= {"receiver_down"}
    assert real["workload"]["final"] > 120


@pytest.fixture(scope="module")
def late_run():
    """A run with modelled signatures, and with a lateness budget that no machine meets."""
    tables = starlink("hotstuff", 4, 2, compute={"signatures": "modelled"}, mqtt={"lateness_budget_ms": 0.001})
    return run_on_nodes(tables)


def test_a_late_run_is_invalid_and_says_what_to_change(late_run) -> None:
    assert late_run.ok
    assert late_run.invalid is not None
    assert "fewer replicas" in late_run.invalid
    assert "mqtt.time_scale" in late_run.invalid


def test_signatures_can_be_modelled_and_frames_are_signed_all_the_same(late_run) -> None:
    real = late_run.to_dict()
    assert failed_checks(real) == set()
    assert real["consensus"]["committed_blocks"] > 3


@pytest.mark.validate
def test_time_can_pass_more_slowly() -> None:
    """Twice the wall time, and the same finality: lateness counts half."""
    tables = starlink("hotstuff", 4, 2, mqtt={"time_scale": 2})
    real, ideal = run_on_nodes(tables).to_dict(), simulate(make_scenario(tables)).to_dict()
    assert real["engine"]["time_scale"] == 2
    assert real["engine"]["virtual_s"] == 2
    allowed_ms = 7 * real["engine"]["lateness_ms"]["p50"] + 2
    finality = [report["consensus"]["finality_ms"]["p50"] for report in (real, ideal)]
    assert abs(finality[0] - finality[1]) < allowed_ms


def failed_checks(report: dict[str, Any]) -> set[str]:
    return {check["name"] for check in report["safety"]["checks"] if not check["ok"]}


@pytest.mark.validate
@needs_node
def test_a_replica_program_runs_on_real_nodes_through_a_crash() -> None:
    fault = [{"kind": "crash", "target": "replica/1", "window_s": [1, 2]}]
    scenario = starter_scenario("javascript", fault=fault, duration_s=4, mqtt={"time_scale": 3})
    result = simulate_on_nodes(scenario, build_world(scenario), Options())
    assert result.safety.ok
    assert result.engine.node_deaths == 1
    assert result.consensus.committed_blocks > 0
