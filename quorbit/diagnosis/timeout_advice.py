"""The one rule that advises on Δ after a run: it compares the timeouts with the times that the run's blocks took."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from typing import Final

import numpy as np

from quorbit.consensus.effects import Reason
from quorbit.consensus.membership import epoch_of
from quorbit.diagnosis.caveats import NETWORK_KINDS, RunCaveat
from quorbit.diagnosis.cuts import overlaps, passing_faults_ns
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.epochs_as_chain import VIEW_BITS
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.statistics import MS, percentile, reached_at
from quorbit.network.arrays import NEVER_NS
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.quantities import seconds
from quorbit.time_units import three_digits
from quorbit.world.build import broadcast_ms
from quorbit.world.run_settings import Setup, epoch_length_ns, leader_timeout, view_ns_of

FEW_VIEW_CHANGES, FEW_PER_BLOCK = 2, 0.1
"""Timeouts or late blocks are many from this number on, in total and per block."""
ENOUGH_VIEWS: Final = 10
"""Number of views after which any protocol should have a final block."""
MARGIN: Final = 2
"""An advised Δ is this multiple of the blocks' time, and differs from the present one by at least this factor."""
DELTA, TIMEOUT = "consensus.delta_ms", "consensus.timeout_ms"


class BlockTimes:
    """The times that the blocks of live leaders took to reach a quorum, in a protocol with views."""

    def __init__(self, setup: Setup, metrics: BlockMetrics) -> None:
        log, end_ns, scenario, committee = metrics.block_log, metrics.duration_ns, setup.scenario, setup.committee
        key, value_ms = leader_timeout(setup)
        view_ns = epoch_length_ns(scenario, setup.facts) or view_ns_of(scenario, setup.facts)
        self.timeout_ms = view_ns / MS if key in (DELTA, TIMEOUT) else value_ms
        held_ns = np.where(log.held_ns == NOT_YET, NEVER_NS, log.held_ns)
        reached_ns = reached_at(held_ns, committee.quorum, committee.stakes)
        until_ns, proposers = np.minimum(reached_ns, end_ns), [block.proposer for block in log.blocks]
        # After a fault, retransmissions may wait for as long again as it has lasted.
        aftermaths = [(over_ns, 2 * over_ns - begin_ns) for begin_ns, over_ns in passing_faults_ns(setup)]
        counts = metrics.base[range(len(proposers)), proposers] & ~overlaps(log.proposed_ns, until_ns, aftermaths)
        took_ms, arrived = (until_ns - log.proposed_ns) / MS, counts & (reached_ns != NEVER_NS)
        self.sorted_ms, self.arrivals_ns = np.sort(took_ms[arrived]), np.sort([*reached_ns[arrived], NEVER_NS])
        sizes, up = np.array([block.payload.size_bytes for block in log.blocks]), log.up_within(end_ns, end_ns)
        can_arrive = up[proposers] & ((metrics.base & up) @ (committee.stakes or [1] * log.n) >= committee.quorum)
        is_larger = sizes > sizes[(reached_ns != NEVER_NS) | (log.committed_ns != NOT_YET).any(axis=1)].max(initial=-1)
        self.missing_ms = float(took_ms[counts & can_arrive & log.published & is_larger].max(initial=0))
        """The longest wait for a block that never arrived, and is larger than all that did."""
        kinds = (FAULTS[fault.kind] for fault in scenario.active_faults)
        is_lost = scenario.network.loss and scenario.network.transport.kind == "none"
        if is_lost or not all(kind.stops_nodes or kind.harms == "places" for kind in kinds):
            # A lost or withheld block comes after a timer or never, so only the fastest is sure to show the network.
            took_ms[:], self.missing_ms = self.sorted_ms.min(initial=np.inf), 0.0
        is_overtaken = overlaps(log.proposed_ns, until_ns, [(at_ns, at_ns) for at_ns in log.view_changes_ns.values()])
        late = np.sum(arrived & (took_ms > np.where(is_overtaken, self.timeout_ms / 2, self.timeout_ms)))
        self.are_late = bool(late >= max(FEW_VIEW_CHANGES if log.commits else 1, FEW_PER_BLOCK * arrived.sum()))
        """True if many blocks outlasted the timeout, or both half of it and their view."""


