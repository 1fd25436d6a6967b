"""A halted chain has 0 blocks and 0 tx/s, and counts in a study's arithmetic means of output."""

import json
import zipfile

import pyarrow as pa
import pytest

from quorbit import load_study, run_study
from quorbit.cli import main
from quorbit.migrations.rows import STEADY_RATES
from quorbit.migrations.run_tables import upgrade_runs
from quorbit.result.parquet_files import read_parquet, write_parquet
from quorbit.study.analysis import analyse
from quorbit.study.metrics.metric import Metric
from quorbit.study.runs.row import Row, read_row
from quorbit.study.verdict.comparison import Comparison
from tests.ideal import make_scenario
from tests.releases.folders import RELEASES
from tests.study.old_tables import without_outcomes

BLOCKS, FINALITY = "consensus.committed_blocks", "consensus.finality_ms.p50"
WHOLE, STEADY = "consensus.transactions_per_s", "running.transactions_per_s"
OUTPUTS = (BLOCKS, WHOLE, STEADY, "consensus.chain_growth_per_s", "workload.steady_transactions_per_s")
OUTPUTS += ("workload.final", "workload.goodput_bytes_per_s", f"{WHOLE} / 1000")


def row_of(repetition, value, outcome="healthy", variant="a"):
    numbers = dict.fromkeys(OUTPUTS, value) | {"network.messages": 9.0, "network.bytes": 900.0, FINALITY: 50.0}
    ok = outcome == "healthy"
    return Row(key="", variant=variant, repetition=repetition, ok=ok, outcome=outcome, numbers=numbers)


def mean_of(rows, metric):
    return analyse(rows, metric, ("chance",)).variants[0].mean


@pytest.mark.parametrize("metric", OUTPUTS)
def test_output_has_an_arithmetic_mean_with_the_halted_chains(metric):
    scale = 1000 if "/" in metric else 1
    assert scale * mean_of([row_of(1, 100.0), row_of(2, 4.0)], metric) == 52
    assert scale * mean_of([row_of(1, 100.0), row_of(2, 4.0, "stopped")], metric) == 52
    assert scale * mean_of([row_of(1, 100.0), row_of(2, 0.0, "stopped")], metric) == 50


def test_a_share_of_the_offered_load_counts_the_halted_chains():
    rows = [row_of(1, 100.0), row_of(2, 0.0, "stopped")]
    for row in rows:
        row.numbers["workload.submitted_per_s"] = 200.0
    assert mean_of(rows, f"{WHOLE} / workload.submitted_per_s") == 0.25
    assert mean_of(rows, f"{WHOLE} / {FINALITY}") == pytest.approx(2)


def too_short(repetition):
    """Return a run that ended before its first block."""
    whole = row_of(repetition, 0.0, "undecided")
    whole.numbers["outcome.needed_s"] = 60.0
    return whole.without(Metric(STEADY)).with_halted_rates()


@pytest.mark.parametrize("metric", [BLOCKS, STEADY, f"{WHOLE} / 1"])
def test_a_run_that_ended_before_its_first_block_counts_unless_all_did(metric):
    assert mean_of([row_of(1, 100.0), too_short(2)], metric) == 50
    assert mean_of([row_of(1, 0.0, "stopped"), too_short(2)], metric) == 0
    assert mean_of([too_short(1), too_short(2)], metric) is None


def test_halted_chains_do_not_stand_for_those_that_went_on_without_a_value():
    assert mean_of([row_of(1, 50.0).without(Metric(STEADY)), row_of(2, 0.0, "stopped")], STEADY) is None


def test_a_throughput_on_the_x_axis_alone_is_the_steady_one():
    assert analyse([row_of(1, 100.0), row_of(2, 4.0)], BLOCKS, ("chance",), x=WHOLE).x.metric == STEADY


def test_equal_means_of_output_do_not_differ_although_their_logarithms_do():
    rows = [row_of(number, 50.0, variant="even") for number in range(40)]
    rows += [row_of(number, 99.0) if number % 2 else row_of(number, 1.0, "stopped") for number in range(40)]
    assert not Comparison.of(rows, STEADY, ["chance"]).find_differences(["a", "even"])


def test_a_halted_chain_has_no_time_and_an_unsafe_one_no_output():
    assert row_of(1, 0.0, "stopped").value_of(Metric(FINALITY)) is None
    assert row_of(1, 4.0, "unsafe").value_of(Metric(BLOCKS)) is None


