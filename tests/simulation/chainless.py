"""Algorithms without a chain, whose times are known in advance."""

from quorbit.protocol import BftParameters, Broadcast, Measured, Message, ProtocolFacts, Replica, SetTimer
from quorbit.scenario import make_scenario

STEP_NS = 100_000_000


class Hello(Message, frozen=True, array_like=True, tag=True):
    pass


class Staggered(Replica):
    """Replica i finishes 100 (i + 1) ms after each of its starts."""

    facts = ProtocolFacts(name="staggered", chainless=True)
    Parameters = BftParameters
    messages = (Hello,)

    def on_start(self, recovered):
        self.emit(Broadcast(Hello()), Measured("number", self.me), SetTimer("done", (self.me + 1) * STEP_NS))

    def on_message(self, sender, message):
        pass

    def on_timer(self, timer):
        self.finish()


class Chatty(Staggered):
    """Goes on sending after it has finished."""

    def on_timer(self, timer):
        self.finish()
        self.emit(Broadcast(Hello()), SetTimer("again", 70_000_000))


class Endless(Staggered):
    def on_timer(self, timer):
        self.emit(Measured("number", self.now_ns // (100 * STEP_NS)), SetTimer("again", 100 * STEP_NS))


def tables(protocol="Staggered", n=4, **more):
    return {
        "consensus": {"protocol": f"{__name__}:{protocol}"},
        "network": {"model": "fixed", "delay_ms": 20},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "committee": [{"on": "laboratory", "count": n}],
        **more,
    }


def scenario(protocol="Staggered", n=4, **more):
    return make_scenario(tables(protocol, n, **more))


def crash(replica, *window_s):
    return {"kind": "crash", "target": f"replica/{replica}", "window_s": list(window_s)}
