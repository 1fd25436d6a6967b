"""Orbital conditions that affect satellites, such as eclipse, and the time windows in which they hold.

A condition is declared by its class: to add one, write the class and put it into `CONDITIONS`. The fields of the class
are its keys in a scenario (see `network.key_declarations.keys_of`).
"""

from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import Annotated, ClassVar, Final

import numpy as np

from quorbit.network.arrays import SECOND_NS, BoolArray, FloatArray, IntArray
from quorbit.network.key_declarations import FromOne
lazy from quorbit.network.space.constellation import Constellation, Propagator
lazy from quorbit.network.space.frames import Epoch
lazy from quorbit.network.space.radiation import trapped_protons
lazy from quorbit.network.space.sunlight import shadow_depth_rad, sun_itrs_km

SAMPLE_S: Final = 30
"""Interval at which a condition is sampled. A shorter window may be missed."""
LOOKED_BACK_S: Final = 7200
"""How far back to search for the start of a window that is already open. No eclipse lasts longer."""

_MS_NS: Final = 1_000_000
_CUBIC: Final = np.linalg.inv(np.vander(np.arange(4.0)))
"""Matrix that maps a cubic's values at 0, 1, 2 and 3 to its coefficients, highest power first."""


class Condition(ABC):
    """A condition that holds for a satellite on part of its orbit, such as being in eclipse."""

    name: ClassVar[str]
    """The condition's name in a scenario file."""
    does: ClassVar[str]
    """Clause for the reference page that says when the condition holds for a satellite."""
    periods: ClassVar[str]
    """What the periods in which it holds are called."""

    @abstractmethod
    def excess_at(self, position_km: FloatArray, epoch: Epoch, at_s: float | FloatArray) -> FloatArray:
        """Measure how strongly this condition, such as eclipse, holds at each Earth-fixed position.

        The value is positive where the condition holds, and changes continuously with time. `at_s` is in seconds after
        `epoch`. If it is an array, `position_km` is indexed by [satellite, time, axis].
        """

    def excess(self, constellation: Propagator, satellites: IntArray, at_s: float) -> FloatArray:
        """Measure how strongly this condition, such as eclipse, holds for each of `satellites` at `at_s`.

        The value is positive where the condition holds, and NaN where the orbit cannot be propagated.
        """
        return self.excess_at(constellation.positions_itrs_km(at_s)[satellites], constellation.epoch, at_s)

    def holds(self, constellation: Propagator, satellites: IntArray, at_s: float) -> BoolArray:
        """Return a mask of the `satellites` for which the condition holds `at_s` seconds after the start."""
        return np.greater(self.excess(constellation, satellites, at_s), 0)


@dataclass(frozen=True)
class Shadow(Condition):
    """Eclipse: the Earth hides at least half of the Sun."""

    name = "shadow"
    does = "the Earth hides at least half of the Sun from it"
    periods = "eclipses"

    def excess_at(self, position_km: FloatArray, epoch: Epoch, at_s: float | FloatArray) -> FloatArray:
        """Return how deep each satellite is in the Earth's shadow, as an angle in radians; negative in sunlight."""
        # The angle is that by which the Sun's centre is behind the Earth's edge, as seen from the satellite.
        return shadow_depth_rad(position_km, sun_itrs_km(epoch, at_s))


@dataclass(frozen=True)
class Belt(Condition):
    """Strong radiation: the inner Van Allen belt, including its low part, the South Atlantic Anomaly."""

    name = "belt"
    does = "it is in strong radiation, as over the South Atlantic"
    periods = "passes through the radiation belt"

    protons_per_cm2_s: Annotated[FromOne, "Proton flux threshold"] = 100
    """Flux of trapped protons over 30 MeV, per cm² and second, above which radiation counts as strong."""

    def excess_at(self, position_km: FloatArray, epoch: Epoch, at_s: float | FloatArray) -> FloatArray:
        """Return how far the radiation at each satellite is above the threshold; negative if it is below."""
        # Square roots are compared, because they vary more smoothly than the proton flux itself.
        return np.asarray(np.sqrt(trapped_protons(position_km)) - np.sqrt(self.protons_per_cm2_s))


CONDITIONS: dict[str, type[Condition]] = {condition.name: condition for condition in (Shadow, Belt)}


def windows(
    condition: Condition,
    constellation: Constellation,
    satellites: IntArray,
    begin_ns: int,
    end_ns: int,
    looked_back_s: float = LOOKED_BACK_S,
) -> list[list[tuple[int, int]]]:
    """Return, for each satellite, the time windows [begin, end) in ns in which `condition`, such as eclipse, holds.

    The search covers `begin_ns` to `end_ns`, and windows are cut off at `end_ns`. A window that is already open at
    `begin_ns` keeps its true start, up to `looked_back_s` seconds earlier.
    """
    # Times are accurate to 5 ms for eclipses, and to 1 s for radiation.
    # Times are rounded to milliseconds, so that floating-point differences do not move them.
    flying, indices = constellation.subset(satellites), np.arange(len(satellites))
    first, last = begin_ns // (SAMPLE_S * SECOND_NS) - 1, -(-end_ns // (SAMPLE_S * SECOND_NS)) + 1
    earliest = first - int(looked_back_s // SAMPLE_S)

    def sample(step: int) -> FloatArray:
        return np.nan_to_num(condition.excess(flying, indices, float(step * SAMPLE_S)), nan=-1.0)

    rows = [sample(step) for step in range(first, last + 1)]
    unbroken = (rows[0] > 0) & (rows[1] > 0)
    while first > earliest and unbroken.any():
        first -= 1
        rows.insert(0, sample(first))
        unbroken &= rows[0] > 0
    satellite, at_s = _find_sign_changes(np.array(rows))
    at_ns = np.rint((first + at_s) * (SAMPLE_S * SECOND_NS / _MS_NS)).astype(np.int64) * _MS_NS
    found: list[list[tuple[int, int]]] = [[] for _ in satellites]
    for number, opens, closes in zip(satellite[::2].tolist(), at_ns[::2].tolist(), at_ns[1::2].tolist(), strict=True):
        if max(opens, begin_ns) < min(closes, end_ns):
            found[number].append((opens, min(closes, end_ns)))
    return found


def _find_sign_changes(excess: FloatArray) -> tuple[IntArray, FloatArray]:
    """Find the times at which each satellite's sampled value crosses zero. `excess` is indexed [sample, satellite].

    Returns two arrays, sorted by satellite: each crossing's satellite, and its time as a fractional sample index. For
    example, 2.5 is halfway between samples 2 and 3.
    """
    # A positive first or last sample also counts as a change, so every positive stretch has a start and an end.
    held = excess > 0
    changes = np.diff(held, axis=0, prepend=False, append=False)
    satellite, after = np.nonzero(changes.T)
    # Bisect the cubic through the four nearest samples.
    nearest = np.clip(after - 2, 0, len(excess) - 4)
    cubic = _CUBIC @ excess[nearest + np.arange(4)[:, None], satellite]
    low, high = (np.clip(after + step, 0, len(excess) - 1) - nearest for step in (-1.0, 0.0))
    opens = np.arange(len(after)) % 2 == 0
    for _ in range(24):
        middle = (low + high) / 2
        passed = (np.polyval(cubic, middle) > 0) == opens
        low, high = np.where(passed, low, middle), np.where(passed, middle, high)
    return satellite.astype(np.int64), np.asarray(nearest + high, np.float64)
