"""The two kinds of a study's main sentences: the trend along a numeric key, and the ranking of categories."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from quorbit.study.design.factors import MOST_NAMED, Design, Factor, drop_shared_words, join_words
from quorbit.study.metrics.labels import is_count
from quorbit.study.metrics.ranking import NEGLIGIBLE, Contender, Verdict
from quorbit.study.verdict.wording import Writer

MOST_RIVALS: Final = 2
"""The largest number of leaders or of rivals that a sentence describes one by one."""
_OPEN, _FLAT = "needs more repetitions", "has no significant trend"


# Trends


def describe_trends(writer: Writer) -> str:
    """Say in one sentence how a study's metric changes along the x-axis: on one curve, and briefly on the others."""
    # Points with a caveat are left out. If no curve would keep two points, all points are used and the sentence
    # mentions the caveat.
    design = writer.design
    curves = [found for group in design.groups() if (found := [one for one in group if writer.estimates[one].count])]
    sound = [found for curve in curves if len(found := [one for one in curve if not writer.find_doubt(one)]) > 1]
    described = [(curve, *_describe_trend(writer, curve)) for curve in sound or curves]
    (curve, shape, clause), *others = sorted(described, key=lambda each: not each[1].startswith(("rises", "falls")))
    span = _describe_span(design, curve)
    if (
        others
        and sound
        and all(its in (_OPEN, _FLAT) and _describe_span(design, one) == span for one, its, _ in described)
    ):
        margin = writer.describe_margin([writer.comparison.rank([one[0], one[-1]]) for one in sound], "the ends")
        return design.qualify("", f"{writer.subject} shows no significant trend {span}{margin}")
    if doubtful := [name for name in curve if writer.find_doubt(name)]:
        where = "" if doubtful == curve else f" at {join_words([design.level(one).phrase for one in doubtful])}"
        clause += writer.describe_doubt(doubtful[0], where)
    if len(others) == 1:
        ((other, its, _),) = others
        clause += f"; {design.under(other[0], design.others)} it {its}{' too' if its == shape else ''}"
    elif others:
        counts = [f"{its} in {count}" for its, count in Counter(each[1] for each in others).items()]
        clause += f"; of {len(others)} other series, it {join_words(counts)}"
    return design.qualify(design.label(curve[0], design.others), f"{writer.subject} {clause}")


def _as_singular(factor: Factor) -> str:
    """Name a factor as the subject of a singular verb: "the block size", but "the number of orbital planes"."""
    label = factor.label
    if label.noun == label.counts or is_count(label):
        return f"the {'number' if factor.numeric else 'choice'} of {label.noun}"
    return f"the {label.noun}"


def _describe_span(design: Design, curve: Sequence[str]) -> str:
    ends = drop_shared_words([design.level(curve[0]).text, design.level(curve[-1]).text])
    return f"as {_as_singular(design.axis)} grows from {' to '.join(ends)}"


