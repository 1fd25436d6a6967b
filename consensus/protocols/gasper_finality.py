"""Casper FFG: which checkpoints the votes in a chain's blocks justify and finalise.

This is the part of Ethereum's state transition that the fork choice needs. The docstrings name the specification's
functions.
"""

from collections.abc import Iterable
from copy import replace
from dataclasses import dataclass

from quorbit.consensus.checkpoints import ORIGIN, Attestation, Checkpoint
from quorbit.consensus.types import BlockId

CountedVote = tuple[Attestation, int]
"""A vote, and the set of validators that cast it."""


@dataclass(frozen=True, slots=True)
class EpochVotes:
    """What a chain has recorded about the votes of one epoch."""

    source: Checkpoint = ORIGIN
    target: Checkpoint = ORIGIN
    included: int = 0
    on_target: int = 0

    def with_vote(self, vote: Attestation, validators: int) -> EpochVotes:
        on_target = self.on_target | validators if vote.target == self.target else self.on_target
        return EpochVotes(self.source, self.target, self.included | validators, on_target)


@dataclass(frozen=True, slots=True)
class ChainState:
    """The state of a chain in one epoch. Blocks may include the votes of that epoch and of the one before."""

    previous: EpochVotes = EpochVotes()
    current: EpochVotes = EpochVotes()
    justified_epochs: frozenset[int] = frozenset()
    """The justified ones among the last four epochs."""
    final: Checkpoint = ORIGIN

    @property
    def epoch(self) -> int:
        return self.current.target.epoch

    @property
    def justified(self) -> Checkpoint:
        return self.current.source

    def record_for(self, vote: Attestation) -> EpochVotes | None:
        """Return the record to which a block would add `vote`, or None if its epoch or its source rules that out."""
        for record in (self.current, self.previous):
            if vote.target.epoch == record.target.epoch:
                return record if vote.source == record.source else None
        return None

    def with_votes(self, votes: Iterable[CountedVote]) -> ChainState | None:
        """Return the state after a block with `votes`, or None if one is invalid (`process_attestation`)."""
        state = self
        for vote, validators in votes:
            if (record := state.record_for(vote)) is None:
                return None
            if record is state.current:
                state = replace(state, current=record.with_vote(vote, validators))
            else:
                state = replace(state, previous=record.with_vote(vote, validators))
        return state

    def with_target(self, block: BlockId) -> ChainState:
        """Return the state in which `block`, of the epoch's first slot, is the checkpoint."""
        return replace(self, current=replace(self.current, target=Checkpoint(self.epoch, block)))

    def next_epoch(self, last: BlockId, validators: int, weightless: int) -> ChainState:
        """Return the state as the next epoch begins after the block `last` (`weigh_justification_and_finalization`)."""
        justified, final = self.justified, self.final
        epochs = {epoch for epoch in self.justified_epochs if epoch >= self.epoch - 3}
        # The specification counts nothing at the end of the first two epochs.
        records = (self.previous, self.current) if self.epoch > 1 else ()
        for record in records:
            if 3 * (record.on_target & ~weightless).bit_count() >= 2 * validators:
                justified = record.target
                epochs.add(justified.epoch)
        for record in records:
            # A source is final if the link from it spans one or two epochs, and all epochs on it are justified.
            first, end = record.source.epoch, record.target.epoch
            if end - first in (1, 2) and epochs.issuperset(range(first, end + 1)):
                final = record.source
        fresh = EpochVotes(justified, Checkpoint(self.epoch + 1, last))
        return ChainState(self.current, fresh, frozenset(epochs), final)
