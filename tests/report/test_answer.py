"""The answer of a run in a sentence, and the parts of its finality."""

import math
import re
from copy import replace
from io import StringIO
from itertools import pairwise
from pathlib import Path

import numpy as np
import pytest
from rich.console import Console

from quorbit import load_scenario, simulate
from quorbit.checks.invariants import Violation
from quorbit.diagnosis.limit_search import LimitSearch
from quorbit.report.answer.compose import answer, other_violations
from quorbit.report.answer.stall_sentences import has_stalled
from quorbit.report.number_format import counted_in, time_text
from quorbit.report.page.run_page import report_page
from quorbit.report.page.time_parts import split_finality
from quorbit.report.run_tables import fork_rows
from quorbit.report.summary import render_summary
from quorbit.result.model import LatenessPercentiles
from quorbit.virtual.reruns.cross_check import with_cross_check
from tests.few_satellites import HOUR_MS, five_satellites
from tests.ideal import make_scenario
from tests.laboratory import constant, run_matrix
from tests.report.finality import gain_without, shown_parts
from tests.shipped_runs import demo


@pytest.mark.validate
def test_the_headline_has_the_median_and_its_bound() -> None:
    result = demo()
    found = answer(result)
    assert found.first.figure == f"{result.consensus.finality_ms.p50:.0f} ms"
    assert found.first.after == f", 4 % above its lower bound of {result.bound.median_ms:.0f} ms."


def test_a_run_that_reaches_its_bound_says_so() -> None:
    assert (
        answer(run_matrix("pbft", constant(4, 10), 1.0)).text == "Median finality is 30 ms, which is its lower bound."
    )


def test_the_headline_has_the_mean_if_the_median_hides_far_leaders():
    near, far = ({"on": "terrestrial", "cities": each} for each in ({"Frankfurt": 6}, {"Sydney": 1}))
    tables = {"consensus": {"protocol": "tendermint"}, "committee": [near, far], "duration_blocks": 14}
    result = simulate(make_scenario(tables))
    finality_ms = result.consensus.finality_ms
    assert finality_ms.mean > 2 * finality_ms.p50
    assert f"is {time_text(finality_ms.p50)} (mean {time_text(finality_ms.mean)})" in answer(result).text


SLOW = {"verify_us": 30_000, "sign_us": 10_000}


def answer_with(*committee, **tables):
    scenario = {
        "duration_blocks": 10,
        "consensus": {"protocol": "pbft"},
        "committee": [{"on": "laboratory", **each} for each in committee],
        "network": {"model": "fixed", "delay_ms": 30},
        "compute": {"signatures": "modelled"},
    }
    result = simulate(make_scenario(scenario | tables))
    return result, [line for line in answer(result).details if "busy" in line]


def test_a_slow_leader_shows_in_the_pace_although_finality_is_near_its_bound():
    result, (line,) = answer_with({"count": 1, "compute": SLOW}, {"count": 6})
    interval_ms = result.consensus.block_interval_ms.mean
    assert interval_ms > 2 * result.consensus.finality_ms.p50
    assert re.fullmatch(
        rf"The processor of replica 0 is (9.*|100) % busy, and a block comes every {interval_ms:.0f} ms.*", line
    )


def test_processors_are_named_together_if_most_are_full_and_not_at_all_if_none_is():
    assert answer_with({"count": 7})[1] == []
    _, (line,) = answer_with({"count": 4, "compute": SLOW}, network={"model": "fixed", "delay_ms": 1})
    assert line.startswith("The median replica's processor is ")


def test_a_full_processor_is_not_repeated_beside_the_limit_that_it_is():
    result, _ = answer_with({"count": 1, "compute": SLOW}, {"count": 6})
    limit = LimitSearch(metric="consensus.finality_ms.p50", names=["processors"], estimate_ms=90.0)
    assert "busy" not in answer(replace(result, limit=limit)).text


