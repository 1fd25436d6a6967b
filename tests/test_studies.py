"""The tables in the docs are what the studies print, and nobody is missing."""

import re
from pathlib import Path

import pytest

from benchmarks import findings
from benchmarks.studies import ADVICE, BLOCK, PAGES
from quorbit import load_scenario
from quorbit.example_menu import STUDIES
from quorbit.node.protocol_registry import BUILT_IN, PROTOCOLS, load_protocol
from quorbit.protocol import Committee
from quorbit.scenario.models import label_of
from quorbit.study.design.study_file import read_study
from quorbit.study.design.variants import variants_of
from quorbit.study.plan import plan_study
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.sweep import Sweep
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.worlds.network_variants import worlds_of


def tables(study: str) -> list[list[list[str]]]:
    """Return the cells of each table that the docs show for a study."""
    (block,) = {
        block[0] for page in PAGES for block in BLOCK.finditer(page.read_text(encoding="utf-8")) if block[2] == study
    }
    found = re.findall(r"(?:^\|.*\n)+", block, re.MULTILINE)
    return [[[cell.strip() for cell in line.split("|")[1:-1]] for line in each.splitlines()] for each in found]


def assert_rows(study: str, protocols: set[str]) -> None:
    """Assert that a study compares exactly `protocols`, apart from variants, which need no row."""
    (varied,) = (each for each in read_study(STUDIES / f"{study}.toml").vary if each.startswith("consensus.protocol="))
    assert set(varied.partition("=")[2].split(",")) - (BUILT_IN.keys() - PROTOCOLS.keys()) == protocols


@pytest.mark.parametrize(("study", "silent"), [("protocols", 0), ("silent_replicas", 16), ("contact_gaps", 0)])
def test_every_protocol_with_finality_has_a_row(study: str, silent: int) -> None:
    """Those that bear crashes only have a study of their own, and Gasper's epochs outlast these runs."""
    able = set()
    for name in PROTOCOLS:
        facts = load_protocol(name).facts
        committee = Committee.of(50, resilience=facts.resilience, two_rounds=facts.two_rounds)
        # Plane by plane is PBFT where most satellites are alone in their planes.
        left_out = facts.forks or facts.crashes_only or facts.by_plane
        if not left_out and committee.n - committee.quorum >= silent:
            able.add(name)
    assert_rows(study, able)


def test_every_protocol_that_can_draw_its_leaders_has_a_row() -> None:
    able = {name for name in PROTOCOLS if load_protocol(name).facts.recent_voters}
    assert_rows("who_leads", able)


@pytest.mark.parametrize("study", ["protocols", "silent_replicas"])
def test_a_table_has_the_protocols_of_its_study(study: str) -> None:
    label = label_of("consensus.protocol").value
    names = {variant.name for variant in variants_of(read_study(STUDIES / f"{study}.toml").vary)}
    ((_, _, *rows),) = tables(study)
    assert {row[0] for row in rows} == set(map(label, names))


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_no_table_prints_advice_that_its_study_should_follow(page: Path) -> None:
    assert [block[2] for block in BLOCK.finditer(page.read_text(encoding="utf-8")) if ADVICE.search(block[0])] == []


@pytest.mark.validate
def test_a_cell_is_what_its_runs_give() -> None:
    """Of the protocol and the world that take least time, over all repetitions."""
    study, world = read_study(STUDIES / "protocols.toml"), "over fibre"
    (variant,) = [one for one in variants_of(study.vary) if one.name == "pbft"]
    scenario = load_scenario(study.scenario, (*study.settings, *variant.settings))
    sweep = Sweep.of({"pbft": scenario}, study.over, {"pbft": worlds_of(scenario)[world]})
    rows = [row for each in range(1, study.repeat + 1) for row in run_jobs(sweep.jobs(each))]
    ((header, _, *found),) = tables("protocols")
    (measured,) = Comparison.of(rows, "consensus.finality_ms.p50", sweep.over).estimates.values()
    mean, *_ = next(row for row in found if row[0] == "PBFT")[header.index("Over fibre")].split()
    assert mean == f"{measured.mean:,.{len(mean.partition('.')[2])}f}"


def test_a_setting_of_a_named_variant_is_reported_under_that_name():
    (named,) = variants_of([], {"Network": {"No lasers": ["shell.0.isl=none"]}})
    (varied,) = variants_of(["shell.0.isl=none"])
    assert named.settings[0].said == 'variant "No lasers": shell.0.isl=none'
    assert varied.settings[0].said == "--vary shell.0.isl=none"


@pytest.mark.validate
def test_a_table_of_changes_has_ratios_to_its_first_row(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "changes.toml").write_text(
        """
        [study]
        scenario = "smoke"
        set = ["consensus.protocol=simplex", "duration_s=4"]
        repeat = 2
        columns = { "Block interval (ms)" = "consensus.block_interval_ms.p50" }

        [study.variants.Pace]
        Slow = ["consensus.parameters={block_interval_ms=1000}"]
        Fast = ["consensus.parameters={block_interval_ms=500}"]
        """
    )
    header, _, first, second = findings.ratios("changes.toml").splitlines()
    assert (header, first) == ("| Pace | Block interval |", "| Slow | 1 |")
    assert float(second.split()[3]) == pytest.approx(0.5, abs=0.06)


@pytest.mark.validate
def test_a_study_with_a_function_of_quorbit_reuses_its_runs():
    first, second = (plan_study(Path("claims/orbit_ethereum"), {}).jobs(1) for _ in range(2))
    assert [job.key for job in first] == [job.key for job in second]


@pytest.mark.validate
def test_the_table_of_chains_keeps_each_world_in_its_column(tmp_path, monkeypatch):
    """The command ranks the worlds, and here the ground is last, because its route is absurdly long."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "rtt.csv").write_text("source,target,rtt_ms\nLima,Perth,2000\nLima,Lima,2000\nPerth,Perth,2000\n")
    (tmp_path / "far").write_text(
        """
        duration_s = 9
        consensus = { protocol = "pbft", delta_ms = 5000, parameters = { block_interval_ms = 5000 } }
        committee = [{ on = "terrestrial", count = 4, cities = { Lima = 1, Perth = 1 } }]
        network = { model = "latency", terrestrial = "rtt.csv", update_interval_s = inf }
        workload.transactions_per_s = 1000
        """
    )
    monkeypatch.setattr(findings, "FIGURES", {"far": {"consensus.finality_ms.p50": "Finality"}})
    _, _, row, *notes = filter(None, findings.chains().splitlines())
    assert {note.partition(":")[0] for note in notes} == {f"{mark} Finality" for mark in "†‡" if mark in row} != set()
    ground, filed, flown = (float(cell.split()[0].replace(",", "")) for cell in row.split("|")[2:-1])
    assert ground == pytest.approx(3000, rel=0.01)  # three phases of one second
    assert filed < flown < 1000
    _, _, row = findings.chains_relayed().splitlines()
    changes = [float(cell.split()[0]) for cell in row.split("|")[2:-1]]
    assert len(changes) == 3
    assert all(-95 < change < -60 for change in changes)  # three phases of 50 to 400 ms
