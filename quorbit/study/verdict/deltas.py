"""Tells which runs of a study have derived a longer Δ from their routes or blocks."""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from quorbit.scenario import Scenario
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.scenario.merge.derived_delta import describe_longer_delta, with_derived_delta
from quorbit.study.design.factors import MOST_NAMED, Design
from quorbit.study.design.names import name_condition
from quorbit.study.findings import Caveat
from quorbit.study.runs.row import Row

DELTAS: Final = "deltas"


def note_deltas(design: Design, rows: Sequence[Row]) -> list[Caveat]:
    """Return a note if some runs have a longer Δ. It names the variants of each value, unless there are many."""
    found: dict[str, set[float]] = {}
    for row in rows:
        if row.longer_delta_ms and row.variant in design.variants:
            found.setdefault(row.variant, set()).add(row.longer_delta_ms)
    if not found:
        return []
    names_by_value: dict[str, list[str]] = {}
    for name in sorted(found, key=lambda name: max(found[name])):
        names_by_value.setdefault(_format_range(found[name]), []).append(name)
    if len(names_by_value) > MOST_NAMED:
        names_by_value = {_format_range({*some for some in found.values()}): list(found)}
    values = (f"{value}{_name_variants(design, names)}" for value, names in names_by_value.items())
    return [Caveat(DELTAS, [], "Δ was raised", describe_longer_delta(", ".join(values)), marked=False)]


def _name_variants(design: Design, names: Sequence[str]) -> str:
    if len(names) == len(design.variants):
        return ""
    if len(names) > MOST_NAMED:
        return f" (in {len(names)} of {len(design.variants)} variants)"
    return f" ({name_condition(design, names)})"


def _format_range(values_ms: Collection[float]) -> str:
    low_ms, high_ms = min(values_ms), max(values_ms)
    return f"{high_ms:,.0f} ms" if low_ms == high_ms else f"{low_ms:,.0f} to {high_ms:,.0f} ms"


def with_deltas(scenarios: Mapping[str, Scenario], rows: Sequence[Row]) -> dict[str, Scenario]:
    """Return the `scenarios` of the variants' first repetitions, each with the Δ that its run had."""
    settled = dict(scenarios)
    for row in rows:
        if row.repetition == 1 and row.longer_delta_ms and (scenario := scenarios.get(row.variant)) is not None:
            settled[row.variant] = with_derived_delta(scenario, load_scenario_protocol(scenario), row.longer_delta_ms)
    return settled
