"""Resolves the settings of a run, where every engine begins, and warns of those that are too short for its network."""

from collections.abc import Iterator, Mapping
from copy import replace
from typing import Any, Final

from quorbit.bounds.default_delta import with_default_delta
from quorbit.bounds.ignored_faults import bound_ignores
from quorbit.consensus.pace import pace_keys
from quorbit.consensus.replica import Replica
from quorbit.network.arrays import SECOND_NS
from quorbit.network.model import DAY_NS
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario import Scenario
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.key_sources import is_default, with_derived
from quorbit.scenario.merge.origin import DELTA, LATENESS
from quorbit.scenario.models import Consensus
from quorbit.time_units import format_duration
from quorbit.world.build import World
from quorbit.world.contact_waits import (
    always_linked,
    contacts_until,
    describe_disconnected_replicas,
    early_end_warning,
    longest_wait_s,
    median_pass_s,
    wait_horizon_ns,
)
from quorbit.world.route_warnings import short_delta_warning
from quorbit.world.run_settings import Setup, scenario_pace
lazy from quorbit.bounds.contact_timeouts import derive_timing

LATENESS_DIVISOR: Final = 100
"""In store-and-forward networks, the default lateness budget of real nodes is Δ divided by this number."""
SHORT_RUN_NS: Final = 600 * SECOND_NS
"""About one pass in low orbit. Runs up to this length in which no message waits keep the normal defaults.

Computing a day's contacts would cost more than such a run, and at one block per pass it would have no blocks.
"""


def derives_timing(world: World) -> bool:
    """Return True if timing settings follow from the contacts, which may take long to search."""
    duration_ns = world.network.duration_ns
    return world.network.contacts is not None and not (
        duration_ns <= SHORT_RUN_NS and always_linked(world, duration_ns)
    )


def setup_of(world: World, protocol: type[Replica]) -> Setup:
    """Build the `Setup` (the resolved settings) for running `protocol` on `world`.

    A delay bound Δ that the scenario omits is fitted to its routes and blocks. In a store-and-forward network, all
    omitted timing settings are derived from the times at which links are up. Raises `ScenarioError` if Δ must be
    derived from those, but some replicas can never reach each other.
    """
    if world.network.contacts is None:
        return Setup(with_default_delta(world, protocol), protocol)
    scenario = world.scenario
    if not derives_timing(world):
        warnings = tuple(dict.fromkeys((*world.warnings, *short_delta_warning(scenario, world.delays))))
        return Setup(replace(world, warnings=warnings), protocol)
    consensus, found = scenario.consensus, derive_timing(world, protocol)
    parameters = consensus.parameters | {key: value for key, value in found.items() if key in pace_keys(protocol)}
    others: dict[str, Any] = {key: value for key, value in found.items() if key not in pace_keys(protocol)}
    consensus = replace(consensus, **others, parameters=parameters)
    warnings = (
        *world.warnings,
        *_warn_if_too_short(world, consensus.timeout_ms),
        *early_end_warning(world),
        *_warn_of_few_blocks(scenario, consensus, protocol),
    )
    warnings += tuple(_warn_of_lost_contacts(scenario, found))
    derived: dict[KeyPath, object] = {("consensus", key): value for key, value in others.items()}
    derived |= {("consensus", "parameters", key): value for key, value in found.items() if key not in others}
    mqtt = scenario.mqtt
    if is_default(scenario, LATENESS):
        mqtt = replace(mqtt, lateness_budget_ms=consensus.delta_ms / LATENESS_DIVISOR)
        derived[LATENESS] = mqtt.lateness_budget_ms
    scenario = with_derived(scenario, derived, consensus=consensus, mqtt=mqtt)
    return Setup(replace(world, scenario=scenario, warnings=warnings), protocol)


