"""Checks that an honest host which is up and connected catches up with the final chain.

A host that does not is a warning in a run, and a failure under `quorbit fuzz`. The check reads the recorded commits
after the run. It is silent if the run cannot tell: if it ends too soon, if the host's links or CPU are too slow for the
chain, or if the protocol promises nothing.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Final, NamedTuple

import numpy as np

from quorbit.checks.observers import Watch
from quorbit.consensus.fetcher import MAX_ANSWER_BYTES, Timing, block_bytes
from quorbit.consensus.membership import epoch_of
from quorbit.consensus.messages import MIN_ANSWER_BYTES, Block
from quorbit.consensus.replica import Lottery
from quorbit.consensus.types import ReplicaId
from quorbit.measure.block_ledger import NOT_YET, Ledger
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.network_load import NetworkMetrics
from quorbit.network.arrays import NEVER_NS, UNREACHABLE, IntArray
from quorbit.network.delivery.faults import NETWORK_FAULTS
from quorbit.node.cpu import Work
from quorbit.scenario.quantities import milliseconds
from quorbit.time_units import format_duration
from quorbit.world.run_settings import Setup, protocol_parameters, retry_ns_of

CATCHING_UP: Final = "catching up"
"""The name of the check, with which its warning begins."""
RETRIES: Final = 3
"""Time that a host gets to notice and fetch a small gap, in units of the time in which a healthy chain grows."""
FEW_BLOCKS: Final = 4
"""A host that lacks fewer blocks is not behind: a pipelined protocol tells it of them only with the next ones."""
FOLLOWER_SLOWDOWN, VOTER_SLOWDOWN = 4, 16
"""A transfer may take this many times as long as on an idle route. Voters share their links with the whole protocol."""
BLOCKS_PER_ROUND_TRIP: Final = 8
"""The slowest pace that is expected, however small the blocks are."""
TRIPS_PER_HOP: Final = 3
"""Gossip may announce a block, wait for the request, and only then send it."""
MAX_LOSS: Final = 0.05
"""Probability of loss above which retries, and not the protocol, decide how long catching up takes."""
ROUTE_SAMPLES: Final = 32
EXAMINED: Final = 8
"""Number of backlogs whose routes are examined, if there are more."""


class _Backlog(NamedTuple):
    """Consecutive final blocks that one host committed much later than the first honest replica did, or never."""

    host: int
    is_voter: bool
    blocks: Sequence[Block]
    first_ns: IntArray
    """The time of each block's first commit or, in a mined chain, of the next news from an honest miner."""
    until_ns: int
    """The time at which the host committed the last of them, or at which the run ended."""
    lacking: int
    """The number of them that the host never committed."""


class _Routes(NamedTuple):
    """The worst of a host's routes to the honest voters, in the period from `since_ns` in which they all existed."""

    since_ns: int
    round_trip_ns: int
    ns_per_byte: float


def catching_up_failures(warnings: Sequence[str]) -> dict[str, str]:
    """Return the check's name with its sentence if it is among a result's `warnings`, and else an empty dictionary."""
    found = [each for each in warnings if each.startswith(f"{CATCHING_UP}: ")]
    return {CATCHING_UP: found[0]} if found else {}


def catching_up_warning(
    setup: Setup, watch: Watch, metrics: BlockMetrics, work: Sequence[Work], network: NetworkMetrics
) -> Iterator[str]:
    """Yield a warning if a host of a safe run stayed behind for longer than its peers and its links explain."""
    is_reliable = setup.world.network.contacts is None and setup.scenario.network.loss <= MAX_LOSS
    if not is_reliable or network.drops.get("buffer_full") or any(check.broken for check in watch.checks):
        return
    retry_ns = retry_ns_of(setup.scenario, setup.protocol) + _gossip_ns(setup)
    # The routes below are those of an idle network, but a burst of other messages can hold up a request or its answer.
    queued_ns = 0 if network.delays_ms is None else milliseconds(network.delays_ms.longest_queueing)
    busy = {host for host, each in enumerate(work) if each.queued_max_ns > retry_ns}
    suspects = (
        (backlog, begin_ns)
        for backlog in _backlogs(setup, watch, metrics, retry_ns)
        if backlog.host not in busy
        and (begin_ns := _undisturbed_since_ns(setup, backlog, retry_ns)) + RETRIES * retry_ns < backlog.until_ns
    )
    for backlog, begin_ns in islice(suspects, EXAMINED):
        routes = _routes_since(setup, backlog.host, _sources(setup, backlog), begin_ns, backlog.until_ns)
        since_ns = begin_ns if routes.since_ns == begin_ns else _told_ns(setup, backlog, routes.since_ns, retry_ns)
        if since_ns + _allowed_ns(setup, backlog, routes, retry_ns) + queued_ns < backlog.until_ns:
            yield _describe(setup, backlog, since_ns)
            return


