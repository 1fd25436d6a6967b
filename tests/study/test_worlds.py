"""Three worlds: the same cities over fibre, relayed, and on the satellites above them."""

from __future__ import annotations

import numpy as np
import pytest

from quorbit import load_scenario
from quorbit.network.space.ground import positions_itrs_km
from quorbit.study.worlds.network_variants import worlds_of
from quorbit.world.build import build_world
from quorbit.world.network_objects import stations_of


def test_every_world_has_the_same_replicas_in_the_same_order() -> None:
    scenario = load_scenario("ground_relay_pbft")
    skies = {name: build_world(world(scenario)) for name, world in worlds_of(scenario).items()}
    fibre, relayed, orbit = (world.delays.endpoints for world in skies.values())
    assert [name.removeprefix("net/") for name in fibre] == [name.removeprefix("gs/") for name in relayed]
    assert len(set(orbit)) == len(orbit) == len(relayed)
    constellation = skies["in orbit"].constellation
    assert constellation is not None
    satellites_km = constellation.positions_itrs_km(0.0)
    names = [f"gs/{each.name}" for each in scenario.ground_station]
    places = dict(zip(names, positions_itrs_km(stations_of(scenario)), strict=True))
    for satellite, station in zip(orbit, relayed, strict=True):
        range_km = np.linalg.norm(satellites_km[constellation.endpoints.index(satellite)] - places[station])
        assert range_km < 1500, "a satellite of Starlink's first shell is never further from a city than that"


def test_satellites_must_be_as_many_as_replicas() -> None:
    scenario = load_scenario(
        "ground_relay_pbft", ["shell.0.planes=3", "shell.0.satellites_per_plane=1", "shell.0.phasing=0"]
    )
    with pytest.raises(ValueError, match="and there are 3"):
        worlds_of(scenario)
