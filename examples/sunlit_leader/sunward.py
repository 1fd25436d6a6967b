"""Sunward: Raft whose leader hands over before it enters the Earth's shadow."""

from collections.abc import Callable
from copy import replace

from quorbit.consensus.protocols.raft import Raft
from quorbit.protocol import Committee, Forecast, Recovered, Seat, SetTimer

STEP_NS = 20 * 10**9
STEPS = 60


class Sunward(Raft):
    facts = replace(Raft.facts, name="sunward", forecast_interval_s=20, forecast_horizon_s=20 * STEPS)

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self.forecast = seat.forecast

    @classmethod
    def choose_leaders(cls, committee: Committee, forecast: Forecast, parameters: object) -> Callable[[int], int]:
        """Begin with a sunlit leader, if there is one."""
        sunlit = [each for each in range(committee.n) if forecast.sunlit(each, 0)] or range(committee.n)
        return lambda turn: sunlit[turn % len(sunlit)]

    def sunlit_steps(self, replica: int) -> int:
        """Count the steps until `replica` is in shadow. Begin a minute ago, so that it has had time to catch up."""
        for step in range(-3, STEPS):
            if not self.forecast.sunlit(replica, self.now_ns + step * STEP_NS):
                return step
        return STEPS

    def on_start(self, recovered: Recovered) -> None:
        super().on_start(recovered)
        self.emit(SetTimer("look", self.delta_ns))

    def on_timer(self, timer: str) -> None:
        if timer != "look":
            super().on_timer(timer)
            return
        self.emit(SetTimer("look", STEP_NS))
        if self.leads and not self.forecast.sunlit(self.me, self.now_ns + 3 * STEP_NS):
            self.transfer_leadership(max(range(self.committee.n), key=self.sunlit_steps))
