"""Two patterns of messages that decide nothing, and are simple enough for ns-3 to replay exactly."""

from collections import Counter

from quorbit.protocol import BftParameters, Broadcast, Message, ProtocolFacts, Replica, SetTimer


class Data(Message, frozen=True, array_like=True, tag=True):
    number: int
    size_bytes: int

    @property
    def payload_bytes(self) -> int:
        return self.size_bytes


class Settings(BftParameters, frozen=True, forbid_unknown_fields=True, kw_only=True):
    size_bytes: int = 0
    leaders: int = 1


class Rotation(Replica):
    """The first `leaders` replicas take turns to broadcast a block."""

    facts = ProtocolFacts(name="rotation")
    Parameters = Settings
    messages = (Data,)

    def on_start(self, recovered):
        self.interval_ns = round(self.parameters.block_interval_ms * 1e6)
        if self.me < self.parameters.leaders:
            self.emit(SetTimer("turn", self.me * self.interval_ns))

    def on_timer(self, timer):
        self.emit(Broadcast(Data(self.now_ns // self.interval_ns, self.parameters.size_bytes)))
        self.emit(SetTimer("turn", self.parameters.leaders * self.interval_ns))

    def on_message(self, sender, message):
        pass


class Rounds(Replica):
    """The rounds of a DAG: each replica broadcasts its next block when it has a quorum of the round's blocks."""

    facts = ProtocolFacts(name="rounds")
    Parameters = Settings
    messages = (Data,)

    def on_start(self, recovered):
        self.round, self.senders = -1, Counter()
        self.propose()

    def propose(self):
        self.round += 1
        self.emit(Broadcast(Data(self.round * self.committee.n + self.me, self.parameters.size_bytes)))

    def on_timer(self, timer):
        pass

    def on_message(self, sender, message):
        self.senders[message.number // self.committee.n] += 1
        if self.senders[self.round] >= self.committee.quorum:
            self.propose()
