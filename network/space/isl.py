"""Inter-satellite link policies: which pairs of satellites have lasers for each other.

A policy names pairs; whether a pair is linked at a given time is for the limits: its length, and how deep
its line of sight dips into the atmosphere.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal

import numpy as np

from quorbit.network.arrays import NO_PLANE, BoolArray, FloatArray, IntArray, dots
from quorbit.network.pair_files import read_pair_rows
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM
from quorbit.network.space.strides import Strides
from quorbit.network.space.walker import WalkerShell

if TYPE_CHECKING:
    from scipy.spatial import cKDTree

    from quorbit.network.space.constellation import Constellation  # brings skyfield; a scenario is read without it


STRIDES: Final = "strides"
NO_PAIRS: Final[IntArray] = np.empty((0, 2), dtype=np.int64)


@dataclass(frozen=True)
class IslPolicy:
    """Rule by which satellites of a shell are linked with each other, and with other shells.

    `kind` is a name from `ISL_RULES`, or `pairs` for those of `pairs_file`. Under `plus_grid` a satellite's neighbour
    in an adjacent plane is `cross_plane_shift` places on. From the last plane of a delta to the first it is `phasing`
    places more, which continues the same pattern; with `seam` "open" those two planes are not adjacent. In a star they
    fly in opposite directions. Under `nearest` a link exists if either end picked it, so that a popular satellite may
    hold more. Under `planes`, for element sets, see `plane_links`.

    `in_plane_stride`, `cross_plane_strides` and `altitude_strides` are for `strides`: see `Strides`.

    `polar_cutoff_deg` turns cross-plane links off while either end is beyond that geocentric latitude, north
    or south. `links_to` names shells: each satellite is linked to the nearest one there within the limits.
    """

    kind: str = "plus_grid"
    in_plane_stride: int = 1
    cross_plane_strides: tuple[int, ...] = (1,)
    altitude_strides: tuple[int, ...] = ()
    cross_plane_shift: int = 0
    seam: Literal["closed", "open"] = "closed"
    isl_per_satellite: int = 4
    polar_cutoff_deg: float | None = None
    links_to: tuple[str, ...] = ()
    pairs_file: Path | None = None

    def __post_init__(self) -> None:
        if self.isl_per_satellite < 1:
            raise ValueError(f"isl_per_satellite = {self.isl_per_satellite} must be at least 1")
        if (self.kind == "pairs") != (self.pairs_file is not None):
            raise ValueError("a file of pairs belongs to the policy 'pairs' and to no other")

    @property
    def strides(self) -> bool:
        """True if partners follow from strides over planes."""
        return self.kind == STRIDES

    @property
    def searches(self) -> bool:
        """True if each satellite looks for its nearest ones, again and again."""
        return self.kind in ISL_RULES and ISL_RULES[self.kind].nearest

    @property
    def recognises(self) -> bool:
        """True if links follow the planes that are recognised in element sets."""
        return self.kind in ISL_RULES and ISL_RULES[self.kind].recognises


@dataclass(frozen=True)
class IslLimits:
    """The limits of a link between two satellites: not too long, and not through the air or the Earth."""

    max_range_km: float = inf
    grazing_altitude_km: float = 80.0

    def allow(self, one_km: FloatArray, other_km: FloatArray) -> BoolArray:
        """True for each pair of ends, float64[n, 3] in one frame, that can be linked, bool[n]; false where a position
        is NaN."""
        lengths = lengths_km(one_km, other_km)
        lowest_km = EARTH_EQUATORIAL_RADIUS_KM + self.grazing_altitude_km
        allowed: BoolArray = (lengths <= self.max_range_km) & (closest_approach_km(one_km, other_km) >= lowest_km)
        return allowed

    def widest_rad(self, one_km: FloatArray, other_km: FloatArray) -> FloatArray:
        """The widest angle at the Earth's centre between satellites that can be linked, float64[n], by their distances
        from it."""
        lowest_km = EARTH_EQUATORIAL_RADIUS_KM + self.grazing_altitude_km
        horizon_rad = sum(np.arccos(np.minimum(lowest_km / km, 1.0)) for km in (one_km, other_km))
        cosine = (one_km**2 + other_km**2 - self.max_range_km**2) / (2 * one_km * other_km)
        return np.minimum(horizon_rad, np.arccos(np.clip(cosine, -1.0, 1.0)))


def lengths_km(one_km: FloatArray, other_km: FloatArray) -> FloatArray:
    """Distances between positions in one frame, float64[n] for float64[n, 3]."""
    apart = one_km - other_km
    return np.asarray(np.sqrt(apart[:, 0] ** 2 + apart[:, 1] ** 2 + apart[:, 2] ** 2))


def closest_approach_km(one_km: FloatArray, other_km: FloatArray) -> FloatArray:
    """The least distance from the Earth's centre to the straight line between two positions, float64[n]."""
    along = other_km - one_km
    share = np.clip(-dots(one_km, along) / np.maximum(dots(along, along), 1e-12), 0.0, 1.0)
    closest_km = one_km + share[:, None] * along
    return np.sqrt(dots(closest_km, closest_km))


