"""Causes other than faults that an answer names: timeouts, full blocks and the leader. Also the attackers' row."""

from copy import replace
from io import StringIO

import pytest
from rich.console import Console

from quorbit import simulate
from quorbit.diagnosis.limit_search import LimitSearch
from quorbit.report.answer.compose import answer
from quorbit.report.answer.line import SHORT_TIMEOUT
from quorbit.report.summary import render_summary
from tests.ideal import make_scenario
from tests.laboratory import constant, run_matrix


def on_fibre(protocol, cities, duration_s, **tables):
    scenario = {"duration_s": duration_s, "ground_stations": cities, "committee": [{"on": "terrestrial"}], **tables}
    return simulate(make_scenario(scenario | {"consensus": {"protocol": protocol, **tables.get("consensus", {})}}))


def test_a_timeout_that_lets_nothing_be_committed_is_named():
    found = answer(run_matrix("minimmit", constant(6, 50), 1, consensus={"delta_ms": 10}))
    assert found.headline == "Progress failed: nothing was committed."
    assert [(each.claim.subjects, each.claim.stance) for each in found.others] == [({SHORT_TIMEOUT}, "blames")]


@pytest.mark.parametrize(("settings", "are_named"), [({"block_max_bytes": 2_000}, True), ({}, False)])
def test_full_blocks_are_named_if_they_overload_the_chain(settings, are_named):
    result = run_matrix("pbft", constant(4, 50), 6, workload={"transactions_per_s": 300, **settings})
    assert ("its blocks were full (workload.block_max_bytes)" in answer(result).headline) == are_named


@pytest.mark.parametrize(("protocol", "remark"), [("raft", " under this leader"), ("tendermint", "")])
def test_a_bound_that_holds_only_for_this_leader_says_so(protocol, remark):
    result = on_fibre(protocol, ["Sydney", "London", "Paris", "Frankfurt"], 3)
    assert answer(result).headline.endswith(f"its lower bound of 20 ms{remark}.")


@pytest.mark.validate
def test_timeouts_that_no_block_waits_for_do_not_make_its_time():
    cities = ["London", "New York", "Tokyo", "Sydney", "São Paulo", "Mumbai", "Johannesburg"]
    short, longer = (on_fibre("hotstuff2", cities, 8, consensus={"delta_ms": ms}) for ms in (10, 100))
    assert (short.consensus.view_changes > 20, longer.consensus.view_changes) == (True, 0)
    assert short.consensus.finality_ms.p50 == pytest.approx(longer.consensus.finality_ms.p50, rel=0.05)
    assert short.timers is None


def test_a_measured_limit_replaces_the_guess_that_timers_make_the_time():
    result = run_matrix("hotstuff", constant(4, 10), 6, consensus={"parameters": {"block_interval_ms": 200}})
    limit = LimitSearch(metric="consensus.finality_ms.p50", names=["uplinks"], estimate_ms=90.0)
    assert "Timers, not the network" in result.answer
    assert "Timers, not the network" not in replace(result, limit=limit).answer


@pytest.mark.parametrize(
    ("behaviour", "row"),
    [
        ("silent_leader", "0 of their 2 blocks became final; 0 messages rejected in the run"),
        ("clock_skew", "4 of their 5 blocks became final; 0 messages rejected in the run"),
        ("wrong_signature", "0 of their 2 blocks became final; 60 messages rejected in the run (60 bad_signature)"),
    ],
)
def test_the_attackers_row_shows_an_attack_that_misfires(behaviour, row):
    attack = {"kind": "byzantine", "target": "replica/1", "behaviour": behaviour}
    result = run_matrix("tendermint", constant(4, 10), 0.5, fault=[attack], consensus={"delta_ms": 20})
    console = Console(file=StringIO(), width=200)
    console.print(render_summary(result))
    (shown,) = (line for line in console.file.getvalue().splitlines() if line.strip().startswith("Attackers"))
    assert shown.split(maxsplit=1)[1].strip() == row