def test_the_heading_has_the_number_of_replicas_and_wrapped_lines_are_indented() -> None:
    down = {"kind": "crash", "target": "replica/3", "window_s": [0]}
    text = StringIO()
    Console(file=text, width=50).print(render_summary(run_matrix("pbft", constant(4, 10), 1.0, fault=[down])))
    lines = [each.rstrip() for each in text.getvalue().splitlines()]
    assert lines[0] == "pbft, 4 replicas, 1 s, seed 1"
    at = lines.index("- The crashed replica 3 never led: replica 0 was")
    assert lines[at + 1] == "  the leader throughout."


@pytest.mark.validate
def test_the_page_has_the_lines_of_the_terminal() -> None:
    down = {"kind": "crash", "target": ["replica/1", "replica/2"], "window_s": [0.5, 1.5]}
    result = run_matrix("pbft", constant(4, 10), 3.0, fault=[down], consensus={"delta_ms": 20})
    page = report_page(result, Path("runs/one")).replace("\xa0", " ")
    items = re.findall(r"<li>(.*?)</li>", page[: page.index("</header>")])
    assert tuple(re.sub("<.*?>", "", each) for each in items) == answer(result).details != ()


@pytest.mark.validate
def test_the_page_blames_lost_messages_and_not_timeouts_that_never_fired() -> None:
    settings = {"consensus.protocol": "jolteon", "network.loss": 0.05, "committee.0.count": 7, "duration_s": 8}
    result = simulate(load_scenario("smoke", ["network.model=latency"], set=settings))
    page = report_page(result, Path("runs/one"))
    assert result.consensus.view_changes == 0
    assert "lost messages</dt>" in page
    assert "timeouts</dt>" not in page


@pytest.mark.validate
def test_a_replica_alone_has_no_bound_to_speak_of() -> None:
    compute = {"signatures": "modelled", "sign_us": 1000}
    assert "bound" not in answer(run_matrix("pbft", constant(1, 10), 0.1, compute=compute)).text


def test_nothing_is_the_least_if_blocks_were_faster_than_possible() -> None:
    result = run_matrix("pbft", constant(4, 10), 1.0)
    for bound_ms, told in ((50.0, ", below its lower bound of 50 ms"), (29.0, "; some blocks were faster")):
        wrong = replace(result, bound=replace(result.bound, ok=False, finality_ms=bound_ms))
        assert told in answer(wrong).text
        assert answer(wrong).headline.endswith(": this cannot be right.")
        assert not split_finality(wrong)


def test_what_broke_comes_first() -> None:
    result = run_matrix("pbft", constant(4, 10), 0.1)
    first = Violation(check="agreement", sentence="two blocks", at_s=0.12, replicas=[0, 1], blocks=[])
    safety = replace(result.safety, first_violation=first, violations=["agreement: two blocks", *2 * ["validity: odd"]])
    outcome = replace(result.outcome, kind="unsafe", detail=first.sentence)
    broken = replace(result, safety=safety, outcome=outcome)
    assert answer(broken).text == "Agreement failed after 0.120 s: two blocks."
    assert other_violations(broken) == ["validity: odd"]


def test_clients_ask_for_their_transactions() -> None:
    result = simulate(load_scenario("clients_hotstuff", ["duration_s=2", "network.model=latency"]))
    latency, finality = result.consensus.transaction_latency_ms, result.consensus.finality_ms
    assert latency is not None
    assert finality is not None
    found = answer(result)
    assert found.headline.startswith(f"Median transaction latency is {latency.p50:.0f} ms, from a client's sending")
    assert f"\n- Median finality is {finality.p50:.0f} ms from a block's proposal, 2 % above its lower " in found.text


