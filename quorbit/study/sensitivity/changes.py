"""Plans a sensitivity study: each variant as written, and with one alternative to one assumption at a time.

The alternatives become one more factor of an ordinary study. Trial runs then shorten the runs to their steady state.
"""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import replace
from typing import Final

from quorbit.bounds.default_delta import with_default_delta
from quorbit.escaping import command_line
from quorbit.measure.lead_in import counted_s
from quorbit.scenario import Scenario, ScenarioError
from quorbit.scenario.assumptions import TOPICS, list_assumptions
from quorbit.scenario.assumptions.alternatives import Alternative, Assumption
from quorbit.scenario.assumptions.network import duration_for_dishes_s, duration_for_handovers_s
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.scenario.labels import Label
from quorbit.scenario.merge.derived_delta import derives_delta, lengthened_delta_ms
from quorbit.scenario.unused.keys import excuse, unused_keys
from quorbit.study.design.factors import Design, Factor, Level
from quorbit.study.design.study_options import MergedStudy
from quorbit.study.design.variants import Variant
from quorbit.study.findings import Caveat, Change
from quorbit.study.metrics.metric import Metric
from quorbit.study.runs.row import Job, Row
from quorbit.study.runs.sweep import Sweep
from quorbit.study.verdict.caveats import format_times
from quorbit.world.build import build_world

AS_WRITTEN: Final = "as written"
REPEAT: Final = 5
"""The default number of repetitions, unless a study file is given."""
LEAST_BLOCKS, LEAST_MINED, LEAST_LATENCIES = 20, 200, 6
"""A shortened run has this many final blocks, or mined ones, and lasts this many times its median latency."""
FIRST_TRIAL_S: Final = 2.0
_GROWTH: Final = 4
"""The largest factor between the lengths of two trial runs. A few blocks say little about their rate."""
_ONE_AT_A_TIME: Final = "Each change is made alone. Several together can matter more."


def cross_with_changes(
    merged: MergedStudy, chosen: Sequence[Variant], written: Mapping[str, Scenario], old: Design
) -> tuple[dict[str, Scenario], Design, list[Change], list[Caveat]]:
    """Return the scenarios, the design, the changes and the caveats of a study with every alternative.

    `written` has the scenarios of the variants `chosen`. A variant without a form of its own of some alternative takes
    another's settings, or else has no runs. It stays as written only if it lacks the part that they would change.
    """
    lengths = {name: _length_in_seconds(each) for name, each in written.items()}
    in_seconds = {one.name: merged.scenario_of(one, lengths[one.name]) for one in chosen if lengths[one.name]}
    written = {**written, **in_seconds}
    kept = [index for index, factor in enumerate(old.factors) if len(factor.levels) > 1]
    scenarios, indices, values = dict[str, Scenario](), dict[str, list[int]](), dict[str, dict[str, str]]()
    levels, changes, notes = list[Level](), list[Change](), [Caveat("model", [], "", _ONE_AT_A_TIME, marked=False)]
    if longer := sorted({*settings for settings in lengths.values()}):
        text = f"Runs have {' or '.join(longer)} instead of counting blocks, so that handovers and dish pauses show."
        notes.append(Caveat("model", [], "", text, marked=False))

    def name_of(variant: str, change: str) -> str:
        return f"{variant} {change}" if kept else change

    def add(change: str, changed: Mapping[str, Scenario], alternatives: Mapping[str, Alternative]) -> None:
        for variant in written:
            name = name_of(variant, change)
            indices[name] = [*(old.variants[variant][factor] for factor in kept), len(levels)]
            values[name] = dict(old.values.get(variant, {}))
            if (scenario := changed.get(variant)) is not None:
                # The user wrote none of the changes, so they add no warnings about keys without effect.
                scenarios[name] = excuse(scenario, unused_keys(scenario).keys() - unused_keys(written[variant]).keys())
            if variant in alternatives:
                values[name] |= dict(each.split("=", 1) for each in alternatives[variant].settings)
                if doubt := alternatives[variant].doubt:
                    notes.append(Caveat("model", [name], doubt, doubt, comparable=True))
        levels.append(Level(change, change))

    add(AS_WRITTEN, written, {})
    for assumption, alternatives in _collect_alternatives(written):
        first = next(iter(alternatives.values()))
        changed, refused = _load_changed(merged, chosen, alternatives, lengths)
        skipped = []
        if not refused:
            for variant in [each for each in chosen if each.name not in changed]:
                own = written[variant.name]
                scenario = _load_with(merged, variant, [*lengths[variant.name], *first.settings])
                if scenario is not None and _can_take(assumption, own, scenario):
                    changed[variant.name], alternatives[variant.name] = scenario, first
                elif scenario is None and assumption.topic not in _list_assumed(own):
                    changed[variant.name] = own
                else:
                    skipped.append(name_of(variant.name, first.name))
            add(first.name, changed, alternatives)
        about = first.name, assumption.topic, assumption.text, [*first.settings], first.source
        changes.append(Change(*about, refused, skipped))
    factors = [*(old.factors[index] for index in kept), Factor("change", Label("Change"), levels)]
    return scenarios, Design(factors, indices, values, main=len(kept)), changes, notes


