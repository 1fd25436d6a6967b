"""Finds out whether a run's chain stopped, and why. A cause is named only if it alone rules out further blocks.

A last pause is unusual if it is the longest, and over four times the usual one. Miners get `MISSED_BLOCKS` intervals,
and Gasper `MISSED_EPOCHS` epochs. A chain without empty blocks may be idle, if its leader has no transaction.
"""

from collections.abc import Collection, Iterator, Sequence
from itertools import groupby
from math import ceil
from typing import Final, NamedTuple

import numpy as np

from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.membership import epoch_of
from quorbit.consensus.pace import own_waits_s
from quorbit.consensus.replica import Chained, Checkpoints, Lockstep, Lottery
from quorbit.consensus.types import Committee, ReplicaId, View
from quorbit.diagnosis.client_warnings import count_waiting, keeps_transactions
from quorbit.diagnosis.cuts import (
    Sides,
    crashed_hosts,
    cut_off_hosts,
    find_lasting_cut,
    inactive_hosts,
    lasting_begins_ns,
    lasting_episodes,
    lost_hosts,
    overlaps,
    passing_faults_ns,
    routes_at,
    sides_at,
    sides_of,
)
from quorbit.diagnosis.run_length import advise_length
from quorbit.diagnosis.stall_warnings import find_short_run
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.epochs_as_chain import VIEW_BITS
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.pauses import STALL_FACTOR, usual_pause_ns
from quorbit.measure.throughput import count_backlog
from quorbit.network.arrays import NEVER_NS
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.node.transactions.mempool import Pool
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario.quantities import in_short
from quorbit.scenario.shared_parameters import waits_for_transactions
from quorbit.world.missing_routes import (
    PAIRS_NAMED,
    describe_uncovered_stations,
    explain_missing_isls,
    largest_connected_group,
)
from quorbit.world.run_settings import Setup, protocol_parameters
from quorbit.world.stakes import format_stake

LOCKSTEP_LEADERS: Final = 3
"""Streamlet needs notarised blocks in three consecutive epochs (Chan and Shi, AFT 2020)."""
MISSED_EPOCHS: Final = 2
"""Checkpoints become final once per epoch, so a pause of this many epochs is unusual."""
MISSED_BLOCKS: Final = 12
"""Miners find no block in this many mean intervals with a probability of exp(-12), or 6 in a million."""
SATURATED: Final = 0.8
"""Processors are named only if their work can fill this share of a pause. They idle until the first block."""
FEWER_FAULTS: Final = "let fewer replicas fail, or end the fault with fault.window_s"


class Cause(NamedTuple):
    text: str = ""
    remedy: str = ""
    cut: str | None = None
    """The subject of the cut that leaves no side with a quorum, if that is the cause."""
    lacks_isls: bool = False


class Stop(NamedTuple):
    """The end of a chain's progress before the end of its run."""

    at_s: float | None
    """Time of the last commit of a new block; None if there was none."""
    cause: Cause = Cause()
    lacks_votes: bool = False
    needed_s: float | None = None
    """If the chain may yet go on, a duration of the run that should tell."""
    is_proven: bool = False
    """True if the cause rules out further blocks, however long the run lasts."""


