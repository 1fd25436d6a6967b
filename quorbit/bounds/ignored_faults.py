"""The faults that the zero-load bound does not know of, so that it is the bound of the intact network."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorbit.network.delivery.faults import NETWORK_FAULTS

if TYPE_CHECKING:
    from quorbit.scenario import Scenario
    from quorbit.world.fault_effects import FaultEffect


def bound_ignores(scenario: Scenario, kind: str, behaviour: str | None) -> bool:
    """Tell whether a fault of this kind loses or delays messages without changing the bound.

    Routes avoid outages, and the bound follows the routes. Contacts are planned from the orbits alone, so where
    messages wait for them, the bound does not know what is out or down either.
    """
    return kind in NETWORK_FAULTS or (scenario.network.store_and_forward and behaviour is None)


def ignored_faults(scenario: Scenario, effects: Iterable[FaultEffect]) -> list[str] | None:
    """Name the faults that had an effect on a run and none on its bound; None if there are none."""
    return [each.name for each in effects if each.count and bound_ignores(scenario, each.kind, each.behaviour)] or None
