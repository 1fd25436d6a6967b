"""Chooses the pairs of variants that a verdict compares, and gives each pair its word.

A curve is cut wherever one line would go against the table: where it turns by over 10 % or at its lowest or highest
value, and where a noisy end would hide a clear difference. An overloaded or otherwise doubtful value is compared with
the nearest sound one.
"""

import math
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial
from itertools import combinations, pairwise
from typing import Final, NamedTuple

from quorbit.study.design.names import FLIGHT
from quorbit.study.findings import Word
from quorbit.study.metrics.ranking import NEGLIGIBLE, UNSURE_FACTOR, Contender, Estimate
from quorbit.study.verdict.comparison import Comparison

Apart = Collection[frozenset[str]]

MOST_UNSURE_CUTS: Final = 2
"""A difference that is untested or unclear may be noise, so it gives a curve no more cuts than this."""


class Pair(NamedTuple):
    """Two variants that differ only in the key with the index `factor`."""

    factor: int
    variant: str
    reference: str
    word: Word
    found: Contender
    size: Estimate
    """The ratio of the variant to its reference or, with `by_difference`, their difference."""
    by_difference: bool
    is_endless: bool
    """True if the length of the runs decides one of the values, so that `size` says nothing about the key."""

    @property
    def names(self) -> tuple[str, str]:
        return self.variant, self.reference

    @property
    def margin(self) -> float:
        """The largest difference that the interval allows: absolute with `by_difference`, and otherwise relative."""
        level = 0 if self.by_difference else 1
        margin = max(self.size.high - level, level - self.size.low)
        return math.inf if math.isnan(margin) or (self.found.has_few_events and not margin) else margin

    @property
    def direction(self) -> int:
        """1 if the variant seems higher than its reference, -1 if lower, and otherwise 0."""
        change = self.size.mean if self.by_difference else self.size.mean - 1
        is_negligible = not self.by_difference and abs(change) < NEGLIGIBLE and self.word is Word.UNTESTED
        if is_negligible or self.word.is_close or self.word is Word.UNCLEAR:
            return 0
        return (change > 0) - (change < 0)

    @property
    def is_decided(self) -> bool:
        """True if the two differ, and do so clearly wherever that could be tested."""
        return self.word.is_clear or (self.word is Word.UNTESTED and self.direction != 0)

    @property
    def is_large(self) -> bool:
        """True if the pair is decided, and differs by more than a tenth."""
        ratio = self.found.ratio if self.by_difference else self.size.mean  # NaN if the reference is 0
        return self.is_decided and not abs(ratio - 1) <= UNSURE_FACTOR - 1

    @property
    def form(self) -> tuple[object, ...]:
        """What all pairs of a line must share."""
        return self.word, self.direction, self.by_difference, self.is_endless


def find_pairs(comparison: Comparison, factors: Iterable[int], *, is_exact: bool, claims: int = 1) -> list[Pair]:
    """Judge these keys wherever all other keys agree. A pair is a finding only if it `holds`.

    With `is_exact`, further repetitions would give the same. A clear pair must also be significant as one of `claims`.
    """
    design, pairs = comparison.design, []
    valued = [(factor, comparison.with_values(group)) for factor in factors for group in design.groups(factor)]
    groups = [(factor, names, find_soundest(comparison, names)) for factor, names in valued if len(names) > 1]
    best_first = _rank_values(comparison, {*sound for _, _, sound in groups})
    for factor, names, sound in groups:
        apart = comparison.find_differences(names, claims=len(groups))
        if claims > 1:
            apart = {pair for pair in apart if comparison.find_differences(sorted(pair), claims)}
        judge = partial(judge_pair, comparison, factor, apart=apart, is_exact=is_exact)
        if design.factors[factor].numeric:
            parts = _judge_curve(comparison, sound, judge) if sound[1:] else []
            parts += _judge_doubtful_values(comparison, names, sound, judge, parts)
            pairs += sorted(parts, key=lambda pair: names.index(pair.reference))
        elif design.has_baseline(factor):
            pairs += [judge(names[0], name) for name in names[1:]]
            if names[0] not in sound:
                pairs += [judge(sound[0], name) for name in sound[1:]]
        else:
            order = {name: best_first[factor].index(design.variants[name][factor]) for name in sound}
            best, *others = sorted(names, key=lambda name: order.get(name, math.inf))
            pairs += [judge(name, best) for name in others]
    return pairs


def find_soundest(comparison: Comparison, names: Sequence[str]) -> list[str]:
    """Return the variant with a bias against the fewest others, and those without any bias beside it."""
    biases = comparison.biases
    soundest = min(names, key=lambda name: sum(biases.favours(name, other) for other in names), default="")
    return [name for name in names if biases.are_unbiased(name, soundest)]


def holds(comparison: Comparison, pair: Pair) -> bool:
    """Return True if no bias could reverse a pair's word: there is none, or it favours the clear loser."""
    if comparison.biases.are_unbiased(*pair.names) and not pair.is_endless:
        return True
    winner, loser = comparison.best_first(pair.names)
    return (pair.word.is_clear or pair.is_large) and comparison.biases.may_lose(loser, winner)


