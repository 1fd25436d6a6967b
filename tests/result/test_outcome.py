"""What happened in a run is decided once, chooses its headline, and is derived for runs of earlier releases."""

import json
import re
from copy import replace
from io import StringIO
from pathlib import Path

import numpy as np
import pytest
from rich.console import Console

from quorbit import Result, load_scenario, simulate
from quorbit.cli import main
from quorbit.measure.stale_shares import BlockCounts, find_losers
from quorbit.measure.statistics import wilson
from quorbit.report.answer.compose import answer
from quorbit.report.page.run_page import report_page
from quorbit.report.page.time_bars import finality_bar
from quorbit.report.summary import render_summary
from quorbit.study.analysis import analyse
from quorbit.study.output.tables import as_markdown
from quorbit.study.runs.row import row_of
from tests.ideal import make_scenario


def run(protocol, duration_s, *faults, count=4, **settings):
    tables = {
        "duration_s": duration_s,
        "consensus": {"protocol": protocol, "delta_ms": 30},
        "committee": [{"on": "laboratory", "count": count}],
        "network": {"model": "fixed", "delay_ms": 20},
        "compute": {"signatures": "modelled"},
        "fault": list(faults),
    }
    return simulate(make_scenario(tables, set={key.replace("__", "."): value for key, value in settings.items()}))


def fault(kind, begin_s, *replicas, **more):
    return {"kind": kind, "target": [f"replica/{each}" for each in replicas], "window_s": [begin_s], **more}


def printed(result):
    text = StringIO()
    Console(file=text, width=300).print(render_summary(result), render_summary(result, verbose=True))
    return text.getvalue()


def stopped():
    return run("pbft", 1.5, fault("crash", 0.3, 2, 3), workload__transactions_per_s=200, consensus__delta_ms=500)


def unsafe():
    return run("pbft", 1.5, fault("partition", 0, 0, 1), consensus__quorum=2, expect__safety=False)


def uneven():
    """Nothing that the last miner mines reaches the others."""
    tables = [{"on": "laboratory", "count": 3}, {"on": "laboratory", "count": 1}]
    mining = {"consensus__parameters__block_interval_s": 1, "committee": tables}
    return run("longest_chain", 60, fault("one_way_partition", 0, 3), **mining)


def split(**more):
    return run("longest_chain", 60, fault("partition", 10, 2, 3, **more), consensus__parameters__block_interval_s=1)


def test_a_split_is_told_with_its_time_and_is_no_success():
    result = split()
    assert answer(result).headline.startswith("The chain split after 10 s: a partition separates 2 of 4 replicas")
    row = row_of(result, "", "a", 1)
    assert (result.ok, row.numbers["success_rate"]) == (True, 0)
    assert analyse([row], "network.bytes", ()).verdict.startswith("The chain split after 10 s")
    assert split(window_s=[10, 20]).outcome.kind == "healthy"


def test_a_run_that_ends_during_timeouts_is_undecided_and_leaves_the_success_rate_open():
    def crashed(duration_s):
        return run("pbft", duration_s, fault("crash", 0.2, 0, 1), count=7)

    short = crashed(0.8)
    assert answer(short).headline.startswith("This run is too short to tell whether the chain goes on")
    results = [short, crashed(short.outcome.needed_s), stopped(), short]
    assert [each.outcome.kind for each in results] == ["undecided", "healthy", "stopped", "undecided"]
    study = analyse([row_of(each, "", "a", number) for number, each in enumerate(results)], "success_rate", ())
    assert short.outcome.remedy in study.answer
    assert "Undecided in 2 of 4 runs, so 25 to 75 % of them succeed" in as_markdown(study)
    rows = [row_of(each, "", name, number) for name in "ab" for number, each in enumerate(results)]
    assert "no clear difference" in analyse(rows, "success_rate", ()).verdict
    mostly_open = [results[1]] * 4 + [short] * 36
    study = analyse([row_of(each, "", "a", number) for number, each in enumerate(mostly_open)], "success_rate", ())
    assert (study.variants[0].start, study.variants[0].end) == pytest.approx((0.0396, 1), abs=1e-4)  # Wilson, 4 of 40


def test_a_chain_that_is_silent_long_after_its_timeouts_has_stopped():
    def outcome(duration_s):
        return run("pbft", duration_s, fault("slow", 0.2, 0, 1, delay_ms=60_000)).outcome

    assert outcome(outcome(0.8).needed_s).kind == "stopped"


