"""The public API for authors of attacks: `from quorbit.adversary import Byzantine, proposed_block, rewritten`.

An attack is a subclass of `Byzantine`, which a scenario names as `behaviour = "module:Class"`. `docs/adversaries.md`
explains it. Messages, blocks and effects come from `quorbit.protocol`.
"""

from quorbit.consensus.byzantine.wrapper import Byzantine, proposed_block, rewritten
from quorbit.node.user_files.file_use import watch_files

__all__ = ["Byzantine", "proposed_block", "rewritten"]

watch_files()  # a script may import the user's module itself, whose top level may go on to read data files
