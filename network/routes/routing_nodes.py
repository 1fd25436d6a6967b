"""The nodes of the routing graph, and the links between them as directed edges.

A satellite is one node. So is a ground endpoint that relays. One that does not relay is split into a send-only node and
a receive-only node, so that no route can pass through it.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from quorbit.network.arrays import UNREACHABLE, BoolArray, FloatArray, IntArray
from quorbit.network.space.constants import propagation_ns
from quorbit.network.space.endpoint_names import Endpoints
from quorbit.network.space.ground import GroundStation
from quorbit.network.space.links import LinkRates, Links
from quorbit.network.space.terrestrial import MILLISECOND_NS

NS_PER_BYTE_AT_1_GBPS: Final = 8.0
NS_PER_BYTE_AT_1_MBPS: Final = 8000.0


@dataclass(frozen=True, eq=False)
class Fibre:
    """The fibre connections between the sites of the ground stations.

    `delay_ns` is the matrix of one-way delays, with `UNREACHABLE` where there is no fibre. If `hybrid` is true, traffic
    can pass between fibre and satellites at each site.
    """

    # Normally a fibre site net/NAME is a separate node from the ground station gs/NAME. With `hybrid`, both names mean
    # the same node.

    delay_ns: IntArray
    hybrid: bool = False


class RoutingNodes:
    """Numbers the nodes of the routing graph, and turns links into directed edges with delays and rates.

    Satellites are numbered first, then ground stations gs/NAME, then any separate fibre sites net/NAME.

    An edge's delay is its propagation time plus `processing_ns`. A ground link adds the station's access delay. An
    inter-satellite link adds `isl_delay_ns`, and `isl_wait_ns`, the time spent queueing behind background traffic.
    """

    # An edge's delay is the minimum time to cross it. Routes minimise the sum of these delays, so no message is faster
    # than its route's delay. Random jitter is added per message on delivery (`delivery.channel.RouteJitter`,
    # `delivery.queued_links`).
    # If link rates differ between satellites, `isl_wait_ns` has an entry per satellite, and a link uses the longer wait
    # of its two ends.

    def __init__(
        self,
        satellites: Sequence[str],
        stations: Sequence[GroundStation],
        *,
        ground_relay: bool = False,
        fibre: Fibre | None = None,
        processing_ns: int = 0,
        isl_wait_ns: int | IntArray = 0,
        isl_delay_ns: int = 0,
    ) -> None:
        self._processing_ns = processing_ns
        self._isl_wait_ns, self._isl_delay_ns = isl_wait_ns, isl_delay_ns
        self._access_ns = _nanoseconds([station.access_delay_ms for station in stations])
        self._jitter_ns = _nanoseconds([station.access_jitter_ms for station in stations])
        names = [station.name for station in stations]
        hybrid = fibre is not None and fibre.hybrid
        sites = names if fibre is not None and not hybrid else ()
        places = [f"gs/{name}" for name in names] + [f"net/{name}" for name in sites]
        relays = np.arange(len(places)) < len(names) * (ground_relay or hybrid)
        fibre_only = np.array([station.fibre_only for station in stations], dtype=np.bool_)
        relays[: len(names)] &= ~fibre_only
        self.names = Endpoints(satellites, places, places)
        self._satellites = len(satellites)
        self._stations = len(stations)
        self._send: IntArray = len(satellites) + np.arange(len(places))
        self._receive: IntArray = np.where(relays, self._send, self._send + len(places))
        self._hybrid = hybrid
        self._fibre = np.empty((0, 2), dtype=np.int64)
        self._fibre_ns = np.empty(0, dtype=np.int64)
        self._direct: BoolArray = np.empty(0, dtype=np.bool_)
        if fibre is not None:
            ends = np.argwhere((fibre.delay_ns != UNREACHABLE) & ~np.eye(len(stations), dtype=np.bool_))
            self._fibre_ns = fibre.delay_ns[ends[:, 0], ends[:, 1]]
            self._fibre = ends + len(sites)
            self._direct = fibre_only[ends[:, 0]] & fibre_only[ends[:, 1]]
        self._within_site_ns: dict[str, int] = {}
        if fibre is not None and sites:
            inside = np.diag(fibre.delay_ns).tolist()
            self._within_site_ns = dict(zip(places[len(stations) :], inside, strict=True))

    def __len__(self) -> int:
        return len(self.names)

    @property
    def fibres(self) -> int:
        return len(self._fibre)

    def senders(self, endpoints: Sequence[str]) -> IntArray:
        """Return the graph node from which each of `endpoints` sends. Raises ValueError for an unknown name."""
        nodes = [self._node(name) for name in endpoints]
        for name, node in zip(endpoints, nodes, strict=True):
            if node is None:
                raise ValueError(f"{name!r} is not an endpoint of this network")
        return np.array(nodes, dtype=np.int64)

    def _node(self, endpoint: str) -> int | None:
        """Return the sending node of `endpoint`, or None if it is not in the network."""
        if self._hybrid and endpoint.startswith("net/"):
            endpoint = f"gs/{endpoint.removeprefix('net/')}"
        return self.names.find(endpoint)

    def receivers(self, senders: IntArray) -> IntArray:
        """Return each endpoint's receiving node: that of `senders`, except at ground sites that do not relay."""
        place = np.maximum(senders - self._satellites, 0)
        on_ground = senders >= self._satellites
        return np.where(on_ground, self._receive[place], senders) if len(self._receive) else senders

    def edges(self, links: Links) -> tuple[IntArray, IntArray]:
        """Turn `links` into directed edges, and return two arrays: the start node and the end node of each edge.

        The order is: inter-satellite links in one direction, the same links reversed, uplinks, downlinks, fibre.
        """
        (one, other), (station, satellite), (begin, end) = links.isl.T, links.gsl.T, self._fibre.T
        return (
            np.concatenate((one, other, self._send[station], satellite, self._send[begin])),
            np.concatenate((other, one, satellite, self._receive[station], self._receive[end])),
        )

    def delays_ns(self, links: Links) -> IntArray:
        """Return the minimum delay of each directed edge, in the order of `edges`.

        Propagation, access and processing delays are each rounded to whole nanoseconds before they are added.
        """
        isl = propagation_ns(links.isl_km) + self._isl_delay_ns + self._isl_waits_ns(links)
        gsl = propagation_ns(links.gsl_km) + self._access_ns[links.gsl[:, 0]]
        delays_ns: IntArray = np.concatenate((isl, isl, gsl, gsl, self._fibre_ns)) + self._processing_ns
        return delays_ns

    def direct(self, links: Links) -> BoolArray | None:
        """Mark the edges that routes must take whatever their delay: the fibres between two sites with `fibre_only`.

        Returns None if there are none.
        """
        if not self._direct.any():
            return None
        return np.concatenate((np.zeros(2 * (len(links.isl) + len(links.gsl)), dtype=np.bool_), self._direct))

    def waits_ns(self, links: Links) -> IntArray | None:
        """Return each edge's queueing behind background traffic, or None if there is no such traffic."""
        if not np.any(self._isl_wait_ns):
            return None
        isl, others = self._isl_waits_ns(links), np.zeros(2 * len(links.gsl) + self.fibres, dtype=np.int64)
        return np.concatenate((isl, isl, others))

    def _isl_waits_ns(self, links: Links) -> IntArray:
        return np.asarray(np.maximum(*np.broadcast_to(self._isl_wait_ns, self._satellites)[links.isl].T))

    def jitter_ns(self, links: Links) -> IntArray | None:
        """Return each edge's mean jitter, in the order of `edges`, or None if no station has jitter."""
        if not self._jitter_ns.any():
            return None
        isl, gsl = np.zeros(2 * len(links.isl), dtype=np.int64), self._jitter_ns[links.gsl[:, 0]]
        return np.concatenate((isl, gsl, gsl, np.zeros_like(self._fibre_ns)))

    def ns_per_byte(self, links: Links, rates: LinkRates) -> FloatArray:
        """Return each edge's transmission time per byte, in the order of `edges`."""
        isl = NS_PER_BYTE_AT_1_GBPS / np.minimum(*np.broadcast_to(rates.isl_gbps, self._satellites)[links.isl].T)
        up, down = (
            NS_PER_BYTE_AT_1_MBPS / np.broadcast_to(mbps, self._stations)[links.gsl[:, 0]]
            for mbps in (rates.gsl_up_mbps, rates.gsl_down_mbps)
        )
        fibre = np.full(self.fibres, NS_PER_BYTE_AT_1_GBPS / rates.terrestrial_gbps)
        return np.concatenate((isl, isl, up, down, fibre))

    def within_ns(self, endpoint: str) -> int:
        """Return the delay between two replicas at `endpoint`: the local one at a fibre site, and 0 elsewhere."""
        return self._within_site_ns.get(endpoint, 0)

    def down(self, endpoints: Iterable[str]) -> BoolArray:
        """Return a mask of the sending and receiving nodes of `endpoints`. Unknown names are ignored."""
        mask = np.zeros(len(self), dtype=np.bool_)
        known = np.array([node for name in endpoints if (node := self._node(name)) is not None], dtype=np.int64)
        mask[known] = mask[self.receivers(known)] = True
        return mask


def _nanoseconds(values_ms: Sequence[float]) -> IntArray:
    return np.rint(np.array(values_ms, dtype=np.float64) * MILLISECOND_NS).astype(np.int64)
