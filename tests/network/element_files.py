"""Files of element sets, made of orbits that a test chooses."""

import json
import random
from collections.abc import Iterable
from datetime import datetime, timedelta
from math import degrees, pi, radians, tau
from pathlib import Path
from typing import Any, NamedTuple

from sgp4.api import WGS72, Satrec
from sgp4.exporter import export_tle

from quorbit.network.space.walker import WalkerShell, walker_models


def element_file(folder: Path, start: datetime, models: Iterable[Satrec]) -> Path:
    """An OMM file of these satellites to the last digit, with `start` as epoch and catalogue numbers from 1 on."""
    file = folder / "made.json"
    file.write_text(json.dumps([_record(number, start, model) for number, model in enumerate(models, start=1)]))
    return file


def orbits(start: datetime, planes: int, each: int, phasing: int = 0, **keys: Any) -> list[Satrec]:
    """The satellites of a Walker delta at 550 km and 53 degrees, unless told otherwise."""
    more: dict[str, Any] = {"pattern": "walker_delta", "altitude_km": 550, "inclination_deg": 53} | keys
    shell = WalkerShell("made", planes=planes, satellites_per_plane=each, phasing=phasing, **more)
    return list(walker_models(shell, start))


def sets_file(folder: Path, start: datetime, *sets: tuple[Any, ...]) -> Path:
    """An OMM file of (catalogue number, name, hours after `start`, mean anomaly) and perhaps further fields."""
    orbit, records = _record(1, start, orbits(start, 1, 1)[0]), []
    for number, name, hours, anomaly_deg, *more in sets:
        epoch = (start + timedelta(hours=hours)).isoformat()
        own = {"NORAD_CAT_ID": number, "OBJECT_NAME": name, "EPOCH": epoch, "MEAN_ANOMALY": anomaly_deg}
        records.append(orbit | own | dict(*more))
    file = folder / "sets.json"
    file.write_text(json.dumps(records))
    return file


FALLING = {"MEAN_MOTION": 15.7, "ECCENTRICITY": 0.0001, "BSTAR": 0.01}
"""The fields of an orbit that decays within ten days."""


def days_until_return(model: Satrec) -> float:
    """When SGP4 gives a decayed orbit its first size again."""
    minutes = range(10 * 1440, 60 * 1440, 10)
    return next(at for at in minutes if not model.sgp4_tsince(at)[0] and model.am >= model.a) / 1440


class Orbit(NamedTuple):
    """Mean elements, with angles in radians, and an epoch at `hour` on 14 September 2022."""

    revolutions_per_day: float
    inclination: float = radians(53)
    node: float = 0
    perigee: float = 0
    anomaly: float = 0
    eccentricity: float = 1e-4
    drag: float = 1e-4
    hour: float = 12


def scattered_orbits() -> list[Orbit]:
    """Orbits that differ in every element, like those of a retired constellation."""
    draw = random.Random(1).uniform
    return [
        Orbit(
            revolutions_per_day=draw(14.3, 15),
            inclination=radians(draw(86, 87)),
            node=draw(0, tau),
            perigee=draw(0, tau),
            anomaly=draw(0, tau),
            eccentricity=draw(0, 0.014),
            drag=draw(-1e-4, 3e-4),
            hour=draw(0, 24),
        )
        for _ in range(30)
    ]


def decaying_orbits() -> list[Orbit]:
    planes = [Orbit(15.06, node=node, anomaly=slot * tau / 12) for node in (0, 0.3) for slot in range(12)]
    debris = [Orbit(16.53, node=node, hour=-16) for node in (4, 5)]
    return [Orbit(15.5, node=0.1, drag=0.005), *planes, *debris]


def tle_file(folder: Path, satellites: Iterable[Orbit]) -> Path:
    """A TLE file with name lines, and catalogue numbers from 101 on."""
    midnight = (datetime(2022, 9, 14) - datetime(1949, 12, 31)).days
    lines = []
    for number, orbit in enumerate(satellites, start=101):
        motion = orbit.revolutions_per_day * tau / 1440
        elements = (orbit.eccentricity, orbit.perigee, orbit.inclination, orbit.anomaly, motion, orbit.node)
        model = Satrec()
        model.sgp4init(WGS72, "i", number, midnight + orbit.hour / 24, orbit.drag, 0, 0, *elements)
        model.classification, model.intldesg, model.elnum, model.revnum = "U", "20001A", 1, 1
        lines += [f"MADE {number}", *export_tle(model)]
    file = folder / "made.tle"
    file.write_text("\n".join(lines) + "\n")
    return file


def _record(number: int, start: datetime, model: Satrec) -> dict[str, object]:
    return {
        "OBJECT_ID": "2026-001A",
        "CLASSIFICATION_TYPE": "U",
        "NORAD_CAT_ID": number,
        "ELEMENT_SET_NO": 1,
        "REV_AT_EPOCH": 1,
        "EPHEMERIS_TYPE": 0,
        "EPOCH": start.strftime("%Y-%m-%dT%H:%M:%S.%f"),
        "MEAN_MOTION": model.no_kozai * 720 / pi,
        "ECCENTRICITY": model.ecco,
        "INCLINATION": degrees(model.inclo),
        "RA_OF_ASC_NODE": degrees(model.nodeo),
        "ARG_OF_PERICENTER": degrees(model.argpo),
        "MEAN_ANOMALY": degrees(model.mo),
        "BSTAR": 0.0,
        "MEAN_MOTION_DOT": 0.0,
        "MEAN_MOTION_DDOT": 0.0,
    }
