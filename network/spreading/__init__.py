"""Broadcast dissemination: the choices for `network.dissemination` (unicast, multicast, flood, gossip, shreds)."""

from quorbit.network.spreading.compact import MORE_DELAYS
from quorbit.network.spreading.dissemination import Dissemination, Flood, Multicast, Unicast
from quorbit.network.spreading.gossip import Gossip
from quorbit.network.spreading.shreds import Shreds

DISSEMINATIONS: dict[str, type[Dissemination]] = {way.name: way for way in (Unicast, Multicast, Flood, Gossip, Shreds)}


def delays_needed(dissemination: str, lacking: bool) -> int:
    """Return the worst-case duration of a broadcast, as a multiple of the one-way network delay.

    `dissemination` names the broadcast method, such as "gossip". Set `lacking` to add a round trip in which receivers
    of a block request missing transactions.
    """
    # A protocol's bound Δ on message delay must allow for all of these delays.
    return DISSEMINATIONS[dissemination].delays + (MORE_DELAYS if lacking else 0)
