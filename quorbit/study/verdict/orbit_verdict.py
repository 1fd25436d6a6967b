"""The verdict on each placement of `--worlds`: faster, slower or not known, and the paired differences behind that."""

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from quorbit.study.design.factors import Design
from quorbit.study.design.names import as_line
from quorbit.study.findings import Caveat
from quorbit.study.metrics.ranking import Contender
from quorbit.study.metrics.units import count_decimals, format_interval
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.moved_losses import describe_moved_losses, table_stakes
from quorbit.study.verdict.pairs import Pair, holds, judge_pair
from quorbit.study.verdict.wording import Writer
from quorbit.study.worlds.notes import IN_A_ROW, MOVE, STILL, STILL_BIAS
from quorbit.study.worlds.placements import FILED, NETWORK, PLACEMENTS, Placement
from quorbit.time_units import three_digits

_SMALLEST_PERCENT: Final = 0.1
_MEAN_FINALITY: Final = "consensus.finality_ms.mean"
_Point = Mapping[str, str]
"""The variants that differ only in their world, by the name of that world."""


def find_worlds(design: Design, notes: Sequence[Caveat]) -> int | None:
    """Return the index of the factor that `--worlds` has added, or None in any other study."""
    if all(note.kind != MOVE for note in notes):
        return None
    return max((index for index, factor in enumerate(design.factors) if factor.key == NETWORK), default=None)


def describe_move(writer: Writer, notes: Sequence[Caveat]) -> list[str]:
    """Return the verdict on all placements of hosts, which weigh the same, and then what moved hosts lose.

    Returns nothing without `--worlds`, without values, or for a success rate.
    """
    design, factor = writer.design, find_worlds(writer.design, notes)
    if factor is None or writer.metric.is_success or not any(each.count for each in writer.estimates.values()):
        return []
    points = []
    for group in design.groups(factor):
        points.append({design.level(name, factor).text: name for name in group})
    placements = [each for each in PLACEMENTS if points[0].keys() >= {each.reference, *each.worlds}]
    stand_still = any(note.kind == STILL for note in notes)
    bias = STILL_BIAS if stand_still else 0.0
    sentences = [_describe_point(writer, factor, each, point, bias) for each in placements for point in points]
    for note in (note for note in notes if note.kind == IN_A_ROW):
        affected = [point for point in points if set(point.values()) <= set(note.variants)]
        sentences += [note.text, *_describe_means(writer, factor, placements[0], affected)]
    losses = describe_moved_losses(writer.comparison) if len(points) == 1 and FILED in points[0] else ""
    return list(filter(None, [*sentences, losses]))


def _describe_means(writer: Writer, factor: int, placement: Placement, points: Sequence[_Point]) -> Iterator[str]:
    """Yield the mean beside a percentile of finality or latency, and mean finality beside any other metric."""
    comparison, key = writer.comparison, writer.metric.key
    waits = re.fullmatch(r"([\w.]+\.(?:finality|transaction_latency)_ms)\.\w+", key)
    mean = f"{waits[1]}.mean" if waits else _MEAN_FINALITY
    if mean == key:
        return
    means = Writer(Comparison.of(comparison.rows, mean, comparison.over, writer.design))
    for point in points:
        if any(means.estimates[name].count for name in point.values()):
            yield as_line(writer.design, _list_values(means, placement, point), point.values(), without=factor)


def _name_placement(writer: Writer, placement: Placement, point: _Point) -> str:
    rows = writer.comparison.runs[point[placement.reference]]
    stakes = [table_stakes(row, moved=True) for row in rows]
    shares = [sum(each.values()) for each in stakes if each]
    if FILED not in placement.worlds or not shares:
        return placement.phrase
    percents = " to ".join(dict.fromkeys(f"{100 * end(shares):.3g}" for end in (min, max)))
    return f"with {percents} % of the stake {placement.phrase}"


