"""Chooses the `select` of the host groups and followers that have a `count`, but do not say which endpoints."""

from collections.abc import Mapping
from typing import Any

from quorbit.scenario.merge.layers import list_groups
from quorbit.scenario.name_lookup import GROUND, LABORATORY, TERRESTRIAL


def fill_in_placement(tables: Mapping[str, Any]) -> None:
    """Let satellites be drawn, and also stations once an earlier group is on them.

    Even steps through a shell fall in with its planes, which no repetition averages out. Among stations, they would
    give all groups the same ones.
    """
    earlier = []
    for _, group in list_groups(tables):
        on = group.get("on")
        is_drawn = on in earlier if on in (GROUND, TERRESTRIAL) else on != LABORATORY
        if is_drawn and "count" in group:
            group.setdefault("select", "stratified")
        earlier.append(on)
