"""The tables of protocols are what the studies print, and nobody is missing."""

from __future__ import annotations

import pytest

from benchmarks.studies import BLOCK, PAGES
from quorbit import load_scenario
from quorbit.example_menu import STUDIES
from quorbit.node.protocol_menu import PROTOCOLS, load_protocol
from quorbit.protocol import Committee, Lottery
from quorbit.report.digits import number
from quorbit.study.comparison import Comparison
from quorbit.study.row import rows_of
from quorbit.study.study_file import read_study
from quorbit.study.sweep import Sweep
from quorbit.study.variants import variants_of
from quorbit.study.worlds import worlds_of


def table(study: str) -> list[list[str]]:
    """The cells of a study's table, the same on every page that has it."""
    found = {
        block[0] for page in PAGES for block in BLOCK.finditer(page.read_text(encoding="utf-8")) if block[2] == study
    }
    (block,) = found
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in block.splitlines() if line.startswith("| ")]


@pytest.mark.parametrize(("study", "silent"), [("protocols", 0), ("silent_replicas", 16), ("contact_gaps", 0)])
def test_every_protocol_with_finality_has_a_row(study: str, silent: int) -> None:
    """Those that bear crashes only are compared with others in a study of their own."""
    able = set()
    for name in PROTOCOLS:
        facts = load_protocol(name).facts
        committee = Committee.of(50, resilience=facts.resilience, two_rounds=facts.two_rounds)
        # Plane by plane is PBFT where most satellites are alone in their planes.
        left_out = isinstance(facts.shape, Lottery) or facts.crashes_only or facts.by_plane
        if not left_out and committee.n - committee.quorum >= silent:
            able.add(name)
    assert {row[0] for row in table(study)[2:]} == able


def test_every_protocol_that_can_draw_its_leaders_has_a_row() -> None:
    able = {name for name in PROTOCOLS if load_protocol(name).facts.recent_voters}
    assert {row[0] for row in table("who_leads")[2:]} == able


def test_every_protocol_that_tolerates_a_byzantine_replica_has_its_cost_listed() -> None:
    facts = [load_protocol(name).facts for name in PROTOCOLS]
    able = {each.name for each in facts if not (isinstance(each.shape, Lottery) or each.crashes_only)}
    assert {row[0] for row in table("one_faulty")[2:]} == able


@pytest.mark.validate
def test_a_cell_is_what_its_runs_give() -> None:
    """Of the protocol and the world that take least time, over all repetitions."""
    study, world = read_study(STUDIES / "protocols.toml"), "over fibre"
    (variant,) = [one for one in variants_of(study.vary) if one.name == "pbft"]
    scenario = load_scenario(study.scenario, (*study.settings, *variant.settings))
    sweep = Sweep.of({"pbft": scenario}, study.over, {"pbft": worlds_of(scenario)[world]})
    rows = [row for each in range(1, study.repeat + 1) for row in rows_of(sweep.jobs(each))]
    header, _, *found = table("protocols")
    cells, place = next(row for row in found if row[0] == "pbft")[1:], header[0].split(" / ").index(world)
    for cell, metric in zip(cells, study.columns.values(), strict=True):
        (measured,) = Comparison.of(rows, metric, sweep.over).estimates.values()
        printed = cell.split(" / ")[place]
        assert number(measured.mean, measured.high - measured.low).removesuffix(".0") == printed
