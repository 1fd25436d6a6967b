"""Runs whose length is `duration_blocks`, without a block interval."""

import tomllib
from unittest import mock

import pytest

from quorbit import Result, ScenarioError, load_scenario, run_study, simulate
from quorbit.cli import main, spread_options
from quorbit.commands.progress import progress_text
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.launch.supported_on_nodes import check_for_nodes, needs_stepping
from quorbit.network.routes.crossings import count_crossings
from quorbit.node.protocol_registry import BUILT_IN
from quorbit.node.trace_observers import Observer
from quorbit.scenario.load import changed_scenario
from quorbit.scenario.unused.keys import excuse_among, unused_keys
from quorbit.study.plan import plan_study
from quorbit.virtual.block_counter import LEAD_IN_BLOCKS
from quorbit.world import resource_estimate
from quorbit.world.build import build_world, world_for
from tests.cases import quickly
from tests.ideal import make_scenario

LABORATORY = {
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 50},
    "consensus": {"protocol": "pbft"},
    "compute": {"signatures": "modelled"},
    "workload": {"transactions_per_s": 20},
}
INTERVAL = "consensus.parameters.block_interval_ms"
ONE_CRASH = [{"kind": "crash", "target": "replica/2"}]
UNPACED = [name for name in BUILT_IN if name not in ("longest_chain", "gasper")]


def counting(blocks=10, **settings):
    keys = {key.replace("__", "."): value for key, value in settings.items()}
    return make_scenario(LABORATORY, set={"duration_blocks": blocks} | keys)


def with_duration_s(scenario, duration_s):
    return changed_scenario(scenario, [f"duration_s={duration_s!r}"])


def notes(result, kind):
    return [each.warning for each in result.caveats if each.kind == kind]


class EveryArrival(Observer):
    def received(self, now_ns, replica, envelope):
        pass


# The length


@pytest.mark.parametrize("protocol", quickly(UNPACED, lambda name: name in ("pbft", "hotstuff", "mysticeti")))
def test_a_run_ends_when_its_blocks_or_rounds_are_final(protocol):
    result = simulate(counting(consensus__protocol=protocol, committee__count=6))
    width = 1 if result.consensus.round_interval_ms is None else 6
    assert (result.engine.counted_blocks, result.partial, result.outcome.kind) == (10, False, "healthy")
    assert result.consensus.finality_ms.count // width == 10
    assert not notes(result, "few_blocks")


def test_no_metric_counts_the_lead_in():
    result = simulate(counting(fault=[{"kind": "crash", "target": "leader"}]))
    early = result.blocks["proposed_ns"].to_numpy() < result.engine.lead_in_s * 1e9
    assert LEAD_IN_BLOCKS <= early.sum() <= LEAD_IN_BLOCKS + 1
    assert result.faults[0].leader == 0
    assert result.engine.lead_in_s > 4  # the first leader's timeout
    assert result.consensus.view_changes == 0
    assert result.consensus.transaction_latency_ms.max < 400


def test_its_events_are_the_first_of_a_longer_run():
    keys = {"consensus__protocol": "hotstuff", "network": {"model": "uniform", "delay_low_ms": 5, "delay_high_ms": 90}}
    counted = simulate(counting(**keys))
    timed = simulate(with_duration_s(counting(**keys), counted.engine.virtual_s))
    assert counted.digest == timed.digest


@pytest.mark.validate
def test_batched_votes_end_at_the_same_event():
    scenario = counting(2, committee__count=100, network={"model": "uniform", "delay_low_ms": 10, "delay_high_ms": 90})
    batched, single = simulate(scenario), simulate(scenario, observers=[EveryArrival()])
    assert (batched.engine.name, single.engine.name) == ("batched_votes", "events")
    assert (batched.digest, batched.consensus, batched.network) == (single.digest, single.consensus, single.network)


@pytest.mark.parametrize("protocol", ["pbft", "hotstuff"])
def test_blocks_in_flight_do_not_lower_the_throughput(protocol):
    result = simulate(counting(5, consensus__protocol=protocol, workload={"block_bytes": 2500}))
    per_s = 1e3 / result.consensus.block_interval_ms.p50
    assert result.consensus.chain_growth_per_s == pytest.approx(per_s, rel=1e-3)
    rates = result.consensus, result.running
    assert [each.transactions_per_s for each in rates] == pytest.approx([10 * per_s] * 2, rel=1e-3)
    assert result.workload.steady_transactions_per_s == pytest.approx(10 * per_s, rel=1e-3)
    assert result.workload.goodput_bytes_per_s == pytest.approx(2500 * per_s, rel=1e-3)


