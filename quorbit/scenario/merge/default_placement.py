"""Chooses the `select` of the host groups and followers that do not say which endpoints they have."""

from collections.abc import Mapping
from typing import Any

from quorbit.scenario.merge.layers import list_groups
from quorbit.scenario.name_lookup import GROUND, LABORATORY, TERRESTRIAL


def fill_in_placement(tables: Mapping[str, Any]) -> None:
    """Let a count of satellites be drawn, and also one of stations once an earlier group is on them.

    Even steps through a shell fall in with its planes, which no repetition averages out. Among stations, they would
    give all groups the same ones.
    """
    earlier = []
    for _, group in list_groups(tables):
        on = group.get("on")
        is_drawn = on in earlier if on in (GROUND, TERRESTRIAL) else on != LABORATORY
        if "cities" not in group:  # an invalid one has stayed, and is reported
            group.setdefault("select", "stratified" if is_drawn and "count" in group else "spread")
        earlier.append(on)