def standing_pairs(constellation: Constellation, shell: int, policy: IslPolicy) -> IntArray:
    """The pairs of satellite indices that a policy names once and for all, int64[k, 2]; none for `nearest`, for
    `planes` those within a plane.

    Raises ValueError if the shell cannot have the policy, or for mistakes in a file of pairs.
    """
    definition = constellation.shells[shell]
    if policy.kind == "pairs" and policy.pairs_file is not None:
        return read_pairs(policy.pairs_file, constellation, shell)
    rule, planes = ISL_RULES[policy.kind], constellation.planes[shell]
    first = int(constellation.satellites_of(definition.name)[0])
    if rule.recognises:
        if planes is None:
            raise ValueError(
                f"shell {definition.name}: {policy.kind} is for element sets; a Walker shell has plus_grid"
            )
        return unique_pairs(first + planes.neighbours)
    if rule.standing is None:
        return NO_PAIRS
    if not isinstance(definition, WalkerShell):
        raise ValueError(f"shell {definition.name}: {policy.kind} needs the planes of a Walker shell")
    return unique_pairs(first + rule.standing(definition, policy))


def unique_pairs(pairs: IntArray) -> IntArray:
    """Pairs in ascending order, the smaller index first, each once, none of a satellite with itself."""
    apart = pairs[pairs[:, 0] != pairs[:, 1]]
    # As one number each: numpy takes far longer to sort rows.
    count = 1 + int(apart.max(initial=0))
    number = np.sort(np.minimum(apart[:, 0], apart[:, 1]) * count + np.maximum(apart[:, 0], apart[:, 1]))
    first = np.ones(len(number), dtype=np.bool_)
    np.not_equal(number[1:], number[:-1], out=first[1:])
    return np.column_stack(np.divmod(number[first], count))


def _grid_pairs(shell: WalkerShell, policy: IslPolicy) -> IntArray:
    return np.concatenate((_ring_pairs(shell, policy), _cross_plane_pairs(shell, policy)))


def _strided_pairs(shell: WalkerShell, policy: IslPolicy) -> IntArray:
    return strides_of(shell, policy).standing()


def strides_of(shell: WalkerShell, policy: IslPolicy) -> Strides:
    """The strides by which a policy links the satellites of a shell."""
    return Strides(shell, policy.in_plane_stride, policy.cross_plane_strides, policy.altitude_strides, policy.links_to)


def _ring_pairs(shell: WalkerShell, _: IslPolicy) -> IntArray:
    plane, index = np.divmod(np.arange(shell.count), shell.satellites_per_plane)
    following = plane * shell.satellites_per_plane + (index + 1) % shell.satellites_per_plane
    return np.column_stack((np.arange(shell.count), following))


