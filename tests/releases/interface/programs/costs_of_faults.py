"""Measures what two faults cost, of which one is an attack that knows its accomplices."""

from math import isclose

from quorbit import Result, load_scenario, simulate

FILE, INTERVAL = "1.9.0/scenarios/colluding_pbft.toml", "consensus.block_interval_ms.mean"

assert simulate(FILE, cross_check=False).fault_costs is None
honest_ms = simulate(load_scenario(FILE, ["fault.0.count=0"])).consensus.block_interval_ms.mean

for run in (simulate(FILE, cross_check=True), Result.read("1.9.0/stored/run_with_costs")):
    assert run.ok and all(fault.effect.count > 0 for fault in run.faults)
    intervals_ms = {tuple(cost.without): cost.figures[INTERVAL] for cost in run.fault_costs}
    assert intervals_ms.keys() >= {(0,), (1,), (0, 1)}
    own_ms = run.consensus.block_interval_ms.mean
    assert isclose(intervals_ms[0,], honest_ms, rel_tol=0.01)
    assert isclose(own_ms - intervals_ms[0,], 50, abs_tol=1), "the leader proposes 50 ms late"
    assert isclose(intervals_ms[1,], own_ms, rel_tol=0.01), "no quorum needs the slow follower"
    assert [cost["without"] for cost in run.to_dict()["fault_costs"]] == [[*each] for each in intervals_ms]
