"""Reads a stored cross-check, and the signatures that a committee table misses under a protocol's own rule."""

from quorbit import Result, load_scenario, run_study, simulate
from quorbit.consensus.protocols.tendermint import Tendermint
from quorbit.protocol import CarriedCertificate, ChainedReplica, CollectedVotes, Replica

scenario = load_scenario("1.3.0/scenarios/satellites_hotstuff.toml")
plain, checked = simulate(scenario), simulate(scenario, cross_check=True)
assert plain.cross_check is None and plain.digest == checked.digest
check = Result.read("1.3.0/stored/run_on_satellites").cross_check
assert check.adds_transport and check.skipped is None
assert any(each.startswith("network.model=") for each in check.full.settings) and check.full.blocks > 0
assert check.full.block.metric == "running.finality_ms.p50" and check.full.block.estimate_ms > 0
assert check.one_antenna.client.ratio > 1
assert not any(checked.blocks["stale"].to_pylist())

assert Replica.certificate_rule is None
assert isinstance(ChainedReplica.certificate_rule, CarriedCertificate)
assert CarriedCertificate("vote").phase == "vote" and CollectedVotes("vote").wait_ns is None


class Counted(Tendermint):
    certificate_rule = CollectedVotes(phase=Tendermint.certificate_rule.phase, wait_ns=lambda parameters: 0)


tables = simulate(load_scenario("1.3.0/scenarios/queues_tendermint.toml", set={"consensus.protocol": "__main__:Counted"}))
narrow, wide = (tables.consensus.by_committee[name].missed_signatures for name in ("narrow", "wide"))
assert narrow.count / narrow.of > wide.count / wide.of

rounds = {
    each: simulate(load_scenario("1.3.0/scenarios/rounds_mysticeti.toml", set={"workload.block_bytes_of": each}))
    for each in ("block", "round", "replica")
}
assert rounds["round"].consensus.round_interval_ms.mean > 0
assert 3 * rounds["round"].network.bytes < rounds["block"].network.bytes == rounds["replica"].network.bytes

assert Result.read("1.3.0/stored/run_of_preset").scenario.real_chain.preset == "cosmos_hub"
for preset in ("bitcoin", "cardano", "ethereum"):
    assert load_scenario(preset).real_chain.preset == preset

assert len(run_study("1.3.0/study.toml", workers=1).runs) == 2