@pytest.mark.parametrize("protocol", quickly(["jolteon", "tendermint", "simplex", "alpenglow"], "jolteon".__eq__))
def test_faulty_leaders_are_met_in_whole_rotations(protocol):
    keys = {"consensus__protocol": protocol, "committee__count": 7, "workload": {"block_bytes": 2500}}
    short, long = (simulate(counting(blocks, fault=ONE_CRASH, **keys)) for blocks in (2, 40))
    assert short.engine.counted_blocks > 2
    assert short.consensus.transactions_per_s == pytest.approx(long.consensus.transactions_per_s, rel=0.01)
    assert simulate(counting(2, **keys)).engine.counted_blocks == 2


@pytest.mark.parametrize("protocol", ["pbft", "raft"])
def test_a_leader_with_many_blocks_in_flight_is_measured_over_whole_windows(protocol):
    scenario = counting(2, consensus__protocol=protocol, consensus__parameters__window=8, workload={"block_bytes": 250})
    result, timed = simulate(scenario), simulate(with_duration_s(scenario, 4))
    assert result.engine.counted_blocks == 8
    assert result.consensus.transactions_per_s == pytest.approx(timed.consensus.transactions_per_s, rel=0.04)


@pytest.mark.validate
def test_a_fault_of_a_relay_also_needs_whole_rotations():
    hole = [{"kind": "blackhole", "target": "sat/s1/04/09"}]
    keys = {"constellation": "starlink_shell1", "committee": [{"on": "orbit", "select": "random", "count": 40}]}
    with mock.patch("quorbit.network.model.count_crossings", wraps=count_crossings) as counted:
        result = simulate(counting(5, consensus__protocol="jolteon", network={"model": "latency"}, fault=hole, **keys))
    assert result.consensus.view_changes
    assert 0 < counted.call_count <= 2 + result.engine.virtual_s / 7, "only routes within the run are searched"


def test_a_host_group_that_twenty_blocks_would_miss_gets_its_turn():
    groups = [{"on": "laboratory", "count": 11}, {"on": "laboratory", "count": 1, "name": "far"}]
    result = simulate(counting(2, consensus__protocol="simplex", committee=groups))
    assert result.engine.counted_blocks == 12
    assert result.consensus.by_committee["far"].stale_rate.of == 1
    assert not result.warnings


@pytest.mark.parametrize(("share", "stable"), [(1.3, {False}), (0.85, {True, None})])
@pytest.mark.parametrize("protocol", quickly(["jolteon", "hotstuff", "tendermint", "streamlet"], "jolteon".__eq__))
def test_an_overload_shows_with_a_crashed_leader(protocol, share, stable):
    keys = {"consensus__protocol": protocol, "committee__count": 7, "fault": ONE_CRASH}
    capacity = simulate(counting(workload={"block_bytes": 25_000}, **keys)).consensus.transactions_per_s
    load = {"block_max_bytes": 25_000, "transactions_per_s": share * capacity}
    assert simulate(counting(15, workload=load, **keys)).workload.stable in stable


def test_a_stable_leader_needs_no_rotation():
    assert simulate(counting(2, committee__count=7, fault=ONE_CRASH)).engine.counted_blocks == 2


def test_followers_do_not_count_as_replicas():
    result = simulate(counting(follower=[{"on": "laboratory", "count": 9}]))
    assert result.engine.counted_blocks == result.consensus.finality_ms.count == 10


# Chains that stop, and chains that only seem to


@pytest.mark.parametrize(
    "world",
    [{}, {"constellation": "iridium", "committee": [{"on": "orbit", "count": 4}], "network": {}}],
    ids=["fixed", "moving"],
)
def test_a_lost_quorum_ends_the_run_at_the_first_timeout(world):
    scenario = counting(fault=[{"kind": "crash", "target": ["replica/1", "replica/2"]}], **world)
    result, timed = simulate(scenario), simulate(with_duration_s(scenario, 30))
    assert result.engine.virtual_s == 4
    assert result.outcome == timed.outcome
    assert result.outcome.detail == "2 of 4 votes are left, and it needs 3"
    assert not result.partial


class Tiring(Pbft):
    def on_message(self, sender, message):
        if self.now_ns < 1e9:
            super().on_message(sender, message)


def test_a_stop_without_a_cause_ends_the_run_long_before_its_limit():
    result = simulate(counting(), protocol=Tiring)
    assert result.outcome.kind == "stopped"
    assert 0 < result.engine.counted_blocks < 10
    assert result.engine.virtual_s < 200
    assert not notes(result, "few_blocks")


