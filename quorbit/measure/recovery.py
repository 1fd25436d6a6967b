"""Measures recovery from a temporary fault: blocks committed and lost during it, and the time to resume and
catch up."""

from collections.abc import Iterable
from typing import Annotated

import numpy as np

from quorbit.consensus.membership import epoch_of
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.result_structs import MORE, OUTPUT, Beside, ReportPart, Unit
from quorbit.measure.statistics import MS
from quorbit.network.arrays import NEVER_NS, BoolArray, IntArray
from quorbit.network.transport.silences import Silence


class FaultRecovery(ReportPart, frozen=True, kw_only=True):
    """Progress of the honest replicas during a fault and after it."""

    committed_blocks: Annotated[int, MORE, OUTPUT]
    """Number of blocks whose first commit by an honest replica happened during the fault."""
    lost_blocks: int
    """Number of blocks by honest proposers that were pending when the fault began, or proposed during it, and are stale
    when the run ends."""
    resumed_ms: Annotated[float | None, Unit("ms")]
    """Time from the fault's end until an honest replica committed a block that none had committed before; null if that
    never happened."""
    level_ms: Annotated[float | None, Unit("ms")]
    """Time from the fault's end until every honest replica had committed a block proposed after that end.
    It includes that block's time to finality. Stale blocks, and replicas that were down when the fault ended, are
    excluded. It is null if the run ended first."""
    missed_blocks: int | None = None
    """Number of blocks that one of those replicas lacked at the fault's end, on the chain that the run ends with."""
    received_ms: Annotated[float | None, Unit("ms"), Beside("missed_blocks")] = None
    """Time to catch up: from the fault's end until those replicas had received the `missed_blocks`. It is 0 if there
    are none, and null if the run ended first."""
    silent_ms: Annotated[float | None, Unit("ms")] = None
    """Longest time for which a connection between hosts stayed silent after its path had returned from the fault,
    because it waited for its next retransmission; only with a transport. Loss of at least half of the packets counts as
    a cut too. Of overlapping cuts, only the last to end has the silence."""


def recovery(
    metrics: BlockMetrics, honest: BoolArray, begin_ns: int, end_ns: int, silences: Iterable[Silence] | None = None
) -> FaultRecovery:
    """Measure the blocks committed and lost during a fault, and how quickly commits resumed after it.

    The fault lasted from `begin_ns` to `end_ns`, and must have ended before the run did. `honest` is a boolean mask of
    the honest replicas. `silences` are those that this fault has caused; None without a transport.
    """
    block_log = metrics.block_log
    proposed_ns = block_log.proposed_ns
    committed_ns = np.where(block_log.committed_ns == NOT_YET, NEVER_NS, block_log.committed_ns)
    first_ns = committed_ns[:, honest].min(axis=1, initial=NEVER_NS)
    final = np.isin(np.arange(len(proposed_ns)), metrics.chain.rows)
    # A block was pending if it is newer than all blocks that were final when the fault began.
    settled_ns = proposed_ns[final & (first_ns < begin_ns)].max(initial=NOT_YET)
    proposers = np.array([block.proposer for block in block_log.blocks], dtype=np.int64)
    struck = honest[proposers] & (proposed_ns > settled_ns) & (proposed_ns < end_ns)
    up = honest & block_log.up_within(end_ns, end_ns)
    stale = np.isin(np.arange(len(proposed_ns)), metrics.chain.stale_rows)
    # After a partition, the losing side may still commit blocks of its own branch.
    since_ns = committed_ns[(proposed_ns >= end_ns) & ~stale][:, up].min(axis=0, initial=NEVER_NS)
    missed_ns = _missed_arrivals_ns(metrics, up, end_ns)
    waits_ns = [each.until_ns - each.returned_ns for each in silences or ()]
    return FaultRecovery(
        committed_blocks=int(((first_ns >= begin_ns) & (first_ns < end_ns)).sum()),
        lost_blocks=int((struck & stale).sum()),
        resumed_ms=_elapsed_ms(end_ns, int(first_ns[first_ns >= end_ns].min(initial=NEVER_NS))),
        level_ms=_elapsed_ms(end_ns, int(since_ns.max()) if up.any() else NEVER_NS),
        missed_blocks=len(missed_ns),
        received_ms=_elapsed_ms(end_ns, int(missed_ns.max(initial=end_ns))),
        silent_ms=None if silences is None else max(waits_ns, default=0) / MS,
    )


def _missed_arrivals_ns(metrics: BlockMetrics, up: BoolArray, end_ns: int) -> IntArray:
    """Return when the last of the replicas `up` received each block that some of them lacked at `end_ns`."""
    # Nobody needs to fetch a stale block, so only the chain counts.
    block_log, rows = metrics.block_log, metrics.rows_to_head
    # A protocol need not report the arrival of a block before it commits it.
    held_ns = np.where(block_log.held_ns == NOT_YET, block_log.committed_ns, block_log.held_ns)[rows][:, up]
    held_ns = np.where(held_ns == NOT_YET, NEVER_NS, held_ns)
    # A voter that leaves, or skips the rest of an epoch, never gets that epoch's last blocks. They count as received
    # when the holder of its seat gets a later block.
    epochs = np.array([epoch_of(block_log.blocks[row]) for row in rows], dtype=np.int64)
    skipped = (held_ns == NEVER_NS) & (epochs < epochs.max(initial=0))[:, np.newaxis]
    next_ns = np.minimum.accumulate(held_ns[::-1])[::-1]
    last_ns: IntArray = np.where(skipped, next_ns, held_ns).max(axis=1, initial=0)
    return last_ns[(block_log.proposed_ns[rows] < end_ns) & (last_ns > end_ns)]


def _elapsed_ms(end_ns: int, at_ns: int) -> float | None:
    return None if at_ns == NEVER_NS else (at_ns - end_ns) / MS
