"""The satellites of a scenario, from Walker shells and element sets, and their propagation with SGP4."""

from collections.abc import Iterable, Iterator, Sequence
from copy import replace
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from itertools import groupby, islice
from math import degrees
from typing import Final

import numpy as np
from sgp4.api import Satrec

from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.cache import Cache
from quorbit.network.space.constants import EARTH_TURNS_RAD_S
from quorbit.network.space.endpoint_names import Endpoints, WalkerNames
from quorbit.network.space.frames import Epoch, itrs_from_teme
from quorbit.network.space.planes import OrbitalPlanes
from quorbit.network.space.usable_orbits import OrbitBatch
from quorbit.network.space.walker import WalkerShell, walker_models
from quorbit.network.tables.text_files import Files
lazy from quorbit.network.space.elements import median_epoch
lazy from quorbit.network.space.usable_satellites import fleet_at, flight_warnings


@dataclass(frozen=True)
class ElementShell:
    """A shell whose satellites come from a file of TLE or OMM element sets of any epochs."""

    name: str
    file: Files


Shell = WalkerShell | ElementShell


BATCH_SIZE: Final = 20_000
"""Number of SGP4 models that are built and propagated in one batch. An unbatched model needs an extra kilobyte."""


@dataclass(frozen=True, eq=False)
class _Fleet:
    """The satellites of one shell: their names, SGP4 orbit models, orbital planes and positions within the plane."""

    # `Constellation` concatenates these records for all shells, and documents the fields.

    names: WalkerNames | tuple[str, ...]
    models: Iterable[OrbitBatch]
    plane: IntArray
    index: IntArray
    planes: OrbitalPlanes | None = None
    left_out: frozenset[str] = frozenset()
    warnings: tuple[str, ...] = ()


CACHED_TIMES: Final = 4
"""Number of times for which positions are cached. Link selection looks ahead to a time that is requested
again later."""


class Propagator:
    """A set of satellites whose positions SGP4 computes for any time after an epoch."""

    def __init__(self, epoch: Epoch, models: Iterable[OrbitBatch], count: int) -> None:
        """Store the SGP4 `models` of `count` satellites, given in batches.

        `models` is not iterated until a position is needed, because building a million models takes seconds.
        """
        self.epoch = epoch
        self._batches = models
        self._count = count
        self._itrs_km: Cache[tuple[float, float], FloatArray] = Cache(limit=2)
        self._teme_km: Cache[float, FloatArray] = Cache(limit=CACHED_TIMES)

    def __len__(self) -> int:
        return self._count

    @cached_property
    def _models(self) -> list[OrbitBatch]:
        return list(self._batches)

    def positions_teme_km(self, at_s: float) -> FloatArray:
        """Return the satellites' positions at `at_s` in TEME, SGP4's inertial frame, as a read-only array of (x, y, z)
        rows.

        A row is NaN where the orbit is unusable, for example after a satellite has decayed.
        """
        position_km = self._teme_km.get(at_s)
        if position_km is None:
            position_km = self._propagate_km(at_s)
            self._teme_km.put(at_s, position_km).setflags(write=False)
        return position_km

    def _propagate_km(self, at_s: float) -> FloatArray:
        day, fraction = (np.array([part]) for part in self.epoch.utc_days(at_s))
        position_km = np.empty((len(self), 3))
        begin = 0
        for models in self._models:
            found_km, _ = models.propagate(day, fraction)
            position_km[begin : begin + len(found_km)] = found_km[:, 0]
            begin += len(found_km)
        return position_km

    def positions_itrs_km(self, at_s: float, axes_s: float | None = None) -> FloatArray:
        """Return the satellites' Earth-fixed positions `at_s` seconds after the start, as read-only (x, y, z) rows.

        A row is NaN where the orbit is unusable. If `axes_s` is given, the axes are those of the Earth at that time.
        This lets callers compare positions at different times without the Earth's rotation.
        """
        times_s = at_s, at_s if axes_s is None else axes_s
        # Cached, because ISLs and GSLs need the same positions in succession.
        position_km = self._itrs_km.get(times_s)
        if position_km is None:
            position_km = itrs_from_teme(self.positions_teme_km(at_s), self.epoch.sidereal_angle_rad(times_s[1]))
            self._itrs_km.put(times_s, position_km).setflags(write=False)
        return position_km

    def state_batches_itrs(self, at_s: Sequence[float] | FloatArray) -> Iterator[tuple[slice, FloatArray, FloatArray]]:
        """Yield the Earth-fixed positions and velocities at the times `at_s`, one batch of satellites at a time.

        Each item is (slice of satellite indices, positions in km, velocities in km/s). Both arrays are indexed by
        [satellite, time, axis]. Positions are NaN where the orbit is unusable.
        """
        times_s = np.array(at_s, dtype=np.float64)
        day, fraction = self.epoch.all_utc_days(times_s)
        angle_rad = self.epoch.sidereal_angles_rad(times_s)
        begin = 0
        for models in self._models:
            position_km, velocity_km_s = models.propagate(day, fraction)
            position_km, velocity_km_s = (itrs_from_teme(each, angle_rad) for each in (position_km, velocity_km_s))
            velocity_km_s[..., 0] += EARTH_TURNS_RAD_S * position_km[..., 1]
            velocity_km_s[..., 1] -= EARTH_TURNS_RAD_S * position_km[..., 0]
            yield slice(begin, begin + len(position_km)), position_km, velocity_km_s
            begin += len(position_km)

    def tracks_itrs_km(self, times_s: FloatArray) -> FloatArray:
        """Return Earth-fixed positions, indexed by [satellite, time, axis]; NaN where the orbit is unusable."""
        return np.concatenate(
            [np.empty((0, len(times_s), 3)), *(place for _, place, _ in self.state_batches_itrs(times_s))]
        )


