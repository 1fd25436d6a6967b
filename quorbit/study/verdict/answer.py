"""Writes the verdict of a study, one line for each fact: the troubles, the findings, and what qualifies them."""

from collections.abc import Collection, Iterator, Sequence
from typing import Final, NamedTuple

from quorbit.study.design.factors import Design, join_words
from quorbit.study.design.names import FLIGHT, as_line, name_condition, name_key
from quorbit.study.design.repetition import CAN_VARY
from quorbit.study.findings import ONE_SUFFICES, Caveat, Contrast
from quorbit.study.verdict import templates
from quorbit.study.verdict.caveats import select_runs
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.contrasts import write_contrasts
from quorbit.study.verdict.deltas import DELTAS
from quorbit.study.verdict.node_clock import NODES
from quorbit.study.verdict.orbit_verdict import describe_move, find_worlds
from quorbit.study.verdict.paces import EMPTY_BLOCKS, PACES
from quorbit.study.verdict.pairs import find_pairs, holds
from quorbit.study.verdict.side_metrics import write_side_findings
from quorbit.study.verdict.transports import TRANSPORTS
from quorbit.study.verdict.troubles import describe_biases, describe_troubles
from quorbit.study.verdict.wording import Writer
from quorbit.study.worlds.traded_rates import RATES
from quorbit.time_units import format_duration

INTERVALS: Final = "Intervals are 95 %"
ONE_REPETITION: Final = "This is one repetition, so differences may be random."
MINING_INTERVAL: Final = "consensus.mining_interval_ms"
_ONLY_SHIFTED: Final = 'the placement (but select = "spread" keeps nearly the same distances)'


class Answer(NamedTuple):
    lines: list[str]
    contrasts: list[Contrast]


def write_answer(comparison: Comparison, notes: Sequence[Caveat] = ()) -> tuple[Answer, list[Caveat]]:
    """Return a verdict, and a caveat wherever the repetitions are too few for it.

    `notes` are the caveats that do not come from the runs.
    """
    writer, design = Writer(comparison), comparison.design
    moved = describe_move(writer, notes)
    found = compare_keys(writer, notes, without=find_worlds(design, notes) if moved else None)
    lines = [*mention_programs(notes), *describe_troubles(comparison), *moved, *found.lines]
    if not moved and not found.lines:
        lines.append(_describe_alone(writer))
    lines += [as_line(design, note.summary, note.variants) for note in notes if note.kind == RATES]
    lines += _mention_timers(comparison)
    lines += [note.text for note in notes if note.kind in (PACES, TRANSPORTS, DELTAS, EMPTY_BLOCKS, NODES)]
    lines += [templates.NO_RARE_EVENTS for each in design.factors if each.key == FLIGHT]
    return Answer(lines, found.contrasts), [*writer.find_clusters(), *writer.find_wide_intervals()]


def mention_programs(notes: Sequence[Caveat]) -> list[str]:
    """Return the note that no program ran, if there is one. It comes before all other lines."""
    return [note.text for note in notes if note.kind == "programs"][:1]


def compare_keys(writer: Writer, notes: Sequence[Caveat] = (), without: int | None = None) -> Answer:
    """Return at least one line for each varied key but `without`; none if no run has a value."""
    comparison, design = writer.comparison, writer.design
    if not any(each.count for each in writer.estimates.values()):
        return Answer([], [])
    keys = [index for index, factor in enumerate(design.factors) if factor.levels[1:] and index != without]
    is_exact = any(note.kind == ONE_SUFFICES for note in notes)
    candidates = find_pairs(comparison, keys, is_exact=is_exact)
    pairs = [pair for pair in candidates if holds(comparison, pair)]
    writer.leave_open(pairs)
    sides = write_side_findings(comparison, candidates, is_exact=is_exact)
    own = write_contrasts(writer, pairs)
    lines = [each.sentence for each in (*sides.leading, *own, *sides.trade_offs)]
    for key in keys:
        if all(pair.factor != key for pair in pairs):
            clause = templates.NO_PAIRS.format(key=name_key(design.factors[key]), metric=writer.subject)
            lines.append(as_line(design, clause))
    lines += describe_biases(writer, candidates)
    # Programs find the contrasts of the study's metric first.
    return Answer(lines, [*own, *sides.leading, *sides.trade_offs])


def compare_other_keys(comparison: Comparison, names: Collection[str], setting: str = "") -> Answer:
    """Compare one variant of each curve by the keys beside the main one."""
    design, rows = comparison.design, [*comparison.runs[name] for name in names]
    if not design.others:
        return Answer([], [])
    levels = {}
    for name in names:
        levels[name] = [design.variants[name][index] for index in design.others]
    others = Design([design.factors[index] for index in design.others], levels, design.values)
    narrowed = Comparison.of(rows, comparison.metric.text, comparison.over, others, comparison.substitutes)
    return compare_keys(Writer(narrowed, setting))


def _describe_alone(writer: Writer) -> str:
    """Describe a study in which nothing can be compared, because it has one variant or no values."""
    name = writer.comparison.standings[0].name
    if not writer.estimates[name].count:
        return as_line(writer.design, templates.NO_VALUES.format(noun=writer.noun))
    return as_line(writer.design, templates.ALONE.format(metric=writer.subject, value=writer.value(name)))


def _mention_timers(comparison: Comparison) -> Iterator[str]:
    """Yield a line if timers make most of the finality of some variants, and the metric includes that time."""
    if not any(part in comparison.metric.key for part in ("finality", "latency", "confirmation")):
        return
    runs = select_runs(comparison.runs, lambda row: bool(row.timers))
    timed = {name: rows[0] for name, rows in runs.items() if 2 * len(rows) > comparison.repetitions}
    if timed:
        slowest = max(timed.values(), key=lambda row: row.numbers.get("timers.wait_ms", 0.0))
        cause, design = slowest.timers, comparison.design
        if any(row.timers != cause for row in timed.values()):
            cause = f"{name_condition(design, [slowest.variant])}, {cause}"
        yield as_line(design, templates.TIMERS.format(cause=cause), timed)


# What the numbers hold for


def describe_mining_interval(comparison: Comparison) -> str:
    """Return a phrase such as "a block interval of 2 s" for a rate of forks, unless the study varies that interval."""
    design, runs = comparison.design, comparison.runs
    if not comparison.metric.counts_forks or any(each.key.endswith(".block_interval_s") for each in design.factors):
        return ""
    found: dict[float, list[str]] = {}
    for name, rows in runs.items():
        for interval_ms in {row.numbers[MINING_INTERVAL] for row in rows if MINING_INTERVAL in row.numbers}:
            found.setdefault(interval_ms, []).append(name)
    texts = []
    for interval_ms, names in sorted(found.items()):
        condition = f" ({name_condition(design, names)})" if len(found) > 1 else ""
        texts.append(format_duration(interval_ms / 1e3) + condition)
    return f"a block interval of {join_words(texts, 'or')}" if texts else ""


def describe_scope(comparison: Comparison, *, spread: bool = False) -> str:
    """Say what the repetitions vary. `spread` says that some committee is placed with `select = "spread"`."""
    design, count = comparison.design, comparison.repetitions
    words = dict(CAN_VARY)
    if spread:
        words["places"] = _ONLY_SHIFTED
    over = [words.get(each, each) for each in comparison.over]
    if count > 1:
        return f"{INTERVALS}, over {count} repetitions{f' that vary {join_words(over)}' if over else ''}."
    return ONE_REPETITION if design.axis.numeric or design.others else ""
