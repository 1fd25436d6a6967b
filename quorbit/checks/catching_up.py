"""Checks that an honest host which is up and connected catches up with the final chain.

A host that does not is a warning in a run, and a failure under `quorbit fuzz`. The check reads the recorded commits
after the run. It does not apply if something other than the protocol can explain a lag, and then says what.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np

from quorbit.checks.invariants import Verdict, not_applicable
from quorbit.checks.observers import Watch
from quorbit.consensus.fetcher import MAX_ANSWER_BYTES, Timing, block_bytes
from quorbit.consensus.membership import epoch_of
from quorbit.consensus.messages import MIN_ANSWER_BYTES, Block
from quorbit.consensus.replica import Lottery
from quorbit.consensus.types import ReplicaId
from quorbit.measure.block_log import NOT_YET, BlockLog
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.network_load import NetworkMetrics
from quorbit.network.arrays import NEVER_NS, UNREACHABLE, IntArray
from quorbit.network.delivery.faults import NETWORK_FAULTS
from quorbit.network.spreading.gossip import GossipRules
from quorbit.network.spreading.peer_mesh import adjacency, components
from quorbit.network.transport.silences import Silence
from quorbit.node.cpu import Work
from quorbit.scenario.quantities import milliseconds
from quorbit.time_units import format_duration
from quorbit.world.fault_windows import Episode
from quorbit.world.run_settings import Setup, retry_ns_of

CATCHING_UP: Final = "catching up"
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
EXAMINED: Final = 16
"""Number of backlogs whose routes are examined, if there are more."""


class _Backlog(NamedTuple):
    """Consecutive final blocks that one host committed much later than the first honest replica did, or never."""

    host: int
    is_voter: bool
    blocks: Sequence[Block]
    first_ns: IntArray
    """The time of each block's first commit or, in a mined chain, of the next news from an honest miner."""
    own_ns: IntArray
    """The time at which the host itself committed each block, or NOT_YET."""
    until_ns: int
    """The time at which the host committed the last of them, or at which the run ended."""
    lacking: int
    """The number of them that the host never committed."""
    avoided: frozenset[int] = frozenset()
    """Peers under a network fault, without which the host is expected to catch up."""
    later: Sequence[Block] = ()
    """Further blocks that the host may be unable to fetch, but which tell it that it is behind."""


class _Routes(NamedTuple):
    """The worst of a host's routes to the honest voters, in the period from `since_ns` in which they all existed."""

    since_ns: int
    round_trip_ns: int
    ns_per_byte: float


def catching_up_verdict(
    setup: Setup,
    watch: Watch,
    metrics: BlockMetrics,
    work: Sequence[Work],
    network: NetworkMetrics,
    silences: Sequence[Silence],
) -> Verdict:
    """Check that no host of a safe run stayed behind for longer than its peers and its links explain."""
    if reason := _why_not_applicable(setup, watch, network):
        return not_applicable(CATCHING_UP, "advisory", reason)
    retry_ns = retry_ns_of(setup.scenario, setup.protocol) + _gossip_ns(setup)
    # The routes below are those of an idle network, but a burst of other messages can hold up a request or its answer.
    judge = _Judge(setup, watch.block_log, work, retry_ns, _longest_queueing_ns(network, metrics.duration_ns), silences)
    caught_up = set[int]()
    for backlog in _backlogs(setup, watch, metrics, retry_ns):
        if _up_since_ns(setup, backlog.host, backlog.until_ns) >= backlog.until_ns:
            continue
        for case in _cases(setup, backlog):
            since_ns, excuse = judge.examine(case)
            if not excuse:
                sentence = _describe(setup, case, since_ns)
                return Verdict(CATCHING_UP, "advisory", False, sentence, (sentence,))
        if backlog.until_ns < metrics.duration_ns:
            caught_up.add(backlog.host)
        else:
            reason = reason or f"{_name(backlog)} is still behind, but {excuse}"
    if reason or not caught_up:
        return not_applicable(CATCHING_UP, "advisory", reason or "no live replica was far behind for long")
    return Verdict(CATCHING_UP, "advisory", True, f"{len(caught_up):,} of the hosts fell behind and caught up")


def _longest_queueing_ns(network: NetworkMetrics, duration_ns: int) -> int:
    """Return the longest wait for links. Where that is not measured, no wait outlasts all that a link has sent."""
    if network.delays_ms is not None:
        return milliseconds(network.delays_ms.longest_queueing)
    busiest = network.most_utilised_link
    return 0 if busiest is None else round(duration_ns * (busiest.utilisation or 0.0))


