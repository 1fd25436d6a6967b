"""Says what a run's length has left out, and which key gives it enough blocks."""

from collections.abc import Iterable, Iterator
from math import ceil
from typing import Final

from quorbit.consensus.replica import Dag
from quorbit.diagnosis.caveats import RunCaveat
from quorbit.measure.pauses import STALL_FACTOR
from quorbit.measure.statistics import MS
from quorbit.network.space.constants import DAY_S
from quorbit.scenario import Scenario
from quorbit.scenario.assumptions.network import duration_for_handovers_s
from quorbit.scenario.merge.default_length import ENOUGH_BLOCKS, follows_time
from quorbit.scenario.merge.run_length import find_longer_length, given_blocks
from quorbit.scenario.unused.keys import unused_keys
from quorbit.time_units import format_duration
from quorbit.world.run_settings import Setup, protocol_parameters
lazy from quorbit.measure.metrics import BlockMetrics

MISSED_EVENTS: Final = "missed_events"
FEW_BLOCKS: Final = "few_blocks"
STALLED_LEAD_IN: Final = "stalled_lead_in"
ORBIT_S: Final = 5400
"""About the shortest orbit. A shorter run sees only a part of a condition such as the eclipse."""


def may_count_blocks(scenario: Scenario, interval_s: float) -> bool:
    """Return True if `duration_blocks` would count the blocks of a run in seconds, and miss nothing by that."""
    return not (scenario.duration_blocks or interval_s or follows_time(scenario))


def find_needed_blocks(setup: Setup, metrics: BlockMetrics) -> int | None:
    """Return the `duration_blocks` to advise after a run in seconds with too few blocks, or None."""
    is_short = _count_final(setup, metrics) < ENOUGH_BLOCKS and not has_nothing_to_propose(setup)
    return ENOUGH_BLOCKS if is_short and may_count_blocks(setup.scenario, setup.pace.interval_s) else None


def advise_length(needed_s: float, needed_blocks: float | None = None, counted_blocks: float | None = None) -> str:
    """Return the advice of a longer run. A run that has `counted_blocks` needs a higher limit."""
    if needed_blocks:
        return f"try --set duration_blocks={needed_blocks:.0f}"
    count = f"duration_blocks={counted_blocks:.0f} " if counted_blocks else ""
    return f"try --set {count}duration_s={needed_s:.0f}"


def find_missed_events(
    setup: Setup, metrics: BlockMetrics, uncounted: Iterable[tuple[str, float]]
) -> Iterator[RunCaveat]:
    """Yield a caveat if a run whose length is given in blocks ends before recurring events can show.

    `uncounted` has those that were beyond the count's bound, each with the time in seconds within which it shows.
    """
    if given_blocks(setup.scenario) is None:
        return
    counted_s = (metrics.duration_ns - metrics.since_ns) / 1e9
    missed = [(name, needed_s) for name, needed_s in _recurring_events(setup) if counted_s < needed_s]
    missed += uncounted
    if missed:
        names = " and ".join(dict(missed))
        # A window may well contain one of the events.
        of_window = f"the window of the flight is too short to show what {names} cost on average"
        yield RunCaveat(
            kind=MISSED_EVENTS,
            summary=of_window if setup.scenario.at_s else f"the run ends before its {names} can show",
            detail=f"it covers {format_duration(counted_s, digits=2)}",
            remedy=f"set duration_s={ceil(max(needed_s for _, needed_s in missed))} instead of duration_blocks",
        )


def span_of_gaps_s(setup: Setup) -> float:
    """Return the time within which a network's gaps in contact show. Listed contacts may end with the run."""
    scenario = setup.scenario
    follows_orbits = setup.world.network.orbits is not None and not scenario.network.bookings
    return max(scenario.run_s, ORBIT_S) if follows_orbits else scenario.run_s


def find_missed_gaps(setup: Setup) -> RunCaveat | None:
    """Return a caveat if a run whose miners lose contact at times is too short for a fair share of these gaps."""
    scenario, needed_s = setup.scenario, span_of_gaps_s(setup)
    if scenario.run_s >= needed_s:
        return None
    return RunCaveat(
        kind=MISSED_EVENTS,
        summary="the run is too short to show what gaps in contact cost on average",
        detail="",
        remedy=f"set duration_s={needed_s:.0f}{' instead of duration_blocks' if given_blocks(scenario) else ''}",
    )


