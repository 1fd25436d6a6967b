"""A study's table has one footnote for each thing that a reader must know, and no more."""

from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path

import msgspec
import pytest

from quorbit import make_scenario
from quorbit.commands.study_runner import _describe_shortfall, print_comparison
from quorbit.diagnosis.caveats import NO_TRANSPORT
from quorbit.diagnosis.compared_times import FINALITY, PROPAGATION_TO_90, CrossCheck, Rerun, ScaledLoss, ScaledTime
from quorbit.scenario.mistakes import key_text
from quorbit.study.analysis import analyse
from quorbit.study.design.scenario_diff import differing_values
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.plan import plan_study
from quorbit.study.runs.checked_runs import _for_all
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


@pytest.mark.parametrize(("fast_ms", "forks", "changes"), [(919, 12, False), (2290, 12, True), (2290, 2, True)])
def test_the_lead_in_forks_changes_only_if_that_in_propagation_does(fast_ms, forks, changes):
    """TCP slows fast lasers by the larger factor. Their few forks, times that factor, would put them behind."""
    rows, checks = mining_rows({"fast": [forks] * 3, "slow": [41] * 3}, heights=1000), {}
    for name, before_ms, after_ms in (("fast", 152, fast_ms), ("slow", 848, 1145)):
        block = ScaledTime(metric=PROPAGATION_TO_90, ratio=after_ms / before_ms, estimate_ms=after_ms)
        checks[name] = CrossCheck(full=Rerun(name="queues", settings=["network.model=links"], blocks=6, block=block))
    verdict = analyse(rows, "consensus.fork_rate.value", (), checks=checks).verdict
    assert ("may be faster" in verdict) == changes
    assert ('"slow" may be faster than "fast" if the network has queues: a factor of 2 ' in verdict) == changes


@pytest.mark.parametrize(
    ("first_ms", "clause"),
    [(112, ""), (150, '"b" may be faster than "a" if the network has queues: a factor of 1.4 ')],
)
def test_a_new_leader_must_lead_in_the_reruns_themselves(first_ms, clause):
    """The model doubles a's first repetition. If that was a fast one, twice a's mean overstates what was seen."""
    key, checks = "consensus.finality_ms.p50", {}
    times_ms = {"a": (first_ms, 200), "b": (220, 210)}
    rows = [
        Row(key="", variant=name, repetition=number, ok=True, numbers=HEALTHY | {key: time_ms})
        for name, each in times_ms.items()
        for number, time_ms in enumerate(each)
    ]
    for name, ratio in (("a", 2), ("b", 1)):
        block = ScaledTime(metric=FINALITY, ratio=ratio, estimate_ms=ratio * times_ms[name][0])
        checks[name] = CrossCheck(full=Rerun(name="queues", settings=["network.model=links"], blocks=6, block=block))
    found = analyse(rows, key, (), checks=checks).verdict
    assert clause in found if clause else "may be faster" not in found