def _judge_move(writer: Writer, factor: int, placement: Placement, point: _Point, bias: float) -> tuple[str, str]:
    """Return a verdict, and any reason why it is "not known".

    It is "faster" or "slower" only if all worlds of a placement agree. The first may be too fast by the share `bias`.
    """
    comparison, is_time = writer.comparison, writer.metric.label.unit == "ms"
    subject, lower, higher = ("the chain", "faster", "slower") if is_time else (writer.subject, "lower", "higher")
    unknown = f"it is not known whether {subject} is {lower} or {higher}"
    reference, *names = (point[world] for world in (placement.reference, *placement.worlds))
    if all(writer.estimates[name].high == 0 and None not in comparison.values[name] for name in (reference, *names)):
        return f"{writer.subject} is 0 in every run, as {placement.reference}", ""
    if comparison.repetitions < 2:
        return f"{unknown} after one repetition", ""
    if not all(writer.estimates[name].count for name in (reference, *names)):
        return unknown, "some runs cannot be compared"
    pairs = [judge_pair(comparison, factor, name, reference) for name in names]
    if not all(holds(comparison, pair) for pair in pairs):
        return unknown, "some runs cannot be compared"
    if any(_gains_from_silence(comparison, pair) for pair in pairs):
        return unknown, "some replicas are cut off in only some of the networks"
    if not bias and all(pair.word.is_close for pair in pairs):
        return f"{subject} is as {'fast' if is_time else 'high'} as before, within {writer.format_margin(pairs)}", ""
    signs = [pair.direction * pair.word.is_clear for pair in pairs]
    if set(signs) == {1}:
        return f"{subject} is {higher}", ""
    if set(signs) == {-1} and pairs[0].found.high >= 1 - bias:
        return unknown, "still satellites could explain the filed model's gain"
    if set(signs) == {-1}:
        return f"{subject} is {lower}", ""
    if set(signs) == {-1, 1}:
        return unknown, "the models of Starlink disagree"
    return unknown, "only one model of Starlink shows a clear change" if any(signs) else ""


def _gains_from_silence(comparison: Comparison, pair: Pair) -> bool:
    """Return True if one variant's times leave out more replicas, and it is not clearly worse all the same."""
    silent = {name: sum(len(row.never_committed) for row in comparison.runs[name]) for name in pair.names}
    winner, loser = comparison.best_first(pair.names)
    if pair.word.is_clear and comparison.metric.has_direction:
        return silent[winner] > silent[loser]
    return silent[winner] != silent[loser]


def _list_values(writer: Writer, placement: Placement, point: _Point) -> str:
    def value(world: str) -> str:
        found, unit = writer.estimates[point[world]], writer.unit
        if found.has_few_events:
            return writer.value(point[world])
        return f"{three_digits(found.mean / unit.size)}{unit.suffix}" if found.count else "missing"

    parts = []
    for world, words in placement.worlds.items():
        change = _describe_change(writer, point[world], point[placement.reference])
        parts.append(" ".join(filter(None, (value(world), words, change))))
    return f"{writer.subject} is {' and '.join(parts)}, against {value(placement.reference)} {placement.reference}"


def _describe_point(writer: Writer, factor: int, placement: Placement, point: _Point, bias: float) -> str:
    """Give the verdict on one placement, under one setting of all other keys, with its figures."""
    verdict = ", since ".join(filter(None, _judge_move(writer, factor, placement, point, bias)))
    if any(writer.estimates[point[world]].high for world in (placement.reference, *placement.worlds)):
        verdict += f": {_list_values(writer, placement, point)}"
    clause = f"{_name_placement(writer, placement, point)}, {verdict}"
    return as_line(writer.design, clause, point.values(), without=factor)


def _describe_change(writer: Writer, name: str, reference: str) -> str:
    """Format a variant's paired difference from its reference, in brackets; "" if it is not known."""
    if any(map(writer.comparison.biases.is_endless, (name, reference))):
        return ""
    paired = writer.comparison.against(name, reference)
    has_one_run = writer.comparison.repetitions == 1  # otherwise, a change without an interval would look exact
    if not (math.isfinite(paired.ratio) and (paired.compared or has_one_run)):
        return ""
    # Beside a rate, a bare percentage would read as percentage points.
    return f"({format_change(paired)} {'% of that rate' if writer.unit.name == '%' else '%'})"


def format_change(paired: Contender) -> str:
    """Format a paired difference in percent, with its interval: "+3.0 ± 2.5"."""
    change, low, high = (100 * (ratio - 1) for ratio in (paired.ratio, paired.low, paired.high))
    decimals = min(1, count_decimals([max(abs(change), _SMALLEST_PERCENT)], [(high - low) / 2]))
    # `format_interval` would not let ± cross 0, which a difference may.
    half = format_interval(change + 100, low + 100, high + 100, decimals)
    interval = f"[{low:+z,.{decimals}f} to {high:+z,.{decimals}f}]" if half.startswith("(") else half
    return f"{change:+z,.{decimals}f} {interval}".rstrip()
