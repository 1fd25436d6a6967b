"""What a study puts into figures, tables and pages that others read without the command line."""

import csv
from copy import replace
from io import BytesIO
from pathlib import Path

import numpy as np
import pytest

from quorbit import load_scenario
from quorbit.cli import main
from quorbit.diagnosis.caveats import RunCaveat
from quorbit.scenario.assumptions import list_assumptions
from quorbit.study.analysis import analyse, reanalyse
from quorbit.study.demo import plan_demo
from quorbit.study.design import study_options
from quorbit.study.design.factors import VARIANT, Design, Factor
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.output.chart import PHONE_IN, chart
from quorbit.study.output.study_page import study_page
from quorbit.study.output.tables import as_csv, as_latex, as_markdown
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row
from quorbit.study.sensitivity.variant_assumptions import describe_assumptions
from tests.study.in_process import in_this_process
from tests.study.test_sentences import FINALITY, TWO, rows_of
from tests.study.verdicts import words_of

FORKS = "consensus.fork_rate.value"
OVER_FIBRE = ("committee.0.on=terrestrial", "ground_stations=cities")


def forks(theory):
    """Two series with equal values: 20 % and 10 % of 1,000 heights fork."""
    variants = variants_of(["consensus.parameters.block_interval_s=1,2", TWO])
    rows = []
    for one in variants:
        rate = 0.2 if "_s 1" in one.name else 0.1
        numbers = {FORKS: rate, "consensus.fork_rate.count": 1000 * rate, "consensus.fork_rate.of": 1000.0}
        numbers["bound.fork_rate.predicted"] = theory * rate
        rows += [Row(key="", variant=one.name, repetition=i, ok=True, mined=True, numbers=numbers) for i in range(3)]
    return replace(analyse(rows, FORKS, ("start",), design_of(variants)), theory=True)


def notes_in(figure):
    return " ".join(" ".join(text.get_text() for text in figure.texts).split())


@pytest.mark.parametrize(
    ("values", "note"),
    [
        ([(9.1, 9.4, 9.7), (14, 21, 31)], "3 repetitions leave 1 comparison of median finality open."),
        ([(211, 206, 218, 207, 211, 199), (69, 81, 75, 79, 135, 139)], "4 near 77 ms and 2 near 137 ms"),
    ],
)
def test_a_doubt_is_a_footnote_and_its_advice_only_a_warning(values, note):
    study = analyse(*rows_of([TWO], values))
    for text in (as_latex(study), as_markdown(study)):
        assert note in text
        assert "until" not in text
    assert "--until" in " ".join(study.describe_warnings())
    assert r"Intervals are 95 \%, over" in as_latex(study)


def test_a_row_of_the_csv_names_its_metric():
    assert [row["metric"] for row in csv.DictReader(as_csv(forks(1)).splitlines())] == [FORKS] * 4


def test_a_theory_outside_the_intervals_is_explained():
    assert "many small miners" in notes_in(chart(forks(1.3)))
    assert "many small miners" not in notes_in(chart(forks(1.02)))


def test_equal_curves_do_not_hide_each_other_and_a_pdf_has_truetype_fonts():
    figure, file = chart(forks(1)), BytesIO()
    markers = [line for line in figure.axes[0].lines if "_s 1" in line.get_label()]
    (left, low), (right, high) = (each.get_transform().transform(each.get_xydata())[0] for each in markers)
    assert (72 * (right - left) / figure.dpi, high) == pytest.approx((3, low))
    figure.savefig(file, format="pdf")
    assert b"/FontFile2" in file.getvalue()
    assert b"/Type3" not in file.getvalue()


def test_the_margin_between_two_rates_is_not_read_as_points():
    rows, *_ = rows_of([TWO], [(240, 260, 250), (270, 230, 255)])
    numbers = [{FORKS: (count := row.numbers[FINALITY]) / 1000, "consensus.fork_rate.count": count} for row in rows]
    rows = [
        replace(row, numbers=each | {"consensus.fork_rate.of": 1000.0}) for row, each in zip(rows, numbers, strict=True)
    ]
    assert "of the ratio: 0.74 to 1.34" in analyse(rows, FORKS, ("start",)).verdict


