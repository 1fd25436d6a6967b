"""Recognise orbital planes from the mean elements of satellites, since element files do not name planes.

Satellites share a plane if their altitude, inclination and ascending node agree, within gaps that are small compared
with those between planes. A plane needs at least four satellites spread over a third of the orbit. This excludes a
recent launch that has not dispersed yet.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import pi, radians, tau
from typing import Final

import numpy as np
from sgp4.api import Satrec

from quorbit.network.arrays import NO_PLANE, FloatArray, IntArray
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM

# Greatest gaps between neighbours of one plane. Operators hold satellites closer; planes lie farther apart.
PLANE_GAP_KM: Final = 1.0
PLANE_GAP_RAD: Final = radians(0.1)
NODE_GAP_RAD: Final = radians(0.5)

NODE_SPREAD_RAD: Final = radians(2)
"""Largest deviation of a satellite's ascending node from its plane's mean. Without this limit, a shell whose planes are
closer than `NODE_GAP_RAD` would be taken for a single plane."""

LEAST_IN_PLANE: Final = 4
WIDEST_GAP_RAD: Final = radians(240)
"""Largest arc of the orbit without satellites that a recognised plane may have."""

SHELL_GAP_KM: Final = 5.0
"""Greatest difference in altitude between neighbouring planes of one shell; in inclination it is `PLANE_GAP_RAD`."""


@dataclass(frozen=True, eq=False)
class MeanElements:
    """The mean orbital elements of satellites at one time, as arrays with one entry per satellite.

    `phase_rad` is the angle along the orbit from the ascending node.
    """

    altitude_km: FloatArray
    inclination_rad: FloatArray
    node_rad: FloatArray
    phase_rad: FloatArray
    motion_rad_s: FloatArray

    @classmethod
    def of(cls, models: Sequence[Satrec]) -> MeanElements:
        """Read the mean elements of SGP4 `models`, which must have been propagated to the wanted time."""
        rows = [(model.am * model.radiusearthkm, model.im, model.Om, model.om + model.mm, model.nm) for model in models]
        axis_km, inclination_rad, node_rad, phase_rad, motion_rad_min = np.array(rows).T
        altitude_km = axis_km - EARTH_EQUATORIAL_RADIUS_KM
        return cls(altitude_km, inclination_rad, node_rad % tau, phase_rad % tau, motion_rad_min / 60)


@dataclass(frozen=True, eq=False)
class OrbitalPlanes:
    """The orbital planes recognised in one TLE or OMM file, and their grouping into shells.

    - `plane_of`: for each satellite, its plane, or `NO_PLANE`
    - `neighbours`: pairs of a satellite and the next satellite ahead in the same plane
    - `shell_of`: for each plane, its shell
    - `east_of`: for each plane, the next plane to the east in the same shell, or `NO_PLANE` if there is none less than
      180 degrees away
    """

    elements: MeanElements
    plane_of: IntArray
    neighbours: IntArray
    shell_of: IntArray
    east_of: IntArray


def recognise_planes(elements: MeanElements) -> OrbitalPlanes:
    """Group satellites with similar orbital `elements` into orbital planes, and group those planes into shells."""
    level = (elements.altitude_km / PLANE_GAP_KM, elements.inclination_rad / PLANE_GAP_RAD)
    circle = (np.cos(elements.node_rad) / NODE_GAP_RAD, np.sin(elements.node_rad) / NODE_GAP_RAD)
    group = _cluster_by_gaps(*level, *circle)
    order, ahead, gap_rad = _cyclic_order(group, elements.phase_rad)
    size = np.bincount(group)
    first = np.cumsum(size) - size
    whole = (size >= LEAST_IN_PLANE) & (np.maximum.reduceat(gap_rad, first) <= WIDEST_GAP_RAD)
    whole &= np.maximum.reduceat(_deviation_from_mean_rad(group, elements.node_rad)[order], first) <= NODE_SPREAD_RAD
    plane_of = np.where(whole, np.cumsum(whole) - 1, NO_PLANE)[group]
    one_of_each = order[first[whole]]
    shell_of = _cluster_by_gaps(elements.altitude_km[one_of_each] / SHELL_GAP_KM, level[1][one_of_each])
    return OrbitalPlanes(
        elements=elements,
        plane_of=plane_of,
        neighbours=np.column_stack((order, ahead))[whole[group[order]]],
        shell_of=shell_of,
        east_of=_next_east(shell_of, elements.node_rad[one_of_each]),
    )


def _deviation_from_mean_rad(group: IntArray, angle_rad: FloatArray) -> FloatArray:
    """Return each angle's absolute deviation from the circular mean of its `group`."""
    east, north = (np.bincount(group, weights=part) for part in (np.cos(angle_rad), np.sin(angle_rad)))
    return np.abs((angle_rad - np.arctan2(north, east)[group] + pi) % tau - pi)


def _next_east(shell_of: IntArray, node_rad: FloatArray) -> IntArray:
    """Return, for each orbital plane, the index of the next plane to the east in the same shell.

    `shell_of` has each plane's shell, and `node_rad` the angle of its ascending node. The result is `NO_PLANE` where
    the next plane is 180 degrees or more away.
    """
    # Such a gap is the seam of a Walker star, where satellites fly in opposite directions.
    order, following, step_rad = _cyclic_order(shell_of, node_rad)
    east_of = np.full(len(order), NO_PLANE)
    east_of[order] = np.where(step_rad < pi, following, NO_PLANE)
    return east_of


def _cyclic_order(group: IntArray, angle_rad: FloatArray) -> tuple[IntArray, IntArray, FloatArray]:
    """Sort items by their angle on a circle, separately for each group, and find each item's successor on its circle.

    Item i is in `group[i]` and has the angle `angle_rad[i]`. Returns three arrays: the sorted item indices, each one's
    successor, and the angle to that successor.
    """
    order = np.lexsort((angle_rad, group))
    size = np.bincount(group)
    last = np.cumsum(size) - 1
    following = np.roll(order, -1)
    following[last] = order[last - size + 1]
    step_rad = angle_rad[following] - angle_rad[order]
    step_rad[last] += tau
    return order, following, step_rad


def _cluster_by_gaps(*columns: FloatArray) -> IntArray:
    """Group items that have similar values, and return each item's cluster number, counted from 0.

    Each of `columns` has one value per item. A cluster is split wherever its sorted values in any column jump by more
    than 1. For example, the single column [0, 0.5, 3] gives [0, 0, 1].
    """
    group, count = np.zeros(len(columns[0]), dtype=np.int64), 0
    while (found := 1 + int(group.max(initial=-1))) > count:
        count = found
        for column in columns:
            order = np.lexsort((column, group))
            cut = (np.diff(group[order]) > 0) | (np.diff(column[order]) > 1)
            group[order] = np.concatenate(([0], np.cumsum(cut)))
    return group
