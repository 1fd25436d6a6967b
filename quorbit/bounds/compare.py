"""Compares the measured finality of each block with its lower bound: the time that route delays alone would need."""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, NamedTuple

import numpy as np

from quorbit.bounds.contact_arrivals import ContactArrivals
from quorbit.bounds.dag import DagRounds, leaders_of
from quorbit.bounds.earliest_arrival import STEPS_AT_ONCE, PlanArrivals, RoutedArrivals, earliest_arrivals
from quorbit.bounds.fork_rates import Prediction, fork_rates_of_run
from quorbit.bounds.leaders import expected_leaders, sampled_leaders
from quorbit.bounds.prediction import monte_carlo_bound, shape_of
from quorbit.bounds.zero_load import (
    FAR,
    MAX_BATCH_ENTRIES,
    Arrive,
    Proposals,
    batches,
    block_bounds,
    lane_cuts,
    rank,
    turns_needed,
)
from quorbit.consensus.byzantine import declaration_of
from quorbit.consensus.byzantine.censoring import Censor
from quorbit.consensus.byzantine.withholding import SendLate, Silent, SilentLeader, WithholdBlock, WithholdCommit
from quorbit.consensus.replica import AllToAll, Chained, Dag, LaneCuts, Lottery, PlaneByPlane, overrides
from quorbit.consensus.types import Leaders, View
from quorbit.measure.block_log import NOT_YET, BlockLog
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.result_structs import DW13, NEITHER, OR_INF, ReportPart, Source, Unit
from quorbit.measure.statistics import MS, percentile
from quorbit.network.arrays import UNREACHABLE, BoolArray, FloatArray, IntArray
from quorbit.scenario.features import Feature
from quorbit.world.run_settings import Setup, epoch_length_ns, protocol_parameters

TOLERATED_ERRORS = 6
"""Combined standard errors by which a run's mean may differ from its Monte-Carlo bound.

The limit is wide so that a million correct runs pass. Even if delays are as skewed as a half-normal distribution, only
one block in a million exceeds it, and means of several blocks do so less often.
"""
SAMPLES_PER_BLOCK = 4
"""Monte-Carlo samples per block of the run. The bound's standard error is then half of the run's, and increases the
combined error by an eighth."""
ONLY_SLOWER = (Silent, SilentLeader, SendLate, WithholdBlock, WithholdCommit, Censor)
"""Byzantine behaviours that only omit, delay or censor. They cannot make a block final sooner, so the bound still
holds."""


class Finding(NamedTuple):
    """The outcome of the check that no block became final faster than its lower bound."""

    ok: bool | None
    """None if the check does not apply."""
    scope: str
    """Text that says which blocks were checked, or why the check does not apply."""

    def __str__(self) -> str:
        return f"{'not applicable' if self.ok is None else 'ok' if self.ok else 'FAILED'}: {self.scope}"


class BoundComparison(ReportPart, frozen=True, kw_only=True):
    """Measured finality compared with the lower bound that the network's delays impose."""

    blocks: Annotated[int, NEITHER]
    """Number of final blocks that have a bound; a block whose messages had no route has no bound."""
    finality_ms: Annotated[float | None, Unit("ms"), Source("see quorbit/bounds/zero_load.py")]
    """Lower bound on finality, mean over blocks. It is computed from order statistics of the delay matrix."""
    se_ms: Annotated[float | None, Unit("ms"), NEITHER] = None
    """Standard error of the bound; only if each message has a random delay."""
    ratio: Annotated[float | None, OR_INF]
    """Measured finality divided by the bound, mean over all blocks that have one."""
    ratio_min: Annotated[float | None, OR_INF]
    """Measured finality divided by the bound, for the block that came nearest to its bound. It is below 1 only if the
    check fails or leaves that block out."""
    ok: bool | None
    """True if no block was faster than its lower bound; null if no block was checked."""
    check: str
    """Outcome of the check against the lower bound, in words: which blocks were checked and why others were not, or why
    the check does not apply."""
    unchecked: Annotated[Mapping[str, int], NEITHER]
    """Number of final blocks that the check skips, by the incident between their proposal and their commit."""
    fork_rate: Annotated[Prediction | None, DW13] = None
    """Predicted fork rate; only for `longest_chain`, and only where the formula holds. It does not hold with crashes or
    faults of messages, or if the delays differ so much that their mean overstates the rate by over a tenth."""
    stale_rate: Annotated[Prediction | None, Source("renewal argument")] = None
    """Predicted stale rate; only where the fork rate is predicted."""
    ignored_faults: Annotated[Sequence[str] | None, NEITHER] = None
    """Faults that lost or delayed messages but are not modelled by the bound. They may explain the gap to the bound.
    Only if there are such faults."""
    median_ms: Annotated[float | None, Unit("ms")] = None
    """Lower bound on the median finality: the median of the blocks' bounds. With random delays, it is an estimate
    from samples. Only if there is a bound."""


