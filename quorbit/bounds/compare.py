"""The bound of each committed block, beside the time that the block took."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, NamedTuple

import numpy as np

from quorbit.bounds.dag import DagRounds, leaders_of
from quorbit.bounds.earliest_arrival import earliest_arrivals
from quorbit.bounds.prediction import (
    Prediction,
    mean_delay_s,
    monte_carlo_bound,
    predicted_forks,
    shape_of,
)
from quorbit.bounds.zero_load import AT_ONCE, FAR, Proposals, batches, block_bounds, lane_cuts, rank, turns_needed
from quorbit.consensus.byzantine import BEHAVIOURS
from quorbit.consensus.byzantine.censoring import Censor
from quorbit.consensus.byzantine.withholding import SendLate, Silent, SilentLeader, WithholdBlock, WithholdCommit
from quorbit.consensus.replica import AllToAll, Chained, Dag, LaneCuts, Lottery
from quorbit.consensus.types import Leaders, View
from quorbit.measure.ledger import Ledger
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.report_part import DW13, NEITHER, OR_INF, ReportPart, Source, Unit
from quorbit.measure.statistics import MS
from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.world.features import Feature
from quorbit.world.run_settings import Setup, epoch_length_ns, protocol_parameters

TOLERATED_ERRORS = 6
"""Combined standard errors by which a run may miss its Monte-Carlo bound. Campaigns of a million sound runs must pass:
one block in a million misses it by more where delays are as skewed as a normal distribution cut off at its mean, and
means of several do so less often."""
DRAWN_PER_BLOCK = 4
"""Number of blocks that are drawn for each that a run has: the bound's own error is then half of the run's, and adds an
eighth to both together."""
ONLY_SLOWER = (Silent, SilentLeader, SendLate, WithholdBlock, WithholdCommit, Censor)
"""Adversaries who say nothing false: without their words, with late ones, or with other transactions, no block is final
any sooner."""


class Finding(NamedTuple):
    """The outcome of the check that no block was faster than possible."""

    ok: bool | None
    """None if the check does not apply."""
    scope: str
    """The blocks that it is about, or the reason why it does not apply."""

    def __str__(self) -> str:
        return f"{'not applicable' if self.ok is None else 'ok' if self.ok else 'FAILED'}: {self.scope}"


class BoundComparison(ReportPart, frozen=True, kw_only=True):
    """Measured finality beside the least that the network's delays allow."""

    blocks: Annotated[int, NEITHER]
    """Number of final blocks that have a bound; a block whose messages had no route has no bound."""
    finality_ms: Annotated[float | None, Unit("ms"), Source("see quorbit/bounds/zero_load.py")]
    """Least possible finality on these delays, mean over blocks: order statistics of the delay matrix."""
    se_ms: Annotated[float | None, Unit("ms"), NEITHER] = None
    """Standard error of the bound; only where every message draws its delay."""
    ratio: Annotated[float | None, OR_INF]
    """Measured finality divided by the bound, mean over all blocks that have one."""
    ratio_min: Annotated[float | None, OR_INF]
    """Measured finality divided by the bound, for the block that came nearest to its bound. It is below 1 only if the
    check fails or leaves that block out."""
    ok: bool | None
    """True if no block was faster than possible; null if no block was checked."""
    check: str
    """Outcome of the check that no block was faster than possible, in words: the blocks that it is about and what
    happened to the others, or the reason why it does not apply."""
    unchecked: Annotated[Mapping[str, int], NEITHER]
    """Number of final blocks that the check leaves out, by what happened between their proposal and their commit."""
    fork_rate: Annotated[Prediction | None, DW13] = None
    """Predicted fork rate; only for longest chains."""
    stale_rate: Annotated[Prediction | None, Source("renewal argument")] = None
    """Predicted stale rate; only for longest chains."""
    ignored_faults: Annotated[Sequence[str] | None, NEITHER] = None
    """Faults that lost or delayed messages and that the bound does not know of: it is that of the intact network, so
    what the run takes above it may be their doing. Only where there are any."""