def test_a_run_of_format_7_keeps_its_outcome_and_gets_the_kinds_of_its_checks(tmp_path):
    (result := split()).write(tmp_path)
    stored = json.loads((tmp_path / "result.json").read_text())
    stored["safety"]["checks"] = [each for each in stored["safety"]["checks"] if each.pop("kind") != "advisory"]
    stored |= {"schema": "quorbit/result/7", "outcome": {"kind": "healthy"}}
    (tmp_path / "result.json").write_text(json.dumps(stored))
    old = Result.read(tmp_path)
    assert (old.outcome.kind, list(old.safety.checks)) == ("healthy", result.safety.checks[:-1])


def test_a_stop_is_told_first_and_once_and_not_as_overload():
    result = stopped()
    assert answer(result).headline.startswith("The chain stopped after 0.3 s: 2 of 4 votes are left, and it needs 3.")
    assert answer(result).details[0].startswith("Remedy: ")
    assert (result.ok, result.warnings, result.workload.stable) == (True, [], False)
    assert not [word for word in ("overloaded", "UNSTABLE", "lower bound.") if word in printed(result)]
    assert "checks passed, but none of them demands progress to the end" in printed(result)


def test_silent_replicas_have_no_votes_and_a_late_crash_is_not_the_cause_of_a_stop():
    assert run("pbft", 1, fault("byzantine", 0, 2, 3, behaviour="silent")).outcome.detail.startswith("2 of 4 votes")
    late = run("pbft", 3, fault("partition", 0.3, 2, 3), fault("crash", 2.5, 0, 1))
    assert late.outcome.detail == "a partition leaves 2 and 2 of 4 votes on its two sides, and it needs 3"


def test_a_partition_is_the_cause_of_a_stop_only_if_no_side_has_a_quorum():
    assert run("pbft", 1, fault("partition", 0.3, 3)).outcome.kind == "healthy"
    crashed = run("pbft", 1, fault("partition", 0.3, 3), fault("crash", 0.3, 2))
    assert crashed.outcome.detail.startswith("a partition leaves 1 and 2 of 4 votes")


@pytest.mark.parametrize("protocol", ["hotstuff", "jolteon", "hotstuff2", "monadbft", "streamlet"])
def test_too_few_leaders_in_a_row_are_named_only_where_they_stop_the_chain(protocol):
    result = run(protocol, 2, fault("crash", 0, 3))
    assert (result.outcome.kind == "stopped") == (protocol == "hotstuff")
    if protocol == "hotstuff":
        assert answer(result).text.startswith(
            "The chain never started: the protocol needs 4 live leaders in a row, and the rotation has at most 3.\n"
            '- Remedy: set consensus.leaders = "recent_voters".'
        )
        assert run(protocol, 3, fault("crash", 0, 3), consensus__leaders="recent_voters").consensus.committed_blocks


@pytest.mark.parametrize("crash_s", [0, 1.6])
def test_too_few_leaders_in_a_row_are_named_in_a_later_epoch(tmp_path, crash_s):
    file = tmp_path / "committees.csv"
    file.write_text("lab/0,lab/1,lab/2,lab/3\n" + "lab/4,lab/5,lab/6,lab/7\n" * 9)
    epochs = {"length_s": 1, "lead_s": 0.3, "count": 4, "select": "file", "file": str(file)}
    crash = {"kind": "crash", "target": "lab/7", "window_s": [crash_s]}
    outcome = run("hotstuff", 5, crash, count=8, consensus__epochs=epochs).outcome
    assert outcome.kind == "stopped"
    assert outcome.detail == "the protocol needs 4 live leaders in a row, and the rotation has at most 3"
    advised = run("hotstuff", 5, crash, count=8, consensus__epochs=epochs, consensus__leaders="recent_voters")
    assert advised.epochs.handovers > 1


@pytest.mark.validate
def test_a_shell_without_lasers_is_named_and_the_remedy_works():
    tables = {"constellation": "oneweb", "duration_s": 1, "ground_stations": ["London", "New York", "Tokyo", "Paris"]}
    tables |= {"committee": [{"on": "ground"}], "consensus": {"protocol": "pbft"}}
    result = simulate(make_scenario(tables))
    assert "the shell has no inter-satellite links" in result.outcome.detail
    assert "network.hybrid = true" in result.outcome.remedy
    assert "store_and_forward" not in " ".join(result.warnings)
    assert simulate(make_scenario(tables, set={"network.hybrid": True})).outcome.kind == "healthy"


@pytest.mark.parametrize("protocol", ["pbft", "longest_chain"])
def test_a_shell_without_lasers_is_named_once_whether_or_not_it_is_the_cause_of_a_stop(protocol, tmp_path, capsys):
    settings = ["shell.0.isl=none", "duration_s=1", f"consensus.protocol={protocol}"]
    main(["run", "smoke", "--out", str(tmp_path), "--set", *settings])
    assert " ".join(" ".join(capsys.readouterr()).split()).count("has no inter-satellite links") == 1


