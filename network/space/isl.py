"""Inter-satellite link (ISL) policies: which pairs of satellites are linked.

A policy proposes pairs. `IslLimits` decides whether a pair is linked at a given time, from its length and from how deep
its line of sight dips into the atmosphere.
"""

from collections.abc import Callable
from copy import replace
from dataclasses import dataclass
from math import inf
from pathlib import Path
from typing import Final, Literal

import numpy as np
lazy from scipy.spatial import cKDTree

from quorbit.network.arrays import NO_PLANE, SAMPLES_PER_ARRAY, BoolArray, FloatArray, IntArray, dots
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM
from quorbit.network.space.endpoint_names import pad_satellite
from quorbit.network.space.strides import Strides
from quorbit.network.space.terminals import grant_terminals
from quorbit.network.space.walker import WalkerShell
from quorbit.network.tables.pair_files import NAME_THE_COLUMNS, read_pair_rows
lazy from quorbit.network.space.constellation import Constellation

STRIDES: Final = "strides"
BRICK_WALL_TERMINALS: Final = 3
_FIRST_FREE, _FREE_EVERY = 2, 5
"""The planes or rows of a brick wall that link to other shells. The first two are needed to connect the shell."""
NO_PAIRS: Final[IntArray] = np.empty((0, 2), dtype=np.int64)


@dataclass(frozen=True)
class IslPolicy:
    """The rule by which the satellites of a shell are linked with each other, and with other shells."""

    kind: str = "plus_grid"
    """A name from `ISL_RULES`, or `pairs` to read the links from `pairs_file`. The kind `planes` is for element sets,
    and is described in the module `plane_links`."""
    in_plane_stride: int = 1
    """For the kind `strides`, this field and the next two are the offsets to a satellite's partners (see `Strides`)."""
    cross_plane_strides: tuple[int, ...] = (1,)
    altitude_strides: tuple[int, ...] = ()
    cross_plane_shift: int = 0
    """For the kind `plus_grid`, how many positions ahead a satellite's partner in the next plane is. From the last
    plane of a Walker delta to the first, the shell's `phasing` is added, which continues the pattern."""
    seam: Literal["closed", "open"] = "closed"
    """If "open", the last and the first plane are not linked. In a Walker star, they fly in opposite directions."""
    isl_per_satellite: int = 4
    """For the kind `nearest`, how many neighbours each satellite picks. A link exists if either end picked it, so a
    satellite may have more links."""
    polar_cutoff_deg: float | None = None
    """Links between planes are off while either end is beyond this geocentric latitude, north or south."""
    links_to: tuple[str, ...] = ()
    """The names of other shells. Each satellite is linked to the nearest reachable satellite in each."""
    pairs_file: Path | None = None

    def __post_init__(self) -> None:
        if self.isl_per_satellite < 1:
            raise ValueError(f"isl_per_satellite = {self.isl_per_satellite} must be at least 1")
        if (self.kind == "pairs") != (self.pairs_file is not None):
            raise ValueError("a file of pairs belongs to the policy 'pairs' and to no other")

    @property
    def strides(self) -> bool:
        """True if each satellite links to partners a fixed number of positions or planes away."""
        return self.kind == STRIDES

    @property
    def searches(self) -> bool:
        """True if each satellite picks its nearest neighbours again at every topology update."""
        return self.kind in ISL_RULES and ISL_RULES[self.kind].nearest

    @property
    def recognises(self) -> bool:
        """True if links follow orbital planes that must first be detected in a file of element sets (TLE or OMM)."""
        return self.kind in ISL_RULES and ISL_RULES[self.kind].recognises