def _recurring_events(setup: Setup) -> Iterator[tuple[str, float]]:
    """Yield the name of each kind of event, and the time in seconds within which it shows."""
    scenario = setup.scenario
    yield "handovers", duration_for_handovers_s(scenario)
    for fault in scenario.active_faults:
        if fault.every_s is not None:
            first_s = (fault.end_s or 0.0) - (scenario.at_s or 0.0)
            yield "dish pauses" if fault.of_dish else "repeated faults", max(fault.every_s, first_s)
        elif fault.crashes_per_day:
            replicas = max(1, len(setup.world.target(fault.targets).replicas))
            yield "random crashes", max(DAY_S / fault.crashes_per_day / replicas, ORBIT_S if fault.during else 0)
        elif fault.condition is not None and scenario.at_s is None:  # a window is meant to show a part of the orbit
            yield fault.condition.periods, ORBIT_S


def find_stalled_lead_in(setup: Setup, metrics: BlockMetrics) -> Iterator[RunCaveat]:
    """Yield a caveat if a window that counts blocks began with a stall, so that its metrics are of a later time.

    The stall must be longer than Δ, and over `STALL_FACTOR` times as long as the later pauses.
    """
    at_s, finality_ms = setup.scenario.at_s, metrics.finality_ms
    if not (at_s and metrics.between_commits and finality_ms):
        return
    stall_ns = int(metrics.whole.pauses_ns.max())
    usual_ns = max(float(metrics.pauses_ns[1:].max(initial=0)), finality_ms.p50 * MS)
    if stall_ns > max(STALL_FACTOR * usual_ns, setup.config.delta_ns):
        since_s = at_s + metrics.since_ns / 1e9
        length = format_duration(stall_ns / 1e9, digits=2)
        yield RunCaveat(
            kind=STALLED_LEAD_IN,
            summary="the window of the flight began with a stall, which its metrics leave out",
            detail=f"it lasted {length}, and they begin at {since_s:,.0f} s of flight",
            remedy="give duration_s instead of duration_blocks to measure it",
        )


def find_few_blocks(setup: Setup, metrics: BlockMetrics, counted: int | None) -> Iterator[RunCaveat]:
    """Yield a caveat if a chain that went on has less than `duration_blocks` asks for.

    `counted` is the number of blocks that the run has counted; None with a block interval. A chain that cannot fork
    then gets the caveat if under half of its intervals gave a final block.
    """
    scenario, wanted = setup.scenario, given_blocks(setup.scenario)
    if wanted is None:
        return
    is_cut = find_longer_length(scenario) == "duration_blocks"
    final = _count_final(setup, metrics) if counted is None else counted
    unit = "rounds" if isinstance(setup.facts.shape, Dag) else "blocks"
    detail = f"{final:,} of {wanted:,} {unit} became final{'' if counted is None else ' after the lead-in'}"
    if final < wanted and has_nothing_to_propose(setup):
        summary = "the chain has no load, and proposes no empty blocks"
        remedy = "give it a load, or set consensus.parameters.propose_empty = true"
    elif metrics.duration_ns >= setup.config.duration_ns and (scenario.duration_blocks or is_cut):
        summary = f"the run reached its limit of {format_duration(scenario.duration_s)}"
        detail = detail if final < wanted else f"its {final:,} {unit} do not yet show the steady chain"
        remedy = "give a longer duration_s in the same file or --set as duration_blocks"
    elif counted is None and not setup.facts.forks and 2 * final < wanted:
        summary = "with a block interval, duration_blocks counts intervals, which held far fewer blocks"
        remedy = f"raise it, or set consensus.parameters.{setup.pace.key} = 0"
    else:
        return
    yield RunCaveat(kind=FEW_BLOCKS, summary=summary, detail=detail, remedy=remedy)


def repeats_unused_key(setup: Setup, caveat: RunCaveat) -> bool:
    """Return True for the caveat on a time limit that the warning of an unused `duration_blocks` has announced."""
    if caveat.kind != FEW_BLOCKS or has_nothing_to_propose(setup):
        return False
    return ("duration_blocks",) in unused_keys(setup.scenario)


def has_nothing_to_propose(setup: Setup) -> bool:
    scenario, workload = setup.scenario, setup.scenario.workload
    has_load = workload.transactions_per_s or workload.block_bytes or scenario.client
    return not (has_load or getattr(protocol_parameters(scenario, setup.protocol), "propose_empty", True))


def _count_final(setup: Setup, metrics: BlockMetrics) -> int:
    """Return the number of final blocks, or of a DAG's rounds."""
    width = len(set(metrics.proposers.tolist())) if isinstance(setup.facts.shape, Dag) else 1
    return len(metrics.finality_ns[0]) // max(1, width)
