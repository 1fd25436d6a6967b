"""The faults that the zero-load bound does not know of, so that it is the bound of the intact network."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorbit.network.delivery.faults import NETWORK_FAULTS

if TYPE_CHECKING:
    from quorbit.network.model import NetworkModel
    from quorbit.world.fault_effects import FaultEffect


def bound_ignores(kind: str, behaviour: str | None, *, waits: bool) -> bool:
    """Tell whether a fault of this kind loses or delays messages without changing the bound.

    Routes avoid outages, and the bound follows the routes. Contacts are planned from the orbits alone, so where
    a message `waits` for them, the bound does not know what is out or down either.
    """
    return kind in NETWORK_FAULTS or (waits and behaviour is None)


def ignored_faults(network: NetworkModel, effects: Iterable[FaultEffect]) -> list[str] | None:
    """Name the faults that had an effect on a run and none on its bound; None if there are none."""
    waits = network.contacts is not None
    ignored = [each for each in effects if each.count and bound_ignores(each.kind, each.behaviour, waits=waits)]
    return [each.name for each in ignored] or None
