"""The success rate: which runs count, its interval, and what a study may conclude from few repetitions."""

import pytest
from scipy.stats import binomtest

from quorbit import run_study, simulate
from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.output.chart import chart
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row, row_of
from quorbit.study.verdict.comparison import Comparison
from tests.ideal import make_scenario

LABORATORY = {
    "duration_s": 2,
    "consensus": {"protocol": "pbft", "delta_ms": 30},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 20},
    "compute": {"signatures": "modelled"},
}
HIJACKED = """
duration_s = 5
constellation = "iridium"
consensus = { protocol = "pbft", delta_ms = 100 }
committee = [{ on = "orbit", count = 4, select = "random" }]
compute = { signatures = "modelled" }
fault = [{ kind = "blackhole", target = "shell/s1", among = "satellites", count = 1 }]
"""


def rows_of(outcomes):
    sent = {"network.messages": 9.0, "network.bytes": 900.0}
    return [
        Row(key="", variant=name, repetition=at, ok=bool(won), numbers=sent | {"success_rate": float(won)})
        for name, some in outcomes.items()
        for at, won in enumerate(some)
    ]


def crash(begin_s, *replicas):
    return {"fault": [{"kind": "crash", "target": [f"replica/{each}" for each in replicas], "window_s": [begin_s]}]}


@pytest.mark.parametrize(
    ("changes", "ok", "success"),
    [
        (crash(0.3, 3), True, 1),
        (crash(0, 2, 3), False, 0),
        (crash(0, 2, 3) | {"expect": {"progress": False}}, True, 0),
        (crash(0.3, 2, 3), True, 0),
        ({"duration_s": 0.3, "expect": {"progress": False}}, False, 1),
    ],
)
def test_success_is_progress_to_the_end_whatever_is_expected(changes, ok, success):
    row = row_of(simulate(make_scenario(LABORATORY | changes)), "", "", 1)
    assert (row.ok, row.numbers["success_rate"]) == (ok, success)


def test_an_expected_fork_is_no_success():
    fault = {"kind": "partition", "target": ["replica/0", "replica/1"]}
    changes = {"consensus.quorum": 2, "fault": [fault], "expect.safety": False}
    result = simulate(make_scenario(LABORATORY, set=changes))
    assert result.ok
    assert result.consensus.committed_blocks
    assert row_of(result, "", "", 1).numbers["success_rate"] == 0


def test_failed_runs_are_data_and_the_interval_is_wilsons():
    variants = variants_of(["fault.0.count=0,2,4"])
    wins = dict(zip((each.name for each in variants), (10, 7, 0), strict=True))
    rows = rows_of({name: [1] * won + [0] * (10 - won) for name, won in wins.items()})
    found = analyse(rows, "success_rate", (), design_of(variants))
    for name, point in found.points.items():
        interval = binomtest(wins[name], 10).proportion_ci(method="wilson")
        assert (point.mean, point.start, point.end) == pytest.approx((wins[name] / 10, *interval), abs=1e-6)
        assert (point.failures, point.unranked) == (0, "")
    assert found.caveats == []
    assert (
        "from 100 to 0 %, a difference of 100 percentage points (95 % interval 60.8 to 100 percentage points)"
        in found.answer
    )
    assert chart(found).axes[0].get_ylim() == (-3, 103)


@pytest.mark.parametrize(
    ("one", "other", "words"),
    [
        ([1] * 5, [0] * 5, "perhaps lower"),  # p = 2 / 2⁵
        ([1] * 6, [0] * 6, "is lower"),
        ([1] * 5, [1] * 5, "-43.4 to 43.4 percentage points"),
    ],
)
def test_few_repetitions_prove_neither_a_lead_nor_a_tie(one, other, words):
    assert words in analyse(rows_of({"a": one, "b": other}), "success_rate", ()).answer


@pytest.mark.parametrize(("times", "count", "points"), [(1, 30, 17), (3, 72, 12)])
def test_an_open_comparison_advises_a_practical_number_of_repetitions(times, count, points):
    rows = rows_of({"a": [1, 0, 0, 0, 1, 0] * times, "b": [1, 1, 0, 1, 0, 0] * times})
    (warning,) = analyse(rows, "success_rate", ()).describe_warnings()
    assert f"--repeat {count} narrows each rate's interval to at most ±{points} percentage points" in warning
    low, high = binomtest(count // 2, count).proportion_ci(method="wilson")
    assert points - 1 < 50 * (high - low) <= points


def test_a_run_without_a_result_has_no_value():
    rows = [*rows_of({"a": [1, 0]}), Row(key="", variant="a", repetition=2, ok=False, error="out of memory")]
    found = analyse(rows, "success_rate", ())
    assert found.points["a"].mean == 0.5
    assert found.footnotes() == ["† No value in 1 of 3 repetitions (out of memory)."]


def test_until_ends_at_a_rate_of_zero():
    assert [Comparison.of(rows_of({"a": [0] * n}), "success_rate", ()).widest() <= 0.05 for n in (30, 40)] == [
        False,
        True,
    ]


@pytest.mark.validate
def test_hijacked_satellites(tmp_path):
    (file := tmp_path / "hijacked.toml").write_text(HIJACKED)
    study = run_study(file, vary={"fault.0.count": [0, 66]}, metrics=["success_rate"], repeat=4, out=tmp_path / "s")
    assert study.table()["mean"].to_pylist() == [1, 0]
    assert study.table("success_rate") == study.table()
    assert study.plot().axes[0].get_xlabel() == "Faulty satellites"
    links = plan_study(file, {"vary": ("fault.0.count=1,2",), "settings": ("fault.0.among=links",)})
    assert [level.phrase for level in links.design.axis.levels] == ["1 faulty link", "2 faulty links"]
