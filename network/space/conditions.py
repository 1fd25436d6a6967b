"""The menu of conditions that the orbit lays on satellites, such as darkness, and the times at which they hold.

A condition is declared by its class: to add one, write the class and put it into `CONDITIONS`. The fields of the class
are its keys in a scenario (see `network.menu.keys_of`).
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, ClassVar, Final

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.menu import FromOne
from quorbit.network.space.constants import SECOND_NS

if TYPE_CHECKING:
    from quorbit.network.space.constellation import (
        Constellation,
        Flying,
    )  # brings skyfield; a scenario is read without it

SAMPLE_S: Final = 30
"""Time between two looks at the satellites. A window that is shorter may be missed."""
LOOKED_BACK_S: Final = 7200
"""How long before the time asked for a window's beginning is looked for: no shadow of the Earth lasts longer."""

_MS_NS: Final = 1_000_000
_CUBIC: Final = np.linalg.inv(np.vander(np.arange(4.0)))
"""Makes the coefficients of a cubic, the highest power first, from its values at 0, 1, 2 and 3."""


class Condition(ABC):
    """Something that holds for a satellite on a part of its way."""

    name: ClassVar[str]
    """Its name in a scenario."""
    does: ClassVar[str]
    """A clause for the reference: the satellites for which it holds."""

    @abstractmethod
    def excess(self, constellation: Flying, satellites: IntArray, at_s: float) -> FloatArray:
        """By how much each of these satellites meets the condition, float64[n]: above 0 where it holds, and without
        jumps over time. NaN where a satellite does not fly."""

    def holds(self, constellation: Flying, satellites: IntArray, at_s: float) -> BoolArray:
        """True for each of these satellites for which the condition holds `at_s` seconds after the start, bool[n]."""
        return np.greater(self.excess(constellation, satellites, at_s), 0)


@dataclass(frozen=True)
class Shadow(Condition):
    """Half of the Sun or more is behind the Earth."""

    name = "shadow"
    does = "the Earth hides at least half of the Sun from it"

    def excess(self, constellation: Flying, satellites: IntArray, at_s: float) -> FloatArray:
        """See `Condition.excess`; in radians."""
        from quorbit.network.space.sunlight import shadow_depth_rad, sun_itrs_km

        position_km = constellation.positions_itrs_km(at_s)[satellites]
        return shadow_depth_rad(position_km, sun_itrs_km(constellation.epoch, at_s))


@dataclass(frozen=True)
class Belt(Condition):
    """Strong radiation: the inner Van Allen belt, and where it comes down, the South Atlantic Anomaly."""

    name = "belt"
    does = "it is in strong radiation, as over the South Atlantic"

    protons_per_cm2_s: Annotated[FromOne, "Proton flux threshold"] = 100
    """Flux of trapped protons over 30 MeV, per cm² and second, from which on radiation counts as strong."""

    def excess(self, constellation: Flying, satellites: IntArray, at_s: float) -> FloatArray:
        """See `Condition.excess`; in square roots of the flux, which change more evenly."""
        from quorbit.network.space.radiation import trapped_protons

        flux = trapped_protons(constellation.positions_itrs_km(at_s)[satellites])
        return np.asarray(np.sqrt(flux) - np.sqrt(self.protons_per_cm2_s))


CONDITIONS: dict[str, type[Condition]] = {condition.name: condition for condition in (Shadow, Belt)}


def windows(
    condition: Condition,
    constellation: Constellation,
    satellites: IntArray,
    begin_ns: int,
    end_ns: int,
    looked_back_s: float = LOOKED_BACK_S,
) -> list[list[tuple[int, int]]]:
    """For each of these satellites the times [begin, end) in ns at which a condition holds between `begin_ns` and
    `end_ns`.

    A window that is open at `begin_ns` has its true beginning, up to `looked_back_s` before; one that is open at
    `end_ns` ends there. Edges are in whole milliseconds, so that the last bit of a cosine moves none; those
    of shadows are right to 5 ms, those of radiation to a second.
    """
    flying, everybody = constellation.few(satellites), np.arange(len(satellites))
    first, last = begin_ns // (SAMPLE_S * SECOND_NS) - 1, -(-end_ns // (SAMPLE_S * SECOND_NS)) + 1
    earliest = first - int(looked_back_s // SAMPLE_S)

    def sample(step: int) -> FloatArray:
        return np.nan_to_num(condition.excess(flying, everybody, float(step * SAMPLE_S)), nan=-1.0)

    rows = [sample(step) for step in range(first, last + 1)]
    unbroken = (rows[0] > 0) & (rows[1] > 0)
    while first > earliest and unbroken.any():
        first -= 1
        rows.insert(0, sample(first))
        unbroken &= rows[0] > 0
    satellite, at_s = _edges(np.array(rows))
    at_ns = np.rint((first + at_s) * (SAMPLE_S * SECOND_NS / _MS_NS)).astype(np.int64) * _MS_NS
    found: list[list[tuple[int, int]]] = [[] for _ in satellites]
    for number, opens, closes in zip(satellite[::2].tolist(), at_ns[::2].tolist(), at_ns[1::2].tolist(), strict=True):
        if max(opens, begin_ns) < min(closes, end_ns):
            found[number].append((opens, min(closes, end_ns)))
    return found


def _edges(excess: FloatArray) -> tuple[IntArray, FloatArray]:
    """Where float64[t, n] changes its sign, satellite after satellite: their numbers, and the times in samples.

    What is above 0 at the first sample begins there, and at the last it ends there, so that edges come in pairs.
    """
    held = excess > 0
    changes = np.diff(held, axis=0, prepend=False, append=False)
    satellite, after = np.nonzero(changes.T)
    # Between two samples the cubic through the four nearest ones is cut in half again and again.
    nearest = np.clip(after - 2, 0, len(excess) - 4)
    cubic = _CUBIC @ excess[nearest + np.arange(4)[:, None], satellite]
    low, high = (np.clip(after + step, 0, len(excess) - 1) - nearest for step in (-1.0, 0.0))
    opens = np.arange(len(after)) % 2 == 0
    for _ in range(24):
        middle = (low + high) / 2
        passed = (np.polyval(cubic, middle) > 0) == opens
        low, high = np.where(passed, low, middle), np.where(passed, middle, high)
    return satellite.astype(np.int64), np.asarray(nearest + high, np.float64)
