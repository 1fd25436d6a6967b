"""The values by which programs select from the JSON of each built-in study, computed without running it."""

from __future__ import annotations

from pathlib import Path

from quorbit.example_menu import ExampleStudy, all_examples
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row

SENSITIVITY = " --sensitivity"
WITH_ALL_CHANGES = (
    *("smoke", "miner_in_orbit", "ground_relay_pbft", "byzantine_operator", "orbit_clients", "ethereum"),
    *("ethereum_in_orbit", "booked_passes", "iridium_forks", "no_ground_station", "cosmos_hub"),
    "smoke network.transport.kind=tcp network.transport.warm=false network.loss=0.001 network.isl_terminals=3",
    "smoke shell.polar_cutoff_deg=60 network.isl_delay_us=100",
    "bent_pipe network.gsl_acquisition_s=0.5",
    "litecoin_in_orbit constellation=starlink_2026",
    "ethereum_split consensus.parameters.publish_ms=0",
    "five_satellites ground_station.0.dish=starlink",
    "orbit_clients ground_station=[{name='Perth',dish='starlink_poor'}] network.transport.kind=tcp",
)
"""Examples with settings, whose sensitivity studies together have the released names of all changes."""


def identifiers(name):
    """Return the metric behind each key of a study's `columns`, and the names of its variants."""
    source, *settings = name.removesuffix(SENSITIVITY).split()
    plan = plan_study(Path(source), {"sensitivity": True, "settings": tuple(settings)} if SENSITIVITY in name else {})
    rows = [Row(key=variant, variant=variant, repetition=1, ok=True) for variant in plan.design.variants]
    found = plan.analyse(rows).to_dict()
    return {
        "columns": {key: column["metric"] for key, column in found.get("columns", {}).items()},
        "variants": [variant["name"] for variant in found["variants"]],
    }


def all_identifiers():
    """Return the identifiers of every built-in study, and of some sensitivity studies, by name."""
    names = [name for name, each in all_examples().items() if isinstance(each, ExampleStudy)]
    names += [each + SENSITIVITY for each in WITH_ALL_CHANGES]
    return {name: identifiers(name) for name in names}