def test_a_stall_is_the_headline_and_has_its_cause() -> None:
    down = {"kind": "crash", "target": ["replica/1", "replica/2"], "window_s": [0.5, 1.5]}
    result = run_matrix("hotstuff", constant(4, 10), 3.0, fault=[down], consensus={"delta_ms": 20})
    first_ns: dict[int, int] = {}
    for row, at_ns in zip(*(result.arrivals[name].to_pylist() for name in ("row", "committed_ns")), strict=True):
        if at_ns is not None:
            first_ns[row] = min(at_ns, first_ns.get(row, at_ns))
    pause_s, began_s = max(((end - start) / 1e9, start / 1e9) for start, end in pairwise(sorted(first_ns.values())))
    assert pause_s > 1
    cause = "2 of 4 replicas were down, which left no quorum for 1 s"
    assert answer(result).headline == f"The chain stalled for {pause_s:.3g} s, from {began_s:.2g} s on: {cause}."
    assert answer(result).details[0].startswith("Median finality is 70 ms")


def test_stalls_that_recur_are_counted() -> None:
    """Each turn of the crashed replica costs two timeouts, and no quorum is lost."""
    down = {"kind": "crash", "target": "replica/2", "window_s": [0]}
    found = answer(run_matrix("jolteon", constant(10, 10), 2.0, fault=[down], consensus={"delta_ms": 20}))
    assert re.fullmatch(r"The chain stalled for 1\.\d+ s of the run's 2 s, in 4 long pauses .*", found.headline)
    assert re.fullmatch(r"The longest stall .* on: replica 2 was down, and 2 views timed out\.", found.details[0])


def crash(targets, *window_s, **more):
    return {"kind": "crash", "target": [f"replica/{each}" for each in targets], "window_s": list(window_s), **more}


@pytest.mark.parametrize(("faults", "stalls"), [([], False), ([crash([3], 0)], False), ([crash([2, 3], 2, 6)], True)])
def test_a_quiet_chain_has_stalled_only_if_transactions_waited(faults, stalls):
    tables = {"consensus": {"delta_ms": 100, "parameters": {"propose_empty": False}}, "fault": faults}
    result = run_matrix("pbft", constant(4, 10), 10.0, workload={"transactions_per_s": 5}, **tables)
    assert result.consensus.longest_pause_ms > 10 * result.consensus.finality_ms.p50
    assert answer(result).headline.startswith("The chain stalled" if stalls else "Median transaction latency is ")


@pytest.mark.parametrize(
    ("faults", "cause"),
    [
        ([crash([2, 3], 0.2, 0.7, every_s=1.5)], "2 of 4 replicas were down, which left no quorum for 0.5 s."),
        (
            [
                crash([2, 3], 0.2, 0.4),
                {"kind": "partition", "target": ["replica/0", "replica/2"], "window_s": [0.3, 2]},
            ],
            "2 of 4 replicas were down, which left no quorum for 0.2 s, a partition cut off replicas 0 and 2,"
            " and 1 view timed out.",
        ),
        (
            [crash([1], 0.2, 1), {"kind": "duplicate", "target": "all", "rate": 0.5}],
            "replica 1 was down, and 2 views timed out.",
        ),
        (
            [crash([0, 1], 0.2, 0.6), crash([2, 3], 0.6, 1)],
            "2 of 4 replicas were down, which left no quorum for 0.8 s.",
        ),
        (
            [crash([0, 1], 0.2, 1), crash([2], 0.5, 0.6)],
            "up to 3 of 4 replicas were down, which left no quorum for 0.8 s.",
        ),
    ],
    ids=["repeated", "then a partition", "beside duplicates", "in turn", "briefly more"],
)
def test_a_stall_has_the_causes_of_its_own_time(faults, cause):
    result = run_matrix("jolteon", constant(4, 10), 2.9, fault=faults, consensus={"delta_ms": 20})
    assert f" on: {cause}\n" in answer(result).text


