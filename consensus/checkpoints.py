"""The votes of protocols whose head may change, and whose checkpoints become final, such as Ethereum's.

A run checks such votes against the slashing rules of Casper FFG, and counts those that name a wrong head.
"""

from typing import Final

import msgspec

from quorbit.consensus.messages import GENESIS, Vote
from quorbit.consensus.types import BlockId

ATTESTATION: Final = "attestation"
"""The phase of an `Attestation`."""


class Checkpoint(msgspec.Struct, frozen=True, array_like=True):
    """The last block of a chain at or before the first slot of an epoch."""

    epoch: int
    block: BlockId


ORIGIN: Final = Checkpoint(0, GENESIS.id)


class Attestation(Vote, frozen=True, array_like=True, tag=True):
    """A vote for `block` as the head in the slot `view`, and for the link from a justified `source` to a `target`."""

    source: Checkpoint
    target: Checkpoint
