"""The figures that summaries print: those of a running chain, without the effects of the run's start and end."""

from collections.abc import Mapping
from typing import Annotated

import numpy as np
lazy from pyarrow import Table

from quorbit.consensus.replica import Checkpoints
from quorbit.measure.client_latency import ClientMetrics
from quorbit.measure.confirmation import LatencyParts
from quorbit.measure.pauses import STALL_FACTOR
from quorbit.measure.result_structs import LESS, MORE, NEITHER, OF_TRANSACTIONS, OUTPUT, ReportPart, Unit
from quorbit.measure.statistics import MS, Summary, summary
from quorbit.network.arrays import SECOND_NS, BoolArray, IntArray
from quorbit.node.transactions.client_intake import KINDS


class RunningChain(ReportPart, frozen=True, kw_only=True):
    """Times and rates that do not depend on the length of a steady run."""

    warm_up_s: Annotated[float, Unit("s"), NEITHER]
    """Time before which proposed blocks are left out of these times. It covers Gasper's first epoch, whose blocks wait
    one epoch longer. It is 0 in other protocols, and if no later block became final."""
    finality_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS]
    """`consensus.finality_ms` after the warm-up."""
    transactions_per_s: Annotated[float | None, Unit("1/s"), MORE, OUTPUT]
    """Transactions of the final blocks, divided by the time in which those blocks were proposed. A stall or a growing
    delay at the end counts, unless the chain has come through as long a stall, goes on, and had room in its last block.
    It is null if there are too few blocks."""
    messages_per_block: Annotated[float | None, LESS]
    """Messages of consensus, divided by the length of the chain with the blocks that are not final yet."""
    bytes_per_block: Annotated[float | None, Unit("B"), LESS]
    """`network.sent_bytes`, divided by the same length."""
    transaction_latency_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS] = None
    """`consensus.transaction_latency_ms` after the warm-up."""
    confirmation_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS] = None
    """`workload.confirmation_ms` after the warm-up. Only with `workload.confirmed_share`."""
    median_parts_ms: Annotated[LatencyParts | None, Unit("ms"), LESS] = None
    """`workload.median_parts_ms` after the warm-up."""
    by_client: Mapping[str, ClientMetrics] | None = None
    """The latency of each client, by the number of its `[[client]]` table. A study keeps the clients 0 to 99. Only with
    clients."""
    slowest_client: ClientMetrics | None = None
    """The client with the highest median latency, or one that is `unserved`. Only with clients."""
    depth: Annotated[int | None, Unit("blocks"), NEITHER] = None
    """Depth at which a block counts as final, itself included. It is a setting; only for longest chains."""


def warm_up_s_of(shape: object, delta_ms: float) -> float:
    """Return the end of the slot of the first checkpoint, which becomes final only with the second; else 0."""
    if not isinstance(shape, Checkpoints):
        return 0.0
    return (shape.slots_per_epoch + 1) * shape.slot_ns(round(delta_ms * MS)) / SECOND_NS


def final_after(blocks: Table, warm_up_s: float) -> BoolArray:
    """Return a mask of the final blocks that were proposed after the warm-up."""
    is_late = blocks["proposed_ns"].to_numpy() >= round(warm_up_s * SECOND_NS)
    mask: BoolArray = is_late & blocks["finality_ns"].is_valid().to_numpy(zero_copy_only=False)
    return mask


def proposed_since(blocks: Table, since_ns: int) -> Table:
    return blocks.filter(blocks["proposed_ns"].to_numpy() >= since_ns) if since_ns else blocks


def measure_running_chain(
    blocks: Table,
    messages_by_kind: Mapping[str, int],
    *,
    sent_bytes: int,
    until_ns: int,
    warm_up_s: float,
    is_mined: bool,
    has_full_blocks: bool,
    since_ns: int = 0,
    goes_on: bool = True,
) -> RunningChain:
    """Measure what follows from the table `blocks`, which is all but the waits of transactions.

    Blocks that were proposed before `since_ns` do not count. `goes_on` is False if the chain has stopped, or may have.
    """
    blocks = proposed_since(blocks, since_ns)
    if not final_after(blocks, warm_up_s).any():
        warm_up_s = 0.0
    finality_ns = blocks["finality_ns"].to_numpy()[final_after(blocks, warm_up_s)]
    messages = sum(count for kind, count in messages_by_kind.items() if kind not in KINDS)
    length = _chain_length(blocks)
    skips_first = has_full_blocks or since_ns > 0
    will_catch_up = goes_on and has_room_at_end(blocks)
    return RunningChain(
        warm_up_s=warm_up_s,
        finality_ms=summary(finality_ns / MS),
        transactions_per_s=_throughput(
            blocks, until_ns, is_mined, skips_first=skips_first, will_catch_up=will_catch_up
        ),
        messages_per_block=messages / length if length else None,
        bytes_per_block=sent_bytes / length if length else None,
    )


def _chain_length(blocks: Table) -> int:
    """Count the final blocks and those on their way to finality, without rivals. Return 0 if none is final."""
    final = blocks["final"].to_numpy(zero_copy_only=False)
    if not final.any():
        return 0
    heights, proposed_ns = blocks["height"].to_numpy(), blocks["proposed_ns"].to_numpy()
    above = np.unique(heights[heights > heights[final].max()])
    unordered = (heights == 0) & (proposed_ns >= proposed_ns[final].max())  # a DAG's blocks get heights by commits
    return int(final.sum() + len(above) + unordered.sum())


def has_room_at_end(blocks: Table) -> bool:
    """Return True if the last final block has fewer transactions than an earlier one, and so left none waiting."""
    counts = final_in_order(blocks)["transactions"].to_numpy()
    return bool(len(counts) and counts[-1] < counts.max())


def final_in_order(blocks: Table) -> Table:
    return blocks.filter(blocks["finality_ns"].is_valid()).sort_by("proposed_ns")


def _throughput(
    blocks: Table, until_ns: int, is_mined: bool, *, skips_first: bool, will_catch_up: bool
) -> float | None:
    final = final_in_order(blocks)
    proposed_ns, took_ns, counts = (final[name].to_numpy() for name in ("proposed_ns", "finality_ns", "transactions"))
    if not len(final) or proposed_ns[0] == proposed_ns[-1]:
        return None
    lag_ns = _excused_lag_ns(np.diff(proposed_ns), took_ns, is_mined, will_catch_up=will_catch_up)
    end_ns = max(proposed_ns[-1], until_ns - lag_ns)
    if skips_first:  # it was full at once, or filled during a lead-in, so it stands for no time
        return float(counts[proposed_ns > proposed_ns[0]].sum() / (end_ns - proposed_ns[0]) * SECOND_NS)
    return float(counts.sum() / end_ns * SECOND_NS)


def _excused_lag_ns(gaps_ns: IntArray, took_ns: IntArray, is_mined: bool, *, will_catch_up: bool) -> float:
    """Return how long before the end the last final block may have been proposed, without a stall or a growing queue.

    `gaps_ns` has the times between the proposals of the final blocks, and `took_ns` their times to finality.
    """
    if is_mined:  # both times are random
        return float(took_ns.max() + gaps_ns.max())
    stall_ns = STALL_FACTOR * max(np.median(gaps_ns[gaps_ns > 0]), took_ns.min())
    if not will_catch_up:  # what the last stall has cost is then lost, however long the earlier ones were
        gaps_ns = gaps_ns[gaps_ns <= stall_ns]
    return float(min(took_ns[0], stall_ns) + gaps_ns.max())
