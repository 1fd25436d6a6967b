"""Each claim of a verdict follows from the study's numbers, for random results in every shape of study."""

import re
from collections import Counter
from functools import cache

import numpy as np
import pytest

from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.output.tables import as_csv, as_markdown
from quorbit.study.runs.row import Row
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.wording import _list_places

FINALITY, FORKS, SUCCESS = "consensus.finality_ms.p50", "consensus.fork_rate.value", "success_rate"
WAIT = "consensus.transaction_latency_ms.mean"
METRICS = (FINALITY, FORKS, SUCCESS, "consensus.committed_blocks", "consensus.proposed_blocks")
SHAPES = (
    ("title=Aa,Bb",),
    ("title=Aa,Bb,Cc,Dd,Ee,Ff",),
    ("committee.count=4,7,10,13",),
    ("consensus.protocol=pbft,raft,simplex", "committee.count=4,7,10"),
    ("consensus.protocol=pbft,raft", "title=Aa,Bb,Cc"),
    ("consensus.protocol=pbft,raft", "title=Aa,Bb", "committee.count=4,7,10"),
)
CAUSE = "2 of 4 votes are left"
NUMBER = r"(-?[\d,]*\.?\d+)"


@cache
def planned(vary):
    return design_of(variants_of(vary))


def draw_rows(rng, name, repetitions):
    """Draw a variant's runs. They may all or sometimes stop, be unsafe or fail, and their fork rate may be 0 or 1."""
    level, noise, wait = rng.choice([100, 100, 104, 300]), rng.choice([0, 0.02, 0.4]), rng.choice([1.2, 1.2, 5])
    forks, trouble = rng.choice([0, 0.05, 0.05, 0.3, 1]), rng.choice([0] * 6 + [0.4, 1])
    kind = rng.choice(["stopped", "stopped", "unsafe", "error"])
    for at in range(repetitions):
        outcome = kind if rng.random() < trouble else "healthy"
        if outcome == "error":
            yield Row(key="", variant=name, repetition=at, ok=False, error="out of memory")
            continue
        time_ms, hits, end_s = (
            level * rng.lognormal(0, noise),
            rng.binomial(50, forks),
            2 if outcome == "stopped" else 10,
        )
        numbers = {FINALITY: time_ms, WAIT: wait * time_ms, SUCCESS: float(outcome == "healthy"), "outcome.at_s": 2}
        numbers |= {FORKS: hits / 50, "consensus.fork_rate.count": hits, "consensus.fork_rate.of": 50}
        numbers |= dict.fromkeys(METRICS[3:], round(1e3 * end_s / time_ms) + 1) | {"consensus.mining_interval_ms": 500}
        numbers |= {"engine.virtual_s": 10, "network.messages": 9, "network.bytes": 900}
        told = {"outcome": str(outcome), "outcome_detail": CAUSE if outcome == "stopped" else "", "last_final_s": end_s}
        yield Row(key="", variant=name, repetition=at, ok=outcome != "unsafe", numbers=numbers, **told)


def value_of(text):
    return float(text.replace(",", ""))


def check_form(study, rows):
    verdict = study.verdict
    assert 1 <= len(study.sentences) == len(re.findall(r"\.(?: |$)", verdict)) <= 3
    assert len(verdict.split()) <= 120
    assert not re.search(r"\b(nan|inf|None)\b", f"{verdict} {as_markdown(study)} {study.describe_warnings()}")
    assert verdict.count(CAUSE) <= 1
    assert as_csv(study).count("\n") == len(study.variants) + 1
    for low, high, percent in re.findall(rf"(?:times|%) as \w+(?: as [^(.;]+)? \({NUMBER} to {NUMBER}( %)?\)", verdict):
        one = 100 if percent else 1
        assert not value_of(low) < one < value_of(high), "a variant that is behind has a ratio that leaves out 1"
    if study.metric == SUCCESS:
        assert not re.search(r"differ by (a factor|[\d.]+ %)", verdict)
    if study.metric == FORKS and study.has_values:
        assert "block interval of 0.5 s" in verdict
    for clause, kind in (("afety failed", "unsafe"), ("chain stopped after 2 s in", "stopped")):
        count = sum(row.outcome == kind for row in rows)
        if found := re.search(rf"{clause}[^.]*? (\d+) of \d+ runs", verdict):
            assert int(found[1]) == count
        if count and kind == "unsafe" and study.metric != SUCCESS:
            assert clause in study.answer


