"""Every output of a study has the estimated stale rate and the steady throughput in place of what can mislead."""

import csv
import json
from copy import replace
from pathlib import Path

import numpy as np
import pytest

from quorbit import load_study
from quorbit.cli import main
from quorbit.measure.stale_shares import FALSE_CONTRADICTIONS
from quorbit.study.analysis import reanalyse
from quorbit.study.output.chart import chart
from quorbit.study.output.stored_study import read_stored_study, write_study
from quorbit.study.output.study_page import study_page
from quorbit.study.output.tables import as_csv, as_latex, as_markdown, make_tables
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row
from quorbit.study.runs.run_table import tabulate_runs
from quorbit.study.verdict.substitutes import find_contradictions
from tests.study.in_process import in_this_process
from tests.study.verdicts import words_of

COUNTED, ESTIMATED = "consensus.stale_rate.value", "consensus.stale_rate.estimated"
WHOLE, STEADY = "consensus.transactions_per_s", "running.transactions_per_s"
FINALITY, PROPAGATION = "consensus.finality_ms.p50", "propagation.pooled_ms.p50"
MINING = ("consensus.protocol=longest_chain", "consensus.parameters.block_interval_s=1", "duration_blocks=20")
SIZES = ("workload.block_bytes=1000,2000",)
MINERS = """
duration_blocks = 20
consensus = { protocol = "longest_chain", parameters.block_interval_s = 60 }
constellation = "iridium"
network.model = "latency"
workload.block_bytes = 10000
compute.signatures = "modelled"
committee = [{ on = "orbit", count = 10, select = "random" }]
"""


def rates(estimate, count, of):
    numbers = {}
    for rate in ("stale_rate", "fork_rate"):
        parts = {"estimated": estimate, "value": count / of, "count": count, "of": of}
        numbers |= {f"consensus.{rate}.{key}": value for key, value in parts.items()}
        numbers[f"bound.{rate}.predicted"] = 0.07
    return numbers


class Invented:
    """A study with invented runs. The first variant has an estimate of 1 %, and the others `factor` times that."""

    def __init__(self, count=0, factor=(3, 3, 3), **given):
        self.plan = plan_study(Path(given.pop("file", "smoke")), {"settings": MINING, "vary": SIZES} | given)
        self.jobs = [job for number in (1, 2, 3) for job in self.plan.jobs(number)]
        self.rows = []
        for job in self.jobs:
            is_first = job.variant == self.jobs[0].variant
            numbers = rates(0.01, 0, 20) if is_first else rates(0.01 * factor[job.repetition - 1], count, 20)
            numbers |= {FINALITY: 50.0, PROPAGATION: 9.0, STEADY: 300.0, WHOLE: 300.0 if is_first else 220.0}
            self.rows.append(
                Row(key=job.key, variant=job.variant, repetition=job.repetition, ok=True, mined=True, numbers=numbers)
            )
        self.findings = self.plan.analyse(self.rows)
        self.header = make_tables(self.findings)[0].header[1:]

    def store(self, folder):
        write_study(folder, self.findings, tabulate_runs(self.rows, self.jobs, self.plan.design), {})
        return load_study(folder)


@pytest.fixture(scope="module")
def default():
    return Invented()


def test_the_estimate_leads_and_settles_what_the_count_leaves_open(default):
    counted = Invented(metric=COUNTED).findings
    assert list(words_of(counted, COUNTED).values()) == ["unclear"]
    assert list(words_of(default.findings, ESTIMATED).values()) == ["higher"]
    assert default.header == ["Estimated stale rate (%)", "Counted stale rate (%)", "Median propagation time (ms)"]
    assert counted.describe_warnings()
    assert not default.findings.describe_warnings()