def _cases(setup: Setup, backlog: _Backlog) -> Iterator[_Backlog]:
    """Yield the ways in which a backlog is judged. The host needs an excuse for each, and the last one is reported."""
    # A host fetches blocks in order, so an epoch that lacks its voters does not excuse the blocks before it.
    lost = {epoch for epoch in set(map(epoch_of, backlog.blocks)) if not _has_quorum(setup, backlog, epoch)}
    count = next((index for index, block in enumerate(backlog.blocks) if epoch_of(block) in lost), 0)
    if count >= FEW_BLOCKS:
        reached_ns = int(backlog.own_ns[count - FEW_BLOCKS])
        yield backlog._replace(
            blocks=backlog.blocks[:count],
            first_ns=backlog.first_ns[:count],
            own_ns=backlog.own_ns[:count],
            until_ns=backlog.until_ns if reached_ns == NOT_YET else reached_ns,
            lacking=int((backlog.own_ns[:count] == NOT_YET).sum()) if reached_ns == NOT_YET else 0,
            later=backlog.blocks[count:],
        )
    yield backlog
    if avoided := _avoidable_peers(setup, backlog):
        yield backlog._replace(avoided=avoided)


def _why_not_applicable(setup: Setup, watch: Watch, network: NetworkMetrics) -> str:
    if setup.world.network.contacts is not None:
        return "messages wait for contacts"
    if setup.scenario.network.loss > MAX_LOSS:
        return f"network.loss is above {100 * MAX_LOSS:g} %"
    if setup.scenario.network.loss and setup.scenario.network.transport.rules:
        return "lost packets, and not the links, limit the transport's rate"
    if network.drops.get("buffer_full"):
        return "a full buffer has dropped messages"
    return "a safety check failed" if any(check.broken and check.kind == "safety" for check in watch.checks) else ""


@dataclass
class _Judge:
    """Looks for what explains a backlog, other than the protocol."""

    setup: Setup
    block_log: BlockLog
    work: Sequence[Work]
    retry_ns: int
    queued_ns: int
    silences: Sequence[Silence]
    examined: int = 0

    def examine(self, backlog: _Backlog) -> tuple[int, str]:
        """Return the time from which the host could have caught up, and its excuse, which is "" if it has none."""
        setup, retry_ns, until_ns = self.setup, self.retry_ns, backlog.until_ns
        if backlog.host < len(self.work) and self.work[backlog.host].queued_max_ns > retry_ns:
            return until_ns, "its processor is overloaded"
        if (calm_ns := _calm_since_ns(setup, backlog)) >= until_ns:
            return until_ns, "a fault may have lost or delayed its messages"
        if (calm_ns := max(calm_ns, self._heard_since_ns(backlog))) >= until_ns:
            return until_ns, "a connection waited for its next retransmission, or had a backlog from that"
        sources = set[int]()
        for epoch in set(map(epoch_of, backlog.blocks)):  # only an epoch's own voters are sure to have its blocks
            if not _has_quorum(setup, backlog, epoch):
                return until_ns, "faults leave it no quorum to ask"
            sources.update(_sources(setup, backlog, epoch).values())
        up_ns = max(_up_since_ns(setup, host, until_ns) for host in (backlog.host, *sources))
        begin_ns = self._told_ns(backlog, max(int(backlog.first_ns[0]), up_ns, calm_ns))
        if begin_ns + RETRIES * retry_ns >= until_ns:
            return until_ns, "the run ends before a new block has given it time to notice"
        self.examined += 1
        if self.examined > EXAMINED:
            return until_ns, f"only {EXAMINED} lags are examined"
        routes = _routes_since(setup, backlog.host, sorted(sources), begin_ns, until_ns)
        if routes.since_ns >= until_ns:
            return until_ns, "a route to a peer is missing, or takes longer than Δ"
        since_ns = begin_ns if routes.since_ns == begin_ns else self._told_ns(backlog, routes.since_ns)
        fetched_ns = since_ns + _allowed_ns(setup, backlog, routes, retry_ns) + self.queued_ns
        if fetched_ns >= until_ns:
            return since_ns, "its links and peers may need longer than the run lasts"
        if fetched_ns + self._execution_ns(backlog) >= until_ns:
            return since_ns, "executing the blocks may take longer than the run lasts"
        return since_ns, ""

    def _execution_ns(self, backlog: _Backlog) -> int:
        """Return the time that the host may need to execute its backlog on arrival, with rival and later blocks."""
        cpu, log = self.setup.config.cpu_of(backlog.host), self.block_log
        blocks = (log.blocks[row] for row in np.flatnonzero(log.proposed_ns < backlog.until_ns))
        payloads = (block.payload for block in blocks if block.height >= backlog.blocks[0].height)
        return sum(cpu.block_cost(each.size_bytes, each.count).on_arrival_ns for each in payloads)

    def _heard_since_ns(self, backlog: _Backlog) -> int:
        """Return the time from which no `Silence` can explain the host's lag any more; 0 if none ever could.

        In a silence, a connection has its path back after a cut, but still waits for its retransmission timer. It then
        has to deliver the messages that have piled up. The silences of all connections count, not only of the host's
        own, unless one end is a peer without which the host is expected to catch up.
        """
        # A fetch cannot tell lost answers from slow ones, so its last request may have the longest timeout.
        turn_ns = Timing.of(self.setup.config.delta_ns).turn_ns
        heard_ns = 0
        for silence in self.silences:
            began_before_end = silence.returned_ns < backlog.until_ns
            is_avoided = silence.source in backlog.avoided or silence.target in backlog.avoided
            if began_before_end and not is_avoided:
                heard_ns = max(heard_ns, silence.behind_until_ns + turn_ns)
        return heard_ns

    def _told_ns(self, backlog: _Backlog, since_ns: int) -> int:
        """Return the time of the next block after `since_ns`. Nothing else is sure to tell a host that it is behind."""
        if not self.setup.facts.has_leaders:  # a block on a shorter branch tells nothing
            since_ns = int(backlog.first_ns[backlog.first_ns > since_ns + self.retry_ns].min(initial=backlog.until_ns))
            if not backlog.avoided:
                return since_ns
        for block in (*backlog.blocks, *backlog.later):
            proposed_ns = int(self.block_log.proposed_ns[self.block_log.row(block.id)])
            proposer = _voters(self.setup, epoch_of(block))[block.proposer]
            may_withhold = not self.setup.facts.has_leaders and proposer not in self.setup.honest
            if proposed_ns >= since_ns and proposer not in backlog.avoided and not may_withhold:
                return proposed_ns + _building_ns(self.setup, proposer)
        return backlog.until_ns


