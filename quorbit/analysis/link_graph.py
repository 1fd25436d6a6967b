"""Export the network as a networkx graph or a GraphML file."""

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
    """Build the graph of satellites, stations and links `at_s` seconds after the start.

    `links` may come from `World.links_at`. By default, links are chosen afresh for that time.

    Nodes have `kind` ("satellite" or "station") and WGS84 `longitude_deg`, `latitude_deg` and `altitude_km`. A
    satellite in a plane also has `plane`, a fault target such as plane/s1/4. Edges have `kind` ("ISL" or "GSL"),
    `length_km` and `delay_ms`, which is the propagation delay plus any `isl_delay_us` or access delay. Satellites
    whose orbits are unusable are left out.
    """
    links = topology.links_at(at_s) if links is None else links
    satellites = topology.constellation.endpoints
    stations = [f"gs/{station.name}" for station in topology.stations]
    graph = nx.Graph(at_s=at_s)
    graph.add_nodes_from(_satellite_nodes(topology.constellation, at_s), kind="satellite")
    for endpoint, station in zip(stations, topology.stations, strict=True):
        graph.add_node(endpoint, **station_place(station), kind="station")
    access_ns = np.rint([station.access_delay_ms * MILLISECOND_NS for station in topology.stations]).astype(np.int64)
    for kind, firsts, pairs, lengths_km, delays_ns in (
        ("ISL", satellites, links.isl, links.isl_km, propagation_ns(links.isl_km) + topology.rules.isl_delay_ns),
        ("GSL", stations, links.gsl, links.gsl_km, propagation_ns(links.gsl_km) + access_ns[links.gsl[:, 0]]),
    ):
        for (one, other), length_km, delay_ns in zip(
            pairs.tolist(), lengths_km.tolist(), delays_ns.tolist(), strict=True
        ):
            graph.add_edge(
                firsts[one], satellites[other], kind=kind, length_km=length_km, delay_ms=delay_ns / MILLISECOND_NS
            )
    return graph


def _satellite_nodes(constellation: Constellation, at_s: float) -> Iterator[tuple[str, dict[str, float | str]]]:
    """Yield (endpoint, node attributes) for each satellite that has a position at `at_s`."""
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
    return _place(station.longitude_deg, station.latitude_deg, station.altitude_m / 1000)


def _place(longitude_deg: float, latitude_deg: float, altitude_km: float) -> dict[str, float]:
    return {"longitude_deg": longitude_deg, "latitude_deg": latitude_deg, "altitude_km": altitude_km}


def write_graph(file: Path | BinaryIO, graph: nx.Graph) -> None:
    """Write `graph` to `file` as GraphML, which networkx, Gephi and Cytoscape read. Raises OSError if writing fails."""
    nx.write_graphml_xml(graph, file)