class Constellation(Propagator):
    """All satellites of a scenario, numbered shell by shell, and plane by plane within a Walker shell.

    A satellite is just an index. For example, `endpoints[i]` is the name of satellite i, and `plane_of[i]` is its
    orbital plane.
    """

    # These sequences have one entry per satellite:
    # - `endpoints`: the name, either sat/SHELL/PLANE/INDEX with at least two digits per number, or sat/SHELL/NORAD
    # - `shell_of`: the index of the satellite's shell in `shells`
    # - `plane_of`: the orbital plane; for a TLE or OMM file, the plane detected from the orbits, or `NO_PLANE`
    # - `index_in_plane`: the position in the plane; for a TLE or OMM file, the position in the file, counting dropped
    #   satellites
    # These have one entry per shell:
    # - `planes`: the planes detected in a TLE or OMM file, or None for a Walker shell
    # - `left_out`: the names and file positions of satellites that were dropped as unusable

    def __init__(self, shells: Sequence[Shell], start: datetime | None = None, flown_s: float = 0.0) -> None:
        """Build the satellites of all `shells`. `start` defaults to the median epoch of the element sets.

        Numbers and planes are those at `start`. Time 0 of all `at_s` arguments is `flown_s` later.

        Raises ValueError if two shells share a name, a file is invalid, a shell has no usable satellite, or there is
        neither a `start` nor an element set. Raises OSError if a file cannot be read.
        """
        self.shells = tuple(shells)
        self._number = {shell.name: number for number, shell in enumerate(self.shells)}
        if len(self._number) < len(shells):
            raise ValueError("two shells have the same name, where each needs its own")
        files = [shell.file for shell in shells if isinstance(shell, ElementShell)]
        if start is None and not files:
            raise ValueError("a start is needed unless a shell has element sets")
        if start is None:
            start = median_epoch(files)
        epoch = Epoch(start)
        self.shells = tuple(
            _at_epoch(shell, epoch) if isinstance(shell, WalkerShell) else shell for shell in self.shells
        )
        fleets = [
            _walker_fleet(shell, epoch.start) if isinstance(shell, WalkerShell) else _element_fleet(shell, epoch)
            for shell in self.shells
        ]
        self.endpoints = Endpoints(*(fleet.names for fleet in fleets))
        sizes = [len(fleet.names) for fleet in fleets]
        self._first = np.cumsum([0, *sizes]).tolist()
        self.shell_of: IntArray = np.repeat(np.arange(len(fleets)), sizes)
        self.plane_of: IntArray = np.concatenate([fleet.plane for fleet in fleets])
        self.index_in_plane: IntArray = np.concatenate([fleet.index for fleet in fleets])
        self.planes = tuple(fleet.planes for fleet in fleets)
        self.left_out = tuple(fleet.left_out for fleet in fleets)
        self._warnings = tuple(fleet.warnings for fleet in fleets)
        models = (*fleet.models for fleet in fleets)
        super().__init__(Epoch(start, flown_s), models, len(self.endpoints))

    @property
    def start(self) -> datetime:
        """The start of the flight in UTC."""
        return self.epoch.start

    def list_warnings(self, end_s: float) -> list[str]:
        """Return the warnings about the element sets, for a run that lasts until `end_s`."""
        warnings: list[str] = []
        for shell, of_file in zip(self.shells, self._warnings, strict=True):
            if isinstance(shell, ElementShell):
                position_km = self.positions_teme_km(end_s)[self.satellites_of(shell.name)]
                down = np.flatnonzero(np.isnan(position_km[:, 0])).tolist()
                warnings += (*of_file, *flight_warnings(shell.file, self.epoch, end_s, down))
        return warnings

    def from_start(self) -> Constellation:
        """Return the same satellites with the flight's clock, whose time 0 is `start`."""
        return Constellation(self.shells, self.start) if self.epoch.flown_s else self

    def number_of(self, shell: str) -> int:
        """Return the index of the named shell in `shells`. Raises ValueError for an unknown name."""
        if shell not in self._number:
            raise ValueError(f"shell {shell!r} is unknown, where there are {', '.join(self._number)}")
        return self._number[shell]

    def satellites_of(self, shell: str) -> IntArray:
        """Return the indices of a shell's satellites, ascending. Raises ValueError for an unknown name."""
        number = self.number_of(shell)
        return np.arange(self._first[number], self._first[number + 1])

    def subset(self, satellites: IntArray) -> Propagator:
        """Return a propagator for only the given `satellites`, in that order."""
        return Propagator(self.epoch, _batch_models(self._models_of(satellites)), len(satellites))

    def _models_of(self, satellites: IntArray) -> Iterator[Satrec]:
        for number, some in groupby(satellites.tolist(), key=lambda satellite: int(self.shell_of[satellite])):
            shell, places = self.shells[number], [satellite - self._first[number] for satellite in some]
            if isinstance(shell, WalkerShell):
                yield from walker_models(shell, self.start, places)
            else:
                models = fleet_at(shell.file, self.start).models
                yield from (models[place] for place in places)


