"""Every epoch begins with the same seat as its leader, so a drawn voter's seat must not follow the list."""

from itertools import pairwise

import pytest

from quorbit.node.random_streams import sample_indices
from quorbit.world.build import constellation_of
from quorbit.world.committee_schedule import place_hosts
from tests.ideal import make_scenario

LABORATORY = {
    "duration_s": 1000,
    "consensus": {"protocol": "pbft", "epochs": {"length_s": 1, "count": 16, "lead_s": 0.5}},
    "committee": [{"on": "laboratory", "count": 200}],
    "network": {"model": "fixed", "delay_ms": 20},
}
SUNLIT = {
    "constellation": "iridium",
    "duration_s": 12_000,
    "consensus": {"protocol": "pbft", "epochs": {"select": "sunlit", "length_s": 600, "count": 12}},
    "committee": [{"on": "orbit", "select": "all"}],
}


def committees_of(tables, **settings):
    scenario = make_scenario(tables, set=settings)
    placement, _ = place_hosts(scenario, constellation_of(scenario))
    return placement.hosts, [[placement.hosts[host] for host in voters] for voters in placement.membership.committees]


def test_each_fifth_of_the_candidates_has_each_seat_equally_often():
    _, committees = committees_of(LABORATORY)
    for seat in (0, 1, 15):
        fifths = [int(voters[seat].removeprefix("lab/")) // 40 for voters in committees]
        # The standard error is 0.014.
        assert [fifths.count(each) / len(fifths) for each in range(5)] == pytest.approx([0.2] * 5, abs=0.05)


@pytest.mark.parametrize("tables", [LABORATORY, pytest.param(SUNLIT, marks=pytest.mark.validate)])
def test_voters_that_stay_keep_their_seats_and_new_ones_come_in_no_order(tables):
    _, committees = committees_of(tables)
    ascending = []
    for old, new in pairwise(committees):
        assert all(new[seat] == voter for seat, voter in enumerate(old) if voter in new)
        joining = [(len(voter), voter) for voter in new if voter not in old]
        ascending += [one < other for one, other in pairwise(joining)]
    assert len(ascending) > 20
    assert 0.3 < sum(ascending) / len(ascending) < 0.7


def test_replicas_are_numbered_in_the_order_of_the_draws_and_not_of_the_seats():
    hosts, committees = committees_of(LABORATORY, duration_s=5)
    draws = [[f"lab/{index}" for index in sample_indices(1, f"epoch/{epoch}", 16, 200)] for epoch in range(5)]
    voters = list(dict.fromkeys(voter for draw in draws for voter in draw))
    assert hosts[: len(voters)] == voters
    assert committees[0] == draws[0]
    assert list(map(set, committees)) == list(map(set, draws))
