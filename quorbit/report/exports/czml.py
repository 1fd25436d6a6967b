"""Exports a run as CZML for Cesium: positions, the links in use, and each replica's newest block.

Keys and their meaning are in the CZML guide: https://github.com/AnalyticalGraphicsInc/czml-writer/wiki/CZML-Guide
"""

from collections.abc import Iterator, Mapping
from datetime import datetime, timedelta
from math import ceil, sqrt
from typing import Any, Final

import numpy as np

from quorbit.escaping import czml_reference
from quorbit.network.arrays import SECOND_NS, FloatArray, IntArray
from quorbit.network.space.constellation import Constellation
from quorbit.report.globe.scene import load_window_ns
from quorbit.report.number_format import megabytes
from quorbit.result.model import Result
from quorbit.world.build import World
from quorbit.world.network_objects import stations_of

DEGREE: Final = 5
"""Degree of the polynomials with which Cesium interpolates positions."""
LONGEST_STEP_S: Final = 180.0
"""Longest time between a satellite's position samples. In low orbit, interpolation is then accurate to 10 m."""
MOST_LINKS: Final = 1_000
"""Maximum number of links drawn, busiest first. Each thousand costs Cesium about 20 ms per frame."""

_SATELLITE, _STATION, _EMPTY, _LINK = (110, 130, 150, 255), (240, 240, 240, 255), (90, 90, 90, 255), (235, 235, 235)
_BLOCKS: Final = ((230, 159, 0), (86, 180, 233), (0, 158, 115), (240, 228, 66), (0, 114, 178), (213, 94, 0))
"""Colour-blind-safe colours that blocks cycle through (Okabe and Ito, Color Universal Design, 2008)."""
_INSTANT_S: Final = 1e-6
"""Time between the two samples of a colour change. Cesium interpolates colours, so a short time gives a step."""

Packet = dict[str, Any]


def czml_packets(result: Result) -> list[Packet]:
    """Return the packets of a run's CZML document.

    Raises ValueError if the network is defined only by delays, so that its nodes have no positions.
    """
    if result.scenario.network.laboratory:
        raise ValueError("replicas in a laboratory have no location, so Cesium has nothing to show")
    world = result.sky
    start, end_s = world.date, result.engine.virtual_s
    places = {packet["id"]: packet for packet in (*_satellites(world.constellation, end_s), *_stations(world))}
    _mark_committee(places, result, start)
    span = _interval(start, 0.0, end_s)
    clock = {
        "interval": span,
        "currentTime": span.split("/")[0],
        "multiplier": _playback_speed(result),
        "range": "LOOP_STOP",
    }
    document = {"id": "document", "name": result.scenario.title or "Quorbit", "version": "1.0", "clock": clock}
    return [document, *places.values(), *_links(result, places, start)]


def _playback_speed(result: Result) -> float:
    """Return a playback speed that shows about one block per second, because faster flashing is unpleasant."""
    return float(f"{result.engine.virtual_s / max(1, result.blocks.num_rows):.0e}") or 1.0


def _satellites(constellation: Constellation | None, end_s: float) -> Iterator[Packet]:
    """Yield a point packet for each satellite, with its Earth-fixed positions in metres over time."""
    if constellation is None:
        return
    times_s = np.linspace(0.0, end_s, max(DEGREE, ceil(end_s / LONGEST_STEP_S)) + 1)
    position_m = np.array([constellation.positions_itrs_km(at_s) for at_s in times_s.tolist()]) * 1000
    epoch = _iso_time(constellation.start, constellation.epoch.flown_s)
    for number, endpoint in enumerate(constellation.endpoints):
        flying = np.isfinite(position_m[:, number]).all(axis=1)
        if flying.any():
            yield {
                "id": endpoint,
                "name": endpoint,
                "point": {"pixelSize": 3, "color": {"rgba": _SATELLITE}},
                "position": {
                    "epoch": epoch,
                    "interpolationAlgorithm": "LAGRANGE",
                    "interpolationDegree": DEGREE,
                    "cartesian": _samples(times_s[flying], position_m[flying, number]),
                },
            }