@dataclass(frozen=True, eq=False)
class BlockBounds:
    """The lower bound and the measured finality of each final block. Every field has one entry per block.

    - `rows`: the block's row in the `BlockLog`.
    - `bound_ns`: the least possible time from proposal to commit, at the median of the replicas that are honest and up.
      It is `FAR` (never) if messages have no route.
    - `measured_ns`: the measured time from proposal to that commit.
    - `incident`: an event, such as a view change, that exempts the block from the check against its bound; "" for none.
    """

    rows: IntArray
    bound_ns: IntArray
    measured_ns: IntArray
    incident: Sequence[str]


_NONE = np.zeros(0, dtype=np.int64)
NO_BLOCKS = BlockBounds(_NONE, _NONE, _NONE, incident=())


def compare(
    setup: Setup, metrics: BlockMetrics, epochs: Mapping[int, BlockMetrics] | None = None
) -> tuple[BoundComparison, BlockBounds]:
    """Compare a run's measured finality with the lower bound that the network's delays impose.

    Return the result's `bound` section and a table of per-block bounds. If the committee changes during the run, pass
    each epoch's own metrics as `epochs`.
    """
    # The table is empty if the run has no lower bound, or if its message delays are random.
    if isinstance(setup.facts.shape, Lottery):
        forks, stale = fork_rates_of_run(setup, metrics) or (None, None)
        return _no_bound("a longest chain has only probabilistic finality", forks, stale), NO_BLOCKS
    shape = shape_of(setup.facts)
    if shape is None:
        return _no_bound("the protocol, with these parameters, has no known bound"), NO_BLOCKS
    if any(fault.leaders is not None for fault in setup.scenario.active_faults):
        return _no_bound("a fault sets the leader schedule"), NO_BLOCKS
    if why := setup.world.network.why_no_bound:
        return _no_bound(why), NO_BLOCKS
    if not len(metrics.finality_ns[0]):
        return _no_bound("no block became final"), NO_BLOCKS
    if setup.world.network.draws is not None:
        if isinstance(shape, Dag):
            return _no_bound("there is no bound for a DAG with random message delays"), NO_BLOCKS
        return _monte_carlo_bound(setup, metrics), NO_BLOCKS
    bounds = bounds_of_blocks(setup, metrics) if epochs is None else _bounds_by_epoch(setup, metrics, epochs)
    return _check_block_bounds(bounds), bounds


def _no_bound(why: str, forks: Prediction | None = None, stale: Prediction | None = None) -> BoundComparison:
    return BoundComparison(
        blocks=0,
        finality_ms=None,
        ratio=None,
        ratio_min=None,
        ok=None,
        check=str(Finding(None, why)),
        unchecked={},
        fork_rate=forks,
        stale_rate=stale,
    )


# Deterministic delays: one bound per block


