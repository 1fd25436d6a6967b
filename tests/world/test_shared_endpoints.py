"""Host groups that land on the same endpoints stay there, and get a warning whose advice works."""

from collections import Counter

import pytest

from quorbit import simulate
from quorbit.diagnosis.shared_endpoints import shared_endpoint_warnings
from quorbit.world.build import build_world
from tests.ideal import make_scenario

CITIES = ["London", "Paris", "Tokyo", "Sydney", "New York", "Frankfurt"]
BASE = {"constellation": "iridium", "ground_stations": CITIES, "duration_s": 1, "network": {"terrestrial": "fibre"}}


def groups(*counts, on="orbit", **keys):
    return [{"name": f"g{number}", "on": on, "count": count, **keys} for number, count in enumerate(counts)]


def world_of(committee, settings=(), **tables):
    return build_world(make_scenario(BASE | {"committee": committee} | tables, settings), warn=False)


def advised_settings(warning):
    return warning.partition("--set ")[2].split()


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    ("committee", "tables"),
    [
        (groups(1, 1, 1), {}),
        (groups(7, 3), {"fault": [{"kind": "crash", "target": "sat/s1/02/00"}]}),
        (groups(2, 2, on="ground"), {}),
        (groups(33, 33), {}),
        (groups(40, 1), {}),
        (groups(3, 3, on="terrestrial"), {}),
        (groups(3, 3, on="ground", select="random"), {}),
        (groups(3, 3, on="ground", select="stratified"), {}),
        ([*groups(4), {"on": "orbit", "select": "first", "count": 4}], {}),
        ([*groups(4), {"on": "orbit", "select": ["sat/s1/00/00"], "count": 1}], {}),
        ([{"on": "orbit", "count": count} for count in (2, 0, 2)], {}),
        ([*groups(1, 1), *({"on": "ground", "count": 1} for _ in range(2))], {"network": {}}),
    ],
)
def test_the_advised_offsets_give_each_replica_its_own_endpoint(committee, tables):
    world = world_of(committee, **tables)
    warnings = list(shared_endpoint_warnings(world))
    assert any(Counter(world.hosts).most_common(1)[0][0] in warning for warning in warnings)
    advised = world_of(committee, [each for warning in warnings for each in advised_settings(warning)], **tables)
    assert len(set(world.hosts)) < len(set(advised.hosts)) == len(world.hosts)
    assert not list(shared_endpoint_warnings(advised))


def test_the_advice_spaces_the_groups_like_one_group():
    (warning,) = shared_endpoint_warnings(world_of(groups(2, 2, 2)))
    assert sorted(world_of(groups(2, 2, 2), advised_settings(warning)).hosts) == sorted(world_of(groups(6)).hosts)


@pytest.mark.parametrize(
    ("committee", "tables"),
    [
        (groups(2, 2, select="first"), {}),
        (groups(2, 2, offset=5), {}),  # as a study may draw them
        (groups(2, 2), {"fault": [{"kind": "crash", "target": "sat/s1/00/00"}]}),
    ],
)
def test_lists_are_advised_where_an_offset_might_not_work(committee, tables):
    (warning,) = shared_endpoint_warnings(world_of(committee, **tables))
    assert warning.endswith("a list of its own endpoints in select")
    lists = [f"committee.g{number}.select=['sat/s1/0{number}/00','sat/s1/0{number}/01']" for number in range(2)]
    listed = [{key: group[key] for key in ("name", "on", "count")} for group in committee]
    assert len(set(world_of(listed, lists, **tables).hosts)) == 4


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    "committee",
    [
        [{"on": "ground"}, {"on": "ground"}],
        groups(4, 4, on="ground"),
        groups(2, 2, select=["sat/s1/00/00", "sat/s1/00/01"]),
        groups(2, 2, 2, 2, on="ground"),
        [*groups(4), {"on": "orbit", "select": "plane:0"}],
        [*groups(22), {"on": "orbit", "count": 1, "offset": 3}],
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
