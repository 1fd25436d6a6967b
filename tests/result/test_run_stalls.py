"""A run stores its stalls, and names missing routes and busy processors only where they are the cause."""

from copy import replace
from itertools import combinations

import numpy as np
import pytest

from quorbit import simulate
from quorbit.diagnosis import route_gaps
from quorbit.measure.latency_windows import LatencyWindow
from quorbit.measure.stalls import Period, StallEvidence, find_stalls
from quorbit.measure.statistics import MS
from quorbit.migrations.stalls import is_idle
from quorbit.network.arrays import UNREACHABLE
from quorbit.network.delay_map import DelayStep, MatrixDelays
from quorbit.report.answer.compose import answer
from quorbit.result.model import Result
from quorbit.result.run_stalls import stalls_of
from quorbit.study.runs.row import row_of
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD, constant, run_matrix, world_over
from tests.report.test_answer import crash
from tests.world.test_contact_plans import scenario_of

ROUTES = "too few replicas had a route to each other"
UNROUTED = "had no route to a quorum while leading"


def run(away, windows_s=((0.5, 1.5),), n=4, protocol="pbft", consensus=None, **tables):
    """Run on a network in which the replicas `away` have no routes during some windows, without any fault for that."""
    whole, cut = constant(n, 20), constant(n, 20)
    cut[away, :] = cut[:, away] = UNREACHABLE
    steps = []
    for begin_s, end_s in windows_s:
        steps += [DelayStep(round(begin_s * 1e9), cut, None), DelayStep(round(end_s * 1e9), whole, None)]
    defaults = {"duration_s": 3, "committee": [{"on": "laboratory", "count": n}], **ZERO_LOAD}
    defaults["network"] = {"model": "fixed", "delay_ms": 20}
    defaults["consensus"] = {"protocol": protocol, "delta_ms": 40, **(consensus or {})}
    scenario = make_scenario(defaults | tables)
    delays = MatrixDelays([f"lab/{each}" for each in range(n)], whole, later=steps)
    return simulate(scenario, sky=world_over(delays, scenario))


def gaps_of(result):
    return [(*each.period_s, each.needs_faults) for each in result.stalls.route_gaps or ()]


def staked(*weights):
    return [{"on": "laboratory", "count": 1, "weight": each} for each in weights]


@pytest.mark.parametrize(
    ("away", "settings", "is_cause"),
    [
        ([2, 3], {}, True),
        ([0], {}, False),
        ([0, 1], {"n": 5}, True),
        ([0, 1], {"n": 5, "protocol": "raft"}, False),
        ([0, 1, 2], {"n": 5, "protocol": "raft"}, True),
        ([3], {"protocol": "tendermint", "committee": staked(1, 1, 1, 3)}, True),
        ([0, 1], {"protocol": "tendermint", "committee": staked(1, 1, 4, 4)}, False),
        pytest.param(range(66, 100), {"n": 100, "protocol": "jolteon"}, True, marks=pytest.mark.validate),
        pytest.param([14, *range(68, 100)], {"n": 100, "protocol": "jolteon"}, False, marks=pytest.mark.validate),
    ],
)
def test_routes_are_named_if_they_leave_no_quorum(away, settings, is_cause):
    result = run(away, **settings)
    assert result.stalls.unusual
    assert gaps_of(result) == ([(0.5, 1.5, False)] if is_cause else [])
    assert (f"on: {ROUTES} for 1 s" in answer(result).text) == is_cause


@pytest.mark.parametrize(
    ("away", "fault", "gaps", "told"),
    [
        ([3], crash([2], 0.2), [(0.5, 1.5, True)], f"replica 2 was down, {ROUTES} for 1 s"),
        ([3], crash([2], 0.8, 1.4), [(0.8, 1.4, True)], f"replica 2 was down, {ROUTES} for 0.6 s"),
        ([2, 3], crash([3], 0.8, 1), [(0.5, 1.5, False)], f"{ROUTES} for 1 s."),
        ([3], crash([1, 2], 0.5, 1.5), [], "2 of 4 replicas were down, which left no quorum for 1 s."),
        ([0], crash([0], 0.5, 1.5), [], "replica 0 was down, and 1 view timed out."),
        ([3], crash([2], 0.2, 2, kind="partition"), [(0.5, 1.5, True)], f"a partition cut off replica 2, {ROUTES}"),
    ],
    ids=["both needed", "while both last", "idle crash", "idle gap", "the same replica", "with a partition"],
)
def test_routes_and_faults_are_each_named_if_the_stall_needs_them(away, fault, gaps, told):
    result = run(away, fault=[fault])
    assert gaps_of(result) == gaps
    assert f" on: {told}" in answer(result).headline


