"""The slider below the report's message diagram, which selects the block to show."""

import json
from base64 import b64encode
from pathlib import Path
from typing import Any, Final

import numpy as np

from quorbit.report.figures.canvas import FULL_IN, shorten_labels
from quorbit.report.figures.message_diagram import STUB, default_block
from quorbit.report.figures.message_log import MessageLog, message_log
from quorbit.report.globe.packed_columns import LARGEST_CODE, NO_VALUE, PackedColumns
from quorbit.time_units import clock_unit, unit_of
lazy from quorbit.result.model import Result

STEPS: Final = 2_000
"""Resolution of the stored times, in steps per typical block duration. Finer steps would only enlarge the page."""
_HERE: Final = Path(__file__).parent
_SCRIPTS: Final = (_HERE.with_name("globe") / "columns.js", _HERE / "message_picker.js")


def message_picker(result: Result) -> str:
    """Return the HTML of the slider that selects which block the message diagram shows.

    The HTML includes the data of all recorded blocks and the script that redraws the diagram. It is empty if fewer than
    two blocks without a rival were recorded. Without JavaScript the slider stays hidden.
    """
    if not result.recorded.messages:
        return ""
    log = message_log(result)
    if len(log.unrivalled) < 2:
        return ""
    chosen = default_block(result, log)
    position = log.unrivalled.tolist().index(chosen)
    data, packed = _data(result, log, chosen)
    about = json.dumps(data).replace("<", "\\u003c")  # so that it cannot close the script element
    script = "\n".join(file.read_text(encoding="utf-8") for file in _SCRIPTS)
    return (
        f'<p class="picker" id="messages-picker" hidden><label>Another block '
        f'<input type="range" min="0" max="{len(log.unrivalled) - 1}" value="{position}"></label></p>\n'
        f'<script type="application/json" id="messages-data">{about}</script>\n'
        f'<script type="text/plain" id="messages-columns">{packed}</script>\n<script>{{{script}}}</script>'
    )


def _data(result: Result, log: MessageLog, chosen: int) -> tuple[dict[str, Any], str]:
    """Return the data with which the report's JavaScript redraws the message diagram when another block is selected.

    The result is a dictionary of settings, and the message arrays packed in base64. `chosen` is the block that is shown
    first.
    """
    step_ms = float(np.median(log.end_ms)) / STEPS or 1.0
    endpoints = np.array(result.replicas["endpoint"].to_pylist())
    proposer = result.blocks["proposer"].to_numpy()[log.rows]
    names, proposer = np.unique(endpoints[proposer], return_inverse=True)
    columns = PackedColumns()
    columns.add_counts("unrivalled", log.unrivalled)
    columns.add_counts("height", result.blocks["height"].to_numpy()[log.rows])
    columns.add_counts("proposer", proposer)
    columns.add("begin", log.begin_ms)
    columns.add("end", log.end_ms)
    sent = np.rint(log.sent_ms / step_ms).astype(np.int64)
    columns.add_counts("since_last", np.diff(sent, prepend=0))
    for name, times_ms in (("held", log.held_ms[:, :-1]), ("final", log.final_ms[:, :-1]), ("travel", log.travel_ms)):
        steps = np.where(np.isfinite(times_ms), np.minimum(times_ms / step_ms, LARGEST_CODE["u2"]), NO_VALUE["u2"])
        columns.add(name, np.rint(steps).astype("u2"), scale=step_ms, none=NO_VALUE["u2"])
    for name in ("sender", "target", "kind", "about"):
        columns.add_counts(name, getattr(log, name))
    arrived_ms = log.travel_ms[np.isfinite(log.travel_ms)]
    axis, clock = unit_of(log.end_ms[chosen]), clock_unit(result.engine.virtual_s)
    about = {
        "axis_ms": axis.ms,
        "clock": clock,
        "step": step_ms,
        "most": float(log.end_ms[chosen]),
        "stub": STUB,
        "typical": float(np.median(arrived_ms)) if len(arrived_ms) else 0.0,
        "names": names.tolist(),
        "lanes": shorten_labels(endpoints[log.replicas].tolist(), FULL_IN)[0],
        "columns": columns.manifest,
    }
    return about, b64encode(columns.blob()).decode()
