"""A run is the same in every version of Python, which does not promise how the built-in `sum` rounds."""

import builtins
import sys
from pathlib import Path

import pytest

from quorbit import simulate
from quorbit.consensus.float_sums import sum_in_order
from quorbit.scenario.files.station_files import read_stations
from quorbit.study.plan import plan_study
from tests.ideal import make_scenario
from tests.laws.harness import BASES, Case
from tests.releases.folders import copy_upgraded, find

RELEASED = find("scenarios/*.toml")
"""Together these use every released key."""


@pytest.fixture
def float_sums(monkeypatch):
    """The lines of the source that have passed floats to `sum`. They must call `sum_in_order` instead."""
    built_in, lines = sum, set()

    def watched(values, start=0):
        total, caller = built_in(values, start), sys._getframe(1)
        if type(total) is float and caller.f_globals["__name__"].startswith("quorbit."):
            lines.add(f"{caller.f_globals['__name__']}:{caller.f_lineno}")
        return total

    monkeypatch.setattr(builtins, "sum", watched)
    return lines


def test_each_addition_is_rounded():
    assert sum_in_order([0.1] * 10) == 0.9999999999999999
    assert sum_in_order([1e100, 1.0, -1e100]) == 0


def test_miners_with_fractional_weights_keep_their_digest():
    tables = {
        "duration_s": 3e7,  # long intervals turn a different last bit into whole nanoseconds
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 1e6}},
        "committee": [{"on": "laboratory", "count": 30, "weight": 3.3}],
        "network": {"model": "fixed", "delay_ms": 10},
        "workload": {"block_bytes": 100},
        "compute": {"signatures": "modelled"},
    }
    assert simulate(make_scenario(tables)).digest.startswith("2b158e89bf7ce446")


def test_a_sum_of_floats_is_noticed(float_sums):
    exec("sum([1, 2])\nsum([0.1, 0.2])", {"__name__": "quorbit.planted"})
    assert float_sums == {"quorbit.planted:2"}


@pytest.mark.validate
@pytest.mark.parametrize("case", BASES, ids=lambda case: Path(case.name).stem)
def test_no_run_passes_floats_to_sum(case, float_sums):
    simulate(case.load())
    assert not float_sums


@pytest.mark.validate
@pytest.mark.full
@pytest.mark.parametrize("file", RELEASED, ids=lambda file: file.stem)
def test_no_released_scenario_passes_floats_to_sum(file, float_sums, tmp_path):
    copy_upgraded(file.parents[1], tmp_path / "release")
    simulate(Case(tmp_path / "release/scenarios" / file.name).load())
    assert not float_sums


@pytest.mark.validate
@pytest.mark.parametrize(
    "options", [{"worlds": True, "share": 0.3}, {"sensitivity": True}, {"vary": ("consensus.protocol=pbft,gasper",)}]
)
def test_no_plan_of_a_study_passes_floats_to_sum(options, float_sums):
    assert plan_study(Path("cosmos_hub"), options).jobs(1)
    assert not float_sums


def test_no_coordinate_passes_floats_to_sum(float_sums, tmp_path):
    (tmp_path / "stations.csv").write_text("name;lat;lon\na;59°54′49″N;10°45′8″E\n", encoding="utf-8")
    assert read_stations(tmp_path / "stations.csv").tables
    assert not float_sums
