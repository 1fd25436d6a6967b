"""A study on nodes in real time, and its end by Ctrl-C."""

import os
import signal
import subprocess

import pytest

from quorbit import run_study
from tests.ideal import make_scenario
from tests.realtime.nodes import DEADLINE_S, LAUNCHED, QUORBIT, descendants, processes, until

pytestmark = [pytest.mark.realtime, pytest.mark.validate, pytest.mark.tolerant]

TABLES = {
    "duration_s": 0.5,
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 20},
}


def test_a_run_that_is_late_at_any_scale_is_made_three_times_and_counts(tmp_path):
    scenario = make_scenario(TABLES | {"mqtt": {"clock": "model", "lateness_budget_ms": 1e-6}})
    study = run_study(scenario, bus="mqtt", repeat=1, out=tmp_path)
    (row,) = study.table().to_pylist()
    assert row["mean"] > 0
    assert "late messages" in row["caveats"]
    assert 4 * 4 <= study.runs["engine.time_scale"][0].as_py() < 4 * 4 * 4


@pytest.mark.parametrize("clock", ["stepped", "model"])
def test_ctrl_c_ends_the_workers_with_their_nodes(clock, tmp_path):
    settings = ["--set", f"mqtt.clock={clock}", "duration_s=600"]
    command = [*QUORBIT, "sweep", "smoke", "--bus=mqtt", "--workers=1", *settings]
    study = subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True, process_group=0)
    LAUNCHED.append(study)
    until(lambda: sum("quorbit node " in words for words in descendants(study.pid).values()) == 4, "the nodes' start")
    started = descendants(study.pid).keys()
    os.killpg(study.pid, signal.SIGINT)
    assert "the same command resumes" in study.communicate(timeout=DEADLINE_S)[1]
    assert study.returncode == 130
    until(lambda: started.isdisjoint(pid for pid, _, _ in processes()), "the end of all processes")
    assert not (tmp_path / "studies/smoke-mqtt/runs.jsonl").exists()
