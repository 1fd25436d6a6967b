"""Random computer crashes, at a constant rate or in proportion to the radiation along a satellite's orbit."""

from dataclasses import dataclass
from random import Random
from typing import Final

import numpy as np

from quorbit.network.arrays import SECOND_NS, FloatArray, IntArray
from quorbit.network.space.radiation import ALSAT_PER_CM2_S, trapped_protons
lazy from quorbit.network.space.constellation import Constellation

STEP_S: Final = 30
"""Interval at which the radiation is sampled. It is interpolated linearly in between."""
_DAY_S: Final = 86_400
_MS_NS: Final = 1_000_000


@dataclass(frozen=True, eq=False)
class Hazard:
    """The cumulative crash hazard of one computer over time.

    `expected[i]` is the expected number of crashes up to `times_s[i]`, if reboots took no time.
    """

    times_s: FloatArray
    expected: FloatArray

    def mean_crashes(self, reboot_ns: int) -> float:
        """Estimate the number of crashes, if each reboot takes `reboot_ns`, during which none can occur."""
        step_s, crashes = np.diff(self.times_s), np.diff(self.expected)
        down_s = crashes * reboot_ns / SECOND_NS
        return float((crashes * step_s / np.maximum(step_s + down_s, 1 / SECOND_NS)).sum())

    def draw(self, reboot_ns: int, rng: Random) -> list[tuple[int, int]]:
        """Draw random crashes, and return the reboots as intervals [begin, end) in ns."""
        # Rounding to milliseconds hides floating-point differences. With a shorter reboot it could reverse time.
        unit_ns = _MS_NS if reboot_ns >= _MS_NS else 1
        found: list[tuple[int, int]] = []
        up_s = float(self.times_s[0])
        while True:
            due = float(np.interp(up_s, self.times_s, self.expected)) + rng.expovariate(1.0)
            if due >= self.expected[-1]:
                return found
            at_ns = round(float(np.interp(due, self.expected, self.times_s)) * SECOND_NS / unit_ns) * unit_ns
            found.append((at_ns, at_ns + reboot_ns))
            up_s = (at_ns + reboot_ns) / SECOND_NS


def constant_hazard(begin_ns: int, end_ns: int, per_day: float) -> Hazard:
    """Return the constant-rate hazard of a computer that crashes `per_day` times per day of uptime."""
    times_s = np.array([begin_ns, end_ns]) / SECOND_NS
    return Hazard(times_s, (times_s - times_s[0]) * (per_day / _DAY_S))


def radiation_hazards(
    constellation: Constellation, satellites: IntArray, begin_ns: int, end_ns: int, per_day: float
) -> list[Hazard]:
    """Compute the cumulative crash hazard of each satellite's computer between `begin_ns` and `end_ns`.

    The crash rate is proportional to the proton flux along the orbit. `per_day` is the rate at the reference flux
    `ALSAT_PER_CM2_S`.
    """
    times_s = np.append(np.arange(begin_ns / SECOND_NS, end_ns / SECOND_NS, STEP_S), end_ns / SECOND_NS)
    flying = constellation.subset(satellites)
    flux = np.array([trapped_protons(flying.positions_itrs_km(at_s)) for at_s in times_s.tolist()])
    rate = np.nan_to_num(flux) * (per_day / ALSAT_PER_CM2_S / _DAY_S)
    steps = np.diff(times_s)[:, None] * (rate[1:] + rate[:-1]) / 2
    expected = np.vstack([np.zeros(len(satellites)), steps.cumsum(axis=0)])
    return [Hazard(times_s, column) for column in expected.T]
