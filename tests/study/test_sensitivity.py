"""Sensitivity studies: what is declared, what is planned, and what is said of known effects."""

import json
import re
from functools import cache
from pathlib import Path

import msgspec
import pytest

import quorbit
from quorbit import load_scenario
from quorbit.cli import main
from quorbit.report.figures.canvas import FULL_IN
from quorbit.scenario.assumptions import list_assumptions
from quorbit.scenario.models import values_toml
from quorbit.scenario.unused.missing_load import BLOCKS_WERE_EMPTY
from quorbit.study.findings import Findings
from quorbit.study.output.chart import PHONE_IN, chart
from quorbit.study.output.tables import as_latex, as_markdown, make_tables
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row
from quorbit.study.verdict.answer import MINING_INTERVAL

FINALITY = "consensus.finality_ms.p50"
BYZANTINE = ("fault.0.kind=byzantine", "fault.0.behaviour=silent", "fault.0.target=all", "fault.0.count=1")
IDEAL = "network.model=latency"
LARGE_BLOCKS = ("workload.block_bytes=20000", "duration_s=1", "committee.0.count=4", "compute.signatures=modelled")
LAB = """
duration_s = 60
consensus = { protocol = "pbft", parameters = { block_interval_ms = 1000 } }
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 50 }
compute = { signatures = "modelled", sign_us = 0, verify_us = 0 }
workload = { block_bytes = 100000 }
"""


@cache
def planned(source, *settings, vary=()):
    return plan_study(Path(source), {"sensitivity": True, "settings": settings, "vary": vary})


def made_up(plan, finality_ms, repeat=3):
    """Analyse repetitions with a finality for each variant's name. With None, nothing is committed."""

    def row(name, number):
        value = finality_ms(name, number)
        numbers = {"engine.virtual_s": 5.0, "consensus.committed_blocks": 0.0 if value is None else 20.0}
        numbers |= {"network.messages": 1.0, "network.bytes": 1.0} | ({FINALITY: value} if value else {})
        return Row(key="", variant=name, repetition=number, ok=value is not None, numbers=numbers, digest=str(value))

    return plan.analyse([row(name, number) for name in plan.design.variants for number in range(repeat)])


def test_each_large_effect_in_the_docs_is_declared_with_an_alternative():
    page = (Path(__file__).parents[2] / "docs/limits.md").read_text(encoding="utf-8")
    named = re.findall(r"^\| \*\*(.+?)\.\*\*", page.split("## Defaults")[1].split("\n## ")[0], re.MULTILINE)
    scenario = load_scenario("clients_hotstuff", BYZANTINE)
    declared = {each.topic for each in list_assumptions(scenario) if each.alternatives or each.fitted}
    assert len(named) >= 7
    assert set(named) <= declared
    assert {"Packet loss", "Link rates", "Access delay", "Placement"} <= declared


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "words",
    [
        ("smoke", *BYZANTINE, "compute.verify_us=100", "workload.transactions_per_s=5", "shell.0.isl_rate_gbps=10"),
        ("smoke", "network.transport.kind=tcp", "network.loss=0.01", "compute.preset=radiation_hardened"),
        *(
            (name,)
            for name in ("ledger", "bent_pipe", "fibre_pbft", "booked_passes", "five_satellites", "above_europe")
        ),
    ],
)
def test_every_alternative_loads_and_changes_the_scenario(words):
    plan = planned(*words)
    assert [(each.name, each.refused) for each in plan.changes if each.refused or not each.source] == []
    assert len({values_toml(each) for each in plan.sweep.variants.values()}) == len(plan.changes) + 1 > 2


def test_a_preset_replaces_the_scenarios_own_times():
    changed = planned("smoke", "compute.verify_us=100").sweep.variants["radiation-hardened processors"]
    assert (changed.compute.sign_us, changed.compute.verify_us) == (24 * 180, 64 * 180)


@pytest.mark.parametrize("ideal", [IDEAL, "network.transport.kind=none"])
def test_an_ideal_network_gets_queues_and_tcp_alone_and_together(ideal):
    expected = {
        "queues at links": ("links", "none"),
        "default TCP": ("latency", "tcp"),
        "tuned TCP": ("latency", "tcp"),
        "0.1 % packet loss over tuned TCP": ("latency", "tcp"),
        "Linux's TCP and queues": ("full", "tcp"),
    }
    networks = {name: planned("smoke", ideal).sweep.variants[name].network for name in expected}
    assert {name: (each.model, each.transport.kind) for name, each in networks.items()} == expected


