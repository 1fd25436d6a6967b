"""Whole runs between cities whose ground links take longer than light."""

from typing import Any

import numpy as np
import pytest

from quorbit.bounds.prediction import scenario_bound
from quorbit.network.arrays import IntArray
from quorbit.network.delivery.channel import RouteJitter
from quorbit.result.model import Result
from quorbit.scenario import Scenario
from quorbit.virtual.simulation import simulate
from tests.ideal import make_scenario
from tests.simulation.runs import failed
from tests.simulation.test_links_runs import FROZEN, STATIONS, UNLIMITED, scenario

CITIES = [
    *STATIONS,
    {"name": "tokyo", "latitude_deg": 35.68, "longitude_deg": 139.77, "elevation_mask_deg": 5},
    {"name": "nairobi", "latitude_deg": -1.29, "longitude_deg": 36.82, "elevation_mask_deg": 5},
]


def between_cities(**network: Any) -> Scenario:
    made: Scenario = scenario({**UNLIMITED, **FROZEN, **network}, ground_station=CITIES, committee=[{"on": "ground"}])
    return made


def bound_ms(made: Scenario) -> float:
    """What `quorbit bound` says."""
    found: float = scenario_bound(made).to_dict()["finality_ms"]["mean"]
    return found


def finality_ms(result: Result) -> float:
    found: float = result.to_dict()["consensus"]["finality_ms"]["mean"]
    return found


@pytest.mark.parametrize("model", ["latency", "links"])
def test_a_block_pays_for_each_crossing(model: str) -> None:
    """PBFT takes three one-way delays, and each of them goes up once and down once."""
    light, dear = (simulate(between_cities(model=model, access_delay_ms=access_ms)) for access_ms in (0, 5))
    assert finality_ms(dear) - finality_ms(light) == pytest.approx(3 * 2 * 5, abs=1e-6)
    assert dear.to_dict()["bound"]["ratio"] == pytest.approx(1, abs=1e-6)


@pytest.mark.parametrize("model", ["latency", "links"])
def test_what_is_drawn_comes_on_top_of_the_bound(model: str) -> None:
    """The bound is that of the least delays, so no block can be faster, however lucky it is."""
    random = between_cities(model=model, access_delay_ms=5, access_jitter_ms=4)
    result, again = simulate(random), simulate(random)
    bound = result.to_dict()["bound"]
    assert failed(result) == set()
    assert bound["finality_ms"] == pytest.approx(bound_ms(between_cities(access_delay_ms=5)), abs=9)
    assert 1 < bound["ratio_min"] < bound["ratio"] < 1.5
    assert result.digest == again.digest


def test_the_bound_notices_messages_that_are_faster_than_the_least_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    carry = RouteJitter.carry

    def early(channel: RouteJitter, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        due_ns = carry(channel, source, targets, size_bytes, now_ns)
        return np.where(due_ns < 0, due_ns, np.maximum(now_ns, due_ns - 20_000_000))

    monkeypatch.setattr(RouteJitter, "carry", early)
    assert "zero-load bound" in failed(simulate(between_cities(model="latency", access_jitter_ms=1)))


def test_processing_counts_in_the_bound() -> None:
    """Over one link each, three phases of PBFT take three times as long as a hop does."""
    tables = {"committee": [{"on": "laboratory", "count": 4}], "consensus": {"protocol": "pbft"}}
    network = {"model": "fixed", "delay_ms": 10}
    assert bound_ms(make_scenario({**tables, "network": network})) == pytest.approx(30)
    assert bound_ms(make_scenario({**tables, "network": {**network, "processing_us_per_hop": 2_000}})) == pytest.approx(
        36
    )
    # Between cities there are two hops or more.
    assert bound_ms(between_cities(processing_us_per_hop=2_000)) >= bound_ms(between_cities()) + 3 * 2 * 2
