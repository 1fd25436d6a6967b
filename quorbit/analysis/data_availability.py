"""Data availability in orbit: erasure-coded columns stored on satellites, and sampled by clients on the ground.

A block is Reed-Solomon coded into `columns`, of which any `needed` rebuild it. A client that receives all of its random
samples can be confident that the block is available (Al-Bassam et al., arXiv 1809.09044). No data is actually coded
here, because counting columns is enough.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import comb, inf
from typing import Final

import numpy as np

from quorbit.network.arrays import NO_PLANE, NOWHERE, SECOND_NS, FloatArray, IntArray
from quorbit.network.space.constellation import Constellation
from quorbit.world.build import World
from quorbit.world.fault_windows import outages_of

SAMPLES: Final = (8, 16, 30)
"""Numbers of columns that a client samples. PeerDAS uses 8 (EIP-7594)."""

_GOLDEN_RATIO: Final = (5**0.5 - 1) / 2
"""Its multiples modulo 1 are spread as evenly as possible (Knuth, volume 3, section 6.4)."""


@dataclass(frozen=True)
class Coding:
    """An erasure code that turns a block into `columns` pieces, of which any `needed` can rebuild the block.

    Raises ValueError unless 0 < needed <= columns.
    """

    needed: int = 64
    columns: int = 128

    def __post_init__(self) -> None:
        if not 0 < self.needed <= self.columns:
            raise ValueError(f"{self.needed}/{self.columns}: the columns needed must be from 1 to the total")

    @property
    def samples(self) -> tuple[int, ...]:
        """The sample sizes that the report compares. A sample size is how many pieces of a block a client downloads."""
        return tuple(dict.fromkeys(min(samples, self.columns) for samples in SAMPLES))

    def tolerated_failures(self, held: IntArray, left: int) -> int:
        """Return how many groups of satellites, such as orbital planes, can fail without losing an erasure-coded block.

        Group i stores `held[i]` pieces of the block, and `left` pieces are available in total.
        """
        # The groups with the most pieces are assumed to fail first.
        lost = np.cumsum(np.sort(held)[::-1])
        return int(np.searchsorted(lost, left - self.needed, side="right"))

    def false_accept_probability(self, samples: int) -> float:
        """Return the probability that a client wrongly concludes that an erasure-coded block is available.

        The client requests `samples` random pieces (columns), and is fooled if it gets them all. The worst case is
        assumed: `needed` - 1 pieces are available, one too few to rebuild the block.
        """
        return comb(self.needed - 1, samples) / comb(self.columns, samples)

    def column_bytes(self, block_bytes: int) -> int:
        """Return the size of one coded column of a block of `block_bytes`."""
        return -(-block_bytes // self.needed)


def orbits_of(constellation: Constellation) -> tuple[IntArray, IntArray]:
    """Number the orbital planes of all shells, and return (the planes, each satellite's plane number).

    A plane is given as (shell index, index within the shell). A satellite in no plane gets `NOWHERE`.
    """
    settled = constellation.plane_of != NO_PLANE
    orbits = np.column_stack((constellation.shell_of, constellation.plane_of))[settled]
    found, number = np.unique(orbits, axis=0, return_inverse=True)
    orbit_of = np.full(len(constellation), NOWHERE, dtype=np.int64)
    orbit_of[settled] = number
    return found.astype(np.int64), orbit_of


def column_holders(constellation: Constellation, columns: int) -> IntArray:
    """Return, for each erasure-coded column of a block, the index of the satellite that stores the column.

    Columns are spread evenly over the orbital planes and within each plane. Satellites outside any plane are used only
    if there are no planes.
    """
    orbit_of = orbits_of(constellation)[1]
    satellites = np.argsort(orbit_of, kind="stable")
    settled = satellites[orbit_of[satellites] != NOWHERE]
    satellites = settled if len(settled) else satellites
    _, first, size = np.unique(orbit_of[satellites], return_index=True, return_counts=True)
    place = np.arange(columns)
    plane = place * len(first) // columns if columns < len(first) else place % len(first)
    chosen: IntArray = satellites[first[plane] + (place * _GOLDEN_RATIO % 1 * size[plane]).astype(np.int64)]
    return chosen


def columns_left(world: World, coding: Coding, at_s: float) -> IntArray:
    """Find the pieces of an erasure-coded block that are available at `at_s`, and return the satellite index of each.

    A piece is unavailable while its satellite is in an outage.
    """
    assert world.constellation is not None, "satellites keep the data"
    found = column_holders(world.constellation, coding.columns)
    now_ns = round(at_s * SECOND_NS)
    outages = [outage for outage in outages_of(world.scenario, world.episodes) if outage.active(now_ns)]
    struck = frozenset[str]().union(*(outage.endpoints for outage in outages))
    return np.array([each for each in found.tolist() if world.constellation.endpoints[each] not in struck], np.int64)


def data_in_orbit(world: World, coding: Coding, at_s: float) -> dict[str, object]:
    """Compute the JSON data of `quorbit sky --data`, which describes an erasure-coded block stored on satellites.

    The data has a row per client, a row per sample size, and the number of orbital planes that can fail without losing
    the block.
    """
    assert world.constellation is not None, "satellites keep the data"
    orbits, orbit_of = orbits_of(world.constellation)
    left = columns_left(world, coding, at_s)
    orbit = orbit_of[left]
    block_bytes = world.scenario.workload.block_max_bytes
    return {
        "needed": coding.needed,
        "columns": coding.columns,
        "columns_left": len(left),
        "planes": len(orbits),
        "data_survives": coding.tolerated_failures(
            np.bincount(orbit[orbit != NOWHERE], minlength=len(orbits)), len(left)
        ),
        "samples": sample_rows(coding, block_bytes),
        "clients": list(client_rows(world, coding, at_s)),
    }


def client_rows(world: World, coding: Coding, at_s: float) -> Iterator[dict[str, object]]:
    """Yield a JSON row per ground station with the time to download random pieces of a block stored on satellites.

    A row has the number of reachable pieces, and the median download time for each sample size. A median is None if at
    least half of the samples include an unreachable piece.
    """
    # The downloads of a sample run in parallel and share the station's downlink. A sample cannot be completed if it
    # includes an unreachable column.
    assert world.constellation is not None, "columns are kept by satellites"
    places = [
        world.constellation.endpoints[satellite] for satellite in column_holders(world.constellation, coding.columns)
    ]
    clients = len(world.stations)
    if not clients:
        return
    column_bytes = coding.column_bytes(world.scenario.workload.block_max_bytes)
    snapshot = world.delays_between([*world.stations, *places]).at(round(at_s * SECOND_NS))
    there, back = np.s_[:clients, clients:], np.s_[clients:, :clients]
    reachable = snapshot.reachable[there] & snapshot.reachable[back].T
    trip_ns = snapshot.mean_delay_ns[there] + snapshot.mean_delay_ns[back].T
    transfer_ns = column_bytes * snapshot.ns_per_byte[back].T
    for client, name in enumerate(world.stations):
        row: dict[str, object] = {"client": name, "columns": int(reachable[client].sum())}
        for samples in coding.samples:
            taken_ns = np.where(reachable[client], trip_ns[client] + samples * transfer_ns[client], inf)
            row[f"{samples}_samples_ms"] = _median_of_slowest_ms(taken_ns, samples)
        yield row


def _median_of_slowest_ms(taken_ns: FloatArray, samples: int) -> float | None:
    """Return the median time in ms to complete `samples` parallel downloads that are picked at random.

    `taken_ns` has the duration of every download that can be picked. Returns None if the median is infinite.
    """
    # The downloads are drawn without replacement, and the slowest one decides.
    count = len(taken_ns)
    rank = next(rank for rank in range(samples, count + 1) if 2 * comb(rank, samples) >= comb(count, samples))
    median_ns = float(np.sort(taken_ns)[rank - 1])
    return None if median_ns == inf else median_ns / 1e6


def sample_rows(coding: Coding, block_bytes: int) -> Sequence[dict[str, object]]:
    """Return JSON rows that show the benefit and the cost of downloading more random pieces of an erasure-coded block.

    Each row has a number of pieces, their size in bytes, and the probability of accepting an unavailable block.
    """
    return [
        {
            "samples": samples,
            "fooled": coding.false_accept_probability(samples),
            "bytes": samples * coding.column_bytes(block_bytes),
        }
        for samples in coding.samples
    ]
