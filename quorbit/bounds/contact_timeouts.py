"""Derives default timing settings for store-and-forward networks from their contacts (periods in which a link is up).

The settings are the assumed maximum message delay Δ, the view timeout and the block interval.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from math import floor
from typing import TYPE_CHECKING, Final

import numpy as np

from quorbit.bounds.contact_arrivals import ContactArrivals
from quorbit.bounds.ignored_faults import bound_ignores
from quorbit.bounds.zero_load import FAR, Proposals, block_bounds, first_views, turns_needed
from quorbit.consensus.replica import Dag, Lockstep, Lottery, ProtocolFacts, Replica
from quorbit.consensus.types import View, round_robin
from quorbit.measure.statistics import reached_at
from quorbit.network.arrays import BoolArray, IntArray
from quorbit.network.model import DAY_NS
from quorbit.network.space.constants import SECOND_NS
from quorbit.scenario.mistakes import Mistake
from quorbit.time_units import format_duration
from quorbit.world.build import World, short_delta_warning
from quorbit.world.contact_waits import (
    always_linked,
    contacts_until,
    describe_disconnected_replicas,
    early_end_warning,
    longest_wait_s,
    median_pass_s,
    wait_horizon_ns,
)
from quorbit.world.run_settings import Setup, committee_of, protocol_parameters

if TYPE_CHECKING:
    from quorbit.scenario import Scenario
    from quorbit.scenario.models import Consensus

SEARCH_BUDGET: Final = 30_000
"""Search budget for the slowest decision: the maximum of (proposals evaluated) × (replicas)."""
MAX_DECISION_STEPS: Final = 8
"""Maximum number of sequential message delays in one decision."""
TIMEOUT_MARGIN: Final = 1.1
"""Safety factor: the initial view timeout is this multiple of the slowest decision found."""
LATENESS_DIVISOR: Final = 100
"""In store-and-forward networks, the default lateness budget of real nodes is Δ divided by this number."""
SHORT_RUN_NS: Final = 600 * SECOND_NS
"""About one pass in low orbit. Runs up to this length in which no message waits keep the normal defaults.