@pytest.mark.validate
def test_every_output_for_people_has_the_estimate(default, tmp_path):
    stored = default.store(tmp_path)
    for text in (stored.answer, stored.markdown(), stored.latex(), study_page(default.findings)):
        assert "Estimated stale rate" in text
        assert "Theory" not in text
    assert [axes.get_ylabel() for axes in stored.plot().axes] == ["Estimated stale rate (%)"]
    assert not stored.warnings


def test_programs_read_the_estimate_too(default, tmp_path):
    table = default.store(tmp_path).table()
    for rows in (table.to_pylist(), csv.DictReader(as_csv(default.findings).splitlines())):
        assert [(row["metric"], float(row["mean"])) for row in rows] == [(ESTIMATED, 0.01), (ESTIMATED, 0.03)]
    written = json.loads((tmp_path / "study.json").read_text())
    assert (written["metric"], written["substitutes"]) == (ESTIMATED, {COUNTED: ESTIMATED})
    assert [each["mean"] for each in written["variants"]] == [0.01, 0.03]
    assert written["beside"]["Counted stale rate (%)"]["metric"] == COUNTED


def test_one_run_without_an_estimate_leaves_the_count_but_a_failed_run_does_not(default):
    first, *others = default.rows
    numbers = {key: value for key, value in first.numbers.items() if key != ESTIMATED}
    assert default.plan.analyse([replace(first, numbers=numbers), *others]).metric == COUNTED
    failed = replace(first, numbers={}, ok=False)
    assert default.plan.analyse([failed, *others]).metric == ESTIMATED


@pytest.mark.parametrize("rate", ["stale", "fork"])
def test_a_count_that_was_asked_for_leads_with_the_estimate_beside_it(rate, default):
    key = f"consensus.{rate}_rate.value"
    study = Invented(metric=key)
    assert study.header == [f"{rate.capitalize()} rate (%)", f"Estimated {rate} rate (%)"]
    assert study.findings.metric == key
    assert as_markdown(reanalyse(default.findings, default.rows, [key])) == as_markdown(study.findings)


def test_columns_with_a_count_stay_as_they_were_written():
    study = Invented(columns={"Forks (%)": "consensus.fork_rate.value"})
    assert (study.findings.metric, study.header) == (COUNTED, ["Forks (%)"])
    assert not chart(study.findings).legends


@pytest.mark.validate
@pytest.mark.parametrize(
    "given",
    [
        {},
        {"metric": COUNTED},
        {"metric": FINALITY},
        {"theory": True},
        {"count": 9},
        {"metric": WHOLE},
        {"metrics": (FINALITY, WHOLE)},
        {"metric": WHOLE, "columns": {"Load": WHOLE}},
        {"metric": WHOLE, "columns": {"Steady": STEADY}},
        {"metric": WHOLE, "aliases": {"Load": WHOLE}},
    ],
)
def test_a_stored_study_shows_the_same_also_with_a_new_axis(given, tmp_path):
    study = Invented(**given)
    study.store(tmp_path)
    stored = read_stored_study(tmp_path)
    for each in (stored, reanalyse(stored, study.rows, x="workload.block_bytes")):
        assert as_markdown(each) == as_markdown(study.findings)
        assert as_csv(each) == as_csv(study.findings)


def test_the_formula_shows_where_a_file_asks_for_it_and_in_older_studies(tmp_path):
    assert Invented(theory=True).header == ["Stale rate (%)", "Theory (%)"]
    older = Invented(columns={"Stale": COUNTED}).findings.to_dict() | {"schema": "quorbit/study/8", "columns": {}}
    (tmp_path / "study.json").write_text(json.dumps(older))
    assert "Theory" in as_latex(read_stored_study(tmp_path))


def test_beside_a_time_the_estimate_finds_the_trade_off():
    study = Invented(metric=FINALITY)
    assert study.header == ["Median finality (ms)", "Estimated stale rate (%)", "Counted stale rate (%)"]
    assert list(words_of(study.findings, ESTIMATED).values()) == ["higher"]
    assert not Invented(metrics=(FINALITY, "consensus.stale_rate.predicted")).findings.substitutes


