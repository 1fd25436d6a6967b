"""Predicts a scenario's lowest possible finality time, or its fork rates, from its network delays and without a run."""

import math
from collections.abc import Sequence
from copy import replace
from typing import Annotated, NamedTuple

import numpy as np

from quorbit.bounds.dag import DagRounds
from quorbit.bounds.earliest_arrival import earliest_arrivals
from quorbit.bounds.fork_rates import (
    has_slow_cpus,
    mean_delay_s,
    predicted_forks,
    why_no_theory,
    why_routes_defy_theory,
)
from quorbit.bounds.leaders import sampled_leaders, successive_leaders
from quorbit.bounds.run_setup import setup_of
from quorbit.bounds.zero_load import FAR, Arrive, Proposals, block_bounds, first_views, rank, turns_needed
from quorbit.consensus.replica import Checkpoints, Dag, LaneCuts, Lottery, ProtocolFacts, Shape
from quorbit.consensus.types import Committee, Leaders, round_robin
from quorbit.measure.result_structs import Beside, ReportPart, Unit
from quorbit.measure.statistics import MS, Summary, reached_at, summary
from quorbit.network.arrays import IntArray
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.random_streams import numpy_random
from quorbit.scenario import Scenario
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.quantities import seconds
from quorbit.world.build import World, build_world
from quorbit.world.run_settings import Setup, committee_of, epoch_length_ns, protocol_parameters
from quorbit.world.stakes import replicas_within

MAX_SAMPLES = 400
"""Maximum number of sampled blocks for a Monte-Carlo bound."""
SAMPLES_PER_ROUND = 50
"""Number of blocks sampled between two checks of the standard error. Fewer would not estimate the variance reliably."""
TARGET_RELATIVE_ERROR = 0.001
"""Relative standard error at which Monte-Carlo sampling stops."""
LEADERS = 60
"""Approximate number of leaders that are sampled for a scenario's bound in a large committee."""
WARM_UP_ROUNDS = 10
"""Number of initial DAG rounds that are skipped as warm-up, because all replicas start at the same instant."""


class ScenarioBound(ReportPart, frozen=True, kw_only=True):
    """A scenario's predictions from delays alone: the lower bound on finality or, for a longest chain, the
    fork rates."""

    title: str
    """Title of the scenario."""
    protocol: str
    """Name of the protocol."""
    replicas: int
    """Number of replicas."""
    mean_delay_ms: Annotated[float | None, Unit("ms")]
    """Power-weighted mean delay between two replicas; null if a pair has no route or delays depend on the load."""
    block_interval_s: Annotated[float | None, Unit("s")] = None
    """Mean time between two blocks of a longest chain."""
    fork_rate: Annotated[float | None, Beside("block_interval_s")] = None
    """Predicted share of heights with two or more blocks."""
    stale_rate: Annotated[float | None, Beside("block_interval_s")] = None
    """Predicted share of blocks that are stale."""
    tolerates_faulty: int | None = None
    """Number of Byzantine replicas that the protocol tolerates in the worst case."""
    tolerates_crashed: int | None = None
    """Number of crashed replicas that always leaves a quorum, if no other replica is faulty."""
    quorum: int | None = None
    """Number of votes in a quorum. Fractional stakes are scaled to integers."""
    total_votes: int | None = None
    """Number of votes of all replicas, in the unit of `quorum`; only if the replicas have unequal numbers of votes."""
    leaders: int | None = None
    """Number of leaders (in a DAG, proposers) over which the bounds are summarised. Null if there are no bounds per
    leader, for example if recent voters lead, who are known only during a run."""
    first_ms: Annotated[Summary | None, Unit("ms"), Beside("leaders")] = None
    """Lower bound on finality at the first replica."""
    finality_ms: Annotated[Summary | float | None, Unit("ms"), Beside("quorum")] = None
    """Lower bound on finality at the median replica; a single mean if delays are random."""
    quorum_th_ms: Annotated[Summary | None, Unit("ms"), Beside("leaders")] = None
    """Lower bound on the time until a quorum has committed a block."""
    last_ms: Annotated[Summary | None, Unit("ms"), Beside("leaders")] = None
    """Lower bound on finality at the last replica."""
    se_ms: Annotated[float | None, Unit("ms")] = None
    """Standard error of `finality_ms`; only if delays are random."""
    draws: int | None = None
    """Number of Monte-Carlo samples of which `finality_ms` is the mean; only if delays are random."""
    warnings: tuple[str, ...] = ()
    """Warnings about the scenario and its files, as a run would give them."""