def _cross_plane_pairs(shell: WalkerShell, policy: IslPolicy) -> IntArray:
    if shell.planes == 1:
        return NO_PAIRS
    plane, index = np.divmod(np.arange(shell.count), shell.satellites_per_plane)
    level, plane = np.divmod(plane, shell.planes)
    last = plane == shell.planes - 1
    # Once round a delta, phasing adds up to F places: leaving them out would skew the grid at its seam alone.
    gained = last * (shell.phasing if shell.pattern == "walker_delta" else 0)
    abreast = (index + policy.cross_plane_shift + gained) % shell.satellites_per_plane
    following = level * shell.planes + (plane + 1) % shell.planes
    pairs = np.column_stack((np.arange(shell.count), following * shell.satellites_per_plane + abreast))
    # With two planes the way round is the way back: the one adjacent pair is linked once.
    closed = policy.seam == "closed" and shell.planes > 2 and shell.plane_spacing_deg is None
    return pairs if closed else pairs[~last]


@dataclass(frozen=True)
class IslRule:
    """A pattern in which the satellites of a shell are linked, as scenarios name it (see `network.menu`)."""

    name: str
    does: str
    """A clause for the reference: the links it makes."""
    standing: Callable[[WalkerShell, IslPolicy], IntArray] | None = None
    """The pairs of a shell's satellites that are linked for good, int64[k, 2], by their place in the shell. Only a
    shell with planes has such pairs."""
    nearest: bool = False
    """True if each satellite looks for its nearest ones, again and again."""
    recognises: bool = False
    """True if it is for element sets alone, whose planes have to be recognised."""


ISL_RULES: dict[str, IslRule] = {
    rule.name: rule
    for rule in (
        IslRule("plus_grid", "both neighbours in the plane, and one in each adjacent plane", _grid_pairs),
        IslRule(
            STRIDES,
            "two in the plane, `in_plane_stride` places ahead and behind, and two that leave it: satellite after"
            " satellite these reach another of the `cross_plane_strides`, then of the `altitude_strides`, and then the"
            " shells in `links_to`",
            _strided_pairs,
        ),
        IslRule("ring", "both neighbours in the plane", _ring_pairs),
        IslRule(
            "planes",
            "both neighbours in the plane, one in each next plane that is kept for as long as they see each other, and"
            " three from each plane to other shells; satellites in no plane have one; nearest where a file has no"
            " planes",
            recognises=True,
        ),
        IslRule("nearest", "the `isl_per_satellite` nearest within the limits", nearest=True),
        IslRule("none", "no links within the shell"),
    )
}


def crosses_planes(constellation: Constellation, pairs: IntArray) -> BoolArray:
    """True for each pair that joins two planes of one shell, bool[k]."""
    one, other = pairs[:, 0], pairs[:, 1]
    return np.asarray(
        (constellation.shell_of[one] == constellation.shell_of[other])
        & (constellation.plane_of[one] != constellation.plane_of[other])
    )


def within_plane(constellation: Constellation, pairs: IntArray) -> BoolArray:
    """True for each pair that stays within one plane, bool[k]."""
    one, other = pairs[:, 0], pairs[:, 1]
    same_shell = constellation.shell_of[one] == constellation.shell_of[other]
    plane = constellation.plane_of[one]
    return np.asarray(same_shell & (plane != NO_PLANE) & (plane == constellation.plane_of[other]))


def among(pairs: IntArray, others: IntArray) -> BoolArray:
    """True for each pair that is among others, bool[k]; both as `unique_pairs` gives them."""
    if not len(others):
        return np.zeros(len(pairs), dtype=np.bool_)
    count = 1 + max(int(pairs.max(initial=0)), int(others.max()))
    asked, known = (each[:, 0] * count + each[:, 1] for each in (pairs, others))
    place = np.searchsorted(known, asked)
    return np.asarray(known[np.minimum(place, len(known) - 1)] == asked)


