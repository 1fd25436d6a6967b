"""Verdicts say no more than their repetitions show, in every shape of study."""

import re
from copy import replace

import numpy as np
import pytest

from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.metrics.ranking import split_clusters
from quorbit.study.runs.row import Row
from quorbit.study.verdict.comparison import Comparison
from tests.study.old_tables import without_outcomes
from tests.study.verdicts import words_of

FINALITY = "consensus.finality_ms.p50"
TWO = "title=booked,lost"


def rows_of(vary, values, numbers=()):
    variants = variants_of(vary)
    rows = [
        Row(key="", variant=one.name, repetition=i, ok=True, numbers={FINALITY: float(value), **dict(numbers)})
        for one, some in zip(variants, values, strict=True)
        for i, value in enumerate(some)
    ]
    return rows, FINALITY, ("start",), design_of(variants)


@pytest.mark.parametrize("vary", [[TWO], ["consensus.protocol=raft,pbft", TWO], ["committee.count=4,8"]])
def test_no_difference_comes_with_its_margin_and_the_option_that_settles_it(vary):
    values = [(9.1, 9.4, 9.7), (14, 21, 31)]
    study = analyse(*rows_of(vary, values + [(50, 51, 52), (100, 102, 104)] * (len(vary) - 1)))
    assert re.search(r"no clear .* \(95 % interval of the ratio: 0.90 to 5.51\)", study.verdict)
    assert not any(each.word.is_close for each in study.contrasts)
    assert any(
        re.search(r"of median finality open; --until [\d.]+% should settle", each) for each in study.describe_warnings()
    )


@pytest.mark.validate
def test_the_advised_precision_settles_most_open_comparisons():
    rng, settled, advised = np.random.default_rng(1), 0, 0
    for _ in range(30):
        values = 100 * np.exp(0.15 * rng.standard_normal((2, 2000))) * [[1.0], [1.15]]
        warnings = analyse(*rows_of([TWO], values[:, :4])).describe_warnings()
        if until := re.search(r"--until ([\d.]+)%", " ".join(warnings)):
            counts, share = range(14, 300, 10), float(until[1]) / 100
            count = next((n for n in counts if Comparison.of(*rows_of([TWO], values[:, :n])).widest() <= share), 2000)
            advised += 1
            settled += not any(each.word.is_open for each in analyse(*rows_of([TWO], values[:, :count])).contrasts)
    assert advised >= 15
    assert settled >= 0.8 * advised


def test_a_tie_is_not_read_from_a_wide_interval_and_clusters_are_named():
    """The first six repetitions of claims/location. Forty put orbit ahead of worldwide fibre."""
    orbit, worldwide = (211, 206, 218, 207, 211, 199), (232, 241, 184, 242, 193, 176)
    assert [*words_of(analyse(*rows_of([TWO], [orbit, worldwide]))).values()] == ["unclear"]
    assert not analyse(*rows_of([TWO], [orbit, (64, 81, 75, 79, 69, 139)])).describe_warnings()  # one is no cluster
    (warning,) = analyse(*rows_of([TWO], [orbit, (69, 81, 75, 79, 135, 139)])).describe_warnings()
    assert "ost, the repetitions fall into two clusters of median finality, 4 near 77 ms and 2 near 137 ms" in warning
    assert "--until 10%" in warning


@pytest.mark.parametrize(
    ("protocols", "subject", "others"),
    [
        ("streamlet", "The", ""),
        ("streamlet,hotstuff", "With Streamlet, the", " With HotStuff, the repetitions also fall into two clusters."),
        (
            "streamlet,hotstuff,pbft",
            "With Streamlet, the",
            " With HotStuff or PBFT, the repetitions also fall into two clusters.",
        ),
    ],
)
def test_the_figures_of_clusters_stand_with_the_one_variant_that_they_describe(protocols, subject, others):
    first = [484] * 4 + [782] * 6
    values = [[value * 1.5**index for value in first] for index in range(len(protocols.split(",")))]
    study = analyse(*rows_of([f"consensus.protocol={protocols}"], values))
    note = (
        f"{subject} repetitions fall into two clusters of median finality, 4 near 484 ms and 6 near 782 ms, "
        f"so their mean describes them poorly.{others}"
    )
    assert study.footnotes() == [note]
    assert study.describe_warnings() == [
        f"{note} A mean depends on how often each cluster was drawn; --until 10% settles it."
    ]


def test_repetitions_from_one_distribution_seldom_seem_clustered():
    draws = 100 * np.exp(0.2 * np.random.default_rng(1).standard_normal((500, 6)))
    assert sum(split_clusters(list(each)) is not None for each in draws) < 0.07 * len(draws)


def test_no_interval_of_a_time_is_longer_than_the_run():
    (point,) = analyse(*rows_of(["title=a"], [(1400, 2100, 3100)], {"engine.virtual_s": 4.8})).variants
    assert point.end == 4800


@pytest.mark.parametrize(
    ("more", "kind"),
    [
        ({"compute.utilisation.p50": 0.82}, "overloaded"),  # it still executes a large block
        ({"consensus.finality_ms.max": 900.0}, "incomplete"),  # a large block is still on its way
        ({"compute.utilisation.p50": 0.4, "consensus.finality_ms.max": 200.0}, "stopped"),
    ],
)
def test_an_overloaded_chain_has_not_stopped(more, kind):
    def row(name, last_s, final, more):
        numbers = {FINALITY: 200.0, "engine.virtual_s": 4.0, "workload.submitted": 1e3, "workload.final": final}
        return Row(key="", variant=name, repetition=1, ok=True, last_final_s=last_s, numbers=numbers | more)

    study = analyse(without_outcomes([row("light", 3.9, 950.0, {}), row("heavy", 2.1, 310.0, more)]), FINALITY, ())
    assert [(each.kind, each.variants) for each in study.caveats] == [(kind, ["heavy"])]


@pytest.mark.parametrize(
    ("vary", "means", "says"),
    [
        ([], (200, 100, 100.5), "PBFT is slower than Raft: 200.0 against 100.0 ms"),
        ([], (200, 100, 150), "Simplex is slower than Raft: 150.0 against 100.0 ms"),
        (["committee.count=4,8"], (200, 100, 100.5) * 2, "PBFT is slower than Raft: a factor of 2.00. "),
        (
            ["committee.count=4,8"],
            (200, 100, 100.5, 200, 100.5, 100),
            "PBFT is slower than Raft: a factor of 1.99 to 2.00",
        ),
    ],
)
def test_a_ratio_names_its_reference_if_several_variants_lead(vary, means, says):
    values = [(0.99 * mean, mean, 1.01 * mean) for mean in means]
    assert says in analyse(*rows_of([*vary, "consensus.protocol=pbft,raft,simplex"], values)).verdict


@pytest.mark.parametrize(("outcome", "told"), [("healthy", True), ("split", False)])
def test_one_reversal_opens_the_verdict_unless_the_chain_is_still_split(outcome, told):
    rows, *rest = rows_of([TWO], [(10, 11, 12), (20, 21, 22)])
    rows[-1] = replace(rows[-1], outcome=outcome, numbers={FINALITY: 22.0, "consensus.reversed_blocks": 1.0})
    study = analyse(rows, *rest)
    assert ("final blocks were reversed in 1 of 3 runs" in study.verdict.split(".")[0]) == told
    assert [each.variants for each in study.caveats if each.kind == "reversed"] == [[rows[-1].variant]] * told
