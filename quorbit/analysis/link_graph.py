"""The network as a graph, for people and for the tools they like: networkx objects, GraphML files."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

import networkx as nx
import numpy as np
from skyfield.api import Distance, Velocity, wgs84
from skyfield.framelib import itrs
from skyfield.positionlib import ICRF

from quorbit.network.arrays import NO_PLANE
from quorbit.network.space.constants import propagation_ns
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.ground import GroundStation
from quorbit.network.space.links import Links, Topology
from quorbit.network.space.terrestrial import MILLISECOND_NS

_EARTH = 399
"""The number of the Earth's centre in Skyfield."""


def link_graph(topology: Topology, at_s: float, links: Links | None = None) -> nx.Graph:
    """Satellites, stations and the links between them `at_s` seconds after the start.

    These are `links`, such as `World.links_at` gives; when left out, those that would be chosen then for the first
    time.

    Nodes carry `kind` ("satellite" or "station") and their place on or above WGS84: `longitude_deg`, `latitude_deg` and
    `altitude_km`. A satellite has its `plane` as faults call it, such as plane/s1/4, unless it flies in none. Edges
    carry `kind` ("ISL" or "GSL"), `length_km` and `delay_ms`: light, and for a ground link the access delay of its
    station. Satellites that cannot be flown at that time are left out.
    """
    links = topology.links_at(at_s) if links is None else links
    satellites = topology.constellation.endpoints
    stations = [f"gs/{station.name}" for station in topology.stations]
    graph = nx.Graph(at_s=at_s)
    graph.add_nodes_from(_flying(topology.constellation, at_s), kind="satellite")
    for endpoint, station in zip(stations, topology.stations, strict=True):
        graph.add_node(endpoint, **station_place(station), kind="station")
    access_ns = np.rint([station.access_delay_ms * MILLISECOND_NS for station in topology.stations]).astype(np.int64)
    for kind, firsts, pairs, lengths_km, delays_ns in (
        ("ISL", satellites, links.isl, links.isl_km, propagation_ns(links.isl_km)),
        ("GSL", stations, links.gsl, links.gsl_km, propagation_ns(links.gsl_km) + access_ns[links.gsl[:, 0]]),
    ):
        for (one, other), length_km, delay_ns in zip(
            pairs.tolist(), lengths_km.tolist(), delays_ns.tolist(), strict=True
        ):
            graph.add_edge(
                firsts[one], satellites[other], kind=kind, length_km=length_km, delay_ms=delay_ns / MILLISECOND_NS
            )
    return graph


def _flying(constellation: Constellation, at_s: float) -> Iterator[tuple[str, dict[str, float | str]]]:
    """Each satellite with its place and its plane."""
    position_km = constellation.positions_itrs_km(at_s).T
    time = constellation.epoch.skyfield_time(at_s)
    still = Velocity(km_per_s=np.zeros_like(position_km))
    position = ICRF.from_time_and_frame_vectors(time, itrs, Distance(km=position_km), still)
    position.center = _EARTH
    above = wgs84.geographic_position_of(position)
    places = zip(above.longitude.degrees, above.latitude.degrees, above.elevation.km, strict=True)
    shells = [shell.name for shell in constellation.shells]
    orbits = zip(constellation.shell_of.tolist(), constellation.plane_of.tolist(), strict=True)
    for endpoint, place, (shell, plane) in zip(constellation.endpoints, places, orbits, strict=True):
        if np.isfinite(place).all():
            named = {} if plane == NO_PLANE else {"plane": f"plane/{shells[shell]}/{plane}"}
            yield endpoint, {**_place(*map(float, place)), **named}


def station_place(station: GroundStation) -> dict[str, float]:
    """The place of a station, as the nodes of a graph carry it."""
    return _place(station.longitude_deg, station.latitude_deg, station.altitude_m / 1000)


def _place(longitude_deg: float, latitude_deg: float, altitude_km: float) -> dict[str, float]:
    return {"longitude_deg": longitude_deg, "latitude_deg": latitude_deg, "altitude_km": altitude_km}


def write_graph(file: Path | BinaryIO, graph: nx.Graph) -> None:
    """Write GraphML, which networkx, Gephi and Cytoscape read. Raises OSError."""
    nx.write_graphml_xml(graph, file)
