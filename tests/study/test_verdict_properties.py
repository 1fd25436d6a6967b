"""Each claim of a verdict follows from the study's numbers, for random results in every shape of study."""

import re
from collections import Counter
from functools import cache

import numpy as np
import pytest

from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.findings import Word
from quorbit.study.output.tables import as_csv, as_markdown
from quorbit.study.runs.row import Row
from quorbit.study.verdict.comparison import Comparison
from tests.cases import sized
from tests.study.verdicts import words_of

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


def numbers_in(text):
    return [float(each.replace(",", "")) for each in re.findall(NUMBER, text)]


def check_form(study, rows):
    verdict = study.verdict
    assert len(study.sentences) == len(re.findall(r"\.(?: |$)", verdict))
    assert not re.search(r"\b(nan|inf|None)\b", f"{verdict} {as_markdown(study)} {study.describe_warnings()}")
    assert not re.search(r"(?<!percentage )\b(points|leaders|ends|windows)\b", verdict)
    assert as_csv(study).count("\n") == len(study.variants) + 1
    if study.metric == FORKS and study.has_values:
        assert "block interval of 0.5 s" in verdict
    for clause, kind in (("afety failed", "unsafe"), ("chain stopped after 2 s in", "stopped")):
        count = sum(row.outcome == kind for row in rows)
        assert bool(count) == (clause.removesuffix(" in") in verdict)
        if found := re.search(rf"{clause}[^.]*? (\d+) of \d+ runs", verdict):
            assert int(found[1]) == max(Counter(row.variant for row in rows if row.outcome == kind).values())


def check_keys(study):
    """Each key has a finding, or the line that says why not."""
    told = {each.key for each in study.contrasts if each.metric == study.metric}
    unknown = study.verdict.count("is unknown, because")
    assert len(told) + unknown == len(study.design.factors) * study.has_values


def check_pair(study, rows, contrast, pair):
    design, level = study.design, int(contrast.by == "ratio")
    differing = zip(design.factors, design.variants[pair.variant], design.variants[pair.reference], strict=True)
    assert [factor.key for factor, one, other in differing if one != other] == [contrast.key]
    own, other = study.points[pair.variant], study.points[pair.reference]
    if study.metric == FINALITY:
        troubles = Counter(row.variant for row in rows if row.outcome != "healthy")
        if more := troubles[pair.variant] - troubles[pair.reference]:
            assert contrast.word in ("higher", "lower", "untested")
            assert (own.mean > other.mean) == (more > 0), "only the loser may have more trouble"
    if not (own.failures or other.failures):
        assert pair.size == pytest.approx(own.mean / other.mean if level else own.mean - other.mean)
    if contrast.word.endswith("higher"):
        assert (own.mean > other.mean, pair.low > level) == (True, True)
    if contrast.word.endswith("lower"):
        assert (own.mean < other.mean, pair.high < level) == (True, True)
    if contrast.word in ("within", "equal"):
        assert max(pair.high - level, level - pair.low) <= 0.1 + 1e-9
    assert contrast.word == "untested" or study.repetitions > 1


def check_line(contrast):
    """The figures of a line cover those of its pairs."""
    line, pairs = contrast.sentence, contrast.pairs
    if contrast.by == "ratio" and contrast.word.is_clear:
        shown = numbers_in(re.search(rf"factor of {NUMBER}( to {NUMBER})?", line)[0])
        ratios = [max(pair.size, 1 / pair.size) for pair in pairs]
        assert (shown[0], shown[-1]) == pytest.approx((min(ratios), max(ratios)), rel=0.006)
        assert ("depending on" in line) == (len(shown) == 2)
    if found := re.search(r"(?:within|at most) (\d+) %", line):
        assert all(100 * max(pair.high - 1, 1 - pair.low) <= int(found[1]) + 1e-6 for pair in pairs)
    if contrast.by == "ratio" and contrast.word == "unclear" and all(pair.high for pair in pairs):
        ends = min(pair.low for pair in pairs), max(pair.high for pair in pairs)
        assert numbers_in(line)[-2:] == pytest.approx(ends, rel=0.006, abs=0.006)
    words = {"higher": "slower|higher|rises|highest", "lower": "faster|lower|falls"}
    assert re.search(words.get(contrast.word.removeprefix("perhaps "), ""), line)
    assert ("perhaps" in line) == contrast.word.startswith("perhaps") or contrast.word == "untested"


