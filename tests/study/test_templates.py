"""One case for each template of a verdict's lines, and for the ways of naming values and conditions."""
# ruff: noqa: E501 - each expected line stands whole

import re
from copy import replace

import pytest

from quorbit.commands.study_runner import print_comparison
from quorbit.study.analysis import analyse
from quorbit.study.design.factors import Design, capitalise
from quorbit.study.design.names import name_condition
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.output.study_page import study_page
from quorbit.study.output.tables import as_markdown
from quorbit.study.runs.row import Row
from quorbit.study.verdict.templates import NOT_COMPARED
from tests.study.verdicts import words_of

FINALITY, STALL = "consensus.finality_ms.p50", "stalls.longest_ms"
PROTOCOLS, SIZES, FLIGHT = "consensus.protocol=pbft,raft", "committee.count=4,7,10", "at_s=0,700,1400"
BASE, CLOSE, DOUBLE = (100, 102, 104), (101, 101, 105), (202, 202, 210)
PERHAPS, WILD, EXACT = (126, 168, 153), (70, 110, 160), (100, 100, 100)


def rows_of(design, values, metric=FINALITY):
    return [
        Row(key="", variant=name, repetition=at, ok=True, numbers={metric: float(value)})
        for name, some in zip(design.variants, values, strict=True)
        for at, value in enumerate(some)
    ]


def study_of(vary, *values, metric=FINALITY, named=None):
    design = design_of(variants_of(vary, named or {}))
    return analyse(rows_of(design, values, metric), metric, ("start",), design)


TWICE = "205 against 102 ms, a factor of 2.01 (95 % interval 1.95 to 2.06)."


@pytest.mark.parametrize(
    ("key", "metric", "values", "line"),
    [
        (PROTOCOLS, FINALITY, (BASE, DOUBLE), f"Raft is slower than PBFT: {TWICE}"),
        (PROTOCOLS, STALL, (BASE, DOUBLE), f"Longest stall is higher with Raft than with PBFT: {TWICE}"),
        (PROTOCOLS, FINALITY, (BASE, CLOSE), "Raft is within 4 % of PBFT."),
        (PROTOCOLS, FINALITY, (EXACT, EXACT), "Median finality is the same with Raft as with PBFT: 100 ms."),
        (PROTOCOLS, FINALITY, (BASE, WILD), "Raft shows no clear difference from PBFT (95 % interval of the ratio: 0.39 to 2.80)."),
        (
            PROTOCOLS,
            FINALITY,
            ([100], [250]),
            "Raft is perhaps slower than PBFT: 250 against 100 ms (untested, for lack of repetitions).",
        ),
        (f"{PROTOCOLS},simplex", FINALITY, (BASE, PERHAPS, (90, 200, 400)), "Raft is perhaps slower than PBFT: 148 against 102 ms."),
        (SIZES, FINALITY, (BASE, BASE, DOUBLE), "Median finality rises as the committee size grows from 4 to 10: from 102 to 205 ms, a factor of 2.01 (95 % interval 1.95 to 2.06)."),
        (SIZES, FINALITY, (DOUBLE, BASE, BASE), "Median finality falls as the committee size grows from 4 to 10: from 205 to 102 ms, a factor of 2.01 (95 % interval 1.95 to 2.06)."),
        (SIZES, FINALITY, (BASE, WILD, PERHAPS), "Median finality perhaps rises as the committee size grows from 4 to 10: from 102 to 148 ms."),
        (SIZES, FINALITY, (BASE, BASE, CLOSE), "Changing the committee size from 4 to 10 moves median finality by at most 4 %."),
        (SIZES, FINALITY, (EXACT,) * 3, "Changing the committee size from 4 to 10 leaves median finality at 100 ms."),
        (SIZES, FINALITY, (BASE, BASE, WILD), "Changing the committee size from 4 to 10 has no clear effect on median finality (95 % interval of the ratio: 0.39 to 2.80)."),
        (FLIGHT, FINALITY, (BASE, CLOSE, DOUBLE), f"Median finality is highest after 1,400 s of flight and lowest after 0 s of flight: {TWICE}"),
        (FLIGHT, FINALITY, (WILD, BASE, PERHAPS), "Median finality is perhaps highest after 1,400 s of flight and lowest after 700 s of flight: 148 against 102 ms."),
        (FLIGHT, FINALITY, (BASE, BASE, CLOSE), "Median finality stays within 4 % over the flight."),
        (FLIGHT, FINALITY, (EXACT,) * 3, "Median finality stays at 100 ms over the flight."),
        (FLIGHT, FINALITY, (BASE, WILD, CLOSE), "Median finality shows no clear change between its high after 700 s of flight and its low after 0 s of flight (95 % interval of the ratio: 0.39 to 2.80)."),
        ("network.model=latency,full", FINALITY, (BASE, CLOSE), 'Network model "full" is within 4 % of network model "latency".'),
    ],
)  # fmt: skip
def test_each_word_has_its_line(key, metric, values, line):
    def without_decimals_of_ms(text):
        return re.sub(r"(\d{3})\.(\d)", lambda found: str(round(float(found[0]))), text)

    assert without_decimals_of_ms(study_of([key], *values, metric=metric).sentences[0]) == line