def _bounds_by_epoch(setup: Setup, chain: BlockMetrics, epochs: Mapping[int, BlockMetrics]) -> BlockBounds:
    """Compute each final block's lower bound on finality, in a run whose committee changes between epochs.

    `epochs` has the metrics of each epoch, and `chain` has those of the whole run.
    """
    # Each block is bounded with its own epoch's committee. The returned rows refer to the block log of `chain`.
    parts, rows = [NO_BLOCKS], []
    for epoch, metrics in epochs.items():
        if len(metrics.finality_ns[0]):
            parts.append(bounds_of_blocks(setup, metrics, epoch))
            rows += [chain.block_log.row(metrics.block_log.blocks[row].id) for row in parts[-1].rows.tolist()]
    return BlockBounds(
        np.array(rows, dtype=np.int64),
        np.concatenate([part.bound_ns for part in parts]),
        np.concatenate([part.measured_ns for part in parts]),
        [*part.incident for part in parts],
    )


def bounds_of_blocks(setup: Setup, metrics: BlockMetrics, epoch: int | None = None) -> BlockBounds:
    """Compute the least time in which each final block could have become final, given the network's delays.

    If the committee changes between epochs, call this once for each `epoch`.
    """
    # A block counts as final once half of the replicas that were honest and up at its proposal have committed it.
    membership = setup.config.membership
    voters = None if epoch is None or membership is None else membership.committees[epoch]
    block_log, earliest = metrics.block_log, earliest_arrivals(setup.world, metrics.duration_ns, voters)
    rows, measured_ns = metrics.finality_ns
    start_ns = block_log.proposed_ns[rows]
    final_ns = start_ns + measured_ns
    epoch_ns = epoch_length_ns(setup.scenario, setup.facts)
    proposals = _proposals(setup, block_log, rows, final_ns, epoch_ns, _leader_schedule(setup, block_log, epoch or 0))
    rounds, numbers = _dag_rounds(setup, block_log), np.array([block_log.blocks[row].view for row in rows.tolist()])
    begin_ns = start_ns if rounds is None else rounds.made_ns[numbers].min(axis=1)
    bound_ns = np.full(len(rows), FAR)
    for some, arrive in _batches(earliest, begin_ns, final_ns, block_log.n):
        if isinstance(setup.facts.shape, LaneCuts):
            base = metrics.base[rows[some]]
            commits_ns = lane_cuts(arrive, proposals.some(some), setup.committee, setup.facts.shape, base)
        elif rounds is None:
            commits_ns = block_bounds(setup.facts, arrive, proposals.some(some), setup.committee, epoch_ns)
        else:
            commits_ns = rounds.commits_ns(arrive, numbers[some], proposals.leaders[some, 0], setup.committee)
        bound_ns[some] = rank(commits_ns, metrics.base[rows[some]], 0.5)
    reachable = bound_ns < FAR
    bound_ns[reachable] -= start_ns[reachable]
    # A replica that skips a round but joins the next can beat a bound that waits for its block.
    missed: BoolArray = np.zeros(len(rows), dtype=np.bool_)
    if rounds is not None:
        missed = (proposals.up & (rounds.made_ns[numbers] >= FAR)).any(axis=1)
    fetched = _any_between(block_log.fetches_ns, begin_ns, final_ns)
    if rounds is not None and fetched.any():  # in a DAG, fetches are too common to exempt all
        fetched &= _any_between(_overtakings_ns(setup, block_log), begin_ns, final_ns)
    return BlockBounds(
        rows,
        np.minimum(bound_ns, FAR),
        measured_ns,
        _incidents(setup, block_log, rows, proposals, final_ns, missed, fetched),
    )


