"""Raft whose leader reports its distance from Frankfurt, and hands over to the nearest replica."""

from msgspec.structs import replace

from quorbit.consensus.protocols.raft import Raft
from quorbit.protocol import Measured, SetTimer

STEP_NS = 500_000_000


class Nearest(Raft):
    facts = replace(Raft.facts, name="nearest", forecast_interval_s=1, forecast_horizon_s=2)

    def __init__(self, seat):
        super().__init__(seat)
        self.forecast = seat.forecast

    def distance_km(self, replica):
        return self.forecast.distance_km(replica, "Frankfurt", self.now_ns + 2 * STEP_NS)

    def on_start(self, recovered):
        super().on_start(recovered)
        self.emit(SetTimer("look", STEP_NS))

    def on_timer(self, timer):
        if timer != "look":
            super().on_timer(timer)
            return
        self.emit(SetTimer("look", STEP_NS))
        self.emit(Measured("sunlit", float(self.forecast.sunlit(self.me))))
        self.emit(Measured(name="radius_km", value=sum(each**2 for each in self.forecast.position_km(self.me)) ** 0.5))
        if self.leads:
            self.emit(Measured("distance_km", self.distance_km(self.me)))
            self.transfer_leadership(min(range(self.committee.n), key=self.distance_km))
