"""Identifies the faults that the lower bound on finality ignores. The bound is computed as if they did not happen."""

from collections.abc import Iterable

from quorbit.network.delivery.faults import NETWORK_FAULTS
lazy from quorbit.network.model import NetworkModel
lazy from quorbit.world.fault_effects import FaultEffect


def bound_ignores(kind: str, behaviour: str | None, *, waits: bool) -> bool:
    """Return True if the lower bound on finality ignores this kind of fault, although the fault can delay messages.

    Network faults, such as partitions and message loss, are always ignored. Outages and crashes are ignored only in a
    store-and-forward network, which `waits=True` indicates.
    """
    # The bound of a store-and-forward network uses a link schedule that is computed from the orbits alone.
    return kind in NETWORK_FAULTS or (waits and behaviour is None)


def ignored_faults(network: NetworkModel, effects: Iterable[FaultEffect]) -> list[str] | None:
    """Return the names of the faults that affected a run but that the bound does not model, or None."""
    waits = network.contacts is not None
    ignored = [each for each in effects if each.count and bound_ignores(each.kind, each.behaviour, waits=waits)]
    return [each.name for each in ignored] or None
