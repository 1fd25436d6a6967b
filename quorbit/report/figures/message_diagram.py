"""Space-time diagram of one block's messages: a lane per replica, and a line from each send to its arrival."""

from typing import Final

import numpy as np
from matplotlib.figure import Figure
lazy from matplotlib.axes import Axes

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.report.figures.canvas import (
    FINAL,
    FULL_IN,
    HELD,
    INK,
    LOST,
    OTHER,
    VOTE,
    add_legend,
    segments,
    set_axes_title,
    styled,
)  # fmt: skip
from quorbit.report.figures.lanes import MOST_NAMED, dot_size, new_lanes, set_time_axis
from quorbit.report.figures.message_log import MessageLog, ends_on_receipt, message_log
from quorbit.report.figures.race_diagram import race, race_summary
from quorbit.report.number_format import time_text
from quorbit.report.races import Races
from quorbit.time_units import TimeUnit, clock_unit, unit_of
lazy from quorbit.result.model import Result

KIND_COLOURS: Final = (HELD, VOTE, OTHER, INK)
"""Colours of the message kinds, in order of first appearance. All further kinds share the last colour."""
STUB: Final = 0.3
"""Fraction of a lost message's line that is drawn."""


@styled
def messages(result: Result, width_in: float = FULL_IN, block: int | None = None) -> Figure:
    """Draw a space-time diagram of the messages that replicas exchanged for one block.

    `block` is a row number in `result.blocks`. By default a representative block is chosen. A mined block with rivals
    is drawn with them, as a race. Raises ValueError if the messages of any other block were not recorded.
    """
    if block is not None and Races(result).has_rival[block]:
        return race(result, width_in, block)
    log = message_log(result)
    if block is None and not len(log.unrivalled):
        return race(result, width_in)
    chosen = default_block(result, log) if block is None else _find_recorded_block(result, log, block)
    lanes = len(log.replicas)
    place, unit = lane_order(log, chosen), unit_of(log.end_ms[chosen])
    endpoints = result.replicas["endpoint"].take(log.replicas).to_pylist()
    names = dict(zip(place[:-1].tolist(), endpoints, strict=True))
    figure, axes = new_lanes(width_in, lanes, names if lanes <= MOST_NAMED else {})
    _draw_messages(axes, log, chosen, place, unit)
    _draw_states(axes, log, chosen, place, unit, dot_size(figure, lanes))
    set_time_axis(axes, log.end_ms[chosen], "proposal")
    set_axes_title(axes, block_title(result, log, chosen), from_edge=True, gid="title")
    _legend(axes, log)
    return figure


def has_lines(result: Result) -> bool:
    """Return True if a block without a rival was recorded, and any message can be drawn."""
    log = message_log(result)
    return len(log.unrivalled) > 0 and len(log.sender) > 0


