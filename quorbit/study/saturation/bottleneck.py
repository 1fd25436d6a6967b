"""Searches for the bottleneck: the resource whose doubling raises the knee most."""

import math
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Final

from quorbit.consensus.key_roles import Refines, Varied
from quorbit.scenario import Scenario
from quorbit.scenario.labels import declared_labels, declared_roles
from quorbit.study.saturation.bracket import Trial, throughput_of
from quorbit.study.saturation.knee import Knee, Search, close_in
from quorbit.study.saturation.loads import scale_keys, with_full_blocks, with_load

LEAST_GAIN: Final = 1.1
"""A resource is the bottleneck only if doubling it multiplies the knee by more than this."""
_SAME: Final = 0.1
"""Full blocks stand for the knee if their throughput is within this share of it."""
_OVERLOAD: Final = 1.3
"""The multiple of the knee at which a run shows whether a doubled resource is worth a search."""


@dataclass(frozen=True)
class Bottleneck:
    resource: str = ""
    """The limiting resource; empty if doubling no single one helps."""
    gain: float = 1.0
    """The factor by which doubling it raises the knee."""


def search_bottleneck(knee: Knee) -> Search[Bottleneck]:
    """Double each resource in turn, and return the one that gains most."""
    if not knee.capacity_per_s:
        return Bottleneck()
    is_like_full = math.isclose(knee.with_full_blocks, knee.capacity_per_s, rel_tol=_SAME)
    overload = None if is_like_full else (yield from _overload(knee, knee.scenario))
    best = Bottleneck()
    for resource, doubled in _double_each_resource(knee):
        if doubled == knee.scenario:
            continue
        if overload is None:
            gain = throughput_of((yield with_full_blocks(doubled))) / knee.with_full_blocks
        else:
            gain = yield from _gain_under_load(knee, doubled, overload)
        if gain > max(LEAST_GAIN, best.gain):
            best = Bottleneck(resource, gain)
    return best


def _overload(knee: Knee, scenario: Scenario) -> Search[Trial]:
    rate, duration_s = knee.rate_at(_OVERLOAD), knee.lengths.at(knee.highest_per_s)
    return Trial(rate, duration_s, (yield with_load(scenario, rate, duration_s)))


def _gain_under_load(knee: Knee, doubled: Scenario, overload: Trial) -> Search[float]:
    """Return the factor by which the knee of `doubled` is higher, or 1 if it does no better in the `overload`."""
    trial = yield from _overload(knee, doubled)
    if not trial.is_carried and trial.throughput <= LEAST_GAIN * max(overload.throughput, knee.highest_per_s):
        return 1.0
    raised = yield from close_in(doubled, knee.lengths, knee.rate_at(2))
    return raised.highest_per_s / knee.highest_per_s


def _double_each_resource(knee: Knee) -> Iterator[tuple[str, Scenario]]:
    """Yield each resource's name, and the scenario with twice as much of it."""
    scenario = knee.scenario
    yield "the block size", scale_keys(scenario, ["workload.block_max_bytes"], 2)
    yield "the link rate", scale_keys(scenario, _keys_of(["Link rates"], ["Gbit/s", "Mbit/s"]), 2)
    yield "the processor", scale_keys(scenario, _keys_of(["Processors", "Block checks"], ["µs", "µs/MB"]), 0.5)
    if scenario.network.transport.rules is not None:
        windows = ["network.transport.initial_window", "network.transport.buffer_mb"]
        yield "the transport's window", scale_keys(scenario, windows, 2)
    if knee.bracket.failed[0].row.numbers.get("consensus.view_changes"):
        yield "the protocol's timeouts", scale_keys(scenario, _keys_of(["Timeouts"], ["ms"]), 2)


def _keys_of(topics: Collection[str], units: Collection[str]) -> set[str]:
    """Return the dotted keys whose role names one of the `topics`, and whose values have one of the `units`."""
    in_units = {key for key, label in declared_labels(Scenario) if label and label.unit in units}
    roles = declared_roles(Scenario)
    return {key for key, role in roles if isinstance(role, Varied | Refines) and role.topic in topics} & in_units
