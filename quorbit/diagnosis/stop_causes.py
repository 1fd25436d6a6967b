"""Finds out whether a run's chain stopped, and why. A cause is named only if it alone rules out further blocks."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from itertools import groupby
from math import ceil
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.membership import epoch_of
from quorbit.consensus.pace import own_waits_s
from quorbit.consensus.replica import Chained, Checkpoints, Lockstep
from quorbit.consensus.types import Committee, ReplicaId, View
from quorbit.diagnosis.stall_warnings import find_short_run
from quorbit.measure.epochs_as_chain import VIEW_BITS
from quorbit.measure.pauses import STALL_FACTOR, usual_pause_ns
from quorbit.network.arrays import NEVER_NS
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.world.missing_routes import explain_missing_isls, largest_connected_group
from quorbit.world.run_settings import view_ns_of
from quorbit.world.stakes import format_stake

if TYPE_CHECKING:
    from quorbit.measure.metrics import BlockMetrics
    from quorbit.world.fault_windows import Episode
    from quorbit.world.run_settings import Setup

LOCKSTEP_LEADERS: Final = 3
"""Streamlet needs notarised blocks in three consecutive epochs (Chan and Shi, AFT 2020)."""
MISSED_EPOCHS: Final = 2
"""Checkpoints become final once per epoch, so a pause of this many epochs is enough if faults leave too few votes."""
MISSED_BLOCKS: Final = 12
"""Miners find no block in this many mean intervals with a probability of exp(-12), or 6 in a million."""


class Cause(NamedTuple):
    text: str = ""
    remedy: str = ""


class Stop(NamedTuple):
    """The end of a chain's progress before the end of its run."""

    at_s: float | None
    """Time of the last commit of a new block; None if there was none."""
    cause: Cause = Cause()
    lacks_votes: bool = False
    needed_s: float | None = None
    """If the chain may yet go on, a duration of the run that should tell."""


def find_stop(setup: Setup, metrics: BlockMetrics, *, may_idle: bool, busy_share: float) -> Stop | None:
    """Return when and why the chain stopped, or None if it went on to the end.

    `may_idle` says that leaders had nothing to propose at the end. `busy_share` is the median CPU's utilisation.
    """
    *before_ns, last_ns = metrics.pauses_ns.tolist()
    at_ns, timeout_ns = metrics.duration_ns - last_ns, view_ns_of(setup.scenario, setup.facts)
    at_s = at_ns / 1e9 if before_ns else None
    unusual_ns = STALL_FACTOR * usual_pause_ns(before_ns, metrics.finality_ms)
    if before_ns and last_ns <= unusual_ns and not _misses_checkpoints(setup, last_ns):
        return None
    # A fault that began long after the last commit is not what stopped the chain.
    by_ns = min(round(at_ns + unusual_ns + timeout_ns), metrics.duration_ns)
    if (stop := _without_quorum(setup, metrics, at_s, by_ns)) is not None:
        return stop
    if before_ns and (may_idle or last_ns <= unusual_ns + timeout_ns):  # a timeout may still end the pause
        return None
    cause = _too_few_leaders(setup, metrics, _gone(setup, by_ns)) or _too_few_routes(setup, metrics)
    if cause is None and before_ns and busy_share > at_ns / metrics.duration_ns:
        busy = f"the median replica's processor was busy for {100 * busy_share:.0f} % of the run"
        cause = Cause(busy, "lower the load or the block size, or use faster processors")
    if cause is not None:
        return Stop(at_s, cause)
    patience_ns = _patience_ns(setup, metrics, at_ns, by_ns)
    if patience_ns is None or last_ns > unusual_ns + patience_ns:
        return Stop(at_s)
    if last_ns <= max(before_ns, default=-1):  # the chain has come through such a pause before
        return None
    needed_s = ceil(max(at_ns + unusual_ns + patience_ns + 1, 2 * metrics.duration_ns) / 1e9)
    if (short := find_short_run(setup, metrics)) is not None:  # its warning gives the same advice
        _, needed_s = short
    return Stop(at_s, Cause(remedy=f"try --set duration_s={needed_s}"), needed_s=float(needed_s))


def _without_quorum(setup: Setup, metrics: BlockMetrics, at_s: float | None, by_ns: int) -> Stop | None:
    gone = _gone(setup, by_ns)
    if (cause := _too_few_votes(setup, metrics, gone)) is not None:
        return Stop(at_s, cause, lacks_votes=True)
    cause = _divided(setup, gone, by_ns)
    return None if cause is None else Stop(at_s, cause)