def find_stop(
    setup: Setup, metrics: BlockMetrics, *, may_idle: bool, busy_share: float, needed_blocks: int | None = None
) -> Stop | None:
    """Return when and why the chain stopped, or None if it went on to the end.

    `may_idle` says that leaders had nothing to propose at the end. `busy_share` is the median CPU's utilisation.
    `needed_blocks` is the remedy for a run that is too short to tell, if it may count blocks.
    """
    *before_ns, last_ns = metrics.pauses_ns.tolist()
    at_ns, timeout_ns = metrics.duration_ns - last_ns, setup.view_timer.length_ns
    at_s = at_ns / 1e9 if before_ns else None
    unusual_ns = _unusual_pause_ns(setup, metrics, before_ns)
    by_ns = min(round(at_ns + unusual_ns + timeout_ns), metrics.duration_ns)
    for since_ns in sorted({lasting_begins_ns(setup, each)[-1] for each in (by_ns - 1, metrics.duration_ns - 1)}):
        if (stop := _stop_for_good(setup, metrics, at_s, since_ns)) is not None:
            earlier = _too_few_routes(setup, metrics, since_ns) if since_ns else None
            if before_ns and since_ns > by_ns and not waits_for_transactions(setup.scenario):
                earlier = Cause()  # the fault rules out further blocks, but began too late to have caused the stop
            return (stop if earlier is None else Stop(at_s, earlier))._replace(is_proven=True)
    if before_ns and (may_idle or last_ns <= _familiar_pause_ns(setup, metrics)):
        return None
    patience_ns = _patience_ns(setup, metrics, at_ns, by_ns)
    if setup.world.network.contacts is None:
        cause = _too_few_routes(setup, metrics, metrics.duration_ns)
    else:
        cause = _divided(setup, metrics, (), at_ns, only_faults=False)
    if cause is not None or (patience_ns is None and not before_ns):
        return Stop(at_s, cause or Cause())
    # The processors' work must be enough to fill the pause, and more than fits into the time before it.
    pause_share = last_ns / max(1, metrics.duration_ns)
    is_busy = busy_share > max(SATURATED * pause_share, 1 - pause_share)
    if patience_ns is None or (is_busy and before_ns):  # busy processors may yet finish a first block
        patience_ns = timeout_ns
    if last_ns > unusual_ns + patience_ns:
        return Stop(at_s, blame_processors(busy_share) if is_busy else Cause())
    needed_s = ceil(max(at_ns + unusual_ns + patience_ns + 1, 2 * metrics.duration_ns) / 1e9)
    if (short := find_short_run(setup, metrics)) is not None:  # its warning gives the same advice
        _, needed_s = short
    is_cut_short = metrics.duration_ns < setup.config.duration_ns and needed_s <= setup.scenario.duration_s
    longer = advise_length(needed_s, needed_blocks, setup.scenario.duration_blocks)
    remedy = "repeat it, and let it run to its end" if is_cut_short else longer
    return Stop(at_s, Cause(remedy=remedy), needed_s=float(needed_s))


def blame_processors(busy_share: float) -> Cause:
    busy = f"the median replica's processor was busy for {100 * busy_share:.0f} % of the run"
    return Cause(busy, "lower the load or the block size, or use faster processors")


def is_idle(setup: Setup, metrics: BlockMetrics, pool: Pool) -> bool:
    """Return True if leaders do not propose empty blocks, and no transaction that they have is overdue at the end."""
    if getattr(protocol_parameters(setup.scenario, setup.protocol), "propose_empty", True):
        return False
    end_ns = metrics.duration_ns
    due_ns = round(STALL_FACTOR * usual_pause_ns((), metrics.finality_ms))
    recent = pool.arrived(end_ns) - pool.arrived(max(0, end_ns - due_ns))
    log = metrics.block_log
    if isinstance(pool, Lanes) and keeps_transactions(setup) and log.has_stable_leader and log.blocks:
        return count_waiting(pool, metrics)[log.blocks[-1].proposer] <= recent
    return count_backlog(metrics, pool, end_ns) <= recent


def lacks_hosts(setup: Setup, metrics: BlockMetrics) -> bool:
    """Return True if too few hosts are up and connected at the end, even if only briefly."""
    return _patience_ns(setup, metrics, metrics.duration_ns, metrics.duration_ns) is None


def _unusual_pause_ns(setup: Setup, metrics: BlockMetrics, pauses_ns: Sequence[int]) -> float:
    """Return the length beyond which a pause is unusual for the chain's pace, and after `pauses_ns`."""
    interval_ns = 1e9 * setup.pace.interval_s if pauses_ns else 0
    if setup.facts.reverts:
        return max(STALL_FACTOR * usual_pause_ns(pauses_ns, None), MISSED_BLOCKS * interval_ns)
    return STALL_FACTOR * max(usual_pause_ns(pauses_ns, metrics.finality_ms), interval_ns)


