"""When a block from one place has arrived at every satellite: along the links of a moment, and for light alone."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from quorbit.analysis.survey import Steps, unwatched
from quorbit.network.arrays import UNREACHABLE, FloatArray, IntArray
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM, SECOND_NS, propagation_ns
from quorbit.network.space.ground import positions_itrs_km
from quorbit.network.space.terrestrial import MILLISECOND_NS
from quorbit.scenario.places import ORBIT, place_of
from quorbit.world.build import World

SHARES: Final = {"t50_ms": 0.5, "t90_ms": 0.9, "t99_ms": 0.99, "t100_ms": 1.0}
"""Shares of all satellites, by the name of the time at which they have a block."""
LASERS: Final = "lasers"
LIGHT: Final = "light alone"


@dataclass(frozen=True, eq=False)
class Arrivals:
    """An empty block on its way from one place to all satellites, int64[n] each; `UNREACHABLE` where it never arrives.

    `light_ns` is the time of light on the shortest way round the air: no laser is faster.
    """

    delay_ns: IntArray
    hops: IntArray
    light_ns: IntArray

    def among(self, satellites: IntArray) -> Arrivals:
        """The same for some of the satellites."""
        return Arrivals(self.delay_ns[satellites], self.hops[satellites], self.light_ns[satellites])


def plan_from(world: World, names: Sequence[str]) -> OrbitDelays:
    """The plan from these places. Raises ValueError for one that is not in the network or does not speak through
    satellites."""
    plan = world.over(world.plan_between(names)).network.orbits
    if plan is None:
        raise ValueError("needs satellites, and a place that speaks through them")
    return plan


def everywhere_ms(world: World, replica: int, at_ns: int) -> float | None:
    """The least time in ms from a replica to the last satellite; None where all satellites are replicas or none is,
    where messages wait for contacts, and where there is no way to some."""
    plan, constellation = world.network.orbits, world.constellation
    in_orbit = sum(place_of(endpoint) == ORBIT for endpoint in set(world.plan.endpoints))
    waits = world.network.contacts is not None
    if plan is None or constellation is None or waits or not 0 < in_orbit < len(constellation):
        return None
    delay_ns, _ = plan.mesh(at_ns).ways.arrivals(int(plan.senders[replica]))
    last_ns = int(delay_ns[: len(constellation)].max())
    return None if last_ns == UNREACHABLE else last_ns / MILLISECOND_NS


def arrivals(plan: OrbitDelays, at_s: float) -> Iterator[Arrivals]:
    """The arrivals from each endpoint of a plan."""
    constellation = plan.topology.constellation
    mesh, satellites_km = plan.mesh(round(at_s * SECOND_NS)), constellation.positions_itrs_km(at_s)
    ground_km = positions_itrs_km(plan.topology.stations)
    lowest_km = EARTH_EQUATORIAL_RADIUS_KM + plan.topology.rules.isl_limits.grazing_altitude_km
    for node in plan.senders.tolist():
        delay_ns, hops = mesh.ways.arrivals(node)
        here_km = satellites_km[node] if node < len(constellation) else ground_km[node - len(constellation)]
        light_km = round_the_earth_km(here_km, satellites_km, lowest_km)
        flying = np.isfinite(light_km)  # element sets end when a satellite does
        light_ns = np.where(flying, propagation_ns(np.where(flying, light_km, 0.0)), UNREACHABLE)
        yield Arrivals(delay_ns[: len(constellation)], hops[: len(constellation)], light_ns)


def round_the_earth_km(here_km: FloatArray, there_km: FloatArray, lowest_km: float) -> FloatArray:
    """The length of the shortest way from one place to others, float64[n], that stays outside a sphere.

    Where the sphere is between them it is two tangents and an arc. From inside the air, the sphere is as low as the
    place itself.
    """
    radius_km, radii_km = float(np.linalg.norm(here_km)), np.linalg.norm(there_km, axis=1)
    lowest_km = min(lowest_km, radius_km)
    cosine = np.clip(there_km @ here_km / (radius_km * radii_km), -1.0, 1.0)
    seen_rad = np.arccos(lowest_km / radius_km) + np.arccos(np.minimum(1.0, lowest_km / radii_km))
    straight_km = np.linalg.norm(there_km - here_km, axis=1)
    tangents_km = np.sqrt(radius_km**2 - lowest_km**2) + np.sqrt(np.maximum(0.0, radii_km**2 - lowest_km**2))
    beyond_rad = np.arccos(cosine) - seen_rad
    return np.asarray(np.where(beyond_rad <= 0, straight_km, tangents_km + lowest_km * beyond_rad))


def times_ms(delay_ns: IntArray) -> dict[str, float | None]:
    """Times by which half of the satellites, 90 %, 99 % and all have a block: nearest ranks over all of them; None if
    too few ever do."""
    delay_ns = np.sort(delay_ns)
    missing = int(np.searchsorted(delay_ns, UNREACHABLE, side="right"))
    ranks = {name: missing + int(np.ceil(share * len(delay_ns))) - 1 for name, share in SHARES.items()}
    return {name: int(delay_ns[rank]) / 1e6 if rank < len(delay_ns) else None for name, rank in ranks.items()}


def arrival_rows(
    world: World, names: Sequence[str], at_s: Sequence[float], each: Steps = unwatched
) -> list[dict[str, object]]:
    """A row for each time and place, fit for JSON: times along lasers with their hops, and times of light alone.

    Raises ValueError as `plan_from` does.
    """
    plan = plan_from(world, names)
    rows: list[dict[str, object]] = []
    for instant_s in each(at_s, "following blocks"):
        for endpoint, found in zip(plan.endpoints, arrivals(plan, instant_s), strict=True):
            there = found.delay_ns != UNREACHABLE
            hops: dict[str, float | int | None] = {"mean_hops": None, "max_hops": None}
            if there.any():
                hops = {"mean_hops": float(found.hops[there].mean()), "max_hops": int(found.hops[there].max())}
            begin = {"source": endpoint, "at_s": instant_s}
            rows.append({**begin, "by": LASERS, **times_ms(found.delay_ns), **hops, "without": int((~there).sum())})
            rows.append({**begin, "by": LIGHT, **times_ms(found.light_ns), **dict.fromkeys(hops), "without": 0})
    return rows
