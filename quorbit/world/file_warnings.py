"""Warnings about a scenario's data files: guesses made while parsing, and physically impossible values."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

import numpy as np

from quorbit.network.arrays import SECOND_NS, UNREACHABLE
from quorbit.network.space.constants import SPEED_OF_LIGHT_KM_S
from quorbit.network.space.terrestrial import MILLISECOND_NS, great_circle_km
from quorbit.network.spreading.gossip import GossipRules
from quorbit.network.tables.pair_files import read_pair_rows
from quorbit.run_warnings import Kind, RunWarning, of_kind
from quorbit.scenario import Scenario
from quorbit.scenario.files.data_files import read_region_table, read_rtts, read_transactions
from quorbit.scenario.load import load_warnings
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.quantities import in_short
from quorbit.scenario.unused.keys import unused_key_warnings
from quorbit.world.network_objects import stations_of, terrestrial_delays_ns
lazy from quorbit.scenario.files.contact_files import read_contacts

_FIBRE_KM_PER_MS: Final = SPEED_OF_LIGHT_KM_S / 1000 / 1.468
"""Speed of light in a fibre's core, by the refractive index of Corning's SMF-28 at 1,550 nm."""
_MOST_NAMED: Final = 6
"""Number of nodes that a warning lists by name; the rest are counted."""
_POSITION_TOLERANCE_KM: Final = 100.0
"""Tolerance on the distance between two stations, because a cloud region has the coordinates of its city."""


def file_warnings(scenario: Scenario, *, with_traces: bool) -> Iterator[RunWarning]:
    """Yield the warnings about a scenario's data files. Files of orbital elements are checked elsewhere."""
    network = scenario.network
    yield from scenario_warnings(scenario)
    if network.delay_file is not None:
        yield from _of_file(network.delay_file, network.matrix_reader(network.delay_file).warnings)
    if network.contact_file is not None:
        yield from _of_file(network.contact_file, read_contacts(network.contact_file, scenario.start).warnings)
        yield from _placement_warning(scenario, network.contact_file)
    if isinstance(network.terrestrial, Path):
        yield from _of_file(network.terrestrial, read_rtts(network.terrestrial).warnings)
        if read_rtts(network.terrestrial).changes:
            yield RunWarning(
                Kind.DATA_FILE,
                str(network.terrestrial),
                f"{network.terrestrial}: fibre does not change over time, so only the rows of the first at_s are used",
            )
        yield from _round_trip_warnings(scenario, network.terrestrial)
    if with_traces:
        yield from trace_warnings(scenario)
    if network.regions_file is not None:
        yield from _of_file(network.regions_file, read_region_table(network.regions_file)[1])
    pairs = [network.rules(GossipRules).peers_file, *(shell.isl for shell in scenario.shell)]
    for file in dict.fromkeys(file for file in pairs if isinstance(file, Path)):
        yield from _of_file(file, read_pair_rows(file).warnings)


def _of_file(file: object, sentences: Iterable[str]) -> list[RunWarning]:
    return of_kind(Kind.DATA_FILE, str(file), sentences)


def scenario_warnings(scenario: Scenario) -> list[RunWarning]:
    """Return the warnings from loading the scenario itself."""
    return of_kind(Kind.SCENARIO_FILE, "scenario", load_warnings(scenario))


def key_warnings(scenario: Scenario, *, to_run: bool = True) -> list[RunWarning]:
    """Return the warnings about written keys that have no effect."""
    return of_kind(Kind.UNUSED_KEY, "scenario", unused_key_warnings(scenario, to_run=to_run))


def trace_warnings(scenario: Scenario) -> Iterator[RunWarning]:
    """Yield the warnings about the clients' traces. They depend on the run's length, and not on its network."""
    for file in dict.fromkeys(client.trace for client in scenario.client if client.trace is not None):
        trace = read_transactions(file, scenario.workload.transaction_bytes)
        yield from of_kind(Kind.CLIENT_TRACE, str(file), trace.warnings)
        if unused := np.count_nonzero(trace.at_ns > round(scenario.duration_s * SECOND_NS)):
            yield RunWarning(
                Kind.CLIENT_TRACE,
                str(file),
                f"{file}: the run ends before {unused:,} of its {len(trace.at_ns):,} transactions;"
                f" to submit all, set duration_s to at least {trace.at_ns[-1] // SECOND_NS + 1}",
            )


def _placement_warning(scenario: Scenario, file: Path) -> Iterator[RunWarning]:
    """Yield a warning if replicas were placed on the first nodes of a contact plan file by default.

    This happens if `network.nodes` does not name a node for every replica.
    """
    places = Places(scenario)
    nodes, count = places.contact_nodes, places.laboratory_members
    if len(scenario.network.nodes) < count < len(nodes):
        hosts = in_short(nodes[:count], _MOST_NAMED)
        first = f"the first {count:,} of {len(nodes):,} nodes"
        yield RunWarning(
            Kind.PLACEMENT,
            "network.nodes",
            f"{file}: the replicas are on {first} ({hosts}); network.nodes chooses others",
        )


def _round_trip_warnings(scenario: Scenario, file: Path) -> Iterator[RunWarning]:
    """Warn if a file of round-trip times lacks some ground stations, or has times that are faster than light
    in fibre."""
    labels = Places(scenario).labels_in(read_rtts(file))
    unlisted = [station.name for station in scenario.ground_station if station.name not in labels]
    if unlisted and (scenario.network.hybrid or scenario.program):
        yield RunWarning(
            Kind.DATA_FILE,
            str(file),
            f"{file}: has no round-trip times for {in_short(unlisted, 3)}; no fibre leads there",
        )
    stations = [station for station in stations_of(scenario) if station.name in labels]
    one_way_ns, km = terrestrial_delays_ns(scenario, stations), great_circle_km(stations)
    rtt_ms = np.where(one_way_ns == UNREACHABLE, np.inf, 2 * one_way_ns / MILLISECOND_NS)
    least_ms = 2 * np.maximum(km - _POSITION_TOLERANCE_KM, 0) / _FIBRE_KM_PER_MS
    given = np.isfinite(rtt_ms) & ~np.eye(len(stations), dtype=np.bool_)
    wrong = np.argwhere(given & (rtt_ms < least_ms))
    if len(wrong):
        one, other = max(wrong.tolist(), key=lambda pair: least_ms[tuple(pair)] - rtt_ms[tuple(pair)])
        yield RunWarning(
            Kind.DATA_FILE,
            str(file),
            f"{file}: {len(wrong):,} of {given.sum():,} round trips are shorter than light takes in fibre, such as"
            f" {stations[one].name} to {stations[other].name}: {rtt_ms[one, other]:g} ms for {km[one, other]:,.0f} km,"
            f" where {least_ms[one, other]:.0f} ms is the minimum; leave out lost pings,"
            " and give round-trip times, not one-way delays",
        )