def nearest_pairs(position_km: FloatArray, here: IntArray, there: IntArray, count: int, limits: IslLimits) -> IntArray:
    """Each satellite of `here` with its `count` nearest in `there` that the limits allow, int64[k, 2].

    Of equal distances the lower index counts. A k-d tree is asked for twice as many candidates until each satellite has
    its `count`, or there are no more.
    """
    here, there = (side[~np.isnan(position_km[side]).any(axis=1)] for side in (here, there))
    if not len(here) or not len(there):
        return NO_PAIRS
    from scipy.spatial import cKDTree  # a third of a second to load, and few policies ask for it

    tree = cKDTree(position_km[there])
    wanted, found, asked = here, [], min(2 * count + 2, len(there))
    while len(wanted):
        row, candidate, exhausted = _candidates(tree, position_km, wanted, there, asked, limits)
        rank = np.arange(len(row)) - np.searchsorted(row, row)
        settled = exhausted | (np.bincount(row, minlength=len(wanted)) >= count)
        found.append(candidate[(rank < count) & settled[row]])
        wanted, asked = wanted[~settled], min(2 * asked, len(there))
    return np.concatenate(found)


def _candidates(
    tree: cKDTree, position_km: FloatArray, here: IntArray, there: IntArray, asked: int, limits: IslLimits
) -> tuple[IntArray, IntArray, BoolArray]:
    """Allowed pairs among the `asked` nearest, nearest first: rows of `here`, pairs, and whether each row has no
    more."""
    reach_km = limits.max_range_km * (1 + 1e-9)  # the tree's bound is exclusive
    answer = tree.query(position_km[here], k=np.arange(1, asked + 1), distance_upper_bound=reach_km)
    distance, choice = np.asarray(answer[0]), np.asarray(answer[1])
    row, column = np.nonzero(np.isfinite(distance))
    pair = np.column_stack((here[row], there[choice[row, column]]))
    usable = limits.allow(position_km[pair[:, 0]], position_km[pair[:, 1]]) & (pair[:, 0] != pair[:, 1])
    row, column, pair = row[usable], column[usable], pair[usable]
    order = np.lexsort((pair[:, 1], distance[row, column], row))
    exhausted = np.isinf(distance[:, -1]) | (asked == len(there))
    return row[order], pair[order], exhausted


def read_pairs(file: Path, constellation: Constellation, shell: int) -> IntArray:
    """Pairs from a file with two endpoints, or two indices of the shell's satellites, per line.

    `read_pair_rows` says how they may be written. An index counts in plane-major order, in element sets in file order;
    links of satellites that were left out are left out too. Raises ValueError with the first mistakes, each naming file
    and line.
    """
    own = constellation.satellites_of(constellation.shells[shell].name)
    walker = isinstance(constellation.shells[shell], WalkerShell)
    # In a file of pairs a satellite may go by its place: in element sets that in their file, gaps included.
    indices = range(len(own)) if walker else constellation.index_in_plane[own].tolist()
    number_at = {str(index): int(number) for index, number in zip(indices, own, strict=True)}
    mistakes, pairs = [], []
    rows = read_pair_rows(file).rows
    if not rows:
        raise ValueError(f'{file}: names no satellites; a shell without links has isl = "none"')
    for line, names in rows:
        if len(names) != 2 or names[0] == names[1]:
            mistakes.append(f"{file}:{line}: {','.join(names)!r} must be two different satellites")
            continue
        numbers = [number_at.get(name, constellation.endpoints.find(name)) for name in names]
        strange = [name for name, number in zip(names, numbers, strict=True) if number is None]
        unknown = [name for name in strange if name not in constellation.left_out[shell]]
        if unknown:
            mistakes.append(f"{file}:{line}: {unknown[0]!r} must be a satellite's endpoint or its index")
        elif not strange:
            pairs.append(numbers)
    if mistakes and not pairs:  # no file of pairs, so what is in it is not shown
        raise ValueError(f"{file}: no line of it names two satellites of this shell")
    if mistakes:
        rest = [f"and {len(mistakes) - 5} more like these"] if len(mistakes) > 5 else []
        raise ValueError("\n".join(mistakes[:5] + rest))
    return unique_pairs(np.array(pairs, dtype=np.int64).reshape(-1, 2))