def _warn_if_too_short(world: World, timeout_ms: float | None) -> Iterator[RunWarning]:
    """Yield a warning for each time setting that is too short for a network in which messages wait for links."""
    # Each must cover the longest time that a message waits. The run must also last at least one view timeout.
    consensus, duration_s = world.scenario.consensus, world.scenario.duration_s
    longest_s = longest_wait_s(world)
    if longest_s is None:
        yield RunWarning(Kind.MISSING_ROUTES, "replicas", describe_disconnected_replicas(world))
        return
    if longest_s == 1:  # the second that is added for the route: no message waits
        yield from short_delta_warning(world.scenario, world.delays)
        return
    if duration_s < longest_s:
        yield RunWarning(
            Kind.SHORT_RUN,
            "duration_s",
            f"duration_s = {duration_s:g} is short for this network: a message may wait for"
            f" {format_duration(longest_s)}, and a decision takes several",
        )
    elif timeout_ms is not None and duration_s * 1e3 < timeout_ms:
        yield RunWarning(
            Kind.SHORT_RUN,
            "duration_s",
            f"duration_s = {duration_s:g} is short for this network: the first view lasts"
            f" {format_duration(timeout_ms / 1e3)}, so that nothing becomes final if its leader fails",
        )
    if not is_default(world.scenario, DELTA) and consensus.delta_ms < longest_s * 1e3:
        yield RunWarning(
            Kind.CONTACT_WAITS,
            "consensus.delta_ms",
            f"consensus.delta_ms = {consensus.delta_ms:g} is too short for this network: a message may wait for"
            f" {format_duration(longest_s)}; omit it to derive Δ from the contacts",
        )
    if consensus.timeout_ms is not None and consensus.timeout_ms < longest_s * 1e3:
        yield RunWarning(
            Kind.CONTACT_WAITS,
            "consensus.timeout_ms",
            f"consensus.timeout_ms = {consensus.timeout_ms:g} is too short for this network: a message may wait for"
            f" {format_duration(longest_s)}, and a round trip takes two;"
            " omit it to derive it from the contacts",
        )


def _warn_of_lost_contacts(scenario: Scenario, found: Mapping[str, float]) -> Iterator[RunWarning]:
    """Yield a warning if faults may delay messages beyond Δ, the maximum delay that the protocol assumes.

    `found` has the timing settings that were derived automatically, from the network without faults. There is no
    warning if the scenario sets Δ itself.
    """
    kinds = dict.fromkeys(
        each.kind for each in scenario.active_faults if bound_ignores(each.kind, each.behaviour, waits=True)
    )
    if kinds and "delta_ms" in found:
        yield RunWarning(
            Kind.CONTACT_WAITS,
            "fault",
            f"the bound and Δ = {format_duration(found['delta_ms'] / 1e3)} are those of the intact network: under its"
            f" faults ({', '.join(kinds)}) messages may wait longer and views time out, whatever the protocol;"
            " consensus.delta_ms and consensus.timeout_ms set longer times",
        )


def _warn_of_few_blocks(scenario: Scenario, consensus: Consensus, protocol: type[Replica]) -> Iterator[RunWarning]:
    """Yield a warning if a longest-chain run is probably too short for its first block to get enough confirmations."""
    pace = scenario_pace(replace(scenario, consensus=consensus), protocol)
    if protocol.facts.reverts and scenario.duration_s < pace.finality_blocks * pace.interval_s:
        yield RunWarning(
            Kind.SHORT_RUN,
            "duration_s",
            f"duration_s = {scenario.duration_s:g} is short for this chain: it has a block every"
            f" {format_duration(pace.interval_s)} on average,"
            f" and the first is final after {pace.finality_blocks} blocks",
        )


def contact_row(world: World, protocol: type[Replica]) -> dict[str, object]:
    """Return the JSON data that `quorbit sky` shows for a store-and-forward network.

    The data has statistics of the contacts (periods in which a link is up) and the timing settings derived from them.
    The delay bound `delta_s` is None if the scenario omits it and some replicas can never reach each other.
    """
    longest_s, plan = longest_wait_s(world), contacts_until(world, wait_horizon_ns(world))
    consensus, delta_s = world.scenario.consensus, None
    if longest_s is not None or not is_default(world.scenario, DELTA):
        consensus = setup_of(world, protocol).scenario.consensus
        delta_s = consensus.delta_ms / 1e3
    pace = scenario_pace(replace(world.scenario, consensus=consensus), protocol)
    return {
        "contacts_per_day": len(plan.contacts) / 2 / (plan.until_ns / DAY_NS),
        "usual_pass_s": median_pass_s(world),
        "longest_wait_s": longest_s,
        "protocol": consensus.protocol,
        "delta_s": delta_s,
        "first_view_s": None if consensus.timeout_ms is None else consensus.timeout_ms / 1e3,
        "block_interval_s": pace.interval_s,
    }
