"""RaftVariant: Raft whose leader hands over to the best-placed replica that is up."""

import math
from copy import replace

from quorbit.consensus.protocols.raft import Raft
from quorbit.protocol import Message, Recovered, ReplicaId, Seat, SetTimer


class RaftVariant(Raft):
    # The interval asks for a forecast of the network. For positions and sunlight, see docs/variants.md.
    facts = replace(Raft.facts, name="my_variant", forecast_interval_s=60)

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self.forecast = seat.forecast
        self.heard = {self.me}

    def distance_ns(self, replica: int) -> float:
        """Return the sum of the predicted delays from `replica` to all others."""
        delays_ns = (self.forecast.delay_ns(replica, other, self.now_ns) for other in range(self.committee.n))
        return sum(math.inf if each is None else each for each in delays_ns)

    def on_start(self, recovered: Recovered) -> None:
        super().on_start(recovered)
        self.emit(SetTimer("look", 4 * self.delta_ns))

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        self.heard.add(sender)
        super().on_message(sender, message)

    def on_timer(self, timer: str) -> None:
        if timer != "look":
            super().on_timer(timer)
            return
        if self.leads:
            # A transfer to a replica that is down would stop the chain for a timeout.
            best = min(sorted(self.heard), key=self.distance_ns)
            if self.distance_ns(best) < self.distance_ns(self.me):
                self.transfer_leadership(best)
        self.heard = {self.me}
        self.emit(SetTimer("look", 4 * self.delta_ns))
