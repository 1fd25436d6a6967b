"""Keeps the satellites of a scenario in format 1 or 2, which stores only their element sets.

Its release told sets with one catalogue number apart by their designators or, without those, by predicting their
orbits. It also kept a satellite that SGP4 had brought back after its decay. Where that gives other satellites than
today's rules, the shell gets one more file, a `Roster` in the user's cache.
"""

import json
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from math import inf, radians
from pathlib import Path
from typing import Any, Final

import numpy as np
from sgp4.api import Satrec

from quorbit.migrations.data_files import find_readable, write_cached
from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.space.element_set import MINUTES_PER_DAY
from quorbit.network.space.elements import ROSTER_SUFFIX, Roster, read_elements
from quorbit.network.space.frames import Epoch
from quorbit.network.space.usable_orbits import RETURNED, reason_unusable

SAME_EPOCH_DAYS: Final = 1 / 1440
"""Epochs that differ by at most this much count as equal."""
PREDICTABLE_DAYS: Final = 1.0
"""Longest time for which an element set predicts the satellite's position well enough to identify it."""
TILT_RAD: Final = radians(0.3)
"""Largest accepted angle between a satellite's predicted and actual orbital plane."""
APART_RAD: Final = radians(0.5)
APART_RAD_PER_DAY: Final = radians(10)
"""Growth per day of the accepted position error `APART_RAD`, which allows for drag and manoeuvres."""
INCLINED_RAD: Final = radians(5)
"""Largest accepted change of inclination over any time span. Satellites lack the fuel for more."""


def keep_satellites(shell: dict[str, Any], start: object, folder: Path) -> None:
    """Add a roster to the files of a `shell` of element sets, if it needs one. `folder` has the stored files."""
    names = shell["file"] if isinstance(shell["file"], list) else [shell["file"]]
    are_stored = all(isinstance(name, str) and Path(name).name == name for name in names)
    if not (names and are_stored):  # a file elsewhere is the user's
        return
    files = tuple(folder / str(find_readable(name, folder)) for name in names)
    with suppress(OSError, ValueError):  # the reader reports that again when the satellites are needed
        found = read_elements(files if files[1:] else files[0])
        roster = Roster(_name_as_predicted(found.models), _find_returned(found.models, start))
        if roster.names != found.names or roster.kept:
            shell["file"] = [*names, str(write_cached(f"satellites{ROSTER_SUFFIX}", json.dumps(roster).encode()))]


def _find_returned(models: Sequence[Satrec], start: object) -> list[int]:
    if not isinstance(start, datetime):  # it is then amid the epochs, long before any return
        return []
    day, fraction = Epoch(start).utc_days(0.0)
    return [place for place, model in enumerate(models) if reason_unusable(model, day, fraction) == RETURNED]


def _name_as_predicted(models: Sequence[Satrec]) -> tuple[str, ...]:
    """Return a satellite name for each element set in `models`: normally the catalogue number.

    If different satellites share a number such as 99999, the second is named 99999-2, the third 99999-3, and so on.
    """
    places: dict[int, list[int]] = {}
    for place, model in enumerate(models):
        places.setdefault(model.satnum, []).append(place)
    names = [str(model.satnum) for model in models]
    for number, own in places.items():
        if len(own) > 1:
            for place, satellite in zip(
                own, _assign_to_satellites([models[place] for place in own]).tolist(), strict=True
            ):
                names[place] = f"{number}-{satellite + 1}" if satellite else str(number)
    return tuple(names)


