"""Studies and commands whose runs count blocks."""

from pathlib import Path

import pytest

from quorbit import load_scenario, run_study
from quorbit.cli import main
from quorbit.fuzz.combine import combine
from quorbit.study.design.scenario_diff import differences
from quorbit.study.plan import plan_study

LABORATORY = """
duration_blocks = 5
consensus.protocol = "pbft"
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 10 }
compute = { signatures = "modelled", sign_us = 0, verify_us = 0 }
workload.block_bytes = 1000
"""
ONE_ANTENNA = """
duration_blocks = 5
constellation = "kuiper_shell1"
ground_stations = ["London", "Paris", "Tokyo", "Frankfurt"]
committee = [{ on = "ground", count = 4 }]
network = { model = "full", gsl_policy = "best" }
"""


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("lab.toml").write_text(LABORATORY)
    Path("antenna.toml").write_text(ONE_ANTENNA)


def lengths(source, **options):
    variants = plan_study(Path(source), options).sweep.variants
    return {name: (each.duration_blocks, each.duration_s) for name, each in variants.items()}


def test_each_variant_takes_the_time_that_it_needs():
    study = run_study("lab.toml", vary={"network.delay_ms": [10, 400]}, repeat=1, workers=1)
    fast_s, slow_s = study.runs["engine.virtual_s"].to_pylist()
    assert study.runs["engine.counted_blocks"].to_pylist() == [5, 5]
    assert slow_s == pytest.approx(40 * fast_s)
    assert "short" not in study.answer


def test_a_varied_length_replaces_the_shared_one():
    found = lengths("lab.toml", settings=("duration_blocks=9", "duration_s=7"), vary=("duration_s=1,2",))
    assert list(found.values()) == [(None, 1), (None, 2)]
    limited = lengths("lab.toml", settings=("duration_blocks=9", "duration_s=7"), vary=("network.delay_ms=1,2",))
    assert list(limited.values()) == [(9, 7), (9, 7)]


def test_a_comparison_does_not_show_the_default_limit():
    runs = {str(blocks): load_scenario("lab.toml", set={"duration_blocks": blocks}) for blocks in (5, 9)}
    assert differences(runs) == {"duration_blocks": ["5", "9"]}


@pytest.mark.parametrize(
    ("metric", "advice"),
    [
        ("consensus.finality_ms.p50", "duration_blocks=20"),
        ("consensus.transactions_per_s", "duration_blocks=20"),
        ("consensus.committed_blocks", "duration_s="),
    ],
)
def test_a_study_of_too_few_blocks_advises_the_key_unless_it_ranks_by_a_total(metric, advice):
    options = {"vary": {"network.delay_ms": [10, 400]}, "repeat": 1, "workers": 1, "metrics": [metric]}
    assert f"try --set {advice}" in run_study("lab.toml", set={"duration_s": 1}, **options).answer


@pytest.mark.validate
def test_sensitivity_keeps_its_longer_runs_for_handovers_and_dishes():
    instant = lengths("antenna.toml", sensitivity=True)
    assert (instant["as written"][0], instant["handovers of 0.5 s"]) == (5, (None, 61))
    slow = lengths("antenna.toml", sensitivity=True, settings=("network.gsl_acquisition_s=2",))
    assert slow["as written"] == slow["instant handovers"] == (None, 62)
    dish = lengths("antenna.toml", sensitivity=True, settings=('ground_station.0={name="Madrid", dish="starlink"}',))
    assert dish["as written"] == dish["a poor dish link"] == (None, 16)


@pytest.mark.validate
def test_saturation_finds_the_capacity(capsys):
    load = "workload={transaction_bytes=1000, block_max_bytes=100000}"
    options = ["--saturate", "--repeat", "1", "--workers", "1", "--set", "duration_blocks=20", load]
    assert main(["sweep", "lab.toml", *options]) == 0
    assert "saturates at 3,330 tx/s; the bottleneck is the block size" in capsys.readouterr().out  # 100 in 30 ms


@pytest.mark.validate
@pytest.mark.parametrize(("limit", "length_s"), [([], 60), (["duration_s=3"], 3)])
def test_sky_takes_a_given_limit_or_else_a_minute(capsys, limit, length_s):
    assert main(["sky", "smoke", "--export", "netem", "--set", "duration_blocks=5", *limit]) == 0
    counted = capsys.readouterr().out
    assert main(["sky", "smoke", "--export", "netem", "--set", f"duration_s={length_s}"]) == 0
    assert counted == capsys.readouterr().out


@pytest.mark.validate
def test_the_fuzzer_of_the_engine_draws_such_runs():
    assert any("duration_blocks" in combine(["pbft"], 1, number) for number in range(40))