def _gossip_ns(setup: Setup) -> int:
    """Return the further time that gossip may need for a block, because Δ bounds only one trip of one hop."""
    if setup.scenario.network.dissemination != "gossip":
        return 0
    hops = setup.hosts.bit_length()
    return hops * TRIPS_PER_HOP * setup.config.delta_ns


def _backlogs(setup: Setup, watch: Watch, metrics: BlockMetrics, retry_ns: int) -> Iterator[_Backlog]:
    """Yield the long backlogs of the honest followers, and of the honest voters of the last epoch."""
    ledger, rows, end_ns = watch.ledger, metrics.chain.rows, metrics.duration_ns
    if len(rows) < FEW_BLOCKS or end_ns <= RETRIES * retry_ns:
        return
    committed_ns, blocks = ledger.committed_ns, [ledger.blocks[row] for row in rows.tolist()]
    first_ns = committed_ns.min(axis=1, where=committed_ns != NOT_YET, initial=NEVER_NS)[rows]
    if isinstance(setup.facts.shape, Lottery):
        first_ns = _next_honest_news_ns(setup, ledger, first_ns, end_ns)
    epoch = 0 if watch.router is None else watch.router.current
    begin = sum(epoch_of(block) < epoch for block in blocks) if epoch else 0
    tables = [(_voters(setup, epoch), True, begin, committed_ns, rows[begin:])]
    if watch.followers is not None and (membership := setup.config.membership) is not None:
        theirs = watch.followers.ledger
        their_rows = np.array([theirs.row(block.id) for block in blocks])
        tables.append((membership.followers, False, 0, theirs.committed_ns, their_rows))
    for hosts, is_voter, begin, times_ns, chosen in tables:
        # One column at a time would be slow with thousands of hosts, so first find those that were ever late.
        due_ns = np.full((len(times_ns), 1), NEVER_NS)
        due_ns[chosen, 0] = first_ns[begin:] + RETRIES * retry_ns
        late = (times_ns > due_ns) | ((times_ns == NOT_YET) & (due_ns < end_ns))
        for column in np.flatnonzero(late.any(axis=0)).tolist():
            if hosts[column] in setup.honest:
                own_ns = times_ns[chosen, column]
                for span, until_ns, lacking in _late_spans(own_ns, first_ns[begin:], retry_ns, end_ns):
                    yield _Backlog(
                        hosts[column], is_voter, blocks[begin:][span], first_ns[begin:][span], until_ns, lacking
                    )


def _next_honest_news_ns(setup: Setup, ledger: Ledger, times_ns: IntArray, end_ns: int) -> IntArray:
    """Return for each time when an honest miner next makes the longest chain longer, or `end_ns` if none does.

    Only such a block is sure to tell a host what it lacks, because a Byzantine miner can withhold its own.
    """
    news_ns, highest = [], 0
    for block, proposed_ns in zip(ledger.blocks, ledger.proposed_ns.tolist(), strict=True):
        if block.height > highest and block.proposer in setup.honest:
            published_ns = proposed_ns + _building_ns(setup, block.proposer)
            if _up_since_ns(setup, block.proposer, published_ns) <= proposed_ns:
                news_ns.append(min(published_ns, end_ns))
        highest = max(highest, block.height)
    ordered_ns = np.array([*sorted(news_ns), end_ns], np.int64)
    return ordered_ns[np.searchsorted(ordered_ns[:-1], times_ns)]


