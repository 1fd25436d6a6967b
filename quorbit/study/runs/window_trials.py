"""Plans a study of windows (`at_s`): whether it draws the first leader, how often it repeats, and if it is worth it."""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from statistics import mean, stdev
from typing import Final

from quorbit.scenario import Scenario
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.study.design.factors import Design
from quorbit.study.findings import ONE_SUFFICES, Caveat
from quorbit.study.metrics.metric import Metric
from quorbit.study.runs.row import Job, Row
from quorbit.time_units import format_duration

TRIALS: Final = 3
"""Number of repetitions of a trial window, and the fewest that give a useful interval."""
SAME: Final = 0.01
"""If the trials differ by less than this share, one repetition is enough."""
PRECISION: Final = 0.05
"""Otherwise, the repetitions aim at intervals of this relative half-width."""
_STUDENT: Final = 2.5
"""Student's t at 97.5 % for about six repetitions."""


def choose_trials(variants: Mapping[str, Scenario]) -> list[str]:
    """Return the variants of the middle and the last window."""
    times_s = sorted({each.at_s for each in variants.values() if each.at_s is not None})
    return [name for name, each in variants.items() if each.at_s in (times_s[len(times_s) // 2], times_s[-1])]


def covers_part_of_rotation(scenario: Scenario, row: Row) -> bool:
    """Return True if the leader changed in turn during the run, but not all replicas had a turn."""
    facts, numbers = load_scenario_protocol(scenario).facts, row.numbers
    views = round(numbers.get("consensus.views_per_block", 0.0) * numbers.get("consensus.committed_blocks", 0.0))
    # A stable leader has the run's first view, and loses it only by a timeout.
    has_lead_in = scenario.lead_in_s or scenario.duration_blocks
    rotates = views - numbers.get("consensus.view_changes", 0.0) > (0 if has_lead_in else 1)
    replicas = numbers.get("compute.utilisation.count", 0.0) - numbers.get("followers.count", 0.0)
    return facts.has_leaders and rotates and views / facts.views_per_turn < replicas


def note_same_leaders() -> Caveat:
    clause = "each window has only the same few leaders"
    text = f"E{clause[1:]}, whose times may be far from the others'; use --over leader,chance with --repeat 10."
    return Caveat("leaders", [], clause, text, marked=False)


def count_repetitions(
    jobs: Callable[[int], Sequence[Job]], metric: Metric, most: int, run: Callable[[Sequence[Job]], Sequence[Row]]
) -> tuple[int, list[Caveat]]:
    """Repeat some windows, and return how many repetitions their scatter calls for, with a note if one is enough.

    `jobs` gives those windows for a repetition. Values that are missing or 0 may be rare events, and get the `most`.
    If no trial has a value, the scenario probably lacks the metric, and more repetitions would be wasted.
    """
    values: dict[str, list[float]] = {}
    rows = run([*jobs(number) for number in range(1, TRIALS + 1)])
    found = [row.value_of(metric) for row in rows]
    if all(value is None for value in found):
        return min(most, TRIALS), []
    for row, value in zip(rows, found, strict=True):
        values.setdefault(row.variant, []).append(value or 0.0)
    if metric.is_success or not all(map(all, values.values())):
        return most, []
    if all(max(each) - min(each) < SAME * abs(mean(each)) for each in values.values()):
        clause = f"{TRIALS} trials of some windows agreed within {100 * SAME:g} % in {metric.label.noun}"
        return 1, [Caveat(ONE_SUFFICES, [], clause, f"There is one repetition, because {clause}.", marked=False)]
    scatter = max(stdev(each) / mean(map(abs, each)) for each in values.values())
    return min(most, max(TRIALS, math.ceil((_STUDENT * scatter / PRECISION) ** 2))), []


def describe_waste(variants: Mapping[str, Scenario], design: Design, repetitions: int) -> Iterator[str]:
    """Yield a warning if the windows of a curve overlap, or simulate more than one run over all of them would."""
    for index in (index for index, factor in enumerate(design.factors) if factor.key == "at_s" and factor.numeric):
        for group in design.groups(index):
            windows = sorted((variants[name] for name in group), key=lambda each: each.at_s or 0.0)
            if any(each.duration_blocks for each in windows):  # their `duration_s` is only a limit
                continue
            ends_s = [(each.at_s or 0.0) + each.duration_s for each in windows]
            whole = f"one run with duration_s={ends_s[-1]:.10g}"
            simulated_s = repetitions * sum(each.run_s for each in windows)
            if any(end_s > (later.at_s or 0.0) for end_s, later in zip(ends_s, windows[1:], strict=False)):
                length = format_duration(windows[0].duration_s)
                yield f"the windows overlap, because each lasts {length}; set a shorter duration_s, or make {whole}"
                return
            if simulated_s > ends_s[-1]:
                times = f" and {repetitions} repetitions" if repetitions > 1 else ""
                cost = f"with their lead-ins{times}, the windows simulate {simulated_s:,.0f} s"
                yield f"{cost}, which is more than {whole}; use fewer or shorter windows"
                return