def _describe_trend(writer: Writer, curve: Sequence[str]) -> tuple[str, str]:
    """Describe the trend along the variants `curve` as a short phrase ("rises") and a longer one with values."""
    design, comparison, first, last = writer.design, writer.comparison, curve[0], curve[-1]
    if first == last:
        return "has one value", f"is {writer.value(first)} at {design.level(first).phrase}"
    means, apart = {name: writer.estimates[name].mean for name in curve}, comparison.find_differences(curve)

    def differ(one: str, other: str) -> bool:
        return frozenset((one, other)) in apart

    def value(name: str) -> str:
        return writer.value(name, interval=writer.metric.is_success)

    span = _describe_span(design, curve)
    lowest, highest = min(curve, key=means.__getitem__), max(curve, key=means.__getitem__)
    is_level = math.isclose(means[lowest], means[highest], rel_tol=NEGLIGIBLE)
    if design.axis.key == "at_s" and not is_level:  # a curve over an orbit may turn many times, and its ends meet
        low, high = (design.level(name).phrase for name in (lowest, highest))
        extremes = f"is lowest at {low} of flight ({value(lowest)}), and highest at {high} ({value(highest)})"
        if differ(lowest, highest):
            return "varies", extremes
        if comparison.repetitions > 1:
            return "may vary", f"{extremes}, but {comparison.repetitions} repetitions are too few to confirm that"
    for turn, there, back in ((highest, "rises", "falls"), (lowest, "falls", "rises")):
        if turn not in (first, last) and differ(turn, first) and differ(turn, last):
            turning = f"{there} from {value(first)} to {value(turn)} at {design.level(turn).phrase}"
            return f"{there} and {back}", f"{turning}, then {back} to {value(last)}, {span}"
    if differ(first, last):
        verb = "rises" if means[last] > means[first] else "falls"
        return verb, f"{verb} from {value(first)} to {value(last)} {span}"
    ranking = comparison.rank([first, last])
    margin = writer.describe_margin([ranking], "the ends") if ranking[1].compared else ""
    if is_level and not (ranking[1].unsure or ranking[1].has_few_events):
        return "stays level", f"stays at {value(first)} {span}{margin if ranking[1].margin >= NEGLIGIBLE else ''}"
    between = f"is {value(first)} {span}" if is_level else f"lies between {value(lowest)} and {value(highest)} {span}"
    if ranking[1].compared and not ranking[1].ties:  # the ends differ alone, but not as one of all pairs
        writer.unsettled.append((ranking[0].name, ranking[1]))
    if any({name, each.name} == {first, last} for name, each in writer.unsettled):
        few = f"{comparison.repetitions} repetitions are too few to show a trend"
        return _OPEN, f"{between}, but {few}{margin}"
    return _FLAT, f"{between}, without a significant trend{margin}"


# Categories


def describe_ranking(writer: Writer) -> Iterator[str]:
    """Yield a sentence on the first place among all variants, and one on the others."""
    comparison = writer.comparison
    ranked = [each for each in comparison.standings if each.name not in comparison.caveats.unranked]
    if not ranked or not ranked[0].estimate.count:
        yield f"No variant can be ranked by {writer.noun}."
        return
    clauses = _describe_leader(writer, [ranked], None, ""), _describe_rivals(writer, [ranked], None)
    yield from (writer.design.qualify("", clause) for clause in clauses if clause)


def compare_across(writer: Writer, factor: int) -> str:
    """Say in one sentence which value of the varied setting with the index `factor` performs best; "" if none can.

    Only variants that agree in all other settings are compared, and doubtful results are left out.
    """
    design, comparison = writer.design, writer.comparison
    alike: dict[tuple[str, frozenset[str]], tuple[list[str], list[list[Contender]]]] = {}
    for group in design.groups(factor):
        if len(sound := [one for one in group if writer.estimates[one].count and not writer.find_doubt(one)]) > 1:
            ranking = comparison.rank(sound)
            kind, leaders = Verdict.of(ranking, comparison.repetitions)
            labels = frozenset(design.label(each.name, [factor]) for each in leaders)
            places, rankings = alike.setdefault((kind, labels), ([], []))
            places += group
            rankings.append(ranking)
    if len(alike) != 1:
        return _describe_changing_lead(writer, factor, [each for _, some in alike.values() for each in some])
    ((places, rankings),) = alike.values()
    where = design.describe(places, "combinations")
    everywhere = " at every point" if len(rankings) > 1 and not where else ""
    clauses = _describe_leader(writer, rankings, [factor], everywhere), _describe_rivals(writer, rankings, [factor])
    return design.qualify(where, "; ".join(filter(None, clauses)))