def test_what_cannot_apply_is_left_out_and_what_cannot_run_has_its_reason():
    plan = planned("smoke", "network.model=links", "network.dissemination=flood")
    assert not {"Antennas", "Access delay", "Queues"} & {each.topic for each in plan.changes}
    study = made_up(plan, lambda name, number: 100.0 + number)
    assert "It cannot run with default TCP, tuned TCP or 0.1 % packet loss over tuned TCP." in study.sentences
    assert re.search(r"Cannot run with default TCP: .*a connection joins two replicas", as_markdown(study))


def test_the_answer_says_that_blocks_were_empty_as_written(tmp_path):
    path = tmp_path / "cities.toml"
    path.write_text('committee = [{ on = "terrestrial", cities = { Tokyo = 2, London = 2 } }]')
    for settings, is_empty in (((), True), (("workload.transactions_per_s=100",), False)):
        plan = planned(path, *settings)
        assert plan.sweep.variants["full blocks"].workload.block_bytes
        assert (BLOCKS_WERE_EMPTY in made_up(plan, lambda name, number: 100.0 + number).sentences) == is_empty


def single():
    factors = {
        "radiation-hardened processors": 5.0,
        "default TCP": 2.0,
        "stratified placement": 0.5,
        "full blocks": 1.04,
    }

    def finality_ms(name, number):
        factor = (0.6, 1.1, 1.9)[number] if name == "random placement" else factors.get(name, 1.0)
        return None if name == "another phasing" else factor * (99, 100, 101)[number]

    return made_up(planned("smoke", IDEAL, "committee.0.select=spread"), finality_ms)


def test_a_stop_comes_first_then_large_effects_and_the_rest_has_its_margin():
    study = single()
    changes = len(study.changes)
    assert study.sentences[0].startswith(
        "Median finality is 100.0 ± 2.5 ms as written; with another phasing, the chain never starts; 3 of "
        f"{changes - 1} other changes move it clearly by more than 10 %: radiation-hardened"
        " processors (500.0 ms, 5.00 times), "
    )
    assert study.sentences[1].startswith("The repetitions are too few to tell the effect of random placement")
    assert study.sentences[2] == f"The other {changes - 5} move it by at most 4 %."
    written, stops, largest, *rest = make_tables(study)[0].texts
    assert (written[0], stops[0]) == ("As written", "Another phasing")
    assert largest[2:] == ["5.00", "compute.preset=radiation_hardened"]
    (lossy,) = (row for row in rest if "loss" in row[0])
    assert f"{lossy[1][-1]} The transport model was checked only roughly under loss" in as_markdown(study)
    assert "{lrr}" in as_latex(study)
    (warning,) = study.describe_warnings()
    assert "--until" in warning
    assert msgspec.convert(study.to_dict(), Findings) == study


def test_latex_wraps_the_verdicts_and_has_each_changes_settings_below_the_table():
    both = planned("smoke", vary=("consensus.protocol=pbft,hotstuff",))
    table, _, notes = as_latex(made_up(both, lambda name, number: 100.0 + number)).partition(r"\end{tabular}")
    assert table.startswith(r"\noindent{\footnotesize\begin{tabular}{p{0.21\linewidth}rrp{0.21\linewidth}}")
    assert "compute.preset" not in table
    assert notes.count(r"Radiation-hardened processors: -{}-set compute.preset=radiation\_hardened") == 1


def test_no_change_is_ruled_out_or_named_beyond_what_the_repetitions_show():
    def finality_ms(spread):
        return lambda name, number: (100.0 + 100 * ("hotstuff" in name)) * (spread[number] if "random" in name else 1)

    none = f"none of {len(planned('smoke').changes)} changes moves it"
    assert f"{none} by more" in made_up(planned("smoke"), finality_ms((0.99, 1, 1.01))).answer
    assert f"{none} clearly by" in made_up(planned("smoke"), finality_ms((0.94, 1, 1.06))).answer
    assert "This is one repetition" in made_up(planned("smoke"), finality_ms((1,)), repeat=1).scope
    both = planned("smoke", vary=("consensus.protocol=pbft,hotstuff",))
    assert "changes most with random placement" in made_up(both, finality_ms((1.4, 1.5, 1.6))).verdict
    assert "changes most" not in made_up(both, finality_ms((0.7, 1.5, 3))).verdict


