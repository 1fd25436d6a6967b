"""Networks of a few satellites that see each other, or a station, only now and then."""

import json
from collections.abc import Sequence
from datetime import UTC, datetime
from math import degrees, tau
from pathlib import Path
from typing import Any

import numpy as np

from quorbit.network.arrays import FloatArray
from quorbit.network.space.frames import Epoch
from quorbit.network.space.walker import inclination_at, kozai_mean_motion_rad_min
from quorbit.scenario import Scenario
from tests.ideal import make_scenario

HOUR_NS = 3600 * 10**9
HOUR_MS = 3.6e6
START = datetime(2026, 3, 20, tzinfo=UTC)
POLAR = {"svalbard": (78.2, 15.4), "troll": (-72.0, 2.5)}


def five_satellites(stations: Sequence[str] = tuple(POLAR), **tables: Any) -> Scenario:
    """Five satellites without lasers at 600 km, evenly spaced in one plane, for a day."""
    network = {"store_and_forward": True, "gsl_rate_mbps": {"up": 1, "down": 100}, "reconfiguration_interval_s": 30}
    shell = {"planes": 1, "satellites_per_plane": 5, "phasing": 0, "altitude_km": 600, "isl": "none"}
    return make_scenario(
        {
            "start": START,
            "duration_s": 86_400,
            "committee": [{"on": "s", "select": "all"}],
            "shell": [{"name": "s", "inclination_deg": "sun_synchronous", **shell}],
            "workload": {"transactions_per_s": 0.01},
            "ground_station": [
                {"name": name, "latitude_deg": north, "longitude_deg": east, "elevation_mask_deg": 10}
                for name, (north, east) in POLAR.items()
                if name in stations
            ],
            **tables,
            "network": network | tables.get("network", {}),
            "consensus": {"protocol": "pbft", "parameters": {"block_interval_ms": 600_000}}
            | tables.get("consensus", {}),
        }
    )


def drawn_satellites(folder: Path, dice: np.random.Generator, n: int, **tables: Any) -> Scenario:
    """Random sun-synchronous satellites between 450 and 800 km, each linked to all others within 2,000 km."""
    altitude_km, node_rad, anomaly_rad = dice.uniform(450, 800, n), dice.uniform(0, tau, n), dice.uniform(0, tau, n)
    node_rad = (node_rad + Epoch(START).sidereal_angle_rad(0.0)) % tau
    file = folder / f"{n}.json"
    file.write_text(json.dumps(_element_sets(altitude_km, node_rad, anomaly_rad)))
    shell = {"name": "s", "pattern": "elements", "file": str(file), "isl": "nearest", "isl_per_satellite": n}
    network = {"store_and_forward": True, "isl_max_range_km": 2000, "isl_acquisition_s": 0}
    network |= {"reconfiguration_interval_s": 30, "update_interval_s": 30}
    return make_scenario(
        {
            "start": START,
            "duration_s": 3600,
            "committee": [{"on": "s", "select": "all"}],
            "shell": [shell],
            "consensus": {"protocol": "pbft"},
            **tables,
            "network": network | tables.get("network", {}),
        }
    )


def _element_sets(altitude_km: FloatArray, node_rad: FloatArray, anomaly_rad: FloatArray) -> list[dict[str, object]]:
    """Circular sun-synchronous orbits as OMM."""
    records: list[dict[str, object]] = []
    for number, (height, node, anomaly) in enumerate(zip(altitude_km, node_rad, anomaly_rad, strict=True)):
        inclination_deg = inclination_at("sun_synchronous", float(height))
        turns_a_day = kozai_mean_motion_rad_min(float(height), inclination_deg) * 1440 / tau
        named = {"OBJECT_NAME": f"S{number}", "OBJECT_ID": "2026-001A", "NORAD_CAT_ID": 90_001 + number}
        orbit = {"MEAN_MOTION": turns_a_day, "ECCENTRICITY": 0, "INCLINATION": inclination_deg, "ARG_OF_PERICENTER": 0}
        place = {"RA_OF_ASC_NODE": degrees(node), "MEAN_ANOMALY": degrees(anomaly)}
        rest = {"EPHEMERIS_TYPE": 0, "CLASSIFICATION_TYPE": "U", "ELEMENT_SET_NO": 1, "REV_AT_EPOCH": 1, "BSTAR": 0}
        drag = {"MEAN_MOTION_DOT": 0, "MEAN_MOTION_DDOT": 0, "EPOCH": START.replace(tzinfo=None).isoformat()}
        records.append({**named, **orbit, **place, **rest, **drag})
    return records