def test_a_few_replicas_that_go_on_alone_end_the_run():
    cut = [{"kind": "partition", "target": [f"replica/{number}" for number in range(3, 7)]}]
    weights = [30, 30, 30, 1, 1, 1, 1]
    result = simulate(
        counting(consensus__protocol="tendermint", committee__count=7, committee__weight=weights, fault=cut)
    )
    assert result.consensus.committed_blocks > 10
    assert result.consensus.finality_ms is None
    assert result.engine.virtual_s < 60


@pytest.mark.parametrize(
    "keys",
    [
        {"network__delay_ms": 8000},
        {"consensus__protocol": "tendermint", "network__delay_ms": 3000},
        {"compute__sign_us": 3e6},
        {"committee__count": 10, "fault": [{"kind": "crash", "target": ["replica/0", "replica/1", "replica/2"]}]},
        {
            "consensus__protocol": "raft",
            "consensus__parameters__propose_empty": False,
            "workload__transactions_per_s": 0.01,
        },
        {"fault": [{"kind": "crash", "target": "all", "window_s": [0.5, 400], "every_s": 3000}]},
    ],
    ids=["slow network", "growing timeouts", "slow processors", "crashed leaders", "idle", "hosts that return"],
)
def test_long_pauses_do_not_end_the_run(keys):
    result = simulate(counting(3, **{"workload__transactions_per_s": 1} | keys))
    assert result.engine.counted_blocks >= 3
    assert result.engine.virtual_s > 25


def test_a_late_first_transaction_is_waited_for():
    keys = {"consensus__parameters__propose_empty": False, "workload__transactions_per_s": 0.005}
    result = simulate(counting(1, seed=2, consensus__protocol="streamlet", **keys))
    assert result.outcome.kind == "healthy"
    assert result.engine.counted_blocks >= 1


def test_a_chain_without_load_ends_the_run_and_names_the_remedy():
    keys = {"consensus__parameters__propose_empty": False, "workload__transactions_per_s": 0}
    result = simulate(counting(consensus__protocol="raft", **keys))
    assert result.engine.virtual_s < 30
    assert result.outcome.kind == "healthy"
    (note,) = notes(result, "few_blocks")
    assert "give it a load" in note


# The limit


def test_a_run_that_reaches_its_limit_says_how_many_blocks_it_has():
    result = simulate(counting(20, duration_s=1.5))
    assert (result.engine.virtual_s, result.engine.counted_blocks, result.partial) == (1.5, 5, False)
    (note,) = notes(result, "few_blocks")
    assert "reached its limit of 1.5 s: 5 of 20 blocks became final" in note


def test_intervals_that_hold_far_fewer_blocks_are_reported():
    few, enough = (simulate(counting(20, **{INTERVAL: interval_ms})) for interval_ms in (20, 200))
    assert (few.engine.virtual_s, few.engine.counted_blocks, few.engine.lead_in_s) == (0.4, None, None)
    assert "2 of 20 blocks became final" in notes(few, "few_blocks")[0]
    assert not notes(enough, "few_blocks")


@pytest.mark.parametrize(
    ("file", "sets", "expected"),
    [
        ({"duration_blocks": 20}, [], (20, 3760)),
        ({"duration_blocks": 20, "duration_s": 5}, [], (20, 5)),
        ({"duration_s": 5}, [["duration_blocks=20"]], (20, 3760)),
        ({"duration_blocks": 20}, [["duration_s=5"]], (None, 5)),
        ({"duration_blocks": 20, "duration_s": 5}, [["duration_blocks=30"]], (30, 3840)),
        ({}, [["duration_s=5", "duration_blocks=20"]], (20, 5)),
        ({}, [["duration_blocks=20", "duration_s=5"]], (20, 5)),
        ({}, [["duration_s=5"], ["duration_blocks=20"]], (20, 3760)),
        ({}, [["duration_blocks=20"], ["duration_s=5"]], (None, 5)),
        ({"duration_blocks": 20}, [["consensus.delta_ms=1000"]], (20, 3920)),
        ({"duration_blocks": 20}, [[f"{INTERVAL}=100"]], (None, 2)),
        ({"duration_blocks": 20, "duration_s": 5}, [[f"{INTERVAL}=1000"]], (None, 5)),
        ({"duration_blocks": 20, "duration_s": 5}, [[f"{INTERVAL}=100"], [f"{INTERVAL}=0"]], (20, 5)),
    ],
)
def test_a_time_beside_the_blocks_is_a_limit_and_any_other_replaces_them(file, sets, expected):
    loaded = stored = make_scenario(LABORATORY | file)
    for settings in sets:
        loaded = changed_scenario(loaded, settings)
        stored = make_scenario(tomllib.loads(stored.toml()), settings)
    words = spread_options([word for settings in sets for word in ("--set", *settings)])
    typed = make_scenario(LABORATORY | file, words[1::2])
    assert [(each.duration_blocks, each.duration_s) for each in (loaded, stored, typed)] == [expected] * 3