def _samples(times_s: FloatArray, position_m: FloatArray) -> list[float]:
    """Flatten positions to CZML's list of time, x, y, z, time, …, rounded to metres."""
    rows = zip(times_s.tolist(), np.rint(position_m).astype(np.int64).tolist(), strict=True)
    return [value for at_s, place in rows for value in (at_s, *place)]


def _stations(world: World) -> Iterator[Packet]:
    """Yield a CZML packet that draws each ground station as a point.

    A station may have two points: gs/NAME for its radio links and net/NAME for its fibre links.
    """
    wired = {endpoint for endpoint in world.delays.endpoints if endpoint.startswith("net/")}
    for station in stations_of(world.scenario):
        for endpoint in (f"gs/{station.name}", f"net/{station.name}"):
            if endpoint in wired or endpoint in world.stations:
                yield {
                    "id": endpoint,
                    "name": endpoint,
                    "point": {"pixelSize": 5, "color": {"rgba": _STATION}},
                    "position": {
                        "cartographicDegrees": [station.longitude_deg, station.latitude_deg, station.altitude_m]
                    },
                }


def _mark_committee(places: Mapping[str, Packet], result: Result, start: datetime) -> None:
    """Highlight the satellites and stations that host replicas, by editing their CZML packets in `places`.

    Each such point is enlarged, and changes colour when its replica receives a new block. If a point hosts several
    replicas, the first replica determines the colour.
    """
    seats: dict[str, list[int]] = {}
    for replica, endpoint in enumerate(result.replicas["endpoint"].to_pylist()):
        seats.setdefault(endpoint, []).append(replica)
    news = _newest_blocks(result)
    for endpoint, replicas in seats.items():
        if endpoint in places:
            which = ", ".join(map(str, replicas))
            places[endpoint]["name"] = f"replica {which} at {endpoint}"
            places[endpoint]["point"] = {
                "pixelSize": 10,
                "outlineWidth": 1,
                "color": {
                    "epoch": _iso_time(start, 0.0),
                    "rgba": _colour_steps(news[replicas[0]]),
                    "forwardExtrapolationType": "HOLD",
                },
            }


def _newest_blocks(result: Result) -> list[list[tuple[int, int]]]:
    """Return, for each replica, the history of its highest received block as a list of (time in ns, block).

    A block is given by its row in `result.blocks`.
    """
    height = result.blocks["height"].to_numpy()
    held = result.arrivals.filter(result.arrivals["held_ns"].is_valid())
    row, replica, held_ns = (held[name].to_numpy() for name in ("row", "replica", "held_ns"))
    order = np.lexsort((height[row], held_ns))
    news: list[list[tuple[int, int]]] = [[] for _ in range(result.replicas.num_rows)]
    top = [-1] * len(news)
    for at_ns, who, block in zip(held_ns[order].tolist(), replica[order].tolist(), row[order].tolist(), strict=True):
        if height[block] > top[who]:
            top[who] = height[block]
            news[who].append((at_ns, block))
    return news


def _colour_steps(news: list[tuple[int, int]]) -> list[float]:
    """Return the CZML colour animation of a replica, whose colour changes whenever it receives a new block.

    `news` lists (time in ns, block number) for these receptions. The result is a flat list: time, red, green, blue,
    alpha, time, and so on.
    """
    colour = _EMPTY
    colours = {0.0: colour}
    for at_ns, block in news:
        at_s = at_ns / SECOND_NS
        colours.setdefault(round(at_s - _INSTANT_S, 9), colour)
        colours[at_s] = colour = (*_BLOCKS[block % len(_BLOCKS)], 255)
    return [value for at_s, colour in sorted(colours.items()) for value in (at_s, *colour)]