def test_an_unsafe_run_says_who_disagrees_from_when_even_if_that_was_expected():
    result = unsafe()
    first, second = result.outcome.replicas
    assert (result.ok, result.outcome.kind, (first < 2) != (second < 2)) == (True, "unsafe", True)
    assert answer(result).headline.startswith(f"Agreement failed after {result.outcome.at_s:.3f} s: ")
    assert analyse([row_of(result, "", "a", 1)], "network.bytes", ()).verdict.startswith("Safety failed after")


def test_uneven_losses_say_who_bears_them_and_each_table_has_metrics():
    result = uneven()
    ground, alone = result.consensus.by_committee.values()
    assert (result.outcome.kind, result.outcome.replicas) == ("uneven", [3])
    assert f"lost {alone.stale_rate.count} of its {alone.stale_rate.of} blocks" in answer(result).headline
    assert ground.stale_rate.count + alone.stale_rate.count == result.consensus.stale_blocks
    assert (ground.final_share.value, alone.final_share.value, alone.power_share) == (1, 0, 0.25)
    study = analyse([row_of(result, "", "a", 1)], "consensus.by_committee.1.stale_rate.value", ())
    assert study.verdict.startswith("Some replicas lost far more blocks")
    # A run knows which blocks were lost with one branch. A study learns that only from several repetitions.
    independent, _ = wilson(alone.stale_rate.count, alone.stale_rate.of)
    assert alone.stale_rate.low < independent == pytest.approx(study.variants[0].start)
    assert all(
        "at a block interval of 1 s" in text for text in (study.verdict, as_markdown(study), answer(result).text)
    )
    assert all("block interval" in line for line in printed(result).splitlines() if "Fork rate" in line)


@pytest.mark.validate
def test_uneven_losses_are_not_in_the_colour_of_success():
    page = re.sub("</?a\\b[^>]*>", "", report_page(uneven(), Path("runs/one")))
    assert '<h1 class="uneven">Blocks went stale <strong>unevenly</strong>' in page


@pytest.mark.parametrize(
    ("cut_off", "opening"), [([2, 3], "The chain stalled for 1."), ([3], "Blocks went stale unevenly")]
)
def test_a_long_pause_of_finality_comes_before_uneven_losses(cut_off, opening):
    result = run("pbft", 3, fault("partition", 0, *cut_off, window_s=[0.5, 1.5]))
    text = answer(replace(result, outcome=replace(result.outcome, kind="uneven", detail="some lost"))).text
    assert text.startswith(opening)
    assert "Blocks went stale unevenly: some lost.\n- Median finality is" in text
    assert not ("stalled" in text and "longest pause" in text), "the pause is told once"


def test_a_study_that_expects_no_progress_says_so_and_gives_its_result():
    rows = [row_of(run("pbft", 0.05, expect__progress=False), "", "a", 1)]
    study = analyse(rows, "propagation.t100_ms.p50", ())
    assert study.sentences[-1].startswith("Median propagation to 100 % is 20")
    assert study.sentences[0] == "No block became final in the run, as the scenario expects."
    assert analyse(rows, "consensus.finality_ms.p50", ()).verdict.startswith("No block became final in the run")


def test_equal_miners_do_not_seem_uneven_and_a_table_of_small_ones_can():
    rng, honest, tables = np.random.default_rng(1), np.ones(20, dtype=bool), [0] * 10 + [1] * 10

    def losers(blocks, rates):
        mined = rng.poisson(blocks, 20)
        stale = rng.binomial(mined, np.repeat(rates, 10))
        is_stale = np.concatenate([np.arange(own) < lost for own, lost in zip(mined, stale, strict=True)])
        counts = BlockCounts(20, np.repeat(np.arange(20), mined), is_stale, np.arange(mined.sum()))
        return np.flatnonzero(find_losers(counts, honest, tables)).tolist()

    assert sum(bool(losers(blocks, [rate] * 2)) for blocks in (2, 50) for rate in (0.02, 0.3) for _ in range(100)) <= 1
    assert losers(5, [0.01, 0.7]) == list(range(10, 20))


def test_an_attackers_revenue_is_the_answer_and_a_metric():
    selfish = fault("byzantine", 0, 0, behaviour="selfish_mining")
    result = run("longest_chain", 100, selfish, count=3, consensus__parameters__block_interval_s=1)
    revenue = result.consensus.byzantine_revenue[0].revenue.value
    assert answer(result).headline.startswith(f"The attacker mined {100 * revenue:.0f} % of the final blocks (")
    assert answer(result).headline.endswith("), with 33.3 % of the power.")
    study = analyse([row_of(result, "", "a", 1)], "consensus.byzantine_revenue_total.value", ())
    assert study.variants[0].mean == pytest.approx(revenue)


