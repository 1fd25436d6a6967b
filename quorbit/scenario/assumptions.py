"""The settings of a scenario that decide its result, written as sentences for reports. Many of them are defaults."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from quorbit.network.delivery.delay_models import MODELS
from quorbit.scenario.models import Scenario, label_of

_DISSEMINATIONS: Final = {
    "unicast": "The sender sends a separate copy to each replica",
    "multicast": "One copy crosses each link of a shortest-path tree",
    "flood": "One copy crosses every link",
    "gossip": "Replicas forward messages to their peers",
    "shreds": "Messages are split into erasure-coded pieces, which replicas forward",
}


class Assumption(NamedTuple):
    topic: str
    text: str
    key: str
    """The scenario key or table that changes the assumption."""


def list_assumptions(scenario: Scenario) -> list[Assumption]:
    """Return sentences for a report that state how the scenario models its network, broadcasts and processors."""
    network, compute = scenario.network, scenario.compute
    found = list(_without_geometry(scenario) if network.laboratory else _with_geometry(scenario))
    times = f"{compute.sign_us:g} µs to sign and {compute.verify_us:g} µs to verify a signature"
    execution = f"{compute.execute_us:g} µs per transaction" if compute.execute_us else "no time"
    return [
        *found,
        Assumption("Transport", _describe_transport(scenario), "network.transport"),
        Assumption("Broadcasts", f"{_DISSEMINATIONS[network.dissemination]}.", "network.dissemination"),
        Assumption("Processors", f"Each replica takes {times}. Execution takes {execution}.", "compute"),
    ]


def _without_geometry(scenario: Scenario) -> Iterator[Assumption]:
    model = MODELS[scenario.network.model]
    yield Assumption("Delays", f"No orbits are used: {model.does}.", "network.model")
    if scenario.network.contact_file is not None:
        yield Assumption("Queues", _describe_queues(scenario), "network.store_and_forward")


def _with_geometry(scenario: Scenario) -> Iterator[Assumption]:
    network, stations = scenario.network, scenario.ground_station
    rates = []
    if linked := [shell for shell in scenario.shell if shell.isl != "none"]:
        isl_gbps = (shell.isl_rate_gbps or network.isl_rate_gbps for shell in linked)
        rates.append(f"between satellites {_format_range('network.isl_rate_gbps', isl_gbps)}")
    if scenario.shell and stations:
        for direction in ("up", "down"):
            default = getattr(network.gsl_rate_mbps, direction)
            mbps = (getattr(station.gsl_rate_mbps, direction, None) or default for station in stations)
            rates.append(f"{direction}links {_format_range(f'network.gsl_rate_mbps.{direction}', mbps)}")
    if stations and (network.hybrid or not scenario.shell):
        rates.append(f"fibre {_format_range('network.terrestrial_rate_gbps', [network.terrestrial_rate_gbps])}")
    if rates:
        text = "; ".join(rates)
        yield Assumption("Link rates", f"{text[0].upper()}{text[1:]}.", "network")
    if scenario.shell and stations:
        key = "ground_station.antennas" if network.gsl_policy == "all" else "network.gsl_policy"
        yield Assumption("Antennas", _describe_antennas(scenario), key)
    if network.bookings is not None:
        yield Assumption("Passes", f"Only the passes booked in {network.bookings.name} are used.", "network.bookings")
    yield Assumption("Queues", _describe_queues(scenario), "network.model")


def _describe_antennas(scenario: Scenario) -> str:
    network = scenario.network
    most = math.inf if network.gsl_policy == "all" else network.gsl_best
    stations = [station for station in scenario.ground_station if not station.customer]
    limits = sorted({min(most, station.antennas or most) for station in stations})
    if not limits or math.isinf(limits[0]):
        which = "in view" if network.bookings is None else "that are booked"
        return f"Each ground station links to all satellites {which} at once, as if it had unlimited antennas."
    count = " or ".join(str(limit) for limit in limits if not math.isinf(limit))
    text = f"Each ground station links to at most {count} of the satellites in view at once."
    if math.isinf(limits[-1]):
        text = f"Some ground stations link to at most {count} of the satellites in view at once, and the others to all."
    if setups_s := [station.setup_s for station in stations if station.setup_s]:
        text += f" An antenna needs {_format_range('ground_station.setup_s', setups_s)} between passes."
    return text


def _describe_queues(scenario: Scenario) -> str:
    network = scenario.network
    if network.store_and_forward:
        return "A message without a route is stored until the next contact."
    if network.model == "links":
        return "Messages queue at every link on their route."
    if network.isl_busy:
        return f"Messages wait only for other traffic, which occupies links {100 * network.isl_busy:g} % of the time."
    if network.transport.kind != "none":
        return "The connections of one sender share its link rate. Messages do not queue at later links."
    return "Messages do not queue at links, so several messages can each use a link's full rate."


def _describe_transport(scenario: Scenario) -> str:
    transport = scenario.network.transport
    if transport.kind == "none":
        return "None: the network is ideal, without handshakes, slow start or retransmissions."
    kind, control = (label_of(f"network.transport.{key}").value(getattr(transport, key)) for key in ("kind", "control"))
    restarts = transport.kind == "tcp" and transport.control != "bbr" and transport.restart_after_idle
    return f"{kind} with {control}. Idle connections {'return to slow start' if restarts else 'keep their windows'}."


def _format_range(key: str, values: Iterable[float]) -> str:
    """Format the range of `values` as "smallest to largest", in the unit of the scenario `key`."""
    label, ordered = label_of(key), sorted(values)
    if ordered[0] == ordered[-1] or math.isinf(ordered[0]):
        return label.value(ordered[0])
    return f"{label.number(ordered[0])} to {label.value(ordered[-1])}"
