"""Identifies the faults that the zero-load bound does not model. With such faults, the bound is that of the intact
network."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorbit.network.delivery.faults import NETWORK_FAULTS

if TYPE_CHECKING:
    from quorbit.network.model import NetworkModel
    from quorbit.world.fault_effects import FaultEffect


def bound_ignores(kind: str, behaviour: str | None, *, waits: bool) -> bool:
    """Return True if a fault of this kind loses or delays messages without changing the bound.

    Routes avoid outages, and the bound follows the routes. Contacts, however, are planned from the orbits alone. If
    messages wait for contacts (`waits`), the bound therefore ignores outages and crashes too.
    """
    return kind in NETWORK_FAULTS or (waits and behaviour is None)


def ignored_faults(network: NetworkModel, effects: Iterable[FaultEffect]) -> list[str] | None:
    """Name the faults that had an effect on a run and none on its bound; None if there are none."""
    waits = network.contacts is not None
    ignored = [each for each in effects if each.count and bound_ignores(each.kind, each.behaviour, waits=waits)]
    return [each.name for each in ignored] or None