def timeout_warning(
    setup: Setup, metrics: BlockMetrics, drops: Collection[str], caveats: Iterable[RunCaveat]
) -> Iterator[str]:
    """Yield at most one warning on the timeouts. `drops` has the reasons for which messages never arrived."""
    log, nothing_final, deltas = metrics.block_log, metrics.finality_ms is None, setup.facts.timeout_deltas
    if deltas is None or not (log.view_changes_ns or nothing_final):
        return
    changes, many = _count_needless_timeouts(setup, metrics, lossy=bool(drops))
    if (many or nothing_final) and (rejection := _rejection_warning(setup, metrics, at_least=changes)):
        yield rejection
        return
    times, (key, value_ms) = BlockTimes(setup, metrics), leader_timeout(setup)
    follows = f"the timeout of {times.timeout_ms:g} ms that follows from " if key == DELTA else ""
    timeout = f"{follows}{key} = {value_ms:.10g}"
    slow_ms = percentile(times.sorted_ms, 0.9) if len(times.sorted_ms) else 0
    took = f"blocks of live leaders took {three_digits(slow_ms)} ms to reach a quorum (90th percentile)"
    least_ms = MARGIN * times.timeout_ms / deltas
    # Some protocols, such as Simplex, go on without a view change, and only withhold the last vote.
    is_stuck = nothing_final and len(log.views) >= ENOUGH_VIEWS and not (drops or setup.scenario.active_faults)
    is_whole = {"receiver_down", "reset"}.issuperset(drops) and setup.world.network.contacts is None
    if times.are_late or ((many or is_stuck) and slow_ms > times.timeout_ms / deltas):
        yield f"{timeout} is too short: {took}; try {_option(setup, max(MARGIN * slow_ms, least_ms))}"
    elif times.missing_ms > times.timeout_ms and is_whole:
        missing = f"the largest block had reached no quorum after {three_digits(times.missing_ms)} ms"
        yield f"{timeout} is too short: {missing}; it needs at least {_option(setup, max(times.missing_ms, least_ms))}"
    elif many:
        needs = "must also cover the votes, the time to compute and the wait for the next block"
        yield f"{changes:,} views timed out without a fault, a lost message or late blocks; {timeout} {needs}"
    elif key == DELTA and "delta_ms" not in setup.scenario.consensus.model_fields_set and slow_ms and log.commits:
        views, delta_ms = _count_faulty_leaders(setup, metrics, times), _fit(setup, MARGIN * times.sorted_ms[-1])
        is_ideal = any(each.kind in NETWORK_KINDS for each in caveats)  # their remedy makes blocks slower
        if views * times.timeout_ms * MS > metrics.duration_ns / 2 and MARGIN * delta_ms <= value_ms and not is_ideal:
            waited = f"replicas waited for faulty leaders for most of the run, in {views:,} views"
            yield f"{waited}: {DELTA} was left out and is {value_ms:g}, but {took}; try {_option(setup, delta_ms)}"


def _fit(setup: Setup, delta_ms: float) -> float:
    """Raise a Δ to what `short_delta_warning` accepts, with a margin for rounding and for routes that change."""
    return max(delta_ms, 1.25 * broadcast_ms(setup.scenario, setup.world.delays)[1])


def _option(setup: Setup, delta_ms: float) -> str:
    """Return the option that allows `delta_ms` for a message, and gives a slow chain the time for some blocks."""
    scenario, (keys, _), delta_ms = setup.scenario, leader_timeout(setup), _fit(setup, delta_ms)
    timeout_ms = (setup.facts.timeout_deltas or 1) * delta_ms + 2e3 * setup.pace.interval_s
    settings = dict.fromkeys(keys.split(" and "), timeout_ms)
    if keys == DELTA or (keys == TIMEOUT and delta_ms > scenario.consensus.delta_ms):
        settings[DELTA] = delta_ms
    if scenario.duration_blocks is None and scenario.duration_s < ENOUGH_VIEWS * delta_ms / 1e3:
        settings["duration_s"] = ENOUGH_VIEWS * delta_ms / 1e3
    return "--set " + " ".join(f"{key}={float(f'{value:.2g}'):.10g}" for key, value in settings.items())