class MonteCarlo(NamedTuple):
    """A Monte Carlo estimate of the mean time to finality on an idle network with random message delays."""

    # Finality is the time at which the median replica commits.

    mean_ns: float
    se_ns: float
    """Standard error of the mean."""
    draws: int
    """Number of sampled blocks."""
    median_ns: float


def monte_carlo_bound(
    world: World, facts: ProtocolFacts, committee: Committee, at_least: float = 0, lead: Leaders = round_robin
) -> MonteCarlo:
    """Estimate the mean lower bound on finality in a network with random delays, by sampling blocks.

    `at_least` is the minimum number of samples. Sampling then continues until the mean's standard error is small
    enough. It always stops at `MAX_SAMPLES`.
    """
    scenario, draws = world.scenario, world.network.draws
    assert draws is not None, "only random delays need drawing"
    draw = draws.drawer(numpy_random(scenario.seed, "bound"))

    def arrive(sent_ns: IntArray, source: IntArray, target: IntArray) -> IntArray:
        away = np.broadcast_arrays(sent_ns, source != target)[1]
        delay_ns = np.rint(np.maximum(draw(away.size), 0.0) * MS).astype(np.int64).reshape(away.shape)
        return sent_ns + np.where(away, delay_ns, 0)

    values = np.zeros(0)
    while True:
        views = range(len(values), len(values) + SAMPLES_PER_ROUND)
        proposals = _first_proposals(scenario, facts, views, committee, lead)
        commits_ns = block_bounds(facts, arrive, proposals, committee, epoch_length_ns(scenario, facts))
        values = np.append(values, rank(commits_ns, proposals.up, 0.5))
        mean_ns, se_ns = float(values.mean()), float(values.std(ddof=1)) / math.sqrt(len(values))
        if len(values) >= MAX_SAMPLES or (len(values) >= at_least and se_ns <= TARGET_RELATIVE_ERROR * mean_ns):
            return MonteCarlo(mean_ns, se_ns, len(values), float(np.median(values)))


def _first_proposals(
    scenario: Scenario, facts: ProtocolFacts, views: Sequence[int], committee: Committee, lead: Leaders
) -> Proposals:
    """Return an idealised proposal for each of `views`: it is made at time 0, while all replicas are up."""
    leaders = successive_leaders(scenario, committee, lead, views, turns_needed(facts, epochs=committee.n))
    up = np.ones((len(views), committee.n), dtype=np.bool_)
    return Proposals(np.zeros(len(views), dtype=np.int64), leaders, up)


def shape_of(facts: ProtocolFacts) -> Shape | None:
    """Return a protocol's message pattern, such as all-to-all voting, or None if it has no known bound."""
    shape = facts.shape
    has_none = isinstance(shape, Dag) and not isinstance(shape, LaneCuts) and shape.decided_after is None
    return None if has_none or isinstance(shape, Checkpoints) else shape