def success_rows(outcomes, caveats=()):
    """Return the rows of variants whose runs have these outcomes, by their first letters."""
    kinds = {
        "h": {"outcome": "healthy", "numbers": HEALTHY | {"success_rate": 1.0}},
        "s": {"outcome": "stopped", "numbers": HEALTHY | {"success_rate": 0.0}, "caveats": caveats},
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


def test_a_slower_network_is_no_doubt_about_a_stop():
    rows = success_rows({"good": "hhhhhh", "bad": "ssssss"}, [NO_TRANSPORT])
    assert analyse(rows, "success_rate", ()).footnotes() == []
    assert any("no transport" in each for each in analyse(rows, "network.bytes", ()).footnotes())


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


def test_a_footnote_says_so_if_only_the_clients_wait_longer():
    block, client = (ScaledTime(metric=PROPAGATION_TO_90, ratio=ratio, estimate_ms=100) for ratio in (1, 1.5))
    rerun = Rerun(name="queues", settings=["network.model=links"], blocks=6, block=block, client=client)
    study = analyse(mining_rows({"a": (3, 4)}), "consensus.fork_rate.value", (), checks={"a": CrossCheck(full=rerun)})
    assert "the clients' waits, but not the blocks' times, are 1.5 times as high" in study.footnotes()[0]


def test_a_footnote_names_the_mean_if_only_that_moves_and_names_unchecked_variants():
    block = ScaledTime(metric=PROPAGATION_TO_90, ratio=0.9, estimate_ms=100)
    rerun = Rerun(name="queues", settings=["network.model=links"], blocks=6, block=block, mean_delay_ratio=0.33)
    checks = {"a": CrossCheck(full=rerun), "b": CrossCheck(skipped="too long")}
    study = analyse(mining_rows({"a": (3, 4), "b": (30, 31)}), "consensus.fork_rate.value", (), checks=checks)
    assert study.footnotes()[0].startswith(
        "† In a few blocks of one repetition with queues, mean delays, which forks depend on, are 0.33 times as high;"
        ' not fully checked with "b";'
    )


@pytest.mark.parametrize(
    ("time_ratio", "losses", "changes"),
    [
        (1, [("mine", 2.4, 0.02), ("pools", 1, 0.001)], 'the losses of "mine" are 2.4 times as high'),
        (3, [("mine", 1, 0.02)], "latencies are 3 times as high"),
        (3, [("mine", 3, 0.18)], 'latencies are 3 times as high, and the losses of "mine" exceed 10 %'),
        (1, [("a", 3, 0.18), ("b", 2, 0.02)], 'the losses of "a" and "b" are 2 times as high, or exceed 10 %'),
        (
            1,
            [(name, ratio, 0.02) for ratio, name in enumerate("abcd", 2)],
            'the losses of "a", "b", "c" and 1 other host group are 2 to 5 times as high',
        ),
    ],
)
def test_a_footnote_names_a_loss_that_no_delay_of_the_chain_shows(time_ratio, losses, changes):
    block = ScaledTime(metric=PROPAGATION_TO_90, ratio=time_ratio, estimate_ms=100)
    found = [ScaledLoss(table=table, ratio=ratio, estimate=estimate) for table, ratio, estimate in losses]
    rerun = Rerun(name="queues", settings=["network.model=links"], blocks=6, block=block, losses=found)
    study = analyse(mining_rows({"a": (3, 4)}), "consensus.fork_rate.value", (), checks={"a": CrossCheck(full=rerun)})
    assert study.footnotes()[0].startswith(f"† In a few blocks of one repetition with queues, {changes};")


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


@pytest.mark.parametrize(("ratio", "leads"), [(1.9, False), (2.1, True), (0.4, True)])
def test_a_large_measured_factor_follows_the_result_and_precedes_advice_on_repetitions(ratio, leads):
    rows = mining_rows({"a": (3, 9), "b": (8, 5)})
    block = ScaledTime(metric=PROPAGATION_TO_90, ratio=ratio, estimate_ms=100)
    check = CrossCheck(full=Rerun(name="queues", settings=["network.model=full"], blocks=6, block=block))
    study = analyse(rows, "consensus.fork_rate.value", (), checks={"a": check, "b": check})
    (footnote,) = (each for each in study.footnotes() if "with queues" in each)
    assert study.footnotes(unmarked=False) == [footnote]
    assert ["may be far off" in each for each in study.sentences[1:]] == [True] * leads
    with redirect_stdout(both := StringIO()), redirect_stderr(both):
        print_comparison(study, "table")
    printed = " ".join(both.getvalue().split())
    assert printed.index("with queues") < printed.index("warning: 2 repetitions leave")


def test_a_footnote_gives_no_option_that_would_erase_a_varied_key():
    variants = variants_of(["network.transport.kind=none,tcp"])
    block = ScaledTime(metric=PROPAGATION_TO_90, ratio=3, estimate_ms=100)
    rerun = Rerun(name="TCP", settings=["network.model=full", "network.transport.kind=tcp"], blocks=6, block=block)
    rows, checks = mining_rows({each.name: (3, 4) for each in variants}), {variants[0].name: CrossCheck(full=rerun)}
    study = analyse(rows, "consensus.fork_rate.value", (), design_of(variants), checks=checks)
    assert study.footnotes()[0].endswith(
        "no option suits all variants, because the study varies network.transport.kind."
    )


def test_until_ends_although_a_variant_never_has_an_event():
    rows = mining_rows({"never": (0,) * 10, "often": (30,) * 10})
    comparison = Comparison.of(rows, "consensus.fork_rate.value", ())
    assert comparison.estimates["never"].high > 0
    assert 0 < comparison.widest() == comparison.estimates["often"].half / comparison.estimates["often"].mean
    assert _describe_shortfall(comparison, 50).startswith(
        '--until 50% does not cover the values with "never", because a mean of 0'
    )
    assert _describe_shortfall(Comparison.of(mining_rows({"often": (30,) * 10}), comparison.metric.key, ()), 50) == ""


def test_a_check_does_not_clear_a_run_that_stopped():
    block = ScaledTime(metric=FINALITY, ratio=1, estimate_ms=100)
    checks = {"a": CrossCheck(full=Rerun(name="queues", settings=[], blocks=6, block=block))}
    for outcomes, kept in (("hh", False), ("hs", True)):
        rows = [msgspec.structs.replace(row, caveats=[NO_TRANSPORT]) for row in success_rows({"a": outcomes})]
        assert bool(analyse(rows, "network.bytes", (), checks=checks).describe_caveats()) == kept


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


@pytest.mark.parametrize(
    ("change", "key"),
    [({"consensus": {"delta_ms": 150}}, "consensus.delta_ms"), ({"network": {"model": "links"}}, "network.model")],
)
def test_variants_that_differ_in_an_advised_key_keep_their_factor_and_get_no_option(change, key):
    """The variants have only names, as those of files."""
    tables = {"constellation": "iridium", "committee": [{"on": "orbit", "count": 4}]}
    varied = {key_text(path) for path in differing_values([make_scenario(tables), make_scenario(tables | change)])}
    block = ScaledTime(metric=PROPAGATION_TO_90, ratio=5, estimate_ms=100)
    rerun = Rerun(name="TCP", settings=["network.model=full", "consensus.delta_ms=800"], blocks=6, block=block)
    check = _for_all(CrossCheck(full=rerun), varied)
    study = analyse(mining_rows({"a": (3, 4), "b": (3, 4)}), "consensus.fork_rate.value", (), checks={"a": check})
    assert (
        f'5 times as high (with "a"); no option suits all variants, because the study varies {key}.'
        in study.footnotes()[0]
    )


def test_a_gain_from_a_longer_delta_is_not_put_down_to_the_network():
    block = ScaledTime(metric=PROPAGATION_TO_90, ratio=0.5, estimate_ms=100)
    rerun = Rerun(name="TCP", settings=["network.model=full", "consensus.delta_ms=240"], blocks=6, block=block)
    check = _for_all(CrossCheck(full=rerun), {"consensus.delta_ms"})
    assert check.full is None
    assert "longer Δ" in check.skipped
