"""Benchmarks of geometry and routing: delays between all pairs of 100 stations over a Starlink shell, rerouted each
step."""

from datetime import UTC, datetime
from time import process_time

import numpy as np

from quorbit.network.arrays import SECOND_NS, UNREACHABLE, FloatArray
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.ground import GroundStation
from quorbit.network.space.isl import IslLimits, IslPolicy
from quorbit.network.space.links import LinkRules, Topology
from quorbit.network.space.radiation import trapped_protons
from quorbit.network.space.sunlight import shadow_depth_rad, sun_itrs_km
from quorbit.network.space.walker import WalkerShell

STATIONS = 100
STEPS = 100


def measure() -> dict[str, float]:
    """Measure the geometry's figures, and return them by their keys in `figures.FIGURES`."""
    plan = _plan()
    _step(plan, 0)  # imports, time scale and caches are not what is measured
    single = min(_timed(plan, [second]) for second in range(1, 6))
    series = _timed(plan, range(100, 100 + STEPS))
    return {"snapshot": single, "series": series} | _conditions(plan.topology.constellation)


def _conditions(constellation: Constellation) -> dict[str, float]:
    """Measure the CPU time to compute eclipse and radiation from known positions: in ms for `constellation`, and in
    seconds for a million satellites."""
    position_km, sun_km = constellation.positions_itrs_km(0.0), sun_itrs_km(constellation.epoch, 0.0)
    many_km = np.resize(position_km, (1_000_000, 3))

    def timed(places_km: FloatArray, times: int) -> float:
        begin = process_time()
        for _ in range(times):
            shadow_depth_rad(places_km, sun_km)
            trapped_protons(places_km)
        return (process_time() - begin) / times

    timed(position_km, 1)  # the table of radiation is read once
    return {"conditions": 1e3 * timed(position_km, 100), "million-conditions": timed(many_km, 3)}


def _plan() -> OrbitDelays:
    shell = WalkerShell("s1", "walker_delta", 72, 22, phasing=39, altitude_km=550, inclination_deg=53)
    constellation = Constellation([shell], datetime(2026, 11, 22, tzinfo=UTC))
    rules = LinkRules(isl={"s1": IslPolicy()}, isl_limits=IslLimits(max_range_km=5016))
    stations = _stations()
    endpoints = [f"gs/{station.name}" for station in stations]
    return OrbitDelays(endpoints, Topology(constellation, stations, rules), reconfiguration_interval_ns=SECOND_NS)


def _stations() -> list[GroundStation]:
    """Return ground stations spread evenly over the latitudes that the shell serves, along a golden-angle spiral."""
    sine = np.sin(np.radians(52)) * (2 * np.arange(STATIONS) + 1 - STATIONS) / STATIONS
    longitude_deg = (137.50776405 * np.arange(STATIONS)) % 360 - 180
    places = zip(np.degrees(np.arcsin(sine)).tolist(), longitude_deg.tolist(), strict=True)
    return [GroundStation(f"g{number}", *place) for number, place in enumerate(places)]


def _timed(plan: OrbitDelays, seconds: range | list[int]) -> float:
    begin = process_time()
    for second in seconds:
        _step(plan, second)
    return process_time() - begin


def _step(plan: OrbitDelays, second: int) -> None:
    if (plan.at(second * SECOND_NS).delay_ns == UNREACHABLE).any():
        raise AssertionError("the benchmark's stations must all reach each other")