def test_advice_on_the_estimate_needs_no_other_metric():
    (warning,) = Invented(factor=(0.7, 1.1, 1.6)).findings.describe_warnings()
    assert "--until" in warning
    assert "--metric" not in warning


@pytest.mark.validate
def test_a_sensitivity_study_judges_the_estimate():
    study, counted = Invented(vary=(), sensitivity=True), Invented(vary=(), sensitivity=True, metric=COUNTED)
    for findings, outcome in ((counted.findings, "unsure"), (study.findings, "large")):
        assert {each.outcome for each in findings.sensitivity[0].effects} - {"refused"} == {outcome}
    assert study.header[2:4] == ["Counted stale rate (%)", "Median propagation time (ms)"]


@pytest.mark.validate
def test_a_sensitivity_study_of_several_variants_has_a_table_for_each_figure():
    tables = make_tables(Invented(sensitivity=True).findings)
    titles = ["Estimated stale rate (%)", "Counted stale rate (%)", "Median propagation time (ms)"]
    assert [table.title for table in tables] == titles
    assert tables[2].texts[0] == ["As written", "9", "9"]


@pytest.mark.validate
def test_worlds_draw_the_estimate_in_place_of_the_count(tmp_path):
    file = tmp_path / "ground.toml"
    file.write_text('committee = [{ on = "terrestrial", cities = { Tokyo = 2, London = 2 } }]')
    study = Invented(file=file, vary=(), worlds=True)
    assert [each.metric for each in study.findings.shown.values()] == [PROPAGATION, ESTIMATED, FINALITY]
    assert study.header[3:] == ["Counted stale rate (%)"]


def test_throughput_is_judged_without_the_end_of_the_run():
    study = Invented(metrics=(WHOLE, FINALITY))
    assert list(words_of(study.findings, STEADY).values()) == ["equal"]
    assert study.header[::2] == ["Steady throughput (tx/s)", "Throughput including the run's end (tx/s)"]
    assert study.findings.to_dict()["columns"]["Steady throughput (tx/s)"]["metric"] == STEADY


def test_a_users_heading_stays_with_its_metric():
    assert Invented(metric=WHOLE, columns={"Load": WHOLE}).header == ["Steady throughput (tx/s)", "Load"]
    assert Invented(metric=WHOLE, columns={"Load": WHOLE, "Steady": STEADY}).header == ["Load", "Steady"]


def test_the_x_axis_has_the_substitute_too():
    assert Invented(metric=WHOLE, x=WHOLE).findings.x.metric == STEADY


def test_an_alias_has_the_substitute_too():
    study = Invented(metric=WHOLE, aliases={"Load": WHOLE})
    assert study.findings.to_dict()["columns"]["Load"]["metric"] == STEADY


def test_a_count_that_contradicts_the_estimate_leads_and_says_so():
    study = Invented(count=9)
    assert study.header == ["Stale rate (%)", "Estimated stale rate (%)"]
    (caveat,) = (each for each in study.findings.caveats if each.kind == "contradicted")
    assert caveat.variants == ["block_bytes 2000"]
    assert caveat.text in study.findings.remarks()


def test_the_count_leads_if_one_run_knows_of_gaps_in_contact(default):
    first, *others = default.rows
    first = replace(first, numbers=first.numbers | {"consensus.unsampled_gaps": 1})
    seen = default.plan.analyse([first, *others])
    assert make_tables(seen)[0].header[1:] == ["Stale rate (%)", "Estimated stale rate (%)"]
    assert any("can miss gaps in contact" in each for each in seen.remarks())


@pytest.mark.parametrize(("blocks", "leads"), [(0.2, False), (5, True)])
def test_the_estimate_leads_only_if_all_runs_together_have_enough_blocks_of_a_rare_miner(default, blocks, leads):
    rare = {"consensus.rare_miner_blocks": blocks}
    rows = [replace(row, numbers=row.numbers | rare) for row in default.rows]
    assert (default.plan.analyse(rows).metric == ESTIMATED) == leads


