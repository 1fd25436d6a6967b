"""The ways in which a protocol can declare which validators have signed a block. Runs count missed signatures by it."""

from collections.abc import Callable
from typing import Any

import msgspec


class CarriedCertificate(msgspec.Struct, frozen=True):
    """A block's signers are those of its `QuorumCertificate` of `phase` in the proposal of the next block."""

    phase: str


class CollectedVotes(msgspec.Struct, frozen=True):
    """A block's signers are those whose `Vote` of `phase` has reached the next block's proposer when it proposes.

    Only votes of the view in which that proposer saw a quorum count, for the block or for `NO_BLOCK`.
    """

    phase: str
    wait_ns: Callable[[Any], int] | None = None
    """`wait_ns(parameters)` is the time after its commit for which a replica collects votes, however much later it
    proposes. With None, it collects them until it proposes."""


CertificateRule = CarriedCertificate | CollectedVotes