def test_a_change_from_zero_or_to_zero_has_no_factor():
    options = {"sensitivity": True, "vary": ("consensus.protocol=pbft,hotstuff",), "metric": "stalls.longest_ms"}
    both = plan_study(Path("smoke"), options)

    def row(name, number):
        stall_ms = (3000.0 + number) * ("random" in name if "hotstuff" in name else "radiation" not in name.lower())
        numbers = {"engine.virtual_s": 5.0, "consensus.committed_blocks": 20.0, "stalls.longest_ms": stall_ms}
        numbers |= {"network.messages": 1.0, "network.bytes": 1.0}
        return Row(key="", variant=name, repetition=number, ok=True, numbers=numbers, digest=str(stall_ms))

    rows = [row(name, number) for name in both.design.variants for number in range(3)]
    verdict = both.analyse(rows).verdict
    assert "random placement (a rise from 0)" in verdict
    assert "processors (a fall to 0)" in verdict


def compared():
    def finality_ms(name, number):
        slow = name.startswith("hotstuff") or name == "pbft radiation-hardened processors"
        return (99, 100, 101)[number] * (1.0 if not slow else 2.0 if name.startswith("hotstuff") else 6.0)

    return made_up(planned("smoke", vary=("consensus.protocol=pbft,hotstuff",)), finality_ms)


def test_with_variants_it_says_whether_the_verdict_holds():
    study, changes = compared(), len(planned("smoke").changes)
    assert [each.key for each in study.contrasts] == ["consensus.protocol"]
    assert study.sentences[1:3] == [
        f"As written and under {changes - 1} of {changes} changes, PBFT is ahead.",
        "With radiation-hardened processors, HotStuff is ahead.",
    ]


@pytest.mark.validate
def test_an_effect_is_large_only_if_its_whole_interval_is():
    def outcome(*factors):
        study = made_up(planned("smoke"), lambda name, number: 100.0 * (factors[number] if name == "gossip" else 1))
        return next(each.outcome for each in study.sensitivity[0].effects if each.change == "gossip")

    assert outcome(1.19, 1.2, 1.21) == outcome(0.79, 0.8, 0.81) == "large"
    assert outcome(1.10, 1.12, 1.14) == outcome(0.87, 0.88, 0.895) == "small"
    assert outcome(1.2, 1.3, 1.4) == "unsure"


@pytest.mark.validate
@pytest.mark.parametrize(
    ("factors", "expected"), [((1.2, 1.3, 1.4), "same_verdict"), ((2, 2.01, 2.02), "other_verdict")]
)
def test_a_lead_that_only_a_change_shows_allows_for_the_number_of_changes(factors, expected):
    def finality_ms(name, number):
        if name.startswith("pbft"):
            return 100.0
        return 100.0 * (factors if name == "hotstuff gossip" else (0.7, 1.1, 1.5))[number]

    study = made_up(planned("smoke", vary=("consensus.protocol=pbft,hotstuff",)), finality_ms)
    assert [each.outcome for each in study.sensitivity[0].effects if each.change == "gossip"] == [expected]


@pytest.mark.validate
def test_each_variant_has_the_settings_of_a_change_that_was_named_for_another():
    variants = planned("smoke", vary=("consensus.protocol=pbft,tendermint",)).sweep.variants
    for change in ("CometBFT's gossip", "gossip"):
        assert variants[f"pbft {change}"].network == variants[f"tendermint {change}"].network
        assert variants[f"pbft {change}"].network.dissemination == "gossip"


@pytest.mark.validate
def test_a_variant_that_cannot_have_a_change_gets_no_run_and_an_empty_cell():
    plan, absent = planned("smoke", vary=("consensus.protocol=pbft,longest_chain",)), "pbft half the block interval"
    assert absent in plan.design.variants.keys() - plan.sweep.variants.keys()
    numbers = {"engine.virtual_s": 5.0, FINALITY: 100.0}
    rows = [Row(key="", variant=name, repetition=1, ok=True, numbers=numbers) for name in plan.sweep.variants]
    study = plan.analyse(rows)
    (row,) = (each for each in make_tables(study)[0].texts if each[0] == "Half the block interval")
    assert row[1:4] == ["–", "100", "Does not apply to PBFT"]
    assert study.points[absent].mean is None
    assert "No value" not in as_markdown(study)
    assert "half the block interval, which some variants cannot have." in study.verdict


