"""The satellites of a scenario: Walker shells and element sets of mixed epochs, moved by SGP4 in one call."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property
from itertools import chain, groupby, islice
from math import degrees
from pathlib import Path
from typing import Final

import numpy as np
from sgp4.api import Satrec, SatrecArray

from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.cache import Cache
from quorbit.network.space.constants import EARTH_TURNS_RAD_S
from quorbit.network.space.element_fleet import fleet_at
from quorbit.network.space.elements import median_epoch
from quorbit.network.space.endpoints import Endpoints, WalkerNames
from quorbit.network.space.frames import Epoch, itrs_from_teme
from quorbit.network.space.planes import OrbitalPlanes
from quorbit.network.space.walker import WalkerShell, walker_models


@dataclass(frozen=True)
class ElementShell:
    """A shell whose satellites come from a file of TLE or OMM element sets of any epochs."""

    name: str
    file: Path


Shell = WalkerShell | ElementShell


PORTION: Final = 20_000
"""Number of satellites whose models are made, and moved, together: a model by itself takes a kilobyte more."""


@dataclass(frozen=True, eq=False)
class _Fleet:
    """The satellites of one shell on their way into the constellation; see there."""

    names: WalkerNames | tuple[str, ...]
    models: Iterable[SatrecArray]
    plane: IntArray
    index: IntArray
    planes: OrbitalPlanes | None = None
    left_out: frozenset[str] = frozenset()
    warnings: tuple[str, ...] = ()


TIMES_KEPT: Final = 4
"""Number of times whose positions are remembered. A choice of lasers looks ahead to a time at which there will be
another."""


class Flying:
    """Satellites that SGP4 moves from an epoch on."""

    def __init__(self, epoch: Epoch, models: Iterable[SatrecArray], count: int) -> None:
        """The `models` of `count` satellites are taken when they first fly: making a million takes seconds."""
        self.epoch = epoch
        self._portions = models
        self._count = count
        self._itrs_km: Cache[tuple[float, float], FloatArray] = Cache(limit=2)
        self._teme_km: Cache[float, FloatArray] = Cache(limit=TIMES_KEPT)

    def __len__(self) -> int:
        return self._count

    @cached_property
    def _models(self) -> list[SatrecArray]:
        return list(self._portions)

    def positions_teme_km(self, at_s: float) -> FloatArray:
        """Positions in SGP4's own inertial frame, float64[n, 3], read-only; NaN where SGP4 refuses (a satellite that
        decays)."""
        position_km = self._teme_km.get(at_s)
        if position_km is None:
            position_km = self._moved_km(at_s)
            self._teme_km.put(at_s, position_km).setflags(write=False)
        return position_km

    def _moved_km(self, at_s: float) -> FloatArray:
        day, fraction = (np.array([part]) for part in self.epoch.utc_days(at_s))
        position_km = np.empty((len(self), 3))
        begin = 0
        for models in self._models:
            errors, found_km, _ = models.sgp4(day, fraction)
            portion = position_km[begin : begin + len(errors)]
            portion[:] = found_km[:, 0]
            portion[errors[:, 0] != 0] = np.nan
            begin += len(errors)
        return position_km

    def positions_itrs_km(self, at_s: float, axes_s: float | None = None) -> FloatArray:
        """Earth-fixed positions `at_s` seconds after the start, float64[n, 3], read-only; NaN where SGP4 refuses.

        `axes_s` stops the Earth at another time: positions of several times in the same axes show how satellites fly.
        """
        times_s = at_s, at_s if axes_s is None else axes_s
        # ISLs and GSLs of one time are asked for one after the other.
        position_km = self._itrs_km.get(times_s)
        if position_km is None:
            position_km = itrs_from_teme(self.positions_teme_km(at_s), self.epoch.sidereal_angle_rad(times_s[1]))
            self._itrs_km.put(times_s, position_km).setflags(write=False)
        return position_km

    def courses_itrs(self, at_s: Sequence[float] | FloatArray) -> Iterator[tuple[slice, FloatArray, FloatArray]]:
        """For each portion of the satellites which they are, their Earth-fixed places in km at several times, and their
        velocities in km/s beside the turning Earth, float64[k, times, 3] each; NaN where SGP4 refuses."""
        times_s = np.array(at_s, dtype=np.float64)
        day, fraction = self.epoch.all_utc_days(times_s)
        angle_rad = self.epoch.sidereal_angles_rad(times_s)
        begin = 0
        for models in self._models:
            errors, place_km, velocity_km_s = models.sgp4(day, fraction)
            place_km[errors != 0] = np.nan
            place_km, velocity_km_s = (itrs_from_teme(each, angle_rad) for each in (place_km, velocity_km_s))
            velocity_km_s[..., 0] += EARTH_TURNS_RAD_S * place_km[..., 1]
            velocity_km_s[..., 1] -= EARTH_TURNS_RAD_S * place_km[..., 0]
            yield slice(begin, begin + len(errors)), place_km, velocity_km_s
            begin += len(errors)

    def tracks_itrs_km(self, times_s: FloatArray) -> FloatArray:
        """Earth-fixed places at many times, float64[n, times, 3]; NaN where SGP4 refuses."""
        return np.concatenate([np.empty((0, len(times_s), 3)), *(place for _, place, _ in self.courses_itrs(times_s))])


class Constellation(Flying):
    """All satellites of a scenario, shell after shell; a Walker shell is in plane-major order.

    There is no object for a satellite. Arrays are indexed by satellite:
    `endpoints`       sat/SHELL/PLANE/INDEX with two digits at least, or sat/SHELL/NORAD
    `shell_of`        int64[n], index into `shells`
    `plane_of`        int64[n]; for element sets the plane that was recognised, or `NO_PLANE`
    `index_in_plane`  int64[n]; for element sets the place in the file, dropped satellites counted
    `planes`          by shell: what was recognised in element sets, None for a Walker shell
    `left_out`        by shell: the endpoints, and the places in the file, of satellites that do not fly
    `warnings`        sentences on satellites left out and on stale epochs
    """

    def __init__(self, shells: Sequence[Shell], start: datetime | None = None) -> None:
        """`start` defaults to the median epoch of the element sets.

        Raises ValueError if two shells share a name, if a file is broken, if no satellite is left of a shell,
        or if `start` is neither given nor to be had from element sets; OSError if a file cannot be read.
        """
        self.shells = tuple(shells)
        self._number = {shell.name: number for number, shell in enumerate(self.shells)}
        if len(self._number) < len(shells):
            raise ValueError("two shells have the same name, where each needs its own")
        files = [shell.file for shell in shells if isinstance(shell, ElementShell)]
        if start is None and not files:
            raise ValueError("a start is needed unless a shell has element sets")
        epoch = Epoch(median_epoch(files) if start is None else start)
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
        self.warnings = tuple(said for fleet in fleets for said in fleet.warnings)
        super().__init__(epoch, chain.from_iterable(fleet.models for fleet in fleets), len(self.endpoints))

    @property
    def start(self) -> datetime:
        """The time, UTC, from which `at_s` counts."""
        return self.epoch.start

    def number_of(self, shell: str) -> int:
        """The place of a shell in `shells`. Raises ValueError for an unknown name."""
        if shell not in self._number:
            raise ValueError(f"shell {shell!r} is unknown, where there are {', '.join(self._number)}")
        return self._number[shell]

    def satellites_of(self, shell: str) -> IntArray:
        """Indices of a shell's satellites, ascending. Raises ValueError for an unknown name."""
        number = self.number_of(shell)
        return np.arange(self._first[number], self._first[number + 1])

    def few(self, satellites: IntArray) -> Flying:
        """These satellites by themselves, in this order: moving them takes no time for all others."""
        return Flying(self.epoch, _portions(self._models_of(satellites)), len(satellites))

    def _models_of(self, satellites: IntArray) -> Iterator[Satrec]:
        for number, some in groupby(satellites.tolist(), key=lambda satellite: int(self.shell_of[satellite])):
            shell, places = self.shells[number], [satellite - self._first[number] for satellite in some]
            if isinstance(shell, WalkerShell):
                yield from walker_models(shell, self.start, places)
            else:
                models = fleet_at(shell.file, self.start).models
                yield from (models[place] for place in places)


