"""Writes a line for each kind of trouble in a study's runs, and for each cause of a stop or a split."""

from collections import Counter
from collections.abc import Sequence
from itertools import permutations
from typing import Final

from quorbit.result.outcome import FINISHED, HEALTHY, SPLIT, STOPPED, UNDECIDED, UNEVEN, UNFINISHED
from quorbit.study.design.names import as_line
from quorbit.study.findings import FAILED, Caveat
from quorbit.study.runs.row import Row
from quorbit.study.verdict import templates
from quorbit.study.verdict.caveats import REVERSED, SILENT, advise_duration, format_times, normalise_warning
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.pairs import Pair, holds
from quorbit.study.verdict.spared_leaders import SPARED_LEADER
from quorbit.study.verdict.wording import Writer

_RESTATED: Final = {"partitioned": (SPLIT,)} | dict.fromkeys(("stopped", "incomplete", UNDECIDED), (STOPPED, UNDECIDED))
"""The outcomes that a kind of caveat only restates."""


def describe_troubles(comparison: Comparison) -> list[str]:
    """Return the lines on outcomes and on other doubts."""
    design = comparison.design
    lines = describe_outcomes(comparison, comparison.rows)
    for caveat in comparison.caveats.found:
        if variants := _find_untold(comparison, caveat):
            lines.append(as_line(design, caveat.summary, variants))
    return list(dict.fromkeys(lines))


def describe_biases(writer: Writer, pairs: Sequence[Pair]) -> list[str]:
    """Return a line on the variants whose bias withholds a pair, and one on those that are worse despite theirs."""
    comparison = writer.comparison
    withheld, worse = set[str](), set[str]()
    for pair in pairs:
        biased = {name for name, other in permutations(pair.names) if comparison.biases.favours(name, other)}
        if holds(comparison, pair):
            worse |= biased
        else:
            withheld |= biased
    lines = []
    for template, some in ((templates.NOT_COMPARED, withheld), (templates.WORSE_STILL, worse - withheld)):
        if names := [name for name in writer.design.variants if name in some]:
            lines.append(as_line(writer.design, template.format(metric=writer.subject), names))
    return lines


def _find_untold(comparison: Comparison, caveat: Caveat) -> list[str]:
    """Return the variants for which a caveat is trouble that no line on outcomes tells."""
    if caveat.kind == FAILED:
        return [name for name in caveat.variants if _fails_otherwise(comparison, name)]
    if caveat.is_doubt or caveat.kind in (REVERSED, SILENT, SPARED_LEADER):
        outcomes = _RESTATED.get(caveat.kind, ())
        told = {row.variant for row in comparison.rows if row.outcome in outcomes}
        return [name for name in caveat.variants if name not in told]
    return []


def _fails_otherwise(comparison: Comparison, name: str) -> bool:
    """Return True if a variant lacks a value in some repetition, and the outcome of that run does not explain it."""
    rows = comparison.runs[name]
    lacking = (row for row in rows if row.value_of(comparison.metric) is None)
    return len(rows) < comparison.repetitions or any(row.outcome in ("", HEALTHY, UNEVEN, FINISHED) for row in lacking)


def describe_outcomes(comparison: Comparison, rows: Sequence[Row]) -> list[str]:
    """Return the lines on those of the `rows` that were not healthy, the most serious first."""
    alike: dict[tuple[object, ...], list[Row]] = {}
    if all(row.outcome == UNFINISHED for row in comparison.rows) and comparison.metric.is_reported:
        return []  # the algorithm may have no end
    for kind in templates.OUTCOMES:
        for row in (row for row in rows if row.outcome == kind):
            # A cut is one cause, however it divides the votes.
            cause = normalise_warning(row.outcome_cut or row.outcome_detail) if kind in (STOPPED, SPLIT) else ""
            alike.setdefault((kind, _is_expected(row), "outcome.at_s" in row.numbers, cause), []).append(row)
    return [_describe_outcome(comparison, some) for some in alike.values()]


def _is_expected(row: Row) -> bool:
    """Return True if a run committed nothing and yet passed its checks, which needs `expect.progress = false`."""
    return row.ok and row.outcome in (STOPPED, UNDECIDED) and "outcome.at_s" not in row.numbers


def _describe_outcome(comparison: Comparison, rows: Sequence[Row]) -> str:
    metric, kind, variants = comparison.metric, rows[0].outcome, Counter(row.variant for row in rows)
    times_s = [row.numbers["outcome.at_s"] for row in rows if "outcome.at_s" in row.numbers]
    counts = " to ".join(dict.fromkeys(str(end(variants.values())) for end in (min, max)))
    template, cause = templates.OUTCOMES[kind], _describe_cause(comparison, rows)
    is_measured = all(not row.ok and row.counts_for(metric) and metric.key in row.numbers for row in rows)
    if kind == UNDECIDED and is_measured and not metric.needs_finality:
        template, cause = templates.TOO_SHORT, ""
    elif _is_expected(rows[0]):
        template = templates.AS_EXPECTED
    elif kind == STOPPED and not times_s:
        template = templates.NEVER_STARTED
    after = f" after {format_times(times_s)}" if times_s else ""
    runs = f"{counts} of {comparison.repetitions} runs" if comparison.repetitions > 1 else "the run"
    clause = template.format(after=after, runs=runs, noun=metric.label.noun)
    return as_line(comparison.design, f"{clause}: {cause}" if cause else clause, variants)


def _describe_cause(comparison: Comparison, rows: Sequence[Row]) -> str:
    """Return the cause of the runs' outcome or, if that is undecided, the option that decides it."""
    first, details = rows[0], list(dict.fromkeys(row.outcome_detail for row in rows))
    if details[0]:
        return f"for example, {details[0]}" if details[1:] else details[0]
    if first.outcome == UNDECIDED and (comparison.metric.is_success or not _is_expected(first)):
        return advise_duration(rows, comparison.metric)
    return templates.UNKNOWN_CAUSE if first.outcome == STOPPED and "outcome.at_s" in first.numbers else ""
