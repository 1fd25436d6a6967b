"""A study that sees few events, or no variation, gives a bound and claims no equality. Exact values stay plain."""

import re
from pathlib import Path

import pytest

from quorbit.study.analysis import analyse
from quorbit.study.design.factors import Design
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.findings import Caveat
from quorbit.study.metrics.units import format_estimate
from quorbit.study.output.chart import chart
from quorbit.study.output.tables import as_markdown
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.moved_losses import describe_moved_losses
from quorbit.study.worlds.host_moves import MOVED
from quorbit.study.worlds.notes import MOVE
from quorbit.study.worlds.orbit_study import MOVES
from quorbit.study.worlds.placements import NETWORK
from tests.study.verdicts import words_of

STALE, STALE_BLOCKS = "consensus.stale_rate.value", "consensus.stale_blocks"
MISSED = "consensus.by_committee.far.missed_signatures.value"
TABLE_STALE = "consensus.by_committee.far.stale_rate.value"
WRONG_VOTES, FINALITY = "consensus.heads.wrong_vote_share", "consensus.finality_ms.p50"
LED = {"consensus.view_timeout_ms": 400.0}
"""A run with this number, and without faults or view changes, cannot fork."""
TREND, RANKING = ("committee.count=4,7",), ("title=Aa,Bb",)
NONE, ONE, ALL = [0] * 5, [0, 0, 1, 0, 0], [90] * 5


def rows_of(metric, counts, *, mined=False, more=None):
    """Return runs of 90 blocks, given each variant's number of events in each repetition."""

    def numbers(count):
        if not metric.endswith(".value"):
            return {metric: count / 90 if metric.endswith("share") else count, "consensus.proposed_blocks": 90}
        return {metric: count / 90, metric.replace("value", "count"): count, metric.replace("value", "of"): 90}

    return [
        Row(key="", variant=name, repetition=at, ok=True, mined=mined, numbers=numbers(count) | (more or {}))
        for name, some in counts.items()
        for at, count in enumerate(some)
    ]


def study_of(metric, vary, *counts, **how):
    design = design_of(variants_of(vary))
    return analyse(rows_of(metric, dict(zip(design.variants, counts, strict=True)), **how), metric, (), design)


@pytest.mark.parametrize("vary", [TREND, RANKING])
@pytest.mark.parametrize(
    ("metric", "counts", "value", "interval"),
    [
        (STALE, NONE, "0 (0 to 0.85)", "-0.846 to 0.846 percentage points"),
        (STALE, ONE, "0.2 (0.0 to 2.1)", "0.25 to 4.00"),
        (STALE_BLOCKS, NONE, "0 (0 to 0.77)", "-0.768 to 0.768"),
        (STALE_BLOCKS, ONE, "0.20 (0.00 to 1.13)", "0.25 to 4.00"),
        (WRONG_VOTES, NONE, "0 (0 to 0.85)", "-0.846 to 0.846 percentage points"),
        (MISSED, NONE, "0 (0 to 43)", "-43.4 to 43.4 percentage points"),
        (MISSED, ALL, "100 (57 to 100)", "-43.4 to 43.4 percentage points"),
        (STALE, ALL, "100 (99.15 to 100)", "-0.846 to 0.846 percentage points"),
        ("workload.final_share", ALL, "100 (57 to 100)", "-43.4 to 43.4 percentage points"),
        ("followers.received_share", ALL, "100 (57 to 100)", "-43.4 to 43.4 percentage points"),
        ("workload.censored.final_share", NONE, "0 (0 to 43)", "-43.4 to 43.4 percentage points"),
        ("consensus.max_reorg_depth", NONE, "0 (0 to 0.77)", "-0.768 to 0.768"),
        ("success_rate", [0] * 40, "0 (0 to 8.8)", "-8.76 to 8.76 percentage points"),
        ("success_rate", [1] * 40, "100 (91.2 to 100)", "-8.76 to 8.76 percentage points"),
    ],
)
def test_the_same_few_events_give_a_bound_and_no_equality(metric, counts, value, interval, vary):
    study = study_of(metric, vary, counts, counts)
    table = as_markdown(study)
    assert not re.search(r"\bstays\b|\btie\b", study.verdict + table)
    assert [*words_of(study).values()] == ["unclear"]
    assert f": {interval})" in study.verdict
    assert table.count(value) == 2
    assert "--repeat" in study.describe_warnings()[0]


@pytest.mark.parametrize("vary", [TREND, RANKING])
@pytest.mark.parametrize("metric", ["network.transport.retransmitted_bytes", "2 * network.link_drops"])
def test_an_amount_that_no_run_saw_claims_neither_equality_nor_a_bound(metric, vary):
    study = study_of(metric, vary, NONE, NONE, more={"network.link_drops": 0})
    assert not re.search(r"\bstays\b|\btie\b", study.verdict + as_markdown(study))
    assert "too few events for an interval" in study.verdict


