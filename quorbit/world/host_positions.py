"""Predicts where the hosts of a world are and whether they are sunlit, for protocols that ask for that."""

import numpy as np

from quorbit.network.arrays import IntArray, dots
from quorbit.network.space.conditions import Shadow
from quorbit.network.space.frames import Epoch
from quorbit.network.space.ground import positions_itrs_km, up_vectors
from quorbit.node.forecast_table import Coordinates
from quorbit.scenario.cities import NAMED_ONLY, cities, cloud_regions
from quorbit.scenario.models import DEFAULT_START
from quorbit.scenario.name_lookup import GROUND, ORBIT, TERRESTRIAL, place_of
from quorbit.scenario.place_names import city_key
from quorbit.world.network_objects import stations_of
lazy from quorbit.network.space.sunlight import sun_itrs_km
lazy from quorbit.world.build import World


def named_places(world: World) -> dict[str, Coordinates]:
    """Return the coordinates of the scenario's stations, and of the known cities and cloud regions of other names."""
    stations = {
        each.name: (each.latitude_deg, each.longitude_deg, each.altitude_m) for each in world.scenario.ground_station
    }
    taken = set(map(city_key, stations))
    known = {
        name: (city["latitude_deg"], city["longitude_deg"], city.get("altitude_m", 0.0))
        for name, city in {**cities(), **NAMED_ONLY}.items()
        if name not in taken
    }
    regions = {
        name: (region.latitude_deg, region.longitude_deg, 0.0)
        for name, region in cloud_regions().items()
        if name not in taken
    }
    return known | regions | stations


class HostPositions:
    """The positions and the sunlight of a world's hosts, at any time."""

    def __init__(self, world: World) -> None:
        scenario, sky, self._hosts = world.scenario, world.constellation, world.hosts
        self._epoch = Epoch(scenario.start or DEFAULT_START, scenario.flown_s) if sky is None else sky.epoch
        self._in_orbit = self._hosts_in(ORBIT)
        self._satellites = None
        if sky is not None and self._in_orbit:
            self._satellites = sky.subset(np.array([sky.endpoints.index(self._hosts[each]) for each in self._in_orbit]))
        self._on_ground = self._hosts_in(GROUND, TERRESTRIAL)
        by_name = {station.name: station for station in stations_of(scenario)}
        stations = [by_name[self._hosts[each].partition("/")[2]] for each in self._on_ground]
        self._ground_km, self._up = positions_itrs_km(stations), up_vectors(stations)

    def _hosts_in(self, *kinds: str) -> list[int]:
        return [number for number, name in enumerate(self._hosts) if place_of(name) in kinds]

    def rows(self, at_s: float) -> IntArray:
        """Return each host's row of a `PositionTable`."""
        position_km = np.full((len(self._hosts), 3), np.nan)
        is_sunlit = np.ones(len(self._hosts), dtype=bool)
        if self._satellites is not None:
            position_km[self._in_orbit] = self._satellites.positions_itrs_km(at_s)
            is_sunlit[self._in_orbit] = Shadow().excess_at(position_km[self._in_orbit], self._epoch, at_s) <= 0
        if self._on_ground:
            position_km[self._on_ground] = self._ground_km
            is_sunlit[self._on_ground] = dots(sun_itrs_km(self._epoch, at_s) - self._ground_km, self._up) > 0
        is_placed = ~np.isnan(position_km).any(axis=1)
        position_m = np.rint(np.nan_to_num(position_km) * 1e3)
        return np.column_stack((position_m, is_placed, is_sunlit)).astype("<i8")