@pytest.mark.validate
def test_a_winner_keeps_a_name_with_brackets(tmp_path):
    (tmp_path / "lab.toml").write_text(LAB)
    variants = '"Near (a)" = ["network.delay_ms=40"]\n"Far (b)" = ["network.delay_ms=60"]'
    (tmp_path / "study.toml").write_text(f'[study]\nscenario = "lab.toml"\n[study.variants]\n{variants}')

    def finality_ms(name, number):
        return number + {"Near (a) default TCP": 400, "Far (b) default TCP": 200}.get(name, 100 + 100 * ("Far" in name))

    study = made_up(planned(tmp_path / "study.toml"), finality_ms)
    assert "With default TCP, Far (b) is ahead." in study.sentences
    (effect,) = (each for each in study.sensitivity[0].effects if each.change == "default TCP")
    assert (effect.clause, effect.margin) == ("Far (b) is ahead", "")


@pytest.mark.parametrize(
    ("under_tcp", "summary"),
    [
        ({"hotstuff": (50, 51, None)}, "there is no ranking (no value in 1 of 3 repetitions"),
        ({"pbft": (100, 101, None)}, "there is no ranking (no value in 1 of 3 repetitions"),
        (
            {"pbft": (100, None, None), "raft": (None, 100, None), "hotstuff": (None, None, 300)},
            "there is no clear lead (PBFT or Raft, within an unknown amount)",
        ),
    ],
)
def test_runs_without_a_value_under_a_change_put_no_variant_ahead(under_tcp, summary):
    def row(name, at):
        protocol, _, change = name.partition(" ")
        usual = {"pbft": 100, "raft": 200, "hotstuff": 300}[protocol] + at
        value = under_tcp[protocol][at] if change == "default TCP" and protocol in under_tcp else usual
        numbers = {"engine.virtual_s": 5.0} | ({FINALITY: value} if value else {})
        return Row(key="", variant=name, repetition=at, ok=True, numbers=numbers)

    plan = planned("smoke", IDEAL, vary=("consensus.protocol=pbft,raft,hotstuff",))
    study = plan.analyse([row(name, at) for name in plan.design.variants for at in range(3)])
    (effect,) = (each for each in study.sensitivity[0].effects if each.change == "default TCP")
    assert effect.outcome == "unsure"
    assert effect.summary.startswith(summary)


@pytest.mark.parametrize(
    ("outcome", "words"), [("stopped", "never starts"), ("undecided", "may have stopped in 3 of 3")]
)
def test_a_run_that_was_too_short_to_commit_is_not_called_a_stop(outcome, words):
    def row(name, at):
        numbers = {"engine.virtual_s": 5.0, "consensus.committed_blocks": 0.0, "outcome.needed_s": 33.0}
        if name == "default TCP":
            return Row(key="", variant=name, repetition=at, ok=False, outcome=outcome, numbers=numbers)
        return Row(key="", variant=name, repetition=at, ok=True, numbers={"engine.virtual_s": 5.0, FINALITY: 100.0})

    plan = planned("smoke", IDEAL)
    study = plan.analyse([row(name, at) for name in plan.design.variants for at in range(3)])
    assert f"with default TCP, the chain {words}" in study.verdict


def test_a_stale_rate_comes_with_the_block_interval_as_written():
    plan, numbers = planned("orbit_forks"), {"consensus.stale_rate.value": 0.1, "engine.virtual_s": 5.0}
    rows = [
        Row(
            key="",
            variant=name,
            repetition=1,
            ok=True,
            numbers=numbers | {MINING_INTERVAL: 500 if "half" in name else 1000},
        )
        for name in plan.design.variants
    ]
    assert " as written (at a block interval of 1 s); " in plan.analyse(rows).answer


def test_a_verdict_gives_each_different_outcome_a_line():
    hotstuff_ms = {"default TCP": (50,) * 3, "full blocks": (99, 100, 101), "random placement": (60, 100, 170)}

    def finality_ms(name, number):
        return hotstuff_ms.get(name.removeprefix("hotstuff "), (200,) * 3)[number] if "hotstuff" in name else 100.0

    lines = made_up(planned("smoke", IDEAL, vary=("consensus.protocol=pbft,hotstuff",)), finality_ms).sentences
    assert [each for each in lines if each.startswith("With ")] == [
        "With default TCP, HotStuff is ahead.",
        "With full blocks, PBFT and HotStuff tie.",
        "With random placement, there is no clear lead.",
    ]