def _building_ns(setup: Setup, miner: int) -> int:
    """Return the time from a block's proposal to its publication. Only with slots do the two differ."""
    parameters = setup.config.parameters_of(miner, setup.protocol)
    return milliseconds(getattr(parameters, "build_ms", 0)) if getattr(parameters, "slot_ms", 0) else 0


def _late_spans(own_ns: IntArray, first_ns: IntArray, retry_ns: int, end_ns: int) -> Iterator[tuple[slice, int, int]]:
    """Yield each run of blocks that a host committed late, the time at which it ended, and how many are lacking."""
    # A new voter skips the blocks before its snapshot, so a later block counts for them.
    reached_ns = np.minimum.accumulate(np.where(own_ns == NOT_YET, NEVER_NS, own_ns)[::-1])[::-1]
    late = np.minimum(reached_ns, end_ns) > first_ns + retry_ns
    # A run of late blocks ends where the host has caught up before it could know of the next block.
    continues = np.concatenate(([False], late[:-1] & late[1:] & (reached_ns[:-1] > first_ns[1:]), [False]))
    begins, ends = np.flatnonzero(late & ~continues[:-1]), np.flatnonzero(late & ~continues[1:]) + 1
    for begin, end in zip(begins.tolist(), ends.tolist(), strict=True):
        if end - begin >= FEW_BLOCKS:
            lacking = int((reached_ns[begin:] == NEVER_NS).sum()) if reached_ns[end - 1] == NEVER_NS else 0
            # The last few may wait for the chain to go on.
            yield slice(begin, end), min(int(reached_ns[end - FEW_BLOCKS]), end_ns), lacking


def _voters(setup: Setup, epoch: int) -> Sequence[int]:
    membership = setup.config.membership
    return range(setup.committee.n) if membership is None else membership.committees[epoch]


def _sources(setup: Setup, backlog: _Backlog) -> dict[ReplicaId, int]:
    """Return the honest voters of the backlog's first block that are up at its end, by their seats."""
    voters, until_ns = _voters(setup, epoch_of(backlog.blocks[0])), backlog.until_ns
    return {
        ReplicaId(seat): host
        for seat, host in enumerate(voters)
        if host in setup.honest and _up_since_ns(setup, host, until_ns) < until_ns
    }


def _undisturbed_since_ns(setup: Setup, backlog: _Backlog, retry_ns: int) -> int:
    """Return the time from which the host and a quorum were up, and no fault kept it from learning of its backlog."""
    first_ns, until_ns = backlog.first_ns, backlog.until_ns
    if calm_ns := _calm_since_ns(setup, until_ns):
        # A fetch cannot tell lost answers from slow ones, so its last request may have the longest timeout.
        calm_ns += Timing.of(setup.config.delta_ns).turn_ns
    since_ns = max(int(first_ns[0]), _up_since_ns(setup, backlog.host, until_ns), calm_ns)
    if since_ns >= until_ns:
        return until_ns
    sources = _sources(setup, backlog)
    if setup.committee.votes(list(sources)) < setup.committee.quorum:
        return until_ns
    since_ns = max(since_ns, *(_up_since_ns(setup, host, until_ns) for host in sources.values()))
    return _told_ns(setup, backlog, since_ns, retry_ns)


def _told_ns(setup: Setup, backlog: _Backlog, since_ns: int, retry_ns: int) -> int:
    """Return the time from which a host that is up and connected from `since_ns` can know of its backlog."""
    first_ns, until_ns = backlog.first_ns, backlog.until_ns
    parameters = protocol_parameters(setup.scenario, setup.protocol)
    if not setup.facts.has_leaders or not getattr(parameters, "propose_empty", True):
        # These protocols send nothing between blocks, so only a later block tells a host that it is behind.
        return int(first_ns[first_ns > since_ns + retry_ns].min(initial=until_ns))
    return since_ns


def _up_since_ns(setup: Setup, host: int, end_ns: int) -> int:
    """Return the time of the host's last start, which is at least `end_ns` if the host is down then."""
    restarts_ns = (back_ns for down_ns, back_ns in setup.down[host] if down_ns <= end_ns)
    return max((NEVER_NS if each is None else each for each in restarts_ns), default=0)


