"""Lets gossip pass on the proposals that a Byzantine replica sends to single receivers.

An attack splits a broadcast into single messages, which gossip would not touch. But a real peer cannot tell the two
apart, and passes on every new block.
"""

from collections.abc import Sequence
from typing import Final

from quorbit.consensus.groups import Within
from quorbit.network.arrays import IntArray
from quorbit.network.bus import Bus, Multicasts
from quorbit.network.cache import Cache
from quorbit.network.spreading.dissemination import Dissemination
from quorbit.network.spreading.gossip import Gossip, Rumour
from quorbit.node.keys import fingerprint
from quorbit.node.wire import Envelope, encode
lazy from quorbit.consensus.byzantine import Adversary
lazy from quorbit.node.host import Host
lazy from quorbit.node.run_config import RunConfig

_REMEMBERED: Final = 1024
"""Number of an attacker's recent proposals that its peers recognise. An older one would spread again."""


def attach_host(host: Host, bus: Bus[Envelope], dissemination: Dissemination | None, config: RunConfig) -> None:
    """Connect `host` to `bus`, through an `AttackerBus` if gossip must pass on its proposals."""
    assert isinstance(bus, Multicasts), "the buses of both engines are"
    # Between planes, honest proposals are not gossiped either. A schedule of twins dictates who hears whom.
    scheduled = config.scheduled
    is_gossiped = not config.committee.planes and (scheduled is None or host.me not in scheduled.replicas)
    if isinstance(dissemination, Gossip) and is_gossiped and host.me in config.faulty:
        host.attach(AttackerBus(bus, dissemination, config.adversaries))
    else:
        host.attach(bus, bus)


class AttackerBus:
    """The bus of one Byzantine host under gossip. All copies of one of its proposals are one rumour."""

    def __init__(self, bus: Bus[Envelope], gossip: Gossip, adversaries: Sequence[Adversary]) -> None:
        self._bus, self._gossip, self._adversaries = bus, gossip, adversaries
        self._rumours: Cache[bytes, Rumour | None] = Cache(limit=_REMEMBERED)
        """By the proposal's fingerprint; None if it was broadcast, so that gossip has spread it already."""

    def broadcast(self, source: int, size_bytes: int, parcel: Envelope, now_ns: int) -> IntArray:
        if (name := _proposal_name(parcel)) is not None:
            self._rumours.put(name, None)
        return self._bus.broadcast(source, size_bytes, parcel, now_ns)

    def send(self, source: int, target: int, size_bytes: int, parcel: Envelope, now_ns: int) -> IntArray:
        name = _proposal_name(parcel)
        if name is not None and self._keeps_secrets(target, now_ns):
            name = None
        if name is not None and name not in self._rumours:
            self._rumours.put(name, self._gossip.begin(source, parcel, size_bytes))
        if name is None or (rumour := self._rumours[name]) is None:
            return self._bus.send(source, target, size_bytes, parcel, now_ns)
        return self._gossip.hand(source, target, rumour.with_parcel(parcel), now_ns)

    def _keeps_secrets(self, replica: int, now_ns: int) -> bool:
        """Attackers with different faults may collude too. Outside its fault's window, a replica acts honestly."""
        return any(each.active(now_ns) and replica in each.replicas for each in self._adversaries)


def _proposal_name(envelope: Envelope) -> bytes | None:
    """Return a name for the message if it is a proposal of a kind that gossip spreads, which a group's is not."""
    message = envelope.message
    return None if message.proposes() is None or isinstance(message, Within) else fingerprint(encode(message))
