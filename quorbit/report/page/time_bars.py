"""The bars of a run's page that split a block's time into its causes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from quorbit.report.stored_report_parts import finality_parts_ms, propagation_parts_ms
from quorbit.scenario.assumptions.limits import LIMITS

if TYPE_CHECKING:
    from quorbit.result.model import Result

_PARTS: Final = {
    "light": ("propagation delay", "The lower bound, which the lengths of the routes set."),
    "routes": ("routes and the rest", "What remains without the other parts, such as the propagation delay."),
    **{name: (limit.label, f"The time saved with {limit.lifted}.") for name, limit in LIMITS.items()},
    "transport": ("transport", "The time saved without TCP or QUIC."),
    "others": ("everything else", "Its causes were not measured."),
    # Only in the notes that releases up to 1.6.0 stored with a user's protocol.
    "transmission": ("transmission", "The time saved with unlimited link rates."),
    "queues": ("queues", "The part of the links' time that messages waited for each other."),
    "gossip": ("gossip's timers", "The time saved without sleeps and flushes."),
}
"""The label and the explanation of each part."""
_STORE_AND_FORWARD_PARTS: Final = {
    "light": ("contacts", "The lower bound, which the times of the contacts set."),
    "others": ("everything else", "Its causes were not measured; messages may have missed contacts."),
    "timeouts": ("faults and timeouts", ""),
}
"""Overrides of `_PARTS` for store-and-forward networks, where a slightly late message may wait hours for a contact."""


def finality_bar(result: Result) -> list[dict[str, Any]]:
    parts = finality_parts_ms(result)
    words = _PARTS | {"timeouts": (_name_disturbances(result), "")}
    if result.network.storage is not None:
        words = words | _STORE_AND_FORWARD_PARTS
    if result.timers is not None and 2 * (bound_ms := parts.get("light", 0.0)) > sum(parts.values()):
        # Timers and the lower bound each make over half of the time, so the bound includes the timers.
        wait_ms = min(result.timers.wait_ms, bound_ms)
        parts = {**parts, "light": bound_ms - wait_ms, "timeouts": parts.get("timeouts", 0.0) + wait_ms}
        words = words | {"light": (words["light"][0], ""), "timeouts": ("timers", "")}
    return _labelled(parts, words)


def propagation_bar(result: Result) -> list[dict[str, Any]]:
    return _labelled(propagation_parts_ms(result), _PARTS)


def _labelled(parts: Mapping[str, float], words: Mapping[str, tuple[str, str]]) -> list[dict[str, Any]]:
    """Give each part its label and its explanation. Negligible parts are omitted."""
    return [
        {"name": name, "called": words[name][0], "meaning": words[name][1], "ms": ms}
        for name, ms in sorted(parts.items(), key=lambda part: part[0] == "others")
        if name in words and ms >= max(0.05, 1e-3 * sum(parts.values()))
    ]


def _name_disturbances(result: Result) -> str:
    """Name what has raised the median above that of the undisturbed blocks, among what the run recorded."""
    recorded = {
        "timeouts": result.consensus.view_changes,
        "faults": result.active_faults,
        "lost messages": result.network.drops and result.scenario.network.loss,
    }
    return " and ".join(name for name, count in recorded.items() if count) or "fetching of blocks"
