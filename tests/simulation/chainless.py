"""Algorithms without a chain, whose times are known in advance."""

from copy import replace
from typing import Union

from quorbit.consensus.protocols.pbft import Pbft
from quorbit.protocol import (
    BftParameters,
    Broadcast,
    Group,
    Measured,
    Message,
    ProtocolFacts,
    Replica,
    SetTimer,
    Settled,
    Within,
)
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


class Together(Staggered):
    """All replicas report a result, which corrects a first one, and finish at the same instant."""

    def on_start(self, recovered):
        self.emit(SetTimer("done", STEP_NS))

    def on_timer(self, timer):
        self.emit(Measured("result", -1), Measured("result", 10 + self.me))
        self.finish()


class AtOnce(Together):
    def on_start(self, recovered):
        self.on_timer("done")


class InShard(Within[Union[Pbft.messages]], frozen=True, array_like=True, tag=True):  # noqa: UP007
    pass


class Shard(Staggered):
    """Runs PBFT in a group of four, and finishes with its first block."""

    messages = (InShard,)

    def __init__(self, seat):
        super().__init__(seat)
        inner = replace(seat, parameters=Pbft.Parameters())
        self.group = Group(Pbft, range(4), b"shard", inner, lambda *fields: InShard(b"shard", *fields))

    def on_start(self, recovered):
        self.emit(*self.group.start(recovered, self.now_ns))

    def on_message(self, sender, message):
        for effect in self.group.receive(sender, message, self.now_ns):
            self.emit(effect)
            if isinstance(effect, Settled):
                self.finish()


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