@dataclass(frozen=True)
class IslLimits:
    """Geometric limits of an inter-satellite link: its maximum range, and the minimum altitude of its line of sight."""

    max_range_km: float = inf
    grazing_altitude_km: float = 80.0

    def allow(self, one_km: FloatArray, other_km: FloatArray) -> BoolArray:
        """Return a mask of the satellite pairs that are within range and in sight of each other.

        Pair i has its satellites at `one_km[i]` and `other_km[i]`, which are (x, y, z) positions in the same frame. A
        pair with a NaN position gives False.
        """
        lengths = lengths_km(one_km, other_km)
        lowest_km = EARTH_EQUATORIAL_RADIUS_KM + self.grazing_altitude_km
        allowed: BoolArray = (lengths <= self.max_range_km) & (closest_approach_km(one_km, other_km) >= lowest_km)
        return allowed

    def allow_along(self, pairs: IntArray, track_km: FloatArray) -> tuple[BoolArray, FloatArray]:
        """Return `allow` and the distance for each of the satellite `pairs` at each time, indexed by [pair, time].

        `track_km` has the positions, indexed by [satellite, time, axis].
        """
        times = track_km.shape[1]
        allowed, length_km = np.zeros(len(pairs) * times, np.bool_), np.empty(len(pairs) * times)
        at_once = max(1, SAMPLES_PER_ARRAY // times)
        for first in range(0, len(pairs), at_once):
            one_km, other_km = (track_km[ends].reshape(-1, 3) for ends in pairs[first : first + at_once].T)
            some = slice(first * times, (first + at_once) * times)
            length_km[some] = lengths_km(one_km, other_km)
            near = np.flatnonzero(length_km[some] <= self.max_range_km)
            allowed[some][near] = self.allow(one_km.take(near, axis=0), other_km.take(near, axis=0))
        return allowed.reshape(-1, times), length_km.reshape(-1, times)

    def reach_km(self, one_km: FloatArray, other_km: FloatArray) -> float:
        """Return the greatest length of a link between two sets of satellites, given as rows of (x, y, z)."""
        lowest_km = EARTH_EQUATORIAL_RADIUS_KM + self.grazing_altitude_km
        radii_km = np.sqrt([dots(each, each).max() for each in (one_km, other_km)])
        to_horizons_km = np.sqrt(np.maximum(radii_km**2 - lowest_km**2, 0.0))
        return min(self.max_range_km, float(to_horizons_km.sum()))

    def widest_rad(self, one_km: FloatArray, other_km: FloatArray) -> FloatArray:
        """Return the largest angle, seen from the Earth's centre, across which each pair of satellites can be linked.

        `one_km` and `other_km` are the orbit radii of the two satellites of each pair.
        """
        lowest_km = EARTH_EQUATORIAL_RADIUS_KM + self.grazing_altitude_km
        horizon_rad = sum(np.arccos(np.minimum(lowest_km / km, 1.0)) for km in (one_km, other_km))
        cosine = (one_km**2 + other_km**2 - self.max_range_km**2) / (2 * one_km * other_km)
        return np.minimum(horizon_rad, np.arccos(np.clip(cosine, -1.0, 1.0)))


def lengths_km(one_km: FloatArray, other_km: FloatArray) -> FloatArray:
    """Return the distance between corresponding (x, y, z) rows of two arrays of positions in the same frame."""
    apart = one_km - other_km
    return np.asarray(np.sqrt(apart[:, 0] ** 2 + apart[:, 1] ** 2 + apart[:, 2] ** 2))


def closest_approach_km(one_km: FloatArray, other_km: FloatArray) -> FloatArray:
    """Return how close the segment between each pair of positions comes to the Earth's centre."""
    along = other_km - one_km
    share = np.clip(-dots(one_km, along) / np.maximum(dots(along, along), 1e-12), 0.0, 1.0)
    closest_km = one_km + share[:, None] * along
    return np.sqrt(dots(closest_km, closest_km))


def permanent_pairs(constellation: Constellation, shell: int, policy: IslPolicy) -> IntArray:
    """Return the satellite pairs that the link `policy` fixes for the whole run, as rows of two indices.

    `shell` is the shell's index in `constellation`. Raises ValueError if the policy does not apply to the shell, or if
    the policy reads its pairs from a file that has errors.
    """
    # The policy `nearest` has no such pairs, and the policy `planes` has them only within an orbital plane.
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
    """Normalise pairs: put the smaller index first, sort them, and remove duplicates and self-links."""
    apart = pairs.compress(pairs[:, 0] != pairs[:, 1], axis=0)
    # Encode each pair as one integer, because numpy sorts rows far more slowly.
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
    """Build the `Strides` link pattern of a Walker `shell` from the settings in `policy`."""
    strides = policy.in_plane_stride, policy.cross_plane_strides, policy.altitude_strides
    return Strides(shell, *strides, policy.links_to, closes_seam=_closes_seam(shell, policy))


def _closes_seam(shell: WalkerShell, policy: IslPolicy) -> bool:
    return policy.seam == "closed" and shell.is_evenly_spread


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
    # Around a delta, the phasing adds up to F slots. Ignoring them would skew the grid at the seam.
    gained = last * (shell.phasing if shell.pattern == "walker_delta" else 0)
    abreast = (index + policy.cross_plane_shift + gained) % shell.satellites_per_plane
    following = level * shell.planes + (plane + 1) % shell.planes
    pairs = np.column_stack((np.arange(shell.count), following * shell.satellites_per_plane + abreast))
    # With two planes, closing the seam would link the same two planes a second time.
    return pairs if _closes_seam(shell, policy) and shell.planes > 2 else pairs[~last]


def brick_wall(
    shell: WalkerShell, policy: IslPolicy, position_km: FloatArray, limits: IslLimits, *, with_others: bool
) -> IntArray:
    """Thin a shell's `plus_grid` to three links per satellite, in a regular pattern that keeps it connected.

    A satellite keeps both links across planes, and every second link within a plane stays. If links across planes can
    go down, the two kinds change roles, because otherwise satellites near the poles would be cut off. If the shell is
    linked `with_others`, a fifth of the satellites keep one terminal free for that.

    `position_km` and the returned pairs count satellites within the shell.
    """
    complete, halved = _cross_plane_pairs(shell, policy), _ring_pairs(shell, policy)
    in_sight = limits.allow(position_km[complete[:, 0]], position_km[complete[:, 1]]).all()
    lasting = in_sight and len(complete) and policy.polar_cutoff_deg is None
    if not lasting:
        complete, halved = halved, complete
    plane, slot = np.divmod(halved[:, 0], shell.satellites_per_plane)
    plane %= shell.planes
    # Satellites that links across planes join are in one row.
    row = (slot - plane * policy.cross_plane_shift) % shell.satellites_per_plane
    offered = (plane if lasting else row) % _FREE_EVERY != _FIRST_FREE if with_others else np.ones(len(halved), bool)
    regular = (row + plane) % 2 == 0
    # The other links fill terminals that stay free at a seam, or in a ring of odd length.
    wanted = np.concatenate((complete, halved[offered & regular], halved[offered & ~regular]))
    granted: IntArray = wanted[grant_terminals(wanted, np.full(shell.count, BRICK_WALL_TERMINALS))]
    return unique_pairs(granted)


@dataclass(frozen=True)
class IslRule:
    """One of the patterns of inter-satellite links that a scenario can choose for a shell, such as `plus_grid`."""

    # `network.key_declarations` explains how such declarations become scenario keys and reference pages.

    name: str
    does: str
    """Clause for the reference page that says which links the rule makes."""
    standing: Callable[[WalkerShell, IslPolicy], IntArray] | None = None
    """Function that returns the permanent links of a Walker shell, int64[k, 2], as indices within the shell."""
    nearest: bool = False
    """True if each satellite picks its nearest neighbours again at every topology update."""
    recognises: bool = False
    """True if the rule applies only to element sets, whose orbital planes must first be recognised."""


ISL_RULES: dict[str, IslRule] = {
    rule.name: rule
    for rule in (
        IslRule("plus_grid", "both neighbours in the plane, and one in each adjacent plane", _grid_pairs),
        IslRule(
            STRIDES,
            "two in-plane links, `in_plane_stride` slots ahead and behind, and two cross-links. Consecutive satellites"
            " take their cross-links in turn from three lists: `cross_plane_strides`, `altitude_strides` and"
            " `links_to`",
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
    """Return a mask of the satellite `pairs` whose two satellites are in different orbital planes of the same shell."""
    one, other = pairs[:, 0], pairs[:, 1]
    return np.asarray(
        (constellation.shell_of[one] == constellation.shell_of[other])
        & (constellation.plane_of[one] != constellation.plane_of[other])
    )


def within_plane(constellation: Constellation, pairs: IntArray) -> BoolArray:
    """Return a mask of the satellite `pairs` whose two satellites are in the same orbital plane."""
    one, other = pairs[:, 0], pairs[:, 1]
    same_shell = constellation.shell_of[one] == constellation.shell_of[other]
    plane = constellation.plane_of[one]
    return np.asarray(same_shell & (plane != NO_PLANE) & (plane == constellation.plane_of[other]))


def pairs_in(pairs: IntArray, others: IntArray) -> BoolArray:
    """Return a mask of the satellite `pairs` that also occur in `others`.

    Both arrays must be sorted, with the smaller index first in each row, as `unique_pairs` returns them.
    """
    if not len(others):
        return np.zeros(len(pairs), dtype=np.bool_)
    if np.array_equal(pairs, others):
        return np.ones(len(pairs), dtype=np.bool_)
    asked, known = (each[:, 0].astype(np.int64) << 32 | each[:, 1] for each in (pairs, others))
    place = np.searchsorted(known, asked)
    return np.asarray(known[np.minimum(place, len(known) - 1)] == asked)


def nearest_pairs(position_km: FloatArray, here: IntArray, there: IntArray, count: int, limits: IslLimits) -> IntArray:
    """Pair each satellite in `here` with its `count` nearest satellites in `there`, and return rows of two indices.

    `here` and `there` are indices into `position_km`. Only pairs within the range and line-of-sight `limits` count.
    Ties go to the lower index.
    """
    # The k-d tree query doubles in size until each satellite has `count` partners or no candidates are left.
    here, there = (side[~np.isnan(position_km[side]).any(axis=1)] for side in (here, there))
    if not len(here) or not len(there):
        return NO_PAIRS
    tree = cKDTree(position_km[there])
    # Without a finite range, a satellite that sees no partner would examine them all.
    limits = replace(limits, max_range_km=limits.reach_km(position_km[here], position_km[there]))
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
    """Find possible link partners for each satellite in `here`, among its nearest neighbours in `there`.

    `asked` is the number of neighbours to examine, and `tree` is a k-d tree of `there`. Partners must be within the
    range and line-of-sight `limits`. Returns three arrays:

    - the position in `here` of each pair's first satellite
    - the pairs of satellite indices, with each satellite's nearest partner first
    - a mask over `here`, which is True if examining more neighbours would find no further partner
    """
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
    """Read the inter-satellite links of `shell` from a file that names two satellites per line.

    A satellite is given by its name or by its index in the shell. Raises ValueError for an invalid file, listing the
    first few errors with their lines.
    """
    # Indices count plane by plane in a Walker shell, and in file order for element sets. Links of satellites that were
    # dropped as unusable are skipped. `read_pair_rows` documents the syntax.
    own = constellation.satellites_of(constellation.shells[shell].name)
    walker = isinstance(constellation.shells[shell], WalkerShell)
    # For element sets, an index is the position in the element file, counting dropped satellites.
    indices = range(len(own)) if walker else constellation.index_in_plane[own].tolist()
    number_at = {str(index): int(number) for index, number in zip(indices, own, strict=True)}
    example = constellation.endpoints[int(own[0])]
    forms = f"numbers from {min(indices)} to {max(indices)} or addresses such as {example}"
    wanted = f"two different satellites, as {forms}"
    rows = read_pair_rows(file).rows
    if not rows:
        raise ValueError(f'{file}: no line has {wanted}; a shell without links has isl = "none"')
    mistakes, pairs = [], []
    for line, written in rows:
        names = [pad_satellite(name) for name in written]
        if len(names) != 2 or names[0] == names[1]:
            mistakes.append(f"{file}:{line}: {','.join(written)!r} must be two different satellites")
            continue
        numbers = [number_at.get(name, constellation.endpoints.find(name)) for name in names]
        strange = [name for name, number in zip(names, numbers, strict=True) if number is None]
        unknown = [name for name in strange if name not in constellation.left_out[shell]]
        if unknown:
            mistakes.append(f"{file}:{line}: {unknown[0]!r} must be a satellite's endpoint or its index")
        elif not strange:
            pairs.append(numbers)
    if len(mistakes) == len(rows):  # perhaps no file of pairs at all, so do not echo its content
        line, written = rows[0]
        remedy = f", and nothing else; {NAME_THE_COLUMNS}" if len(written) > 2 else ""
        raise ValueError(f"{file}:{line}: must have {wanted}{remedy}")
    if mistakes:
        rest = [f"and {len(mistakes) - 5} more like these"] if len(mistakes) > 5 else []
        raise ValueError("\n".join(mistakes[:5] + rest))
    return unique_pairs(np.array(pairs, dtype=np.int64).reshape(-1, 2))
