"""Reads the length of a run in blocks, the silence after a partition, and the findings of a study."""

import json
from pathlib import Path

from quorbit import Result, load_scenario, load_study, simulate

for run in (simulate(load_scenario("1.5.0/scenarios/blocks_pbft.toml")), Result.read("1.5.0/stored/run_in_blocks")):
    assert run.engine.counted_blocks == run.consensus.committed_blocks == 10
    assert run.outcome.needed_blocks is None and run.workload.backlog_growth_segments > 0
    assert "engine" not in dict(run.reported(without=["engine"]))

short = simulate(load_scenario("1.5.0/scenarios/blocks_pbft.toml", ["at_s=0", "duration_s=0.2"]))
assert short.outcome.needed_blocks > short.consensus.committed_blocks

redialled = Result.read("1.5.0/stored/run_with_redial")
assert redialled.scenario.network.transport.give_up_s == 3
assert redialled.faults[0].recovery.silent_ms < 3000

restarted = Result.read("1.5.0/stored/run_with_slow_start")
assert restarted.cross_check.restarts_often and restarted.network.transport.restarted_messages > 0

(contrast,) = json.loads(Path("1.5.0/stored/study/study.json").read_text(encoding="utf-8"))["contrasts"]
assert (contrast["key"], contrast["by"]) == ("consensus.protocol", "ratio") and contrast["pairs"][0]["size"] > 2
assert contrast["sentence"] in load_study("1.5.0/stored/study").answer
