"""A run from Python: a scenario, its result as numbers, tables and figures, and the same read back from a folder."""

from pathlib import Path

from quorbit import Result, Scenario, ScenarioError, load_scenario, make_scenario, simulate

TABLES = {
    "title": "Made in Python",
    "duration_s": 3,
    "consensus": {"protocol": "pbft", "delta_ms": 100, "parameters": {"block_interval_ms": 50}},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 10},
    "fault": [{"kind": "crash", "target": "replica/3", "window_s": [1, 2]}],
}

scenario = make_scenario(TABLES, ["seed=5"], folder=Path())
assert isinstance(scenario, Scenario)
assert (scenario.seed, scenario.consensus.protocol, scenario.committee[0].count) == (5, "pbft", 4)
assert scenario.network.delay_ms == 10
assert scenario.fault[0].window_s == (1, 2)

shares = []
result = simulate(scenario, progress=lambda *so_far: shares.append(so_far))
assert result.ok
assert result.invalid is None
assert not result.partial
assert result.safety.violations == () or result.safety.violations == []
assert {check.name for check in result.safety.checks} >= {"agreement", "commit order", "validity", "progress"}
assert 30 < result.consensus.finality_ms.p50 < 40
assert result.consensus.finality_ms.count == result.bound.blocks > 20
assert result.consensus.committed_blocks <= result.consensus.proposed_blocks
assert result.consensus.stale_rate.value == result.consensus.stale_blocks / result.consensus.stale_rate.of
assert result.network.by_kind["commit"].messages > 0
assert result.faults[0].kind == "crash"
assert result.faults[0].effect.count == 1
assert result.propagation.t90_ms.p90 >= 10
assert result.engine.bus == "virtual"
assert len(result.digest) == 64
assert result.to_dict()["consensus"]["finality_ms"]["p50"] == result.consensus.finality_ms.p50
assert "pbft" in repr(result)

blocks, arrivals = result.blocks, result.arrivals
assert blocks.num_rows == result.consensus.proposed_blocks
assert arrivals.num_rows == 4 * blocks.num_rows
assert set(blocks["final"].to_pylist()) <= {True, False}
assert blocks["proposed_ns"][0].as_py() >= 0
assert {"crash", "restart"} <= set(result.events["event"].to_pylist())
assert result.replicas["endpoint"].to_pylist() == ["lab/0", "lab/1", "lab/2", "lab/3"]
assert result.messages.num_rows > 0
assert result.links.num_rows >= 0
assert result.loads.num_rows >= 0
assert result.records.num_rows == 0

figure = result.plot.finality()
figure.savefig("finality.png")

result.write(Path("kept"))
again = Result.read(Path("kept"))
assert again.digest == result.digest
assert again.consensus.finality_ms == result.consensus.finality_ms
assert again.blocks.equals(result.blocks)
assert load_scenario(Path("kept/scenario.toml")).seed == 5

assert simulate(load_scenario("smoke", ["duration_s=1"])).sky.delays.endpoints[0].startswith("sat/")

try:
    make_scenario({**TABLES, "sed": 1})
except ScenarioError as error:
    assert "sed" in str(error)
    assert len(error.problems) == 1
else:
    raise AssertionError("a mistake must be found")
