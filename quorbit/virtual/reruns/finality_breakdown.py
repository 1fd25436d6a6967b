"""Splits a run's median finality into its causes: propagation delay, CPU, transport, links, timers, timeouts.

Each block's lower bound is taken as its propagation delay. The other causes are removed one after the other, and the
first blocks are rerun each time. What remains gets no name.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from quorbit.bounds.ignored_faults import bound_ignores
from quorbit.measure.statistics import MS, around_median
from quorbit.network.arrays import BoolArray, FloatArray
from quorbit.network.clock import TimeStandsStillError
from quorbit.scenario.features import Feature
from quorbit.scenario.quantities import seconds
from quorbit.scenario.transport_keys import TransportTable
from quorbit.virtual.reruns.first_blocks import rerun_blocks
from quorbit.world.build import build_world
from quorbit.world.run_settings import Setup, cpu_of

if TYPE_CHECKING:
    from quorbit.result.model import Result
    from quorbit.scenario import Scenario
    from quorbit.world.build import World

RERUN_BLOCKS: Final = 40
"""Number of blocks after which a rerun stops."""
NEGLIGIBLE: Final = 1e-3
"""No further cause is looked for once the rest is this share of the finality."""


class FinalityParts(NamedTuple):
    """The parts of the median time from a block's proposal to its commit by the median replica, in ms."""

    light: float
    """The lower bound, which the propagation delays set."""
    transmission: float
    queues: float
    processors: float
    timeouts: float
    """Time added by view changes, faults and the fetching of missing ancestors."""
    others: float = 0.0
    """Time whose cause no rerun has shown."""
    transport: float = 0.0
    """Time added by connections: handshakes, congestion windows, retransmissions, and sharing the sender's link. In
    the `full` model, it includes the queues."""
    gossip: float = 0.0
    """Time added by the sleeps and flushes of gossip."""


def split_finality(result: Result, setup: Setup | None) -> FinalityParts | None:
    """Split a run's median finality into its causes, such as propagation delay, queueing and CPU time.

    Without the run's `setup`, nothing is rerun. Returns None if no block has a valid lower bound, or if any block was
    faster than its lower bound.
    """
    if result.bound.ok is False or result.consensus.finality_ms is None:
        return None
    finality_ns, bound_ns = _blocks_with_valid_bounds(result, apart_from_faults=True)
    if not len(finality_ns):
        return None
    # The undisturbed blocks give the proportions. Timeouts and faults account for how far they raise the median.
    near, median_ns = around_median(finality_ns, len(finality_ns)), result.consensus.finality_ms.p50 * MS
    calm_ns = min(median_ns, float(np.quantile(finality_ns, 0.5, method="inverted_cdf")))
    light_ns = calm_ns * min(1.0, float(bound_ns[near].sum() / (finality_ns[near].sum() or 1)))
    above_ns, lost_ns = calm_ns - light_ns, median_ns - calm_ns
    if setup is None:
        return FinalityParts(light_ns / MS, 0.0, 0.0, 0.0, lost_ns / MS, above_ns / MS)
    saved_ns = dict.fromkeys(("processors", "transport", "gossip", "links"), 0.0)
    rest_ns, causes = above_ns, _without_causes(setup)
    while rest_ns > NEGLIGIBLE * median_ns and (found := next(causes, None)):
        cause, world = found
        saved_ns[cause] = max(0.0, rest_ns - above_ns * (1 - _share_saved(result, world)))
        rest_ns -= saved_ns[cause]
    if _under_faults(result, result.blocks.filter(result.blocks["finality_ns"].is_valid())).all():
        rest_ns, lost_ns = 0.0, lost_ns + rest_ns  # the lower bounds know nothing of these faults
    queues_ns = saved_ns["links"] * _share_of_queues(result)
    return FinalityParts(
        light=light_ns / MS,
        transmission=(saved_ns["links"] - queues_ns) / MS,
        queues=queues_ns / MS,
        processors=saved_ns["processors"] / MS,
        timeouts=lost_ns / MS,
        others=rest_ns / MS,
        transport=saved_ns["transport"] / MS,
        gossip=saved_ns["gossip"] / MS,
    )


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


def _without_causes(setup: Setup) -> Iterator[tuple[str, World]]:
    """Yield each cause that the run has, with a world that lacks it and those before it."""
    world, scenario = setup.world, setup.world.scenario
    if any(cpu_of(scenario, group).takes_time for group in range(len(scenario.committee))):
        scenario = _without_processors(scenario)
        yield "processors", replace(world, scenario=scenario)
    if Feature.TRANSPORT in setup.features:
        scenario = _without_transport(scenario)
        if Feature.FULL_NETWORK in setup.features:
            world = _rebuilt(world, scenario)
        yield "transport", replace(world, scenario=scenario)
    if Feature.GOSSIP_TIMERS in setup.features:
        scenario = _without_gossip_timers(scenario)
        yield "gossip", replace(world, scenario=scenario)
    if not scenario.network.laboratory and world.network.contacts is None:
        yield "links", _rebuilt(world, _without_rates(scenario))


def _rebuilt(world: World, scenario: Scenario) -> World:
    """Build the world of a changed scenario, whose faults hit the same replicas."""
    rebuilt = build_world(scenario, before=world, to_run=False, warn=False)
    return rebuilt.with_leaders(world.leaders) if world.leaders else rebuilt


def _without_processors(scenario: Scenario) -> Scenario:
    no_time = {key: 0.0 for key, value in scenario.compute if isinstance(value, float)}  # messages keep their sizes
    compute = scenario.compute.model_copy(update={"signatures": "modelled", **no_time})
    committee = tuple(table.model_copy(update={"compute": None}) for table in scenario.committee)
    return scenario.model_copy(update={"compute": compute, "committee": committee})


def _without_transport(scenario: Scenario) -> Scenario:
    """Return a copy of the scenario without TCP or QUIC.

    Random packet loss is turned off too, because lost packets would no longer be retransmitted. The `full` model
    loses its queues as well: it has no times at links by which to tell them from transmission.
    """
    model = {"model": "latency"} if scenario.network.has_own_transport else {}
    network = scenario.network.model_copy(update={**model, "transport": TransportTable(), "loss": 0.0})
    return scenario.model_copy(update={"network": network})


def _without_gossip_timers(scenario: Scenario) -> Scenario:
    gossip = dict(scenario.network)["gossip"].model_copy(update={"sleep_ms": 0.0, "flush_ms": 0.0})
    return scenario.model_copy(update={"network": scenario.network.model_copy(update={"gossip": gossip})})


def _without_rates(scenario: Scenario) -> Scenario:
    """Return a copy of the scenario whose links are infinitely fast."""
    ground = scenario.network.gsl_rate_mbps.model_copy(update={"up": inf, "down": inf})
    rates = {"isl_rate_gbps": inf, "terrestrial_rate_gbps": inf, "gsl_rate_mbps": ground}
    return scenario.model_copy(
        update={
            "network": scenario.network.model_copy(update=rates),
            "shell": tuple(each.model_copy(update={"isl_rate_gbps": None}) for each in scenario.shell),
            "ground_station": tuple(
                each.model_copy(update={"gsl_rate_mbps": None}) for each in scenario.ground_station
            ),
        }
    )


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


def _share_of_queues(result: Result) -> float:
    """Return queueing time / (queueing time + transmission time) for a run's messages, or 0 if nothing was queued."""
    delays = result.network.delays_ms
    if delays is None or not delays.queueing:
        return 0.0
    return delays.queueing / (delays.queueing + (delays.transmission or 0.0))
