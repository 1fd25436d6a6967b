"""Warnings about replicas that cannot reach each other at the start."""

from collections.abc import Sequence
from copy import replace
from itertools import islice
from typing import Any, Final, NamedTuple

import numpy as np

from quorbit.network.arrays import BoolArray
from quorbit.network.delay_map import DelayMap
from quorbit.network.space.links import Topology
from quorbit.scenario import Scenario, ScenarioError
from quorbit.scenario.assumptions.alternatives import has_queues
from quorbit.scenario.checks.protocol import is_lottery
from quorbit.scenario.constellations import find_covering_range_km
from quorbit.scenario.load import changed_scenario
from quorbit.scenario.merge.key_sources import is_derived
from quorbit.scenario.merge.origin import MODEL, TRANSPORT_KIND
from quorbit.scenario.quantities import in_short
from quorbit.world.gossip_peers import with_relays
from quorbit.world.network_objects import build_delay_map, rules_of

PAIRS_NAMED: Final = 3
"""Number of missing routes or stations that a warning names; the rest are counted."""
_NO_ISLS: Final = "the shell has no inter-satellite links"
_NO_ISLS_ANYWHERE: Final = "no shell has inter-satellite links"
_BOTH_DIRECTIONS: Final = (
    "; network.file has only their reverse: add their rows, or set network.round_trips = true to use each row for both"
    " directions"
)


class MissingRoutes(NamedTuple):
    warning: str
    lacks_isls: bool = False
    """True if the warning blames a constellation without ISLs."""
    advises_range: bool = False
    """True if it names the range that closes the gaps in coverage."""


def missing_routes(scenario: Scenario, delays: DelayMap, topology: Topology | None) -> MissingRoutes | None:
    """Return a warning if some replicas have no route to each other at time 0 in `delays`."""
    if not delays.at(0).lacks_routes:
        return None
    reachable = delays.at(0).reachable
    relayed = with_relays(scenario, reachable)
    # Miners spread their blocks by broadcast, whereas many protocols send a vote to one replica.
    if (relayed if is_lottery(scenario.consensus.protocol) else reachable).all():
        return None
    count, missing = len(delays.endpoints), np.count_nonzero(~reachable)
    # There may be too many pairs to list them all.
    pairs = ((source, target) for source in range(count) for target in np.flatnonzero(~reachable[source]).tolist())
    first = list(islice(pairs, PAIRS_NAMED + 1))
    named = in_short(range(missing), PAIRS_NAMED, lambda i: " to ".join(delays.endpoints[at] for at in first[i]))
    lacking = f"at the start {missing:,} of {count * (count - 1):,} routes between replicas do not exist: {named}"
    if relayed.all():
        return MissingRoutes(f"{lacking}; gossip relays broadcasts to all replicas, but no message to a single one")
    together = largest_connected_group(relayed)
    sparse = topology is not None and 2 * together <= count
    blind = "" if topology is None else describe_uncovered_stations(delays.endpoints, topology)
    covering = blind and advise_on_coverage(scenario)
    advice = ""
    without_isls = explain_missing_isls(scenario, delays.endpoints, topology) if sparse else None
    if without_isls is not None:
        advice = "; {}, so {}".format(*without_isls)
    elif sparse and not covering and (keys := keys_for_waiting(scenario)):
        advice = f"; with {keys} messages wait for a contact"
    elif scenario.network.delay_file is not None and (reachable | reachable.T).all():
        advice = _BOTH_DIRECTIONS
    connected = (
        f"{together:,} of {count:,} replicas are connected to each other"
        if together > 1
        else "no two replicas are connected"
    )
    warning = f"{lacking}; {connected}{blind and f'; {blind}'}{covering}{advice}"
    return MissingRoutes(warning, without_isls is not None, bool(covering))