def _links(result: Result, places: Mapping[str, Packet], start: datetime) -> Iterator[Packet]:
    """Yield CZML packets that draw the busiest network links as lines.

    A line is visible only while its link carries traffic. Busier links are drawn thicker.
    """
    if not len(result.loads):  # as in a run that ended before its first message
        return
    ends, row_of = _pairs(result)
    total = np.bincount(row_of, weights=result.links["bytes"].to_numpy(), minlength=len(ends))
    windows = _windows_in_use(result, row_of)
    for row in np.argsort(-total, kind="stable")[:MOST_LINKS].tolist():
        one, other = ends[row]
        if not (one in places and other in places and row in windows):
            continue
        share = sqrt(total[row] / total.max())
        yield {
            "id": f"{one}~{other}",
            "name": f"{one} - {other}: {megabytes(total[row])}",
            "availability": [_interval(start, begin_s, end_s) for begin_s, end_s in windows[row]],
            "polyline": {
                **_line_geometry(places[one], places[other]),
                "width": round(1 + 3 * share, 1),
                "material": {"solidColor": {"color": {"rgba": [*_LINK, round(60 + 195 * share)]}}},
            },
        }


def _line_geometry(one: Packet, other: Packet) -> Packet:
    """Return the CZML geometry of a line between two satellites or stations, given as their CZML packets.

    A line between two ground stations follows the Earth's surface. Any other line is straight and moves with its ends.
    """
    ends = [end["position"].get("cartographicDegrees") for end in (one, other)]
    if all(ends):
        return {"positions": {"cartographicDegrees": [*ends[0], *ends[1]]}, "arcType": "GEODESIC"}
    return {
        "positions": {"references": [czml_reference(end["id"], "position") for end in (one, other)]},
        "arcType": "NONE",
    }


def _pairs(result: Result) -> tuple[list[tuple[str, str]], IntArray]:
    """Merge the two directions of each network link into one undirected link.

    Returns the undirected links as endpoint pairs. Also returns an array that maps each row of `result.links` to an
    index in that list.
    """
    numbers: dict[tuple[str, str], int] = {}
    both = zip(result.links["from"].to_pylist(), result.links["to"].to_pylist(), strict=True)
    row_of = [numbers.setdefault((min(pair), max(pair)), len(numbers)) for pair in both]
    return list(numbers), np.array(row_of, dtype=np.int64)


def _windows_in_use(result: Result, row_of: IntArray) -> dict[int, list[tuple[float, float]]]:
    """Return the periods in which each link carried traffic, as {link index: [(start, end), ...]} in seconds.

    `row_of` maps each row of `result.links` to a link index. Both directions of a link have the same index.
    """
    begin_ns = result.loads["begin_ns"].to_numpy()
    window_ns = load_window_ns(result.loads)
    used = np.unique(np.stack((row_of[result.loads["link"].to_numpy()], begin_ns // window_ns)), axis=1)
    first = np.flatnonzero((np.diff(used[0], prepend=-1) != 0) | (np.diff(used[1], prepend=-1) != 1))
    last = np.append(first[1:], used.shape[1]) - 1
    end_s, found = result.engine.virtual_s, dict[int, list[tuple[float, float]]]()
    for row, begin, end in zip(used[0, first].tolist(), used[1, first].tolist(), used[1, last].tolist(), strict=True):
        span = begin * window_ns / SECOND_NS, min((end + 1) * window_ns / SECOND_NS, end_s)
        found.setdefault(row, []).append(span)
    return found


def _interval(start: datetime, begin_s: float, end_s: float) -> str:
    return f"{_iso_time(start, begin_s)}/{_iso_time(start, end_s)}"


def _iso_time(start: datetime, at_s: float) -> str:
    """Format the time `at_s` seconds after `start` in ISO 8601."""
    return (start + timedelta(seconds=at_s)).isoformat().replace("+00:00", "Z")
