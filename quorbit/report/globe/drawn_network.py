"""The network as the globe draws it: the positions of endpoints, and the lifetime of each link.

A run stores neither, so both are rebuilt from the scenario.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.arrays import SECOND_NS, BoolArray, FloatArray, IntArray
from quorbit.network.delay_map import DelayMap
from quorbit.network.routes.mesh import LinkClass, Mesh, MeshSource
from quorbit.network.space.constants import propagation_ns
from quorbit.network.space.endpoint_names import Endpoints
from quorbit.network.space.ground import positions_itrs_km
from quorbit.scenario.merge.run_length import joins_flight
from quorbit.world.build import World
from quorbit.world.network_objects import stations_of

MOST_LINKED: Final = 20_000
"""Maximum number of satellites for which links are drawn; more lines would hide the Earth."""
MOST_ON_FIBRE: Final = 1_000
"""The same for hosts on fibre, each pair of which has a link."""
MOST_CHOICES: Final = 1_000
"""Maximum number of times at which the links are sampled. More frequent changes are sampled at even intervals."""
LASER, RADIO, FIBRE = range(3)
"""Kinds of link as they are drawn."""
_KIND_OF: Final = np.array([LASER, LASER, LASER, RADIO, RADIO, FIBRE])
"""The drawn kind of link for each `LinkClass`."""
assert len(_KIND_OF) == len(LinkClass)


class LinkLifetimes(NamedTuple):
    """A table of when each undirected link was up, sorted by start time.

    Each array has one row per period in which a link was up, so a link may appear several times.
    """

    ends: IntArray
    """The link's two endpoint indices, the smaller first."""
    begin_ns: IntArray
    end_ns: IntArray
    """The time at which the link went down, or the end of the run if it was still up."""
    kind: IntArray
    """LASER, RADIO or FIBRE."""
    extra_ns: IntArray
    """The delay beyond straight-line propagation; for fibre, the whole delay."""

    def rows_at(self, ends: IntArray, before_ns: IntArray) -> IntArray:
        """For each pair of endpoints in `ends`, return the row in this table of the most recent link between them.

        Only links that came up before the pair's time in `before_ns` count. A pair without such a link gets -1.
        """
        ends, begin_ns = np.concatenate((self.ends, ends)), np.concatenate((self.begin_ns, before_ns))
        asked = np.arange(len(ends)) >= len(self.ends)
        order = np.lexsort((~asked, begin_ns, ends[:, 1], ends[:, 0]))
        # In sorted order, take the last link before each query, provided that it joins the same pair.
        last = np.maximum.accumulate(np.where(asked[order], -1, np.arange(len(order))))
        found = np.where(last >= 0, order[last], -1)
        found[(ends[found] != ends[order]).any(axis=1)] = -1
        rows = np.empty(len(order), dtype=np.int64)
        rows[order] = found
        return rows[len(self.ends) :]