def _familiar_pause_ns(setup: Setup, metrics: BlockMetrics) -> float:
    """Return the longest last pause that is like those which the run came through."""
    lengths_ns = metrics.pauses_ns
    ends_ns = metrics.duration_ns - lengths_ns.sum() + lengths_ns.cumsum()
    disturbed = overlaps(ends_ns - lengths_ns, ends_ns, passing_faults_ns(setup))
    # The pauses during a fault that is over say nothing about a pause without it.
    alike_ns = lengths_ns[:-1][disturbed[-1] | ~disturbed[:-1]].tolist() or [0]
    usual_ns = _unusual_pause_ns(setup, metrics, alike_ns)
    if isinstance(shape := setup.facts.shape, Checkpoints):
        usual_ns = MISSED_EPOCHS * 1e9 * shape.epoch_s(setup.scenario.consensus.delta_ms)
    return float(max(usual_ns, *alike_ns))


def _stop_for_good(setup: Setup, metrics: BlockMetrics, at_s: float | None, since_ns: int) -> Stop | None:
    """Return a stop if the faults that have begun by `since_ns`, and never end, rule out further final blocks."""
    if setup.facts.reverts:
        inactive = _inactive_for_good(setup, since_ns)
        if any(weight and host not in inactive for host, weight in enumerate(setup.committee.weights)):
            return None
        proposer = "miner" if isinstance(setup.facts.shape, Lottery) else "proposer"
        return Stop(at_s, Cause(f"no {proposer} is left", FEWER_FAULTS))
    gone = _gone_for_good(setup, since_ns)
    cause = _too_few_votes(setup, metrics, gone)
    if cause is not None and not goes_on_without_quorum(setup, metrics):
        return Stop(at_s, cause, lacks_votes=True)
    cause = _divided(setup, metrics, gone, since_ns) or _too_few_leaders(setup, metrics, gone)
    return None if cause is None else Stop(at_s, cause)


def _inactive_for_good(setup: Setup, by_ns: int) -> set[int]:
    return inactive_hosts(setup, lasting_episodes(setup, by_ns)) | lost_hosts(setup, by_ns)


def _gone_for_good(setup: Setup, by_ns: int) -> set[int]:
    return _inactive_for_good(setup, by_ns) | cut_off_hosts(setup, lasting_episodes(setup, by_ns))


def goes_on_without_quorum(setup: Setup, metrics: BlockMetrics) -> bool:
    """Return True if the chain has shown that it needs no quorum of all replicas, as that of a council or of shards.

    It must have gone on without one for longer than its last pause, because a real node crashes a little late.
    """
    rows = metrics.chain.rows
    if not len(rows):
        return False
    since_ns = max(0, int(metrics.block_log.proposed_ns[rows[-1]] - metrics.pauses_ns[-1]))
    epoch = 0 if setup.scenario.consensus.epochs is None else epoch_of(metrics.block_log.blocks[rows[-1]])
    return _count_votes(setup, _committees(setup)[epoch], _gone_for_good(setup, since_ns)) is not None


def _divided(
    setup: Setup, metrics: BlockMetrics, gone: Collection[int], since_ns: int, *, only_faults: bool = True
) -> Cause | None:
    """Return a cause if a lasting cut leaves no side with a quorum, or with enough leaders."""
    if _has_gone_on(setup, metrics, since_ns):  # some protocols need no quorum that can answer
        return None
    voters = voters_at(setup, metrics)

    def stops(sides: Sides) -> bool:
        absent = _outside_strongest(sides, voters, _votes(setup), gone)
        is_cut = not absent.issubset(gone)
        return is_cut and bool(_count_votes(setup, voters, absent) or _too_few_leaders(setup, metrics, absent))

    if (found := find_lasting_cut(setup, since_ns, metrics.duration_ns, stops, only_faults=only_faults)) is None:
        return None
    cut, sides = found
    absent = _outside_strongest(sides, voters, _votes(setup), gone)
    if (votes := _count_votes(setup, voters, absent)) is None:
        return _too_few_leaders(setup, metrics, absent)
    left, total, quorum = votes
    leaves = f"at most {left} of {total} votes connected"
    others = absent.difference(gone)
    if len(set(sides.of[list(others)])) == 1 and (fewer := _count_votes(setup, voters, set(voters) - others)):
        leaves = f"{fewer[0]} and {left} of {total} votes on its two sides"
    return Cause(f"{cut.subject} leaves {leaves}, and it needs {quorum}", cut.remedy, cut=cut.subject)


