"""Benchmarks of the link model with queues: floods, hop-by-hop forwarding, and a long run of mining satellites."""

import gc
import random
import time

import numpy as np

from benchmarks.engine import peak_mib, run_command
from quorbit.network.arrays import SECOND_NS
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.channel import Entrance
from quorbit.network.delivery.forwarding import HopByHop
from quorbit.network.delivery.link_table import LinkTable
from quorbit.network.delivery.queued_links import Fabric
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.network.spreading.dissemination import Flood, Medium
from quorbit.scenario import make_scenario
from quorbit.world.build import build_world

SHELL = {
    "name": "s1",
    "planes": 72,
    "satellites_per_plane": 22,
    "phasing": 1,
    "altitude_km": 550,
    "inclination_deg": 53.0,
}
MINING = """
duration_s = 600
[consensus]
protocol = "longest_chain"
parameters = { block_interval_s = 2.0 }
[[committee]]
on = "s1"
select = "all"
[[shell]]
name = "s1"
planes = 72
satellites_per_plane = 22
phasing = 1
altitude_km = 550
inclination_deg = 53.0
[network]
model = "links"
dissemination = "flood"
[workload]
transactions_per_s = 2000
block_max_bytes = 1_000_000
"""
_FLOODS = 20
_MESSAGES = 20_000
_MESSAGE_BYTES = 4_000
_SECONDS = 2
_PASSES = 3
"""The number of repetitions, of which the fastest counts, since other load on the machine only adds time."""


def measure() -> dict[str, float]:
    """Measure the link model's figures, and return them by their keys in `figures.FIGURES`."""
    began_s = time.process_time()
    plan = _plan()
    ready_s = time.process_time() - began_s
    mining, mining_s = run_command(MINING)
    return {
        "flood": _flood_s(plan),
        "crossings": max(_crossings_per_s(plan) for _ in range(_PASSES)),
        "mining-start": ready_s,
        "mining": mining_s,
        "mining-memory": peak_mib(mining),
    }


def _plan() -> OrbitDelays:
    """Build the delay model with a replica on every satellite of Starlink's first shell. Links have 1 Gbit/s, so that
    queues form."""
    tables = {
        "committee": [{"on": "s1", "select": "all"}],
        "shell": [SHELL],
        "network": {"model": "links", "isl_rate_gbps": 1.0},
    }
    plan = build_world(make_scenario(tables)).delays
    assert isinstance(plan, OrbitDelays)
    return plan


def _flood_s(plan: OrbitDelays) -> float:
    """Return the CPU seconds to flood an empty message to all satellites, as the fastest of several floods."""
    clock = VirtualClock()
    count, reached = len(plan.endpoints), [0]

    def receive(parcel: object, now_ns: int) -> None:
        reached[0] += 1

    fabric = Fabric(clock, plan, 0)
    flood = Flood(Medium(clock, HopByHop(fabric, Entrance()), [receive] * count, links=(fabric, Entrance())))
    best_s = float("inf")
    gc.disable()
    for source in range(_FLOODS):
        began_s = time.process_time()
        others = np.delete(np.arange(count), source)
        flood.spread(source, others, 0, None, clock.now_ns)
        clock.run(clock.now_ns + SECOND_NS, 10**9)
        best_s = min(best_s, time.process_time() - began_s)
    gc.enable()
    assert reached[0] == _FLOODS * (count - 1)
    return best_s


def _crossings_per_s(plan: OrbitDelays) -> float:
    """Return the link crossings simulated per CPU-second, for messages between random pairs with some queueing."""
    clock, rng = VirtualClock(), random.Random(1)
    fabric = Fabric(clock, plan, 0, mtu_bytes=9_000)
    count = len(plan.endpoints)
    receivers = [lambda parcel, now_ns: None] * count

    def send(_: object, now_ns: int) -> None:
        source, target = rng.sample(range(count), 2)
        fabric.send(source, target, _MESSAGE_BYTES, None, receivers, now_ns)

    for _ in range(_MESSAGES):
        clock.at(rng.randrange(_SECONDS * SECOND_NS), send)
    gc.disable()
    # Compute the routes first: they are cached per interval, and are not part of this measurement.
    assert isinstance(fabric.wiring, LinkTable)
    assert fabric.wiring.present  # nor is making the links
    for target in plan.receivers.tolist():
        fabric.wiring.next_link(target, target)
    began_s = time.process_time()
    clock.run((_SECONDS + 1) * SECOND_NS, 10**9)
    taken_s = time.process_time() - began_s
    gc.enable()
    links = fabric.wiring.links
    assert fabric.counters.delivered == _MESSAGES
    assert sum(link.waited_ns for link in links) > 0
    return sum(link.messages for link in links) / taken_s
