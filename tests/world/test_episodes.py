"""Faults that recur: each satellite is struck while it is in the shadow or in the belt, and nobody else; crashes are
drawn anywhere."""

from itertools import pairwise

import numpy as np
import pytest

from quorbit import ScenarioError, simulate
from quorbit.network.space.conditions import Shadow
from quorbit.node.protocol_registry import load_protocol
from quorbit.world.build import build_world
from quorbit.world.run_settings import run_config_of
from tests.ideal import make_scenario

ORBIT = {
    "duration_s": 1500,
    "shell": [{"name": "s1", "planes": 8, "satellites_per_plane": 8, "altitude_km": 1200, "inclination_deg": 30}],
    "network": {"isl_max_range_km": 8_000, "update_interval_s": 60},
    "ground_station": [{"name": "quito", "latitude_deg": 0, "longitude_deg": -78}],
    "committee": [{"on": "s1", "select": "random", "count": 7}],
    "consensus": {"protocol": "pbft", "delta_ms": 500},
    "workload": {"transactions_per_s": 0},
}
DARK = {"kind": "crash", "target": "all", "during": "shadow"}


def orbit(*faults, **tables):
    return make_scenario({**ORBIT, "fault": list(faults), **tables})


def dark_at(world, at_s):
    """Replicas on satellites in the shadow, looked at one by one."""
    places = np.array([world.constellation.endpoints.index(endpoint) for endpoint in world.delays.endpoints])
    return set(np.flatnonzero(Shadow().holds(world.constellation, places, at_s)).tolist())


def struck_at(world, at_s, fault=0):
    return {
        replica
        for episode in world.episodes[fault]
        if round(at_s * 1e9) in episode.window
        for replica in episode.target.replicas
    }


def test_who_is_in_the_shadow_is_struck():
    """Also by a shadow that began before the start, and by one that goes on after the end."""
    world = build_world(orbit(DARK))
    seen = [dark_at(world, at_s) for at_s in range(0, 1501, 100)]
    assert [struck_at(world, at_s) for at_s in range(0, 1501, 100)] == seen
    assert seen[0]
    assert len(set(map(frozenset, seen))) > 3


def test_a_battery_lasts_for_a_while():
    plain, later = build_world(orbit(DARK)), build_world(orbit({**DARK, "after_s": 300}))
    entered = {each.target.replicas: each.window.begin_ns for each in plain.episodes[0] if each.window.begin_ns}
    assert entered
    found = {each.target.replicas: each.window.begin_ns for each in later.episodes[0]}
    for replicas, begin_ns in entered.items():
        if begin_ns < 1200e9:
            assert found[replicas] == begin_ns + 300 * 10**9


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("after_s", [9000, 10**7])
def test_who_never_leaves_the_belt_was_there_long_ago(after_s):
    high = {**ORBIT["shell"][0], "altitude_km": 3000, "inclination_deg": 0, "planes": 1}
    world = build_world(orbit({**DARK, "during": "belt", "after_s": after_s}, shell=[high]))
    assert struck_at(world, 0) == set(range(7))


def test_a_window_and_a_condition_mean_both_at_once():
    world = build_world(orbit({**DARK, "window_s": [200, 900]}))
    assert struck_at(world, 199) == struck_at(world, 900) == set()
    assert struck_at(world, 200) == dark_at(world, 200)
    assert struck_at(world, 800) == dark_at(world, 800)


@pytest.mark.validate
@pytest.mark.parametrize(
    "more", [{"kind": "slow", "delay_ms": 50}, {"kind": "loss", "rate": 0.5}, {"kind": "partition"}]
)
def test_messages_are_struck_while_one_of_their_ends_is_dark(more):
    result = simulate(orbit({"target": "shell/s1", "during": "shadow", **more}, duration_s=20))
    (fault,) = result.faults
    assert fault.effect.count > 0
    assert fault.struck_s == [(0.0, 20.0)]


def test_lasers_sleep_too():
    """An outage also takes satellites without a replica away."""
    world = build_world(orbit({"kind": "outage", "target": "all", "during": "shadow"}))
    assert len({place for episode in world.episodes[0] for place in episode.target.endpoints}) > 7
    start = world.delays.at(0).reachable
    dark = sorted(dark_at(world, 0))
    assert not start[dark].any(axis=1, where=~np.eye(7, dtype=bool)[dark]).any()


def test_an_outage_where_no_satellite_comes_changes_nothing():
    nowhere = {"kind": "outage", "target": "all", "during": "belt", "protons_per_cm2_s": 10**9}
    assert build_world(orbit(nowhere)).outage_effect(0) == 0


@pytest.mark.validate
def test_replicas_lie_in_the_dark_and_are_honest_in_the_sun():
    lying = {"kind": "byzantine", "behaviour": "silent", "target": "all", "during": "shadow"}
    result = simulate(orbit(lying, duration_s=20, expect={"progress": False}))
    assert result.faults[0].effect.count
    world = build_world(orbit(lying))
    config = run_config_of(world, load_protocol("pbft"))
    for at_s in (0, 700, 1400):
        lies = {replica for each in config.adversaries for replica in each.replicas if each.active(round(at_s * 1e9))}
        assert lies == dark_at(world, at_s)


