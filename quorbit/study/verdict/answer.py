"""Writes the verdict of a study: what happened in its runs, the main result, and what most qualifies that result.

Every shape of study offers the same kinds of sentences, and the most important three are kept. Tables and footnotes
have the rest.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from quorbit.diagnosis.caveats import CLUSTERED, NETWORK_KINDS
from quorbit.result.outcome import SPLIT, STOPPED, UNDECIDED, UNEVEN, UNSAFE
from quorbit.study.design.factors import PROTOCOL, join_words
from quorbit.study.design.repetition import CAN_VARY
from quorbit.study.findings import WARNED, Caveat
from quorbit.study.runs.row import Row
from quorbit.study.verdict.caveats import REVERSED, advise_duration, find_open_rates, format_times
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.main_results import compare_across, describe_effect, describe_ranking, describe_trends
from quorbit.study.verdict.orbit_verdict import describe_move, find_worlds
from quorbit.study.verdict.paces import PACES
from quorbit.study.verdict.wording import Writer
from quorbit.study.worlds.traded_rates import with_traded_rates
from quorbit.time_units import format_duration

MOST_SENTENCES: Final = 3
MOST_WORDS: Final = 120
"""A longer verdict loses its further comparisons and details, but nothing that qualifies its result."""
INTERVALS: Final = "Intervals are 95 %"
ONE_REPETITION: Final = "This is one repetition, so differences may be random."
NO_RARE_EVENTS: Final = "Windows show no rare events, and nothing that happens between them."
WITH_THE_WAIT: Final = "consensus.transaction_latency_ms.mean"
"""The metric for the latency that clients see. Unlike finality, it includes a transaction's wait for a block."""
CONFIRMATION: Final = "workload.confirmation_ms.p50"
MINING_INTERVAL: Final = "consensus.mining_interval_ms"
LONGER: Final = 1.1
"""Finality misleads if it is within this factor of the best, while transactions take longer by more than this."""
_TOLD_ONCE: Final = (*WARNED, *NETWORK_KINDS, "unlimited_antennas", "slow_start")
_ONLY_SHIFTED: Final = 'the placement (but select = "spread" keeps nearly the same distances)'


class Importance(IntEnum):
    DETAIL = 0
    COMPARISON = 1
    QUALIFIES = 2
    ESSENTIAL = 3


class Sentence(NamedTuple):
    importance: Importance
    text: str


def write_answer(
    comparison: Comparison, notes: Sequence[Caveat] = (), measured: Sequence[str] = ()
) -> tuple[list[str], list[Caveat]]:
    """Return the sentences of a verdict, and a caveat wherever the repetitions are too few for them.

    `notes` are the caveats that do not come from the runs. `measured` are the sentences of the cross-checks.
    """
    writer = Writer(comparison)
    opening, following = describe_outcomes(writer)
    moved = describe_move(writer, notes)
    moved[:1] = [with_mining_interval(text, comparison) for text in moved[:1]]
    results = _with_move(writer, moved, find_worlds(comparison.design, notes)) if moved else _describe_results(writer)
    main, *further = results
    main = main if moved else with_traded_rates(main, notes, comparison.runs)
    on_factors = [text for text in further if results[text] is not None]
    on_main = [text for text in further if results[text] is None]
    offered = [
        *opening,
        Sentence(Importance.ESSENTIAL, main),
        *(Sentence(Importance.ESSENTIAL if text in moved else Importance.COMPARISON, text) for text in on_main),
        *(Sentence(Importance.ESSENTIAL, text) for text in measured),
        *(Sentence(Importance.COMPARISON, text) for text in on_factors),
        *following,
        *_mention_timers(writer),
        *(Sentence(Importance.ESSENTIAL, note.text) for note in notes if note.kind == PACES),
        *(Sentence(Importance.ESSENTIAL, NO_RARE_EVENTS) for each in writer.design.factors if each.key == "at_s"),
        *_mention_waiting(writer),
        *_mention_caveats(writer),
    ]
    has_footnote = any(each.text in measured for each in writer.caveats)  # that has only moved up, and takes no place
    chosen = choose_sentences(offered, notes, MOST_SENTENCES + has_footnote, MOST_WORDS)
    # Caveats can crowd out the sentence on a factor. If its effect is clear, it joins the main sentence.
    left_out = [factor for text, factor in results.items() if factor is not None and text not in chosen]
    effects = "".join(describe_effect(writer, factor) for factor in left_out)
    sentences = [f"{main.removesuffix('.')}{effects}." if effects and text == main else text for text in chosen]
    return sentences, [*writer.find_clusters(), *writer.find_wide_intervals()]