def _has_gone_on(setup: Setup, metrics: BlockMetrics, since_ns: int) -> bool:
    """Return True if the present committee has finalised a block that was proposed after `since_ns`."""
    rows = metrics.chain.rows
    if not len(rows) or metrics.block_log.proposed_ns[rows[-1]] <= since_ns:
        return False
    last = metrics.block_log.blocks[rows[-1]]
    return setup.scenario.consensus.epochs is None or epoch_of(last) == _last_epoch(setup, metrics)


def _outside_strongest(
    sides: Sides, voters: Sequence[int], weights: Sequence[float], gone: Collection[int]
) -> set[int]:
    """Return the voters that are `gone`, or not on the side whose other voters have the most weight."""
    side_of, is_gone = sides.of[list(voters)], np.isin(voters, list(gone))
    strongest = np.bincount(side_of, weights=np.where(is_gone, 0, weights)).argmax()
    return set(np.array(voters)[is_gone | (side_of != strongest)].tolist())


def has_quorum(setup: Setup, voters: Sequence[int], sides: Sides, gone: Collection[int]) -> bool:
    """Return True if the voters of some side make a quorum without those that are `gone`."""
    return _count_votes(setup, voters, _outside_strongest(sides, voters, _votes(setup), gone)) is None


def _absent_at_end(setup: Setup, metrics: BlockMetrics) -> set[int]:
    """Return the voters that are down, silent or outside the strongest side when the run ends, even if only briefly."""
    sides, inactive = sides_at(setup, max(0, metrics.duration_ns - 1), may_wait=not setup.facts.reverts)
    return _outside_strongest(sides, voters_at(setup, metrics), _votes(setup), inactive)


def _patience_ns(setup: Setup, metrics: BlockMetrics, at_ns: int, by_ns: int) -> float | None:
    """Return how long a correct protocol may pause from `at_ns`, or None if too few hosts are left at the end."""
    end_ns = metrics.duration_ns
    voters, absent = voters_at(setup, metrics), _absent_at_end(setup, metrics)
    weights = setup.committee.weights
    working = (seat for seat, host in enumerate(voters) if host not in absent and host in setup.honest)
    live_share = sum_in_order(weights[seat] for seat in working) / sum_in_order(weights)
    if not live_share or _count_votes(setup, voters, absent) is not None:
        return None
    interval_ns = 1e9 * setup.pace.interval_s
    first_blocks = 0 if metrics.block_log.commits else STALL_FACTOR * setup.pace.finality_blocks
    # Timeouts may have grown during a fault, until they were as long as the fault itself.
    ends_ns = (over for begin, over in passing_faults_ns(setup) if begin <= by_ns and at_ns < over < end_ns)
    disturbed_ns = 2 * (max(ends_ns, default=at_ns) - at_ns)
    if setup.facts.reverts:
        return disturbed_ns + (first_blocks + MISSED_BLOCKS) * interval_ns / live_share
    turns = 1 + sum(host in absent or host not in setup.honest for host in voters)
    return disturbed_ns + first_blocks * interval_ns + _timeouts_ns(setup, metrics, at_ns, turns)