@pytest.mark.parametrize(
    ("fault", "told"),
    [
        (crash(range(4), 2, 8), r"The chain stalled for 6\.\d+ s, from \S+ s on: replicas 0-3 were down\.\n"),
        (
            {"kind": "partition", "target": "replica/3", "window_s": [2, 8]},
            r".*\n- Without the partition of replica 3, the stale rate would be 1\.\d+ % instead of 14\.1 %",
        ),
        (
            {"kind": "partition", "target": "replica/3", "window_s": [2, 3], "every_s": 4},
            r".*\n- Without the partition of replica 3, the stale rate would be 1\.\d+ % instead of ",
        ),
    ],
    ids=["crash", "partition", "recurring"],
)
def test_the_answer_of_miners_tells_of_their_faults(fault, told):
    consensus = {"parameters": {"block_interval_s": 0.1, "confirmations": 30 if fault["kind"] == "partition" else 2}}
    result = run_matrix("longest_chain", constant(4, 1), 12.0, fault=[fault], consensus=consensus)
    assert re.match(told, with_cross_check(result, forced=False).answer, re.DOTALL)


def test_the_fault_that_began_with_a_stall_is_named_first():
    slow = [{"kind": "slow", "target": f"replica/{each}", "delay_ms": 1} for each in (1, 2)]
    cut = {"kind": "partition", "target": ["replica/0", "replica/1"], "window_s": [0.3, 0.8]}
    result = run_matrix("pbft", constant(4, 10), 1.5, fault=[*slow, cut], consensus={"delta_ms": 20})
    assert " on: a partition cut off replicas 0 and 1, " in answer(result).headline


def test_a_lost_quorum_is_a_stall_even_if_it_cost_few_blocks():
    consensus = {"delta_ms": 300, "parameters": {"block_interval_ms": 1000}}
    result = run_matrix("pbft", constant(4, 10), 10, fault=[crash([2, 3], 2.5, 4)], consensus=consensus)
    assert result.consensus.longest_pause_ms < 4000
    assert re.match("The chain stalled for .* no quorum for 1.5 s", answer(result).headline)


def test_the_wait_for_a_timeout_after_a_lost_quorum_has_its_length():
    result = run_matrix("jolteon", constant(4, 10), 2, fault=[crash([2, 3], 0.3, 0.4)], consensus={"timeout_ms": 1000})
    waited = re.search(r"no quorum for 0.1 s, and the replicas then waited (\S+) s for 1 view", answer(result).headline)
    assert float(waited[1]) == pytest.approx(1, abs=0.1)


def test_a_quorum_that_returned_early_does_not_explain_the_last_pause():
    cut = {"kind": "partition", "target": ["replica/0", "replica/1"], "window_s": [0.3, 0.99]}
    found = answer(run_matrix("pbft", constant(4, 10), 1, fault=[crash([2, 3], 0.3, 0.35), cut]))
    assert found.headline.endswith("but enough replicas are left.")
    assert "a partition cut off" in found.details[0]


@pytest.mark.validate
def test_hosts_that_do_not_vote_are_not_counted_among_the_replicas_that_are_down():
    settings = {"committee.0.count": 10, "consensus.epochs": {"length_s": 5, "count": 4, "lead_s": 1}, "duration_s": 9}
    result = simulate(load_scenario("smoke", set=settings | {"fault": [crash(range(6), 1, 4)]}))
    assert "too many replicas were down, which left no quorum for 3 s" in answer(result).text


def test_a_slower_pace_is_no_stall():
    slow = {"kind": "slow", "target": "all", "delay_ms": 100, "window_s": [1]}
    headline = answer(run_matrix("pbft", constant(4, 10), 3.4, fault=[slow], consensus={"delta_ms": 500})).headline
    assert re.match(
        r"The chain slowed down for 2\.\d+ s, .* to a commit every 330 ms instead of every 30 ms: ", headline
    )


