"""Broadcast dissemination: the choices for `network.dissemination` (unicast, multicast, flood, gossip, shreds)."""

from __future__ import annotations

from quorbit.network.spreading.compact import MORE_DELAYS
from quorbit.network.spreading.dissemination import Dissemination, Flood, Multicast, Unicast
from quorbit.network.spreading.gossip import Gossip
from quorbit.network.spreading.shreds import Shreds

DISSEMINATIONS: dict[str, type[Dissemination]] = {way.name: way for way in (Unicast, Multicast, Flood, Gossip, Shreds)}


def delays_needed(dissemination: str, lacking: bool) -> int:
    """Return the number of one-way delays that Δ must allow for a broadcast. `lacking` is true if receivers of compact
    blocks may have to request missing transactions."""
    return DISSEMINATIONS[dissemination].delays + (MORE_DELAYS if lacking else 0)
