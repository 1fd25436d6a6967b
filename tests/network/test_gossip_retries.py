"""With a transport, a request is repeated only if its answer is not flowing.

Hosts 0 and 1 have a block at 1 s. Host 2 asks host 0, whose answer takes 5 s, and may then turn to host 1.
"""

import random
from functools import partial

import numpy as np
import pytest

from quorbit.bounds.run_setup import setup_of
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.channel_stack import channels
from quorbit.network.delivery.forwarding import Direct
from quorbit.network.model import DeliveryParts
from quorbit.network.spreading.dissemination import Medium
from quorbit.network.spreading.gossip import Gossip, GossipRules
from quorbit.network.transport.shared_uplinks import SharedUplinks
from quorbit.node.process.node_gossip import NamedRumour, NodeGossip
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.transactions.client_intake import Batch
from quorbit.world.build import build_world
from tests.ideal import make_scenario

pytestmark = pytest.mark.validate

S = 10**9
TABLES = {
    "duration_s": 20,
    "consensus": {"protocol": "longest_chain"},
    "committee": [{"on": "terrestrial", "cities": each, "uplink_mbps": 0.8} for each in ({"London": 2}, {"Tokyo": 1})],
    "network": {"transport": {"kind": "tcp", "warm": True, "initial_window": 1000}},
}


def retries_s(settings, make=Gossip, coming=()):
    """Return the whole seconds after its first request at which host 2 asks again."""
    setup = setup_of(build_world(make_scenario(TABLES, set=settings), warn=False), load_protocol("longest_chain"))
    clock, conditions = VirtualClock(), setup.config.conditions
    channel, faults, connections = channels(
        conditions, setup.world.all_delays, setup.config.rng, SharedUplinks(3, clock)
    )
    parts = DeliveryParts(
        *(clock, channel, partial(Direct, clock), random.Random(1)),
        connections=connections,
        faults=faults.values(),
        host_limits=conditions.host_limits,
    )
    forwarding, asked_ns = setup.world.network.delivery(parts).forwarding, []
    medium = Medium(clock, forwarding, [lambda *_: None] * 3, connections=connections)
    gossip = make(medium, GossipRules(push=0), random.Random(1))
    ask = gossip._ask
    gossip._ask = lambda *request: asked_ns.append(clock.now_ns) or ask(*request)
    rumour = NamedRumour(Batch(0, 0, 1), 500_000, 3, 0, 0)
    rumour.coming.update(coming)
    for peer in (0, 1):
        clock.at(S, partial(gossip._on_announcement, 2), (rumour, peer))
    clock.run(20 * S, 10**6)
    assert rumour.have[2]
    return (np.diff(asked_ns) // S).tolist()


def fault(kind, window_s, **keys):
    return {"fault.0": {"kind": kind, "target": "replica/0", "window_s": window_s, **keys}}


CASES = {
    "flowing": ({}, []),
    "lossy": ({"network.loss": 0.005}, []),
    "a later cut": (fault("partition", [10, 15]), []),
    "down": (fault("crash", [0.5, 15]), [1]),
    "restarted": (fault("crash", [2.2, 2.4]), [2]),
    "cut off": (fault("partition", [3.5, 15]), [3]),
    "backing off": (fault("partition", [2.1, 2.95]), [2]),
    "gave up": (fault("partition", [2.1, 2.5]) | {"network.transport.give_up_s": 0.2}, [2]),
    "too far": (fault("slow", [0, 15], delay_ms=2000), [1]),
}


@pytest.mark.parametrize("model", ["latency", "full"])
@pytest.mark.parametrize("name", CASES)
def test_only_an_unanswered_request_is_repeated(name, model):
    settings, expected_s = CASES[name]
    assert retries_s(settings | {"network.model": model}) == expected_s


@pytest.mark.parametrize("give_up_s", [float("inf"), 0.2])
def test_a_request_is_repeated_if_the_links_drop_its_answer(give_up_s):
    window_s = [2.1, 2.5 if give_up_s < 1 else 15]
    hole = {"kind": "blackhole", "target": "link/net/London 1~net/Tokyo 1", "window_s": window_s}
    assert retries_s({"network.model": "full", "fault.0": hole, "network.transport.give_up_s": give_up_s}) == [2]


@pytest.mark.parametrize(("coming", "expected_s"), [([(0, 2)], []), ([], [2])], ids=["published", "died"])
def test_a_node_in_real_time_also_needs_to_have_seen_the_answer(coming, expected_s):
    on_node = partial(NodeGossip, rumours=None, notify=None, publishing_ns=S)
    assert retries_s({}, on_node, coming) == expected_s


@pytest.mark.parametrize("model", ["latency", "full"])
def test_a_request_is_repeated_if_heavy_loss_keeps_its_answer_waiting_for_timers(model):
    (after_s,) = retries_s(
        fault("loss", [1.6], rate=0.45) | {"network.model": model, "network.transport.initial_window": 10}
    )
    assert after_s <= 4