@pytest.mark.parametrize("studies", [60, pytest.param(900, marks=pytest.mark.validate)])
@pytest.mark.ci_cases
def test_every_claim_follows_from_the_numbers(studies):
    rng, seen = np.random.default_rng(studies), Counter()
    for at in range(studies):
        vary, metric, repetitions = SHAPES[at % len(SHAPES)], METRICS[at % len(METRICS)], rng.choice([1, 2, 3, 8])
        rows = [row for name in planned(vary).variants for row in draw_rows(rng, name, repetitions)]
        study = analyse(rows, metric, ("start",), planned(vary))
        check_form(study, rows)
        check_keys(study)
        for contrast in study.contrasts:
            check_line(contrast)
            for pair in contrast.pairs if contrast.metric == metric else ():
                check_pair(study, rows, contrast, pair)
            seen[contrast.word] += 1
    assert len(seen) == len(Word), seen


def study_with_effect(rng, vary, effect):
    """Draw a study of ten repetitions in which only the last key has an effect, on finality and on the wait."""
    design = planned(vary)
    rows = [
        Row(key="", variant=name, repetition=at, ok=True, numbers={FINALITY: time_ms, WAIT: time_ms + rng.gamma(9, 20)})
        for name, levels in design.variants.items()
        for at in range(10)
        for time_ms in [200 * effect ** bool(levels[-1]) * rng.lognormal(0, 0.1)]
    ]
    return analyse(rows, FINALITY, ("start",), design)


@pytest.mark.validate
@pytest.mark.parametrize("vary", [SHAPES[0], SHAPES[3], SHAPES[5]], ids=["one key", "two keys", "three keys"])
def test_about_one_study_of_twenty_claims_an_effect_where_there_is_none(vary):
    rng, studies = np.random.default_rng(len(vary)), sized(150, 1000)
    claims = sum(any(each.word.is_clear for each in study_with_effect(rng, vary, 1).contrasts) for _ in range(studies))
    assert 0 < claims / studies < 0.05 + 2.5 * (0.05 * 0.95 / studies) ** 0.5


@pytest.mark.parametrize("last", ["network.model=latency,full", "shell.0.altitude_km=900,2600"])
def test_the_effect_of_the_last_of_three_keys_is_told(last):
    study = study_with_effect(np.random.default_rng(1), (*SHAPES[3], last), 1.7)
    (told,) = (each for each in study.contrasts if each.word.is_clear)
    assert (told.key, len(told.pairs), told.sentence) == (last.partition("=")[0], 9, study.sentences[0])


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
    (wait,) = (each for each in analyse(rows, FINALITY, (), design).contrasts if each.metric == WAIT)
    assert (wait.word, wait.pairs[0].size) == ("higher", pytest.approx(1209 / 329, rel=0.01))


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
    study = analyse(rows, FINALITY, ("start",), design)
    assert study.sentences[-1] == "Timers, not the network, make most of a block's time: a pace."
    told = {(each.metric, each.key) for each in study.contrasts if each.word.is_clear}
    assert (WAIT, "consensus.protocol") in told
    assert ((FINALITY, second.partition("=")[0]) in told) == bool(step_ms)


def test_ends_that_share_one_repetition_have_no_known_margin():
    design = planned(("consensus.protocol=pbft,raft", "committee.count=4,7,10"))
    rows = [
        Row(key="", variant=name, repetition=at, ok=True, numbers={FINALITY: 100.0 + 7 * at + (3 * at + size) % 4})
        for name, (_, size) in design.variants.items()
        for at in range(size, size + 3)
    ]
    assert words_of(analyse(rows, FINALITY, ("start",), design))["pbft count 10", "pbft count 4"] == "untested"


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
    assert re.search(r"no clear change between its high after 75 min of flight and its low after 0 min", verdict)


def test_too_few_stale_blocks_ask_for_more_repetitions():
    def row(name, at, hits):
        numbers = {f"consensus.stale_rate.{key}": n for key, n in (("value", hits / 9), ("count", hits), ("of", 9))}
        return Row(key="", variant=name, repetition=at, ok=True, numbers=numbers)

    rows = [row(name, at, int(name == "Aa" and at == 0)) for name in ("Aa", "Bb") for at in range(4)]
    study = analyse(rows, "consensus.stale_rate.value", ())
    assert "try --repeat 30" in study.describe_warnings()[0]