def _count_faulty_leaders(setup: Setup, metrics: BlockMetrics, times: BlockTimes) -> int:
    """Count the views that timed out while replicas were faulty, if the next block did not wait for a fault's end."""
    faults = zip(setup.scenario.fault, setup.world.episodes, strict=True)
    windows = [each.window for fault, some in faults if FAULTS[fault.kind].harms != "messages" for each in some]
    changes_ns = np.array(list(metrics.block_log.view_changes_ns.values()))
    next_ns = times.arrivals_ns[np.searchsorted(times.arrivals_ns, changes_ns)]
    ends = [(at_ns, at_ns) for _, at_ns in (*passing_faults_ns(setup), (0, metrics.duration_ns))]
    is_struck = overlaps(changes_ns, changes_ns, [(each.begin_ns, each.end_ns or NEVER_NS) for each in windows])
    return int(np.sum(is_struck & ~overlaps(changes_ns, next_ns, ends)))


def _count_needless_timeouts(setup: Setup, metrics: BlockMetrics, *, lossy: bool) -> tuple[int, bool]:
    """Return how many views timed out without a fault or a lost message, and whether those are many."""
    calm_until_ns = min((seconds(fault.window_s[0]) for fault in setup.scenario.active_faults), default=NEVER_NS)
    changes = 0 if lossy else sum(at_ns < calm_until_ns for at_ns in _own_view_changes_ns(setup, metrics))
    changes = max(0, changes - sum(at_ns < calm_until_ns for at_ns in metrics.block_log.transfers_ns))
    proposed = int(np.sum(metrics.block_log.proposed_ns < calm_until_ns))
    return changes, changes >= max(FEW_VIEW_CHANGES, FEW_PER_BLOCK * proposed)


def timeout_caveats(setup: Setup, metrics: BlockMetrics, *, lossy: bool) -> Iterator[RunCaveat]:
    """Yield a footnote for a run whose figures include failed views. `timeout_warning` has the warning for it."""
    if setup.facts.timeout_deltas is None or metrics.finality_ms is None:
        return
    changes, many = _count_needless_timeouts(setup, metrics, lossy=lossy)
    if many and not _rejection_warning(setup, metrics, at_least=changes):
        remedy = f"raise {leader_timeout(setup)[0]}"
        yield RunCaveat(kind="short_timeout", summary="views timed out without a fault", detail="", remedy=remedy)


def _rejection_warning(setup: Setup, metrics: BlockMetrics, at_least: int) -> str:
    """Name the most frequent reason for which honest senders were rejected, if that happened `at_least` times."""
    counts = Counter[str]()
    for (sender, reason), count in metrics.block_log.rejected_senders.items():
        # An honest replica may answer too late, or pass on the second block of a Byzantine one.
        if sender in setup.honest and reason.upper() not in (Reason.UNREQUESTED.name, Reason.EQUIVOCATION.name):
            counts[reason] += count
    for reason, count in counts.most_common(1):
        if count >= at_least:
            why = Reason[reason.upper()].value if reason.upper() in Reason.__members__ else reason
            return f"messages of honest replicas were rejected {count:,} times, because {why}; check the protocol"
    return ""


def _own_view_changes_ns(setup: Setup, metrics: BlockMetrics) -> Iterable[int]:
    """Return the times of a run's view changes, except those that happen while a new committee is still starting up."""
    # Until an epoch's first block is final, some of its voters may still be missing.
    block_log, membership = metrics.block_log, setup.config.membership
    if membership is None or membership.length_ns is None:
        return block_log.view_changes_ns.values()
    running_ns = {0: 0}
    for block, _, final_ns in metrics.blocks(*metrics.final_ns):
        running_ns.setdefault(epoch_of(block), final_ns)
    changes_ns = block_log.view_changes_ns.items()
    return [at_ns for view, at_ns in changes_ns if at_ns >= running_ns.get(view >> VIEW_BITS, NEVER_NS)]
