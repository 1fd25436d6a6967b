"""Simultaneous faults draw their victims independently, and a run says if they hit fewer replicas for that."""

import pytest

from quorbit.world.build import build_world
from tests.ideal import make_scenario

CRASH, OUTAGE = ({"kind": kind, "target": "all", "count": 2} for kind in ("crash", "outage"))
SILENT = {"kind": "byzantine", "behaviour": "silent", "target": "all", "count": 2}
TABLES = {
    "duration_s": 20,
    "network": {"model": "fixed", "delay_ms": 20},
    "committee": [{"name": name, "on": "laboratory", "count": 5} for name in ("one", "two")],
}


def draws(faults):
    """Yield for some seeds the victims of each fault, and the warnings on them."""
    for seed in range(1, 9):
        world = build_world(make_scenario(TABLES | {"fault": faults, "seed": seed}), warn=False)
        victims = [world.target(fault.targets).replicas for fault in world.faults]
        yield victims, [each for each in world.warnings if "fewer replicas" in each]


@pytest.mark.parametrize(
    "faults",
    [
        [CRASH, SILENT],
        [CRASH | {"window_s": [1, 6]}, CRASH | {"window_s": [5, 9]}],
        [OUTAGE, {"kind": "crash", "target": "all", "share": 0.3}],
        [SILENT, {"kind": "crash", "target": ["replica/0", "replica/7"]}],
        [SILENT, CRASH | {"window_s": [1, 2], "every_s": 5}],
        [SILENT | {"window_s": [5, 9]}, CRASH | {"window_s": [1, 2], "every_s": 5}],
    ],
)
def test_a_warning_counts_the_victims_exactly_if_two_faults_share_one(faults):
    seen = set()
    for (one, other), warnings in draws(faults):
        assert len(warnings) == bool(one & other)
        assert all(f": {len(one | other)} instead of {len(one) + len(other)};" in each for each in warnings)
        seen.add(len(warnings))
    assert seen == {0, 1}


@pytest.mark.parametrize(
    "faults",
    [
        [CRASH | {"window_s": [1, 5]}, CRASH | {"window_s": [5, 9]}],
        [CRASH | {"window_s": [1, 2], "every_s": 4}, CRASH | {"window_s": [3, 4], "every_s": 4}],
        [CRASH, {"kind": "slow", "delay_ms": 5, "target": "all", "count": 5}],
        [CRASH | {"crashes_per_day": 1}, SILENT],
        [{"kind": "byzantine", "behaviour": "silent", "target": "one"}, CRASH | {"target": "one"}],
    ],
)
def test_a_common_victim_that_is_meant_or_harmless_gets_no_warning(faults):
    found = list(draws(faults))
    assert any(one & other for (one, other), _ in found)
    assert not any(warnings for _, warnings in found)


def test_the_advised_targets_hit_all_the_replicas_that_were_asked_for():
    for (one, other), warnings in draws([CRASH | {"target": "one"}, SILENT | {"target": "two"}]):
        assert (len(one | other), warnings) == (4, [])


def test_three_draws_that_meet_get_one_warning_with_their_sum():
    found = list(draws([CRASH | {"count": 4}] * 3))
    assert [len(warnings) for _, warnings in found] == [1] * len(found)
    chained = [(victims, warning) for victims, (warning,) in found if "fault[0], fault[1], fault[2]" in warning]
    assert chained
    assert all(f": {len(frozenset().union(*victims))} instead of 12;" in warning for victims, warning in chained)


def test_faults_that_take_turns_are_not_added_up():
    turns = [CRASH | {"count": 1, "window_s": [begin, begin + 1]} for begin in range(5)]
    found = [each for _, warnings in draws([SILENT | {"count": 6}, *turns]) for each in warnings]
    assert found
    assert all(": 6 instead of 7;" in each for each in found)