def scenario_bound(scenario: Scenario) -> ScenarioBound:
    """Predict a scenario's lowest possible finality time without running it, from the network's delays at time 0.

    For a longest-chain protocol, predict the fork rates instead, from the mean delay over the scenario's duration.
    """
    protocol = load_protocol(scenario.consensus.protocol)
    if protocol.facts.chainless:
        text = "has no chain, and so no lower bound of finality; quorbit sky shows the delays of its routes"
        raise scenario.error([Mistake(("consensus", "protocol"), text, scenario.consensus.protocol)])
    setup = setup_of(build_world(scenario), protocol)
    world, scenario, lead = setup.world, setup.scenario, sampled_leaders(setup)
    parameters = protocol_parameters(scenario, protocol)
    facts = protocol.facts_with(parameters)
    n = len(world.delays.endpoints)
    committee = committee_of(world, protocol)
    mean_s = mean_delay_s(world, np.array(committee.weights), seconds(scenario.run_s))
    found = ScenarioBound(
        title=scenario.title,
        protocol=facts.name,
        replicas=n,
        mean_delay_ms=None if mean_s is None else mean_s * 1e3,
        warnings=tuple(map(str, world.warnings)),
    )
    if scenario.consensus.epochs is not None:
        text = "this bound is for the first epoch's voters; a run reports the bound of each block's own committee"
        found = replace(found, warnings=(*found.warnings, text))
    if isinstance(facts.shape, Lottery):
        return _add_fork_rates(found, setup, getattr(parameters, "block_interval_s", None))
    found = replace(
        found,
        tolerates_faulty=replicas_within(committee.f, committee),
        tolerates_crashed=replicas_within(committee.spare, committee),
        quorum=committee.quorum,
        total_votes=None if committee.stakes is None else committee.total,
    )
    shape = shape_of(facts)
    if shape is None or world.network.why_no_bound or scenario.consensus.leaders == "recent_voters":
        return found
    if world.network.draws is not None:
        if isinstance(shape, Dag):
            return found
        drawn = monte_carlo_bound(world, facts, committee, lead=lead)
        return replace(found, finality_ms=drawn.mean_ns / MS, se_ms=drawn.se_ns / MS, draws=drawn.draws)
    earliest = earliest_arrivals(world)
    step = int(earliest.steps(np.array([seconds(scenario.lead_in_s)]))[0])
    arrive = earliest.within(step, step)
    if isinstance(shape, Dag) and not isinstance(shape, LaneCuts):
        return _add_dag_bounds(found, shape, arrive, committee, parameters.leaders, lead)
    return _add_leader_bounds(found, scenario, facts, arrive, committee, lead)


def _add_fork_rates(found: ScenarioBound, setup: Setup, interval_s: float | None) -> ScenarioBound:
    """Return `found` with a longest chain's predicted fork rates, or with a warning that says why there are none."""
    scenario, found = setup.scenario, replace(found, block_interval_s=interval_s)
    if why := why_no_theory(setup.scenario, setup.protocol):
        return replace(found, warnings=(*found.warnings, f"no fork rate is predicted: {why}"))
    if found.mean_delay_ms is None or interval_s is None:
        return found
    if why := why_routes_defy_theory(setup, interval_s):
        return replace(found, warnings=(*found.warnings, f"no fork rate is predicted: {why}"))
    forks, stale = predicted_forks(found.mean_delay_ms / 1e3, interval_s, 0, 0)
    loaded = scenario.workload.block_bytes or scenario.workload.transactions_per_s or scenario.client
    slow_cpus = has_slow_cpus(setup, found.mean_delay_ms / 1e3)
    relayed = DISSEMINATIONS[scenario.network.dissemination].relayed
    delayed = loaded or slow_cpus or relayed or scenario.network.transport.rules or scenario.network.loss
    if delayed or setup.config.faulty:
        text = (
            "these rates follow from propagation delay only, and leave out sending times, TCP, gossip and attackers;"
            " a run measures the rates, and also predicts them from its blocks' own delay"
        )
        found = replace(found, warnings=(*found.warnings, text))
    return replace(found, fork_rate=forks.predicted, stale_rate=stale.predicted)