def _calm_since_ns(setup: Setup, end_ns: int) -> int:
    """Return the time from which no fault loses or delays messages. Outages show in the routes instead."""
    windows = (
        episode.window
        for fault, episodes in zip(setup.scenario.fault, setup.world.episodes, strict=True)
        if fault.kind in NETWORK_FAULTS
        for episode in episodes
    )
    return max((each.end_ns or end_ns for each in windows if each.begin_ns < end_ns), default=0)


def _routes_since(setup: Setup, host: int, sources: Mapping[ReplicaId, int], begin_ns: int, end_ns: int) -> _Routes:
    """Sample the routes between `host` and the `sources`, and describe them since one was last missing or beyond Δ."""
    outages_ns = [each.window.begin_ns for episodes in setup.world.episodes for each in episodes]
    times_ns = {*np.linspace(begin_ns, end_ns - 1, ROUTE_SAMPLES).astype(np.int64).tolist(), *outages_ns}
    found, peers = None, list(sources.values())
    limits = setup.config.conditions.host_limits
    sources_ns_per_byte = 0.0 if limits is None else max(map(limits.slowest_ns_per_byte, peers))
    for at_ns in sorted(each for each in times_ns if begin_ns <= each < end_ns):
        snapshot = setup.world.whole_plan.at(at_ns)
        delays_ns = np.concatenate((snapshot.delay_ns[host][peers], snapshot.delay_ns[peers, host]))
        if UNREACHABLE in delays_ns or delays_ns.max() > setup.config.delta_ns:
            found = None
            continue
        worst = found or _Routes(at_ns, 0, sources_ns_per_byte)
        found = _Routes(
            worst.since_ns,
            max(worst.round_trip_ns, 2 * int(delays_ns.max())),
            max(worst.ns_per_byte, float(snapshot.ns_per_byte[peers, host].max())),
        )
    return found or _Routes(end_ns, 0, 0.0)


def _allowed_ns(setup: Setup, backlog: _Backlog, routes: _Routes, retry_ns: int) -> int:
    """Return the time that a host may need to notice its backlog, to ask every useless voter, and for the transfer."""
    sync, byzantine = setup.config.sync, setup.hosts - len(setup.honest)
    timings = [Timing.of(setup.config.delta_ns), *(() if sync is None else (sync.timing,))]
    down = max(0, setup.committee.n - len(_sources(setup, backlog)) - byzantine)
    # A peer that is down costs its own timeout, and that of a return to a peer that named the block.
    asking_ns = max(byzantine * each.liar_ns + 2 * down * each.backoff_ns for each in timings)
    size_bytes = sum(map(block_bytes, backlog.blocks))
    if backlog.is_voter and sync is not None:
        size_bytes += sync.state_bytes or 0
    round_trips = max(len(backlog.blocks) / BLOCKS_PER_ROUND_TRIP, 2 * size_bytes / MAX_ANSWER_BYTES)
    # A fetch begins with a small request, and needs a round trip for each doubling.
    round_trips += (min(size_bytes, MAX_ANSWER_BYTES) // MIN_ANSWER_BYTES).bit_length()
    sending_ns = (VOTER_SLOWDOWN if backlog.is_voter else FOLLOWER_SLOWDOWN) * size_bytes * routes.ns_per_byte
    return RETRIES * retry_ns + asking_ns + round(max(sending_ns, round_trips * routes.round_trip_ns))


def _describe(setup: Setup, backlog: _Backlog, since_ns: int) -> str:
    begin, end = (format_duration(round(each / 1e9, 1)) for each in (since_ns, backlog.until_ns))
    outcome = (
        f"lacks {backlog.lacking:,} final blocks" if backlog.lacking else f"was {len(backlog.blocks):,} blocks late"
    )
    return (
        f"{CATCHING_UP}: {'replica' if backlog.is_voter else 'follower'} {backlog.host} at"
        f" {setup.world.hosts[backlog.host]} stayed behind from {begin} to {end} and {outcome}, although it was up and"
        " connected, and its links are fast enough for the chain"
    )
