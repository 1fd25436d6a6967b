"""What each fault has cost a run: the reruns that measure it, and the lines of the answer that rest on them."""

import json
import re
from copy import replace
from functools import cache
from types import SimpleNamespace

import pytest

from quorbit import Result, load_scenario, simulate
from quorbit.diagnosis.fault_cost import FaultCost
from quorbit.node.trace_observers import Observer
from quorbit.report.answer.compose import answer
from quorbit.report.answer.fault_sentences import name_fault
from quorbit.result.compared_figures import LONGEST_PAUSE, SAFE, list_figures
from quorbit.result.fault_findings import DRAWS, findings_of
from quorbit.virtual.reruns import fault_reruns
from quorbit.virtual.reruns.cross_check import with_cross_check
from quorbit.virtual.reruns.first_blocks import rerun_until
from quorbit.world.build import build_world
from tests.ideal import make_scenario

FIBRE = {"committee": [{"on": "terrestrial"}], "network": {}}
SLOW = {"kind": "slow", "target": "replica/0", "delay_ms": 150}
HARMLESS = {"kind": "duplicate", "target": "replica/3", "rate": 0.3}


def scenario_with(*faults, protocol="jolteon", **tables):
    scenario = {
        "duration_s": 4,
        "consensus": {"protocol": protocol, "delta_ms": 200},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 50},
        "workload": {"transactions_per_s": 100},
        "compute": {"signatures": "modelled"},
        "fault": list(faults),
    }
    return make_scenario(scenario | tables)


def checked(*faults, **tables):
    return with_cross_check(simulate(scenario_with(*faults, **tables)), forced=False)


@cache
def slow_and_harmless():
    run = simulate(scenario_with(SLOW, HARMLESS))
    return run, with_cross_check(run, forced=False)


def lines_on(result, number):
    found = answer(result)
    return [line for line in (found.first, *found.others) if number in line.claim.subjects]


def stances(result, number):
    return [line.claim.stance for line in lines_on(result, number)]


def test_a_cost_is_the_figure_of_the_run_without_that_fault():
    run, result = slow_and_harmless()
    without = simulate(scenario_with(SLOW | {"count": 0}, HARMLESS))
    own_ms, other_ms = (each.running.finality_ms.p50 for each in (run, without))
    assert own_ms > 1.5 * other_ms
    (line,) = lines_on(result, 0)
    assert line.text == (
        f'Without the fault "slow" on replica 0, median finality would be {other_ms:.0f} ms instead of {own_ms:.0f} ms.'
    )
    assert (stances(result, 0), stances(result, 1)) == (["blames"], ["clears"])


def test_the_reruns_add_only_numbers_to_a_result_and_these_are_stored(tmp_path):
    run, result = slow_and_harmless()
    assert (run.fault_costs, result.digest) == (None, run.digest)
    stored = json.loads(json.dumps(result.to_dict()))["fault_costs"]
    assert [each["without"] for each in stored] == [[0], [1], [0, 1], []]
    assert {type(value) for each in stored for value in each["figures"].values()} <= {int, float}
    result.write(tmp_path / "run")
    assert Result.read(tmp_path / "run").answer == result.answer


def test_without_reruns_the_faults_are_named_and_none_is_cleared():
    run, _ = slow_and_harmless()
    (line,) = lines_on(run, 1)
    assert (line.claim.subjects, line.claim.stance, line.option) == ({0, 1}, "names", "--cross-check")


def test_a_run_makes_no_rerun_for_faults_unless_one_acted(monkeypatch):
    monkeypatch.setattr(fault_reruns, "_FaultReruns", None)
    assert checked().fault_costs is None
    assert checked(SLOW | {"count": 0}).fault_costs is None


def test_a_budget_for_one_rerun_clears_no_fault_and_the_option_lifts_it(monkeypatch):
    run = simulate(scenario_with(HARMLESS, SLOW))
    monkeypatch.setattr(fault_reruns, "BUDGET", 1.9 * fault_reruns._FaultReruns(run, 0)._expected)
    result = with_cross_check(run, forced=False)
    assert [each.without for each in result.fault_costs] == [[0]]
    assert findings_of(result).unmeasured == (0, 1)
    assert findings_of(with_cross_check(run, forced=True)).harmless == (0,)


