"""The public API for authors of attacks: `from quorbit.adversary import Byzantine, proposed_block, rewritten`.

An attack is a subclass of `Byzantine`, which a scenario names as `behaviour = "module:Class"`. `docs/adversaries.md`
explains it. Messages, blocks and effects come from `quorbit.protocol`.
"""

from quorbit.consensus.byzantine.wrapper import Byzantine, proposed_block, rewritten

__all__ = ["Byzantine", "proposed_block", "rewritten"]