def test_a_brief_gap_during_the_wait_for_a_timeout_is_no_cause():
    result = run([2, 3], [(0.95, 1.15)], fault=[crash([0], 0.5)], consensus={"timeout_ms": 1000})
    assert answer(result).headline.endswith(" on: replica 0 was down, and 1 view timed out.")


def test_miners_need_no_quorum():
    mining = {"parameters": {"block_interval_s": 0.05, "confirmations": 2}}
    result = run([1, 2, 3], protocol="longest_chain", consensus=mining, fault=[crash(range(4), 0.5, 1.5)])
    assert (result.stalls.count, gaps_of(result)) == (1, [])


@pytest.mark.parametrize("begin_s", [0, 1])
def test_routes_that_do_not_return_explain_the_last_pause(begin_s):
    result = run([3], [(begin_s, 9)], protocol="tendermint", committee=staked(1, 1, 1, 3))
    assert result.stalls.unfinished
    assert result.stalls.longest_ms == pytest.approx(1e3 * (3 - begin_s), abs=100)
    assert ROUTES in answer(result).details[0]


def test_an_outage_is_named_with_the_routes_that_it_took():
    tables = {"duration_s": 3, "committee": [{"on": "laboratory", "count": 4}], **ZERO_LOAD}
    tables |= {"network": {"model": "fixed", "delay_ms": 20}, "consensus": {"protocol": "pbft", "delta_ms": 40}}
    result = simulate(make_scenario(tables | {"fault": [crash([2, 3], 0.5, 1.5, kind="outage")]}))
    assert answer(result).headline.endswith(f'"outage" hit replicas 2 and 3, and {ROUTES} for 1 s.')


def run_contacts(folder, contacts, **settings):
    lines = [";".join(map(str, (*each, 10_000, 0.2))) for each in contacts]
    text = "\n".join(["node_a;node_b;Start (s);Stop (s);Rate (kbit/s);OWLT", *lines])
    return simulate(scenario_of(folder, text, **{"compute.signatures": "modelled"}, **settings))


def test_a_gap_in_a_contact_plan_is_named(tmp_path):
    contacts = [(1, 2, 0, 100), (3, 4, 0, 100), (2, 3, 0, 20), (2, 3, 80, 100)]
    result = run_contacts(tmp_path, contacts)
    assert gaps_of(result) == [(20, 80, False)]
    assert ROUTES in answer(result).headline


def test_gaps_that_recur_are_stalls_without_any_timeout(tmp_path):
    contacts = [(1, 2, 0, 100), (3, 4, 0, 100), (2, 3, 0, 10), (2, 3, 45, 55), (2, 3, 90, 100)]
    result = run_contacts(tmp_path, contacts)
    assert (result.stalls.count, result.consensus.view_changes) == (2, 0)
    assert f"{ROUTES} for 35" in answer(result).details[0]


@pytest.mark.validate
def test_a_chain_that_never_needed_its_routes_at_once_does_not_blame_them(tmp_path):
    pairs = list(combinations(range(1, 5), 2))
    contacts = [(*pairs[at_s % 6], at_s, at_s + 0.9) for at_s in range(300)]
    result = run_contacts(
        tmp_path, contacts, duration_s=250, fault=[crash([0], 50)], **{"consensus.timeout_ms": 60_000}
    )
    assert result.stalls.unusual
    assert not gaps_of(result)


@pytest.mark.validate
def test_a_gap_in_coverage_has_the_times_of_the_sky():
    tables = {
        "duration_s": 480,
        "shell": [{"planes": 6, "satellites_per_plane": 10, "altitude_km": 1200, "inclination_deg": 55}],
        "ground_stations": ["Berlin", "Tokyo", "New York", "Sydney"],
        "consensus": {"protocol": "pbft", "parameters": {"block_interval_ms": 2000}},
        "committee": [{"on": "ground"}],
        "workload": {"transactions_per_s": 1},
    }
    result = simulate(make_scenario(tables))
    connected = [result.sky.delays.at(at_s * 10**9).reachable.sum(axis=1).max() for at_s in (284, 285, 329, 330)]
    assert [each >= 3 for each in connected] == [True, False, False, True]
    assert gaps_of(result) == [(285, 330, False)]
    assert f"on: {ROUTES} for 45" in answer(result).text


