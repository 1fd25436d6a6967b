"""Writes a line for each finding. Pairs with the same word share a line, whose range covers them all."""

import math
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum, auto
from typing import Final, Literal

from quorbit.scenario.labels import PERCENT
from quorbit.study.design.factors import Design, drop_shared_words, join_words
from quorbit.study.design.names import FLIGHT, as_line, name_key, name_values, with_values
from quorbit.study.findings import Contrast, PairedSize, Word
from quorbit.study.metrics.ranking import Estimate
from quorbit.study.metrics.units import format_ratio
from quorbit.study.verdict import templates
from quorbit.study.verdict.comparison import finite
from quorbit.study.verdict.pairs import Pair
from quorbit.study.verdict.wording import Ends, Writer
from quorbit.time_units import three_digits

MOST_LINES: Final = 4
"""If a key would have more lines, its values share one wherever they have the same word under the same settings. For a
further metric, they always do."""
_SEEMS: Final = {1: Word.PERHAPS_HIGHER, -1: Word.PERHAPS_LOWER, 0: Word.UNCLEAR}
"""The template of an untested pair, by its direction."""


class Role(Enum):
    """Whether a line is on the study's metric. Any other names its metric, which the heading does not."""

    MAIN = auto()
    LEADING = auto()
    TRADE_OFF = auto()


def write_contrasts(writer: Writer, pairs: Sequence[Pair], role: Role = Role.MAIN) -> list[Contrast]:
    """Return the findings, clear ones first."""
    design, most_lines = writer.design, MOST_LINES if role is Role.MAIN else 1
    lines = []
    for factor in range(len(design.factors)):
        lines += _share_lines(design, [pair for pair in pairs if pair.factor == factor], most_lines)
    # A study file's question is about its first key.
    leads = design.has_baseline(0)
    lines.sort(key=lambda line: (leads and line[0].factor > 0, not line[0].word.is_clear))
    return [_Line(writer, line, role).as_contrast() for line in lines]


def _share_lines(design: Design, pairs: Sequence[Pair], most_lines: int) -> list[list[Pair]]:
    """Group the pairs of one key into lines."""
    by_value: dict[tuple[object, ...], list[Pair]] = {}
    for pair in pairs:
        value, reference = (design.variants[name][pair.factor] for name in pair.names)
        by_value.setdefault((value, reference, pair.form), []).append(pair)
    if len(by_value) <= most_lines or design.factors[pairs[0].factor].numeric:
        return list(by_value.values())
    by_setting: dict[tuple[object, ...], list[Pair]] = {}
    for line in by_value.values():
        shared = [pair.reference for pair in line]
        if design.has_baseline(line[0].factor):
            shared = [pair.variant for pair in line]
        by_setting.setdefault((line[0].form, *shared), []).extend(line)
    return list(by_setting.values())


