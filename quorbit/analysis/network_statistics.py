"""Statistics of a network without a protocol: satellites, links, routes, and how a route changes over time."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby, pairwise
from typing import Any, Final, Protocol

import numpy as np

from quorbit.analysis.condition_counts import condition_rows
from quorbit.analysis.handover_counts import handover_rows
from quorbit.analysis.station_coverage import station_rows, watched_s
from quorbit.network.arrays import SECOND_NS, UNREACHABLE, IntArray
from quorbit.network.delay_map import DelayMap, Snapshot
from quorbit.network.space.constants import propagation_ns
from quorbit.scenario import Scenario
from quorbit.world.build import World, build_world

LOOKED_AHEAD_S: Final = 1800.0
"""Longest span over which changes are counted by default."""

MINUTE_NS: Final = 60 * SECOND_NS

MOST_READ: Final = 2000
"""Maximum number of network changes for which a route is sampled at every change."""


class Steps(Protocol):
    """The type of a function that wraps a sequence to show progress while it is iterated, as `tqdm` does."""

    def __call__[Step](self, steps: Sequence[Step], doing: str) -> Iterable[Step]:
        """Return an iterable over `steps` that may show progress as it is consumed. `doing` is the label to show."""


def unwatched[Step](steps: Sequence[Step], doing: str) -> Iterable[Step]:
    """Return `steps` unchanged, without reporting progress."""
    return steps


def span_s(scenario: Scenario, at_s: Sequence[float]) -> float:
    """Return the time in seconds up to which `quorbit sky` counts link and route changes.

    This is the latest of the requested times `at_s`. If none is after 0, it is the scenario's duration, capped at
    `LOOKED_AHEAD_S`.
    """
    return max(at_s, default=0.0) or min(scenario.duration_s, LOOKED_AHEAD_S)


def survey(
    scenario: Scenario,
    at_s: Sequence[float],
    world: World | None = None,
    between: DelayMap | None = None,
    each: Steps = unwatched,
) -> dict[str, Any]:
    """Collect the network statistics that `quorbit sky` reports for the times `at_s`, as JSON data.

    The data covers satellites, ground stations, links, routes and handovers. Routes are measured between the replicas,
    unless `between` supplies a delay map with other endpoints.
    """
    # `stations` has a row per ground station, `links` per time and kind of link, and `routes` per time. Route delays
    # are one-way, and percentiles are nearest ranks. A value is None if there is nothing to measure.
    world = build_world(scenario) if world is None else world
    start = scenario.start if world.constellation is None else world.constellation.start
    routed = world.delays if between is None else between
    links: list[dict[str, object]] = []
    routes: list[dict[str, object]] = []
    for instant_s in each(at_s, "finding links and routes"):
        links += _link_rows(world, instant_s)
        if routed.endpoints:
            routes.append(_route_row(routed.at(round(instant_s * SECOND_NS)), instant_s))
    until_ns = round(span_s(scenario, at_s) * SECOND_NS)
    return {
        "start": None if start is None else start.strftime("%Y-%m-%dT%H:%M:%SZ"),
        "satellites": 0 if world.constellation is None else len(world.constellation),
        "ground_stations": len(scenario.ground_station),
        "members": len(world.delays.endpoints),
        "shells": list(_shell_rows(world)),
        "planes": list(_plane_rows(world)),
        "conditions": condition_rows(world, at_s[0], max(at_s) or scenario.duration_s),
        "stations": station_rows(world, watched_s(world, at_s)),
        "handovers": handover_rows(
            world.topology, world.network, until_ns, lambda times: each(times, "counting handovers")
        ),
        "links": links,
        "routes": routes,
    }


def _shell_rows(world: World) -> Iterator[dict[str, object]]:
    if world.constellation is not None:
        for table in world.scenario.shell:
            satellites = len(world.constellation.satellites_of(table.name))
            yield {"name": table.name, "pattern": table.pattern, "satellites": satellites, "isl": str(table.isl)}


def _plane_rows(world: World) -> Iterator[dict[str, object]]:
    """Yield a JSON row per group of planes with equal altitude and inclination, in shells of element sets."""
    constellation = world.constellation
    for shell, found in zip(constellation.shells, constellation.planes, strict=True) if constellation else ():
        if found is None:
            continue
        for _, run in groupby(range(len(found.shell_of)), key=found.shell_of.__getitem__):
            planes = list(run)
            there = np.isin(found.plane_of, planes)
            yield {
                "first": f"plane/{shell.name}/{planes[0]}",
                "last": f"plane/{shell.name}/{planes[-1]}",
                "satellites": int(there.sum()),
                "altitude_km": float(found.elements.altitude_km[there].mean()),
                "inclination_deg": float(np.degrees(found.elements.inclination_rad[there].mean())),
            }


def _link_rows(world: World, at_s: float) -> Iterator[dict[str, object]]:
    if world.topology is None:
        return
    links = world.links_at(at_s)
    for kind, lengths_km in (("ISL", links.isl_km), ("GSL", links.gsl_km)):
        some = len(lengths_km) > 0
        yield {
            "at_s": at_s,
            "kind": kind,
            "links": len(lengths_km),
            "min_km": float(lengths_km.min()) if some else None,
            "mean_km": float(lengths_km.mean()) if some else None,
            "max_km": float(lengths_km.max()) if some else None,
            "max_ms": int(propagation_ns(lengths_km).max()) / 1e6 if some else None,
        }


def _route_row(snapshot: Snapshot, at_s: float) -> dict[str, object]:
    apart = ~np.eye(len(snapshot.delay_ns), dtype=np.bool_)
    found = apart & snapshot.reachable
    delay_ns, hops = np.sort(snapshot.delay_ns[found]), snapshot.hops[found]
    return {
        "at_s": at_s,
        "routes": int(found.sum()),
        "missing": int(apart.sum() - found.sum()),
        "min_ms": _quantile_ms(delay_ns, 0.0),
        "mean_ms": float(delay_ns.mean()) / 1e6 if len(delay_ns) else None,
        "p50_ms": _quantile_ms(delay_ns, 0.5),
        "p90_ms": _quantile_ms(delay_ns, 0.9),
        "max_ms": _quantile_ms(delay_ns, 1.0),
        "mean_hops": float(hops.mean()) if len(hops) else None,
        "max_hops": int(hops.max()) if len(hops) else None,
    }


def _quantile_ms(ascending_ns: IntArray, share: float) -> float | None:
    """Return a quantile of sorted delays in ms, such as the median for `share` = 0.5. Return None without delays."""
    # The quantile is the nearest rank.
    if not len(ascending_ns):
        return None
    return int(ascending_ns[max(0, int(np.ceil(share * len(ascending_ns))) - 1)]) / 1e6


@dataclass(frozen=True)
class RouteHistory:
    """Statistics of the route between two endpoints, from the start of the run until `until_s`.

    Delays are one-way, and are None if there was never a route. The mean delay is weighted by time.
    """

    # The route is sampled at every network change. Over long spans, it is sampled only at every reconfiguration and
    # every minute.

    source: str
    target: str
    until_s: float
    min_ms: float | None
    mean_ms: float | None
    max_ms: float | None
    without_route_s: float
    route_changes: int
    """Number of times that the route changed, disappeared or appeared."""
    handovers: int
    """Number of times that a station at either end switched to another satellite."""


def route_histories(
    delays: DelayMap, pairs: Sequence[tuple[int, int]], until_ns: int, each: Steps = unwatched
) -> list[RouteHistory]:
    """Compute delay and handover statistics for the route between each pair of endpoints, up to `until_ns`.

    `pairs` gives each (source, target) as indices into `delays.endpoints`.
    """
    times_ns = [0, *_sample_times_ns(delays, until_ns)]
    sources, targets = np.array(pairs, dtype=np.int64).T
    delays_ns = np.empty((len(times_ns), len(pairs)), dtype=np.int64)
    paths: list[list[tuple[str, ...]]] = [[] for _ in pairs]
    routes = None
    for step, now_ns in enumerate(each(times_ns, "following the route")):
        snapshot = delays.at(now_ns)
        delays_ns[step] = snapshot.delay_ns[sources, targets]
        if snapshot.routes is not routes:  # routes change only when the links do
            routes = snapshot.routes
            for path, pair in zip(paths, pairs, strict=True):
                path.append(() if routes is None else routes.path(*pair))
    lasted_ns = np.diff([*times_ns, until_ns])
    return [
        _history(delays, pair, path, delay_ns, lasted_ns)
        for pair, path, delay_ns in zip(pairs, paths, delays_ns.T, strict=True)
    ]


def _sample_times_ns(delays: DelayMap, until_ns: int) -> list[int]:
    """Return the times in (0, `until_ns`] at which routes are sampled, ascending."""
    changes_ns = delays.changes_ns(until_ns)
    if len(changes_ns) <= MOST_READ:
        return changes_ns
    times_ns = sorted({*delays.choices_ns(until_ns), *range(MINUTE_NS, until_ns + 1, MINUTE_NS)})
    return sorted({*times_ns, *(min(delays.acquired_ns(at_ns), until_ns) for at_ns in times_ns)})


def _history(
    delays: DelayMap, pair: tuple[int, int], paths: Sequence[tuple[str, ...]], delay_ns: IntArray, lasted_ns: IntArray
) -> RouteHistory:
    found = delay_ns != UNREACHABLE
    some = bool(found.any())
    time_ns = lasted_ns[found]
    return RouteHistory(
        source=delays.endpoints[pair[0]],
        target=delays.endpoints[pair[1]],
        until_s=int(lasted_ns.sum()) / SECOND_NS,
        min_ms=int(delay_ns[found].min()) / 1e6 if some else None,
        mean_ms=float(np.average(delay_ns[found], weights=time_ns if time_ns.any() else None)) / 1e6 if some else None,
        max_ms=int(delay_ns[found].max()) / 1e6 if some else None,
        without_route_s=int(lasted_ns[~found].sum()) / SECOND_NS,
        route_changes=sum(now != before for before, now in pairwise(paths)),
        handovers=_handovers(paths) + _handovers([path[::-1] for path in paths]),
    )


def _handovers(paths: Sequence[tuple[str, ...]]) -> int:
    """Count how often the satellite serving the source station changes in a time series of routes."""
    return sum(now != before for before, now in pairwise(filter(None, map(_serving, paths))))


def _serving(path: tuple[str, ...]) -> str | None:
    """Return the satellite that the station at the start of `path` sends to; None if it starts otherwise."""
    stands = len(path) > 1 and not path[0].startswith("sat/") and path[1].startswith("sat/")
    return path[1] if stands else None