@pytest.mark.parametrize(
    ("interval_ms", "limit_s", "unused"),
    [(100, 60, ["duration_s"]), (100, 0.2, ["duration_blocks"]), (100, 0.3, []), (0, 60, [])],
)
def test_with_a_block_interval_the_longer_length_is_unused(interval_ms, limit_s, unused):
    settings = [f"{INTERVAL}={interval_ms}", "duration_blocks=3", f"duration_s={limit_s}"]
    in_file = counting(3, duration_s=limit_s, **{INTERVAL: interval_ms})
    for scenario in (make_scenario(LABORATORY, settings), make_scenario(LABORATORY, settings[::-1]), in_file):
        assert [key for (key,) in unused_keys(scenario)] == unused
    assert not unused_keys(make_scenario(tomllib.loads(in_file.toml())))


def test_a_length_that_is_cut_gets_one_note_with_the_remedy():
    paced, counted = (counting(20, duration_s=2, **{INTERVAL: interval_ms}) for interval_ms in (200, 0))
    result = simulate(paced)
    assert "few_blocks" in [each.kind for each in result.caveats]
    assert [each for each in result.warnings if "duration_blocks" in each] == [
        "duration_blocks has no effect beside duration_s, which ends the run first, after 2 s;"
        " to run longer, remove duration_s"
    ]
    in_study = simulate(excuse_among({"paced": paced, "counted": counted})["paced"])
    assert "reached its limit of 2 s" in " ".join(in_study.warnings)


def test_a_reused_world_does_not_lift_the_limits():
    with pytest.raises(ScenarioError, match="blocks would need"):
        world_for(counting(10**11), build_world(counting()))


def test_a_reused_world_needs_no_memory_for_its_network_again(monkeypatch):
    world, scenario = build_world(counting(2)), counting(3)
    total_bytes = sum(need.memory_bytes for need in resource_estimate.needs_of(scenario))
    monkeypatch.setattr(resource_estimate, "free_bytes", lambda: total_bytes - 1)
    assert world_for(scenario, world).delays is world.delays
    with pytest.raises(resource_estimate.NoMemoryError):
        build_world(scenario)


def test_a_study_with_a_variant_beyond_the_limits_starts_no_run(tmp_path, capsys):
    assert main(["sweep", "smoke", "--vary", f"duration_blocks=2,{10**11}", "--out", str(tmp_path / "out")]) == 2
    assert f"duration_blocks={10**11}: " in capsys.readouterr().err
    with pytest.raises(ScenarioError, match=r"blocks would need.*\nno run has started; change the variant"):
        run_study("smoke", vary={"duration_blocks": [2, 10**11]}, out=tmp_path / "out")
    assert not (tmp_path / "out").exists()


def test_the_memory_of_this_machine_limits_neither_a_cluster_nor_stored_runs(monkeypatch):
    plan = plan_study(counting(), {})
    monkeypatch.setattr(resource_estimate, "free_bytes", lambda: 1)
    plan.check_limits(set(), on_cluster=True)
    plan.check_limits({job.key for job in plan.jobs(1)})
    with pytest.raises(resource_estimate.NoMemoryError):
        plan.check_limits(set())


def test_limits_on_resources_count_the_blocks_and_not_the_limit():
    assert simulate(counting(1, workload__transactions_per_s=2e6, duration_s=1e6)).engine.counted_blocks == 1
    with pytest.raises(ScenarioError, match=r"duration_blocks = 100000000000: .* blocks would need"):
        simulate(counting(10**11, workload__transactions_per_s=0))