def _patience_ns(setup: Setup, metrics: BlockMetrics, at_ns: int, by_ns: int) -> float | None:
    """Return how long a correct protocol may pause from `at_ns`, or None if too few hosts are left at the end."""
    end_ns = metrics.duration_ns
    voters = _committees(setup)[_last_epoch(setup, metrics)]
    absent = _absent(setup, voters, max(0, end_ns - 1))
    weights = setup.committee.weights
    live_weight = sum_in_order(weights[seat] for seat, host in enumerate(voters) if host not in absent)
    live_share = live_weight / sum_in_order(weights)
    if not live_share or _count_votes(setup, voters, absent) is not None:
        return None
    interval_ns = 1e9 * setup.pace.interval_s
    first_blocks = 0 if metrics.ledger.commits else STALL_FACTOR * setup.pace.finality_blocks
    # Timeouts may have grown during a fault, until they were as long as the fault itself.
    windows = (each.window for episodes in setup.world.episodes for each in episodes if each.window.begin_ns <= by_ns)
    ends_ns = (each.end_ns for each in windows if each.end_ns is not None and at_ns < each.end_ns < end_ns)
    disturbed_ns = 2 * (max(ends_ns, default=at_ns) - at_ns)
    if setup.facts.reverts:
        return disturbed_ns + (first_blocks + MISSED_BLOCKS) * interval_ns / live_share
    turns = 1 + sum(host in absent or host not in setup.honest for host in voters)
    return disturbed_ns + first_blocks * interval_ns + _timeouts_ns(setup, metrics, at_ns, turns)


def _timeouts_ns(setup: Setup, metrics: BlockMetrics, at_ns: int, turns: int) -> int:
    """Return ample time for so many leaders' turns to time out. One failed leader can cost several views."""
    # Timeouts may grow from view to view. Later views do not count, or a livelock could pass for ever.
    changes_ns = sorted(each for each in metrics.ledger.view_changes_ns.values() if each > at_ns)[: turns - 1]
    hosts = {table: host for host, table in enumerate(setup.world.groups)}.values() or [0]  # one of each table
    own_s = max(own_waits_s(setup.protocol, setup.config.parameters_of(host, setup.protocol)) for host in hosts)
    view_ns = view_ns_of(setup.scenario, setup.facts) + 2 * setup.config.delta_ns + round(own_s * 1e9)
    usual_ns = view_ns * setup.facts.views_per_turn
    return STALL_FACTOR * turns * int(np.diff([at_ns, *changes_ns]).max(initial=usual_ns))


def _absent(setup: Setup, voters: Sequence[int], at_ns: int) -> set[int]:
    """Return the voters that are down or silent at `at_ns`, or outside the connected group with the most weight."""
    gone = _silent(setup, at_ns)
    gone |= {host for host in voters for begin, end in setup.down[host] if begin <= at_ns < (end or NEVER_NS)}
    if setup.facts.reverts or setup.world.network.contacts is not None:  # these need no route at any one time
        return gone
    if setup.scenario.network.loss == 1:
        return set(voters)
    joined = setup.world.all_delays.at(at_ns).reachable[np.ix_(voters, voters)] & ~np.isin(voters, list(gone))
    for episode in partitions_at(setup, at_ns):
        side = np.isin(voters, list(episode.target.replicas))
        joined &= side[:, None] == side
    votes = np.array(setup.committee.stakes or [1] * len(voters), dtype=np.float64)
    largest = max(joined, key=lambda row: votes[row].sum())
    return {host for host, is_joined in zip(voters, largest, strict=True) if not is_joined}


def partitions_at(setup: Setup, at_ns: int) -> Iterator[Episode]:
    """Yield the episodes of the partitions that block both directions at `at_ns`."""
    for fault, episodes in zip(setup.scenario.fault, setup.world.episodes, strict=True):
        if fault.kind == "partition":
            yield from (each for each in episodes if at_ns in each.window)


def _misses_checkpoints(setup: Setup, pause_ns: int) -> bool:
    shape, delta_ms = setup.facts.shape, setup.scenario.consensus.delta_ms
    return isinstance(shape, Checkpoints) and pause_ns / 1e9 > MISSED_EPOCHS * shape.epoch_s(delta_ms)


def lost_quorum_warning(setup: Setup, until_ns: int = NEVER_NS) -> Iterator[str]:
    """Yield a warning for the first committee that permanent faults leave without a quorum by `until_ns`."""
    membership = setup.config.membership
    for epoch, voters in enumerate(_committees(setup)):
        end_ns = min(until_ns, (membership and membership.end_ns(epoch)) or NEVER_NS)
        crashed = _crashed(setup, end_ns).intersection(voters)
        cut_off = _cut_off(setup, end_ns).intersection(voters) - crashed
        if (votes := _count_votes(setup, voters, crashed | cut_off)) is not None:
            few = "only {} of {} votes are left, fewer than the quorum of {}".format(*votes)
            how = " or ".join([*(["crash"] if crashed else []), *(["are cut off"] if cut_off else [])])
            when = "" if setup.scenario.consensus.epochs is None else f"in epoch {epoch}, "
            yield f"{when}too many replicas {how} permanently: {few}, and nothing becomes final after that"
            return


def _last_epoch(setup: Setup, metrics: BlockMetrics) -> int:
    """Return the epoch whose committee has to commit the next block."""
    membership, rows = setup.config.membership, metrics.chain.rows
    if membership is None or setup.scenario.consensus.epochs is None or not len(rows):
        return 0
    last = metrics.ledger.blocks[rows[-1]]
    return min(epoch_of(last) + membership.closes_epoch(last), len(membership.committees) - 1)