def test_a_ranking_by_finality_also_gives_that_by_confirmation():
    rows, *rest = rows_of([TWO], [(100, 101, 102), (200, 202, 204)])
    confirmed = {"workload.confirmed_share": 1.0}
    waits = [confirmed | {"workload.confirmation_ms.p50": 1000 - 2 * row.numbers[FINALITY]} for row in rows]
    rows = [replace(row, numbers=row.numbers | wait) for row, wait in zip(rows, waits, strict=True)]
    study = analyse(rows, *rest)
    assert words_of(study) == {("lost", "booked"): "higher"}
    assert words_of(study, "workload.confirmation_ms.p50") == {("lost", "booked"): "lower"}


def test_the_page_states_what_the_variants_assume():
    vary = ("network.transport.restart_after_idle=true,false", "committee.0.count=4,7")
    plan = plan_study(Path("orbit_pbft"), {"vary": vary})
    rows = [Row(key="", variant=name, repetition=1, ok=True, numbers={FINALITY: 1.0}) for name in plan.sweep.variants]
    study = reanalyse(plan.analyse(rows), rows, [FINALITY])
    assert study.assumptions["Satellites"] == ["72 × 22 at 550 km and 53°."]
    assert study.assumptions["Replicas"] == ["With 4 replicas: 4 on satellites.", "With 7 replicas: 7 on satellites."]
    assert ["keep their windows" in each for each in study.assumptions["Transport"]] == [False, True]
    assert study.assumptions["Packet loss"] == ["Nothing is lost at random."]
    assert "return to slow start" in study_page(study).partition("<details>")[0]


@pytest.mark.parametrize(
    ("names", "sentences"),
    [
        (("PBFT", "raft"), ["PBFT and Raft."]),
        (("Raft", "PBFT"), ["With Raft: PBFT.", "With PBFT: Raft."]),
        (("Old", "New"), ['With "Old": PBFT.', 'With "New": Raft.']),
    ],
)
def test_the_page_tells_a_variants_protocol_unless_that_is_its_name(names, sentences):
    scenarios = [load_scenario("smoke", [f"consensus.protocol={protocol}"]) for protocol in ("pbft", "raft")]
    described = describe_assumptions(dict(zip(names, scenarios, strict=True)), Design.of_names(names))
    assert described["Protocol"] == sentences


def named_study(heading):
    """Two named variants, crossed with two committees."""
    factors = [Factor.of_names(heading, ["low", "high"]), design_of(variants_of(["committee.0.count=4,7"])).axis]
    design = Design(factors, {f"{name} {count}": [name, count] for name in (0, 1) for count in (0, 1)})
    rows = [Row(key="", variant=name, repetition=0, ok=True, numbers={FINALITY: 1.0}) for name in design.variants]
    return analyse(rows, FINALITY, (), design)


def headings_in(study, key):
    """The texts that are above the legend or the rows, if `key` is on the axis."""
    figure = chart(replace(study, design=study.design.with_main(key)), PHONE_IN)
    figure.draw_without_rendering()
    texts = [text for text in (figure.legends[0].get_title(), *figure.axes[0].texts) if text.get_text()]
    assert all(figure.bbox.contains(*corner) for text in texts for corner in text.get_window_extent().corners())
    return [text.get_text() for text in texts]


@pytest.mark.validate
@pytest.mark.parametrize("in_legend", [True, False])
def test_a_figure_of_named_variants_shows_their_heading(in_legend):
    long = "Regions in which the operator has placed at least one of the replicas of this chain"
    shown = [headings_in(named_study(each), "count" if in_legend else each) for each in ("Regions", VARIANT, long)]
    assert shown[:2] == [["Regions"], []]
    assert shown[2][0].startswith("Regions in")


@pytest.mark.parametrize(
    ("setting", "shell"),
    [
        ("shell.inclination_deg=sun_synchronous", "6 × 11 at 780 km, sun-synchronous."),
        ("shell.altitude_km=[780,1200]", "12 × 11 at 780 to 1,200 km and 86.4°."),
    ],
)
def test_the_page_describes_every_kind_of_walker_shell(setting, shell):
    found = describe_assumptions({"a": load_scenario("smoke", [setting])}, Design.of_names(["a"]))
    assert found["Satellites"] == [shell]