def check_ranking(study):
    """Check the claims on one row of categories, and yield their names."""
    verdict, points, sign = study.verdict, study.points, -1 if study.better == "more" else 1
    ranked = [each for each in study.variants if each.mean is not None and not each.unranked]
    if found := re.search(r"(\w\w) is ahead in", verdict):
        first = points[found[1]]
        assert study.better
        assert study.repetitions > 1
        assert all(sign * first.mean <= sign * each.mean or each.failures > first.failures for each in ranked)
        assert [each.name for each in ranked if each.ties] in ([first.name], [])
        yield "ahead"
    if found := re.search(r"(\w\w) has the (lowest|highest)", verdict):
        assert points[found[1]].mean == (min if found[2] == "lowest" else max)(each.mean for each in ranked)
        yield "extreme"
    for name, ratio, unit in re.findall(rf"\b([A-F][a-f]) (?:takes|has|succeeds) {NUMBER} (times|%) as", verdict):
        if not (points[name].failures or ranked[0].failures):
            scale = 100 if unit == "%" else 1
            assert value_of(ratio) == pytest.approx(scale * points[name].mean / ranked[0].mean, rel=0.01)
            yield "ratio"
    for name in re.findall(r"(?:times|%) as \w+ as ([A-F][a-f])\b", verdict):
        assert name == ranked[0].name
    if " tie in " in verdict:
        tied = [each.mean for each in ranked if each.ties and not each.failures]
        assert all(mean == pytest.approx(ranked[0].mean, rel=0.12) for mean in tied) or ranked[0].failures
        yield "tie"
    if found := re.search(rf"may still differ by {NUMBER} percentage points", verdict):
        assert all(100 * abs(each.mean - ranked[0].mean) <= value_of(found[1]) + 0.5 for each in ranked if each.ties)
        yield "points"
    for pair in re.findall(r"cannot tell (\w\w) from (\w\w)", " ".join(study.footnotes())):
        assert all(points[name].ties for name in pair)
        yield "open"


def check_trend(study):
    design = study.design
    span = r"as the committee size grows from (\d+) to (\d+)"
    pattern = rf"(?:([^.:]*): )?[A-Za-z ]* (rises|falls) from {NUMBER}[^;]*? to {NUMBER}[^;,]*? {span}"
    for sentence in study.sentences:
        if found := re.match(pattern, sentence):
            series, verb, *shown, begin, end = found.groups()
            curve = next(each for each in design.groups() if design.label(each[0], design.others) == (series or ""))
            first, last = (study.points[name].mean for name in curve if design.level(name).text in (begin, end))
            assert (first < last) == (verb == "rises")
            scale = 100 if study.metric in (FORKS, SUCCESS) else 1
            assert value_of(shown[0]) == pytest.approx(scale * first, rel=0.06, abs=0.5)
            yield "trend"


def check_grid(study):
    design = study.design
    if found := re.search(r"(?:^|\. )(PBFT|Raft|Simplex) is ahead in [a-z ]* at every point", study.verdict):
        sign = -1 if study.better == "more" else 1
        for group in design.groups(0):
            (first,) = (study.points[name] for name in group if design.label(name, [0]) == found[1])
            sound = [study.points[name] for name in group if not study.marked_caveats(name)]
            assert all(sign * first.mean <= sign * each.mean for each in sound)
        yield "everywhere"


@pytest.mark.parametrize("studies", [60, pytest.param(900, marks=pytest.mark.validate)])
@pytest.mark.ci_cases
def test_every_claim_follows_from_the_numbers(studies):
    rng, seen = np.random.default_rng(studies), Counter()
    for at in range(studies):
        vary, metric, repetitions = SHAPES[at % len(SHAPES)], METRICS[at % len(METRICS)], rng.choice([1, 2, 3, 8])
        rows = [row for name in planned(vary).variants for row in draw_rows(rng, name, repetitions)]
        study = analyse(rows, metric, ("start",), planned(vary))
        check_form(study, rows)
        seen.update(check_ranking(study) if vary in SHAPES[:2] else [*check_trend(study), *check_grid(study)])
    assert len(seen) >= (8 if studies > 100 else 4), seen


@pytest.mark.parametrize(
    "vary", [("consensus.delta_ms=25,500",), ("title=Aa,Bb",), ("title=Aa,Bb", "committee.count=4,7")]
)
def test_every_shape_tells_when_transactions_wait_much_longer_at_the_same_finality(vary):
    design = planned(vary)
    rows = [
        Row(
            key="",
            variant=name,
            repetition=at,
            ok=True,
            numbers={FINALITY: 200.0 + at, WAIT: 328.0 + 880 * levels[0] + at},
        )
        for name, levels in design.variants.items()
        for at in range(3)
    ]
    assert re.search(
        r"also wait for a block: .* after 329\b.* after 1,209\b", analyse(rows, FINALITY, (), design).verdict
    )


def test_rare_forks_that_differ_significantly_have_a_ratio_that_leaves_out_1():
    rng, rivals = np.random.default_rng(1), []

    def row(name, at, rate):
        hits = rng.binomial(55, rate)
        numbers = {FORKS: hits / 55, "consensus.fork_rate.count": hits, "consensus.fork_rate.of": 55}
        return Row(key="", variant=name, repetition=at, ok=True, numbers=numbers)

    for _ in range(20):
        rows = [row(name, at, rate) for name, rate in (("Aa", 0.02), ("Bb", 0.075)) for at in range(10)]
        rivals += [each for each in Comparison.of(rows, FORKS, ()).standings if not each.ties]
    assert sum(each.low > 1 for each in rivals) == len(rivals) > 15


