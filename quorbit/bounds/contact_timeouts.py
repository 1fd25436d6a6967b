"""Derives default timing settings for store-and-forward networks from their contacts (periods in which a link is up).

The settings are the assumed maximum message delay Δ, the view timeout and the block interval.
"""

from bisect import bisect_left
from collections.abc import Callable, Mapping
from copy import replace
from math import floor
from typing import Final

import numpy as np

from quorbit.bounds.contact_arrivals import ContactArrivals
from quorbit.bounds.leaders import sampled_leaders, successive_leaders
from quorbit.bounds.zero_load import FAR, Proposals, block_bounds, first_views, turns_needed
from quorbit.consensus.pace import pace_keys, units_per_s
from quorbit.consensus.pacemaker import SPARE_DELTAS, view_wait_ns
from quorbit.consensus.replica import Checkpoints, Dag, Lockstep, Lottery, ProtocolFacts, Replica
from quorbit.measure.statistics import reached_at
from quorbit.network.arrays import SECOND_NS, BoolArray, IntArray
from quorbit.network.model import DAY_NS
from quorbit.scenario.merge.key_sources import is_default
from quorbit.scenario.merge.origin import DELTA
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.shared_parameters import shared_parameters
from quorbit.world.bookings import epoch_advice
from quorbit.world.build import World
from quorbit.world.contact_waits import (
    contacts_until,
    describe_disconnected_replicas,
    list_passes_ns,
    longest_wait_s,
    median_pass_s,
    wait_horizon_ns,
)
from quorbit.world.run_settings import Setup, committee_of, protocol_parameters, scenario_pace

SEARCH_BUDGET: Final = 30_000
"""Search budget for the slowest decision: the maximum of (proposals evaluated) × (replicas)."""
MAX_DECISION_STEPS: Final = 8
"""Maximum number of sequential message delays in one decision."""
TIMEOUT_MARGIN: Final = 1.1
"""Safety factor: the initial view timeout is this multiple of the slowest decision found."""
FEWEST_FINALITIES: Final = 5
MOST_FINALITIES: Final = 20
"""Between replicas that are always connected, a median pass lasts this many times to finality at most. That limits
the cost of a run."""


def derive_timing(world: World, protocol: type[Replica]) -> Mapping[str, float]:
    """Derive the timing settings that a store-and-forward scenario omits, and return them by name.

    The settings are the delay bound Δ, the view timeout and the block interval. They follow from the times at which
    links are up.
    """
    consensus, longest_s = world.scenario.consensus, longest_wait_s(world)
    parameters = protocol_parameters(world.scenario, protocol)
    facts = protocol.facts_with(parameters)
    found: dict[str, float] = {}
    if is_default(world.scenario, DELTA):
        if longest_s is None and world.scenario.network.bookings is not None:
            text = f"{describe_disconnected_replicas(world)}; book more passes, or give consensus.delta_ms"
            raise world.scenario.error([Mistake(("network", "bookings"), text + epoch_advice(world.scenario))])
        if longest_s is None:
            text = f"must be given, as {describe_disconnected_replicas(world)}"
            raise world.scenario.error([Mistake(("consensus", "delta_ms"), text)])
        found["delta_ms"] = longest_s * 1e3
    pace = scenario_pace(world.scenario, protocol)
    interval_s = pace.interval_s
    key = next(iter(pace_keys(protocol)), None)
    # Slots follow from Δ. Miners need the longest wait between blocks to avoid forks, and leaders follow the passes.
    if key is not None and key not in shared_parameters(world.scenario) and not isinstance(facts.shape, Checkpoints):
        derived_s = longest_s if facts.reverts else _leaders_interval_s(world, pace.finality_blocks)
        if derived_s is not None:
            interval_s = derived_s
            found[key] = float(derived_s) * units_per_s(key)
            parameters = replace(parameters, **{key: found[key]})
    takes_time = facts.timeout_deltas is not None and not isinstance(facts.shape, Lockstep | Dag | Lottery | None)
    if consensus.timeout_ms is None and takes_time and longest_s is not None:
        slowest_s = slowest_decision_s(world, protocol, facts, longest_s)
        if slowest_s is not None:
            # Replicas take this timeout as written, so it must hold all waits of a healthy view.
            healthy_s = view_wait_ns(protocol, parameters) / SECOND_NS + min(slowest_s, SPARE_DELTAS * longest_s)
            found["timeout_ms"] = (floor(max(slowest_s * TIMEOUT_MARGIN + interval_s, healthy_s)) + 1) * 1e3
    return found


def _leaders_interval_s(world: World, finality_blocks: float) -> float | None:
    """Return one median pass, or less if only clients wait for passes; None without passes.

    A block is then final within half of the shortest pass, so that no reply misses its pass. Without any interval,
    hours of blocks would take too long to simulate.
    """
    pass_s = median_pass_s(world)
    if not pass_s or longest_wait_s(world) != 1:  # 1 s is only what is added for the route
        return pass_s
    finality_s = min(list_passes_ns(world)) / SECOND_NS / 2
    finality_s = min(max(finality_s, pass_s / MOST_FINALITIES), pass_s / FEWEST_FINALITIES)
    # With one digit, the repetitions of a study mostly get the same interval, although their passes differ a little.
    return float(f"{finality_s / finality_blocks:.1g}")


def timing_span_ns(world: World) -> int:
    """Return for how long store-and-forward links must be computed to derive the timeouts; 0 for other networks."""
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
    arrive, turns = ContactArrivals(plan), turns_needed(facts, 1)
    lead = sampled_leaders(Setup(world, protocol))
    # A wait is longest just after a contact has ended.
    ends_ns = np.unique([0, *(contact.end_ns for contact in plan.contacts if contact.end_ns < over_ns)])

    def committed_ns(views: IntArray, starts_ns: IntArray) -> IntArray:
        """Return, for each view, when a quorum commits the block that the view's leader proposes at `starts_ns`."""
        leaders = successive_leaders(world.scenario, committee, lead, views.tolist(), turns)
        up: BoolArray = np.ones((len(views), committee.n), dtype=np.bool_)
        proposals = Proposals(starts_ns, leaders, up)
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
