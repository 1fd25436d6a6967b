"""Host groups whose written `select` puts them on the same endpoints stay there, and get a warning."""

from collections import Counter

import pytest

from quorbit import make_scenario, simulate
from quorbit.diagnosis.shared_endpoints import shared_endpoint_warnings
from quorbit.world.build import build_world

CITIES = ["London", "Paris", "Tokyo", "Sydney", "New York", "Frankfurt"]
BASE = {"constellation": "iridium", "ground_stations": CITIES, "duration_s": 1}


def groups(*counts, on="orbit", select="spread"):
    return [{"name": f"g{number}", "on": on, "count": count, "select": select} for number, count in enumerate(counts)]


def world_of(committee):
    return build_world(make_scenario(BASE | {"committee": committee}), warn=False)


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    "committee",
    [
        groups(1, 1, 1),
        groups(2, 2, on="ground"),
        groups(33, 33),
        groups(3, 3, on="terrestrial"),
        groups(2, 2, select="first"),
        [*groups(4), {"on": "orbit", "select": ["sat/s1/00/00"], "count": 1}],
    ],
)
def test_without_select_each_replica_gets_its_own_endpoint(committee):
    world = world_of(committee)
    (warning,) = shared_endpoint_warnings(world)
    assert Counter(world.hosts).most_common(1)[0][0] in warning
    advised = world_of([committee[0], *({"on": each["on"], "count": each["count"]} for each in committee[1:])])
    assert len(set(world.hosts)) < len(set(advised.hosts)) == len(world.hosts)
    assert not list(shared_endpoint_warnings(advised))


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    "committee",
    [
        [{"on": "ground"}, {"on": "ground"}],
        groups(4, 4, on="ground"),
        groups(2, 2, select=["sat/s1/00/00", "sat/s1/00/01"]),
        groups(2, 2, 2, 2, on="ground"),
        [*groups(4), {"on": "orbit", "select": "plane:0"}],
        groups(22, 1),
    ],
)
def test_sharing_that_is_meant_unavoidable_or_slight_gets_no_warning(committee):
    world = world_of(committee)
    assert len(set(world.hosts)) < len(world.hosts)
    assert not list(shared_endpoint_warnings(world))


def test_a_run_has_the_warning_and_no_host_moves():
    tables = {"committee": groups(2, 2), "duration_s": 0.01, "expect": {"progress": False}}
    result = simulate(make_scenario(BASE | tables))
    assert sum("host groups share endpoints (g0, g1): 4 replicas are on 2" in each for each in result.warnings) == 1