def test_a_footnote_on_short_runs_gives_the_share_that_raised_it():
    numbers = {FINALITY: 2000.0, "engine.virtual_s": 2.5, "workload.submitted": 1e4, "workload.final": 9990.0}
    study = analyse([Row(key="", variant="a", repetition=1, ok=True, numbers=numbers)], FINALITY, ())
    assert study.footnotes() == [
        "† Runs too short: only the first 20 % of a run leaves transactions enough time to finish."
    ]


def test_a_spread_committee_is_not_said_to_vary_its_placement_freely():
    rows = [Row(key="", variant="a", repetition=at, ok=True, numbers={FINALITY: 100.0}) for at in range(2)]
    assert "keeps nearly the same distances" in analyse(rows, FINALITY, ("places",), spread=True).scope


@pytest.mark.parametrize("second", ["title=Aa,Bb", "committee.count=4,7,10"])
@pytest.mark.parametrize("step_ms", [0, 100])
def test_caveats_do_not_crowd_out_a_factor_that_matters(second, step_ms):
    design = planned(("consensus.protocol=pbft,raft", second))
    rows = [
        Row(key="", variant=name, repetition=at, ok=True, timers="a pace", numbers=numbers | {WAIT: 900 + 900 * slow})
        for name, (slow, level) in design.variants.items()
        for at in range(3)
        for numbers in [{FINALITY: 300 + step_ms * level + at}]
    ]
    main, timers, waiting = analyse(rows, FINALITY, ("start",), design).sentences
    assert "a pace" in timers
    assert "also wait" in waiting
    assert bool(re.search(r"matters \(PBFT: 301.0 .* against [45]01.0 ", main)) == bool(step_ms)


def test_ends_that_share_one_repetition_have_no_known_margin():
    design = planned(("consensus.protocol=pbft,raft", "committee.count=4,7,10"))
    rows = [
        Row(key="", variant=name, repetition=at, ok=True, numbers={FINALITY: 100.0 + 7 * at + (3 * at + size) % 4})
        for name, (_, size) in design.variants.items()
        for at in range(size, size + 3)
    ]
    assert "the ends may still differ by an unknown amount" in analyse(rows, FINALITY, ("start",), design).verdict


def test_a_factor_with_a_plural_name_is_the_subject_of_a_singular_verb():
    design = planned(("consensus.protocol=pbft,raft", "shell.0.planes=4,6"))
    rows = [
        Row(key="", variant=name, repetition=at, ok=True, numbers={FINALITY: 300.0 + 100 * level + at})
        for name, (_, level) in design.variants.items()
        for at in range(3)
    ]
    assert "as the number of orbital planes grows from 4 to 6" in analyse(rows, FINALITY, ("start",), design).verdict


def test_a_curve_over_an_orbit_names_its_extremes_although_they_are_not_confirmed():
    design = planned(("at_s=0,1500,3000,4500,6000",))
    rows = [
        Row(key="", variant=name, repetition=at, ok=True, numbers={FINALITY: 50.0 + level % 2 * (2 + level + 9 * at)})
        for name, (level,) in design.variants.items()
        for at in range(3)
    ]
    verdict = analyse(rows, FINALITY, ("start",), design).verdict
    assert re.search(r"is lowest at 0 min .* highest at 75 min .*, but 3 repetitions are too few to confirm", verdict)


@pytest.mark.parametrize("predicted", ["consensus.stale_rate.predicted", ""])
def test_too_few_stale_blocks_lead_to_their_prediction_if_the_runs_have_one(predicted):
    def row(name, at, hits):
        numbers = {f"consensus.stale_rate.{key}": n for key, n in (("value", hits / 9), ("count", hits), ("of", 9))}
        return Row(key="", variant=name, repetition=at, ok=True, numbers=numbers | {predicted: 0.02})

    rows = [row(name, at, int(name == "Aa" and at == 0)) for name in ("Aa", "Bb") for at in range(4)]
    study = analyse(rows, "consensus.stale_rate.value", ())
    assert (f"try --metric {predicted}," if predicted else "try --repeat 30") in study.describe_warnings()[0]


@pytest.mark.parametrize(
    ("places", "listed"),
    [
        (["10 kB", "1 MB"], "10 kB and 1 MB"),
        (["fibre, 10 kB", "orbit, 1 MB"], "fibre, 10 kB; orbit, 1 MB"),
        ([f"fibre, {size} kB" for size in range(8)], "at 8 points"),
    ],
)
def test_the_points_of_open_comparisons_can_be_told_apart(places, listed):
    assert _list_places(places) == listed
