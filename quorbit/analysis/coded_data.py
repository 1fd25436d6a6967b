"""Data kept in orbit: coded columns spread over planes, and clients on the ground who check by samples if all is there.

A block is cut and coded (Reed-Solomon) into `columns`, of which any `needed` rebuild it. A client that asks for some of
them at random, and gets them all, may believe that enough are there: Al-Bassam et al., arXiv 1809.09044. Nothing is
coded here: counting columns answers all this.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import comb, inf
from typing import Final

import numpy as np

from quorbit.network.arrays import NO_PLANE, NOWHERE, FloatArray, IntArray
from quorbit.network.space.constants import SECOND_NS
from quorbit.network.space.constellation import Constellation
from quorbit.world.build import World
from quorbit.world.episodes import outages_of

SAMPLES: Final = (8, 16, 30)
"""Numbers of columns that clients ask for. 8 is what PeerDAS has (EIP-7594)."""

_GOLDEN_RATIO: Final = (5**0.5 - 1) / 2
"""Its multiples, less whole numbers, are as far from each other as can be (Knuth, volume 3, section 6.4)."""


@dataclass(frozen=True)
class Coding:
    """How a block is coded: any `needed` of its `columns` rebuild it. Raises ValueError for numbers that cannot be."""

    needed: int = 64
    columns: int = 128

    def __post_init__(self) -> None:
        if not 0 < self.needed <= self.columns:
            raise ValueError(f"{self.needed}/{self.columns}: needs 1 column at least, and no more than there are")

    @property
    def samples(self) -> tuple[int, ...]:
        """The numbers of columns that clients ask for; where there are fewer, all."""
        return tuple(dict.fromkeys(min(samples, self.columns) for samples in SAMPLES))

    def to_spare(self, held: IntArray, left: int) -> int:
        """How many holders may vanish, whichever they are, if each holds so many of the columns that are left,
        int64[holder]."""
        lost = np.cumsum(np.sort(held)[::-1])
        return int(np.searchsorted(lost, left - self.needed, side="right"))

    def fooled(self, samples: int) -> float:
        """The chance that all samples are answered although one column too few is there to rebuild the block."""
        return comb(self.needed - 1, samples) / comb(self.columns, samples)

    def column_bytes(self, block_bytes: int) -> int:
        """The size of a column of a block."""
        return -(-block_bytes // self.needed)


def orbits_of(constellation: Constellation) -> tuple[IntArray, IntArray]:
    """All planes, int64[p, 2] with the shell's number and their own, and the place there of each satellite's, int64[n]:
    `NOWHERE` for those in none."""
    settled = constellation.plane_of != NO_PLANE
    orbits = np.column_stack((constellation.shell_of, constellation.plane_of))[settled]
    found, number = np.unique(orbits, axis=0, return_inverse=True)
    orbit_of = np.full(len(constellation), NOWHERE, dtype=np.int64)
    orbit_of[settled] = number
    return found.astype(np.int64), orbit_of


def holders(constellation: Constellation, columns: int) -> IntArray:
    """The satellite that holds each column, int64[column]: spread evenly over the planes, and over the Earth.

    Satellites that fly in no plane hold nothing, unless none does.
    """
    orbit_of = orbits_of(constellation)[1]
    satellites = np.argsort(orbit_of, kind="stable")
    settled = satellites[orbit_of[satellites] != NOWHERE]
    satellites = settled if len(settled) else satellites
    _, first, size = np.unique(orbit_of[satellites], return_index=True, return_counts=True)
    place = np.arange(columns)
    plane = place * len(first) // columns if columns < len(first) else place % len(first)
    return satellites[first[plane] + (place * _GOLDEN_RATIO % 1 * size[plane]).astype(np.int64)]


def columns_left(world: World, coding: Coding, at_s: float) -> IntArray:
    """The satellites whose columns are there at a time, as no outage has struck them."""
    assert world.constellation is not None, "satellites keep the data"
    found = holders(world.constellation, coding.columns)
    now_ns = round(at_s * SECOND_NS)
    outages = [outage for outage in outages_of(world.scenario, world.episodes) if outage.active(now_ns)]
    struck = frozenset[str]().union(*(outage.endpoints for outage in outages))
    return np.array([each for each in found.tolist() if world.constellation.endpoints[each] not in struck], np.int64)


def data_in_orbit(world: World, coding: Coding, at_s: float) -> dict[str, object]:
    """What `quorbit sky --data` shows, fit for JSON: rows for clients and for numbers of samples, and how many of all
    planes may vanish, whichever they are, before data is lost."""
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
        "data_survives": coding.to_spare(np.bincount(orbit[orbit != NOWHERE], minlength=len(orbits)), len(left)),
        "samples": sample_rows(coding, block_bytes),
        "clients": list(client_rows(world, coding, at_s)),
    }


def client_rows(world: World, coding: Coding, at_s: float) -> Iterator[dict[str, object]]:
    """A row for each ground station: how many columns can be reached from there, and the median time in ms until all
    samples have come, over all choices of samples; None if half of them or more meet a column that cannot be reached.

    Samples are asked for at once. What all of them weigh comes down the client's own link.
    """
    assert world.constellation is not None, "columns are kept by satellites"
    places = [world.constellation.endpoints[satellite] for satellite in holders(world.constellation, coding.columns)]
    clients = len(world.stations)
    if not clients:
        return
    column_bytes = coding.column_bytes(world.scenario.workload.block_max_bytes)
    snapshot = world.plan_between([*world.stations, *places]).at(round(at_s * SECOND_NS))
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
    """The median of the longest of some times, drawn without putting back."""
    count = len(taken_ns)
    rank = next(rank for rank in range(samples, count + 1) if 2 * comb(rank, samples) >= comb(count, samples))
    median_ns = float(np.sort(taken_ns)[rank - 1])
    return None if median_ns == inf else median_ns / 1e6


def sample_rows(coding: Coding, block_bytes: int) -> Sequence[dict[str, object]]:
    """For each number of samples what a client can believe, and what it costs in bytes."""
    return [
        {"samples": samples, "fooled": coding.fooled(samples), "bytes": samples * coding.column_bytes(block_bytes)}
        for samples in coding.samples
    ]
