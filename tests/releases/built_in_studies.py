"""The values by which programs select from the JSON of each built-in study, computed without running it."""

from __future__ import annotations

from pathlib import Path

from quorbit.example_menu import ExampleStudy, all_examples
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row

SENSITIVITY = " --sensitivity"
WITH_ALL_CHANGES = (
    *("smoke", "miner_in_orbit", "ground_relay_pbft", "byzantine_operator", "orbit_clients", "ethereum"),
    *("ethereum_in_orbit", "booked_passes", "iridium_forks", "no_ground_station"),
)
"""Examples whose sensitivity studies together have nearly all changes."""


def identifiers(name):
    """Return the metric behind each key of a study's `columns`, and the names of its variants."""
    plan = plan_study(Path(name.removesuffix(SENSITIVITY)), {"sensitivity": True} if SENSITIVITY in name else {})
    rows = [Row(key=variant, variant=variant, repetition=1, ok=True) for variant in plan.design.variants]
    found = plan.analyse(rows).to_dict()
    return {
        "columns": {key: column["metric"] for key, column in found.get("columns", {}).items()},
        "variants": [variant["name"] for variant in found["variants"]],
    }


def all_identifiers():
    """Return the identifiers of every built-in study, and of some sensitivity studies, by name."""
    names = [name for name, each in all_examples().items() if isinstance(each, ExampleStudy)]
    return {name: identifiers(name) for name in (*names, *(each + SENSITIVITY for each in WITH_ALL_CHANGES))}
