"""The one rule for whether SGP4's position of a satellite counts: its orbit must still be near that of its elements."""

from collections.abc import Sequence
from itertools import product
from typing import Final

import numpy as np
from sgp4.api import Satrec, SatrecArray

from quorbit.network.arrays import FloatArray
from quorbit.network.cache import Cache
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM
from quorbit.network.space.walker import LOWEST_ALTITUDE_KM

MAX_AXIS_CHANGE: Final = 0.015
"""Largest accepted relative change of the semi-major axis since the epoch (100 km in a low orbit). A larger change
means that SGP4 has extrapolated a raising or lowering manoeuvre for too long."""

REFUSED: Final = "refused by SGP4"
TOO_LOW: Final = f"with a mean altitude below {LOWEST_ALTITUDE_KM:g} km"
UNPREDICTABLE: Final = "whose orbit cannot be predicted that far"
RETURNED: Final = "whose orbit was lost on the way"

_CACHED_DAYS: Final = 64


def reason_unusable(model: Satrec, day: float, fraction: float) -> str:
    """Return why the orbit `model` cannot be used at the Julian date `day` + `fraction`, or "" if it can.

    The model is left with the mean elements of that time, unless SGP4 refuses it.
    """
    if model.sgp4_tsince(0.0)[0]:
        return REFUSED
    first_km = model.am * model.radiusearthkm
    # After a decay, SGP4's orbit shrinks to nothing and then grows without limit, so it has its first size once more.
    # Drag is a polynomial of degree four in time, so that takes over four times as long as the orbit has lasted.
    halfway = (day + model.jdsatepoch) / 2, (fraction + model.jdsatepochF) / 2
    was_lost = _find_flaw(model, first_km, *halfway)
    return _find_flaw(model, first_km, day, fraction) or (RETURNED if was_lost else "")


def _find_flaw(model: Satrec, first_km: float, day: float, fraction: float) -> str:
    if model.sgp4(day, fraction)[0]:
        return REFUSED
    axis_km = model.am * model.radiusearthkm
    if axis_km < EARTH_EQUATORIAL_RADIUS_KM + LOWEST_ALTITUDE_KM:
        return TOO_LOW
    return UNPREDICTABLE if abs(axis_km / first_km - 1) > MAX_AXIS_CHANGE else ""


class OrbitBatch:
    """Satellites that SGP4 propagates together, and that have no position while their orbits are unusable."""

    def __init__(self, models: Sequence[Satrec]) -> None:
        self._array = SatrecArray(models)
        # The array copies its models, so the originals can be freed. Without drag, an orbit keeps its size.
        self._with_drag = {index: model for index, model in enumerate(models) if model.bstar}
        self._judged_days: Cache[float, tuple[list[int], list[int]]] = Cache(limit=_CACHED_DAYS)

    def propagate(self, days: FloatArray, fractions: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return the positions in km and velocities in km/s in TEME, at the Julian dates `days` + `fractions`.

        Both are indexed by [satellite, time, axis]. A position is NaN where the orbit is unusable.
        """
        errors, position_km, velocity_km_s = self._array.sgp4(days, fractions)
        position_km[errors != 0] = np.nan
        if self._with_drag:
            self._erase_unusable(position_km, days, fractions)
        return position_km, velocity_km_s

    def _erase_unusable(self, position_km: FloatArray, days: FloatArray, fractions: FloatArray) -> None:
        # An array does not tell the sizes of its orbits, and asking each model at each time would be much slower.
        whole_days = np.floor(days + fractions)
        for day in set(whole_days.tolist()):
            down, doubtful = self._judge_day(day)
            if not (down or doubtful):
                continue
            times = np.flatnonzero(whole_days == day)
            position_km[np.ix_(down, times)] = np.nan
            for index, time in product(doubtful, times.tolist()):
                if reason_unusable(self._with_drag[index], days[time], fractions[time]):
                    position_km[index, time] = np.nan

    def _judge_day(self, day: float) -> tuple[list[int], list[int]]:
        """Return the satellites that are unusable for the whole Julian `day`, and those that may be for a part of it.

        An orbit is usable for one span of time around its epoch, so the day's two ends decide.
        """
        if day in self._judged_days:
            return self._judged_days[day]
        down, doubtful = list[int](), list[int]()
        for index, model in self._with_drag.items():
            at_begin, at_end = reason_unusable(model, day, 0.0), reason_unusable(model, day, 1.0)
            if not (at_begin or at_end):
                continue
            has_epoch_today = day <= model.jdsatepoch + model.jdsatepochF < day + 1
            is_down = at_begin and at_end and not has_epoch_today
            (down if is_down else doubtful).append(index)
        return self._judged_days.put(day, (down, doubtful))
