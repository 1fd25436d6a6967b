"""Block propagation times from one endpoint to all satellites: over the actual links, and at the speed of light."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from quorbit.analysis.network_statistics import Steps, unwatched
from quorbit.network.arrays import SECOND_NS, UNREACHABLE, FloatArray, IntArray
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM, propagation_ns
from quorbit.network.space.ground import positions_itrs_km
from quorbit.network.space.terrestrial import MILLISECOND_NS
from quorbit.scenario.name_lookup import ORBIT, place_of
from quorbit.world.build import World

SHARES: Final = {"t50_ms": 0.5, "t90_ms": 0.9, "t99_ms": 0.99, "t100_ms": 1.0}
"""The fraction of satellites that defines each reported propagation time."""
LASERS: Final = "lasers"
LIGHT: Final = "light alone"


@dataclass(frozen=True, eq=False)
class Arrivals:
    """The delays and hop counts of an empty block from one endpoint to all satellites.

    Each array has one entry per satellite. The delay is `UNREACHABLE` if there is no route. `light_ns` is a lower bound
    on the delay: the travel time of light on the shortest path that avoids the atmosphere.
    """

    delay_ns: IntArray
    hops: IntArray
    light_ns: IntArray

    def among(self, satellites: IntArray) -> Arrivals:
        return Arrivals(self.delay_ns[satellites], self.hops[satellites], self.light_ns[satellites])


def delays_from(world: World, names: Sequence[str]) -> OrbitDelays:
    """Build the map of delays and satellite routes between the endpoints in `names`.

    Raises ValueError if an endpoint is unknown or is not served by satellites.
    """
    delays = world.over(world.delays_between(names)).network.orbits
    if delays is None:
        raise ValueError("needs satellites, and an endpoint that connects through them")
    return delays


def everywhere_ms(world: World, replica: int, at_ns: int) -> float | None:
    """Return how many ms a message from `replica` needs to reach all satellites, on an idle network at `at_ns`.

    Returns None in these cases:

    - No satellite hosts a replica, or every satellite does.
    - The network uses store-and-forward, in which messages wait for links.
    - A satellite is unreachable.
    """
    delays, constellation = world.network.orbits, world.constellation
    in_orbit = sum(place_of(endpoint) == ORBIT for endpoint in set(world.delays.endpoints))
    waits = world.network.contacts is not None
    if delays is None or constellation is None or waits or not 0 < in_orbit < len(constellation):
        return None
    delay_ns, _ = delays.mesh(at_ns).ways.arrivals(int(delays.senders[replica]))
    last_ns = int(delay_ns[: len(constellation)].max())
    return None if last_ns == UNREACHABLE else last_ns / MILLISECOND_NS


def arrivals(delays: OrbitDelays, at_s: float) -> Iterator[Arrivals]:
    """Yield, for each endpoint of `delays`, the delays to all satellites at the time `at_s`."""
    constellation = delays.topology.constellation
    mesh, satellites_km = delays.mesh(round(at_s * SECOND_NS)), constellation.positions_itrs_km(at_s)
    ground_km = positions_itrs_km(delays.topology.stations)
    lowest_km = EARTH_EQUATORIAL_RADIUS_KM + delays.topology.rules.isl_limits.grazing_altitude_km
    for node in delays.senders.tolist():
        delay_ns, hops = mesh.ways.arrivals(node)
        here_km = satellites_km[node] if node < len(constellation) else ground_km[node - len(constellation)]
        light_km = round_the_earth_km(here_km, satellites_km, lowest_km)
        flying = np.isfinite(light_km)  # NaN for satellites that have decayed
        light_ns = np.where(flying, propagation_ns(np.where(flying, light_km, 0.0)), UNREACHABLE)
        yield Arrivals(delay_ns[: len(constellation)], hops[: len(constellation)], light_ns)


def round_the_earth_km(here_km: FloatArray, there_km: FloatArray, lowest_km: float) -> FloatArray:
    """Return the length of the shortest path around the Earth from the point `here_km` to each point in `there_km`.

    A path must stay outside the Earth-centred sphere of radius `lowest_km`. If the sphere blocks the straight line, the
    path is two tangents and an arc. If `here_km` lies inside the sphere, the radius is reduced until that point is on
    the surface.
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
    """Return how many ms a block takes to reach 50, 90, 99 and 100 % of all satellites.

    `delay_ns` has the delay to each satellite. A result is None if too few satellites are reachable.
    """
    # Percentiles are nearest ranks.
    delay_ns = np.sort(delay_ns)
    missing = int(np.searchsorted(delay_ns, UNREACHABLE, side="right"))
    ranks = {name: missing + int(np.ceil(share * len(delay_ns))) - 1 for name, share in SHARES.items()}
    return {name: int(delay_ns[rank]) / 1e6 if rank < len(delay_ns) else None for name, rank in ranks.items()}


def arrival_rows(
    world: World, names: Sequence[str], at_s: Sequence[float], each: Steps = unwatched
) -> list[dict[str, object]]:
    """Return JSON rows that show how fast a block spreads to the satellites from each endpoint in `names`.

    For each endpoint and time, one row assumes the actual links and another the speed of light. Raises ValueError if an
    endpoint is unknown or is not served by satellites.
    """
    delays = delays_from(world, names)
    rows: list[dict[str, object]] = []
    for instant_s in each(at_s, "following blocks"):
        for endpoint, found in zip(delays.endpoints, arrivals(delays, instant_s), strict=True):
            there = found.delay_ns != UNREACHABLE
            hops: dict[str, float | int | None] = {"mean_hops": None, "max_hops": None}
            if there.any():
                hops = {"mean_hops": float(found.hops[there].mean()), "max_hops": int(found.hops[there].max())}
            begin = {"source": endpoint, "at_s": instant_s}
            rows.append({**begin, "by": LASERS, **times_ms(found.delay_ns), **hops, "without": int((~there).sum())})
            rows.append({**begin, "by": LIGHT, **times_ms(found.light_ns), **dict.fromkeys(hops), "without": 0})
    return rows
