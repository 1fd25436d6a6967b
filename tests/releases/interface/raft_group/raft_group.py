"""A user's protocol around a `Group` of Raft."""

from typing import Union

from msgspec.structs import replace

from quorbit.consensus.protocols import raft
from quorbit.protocol import Committed, Group, Held, Replica, Settled, Within

NAME = b"everyone"


class InGroup(Within[Union[raft.Raft.messages]], frozen=True, array_like=True, tag=True):
    def proposes(self):
        return self.message.proposes()


class RaftGroup(Replica):
    facts = replace(raft.Raft.facts, name="raft_group", shape=None, final_phase=None)
    Parameters = raft.Raft.Parameters
    messages = (InGroup,)

    def __init__(self, seat):
        super().__init__(seat)
        self.inner = Group(raft.Raft, range(seat.committee.n), NAME, seat, lambda *fields: InGroup(NAME, *fields))

    def on_start(self, recovered):
        self.forward(self.inner.start(recovered, self.now_ns))

    def on_message(self, sender, message):
        self.forward(self.inner.receive(sender, message, self.now_ns))

    def on_timer(self, timer):
        self.forward(self.inner.fire(timer, self.now_ns))

    def forward(self, effects):
        for effect in effects:
            self.emit(effect)
            if isinstance(effect, Settled):
                self.emit(Held(effect.block), Committed(effect.block))
