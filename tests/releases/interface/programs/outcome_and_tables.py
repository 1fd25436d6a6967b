"""Reads a run's outcome and its tables' figures, and uses the new names of the protocol interface."""

from quorbit import load_scenario, simulate
from quorbit.consensus.protocols.gasper import Gasper
from quorbit.protocol import Checkpoint, Checkpoints

result = simulate(load_scenario("1.1.0/scenarios/tables_gasper.toml", set={"committee.late.weight": 2}))
assert result.ok and result.outcome.kind and not result.active_faults
assert result.consensus.by_committee["late"].heads.votes > 0

preset = load_scenario("1.1.0/small_cardano.toml", set={"constellation": "starlink_2026"})
assert preset.real_chain.nodes > 10 and preset.shell

assert Checkpoint(3, bytes(32)).epoch == 3
assert Checkpoints(32, 12_000).epoch_s(1000) == 384
assert Gasper.facts.has_leaders and not Gasper.facts.leaderless