def default_block(result: Result, log: MessageLog) -> int:
    """Return the index in `log` of the unrivalled block with the median latency, or the slowest if the run failed."""
    took_ms = log.end_ms if ends_on_receipt(result) else _median_ms(log)
    done = log.unrivalled[np.isfinite(took_ms[log.unrivalled])]
    if not len(done):
        return int(log.unrivalled[0])
    if not result.ok:
        return int(done[took_ms[done].argmax()])
    after_lead_in = done[log.begin_ms[done] >= 1e3 * (result.engine.lead_in_s or 0.0)]
    done = after_lead_in if len(after_lead_in) else done
    return int(done[np.argsort(took_ms[done], kind="stable")[(len(done) - 1) // 2]])


def _median_ms(log: MessageLog) -> FloatArray:
    return np.sort(log.final_ms[:, :-1], axis=1)[:, (len(log.replicas) - 1) // 2]


def _find_recorded_block(result: Result, log: MessageLog, row: int) -> int:
    found = np.flatnonzero(log.rows == row)
    if not len(found):
        heights = result.blocks["height"].to_numpy()
        kept = ", ".join(str(height) for height in heights[log.rows[:8]])
        raise ValueError(
            f"the messages of block {heights[row]} were not kept; those of {len(log.rows)} blocks were, such as {kept}"
        )
    return int(found[0])


def lane_order(log: MessageLog, chosen: int) -> IntArray:
    """Return the row of the message diagram in which to draw each replica of `log.replicas`. Row 0 is the top.

    Replicas are sorted by when they received the block with the index `chosen`.
    """
    # The result ends with an extra entry, for a proposer that is not in `log.replicas`. It stays 0.
    place = np.zeros(len(log.replicas) + 1, dtype=np.int64)
    place[np.argsort(log.held_ms[chosen, :-1], kind="stable")] = np.arange(len(log.replicas))
    return place


def block_title(result: Result, log: MessageLog, chosen: int) -> str:
    """Return the diagram's title: the block's height, its proposer and the time of its proposal."""
    row = int(log.rows[chosen])
    proposer = result.replicas["endpoint"][result.blocks["proposer"][row].as_py()]
    clock = clock_unit(result.engine.virtual_s)
    at = f"{log.begin_ms[chosen] / clock.ms:,.2f} {clock.name}"
    return f"Block {result.blocks['height'][row]} from {proposer} at {at}"


def _draw_messages(axes: Axes, log: MessageLog, chosen: int, place: IntArray, unit: TimeUnit) -> None:
    """Draw a line for each message. Messages about other blocks, which may help finalise this block, are faint."""
    begin_ms, end_ms = log.begin_ms[chosen], log.end_ms[chosen]
    within = (log.sent_ms >= begin_ms) & (log.sent_ms <= begin_ms + end_ms)
    within &= (log.sender < len(log.replicas)) | (log.about == chosen)
    lost = np.isinf(log.travel_ms)
    own = log.about == chosen
    for number_ in range(len(log.kinds)):
        colour = KIND_COLOURS[min(number_, len(KIND_COLOURS) - 1)]
        for shown, name, alpha in ((~own, "others", 0.22), (own, "own", 1.0)):
            x, y = _lines(log, within & ~lost & shown & (log.kind == number_), place, begin_ms)
            axes.plot(
                x / unit.ms, y, color=colour, lw=0.6, alpha=alpha, zorder=3 - 0.1 * number_, gid=f"{name}{number_}"
            )
    x, y = _lines(log, within & lost, place, begin_ms)
    axes.plot(x / unit.ms, y, color=LOST, lw=1.2, gid="lost")


def _lines(log: MessageLog, shown: BoolArray, place: IntArray, begin_ms: float) -> tuple[FloatArray, FloatArray]:
    sent_ms, travel_ms = log.sent_ms[shown] - begin_ms, log.travel_ms[shown]
    source, target = place[log.sender[shown]].astype(np.float64), place[log.target[shown]]
    lost = np.isinf(travel_ms)
    arrived_ms = log.travel_ms[np.isfinite(log.travel_ms)]
    typical_ms = float(np.median(arrived_ms)) if len(arrived_ms) else 0.0
    reach = np.where(lost, STUB, 1.0)
    travel_ms = np.where(lost, typical_ms, travel_ms)
    ends = sent_ms, source, sent_ms + reach * travel_ms, source + reach * (target - source)
    # Prepend an invisible segment so that the line always exists: the block picker may need it for another block.
    return segments(*(np.append(0.0, each) for each in ends))


def _draw_states(axes: Axes, log: MessageLog, chosen: int, place: IntArray, unit: TimeUnit, size: float) -> None:
    """Draw a dot where each replica received the block, and a square where it committed the block."""
    for times_ms, marker, colour, name in ((log.held_ms, "o", HELD, "held"), (log.final_ms, "s", FINAL, "final")):
        at_ms = times_ms[chosen, :-1]
        there = at_ms <= log.end_ms[chosen]
        # Append an invisible point outside the axes so that the SVG element always exists for the block picker.
        x, y = np.append(at_ms[there], 1.035 * log.end_ms[chosen]), np.append(place[:-1][there], 0)
        axes.plot(x / unit.ms, y, marker, color=colour, ms=size, mew=0, zorder=4, gid=f"dots-{name}")


def _legend(axes: Axes, log: MessageLog) -> None:
    """Add the legend of the message kinds and markers. Faint lines are explained in the caption instead."""
    lines = {line.get_gid(): line for line in axes.get_lines()}
    entries = {name: lines[f"own{number_}"] for number_, name in enumerate(log.kinds[: len(KIND_COLOURS)])}
    if np.isinf(log.travel_ms).any():
        entries["lost"] = lines["lost"]
    entries["received"] = lines["dots-held"]
    if (log.final_ms <= log.end_ms[:, None]).any():
        entries["committed"] = lines["dots-final"]
    legend = add_legend(axes, {name.replace("_", "-"): mark for name, mark in entries.items()})
    for line in legend.get_lines():
        line.set(alpha=1.0, linewidth=1.4)


def messages_summary(result: Result) -> str:
    log = message_log(result)
    if not len(log.unrivalled):
        return race_summary(result)
    chosen = default_block(result, log)
    held_ms, final_ms = (each[chosen, :-1][np.isfinite(each[chosen, :-1])] for each in (log.held_ms, log.final_ms))
    title = block_title(result, log, chosen)
    within = time_text(float(held_ms.max(initial=0.0)))
    held = f"{len(held_ms)} of the {len(log.replicas)} replicas shown received it within {within}"
    final = f"; {len(final_ms)} committed it within {time_text(float(final_ms.max()))}" if len(final_ms) else ""
    kinds = " and ".join(kind.replace("_", "-") for kind in log.few)
    some = f" For {kinds} messages, only a sample of the senders is drawn." if kinds else ""
    return f"{title}: {held}{final}.{some}"