def test_a_run_without_a_stall_looks_up_no_route(monkeypatch):
    monkeypatch.delattr(route_gaps, "list_changes_ns")
    stalls = run([3]).stalls
    assert (stalls.count, stalls.longest_ms) == (0, 0)


@pytest.mark.validate
def test_stalls_are_stored_and_found_again_for_an_older_run(tmp_path):
    result = run([], fault=[crash([2, 3], 0.3, 0.8), crash([2, 3], 2)])
    assert (result.stalls.count, result.stalls.longest_ms) == (2, result.consensus.longest_pause_ms)
    result.write(tmp_path)
    assert Result.read(tmp_path).stalls == result.stalls
    older = replace(result, stalls=None)
    assert (stalls_of(older), answer(older)) == (result.stalls, answer(result))
    assert row_of(older, "", "", 1).numbers["stalls.longest_ms"] == result.stalls.longest_ms


def test_timeouts_before_every_block_are_stalls_although_none_stands_out():
    result = run([], n=5, protocol="hotstuff", fault=[crash([2], 0)], duration_s=6)
    assert not result.stalls.unusual
    assert result.stalls.longest_ms == result.consensus.longest_pause_ms
    assert "The longest stall lasted" in answer(result).text


def test_a_run_that_is_too_short_for_a_commit_has_not_stalled():
    assert run([], duration_s=0.01).stalls.count == 0


def test_the_idle_time_of_a_quiet_chain_is_no_stall_in_the_figure():
    quiet = {"delta_ms": 300, "parameters": {"propose_empty": False}}
    tables = {"duration_s": 20, "workload": {"transactions_per_s": 2}, "fault": [crash([3], 0)]}
    result = run([], protocol="raft", consensus=quiet, **tables)
    older = stalls_of(replace(result, stalls=None))
    assert result.consensus.longest_pause_ms > 4 * max(result.stalls.usual_ms, older.usual_ms)
    assert result.stalls.count == older.count == 0
    assert not any("stall" in each for each in result.plot.blocks().axes[0].get_legend_handles_labels()[1])


@pytest.mark.parametrize(("window_end_ms", "count"), [(300, 1), (2000, 0)])
def test_a_pending_transaction_makes_a_stall_only_if_it_came_early(window_end_ms, count):
    evidence = StallEvidence(
        fastest_ns=50 * MS,
        mining_interval_ms=None,
        is_idle=lambda pause: is_idle([LatencyWindow(0, window_end_ms * MS, 1, 0, None, None)], pause),
        quorum_gaps=[],
        timeouts_ns=[],
        waits_for_contacts=False,
        has_cause=lambda *_: True,
        is_warm_up=lambda *_: False,
    )
    assert find_stalls([Period(0, 100 * MS), Period(100 * MS, 1000 * MS)], None, evidence).count == count


@pytest.mark.parametrize(("duration_s", "kind"), [(0.5, "undecided"), (10, "stopped")])
def test_a_chain_that_never_commits_names_its_busy_processors(duration_s, kind):
    compute = {"signatures": "modelled", "verify_us": 1_000_000}
    result = run_matrix("pbft", constant(10, 10), duration_s, compute=compute, consensus={"delta_ms": 40})
    assert (result.outcome.kind, result.outcome.at_s) == (kind, None)
    assert answer(result).text.count("the median replica's processor was busy for") == 1


def test_processors_that_mostly_idle_are_not_blamed():
    result = run([], duration_s=0.03, compute={"signatures": "modelled", "verify_us": 1000})
    assert result.compute.utilisation.p50 > 0 == result.consensus.committed_blocks
    assert "processor" not in answer(result).text


def test_the_longest_of_usual_stalls_has_the_causes_that_no_other_line_gives():
    crashed = answer(run([], n=5, protocol="hotstuff", fault=[crash([2], 0)], duration_s=6)).text
    assert (crashed.count("replica 2 was down"), crashed.count("timed out")) == (1, 1)
    paced = {"timeout_ms": 600, "parameters": {"block_interval_ms": 400}}
    result = run([], consensus=paced, fault=[crash([0], 1)], duration_s=5)
    assert not result.stalls.unusual
    assert " on: replica 0 was down.\n- 1 view timed out" in answer(result).text
    result = run([0], [(1, 3)], consensus=paced, duration_s=5)
    assert not result.stalls.unusual
    assert f" on: replica 0 {UNROUTED}.\n" in answer(result).text


