"""The manual's protocol: shards of four replicas, each a `Group` of PBFT."""

from dataclasses import replace
from typing import Union

from quorbit.consensus.protocols.pbft import Pbft
from quorbit.protocol import BftParameters, Group, ProtocolFacts, Replica, Within

INNER = Pbft


class Said(Within[Union[INNER.messages]], frozen=True, array_like=True, tag=True):
    """A message within a shard."""


class Shards(Replica):
    facts = ProtocolFacts(name="shards")
    Parameters = BftParameters
    messages = (Said,)

    def __init__(self, seat):
        super().__init__(seat)
        first = seat.me - seat.me % 4
        name = b"shard %d" % (first // 4)
        inner = replace(seat, parameters=INNER.Parameters())
        self.group = Group(INNER, range(first, first + 4), name, inner, lambda *fields: Said(name, *fields))

    def on_start(self, recovered):
        self.emit(*self.group.start(recovered, self.now_ns))

    def on_message(self, sender, message):
        self.emit(*self.group.receive(sender, message, self.now_ns))

    def on_timer(self, timer):
        self.emit(*self.group.fire(timer, self.now_ns))