def choose_sentences(
    offered: Sequence[Sentence], notes: Sequence[Caveat] = (), most: int = MOST_SENTENCES, most_words: float = math.inf
) -> list[str]:
    """Keep the most important sentences, in their order. A note that no program ran comes before them all."""
    preface = [Sentence(Importance.ESSENTIAL, note.text) for note in notes if note.kind == "programs"]
    offered = [*preface[:1], *offered]
    kept = sorted(offered, key=lambda each: -each.importance)[:most]
    while _count_words(kept) > most_words and kept[-1].importance < Importance.QUALIFIES:
        kept.pop()
    return [each.text for each in offered if each in kept]


def _count_words(sentences: Sequence[Sentence]) -> int:
    return sum(len(each.text.split()) for each in sentences)


def _with_move(writer: Writer, moved: Sequence[str], worlds: int | None) -> dict[str, int | None]:
    """Join the sentences on a move with those on other factors. Only a comparison of protocols comes before them."""
    design = writer.design
    own: dict[str, int | None] = dict.fromkeys(moved)
    others = _describe_factors(writer, without=worlds)
    leading = {text: None for text, index in others.items() if design.factors[index].key == PROTOCOL}
    return leading | own | {text: index for text, index in others.items() if text not in leading}


def _describe_factors(writer: Writer, without: int | None = None) -> dict[str, int]:
    """Return a sentence for each factor of a study with several or with a numeric one, with the factor's index."""
    design = writer.design
    categories = [index for index in design.categories if index != without] if design.others else []
    found = [(compare_across(writer, index), index) for index in categories]
    if design.axis.numeric:
        protocols_first = len(design.factors) == 2 and design.factors[design.others[0]].key == PROTOCOL
        found.insert(int(protocols_first), (describe_trends(writer), design.main))
    return {text: index for text, index in found if text}


def _describe_results(writer: Writer) -> dict[str, int | None]:
    """Return the sentences on the results, the main one first, each with the index of its factor if it has one."""
    if not any(estimate.count for estimate in writer.estimates.values()):
        return {f"No run has a value of {writer.noun}.": None}
    if writer.metric.is_success and len(writer.estimates) > 1 and _needs_open_rates(writer):
        return {"The success rates cannot be compared, because the undecided runs may all have failed.": None}
    factors = _describe_factors(writer)
    first, *others = factors or describe_ranking(writer)
    return {with_mining_interval(first, writer.comparison): None} | {text: factors.get(text) for text in others}


def _needs_open_rates(writer: Writer) -> bool:
    """Return True if some success rates are open, and no two others can be compared without them."""
    sound = {name for name, each in writer.estimates.items() if each.count and not writer.find_doubt(name)}
    has_pair = any(len(sound.intersection(group)) > 1 for group in writer.design.groups())
    return bool(find_open_rates(writer.comparison.runs)) and not has_pair


# What happened