def _timeouts_ns(setup: Setup, metrics: BlockMetrics, at_ns: int, turns: int) -> int:
    """Return ample time for so many leaders' turns to time out. One failed leader can cost several views."""
    # Timeouts may grow from view to view. Later views do not count, or a livelock could pass for ever.
    changes_ns = sorted(each for each in metrics.block_log.view_changes_ns.values() if each > at_ns)[: turns - 1]
    hosts = {table: host for host, table in enumerate(setup.world.groups)}.values() or [0]  # one of each table
    own_s = max(own_waits_s(setup.protocol, setup.config.parameters_of(host, setup.protocol)) for host in hosts)
    view_ns = setup.view_timer.length_ns + 2 * setup.config.delta_ns + round(own_s * 1e9)
    usual_ns = view_ns * setup.facts.views_per_turn
    return STALL_FACTOR * turns * int(np.diff([at_ns, *changes_ns]).max(initial=usual_ns))


def lost_quorum_warning(setup: Setup, until_ns: int = NEVER_NS) -> Iterator[RunWarning]:
    """Yield a warning for the first committee that permanent faults leave without a quorum by `until_ns`."""
    membership = setup.config.membership
    for epoch, voters in enumerate(_committees(setup)):
        end_ns = min(until_ns, (membership and membership.end_ns(epoch)) or NEVER_NS)
        episodes = lasting_episodes(setup, end_ns)
        crashed = crashed_hosts(setup, episodes).intersection(voters)
        cut_off = cut_off_hosts(setup, episodes).intersection(voters) - crashed
        if (votes := _count_votes(setup, voters, crashed | cut_off)) is not None:
            few = "only {} of {} votes are left, fewer than the quorum of {}".format(*votes)
            how = " or ".join([*(["crash"] if crashed else []), *(["are cut off"] if cut_off else [])])
            when = "" if setup.scenario.consensus.epochs is None else f"in epoch {epoch}, "
            yield RunWarning(
                Kind.QUORUM,
                "fault",
                f"{when}too many replicas {how} permanently: {few}, and nothing becomes final after that",
            )
            return


def _last_epoch(setup: Setup, metrics: BlockMetrics, at_ns: int = NEVER_NS) -> int:
    """Return the epoch whose committee has to commit the next block at a time, by default when the run ends."""
    membership, rows = setup.config.membership, metrics.chain.rows
    if membership is None or setup.scenario.consensus.epochs is None:
        return 0
    committed_ns = metrics.block_log.committed_ns[rows]
    rows = rows[((committed_ns != NOT_YET) & (committed_ns <= at_ns)).any(axis=1)]
    if not len(rows):
        return 0
    last = metrics.block_log.blocks[rows[-1]]
    return min(epoch_of(last) + membership.closes_epoch(last), len(membership.committees) - 1)


def _too_few_votes(setup: Setup, metrics: BlockMetrics, gone: Collection[int]) -> Cause | None:
    epoch = _last_epoch(setup, metrics)
    when = "" if setup.scenario.consensus.epochs is None else f"in epoch {epoch}, "
    if (votes := _count_votes(setup, _committees(setup)[epoch], gone)) is None:
        return None
    left, total, quorum = votes
    text = f"{when}{left} of {total} votes {'is' if left == '1' else 'are'} left, and it needs {quorum}"
    return Cause(text, FEWER_FAULTS)


def _count_votes(setup: Setup, voters: Sequence[int], gone: Collection[int]) -> tuple[str, ...] | None:
    """Return the votes that are left, all votes and the quorum as texts, or None if enough are left."""
    committee, seats = setup.committee, [ReplicaId(seat) for seat, host in enumerate(voters) if host in gone]
    if not seats or setup.facts.reverts:
        return None
    left = committee.total - committee.votes(committee.silenced(seats, most=lambda size: Committee.of(size).spare))
    if left >= committee.quorum:
        return None
    return tuple(format_stake(votes, committee) for votes in (left, committee.total, committee.quorum))