def _gossip_ns(setup: Setup) -> int:
    """Return the further time that gossip may need for a block, because Δ bounds only one trip of one hop."""
    if setup.scenario.network.dissemination != "gossip":
        return 0
    hops = setup.hosts.bit_length()
    return hops * TRIPS_PER_HOP * setup.config.delta_ns


def _backlogs(setup: Setup, watch: Watch, metrics: BlockMetrics, retry_ns: int) -> Iterator[_Backlog]:
    """Yield the long backlogs of the honest followers, and of the honest voters of the last epoch."""
    block_log, rows, end_ns = watch.block_log, metrics.chain.rows, metrics.duration_ns
    if len(rows) < FEW_BLOCKS or end_ns <= RETRIES * retry_ns:
        return
    committed_ns, blocks = block_log.committed_ns, [block_log.blocks[row] for row in rows.tolist()]
    first_ns = committed_ns.min(axis=1, where=committed_ns != NOT_YET, initial=NEVER_NS)[rows]
    if isinstance(setup.facts.shape, Lottery):
        first_ns = _next_honest_news_ns(setup, block_log, first_ns, end_ns)
    epoch = 0 if watch.router is None else watch.router.current
    begin = sum(epoch_of(block) < epoch for block in blocks) if epoch else 0
    tables = [(_voters(setup, epoch), True, begin, committed_ns, rows[begin:])]
    if watch.followers is not None and (membership := setup.config.membership) is not None:
        theirs = watch.followers.block_log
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
                    missed, known_ns = blocks[begin:][span], first_ns[begin:][span]
                    yield _Backlog(hosts[column], is_voter, missed, known_ns, own_ns[span], until_ns, lacking)


def _next_honest_news_ns(setup: Setup, block_log: BlockLog, times_ns: IntArray, end_ns: int) -> IntArray:
    """Return for each time when an honest miner next makes the longest chain longer, or `end_ns` if none does.

    Only such a block is sure to tell a host what it lacks, because a Byzantine miner can withhold its own.
    """
    news_ns, highest = [], 0
    for block, proposed_ns in zip(block_log.blocks, block_log.proposed_ns.tolist(), strict=True):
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


def _sources(setup: Setup, backlog: _Backlog, epoch: int) -> dict[ReplicaId, int]:
    """Return the honest voters of an epoch that are up at the backlog's end, by their seats."""
    voters, until_ns = _voters(setup, epoch), backlog.until_ns
    return {
        ReplicaId(seat): host
        for seat, host in enumerate(voters)
        if host in setup.honest and host not in backlog.avoided and _up_since_ns(setup, host, until_ns) < until_ns
    }


def _has_quorum(setup: Setup, backlog: _Backlog, epoch: int) -> bool:
    return setup.committee.votes(list(_sources(setup, backlog, epoch))) >= setup.committee.quorum