@pytest.mark.parametrize(
    ("more", "words"), [({}, "quality at 100 %"), ({"faults.0.effect.count": 1}, "-43.4 to 43.4 percentage")]
)
def test_chain_quality_is_exact_only_without_faults(more, words):
    assert words in study_of("consensus.chain_quality.mean", TREND, [1] * 5, [1] * 5, more=more).verdict


@pytest.mark.parametrize(("more", "high"), [({}, 0), ({"faults.0.effect.count": 1}, 0.0085)])
def test_no_stale_block_under_a_fault_gets_a_bound_also_without_a_view_change(more, high):
    rows = rows_of(STALE, {"a": NONE}, more=LED | {"consensus.view_changes": 0} | more)
    found = Comparison.of(rows, STALE, ()).estimates["a"]
    assert (found.mean, found.high) == pytest.approx((0, high), rel=0.01)


def test_a_share_that_is_rarely_at_its_limit_keeps_its_narrow_interval():
    rows = rows_of("workload.final_share", {"a": [90, 89, 89, 88, 89]})
    assert Comparison.of(rows, "workload.final_share", ()).estimates["a"].low > 0.97


def test_variants_that_agree_in_every_repetition_may_differ_in_others():
    times = [180, 220, 200, 190, 210]
    assert "within 4 %" in study_of(FINALITY, RANKING, times, times).verdict
    assert "at most 4 %" in study_of(FINALITY, TREND, times, times).verdict


def test_a_steady_small_difference_keeps_its_narrow_interval():
    times = [180, 220, 200, 190, 210]
    assert "within 1 %" in study_of(FINALITY, RANKING, times, [each + 1 for each in times]).verdict


def test_one_repetition_without_events_claims_no_equality():
    assert [*words_of(study_of(STALE, TREND, [0], [0])).values()] == ["untested"]


@pytest.mark.parametrize("metric", [STALE, STALE_BLOCKS, "consensus.stale_rate.predicted"])
def test_the_ratio_of_one_shared_event_is_not_known(metric):
    counts = [0, 0, 0.01, 0, 0] if metric.endswith("predicted") else ONE
    comparison = Comparison.of(rows_of(metric, {"a": counts, "b": counts}), metric, ())
    for found in (comparison.standings[1], comparison.against("b", "a")):
        assert (found.low, found.high) == pytest.approx((1 / 4, 4), rel=0.01)


@pytest.mark.parametrize("counts", [NONE, ONE])
def test_a_ranking_is_unsure_of_a_tie_with_few_events(counts):
    assert "(unsure)" in as_markdown(analyse(rows_of(STALE, {"a": counts, "b": counts}), STALE, ()))


def test_many_shared_events_make_a_tie_with_a_margin():
    counts = [20, 22, 18, 21, 19]
    assert study_of(STALE, RANKING, counts, counts).verdict == "Bb is within 0.81 percentage points of Aa."


def test_a_bound_keeps_its_digits_beside_a_large_rate():
    study = study_of(STALE, TREND, NONE, [20, 40, 30, 50, 10])
    assert (
        "from 0 to 33.3 %, a difference of 33.3 percentage points (95 % interval 16.2 to 56.3 percentage points)"
        in study.verdict
    )
    assert "| 0 (0 to 0.85) |" in as_markdown(study)
    assert format_estimate(0, 0, 0.0042, 0) == ("0", "(0 to 0.0042)")


@pytest.mark.validate
def test_a_figure_shows_the_bound_of_a_rare_share():
    study = study_of(STALE, TREND, ONE, ONE)
    assert chart(study).axes[0].get_ylim()[1] > 100 * study.variants[0].end


@pytest.mark.parametrize(
    ("metric", "mined", "counts", "least", "most"),
    [
        (MISSED, False, NONE, 0.43, 0.44),
        (MISSED, False, ONE, 0.35, 0.44),
        (MISSED, False, [2, 1, 3, 2, 2], 0.03, 0.05),
        (TABLE_STALE, False, NONE, 0.43, 0.44),
        (TABLE_STALE, True, NONE, 0.008, 0.009),
        ("consensus.by_committee.far.heads.wrong_vote_share", False, NONE, 0.43, 0.44),
    ],
)
def test_a_repetition_that_a_place_may_have_decided_is_one_sample(metric, mined, counts, least, most):
    assert least < Comparison.of(rows_of(metric, {"a": counts}, mined=mined), metric, ()).estimates["a"].high < most


@pytest.mark.parametrize(
    ("metric", "counts", "value"),
    [
        (STALE, NONE, "0 %"),
        (STALE_BLOCKS, NONE, "0"),
        ("bound.stale_rate.predicted", NONE, "0 %"),
        (FINALITY, [200] * 5, "200 ms"),
        ("consensus.view_changes", [1] * 5, "1"),
    ],
)
def test_exact_values_are_stated_plainly(metric, counts, value):
    trend, ranking = (study_of(metric, vary, counts, counts, more=LED) for vary in (TREND, RANKING))
    assert re.fullmatch(f"Changing the committee size from 4 to 7 leaves .* at {value}.", trend.verdict)
    assert ranking.verdict.endswith(f"is the same with Bb as with Aa: {value}.")
    assert "(tie)" in as_markdown(ranking)
    assert trend.describe_warnings() == ranking.describe_warnings() == []


