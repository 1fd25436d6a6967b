"""The parts of a result that describe a chain whose head may change while its commits last."""

from typing import Annotated

from quorbit.measure.result_structs import LESS, MORE, NEITHER, AtMost, ReportPart, Unit
from quorbit.measure.statistics import Summary


class HeadMetrics(ReportPart, frozen=True, kw_only=True):
    """How some honest replicas followed the main chain, which ends at the head that most stake follows at the end."""

    votes: Annotated[int, NEITHER]
    """Number of attestations that their validators cast."""
    wrong_vote_share: Annotated[float | None, LESS, AtMost(1.0)]
    """Share of those that do not name the main chain's newest block of their slot or before. Votes that were lost on
    the way count like the others."""
    reorganisations: Annotated[int, LESS]
    """Number of times that one of them abandoned blocks, summed over the replicas."""
    max_reorg_depth: Annotated[int, Unit("blocks"), LESS]
    """Largest number of blocks that one of them abandoned at once."""
    off_chain_share: Annotated[float, LESS, AtMost(1.0)]
    """Share of their stake that is up and follows another branch when the run ends."""
    off_chain_depth: Annotated[int, Unit("blocks"), LESS]
    """Length of the longest such branch, from where it leaves the main chain."""
    commit_ms: Annotated[Summary | None, Unit("ms"), LESS]
    """Time from a final block's proposal until one of them commits it, over all pairs of block and replica."""
    vote_arrival_ms: Annotated[Summary | None, Unit("ms"), LESS] = None
    """Time from the sending of an attestation until it first arrives at one of them, without aggregates. Real nodes do
    not record it."""
    included_duty_share: Annotated[float | None, MORE, AtMost(1.0)] = None
    """Share of their validators' duties to vote for which the main chain has a vote, right or wrong. A host that is
    down misses its duties. Slots count once two blocks have followed; null if there is none, or no block has votes."""


class MainChain(ReportPart, frozen=True, kw_only=True):
    """The chain that most stake follows when the run ends. It extends the final chain."""

    head: str
    """Hash of its last block; empty if it has none."""
    height: Annotated[int, Unit("blocks"), MORE]
    """Number of its blocks."""
