"""Node processes with several replicas, over a real broker: automatic scale, clients, gossip, and SIGKILL."""

import os
import signal

import pytest

from tests.realtime.nodes import broker_pid, descendants, run_on_nodes, starlink
from tests.simulation.runs import heights

pytestmark = [pytest.mark.validate, pytest.mark.realtime]


@pytest.mark.tolerant
def test_the_chosen_scale_is_told_and_stored():
    told = []
    result = run_on_nodes(starlink("hotstuff", 4, 0.5, mqtt={"time_scale": "auto"}), processes=2, tell=told.append)
    scale = result.engine.time_scale
    assert result.ok
    assert scale == result.scenario.mqtt.time_scale >= 1
    assert told == [f"time scale {scale:g}, chosen for this machine and its present load"]


@pytest.mark.tolerant
def test_killing_a_shared_process_and_the_broker_loses_no_commit_and_leaves_no_process():
    pids, killed = set(), []

    def kill(progress):
        pids.update(node.pid for node in progress.nodes if node.pid)
        if progress.virtual_s > 1.5 and not killed:
            killed.append(progress.nodes[1].height)
            os.kill(progress.nodes[1].pid, signal.SIGKILL)
        elif progress.virtual_s > 4 and len(killed) == 1:
            killed.append(None)
            os.kill(broker_pid(), signal.SIGKILL)

    tables = starlink(
        "hotstuff",
        7,
        8,
        consensus={"timeout_ms": 600},
        network={"dissemination": "gossip"},
        ground_station=[{"name": "Quito", "latitude_deg": 30, "longitude_deg": -78}],
        client=[{"at": "gs/quito", "transactions_per_s": 20, "to": f"replica/{i}"} for i in (0, 1)],
        workload={"share": "all", "share_interval_ms": 200},
        mqtt={"time_scale": 3},
    )
    result = run_on_nodes(tables, processes=3, progress=kill)
    assert result.ok, result.safety.violations
    assert (result.engine.node_deaths, len(pids)) == (1, 4)
    assert result.engine.broker_outages_s
    assert result.engine.frames_refused.keys() <= {"replayed"}
    assert heights(result)[1] >= killed[0]
    assert not pids & descendants(os.getpid()).keys()