@pytest.mark.parametrize(("protocol", "leader"), [("pbft", 0), ("raft", 1), ("simplex", 2), ("jolteon", 3)])
def test_a_leader_without_a_route_is_named(protocol, leader):
    result = run([leader], protocol=protocol, duration_s=2)
    assert result.stalls.unrouted_leaders == [leader]
    assert f" on: replica {leader} {UNROUTED}" in answer(result).text


@pytest.mark.parametrize(
    ("away", "window_s", "fault"),
    [
        ([5], (0.5, 1.5), crash([0], 0.5)),
        ([0], (0.5, 1.5), crash([0], 0.5, kind="partition")),
        ([0], (0.75, 1.5), crash([0], 0.5, kind="slow", delay_ms=2000)),
        ([0], (0.5, 1.5), crash([1, 2, 3, 4], 0.5, 1)),
    ],
    ids=["no leader", "cut off anyway", "too late", "no quorum anyway"],
)
def test_a_missing_route_that_did_not_cause_the_stall_is_not_named(away, window_s, fault):
    result = run(away, [window_s], n=7, duration_s=2, fault=[fault])
    assert result.stalls.finished
    assert result.stalls.unrouted_leaders is None


def test_a_leader_whose_route_returns_before_the_timeout_is_named():
    result = run([1], protocol="raft", consensus={"timeout_ms": 2000})
    assert answer(result).headline.endswith(f" on: replica 1 {UNROUTED}.")


def run_quiet(folder, times_s, faults, protocol="raft", **parameters):
    trace = folder / "trace.csv"
    trace.write_text("\n".join(["time_s,bytes", *(f"{each},100" for each in times_s)]))
    quiet = {"protocol": protocol, "delta_ms": 200, "parameters": {"propose_empty": False, **parameters}}
    tables = {"client": [{"at": "lab/3", "to": "replica/3", "trace": str(trace)}], "fault": faults}
    tables |= {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 20}}
    return simulate(make_scenario(ZERO_LOAD | tables | {"duration_s": 14, "consensus": quiet, "workload": {}}))


@pytest.mark.parametrize(("protocol", "leader"), [("raft", 1), ("pbft", 0)])
@pytest.mark.parametrize("idle_since_s", [3, 7.8])
def test_a_quiet_chain_stalls_from_when_a_transaction_waits(tmp_path, protocol, leader, idle_since_s):
    result = run_quiet(tmp_path, [1, 2, idle_since_s, 8.5, 13], [crash([leader], 8)], protocol)
    ((begin_s, _),) = result.stalls.periods_s
    assert begin_s == pytest.approx(8.5, abs=0.03)
    assert result.stalls.longest_ms == pytest.approx(result.consensus.transaction_latency_ms.max, abs=120)
    assert f"replica {leader} was down" in answer(result).text


@pytest.mark.parametrize(
    ("fault", "count"),
    [(crash([1], 3), 0), (crash([3], 7, 9), 0), (crash(range(4), 7, 10), 1)],
    ids=["nobody waits for the election", "lost at one replica", "lost without a quorum"],
)
def test_a_fault_stalls_a_quiet_chain_only_if_it_holds_a_transaction_up(tmp_path, fault, count):
    result = run_quiet(tmp_path, [1, 2, 8, 13.5], [fault])
    assert result.stalls.count == answer(result).text.count("left no quorum for 3 s") == count


def test_a_rare_wait_for_the_block_interval_is_no_stall(tmp_path):
    result = run_quiet(tmp_path, [2, 4, 6, 8, 8.2, 13], [crash([2], 0)], block_interval_ms=1000)
    assert result.consensus.transaction_latency_ms.max > 4 * result.consensus.transaction_latency_ms.p50
    assert result.stalls.count == 0


@pytest.mark.parametrize("share", ["all", "none"])
def test_a_quiet_streamlet_has_no_timeouts(share):
    tables = {"client": [{"at": "lab/3", "to": "replica/3", "transactions_per_s": 2}], "workload": {"share": share}}
    tables |= {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 20}}
    quiet = {"protocol": "streamlet", "delta_ms": 40, "parameters": {"propose_empty": False}}
    result = simulate(make_scenario(ZERO_LOAD | tables | {"duration_s": 4, "consensus": quiet}))
    assert result.workload.final > 3
    assert (result.consensus.view_changes, result.stalls.count) == (0, 0)


