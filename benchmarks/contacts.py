"""Benchmarks of store and forward. The times of commands include their start-up."""

import json
from copy import replace
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from time import process_time

from benchmarks.trees import WORKING
from quorbit import load_scenario, simulate

_DAY_S = 86_400
_PLAN_SCENARIO = """
duration_s = 86400
consensus.protocol = "pbft"
committee = [{ on = "laboratory", count = 4 }]
network = { model = "contacts", file = "plan.json" }
"""
_ONE_SATELLITE = """
duration_s = 2592000
shell = [{ planes = 1, satellites_per_plane = 1, altitude_km = 550, inclination_deg = 97.6, isl = "none" }]
ground_station = [{ name = "svalbard", latitude_deg = 78.2, longitude_deg = 15.4, elevation_mask_deg = 5 }]
"""


def measure() -> dict[str, float]:
    """Measure the figures of contacts and passes, and return them by their keys in `figures.FIGURES`."""
    with TemporaryDirectory() as name:
        folder = Path(name)

        def command_s(*words: str) -> float:
            return WORKING.python("-m", "quorbit", *words, folder=folder)[1]

        (folder / "plan.json").write_text(_hdtn_plan(), encoding="utf-8")
        (folder / "plan.toml").write_text(_PLAN_SCENARIO, encoding="utf-8")
        (folder / "one.toml").write_text(_ONE_SATELLITE, encoding="utf-8")
        _, short_s, long_s = (_per_day_s(days) for days in (1, 2, 8))  # the first loads modules
        return {
            "contacts-day": command_s("run", "booked_passes", "--set", f"duration_s={_DAY_S}"),
            "contacts-growth": long_s / short_s,
            "contacts-plan": command_s("sky", "plan.toml"),
            "passes-month": command_s("sky", "one.toml", "--passes", "month.csv"),
        }


def _per_day_s(days: int) -> float:
    """Return the CPU seconds per simulated day of a run of twelve satellites that use every pass."""
    scenario = load_scenario("booked_passes", [f"duration_s={days * _DAY_S}"])
    network = replace(scenario.network, bookings=None)
    began_s = process_time()
    simulate(replace(scenario, network=network))
    return (process_time() - began_s) / days


def _hdtn_plan() -> str:
    """Return a plan of 100,000 random contacts between 40 satellites and 10 stations, in HDTN's JSON format."""
    rng, contacts = Random(1), []
    for satellite in range(1, 41):
        for station in range(41, 51):
            begin_s = rng.randrange(5_000)
            for _ in range(125):
                end_s = begin_s + rng.randrange(200, 600)
                link = {"startTime": begin_s, "endTime": end_s, "rateBitsPerSec": 1_000_000, "owlt": 1}
                for source, dest in ((satellite, station), (station, satellite)):
                    contacts.append({"contact": len(contacts), "source": source, "dest": dest, **link})
                begin_s = end_s + rng.randrange(4_000, 30_000)
    return json.dumps({"contacts": contacts}, indent=4)
