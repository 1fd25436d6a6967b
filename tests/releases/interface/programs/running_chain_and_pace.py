"""Reads the figures of a running chain, and gives a preset a protocol that declares its own pace."""

from typing import Annotated

from msgspec import Struct

from quorbit import Result, load_scenario, simulate
from quorbit.protocol import PACE, Proposal, ProtocolFacts, Replica

result = simulate(load_scenario("1.2.0/scenarios/cities_jolteon.toml"))
running, parts = result.running, result.running.median_parts_ms
assert running.warm_up_s == 0 and running.depth is None and running.transactions_per_s > 0
assert running.finality_ms.p50 < running.transaction_latency_ms.p50
assert running.confirmation_ms.p50 > 0 and min(parts.to_leader, parts.waiting, parts.consensus, parts.reply) > 0
assert 0 < running.messages_per_block < running.bytes_per_block < result.network.sent_bytes
assert all(check.kind for check in result.safety.checks)
assert result.preset_changes is None and result.network.sampled_reconfigurations is None

scenario = load_scenario("1.2.0/scenarios/uplinks_tendermint.toml")
assert sorted(scenario.own_uplinks_mbps) == [10, 20, 30, 50]

short = simulate(load_scenario("1.2.0/undecided.toml"))
assert short.outcome.kind == "undecided" and short.outcome.needed_s > 0.8

preset = Result.read("1.2.0/stored/run_of_preset")
assert preset.preset_changes and preset.consensus.heads.included_duty_share > 0
assert preset.consensus.by_committee["producers"].heads.included_duty_share > 0

engine = Result.read("1.2.0/stored/stepped_run").engine
assert engine.processes == 4 and engine.node_events > 0 and engine.failure is None


class Ticking(Replica):
    facts = ProtocolFacts(name="ticking", commit_delays="3δ", period="2δ", finality_blocks=4, timeout_follows_pace=True)
    messages = (Proposal,)

    class Parameters(Struct, frozen=True):
        tick_ms: Annotated[float, PACE] = 0

    def on_start(self, recovered): ...

    def on_message(self, sender, message): ...

    def on_timer(self, timer): ...


assert Ticking.facts.finality_blocks == 4 and Ticking.facts.timeout_follows_pace
swapped = load_scenario("1.2.0/small_ethereum.toml", set={"consensus.protocol": "__main__:Ticking"})
assert swapped.consensus.parameters["tick_ms"] == 12_000
