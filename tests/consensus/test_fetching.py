"""The limits on what a replica serves to peers that catch up."""

from copy import replace

import pytest

from quorbit.consensus.fetcher import MAX_ANSWER_BYTES
from quorbit.consensus.fetching import AnswerQuota, RateLimit
from quorbit.consensus.messages import MIN_ANSWER_BYTES
from tests.consensus.stage import DELTA_NS, seat


def test_a_peer_is_served_twice_what_is_held_and_then_a_trickle():
    quota = AnswerQuota(seat(0, None))
    quota.held_bytes = 100_000

    def served(peer, now_ns):
        return sum(sum(quota.take(peer, now_ns, [1000] * 100, int, 10**9)) for _ in range(50))

    assert served(1, 0) == 200_000 + MIN_ANSWER_BYTES
    assert served(1, 2 * DELTA_NS) == MIN_ANSWER_BYTES
    assert served(2, 2 * DELTA_NS) == 200_000 + MIN_ANSWER_BYTES, "each peer has its own quota"


def test_an_answer_has_at_least_one_item_and_a_largest_size():
    quota = AnswerQuota(seat(0, None))
    quota.held_bytes = 10**9
    assert quota.take(1, 0, [10**6] * 64, int, -1) == (10**6,)
    assert sum(quota.take(1, 0, [10**6] * 64, int, 10**9)) == MAX_ANSWER_BYTES


@pytest.mark.parametrize("limit", [{"route_bytes_per_s": lambda peer: 4 * 10**6}, {"answer_bytes_per_s": 10**6}])
def test_a_long_chain_is_served_no_faster_than_the_rate(limit):
    quota = AnswerQuota(replace(seat(0, None, 4), delta_ns=10**8, **limit))
    quota.held_bytes = 10**9

    def served(peer, now_ns):
        return sum(sum(quota.take(peer, now_ns, [1000] * 8000, int, 10**9)) for _ in range(16))

    assert [served(1, 0), served(1, 10**8), served(1, 10**12)] == [400_000, 100_000, 400_000]
    assert served(2, 10**12) == 400_000


def test_each_peer_has_a_share_of_its_own_route():
    rate = RateLimit(10**9, {1: 300_000, 2: 3_000_000}.get, 3)
    assert [rate.allowance(peer, 0) for peer in (1, 2, 3)] == [400_000, 4_000_000, MAX_ANSWER_BYTES]


def test_a_peer_waits_for_its_rate_but_not_for_granted_bytes():
    rate = RateLimit(10**9, lambda peer: 100_000, 1)
    rate.spend(1, 0, 500_000)
    assert rate.allowance(1, rate.wait_ns(1, 0)) == MIN_ANSWER_BYTES
    rate.granted_bytes += 150_000
    assert (rate.allowance(1, 0), rate.wait_ns(1, 0)) == (50_000, 0)