@pytest.mark.parametrize(
    ("values", "words"),
    [
        ((BASE, DOUBLE, CLOSE), ["higher", "lower"]),
        ((BASE[:2], (150, 210), BASE[:2]), ["unclear", "unclear"]),  # the ends agree, and would hide the middle
    ],
)
def test_a_curve_that_turns_has_a_line_for_each_part(values, words):
    parts = [("count 7", "count 4"), ("count 10", "count 7")]
    assert words_of(study_of([SIZES], *values)) == dict(zip(parts, words, strict=True))


def test_a_study_file_compares_its_first_value_with_each_other_and_tells_its_first_key_first():
    networks = {"In orbit": ["seed=1"], "Worldwide fibre": ["seed=2"], "Regional": ["seed=3"]}
    named = {"Network": networks, "Protocol": {"PBFT": ["title=a"], "Raft": ["title=b"]}}
    levels = ([factor * each for each in some] for some in (DOUBLE, WILD, BASE) for factor in (1, 9))
    assert study_of([], *levels, named=named).sentences == [
        '"In orbit" is slower than "Regional": a factor of 2.01.',
        '"In orbit" shows no clear difference from "Worldwide fibre" (95 % interval of the ratio: 0.71 to 5.10).',
        "PBFT is faster than Raft: a factor of 9.00.",
    ]


def test_the_values_beside_a_factor_have_its_digits_though_the_table_has_fewer():
    study = study_of([PROTOCOLS], (0.355, 1.42, 5.68), (200, 257, 330))
    assert "| 1 " in as_markdown(study)
    assert study.sentences[0].startswith("Raft is slower than PBFT: 257 against 1.42 ms, a factor of 181 ")


def test_a_range_says_on_what_it_depends_and_a_condition_comes_first():
    study = study_of([PROTOCOLS, SIZES], BASE, BASE, BASE, CLOSE, DOUBLE, [3 * each for each in BASE])
    assert study.sentences[0] == (
        "With 7 or 10 replicas, Raft is slower than PBFT: a factor of 2.01 to 3.00, depending on the committee size."
    )


def test_many_values_with_the_same_word_share_a_line():
    protocols = "consensus.protocol=pbft,raft,simplex,jolteon,hotstuff,minimmit"
    assert study_of([protocols], *([factor * each for each in BASE] for factor in range(1, 7))).sentences == [
        "Raft, Simplex, Jolteon, HotStuff and Minimmit are slower than PBFT: a factor of 2.00 to 6.00, depending on the protocol."
    ]


@pytest.mark.parametrize(
    ("chosen", "condition"),
    [
        (range(9), ""),
        ([0, 1, 2], "with PBFT"),
        ([1, 2, 4, 5], "with PBFT or Raft and 7 or 10 replicas"),
        ([0, 8], "with PBFT and 4 replicas, and with Simplex and 10 replicas"),
    ],
)
def test_a_condition_names_exactly_its_variants(chosen, condition):
    design = design_of(variants_of([f"{PROTOCOLS},simplex", SIZES]))
    assert name_condition(design, [list(design.variants)[at] for at in chosen]) == condition


def test_scattered_variants_are_counted():
    design = design_of(variants_of([f"{PROTOCOLS},simplex,jolteon", f"{SIZES},13"]))
    assert (
        name_condition(design, list(design.variants)[::5]) == "in 4 of 16 combinations of protocol and committee size"
    )


def test_a_condition_too_long_to_read_is_counted():
    design = design_of(variants_of([f"{PROTOCOLS},simplex", SIZES]))
    scattered = [name for at, name in enumerate(design.variants) if at % 4]
    assert name_condition(design, scattered).startswith("in 6 of 9 combinations")
    design = Design.of_names(f"variant number {number}" for number in range(20))
    assert name_condition(design, list(design.variants)[1:]) == "in 19 of 20 cases"


@pytest.mark.parametrize("text", ["central:Central is ahead", "network.bytes rises", "hosts/a.csv", "p90 finality"])
def test_a_name_that_is_no_word_keeps_its_first_letter(text):
    assert (capitalise(text), capitalise(f"well-placed, {text}")) == (text, f"Well-placed, {text}")


def troubled(*changes):
    """Return a study in which Raft would be faster, but its three runs have these changes."""
    design = design_of(variants_of([PROTOCOLS]))
    rows = rows_of(design, (DOUBLE, BASE))
    rows[3:] = [
        replace(row, **change | {"numbers": row.numbers | change.get("numbers", {})})
        for row, change in zip(rows[3:], changes, strict=True)
    ]
    return analyse(rows, FINALITY, ("start",), design)


def stop(cause, **more):
    return {"outcome": "stopped", "outcome_detail": cause, "numbers": {"outcome.at_s": 2}} | more