def _batches(
    earliest: PlanArrivals | ContactArrivals, begin_ns: IntArray, final_ns: IntArray, n: int
) -> Iterator[tuple[slice, Arrive]]:
    """Split blocks into batches, and yield each with the function that gives the arrivals of its messages."""
    first, last = earliest.steps(begin_ns), earliest.steps(final_ns)
    for some in batches(first, last, MAX_BATCH_ENTRIES // n**2):
        times = 3 * n * (some.stop - some.start)  # each replica sends about three messages per block
        arrive = earliest.within(int(first[some].min()), int(last[some].max()), times)
        if isinstance(arrive, RoutedArrivals):
            for part in batches(first[some], first[some], STEPS_AT_ONCE):
                yield slice(some.start + part.start, some.start + part.stop), arrive
        else:
            yield some, arrive


def _any_between(times_ns: Sequence[int], begin_ns: IntArray, end_ns: IntArray) -> BoolArray:
    ascending = np.sort(np.array(times_ns, dtype=np.int64))
    return np.searchsorted(ascending, begin_ns) < np.searchsorted(ascending, end_ns, side="right")


def _overtakings_ns(setup: Setup, block_log: BlockLog) -> list[int]:
    """Return the times at which a replica received a block sooner than the route from its proposer allows."""
    found: list[int] = []
    for block, proposed_ns, held_ns in zip(
        block_log.blocks, block_log.proposed_ns.tolist(), block_log.held_ns, strict=True
    ):
        direct_ns = setup.world.delays.at(proposed_ns).delay_ns[block.proposer]
        sooner = (direct_ns == UNREACHABLE) | (held_ns - proposed_ns < direct_ns)
        found += held_ns[sooner & (held_ns != NOT_YET)].tolist()
    return found


def _dag_rounds(setup: Setup, block_log: BlockLog) -> DagRounds | None:
    """Return the times and leaders of the rounds in a DAG protocol's run, or None for other protocols."""
    if not isinstance(setup.facts.shape, Dag) or isinstance(setup.facts.shape, LaneCuts):
        return None
    assert setup.facts.shape.decided_after is not None, "compare() has asked"
    blocks = block_log.blocks
    made_ns = np.full((1 + max(block.view for block in blocks), block_log.n), FAR)
    np.minimum.at(made_ns, ([each.view for each in blocks], [each.proposer for each in blocks]), block_log.proposed_ns)
    slots = protocol_parameters(setup.scenario, setup.protocol).leaders
    lead = setup.terms(0).leaders
    leaders = leaders_of(len(made_ns), setup.committee, slots, lead)
    crashing = tuple(replica for replica, windows in enumerate(setup.down) if windows)
    return DagRounds(made_ns, leaders, setup.facts.shape.decided_after, crashing)


def _proposals(
    setup: Setup, block_log: BlockLog, rows: IntArray, final_ns: IntArray, epoch_ns: int | None, lead: Leaders
) -> Proposals:
    """Collect the data needed to compute lower bounds on finality for the blocks in the given `rows` of `block_log`.

    That data is each block's proposal time, its leaders, and the replicas that were up while it was pending. `final_ns`
    says when each block became final.
    """
    start_ns = block_log.proposed_ns[rows]
    epochs = 1 + int((final_ns - start_ns).max()) // epoch_ns if epoch_ns else 0
    turns = range(1, turns_needed(setup.facts, epochs))
    committee = setup.committee
    blocks = [block_log.blocks[row] for row in rows.tolist()]
    leaders = [[block.proposer, *(lead(committee, View(block.view + turn)) for turn in turns)] for block in blocks]
    # A replica that restarted while a block was pending may have voted for it.
    up = block_log.up_within(start_ns, final_ns)
    up[np.arange(len(rows)), [block.proposer for block in blocks]] = True
    if epoch_ns:
        # The next epoch begins on time, however late in its own a block was proposed.
        start_ns = start_ns - start_ns % epoch_ns
    return Proposals(start_ns, np.array(leaders, dtype=np.int64), up)


def _leader_schedule(setup: Setup, block_log: BlockLog, epoch: int) -> Leaders:
    """Return a function that gives the leader of each view.

    If leaders are elected during the run, the function gives the replica that actually proposed in the view. For a view
    without a proposal, it uses the fixed rotation.
    """
    in_turn = expected_leaders(setup, epoch)
    if setup.config.elect is None and not overrides(setup.protocol, "leader"):
        return in_turn
    led = {block.view: block.proposer for block in block_log.blocks}
    return lambda committee, view: led.get(view, in_turn(committee, view))


def _incidents(
    setup: Setup,
    block_log: BlockLog,
    rows: IntArray,
    proposals: Proposals,
    final_ns: IntArray,
    missed: BoolArray,
    fetched: BoolArray,
) -> list[str]:
    """Return the reason why each block is exempt from the check against its lower bound on finality, or "".

    A reason is an event that the bound does not model, such as "a view change". For DAG protocols, the mask `missed`
    marks the blocks whose round some replica skipped. `fetched` marks those that a fetch may have sped up.
    """
    # Only events between a block's proposal and its finality count.
    start_ns = block_log.proposed_ns[rows]
    misbehaving = np.zeros(len(rows), dtype=np.bool_)
    for adversary in setup.config.adversaries:
        if issubclass(declaration_of(adversary.behaviour), ONLY_SLOWER):
            continue
        end_ns = FAR if adversary.end_ns is None else adversary.end_ns
        misbehaving |= (adversary.begin_ns <= final_ns) & (start_ns < end_ns)
    # Not every protocol reports a view change when it skips a leader that is down.
    led = proposals.up[np.arange(len(rows))[:, None], proposals.leaders].all(axis=1)
    view_changed = (_next_view_change_ns(block_log, rows) <= final_ns) | ~led
    if isinstance(setup.facts.shape, PlaneByPlane) and setup.committee.planes:
        # Every representative answers a request with its newest certificate, so a replica need not wait for its own.
        view_changed |= _any_between(block_log.view_change_requests_ns, start_ns, final_ns)
    happened = {
        "a Byzantine replica": misbehaving,
        "a view change": view_changed,
        "a fetched ancestor": fetched,
        "a missed round": missed,
    }
    return np.select(list(happened.values()), list(happened), default="").tolist()  # type: ignore[no-any-return]


def _next_view_change_ns(block_log: BlockLog, rows: IntArray) -> IntArray:
    """Return, for each block, the time of the first view change into a later view than the block's own.

    `rows` selects the blocks in `block_log`. The time is `FAR` (never) if there was no such view change.
    """
    views = sorted(block_log.view_changes_ns)
    changed_ns = np.array([*(block_log.view_changes_ns[view] for view in views), FAR], dtype=np.int64)
    first_ns = np.minimum.accumulate(changed_ns[::-1])[::-1]
    own = [block_log.blocks[row].view for row in rows.tolist()]
    return first_ns[np.searchsorted(views, own, side="right")]


def _check_block_bounds(bounds: BlockBounds) -> BoundComparison:
    """Check that no block became final faster than its lower bound, and summarise the ratios of measured time to bound.

    The check skips blocks with an incident, such as a view change, that the bound does not model.
    """
    known = bounds.bound_ns < FAR
    bound_ns, ratios = bounds.bound_ns[known], _ratios(bounds.measured_ns[known], bounds.bound_ns[known])
    incidents = [incident for incident in bounds.incident if incident]
    unchecked = {incident: incidents.count(incident) for incident in sorted(set(incidents))}
    bound_by = np.array([not incident for incident in bounds.incident])
    finding = _finding(int((bound_by & (bounds.measured_ns < bounds.bound_ns)).sum()), len(bounds.rows), unchecked)
    return BoundComparison(
        blocks=len(bound_ns),
        finality_ms=round(float(bound_ns.mean()) / MS, 6) if len(bound_ns) else None,
        ratio=round(float(ratios.mean()), 9) if len(bound_ns) else None,
        ratio_min=round(float(ratios.min()), 9) if len(bound_ns) else None,
        ok=finding.ok,
        check=str(finding),
        unchecked=unchecked,
        median_ms=round(percentile(np.sort(bound_ns / MS), 0.5), 6) if len(bound_ns) else None,
    )


def _ratios(measured_ns: IntArray, bound_ns: IntArray) -> FloatArray:
    """Divide each measured time by its bound. If both are zero, as at a single location, the ratio is 1."""
    at_once = np.where(measured_ns == 0, 1.0, math.inf)
    return np.divide(measured_ns, bound_ns, out=at_once, where=bound_ns != 0)


def _finding(early: int, blocks: int, unchecked: Mapping[str, int]) -> Finding:
    checked = blocks - sum(unchecked.values())
    others = " or ".join(f"{incident} ({count})" for incident, count in unchecked.items())
    if not checked:
        return Finding(None, f"no block is checked, because of {others}")
    left_out = f"the others are not checked, because of {others}"
    scope = f"{checked} of {blocks} blocks; {left_out}" if unchecked else f"all {blocks} blocks"
    return Finding(False, f"{early} blocks were faster than possible ({scope})") if early else Finding(True, scope)


# Random delays: Monte Carlo

MONTE_CARLO_SUPPORTS = frozenset({Feature.RANDOM_DELAYS, Feature.CLIENTS, Feature.WINDOW, Feature.KEPT_LEADER})
"""Features that the Monte-Carlo bound models. A run with only these must match the bound's mean."""


def _monte_carlo_bound(setup: Setup, metrics: BlockMetrics) -> BoundComparison:
    _, measured = metrics.finality_ns
    measured_mean = float(measured.mean())
    shape = setup.facts.shape
    # Consecutive blocks share all but one phase, which multiplies the variance of the mean by at most `chain`.
    independent = len(measured) / (shape.chain if isinstance(shape, Chained) else 1)
    mean_ns, se_ns, draws, median_ns = monte_carlo_bound(
        setup.world, setup.facts, setup.committee, SAMPLES_PER_BLOCK * independent, sampled_leaders(setup)
    )
    # A correct run's blocks vary as the samples do. Their own variance is a poor estimate if they are few.
    measured_se = se_ns * math.sqrt(draws / independent)
    finding = _check_against_samples(setup, metrics.block_log, measured_mean - mean_ns, math.hypot(se_ns, measured_se))
    return BoundComparison(
        blocks=len(measured),
        finality_ms=round(mean_ns / MS, 6),
        se_ms=round(se_ns / MS, 6),
        ratio=round(measured_mean / mean_ns, 9) if mean_ns else None,
        ratio_min=None,
        ok=finding.ok,
        check=str(finding),
        unchecked={},
        median_ms=round(median_ns / MS, 6),
    )


def _check_against_samples(setup: Setup, block_log: BlockLog, difference_ns: float, se_ns: float) -> Finding:
    if why := _why_not_comparable(setup, block_log):
        return Finding(None, why)
    away = abs(difference_ns) / se_ns if se_ns else 0.0
    if away > TOLERATED_ERRORS and difference_ns > 0 and isinstance(setup.facts.shape, AllToAll):
        return Finding(None, "blocks overtook their parents and waited for them, which the bound does not model")
    return Finding(away <= TOLERATED_ERRORS, f"{away:.1f} combined standard errors from the Monte-Carlo mean")


def _why_not_comparable(setup: Setup, block_log: BlockLog) -> str:
    """Return why the mean finality cannot be compared with the Monte-Carlo estimate of its bound, or ""."""
    if block_log.view_changes_ns:
        return "there were view changes"
    if unsupported := setup.features.outside(MONTE_CARLO_SUPPORTS):
        return f"the Monte-Carlo bound does not model {unsupported[0]}"
    if isinstance(setup.facts.shape, AllToAll) and setup.facts.shape.relayed:
        return "certificates and blocks overtake each other, which the bound does not model"
    if isinstance(setup.facts.shape, Chained):
        pace = protocol_parameters(setup.scenario, setup.protocol)
        if pace.block_interval_ms or not pace.propose_empty or overrides(setup.protocol, "choose_wait_ns"):
            return "leaders wait before they propose"
    return ""