def among_many(monkeypatch, faults, reruns, **tables):
    """Return a checked run whose budget covers that many reruns without all its faults."""
    run = simulate(scenario_with(*faults, **{"duration_s": 2} | tables))
    trial = fault_reruns._FaultReruns(run, fault_reruns.BUDGET)
    trial.figures_without(tuple(range(len(faults))))
    monkeypatch.setattr(fault_reruns, "BUDGET", reruns * trial._expected)
    return with_cross_check(run, forced=False)


def test_among_many_faults_the_one_rerun_is_that_without_them_all(monkeypatch):
    result = among_many(monkeypatch, [*[HARMLESS] * 5, SLOW], reruns=2.5)
    assert [each.without for each in result.fault_costs] == [[0, 1, 2, 3, 4, 5], []]
    without_ms = simulate(scenario_with(duration_s=2)).running.finality_ms.p50
    assert f"Without all 6 faults, median finality would be {without_ms:.0f} ms instead of" in result.answer
    assert "The separate costs of 6 faults were not measured." in result.answer
    assert {stance for number in range(6) for stance in stances(result, number)} == {"names"}


def test_a_rerun_without_all_faults_that_changes_nothing_clears_none(monkeypatch):
    result = among_many(monkeypatch, [HARMLESS] * 5, reruns=2)
    assert "Without all 5 faults, the chain's times and throughput would be about the same." in result.answer
    assert stances(result, 0) == ["names"]
    assert not findings_of(result).innocent_of(["stalled_ms"])


def test_many_faults_of_one_kind_are_counted_by_its_name(monkeypatch):
    crashes = [{"kind": "crash", "target": "replica/3", "window_s": [n / 4, n / 4 + 0.1]} for n in range(1, 6)]
    assert "Without all 5 crashes, " in among_many(monkeypatch, crashes, reruns=2, protocol="pbft").answer


@pytest.mark.validate
def test_many_faults_are_still_removed_alone_if_the_budget_covers_most(monkeypatch):
    faults = [SLOW, *[HARMLESS] * 5]
    some = findings_of(among_many(monkeypatch, faults, reruns=5.5))
    assert ([cost.faults for cost in some.all_costs], some.harmless) == ([(0,), (0, 1, 2, 3, 4, 5)], ())
    whole = findings_of(among_many(monkeypatch, faults, reruns=20))
    assert ([cost.faults for cost in whole.all_costs], whole.harmless) == ([(0,)], (1, 2, 3, 4, 5))


BRIEF_CRASHES = [{"kind": "crash", "target": "replica/3", "window_s": [n / 10, n / 10 + 0.05]} for n in range(1, 5)]
NO_QUORUM = {"kind": "crash", "target": ["replica/0", "replica/1"], "window_s": [0.6, 20]}


@pytest.mark.validate
def test_a_costly_rerun_without_all_faults_does_not_prevent_cheap_single_removals(monkeypatch):
    result = among_many(monkeypatch, [*BRIEF_CRASHES, NO_QUORUM], reruns=3.4, protocol="pbft", duration_s=20)
    assert [4] in [each.without for each in result.fault_costs]
    assert result.answer.count("the chain would go on") == 1


@pytest.mark.validate
def test_the_rerun_without_all_faults_is_told_if_the_budget_ends_after_the_single_removals(monkeypatch):
    faults = [*BRIEF_CRASHES[:3], NO_QUORUM, NO_QUORUM | {"target": ["replica/2", "replica/3"]}]
    result = among_many(monkeypatch, faults, reruns=3.4, protocol="pbft", duration_s=20)
    assert all([number] in [each.without for each in result.fault_costs] for number in range(5))
    assert "Without all 5 crashes, the chain would go on." in result.answer


def test_a_change_without_all_faults_must_exceed_those_of_other_random_losses():
    run = simulate(scenario_with(*[HARMLESS] * 5, network={"model": "fixed", "delay_ms": 50, "loss": 0.001}))
    pause = next(each for each in list_figures(run) if each.key == LONGEST_PAUSE)
    together = FaultCost(without=list(range(5)), figures={pause.key: pause.value / 2})
    draws = [FaultCost(without=[], figures={pause.key: pause.value / 3})] * DRAWS
    assert "Without all 5 faults, the longest pause" in replace(run, fault_costs=[together]).answer
    assert "Removing all 5 faults changes no more than" in replace(run, fault_costs=[together, *draws]).answer


