"""A saturation study: measures latency against throughput at loads around each variant's maximum (the knee).

A search first finds each knee. An ordinary study then runs with the load as one more varied setting.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

import msgspec

from quorbit.escaping import command_line
from quorbit.result.outcome import UNSAFE
from quorbit.scenario import Scenario
from quorbit.scenario.labels import PERCENT, Label
from quorbit.scenario.mistakes import Mistake
from quorbit.study.design.factors import Design, Factor, Level, join_words
from quorbit.study.design.names import as_line
from quorbit.study.findings import Capacity, Caveat, Findings, Measure
from quorbit.study.runs.row import Job, Row
from quorbit.study.runs.sweep import Sweep
from quorbit.study.saturation.knee import THROUGHPUT, Knee, search_knee, with_load
from quorbit.study.verdict.answer import compare_other_keys
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.cross_checks import describe_large_factor
from quorbit.study.verdict.troubles import describe_outcomes
from quorbit.time_units import three_digits

LOADS: Final = (0.1, 0.4, 0.7, 0.9, 1.0, 1.2)
"""The offered loads at which each curve is measured, as multiples of that curve's maximum throughput."""
RATE: Final = "workload.transactions_per_s"
_OF_THE_MODEL: Final = (
    "These limits follow from the scenario's link rates and CPU costs. A real program may saturate at a very"
    " different load."
)
_BEYOND: Final = "At or beyond the knee: a backlog builds up, so latency depends on the run length."
_DRAINING: Final = "No steady state: the backlog from the start is still draining, so both values are too high."
_EXCESS: Final = 0.02
"""The share by which throughput may exceed the offered load in a steady state. A margin for random arrivals
is added."""


def check_saturable(scenarios: Sequence[Scenario], design: Design, x: str) -> None:
    """Check that a study can be run with `--saturate`, which searches for the maximum throughput.

    The search controls the load, so the study must not vary the load or read it from a file. `x`, the requested x-axis,
    must be the throughput or "". Raises ScenarioError or ValueError otherwise.
    """
    if x not in ("", THROUGHPUT):
        raise ValueError(f"x = {x}: a saturation study has the throughput on its x axis; leave x out")
    varied = {key for values in design.values.values() for key in values}
    if any(key.endswith((".transactions_per_s", ".block_bytes")) for key in varied):
        raise ValueError("--saturate chooses the load itself; vary workload.block_max_bytes, or another key")
    for scenario in scenarios:
        workload = scenario.workload
        if traced := {index: each for index, each in enumerate(scenario.client) if each.trace is not None}:
            rates = (f'client.{i}={{at="{one.at}",to="{one.to}",transactions_per_s=100}}' for i, one in traced.items())
            text = f"--saturate cannot scale a file of transactions; give a rate with {command_line('--set', *rates)}"
            raise scenario.error([Mistake(("client", min(traced), "trace"), text)])
        if scenario.application is not None and not scenario.client:
            text = "takes its transactions from clients, so --saturate needs a [[client]] table, whose rate it raises"
            raise scenario.error([Mistake(("application",), text)])
        if workload.block_max_bytes < workload.transaction_bytes:
            text = f"must be at least transaction_bytes = {workload.transaction_bytes} for --saturate"
            raise scenario.error([Mistake(("workload", "block_max_bytes"), text, workload.block_max_bytes)])


def cross_with_loads(sweep: Sweep, old: Design, knees: Mapping[str, Knee]) -> tuple[Sweep, Design]:
    """Extend a study so that each variant runs at several loads near the highest load that it sustains.

    `knees` gives that highest load for each variant. Returns extended versions of `sweep` and of the design `old`.
    """
    label = Label("Load", PERCENT)
    levels = [Level(label.value(share), f"{label.value(share)} of the knee", share) for share in LOADS]
    kept = [index for index, factor in enumerate(old.factors) if len(factor.levels) > 1]
    variants, indices, values, finish = {}, {}, {}, {}
    for name, knee in knees.items():
        for index, share in enumerate(LOADS):
            rate, new = float(f"{share * knee.transactions_per_s:.3g}"), _name_load(name, share)
            variants[new] = with_load(sweep.variants[name], rate, knee.duration_s)
            indices[new] = [*(old.variants[name][factor] for factor in kept), index]
            values[new] = {**old.values.get(name, {}), RATE: repr(rate)}
            if sweep.finish is not None:
                finish[new] = sweep.finish[name]
    factors = [*(old.factors[index] for index in kept), Factor("load", label, levels, numeric=True)]
    return Sweep(variants, sweep.over, finish or None), Design(factors, indices, values, main=len(kept))


def _name_load(variant: str, share: float) -> str:
    return f"{variant} load {share:g}"