@pytest.mark.validate
@pytest.mark.parametrize("release", ["0.1.0", "0.2.0", "1.0.0", "1.1.0", "1.10.0"])
def test_a_chain_that_never_started_counts_in_a_stored_study(release, tmp_path):
    with zipfile.ZipFile(RELEASES / release / "stored.zip") as archive:
        archive.extractall(tmp_path, [name for name in archive.namelist() if name.startswith("study/")])
    file = tmp_path / "study/runs.parquet"
    table = read_parquet(file)
    first, *others = table.to_pylist()
    # These are the cells that such a run had. Columns that a release lacked are dropped below.
    first |= {"ok": False, "error": "a check failed", "outcome": "stopped", "last_final_s": 0.0, BLOCKS: 0, WHOLE: 0}
    first |= dict.fromkeys(name for name in first if name.startswith(("running.", "workload.steady_")))
    first |= {"engine.virtual_s": 60}
    write_parquet(file, pa.Table.from_pylist([first, *others], table.schema))
    study = load_study(file.parent)
    blocks = [run[BLOCKS] for run in (first, *others) if run["variant"] == first["variant"]]
    means = {row["variant"]: row["mean"] for row in study.table(BLOCKS).to_pylist()}
    assert means[first["variant"]] == pytest.approx(sum(blocks) / len(blocks))
    assert "never started" in study.markdown(WHOLE)
    assert study.runs["outcome"][0].as_py() == "stopped"
    assert (STEADY in study.runs.column_names) == (STEADY in table.column_names)
    assert all(study.runs[name][0].as_py() == 0 for name in STEADY_RATES if name in table.column_names)


@pytest.mark.parametrize("outcome", ["stopped", "undecided"])
def test_a_halted_chain_in_a_stored_row_gains_its_throughput(tmp_path, outcome):
    stored = {"schema": "quorbit/row/9", "key": "", "variant": "a", "repetition": 1, "ok": False, "outcome": outcome}
    stored["numbers"] = {BLOCKS: 0}
    assert read_row(json.dumps(stored).encode(), tmp_path).value_of(Metric(STEADY)) == 0


def test_a_stored_table_of_only_halted_chains_gains_their_throughput():
    assert upgrade_runs(pa.table({"outcome": ["stopped"]}))[STEADY].to_pylist() == [0]


def test_an_old_run_that_was_shorter_than_a_view_has_not_halted():
    def lasting(duration_s, blocks=0.0):
        numbers = {BLOCKS: blocks, "engine.virtual_s": duration_s, "consensus.view_timeout_ms": 2000.0}
        return Row(key="", variant="a", repetition=1, ok=bool(blocks), numbers=numbers)

    rows = without_outcomes([lasting(1.0), lasting(9.0), lasting(9.0, 5.0)])
    assert [row.outcome for row in rows] == ["", "stopped", ""]


def crashing(**fault):
    return make_scenario(
        {
            "duration_s": 6,
            "consensus": {"protocol": "tendermint", "delta_ms": 100},
            "network": {"model": "fixed", "delay_ms": 20},
            "workload": {"transactions_per_s": 100},
            "compute": {"signatures": "modelled"},
            "committee": [{"on": "laboratory", "count": 7, "weight": [30, 20, 10, 10, 10, 10, 10]}],
            "fault": [{"kind": "crash", "target": "all", "count": 2, **fault}],
        }
    )


@pytest.mark.validate
def test_chains_that_never_start_count_in_the_mean_the_runs_and_the_figure(tmp_path):
    study = run_study(crashing(), vary={"fault.0.count": [2, 4]}, metrics=[WHOLE], out=tmp_path)
    assert study.table()["mean"].to_pylist() == pytest.approx([61.6, 0], abs=0.05)
    assert study.runs[STEADY].to_pylist().count(0) == 14
    assert all(study.table()["caveats"].to_pylist())
    (axes,) = study.plot().axes
    assert [4, 0] in [point for line in axes.lines for point in line.get_xydata().tolist()]
    assert axes.get_xlim()[1] >= 4
    assert study.plot(FINALITY).axes[0].get_xlim() == axes.get_xlim()


@pytest.mark.validate
def test_chains_that_stop_early_do_no_worse_than_those_that_never_start(tmp_path):
    study = run_study(crashing(window_s=[0.3]), vary={"fault.0.count": [2]}, metrics=[WHOLE], repeat=6, out=tmp_path)
    assert study.table()["mean"].to_pylist() == pytest.approx([53.9], abs=0.05)


@pytest.mark.validate
def test_a_saturation_study_says_that_a_knee_includes_a_chain_that_never_started(tmp_path):
    (tmp_path / "slow.toml").write_text(crashing().toml())
    options = "--saturate --repeat 3 --workers 1 --set duration_s=2 compute.execute_us=5000"
    assert main(["sweep", str(tmp_path / "slow.toml"), "--out", str(tmp_path / "study"), *options.split()]) == 0
    study = load_study(tmp_path / "study")
    assert "The chain never started in 1 of 3 repetitions, which count as 0" in study.markdown()
    assert "did not close in" not in study.markdown()