@pytest.mark.validate
def test_a_varied_key_is_not_changed_and_further_keys_get_a_table_each():
    plan = planned("smoke", vary=("shell.phasing=1,2", "consensus.protocol=pbft,hotstuff"))
    assert [each.refused for each in plan.changes if each.refused] == ["the study itself varies shell.phasing"]
    study = made_up(plan, lambda name, number: (100.0 + number) * (1 + ("hotstuff" in name)))
    assert [table.header[1:3] for table in make_tables(study)] == [["PBFT", "HotStuff"]] * 2
    holds = f"as written and under all {len(plan.changes) - 1} changes, PBFT is ahead"
    assert [holds in each for each in study.sentences[2:]] == [True, True]
    assert len(chart(study).axes) == 2


@pytest.mark.validate
@pytest.mark.parametrize("width_in", [PHONE_IN, FULL_IN])
@pytest.mark.parametrize("make", [single, compared])
@pytest.mark.ci_cases("*-3.7")
def test_the_texts_of_a_tornado_chart_fit_and_do_not_overlap(make, width_in):
    figure = chart(make(), width_in)
    figure.draw_without_rendering()
    texts = [each for each in figure.axes[0].texts if each.get_text()]
    boxes = [each.get_window_extent().padded(-1.5) for each in texts]
    assert "Radiation-hardened processors" in [each.get_text() for each in texts]
    assert not [each for each in texts if "=" in each.get_text()]
    assert all(box.x0 >= 0 and box.x1 <= figure.bbox.x1 and box.count_overlaps(boxes) == 1 for box in boxes)


@pytest.mark.parametrize("settings", [("duration_s=30",), BYZANTINE, ("network.transport.warm=false",)])
def test_a_chosen_length_faults_and_cold_connections_are_not_shortened(settings):
    plan = planned("smoke", *settings)
    assert plan.with_trials(lambda jobs: pytest.fail("no trial is needed")).sweep == plan.sweep


@pytest.mark.validate
def test_a_study_in_a_file_is_shortened_stored_and_resumed(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("lab.toml").write_text(LAB)
    Path("study.toml").write_text("[study]\nscenario = 'lab.toml'\nsensitivity = true\nrepeat = 2\n")
    study = quorbit.run_study("study.toml")
    means = {each["change"]: each["mean"] for each in study.table().to_pylist()}
    # Three delays of 50 ms. After slow start, 100 kB take 10 + 20 + 40 segments, up to two more round trips.
    assert means["as written"] == means["tuned TCP"] == 150
    assert means["gossip by announcements"] == 3 * 150
    assert 150 < means["default TCP"] <= 350
    assert max(study.runs["engine.virtual_s"].to_pylist()) < 30
    assert "Runs were shortened" in study.markdown()
    stored = Path("studies/study/runs.jsonl").read_text()
    assert main(["sweep", "study.toml", "--format", "json"]) == 0
    assert Path("studies/study/runs.jsonl").read_text() == stored
    assert json.loads(capsys.readouterr().out)["sensitivity"][0]["effects"][0]["change"] == "gossip by announcements"
    assert main(["report", "studies/study", "--metric", "consensus.finality_last_ms.p50"]) == 0
    assert "Linux&#39;s defaults" in Path("studies/study/report.html").read_text()
    assert main(["sweep", "lab.toml", "--sensitivity", "--saturate"]) == 2


@pytest.mark.parametrize(
    ("hotstuff_ms", "outcome"),
    [((75, 80, 85), "unsure"), ((79, 80, 81), "other_verdict"), ((115, 120, 125), "same_verdict")],
)
def test_only_a_reversal_allows_for_the_number_of_changes(hotstuff_ms, outcome):
    """The first and the last have a p-value of about 0.02, which one of so many changes often has at random."""

    def finality_ms(name, number):
        return 100.0 if name.startswith("pbft") else hotstuff_ms[number] if "random" in name else 200.0 + number

    (found,) = made_up(planned("smoke", vary=("consensus.protocol=pbft,hotstuff",)), finality_ms).sensitivity
    assert [each.outcome for each in found.effects if each.change == "random placement"] == [outcome]


@pytest.mark.validate
def test_more_hosts_share_the_stake_that_their_table_had():
    settings = ("committee.0.count=8", "committee.0.weight=3")
    (table,) = planned("cardano", *settings).sweep.variants["more hosts"].committee
    assert (table.count, table.weight) == (12, 2)