def test_an_epoch_of_a_quiet_streamlet_times_out_if_its_block_gets_no_quorum(tmp_path):
    result = run_quiet(tmp_path, [1, 8.1, 13], [crash([0, 1], 8, 10)], "streamlet")
    changes = [each["at_ns"] for each in result.events.to_pylist() if each["event"] == "view change"]
    assert 8.1e9 < min(changes) < max(changes) < 10.1e9


COUNTED = {"duration_blocks": 8, "duration_s": 30}


@pytest.mark.parametrize(("away", "faults"), [([], [crash([0], 0)]), ([0], [])], ids=["crashed", "unrouted"])
def test_a_lead_in_does_not_hide_the_wait_for_a_first_leader(away, faults):
    counted, timed = (run(away, [(0.001, 30)], fault=faults, **length) for length in (COUNTED, {"duration_s": 1}))
    assert counted.stalls.longest_ms == pytest.approx(timed.stalls.longest_ms)
    assert 300 < counted.stalls.longest_ms < 1e3 * counted.engine.lead_in_s
    assert stalls_of(replace(counted, stalls=None)).longest_ms == pytest.approx(counted.stalls.longest_ms)


def test_stalls_in_a_lead_in_are_a_part_of_the_whole_run():
    result = run([], protocol="simplex", consensus={"delta_ms": 200}, fault=[crash([1], 0)], **COUNTED)
    assert f"of the run's {result.engine.virtual_s:.3g} s with its lead-in" in answer(result).text


@pytest.mark.validate
def test_a_stall_in_the_lead_in_is_not_blamed_for_an_overload():
    load = {"transactions_per_s": 2000, "block_max_bytes": 2500}
    result = run([], consensus={"delta_ms": 2000}, fault=[crash([0], 0)], workload=load, **COUNTED)
    assert result.stalls.longest_ms > 750 * result.engine.virtual_s
    assert "did not keep up" in answer(result).headline
    assert not any("no block became final" in each for each in result.warnings)


def over_tcp(**transport):
    return {"model": "fixed", "delay_ms": 20, "transport": {"kind": "tcp", **transport}}


BRIEFLY = {"window_s": [0, 0.03], "every_s": 1000}


@pytest.mark.parametrize("timing", [{}, pytest.param(BRIEFLY | {"window_s": [0, 0.2]}, marks=pytest.mark.validate)])
def test_a_harmless_fault_does_not_make_a_slow_start_a_stall(timing):
    settings = {"consensus": {"delta_ms": 2000}, "workload": {"block_bytes": 4_000_000}}
    settings["fault"] = [crash([3], 0) | timing]
    settings["network"] = over_tcp(restart_after_idle=False)
    assert run([], duration_s=2, **settings).stalls.count == 0
    assert run([], **settings, **COUNTED).stalls.count == 0


CUT_OFF = {"kind": "partition", "target": ["replica/2", "replica/3"], **BRIEFLY}
SLOW_LEADER = {"kind": "slow", "target": "replica/0", "delay_ms": 2000, **BRIEFLY}


@pytest.mark.validate
@pytest.mark.parametrize(
    ("away", "faults"),
    [([2, 3], []), ([0], []), ([], [CUT_OFF]), ([], [SLOW_LEADER])],
    ids=["quorum", "leader", "cut", "slow"],
)
def test_a_lead_in_does_not_hide_a_wait_that_ends_before_the_timeout(away, faults):
    settings = {"consensus": {"delta_ms": 5000}, "network": over_tcp(), "fault": faults}
    counted, timed = (run(away, [(0.001, 1)], **settings, **length) for length in (COUNTED, {"duration_s": 10}))
    assert timed.consensus.view_changes == 0
    assert counted.stalls.longest_ms == pytest.approx(timed.stalls.longest_ms)
    assert counted.stalls.longest_ms > 900


@pytest.mark.validate
@pytest.mark.parametrize("length", [COUNTED, {"duration_s": 6}], ids=["counted", "timed"])
def test_blocks_that_wait_for_the_first_commit_do_not_shorten_that_stall(length):
    result = run([2, 3], [(0.001, 5)], protocol="autobahn", **length)
    assert np.median(result.blocks["finality_ns"].drop_null()) > 1000 * MS
    assert result.stalls.longest_ms > 4800
    assert result.stalls.unusual
