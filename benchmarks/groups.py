"""The CPU time of a message in a `Group`, relative to the same message without one.

`python -m benchmarks.groups` runs PBFT among some satellites, alone and as a group of all of them, in turn.
"""

import time
from typing import Union

from quorbit import make_scenario, simulate
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.protocol import Group, ProtocolFacts, Replica, Within
from quorbit.world.build import build_world

DURATIONS_S = {10: 10, 20: 5, 60: 2}
"""By the number of replicas. From 100 on, votes outside a group are no events, so their cost cannot be compared."""
PAIRS = 3


class Said(Within[Union[Pbft.messages]], frozen=True, array_like=True, tag=True):  # noqa: UP007
    pass


class Grouped(Replica):
    facts = ProtocolFacts(name="grouped")
    Parameters = Pbft.Parameters
    messages = (Said,)

    def __init__(self, seat):
        super().__init__(seat)
        self.group = Group(Pbft, range(seat.committee.n), b"all", seat, lambda *fields: Said(b"all", *fields))

    def on_start(self, recovered):
        self.emit(*self.group.start(recovered, self.now_ns))

    def on_message(self, sender, message):
        self.emit(*self.group.receive(sender, message, self.now_ns))

    def on_timer(self, timer):
        self.emit(*self.group.fire(timer, self.now_ns))


def world_of(model, n):
    tables = {
        "duration_s": DURATIONS_S[n],
        "shell": [{"planes": 24, "satellites_per_plane": 10, "altitude_km": 1000, "inclination_deg": 55}],
        "network": {"model": model},
        "consensus": {"protocol": "pbft"},
        "compute": {"signatures": "modelled"},
        "workload": {"transactions_per_s": 100},
        "committee": [{"on": "orbit", "select": "first", "count": n}],
    }
    return build_world(make_scenario(tables))


def message_us(world, protocol):
    began_s = time.process_time()
    result = simulate(world.scenario, sky=world, protocol=protocol)
    return (time.process_time() - began_s) / result.network.messages * 1e6


def main():
    print(f"{'model':10}{'replicas':>8}{'alone, µs':>12}{'in a group, µs':>16}{'ratio':>8}")
    for model in ("full", "latency"):
        for n in DURATIONS_S:
            world = world_of(model, n)
            pairs = [(message_us(world, Pbft), message_us(world, Grouped)) for _ in range(PAIRS)]
            alone, grouped = map(min, zip(*pairs, strict=True))
            print(f"{model:10}{n:8}{alone:12.0f}{grouped:16.0f}{grouped / alone:8.1f}", flush=True)


if __name__ == "__main__":
    main()