def explain_missing_isls(
    scenario: Scenario, endpoints: Sequence[str], topology: Topology | None
) -> tuple[str, str] | None:
    """Return a cause and a remedy for missing routes between `endpoints`, or None unless no shell has ISLs.

    It is for networks in which messages do not wait for contacts.
    """
    network = scenario.network
    if topology is None or any(shell.isl != "none" for shell in scenario.shell):
        return None
    cause = _NO_ISLS_ANYWHERE if scenario.shell[1:] else _NO_ISLS
    if not network.hybrid and all(endpoint.startswith("gs/") for endpoint in endpoints):
        fibre = ['network.terrestrial = "fibre"'] if network.terrestrial == "none" else []
        if keys := _join_if_valid(scenario, ["network.hybrid = true", *fibre]):
            return cause, f"set {keys} to join the stations by fibre"
    if keys := _keys_for_isls(scenario, endpoints, topology):
        return cause, f"set {keys} to add such links"
    if topology.stations and (keys := keys_for_waiting(scenario)):
        return cause, f"set {keys} to let messages wait for a contact"
    return cause, "add such links and more satellites, or add ground stations"


def keys_for_waiting(scenario: Scenario) -> str:
    """Return the settings that switch on store and forward, or "" if the scenario would be refused with them."""
    keys = ["network.store_and_forward = true"]
    if scenario.network.transport.kind != "none" and not is_derived(scenario, TRANSPORT_KIND):
        keys.append('network.transport.kind = "none"')
    if has_queues(scenario) and not is_derived(scenario, MODEL):
        keys.append('network.model = "latency"')
    if scenario.network.gsl_acquisition_s:
        keys.append("network.gsl_acquisition_s = 0")
    return _join_if_valid(scenario, keys)


def _keys_for_isls(scenario: Scenario, endpoints: Sequence[str], topology: Topology) -> str:
    """Return the settings that give each shell its usual ISLs, or "" unless these connect over 2/3 of `endpoints`."""
    shells: list[Any] = [replace(each, isl=type(each).model_fields["isl"].default) for each in scenario.shell]
    linked = replace(scenario, shell=tuple(shells))
    topology = Topology(topology.constellation, topology.stations, rules_of(linked))
    reachable = build_delay_map(linked, endpoints, topology, ()).at(0).reachable
    if 3 * largest_connected_group(reachable) <= 2 * len(endpoints):
        return ""
    return _join_if_valid(scenario, [f'shell.{number}.isl = "{shell.isl}"' for number, shell in enumerate(shells)])


def _join_if_valid(scenario: Scenario, settings: Sequence[str]) -> str:
    try:
        changed_scenario(scenario, settings)
    except ScenarioError:
        return ""
    return " and ".join(settings)


def describe_uncovered_stations(endpoints: Sequence[str], topology: Topology, at_s: float = 0.0) -> str:
    """Return a message that names the stations among `endpoints` that see no satellite at `at_s`.

    The message also names the scenario key that limits their view. Return "" if every station sees a satellite.
    """
    members, satellite_km = set(endpoints), topology.constellation.positions_itrs_km(at_s)
    blind = [
        endpoint
        for place, endpoint in enumerate(f"gs/{station.name}" for station in topology.stations)
        if endpoint in members and not topology.ground.in_sight(place, satellite_km)[0].any()
    ]
    if not blind:
        return ""
    range_km = topology.rules.gsl.max_range_km
    where = "above the elevation_mask_deg" if range_km is None else f"within network.gsl_max_range_km = {range_km:g}"
    return f"no satellite is {where} of {in_short(blind, PAIRS_NAMED)}"


def advise_on_coverage(scenario: Scenario) -> str:
    """Return a clause with the setting that closes all gaps in coverage, or "" if none is known to."""
    if scenario.network.gsl_max_range_km is not None or scenario.network.bookings is not None:
        return ""
    for shell in scenario.shell:
        range_km = find_covering_range_km(dict(shell)) if shell.ground_links else None
        if range_km and (setting := _join_if_valid(scenario, [f"network.gsl_max_range_km={range_km:g}"])):
            return f"; with {setting}, a satellite is always in view"
    return ""


def largest_connected_group(reachable: BoolArray) -> int:
    """Estimate the size of the largest group of replicas that can all reach each other."""
    # Repeatedly remove the replica with the most missing routes.
    apart = ~(reachable & reachable.T)
    lacking = apart.sum(axis=1)
    left = len(lacking)
    while lacking.max(initial=0) > 0:
        gone = int(np.argmax(lacking))
        lacking -= apart[gone]
        lacking[gone] = 0
        apart[:, gone] = False
        left -= 1
    return left