def test_a_pause_at_the_end_has_its_causes():
    found = answer(run_matrix("pbft", constant(4, 10), 1, fault=[crash([2, 3], 0.3, 0.99)]))
    assert found.first.figure == "too short to tell"
    assert found.headline.endswith("regained it only 0.01 s before the end.")
    assert found.details[0].endswith("2 of 4 replicas were down, which left no quorum for 0.69 s.")


def test_a_stall_before_a_stop_is_told_too():
    faults = [crash([2, 3], 0.2, 0.7), crash([2, 3], 1.5)]
    found = answer(run_matrix("pbft", constant(4, 10), 3, fault=faults, consensus={"delta_ms": 20}))
    assert found.headline.startswith("The chain stopped after 1.")
    assert found.details[1].startswith("Before its last commit, the chain stalled for 0.")


def test_the_timeouts_of_a_replica_that_is_cut_off_are_not_the_chains():
    away = {"kind": "partition", "target": "replica/3"}
    result = run_matrix("pbft", constant(4, 10), 0.5, fault=[away], consensus={"delta_ms": 20})
    assert result.consensus.view_changes
    assert "timed out" not in answer(result).text


def test_timeouts_that_slow_every_block_come_first():
    found = answer(run_matrix("hotstuff", constant(5, 10), 3.0, fault=[crash([2], 0)], consensus={"delta_ms": 20}))
    assert re.fullmatch(r"\d+ views timed out, and \d+ blocks became final: replica 2 was down\.", found.headline)


def test_a_client_that_never_gets_through_comes_before_the_latency():
    clients = [{"at": f"lab/{each}", "to": f"replica/{each}", "transactions_per_s": 50} for each in (0, 3)]
    tables = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 10}}
    tables["consensus"] = {"protocol": "pbft"}
    found = answer(simulate(make_scenario({**tables, "duration_s": 1, "client": clients, "fault": [crash([3], 0)]})))
    cause = "they were sent to a replica that was down"
    assert re.fullmatch(rf"Of all transactions, \S+ % were dropped, because {cause}\.", found.headline)
    assert found.details[0] == "No transaction became final for client 1 at lab/3."


@pytest.mark.validate
def test_the_losses_of_a_window_add_up_to_its_stale_blocks() -> None:
    down = [{"kind": "crash", "target": "replica/2"}]
    settings = {
        "consensus.protocol": "hotstuff",
        "committee.0.count": 7,
        "at_s": 1800,
        "duration_s": 35,
        "fault": down,
    }
    result = simulate(load_scenario("smoke", set=settings))
    stale, kept = result.consensus.stale_blocks, result.consensus.committed_blocks
    assert f") lost {stale} of its {stale} blocks, and the others none of {kept}." in answer(result).text
    assert "Blocks went stale unevenly: replica 1 (sat/" in answer(result).text


@pytest.mark.validate
def test_a_longest_chain_answers_with_its_stale_blocks() -> None:
    result = simulate(load_scenario("iridium_forks", ["duration_s=100"]))
    stale = result.consensus.stale_rate
    found = answer(result)
    assert (
        found.headline
        == f"An estimated {100 * stale.estimated:.1f} % of the blocks go stale, at a block interval of 1 s."
    )
    assert found.text.count("estimated from the delays of blocks") == 1
    assert f"{stale.count} of {stale.of}" not in found.text  # the table below has the count
    assert f"{stale.count} of {stale.of} blocks" in dict(fork_rows(result.consensus, with_theory=False))["Stale rate"]


def test_nothing_was_final() -> None:
    result = run_matrix("pbft", constant(4, 10), 0.01, expect={"progress": False})
    assert answer(result).headline == "In 0.01 s no block became final."
    assert answer(result).details == ("The median propagation time of the run's 1 block was 10 ms.",)


