"""The messages of a run's recorded blocks as arrays, for the message diagram and the report's block picker."""

from dataclasses import dataclass
from typing import Final

import numpy as np
import pyarrow.compute as pc
from pyarrow import Table

from quorbit.measure.statistics import MS
from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.report.figures.block_times import block_times, is_mined
from quorbit.report.figures.canvas import evenly_spaced_indices
from quorbit.report.races import Races
lazy from quorbit.result.model import Result

MOST_LINES: Final = 300
"""Maximum number of messages of one kind per block. Above it, only a sample of the senders is drawn."""
MAX_DURATION_FACTOR: Final = 3
"""Longest time shown for a block, as a multiple of the typical time. A replica that was down may commit much later."""


@dataclass(frozen=True, eq=False)
class MessageLog:
    """The recorded messages of a run and the blocks that they belong to, as arrays in order of time.

    Replicas are given as indices into `replicas`. The index `len(replicas)` stands for a proposer that is not in that
    list.
    """

    replicas: IntArray
    """The replicas that are drawn."""
    kinds: tuple[str, ...]
    """Names of the message kinds, in order of first appearance."""
    few: tuple[str, ...]
    """The kinds for which only a sample of the senders is included."""
    rows: IntArray
    """Each block's row in the table `blocks`."""
    unrivalled: IntArray
    """The indices in `rows` of the blocks that are drawn alone, because they are in no race."""
    begin_ms: FloatArray
    """The time of each block's proposal."""
    end_ms: FloatArray
    """The length of time that is shown for each block."""
    held_ms: FloatArray
    """Time from proposal to reception, by block and replica index; infinite for never."""
    final_ms: FloatArray
    """Time from proposal to commit, by block and replica index; infinite for never."""
    sender: IntArray
    """The replica index of each message's sender."""
    target: IntArray
    """The replica index of each message's recipient."""
    kind: IntArray
    """Each message's index in `kinds`."""
    about: IntArray
    """The block that each message concerns, as an index in `rows`, or -1."""
    sent_ms: FloatArray
    """The time at which each message was sent, since the start of the run."""
    travel_ms: FloatArray
    """Each message's travel time; infinite for a lost message."""


def message_log(result: Result) -> MessageLog:
    table = result.messages.filter(pc.not_equal(result.messages["sender"], result.messages["target"])).sort_by(
        "sent_ns"
    )
    rows = np.flatnonzero(result.blocks["recorded"].to_numpy())
    if result.epochs is not None and len(rows):  # a diagram has lanes for one committee only
        voters = result.voters[rows[len(rows) // 2]]
        rows = rows[(result.voters[rows] == voters).all(axis=1)]
        table = table.filter(np.isin(table["sender"].to_numpy(), voters) & np.isin(table["target"].to_numpy(), voters))
    replicas = np.unique(table["target"].to_numpy()).astype(np.int64)
    table = table.filter(~is_relayed(result, table))
    begin_ms, end_ms, held_ms, final_ms = _block_timings(result, rows, replicas)
    kinds = tuple(dict.fromkeys(table["kind"].to_pylist()))
    kind = np.array([kinds.index(name) for name in table["kind"].to_pylist()], dtype=np.int64)
    sent_ms = table["sent_ns"].to_numpy() / MS
    travel_ms = table["due_ns"].to_numpy().astype(np.float64) / MS - sent_ms
    sender = _slots(replicas, table["sender"].to_numpy())
    block = np.nan_to_num(table["block"].to_numpy().astype(np.float64), nan=-1).astype(np.int64)
    about = np.where(np.isin(block, rows), np.searchsorted(rows, block), -1)
    kept = (sender < len(replicas)) | (about >= 0)
    # A message without an arrival time may still be in flight. It is drawn as lost only if it is overdue and the run
    # dropped messages.
    lost, longest_ms = np.isnan(travel_ms), np.nanmax(travel_ms, initial=0.0)
    overdue = sent_ms + longest_ms < result.engine.virtual_s * 1e3
    kept &= ~lost | (overdue & any(result.network.drops.values()))
    few = []
    for number, name in enumerate(kinds):
        share = MOST_LINES * max(1, len(rows)) / max(1, int((kept & (kind == number)).sum()))
        if share < 1:
            some = evenly_spaced_indices(len(replicas), max(2, int(share * len(replicas))))
            kept &= (kind != number) | np.isin(sender, some)
            few.append(name)
    return MessageLog(
        replicas,
        kinds,
        tuple(few),
        rows,
        np.flatnonzero(~Races(result).has_rival[rows]),
        begin_ms,
        end_ms,
        held_ms,
        final_ms,
        sender=sender[kept],
        target=_slots(replicas, table["target"].to_numpy())[kept],
        kind=kind[kept],
        about=about[kept],
        sent_ms=sent_ms[kept],
        travel_ms=np.where(lost, np.inf, travel_ms)[kept],
    )


def is_relayed(result: Result, table: Table) -> BoolArray:
    """Tell for each row of a table of messages whether it belongs to a broadcast that replicas relay.

    Such a row names the origin of the broadcast, which may have sent nothing to that receiver.
    """
    network = result.scenario.network
    method = DISSEMINATIONS[network.dissemination]
    if not method.relayed:
        return np.zeros(len(table), dtype=np.bool_)
    sendings = np.column_stack([table[name].to_numpy() for name in ("sender", "sent_ns", "bytes")])
    _, sending, receivers = np.unique(sendings, axis=0, return_inverse=True, return_counts=True)
    direct_below_bytes = getattr(method.rules and network.rules(method.rules), "whole_below_bytes", 0)
    relayed: BoolArray = (receivers[sending.ravel()] > 1) & (table["bytes"].to_numpy() >= direct_below_bytes)
    return relayed


def ends_on_receipt(result: Result) -> bool:
    """Return True if a diagram shows only how its block spread, because finality comes many blocks later."""
    return is_mined(result) or result.consensus.heads is not None


def _slots(replicas: IntArray, of: IntArray) -> IntArray:
    place = np.searchsorted(replicas, of)
    return np.where(np.isin(of, replicas), place, len(replicas))


def _block_timings(
    result: Result, rows: IntArray, replicas: IntArray
) -> tuple[FloatArray, FloatArray, FloatArray, FloatArray]:
    """Compute the times, in ms, that the message diagram shows for the blocks in these `rows` of `result.blocks`.

    Returns (proposal times, lengths of the time axes, delays until each replica received the block, delays until each
    committed it).
    """
    times = block_times(result)
    proposer = result.blocks["proposer"].to_numpy()[rows]
    slots = np.column_stack((np.tile(replicas, (len(rows), 1)), proposer))
    if result.epochs is not None and len(rows):
        slots = (slots[:, :, None] == result.voters[rows[0]]).argmax(axis=2)  # the seat of each replica
    held_ms, final_ms = (each[rows[:, None], slots] for each in (times.held_ms, times.committed_ms))
    done_ms = held_ms if ends_on_receipt(result) else final_ms
    last_ms = np.where(np.isfinite(done_ms), done_ms, 0.0).max(axis=1, initial=0.0)
    # If no block became final, derive the typical time from the reception times.
    known_ms = last_ms[last_ms > 0] if last_ms.any() else MAX_DURATION_FACTOR * held_ms[np.isfinite(held_ms)]
    typical_ms = float(np.median(known_ms[known_ms > 0])) if known_ms.any() else 1.0
    end_ms = np.where(last_ms > 0, np.minimum(last_ms, MAX_DURATION_FACTOR * typical_ms), typical_ms)
    return times.proposed_ns[rows] / MS, end_ms, held_ms, final_ms
