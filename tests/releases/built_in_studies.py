"""The values by which programs select from the JSON of each built-in study, computed without running it."""

from __future__ import annotations

from pathlib import Path

from quorbit.example_menu import ExampleStudy, all_examples
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row


def identifiers(name):
    """Return the metric behind each key of a study's `columns`, and the names of its variants."""
    plan = plan_study(Path(name), {})
    rows = [Row(key=variant, variant=variant, repetition=1, ok=True) for variant in plan.design.variants]
    found = plan.analyse(rows).to_dict()
    return {
        "columns": {key: column["metric"] for key, column in found.get("columns", {}).items()},
        "variants": [variant["name"] for variant in found["variants"]],
    }


def all_identifiers():
    """Return the identifiers of every built-in study, by its name."""
    return {name: identifiers(name) for name, each in all_examples().items() if isinstance(each, ExampleStudy)}