def test_a_fault_that_stops_nobody_is_no_pause() -> None:
    """Blocks come every 30 ms, with one replica of four cut off as without."""
    away = {"kind": "partition", "target": "replica/3", "window_s": [0.5, 0.7]}
    result = run_matrix("pbft", constant(4, 10), 0.72, fault=[away], consensus={"delta_ms": 500})
    assert not has_stalled(result)
    assert answer(result).details == ("The cost of the partition of replica 3 was not measured.",)


def test_a_fault_that_lasts_for_most_of_a_run_is_a_pause() -> None:
    away = {"kind": "partition", "target": ["replica/2", "replica/3"], "window_s": [0.1, 2]}
    result = run_matrix("pbft", constant(4, 10), 2, fault=[away])
    assert "whether the chain goes on: nothing new was committed after 0.09 s" in answer(result).text
    assert has_stalled(result)
    longer = run_matrix("pbft", constant(4, 10), result.outcome.needed_s, fault=[away])
    assert answer(longer).headline.startswith("The chain stalled for ")
    assert "a partition cut off replicas 2 and 3" in answer(longer).headline
    assert has_stalled(longer)


def test_who_never_committed_anything_is_named() -> None:
    away = {"kind": "partition", "target": "replica/3", "window_s": [0]}
    text = answer(run_matrix("pbft", constant(4, 10), 1, fault=[away], consensus={"delta_ms": 500})).text
    assert text.startswith("Median finality is 30 ms")
    assert "\n- Replica 3 committed nothing.\n" in text


@pytest.mark.parametrize(
    ("times_ms", "words"),
    [
        ((1.0, 2.0, 3.0), "p50 1 ms, p99 2 ms, max 3 ms, over nats"),
        ((1.0, 2.0, math.inf), "p50 1 ms, p99 2 ms, some never arrived, over nats"),
        ((math.inf,) * 3, "some never arrived, over nats"),
    ],
)
def test_messages_that_never_arrived_have_no_lateness_in_ms(times_ms, words) -> None:
    result = run_matrix("pbft", constant(4, 10), 0.1)
    late = LatenessPercentiles(**dict(zip(("p50", "p99", "max"), times_ms, strict=True)))
    engine = replace(result.engine, broker="nats", lateness_ms=late, time_scale=1.0)
    text = StringIO()
    Console(file=text, width=120).print(render_summary(replace(result, engine=engine)))
    assert f"Lateness {words}" in " ".join(text.getvalue().split())


@pytest.mark.validate
def test_an_invalid_run_answers_nothing_else() -> None:
    result = run_matrix("pbft", constant(4, 10), 0.1)
    late = replace(result, engine=replace(result.engine, broker="nats", invalid="messages were late"))
    assert answer(late).text == "This run is invalid: messages were late."
    text = StringIO()
    Console(file=text, width=120).print(render_summary(late, verbose=True))
    assert "INVALID: too late to say anything about its network" in text.getvalue().splitlines()[0]
    assert text.getvalue().count("messages were late") == 1
    assert "<strong>INVALID</strong>" in (page := report_page(late, Path("here")))
    assert page.count("messages were late") == 1
    assert ", INVALID, digest" in repr(late)


def test_one_view_change_is_told_in_the_singular() -> None:
    result = run_matrix("pbft", constant(4, 10), 0.1)
    text = StringIO()
    Console(file=text, width=120).print(
        render_summary(replace(result, consensus=replace(result.consensus, view_changes=1)), verbose=True)
    )
    assert "1 view change " in text.getvalue()


def test_light_is_all_where_nothing_else_takes_time() -> None:
    result = run_matrix("pbft", constant(4, 10), 1.0)
    assert split_finality(result) == {"light": 30.0, "limit": 0.0, "timeouts": 0.0, "others": 0.0}
    assert not shown_parts(result), "a bar of one part shows nothing"