class _Line:
    """The parts of one line. `a` and `b` of its template are the variants and their reference."""

    def __init__(self, writer: Writer, pairs: Sequence[Pair], role: Role) -> None:
        self.writer, self.design, self.pairs, self.role = writer, writer.design, pairs, role
        self.first = pairs[0]
        self.by: Literal["ratio", "difference"] = "difference" if self.first.by_difference else "ratio"
        self.factor = self.design.factors[self.first.factor]
        self.a = [pair.variant for pair in pairs]
        self.b = [pair.reference for pair in pairs]

    def as_contrast(self) -> Contrast:
        sizes = [
            PairedSize(*pair.names, *map(finite, (pair.size.mean, pair.size.low, pair.size.high)))
            for pair in self.pairs
        ]
        return Contrast(
            metric=self.writer.metric.text,
            key=self.factor.key,
            word=self.first.word,
            by=self.by,
            pairs=sizes,
            sentence=self._write(),
        )

    def _write(self) -> str:
        factor, word = self.factor, self.first.word
        a, b = self._list_values(self.a), self._list_values(self.b)
        first, last = drop_shared_words([factor.levels[b[0]].text, factor.levels[a[0]].text])
        if word is Word.UNTESTED:
            template = self._choose_templates()[_SEEMS[self.first.direction]]
            template += " ({interval})" * bool(self.first.direction)
        else:
            template = self._choose_templates()[word]
        are, show = ("are", "show") if len(a) > 1 else ("is", "shows")
        size = self._describe_size() if self.first.direction else ""
        margin = self.writer.format_margin(self.pairs) if word is Word.WITHIN else ""
        clause = template.format(
            metric=self.writer.subject,
            key=name_key(factor),
            a=name_values(factor, a),
            b=name_values(factor, b),
            with_a=with_values(factor, a),
            with_b=with_values(factor, b),
            span=templates.FROM_TO.format(b=first, a=last),
            are=are,
            show=show,
            value=self._describe_value(),
            size=size,
            margin=margin,
            interval=self._describe_interval(),
        )
        clause = templates.TRADE_OFF.format(finding=clause) if self.role is Role.TRADE_OFF else clause
        clause = f"{self.writer.setting}, {clause}" if self.writer.setting else clause
        return as_line(self.design, clause, self.a, without=self.first.factor)

    def _choose_templates(self) -> Mapping[Word, str]:
        if self.factor.numeric and self.factor.key != FLIGHT:
            return templates.TRENDS
        if self.role is not Role.MAIN:
            return templates.LEVELS
        if self.factor.numeric:
            return templates.OVER_THE_ORBIT
        return templates.SPEEDS if self.writer.metric.is_latency else templates.LEVELS

    def _list_values(self, variants: Iterable[str]) -> list[int]:
        return list(dict.fromkeys(self.design.variants[name][self.first.factor] for name in variants))

    def _with_keys(self, text: str) -> str:
        """Say on which keys a range depends, since it would look like an interval."""
        keys = [name_key(factor) for index, factor in enumerate(self.design.factors) if self._varies(index)]
        return templates.RANGE.format(range=text, keys=join_words(keys)) if keys else text

    def _varies(self, factor: int) -> bool:
        """Return True if the variants, or their references, differ among themselves in this key."""
        variants = self.design.variants
        own = {variants[name][factor] for name in self.a}
        others = {variants[name][factor] for name in self.b}
        return len(own) > 1 or len(others) > 1

    def _describe_value(self) -> str:
        means = self.writer.range_of_means(self.a)
        text = means.text + self.writer.unit.suffix
        return self._with_keys(text) if means.is_range else text

    def _describe_size(self) -> str:
        """Give the range of several pairs, or the values of one. A clear pair also has its size and interval."""
        if self.first.is_endless:
            return templates.ENDLESS
        sizes = [_turn_up(pair) for pair in self.pairs]
        spread = self._format_range([each.mean for each in sizes])
        size = templates.SIZES[self.by].format(size=spread.text)
        is_one_trend = self._choose_templates() is templates.TRENDS and len(sizes) == 1  # ranges have a "to" too
        template = templates.FROM_TO if is_one_trend else templates.AGAINST
        a, b = (self.writer.range_of_means(names, precise=self.first.word.is_clear).text for names in (self.a, self.b))
        values = template.format(a=a, b=b) + self.writer.unit.suffix
        if len(sizes) > 1:
            size = self._with_keys(size) if spread.is_range else size
            return f"{values}, {size}" if self.role is Role.LEADING else size
        interval = self._format_range([sizes[0].low, sizes[0].high])
        if interval.is_range:
            size = templates.WITH_INTERVAL.format(size=size, ends=interval.text)
        return f"{values}, {size}" if self.first.word.is_clear else values

    def _describe_interval(self) -> str:
        ends = [end for pair in self.pairs for end in (pair.size.low, pair.size.high)]
        if self.first.word is Word.UNTESTED:
            return templates.UNTESTED
        if min(ends) == max(ends):
            return templates.NO_INTERVAL
        return templates.INTERVAL.format(by=self.by, ends=self._format_range(ends).text)

    def _format_range(self, sizes: Sequence[float]) -> Ends:
        low, high, unit = min(sizes), max(sizes), self.writer.unit
        if not self.first.by_difference:
            return Ends(format_ratio(low), format_ratio(high))
        suffix = " percentage points" if unit.name == PERCENT else unit.suffix
        return Ends(three_digits(low / unit.size), three_digits(high / unit.size), suffix)


def _turn_up(pair: Pair) -> Estimate:
    """Return a pair's size as that of the higher variant against the lower one."""
    size = pair.size
    if pair.direction > 0:
        return size
    if pair.by_difference:
        return Estimate(-size.mean, -size.high, -size.low, size.count)
    return Estimate(1 / size.mean, 1 / size.high, 1 / size.low if size.low > 0 else math.inf, size.count)