@dataclass(frozen=True, eq=False)
class BlockBounds:
    """The bounds of single blocks.

    `rows`         int64[blocks], rows of the ledger
    `bound_ns`     int64[blocks], the least time until the median replica of a block's base can commit it; `FAR` if a
                   route is missing
    `measured_ns`  int64[blocks], the time that it took
    `incident`     what happened in each block's life that frees it from its bound; "" for nothing
    """

    rows: IntArray
    bound_ns: IntArray
    measured_ns: IntArray
    incident: Sequence[str]


_NONE = np.zeros(0, dtype=np.int64)
NO_BLOCKS = BlockBounds(_NONE, _NONE, _NONE, incident=())


def compare(setup: Setup, metrics: BlockMetrics) -> tuple[BoundComparison, BlockBounds]:
    """The `bound` part of a result, and what it is made of where blocks have bounds of their own."""
    if isinstance(setup.facts.shape, Lottery):
        forks, stale = _predictions(setup, metrics) or (None, None)
        return _no_bound("a longest chain is never final by certainty", forks, stale), NO_BLOCKS
    shape = shape_of(setup.facts)
    if shape is None:
        return _no_bound("the protocol, with these parameters, has no known bound"), NO_BLOCKS
    if any(fault.leaders is not None for fault in setup.scenario.fault):
        return _no_bound("a schedule says who leads"), NO_BLOCKS
    if why := setup.world.network.why_no_bound:
        return _no_bound(why), NO_BLOCKS
    if not len(metrics.finality_ns[0]):
        return _no_bound("no block became final"), NO_BLOCKS
    if setup.world.network.draws is not None:
        if isinstance(shape, Dag):
            return _no_bound("every message draws its delay, and a DAG's rounds all hang together"), NO_BLOCKS
        return _monte_carlo_bound(setup, metrics), NO_BLOCKS
    bounds = bounds_of_blocks(setup, metrics)
    return _floor(bounds), bounds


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


# Delays that the plan knows: block by block


