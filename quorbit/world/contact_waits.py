"""Computes how long messages between replicas wait for a link in a store-and-forward network.

A contact is a period in which a link exists.
"""

from collections.abc import Callable, Iterator
from functools import lru_cache
from math import ceil
from statistics import median
from typing import Final

import numpy as np

from quorbit.network.arrays import SECOND_NS
from quorbit.network.model import DAY_NS
from quorbit.network.routes.contact_graph import ContactGraph
from quorbit.network.routes.contacts import ContactPlan
from quorbit.network.routes.slowest_delivery import longest_delivery_ns
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario.quantities import in_short, seconds
from quorbit.time_units import format_duration
lazy from quorbit.world.build import World

LONGEST_DAYS: Final = 32
"""Maximum number of days of contacts to search for a route between every pair of replicas."""
MOST_NAMED: Final = 3
"""Number of replicas that a message lists by name; the rest are counted."""

_cached_wait_ns = lru_cache(maxsize=8)(longest_delivery_ns)


def contacts_until(world: World, until_ns: int) -> ContactPlan:
    """Return the schedule of when each link exists, up to `until_ns`. The world must use store-and-forward."""
    assert world.network.contacts is not None, "only messages that wait have contacts"
    return world.network.contacts(until_ns)


def wait_horizon_ns(world: World) -> int:
    """Return the period in ns over which waits for links are evaluated: the run's duration, but at least one day."""
    return max(seconds(world.scenario.duration_s), DAY_NS)


def always_linked(world: World, until_ns: int) -> bool:
    """Return True if no message between replicas has to wait for a link before `until_ns`.

    Returns False if all replicas share one endpoint, because they then use no links at all.
    """
    plan, n = contacts_until(world, until_ns), len(world.delays.endpoints)
    return len(set(plan.members[:n])) > 1 and _cached_wait_ns(plan, n, until_ns) == 0


def longest_wait_s(world: World, begin: Callable[[str], None] = lambda _: None) -> int | None:
    """Return an upper bound in whole seconds on the delivery time between replicas, including waits for links.

    Returns None if some pair of replicas has no route within a month. `begin` is told each phase of the search.
    """
    # If the contacts come from a file, a message that is sent after its last route has closed does not count.
    found_ns = _search_waits(world, begin)[1]
    return None if found_ns is None else ceil(found_ns / SECOND_NS) + 1


def _search_waits(world: World, begin: Callable[[str], None] = lambda _: None) -> tuple[ContactPlan, int | None]:
    """Find the longest time that a message between replicas can take, including waits for links to come up.

    Returns (the link schedule that was searched, that time in ns). The time is None if some message is never delivered.
    """
    # Look ever further ahead in the schedule, until every message has a route.
    over_ns, days, so_far = wait_horizon_ns(world), 1, ""
    while True:
        until_ns = over_ns + days * DAY_NS
        span = format_duration(until_ns / SECOND_NS)
        begin(f"{so_far}finding {span} of contacts")
        plan = contacts_until(world, until_ns)
        begin(f"{so_far}finding the longest wait in {span}")
        found_ns = _cached_wait_ns(plan, len(world.delays.endpoints), over_ns)
        if found_ns is not None or plan.complete or days >= LONGEST_DAYS:
            return plan, found_ns
        days, so_far = 2 * days, f"some replicas have no route in {span}; "


def early_end_warning(world: World) -> Iterator[RunWarning]:
    """Yield a warning if a replica's last link in a contact plan file ends well before the run does."""
    plan, longest_ns = _search_waits(world)
    if not plan.complete or longest_ns is None:
        return
    last_ns = dict.fromkeys(plan.members[: len(world.delays.endpoints)], 0)
    for contact in plan.contacts:
        if contact.tail in last_ns:
            last_ns[contact.tail] = max(last_ns[contact.tail], contact.end_ns)
    early = sorted(
        (end_ns, node) for node, end_ns in last_ns.items() if end_ns + longest_ns < world.network.duration_ns
    )
    if early and len(last_ns) > 1:
        (end_ns, node), more = early[0], f", and {len(early) - 1:,} more replicas' too" if len(early) > 1 else ""
        yield RunWarning(
            Kind.CONTACT_WAITS,
            plan.names[node],
            f"the contacts of {plan.names[node]} end after {format_duration(end_ns / SECOND_NS)}, before the run does"
            f"{more}; later messages never arrive, so list more contacts or shorten duration_s",
        )


def describe_disconnected_replicas(world: World) -> str:
    """Return a message that names the replicas with no route between them within a month, or "" if there are none."""
    plan = _search_waits(world)[0]
    sent_ns = 0 if plan.complete else wait_horizon_ns(world)
    names, graph = world.delays.endpoints, ContactGraph(plan.contacts, len(plan.names))
    nodes = np.array(plan.members[: len(names)])
    apart = np.ones((len(names), len(names)), dtype=np.bool_)
    for replica, node in enumerate(nodes.tolist()):
        apart[replica] = ~np.isin(nodes, list(graph.arrivals(node, sent_ns, booked=False)))
    pairs = np.argwhere(apart)
    if not len(pairs):
        return ""
    # Replicas at the same endpoint always reach each other, so ignore those pairs.
    alone = [name for name, node, cut in zip(names, nodes, apart, strict=True) if (cut | (nodes == node)).all()]
    if alone:
        whom = f"from {in_short(alone, MOST_NAMED)} to any replica at another endpoint"
    else:
        one, other = pairs[0]
        more = f", nor between {len(pairs) - 1:,} other pairs" if len(pairs) > 1 else ""
        whom = f"from {names[one]} to {names[other]}{more}"
    when = "over the contacts in the file" if plan.complete else "within a month"
    return f"no message gets {whom} {when}, however long it waits"


def list_passes_ns(world: World) -> list[int]:
    """List the times for which temporary links exist."""
    plan = contacts_until(world, wait_horizon_ns(world))
    return [each.end_ns - each.begin_ns for each in plan.contacts if 0 < each.begin_ns < each.end_ns < plan.until_ns]


def median_pass_s(world: World) -> float:
    """Return the median time in seconds for which a temporary link exists, or 0 if all links are permanent."""
    passes_ns = list_passes_ns(world)
    return median(passes_ns) / SECOND_NS if passes_ns else 0.0


def snapshot_option_warning(world: World, option: str) -> Iterator[RunWarning]:
    """In a store-and-forward network, yield a warning that the command-line `option` ignores future links.

    Such an option looks only at the links that exist at one moment, although messages could wait for later ones.
    """
    if world.network.contacts is not None:
        yield RunWarning(
            Kind.CONTACT_WAITS,
            option,
            f"{option} uses the links of one moment, and no later contacts; --between gives the longest wait",
        )
