"""The plan and the sentences of the demo. tests/test_documents.py runs the command for the README."""

import json
from types import SimpleNamespace

import pytest

from quorbit import run_study, simulate
from quorbit.cli import main
from quorbit.commands.demo import NEXT
from quorbit.example_menu import STUDIES
from quorbit.scenario.models import values_toml
from quorbit.study.demo import compare_on_nodes, describe_comparison, plan_demo, shown_case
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


def test_a_late_run_on_real_nodes_gives_no_number():
    def result(p50, invalid=None):
        return SimpleNamespace(
            invalid=invalid, consensus=SimpleNamespace(finality_ms=SimpleNamespace(p50=p50, count=5))
        )

    assert "(+3.1 ms, median of 5 blocks)" in describe_comparison(result(175.54), result(172.36))
    assert "too busy" in describe_comparison(result(900, "late"), result(172.36))


@pytest.mark.validate
def test_the_shown_case_runs_on_real_nodes_by_the_wall_clock():
    virtual = simulate(shown_case(plan_demo()))
    assert (virtual.scenario.mqtt.clock, virtual.warnings) == ("wall", [])
    sentence = compare_on_nodes(virtual)
    assert "too busy" in sentence or "in virtual time (+" in sentence