def _length_in_seconds(scenario: Scenario) -> list[str]:
    """Return the setting that gives a scenario which counts blocks enough time for its handovers and dish pauses."""
    needed_s = max(duration_for_handovers_s(scenario), duration_for_dishes_s(scenario))
    return [f"duration_s={needed_s:g}"] if scenario.duration_blocks and needed_s else []


def _collect_alternatives(written: Mapping[str, Scenario]) -> list[tuple[Assumption, dict[str, Alternative]]]:
    """Return each alternative's assumption, and its form for each variant to which it applies."""
    found: dict[str, tuple[Assumption, dict[str, Alternative]]] = {}
    for variant, scenario in written.items():
        for assumption in list_assumptions(_with_own_delta(scenario)):
            for each in list_alternatives(assumption, scenario):
                found.setdefault(each.name, (assumption, {}))[1][variant] = each
    return sorted(found.values(), key=lambda entry: list(TOPICS).index(entry[0].topic))


def _with_own_delta(scenario: Scenario) -> Scenario:
    """Return the scenario with the Δ that its run derives, from which the alternative to that Δ must start."""
    if not derives_delta(scenario):
        return scenario
    try:
        derived = with_default_delta(build_world(scenario, warn=False), load_scenario_protocol(scenario)).scenario
    except ScenarioError:  # the runs report it
        return scenario
    return derived if lengthened_delta_ms(derived) else scenario


def list_alternatives(assumption: Assumption, scenario: Scenario) -> Sequence[Alternative]:
    """Return all alternatives to one of a scenario's assumptions. This may build the scenario's network."""
    if assumption.fitted is None:
        return assumption.alternatives
    try:
        start = build_world(scenario, warn=False).delays.at(0)
    except ScenarioError:  # the runs report it
        return assumption.alternatives
    slowest_ms = float(start.mean_delay_ns.max(initial=0, where=start.reachable)) / 1e6
    return [*assumption.alternatives, assumption.fitted(slowest_ms)]


def _load_changed(
    merged: MergedStudy,
    chosen: Sequence[Variant],
    alternatives: Mapping[str, Alternative],
    lengths: Mapping[str, Sequence[str]],
) -> tuple[dict[str, Scenario], str]:
    """Load the variants with their form of one alternative. Returns their scenarios, or why it cannot run."""
    changed = {}
    for variant in (each for each in chosen if each.name in alternatives):
        settings = alternatives[variant.name].settings
        if varied := merged.find_varied(settings):
            return {}, f"the study itself varies {varied}"
        try:
            changed[variant.name] = merged.scenario_of(variant, [*lengths[variant.name], *settings])
        except ScenarioError as error:
            return {}, error.reasons[0].removeprefix("with ")
    return changed, ""


def _load_with(merged: MergedStudy, variant: Variant, settings: Sequence[str]) -> Scenario | None:
    try:
        return merged.scenario_of(variant, settings)
    except ScenarioError:
        return None


def _can_take(assumption: Assumption, written: Scenario, changed: Scenario) -> bool:
    """Return True if a variant can take the settings of an alternative to another variant's `assumption`.

    They must not replace a different assumption, for which their name is false, such as "half the block interval".
    """
    before = _list_assumed(written).get(assumption.topic)
    after = _list_assumed(changed).get(assumption.topic)
    return before in (None, assumption.text, after)


