"""The network between members: what carries messages in virtual time, for packets."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from quorbit.emulate.carrier import InOrder
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.faults import Chancy, Doubling, Duplicate, NetworkFault
from quorbit.network.delivery.forwarding import Direct, Forwarding, HopByHop
from quorbit.network.delivery.stack import channels
from quorbit.network.routes.timetable import EVERYBODY, Timetable
from quorbit.node.chance import numpy_random
from quorbit.scenario.quantities import seconds
from quorbit.virtual.messaging import fabric_of
from quorbit.world.messaging_rules import fabric_rules_of
from quorbit.world.plans import plan_of
from quorbit.world.run_settings import conditions_of

if TYPE_CHECKING:
    from quorbit.network.delivery.fabric import Fabric
    from quorbit.world.build import World


def still_transport_of(world: World, clock: VirtualClock) -> Forwarding:
    """The network as it is at the start, without faults, for as long as programs get ready."""
    conditions = replace(conditions_of(world), by_links=False, faults=(), storage=None)
    plan = plan_of(world.scenario, world.plan.endpoints, world.topology, ())
    stack = channels(conditions, Timetable.of(plan, EVERYBODY, 0), partial(numpy_random, world.scenario.seed))
    return Direct(clock, InOrder(stack.channel))


@dataclass(frozen=True)
class PacketNetwork:
    """The scenario's network for packets."""

    transport: Forwarding
    faults: dict[int, NetworkFault]
    """The faults that strike packets, by their number."""
    fabric: Fabric | None
    """The links, where packets cross them one by one."""
    whole: bool
    """True if large segments can travel whole: nothing strikes single packets."""


def packet_network_of(world: World, clock: VirtualClock) -> PacketNetwork:
    """Build the network that a run in virtual time would have, for packets instead of messages."""
    scenario, conditions = world.scenario, conditions_of(world)
    chance = partial(numpy_random, scenario.seed)
    fabric: Fabric | None = None
    transport: Forwarding
    if conditions.by_links:
        stack = channels(conditions, world.plan, chance)
        fabric = fabric_of(fabric_rules_of(scenario), world.whole_plan, scenario.seed, clock)
        transport = HopByHop(fabric, stack.channel)
    else:
        # Finding routes takes long enough to make packets late, so all are found before the start.
        timetable = Timetable.of(world.plan, EVERYBODY, seconds(scenario.duration_s))
        stack = channels(conditions, timetable, chance)
        transport = Direct(clock, InOrder(stack.channel))
    struck = any(isinstance(fault, Chancy) for fault in stack.faults.values())
    duplicates = [fault for fault in stack.faults.values() if isinstance(fault, Duplicate)]
    between = Doubling(transport, duplicates) if duplicates else transport
    return PacketNetwork(between, stack.faults, fabric, not conditions.loss and not struck)