def describe_effect(writer: Writer, factor: int) -> str:
    """Return a clause with the largest relative effect of `factor`; "" unless it has a clear one at most points."""
    design, estimates = writer.design, writer.estimates
    groups = [
        [name for name in group if estimates[name].count > 1 and not writer.find_doubt(name)]
        for group in design.groups(factor)
    ]
    differences = [writer.comparison.find_differences(group) for group in groups if group[1:]]
    if 2 * sum(map(bool, differences)) <= len(differences):
        return ""
    clause = f"; {_as_singular(design.factors[factor])} matters"
    if len(design.factors) > 2:  # an example for each would make the verdict too long
        return clause
    pairs = sorted(sorted((estimates[name].mean, name) for name in pair) for some in differences for pair in some)
    (_, low), (_, high) = min(pairs, key=lambda pair: pair[0][0] / (pair[1][0] or 1))
    where = design.label(low, [1 - factor])
    values = " against ".join(f"{writer.value(name)} for {design.label(name, [factor])}" for name in (low, high))
    return f"{clause} ({where}: {values})"


def _describe_changing_lead(writer: Writer, factor: int, rankings: Sequence[Sequence[Contender]]) -> str:
    """Count the points at which each value of `factor` leads."""
    if not rankings:
        return ""
    design, verdicts = writer.design, [Verdict.of(ranking, writer.comparison.repetitions) for ranking in rankings]
    margin = writer.describe_margin([each.leaders for each in verdicts], "the leaders")
    leads = Counter(design.label(leaders[0].name, [factor]) for _, leaders in verdicts if not leaders[1:])
    noun = design.factors[factor].label.noun
    behind = _describe_never_ahead(writer, factor, rankings)
    if not leads:
        nowhere = f"no {noun} leads significantly in {writer.noun} at any of {len(rankings)} points"
        return design.qualify("", nowhere + margin + behind)
    (name, count), *others = leads.most_common()
    clause = f"{name} {_describe_lead(writer)} at {count} of {len(rankings)} points"
    if len(others) > 1:
        clause += f", and others at {leads.total() - count}"
    elif others:
        ((rival, times),) = others
        won = [first.name for _, (first, *tied) in verdicts if not tied and design.label(first.name, [factor]) == rival]
        places = design.name_briefly(
            [name for group in design.groups(factor) if set(group) & set(won) for name in group]
        )
        clause += f", and {rival} at {times}" + ("" if places is None else f" ({places})")
    if level := len(rankings) - leads.total():
        clause += f"; at {level} there is no significant lead{margin}"
    return design.qualify("", clause + behind)


def _describe_never_ahead(writer: Writer, factor: int, rankings: Sequence[Sequence[Contender]]) -> str:
    """Return a clause on the values of `factor` that are first nowhere, and clearly behind at half of the points."""

    def label(contender: Contender) -> str:
        return writer.design.label(contender.name, [factor])

    firsts = {label(ranking[0]) for ranking in rankings}
    losses = Counter(label(each) for _, *others in rankings for each in others if not each.ties)
    behind = {name for name, count in losses.items() if 2 * count >= len(rankings)} - firsts
    kept = [[first, *(each for each in others if label(each) in behind)] for first, *others in rankings]
    clause = _describe_rivals(writer, kept, [factor], firsts.pop() if len(firsts) == 1 else "each point's leader")
    where = "" if all(losses[name] == len(rankings) for name in behind) else ", where the difference is significant"
    return f"; {clause}{where}" if clause else ""


def _describe_leader(
    writer: Writer, rankings: Sequence[Sequence[Contender]], factors: Sequence[int] | None, where: str
) -> str:
    """Describe the first place of rankings that have one verdict. Variants are named by their values of `factors`."""
    design, noun, count = writer.design, writer.noun, writer.comparison.repetitions
    verdicts = [Verdict.of(ranking, count) for ranking in rankings]
    (kind, leaders), single = verdicts[0], len(verdicts) == 1
    names, value = [design.label(each.name, factors) for each in leaders], writer.value(leaders[0].name)
    name, but = names[0], writer.describe_doubt(leaders[0].name)
    who = join_words(names) if len(names) <= MOST_NAMED else f"{name} and {len(names) - 1} others"
    margin = writer.describe_margin([each.leaders for each in verdicts], "they")
    match kind:
        case "alone":
            return f"{'' if len(design.variants) == 1 else f'{name}: '}{writer.subject} is {value}{but}"
        case "untested" if factors is None:
            return f"{name} {_describe_lead(writer)}, {value}, but one repetition cannot tell which is ahead{but}"
        case "untested" | "ahead":
            return f"{name} {_describe_lead(writer)}{f', with {value}' if single else where}{but}"
        case "tie":
            return f"{who} tie in {noun}{f' at {value}' if single else where}{margin}{but}"
    widest = max(leaders[1:], key=lambda each: each.margin).name
    values = f": {name} has {value}, and {design.label(widest, factors)} {writer.value(widest)}" if single else where
    return f"{count} repetitions are too few to tell {who} apart in {noun}{values}{margin}{but}"


