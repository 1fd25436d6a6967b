"""The plan and the sentences of the demo. tests/test_documents.py runs the command for the README."""

import json
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from quorbit import run_study, simulate
from quorbit.cli import main
from quorbit.commands.demo import NEXT
from quorbit.example_menu import STUDIES
from quorbit.launch import LaunchError
from quorbit.scenario.models import values_toml
from quorbit.study.demo import compare_on_nodes, plan_demo, shown_case
from quorbit.study.output.stored_study import read_stored_study
from quorbit.study.plan import plan_study
from tests.study.verdicts import words_of


@pytest.mark.validate
def test_the_demo_says_what_its_runs_establish_and_its_reports_agree(tmp_path, capsys):
    def printed(*command):
        assert main([*command]) == 0
        return capsys.readouterr()

    folder = str(tmp_path)
    said = printed("demo", "--no-nodes", "--out", folder)
    assert said.out.startswith(
        "With tuned TCP, is a blockchain faster on Starlink's first shell, as filed, than over fibre?"
    )
    assert "warning" not in said.err
    page = (tmp_path / "report.html").read_text(encoding="utf-8")
    assert "as flown, PBFT is slower in orbit" in page.partition("</header>")[0]
    study = json.loads(printed("report", folder, "--format", "json").out)
    assert all(each in " ".join(said.out.split()) for each in study["sentences"])
    words = {pair["reference"]: each["word"] for each in study["contrasts"] for pair in each["pairs"]}
    assert (words["Worldwide fibre PBFT"], words["Regional fibre PBFT"]) == ("lower", "higher")
    again = json.loads(printed("report", folder, "--format", "json", "--metric", "consensus.finality_ms.p50").out)
    assert again["verdict"] == study["verdict"]
    for column in json.loads(printed("report", folder, "--format", "json").out)["columns"].values():
        found = json.loads(printed("report", folder, "--format", "json", "--metric", column["metric"]).out)
        assert found["verdict"].startswith(column["verdict"])


@pytest.mark.validate
@pytest.mark.ci_cases("few")
@pytest.mark.parametrize("repeat", [3, None], ids=["few", "as_shipped"])
def test_on_starlink_as_flown_the_answer_reverses(repeat, tmp_path):
    run_study(STUDIES / "flown_or_fibre.toml", repeat=repeat, out=tmp_path)
    study = read_stored_study(tmp_path)
    assert study.points["In orbit"].mean > 1.1 * study.points["Worldwide fibre"].mean
    if repeat is None:
        assert words_of(study) == {("In orbit", "Worldwide fibre"): "higher"}


@pytest.mark.validate
def test_the_next_study_differs_from_the_demo_only_in_its_satellites():
    assert "quorbit sweep flown_or_fibre " in NEXT
    filed, flown = plan_demo().sweep.variants, plan_study(STUDIES / "flown_or_fibre.toml", {}).sweep.variants
    assert values_toml(flown["Worldwide fibre"]) == values_toml(filed["Worldwide fibre PBFT"])
    own, demos = flown["In orbit"], filed["In orbit PBFT"]
    for key in ("consensus", "workload", "compute", "duration_s"):
        assert getattr(own, key) == getattr(demos, key)
    assert own.network.transport == demos.network.transport


def test_the_demo_has_a_warm_transport_everywhere():
    variants = plan_demo().sweep.variants.values()
    assert len(variants) == 6
    assert {(each.network.transport.kind, each.network.transport.warm) for each in variants} == {("tcp", True)}


def result(p50=172.36, *, invalid=None, failure=None, partial=False, digest="a"):
    finality = None if p50 is None else SimpleNamespace(p50=p50, count=5)
    return SimpleNamespace(
        scenario=None,
        sky=None,
        invalid=invalid,
        partial=partial,
        digest=digest,
        engine=SimpleNamespace(failure=failure),
        consensus=SimpleNamespace(finality_ms=finality, committed_blocks=5),
    )


def sentence_after(monkeypatch, by_wall_clock, stepped):
    """Return what the demo says if its runs on nodes have these results, or raise these errors."""
    monkeypatch.setattr("quorbit.study.demo.simulate_on_nodes", Mock(side_effect=[by_wall_clock]))
    monkeypatch.setattr("quorbit.study.demo.simulate_stepped", Mock(side_effect=[stepped]))
    return compare_on_nodes(result())


def test_a_punctual_run_on_real_nodes_gives_its_time(monkeypatch):
    assert "(+3.1 ms, median of 5 blocks)" in sentence_after(monkeypatch, result(175.54), stepped=AssertionError())


@pytest.mark.parametrize(
    "by_wall_clock",
    [result(900, invalid="late"), result(None), result(failure="silent", partial=True), LaunchError("not ready")],
    ids=["late", "no_block", "silent", "not_ready"],
)
def test_a_busy_machine_gets_the_stepped_clock_and_no_time(by_wall_clock, monkeypatch):
    sentence = sentence_after(monkeypatch, by_wall_clock, stepped=result())
    assert "by the stepped clock" in sentence
    assert " ms" not in sentence


@pytest.mark.parametrize(
    ("stepped", "words"),
    [
        (result(digest="b"), "the result differs from the simulation's"),
        (result(failure="node 0 was killed", partial=True), "could not run on this machine: node 0 was killed"),
    ],
    ids=["differs", "fails"],
)
def test_a_stepped_run_that_goes_wrong_is_not_praised(stepped, words, monkeypatch):
    assert words in sentence_after(monkeypatch, result(invalid="late"), stepped)


def test_ctrl_c_on_real_nodes_ends_the_demo(monkeypatch):
    with pytest.raises(KeyboardInterrupt):
        sentence_after(monkeypatch, result(partial=True), stepped=AssertionError())


@pytest.mark.validate
@pytest.mark.parametrize("is_late", [False, True], ids=["as_shipped", "late"])
def test_the_shown_case_runs_on_real_nodes(is_late, monkeypatch):
    virtual = simulate(shown_case(plan_demo()))
    assert (virtual.scenario.mqtt.clock, virtual.warnings) == ("wall", [])
    if is_late:
        monkeypatch.setattr("quorbit.study.demo.simulate_on_nodes", lambda *_: result(invalid="late"))
    sentence = compare_on_nodes(virtual)
    assert "the result equals the simulation's" in sentence or "in virtual time (+" in sentence