def test_variants_that_cannot_fork_get_no_margin_beside_others_that_fork():
    design = design_of(variants_of(("title=Aa,Bb", "committee.count=4,7")))
    *exact, forking = design.variants
    rows = rows_of(STALE, dict.fromkeys(exact, NONE), more=LED) + rows_of(STALE, {forking: [20, 22, 18, 21, 19]})
    assert sorted(words_of(analyse(rows, STALE, (), design)).values()) == ["equal", "equal", "higher", "higher"]


def test_an_exact_0_does_not_tie_with_a_bounded_one():
    rows = rows_of(STALE, {"mined": NONE}, mined=True) + rows_of(STALE, {"led": NONE}, more=LED)
    assert "(95 % interval of the difference: -0.846 to 0 percentage points)" in analyse(rows, STALE, ()).verdict


@pytest.mark.parametrize(
    ("more", "answer"),
    [
        (LED, "stale rate is 0 in every run, as on the ground."),
        ({}, "it is not known whether stale rate is lower or higher: stale rate is 0 (0 to 0.85) % on Starlink"),
    ],
)
def test_a_move_without_stale_blocks_is_harmless_only_if_the_chain_cannot_fork(more, answer):
    rows, notes = rows_of(STALE, dict.fromkeys(MOVES, NONE), more=more), [Caveat(MOVE, [], "", "Moved.", marked=False)]
    assert answer in analyse(rows, STALE, (), Design.of_names(MOVES, NETWORK), notes=notes).answer


@pytest.mark.parametrize(
    ("loss", "how", "end"),
    [
        ("missed_signatures", {}, "of their signatures, like the others; the true share may reach 43.4 %."),
        ("stale_rate", {"mined": True}, "of their blocks, like the others; the true share may reach 0.846 %."),
        ("stale_rate", {"more": LED}, "of their blocks, like the others."),
    ],
)
def test_moved_hosts_that_lost_nothing_get_a_bound(loss, how, end):
    tables = {"power_share": 0.5, f"{loss}.value": 0, f"{loss}.of": 90}
    more = {f"consensus.by_committee.{name}.{key}": each for name in ("a", f"a{MOVED}") for key, each in tables.items()}
    rows = rows_of(FINALITY, dict.fromkeys(MOVES, ALL), **how | {"more": more | how.get("more", {})})
    assert describe_moved_losses(Comparison.of(rows, FINALITY, ())).endswith(end)


@pytest.mark.validate
@pytest.mark.parametrize(
    ("counts", "more", "outcome"), [(NONE, LED, "small"), (NONE, {}, "unsure"), (ALL, {}, "unsure")]
)
def test_a_change_without_events_has_a_small_effect_only_if_the_chain_cannot_fork(counts, more, outcome):
    plan = plan_study(Path("smoke"), {"sensitivity": True, "metric": STALE})
    rows = rows_of(STALE, dict.fromkeys(plan.design.variants, counts), more=more | {"engine.virtual_s": 5.0})
    study = plan.analyse(rows)
    assert {each.outcome for each in study.sensitivity[0].effects} - {"refused"} == {outcome}
    assert ("may reach 0.85 percentage points" in study.verdict) == (outcome == "unsure")
    assert "at most" not in study.verdict


def sensitivity_of(metric, counts_of):
    plan = plan_study(Path("smoke"), {"sensitivity": True, "metric": metric, "settings": ["network.model=latency"]})
    counts = {name: counts_of(name) for name in plan.design.variants}
    return plan.analyse(rows_of(metric, counts, more={"engine.virtual_s": 5.0}))


def test_an_amount_that_no_run_saw_leaves_the_effect_of_a_change_unknown():
    study = sensitivity_of("consensus.downtime.without_quorum_s", lambda name: NONE)
    assert "which may reach an unknown amount" in study.verdict


def test_one_repetition_does_not_call_an_effect_clear():
    study = sensitivity_of(STALE, lambda name: [4 if "TCP" in name else 3])
    assert "move it by more than 10 %" in study.verdict
    assert "too few" not in study.verdict


def test_a_wide_margin_of_a_rate_is_a_factor():
    study = sensitivity_of(STALE, lambda name: [40, 0, 2] if "TCP" in name else [0, 9, 1])
    assert "which may reach a factor of " in study.verdict


@pytest.mark.parametrize(("count", "outcome"), [(95, "small"), (250, "large")])
def test_the_effect_on_a_negative_metric_is_large_only_beyond_a_tenth(count, outcome):
    plan = plan_study(Path("smoke"), {"sensitivity": True, "metric": f"{FINALITY} - 1000"})
    counts = {name: [count * (name == "tuned TCP") + at for at in range(3)] for name in plan.design.variants}
    effects = plan.analyse(rows_of(FINALITY, counts, more={"engine.virtual_s": 5.0})).sensitivity[0].effects
    assert [each.outcome for each in effects if each.change == "tuned TCP"] == [outcome]