def _judge_doubtful_values(
    comparison: Comparison,
    curve: Sequence[str],
    sound: Sequence[str],
    judge: Callable[[str, str], Pair],
    parts: Sequence[Pair],
) -> list[Pair]:
    """Pair each of a curve's doubtful values with the nearest sound one against which it holds, and keep the worst.

    No pair spans one of the sound curve's `parts` that goes the other way. Pairs that do not hold are returned too.
    """

    def spans_turn(pair: Pair) -> bool:
        spanned = set(curve[curve.index(pair.reference) : curve.index(pair.variant) + 1])
        return any(part.direction * pair.direction < 0 and spanned.issuperset(part.names) for part in parts)

    worse, withheld = {}, []
    for name in (name for name in curve if name not in sound):
        place = curve.index(name)
        nearest_first = sorted(map(curve.index, sound), key=lambda other: abs(other - place))
        pairs = [judge(curve[max(place, other)], curve[min(place, other)]) for other in nearest_first]
        if holding := [pair for pair in pairs if holds(comparison, pair) and not spans_turn(pair)]:
            worse[name] = holding[0]
        else:
            withheld.append(pairs[0])
    return [worse[name] for name in comparison.best_first(worse)[-1:]] + withheld


def _rank_values(comparison: Comparison, names: Collection[str]) -> list[list[int]]:
    """Order each key's values by the best of their variants among `names`. All settings then share a reference."""
    ranked = (comparison.design.variants[each.name] for each in comparison.standings if each.name in names)
    return [list(dict.fromkeys(values)) for values in zip(*ranked, strict=True)]


def _judge_curve(comparison: Comparison, curve: Sequence[str], judge: Callable[[str, str], Pair]) -> list[Pair]:
    """Compare a curve's last value with its first, and cut the curve around each difference that this would hide."""
    lowest, *_, highest = sorted(curve, key=lambda name: comparison.estimates[name].mean)
    extremes = judge(highest, lowest)
    if comparison.design.factors[extremes.factor].key == FLIGHT:  # it may turn many times, and its ends meet
        return [extremes]
    pairs = {(first, last): judge(curve[last], curve[first]) for first, last in combinations(range(len(curve)), 2)}
    landmarks = {curve[0], curve[-1], lowest, highest}
    notable = [span for span, pair in pairs.items() if landmarks.issuperset(pair.names) or _is_plain(comparison, pair)]
    notable.sort(key=lambda span: distance(comparison, pairs[span]), reverse=True)

    def needs_cut(span: tuple[int, int], corners: set[int]) -> bool:
        inner = pairs[span]
        if inner.word in (Word.UNTESTED, Word.UNCLEAR) and len(corners.union(span)) > 2 + MOST_UNSURE_CUTS:
            return False
        around = (part for part in pairwise(sorted(corners)) if part[0] <= span[0] and span[1] <= part[1])
        return any(_hides(comparison, pairs[part], inner) for part in around)

    corners = {0, len(curve) - 1}
    while cut := next((span for span in notable if needs_cut(span, corners)), None):
        corners.update(cut)
    return [pairs[part] for part in pairwise(sorted(corners))]


def _hides(comparison: Comparison, outer: Pair, inner: Pair) -> bool:
    """Return True if a line on `outer` would deny or doubt what `inner`, which lies within it, shows."""
    if outer.word.is_close:
        return not inner.word.is_close
    if inner.direction == outer.direction:
        return inner.is_large and not outer.is_decided
    return inner.is_decided or _is_plain(comparison, inner)


def _is_plain(comparison: Comparison, pair: Pair) -> bool:
    """Return True if a pair differs by over a tenth, either clearly or with intervals that do not overlap."""
    low, high = sorted((comparison.estimates[name] for name in pair.names), key=lambda each: each.mean)
    return pair.is_large or (pair.direction != 0 and low.high < high.low and UNSURE_FACTOR * low.mean < high.mean)


def distance(comparison: Comparison, pair: Pair) -> float:
    return abs(comparison.estimates[pair.variant].mean - comparison.estimates[pair.reference].mean)


def judge_pair(
    comparison: Comparison,
    factor: int,
    name: str,
    reference: str,
    apart: Apart | None = None,
    *,
    is_exact: bool = False,
) -> Pair:
    """Judge two variants that have values. `apart` has the significant pairs; without it, they are tested alone."""
    apart = comparison.find_differences((name, reference)) if apart is None else apart
    found = comparison.against(name, reference)
    own, other = comparison.estimates[name], comparison.estimates[reference]
    are_both_full = found.has_few_events and own.mean == own.high == other.mean  # at 100 %, a ratio tells nothing
    by_difference = comparison.metric.is_success or min(own.mean, other.mean) <= 0 or are_both_full
    if by_difference:
        size = comparison.difference(name, reference)
    else:
        ratio = found.ratio if found.ratio > 0 else own.mean / other.mean  # they may share no repetition
        size = Estimate(ratio, found.low, found.high, own.count)
    if is_exact:
        size = Estimate(size.mean, size.mean, size.mean, size.count)
    is_endless = any(map(comparison.biases.is_endless, (name, reference)))
    pair = Pair(factor, name, reference, Word.UNTESTED, found, size, by_difference, is_endless)
    return pair._replace(word=_choose_word(comparison, pair, apart)) if found.compared or is_exact else pair


def _choose_word(comparison: Comparison, pair: Pair, apart: Apart) -> Word:
    is_higher = comparison.estimates[pair.variant].mean > comparison.estimates[pair.reference].mean
    level = 0 if pair.by_difference else 1
    leaves_out_level = pair.size.low > level if is_higher else pair.size.high < level
    if frozenset(pair.names) in apart and leaves_out_level:
        return Word.HIGHER if is_higher else Word.LOWER
    if not pair.found.has_few_events:
        if not pair.margin:
            return Word.EQUAL
        # No other difference has a scale on which it could be small.
        if pair.margin <= UNSURE_FACTOR - 1 and (comparison.metric.is_success or not pair.by_difference):
            return Word.WITHIN
    if leaves_out_level:
        return Word.PERHAPS_HIGHER if is_higher else Word.PERHAPS_LOWER
    return Word.UNCLEAR