def _portions(models: Iterable[Satrec]) -> Iterator[SatrecArray]:
    """Models as arrays, which keep copies: so the objects of a portion go before those of the next are made."""
    models = iter(models)
    while portion := list(islice(models, PORTION)):
        yield SatrecArray(portion)


def _at_epoch(shell: WalkerShell, start: Epoch) -> WalkerShell:
    """Fill in a shell's epoch and age, and convert a mean local time of its first node to a right ascension."""
    epoch = start if shell.epoch is None else Epoch(shell.epoch)
    shell = replace(shell, epoch=epoch.start, age_s=(start.start - epoch.start).total_seconds())
    if shell.node_local_time_h is None:
        return shell
    midnight = epoch.start.replace(hour=0, minute=0, second=0, microsecond=0)
    past_h = (epoch.start - midnight).total_seconds() / 3600
    node_deg = degrees(epoch.sidereal_angle_rad(0.0)) + 15 * (shell.node_local_time_h - past_h)
    return replace(shell, first_raan_deg=node_deg % 360, node_local_time_h=None)


def _walker_fleet(shell: WalkerShell, start: datetime) -> _Fleet:
    plane, index = np.divmod(np.arange(shell.count), shell.satellites_per_plane)
    names = WalkerNames(shell.name, shell.all_planes, shell.satellites_per_plane)
    return _Fleet(names, _portions(walker_models(shell, start)), plane, index)


def _element_fleet(shell: ElementShell, epoch: Epoch) -> _Fleet:
    found = fleet_at(shell.file, epoch.start)
    return _Fleet(
        tuple(f"sat/{shell.name}/{name}" for name in found.names),
        list(_portions(found.models)),
        found.planes.plane_of,
        np.array(found.place, dtype=np.int64),
        found.planes,
        frozenset((*(f"sat/{shell.name}/{name}" for name in found.left_out), *map(str, found.unused))),
        found.warnings,
    )
