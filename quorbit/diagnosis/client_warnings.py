"""Warnings about clients' transactions: they reached no replica, no leader proposed them, or no link carried them."""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from quorbit.diagnosis.coverage_gaps import coverage_warning
from quorbit.network.arrays import NEVER_NS
from quorbit.node.transactions.client_mempools import ClientRecord, Lanes
from quorbit.node.transactions.mempool import Pool
from quorbit.run_warnings import Kind, RunWarning, Topic
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.world.fault_effects import FaultEffect
from quorbit.world.fault_windows import Episodes
from quorbit.world.missing_routes import describe_uncovered_stations
from quorbit.world.network_objects import build_delay_map
from quorbit.world.run_settings import Setup
lazy from quorbit.measure.metrics import BlockMetrics

NOTABLE_SHARE: Final = 0.05
"""Share of a client's transactions that must be lost or overdue for a warning."""
MOST_NAMED: Final = 3
"""Number of clients that get a warning of their own; the rest are counted."""
LOSSES: Final = {
    "loss": "network.loss dropped them",
    "partition": "a partition cut it off",
    "fault_loss": "a fault dropped them",
    "receiver_down": "the replica to which it sent them was down",
    "reset": "a crash reset the connection that carried them",
    "buffer_full": "the buffers of links on the route were full",
    "link_lost": "links on the route ended while they carried them",
    "storage_full": "network.storage_mb was used up",
    "expired": "network.message_lifetime_s ran out before a route came",
}
"""The explanation to print for each reason for dropping a transaction. A missing route is explained separately."""


class ClientWarnings(NamedTuple):
    warnings: list[RunWarning]
    replaced: list[Topic]
    """The run's other warnings that these contain."""


def warn_of_clients(setup: Setup, pool: Pool, effects: Sequence[FaultEffect], until_ns: int) -> ClientWarnings:
    """Warn of clients whose transactions were lost, or had not reached a replica by `until_ns`, each with the reason.

    A client without a route gets one warning, which also has what the others say of its start and its coverage.
    """
    if not isinstance(pool, Lanes):
        return ClientWarnings([], [])
    warnings = list(_antenna_warning(setup))
    found, has_advised = list(_find_lost_clients(setup, pool, until_ns)), False
    for client, record, reason in found[:MOST_NAMED]:
        at, late = setup.scenario.client[client].at, reason == "late"
        if _needs_hybrid(setup, client):
            why = "it has no route, because fibre and satellites are joined only with network.hybrid = true"
        elif reason in LOSSES:
            why = LOSSES[reason]
        else:
            gap = "" if has_advised or late else next(coverage_warning(setup, until_ns, [at]), "")
            has_advised = has_advised or bool(gap)
            why = _why_no_route(setup, client, record, effects, gap, late=late)
            why += _crashed_suspect(setup, client, until_ns) if late else ""
        sent = len(record.submitted_ns)
        share = f"{sent - record.arrived:,} of {sent:,}"
        sentence = f"{share} transactions of client[{client}] at {at} reached no replica: {why}"
        warnings.append(RunWarning(Kind.LOST_TRANSACTIONS, f"client[{client}]", sentence))
    if len(found) > MOST_NAMED:
        sentence = f"transactions of other clients reached no replica either: {len(found) - MOST_NAMED:,} more"
        warnings.append(RunWarning(Kind.LOST_TRANSACTIONS, "client", sentence))
    unrouted = [client for client, _, reason in found if reason not in LOSSES]
    replaced: list[Topic] = [(Kind.UNROUTED_CLIENT, f"client[{client}]") for client in unrouted]
    if has_advised:
        replaced.append(Kind.COVERAGE_GAP)
    return ClientWarnings(warnings, replaced)


def _find_lost_clients(setup: Setup, lanes: Lanes, until_ns: int) -> Iterator[tuple[int, ClientRecord, str]]:
    """Yield each client's number, its record and its most frequent reason, which is "late" after more than Δ."""
    for number, record in sorted(lanes.clients.items()):
        client, submitted = number - setup.hosts, len(record.submitted_ns)
        due = bisect_right(record.submitted_ns, until_ns - setup.config.delta_ns)
        failed = record.lost + Counter(late=max(0, due - record.arrived - record.lost.total()))
        if submitted and (failed.total() >= NOTABLE_SHARE * submitted or _needs_hybrid(setup, client)):
            yield client, record, max(failed, key=failed.__getitem__, default="late")


def _antenna_warning(setup: Setup) -> Iterator[RunWarning]:
    """Yield a warning if a fibre client's site also acts as a satellite ground station, which may be unintended.

    This applies only to networks that combine fibre with store-and-forward satellite links.
    """
    scenario = setup.scenario
    if setup.world.network.contacts is None or not scenario.network.hybrid:
        return
    on_fibre = {client.at for client in scenario.client}
    for station in scenario.ground_station:
        if f"net/{station.name}" in on_fibre and station.has_antenna:
            yield RunWarning(
                Kind.PLACEMENT,
                station.name,
                f"{station.name} has a client, and also links to satellites as a ground station; if it has no antenna,"
                " give it a [[ground_station]] with customer = true,"
                f" and otherwise put the client at gs/{station.name}",
            )
            return


def _crashed_suspect(setup: Setup, client: int, until_ns: int) -> str:
    """Return a clause if a client's transactions may wait for a replica that is down at `until_ns`, or else ""."""
    if setup.world.network.contacts is None:
        return ""  # only store and forward keeps messages for a replica that is down
    chosen = setup.scenario.client[client].replica
    for replica in range(setup.hosts) if chosen is None else [chosen]:
        if any(begin < until_ns and (end is None or until_ns <= end) for begin, end in setup.down[replica]):
            return f"; they may also lie at a crashed replica, such as replica {replica}"
    return ""