def _describe_lead(writer: Writer) -> str:
    if writer.metric.has_direction and writer.comparison.repetitions > 1:
        return f"is ahead in {writer.noun}"
    return f"has the {'highest' if writer.metric.more_is_better else 'lowest'} {writer.noun}"


def _describe_rivals(
    writer: Writer, rankings: Sequence[Sequence[Contender]], factors: Sequence[int] | None, reference: str = ""
) -> str:
    """Describe the variants behind the first place: a few by name, and more by their range."""
    untested, behind = writer.comparison.repetitions < 2, dict[str, list[Contender]]()
    for each in (each for _, *others in rankings for each in others if each.estimate.count and not each.ties):
        if factors or not untested:
            behind.setdefault(writer.design.label(each.name, factors), []).append(each)
    reference = reference or _name_reference(writer, rankings, factors)
    if len(behind) <= MOST_RIVALS:
        return ", and ".join(_describe_behind(writer, name, some, reference) for name, some in behind.items())
    ratios = [each.ratio for some in behind.values() for each in some]
    if _lack_ratios([each for some in behind.values() for each in some]):
        return _describe_values(writer, "the others have", [each for some in behind.values() for each in some])
    ends = f", from {next(iter(behind))} to {next(reversed(behind))}" if len(rankings) == 1 else ""
    return writer.format_ratios("the others", ratios, plural=True, reference=reference) + ends


def _name_reference(writer: Writer, rankings: Sequence[Sequence[Contender]], factors: Sequence[int] | None) -> str:
    """Name the variant that the ratios refer to. Return "" if it leads alone, because the verdict has just named it."""
    if not Verdict.of(rankings[0], writer.comparison.repetitions).leaders[1:]:
        return ""
    first, *others = {writer.design.label(ranking[0].name, factors) for ranking in rankings}
    return "each point's leader" if others else first


def _describe_behind(writer: Writer, name: str, places: Sequence[Contender], reference: str) -> str:
    first, ratios, metric = places[0], [each.ratio for each in places], writer.metric
    if writer.comparison.repetitions > 1 and not any(each.compared for each in places):
        return f"{_describe_values(writer, f'{name} has', places)}, in too few repetitions to compare"
    # A test can show a difference whose ratio is still too uncertain to leave out 1.
    if _lack_ratios(places) or (first.compared and not places[1:] and first.low <= 1 <= first.high):
        return _describe_values(writer, f"{name} has", places)
    interval = (first.low, first.high) if first.compared and not places[1:] else None
    # A variant with a better mean can rank lower, because the best one is chosen among those that fail least.
    better = metric.has_direction and any(
        each.failures and (each.ratio > 1) == metric.more_is_better for each in places
    )
    times = writer.format_ratios(name, ratios, reference=reference, interval=interval)
    return f"{times}{', but fails more often' if better else ''}"


def _lack_ratios(contenders: Sequence[Contender]) -> bool:
    """Return True if ratios would say nothing, because the best value is 0 or some value is negative."""
    return any(not each.ratio >= 0 or each.estimate.mean < 0 for each in contenders)


def _describe_values(writer: Writer, who: str, contenders: Sequence[Contender]) -> str:
    ends = sorted(contenders, key=lambda each: each.estimate.mean)
    values = (writer.value(ends[at].name, interval=not ends[1:]) for at in (0, -1))
    return f"{who} {' to '.join(dict.fromkeys(values))}"
