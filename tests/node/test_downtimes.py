"""Which hosts are up, when their peers notice, and who gets the transactions meanwhile."""

from functools import partial
from types import SimpleNamespace

import pytest

from quorbit.network.arrays import NEVER_NS
from quorbit.node.downtimes import PeerConnections, Takers, hosts_up, takers_in
from quorbit.node.transactions.mempool import PartitionedMempool
from quorbit.protocol import GENESIS

DOWNTIMES = ((), ((100, 200), (300, None)), ())


def test_hosts_are_down_from_the_crash_until_the_restart():
    found = [hosts_up(DOWNTIMES, now_ns) for now_ns in (99, 100, 200, 300)]
    assert found == [([0, 1, 2], 100), ([0, 2], 200), ([0, 1, 2], 300), ([0, 2], NEVER_NS)]


@pytest.mark.parametrize(
    ("lost_after_ns", "lost"),
    [(10, [*range(110, 205), *range(310, 500)]), (0, [*range(100, 205), *range(300, 500)]), (150, [*range(450, 500)])],
)
def test_a_crash_and_a_restart_are_noticed_late(lost_after_ns, lost):
    def connected(peer, now_ns):
        return PeerConnections(DOWNTIMES, SimpleNamespace(now_ns=now_ns), lost_after_ns, 5).connected(peer)

    assert [now_ns for now_ns in range(500) if not connected(1, now_ns)] == lost
    assert all(connected(0, now_ns) for now_ns in range(500))


@pytest.mark.parametrize("lost_after_ns", [0, 10, 150, NEVER_NS])
@pytest.mark.parametrize(("start_ns", "lost"), [(None, range(500)), (100, range(105))])
def test_a_peer_that_has_not_started_was_never_connected(lost_after_ns, start_ns, lost):
    def connected(now_ns):
        return PeerConnections([[(0, start_ns)]], SimpleNamespace(now_ns=now_ns), lost_after_ns, 5).connected(0)

    assert [now_ns for now_ns in range(500) if not connected(now_ns)] == [*lost]


def test_each_transaction_goes_to_one_of_the_replicas_that_take_the_load():
    everybody, others = (0, 1, 2), (0, 2)
    periods = [Takers(everybody, 100), Takers(others, 200), Takers(everybody, 300), Takers(others, NEVER_NS)]
    pool, end_ns = PartitionedMempool(lambda count: [10] * count, 1, 3, partial(takers_in, periods)), 100_000
    lanes = [list(pool.arrivals_ns(pool.payloads(me)(end_ns, 10**6, GENESIS))) for me in range(3)]
    assert sorted(at_ns for lane in lanes for at_ns in lane) == [*range(10, end_ns + 1, 10)]
    assert lanes[1] == [20, 50, 80, 200, 230, 260, 290]
