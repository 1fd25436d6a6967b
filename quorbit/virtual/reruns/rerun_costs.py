"""Estimates what a rerun of a few blocks costs: in events and not in seconds, so that the output is deterministic."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from quorbit.measure.lead_in import counted_s
from quorbit.network.delivery.calm_traffic import LONGEST_PACKET_NS
from quorbit.node.external.command import command_of
from quorbit.scenario import Scenario
from quorbit.scenario.assumptions.alternatives import has_queues, has_shortcuts
from quorbit.scenario.name_lookup import Places
from quorbit.time_units import format_duration

EVENTS_PER_S: Final = 300_000
"""The speed of a 2 GHz Xeon. It only tells users what a skipped search would cost."""

# Costs, as multiples of the event with which a message crosses a link
_CROSSING: Final = 1.3  # with the events at the ends of the route
_DELIVERY: Final = 3.0
_LIGHT_MESSAGE: Final = 3.0  # its one step over the links of the full model
_SHRED_CROSSING: Final = 4.0  # in several flights, over links that it shares with other shreds
_CALM_SHRED: Final = 1.0  # its one step, without a look at its links
_BATCHED_DELIVERY: Final = 0.3
_PROGRAM_DELIVERY: Final = 30.0
_SATELLITE: Final = 3.0
_ROUTE_PER_SATELLITE: Final = 0.05

_PIECE_BYTES: Final = 30_000
"""The usual size of the pieces in which a transport's data crosses a link."""


class RerunCosts(NamedTuple):
    start: float
    """The cost of building the network."""
    block: float


def cost_of_batched(deliveries: int) -> float:
    """Return the cost of this many deliveries in one of the faster engines."""
    return deliveries * _BATCHED_DELIVERY


def describe_cost(events: float) -> str:
    return format_duration(max(1, events / EVENTS_PER_S), digits=1)


def estimate_costs(scenario: Scenario, numbers: Mapping[str, float]) -> RerunCosts:
    """Estimate what reruns cost, from the `numbers` of the scenario's run."""
    places = Places(scenario)
    satellites = sum(map(places.satellites, scenario.shell))
    delivery = _DELIVERY if command_of(scenario.consensus.protocol) is None else _PROGRAM_DELIVERY
    deliveries = numbers["engine.deliveries"] * counted_s(numbers) / numbers["engine.virtual_s"]
    crossings, size_bytes = numbers.get("network.link_transmissions"), numbers.get("network.link_bytes")
    if not (crossings and size_bytes):  # large runs do not count them
        hops = satellites**0.5 / 3  # a shell resembles a square grid
        crossings, size_bytes = hops * deliveries, hops * numbers["network.bytes"]
    blocks = numbers["consensus.proposed_blocks"]
    handlers = delivery * deliveries / blocks
    bursts = handlers + _CROSSING * size_bytes / _PIECE_BYTES / blocks
    if not has_shortcuts(scenario):
        block = bursts + _CROSSING * crossings / blocks if has_queues(scenario) else handlers
    elif scenario.network.dissemination != "shreds":
        # A block that was light in slow start needs its bursts in the rerun without slow start.
        block = bursts + _LIGHT_MESSAGE * deliveries / blocks
    elif _has_fast_links(scenario):
        block = handlers + _CALM_SHRED * deliveries / blocks
    else:
        crossing = _CROSSING if scenario.network.transport.rules is None else _SHRED_CROSSING
        block = bursts + crossing * crossings / blocks
    return RerunCosts(satellites * (_SATELLITE + _ROUTE_PER_SATELLITE * places.candidates), block)


def _has_fast_links(scenario: Scenario) -> bool:
    """Return True if all hosts are satellites, whose links are fast enough for calm messages."""
    network = scenario.network
    if scenario.ground_station or not scenario.shell:
        return False
    return 8 * network.mtu_bytes <= LONGEST_PACKET_NS * min(map(network.free_isl_rate_of, scenario.shell))