@pytest.mark.parametrize(
    ("make", "warnings"),
    [
        (stopped, ["too many replicas crash permanently: only 2 of 4 votes are left, fewer than the quorum of 3, and"]),
        (
            lambda: run("pbft", 2, fault("partition", 0.3, 2, 3, window_s=[0.3, 2])),
            ["nothing new was committed after 0.3 s, in the last"],
        ),
        (unsafe, []),
        (uneven, []),
        (lambda: run("pbft", 0.3), []),
    ],
)
def test_a_run_of_format_6_gets_the_same_outcome(make, warnings, tmp_path):
    (result := make()).write(tmp_path)
    stored = json.loads((tmp_path / "result.json").read_text())
    del stored["outcome"], stored["consensus"]["by_committee"]
    stored["consensus"].pop("mining_interval_ms", None)
    (tmp_path / "result.json").write_text(json.dumps(stored | {"schema": "quorbit/result/6", "warnings": warnings}))
    old = Result.read(tmp_path)
    assert old.outcome.to_dict() == replace(result.outcome, remedy="", needed_blocks=None).to_dict()
    assert old.consensus.mining_interval_ms == result.consensus.mining_interval_ms


@pytest.mark.parametrize(
    ("protocol", "settings", "named"),
    [
        ("streamlet", {"consensus__delta_ms": 200}, "consensus.delta_ms = 200"),
        (
            "hotstuff",
            {"consensus__parameters__block_interval_ms": 200},
            "3 more blocks, paced by block_interval_ms = 200",
        ),
        ("mysticeti", {"consensus__parameters__round_interval_ms": 200}, "round_interval_ms = 200"),
        ("hotstuff", {"consensus__parameters__block_interval_ms": 15}, None),
        ("pbft", {"consensus__parameters__block_interval_ms": 200}, None),
    ],
)
def test_timers_that_make_most_of_the_finality_are_named_and_are_no_lower_bound(protocol, settings, named):
    result = run(protocol, 2, **{"consensus__delta_ms": 200} | settings)
    text, study = answer(result).text, analyse([row_of(result, "", "a", 1)], "consensus.finality_ms.p50", ())
    assert ("Timers, not the network" in text) == ("Timers, not the network" in study.verdict) == bool(named)
    assert not named or (named in text and "which is its lower bound" not in text)


def test_timeouts_and_the_wait_for_a_paced_block_are_timers_too():
    assert "a view's timeout" in run("hotstuff", 3, fault("crash", 0, 2), count=5).timers.cause
    paced = {"consensus__parameters__block_interval_ms": 400, "client": [{"at": "lab/0", "transactions_per_s": 50}]}
    assert (
        "most of a client's wait: a block comes every 400 ms"
        in answer(run("pbft", 3, consensus__delta_ms=500, **paced)).text
    )


def test_the_page_does_not_count_a_timer_as_propagation_delay():
    parts = finality_bar(run("streamlet", 2, consensus__delta_ms=200))
    assert {each["called"]: round(each["ms"]) for each in parts if each["ms"] > 1} == {
        "route delays": 40,
        "timers": 400,
    }
    assert not any("lower bound" in each["meaning"] for each in parts)


def test_a_timeout_after_a_block_is_final_is_no_part_of_its_time():
    result = run("pbft", 3, consensus__timeout_ms=240, consensus__parameters__block_interval_ms=600)
    assert result.consensus.view_changes > 0
    assert (round(result.consensus.finality_ms.p50, -1), result.timers) == (60, None)


def test_a_protocol_that_cannot_fork_has_no_fork_rate_with_an_interval():
    study = analyse([row_of(run("pbft", 0.3), "", "a", 1)], "consensus.fork_rate.value", ())
    assert "| a | 0 |" in as_markdown(study)


@pytest.mark.validate
def test_cold_connections_are_reported_where_blocks_differ_in_size():
    def kinds(warm):
        settings = ["duration_s=4", "network.transport.kind=tcp", f"network.transport.warm={warm}"]
        return [each.kind for each in simulate(load_scenario("clients_hotstuff", settings)).caveats]

    assert (kinds("false"), kinds("true")) == (["cold_connections"], [])


@pytest.mark.validate
def test_a_partition_is_no_split_while_one_side_has_mined_nothing():
    settings = {"consensus__parameters__block_interval_s": 1, "committee__0__weight": [1, 1, 1, 1e-6]}
    result = run("longest_chain", 30, fault("partition", 10, 3), **settings)
    assert set(result.blocks["proposer"].to_pylist()) == {0, 1, 2}
    assert result.outcome.kind != "split"