def describe_outcomes(writer: Writer) -> tuple[list[Sentence], list[Sentence]]:
    """Return the sentences on runs that were not healthy: one that opens the verdict, and those that follow later.

    A rare stop or loss does not open it. Nor does an expected lack of progress, if the runs have values of the metric.
    Only undecided runs open a study of the success rate, because the other outcomes are its result.
    """
    opening, following = list[Sentence](), list[Sentence]()
    for kind in (UNSAFE, SPLIT, STOPPED, UNDECIDED, UNEVEN):
        runs = {name: [row for row in rows if row.outcome == kind] for name, rows in writer.comparison.runs.items()}
        if not (runs := {name: rows for name, rows in runs.items() if rows}):
            continue
        every = [row for rows in runs.values() for row in rows]
        text = _describe_outcome(writer, kind, list(runs), every)
        has_values = all(writer.estimates[name].count for name in runs)
        if kind == UNDECIDED and has_values and all(not row.ok and row.counts_for(writer.metric) for row in every):
            clause = f"the runs are too short for finality, which {writer.noun} does not need"
            following.append(Sentence(Importance.DETAIL, writer.design.qualify(writer.design.describe(runs), clause)))
            continue
        planned = _expect_no_progress(every) and has_values
        usual = kind == UNSAFE or any(2 * len(rows) >= writer.comparison.repetitions for rows in runs.values())
        # Without forks, a lost block is a leader's lost turn, which any crash of the next leader can cause.
        minor = kind == UNEVEN and not (writer.metric.counts_forks or any(map(_has_forks, every)))
        opens = kind == UNDECIDED if writer.metric.is_success else usual and not planned and not minor
        if opens and not opening:
            opening.append(Sentence(Importance.ESSENTIAL, text))
        else:
            following.append(Sentence(Importance.QUALIFIES if usual else Importance.DETAIL, text))
        if kind != UNEVEN:
            told = (each for each in writer.caveats if each.kind in ("stopped", "failed", kind))
            writer.named += [each for each in told if runs.keys() >= set(each.variants)]
    for caveat in writer.caveats:
        if caveat.kind == REVERSED:
            text = writer.design.qualify(writer.design.describe(caveat.variants), caveat.summary)
            (following if opening else opening).append(Sentence(Importance.ESSENTIAL, text))
            writer.named.append(caveat)
    return opening, following


def _has_forks(row: Row) -> bool:
    return row.mined or any(key.startswith("consensus.heads.") for key in row.numbers)


def _expect_no_progress(rows: Sequence[Row]) -> bool:
    """Return True if runs committed nothing and yet passed their checks, which needs `expect.progress = false`."""
    return all(row.ok and row.outcome in (STOPPED, UNDECIDED) and "outcome.at_s" not in row.numbers for row in rows)


def _describe_outcome(writer: Writer, kind: str, variants: Sequence[str], rows: Sequence[Row]) -> str:
    times_s = [row.numbers["outcome.at_s"] for row in rows if "outcome.at_s" in row.numbers]
    after = f" after {format_times(times_s)}" if len(times_s) == len(rows) else ""
    stopped = f"stopped{after}" if after else "stopped or never started" if times_s else "never started"
    clause = {
        UNSAFE: f"safety failed{after}",
        SPLIT: f"the chain split{after}",
        STOPPED: f"the chain {stopped}",
        UNDECIDED: "it is too early to tell whether the chain goes on",
        UNEVEN: "losses are uneven",
    }[kind]
    if _expect_no_progress(rows):
        clause = "as the scenario expects, no block became final"
    if (made := sum(len(writer.comparison.runs[name]) for name in variants)) > 1:
        clause += f" in {len(rows)} of {made} runs"
    details = list(dict.fromkeys(row.outcome_detail for row in rows))
    if detail := next(filter(None, details), ""):
        clause += f" (in one, {detail})" if details[1:] else f" ({detail})"
    elif kind == STOPPED and times_s:
        clause += " (perhaps a long pause)"
    elif kind == UNDECIDED and (writer.metric.is_success or not _expect_no_progress(rows)):
        clause += f"; {advise_duration(rows, writer.metric)}"
    return writer.design.qualify(writer.design.describe(variants), clause)


# What qualifies the result


def _mention_timers(writer: Writer) -> Iterator[Sentence]:
    """Yield a remark if timers make most of the finality of some variants, and the metric includes that time."""
    if not any(part in writer.metric.key for part in ("finality", "latency", "confirmation")):
        return
    runs = {name: [row for row in rows if row.timers] for name, rows in writer.comparison.runs.items()}
    timed = {name: rows for name, rows in runs.items() if 2 * len(rows) > writer.comparison.repetitions}
    if timed:
        slowest = max(timed, key=lambda name: timed[name][0].numbers.get("timers.wait_ms", 0.0))
        alike = len({rows[0].timers for rows in timed.values()}) == 1
        cause = timed[slowest][0].timers if alike else f"{writer.design.under(slowest)}, {timed[slowest][0].timers}"
        clause = f"timers, not the network, make most of a block's time ({cause})"
        yield Sentence(Importance.QUALIFIES, writer.design.qualify(writer.design.describe(timed), clause))