def with_reruns(run, key, without, draws):
    """Return a run as if its first fault's removal and some draws had given these values of one figure."""
    costs = [FaultCost(without=[], figures={key: value}) for value in draws]
    return replace(run, fault_costs=[FaultCost(without=[0], figures={key: without}), *costs])


def test_a_single_draw_rejects_a_change_unless_the_fault_makes_all_losses():
    for fault, unclear in ((HARMLESS, (0,)), ({"kind": "loss", "target": "all", "rate": 0.05}, ())):
        run = simulate(scenario_with(fault, duration_s=1))
        half_ms = run.consensus.longest_pause_ms / 2
        assert findings_of(with_reruns(run, LONGEST_PAUSE, half_ms, [])).costs
        assert findings_of(with_reruns(run, LONGEST_PAUSE, half_ms, [half_ms])).unclear == unclear


def test_an_attack_that_broke_safety_is_blamed_although_it_fails_in_a_draw():
    attack = {"kind": "byzantine", "behaviour": "equivocate", "target": "leader"}
    run = simulate(scenario_with(attack, protocol="raft", duration_s=2))
    assert ", safety would hold." in with_reruns(run, SAFE, 1, [1, 0, 0, 0]).answer


@pytest.mark.validate
def test_under_random_delays_a_harmless_fault_beside_a_stall_has_no_cost():
    partition = {"kind": "partition", "target": ["replica/0", "replica/1"], "window_s": [1, 3]}
    network = {"model": "normal", "delay_mean_ms": 60, "delay_std_ms": 15, "transport": {"kind": "tcp"}}
    tables = {"protocol": "hotstuff", "network": network, "duration_s": 8}
    results = [checked(partition, SLOW | {"delay_ms": 1}, seed=seed, **tables) for seed in range(1, 5)]
    assert {cost.faults for each in results for cost in findings_of(each).costs} == {(0,)}
    assert any(findings_of(each).unclear for each in results)


BRIEF_CRASH = {"kind": "crash", "target": "leader", "window_s": [3, 3.3]}
RANDOM_DELAYS = {
    "network": {"model": "normal", "delay_mean_ms": 60, "delay_std_ms": 15},
    "committee": [{"on": "laboratory", "count": 7}],
    "workload": {"transactions_per_s": 30},
    "duration_s": 6,
    "seed": 3,
}


def test_a_fault_on_the_leader_hits_the_leader_of_each_draw():
    world = build_world(scenario_with(BRIEF_CRASH, **RANDOM_DELAYS))
    machines = (rerun_until(world, lambda _: True, draw)[0] for draw in (0, 1))
    first, other = (each.setup.world.leaders[0].replica for each in machines)
    assert first != other


