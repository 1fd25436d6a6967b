"""The drawn network: the places of a run on and above the Earth, and how long each link between them stood.

Nothing of it is stored with a run: it is built again from the scenario.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.delay_map import DelayMap
from quorbit.network.routes.mesh import LinkClass, Mesh, MeshSource
from quorbit.network.space.constants import SECOND_NS, propagation_ns
from quorbit.network.space.endpoints import Endpoints
from quorbit.network.space.ground import positions_itrs_km
from quorbit.world.build import World
from quorbit.world.plans import stations_of

MOST_LINKED: Final = 20_000
"""Greatest number of satellites whose links are drawn: more lines than that hide the Earth."""
MOST_CHOICES: Final = 1_000
"""Greatest number of times at which links are looked at; of a run in which they changed more often, evenly spread."""
LASER, RADIO, FIBRE = range(3)
"""Kinds of link as they are drawn."""
_KIND_OF: Final = np.array([LASER, LASER, LASER, RADIO, RADIO, FIBRE])
"""By `LinkClass`."""
assert len(_KIND_OF) == len(LinkClass)


class StandingLinks(NamedTuple):
    """Links without direction, one row for each time that one was set up; arrays are in the order of these times.

    `ends`      int64[links, 2], places, the smaller first
    `begin_ns`  int64[links]
    `end_ns`    int64[links], the end of the run for those that stood then
    `kind`      int64[links]: LASER, RADIO or FIBRE
    `extra_ns`  int64[links], the delay beyond what light takes from end to end; of fibre, all of it
    """

    ends: IntArray
    begin_ns: IntArray
    end_ns: IntArray
    kind: IntArray
    extra_ns: IntArray

    def rows_at(self, ends: IntArray, before_ns: IntArray) -> IntArray:
        """For each pair of places, int64[k, 2], the row of its last link that was set up before a time, int64[k]; -1
        for none."""
        ends, begin_ns = np.concatenate((self.ends, ends)), np.concatenate((self.begin_ns, before_ns))
        asked = np.arange(len(ends)) >= len(self.ends)
        order = np.lexsort((~asked, begin_ns, ends[:, 1], ends[:, 0]))
        # The last link before each question, if it is of the same pair.
        last = np.maximum.accumulate(np.where(asked[order], -1, np.arange(len(order))))
        found = np.where(last >= 0, order[last], -1)
        found[(ends[found] != ends[order]).any(axis=1)] = -1
        rows = np.empty(len(order), dtype=np.int64)
        rows[order] = found
        return rows[len(self.ends) :]


class DrawnNetwork:
    """The places and links of a world that is not a laboratory.

    `names`     endpoints: satellites first, then places on the ground
    `at`        int64[members], the place of each replica and, after them, of each client
    `relays`    bool[places], true for those that pass messages on
    `links`     None where there are too many to draw
    `every_s`   the time between two looks at the links; 0 if none of their changes is left out
    """

    def __init__(self, world: World, until_ns: int) -> None:
        plan = world.network.mesh()
        self._constellation = None if world.network.orbits is None else world.constellation
        flying = () if self._constellation is None else self._constellation.endpoints
        self.satellites = len(flying)
        # A place that does not relay has two nodes: one sends, one receives.
        ground = plan.node_names[self.satellites :]
        self.names = Endpoints(flying, tuple(dict.fromkeys(ground)))
        on_ground = np.array([self.names.index(name) for name in ground], dtype=np.int64)
        self._place_of: IntArray = np.concatenate((np.arange(self.satellites), on_ground))
        self.at: IntArray = self._place_of[plan.senders]
        stations = {station.name: station for station in stations_of(world.scenario)}
        places = [stations[name.partition("/")[2]] for name in self.names[self.satellites :]]
        self._ground_km = positions_itrs_km(places)
        self.every_s = 0.0
        self.relays: BoolArray = np.arange(len(self.names)) < self.satellites
        self.links = self._standing(plan, world.whole_plan, until_ns) if self.satellites <= MOST_LINKED else None

    def course(self, places: IntArray) -> Callable[[float], FloatArray]:
        """The Earth-fixed positions of some places, which ascend, at any time, float64[places, 3]; NaN for a satellite
        that has decayed. No others are moved."""
        satellites = places[places < self.satellites]
        ground_km = self._ground_km[places[len(satellites) :] - self.satellites]
        if self._constellation is None:
            return lambda at_s: ground_km
        all_of_them = len(satellites) == self.satellites
        flying = self._constellation if all_of_them else self._constellation.subset(satellites)
        return lambda at_s: np.concatenate((flying.positions_itrs_km(at_s), ground_km))

    def _standing(self, plan: MeshSource, delays: DelayMap, until_ns: int) -> StandingLinks:
        """Find from when to when each link stood, from the links at each time at which they can change."""
        moments: list[tuple[int, _Moment]] = []
        positions_km = self.course(np.arange(len(self.names)))
        choices_ns = [0, *sorted(at_ns for at_ns in delays.link_changes_ns(until_ns) if at_ns < until_ns)]
        if len(choices_ns) > MOST_CHOICES:
            every_ns = -(-until_ns // MOST_CHOICES)
            self.every_s = every_ns / SECOND_NS
            choices_ns = list({at_ns // every_ns: at_ns for at_ns in reversed(choices_ns)}.values())[::-1]
        for at_ns in choices_ns:
            moment = self._moment(plan.mesh(at_ns), positions_km(at_ns / SECOND_NS))
            if not moments or not np.array_equal(moment.code, moments[-1][1].code):
                moments.append((at_ns, moment))
        times_ns = np.array([*(at_ns for at_ns, _ in moments), until_ns])
        number = np.repeat(np.arange(len(moments)), [len(moment.code) for _, moment in moments])
        code, kind, extra_ns = (np.concatenate(column) for column in zip(*(each for _, each in moments), strict=True))
        order = np.lexsort((number, code))
        # A link that was there at the moment before as well is still the same one.
        first = np.flatnonzero((np.diff(code[order], prepend=-1) != 0) | (np.diff(number[order], prepend=-1) != 1))
        last = np.append(first[1:], len(order)) - 1
        rows = np.lexsort((code[order][first], number[order][first]))
        begin, end = order[first][rows], order[last][rows]
        ends = np.stack(np.divmod(code[begin], len(self.names)), axis=1)
        return StandingLinks(ends, times_ns[number[begin]], times_ns[number[end] + 1], kind[begin], extra_ns[begin])

    def _moment(self, mesh: Mesh, position_km: FloatArray) -> _Moment:
        tail, head = self._place_of[mesh.graph.tail], self._place_of[mesh.graph.head]
        self.relays |= np.isin(np.arange(len(self.names)), _passed(mesh, self._place_of))
        kind = _KIND_OF[mesh.link_class]
        length_km = np.sqrt(np.sum((position_km[tail] - position_km[head]) ** 2, axis=1))
        extra_ns = mesh.delay_ns - np.where(kind == FIBRE, 0, propagation_ns(length_km))
        code = np.minimum(tail, head) * len(self.names) + np.maximum(tail, head)
        # Both directions are one line; where they differ, the faster one counts.
        order = np.lexsort((extra_ns, code))
        order = order[np.diff(code[order], prepend=-1) > 0]
        return _Moment(code[order], kind[order], extra_ns[order])


class _Moment(NamedTuple):
    """The links at one time, int64[links] each; `code` is first place * number of places + second place, ascending."""

    code: IntArray
    kind: IntArray
    extra_ns: IntArray


def _passed(mesh: Mesh, place_of: IntArray) -> IntArray:
    """The places that have a node which links enter and leave."""
    return place_of[np.intersect1d(mesh.graph.tail, mesh.graph.head)]
