"""Epochs and followers with clients and applications in the code of node processes, compared with virtual time."""

import pytest

from quorbit import simulate
from quorbit.launch.nodes_result import replay_result
from quorbit.node.applications.execution import ApplicationError
from quorbit.node.process import replica_runner
from quorbit.node.process.node_clients import NodeCommitteeIntake
from tests.ideal import make_scenario
from tests.launch.instant_nodes import InstantNodes
from tests.launch.test_application_on_nodes import Roots
from tests.simulation.test_epochs import FOLLOWERS, LABORATORY, crash, from_file

pytestmark = pytest.mark.validate

ALONE = [(host,) for host in range(8)]
SHARED = [(0, 2, 4, 6), (1, 3, 5, 7)]
PAIRS = {"network": {"model": "pairs", "delay_low_ms": 15, "delay_high_ms": 25}}


def backlog(tmp_path, later="0.79\n0.81\n0.9\n", **changes):
    """Two committees without a common voter, and more transactions before the handover than the first can commit."""
    trace = tmp_path / "burst.csv"
    trace.write_text("at_s\n" + "0.6\n" * 20 + later, encoding="utf-8")
    clients = {"client": [{"at": "lab/0", "trace": str(trace)}], "workload.block_max_bytes": 750, "duration_s": 1.55}
    return make_scenario(LABORATORY, set=from_file(tmp_path, range(4), *[range(4, 8)] * 5) | PAIRS | clients | changes)


def verdicts(result):
    return [(check.name, check.ok, check.applies) for check in result.safety.checks if check.name != "conservation"]


def assert_agrees_with_virtual_time(scenario, groups):
    ours, theirs = Roots(), Roots()
    real, ideal = InstantNodes(scenario, groups).run(), simulate(scenario, observers=[theirs])
    replay_result(real, [ours])
    assert real.ok, real.safety.violations
    assert real.workload.final > 10
    assert ours.of == theirs.of
    for part in ("workload", "epochs", "followers", "application"):
        assert real.to_dict().get(part) == ideal.to_dict().get(part)
    assert verdicts(real) == verdicts(ideal)
    assert real.network.messages == ideal.network.messages
    return real


@pytest.mark.parametrize(
    ("changes", "groups"),
    [({}, SHARED), ({"application": {}}, ALONE), ({"application": {}, "fault": [crash(5, 0.7, 0.9)]}, SHARED)],
    ids=["clients", "application", "crash"],
)
async def test_nodes_hand_over_waiting_transactions_as_virtual_time_does(tmp_path, changes, groups):
    real = assert_agrees_with_virtual_time(backlog(tmp_path, **changes), groups)
    assert real.workload.final == 23
    assert real.epochs.schedule[1].handover.by_kind["transaction_handover"] > 10 * 250


@pytest.mark.parametrize("protocol", ["pbft", "mysticeti"])
async def test_followers_on_nodes_apply_the_blocks_of_virtual_time(protocol):
    changes = {"application": {}, "client": [{"at": "lab/7", "transactions_per_s": 60}], "duration_s": 0.6}
    scenario = make_scenario(LABORATORY, set=FOLLOWERS | PAIRS | changes | {"consensus.protocol": protocol})
    assert assert_agrees_with_virtual_time(scenario, SHARED).followers.received_share > 0.5


@pytest.mark.parametrize(
    ("host", "at_s"), [(4, 0.75), (4, 1.0), (0, 0.92)], ids=["new_leader_before", "new_leader_after", "old_voter"]
)
@pytest.mark.ci_cases("new_leader_after")
async def test_no_transaction_is_lost_if_a_process_is_killed_around_the_handover(tmp_path, host, at_s):
    nodes = InstantNodes(backlog(tmp_path, application={}, duration_s=2.6), ALONE)
    nodes.at(round(at_s * 1e9), lambda *_: nodes.restart((host,)))
    result = nodes.run()
    assert result.ok, result.safety.violations
    assert result.workload.final == result.application.succeeded == 23
    assert not result.engine.frames_refused.keys() - {"replayed"}


@pytest.mark.parametrize("handed_over", [True, False])
async def test_the_launcher_tells_a_long_backlog_from_stranded_transactions(tmp_path, monkeypatch, handed_over):
    if not handed_over:
        monkeypatch.setattr(NodeCommitteeIntake, "_send_parcel", lambda *_: None)
    changes = {"consensus.parameters.block_interval_ms": 250, "workload.block_max_bytes": 250, "duration_s": 4}
    scenario = backlog(tmp_path, "", **changes, **{"consensus.delta_ms": 30})
    violations = InstantNodes(scenario, SHARED).run().safety.violations
    assert bool(violations) == any("stranded" in each for each in violations) == (not handed_over)


async def test_a_state_that_does_not_fit_into_a_frame_ends_the_run(tmp_path, monkeypatch):
    monkeypatch.setattr(replica_runner, "MAX_STATE_BYTES", 100)
    with pytest.raises(ApplicationError, match=r"the state has \d+ bytes, but real nodes send at most 100"):
        InstantNodes(backlog(tmp_path, application={}), ALONE).run()