def find_knees(sweep: Sweep, run: Callable[[Sequence[Job]], Sequence[Row]]) -> dict[str, Knee]:
    """Find the highest load that each variant of a study sustains."""
    # The searches use the first repetition. They advance in lockstep, so that their runs can execute in parallel.
    searches = {name: search_knee(scenario) for name, scenario in sweep.variants.items()}
    waiting = {name: next(search) for name, search in searches.items()}
    found: dict[str, Knee] = {}
    while waiting:
        for row in run(replace(sweep, variants=dict(waiting)).jobs(1)):
            try:
                waiting[row.variant] = searches[row.variant].send(row)
            except StopIteration as end:
                found[row.variant] = end.value
                del waiting[row.variant]
    return {name: found[name] for name in searches}


def add_knees(findings: Findings, knees: Mapping[str, Knee], rows: Sequence[Row]) -> Findings:
    """Return a copy of a study's `findings` with each variant's maximum throughput added.

    `knees` gives the highest load that each variant sustains. Results at or above that load get a caveat, because a
    backlog builds up.
    """
    design = findings.design
    throughput = Comparison.of(rows, THROUGHPUT, findings.over, design)
    points, capacities, tops = {point.name: point for point in throughput.points()}, [], []
    for name, knee in knees.items():
        top = max((points[_name_load(name, share)] for share in LOADS), key=lambda point: point.mean or 0.0)
        tops.append(top.name)
        label = design.label(top.name, design.others)
        capacities.append(Capacity(name, label, top.mean or 0.0, top.start, top.end, knee.bottleneck, knee.gain))
    beyond = [_name_load(name, share) for name in knees for share in LOADS if share >= 1]
    of_the_model = Caveat("model", [], "the knee is not validated against real programs", _OF_THE_MODEL, marked=False)
    notes = [Caveat("knee", beyond, "a backlog builds up", _BEYOND), of_the_model]
    below = {_name_load(name, share) for name in knees for share in LOADS if share < 1}
    if draining := list(dict.fromkeys(row.variant for row in rows if row.variant in below and is_draining(row))):
        notes.append(Caveat("draining", draining, "the runs are too short for a steady state", _DRAINING))
    if rough := [each.label for each in capacities if each.transactions_per_s and not knees[each.name].bracketed]:
        whose = f" of {join_words(rough)}" if any(rough) else ""
        text = f"The search did not close in on the knee{whose}, so its value is uncertain. Longer runs may help."
        notes.append(Caveat("unbracketed", [], "", text, marked=False))

    def noted(measure: Measure) -> Measure:
        return msgspec.structs.replace(measure, caveats=[*measure.caveats, *notes])

    # A run beyond the knee may stall, which the footnotes say. Only a violation outweighs the capacities.
    unsafe = describe_outcomes(throughput, [row for row in rows if row.outcome == UNSAFE])
    others = compare_other_keys(throughput, tops)
    described = _describe(design, dict(zip(tops, capacities, strict=True)))
    sentences = [*unsafe, *described, *others.lines, *describe_large_factor(findings.cross_checks), _OF_THE_MODEL]
    return msgspec.structs.replace(
        findings,
        contrasts=others.contrasts,
        caveats=[*findings.caveats, *notes],
        columns={name: noted(measure) for name, measure in findings.columns.items()},
        sentences=sentences,
        verdict=" ".join(sentences),
        question=findings.question or "How much load does the chain sustain, and at what latency?",
        capacities=capacities,
    )


def is_draining(row: Row) -> bool:
    """Return True if a run was still clearing a backlog: its throughput clearly exceeds its offered load."""
    # Throughput is measured after the warm-up. The excess must be more than random noise explains.
    offered = row.numbers.get("workload.submitted_per_s")
    if not offered:
        return False
    noise: float = (offered * row.numbers["engine.virtual_s"]) ** -0.5
    return row.numbers.get(THROUGHPUT, 0.0) > offered * (1 + _EXCESS + 3 * noise)


def _describe(design: Design, capacities: Mapping[str, Capacity]) -> Iterator[str]:
    """Yield a line on the best and the worst curve. `capacities` are keyed by a variant of their curves."""
    ordered = sorted(capacities, key=lambda name: -capacities[name].transactions_per_s)
    for name in dict.fromkeys([ordered[0], ordered[-1]]):
        each = capacities[name]
        which = f" (the {'highest' if name == ordered[0] else 'lowest'} of {len(ordered)})" if ordered[2:] else ""
        limit = f"the bottleneck is {each.bottleneck}" if each.bottleneck else "no single resource is the bottleneck"
        clause = f"the chain saturates at {three_digits(each.transactions_per_s)} tx/s{which}; {limit}"
        clause = clause if each.transactions_per_s else "nothing becomes final at any load"
        yield as_line(design, clause, [name], without=design.main)
