"""The search for the nearest partners ends at the horizon, and misses none before it."""

from math import inf

import numpy as np
import pytest

from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM
from quorbit.network.space.isl import IslLimits, lengths_km, nearest_pairs


@pytest.mark.parametrize("range_km", [inf, 4000])
@pytest.mark.parametrize("high_km", [560, 35_786])
def test_each_satellite_gets_the_nearest_of_those_that_it_sees(high_km, range_km):
    directions = np.random.default_rng(1).normal(size=(60, 3))
    radii_km = EARTH_EQUATORIAL_RADIUS_KM + np.repeat([550, high_km], [50, 10])
    position_km = directions * (radii_km / np.linalg.norm(directions, axis=1))[:, None]
    here, there, limits = np.arange(50), np.arange(50, 60), IslLimits(range_km)
    ends_km = position_km[here.repeat(10)], position_km[np.tile(there, 50)]
    seen_km = np.where(limits.allow(*ends_km), lengths_km(*ends_km), inf).reshape(50, 10)
    expected = [[one, 50 + row.argmin()] for one, row in enumerate(seen_km) if row.min() < inf]
    assert sorted(nearest_pairs(position_km, here, there, 1, limits).tolist()) == expected
    assert bool(expected) == (high_km < range_km)


def test_the_reach_is_the_sum_of_both_horizons():
    at_550_km = np.array([[EARTH_EQUATORIAL_RADIUS_KM + 550, 0, 0]])
    assert IslLimits().reach_km(at_550_km, at_550_km) == pytest.approx(5016, abs=1)
