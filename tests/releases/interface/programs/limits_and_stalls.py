"""Reads what limits a run, its stalls, and the progress of sample blocks."""

from quorbit import Result, load_scenario, simulate

fresh = simulate(load_scenario("1.7.0/scenarios/narrow_hotstuff.toml"), cross_check=True)
for run in (fresh, Result.read("1.7.0/stored/run_with_limit")):
    assert list(run.limit.names) == ["uplinks"]
    assert run.limit.estimate_ms < run.running.finality_ms.p50 / 2
    assert 0.15 < run.network.uplink_utilisation < 0.35, "four leaders take turns"

fresh = simulate(load_scenario("1.7.0/scenarios/stalling_jolteon.toml"))
for run in (fresh, Result.read("1.7.0/stored/run_with_stall")):
    assert run.stalls.longest_ms > 2000
    assert (run.stalls.unusual, run.stalls.unfinished) == (True, False)
    assert run.workload.submitted == 3

reports = []
miners = simulate(load_scenario("1.7.0/scenarios/executing_longest_chain.toml"), progress=reports.append)
assert any(report.samples is not None for report in reports)
assert 0.03 < miners.consensus.stale_rate.estimated < 0.05, "a block takes 100 ms of an interval of 2 s"