@pytest.mark.validate
def test_a_result_says_that_everybody_lied_at_some_time():
    """Else it would only say that nothing was committed."""
    lying = {"kind": "byzantine", "behaviour": "silent", "target": "all", "during": "shadow"}
    seldom = {"protocol": "simplex", "delta_ms": 500, "parameters": {"block_interval_ms": 100_000}}
    result = simulate(
        orbit(lying, duration_s=7000, consensus=seldom, network={**ORBIT["network"], "update_interval_s": 600})
    )
    assert result.consensus.committed_blocks == 0
    assert any("no honest replica is left to commit" in warning for warning in result.warnings)


@pytest.mark.validate
def test_the_result_says_who_slept_and_for_how_long_there_was_no_quorum():
    seldom = {"protocol": "simplex", "delta_ms": 500, "parameters": {"block_interval_ms": 10_000}}
    result = simulate(orbit(DARK, consensus=seldom))
    world = result.sky
    down = [len(dark_at(world, at_s)) for at_s in range(1500)]
    assert result.consensus.downtime.at_once == max(down)
    assert result.consensus.downtime.without_quorum_s == pytest.approx(sum(count > 2 for count in down), abs=5)


def test_a_fault_that_meets_nobody_fails_nothing():
    result = simulate(orbit({**DARK, "during": "belt", "protons_per_cm2_s": 10**6}, duration_s=10))
    assert result.ok
    assert result.faults[0].struck_s == []
    assert (result.consensus.downtime.at_once, result.consensus.downtime.without_quorum_s) == (0, 0)
    assert any("during belt changed nothing: it affected no target" in warning for warning in result.warnings)


def test_nothing_recovers_from_a_fault_that_struck_nobody():
    result = simulate(orbit({**DARK, "after_s": 5000, "window_s": [1, 5]}, duration_s=10))
    assert result.faults[0].recovery is None


def test_two_faults_that_put_the_same_replicas_to_sleep_say_so():
    result = simulate(orbit(DARK, DARK, duration_s=10))
    assert result.consensus.downtime.at_once > 0
    assert [warning for warning in result.warnings if "no crashes while it was active" in warning] == []
    assert sum("was down because of another fault" in warning for warning in result.warnings) == 2


@pytest.mark.validate
def test_radiation_crashes_computers_in_proportion():
    """Twice the rate, twice as many; whoever is down cannot crash. Each replica has dice of its own."""
    shell = {**ORBIT["shell"][0], "altitude_km": 1500}
    drawn = {"kind": "crash", "target": "all", "during": "belt", "reboot_s": 1}

    def crashes(per_day, seed=1):
        return build_world(orbit({**drawn, "crashes_per_day": per_day}, shell=[shell], seed=seed)).episodes[0]

    few, many = (sum(len(crashes(per_day, seed)) for seed in range(8)) for per_day in (20, 40))
    assert few > 60
    assert 1.5 < many / few < 2.6
    assert {each.window.end_ns - each.window.begin_ns for each in crashes(20)} == {10**9}


def laboratory(count=40, seed=3, **fault):
    drawn = {"kind": "crash", "target": "all", "crashes_per_day": 96, "reboot_s": 100, **fault}
    return make_scenario(
        {
            "seed": seed,
            "duration_s": 86_400,
            "committee": [{"on": "laboratory", "count": count}],
            "consensus": {"protocol": "simplex", "delta_ms": 500, "parameters": {"block_interval_ms": 600_000}},
            "network": {"model": "fixed", "delay_ms": 50},
            "workload": {"transactions_per_s": 0},
            "fault": [drawn],
        }
    )


def crashes_by_replica(scenario):
    found = {}
    for each in build_world(scenario).episodes[0]:
        (replica,) = each.target.replicas
        found.setdefault(replica, []).append((each.window.begin_ns, each.window.end_ns))
    return found


def test_computers_crash_anywhere_at_the_rate_that_is_given():
    """Every 900 s while it is up, and it is down for 100 s each time: 86.4 crashes a day."""
    found = crashes_by_replica(laboratory())
    assert sorted(found) == list(range(40))
    counts = np.array([len(windows) for windows in found.values()])
    assert abs(counts.mean() - 86.4) < 3 * counts.std() / 40**0.5
    assert 6 < counts.std() < 11  # 86.4**0.5 * 0.9, as it cannot crash while it is down
    for windows in found.values():
        assert {end_ns - begin_ns for begin_ns, end_ns in windows} == {100 * 10**9}
        assert all(end_ns <= begin_ns for (_, end_ns), (begin_ns, _) in pairwise(windows))


def test_crashes_are_drawn_for_each_replica_from_the_seed():
    """Whoever else is a target changes nothing."""
    all_crash, some = (
        crashes_by_replica(laboratory()),
        crashes_by_replica(laboratory(target=["replica/3", "replica/7"])),
    )
    assert some == {replica: all_crash[replica] for replica in (3, 7)}
    assert all_crash[3] != all_crash[7]
    assert crashes_by_replica(laboratory(seed=4))[3] != all_crash[3]