@pytest.mark.parametrize(
    ("changes", "lines"),
    [
        (
            [stop("4 of 7 votes are left"), stop("1 of 7 votes is left"), stop("it needs 4 live leaders")],
            [
                "With Raft, the chain stopped after 2 s in 2 of 3 runs: for example, 4 of 7 votes are left.",
                "With Raft, the chain stopped after 2 s in 1 of 3 runs: it needs 4 live leaders.",
            ],
        ),
        ([stop(""), {}, {}], ["With Raft, the chain stopped after 2 s in 1 of 3 runs: the cause is not known, and it may be a long pause."]),
        ([stop("no quorum", ok=False, numbers={}), {}, {}], ["With Raft, the chain never started in 1 of 3 runs: no quorum."]),
        ([stop("", numbers={})] * 3, ["With Raft, no block became final in 3 of 3 runs, as the scenario expects."]),
        ([stop("a fork", outcome="unsafe", ok=False), {}, {}], ["With Raft, safety failed after 2 s in 1 of 3 runs: a fork."]),
        ([stop("a cut", outcome="split"), {}, {}], ["With Raft, the chain split after 2 s in 1 of 3 runs: a cut."]),
        (
            [{"outcome": "undecided", "ok": False, "numbers": {"outcome.needed_s": 45}}, {}, {}],
            ["With Raft, 1 of 3 runs ended too early to tell whether the chain goes on: try --set duration_s=45."],
        ),
        ([{"ok": False, "error": "it crashed"}] * 3, ["With Raft, no value in 3 of 3 repetitions (it crashed)."]),
        (
            [{"numbers": {"workload.submitted": 100, "workload.final": 20}}] * 3,
            ["With Raft, only 20 % of the transactions finish."],
        ),
    ],
)  # fmt: skip
def test_each_trouble_and_each_cause_has_a_line_and_the_variant_is_in_no_pair(changes, lines):
    study = troubled(*changes)
    unknown = "The effect of the protocol on median finality is unknown, because too few results can be compared."
    left_out = [f"With Raft, {NOT_COMPARED.format(metric='median finality')}."] * (
        study.points["raft"].mean is not None
    )
    assert study.answer == "\n- ".join(["Median finality by protocol:", *lines, unknown, *left_out])
    assert words_of(study) == {}


def test_a_chain_that_never_started_and_one_that_stopped_have_a_line_each():
    sentences = troubled(stop(""), stop("", ok=False, numbers={}), {}).sentences
    stopped, never_started, left_out = (each for each in sentences if "Raft" in each)
    assert "the chain stopped" in stopped
    assert "the chain never started" in never_started
    assert "is left out of a comparison" in left_out


@pytest.mark.parametrize(("pauses", "is_compared"), [(1, True), (2, False)])
def test_a_variant_whose_runs_mostly_end_in_a_pause_is_not_compared(pauses, is_compared):
    paused = {"outcome": "undecided", "last_final_s": 1, "numbers": {"outcome.needed_s": 45, "engine.virtual_s": 9}}
    assert bool(words_of(troubled(*[paused] * pauses, *[{}] * (3 - pauses)))) == is_compared


@pytest.mark.parametrize(
    ("metric", "is_compared"),
    [("consensus.block_interval_ms.mean", False), ("network.bytes", False), (STALL, True), ("consensus.transactions_per_s", True)],
)  # fmt: skip
def test_a_chain_that_stopped_is_compared_only_by_what_its_stop_makes_worse(metric, is_compared):
    design = design_of(variants_of([PROTOCOLS]))
    rows = rows_of(design, (BASE, DOUBLE) if metric == STALL else (DOUBLE, BASE), metric)
    rows[3:] = (
        replace(row, outcome="stopped", last_final_s=2, numbers=row.numbers | {"engine.virtual_s": 9})
        for row in rows[3:]
    )
    study = analyse(rows, metric, ("start",), design)
    assert (bool(words_of(study)), not study.points["raft"].unranked) == (is_compared, is_compared)


def test_a_variant_without_trouble_is_compared():
    assert words_of(troubled({}, {}, {})) == {("pbft", "raft"): "higher"}


@pytest.mark.validate
def test_the_terminal_shortens_a_long_verdict_but_keeps_each_key_and_the_other_outputs_have_all(capsys):
    vary = [f"{PROTOCOLS},simplex,jolteon", SIZES, "network.model=latency,full"]
    factors = [1 + 7 * at % 11 for at in range(24)]
    study = study_of(vary, *([factor * each for each in BASE] for factor in factors))
    print_comparison(study, "table")
    printed = " ".join(capsys.readouterr().out.split())
    shown = [each for each in study.contrasts if each.sentence in printed]
    assert len(shown) == 6
    assert {each.key for each in shown} == {each.key for each in study.design.factors}
    assert f"The study's page has {len(study.contrasts) - 6} more findings." in printed
    assert as_markdown(study).count("\n- ") == study_page(study).count("<li>") == len(study.sentences)