def test_the_estimate_leads_if_no_run_is_long_enough_for_a_count(default):
    short = {"ok": False, "outcome": "undecided"}
    numbers = ({ESTIMATED: row.numbers[ESTIMATED], "outcome.needed_s": 60} for row in default.rows)
    rows = [replace(row, numbers=next(numbers), **short) for row in default.rows]
    assert default.plan.analyse(rows).metric == ESTIMATED


def test_a_count_that_is_unlikely_alone_is_expected_among_many_variants():
    rows = [
        Row(key="", variant=str(at), repetition=1, ok=True, numbers=rates(0.02, count, 100))
        for at, count in enumerate([9, *[2] * 49])
    ]
    assert find_contradictions(COUNTED, rows[:1]) == ["0"]
    assert not find_contradictions(COUNTED, rows)


def share_of_contradictions(variants, blocks, estimate, true_rate):
    found = []
    for counts in np.random.default_rng(1).binomial(blocks, true_rate, (300, variants)):
        rows = [
            Row(key="", variant=str(at), repetition=1, ok=True, numbers=rates(estimate, count, blocks))
            for at, count in enumerate(counts.tolist())
        ]
        found.append(bool(find_contradictions(COUNTED, rows)))
    return np.mean(found)


@pytest.mark.validate
@pytest.mark.parametrize(("variants", "blocks"), [(2, 100), (30, 100), (10, 3000), (10, 10**7)])
def test_neither_chance_nor_the_known_bias_contradicts_an_estimate(variants, blocks):
    for true_rate in (0.002, 0.05, 0.5):
        for bias in (0.85, 1.15):
            assert share_of_contradictions(variants, blocks, bias * true_rate, true_rate) <= FALSE_CONTRADICTIONS


@pytest.mark.validate
@pytest.mark.parametrize(
    ("blocks", "estimate", "true_rate"), [(100, 0.02, 0.16), (300, 0.086, 0.011), (2000, 0.05, 0.1)]
)
def test_a_wrong_estimate_is_contradicted(blocks, estimate, true_rate):
    assert share_of_contradictions(3, blocks, estimate, true_rate) > 0.95


@pytest.mark.validate
def test_commands_lead_with_the_estimate_unless_asked_and_until_follows_it(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", in_this_process)

    def printed(*words):
        assert main(list(words)) == 0
        return capsys.readouterr()

    frequent = (*MINING, "consensus.parameters.block_interval_s=0.1")
    for name, settings in (("a", MINING), ("b", frequent)):
        printed("run", "smoke", "--out", name, "--set", *settings)
    for what in (["a", "b"], ["a/scenario.toml", "smoke", "--repeat", "2", "--set", *MINING]):
        assert printed("compare", *what).out.startswith("Estimated stale rate")
        assert printed("compare", *what, "--metric", COUNTED).out.startswith("Stale rate")
    until = ("sweep", "smoke", "--repeat", "3", "--until", "50%", "--format", "json", "--set", *frequent)
    assert json.loads(printed(*until).out)["repetitions"] == 3
    assert json.loads(printed(*until, "--metric", COUNTED).out)["repetitions"] > 3


@pytest.mark.validate
def test_the_csv_tells_miners_apart_that_no_count_can(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("miners.toml").write_text(MINERS)
    vary = ("--vary", "network.processing_us_per_hop=0,200000")
    assert main(["sweep", "miners.toml", *vary, "--repeat", "4", "--workers", "1", "--format", "csv"]) == 0
    rows = csv.DictReader(capsys.readouterr().out.splitlines())
    assert [100 * float(row["mean"]) for row in rows] == pytest.approx([0.086, 1.53], rel=0.01)
