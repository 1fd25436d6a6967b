"""Finds the miners that lose contact with the others at times. A short run may meet none of these gaps."""

from collections.abc import Iterable
from typing import Final

import numpy as np
lazy from pyarrow import Table

from quorbit.network.arrays import ROWS_AT_ONCE, SECOND_NS, BoolArray, FloatArray
from quorbit.world.gossip_peers import with_relays
lazy from quorbit.world.build import World

PROBES: Final = 32
"""The number of evenly spaced times at which routes are searched for a gap."""
MOST_POSITIONS: Final = 25_000
"""The satellites times the moments for which the search may choose links. That takes about a fifth of a second."""
SLOWEST_BLOCKS: Final = 2
"""The number of blocks at whose times they are searched too. If any block met a gap, these did."""


def list_probes_ns(world: World, blocks: Table, arrivals: Table, span_s: float) -> list[int]:
    """Return the times at which to look for gaps: in the first `span_s`, and when the slowest `blocks` were found."""
    if world.delays.constant:
        return []
    count = _count_probes(world, span_s)
    spaced_ns = [round((probe + 0.5) * span_s * SECOND_NS / count) for probe in range(count)]
    found_ns = blocks["proposed_ns"].to_numpy()
    received_ns = np.nan_to_num(arrivals["held_ns"].to_numpy(), nan=world.network.duration_ns)
    taken_ns = received_ns.reshape(len(blocks), -1).max(axis=1) - found_ns
    slowest = np.argsort(taken_ns, kind="stable")[-SLOWEST_BLOCKS:]
    return sorted([*spaced_ns, *found_ns[slowest].tolist()])


def _count_probes(world: World, span_s: float) -> int:
    if world.topology is None:
        return PROBES
    affordable = MOST_POSITIONS // len(world.topology.constellation.endpoints)
    reconfigurations = span_s / world.scenario.network.reconfiguration_interval_s
    if world.topology.keeps_lasers and reconfigurations > affordable:  # links then follow from all earlier ones
        return 0
    return min(PROBES, affordable)


def find_cut_off_miners(world: World, power: FloatArray, times_ns: Iterable[int]) -> BoolArray:
    """Mark the miners that at one of these times have no route to most of the power."""
    found = np.zeros(len(power), dtype=np.bool_)
    for at_ns in map(world.all_delays.acquired_ns, times_ns):
        if world.all_delays.detour_ns(at_ns) is None:  # two searches usually show that all hosts are connected
            reachable = with_relays(world.scenario, world.delays.at(at_ns).reachable)
            for begin in range(0, len(power), ROWS_AT_ONCE):
                rows = slice(begin, begin + ROWS_AT_ONCE)
                found[rows] |= reachable[rows] @ power <= 0.5
    return found & (power > 0)
