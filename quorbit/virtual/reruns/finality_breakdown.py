"""Splits a run's median finality, or its miners' propagation time, into its causes.

Each block's lower bound is taken as its propagation delay. The limits are lifted one after the other, and the first
blocks are rerun each time. What remains gets no name.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from quorbit.bounds.ignored_faults import bound_ignores
from quorbit.measure.result_structs import flat_numbers
from quorbit.measure.statistics import MS, around_median
from quorbit.network.arrays import BoolArray, FloatArray
from quorbit.network.clock import TimeStandsStillError
from quorbit.scenario.assumptions.limits import LIMITS, Changes, with_changes
from quorbit.scenario.features import Feature
from quorbit.scenario.quantities import seconds
from quorbit.scenario.transport_keys import TransportTable
from quorbit.virtual.reruns.cross_check_plan import block_metric_of, is_typical, why_no_reruns
from quorbit.virtual.reruns.first_blocks import rerun_blocks
from quorbit.virtual.reruns.lifted_reruns import LiftedReruns, OverBudgetError
from quorbit.virtual.reruns.limit_suspects import list_limits, rank_limits
from quorbit.world.build import build_world
from quorbit.world.run_settings import Setup

if TYPE_CHECKING:
    from quorbit.result.model import Result
    from quorbit.scenario import Scenario
    from quorbit.world.build import World

RERUN_BLOCKS: Final = 40
"""Number of blocks after which a rerun stops."""
NEGLIGIBLE: Final = 1e-3
"""No further cause is looked for once the rest is this share of the finality."""


def split_finality(result: Result, setup: Setup | None) -> dict[str, float]:
    """Split a run's median finality into parts in ms: those of its `LIMITS`, and the following.

    - light: the lower bound.
    - transport: what connections add beyond the limits, such as for socket buffers.
    - timeouts: view changes, faults and the fetching of missing ancestors.
    - others: time whose cause no rerun has shown.

    Without the run's `setup`, nothing is rerun. Returns no parts if no block has a valid lower bound, or if any block
    was faster than its lower bound.
    """
    if result.bound.ok is False or result.consensus.finality_ms is None:
        return {}
    finality_ns, bound_ns = _blocks_with_valid_bounds(result, apart_from_faults=True)
    if not len(finality_ns):
        return {}
    # The undisturbed blocks give the proportions. Timeouts and faults account for how far they raise the median.
    near, median_ns = around_median(finality_ns, len(finality_ns)), result.consensus.finality_ms.p50 * MS
    calm_ns = min(median_ns, float(np.quantile(finality_ns, 0.5, method="inverted_cdf")))
    light_ns = calm_ns * min(1.0, float(bound_ns[near].sum() / (finality_ns[near].sum() or 1)))
    above_ns, lost_ns = calm_ns - light_ns, median_ns - calm_ns
    if setup is None:
        return {"light": light_ns / MS, "timeouts": lost_ns / MS, "others": above_ns / MS}
    saved_ns: dict[str, float] = {}
    rest_ns, causes = above_ns, _without_causes(result, setup)
    while rest_ns > NEGLIGIBLE * median_ns and (found := next(causes, None)):
        cause, world = found
        saved_ns[cause] = max(0.0, rest_ns - above_ns * (1 - _share_saved(result, world)))
        rest_ns -= saved_ns[cause]
    if _under_faults(result, result.blocks.filter(result.blocks["finality_ns"].is_valid())).all():
        rest_ns, lost_ns = 0.0, lost_ns + rest_ns  # the lower bounds know nothing of these faults
    parts_ns = {"light": light_ns, **saved_ns, "timeouts": lost_ns, "others": rest_ns}
    return {name: each_ns / MS for name, each_ns in parts_ns.items()}


def split_propagation(result: Result, setup: Setup) -> dict[str, float]:
    """Split the median propagation time of a forking chain into parts in ms: its `LIMITS`, and `routes` for the rest.

    Returns no parts if the reruns would cost far more than the run, or if the first blocks are not typical of it.
    """
    if not setup.facts.forks or why_no_reruns(result.scenario):
        return {}
    numbers = dict(flat_numbers(result.to_dict()))
    if not (median_ms := numbers.get(block_metric_of(result.scenario))):
        return {}
    steps = dict(_lifted_in_turn(result, rank_limits(result, setup.protocol, numbers, median_ms)))
    if not steps:
        return {"routes": median_ms}
    reruns = LiftedReruns(result, setup.protocol, numbers, 1 + len(steps), forced=False)
    if not reruns.can_afford(1 + len(steps)):
        return {}
    try:
        own_ms = reruns.measure({}).median_ms
        if not is_typical(own_ms, median_ms):
            return {}
        shares = [reruns.measure(changes).median_ms / own_ms for changes in steps.values()]
    except OverBudgetError:
        return {}
    left_ms = median_ms * np.minimum.accumulate([1.0, *shares])
    saved_ms = left_ms[:-1] - left_ms[1:]
    return {"routes": float(left_ms[-1]), **dict(zip(steps, saved_ms.tolist(), strict=True))}


def _lifted_in_turn(result: Result, lifts: Mapping[str, Changes]) -> Iterator[tuple[str, Changes]]:
    """Yield each limit, with the changes that lift it and those before it.

    Where limits overlap, the order decides their parts. So the one that the answer names comes first.
    """
    named = () if result.limit is None else result.limit.names
    changes: Changes = {}
    for name in dict.fromkeys((*named, *LIMITS)):
        if name in lifts:
            changes = changes | lifts[name]
            yield name, changes


def _blocks_with_valid_bounds(result: Result, apart_from_faults: bool = False) -> tuple[FloatArray, FloatArray]:
    """Return two arrays in ns: the finality time of each block, and the theoretical lower bound on that time.

    Only final blocks with a valid bound are included. Set `apart_from_faults` to also leave out the blocks that were
    pending during a network fault, unless that would leave none.
    """
    # Lower bounds take no account of faults that drop or delay messages.
    blocks = result.blocks
    known = pc.and_(blocks["finality_ns"].is_valid(), blocks["bound_ns"].is_valid())
    blocks = blocks.filter(pc.and_(known, blocks["bound_lifted_by"].is_null()))
    if apart_from_faults:
        hit = _under_faults(result, blocks)
        blocks = blocks if hit.all() else blocks.filter(~hit)
    return blocks["finality_ns"].to_numpy().astype(np.float64), blocks["bound_ns"].to_numpy().astype(np.float64)


def _under_faults(result: Result, blocks: pa.Table) -> BoolArray:
    """Return a mask of the blocks for which a fault dropped or delayed messages between proposal and finality."""
    proposed_s = blocks["proposed_ns"].to_numpy() / 1e9
    final_s = proposed_s + blocks["finality_ns"].to_numpy() / 1e9
    hit = np.zeros(len(proposed_s), dtype=np.bool_)
    for fault in result.faults:
        if bound_ignores(fault.kind, fault.behaviour, waits=result.network.storage is not None):
            for begin_s, end_s in fault.times_s(np.inf):
                hit |= (begin_s <= final_s) & (proposed_s < end_s)
    return hit


def _without_causes(result: Result, setup: Setup) -> Iterator[tuple[str, World]]:
    """Yield each cause that the run has, with a world that lacks it and those before it."""
    world = setup.world
    for name, changes in _lifted_in_turn(result, list_limits(setup.scenario, setup.protocol)):
        world = _rebuilt(world, with_changes(setup.world.scenario, changes))
        yield name, world
    if Feature.TRANSPORT in setup.features:
        yield "transport", _rebuilt(world, _without_transport(world.scenario))


def _rebuilt(world: World, scenario: Scenario) -> World:
    """Build the world of a changed scenario, whose faults hit the same replicas."""
    rebuilt = build_world(scenario, before=world, to_run=False, warn=False)
    return rebuilt.with_leaders(world.leaders) if world.leaders else rebuilt


def _without_transport(scenario: Scenario) -> Scenario:
    model = {"model": "latency"} if scenario.network.has_own_transport else {}
    network = scenario.network.model_copy(update={**model, "transport": TransportTable()})
    return scenario.model_copy(update={"network": network})


def _share_saved(result: Result, free: World) -> float:
    """Return the share of a run's delay above the lower bound that its first blocks lose in the world `free`."""
    since_ns = seconds(free.scenario.lead_in_s)
    try:
        rerun = rerun_blocks(free, lambda block_log: (block_log.proposed_ns >= since_ns).sum() >= RERUN_BLOCKS)
    except TimeStandsStillError:
        return 1.0  # nothing else takes any time, as with a single replica
    rerun_ns, least_ns = _blocks_with_valid_bounds(rerun.result())
    finality_ns, bound_ns = (each[: len(rerun_ns)] for each in _blocks_with_valid_bounds(result))
    rerun_ns, least_ns = rerun_ns[: len(finality_ns)], least_ns[: len(finality_ns)]
    measured_ns = float((finality_ns - bound_ns).sum())
    return float(np.clip(1 - (rerun_ns - least_ns).sum() / measured_ns, 0.0, 1.0)) if measured_ns > 0 else 0.0
