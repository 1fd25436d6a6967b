"""A study withholds a comparison only if a doubt could reverse it, and leads with what moved most."""

import pytest

from quorbit import run_study
from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.runs.row import Row
from tests.study.verdicts import words_of

FINALITY, WAIT = "consensus.finality_ms.p50", "consensus.transaction_latency_ms.mean"
PROTOCOLS, SIZES = "consensus.protocol=pbft,raft", "committee.count=4,7,10,13"
TROUBLES = {
    "stopped": {"outcome": "stopped", "last_final_s": 2},
    "incomplete": {"numbers": {"workload.final": 300}},
    "overloaded": {"overloaded": True, "numbers": {"workload.final": 700}},
    "split": {"outcome": "split", "mined": True},
    "failing": {"failing": 1},
    "undecided": {"outcome": "undecided", "last_final_s": 2, "numbers": {"outcome.needed_s": 900}},
}


def runs(finality_ms, wait_ms=None, *, numbers=None, failing=0, count=5, **fields):
    usual = {"engine.virtual_s": 100, "workload.submitted": 1000, "workload.final": 995, "outcome.at_s": 2}
    for at in range(count):
        times = {FINALITY: finality_ms + at, WAIT: (wait_ms or 2 * finality_ms) + at}
        yield {"repetition": at, "ok": at >= failing, "numbers": usual | times | (numbers or {}), **fields}


def study_of(vary, *variants, metric=FINALITY):
    design = design_of(variants_of(vary.split()))
    named = zip(design.variants, variants, strict=True)
    return analyse([Row(key="", variant=name, **run) for name, some in named for run in some], metric, (), design)


@pytest.mark.parametrize("trouble", TROUBLES)
def test_a_variant_that_may_look_too_good_is_compared_only_where_it_is_worse(trouble):
    worse = study_of(PROTOCOLS, runs(100), runs(300, **TROUBLES[trouble]))
    assert words_of(worse) == {("raft", "pbft"): "higher"}
    assert worse.points["raft"].ratio == pytest.approx(2.96, abs=0.02)
    assert "With Raft, median finality may be worse still" in worse.verdict
    for finality_ms in (50, 100.5):
        flattered = study_of(PROTOCOLS, runs(100), runs(finality_ms, **TROUBLES[trouble]))
        assert not flattered.contrasts
        assert "With Raft, median finality is left out of a comparison" in flattered.verdict


@pytest.mark.parametrize("trouble", [each for each in TROUBLES if each not in ("undecided", "overloaded")])
def test_trouble_that_a_pair_shares_favours_neither(trouble):
    shared = TROUBLES[trouble]
    study = study_of(f"title=Aa,Bb {PROTOCOLS}", runs(50, **shared), runs(90, **shared), runs(200), runs(400))
    assert words_of(study) == {("Aa raft", "Aa pbft"): "higher", ("Bb raft", "Bb pbft"): "higher"}


@pytest.mark.parametrize(
    ("one", "other"), [("undecided", "undecided"), ("overloaded", "overloaded"), ("incomplete", "failing")]
)
def test_no_winner_is_named_if_its_own_trouble_favours_it(one, other):
    assert not study_of(PROTOCOLS, runs(100, **TROUBLES[one]), runs(300, **TROUBLES[other])).contrasts


def test_of_two_overloads_the_one_that_finishes_less_can_lose():
    worse = runs(300, overloaded=True, numbers={"workload.final": 500})
    assert words_of(study_of(PROTOCOLS, runs(100, **TROUBLES["overloaded"]), worse)) == {("raft", "pbft"): "higher"}


@pytest.mark.parametrize(("p90_ms", "stall_ms", "is_compared"), [(105, 0, True), (170, 0, False), (105, 9000, False)])
def test_a_full_mempool_does_not_flatter_steady_finality(p90_ms, stall_ms, is_compared):
    numbers = {"workload.final": 700, "consensus.finality_ms.p90": p90_ms, "stalls.longest_ms": stall_ms}
    full = runs(100, overloaded=True, outcome="healthy", numbers=numbers)
    assert bool(words_of(study_of(PROTOCOLS, full, runs(300)))) == is_compared


def test_a_run_that_was_not_made_is_no_failure():
    assert words_of(study_of(PROTOCOLS, runs(300), runs(100, count=4))) == {("raft", "pbft"): "lower"}


def test_a_curve_adds_one_line_for_its_worst_doubtful_value():
    overloaded = TROUBLES["overloaded"]
    study = study_of(SIZES, runs(100), runs(120), runs(900, **overloaded), runs(500, **overloaded))
    assert words_of(study) == {("count 7", "count 4"): "higher", ("count 10", "count 7"): "higher"}


def test_a_wait_that_moves_far_more_comes_first():
    study = study_of(PROTOCOLS, runs(454, 523), runs(465, 4876))
    assert study.sentences[0].startswith("Mean transaction latency is higher with Raft than with PBFT: 4,878")
    assert "against 525" in study.sentences[0]
    assert study.metric == study.contrasts[0].metric == FINALITY
    assert "latency" not in study_of(PROTOCOLS, runs(100, 200), runs(200, 600)).verdict
    assert study_of(PROTOCOLS, runs(100, 400), runs(150, 300)).sentences[1].startswith("However, mean transaction")


def test_a_leading_line_on_several_pairs_has_their_values():
    variants = runs(100, 200), runs(100, 2000), runs(100, 300), runs(100, 2400)
    assert (
        "2,002.0 to 2,402.0 against 202.0 to 302.0 ms" in study_of(f"title=Aa,Bb {PROTOCOLS}", *variants).sentences[0]
    )


def test_the_wait_is_compared_where_finality_cannot_be():
    study = study_of(PROTOCOLS, runs(454, 523), runs(454, 18000, **TROUBLES["incomplete"]))
    assert [(each.metric, each.word) for each in study.contrasts] == [(WAIT, "higher")]


@pytest.mark.validate
def test_crashes_in_mid_run_are_told_by_what_transactions_wait(tmp_path):
    crash = {"kind": "crash", "target": "all", "count": 1, "window_s": [3]}
    settings = {"consensus.protocol": "hotstuff", "committee.0.count": 7, "compute.signatures": "modelled"}
    settings |= {"duration_s": 20, "workload.transactions_per_s": 20, "fault": [crash]}
    study = run_study("smoke", vary={"fault.0.count": [0, 1]}, set=settings, repeat=4, out=tmp_path)
    assert study.answer.index("Mean transaction latency rises") < study.answer.rindex("edian finality")
