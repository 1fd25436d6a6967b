"""`quorbit reproduce`: the numbers are those that the tests here compare with, and a miss stays a miss."""

import json
import os
import re
from copy import replace
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from quorbit import example_menu
from quorbit.cli import main
from quorbit.scenario import load_scenario
from quorbit.study.published import Experiment
from quorbit.study.published_statistics import Probe, bucket_median
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.row import PROCESS_DIED, append_rows, error_row
from quorbit.world.build import build_world
from tests.cases import SHARE
from tests.papers import test_jolteon_aws as jolteon
from tests.papers import test_orbitbft as orbitbft
from tests.study.in_process import in_this_process

SCENARIO = """
question = "How long does PBFT take, if each message takes 100 ms?"
expectation = "300 ms."
duration_s = 5
consensus.protocol = "pbft"
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 100 }
workload.transactions_per_s = 0
compute = { signatures = "modelled", sign_us = 0, verify_us = 0 }
"""
STUDY = """
[study]
scenario = "delta.toml"
metric = "consensus.finality_ms.p50"
repeat = 2

[published]
source = "A paper, table 1"
within_percent = 5
ours = 300
ours_within_percent = 1
"""


STARLINK = ("starlink_jul_2025", "starlink_nov_2026", "starlink_nov_2026_flown")
VALIDATION_PAGE = Path(__file__).parents[2] / "docs/trust.md"
CASES_PAGE = Path(__file__).parents[2] / "benchmarks/cases.md"
README = Path(__file__).parents[2] / "README.md"
NUMBER_WORDS = ("none", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten")


def presets_section():
    return VALIDATION_PAGE.read_text("utf-8").partition("## How close the presets come")[2]


def measured_on_starlink(name):
    return [case.value for case in Experiment.named(name).published.cases]


@pytest.mark.validate
def test_their_numbers_are_those_of_the_tests_and_their_scenarios_load() -> None:
    found = {name: Experiment.named(name) for name in example_menu.published_names()}
    assert {name: each.published.value for name, each in found.items()} == {
        **{"bitcoin_median": 454, "bitcoin_stale": pytest.approx(100 * 57 / 45_000, abs=5e-4)},
        **{"bitcoin_2014_median": 4063, "bitcoin_2014_stale": 1, "zcash_stale": 4.86},
        **{"cardano_median": 309, "cardano_p90": 675, "cardano_p99": 3108},
        **{"cardano_block_t90": 472, "cardano_far_pool": 790},
        **{"cosmos_hub_2019": 6500, "cosmos_hub_2020": 7240},
        "ethereum_2015_stale": pytest.approx(100 * 20_750 / 300_750, abs=0.01),
        **{"ethereum_blocks": 816, "ethereum_attestations": 831, "ethereum_late_blocks": 21.9},
        "ethereum_orphans": pytest.approx(100 * 487 / 184_000, abs=0.005),
        "ethereum_wrong_heads": pytest.approx(
            100 - np.average([99.4, 99.7, 99.3, 88.8, 2.1, 0.02], weights=[779, 12_653, 6769, 1298, 18, 21]), abs=0.005
        ),
        "cardano_cold": pytest.approx(np.mean([case.value for case in found["cardano_cold"].published.cases])),
        "cometbft_idle": 60_000 / 32,  # ms between about 32 blocks a minute
        "jolteon_10": jolteon.MEASURED_MS[10],
        "jolteon_20": jolteon.MEASURED_MS[20],
        "jolteon_50": jolteon.MEASURED_MS[50],
        "jolteon_one_dead": jolteon.ONE_DEAD_MS,
        "jolteon_three_dead": jolteon.THREE_DEAD_MS[10_000],
        "kauri_hotstuff_100": 2537,
        "mysticeti_49": 367,
        "mysticeti_mean": 347,
        "mysticeti_two_down": 304,
        "orbitbft_decision": orbitbft.HIERARCHICAL_MS,
        "solana_live": 426,
        **{name: pytest.approx(np.mean(measured_on_starlink(name)), abs=0.05) for name in STARLINK},
        "tendermint_qa": 60_000 / 10,  # ms between some 10 blocks a minute
        "three_chain_20": 1225,
    }
    for each in found.values():
        assert load_scenario(Path(each.study.scenario), each.study.settings).committee


@pytest.fixture
def papers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Experiments of our own, in place of those that come with Quorbit."""
    folder = tmp_path / "papers"
    folder.mkdir()
    (folder / "delta.toml").write_text(SCENARIO)
    monkeypatch.setattr(example_menu, "PAPERS", folder)
    monkeypatch.setattr(example_menu, "_MIXED", (folder, *example_menu._MIXED))
    monkeypatch.chdir(tmp_path)
    return folder


@pytest.mark.validate
def test_a_miss_stays_a_miss_and_fails_unless_it_is_recorded(papers: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (papers / "near.toml").write_text(f"{STUDY}value = 290")
    (papers / "far.toml").write_text(f'{STUDY}value = 200\nbecause = "Theirs has fewer phases."')
    assert main(["reproduce"]) == 0
    out = capsys.readouterr().out
    assert [line.split()[0] for line in out.splitlines() if " ms" in line] == ["far", "near"]
    assert "MISS, +50.0 %" in out
    assert "Theirs has fewer phases." in out
    assert "hit, +3.4 %" in out
    (papers / "far.toml").write_text(f"{STUDY}value = 200".replace("repeat = 2", "repeat = 1"))
    assert main(["reproduce", "far"]) == 1
    assert re.search(r"300\S* ms +–  ", capsys.readouterr().out), "one run has no interval"
    (papers / "far.toml").write_text(f"{STUDY}value = 200")
    assert main(["reproduce", "near", "--json"]) == 0
    (near,) = json.loads(capsys.readouterr().out)
    assert (near["id"], near["published"], near["measured"], near["hit"]) == ("near", 290, pytest.approx(300), True)
    assert main(["reproduce", "far", "--json"]) == 1
    assert main(["reproduce", "fra"]) == 2
    assert 'no published experiment is called "fra", did you mean "far"?' in capsys.readouterr().err


def test_a_note_does_not_explain_a_miss(papers, capsys, monkeypatch):
    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", in_this_process)
    (papers / "known.toml").write_text(f'{STUDY}value = 200\nbecause = "Theirs has fewer phases."\nexplained = true')
    (papers / "noted.toml").write_text(f'{STUDY}value = 200\nbecause = "Nobody knows."')
    assert main(["reproduce"]) == 0
    out = capsys.readouterr().out
    assert re.findall(r"(\w+) MISS", out) == ["explained", "unexplained"]
    assert "Explained misses: known.\nUnexplained misses: noted." in out
    assert main(["reproduce", "--json"]) == 0
    assert [each["outcome"] for each in json.loads(capsys.readouterr().out)] == ["explained_miss", "unexplained_miss"]
    (papers / "known.toml").write_text(f"{STUDY}value = 200\nexplained = true")
    assert main(["reproduce"]) == 2
    assert "needs the cause" in capsys.readouterr().err


@pytest.mark.parametrize("published", ["value = 290", 'value = 200\nbecause = "Theirs has fewer phases."'])
def test_our_own_value_must_not_move_whatever_was_published(published, papers, capsys, monkeypatch):
    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", in_this_process)
    (papers / "moved.toml").write_text(STUDY.replace("ours = 300", "ours = 295") + published)
    assert main(["reproduce"]) == 1
    assert "MOVED: our own value is pinned at 295 ms ± 1 %; against it: +1.7 %." in capsys.readouterr().out
    assert main(["reproduce", "--json"]) == 1
    assert json.loads(capsys.readouterr().out)[0]["moved"]
    assert Experiment.named("moved").published.has_moved(float("nan"))


def test_a_rate_is_judged_by_a_factor_and_a_time_without_its_fixed_part():
    rate = Experiment.named("zcash_stale").published
    assert [rate.is_hit(4.86 * ratio) for ratio in (0.6, 0.7, 1.45, 1.55)] == [False, True, True, False]
    interval = Experiment.named("cosmos_hub_2019").published
    assert [interval.is_hit(mean) for mean in (5600, 6200)] == [False, True]


@pytest.mark.parametrize("name", example_menu.published_names())
def test_the_page_shows_the_errors_of_real_chains_and_marks_the_fits(name):
    experiment, page = Experiment.named(name), presets_section()
    published = experiment.published
    if load_scenario(Path(experiment.study.scenario), experiment.study.settings).real_chain and published.target:
        (row,) = re.findall(rf"^\| `{name}` \|.*$", page, re.MULTILINE)
        *_, error, kind, _ = row.split("|")
        assert error.split()[0].replace("−", "-") == f"{100 * (published.compare(published.ours) - 1):+.0f}"
        assert ("miss" in error, "fit" in kind) == (not published.is_hit(published.ours), bool(published.fitted))
    else:
        assert not published.fitted or name == "starlink_nov_2026_flown"


def test_the_page_counts_its_hits_fits_and_misses():
    page = presets_section()
    shown = [Experiment.named(name).published for name in example_menu.published_names() if f"| `{name}` |" in page]
    targets = [each for each in shown if each.target]
    hits = [each for each in targets if each.is_hit(each.ours)]
    fits = [each for each in hits if each.fitted]
    assert f"Of {len(targets)} targets, {len(hits)} are hit and {len(targets) - len(hits)} are missed." in page
    assert f"{len(fits)} of the hits" in page


def test_the_readme_counts_what_reproduce_would_judge_of_the_recorded_values():
    recorded = [Experiment.named(name).published for name in example_menu.published_names()]
    targets = [each for each in recorded if each.judge(each.ours) != "no_target"]
    hits = [each for each in targets if each.judge(each.ours) == "hit"]
    fits = NUMBER_WORDS[sum(bool(each.fitted) for each in hits)]
    readme = " ".join(README.read_text("utf-8").split())
    assert f"compares Quorbit with {len(targets)} published measurements" in readme
    assert f"target for {len(hits)} of them, {fits} with a fitted value" in readme


FIRST_RUNS = Path(__file__).with_name("first_runs.json")
"""The value of each repeated experiment's first run. QUORBIT_REWRITE=1 writes it."""
SMALLER_IN_CI = ("cometbft_idle", "tendermint_qa")
"""Their one run of 175 validators takes minutes, so their first value is that of 32 validators in the same zones."""
_ROWS = {}


def first_value(experiment):
    """Return the value of an experiment's first run. Experiments with the same run share it."""
    job = experiment.list_jobs()[0]
    if experiment.name in SMALLER_IN_CI:
        job = replace(job, scenario=job.scenario.model_copy(update={"committee": job.scenario.committee[:3]}))
    if job.key not in _ROWS:
        (_ROWS[job.key],) = run_jobs([job])
    (value,) = experiment.read_values(_ROWS[job.key])
    return value


@pytest.mark.validate
@pytest.mark.parametrize("name", [name for name in example_menu.published_names() if name not in STARLINK])
@pytest.mark.ci_cases(
    "bitcoin_*",
    "cardano_*",
    "co*",
    "ethereum_*",
    "jolteon_10",
    "jolteon_*_dead",
    "kauri_*",
    "mysticeti_two_down",
    "solana_live",
)
def test_the_pinned_values_are_what_this_release_measures(name, tmp_path, monkeypatch):
    """CI holds only the first of several repetitions to its value, with the tolerance that their mean has."""
    monkeypatch.chdir(tmp_path)
    experiment = Experiment.named(name)
    published = experiment.published
    sampled = not published.cases and (experiment.study.repeat > 1 or name in SMALLER_IN_CI)
    if SHARE == 1 or published.cases:
        assert main(["reproduce", name]) == 0
    elif not sampled:
        assert not published.has_moved(first_value(experiment))
    if sampled:
        pinned = json.loads(FIRST_RUNS.read_text(encoding="utf-8"))
        if os.environ.get("QUORBIT_REWRITE"):
            pinned[name] = float(f"{first_value(experiment):.5g}")
            FIRST_RUNS.write_text(json.dumps(pinned, indent=1, sort_keys=True) + "\n", encoding="utf-8")
        assert first_value(experiment) == pytest.approx(pinned[name], rel=published.ours_within_percent / 100)
    assert published.is_hit(published.ours) or published.because


def test_a_wrong_file_is_a_sentence(papers: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (papers / "wrong.toml").write_text(f"{STUDY}value = 0")
    assert main(["reproduce"]) == 2
    assert "wrong.toml: [published]: " in capsys.readouterr().err


def test_the_interval_of_a_rare_share_begins_at_zero():
    experiment = Experiment.named("ethereum_orphans")
    rows = [SimpleNamespace(ok=True, numbers={experiment.study.metric: share}) for share in (0, 0, 0.009)]
    found, _ = experiment.summarise(rows)
    assert (found.low, found.mean) == (0, pytest.approx(0.3))


def test_a_median_from_buckets_is_interpolated():
    assert bucket_median(np.array([260.0, 260, 260, 260])) == 375
    assert bucket_median(np.array([200.0, 300, 300, 300, 900])) == pytest.approx(250 + 250 * 1.5 / 3)


def test_published_statistics_on_constant_delays(papers):
    scenario = load_scenario(papers / "delta.toml", ["workload.transactions_per_s=1000"])
    world = build_world(scenario)
    assert Probe("first_commit", (1, 4)).run(scenario, world)[1] == 300
    assert Probe("pair_mean", (1, 4)).run(scenario, world)[1] == pytest.approx(300 + 150, rel=0.02)
    assert np.isnan(Probe("first_commit", (1, 5)).run(scenario, world)[1]), "the last block is not committed"


def test_a_statistic_is_cached_by_its_window_and_a_dead_worker_is_a_warning(papers, capsys, monkeypatch):
    def dying(groups, file, workers=None):
        append_rows(file, [error_row(job, PROCESS_DIED, outside=True) for group in groups for job in group])
        yield

    def reproduce(execute, end_s):
        monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", execute)
        study = STUDY.replace("repeat = 2", 'repeat = 1\nset = ["workload.transactions_per_s=100"]')
        (papers / "first.toml").write_text(f'{study}value = 300\nstatistic = "first_commit"\nwindow_s = [1, {end_s}]')
        return main(["reproduce"]), capsys.readouterr().err

    code, err = reproduce(dying, 4)
    assert code == 1
    assert f"warning: first: run 1 has no value: {PROCESS_DIED}" in err
    assert reproduce(in_this_process, 4)[0] == 0, "the lost run is repeated"
    assert reproduce(dying, 4)[0] == 0, "the run is cached"
    code, err = reproduce(in_this_process, 5)
    assert code == 1
    assert "too few blocks were committed" in err


@pytest.mark.validate
@pytest.mark.parametrize("name", STARLINK)
@pytest.mark.ci_cases("starlink_nov_2026_flown")
def test_the_page_has_starlinks_round_trips_as_this_release_computes_them(name, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert main(["reproduce", name, "--json"]) == 0
    errors = json.loads(capsys.readouterr().out)[0]["case_errors_percent"]
    page = CASES_PAGE.read_text("utf-8").replace("−", "-")
    measured_at, error_at = {"starlink_jul_2025": (5, 6), "starlink_nov_2026": (2, 3)}.get(name, (2, 4))
    for case, error in zip(Experiment.named(name).published.cases, errors, strict=True):
        path = " to ".join(end.removeprefix("gs/").removesuffix(" exchange") for end in case.between)
        cells = re.search(rf"^\| {path} \|.*", page, re.MULTILINE)[0].split("|")
        assert (float(cells[measured_at]), float(cells[error_at][:-2])) == (case.value, pytest.approx(error, abs=1))
    medians = re.search(r"^\| Median error \|.*", page, re.MULTILINE)[0].split("|")
    assert float(medians[error_at][:-2]) == pytest.approx(np.median(np.abs(errors)), abs=1)