FIXED = {"model": "fixed", "delay_ms": 50}
ON_THE_GROUND = {
    "shell": [{"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 55}],
    "committee": [{"on": "ground"}],
    "ground_stations": ["London", "Paris", "Madrid", "Rome"],
}


@pytest.mark.parametrize(
    "tables",
    [
        {"network": FIXED | {"dissemination": "gossip", "gossip": {"push": 1}}},
        {"network": FIXED | {"compact": {"enabled": True, "misses": 0.5}}, "workload": {"block_bytes": 5000}},
        {"network": {"model": "links", "access_jitter_ms": 5}, **ON_THE_GROUND},
    ],
    ids=["gossip", "compact", "links"],
)
def test_a_draw_renews_the_random_numbers_outside_of_the_channels(tables):
    world = build_world(scenario_with(duration_s=1, **tables))
    logs = (rerun_until(world, lambda _: False, draw)[0].watch.block_log for draw in (0, 0, 1))
    first, same, other = (log.held_ns.tolist() for log in logs)
    assert first == same != other


def test_a_fault_with_a_pooled_or_long_target_is_named_by_kind_and_number():
    reboots = {"kind": "crash", "target": "all", "crashes_per_day": 40_000, "reboot_s": 0.1}
    repeated = {"kind": "crash", "target": "replica/1", "window_s": [0.1, 0.2], "every_s": 0.5}
    links = [f"link/lab/{a}~lab/{b}" for a in range(4) for b in range(a)]
    run = simulate(scenario_with(reboots, repeated, SLOW | {"target": links}, duration_s=1))
    names = [name_fault(run, number) for number in range(3)]
    assert names == ["the crash (fault.0)", "the crash of replica 1", 'the fault "slow" (fault.2)']


def test_a_stall_names_a_fault_with_a_long_target_in_the_same_way():
    links = [f"link/lab/{a}~lab/{b}" for a in range(4) for b in range(a)]
    run = simulate(
        scenario_with({"kind": "loss", "target": links, "rate": 1, "window_s": [1, 2.5]}, protocol="pbft", duration_s=6)
    )
    assert 'the fault "loss" (fault.0) struck' in answer(run).headline


def test_a_stall_tells_two_equal_faults_apart():
    links = [f"link/lab/{a}~lab/{b}" for a in range(4) for b in range(a)]
    slow = SLOW | {"target": links, "delay_ms": 700, "window_s": [1, 2]}
    run = simulate(scenario_with(slow, slow, protocol="pbft", duration_s=6))
    assert 'the fault "slow" (fault.0) struck, and the fault "slow" (fault.1) struck' in answer(run).headline


def test_no_rerun_begins_if_the_routes_of_gossiping_satellites_exceed_the_budget():
    """Such a rerun of 3,236 miners was given up after 30 CPU seconds."""
    scenario = load_scenario("starlink_miners", ["constellation=kuiper", "network.dissemination=gossip"])
    engine = SimpleNamespace(deliveries=325_000, signatures_verified=12, virtual_s=100)
    run = SimpleNamespace(scenario=scenario, engine=engine, committee_size=3_236)
    assert fault_reruns._FaultReruns(run, 0)._expected > fault_reruns.BUDGET


def test_a_failed_rerun_loses_no_run(monkeypatch):
    run, _ = slow_and_harmless()
    monkeypatch.setattr(fault_reruns, "rerun_until", lambda *_: 1 / 0)
    result = with_cross_check(run, forced=False)
    (line,) = lines_on(result, 1)
    assert (result.digest, line.claim.stance, line.option) == (run.digest, "names", "")


def test_a_users_observer_does_not_see_the_reruns():
    class Commits(Observer):
        count = 0

        def committed(self, now_ns, replica, block):
            self.count += 1

    alone, beside_reruns, scenario = Commits(), Commits(), scenario_with(SLOW, duration_s=1)
    simulate(scenario, observers=[alone])
    assert simulate(scenario, observers=[beside_reruns], cross_check=True).fault_costs
    assert beside_reruns.count == alone.count > 0


def test_a_run_that_was_stopped_early_is_not_repeated():
    run, _ = slow_and_harmless()
    assert fault_reruns.measure_fault_costs(replace(run, partial=True), forced=True) is None


def test_faults_that_each_stop_the_chain_are_blamed_together():
    crash = {"kind": "crash", "target": ["replica/0", "replica/1"], "window_s": [1]}
    partition = {"kind": "partition", "target": ["replica/2", "replica/0"], "window_s": [1]}
    result = checked(crash, HARMLESS, partition, protocol="pbft", duration_s=8)
    assert [cost.faults for cost in findings_of(result).costs] == [(0, 2)]
    assert "together, the chain would go on." in result.answer
    assert stances(result, 1) == ["clears"]


def test_faults_that_must_go_together_get_no_remedy_for_one_of_them():
    crash = {"kind": "crash", "target": ["replica/0", "replica/1"], "window_s": [1]}
    partition = {"kind": "partition", "target": ["replica/2", "replica/0"], "window_s": [1]}
    assert "Remedy" in checked(crash, protocol="pbft").answer
    assert "Remedy" not in checked(crash, partition, protocol="pbft").answer


@pytest.mark.validate
def test_a_stall_is_not_cleared_beside_a_far_longer_one():
    partition = {"kind": "partition", "target": ["replica/0", "replica/1"], "window_s": [1, 11]}
    crash = {"kind": "crash", "target": "leader", "window_s": [50, 51]}
    consensus = {"protocol": "pbft", "delta_ms": 200, "parameters": {"block_interval_ms": 200}}
    result = checked(partition, crash, consensus=consensus, duration_s=60)
    assert [cost.faults for cost in findings_of(result).costs] == [(0,), (0, 1)]
    assert stances(result, 1) == ["blames"]


@pytest.mark.validate
def test_under_random_loss_a_crash_has_a_cost_and_a_harmless_fault_has_none():
    """Any removal changes which messages are lost, and so the stalls."""
    lossy = {"protocol": "hotstuff", "network": {"model": "fixed", "delay_ms": 30, "loss": 0.03}, "duration_s": 8}
    results = [checked(HARMLESS, seed=seed, **lossy) for seed in range(1, 7)]
    assert sum(bool(findings_of(each).costs) for each in results) <= 1
    unclear = [each for each in results if findings_of(each).unclear]
    assert len(unclear) >= 3
    assert {tuple(stances(each, 0)) for each in unclear} == {("names",)}
    crash = {"kind": "crash", "target": ["replica/0", "replica/1"], "window_s": [1, 7]}
    assert findings_of(checked(crash, **lossy | {"duration_s": 12})).costs[0].is_harmful


def test_a_follower_that_is_cut_off_is_not_cleared():
    result = checked({"kind": "partition", "target": "lab/5"}, follower=[{"on": "laboratory", "count": 3}])
    assert [line.claim.metric for line in lines_on(result, 0)] == ["followers.most_behind"]


@pytest.mark.validate
def test_a_fault_whose_removal_leaves_a_stall_as_it_is_is_not_its_cause():
    loss = {"kind": "loss", "target": "replica/3", "rate": 0.02}
    silent = {"kind": "byzantine", "behaviour": "silent_leader", "target": "replica/3", "window_s": [2, 3]}
    run = simulate(scenario_with(loss, silent, protocol="simplex", duration_s=6))
    assert answer(run).first.claim.subjects == {0, 1}
    result = with_cross_check(run, forced=False)
    assert answer(result).first.claim.subjects == {1}


def test_an_attack_on_the_leader_is_measured_although_a_trial_chose_its_target():
    result = checked({"kind": "byzantine", "target": "leader", "behaviour": "withhold_block"}, protocol="raft")
    assert "median finality would be 151 ms instead of 1,251 ms" in lines_on(result, 0)[-1].text


@pytest.mark.validate
def test_a_crash_that_helps_is_told_by_its_harm_and_the_far_leaders_pace_is_no_stall():
    result = checked(
        {"kind": "crash", "target": "leader", "window_s": [2]},
        ground_stations=["Sydney", "Frankfurt", "London", "Paris", "Madrid"],
        consensus={"protocol": "pbft", "delta_ms": 150, "parameters": {"block_interval_ms": 50}},
        duration_s=12,
        **FIBRE,
    )
    assert answer(result).headline.startswith("The chain stalled for 1.25 s, from 2.1 s on")
    assert (lines_on(result, 0)[-1].claim.stance, result.answer.count("would be")) == ("blames", 1)
    assert round(result.fault_costs[0].figures["running.finality_ms.p50"]) == 156 > result.running.finality_ms.p50


@pytest.mark.validate
def test_the_outage_of_one_client_shows_in_the_tail():
    """The station has no replica, yet its fault can be given a count of 0, as the rerun does."""
    cities = ["London", "Nairobi", "Tokyo"]
    result = checked(
        {"kind": "outage", "target": "gs/Nairobi", "window_s": [2, 5]},
        protocol="pbft",
        duration_s=8,
        shell=[{"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 55}],
        committee=[{"on": "orbit", "count": 4}],
        network={"transport": {"kind": "tcp", "restart_after_idle": False}},
        workload={},
        ground_stations=cities,
        client=[{"at": f"gs/{city}", "transactions_per_s": 20} for city in cities],
    )
    (line,) = lines_on(result, 0)
    assert line.claim.stance == "blames"
    assert re.search(r"the 99th percentile of transaction latency would be \d+ ms instead of 3,\d+ ms", line.text)


@pytest.mark.validate
def test_stale_blocks_are_not_blamed_on_the_crash_of_a_host_that_does_not_mine():
    result = checked(
        {"kind": "crash", "target": "committee/observer", "window_s": [30, 60]},
        duration_s=100,
        consensus={"protocol": "longest_chain", "delta_ms": 1000, "parameters": {"block_interval_s": 1}},
        network={"model": "fixed", "delay_ms": 300},
        committee=[{"on": "laboratory", "count": 6}, {"on": "laboratory", "count": 1, "weight": 0, "name": "observer"}],
    )
    assert result.consensus.stale_rate.count > 5
    assert stances(result, 0) == ["clears"]


def test_an_unsafe_run_says_which_attack_broke_safety():
    attack = {"kind": "byzantine", "behaviour": "equivocate", "target": "leader"}
    result = checked(attack, HARMLESS, protocol="raft", duration_s=2)
    assert result.outcome.kind == "unsafe"
    assert lines_on(result, 0)[-1].text.endswith(", safety would hold.")
    assert stances(result, 1) == ["clears"]