@pytest.mark.parametrize(
    ("settings", "part"),
    [
        (["compute.verify_us=5000"], "processors"),
        (["network.isl_rate_gbps=0.00002", "workload.transactions_per_s=0"], "link_rates"),
    ],
)
def test_what_was_made_slow_is_found(settings: list[str], part: str) -> None:
    """The parts add up to the median, and most of what is above the bound is what was made slow."""
    result = simulate(load_scenario("smoke", settings))
    found = split_finality(result)
    assert result.consensus.finality_ms is not None
    assert sum(found.values()) == pytest.approx(result.consensus.finality_ms.p50)
    assert gain_without(result, part) > 0.8 * found["others"] > 1


@pytest.mark.validate
def test_the_timers_of_gossip_are_not_called_transmission():
    result = simulate(load_scenario("cosmos_hub", ["committee.0.count=12", "duration_s=20"]), cross_check=True)
    assert gain_without(result, "relaying") > 5 * abs(gain_without(result, "link_rates"))
    assert shown_parts(result)["relaying"] == pytest.approx(gain_without(result, "relaying"), rel=0.25)


def test_a_cause_that_no_rerun_removes_gets_no_name():
    compact = ["network.compact={enabled=true,misses=1}", "workload.block_bytes=5000"]
    found = shown_parts(simulate(load_scenario("smoke", [*compact, "duration_s=2"]), cross_check=True))
    assert list(found) == ["route delays", "everything else"]
    assert found["everything else"] > 10


@pytest.mark.validate
def test_all_is_processors_where_no_message_takes_time() -> None:
    """Without their time, a replica alone would make blocks without end. So the second run doubles it."""
    alone = ["committee.0.count=1", "duration_s=0.01"]
    once, twice = (
        simulate(load_scenario("smoke", [*alone, f"compute.sign_us={us}", f"compute.verify_us={us}"]))
        for us in (200, 400)
    )
    assert twice.consensus.finality_ms.p50 == pytest.approx(2 * once.consensus.finality_ms.p50)
    assert once.consensus.finality_ms.p50 > 0 == split_finality(once)["light"]


def test_the_bar_has_the_lower_bound_of_the_answer() -> None:
    delays = [[0, 10, 20, 45], [10, 0, 15, 70], [20, 15, 0, 30], [45, 70, 30, 0]]
    slow = {"kind": "slow", "target": "replica/1", "delay_ms": 40, "window_s": [0.25]}
    result = run_matrix("tendermint", np.array(delays) * 1_000_000, 1.5, fault=[slow])
    assert f"its lower bound of {time_text(shown_parts(result)['route delays'])}" in result.answer


def test_timeouts_are_told_apart() -> None:
    down = {"kind": "crash", "target": "replica/2", "window_s": [0]}
    found = split_finality(run_matrix("hotstuff", constant(5, 10), 3.0, fault=[down], consensus={"delta_ms": 20}))
    assert found["timeouts"] > 10 > found["others"]


@pytest.mark.validate
def test_what_a_partition_costs_is_not_put_down_to_processors() -> None:
    """With a third cut off Alpenglow takes three message delays for two, and the bound knows nothing of it."""
    away = {"kind": "partition", "target": ["replica/0", "replica/1"], "window_s": [0.3, 2.7]}
    costs = {"signatures": "modelled", "sign_us": 100, "verify_us": 0}
    consensus = {"delta_ms": 20}
    slow, free = (
        run_matrix("alpenglow", constant(6, 10), 3.0, fault=[away], consensus=consensus, compute=each)
        for each in (costs, costs | {"sign_us": 0})
    )
    found, processors_ms = split_finality(slow), slow.consensus.finality_ms.p50 - free.consensus.finality_ms.p50
    assert found["timeouts"] > 2 > processors_ms > 0
    assert found["others"] == pytest.approx(processors_ms)