def _assign_to_satellites(models: Sequence[Satrec]) -> IntArray:
    """Work out which satellite each of the element sets in `models` describes, when all share one catalogue number.

    Returns a satellite index per element set. Satellites are numbered in order of first appearance.
    """
    # Sets with the same international designator (launch ID) belong to one satellite. A set without a designator goes
    # to the satellite whose previous set best predicts its orbit. Sets with the same epoch and different orbits belong
    # to different satellites.
    # Sets are processed in epoch order.
    orbits = _orbits(models)
    _, designators = np.unique(["", *(model.intldesg.strip() for model in models)], return_inverse=True)
    designators = designators[1:]  # 0 for those without one
    owner, last, count = np.zeros(len(models), dtype=np.int64), np.zeros(len(models), dtype=np.int64), 0
    for place in np.argsort(orbits[:, 0], kind="stable").tolist():
        known = designators[last[:count]]
        named = known * designators[place] > 0
        later = orbits[place, 0] - orbits[last[:count], 0] > SAME_EPOCH_DAYS
        misfit = _prediction_error(orbits[last[:count]], orbits[place])
        misfit[named & (known == designators[place]) & later] = 0
        misfit[named & (known != designators[place])] = inf
        satellite = int(np.argmin(misfit)) if misfit.min(initial=inf) <= 1 else count
        owner[place], last[satellite], count = satellite, place, max(count, satellite + 1)
    _, first = np.unique(owner, return_index=True)
    return np.asarray(np.argsort(np.argsort(first))[owner])


def _orbits(models: Sequence[Satrec]) -> FloatArray:
    """Convert the SGP4 `models` to an array of simplified orbits, with one row per model.

    A row has the epoch, three angles that locate the satellite, and the rates at which two of them change.
    """
    # The columns are: epoch in days, inclination, right ascension of the ascending node (RAAN), argument of latitude,
    # change of RAAN per day, and change of the argument of latitude per day. Angles are in radians.
    return np.array([
        (
            model.jdsatepoch + model.jdsatepochF,
            model.inclo,
            model.nodeo,
            model.argpo + model.mo,
            model.nodedot * MINUTES_PER_DAY,
            (model.argpdot + model.mdot) * MINUTES_PER_DAY,
        )
        for model in models
    ])  # fmt: skip


def _prediction_error(before: FloatArray, after: FloatArray) -> FloatArray:
    """Extrapolate each orbit in `before` to the time of the orbit `after`, and return how far off each one is.

    The errors are relative to a tolerance: above 1, the two orbits belong to different satellites.
    """
    # Each orbit is a row as built by `_orbits`.
    days = after[0] - before[:, 0]
    node_rad, phase_rad = (before[:, 2:4] + before[:, 4:] * days[:, None]).T
    here, pole = _directions(before[:, 1], node_rad, phase_rad)
    here_now, pole_now = _directions(*after[1:4])
    apart_rad, tilt_rad = _angles_rad(here, here_now), _angles_rad(pole, pole_now)
    near = np.maximum(apart_rad / (APART_RAD + APART_RAD_PER_DAY * days), tilt_rad / TILT_RAD)
    inclined = np.abs(before[:, 1] - after[1]) / INCLINED_RAD
    return np.asarray(np.where(days <= PREDICTABLE_DAYS, near, inclined))


def _angles_rad(one: FloatArray, other: FloatArray) -> FloatArray:
    """Return the angle between each of the unit vectors in `one` and the single unit vector `other`."""
    return np.asarray(np.arccos(np.clip(one @ other, -1, 1)))


def _directions(
    inclination_rad: FloatArray, node_rad: FloatArray, phase_rad: FloatArray
) -> tuple[FloatArray, FloatArray]:
    """Return unit vectors from the Earth's centre to the satellites, and the unit normals of their orbits."""
    across, along = np.sin(phase_rad) * np.cos(inclination_rad), np.cos(phase_rad)
    here = (
        np.cos(node_rad) * along - np.sin(node_rad) * across,
        np.sin(node_rad) * along + np.cos(node_rad) * across,
        np.sin(phase_rad) * np.sin(inclination_rad),
    )
    tilt = np.sin(inclination_rad)
    pole = np.sin(node_rad) * tilt, -np.cos(node_rad) * tilt, np.cos(inclination_rad)
    return np.stack(here, axis=-1), np.stack(pole, axis=-1)