def _too_few_leaders(setup: Setup, metrics: BlockMetrics, gone: Collection[int]) -> Cause | None:
    """Return a cause if the protocol needs more live leaders in a row than its rotation has."""
    shape, consensus, committee = setup.facts.shape, setup.scenario.consensus, setup.committee
    if not (gone and isinstance(shape, Chained | Lockstep)) or consensus.leaders != "in_turn":
        return None
    # If votes return to the proposer, it makes the last certificate itself.
    needed = shape.chain + (not shape.returned) if isinstance(shape, Chained) else LOCKSTEP_LEADERS
    epoch = _last_epoch(setup, metrics)
    leader, voters = setup.terms(epoch).leaders, _committees(setup)[epoch]
    entered = (view - (epoch << VIEW_BITS) for view in metrics.block_log.views if view >> VIEW_BITS == epoch)
    now, period = max(entered, default=1), committee.n * setup.facts.views_per_turn
    leaders = [voters[leader(committee, View(view))] for view in range(now, now + 3 * period)]
    if leaders[period:] != leaders[:-period]:  # drawn leaders may yet come in a better order
        return None
    turns = groupby(host not in gone for host in leaders)
    longest = max((len(list(each)) for live, each in turns if live), default=0)
    if longest >= needed:
        return None
    drawn = setup.facts.recent_voters
    return Cause(
        f"the protocol needs {needed} live leaders in a row, and the rotation has at most {longest}",
        'set consensus.leaders = "recent_voters"' if drawn else "add replicas, or let fewer fail",
    )


def _too_few_routes(setup: Setup, metrics: BlockMetrics, until_ns: int) -> Cause | None:
    """Return a cause if nothing was committed, and no quorum was connected at the start, or too few leaders."""
    world, committee = setup.world, setup.committee
    counted = committee.stakes is None and not committee.planes
    if metrics.block_log.commits or world.network.contacts is not None or setup.facts.reverts:
        return None
    if not counted or (together := largest_connected_group(world.delays.at(0).reachable)) >= committee.quorum:
        return _too_few_routed_leaders(setup, metrics, until_ns)
    few = f"{together} of {committee.n} replicas are" if together > 1 else "no two replicas are"
    text = f"{few} connected at the start, and a quorum is {committee.quorum}"
    if (found := explain_missing_isls(world.scenario, world.delays.endpoints, world.topology)) is not None:
        return Cause(f"{found[0]}, so {text}", found[1], lacks_isls=True)
    return Cause(text, "quorbit sky shows the links")


def _too_few_routed_leaders(setup: Setup, metrics: BlockMetrics, until_ns: int) -> Cause | None:
    """Return a cause if the rotation needs replicas that had no route at the start, nor just before `until_ns`."""
    world, voters = setup.world, voters_at(setup, metrics)
    if world.all_delays.detour_ns(0) is not None:  # all routes exist, and need not be computed
        return None
    first, last = (sides_of(setup, routes_at(setup, at_ns)) for at_ns in (0, max(0, until_ns - 1)))
    apart = set.intersection(*(_outside_strongest(sides, voters, _votes(setup), ()) for sides in (first, last)))
    if not has_quorum(setup, voters, first, ()) or (cause := _too_few_leaders(setup, metrics, apart)) is None:
        return None
    names = [world.hosts[host] for host in sorted(apart)]
    blind = "" if world.topology is None else describe_uncovered_stations(names, world.topology)
    why = blind or f"no route joins {in_short(names, PAIRS_NAMED)} to the other replicas"
    return cause._replace(text=f"at the start {why}; {cause.text}")


def _committees(setup: Setup) -> Sequence[Sequence[int]]:
    membership = setup.config.membership
    return [range(setup.committee.n)] if membership is None else membership.committees


def voters_at(setup: Setup, metrics: BlockMetrics, at_ns: int = NEVER_NS) -> Sequence[int]:
    """Return the hosts that have to commit the next block at a time, by default when the run ends."""
    return _committees(setup)[_last_epoch(setup, metrics, at_ns)]


def _votes(setup: Setup) -> Sequence[float]:
    """Return what each seat adds to the strength of its side."""
    committee = setup.committee
    return committee.weights if setup.facts.reverts else committee.stakes or [1] * committee.n
