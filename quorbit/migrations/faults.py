"""Keeps the victims of the faults in a scenario of 1.10.0 or earlier.

A run's scenario names its drawn victims, but a study's do not. Victims and hosts follow from the seed and the geometry,
so they cannot be written out here.
"""

from typing import Any

from quorbit.network.space.link_names import between_replicas, joins_satellites
from quorbit.scenario.merge.layers import table_at, tables_at
from quorbit.scenario.merge.origin import TABLE


def keep_victims(tables: dict[str, Any]) -> None:
    faults = [fault for fault in tables_at(tables, "fault") if not fault.get("of_dish")]
    for fault in faults:
        if fault.get("kind") in ("loss", "slow", "duplicate") and "target" in fault:
            fault["target"] = _without_lasers(fault["target"])
        if fault.get("kind") in ("outage", "blackhole") and "share" in fault:
            fault.setdefault("among", "replicas")
    if len(faults) > 1 and any(map(_has_yet_to_draw, faults)):
        table_at(tables, TABLE)["independent_draws"] = True


def _without_lasers(target: object) -> object:
    """Name the replicas at the ends of lasers, because these faults spared what a laser relays."""
    if isinstance(target, list):
        return [_without_lasers(name) for name in target]
    return between_replicas(target) if isinstance(target, str) and joins_satellites(target) else target


def _has_yet_to_draw(fault: dict[str, Any]) -> bool:
    """Return False also for a fault whose `count` stayed beside the replicas that it has drawn."""
    target, count = fault.get("target"), fault.get("count")
    names_replicas = isinstance(target, list) and all(str(name).startswith("replica/") for name in target)
    is_drawn = isinstance(target, list) and names_replicas and count == len(target)
    return "share" in fault or (count is not None and not is_drawn)