def _up_since_ns(setup: Setup, host: int, end_ns: int) -> int:
    """Return the time of the host's last start, which is at least `end_ns` if the host is down then."""
    restarts_ns = (back_ns for down_ns, back_ns in setup.down[host] if down_ns <= end_ns)
    return max((NEVER_NS if each is None else each for each in restarts_ns), default=0)


def _disturbances(setup: Setup, end_ns: int) -> Iterator[tuple[Episode, frozenset[int] | None]]:
    """Yield the episodes before `end_ns` that lose or delay messages. Outages show in the routes instead.

    Each comes with the hosts that it strikes, or with None if it strikes relays or links, which any host may use.
    """
    for fault, episodes in zip(setup.scenario.fault, setup.world.episodes, strict=True):
        kind = NETWORK_FAULTS.get(fault.kind)
        if kind is not None and kind.holds_up():
            for each in episodes:
                if each.window.begin_ns < end_ns:
                    yield each, None if kind.harms == "relays" or each.target.links else each.target.replicas


def _avoidable_peers(setup: Setup, backlog: _Backlog) -> frozenset[int]:
    """Return the other hosts that network faults strike, unless this host may depend on them for its blocks."""
    struck = (hosts for _, hosts in _disturbances(setup, backlog.until_ns) if hosts and backlog.host not in hosts)
    avoided = frozenset[int]().union(*struck)
    if not avoided or setup.scenario.network.dissemination == "unicast":
        return avoided
    return avoided if _gossip_bypasses(setup, backlog._replace(avoided=avoided)) else frozenset()


def _gossip_bypasses(setup: Setup, backlog: _Backlog) -> bool:
    """Return True if no avoided host is this host's gossip peer, and its sources are connected without them."""
    if not isinstance(setup.messaging.spreading, GossipRules) or setup.config.membership is not None:
        return False
    peers = setup.messaging.peers()
    sources = list(_sources(setup, backlog, epoch=0).values())
    islands = components(adjacency(peers)[np.ix_(sources, sources)])
    return backlog.avoided.isdisjoint(peers[backlog.host]) and len(set(islands.tolist())) == 1


def _calm_since_ns(setup: Setup, backlog: _Backlog) -> int:
    """Return the time from which no fault affects the host, or the peers that it does not avoid."""
    # A fetch cannot tell lost answers from slow ones, so its last request may have the longest timeout.
    turn_ns = Timing.of(setup.config.delta_ns).turn_ns
    ends_ns = (
        (each.window.end_ns or backlog.until_ns) + turn_ns
        for each, hosts in _disturbances(setup, backlog.until_ns)
        if hosts is None or not hosts <= backlog.avoided
    )
    return max(ends_ns, default=0)


def _routes_since(setup: Setup, host: int, peers: list[int], begin_ns: int, end_ns: int) -> _Routes:
    """Sample the routes between `host` and the `peers`, and describe them since one was last missing or beyond Δ."""
    outages_ns = [each.window.begin_ns for episodes in setup.world.episodes for each in episodes]
    times_ns = {*np.linspace(begin_ns, end_ns - 1, ROUTE_SAMPLES).astype(np.int64).tolist(), *outages_ns}
    found = None
    limits = setup.config.conditions.host_limits
    sources_ns_per_byte = 0.0 if limits is None else max(map(limits.slowest_ns_per_byte, peers))
    for at_ns in sorted(each for each in times_ns if begin_ns <= each < end_ns):
        snapshot = setup.world.all_delays.at(at_ns)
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
    sync, byzantine = setup.config.sync, setup.hosts - len(setup.honest - backlog.avoided)
    timings = [Timing.of(setup.config.delta_ns), *(() if sync is None else (sync.timing,))]
    fewest_sources = min(len(_sources(setup, backlog, epoch)) for epoch in set(map(epoch_of, backlog.blocks)))
    down = max(0, setup.committee.n - fewest_sources - byzantine)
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


def _name(backlog: _Backlog) -> str:
    return f"{'replica' if backlog.is_voter else 'follower'} {backlog.host}"


def _describe(setup: Setup, backlog: _Backlog, since_ns: int) -> str:
    begin, end = (format_duration(round(each / 1e9, 1)) for each in (since_ns, backlog.until_ns))
    outcome = (
        f"lacks {backlog.lacking:,} final blocks" if backlog.lacking else f"was {len(backlog.blocks):,} blocks late"
    )
    return (
        f"{_name(backlog)} at {setup.world.hosts[backlog.host]} stayed behind from {begin} to {end} and {outcome},"
        " although it was up and connected, and its links are fast enough for the chain"
    )