def bounds_of_blocks(setup: Setup, metrics: BlockMetrics) -> BlockBounds:
    """The bounds of all blocks that are final for the median replica of their base."""
    ledger, plan = metrics.ledger, earliest_arrivals(setup.world, metrics.duration_ns)
    rows, measured_ns = metrics.finality_ns
    start_ns = ledger.proposed_ns[rows]
    final_ns = start_ns + measured_ns
    epoch_ns = epoch_length_ns(setup.scenario, setup.facts)
    proposals = _proposals(setup, ledger, rows, final_ns, epoch_ns)
    rounds, numbers = _rounds(setup, ledger), np.array([ledger.blocks[row].view for row in rows.tolist()])
    begin_ns = start_ns if rounds is None else rounds.made_ns[numbers].min(axis=1)
    first, last = plan.steps(begin_ns), plan.steps(final_ns)
    bound_ns = np.full(len(rows), FAR)
    for some in batches(first, last, AT_ONCE // ledger.n**2):
        # Each replica says something some three times for a block.
        times = 3 * ledger.n * (some.stop - some.start)
        arrive = plan.within(int(first[some].min()), int(last[some].max()), times)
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
    # Who makes no block in a round, but takes part in the next, may be sooner than a bound that waits for it.
    missed: BoolArray = np.zeros(len(rows), dtype=np.bool_)
    if rounds is not None:
        missed = (proposals.up & (rounds.made_ns[numbers] >= FAR)).any(axis=1)
    return BlockBounds(
        rows,
        np.minimum(bound_ns, FAR),
        measured_ns,
        _incidents(setup, ledger, rows, proposals, final_ns, missed),
    )


def _rounds(setup: Setup, ledger: Ledger) -> DagRounds | None:
    """The rounds of a run on a DAG, as its replicas made them; None for other protocols."""
    if not isinstance(setup.facts.shape, Dag) or isinstance(setup.facts.shape, LaneCuts):
        return None
    assert setup.facts.shape.decided_after is not None, "compare() has asked"
    blocks = ledger.blocks
    made_ns = np.full((1 + max(block.view for block in blocks), ledger.n), FAR)
    np.minimum.at(made_ns, ([each.view for each in blocks], [each.proposer for each in blocks]), ledger.proposed_ns)
    slots = protocol_parameters(setup.scenario, setup.protocol).leaders
    lead = setup.config.leaders(setup.protocol)
    return DagRounds(made_ns, leaders_of(len(made_ns), setup.committee, slots, lead), setup.facts.shape.decided_after)


def _proposals(setup: Setup, ledger: Ledger, rows: IntArray, final_ns: IntArray, epoch_ns: int | None) -> Proposals:
    """The blocks of these rows, with those who can take part until each is final, at `final_ns`."""
    start_ns = ledger.proposed_ns[rows]
    epochs = 1 + int((final_ns - start_ns).max()) // epoch_ns if epoch_ns else 0
    turns = range(1, turns_needed(setup.facts, epochs))
    lead, committee = _lead(setup, ledger), setup.committee
    blocks = [ledger.blocks[row] for row in rows.tolist()]
    leaders = [[block.proposer, *(lead(committee, View(block.view + turn)) for turn in turns)] for block in blocks]
    # Who came back while a block was on its way may have voted for it.
    up = ledger.up_within(start_ns, final_ns)
    up[np.arange(len(rows)), [block.proposer for block in blocks]] = True
    return Proposals(start_ns, np.array(leaders, dtype=np.int64), up)


def _lead(setup: Setup, ledger: Ledger) -> Leaders:
    """The leader of each view: if leaders are drawn as the run goes, the replica that did lead, where any did."""
    in_turn = setup.config.leaders(setup.protocol)
    if setup.config.elect is None:
        return in_turn
    led = {block.view: block.proposer for block in ledger.blocks}
    return lambda committee, view: led.get(view, in_turn(committee, view))


def _incidents(
    setup: Setup, ledger: Ledger, rows: IntArray, proposals: Proposals, final_ns: IntArray, missed: BoolArray
) -> list[str]:
    """What happened between each block's proposal and its being final that frees it from its bound."""
    start_ns = ledger.proposed_ns[rows]
    misbehaving = np.zeros(len(rows), dtype=np.bool_)
    for adversary in setup.config.adversaries:
        if issubclass(BEHAVIOURS[adversary.behaviour], ONLY_SLOWER):
            continue
        end_ns = FAR if adversary.end_ns is None else adversary.end_ns
        misbehaving |= (adversary.begin_ns <= final_ns) & (start_ns < end_ns)
    fetches_ns = np.sort(np.array(ledger.fetches_ns, dtype=np.int64))
    fetched = np.searchsorted(fetches_ns, start_ns) < np.searchsorted(fetches_ns, final_ns, side="right")
    # Not every protocol says so when it passes over a leader that is down.
    led = proposals.up[np.arange(len(rows))[:, None], proposals.leaders].all(axis=1)
    happened = {
        "a Byzantine replica": misbehaving,
        "a view change": (_given_up_ns(ledger, rows) <= final_ns) | ~led,
        "a fetched ancestor": fetched,
        "a missed round": missed,
    }
    return np.select(list(happened.values()), list(happened), default="").tolist()  # type: ignore[no-any-return]


def _given_up_ns(ledger: Ledger, rows: IntArray) -> IntArray:
    """When the first view after each block's own began because the one before had been given up, int64[blocks]."""
    views = np.array(sorted(ledger.view_changes_ns), dtype=np.int64)
    changed_ns = np.array([*(ledger.view_changes_ns[view] for view in views.tolist()), FAR], dtype=np.int64)
    first_ns = np.minimum.accumulate(changed_ns[::-1])[::-1]
    own = [ledger.blocks[row].view for row in rows.tolist()]
    return first_ns[np.searchsorted(views, own, side="right")]


def _floor(bounds: BlockBounds) -> BoundComparison:
    """Nothing may be faster than its bound, unless something happened that frees it."""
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
    )


def _ratios(measured_ns: IntArray, bound_ns: IntArray) -> FloatArray:
    """Measured ÷ bound; with everybody at one place both are zero, and nothing was lost."""
    at_once = np.where(measured_ns == 0, 1.0, math.inf)
    return np.divide(measured_ns, bound_ns, out=at_once, where=bound_ns != 0)