def _list_assumed(scenario: Scenario) -> dict[str, str]:
    return {each.topic: each.text for each in list_assumptions(_with_own_delta(scenario))}


def shorten_runs(
    sweep: Sweep, design: Design, metric: Metric, run: Callable[[Sequence[Job]], Sequence[Row]]
) -> tuple[Sweep, list[Caveat]]:
    """Shorten the runs as far as their steady state allows. Returns the new sweep, and a caveat if it differs.

    `run` makes trial runs of the first repetition. A change starts from the length of its variant as written, and gets
    longer runs only if it has less than half of the blocks.
    """
    steady = {name for name, each in sweep.variants.items() if _is_steady(each) and each.duration_blocks is None}
    groups = []
    for group in design.groups():
        planned = [name for name in group if name in sweep.variants]
        if steady.issuperset(planned):
            groups.append(planned)
    if not groups or not metric.is_steady:
        return sweep, []
    durations_s = _lengthen(sweep, {group[0]: FIRST_TRIAL_S for group in groups}, metric, run, 1.0)
    changed = {name: durations_s[first] for first, *others in groups for name in others}
    durations_s |= _lengthen(sweep, changed, metric, run, 0.5)
    shorter = {name: each for name, each in durations_s.items() if each < sweep.variants[name].duration_s}
    if not shorter:
        return sweep, []
    keep = command_line("--set", f"duration_s={sweep.variants[next(iter(shorter))].duration_s:g}")
    text = f"Runs were shortened, and last {format_times(durations_s.values())}; {keep} keeps their length."
    note = Caveat("model", [], "", text, marked=False)
    return replace(sweep, variants=sweep.variants | _with_durations(sweep, shorter)), [note]


def _lengthen(
    sweep: Sweep,
    first_s: Mapping[str, float],
    metric: Metric,
    run: Callable[[Sequence[Job]], Sequence[Row]],
    share: float,
) -> dict[str, float]:
    """Lengthen trial runs from `first_s` until they have `share` of the blocks of a steady state, or full length."""
    found = dict[str, float]()
    waiting = {name: max(each, duration_for_handovers_s(sweep.variants[name])) for name, each in first_s.items()}
    while waiting:
        full = {name: sweep.variants[name].duration_s for name in waiting}
        for name, duration_s in waiting.items():
            found[name] = duration_s if duration_s < 0.75 * full[name] else full[name]
        trials = _with_durations(sweep, {name: found[name] for name in waiting if found[name] < full[name]})
        rows = run(replace(sweep, variants=trials).jobs(1)) if trials else ()
        needed_s = {row.variant: max(_find_needs_s(row, metric, share), default=0.0) for row in rows}
        longer_s = {
            name: min(1.15 * each, _GROWTH * found[name]) for name, each in needed_s.items() if each > found[name]
        }
        waiting = {name: float(f"{each:.2g}") for name, each in longer_s.items()}
    return found


def _find_needs_s(row: Row, metric: Metric, share: float) -> Iterator[float]:
    """Yield the run lengths that a trial run suggests; none if it could not run."""
    if duration_s := counted_s(row.numbers):
        blocks = row.numbers.get("consensus.committed_blocks", 0.0)
        if not blocks or metric.key not in row.numbers:
            yield math.inf
            return
        finality_s = row.numbers.get("consensus.finality_ms.p50", 0.0) / 1e3
        yield finality_s + (duration_s - finality_s) * share * (LEAST_MINED if row.mined else LEAST_BLOCKS) / blocks
        yield LEAST_LATENCIES * (row.numbers[metric.key] / 1e3 if metric.label.unit == "ms" else finality_s)
        if row.overloaded and share == 1:  # as written, the latency then depends on the length
            yield math.inf


def _with_durations(sweep: Sweep, durations_s: Mapping[str, float]) -> dict[str, Scenario]:
    return {name: replace(sweep.variants[name], duration_s=each) for name, each in durations_s.items()}


def _is_steady(scenario: Scenario) -> bool:
    """Return True unless a scenario has events at certain times, or a start-up, that a shorter run would distort."""
    network = scenario.network
    cold = network.transport.rules is not None and not network.transport.warm
    timed = scenario.fault or scenario.consensus.epochs or any(client.trace for client in scenario.client)
    return not (cold or timed or network.store_and_forward or network.file)