def _batch_models(models: Iterable[Satrec]) -> Iterator[OrbitBatch]:
    """Yield the SGP4 `models` in batches of up to `BATCH_SIZE`."""
    models = iter(models)
    while portion := list(islice(models, BATCH_SIZE)):
        yield OrbitBatch(portion)


def _at_epoch(shell: WalkerShell, start: Epoch) -> WalkerShell:
    """Return `shell` with its `epoch`, by default `start`, and `age_s`, the time from that epoch to `start`."""
    # An ascending node that is given as a mean local time or a longitude is also converted to a right ascension.
    epoch = start if shell.epoch is None else Epoch(shell.epoch)
    shell = replace(shell, epoch=epoch.start, age_s=(start.start - epoch.start).total_seconds())
    if shell.first_longitude_deg is not None:
        node_deg = degrees(epoch.sidereal_angle_rad(0.0)) + shell.first_longitude_deg
        return replace(shell, first_raan_deg=node_deg % 360, first_longitude_deg=None)
    if shell.node_local_time_h is None:
        return shell
    midnight = epoch.start.replace(hour=0, minute=0, second=0, microsecond=0)
    past_h = (epoch.start - midnight).total_seconds() / 3600
    node_deg = degrees(epoch.sidereal_angle_rad(0.0)) + 15 * (shell.node_local_time_h - past_h)
    return replace(shell, first_raan_deg=node_deg % 360, node_local_time_h=None)


def _walker_fleet(shell: WalkerShell, start: datetime) -> _Fleet:
    plane, index = np.divmod(np.arange(shell.count), shell.satellites_per_plane)
    names = WalkerNames(shell.name, shell.all_planes, shell.satellites_per_plane)
    return _Fleet(names, _batch_models(walker_models(shell, start)), plane, index)


def _element_fleet(shell: ElementShell, epoch: Epoch) -> _Fleet:
    found = fleet_at(shell.file, epoch.start)
    return _Fleet(
        tuple(f"sat/{shell.name}/{name}" for name in found.names),
        list(_batch_models(found.models)),
        found.planes.plane_of,
        np.array(found.place, dtype=np.int64),
        found.planes,
        frozenset((*(f"sat/{shell.name}/{name}" for name in found.left_out), *map(str, found.unused))),
        found.warnings,
    )