def test_progress_counts_blocks_and_estimates_the_end():
    seen = []
    result = simulate(counting(100, committee__count=7), progress=seen.append)
    middle = seen[len(seen) // 2]
    assert progress_text(middle).startswith(f"{middle.counted[0]} / 100 blocks")
    assert 0 < middle.counted[0] < 100
    assert middle.duration_s == pytest.approx(result.engine.virtual_s, rel=0.05)


def test_progress_expects_the_blocks_of_a_whole_rotation():
    seen = []
    scenario = counting(2, consensus__protocol="tendermint", committee__count=13, fault=ONE_CRASH)
    counted = simulate(scenario, progress=seen.append).engine.counted_blocks
    assert counted > 2
    assert seen[-1].counted == (counted, counted)
    assert all(each.counted[0] <= each.counted[1] for each in seen)


def test_a_stored_run_repeats(tmp_path):
    result = simulate(counting())
    result.write(tmp_path)
    assert Result.read(tmp_path).engine.counted_blocks == 10
    assert simulate(load_scenario(tmp_path / "scenario.toml")).digest == result.digest


# Timelines


@pytest.mark.parametrize(
    "keys",
    [
        {"fault": [{"kind": "crash", "target": "leader", "window_s": [1, 2]}]},
        {"expect__progress_after_s": 1},
        {"consensus__epochs": {"length_s": 5}},
    ],
    ids=str,
)
def test_a_timeline_is_refused_with_the_remedy(keys):
    with pytest.raises(ScenarioError, match="may end at any time; give duration_s instead") as refusal:
        counting(**keys)
    assert len(refusal.value.problems) == 1
    assert make_scenario(LABORATORY, set={key.replace("__", "."): value for key, value in keys.items()})


@pytest.mark.parametrize("served", [False, True])
def test_real_time_is_refused_with_the_remedy(served):
    assert needs_stepping(counting()) == "a run that counts blocks (duration_blocks)"
    with pytest.raises(ScenarioError, match=r"duration_blocks = 10: .* give duration_s instead"):
        check_for_nodes(counting(), served=served)


STATIONS = {
    "constellation": "kuiper_shell1",
    "ground_stations": ["London", "Paris", "Tokyo", "Frankfurt"],
    "committee": [{"on": "ground", "count": 4}],
    "network": {"model": "full"},
}
IN_ORBIT = {"constellation": "iridium", "committee": [{"on": "orbit", "count": 4}], "network": {"model": "full"}}


@pytest.mark.parametrize(
    ("keys", "events", "needed_s"),
    quickly(
        [
            ({"fault": [{"kind": "crash", "target": "all", "crashes_per_day": 50}]}, "random crashes", 432),
            (STATIONS | {"network.gsl_acquisition_s": 2}, "handovers", 62),
            (STATIONS | {"ground_station.0": {"name": "Sydney", "dish": "starlink"}}, "dish pauses", 16),
            (IN_ORBIT | {"fault": [{"kind": "crash", "target": "replica/1", "during": "shadow"}]}, "eclipses", 5400),
        ],
        lambda case: case[1] == "random crashes",
    ),
)
def test_a_run_that_ends_before_recurring_events_says_so_in_one_note(keys, events, needed_s):
    result = simulate(counting(3, **keys))
    (note,) = notes(result, "missed_events")
    assert f"ends before its {events} can show" in note
    assert f"duration_s={needed_s} " in note
    assert not [each for each in result.warnings if "changed nothing" in each]


@pytest.mark.validate
def test_a_chain_waits_for_satellites_that_bring_its_routes():
    sparse = {"constellation": "iridium", "ground_stations": ["Tokyo", "London", "Sydney", "Paris"]}
    result = simulate(counting(3, **STATIONS | sparse))
    assert "2 of 4 replicas are connected" in result.warnings[0]
    assert (result.engine.counted_blocks, result.outcome.kind) == (3, "healthy")


def test_events_that_a_run_has_seen_get_no_note():
    result = simulate(
        counting(40, fault=[{"kind": "slow", "target": "all", "delay_ms": 9, "window_s": [0, 1], "every_s": 2}])
    )
    assert result.faults[0].effect.count
    assert not notes(result, "missed_events")


# Advice


@pytest.mark.parametrize(
    ("keys", "remedy"),
    [
        ({}, "try --set duration_blocks=20"),
        ({"fault": [{"kind": "slow", "target": "all", "delay_ms": 1, "window_s": [0, 0.05]}]}, "try --set duration_s="),
        ({INTERVAL: 1000}, "try --set duration_s="),
        ({"duration_blocks": 5}, "try --set duration_blocks=5 duration_s="),
    ],
    ids=["steady", "timeline", "interval", "limit"],
)
def test_the_remedy_for_too_few_blocks_decides_the_run(keys, remedy):
    scenario = make_scenario(LABORATORY, set={"duration_s": 0.1} | keys)
    outcome = simulate(scenario).outcome
    assert outcome.kind == "undecided"
    assert outcome.remedy.startswith(remedy)
    assert simulate(changed_scenario(scenario, outcome.remedy.split()[2:])).outcome.kind == "healthy"