Computing a day's contacts would cost more than such a run, and at one block per pass it would have no blocks.
"""
PACES: Final = ("block_interval_ms", "batch_interval_ms", "round_interval_ms")
MINING_INTERVAL: Final = "block_interval_s"
INTERVALS: Final = (*PACES, MINING_INTERVAL)
"""Names of the protocol parameters that set the time between blocks. A protocol has at most one of them."""


def setup_of(world: World, protocol: type[Replica]) -> Setup:
    """Build the `Setup` (the resolved settings) for running `protocol` on `world`.

    In a store-and-forward network, timing settings that the scenario omits are derived from the times at which links
    are up. Raises `ScenarioError` if the delay bound Δ must be derived but some replicas can never reach each other.
    """
    if world.network.contacts is None:
        return Setup(world, protocol)
    scenario, duration_ns = world.scenario, world.network.duration_ns
    if duration_ns <= SHORT_RUN_NS and always_linked(world, duration_ns):
        warnings = tuple(dict.fromkeys((*world.warnings, *short_delta_warning(scenario, world.plan))))
        return Setup(replace(world, warnings=warnings), protocol)
    consensus, found = scenario.consensus, derive_timing(world, protocol)
    parameters = consensus.parameters | {key: value for key, value in found.items() if key in INTERVALS}
    others = {key: value for key, value in found.items() if key not in INTERVALS}
    consensus = consensus.model_copy(update={**others, "parameters": parameters})
    warnings = (
        *world.warnings,
        *_warn_if_too_short(world, consensus.timeout_ms),
        *early_end_warning(world),
        *_warn_of_few_blocks(scenario, consensus, protocol),
    )
    warnings += tuple(_warn_of_lost_contacts(scenario, found))
    mqtt = scenario.mqtt
    if "lateness_budget_ms" not in mqtt.model_fields_set:
        mqtt = mqtt.model_copy(update={"lateness_budget_ms": consensus.delta_ms / LATENESS_DIVISOR})
    scenario = scenario.model_copy(update={"consensus": consensus, "mqtt": mqtt})
    return Setup(replace(world, scenario=scenario, warnings=warnings), protocol)


def _warn_if_too_short(world: World, timeout_ms: float | None) -> Iterator[str]:
    """Yield a warning for each time setting that is too short for a network in which messages wait for links.

    The settings are the run's duration, the assumed maximum message delay Δ, and the view timeout.
    """
    # Each must cover the longest time that a message waits. The run must also last at least one view timeout.
    consensus, duration_s = world.scenario.consensus, world.scenario.duration_s
    longest_s = longest_wait_s(world)
    if longest_s is None:
        yield describe_disconnected_replicas(world)
        return
    if longest_s == 1:  # the second that is added for the route: no message waits
        yield from short_delta_warning(world.scenario, world.plan)
        return
    if duration_s < longest_s:
        yield (
            f"duration_s = {duration_s:g} is short for this network: a message may wait for"
            f" {format_duration(longest_s)}, and a decision takes several"
        )
    elif timeout_ms is not None and duration_s * 1e3 < timeout_ms:
        yield (
            f"duration_s = {duration_s:g} is short for this network: the first view lasts"
            f" {format_duration(timeout_ms / 1e3)}, so that nothing becomes final if its leader fails"
        )
    if "delta_ms" in consensus.model_fields_set and consensus.delta_ms < longest_s * 1e3:
        yield (
            f"consensus.delta_ms = {consensus.delta_ms:g} is too short for this network: a message may wait for"
            f" {format_duration(longest_s)}; omit it to derive Δ from the contacts"
        )
    if consensus.timeout_ms is not None and consensus.timeout_ms < longest_s * 1e3:
        yield (
            f"consensus.timeout_ms = {consensus.timeout_ms:g} is too short for this network: a message may wait for"
            f" {format_duration(longest_s)}, and a round trip takes two;"
            " omit it to derive it from the contacts"
        )


def _warn_of_lost_contacts(scenario: Scenario, found: Mapping[str, float]) -> Iterator[str]:
    """Yield a warning if faults may delay messages beyond Δ, the maximum delay that the protocol assumes.

    `found` has the timing settings that were derived automatically, from the network without faults. There is no
    warning if the scenario sets Δ itself.
    """
    kinds = dict.fromkeys(each.kind for each in scenario.fault if bound_ignores(each.kind, each.behaviour, waits=True))
    if kinds and "delta_ms" in found:
        yield (
            f"the bound and Δ = {format_duration(found['delta_ms'] / 1e3)} are those of the intact network: under its"
            f" faults ({', '.join(kinds)}) messages may wait longer and views time out, whatever the protocol;"
            " consensus.delta_ms and consensus.timeout_ms set longer times"
        )


def _warn_of_few_blocks(scenario: Scenario, consensus: Consensus, protocol: type[Replica]) -> Iterator[str]:
    """Yield a warning if a longest-chain run is probably too short for its first block to get enough confirmations."""
    interval_s = float(str(consensus.parameters.get(MINING_INTERVAL, 0)))
    deep = getattr(protocol_parameters(scenario, protocol), "confirmations", 1)
    if scenario.duration_s < deep * interval_s:
        yield (
            f"duration_s = {scenario.duration_s:g} is short for this chain: it has a block every"
            f" {format_duration(interval_s)} on average, and the first is final after {deep} blocks"
        )


def contact_row(world: World, protocol: type[Replica]) -> dict[str, object]:
    """Return the JSON data that `quorbit sky` shows for a store-and-forward network.

    The data has statistics of the contacts (periods in which a link is up) and the timing settings derived from them.
    The delay bound `delta_s` is None if the scenario omits it and some replicas can never reach each other.
    """
    longest_s, plan = longest_wait_s(world), contacts_until(world, wait_horizon_ns(world))
    consensus, delta_s = world.scenario.consensus, None
    if longest_s is not None or "delta_ms" in consensus.model_fields_set:
        consensus = setup_of(world, protocol).scenario.consensus
        delta_s = consensus.delta_ms / 1e3
    mining_s, interval_ms = consensus.parameters.get(MINING_INTERVAL), _interval_ms(consensus.parameters)
    return {
        "contacts_per_day": len(plan.contacts) / 2 / (plan.until_ns / DAY_NS),
        "usual_pass_s": median_pass_s(world),
        "longest_wait_s": longest_s,
        "protocol": consensus.protocol,
        "delta_s": delta_s,
        "first_view_s": None if consensus.timeout_ms is None else consensus.timeout_ms / 1e3,
        "block_interval_s": interval_ms / 1e3 if mining_s is None else mining_s,
    }


def _interval_ms(parameters: Mapping[str, object]) -> float:
    """Return the time between blocks that a protocol's parameters set, or 0 if they set none."""
    return float(str(next((parameters[pace] for pace in PACES if pace in parameters), 0)))


def derive_timing(world: World, protocol: type[Replica]) -> Mapping[str, float]:
    """Derive the timing settings that a store-and-forward scenario omits, and return them by name.

    The settings are the delay bound Δ, the view timeout and the block interval. They follow from the times at which
    links are up.
    """
    consensus, longest_s = world.scenario.consensus, longest_wait_s(world)
    parameters = protocol_parameters(world.scenario, protocol)
    facts = protocol.facts_with(parameters)
    found: dict[str, float] = {}
    if "delta_ms" not in consensus.model_fields_set:
        if longest_s is None:
            text = f"must be given, as {describe_disconnected_replicas(world)}"
            raise world.scenario.error([Mistake(("consensus", "delta_ms"), text)])
        found["delta_ms"] = longest_s * 1e3
    for pace in PACES:
        if pace in protocol.Parameters.__struct_fields__ and pace not in consensus.parameters:
            found[pace] = median_pass_s(world) * 1e3
    if MINING_INTERVAL in protocol.Parameters.__struct_fields__ and MINING_INTERVAL not in consensus.parameters:
        found |= {} if longest_s is None else {MINING_INTERVAL: float(longest_s)}
    takes_time = facts.timeout_deltas is not None and not isinstance(facts.shape, Lockstep | Dag | Lottery | None)
    if consensus.timeout_ms is None and takes_time:
        slowest_s = None if longest_s is None else slowest_decision_s(world, protocol, facts, longest_s)
        if slowest_s is not None:
            interval_ms = _interval_ms({**consensus.parameters, **found})
            found["timeout_ms"] = (floor(slowest_s * TIMEOUT_MARGIN + interval_ms / 1e3) + 1) * 1e3
    return found