def _mention_waiting(writer: Writer) -> Iterator[Sentence]:
    """Yield a remark if a variant is as good as any in finality, but clearly slower for transactions."""
    comparison, design = writer.comparison, writer.design
    rows = [row for rows in comparison.runs.values() for row in rows]
    key = next((key for key in (CONFIRMATION, WITH_THE_WAIT) if any(key in row.numbers for row in rows)), None)
    if key is None or not writer.metric.key.startswith("consensus.finality"):
        return
    waits, found = Writer(Comparison.of(rows, key, comparison.over, design)), []
    for group in (group for factor in range(len(design.factors)) for group in design.groups(factor)):
        sound = [name for name in group if all(one.estimates[name].count for one in (writer, waits))]
        if len(sound := [name for name in sound if name not in comparison.caveats.unranked]) < 2:
            continue
        means, apart = {name: waits.estimates[name].mean for name in sound}, waits.comparison.find_differences(sound)
        soonest = min(sound, key=means.__getitem__)
        fast = (each.name for each in comparison.rank(sound) if each.ties or each.ratio < LONGER)
        slower = (
            name for name in fast if frozenset((name, soonest)) in apart and means[name] > LONGER * means[soonest]
        )
        found += [(means[name] / (means[soonest] or 1), soonest, name) for name in slower]
    if found:
        times = [f"after {waits.value(name)} {design.under(name)}" for name in max(found)[1:]]
        what = "the median one is confirmed" if key == CONFIRMATION else "on average they are final"
        yield Sentence(Importance.QUALIFIES, f"But transactions also wait for a block: {what} {', and '.join(times)}.")


def _mention_caveats(writer: Writer) -> Iterator[Sentence]:
    """Yield a sentence for each cause of a footnote that no other sentence names."""
    design, unranked = writer.design, writer.comparison.caveats.unranked.keys()
    for caveat in writer.caveats:
        if caveat.kind in _TOLD_ONCE or any(each.summary == caveat.summary for each in writer.named):
            continue
        writer.named.append(caveat)
        if not caveat.marked:
            yield Sentence(Importance.DETAIL, caveat.text)
        elif not design.axis.numeric and set(caveat.variants) <= unranked:
            clause = f"{caveat.summary} (not ranked)"
            yield Sentence(Importance.QUALIFIES, design.qualify(design.describe(caveat.variants), clause))
        else:
            yield Sentence(Importance.DETAIL, design.qualify(design.describe(caveat.variants), caveat.summary))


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
    texts = [
        format_duration(interval_ms / 1e3) + (f" ({design.describe(names)})" if len(found) > 1 else "")
        for interval_ms, names in sorted(found.items())
    ]
    return f"a block interval of {join_words(texts, 'or')}" if texts else ""


def with_mining_interval(sentence: str, comparison: Comparison) -> str:
    """Add to a sentence on a rate of forks the block interval, without which that rate means nothing."""
    interval = describe_mining_interval(comparison)
    return f"{sentence.removesuffix('.')}, at {interval}." if interval else sentence


def describe_scope(comparison: Comparison, *, spread: bool = False) -> str:
    """Say what the repetitions vary. `spread` says that some committee is placed with `select = "spread"`."""
    # Rotating a clustered committee varies almost nothing.
    design, count = comparison.design, comparison.repetitions
    clustered = {name for each in comparison.caveats.found if each.kind == CLUSTERED for name in each.variants}
    places = _ONLY_SHIFTED if spread else "the placement where it is not clustered" if clustered else CAN_VARY["places"]
    words, fixed = CAN_VARY | {"places": places}, ["places"] if clustered == set(design.variants) else []
    over = [words.get(each, each) for each in comparison.over if each not in fixed]
    if count > 1:
        return f"{INTERVALS}, over {count} repetitions{f' that vary {join_words(over)}' if over else ''}."
    return ONE_REPETITION if design.axis.numeric or design.others else ""