def _sample_leaders(leaders: IntArray, still: Arrive, n: int) -> IntArray:
    """Return the ascending indices of a sample of `leaders` among `n` replicas. A small committee is taken whole.

    The sample is spread evenly from the most central leader to the most remote. A stride over the replicas' numbers
    could fall into step with their cities.
    """
    stride = max(1, n // LEADERS)
    if stride == 1:
        return np.arange(len(leaders))
    start_ns, replicas = np.zeros(n, dtype=np.int64), np.arange(n)
    mean_delays_ns = [still(start_ns, np.full(n, leader), replicas).mean() for leader in leaders.tolist()]
    count = math.ceil(len(leaders) / stride)
    ranks = (2 * np.arange(count) + 1) * len(leaders) // (2 * count)
    return np.sort(np.argsort(mean_delays_ns, kind="stable")[ranks])


def _add_leader_bounds(
    found: ScenarioBound, scenario: Scenario, facts: ProtocolFacts, still: Arrive, committee: Committee, lead: Leaders
) -> ScenarioBound:
    """Return `found` with a leader-based protocol's bound added. `still` gives message arrival times."""
    # The statistics cover a sample of leaders, each of which proposes at time 0.
    all_views = first_views(committee)
    leaders = successive_leaders(scenario, committee, lead, all_views, turns=1)[:, 0]
    views = [all_views[index] for index in _sample_leaders(leaders, still, committee.n)]
    proposals = _first_proposals(scenario, facts, views, committee, lead)
    commits_ns = block_bounds(facts, still, proposals, committee, epoch_length_ns(scenario, facts))
    return _add_statistics(found, commits_ns, len(views), committee)


def _add_dag_bounds(
    found: ScenarioBound, shape: Dag, still: Arrive, committee: Committee, slots: int, lead: Leaders
) -> ScenarioBound:
    """Return `found` with the bound of a DAG with `slots` leaders per round. `still` gives arrival times."""
    # The statistics cover a sample of proposers, in rounds after the warm-up.
    assert shape.decided_after is not None, "shape_of() has asked"
    some = _sample_leaders(np.arange(committee.n), still, committee.n)
    # Extra rounds: a block that reaches all replicas late waits for a leader that has received it.
    rounds = DagRounds.from_start(still, committee, WARM_UP_ROUNDS + 2 * len(some), slots, shape.decided_after, lead)
    numbers, proposers = np.repeat(WARM_UP_ROUNDS + np.arange(len(some)), len(some)), np.tile(some, len(some))
    commits_ns = rounds.commits_ns(still, numbers, proposers, committee)
    taken_ns = np.where(commits_ns < FAR, commits_ns - rounds.made_ns[numbers, proposers][:, None], FAR)
    return _add_statistics(found, taken_ns, len(some), committee)


def _add_statistics(found: ScenarioBound, commits_ns: IntArray, leaders: int, committee: Committee) -> ScenarioBound:
    """Summarise the lower bounds in `commits_ns`, and return a copy of the prediction `found` that includes the
    summary.

    `commits_ns[block, replica]` is the least possible time from proposal to commit. `leaders` is the number of leaders
    that were sampled.
    """
    # The statistics cover four milestones: a block is committed by one replica, by half, by a quorum, and by all.
    n = committee.n

    def at(votes: int, stakes: Sequence[int] | None = None) -> Summary | None:
        """Summarise, over all blocks, the time until enough replicas have committed the block.

        `votes` is the required number of replicas, or their required total stake if `stakes` is given. Return None if
        some block never gets that many commits.
        """
        times_ns = reached_at(commits_ns, votes, stakes)
        return summary(times_ns / MS) if (times_ns < FAR).all() else None

    return replace(
        found,
        leaders=leaders,
        first_ms=at(1),
        finality_ms=at((n + 1) // 2),
        quorum_th_ms=at(committee.quorum, committee.stakes),
        last_ms=at(n),
    )
