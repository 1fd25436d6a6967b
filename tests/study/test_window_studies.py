"""A study of windows (`at_s`): what it draws, how often it repeats, and what it says."""

import pytest

from quorbit import run_study
from quorbit.study.design.names import name_condition
from quorbit.study.metrics.metric import Metric
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row
from quorbit.study.runs.sweep import Rows, run_missing_jobs
from quorbit.study.runs.window_trials import count_repetitions
from tests.ideal import make_scenario

FINALITY = "consensus.finality_ms.p50"
SEAM = {
    "constellation": "iridium",
    "duration_s": 3,
    "consensus": {"protocol": "pbft", "parameters": {"block_interval_ms": 500}},
    "network": {"reconfiguration_interval_s": 2, "isl_acquisition_s": 1},
    "workload": {"block_bytes": 1000},
    "compute": {"signatures": "modelled"},
    "committee": [{"on": "orbit", "select": [f"sat/s1/{each}" for each in ("00/00", "00/01", "05/00", "05/01")]}],
}


def planned(vary="at_s=0..1800:600", *settings, **given):
    return plan_study(make_scenario(SEAM), {"vary": (vary,), "settings": settings, **given})


def after_trials(plan, times_ms, views=0):
    """Return the plan after trials of four replicas and six blocks, whose repetitions took `times_ms`."""
    numbers = {"consensus.views_per_block": views / 6, "consensus.committed_blocks": 6, "compute.utilisation.count": 4}

    def run(jobs):
        each = ((job, {FINALITY: times_ms[job.repetition - 1]}) for job in jobs)
        return [Row(key="", variant=job.variant, repetition=1, ok=True, numbers=numbers | own) for job, own in each]

    return plan.with_trials(run)


def test_windows_keep_the_start_hosts_and_leader_unless_told():
    assert planned().sweep.over == ("chance",)
    assert planned(over=("leader",)).sweep.over == ("leader",)


@pytest.mark.parametrize(
    ("times_ms", "given", "repeat"),
    [
        ((100, 100.5, 100), {}, 1),
        ((100, 102, 100), {}, 3),
        ((95, 100, 105), {}, 7),
        ((50, 100, 150), {}, 10),
        ((0, 0, 0), {}, 10),
        ((100, 100, 100), {"repeat": 10}, 10),
    ],
)
def test_the_scatter_of_trials_decides_the_repetitions(times_ms, given, repeat):
    assert after_trials(planned(**given), times_ms).study.repeat == repeat


@pytest.mark.parametrize(
    ("views", "settings", "given", "over", "is_noted"),
    [
        (0, (), {}, ("chance",), False),
        (4, (), {}, ("chance",), False),
        (3, (), {}, ("leader", "chance"), False),
        (3, ("consensus.first_leader=2",), {}, ("chance",), True),
        (3, ("consensus.first_leader=0",), {}, ("chance",), True),
        (3, (), {"repeat": 1}, ("chance",), True),
    ],
    ids=["stable", "whole rotation", "part", "chosen", "chosen default", "one repetition"],
)
def test_a_part_of_the_rotation_draws_the_first_leader(views, settings, given, over, is_noted):
    plan = after_trials(planned("at_s=0..1800:600", *settings, **given), (100, 100, 100), views)
    assert (plan.sweep.over, any(each.kind == "leaders" for each in plan.notes)) == (over, is_noted)


def test_windows_that_overlap_or_cost_more_than_the_whole_run_are_told_once():
    assert not planned().warnings
    (overlap,) = after_trials(planned("at_s=0..8:2"), (50, 100, 150)).warnings
    assert overlap.startswith("the windows overlap, because each lasts 3 s")
    (costly,) = planned("at_s=0..8:4").warnings
    assert "simulate 13 s, which is more than one run with duration_s=11" in costly
    plan = planned("at_s=0..40:20")
    assert not plan.warnings
    assert "10 repetitions, the windows simulate 130 s" in after_trials(plan, (50, 100, 150)).warnings[0]


IN_BLOCKS = ("consensus.parameters.block_interval_ms=0", "duration_blocks=6")


@pytest.mark.parametrize(("views", "over"), [(0, ("chance",)), (1, ("leader", "chance")), (6, ("chance",))])
def test_windows_in_blocks_draw_leaders_alike_and_their_limits_do_not_overlap(views, over):
    plan = after_trials(planned("at_s=0..1800:600", *IN_BLOCKS), (95, 100, 105), views)
    assert (plan.sweep.over, plan.study.repeat, plan.warnings) == (over, 7, [])


def test_the_windows_of_one_repetition_run_side_by_side(tmp_path):
    sizes = []

    def execute(groups, file):
        sizes.extend(map(len, groups))
        yield

    plan = plan_study(make_scenario(SEAM), {"vary": ("at_s=0,600", "workload.block_bytes=10,20")})
    list(run_missing_jobs([plan.jobs(1)], Rows(tmp_path / "runs.jsonl"), execute))
    assert sizes == [2, 2]


@pytest.mark.validate
def test_the_verdict_names_the_lowest_and_highest_window(tmp_path):
    study = run_study(make_scenario(SEAM), vary={"at_s": [0, 720, 1440, 2160, 2880]}, out=tmp_path, workers=1)
    assert "is highest after 36 min of flight and lowest after 12 min of flight: 157 against 112 ms" in study.answer
    stored = (tmp_path / "study.json").read_text(encoding="utf-8")
    assert "rare events may be missed" in stored
    assert "may be random" not in stored
    assert len(study.runs) == 5


@pytest.mark.validate
@pytest.mark.parametrize(
    ("protocol", "is_drawn"), [("pbft", False), ("raft", False), ("tendermint", True), ("hotstuff", True)]
)
def test_real_runs_show_whether_leaders_rotate(protocol, is_drawn, tmp_path):
    scenario = make_scenario(SEAM | {"committee": [{"on": "orbit", "count": 10}]}, set={"consensus.protocol": protocol})
    study = run_study(scenario, vary={"at_s": [0, 600]}, repeat=2, out=tmp_path, workers=1)
    assert (len(set(study.runs["first_leader"].to_pylist())) > 1) == is_drawn


def test_a_note_counts_many_windows_instead_of_listing_them():
    design = planned("at_s=0..2400:240").design
    assert name_condition(design, design.variants.keys() - {"at_s 480"}) == "after 10 values from 0 to 40 min of flight"


@pytest.mark.parametrize(("with_value", "repetitions"), [((), 3), ((2,), 10)])
def test_a_metric_that_no_trial_has_gets_few_repetitions(with_value, repetitions):
    metric = Metric("workload.confirmation_ms.p50")

    def run(numbers):
        values = [{metric.key: 5.0} if number in with_value else {} for number in numbers]
        return [Row(key="", variant="a", repetition=1, ok=True, numbers=each) for each in values]

    assert count_repetitions(lambda number: [number], metric, 10, run) == (repetitions, [])