def _finding(early: int, blocks: int, unchecked: Mapping[str, int]) -> Finding:
    checked = blocks - sum(unchecked.values())
    others = " or ".join(f"{incident} ({count})" for incident, count in unchecked.items())
    if not checked:
        return Finding(None, f"no block is checked, because somewhere there was {others}")
    left_out = f"the others are not checked, because somewhere there was {others}"
    scope = f"{checked} of {blocks} blocks; {left_out}" if unchecked else f"all {blocks} blocks"
    return Finding(False, f"{early} blocks were faster than possible ({scope})") if early else Finding(True, scope)


# Random delays: Monte Carlo

MONTE_CARLO_SUPPORTS = frozenset({Feature.RANDOM_DELAYS, Feature.CLIENTS})
"""Features with which a run's mean finality must equal that of the draws."""


def _monte_carlo_bound(setup: Setup, metrics: BlockMetrics) -> BoundComparison:
    _, measured = metrics.finality_ns
    measured_mean = float(measured.mean())
    shape = setup.facts.shape
    # Neighbours in a chain share all but one of its periods: at most `chain` times the variance of independent ones.
    independent = len(measured) / (shape.chain if isinstance(shape, Chained) else 1)
    mean_ns, se_ns, draws = monte_carlo_bound(setup.world, setup.facts, setup.committee, DRAWN_PER_BLOCK * independent)
    # A sound run's blocks scatter as the draws do. Their own scatter is a bad estimate where they are few.
    measured_se = se_ns * math.sqrt(draws / independent)
    finding = _beside_draws(setup, metrics.ledger, measured_mean - mean_ns, math.hypot(se_ns, measured_se))
    return BoundComparison(
        blocks=len(measured),
        finality_ms=round(mean_ns / MS, 6),
        se_ms=round(se_ns / MS, 6),
        ratio=round(measured_mean / mean_ns, 9) if mean_ns else None,
        ratio_min=None,
        ok=finding.ok,
        check=str(finding),
        unchecked={},
    )


def _beside_draws(setup: Setup, ledger: Ledger, difference_ns: float, se_ns: float) -> Finding:
    if why := _not_as_drawn(setup, ledger):
        return Finding(None, why)
    away = abs(difference_ns) / se_ns if se_ns else 0.0
    if away > TOLERATED_ERRORS and difference_ns > 0 and isinstance(setup.facts.shape, AllToAll):
        return Finding(None, "blocks overtook their parents and waited for them, which the bound does not follow")
    return Finding(away <= TOLERATED_ERRORS, f"{away:.1f} combined standard errors from the Monte-Carlo mean")


def _not_as_drawn(setup: Setup, ledger: Ledger) -> str:
    """The reason why a run's mean may differ from that of the draws, if there is one."""
    if ledger.view_changes_ns:
        return "there were view changes"
    if unsupported := setup.features.outside(MONTE_CARLO_SUPPORTS):
        return f"the Monte-Carlo bound does not model {unsupported[0]}"
    if isinstance(setup.facts.shape, AllToAll) and setup.facts.shape.relayed:
        return "certificates and blocks overtake each other, which the bound does not follow"
    if isinstance(setup.facts.shape, Chained):
        pace = protocol_parameters(setup.scenario, setup.protocol)
        if pace.block_interval_ms or not pace.propose_empty:
            return "leaders wait before they propose"
    return ""


# Longest chain: predictions


def _predictions(setup: Setup, metrics: BlockMetrics) -> tuple[Prediction, Prediction] | None:
    """Fork rate and stale rate from the delays alone or, where blocks take other ways or their size counts, from how
    this run's have spread; None where there is no mean delay."""
    network = setup.world.network
    interval_s = protocol_parameters(setup.scenario, setup.protocol).block_interval_s
    if network.queues or DISSEMINATIONS[setup.scenario.network.dissemination].relayed:
        found = metrics.propagation()
        # Theory does not know of miners whom no block reaches.
        mean_s = None if found.t100_ms is None or found.mean_weighted_ms is None else found.mean_weighted_ms / 1e3
    else:
        mean_s = mean_delay_s(setup.world, np.array(setup.committee.weights), metrics.duration_ns)
    if mean_s is None:
        return None
    return predicted_forks(mean_s, interval_s, metrics.chain.heights, len(metrics.chain.rows) + metrics.chain.stale)
