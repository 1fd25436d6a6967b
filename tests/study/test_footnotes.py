"""A study's table has one footnote for each thing that a reader must know, and no more."""

from pathlib import Path

import pytest

from quorbit.commands.study_runner import _describe_shortfall
from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row
from quorbit.study.verdict.comparison import Comparison
from tests.study.verdicts import words_of

CONFIRMATION = "workload.confirmation_ms.p50"
HEALTHY = {
    CONFIRMATION: 50.0,
    "workload.confirmation_ms.count": 99.0,
    "workload.submitted": 100.0,
    "consensus.committed_blocks": 9.0,
    "engine.virtual_s": 10.0,
    "network.messages": 9.0,
    "network.bytes": 900.0,
}


def footnotes(**last_runs):
    """Return the footnotes of variants that each have a healthy run, and then a run with the given fields."""
    healthy = {"key": "", "ok": True, "numbers": HEALTHY}
    rows = [
        Row(variant=name, repetition=number, **healthy | fields)
        for name, last in last_runs.items()
        for number, fields in enumerate(({}, last))
    ]
    return analyse(rows, CONFIRMATION, ()).footnotes()


def paused(needed_s, confirmed=99.0):
    numbers = HEALTHY | {"outcome.needed_s": needed_s, "workload.confirmation_ms.count": confirmed}
    return {"outcome": "undecided", "last_final_s": 5.0, "numbers": numbers}


def test_a_value_that_is_marked_as_incomplete_is_not_marked_as_undecided_too():
    assert footnotes(a=paused(20, confirmed=9.0)) == [
        "† Incomplete: times cover only the 54 % of the transactions that finished."
    ]


def test_an_advised_duration_is_rounded_up_to_three_digits():
    for needed_s, advised in ((77, "77"), (232, "232"), (1000, "1000"), (631_158, "632000")):
        (note,) = footnotes(a=paused(needed_s))
        assert note.endswith(f"try --set duration_s={advised}.")


def test_runs_that_committed_nothing_share_the_footnote_of_others_without_a_value():
    nothing = {"ok": False, "error": "progress: nothing was committed", "numbers": {}}
    unconfirmed = {"numbers": {key: value for key, value in HEALTHY.items() if not key.startswith("workload.")}}
    assert footnotes(a=nothing) == ["† No value in 1 of 2 repetitions (progress: nothing was committed)."]
    assert footnotes(a=nothing, b=unconfirmed, c={"ok": False, "error": "out of memory", "numbers": {}}) == [
        "† No value in 1 of 2 repetitions (the run has no median time until confirmation).",
        "‡ No value in 1 of 2 repetitions (out of memory).",
    ]


def led_by(table, **numbers):
    shares = {"sats.power_share": 0.6, "stations.power_share": 0.4, f"{table}.final_share.count": 9.0}
    return HEALTHY | numbers | {f"consensus.by_committee.{key}": value for key, value in shares.items()}


@pytest.mark.parametrize(
    ("second", "is_named"),
    [(led_by("sats"), True), (led_by("stations"), False), (led_by("sats", **{"consensus.view_changes": 2.0}), False)],
)
def test_a_table_is_named_if_all_repetitions_drew_its_leaders(second, is_named):
    runs = enumerate((led_by("sats"), second))
    rows = [Row(key="", variant="pbft", repetition=number, ok=True, numbers=each) for number, each in runs]
    assert analyse(rows, CONFIRMATION, ("start",)).footnotes() == []  # the user chose the leader
    found = analyse(rows, CONFIRMATION, ("leader",)).footnotes()
    assert ['Only host group "sats" led' in each for each in found] == [True] * is_named


def success_rows(outcomes):
    """Return the rows of variants whose runs have these outcomes, by their first letters."""
    kinds = {
        "h": {"outcome": "healthy", "numbers": HEALTHY | {"success_rate": 1.0}},
        "s": {"outcome": "stopped", "numbers": HEALTHY | {"success_rate": 0.0}},
        "u": paused(20),
    }
    return [
        Row(key="", variant=name, repetition=number, ok=True, **kinds[letter])
        for name, letters in outcomes.items()
        for number, letter in enumerate(letters)
    ]


def test_an_open_success_rate_leaves_the_others_comparable():
    outcomes = {"open": "hhhuuu", "good": "hhhhhh", "bad": "ssssss"}
    study = analyse(success_rows(outcomes), "success_rate", ())
    assert words_of(study) == {("bad", "good"): "lower", ("open", "good"): "unclear"}
    assert [each.name for each in study.variants if each.unranked] == ["open"]
    del outcomes["good"]
    assert not any(each.is_clear for each in words_of(analyse(success_rows(outcomes), "success_rate", ())).values())


