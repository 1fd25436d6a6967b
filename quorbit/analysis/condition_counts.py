"""Count the satellites and replicas that are in each orbital condition, such as eclipse or strong radiation."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.space.conditions import CONDITIONS
from quorbit.network.space.constellation import Propagator
from quorbit.world.build import World

STEP_S: Final = 60.0
"""Preferred interval between counts. Long runs use a larger one."""
ENOUGH_TIMES: Final = 30
MAX_SATELLITE_SAMPLES: Final = 200_000
"""Limit on satellites times sampled instants, unless that would leave fewer than `ENOUGH_TIMES` instants."""
MAX_REPLICA_SAMPLES: Final = 1_000_000
"""Limit on replicas times sampled instants. It is higher because short peaks can break a quorum: 700 replicas are
sampled every `STEP_S` for a day."""
MOST_MEMBER_TIMES: Final = 5_000
_SAMPLES_AT_ONCE: Final = 20_000
"""Number of positions that are computed together, which limits the memory."""


def condition_rows(world: World, at_s: float, until_s: float) -> Sequence[dict[str, object]]:
    """Return a JSON row per orbital condition, such as eclipse, that counts the satellites and replicas in the
    condition.

    A row has the counts at `at_s`, and the lowest and highest counts up to `until_s`. Returns no rows if the network
    has no satellites.
    """
    constellation = world.constellation
    if constellation is None:
        return []
    found = (constellation.endpoints.find(endpoint) for endpoint in world.delays.endpoints)
    members = np.array([satellite for satellite in found if satellite is not None], dtype=np.int64)
    times_s = [at_s, *_times_s(until_s, min(MOST_MEMBER_TIMES, MAX_SATELLITE_SAMPLES // len(constellation)))]
    counts = _count(constellation, members, times_s)
    # Replicas are few, so they can be sampled separately and more often than a large constellation.
    finer_s = _times_s(until_s, min(MOST_MEMBER_TIMES, MAX_REPLICA_SAMPLES // len(members))) if len(members) else []
    finer = {}
    if len(finer_s) >= len(times_s):
        different, each = np.unique(members, return_inverse=True)  # several may share a satellite
        finer = _count(constellation.subset(different), each, finer_s)
    return [_row(name, counts[name], finer.get(name, [])) for name in CONDITIONS]


def _times_s(until_s: float, most: int) -> list[float]:
    """Return evenly spaced sampling times from 0 to `until_s`, about `STEP_S` seconds apart.

    The number of times is capped at `most` or at `ENOUGH_TIMES`, whichever is larger.
    """
    count = min(max(ENOUGH_TIMES, most), 1 + round(until_s / STEP_S))
    return [float(time_s) for time_s in np.linspace(0.0, until_s, count)]


def _count(flying: Propagator, members: IntArray, times_s: Sequence[float]) -> dict[str, list[tuple[int, int]]]:
    """Count how many satellites, and how many replicas, are in each orbital condition (such as eclipse) at each time.

    `flying` computes the satellites' positions, and `members` has each replica's satellite index. The result maps each
    condition to one (satellites, replicas) pair per time.
    """
    counts: dict[str, list[tuple[int, int]]] = {name: [] for name in CONDITIONS}
    for some_s in np.array_split(times_s, min(len(times_s), 1 + len(flying) * len(times_s) // _SAMPLES_AT_ONCE)):
        position_km = flying.tracks_itrs_km(some_s)
        for name, kind in CONDITIONS.items():
            held = kind().excess_at(position_km, flying.epoch, some_s) > 0
            counts[name] += zip(held.sum(axis=0).tolist(), held[members].sum(axis=0).tolist(), strict=True)
    return counts


def _row(name: str, counts: Sequence[tuple[int, int]], of_members: Sequence[tuple[int, int]]) -> dict[str, object]:
    satellites = [count for count, _ in counts]
    members = [count for _, count in (*counts, *of_members)]
    return {
        "condition": name,
        "satellites": satellites[0],
        "least": min(satellites),
        "most": max(satellites + [count for count, _ in of_members]),
        "members": members[0],
        "least_members": min(members),
        "most_members": max(members),
    }
