"""Finds the leaders that held a chain up because they had no route to a quorum, which the other replicas still had."""

from collections.abc import Mapping

import numpy as np

from quorbit.diagnosis.cuts import open_pairs_at, routes_at, sides_of
from quorbit.diagnosis.route_gaps import ONSET_BLOCKS, ONSET_PROBES
from quorbit.diagnosis.stop_causes import has_quorum
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.stalls import Period
from quorbit.network.arrays import BoolArray
from quorbit.world.run_settings import Setup


def find_unrouted_leaders(
    setup: Setup, whole: BlockMetrics, stall: Period, usual_ns: int, timeouts_ns: Mapping[int, int]
) -> list[int]:
    """Return those of a stall. `timeouts_ns` has when most replicas entered each view that followed a timeout."""
    # Miners have no leader, and where messages wait for contacts, a leader needs no route at any one time.
    if setup.facts.reverts or setup.world.network.contacts is not None:
        return []
    if setup.config.membership is not None:  # a view's number does not tell its epoch, and so not its leader
        return []
    ends = sorted((at_ns, view) for view, at_ns in timeouts_ns.items() if stall.begin_ns <= at_ns < stall.end_ns)
    if not ends:
        return _find_awaited(setup, whole, stall, usual_ns)
    found, begin_ns = set(), stall.begin_ns
    for end_ns, next_view in ends:
        # A leader that lost its route only later had already failed for another reason.
        onset_ns = min(end_ns - begin_ns, ONSET_BLOCKS * usual_ns)
        probes_ns = [begin_ns + probe * onset_ns // ONSET_PROBES for probe in range(ONSET_PROBES)]
        leader = leader_of(setup, whole, next_view - 1)
        if leader is not None and any(_lacks_only_routes(setup, leader, each) for each in probes_ns):
            found.add(leader)
        begin_ns = end_ns
    return sorted(found)


def _find_awaited(setup: Setup, whole: BlockMetrics, stall: Period, usual_ns: int) -> list[int]:
    """Return the leader that went on after a stall without a timeout, if it had no route at its start and middle."""
    log, middle_ns = whole.block_log, stall.begin_ns + stall.length_ns // 2
    later = np.flatnonzero(log.proposed_ns > middle_ns)
    leader = leader_of(setup, whole, log.blocks[later[0]].view) if len(later) else None
    probes_ns = (min(stall.begin_ns + ONSET_BLOCKS * usual_ns, middle_ns), middle_ns)
    return [leader] if leader is not None and all(_lacks_only_routes(setup, leader, each) for each in probes_ns) else []


def leader_of(setup: Setup, whole: BlockMetrics, view: int) -> int | None:
    """Return the only replica that proposed in a view, or else was due to; None if there are several."""
    proposers = {block.proposer for block in whole.block_log.blocks if block.view == view} or set(setup.proposers(view))
    return proposers.pop() if len(proposers) == 1 else None


def _lacks_only_routes(setup: Setup, leader: int, at_ns: int) -> bool:
    """Return True if a quorum was connected at one moment, and only missing routes kept the leader out of it."""
    if setup.world.all_delays.detour_ns(at_ns) is not None:  # all routes exist, and need not be computed
        return False
    routes = routes_at(setup, at_ns)
    if routes.all() or leader not in setup.honest:
        return False
    voters = range(setup.committee.n)
    passes, inactive = open_pairs_at(setup, at_ns)

    def reaches_quorum(pairs: BoolArray) -> bool:
        sides = sides_of(setup, pairs)
        elsewhere = np.flatnonzero(sides.of != sides.of[leader]).tolist()
        return has_quorum(setup, voters, sides, inactive.union(elsewhere))

    others_suffice = has_quorum(setup, voters, sides_of(setup, passes & routes), inactive)
    return others_suffice and reaches_quorum(passes) and not reaches_quorum(passes & routes)
