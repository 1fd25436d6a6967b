"""Runs attacks of the user's own and a group that forks, and reads their caveats."""

from quorbit import Result, load_scenario, simulate


def attacked(*settings):
    return simulate(load_scenario("1.8.0/scenarios/meddled_pbft.toml", settings))


def kinds(run):
    return [caveat.kind for caveat in run.caveats]


honest = attacked("fault=[]").consensus.committed_blocks
for run in (attacked(), Result.read("1.8.0/stored/run_with_attack")):
    assert run.ok and run.faults[0].effect.count > 0
    assert 0 < run.consensus.committed_blocks < honest, "the leader proposes late"
assert attacked("fault.0.delay_ms=60").consensus.committed_blocks < run.consensus.committed_blocks

deaf = attacked("fault.0.behaviour=meddling:Deaf")
assert deaf.faults[0].effect.count > 0
assert deaf.consensus.committed_blocks == honest, "the other votes make a quorum"

orphan = attacked("fault.0.behaviour=meddling:Orphan")
assert orphan.ok and orphan.consensus.view_changes > 0

assert "forked_group" in kinds(simulate(load_scenario("shards/scenario.toml")))
assert "derived_pace" in kinds(Result.read("1.8.0/stored/run_with_caveat"))