@pytest.mark.validate
def test_what_a_fault_costs_that_lasts_all_the_time_is_not_said_of_links() -> None:
    away = {"kind": "partition", "target": ["replica/0", "replica/1"], "window_s": [0]}
    cut, whole = (
        run_matrix("alpenglow", constant(6, 10), 2.0, fault=faults, consensus={"delta_ms": 20})
        for faults in ([away], [])
    )
    cost_ms = cut.consensus.finality_ms.p50 - whole.consensus.finality_ms.p50
    assert cost_ms > 5
    assert shown_parts(cut) == pytest.approx({"route delays": 20, "faults and everything else": cost_ms})


def test_a_slight_fault_that_lasts_all_the_time_is_not_blamed_for_the_rest() -> None:
    slight = {"kind": "slow", "target": "replica/1", "delay_ms": 0.01}
    costs = {"signatures": "modelled", "verify_us": 2000}
    result = run_matrix("pbft", constant(4, 10), 0.5, fault=[slight], compute=costs)
    assert list(shown_parts(result)) == ["route delays", "faults and everything else"]


@pytest.mark.validate
def test_hours_of_an_outage_are_not_put_down_to_links() -> None:
    """The outage begins and ends within the life of a block, whose contacts are known, and what is out is not."""
    out = {"kind": "outage", "target": "gs/svalbard", "window_s": [3600, 25_200]}
    found = shown_parts(simulate(five_satellites(["svalbard"], duration_s=43_200, fault=[out])))
    assert "link rates" not in found
    assert sum(ms for called, ms in found.items() if called.startswith("faults")) > 3 * HOUR_MS


@pytest.mark.validate
def test_the_page_says_what_keeps_blocks_waiting_beside_contacts() -> None:
    page = report_page(simulate(five_satellites(consensus={"protocol": "hotstuff"})), Path("here"))
    assert "everything else</dt>" in page
    assert "messages may have missed contacts" in page
    assert "link rates</dt>" not in page


def test_units_are_in_the_singular_after_one() -> None:
    assert counted_in(1, "crashes") == "1 crash"
    assert counted_in(1, "one-way contacts missed or cut short") == "1 one-way contact missed or cut short"
    assert counted_in(2_000, "pairs of replicas cut or detoured") == "2,000 pairs of replicas cut or detoured"


def test_the_table_says_what_follows_from_contacts_also_if_nothing_was_sent() -> None:
    result = simulate(five_satellites(duration_s=60, consensus={"protocol": "longest_chain", "parameters": {}}))
    assert result.network.messages == 0
    text = StringIO()
    Console(file=text, width=150).print(render_summary(result, verbose=True))
    assert "block interval" in text.getvalue()


@pytest.mark.parametrize(
    ("protocol", "crashed", "begin_s", "leader"),
    [
        *(("raft", 0, 0.3, 1), ("raft", 1, 0.3, None), ("raft", 1, 0, None), ("tendermint", 3, 0.3, None)),
        *(("pbft", 3, 0.3, 0), ("pbft", 3, 0, 0), ("pbft", 0, 0, None)),
    ],
)
def test_a_stable_leader_is_named_if_only_others_crashed(protocol, crashed, begin_s, leader):
    fault = {"kind": "crash", "target": f"replica/{crashed}", "window_s": [begin_s, 0.8]}
    result = run_matrix(protocol, constant(4, 10), 1.2, consensus={"delta_ms": 20.0}, fault=[fault])
    told = [each for each in answer(result).details if "never led" in each]
    expected = f"The crashed replica {crashed} never led: replica {leader} was the leader throughout."
    assert told == ([] if leader is None else [expected])


@pytest.mark.parametrize(("offered_per_s", "overloaded"), [(300, False), (400, True)])
def test_an_overloaded_run_says_so_first(offered_per_s, overloaded):
    """Ten transactions every 30 ms are 333 per second."""
    workload = {"transactions_per_s": offered_per_s, "transaction_bytes": 100, "block_max_bytes": 1000}
    result = run_matrix("pbft", constant(4, 10), 4.0, workload=workload)
    assert answer(result).headline.startswith("The chain did not keep up with its load: it committed 33") == overloaded
