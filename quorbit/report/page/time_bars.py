"""The bars of a run's page that split a time into its causes. A bar needs two parts to show anything."""

from collections.abc import Mapping
from typing import Any, Final

from quorbit.report.answer.limit_sentences import named_limits
from quorbit.report.answer.time_sentences import client_wait_parts
from quorbit.report.page.time_parts import is_always_under_faults, split_finality, split_propagation
from quorbit.scenario.assumptions.limits import FAULTS
lazy from quorbit.result.model import Result

_PARTS: Final = {
    "light": ("route delays", "The lower bound, from all the messages that a block needs in turn."),
    "routes": ("routes and the rest", "What remains without the limit, such as the delays of the routes."),
    "others": ("everything else", "Its causes were not measured."),
}
"""The label and the explanation of each part."""
_STORE_AND_FORWARD_PARTS: Final = {
    "light": ("contacts", "The lower bound, which the times of the contacts set."),
    "others": ("everything else", "Its causes were not measured; messages may have missed contacts."),
    "timeouts": ("faults and timeouts", ""),
}
"""Overrides of `_PARTS` for store-and-forward networks, where a slightly late message may wait hours for a contact."""


def wait_bar(result: Result) -> list[dict[str, Any]]:
    parts = [{"name": name, "called": label, "ms": ms} for name, label, ms in client_wait_parts(result)]
    return parts if len(parts) > 1 else []


def finality_bar(result: Result) -> list[dict[str, Any]]:
    parts = split_finality(result)
    if not parts:
        return []
    words = _PARTS | {"timeouts": (_name_disturbances(result), "")}
    if result.network.storage is not None:
        words = words | _STORE_AND_FORWARD_PARTS
    if is_always_under_faults(result) and FAULTS not in named_limits(result):
        # No undisturbed block shows how much of the rest is theirs.
        words = words | {"others": ("faults and everything else", words["others"][1])}
    if result.timers is not None and 2 * (bound_ms := parts["light"]) > sum(parts.values()):
        # Timers and the lower bound each make over half of the time, so the bound includes the timers.
        wait_ms = min(result.timers.wait_ms, bound_ms)
        parts = {**parts, "light": bound_ms - wait_ms, "timeouts": parts["timeouts"] + wait_ms}
        words = words | {"light": (words["light"][0], ""), "timeouts": ("timers", "")}
    return _labelled(result, parts, words)


def propagation_bar(result: Result) -> list[dict[str, Any]]:
    return _labelled(result, split_propagation(result), _PARTS)


def _labelled(result: Result, parts: Mapping[str, float], words: Mapping[str, tuple[str, str]]) -> list[dict[str, Any]]:
    """Give each part the name of its colour, its label and its explanation. Negligible parts are omitted."""
    looks = {name: {"name": name, "called": called, "meaning": meaning} for name, (called, meaning) in words.items()}
    if limits := named_limits(result):
        called = " and ".join(each.label for each in limits)
        lifted = " and ".join(each.lifted for each in limits)
        looks["limit"] = {"name": limits[0].name, "called": called, "meaning": f"The estimated gain with {lifted}."}
    least_ms = max(0.05, 1e-3 * sum(parts.values()))
    shown = [{**looks[name], "ms": ms} for name, ms in parts.items() if name in looks and ms >= least_ms]
    return shown if len(shown) > 1 else []


def _name_disturbances(result: Result) -> str:
    """Name what has raised the median above that of the undisturbed blocks, among what the run recorded."""
    recorded = {
        "timeouts": result.consensus.view_changes,
        "faults": result.active_faults,
        "lost messages": result.network.drops and result.scenario.network.loss,
    }
    return " and ".join(name for name, count in recorded.items() if count) or "fetching of blocks"