def _too_few_votes(setup: Setup, metrics: BlockMetrics, gone: Collection[int]) -> Cause | None:
    epoch = _last_epoch(setup, metrics)
    when = "" if setup.scenario.consensus.epochs is None else f"in epoch {epoch}, "
    if (votes := _count_votes(setup, _committees(setup)[epoch], gone)) is None:
        return None
    left, total, quorum = votes
    return Cause(
        f"{when}{left} of {total} votes {'is' if left == '1' else 'are'} left, and it needs {quorum}",
        "let fewer replicas fail, or end the fault with fault.window_s",
    )


def _divided(setup: Setup, gone: Collection[int], by_ns: int) -> Cause | None:
    """Return a cause if a partition that has begun by `by_ns`, and never ends, leaves neither side a quorum."""
    if setup.scenario.consensus.epochs is not None:
        return None
    voters, faults = _committees(setup)[0], setup.scenario.fault
    for partition in (fault for fault in faults if fault.kind == "partition"):
        if not (side := _struck_for_good(setup, by_ns, [fault is partition for fault in faults])):
            continue
        one, other = (_count_votes(setup, voters, {*gone, *lost}) for lost in (set(voters) - side, side))
        if one is not None and other is not None:
            left, total, quorum = one
            text = f"a partition leaves {left} and {other[0]} of {total} votes on its two sides, and it needs {quorum}"
            return Cause(text, "end the partition with fault.window_s")
    return None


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
    if not (gone and isinstance(shape, Chained | Lockstep)) or consensus.leaders == "recent_voters":
        return None
    # If votes return to the proposer, it makes the last certificate itself.
    needed = shape.chain + (not shape.returned) if isinstance(shape, Chained) else LOCKSTEP_LEADERS
    epoch = _last_epoch(setup, metrics)
    leader, voters = setup.terms(epoch).leaders, _committees(setup)[epoch]
    first = 1
    if len(rows := metrics.chain.rows):
        last = metrics.ledger.blocks[rows[-1]]
        if epoch_of(last) == epoch:  # each epoch counts its own views
            first = last.view + needed
    entered = (view - (epoch << VIEW_BITS) for view in metrics.ledger.views if view >> VIEW_BITS == epoch)
    views = range(first, max(first, *entered, 0) + 2 * committee.n * setup.facts.views_per_turn)
    turns = groupby(voters[leader(committee, View(view))] not in gone for view in views)
    longest = max((len(list(each)) for live, each in turns if live), default=0)
    if longest >= needed:
        return None
    drawn = setup.facts.recent_voters
    return Cause(
        f"the protocol needs {needed} live leaders in a row, and the rotation has at most {longest}",
        'set consensus.leaders = "recent_voters"' if drawn else "add replicas, or let fewer fail",
    )


def _too_few_routes(setup: Setup, metrics: BlockMetrics) -> Cause | None:
    """Return a cause if nothing was committed, and no quorum was connected at the start."""
    world, committee = setup.world, setup.committee
    counted = committee.stakes is None and not committee.planes and not setup.facts.reverts
    if metrics.ledger.commits or world.network.contacts is not None or not counted:
        return None
    if (together := largest_connected_group(world.delays.at(0).reachable)) >= committee.quorum:
        return None
    few = f"{together} of {committee.n} replicas are" if together > 1 else "no two replicas are"
    text = f"{few} connected at the start, and a quorum is {committee.quorum}"
    if (found := explain_missing_isls(world.scenario, world.delays.endpoints, world.topology)) is not None:
        return Cause(f"{found[0]}, so {text}", found[1])
    return Cause(text, "quorbit sky shows the links")


def _committees(setup: Setup) -> Sequence[Sequence[int]]:
    membership = setup.config.membership
    return [range(setup.committee.n)] if membership is None else membership.committees


def _gone(setup: Setup, by_ns: int) -> set[int]:
    return _crashed(setup, by_ns) | _cut_off(setup, by_ns) | _silent(setup, by_ns)


def _crashed(setup: Setup, by_ns: int) -> set[int]:
    """Return the hosts that have crashed by `by_ns`, and never restart."""
    return {
        host
        for host in range(setup.hosts)
        if any(restart_ns is None and crash_ns <= by_ns for crash_ns, restart_ns in setup.down[host])
    }


def _cut_off(setup: Setup, by_ns: int) -> set[int]:
    return _struck_for_good(setup, by_ns, [FAULTS[fault.kind].harms == "places" for fault in setup.scenario.fault])


def _silent(setup: Setup, by_ns: int) -> set[int]:
    return _struck_for_good(setup, by_ns, [fault.behaviour == "silent" for fault in setup.scenario.fault])


def _struck_for_good(setup: Setup, by_ns: int, chosen: Sequence[bool]) -> set[int]:
    """Return the hosts that the `chosen` among the scenario's faults have struck by `by_ns`, without an end."""
    return {
        replica
        for counts, episodes in zip(chosen, setup.world.episodes, strict=True)
        if counts
        for episode in episodes
        if episode.window.end_ns is None and episode.window.begin_ns <= by_ns
        for replica in episode.target.replicas
    }