def test_a_trend_in_success_rates_leaves_out_an_open_one():
    variants = variants_of(["fault.0.count=1,2,3"])
    outcomes = dict(zip((each.name for each in variants), ("hhhhhh", "hhhhhu", "ssssss"), strict=True))
    verdict = analyse(success_rows(outcomes), "success_rate", (), design_of(variants)).verdict
    assert "rate falls as the number of faulty replicas grows from 1 to 3: from 100 to 0 %" in verdict


def mining_rows(forks, heights=208):
    """Return the rows of variants that each have these counts of forks in their repetitions."""
    key = "consensus.fork_rate"
    return [
        Row(
            key="",
            variant=name,
            repetition=number,
            ok=True,
            mined=True,
            numbers=HEALTHY | {f"{key}.value": count / heights, f"{key}.count": count, f"{key}.of": heights},
        )
        for name, counts in forks.items()
        for number, count in enumerate(counts)
    ]


@pytest.mark.parametrize("rates", [(0.01, 0.01), (0.01, 0.02)])
def test_a_key_that_changes_only_a_predicted_loss_has_an_effect(rates):
    """A small miner has no block in a short run, so its link does not change the digest."""
    key, variants = "consensus.by_committee.mine.stale_rate.predicted", variants_of(["network.gsl_rate_mbps=1,2"])
    rows = [
        Row(key="", variant=variant.name, repetition=0, ok=True, digest="same", numbers=HEALTHY | {key: rate})
        for variant, rate in zip(variants, rates, strict=True)
    ]
    kinds = [each.kind for each in analyse(rows, key, (), design_of(variants)).caveats]
    assert ("no_effect" in kinds) == (rates[0] == rates[1])


def test_counts_that_happen_to_agree_do_not_give_an_exact_ratio():
    comparison = Comparison.of(mining_rows({"a": (6, 6), "b": (17, 17)}), "consensus.fork_rate.value", ())
    found = comparison.against("b", "a")
    assert found.low < 2.4 < found.ratio < 3.4 < found.high


@pytest.mark.parametrize(("more", "differ"), [((9, 15), False), ((9, 15) * 4, True)])
def test_equal_differences_of_counts_prove_a_lead_only_if_they_are_many(more, differ):
    rows = mining_rows({"a": [each - 2 for each in more], "b": more})
    comparison = Comparison.of(rows, "consensus.fork_rate.value", ())
    assert comparison.standings[1].ties != differ
    assert bool(comparison.find_differences(["a", "b"])) == differ


def test_a_trend_that_few_repetitions_cannot_show_asks_for_more():
    variants = variants_of(["consensus.parameters.block_interval_s=1,4,15"])
    forks = dict(zip((each.name for each in variants), ((21, 22), (7, 9), (1, 0)), strict=True))
    study = analyse(mining_rows(forks), "consensus.fork_rate.value", (), design_of(variants))
    assert [*words_of(study).values()] == ["unclear"]
    assert "too few events, so try --repeat 30" in study.describe_warnings()[0]


def test_until_ends_although_a_variant_never_has_an_event():
    rows = mining_rows({"never": (0,) * 10, "often": (30,) * 10})
    comparison = Comparison.of(rows, "consensus.fork_rate.value", ())
    assert comparison.estimates["never"].high > 0
    assert 0 < comparison.widest() == comparison.estimates["often"].half / comparison.estimates["often"].mean
    assert _describe_shortfall(comparison, 50).startswith(
        '--until 50% does not cover the values with "never", because a mean of 0'
    )
    assert _describe_shortfall(Comparison.of(mining_rows({"often": (30,) * 10}), comparison.metric.key, ()), 50) == ""


@pytest.mark.parametrize(
    ("workload", "carried", "marked"),
    [("block_bytes=500000", 12, ["mysticeti"]), ("block_bytes=500000", 2, []), ("transactions_per_s=9", 12, [])],
)
def test_a_protocol_that_fills_far_more_blocks_has_a_footnote(workload, carried, marked):
    given = {"vary": ("consensus.protocol=tendermint,mysticeti",), "settings": (f"workload.{workload}",)}
    plan = plan_study(Path("smoke"), given)
    rows = [
        Row(key="", variant=name, repetition=1, ok=True, numbers=HEALTHY | {"workload.goodput_bytes_per_s": 1e6 * load})
        for name, load in (("tendermint", 1), ("mysticeti", carried))
    ]
    notes = [each for each in plan.analyse(rows).caveats if each.kind == "loads"]
    assert [name for each in notes for name in each.variants] == marked
    assert all("carries 12 times the bytes" in each.text for each in notes)
