"""Simultaneous faults draw different victims."""

import pytest

from quorbit import ScenarioError
from quorbit.node.random_streams import sample_indices
from quorbit.world.build import build_world, world_for
from tests.ideal import make_scenario

CRASH, OUTAGE = ({"kind": kind, "target": "all", "count": 2} for kind in ("crash", "outage"))
SILENT = {"kind": "byzantine", "behaviour": "silent", "target": "all", "count": 2}
SLOW = {"kind": "slow", "delay_ms": 5, "target": "all"}
TABLES = {
    "duration_s": 20,
    "network": {"model": "fixed", "delay_ms": 20},
    "committee": [{"name": name, "on": "laboratory", "count": 5} for name in ("one", "two")],
}
ORBIT = {"duration_s": 1, "constellation": "iridium", "committee": [{"on": "orbit", "count": 7}]}
SEEDS = range(1, 7)


def victims(faults, seed):
    world = build_world(make_scenario(TABLES | {"fault": faults, "seed": seed}), warn=False)
    return [world.target(fault.targets).replicas for fault in world.faults]


@pytest.mark.parametrize(
    "faults",
    [
        [CRASH | {"count": 5}, SILENT | {"count": 5}],
        [CRASH | {"count": 5, "window_s": [1, 6]}, CRASH | {"count": 5, "window_s": [5, 9]}],
        [OUTAGE | {"count": 7}, {"kind": "crash", "target": "all", "share": 0.3}],
        [SILENT | {"count": 5}, {"kind": "crash", "target": "two"}],
        [SILENT | {"count": 8, "window_s": [5, 9]}, CRASH | {"window_s": [1, 2], "every_s": 5}],
        [CRASH | {"count": 6}, SILENT | {"target": "one", "count": 4}],
        [CRASH | {"kind": "partition", "count": 4}, SLOW | {"count": 3}, CRASH | {"count": 3}],
    ],
    ids=["together", "overlapping", "share", "written", "repeating", "narrow target", "on messages"],
)
def test_faults_that_ask_for_all_replicas_between_them_hit_all(faults):
    for seed in SEEDS:
        assert sorted(replica for each in victims(faults, seed) for replica in each) == [*range(10)]


def test_a_lasting_fault_shares_no_victim_with_faults_that_take_turns():
    turns = [CRASH | {"window_s": [begin, begin + 1]} for begin in range(1, 6)]
    for seed in SEEDS:
        *crashed, silent = victims([*turns, SILENT | {"count": 8}], seed)
        assert all(len(each | silent) == 10 for each in crashed)


def test_if_replicas_must_be_shared_a_crash_takes_a_slow_one_and_not_a_silent_one():
    for seed in SEEDS:
        _, silent, crashed = victims([SLOW | {"count": 8}, SILENT | {"count": 5}, CRASH | {"count": 5}], seed)
        assert len(silent | crashed) == 10


@pytest.mark.parametrize(
    "other",
    [SILENT | {"count": 8, "window_s": [0, 5]}, SLOW | {"target": "one"}, CRASH | {"target": "one", "count": 0}],
    ids=["earlier", "a slow region", "idle"],
)
def test_other_faults_leave_a_draw_as_it_is(other):
    for seed in SEEDS:
        assert victims([other, CRASH | {"window_s": [5]}], seed)[1] == set(sample_indices(seed, "fault/1", 2, 10))


def test_a_larger_count_includes_a_smaller_one():
    for seed in SEEDS:
        smaller, larger = (victims([SILENT, CRASH | {"count": count}], seed)[1] for count in (3, 9))
        assert smaller < larger


@pytest.mark.parametrize("among", ["satellites", "links"])
def test_satellites_and_links_are_drawn_apart_and_only_once(among):
    faults = [{"kind": kind, "target": "shell/s1", "among": among, "share": 0.4} for kind in ("outage", "blackhole")]
    scenario = make_scenario(ORBIT | {"fault": faults})
    world = build_world(scenario, warn=False)
    one, other = (set(fault.targets) for fault in world.faults)
    assert len(one | other) == 2 * len(one) > 50
    assert world_for(world.scenario, world).faults == world_for(scenario, world).faults == world.faults


@pytest.mark.parametrize("other", [SLOW | {"share": 1.0}, CRASH | {"count": 7}, {"kind": "crash", "target": "all"}])
def test_a_fault_on_replicas_does_not_shield_their_satellites(other):
    outage = {"kind": "outage", "target": "shell/s1", "among": "satellites", "share": 0.5}
    alone, beside = (
        build_world(make_scenario(ORBIT | {"fault": faults}), warn=False) for faults in ([outage], [outage, other])
    )
    assert alone.target(alone.faults[0].targets).replicas
    assert beside.faults[0] == alone.faults[0]


@pytest.mark.parametrize(("kind", "target"), [("outage", "shell/s1"), ("blackhole", ["plane/s1/0", "plane/s1/1"])])
def test_a_share_of_satellites_must_say_what_it_draws(kind, target):
    tables = ORBIT | {"committee": [{"on": "orbit", "count": 12, "select": "first"}]}
    fault = {"kind": kind, "target": target, "share": 0.5}
    with pytest.raises(
        ScenarioError, match=r'share = 0.5: would draw from the 12 replicas .* add among = "satellites"'
    ):
        build_world(make_scenario(tables | {"fault": [fault]}), warn=False)
    world = build_world(make_scenario(tables | {"fault": [fault | {"among": "replicas"}]}), warn=False)
    assert len(world.faults[0].targets) == 6


@pytest.mark.parametrize(("kind", "hosts"), [("crash", 8), ("outage", 66)])
def test_a_share_of_a_shell_that_has_one_meaning_needs_no_more(kind, hosts):
    tables = {
        "committee": [{"on": "orbit", "count": hosts}],
        "fault": [{"kind": kind, "target": "shell/s1", "share": 0.5}],
    }
    assert len(build_world(make_scenario(ORBIT | tables), warn=False).faults[0].targets) == hosts // 2