def timing_span_ns(world: World) -> int:
    """Return for how long, in ns, a store-and-forward network's links must be computed to derive its default timeouts.

    Returns 0 for other kinds of network.
    """
    if world.network.contacts is None:
        return 0
    return wait_horizon_ns(world) + max(DAY_NS, MAX_DECISION_STEPS * (longest_wait_s(world) or 0) * SECOND_NS)


def slowest_decision_s(
    world: World, protocol: type[Replica], facts: ProtocolFacts, longest_wait_s: float
) -> float | None:
    """Estimate the longest time from a proposal until a quorum commits it, in an idle store-and-forward network.

    `longest_wait_s` is the longest time that a message waits for links. Return None if some proposal is never
    committed.
    """
    # If the contacts come from a file, proposals that are too late for its last contacts do not count.
    # The estimate is within a factor of `TIMEOUT_MARGIN` of the true maximum, unless the search exhausts
    # `SEARCH_BUDGET`.
    over_ns, committee = wait_horizon_ns(world), committee_of(world, protocol)
    plan = contacts_until(world, over_ns + round(MAX_DECISION_STEPS * longest_wait_s) * SECOND_NS)
    arrive, turns = ContactArrivals(plan), range(turns_needed(facts, 1))
    # A wait is longest just after a contact has ended.
    ends_ns = np.unique([0, *(contact.end_ns for contact in plan.contacts if contact.end_ns < over_ns)])

    def committed_ns(views: IntArray, starts_ns: IntArray) -> IntArray:
        """Return, for each view, when a quorum commits the block that the view's leader proposes at `starts_ns`."""
        leaders = [[round_robin(committee, View(view + turn)) for turn in turns] for view in views.tolist()]
        up: BoolArray = np.ones((len(views), committee.n), dtype=np.bool_)
        proposals = Proposals(starts_ns, np.array(leaders, dtype=np.int64), up)
        return reached_at(block_bounds(facts, arrive, proposals, committee), committee.quorum, committee.stakes)

    count = first_views(committee)[-1] + 1
    views = np.arange(0, count, 1 + count * committee.n // SEARCH_BUDGET)
    if plan.complete or contacts_until(world, over_ns + DAY_NS).complete:

        def too_late(start_ns: int) -> bool:
            return bool(committed_ns(views, np.full(len(views), start_ns)).max() >= FAR // 2)

        ends_ns = ends_ns[: max(1, bisect_left(ends_ns.tolist(), True, key=too_late))]
    longest_ns = _search_longest_ns(committed_ns, ends_ns.astype(np.int64), views, SEARCH_BUDGET // committee.n)
    return longest_ns / SECOND_NS if longest_ns < FAR // 2 else None


def _search_longest_ns(
    committed_ns: Callable[[IntArray, IntArray], IntArray], starts_ns: IntArray, views: IntArray, most: int
) -> int:
    """Estimate the worst-case time from a proposal to its commit, for any of `views` and any start time in `starts_ns`.

    `committed_ns(views, times)` gives the commit times of such proposals. At most about `most` proposals are tried.
    """
    # This is a bisection. Unless it reaches `most`, it ends within a factor of `TIMEOUT_MARGIN` of the true maximum.
    first, last = np.zeros(len(views), dtype=np.int64), np.full(len(views), len(starts_ns) - 1)
    until_ns = committed_ns(views, starts_ns[last])
    longest_ns = max((committed_ns(views, starts_ns[first]) - starts_ns[0]).max(), (until_ns - starts_ns[-1]).max())
    tried = 2 * len(views)
    # A later proposal is never committed earlier. For start times a < b, a proposal in between therefore takes at most
    # commit(b) - a. An interval is halved only while this limit exceeds the longest time found so far by the margin.
    while tried < most and longest_ns < FAR // 2:
        promised_ns = until_ns - starts_ns[np.minimum(first + 1, last)]
        open_ = (last - first > 1) & (promised_ns > TIMEOUT_MARGIN * longest_ns)
        if not open_.any():
            break
        chosen = open_ & (promised_ns >= np.median(promised_ns[open_]))
        middle = (first[chosen] + last[chosen]) // 2
        found_ns = committed_ns(views[chosen], starts_ns[middle])
        longest_ns = max(longest_ns, (found_ns - starts_ns[middle]).max())
        tried += len(middle)
        rest = open_ & ~chosen
        views = np.concatenate((views[rest], views[chosen], views[chosen]))
        first, last, until_ns = (
            np.concatenate((first[rest], first[chosen], middle)),
            np.concatenate((last[rest], middle, last[chosen])),
            np.concatenate((until_ns[rest], found_ns, until_ns[chosen])),
        )
    return int(longest_ns)
