"""What limits a run: how much of the time until a block is final is light, and how much is everything else.

Light is each block's own bound. Processors are measured by taking them away: the first blocks of the run are made once
more by replicas that compute in no time. The transport is measured in the same way. What then remains above the bound
is the links' doing. Where the run's routes take long to find again, nobody tells processors and links apart.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from quorbit.bounds.ignored_faults import bound_ignores
from quorbit.measure.statistics import MS
from quorbit.network.arrays import BoolArray, FloatArray
from quorbit.network.clock import TimeStandsStillError
from quorbit.report.repeating import finds_routes, setup_of
from quorbit.scenario.transport_keys import TransportTable
from quorbit.virtual.simulation import Progress, simulate
from quorbit.world.run_settings import cpu_of

if TYPE_CHECKING:
    from quorbit.result.model import Result
    from quorbit.scenario import Scenario

ENOUGH_BLOCKS: Final = 40
"""Number of blocks that are made again without processors' time."""


class Limits(NamedTuple):
    """The parts of the mean time from a block's proposal to its commit by the median replica, in ms."""

    light: float
    """The least that the network's delays allow."""
    transmission: float
    queues: float
    processors: float
    timeouts: float
    """What view changes, faults and fetched ancestors add."""
    others: float = 0.0
    """Links and processors together, where only a repetition that takes long could tell them apart."""
    transport: float = 0.0
    """What connections add: handshakes, windows, retransmissions, and the link that a sender's connections share."""


def limits(result: Result) -> Limits | None:
    """The parts of a run's finality; None where no block has a bound that holds, or where the check of it failed."""
    if result.bound.ok is False:
        return None
    calm_ns, bound_ns = _calm(result, apart_from_faults=True)
    if not len(calm_ns):
        return None
    light_ns = float(bound_ns.mean())
    above_ns = max(0.0, float(calm_ns.mean()) - light_ns)
    lost_ns = max(0.0, pc.mean(result.blocks["finality_ns"]).as_py() - float(calm_ns.mean()))
    if not finds_routes(result):
        return Limits(light_ns / MS, 0.0, 0.0, 0.0, lost_ns / MS, above_ns / MS)
    scenario = result.scenario
    processors_ns = transport_ns = 0.0
    if cpu_of(scenario).takes_time:
        scenario = _without_processors(scenario)
        processors_ns = above_ns * _share_saved(result, scenario)
    if result.network.transport is not None:
        transport_ns = max(0.0, above_ns * _share_saved(result, _without_transport(scenario)) - processors_ns)
    links_ns = max(0.0, above_ns - processors_ns - transport_ns)
    if _under_faults(result, result.blocks.filter(result.blocks["finality_ns"].is_valid())).all():
        links_ns, lost_ns = 0.0, lost_ns + links_ns  # which of the two it was cannot be told
    queues_ns = links_ns * _share_of_queues(result)
    parts_ns = light_ns, links_ns - queues_ns, queues_ns, processors_ns, lost_ns, 0.0, transport_ns
    return Limits(*(part_ns / MS for part_ns in parts_ns))


def _calm(result: Result, apart_from_faults: bool = False) -> tuple[FloatArray, FloatArray]:
    """Finality and bound in ns of each final block in whose life nothing happened that lifts its bound.

    With `apart_from_faults`, blocks in whose life a fault takes or delays messages are left out, unless all are: no
    bound knows of that.
    """
    blocks = result.blocks
    known = pc.and_(blocks["finality_ns"].is_valid(), blocks["bound_ns"].is_valid())
    blocks = blocks.filter(pc.and_(known, blocks["bound_lifted_by"].is_null()))
    if apart_from_faults:
        hit = _under_faults(result, blocks)
        blocks = blocks if hit.all() else blocks.filter(~hit)
    return blocks["finality_ns"].to_numpy().astype(np.float64), blocks["bound_ns"].to_numpy().astype(np.float64)


def _under_faults(result: Result, blocks: pa.Table) -> BoolArray:
    """True for each block in whose life a fault took or delayed messages."""
    proposed_s = blocks["proposed_ns"].to_numpy() / 1e9
    final_s = proposed_s + blocks["finality_ns"].to_numpy() / 1e9
    hit = np.zeros(len(proposed_s), dtype=np.bool_)
    for fault in result.faults:
        if bound_ignores(fault.kind, fault.behaviour, waits=result.network.storage is not None):
            for begin_s, end_s in fault.times_s(np.inf):
                hit |= (begin_s <= final_s) & (proposed_s < end_s)
    return hit


def _without_processors(scenario: Scenario) -> Scenario:
    no_time = {key: 0.0 for key, value in scenario.compute if isinstance(value, float)}  # messages keep their sizes
    compute = scenario.compute.model_copy(update={"signatures": "modelled", **no_time})
    return scenario.model_copy(update={"compute": compute})


def _without_transport(scenario: Scenario) -> Scenario:
    """Return the scenario on an ideal network. That has no random loss, as nothing would repair it."""
    network = scenario.network.model_copy(update={"transport": TransportTable(), "loss": 0.0})
    return scenario.model_copy(update={"network": network})


def _share_saved(result: Result, free: Scenario) -> float:
    """Return the share of what calm blocks take above their bound that they no longer take in another scenario."""
    made = 0

    def count(progress: Progress) -> None:
        nonlocal made
        made = progress.blocks

    # Neither the transport nor the loss changes a route, so the run's own world serves.
    world = setup_of(result).world
    world = replace(world, scenario=world.scenario.model_copy(update={"network": free.network}))
    try:
        again_ns, least_ns = _calm(simulate(free, sky=world, progress=count, enough=lambda: made >= ENOUGH_BLOCKS))
    except TimeStandsStillError:
        return 1.0  # as for a replica alone: nothing else took any time
    calm_ns, bound_ns = (each[: len(again_ns)] for each in _calm(result))
    again_ns, least_ns = again_ns[: len(calm_ns)], least_ns[: len(calm_ns)]
    measured_ns = float((calm_ns - bound_ns).sum())
    return float(np.clip(1 - (again_ns - least_ns).sum() / measured_ns, 0.0, 1.0)) if measured_ns > 0 else 0.0


def _share_of_queues(result: Result) -> float:
    """The share that waiting has in what links add to light; only links with queues make anybody wait."""
    delays = result.network.delays_ms
    if delays is None or not delays.queueing:
        return 0.0
    return delays.queueing / (delays.queueing + (delays.transmission or 0.0))