def test_the_page_says_which_protocol_and_faults_ran():
    faults = [
        {"kind": "crash", "target": "all", "share": 0.25, "window_s": [1, 2], "every_s": 5},
        {"kind": "loss", "target": ["replica/0", "replica/1"], "rate": 0.1},
        {"kind": "byzantine", "behaviour": "equivocate", "target": "replica/3"},
        {"kind": "crash", "target": "all", "count": 0},
    ]
    scenarios = {
        "a": load_scenario("smoke", set={"consensus.protocol": "jolteon", "fault": faults}),
        "b": load_scenario("smoke", set={"consensus.protocol": "jolteon"}),
    }
    found = describe_assumptions(scenarios, Design.of_names(scenarios))
    assert found["Protocol"] == ["Jolteon."]
    assert found["Faults"] == [
        'With "a": Crash (target all, faulty share 0.25, fault period 5 s, from 1 to 2 s);'
        " loss (target replica/0, replica/1, messages affected 10 %, from 0 s);"
        " equivocate (target replica/3, from 0 s).",
        'With "b": None.',
    ]


def test_the_page_lists_varied_protocols_once():
    plan = plan_study(Path("smoke"), {"vary": ("consensus.protocol=pbft,raft",)})
    assert describe_assumptions(plan.sweep.variants, plan.design)["Protocol"] == ["PBFT and Raft."]


def test_the_time_per_hop_is_stated_over_fibre_too():
    scenario = load_scenario("fibre_pbft", ["network.processing_us_per_hop=50"])
    assert describe_assumptions({"a": scenario}, Design.of_names(["a"]))["Forwarding"] == ["Each hop adds 50 µs."]


def test_a_study_does_not_list_all_variants_again_for_each_one(monkeypatch):
    listed = []
    monkeypatch.setattr(study_options, "variants_of", lambda *args: listed.append(args) or variants_of(*args))
    plan = plan_study(Path("smoke"), {"vary": ("consensus.protocol=pbft,raft", "consensus.delta_ms=100..104:1")})
    assert len(listed) < len(plan.sweep.variants) / 2


def test_a_committee_over_fibre_assumes_nothing_about_satellites():
    plan = plan_demo()
    assumed = describe_assumptions(plan.sweep.variants, plan.design)
    assert assumed["Link rates"] == [
        'With "In orbit": Between satellites 100 Gbit/s.',
        'With "Worldwide fibre" or "Regional fibre": Fibre 100 Gbit/s.',
    ]
    assert "Antennas" not in assumed
    one_run = {each.topic: each.text for each in list_assumptions(load_scenario("orbit_pbft", OVER_FIBRE))}
    assert one_run["Link rates"] == "Fibre 100 Gbit/s."
    assert "Antennas" not in one_run


@pytest.mark.validate
def test_a_study_that_misses_its_precision_says_so(tmp_path, monkeypatch, capsys):
    def twice(groups, file, workers=None):
        if len(file.read_text().split() if file.exists() else ()) > 0:
            raise KeyboardInterrupt
        yield from in_this_process(groups, file)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", twice)
    assert main(["sweep", "smoke", "--set", "duration_s=0.5", "--repeat", "2", "--until", "0.01%"]) == 130
    *_, stopped, short = capsys.readouterr().err.splitlines()
    assert stopped == "warning: stopped by Ctrl-C after 2 repetitions; the same command resumes"
    assert short.startswith("warning: --until 0.01% is not reached after 2 repetitions: the widest interval is ±")
    assert short.endswith("and it stops at 1,000")


@pytest.mark.validate
def test_a_figure_has_a_few_words_for_each_symbol_and_no_line_through_a_chain_that_stopped():
    rows, *rest = rows_of(["committee.count=4,7,10,13"], [(100, 101), (110, 111), (50, 51), (130, 131)])
    more = {"engine.virtual_s": 9.0, "bound.median_ms": 40.0}
    ideal = RunCaveat(kind="no_access_delay", summary="ground links are ideal", detail="", remedy="add an access delay")
    rows = [replace(row, numbers=row.numbers | more, caveats=[ideal]) for row in rows]
    rows[4:6] = (replace(row, outcome="stopped", last_final_s=2) for row in rows[4:6])
    figure = chart(analyse(rows, *rest))
    assert notes_in(figure) == "† The chain stopped after 2 s. ‡ Ground links have no access delay."
    curve, bound = (line.get_ydata() for line in figure.axes[0].get_lines() if len(line.get_ydata()) == 4)
    assert np.isnan(curve).tolist() == np.isnan(bound).tolist() == [False, False, True, False]