class DrawnNetwork:
    """The endpoints and links that the globe draws. The network must have positions, not just delays."""

    # `names` lists the endpoints, satellites first. `at` has the endpoint index of each replica, then of each client.
    # `relays` is True for each endpoint that forwards messages. `links` is None if there are too many links to draw.
    # `every_s` is the interval at which links were sampled, or 0 if every change is included.
    def __init__(self, world: World, until_ns: int) -> None:
        source = world.network.mesh()
        self._constellation = None if world.network.orbits is None else world.constellation
        flying = () if self._constellation is None else self._constellation.endpoints
        self.satellites = len(flying)
        # An endpoint that does not relay has two graph nodes, one for sending and one for receiving.
        ground = source.node_names[self.satellites :]
        self.names = Endpoints(flying, tuple(dict.fromkeys(ground)))
        on_ground = np.array([self.names.index(name) for name in ground], dtype=np.int64)
        self._place_of: IntArray = np.concatenate((np.arange(self.satellites), on_ground))
        self.at: IntArray = self._place_of[source.senders]
        stations = {station.name: station for station in stations_of(world.scenario)}
        places = [stations[name.partition("/")[2]] for name in self.names[self.satellites :]]
        self._ground_km = positions_itrs_km(places)
        self.every_s = 0.0
        self._delays, self._changes_ns = world.all_delays, [0]
        self._update_s = world.scenario.network.update_interval_s
        self._flown_s = world.scenario.flown_s if joins_flight(world.scenario) else 0.0
        self.relays: BoolArray = np.arange(len(self.names)) < self.satellites
        too_many = len(self.names) > MOST_ON_FIBRE if self._constellation is None else self.satellites > MOST_LINKED
        self.links = None if too_many else self._link_lifetimes(source, world.all_delays, until_ns)

    def position_function(self, places: IntArray) -> Callable[[float], FloatArray]:
        """Return a function that computes where some endpoints are at a given time in seconds.

        `places` holds the endpoints' indices in ascending order. The function returns an Earth-fixed (x, y, z) in km
        for each endpoint, or NaN for a satellite that has re-entered.
        """
        # Only the orbits of these endpoints are propagated.
        satellites = places[places < self.satellites]
        ground_km = self._ground_km[places[len(satellites) :] - self.satellites]
        if self._constellation is None:
            return lambda at_s: ground_km
        all_of_them = len(satellites) == self.satellites
        flying = self._constellation if all_of_them else self._constellation.subset(satellites)
        return lambda at_s: np.concatenate((flying.positions_itrs_km(at_s), ground_km))

    def updated_s(self, at_ns: IntArray) -> FloatArray:
        """Return when the simulator last updated the delays before each time: regularly, or as links were chosen."""
        changed_ns = np.array(self._changes_ns)[np.searchsorted(self._changes_ns, at_ns, side="right") - 1]
        at_s = at_ns / SECOND_NS
        regular_s = np.maximum(0.0, at_s - (at_s + self._flown_s) % self._update_s)
        # At some of those times, no link was being acquired. Finding out is slow, so ask only where it matters.
        later = changed_ns / SECOND_NS > regular_s
        changed_ns[later] = [self._delays.same_links_ns(each) for each in changed_ns[later].tolist()]
        updated_s: FloatArray = np.maximum(changed_ns / SECOND_NS, regular_s)
        return updated_s

    def _link_lifetimes(self, source: MeshSource, delays: DelayMap, until_ns: int) -> LinkLifetimes:
        """Find when each link is up until `until_ns`, by sampling the network whenever its links may change."""
        moments: list[tuple[int, _LinkSnapshot]] = []
        positions_km = self.position_function(np.arange(len(self.names)))
        choices_ns = [0, *sorted(at_ns for at_ns in delays.link_changes_ns(until_ns) if at_ns < until_ns)]
        self._changes_ns = choices_ns
        if len(choices_ns) > MOST_CHOICES:
            every_ns = -(-until_ns // MOST_CHOICES)
            self.every_s = every_ns / SECOND_NS
            choices_ns = list({at_ns // every_ns: at_ns for at_ns in reversed(choices_ns)}.values())[::-1]
        for at_ns in choices_ns:
            moment = self._moment(source.mesh(at_ns), positions_km(at_ns / SECOND_NS))
            if not moments or not np.array_equal(moment.code, moments[-1][1].code):
                moments.append((at_ns, moment))
        times_ns = np.array([*(at_ns for at_ns, _ in moments), until_ns])
        number = np.repeat(np.arange(len(moments)), [len(moment.code) for _, moment in moments])
        code, kind, extra_ns = (np.concatenate(column) for column in zip(*(each for _, each in moments), strict=True))
        order = np.lexsort((number, code))
        # A link that is present in consecutive samples is one link.
        first = np.flatnonzero((np.diff(code[order], prepend=-1) != 0) | (np.diff(number[order], prepend=-1) != 1))
        last = np.append(first, len(order))[1:] - 1
        rows = np.lexsort((code[order][first], number[order][first]))
        begin, end = order[first][rows], order[last][rows]
        ends = np.stack(np.divmod(code[begin], len(self.names)), axis=1)
        return LinkLifetimes(ends, times_ns[number[begin]], times_ns[number[end] + 1], kind[begin], extra_ns[begin])

    def _moment(self, mesh: Mesh, position_km: FloatArray) -> _LinkSnapshot:
        tail, head = self._place_of[mesh.graph.tail], self._place_of[mesh.graph.head]
        self.relays |= np.isin(np.arange(len(self.names)), _relaying_endpoints(mesh, self._place_of))
        kind = _KIND_OF[mesh.link_class]
        length_km = np.sqrt(np.sum((position_km[tail] - position_km[head]) ** 2, axis=1))
        extra_ns = mesh.delay_ns - np.where(kind == FIBRE, 0, propagation_ns(length_km))
        code = np.minimum(tail, head) * len(self.names) + np.maximum(tail, head)
        # Both directions are drawn as one line, with the smaller of their delays.
        order = np.lexsort((extra_ns, code))
        order = order[np.diff(code[order], prepend=-1) > 0]
        return _LinkSnapshot(code[order], kind[order], extra_ns[order])


class _LinkSnapshot(NamedTuple):
    """The links that exist at one moment, as integer arrays with one element per link."""

    # The arrays are sorted by `code`, which encodes a link's two endpoint indices as first * endpoint count + second.
    code: IntArray
    kind: IntArray
    extra_ns: IntArray


def _relaying_endpoints(mesh: Mesh, place_of: IntArray) -> IntArray:
    """Return the indices of the endpoints that can forward messages, because they have incoming and outgoing links.

    `place_of` maps each node of the routing graph `mesh` to its endpoint index.
    """
    return place_of[np.intersect1d(mesh.graph.tail, mesh.graph.head)]