def test_crashes_are_drawn_inside_the_window_only():
    found = crashes_by_replica(laboratory(window_s=[20_000, 40_000]))
    begins = [begin_ns for windows in found.values() for begin_ns, _ in windows]
    assert 20_000e9 <= min(begins) < 21_000e9
    assert 39_000e9 < max(begins) < 40_000e9


@pytest.mark.validate
def test_a_result_says_when_somebody_had_crashed():
    scenario = laboratory(count=4, crashes_per_day=20, reboot_s=1000)
    result, (episodes,) = simulate(scenario), build_world(scenario).episodes
    assert result.ok
    (fault,) = result.faults
    assert fault.effect.count == len([each for each in episodes if each.window.begin_ns < 86_400e9])
    assert fault.struck_s[0][0] == episodes[0].window.begin_ns / 1e9
    assert result.consensus.downtime.at_once >= 1
    seldom = simulate(laboratory(count=4, crashes_per_day=1e-6))
    assert seldom.ok
    assert "fault crash of all changed nothing: it affected no target" in seldom.warnings


@pytest.mark.parametrize(
    ("fault", "where", "said"),
    [
        ({"after_s": 5, "during": None}, "after_s", "has no effect without during"),
        ({"protons_per_cm2_s": 5}, "protons_per_cm2_s", 'belongs to during = "belt", not to during = "shadow"'),
        (
            {"crashes_per_day": 5},
            "crashes_per_day",
            'belongs to kind = "crash", without during or with during = "belt"',
        ),
        ({"crashes_per_day": 5, "kind": "outage", "during": None}, "crashes_per_day", 'belongs to kind = "crash"'),
        ({"reboot_s": 5, "during": None}, "reboot_s", "has no effect without crashes_per_day"),
        ({"during": "belt", "reboot_s": 5}, "reboot_s", "has no effect without crashes_per_day"),
        ({"during": "belt", "crashes_per_day": 5, "after_s": 5}, "after_s", "has no effect with crashes_per_day"),
        ({"kind": "outage", "target": "link/sat/s1/00/00~sat/s1/00/01"}, "target", "name its satellites"),
        ({"target": "gs/quito", "kind": "slow", "delay_ms": 1}, "target", "affects no replica"),
        ({"during": "eclipse"}, "during", 'must be one of "shadow", "belt"'),
    ],
)
def test_mistakes_name_the_key(fault, where, said):
    with pytest.raises(ScenarioError) as error:
        build_world(orbit({key: value for key, value in {**DARK, **fault}.items() if value is not None}))
    assert f"fault[0].{where}" in str(error.value)
    assert said in str(error.value)


def test_a_longer_run_needs_another_world():
    """Satellites come into the shadow again."""
    world = build_world(orbit(DARK))
    with pytest.raises(ValueError, match="differs in duration_s"):
        simulate(orbit(DARK, duration_s=2000), sky=world)


@pytest.mark.parametrize("kind", ["partition", "one_way_partition"])
def test_a_partition_of_all_during_shadow_cuts_dark_satellites_off_from_lit_ones(kind):
    scenario = orbit({**DARK, "kind": kind}, duration_s=1)
    assert 0 < len(struck_at(build_world(scenario), 0)) < 7
    assert simulate(scenario).faults[0].effect.count > 0


def test_a_partition_of_all_needs_a_condition_or_a_count():
    fault = {"kind": "partition", "target": "all"}
    assert len(struck_at(build_world(orbit({**fault, "count": 2})), 0)) == 2
    with pytest.raises(ScenarioError, match="the other side of the partition"):
        orbit(fault)


def test_a_crash_of_a_replica_that_is_down_in_the_shadow_is_a_warning():
    dark = min(dark_at(build_world(orbit()), 0))
    crash = {"kind": "crash", "target": f"replica/{dark}", "window_s": [0.2, 0.4]}
    result = simulate(orbit({**DARK, "target": f"replica/{dark}"}, crash, duration_s=3, expect={"progress": dark > 0}))
    assert result.ok
    assert any("changed nothing: its target was down because of another fault" in each for each in result.warnings)


def test_radiation_crashes_no_geostationary_satellite():
    high = {**ORBIT["shell"][0], "altitude_km": 35_786, "inclination_deg": 0, "planes": 1}
    assert build_world(orbit({**DARK, "during": "belt", "crashes_per_day": 1e6}, shell=[high])).episodes == ((),)


def test_crashes_keep_their_rate_when_a_reboot_takes_less_than_a_millisecond():
    fault = {"kind": "crash", "target": "replica/0", "crashes_per_day": 8.64e8, "reboot_s": 1e-9, "window_s": [0, 0.1]}
    (episodes,) = build_world(orbit(fault)).episodes
    assert len(episodes) == pytest.approx(1000, rel=0.1)
    assert all(one.window.end_ns <= other.window.begin_ns for one, other in pairwise(episodes))
