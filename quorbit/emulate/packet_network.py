"""Build the packet network of an emulation from the network model that simulations use."""

from collections import Counter
from copy import replace
from dataclasses import dataclass
from functools import partial
from typing import Final

from quorbit.emulate.host_uplinks import HostUplinks
from quorbit.emulate.packet_forwarder import InOrder
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.channel_stack import channels
from quorbit.network.delivery.faults import NetworkFault, RandomFault, with_duplicates
from quorbit.network.delivery.forwarding import Direct, Forwarding
from quorbit.network.delivery.queued_links import Fabric
from quorbit.network.model import DeliveryParts
from quorbit.network.routes.precomputed_delays import EVERYBODY, Timetable
from quorbit.node.random_streams import numpy_random, python_random
from quorbit.scenario import Scenario
from quorbit.world.host_rates import host_limits_of
from quorbit.world.network_objects import build_delay_map, network_model_of
from quorbit.world.run_settings import conditions_of
lazy from quorbit.world.build import World

MTU_BYTES: Final = 1500


def still_forwarding_of(world: World, clock: VirtualClock) -> Forwarding:
    """Build the network model for the programs' start-up: no faults, and the delays of time 0."""
    conditions = conditions_of(world).undisturbed()
    delays = build_delay_map(world.scenario, world.delays.endpoints, world.topology, ())
    stack = channels(conditions, Timetable.of(delays, EVERYBODY, 0), partial(numpy_random, world.scenario.seed))
    return Direct(clock, InOrder(stack.channel))


@dataclass(frozen=True)
class PacketNetwork:
    """The network model and the faults that delay or drop the IP packets of an emulation."""

    forwarding: Forwarding
    faults: dict[int, NetworkFault]
    """The faults that affect packets, keyed by their index in the scenario."""
    fabric: Fabric | None
    """The links, where packets cross them one by one."""
    whole: bool
    """True if large segments can be forwarded unsplit, because no loss or fault acts on individual packets."""
    lost: Counter[str]
    """The packets that were dropped at their host's uplink, by reason."""


def packet_network_of(world: World, clock: VirtualClock) -> PacketNetwork:
    """Build the network model that delays and drops an emulation's IP packets, as a simulation does with messages."""
    conditions, seed = conditions_of(world), world.scenario.seed
    network = network_model_of(_with_packet_size(world.scenario), world.all_delays)
    # Finding routes takes long enough to make packets late, so all are found before the start.
    channel, faults, _ = channels(conditions, network.timetable(EVERYBODY), partial(numpy_random, seed))
    rng = python_random(seed, "jitter")
    parts = DeliveryParts(clock, channel, lambda each, _: Direct(clock, InOrder(each)), rng, keeps_order=True)
    forwarding, _, fabric = network.delivery(parts)
    struck = any(isinstance(fault, RandomFault) for fault in faults.values())
    forwarding, lost = with_duplicates(forwarding, faults.values()), Counter[str]()
    if (limits := host_limits_of(world)) is not None:
        forwarding = uplinks = HostUplinks(forwarding, clock, limits)
        lost = uplinks.lost
    return PacketNetwork(forwarding, faults, fabric, not conditions.loss and not struck, lost)


def _with_packet_size(scenario: Scenario) -> Scenario:
    """Return the scenario in which links switch the packets of a large segment one by one, as under a transport."""
    network = scenario.network
    if network.transport.rules is None:
        return scenario
    network = replace(network, mtu_bytes=min(network.mtu_bytes, MTU_BYTES))
    return replace(scenario, network=network)