def _needs_hybrid(setup: Setup, client: int) -> bool:
    """Return True if a client cannot reach its replicas because the scenario does not set `network.hybrid`.

    That setting joins the fibre and satellite networks. It is needed if the client is on one and all its replicas are
    on the other.
    """
    table, endpoints = setup.scenario.client[client], setup.world.delays.endpoints
    targets = endpoints if table.replica is None else [setup.world.hosts[table.replica]]
    apart = all(target.startswith("net/") != table.at.startswith("net/") for target in targets)
    return apart and not setup.scenario.network.hybrid


def _why_no_route(
    setup: Setup, client: int, record: ClientRecord, effects: Sequence[FaultEffect], gap: str, *, late: bool
) -> str:
    """Return a phrase that explains why a client's transactions reached no replica.

    `late` is True if they are still in transit, and False if they were dropped for lack of a route. `gap` is the
    warning on the client's coverage, or "".
    """
    world, network, table = setup.world, setup.scenario.network, setup.scenario.client[client]
    n = setup.hosts
    targets = slice(n) if table.replica is None else slice(table.replica, table.replica + 1)
    lacks = "they wait for a route" if late else "it had no route"
    intact = build_delay_map(setup.scenario, world.all_delays.endpoints, world.topology, (), n)

    def could_send(at_ns: int) -> bool:
        return world.network.contacts is not None or bool(intact.at(max(0, at_ns)).reachable[n + client, targets].any())

    # An outage can only take away a route that the client would have without it.
    outages = [
        (effect.name, any(table.at in episode.target.endpoints for episode in episodes))
        for effect, episodes in zip(effects, world.episodes, strict=True)
        if FAULTS[effect.kind].harms == "places"
        if episodes and episodes[0].window.begin_ns < world.network.duration_ns
        if could_send(episodes[0].window.begin_ns)
        if late or 2 * _count_sent_during(record, episodes) >= record.lost["no_route"]  # a wait may outlast its cause
    ]
    own = [name for name, strikes in outages if strikes]
    if own and intact.at(0).reachable[n + client, targets].any():
        return f"{lacks} because of the {own[0]}{gap and f'; {gap}'}"
    suspects = f"; the {outages[0][0]} may be the cause" if outages else ""
    if gap:
        return f"{lacks}{suspects}; {gap}"
    if world.all_delays.at(0).reachable[n + client, targets].any():
        if late:
            return f"they queue on slow links or wait for a route{suspects}"
        return f"it lost its route in the run{suspects}"
    if world.topology is None or table.at.startswith("net/"):
        key = "terrestrial" if isinstance(network.terrestrial, Path) else "file" if network.file else None
        return lacks + (f", and network.{key} gives it no link to a replica" if key and not outages else suspects)
    blind = describe_uncovered_stations([table.at], world.topology)
    return f"{lacks}; at the start {blind or 'no chain of links leads from it to a replica'}{suspects}"


def _count_sent_during(record: ClientRecord, episodes: Episodes) -> int:
    sent_by = partial(bisect_right, record.submitted_ns)
    return sum(sent_by(each.window.end_ns or NEVER_NS) - sent_by(each.window.begin_ns) for each in episodes)


def backlog_cause(setup: Setup, lanes: Lanes, metrics: BlockMetrics, backlog: int) -> str | None:
    """Return a phrase that says where most unfinished transactions are stuck, or None if that is unknown.

    `backlog` is the number of unfinished transactions. Two places are recognised:

    - in transit to a replica;
    - in mempools from which no transaction became final in the second half of the run.
    """
    in_transit = sum(len(each.submitted_ns) - each.arrived - each.lost.total() for each in lanes.clients.values())
    if 2 * in_transit > backlog:
        return f"{in_transit:,} of them have not reached a replica"
    served: set[int] = set()
    for block, _, final_ns in metrics.blocks(*metrics.final_ns):
        if 2 * final_ns >= metrics.duration_ns:
            served.update(lane for lane, _, count in block.payload.lanes if count)
    starved = Counter({lane: count for lane, count in count_waiting(lanes, metrics).items() if lane not in served})
    if 2 * starved.total() <= backlog:
        return None
    ((lane, _),) = starved.most_common(1)
    censored, replica = divmod(lane, setup.hosts)
    if censored:
        return f"censors leave out the transactions of client[{censored - setup.hosts}]"
    where = f"they stay at replicas such as replica {replica}, whose transactions no final block took in that time"
    if keeps_transactions(setup):
        return f'{where}; with workload.share = "all" they would be passed on to the leaders'
    return where


def count_waiting(lanes: Lanes, metrics: BlockMetrics) -> Counter[int]:
    """Count by lane the transactions that entered a mempool, and were not final at the end."""
    waiting = Counter({number: lane.entered_by(metrics.duration_ns) for number, lane in lanes.lanes.items()})
    for block, _, _ in metrics.blocks(*metrics.final_ns):
        for lane, _, count in block.payload.lanes:
            waiting[lane] -= count
    return waiting


def keeps_transactions(setup: Setup) -> bool:
    """Return True if a client's transactions wait until the replica that received them leads."""
    rules = setup.submissions
    return rules is not None and rules.share_interval_ns is None and not rules.side_by_side
