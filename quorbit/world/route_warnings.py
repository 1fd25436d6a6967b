"""Warnings about the routes at the start of a run: they are missing, take detours, or are too slow for Δ."""

from collections.abc import Iterator, Sequence
from math import ceil

from quorbit.network.arrays import UNREACHABLE
from quorbit.network.delay_map import DelayMap, Outage
from quorbit.network.model import NetworkModel
from quorbit.network.space.links import Topology
from quorbit.node.protocol_registry import needs_import
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario import Scenario
from quorbit.scenario.checks.protocol import is_lottery
from quorbit.scenario.merge.derived_delta import derives_delta
from quorbit.world.link_limits import detour_warning, isl_limit_warning
from quorbit.world.missing_routes import missing_routes


def route_warnings(
    scenario: Scenario,
    delays: DelayMap,
    network: NetworkModel,
    *,
    topology: Topology | None,
    hosts: Sequence[str],
    outages: Sequence[Outage],
) -> Iterator[RunWarning]:
    """Yield all warnings about routes. `delays` are those between the replicas; `network` has the clients too."""
    if network.contacts is not None:  # messages that wait for contacts need no route at any time
        return

    # If all replicas reach each other through one hub, no route is missing, and none is slower than that detour.
    # This spares the search for all routes, which can take longer than a run that floods its messages.
    detour_ns = delays.detour_ns()
    may_lack_routes = detour_ns is None
    missing = missing_routes(scenario, delays, topology) if may_lack_routes else None

    # A limit on links that explains the missing routes gives the whole answer, so detours are not mentioned then.
    blamed_on_limit = None
    if missing is not None and topology is not None:
        blamed_on_limit = next(isl_limit_warning(scenario, topology, hosts, outages, missing.warning), None)
    if missing is not None:
        kind = Kind.MISSING_ISLS if missing.lacks_isls else Kind.MISSING_ROUTES
        yield RunWarning(kind, "replicas", blamed_on_limit or missing.warning)
    if blamed_on_limit is None:
        yield from detour_warning(scenario, network.orbits, hosts, outages)

    if may_lack_routes:
        yield from _unrouted_client_warnings(scenario, network.delays, len(hosts))

    hops, _ = delta_span(scenario)
    covers_every_route = detour_ns is not None and scenario.consensus.delta_ms * 1e6 >= hops * detour_ns
    if not covers_every_route:
        yield from short_delta_warning(scenario, delays)


def _unrouted_client_warnings(scenario: Scenario, all_delays: DelayMap, hosts: int) -> Iterator[RunWarning]:
    """Yield a warning for each client that has no route to its target replica at the start."""
    for number, client in enumerate(scenario.client):
        delays_ns = all_delays.at(0).delay_ns[hosts + number]  # clients are numbered after the hosts
        if client.replica is None:
            targets = slice(hosts)
            problem = "reaches no replica"
        else:
            targets = slice(client.replica, client.replica + 1)
            problem = f"does not reach replica {client.replica}"
        if (delays_ns[targets] == UNREACHABLE).all():
            name = f"client[{number}]"
            yield RunWarning(Kind.UNROUTED_CLIENT, name, f"{name} at {client.at} {problem} at the start")


def delta_span(scenario: Scenario) -> tuple[int, float]:
    """Return what Δ must cover: a number of delays in a row, and a wait in ms.

    That is a whole broadcast, except among miners. They use Δ only to fetch a block, which they ask one peer for.
    """
    name, network = scenario.consensus.protocol, scenario.network
    if not needs_import(name, None) and is_lottery(name):  # opening a stored run must execute none of its code
        return 1, 0.0
    return network.delays_per_broadcast, network.broadcast_wait_ms


def broadcast_ms(scenario: Scenario, delays: DelayMap) -> tuple[float, float]:
    """Return the slowest route's delay at time 0, and a broadcast's time over such routes without transmission."""
    slowest_ms = delays.at(0).slowest_ns / 1e6
    return slowest_ms, scenario.network.delays_per_broadcast * slowest_ms + scenario.network.broadcast_wait_ms


def short_delta_warning(scenario: Scenario, delays: DelayMap) -> Iterator[RunWarning]:
    """Yield a warning if the protocol's delay bound Δ (`consensus.delta_ms`) is too short for a broadcast."""
    if derives_delta(scenario):
        return
    delta_ms = scenario.consensus.delta_ms
    hops, waits_ms = delta_span(scenario)
    slowest_ms, _ = broadcast_ms(scenario, delays)
    needed_ms = hops * slowest_ms + waits_ms
    if delta_ms >= needed_ms:
        return
    evidence = f"the slowest route takes {slowest_ms:.4g} ms"
    if hops > 1:
        evidence += f", and a broadcast may take {hops} such delays"
    if waits_ms:
        evidence += f" and wait {waits_ms:g} ms for gossip's sleep and flush"
    yield RunWarning(
        Kind.SHORT_DELTA,
        "consensus.delta_ms",
        f"consensus.delta_ms = {delta_ms:g} is too short for this network: {evidence}; use more than {ceil(needed_ms)}",
    )
