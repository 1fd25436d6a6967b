"""Predicts the delays and positions of a world without its faults, for protocols that ask for a forecast."""

from copy import replace
from functools import cached_property, lru_cache
from typing import Final

import numpy as np

from quorbit.consensus.forecast import Endpoint
from quorbit.network.arrays import AFTER_ANY_RUN_NS, NO_PLANE, UNREACHABLE, IntArray
from quorbit.network.model import NetworkModel
from quorbit.node.forecast_table import POSITION_COLUMNS, ForecastTable, PositionTable
from quorbit.scenario.mistakes import ScenarioError
from quorbit.scenario.name_lookup import ORBIT, place_of
from quorbit.world.host_positions import HostPositions, named_places
from quorbit.world.network_objects import build_delay_map, network_model_of
lazy from quorbit.world.build import World

MAX_DELAYS: Final = 1_000_000
"""Limit on the delays that are sent to a real node, or cached in virtual time: 8 MB."""
MAX_POSITIONS: Final = MAX_DELAYS // POSITION_COLUMNS
"""The same limit for positions."""


def endpoint_of(world: World, name: str) -> Endpoint:
    """Describe the endpoint called `name`."""
    sky, kind = world.constellation, place_of(name)
    if sky is None or kind != ORBIT:
        return Endpoint(name, kind)
    index = sky.endpoints.index(name)
    plane = int(sky.plane_of[index])
    return Endpoint(name, kind, sky.shells[sky.shell_of[index]].name, None if plane == NO_PLANE else plane)


class Forecaster:
    """The source of a run's `forecast`. It computes no route and no position until a replica asks for it."""

    def __init__(self, world: World, interval_s: float, horizon_s: float | None) -> None:
        self._world, n = world, len(world.hosts)
        interval_ns = max(1, round(min(interval_s * 1e9, AFTER_ANY_RUN_NS)))
        steps = max(1, -(-world.network.duration_ns // interval_ns))
        positions = None
        if horizon_s is not None:
            last_ns = world.network.duration_ns + round(min(horizon_s * 1e9, AFTER_ANY_RUN_NS))
            positions = PositionTable(last_ns // interval_ns + 1, named_places(world))
        endpoints = [endpoint_of(world, name) for name in world.hosts]
        self._table = ForecastTable(endpoints, interval_ns, steps, positions=positions)
        delay_row = lru_cache(max(n, MAX_DELAYS // n))(self._row)
        position_rows = lru_cache(max(2, MAX_POSITIONS // n))(self._position_rows)
        self.forecast = self._table.forecast(delay_row, position_rows)

    @cached_property
    def _network(self) -> NetworkModel:
        world = self._world
        scenario = replace(world.scenario, fault=())
        delays = build_delay_map(scenario, world.all_delays.endpoints, world.topology, (), len(world.hosts))
        return network_model_of(scenario, delays)

    def _row(self, step: int, source: int) -> IntArray:
        (delay_ms,) = self._network.travel_ms(np.array([step * self._table.interval_ns]), np.array([source]))
        delay_ns = np.where(np.isinf(delay_ms), UNREACHABLE, np.rint(delay_ms * 1e6))
        row: IntArray = delay_ns[: len(self._table.endpoints)].astype("<i8")
        return row

    @cached_property
    def _positions(self) -> HostPositions:
        return HostPositions(self._world)

    def _position_rows(self, step: int) -> IntArray:
        return self._positions.rows(step * self._table.interval_ns / 1e9)

    @cached_property
    def table(self) -> ForecastTable:
        """All delays and positions of the run, for real nodes. Raises `ScenarioError` if they are too many."""
        n, steps = len(self._table.endpoints), self._table.steps
        if steps * n * n > MAX_DELAYS:
            text = (
                f"the protocol's forecast has {steps * n * n:,} delays, and real nodes take {MAX_DELAYS:,} at most;"
                " raise forecast_interval_s in its facts, shorten duration_s, or use fewer replicas"
            )
            raise ScenarioError([text])
        positions = None if self._table.positions is None else self._filled(self._table.positions)
        rows = (self._row(step, source).tobytes() for step in range(steps) for source in range(n))
        return replace(self._table, delay_ns=b"".join(rows), positions=positions)

    def _filled(self, positions: PositionTable) -> PositionTable:
        count = positions.steps * len(self._table.endpoints)
        if count > MAX_POSITIONS:
            text = (
                f"the protocol's forecast has {count:,} positions, and real nodes take {MAX_POSITIONS:,} at most;"
                " raise forecast_interval_s or lower forecast_horizon_s in its facts, or shorten duration_s"
            )
            raise ScenarioError([text])
        rows = (self._position_rows(step).tobytes() for step in range(positions.steps))
        return replace(positions, rows=b"".join(rows))
