"""Reads each client's figures and the progress reports, and replaces the longest chain's fork choice."""

from quorbit import Result, load_scenario, simulate
from quorbit.consensus.protocols.longest_chain import LongestChain

reports = []
fresh = simulate(load_scenario("1.6.0/scenarios/staying_jolteon.toml"), progress=reports.append)
assert reports[-1].over

for run in (fresh, Result.read("1.6.0/stored/run_with_clients")):
    steady, traced = run.running.by_client.values()
    assert (traced.at, traced.submitted, traced.unserved) == ("lab/3", 3, False)
    assert run.running.slowest_client in (steady, traced)
    assert sum(run.latency_windows["submitted"].to_pylist()) == steady.submitted + traced.submitted
    assert [list(gap) for gap in run.consensus.downtime.quorum_gaps_s] == [[1, 2]]


class Newest(LongestChain):
    ties = 0

    def choose_tip(self, block):
        Newest.ties += block.height == self.tip.height
        return block if block.height >= self.tip.height else self.tip


assert simulate(load_scenario("1.6.0/scenarios/forks_longest_chain.toml"), protocol=Newest).ok
assert Newest.ties > 0
assert 0.05 < Result.read("1.6.0/stored/run_with_forks").consensus.stale_rate.estimated < 0.2
