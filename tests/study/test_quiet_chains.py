"""With `propose_empty = false`, finality includes empty blocks that wait for a heartbeat. People see the latency."""

import json
from pathlib import Path

import pytest

from quorbit import simulate
from quorbit.cli import main
from quorbit.report.answer.compose import answer
from quorbit.report.number_format import time_text
from quorbit.scenario.shared_parameters import waits_for_transactions
from quorbit.study.analysis import reanalyse
from quorbit.study.output.chart import chart
from quorbit.study.output.stored_study import read_stored_study, write_study
from quorbit.study.output.tables import as_markdown, make_tables
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row
from quorbit.study.runs.run_table import tabulate_runs
from tests.ideal import make_scenario
from tests.study.in_process import in_this_process
from tests.study.verdicts import words_of

FINALITY, LATENCY = "consensus.finality_ms.p50", "consensus.transaction_latency_ms.p50"
QUIET = "consensus.parameters.propose_empty=false"
PROTOCOLS = ("consensus.protocol=pbft,jolteon",)


class Invented:
    """Variants have equal latencies, but the first has a tenth of the finality. `idle` runs have no latency."""

    def __init__(self, idle=lambda job: False, file="smoke", **given):
        self.plan = plan_study(Path(file), {"settings": (QUIET,), "vary": PROTOCOLS} | given)
        self.jobs = [job for number in (1, 2, 3) for job in self.plan.jobs(number)]
        self.rows = []
        for job in self.jobs:
            numbers = {FINALITY: 200.0 if job.variant == self.jobs[0].variant else 2000.0}
            numbers |= {} if idle(job) else {LATENCY: 300.0}
            self.rows.append(Row(key=job.key, variant=job.variant, repetition=job.repetition, ok=True, numbers=numbers))
        self.findings = self.plan.analyse(self.rows)


def test_the_latency_leads_with_finality_beside_it():
    study = Invented()
    assert study.findings.metric == LATENCY
    assert list(words_of(study.findings, LATENCY).values()) == ["equal"]
    assert make_tables(study.findings)[0].header[1:3] == ["Median transaction latency (ms)", "Median finality (ms)"]


@pytest.mark.parametrize(
    ("given", "judged"),
    [
        ({"settings": ()}, FINALITY),
        ({"metric": FINALITY}, FINALITY),
        ({"columns": {"Time": FINALITY}}, FINALITY),
        ({"settings": (), "vary": ("consensus.parameters.propose_empty=true,false",)}, LATENCY),
        ({"idle": lambda job: job.repetition == 2}, LATENCY),
        ({"idle": lambda job: job.variant == "jolteon"}, LATENCY),
        ({"idle": lambda job: True}, FINALITY),
    ],
    ids=["empty_blocks", "named", "column", "one_variant", "a_run_without_load", "a_variant_without_load", "no_load"],
)
def test_which_metric_is_judged(given, judged):
    assert Invented(**given).findings.metric == judged


@pytest.mark.validate
def test_a_stored_study_shows_the_latency_until_finality_is_named(tmp_path):
    study = Invented()
    write_study(tmp_path, study.findings, tabulate_runs(study.rows, study.jobs, study.plan.design), {})
    stored = read_stored_study(tmp_path)
    assert as_markdown(reanalyse(stored, study.rows)) == as_markdown(stored) == as_markdown(study.findings)
    assert chart(stored).axes[0].get_xlabel() == "Median transaction latency (ms)"
    assert reanalyse(stored, study.rows, [FINALITY]).metric == FINALITY


@pytest.mark.validate
def test_sensitivity_and_worlds_judge_the_latency(tmp_path):
    tables = make_tables(Invented(sensitivity=True).findings)
    assert [table.title for table in tables] == ["Median transaction latency (ms)", "Median finality (ms)"]
    assert tables[1].header == ["Change", "PBFT", "Jolteon"]
    assert [cell.text for cell in tables[1].rows[0]] == ["As written", "200", "2,000"]
    file = tmp_path / "ground.toml"
    file.write_text(
        'committee = [{ on = "terrestrial", cities = { Tokyo = 2, London = 2 } }]\nworkload.transactions_per_s = 1'
    )
    seen = Invented(file=file, vary=(), worlds=True).findings
    assert seen.metric == next(iter(seen.shown.values())).metric == LATENCY


def quiet_chain(own=None, **workload):
    return make_scenario(
        {
            "duration_s": 3,
            "consensus": {"protocol": "jolteon", "delta_ms": 50, "parameters": {"propose_empty": False}},
            "committee": [{"on": "laboratory", "count": 4, "parameters": own or {}}],
            "network": {"model": "fixed", "delay_ms": 10},
            "compute": {"signatures": "modelled"},
            "workload": workload,
        }
    )


def test_a_host_group_may_overrule_the_parameter():
    assert waits_for_transactions(quiet_chain())
    assert not waits_for_transactions(quiet_chain({"propose_empty": True}))


def test_a_run_leads_with_the_latency_if_it_has_one():
    loaded, idle = (simulate(quiet_chain(transactions_per_s=rate)) for rate in (3, 0))
    latency_ms = loaded.running.transaction_latency_ms.p50
    assert (
        answer(loaded).headline
        == f"Median transaction latency is {time_text(latency_ms)}, from submission to finality."
    )
    assert answer(idle).headline.startswith("Median finality is")


@pytest.mark.validate
def test_commands_judge_the_latency(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", in_this_process)

    def printed(*words):
        assert main(list(words)) == 0
        return capsys.readouterr()

    for name, rate in (("a", 3), ("b", 4)):
        Path(f"{name}.toml").write_text(quiet_chain(transactions_per_s=rate).toml())
        printed("run", f"{name}.toml", "--out", name)
    for what in (["a", "b"], ["a.toml", "b.toml", "--repeat", "2"]):
        assert printed("compare", *what).out.startswith("Median transaction latency")
        assert printed("compare", *what, "--metric", FINALITY).out.startswith("Median finality")
    found = json.loads(printed("compare", "a", "b", "--format", "json").out)
    assert found["metric"] == LATENCY
