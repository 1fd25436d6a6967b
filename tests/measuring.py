"""Protocols that report values, for tests."""

from quorbit import simulate
from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.protocol import Measured, SetTimer
from tests.ideal import make_scenario

MS = 1_000_000
LABORATORY = {
    "duration_s": 0.5,
    "consensus": {"protocol": "hotstuff", "delta_ms": 40},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 10},
    "compute": {"signatures": "modelled"},
}


class Talking:
    """A mixin that reports a value before each effect."""

    def emit(self, *effects):
        for effect in effects:
            super().emit(Measured("me", self.me), effect)


class Talkative(Talking, HotStuff):
    def on_message(self, sender, message):
        super().on_message(sender, message)
        self.emit(Measured("own message", sender == self.me))


class TalkativePbft(Talking, Pbft):
    pass


def ticking(values_at):
    """Return a protocol that reports the dictionary `values_at(replica, time in ms)` at each start and every 100 ms."""

    class Ticking(HotStuff):
        def on_start(self, recovered):
            super().on_start(recovered)
            self.on_timer("tick")

        def on_timer(self, timer):
            if timer != "tick":
                return super().on_timer(timer)
            values = values_at(self.me, self.now_ns // MS)
            return self.emit(*(Measured(*each) for each in values.items()), SetTimer("tick", 100 * MS))

    return Ticking


def run_ticking(values_at, **tables):
    free = {"compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0}, "duration_s": 0.45}
    return simulate(make_scenario({**LABORATORY, **free, **tables}), protocol=ticking(values_at))
