"""The mempool: transactions in order of arrival, each once along a chain."""

import time
import tracemalloc

import numpy as np
import pytest

from quorbit.node.transactions.mempool import Mempool
from quorbit.protocol import GENESIS, Block, Height, Payload, ReplicaId, View


def every(gap_ns: int, transaction_bytes: int = 100) -> Mempool:
    return Mempool(lambda count: np.full(count, gap_ns), transaction_bytes)


def child(payload: Payload) -> Block:
    return Block(GENESIS.id, Height(1), View(1), ReplicaId(1), payload)


def test_arrivals_accumulate_and_may_be_asked_out_of_order() -> None:
    pool = every(10)
    assert [pool.arrived(now) for now in (0, 9, 10, 99, 100, 50, 10**6)] == [0, 0, 1, 9, 10, 5, 10**5]
    assert list(pool.arrivals_ns(Payload(3, 2, 200))) == [40, 50]


def test_a_payload_takes_the_oldest_that_its_chain_has_not() -> None:
    pool = every(10)
    first = pool.payload(55, 300, GENESIS)
    assert first == Payload(0, 3, 300)
    assert pool.payload(55, 300, child(first)) == Payload(3, 2, 200)
    assert pool.payload(20, 300, child(first)) == Payload(3, 0, 0)


def test_nobody_submits_anything() -> None:
    pool = Mempool(None, 100)
    assert pool.payload(10**9, 10**6, GENESIS) == Payload(0, 0, 0)
    assert pool.valid(Payload(0, 0, 0), GENESIS, 10**9)


def test_valid_payloads_follow_their_parents_and_were_submitted_by_then() -> None:
    pool = every(10)
    assert pool.valid(Payload(0, 5, 500), GENESIS, 50)
    assert not pool.valid(Payload(0, 6, 600), GENESIS, 50), "not yet submitted"
    assert not pool.valid(Payload(1, 2, 200), GENESIS, 50), "leaves one out"
    assert not pool.valid(Payload(0, 2, 200), child(Payload(0, 1, 100)), 50), "repeats one"
    assert not pool.valid(Payload(0, 2, 201), GENESIS, 50), "lies about its size"
    assert not pool.valid(Payload(0, -1, -100), GENESIS, 50)


def test_blocks_without_room_are_empty() -> None:
    assert every(10).payload(100, 99, GENESIS) == Payload(0, 0, 0)
    assert every(10, 0).payload(100, 99, GENESIS) == Payload(0, 0, 0)


def test_a_transaction_of_a_later_century_comes_after_all_others():
    pool = every(10**18)
    assert pool.arrived(3 * 10**18) == 3
    assert pool.arrived(9 * 10**18) == 9


@pytest.mark.validate
def test_the_transactions_of_a_day_without_blocks_are_there_at_once() -> None:
    """Where messages wait for hours, a leader may be the first to ask for 86 million transactions."""
    pool, begun_s = every(10**6), time.process_time()
    assert pool.arrived(86_400 * 10**9) == 86_400_000
    assert time.process_time() - begun_s < 5  # the host gives a replica ten seconds for a message


def test_a_transaction_that_waits_takes_eight_bytes():
    pool = every(1)
    tracemalloc.start()
    pool.arrived(10**6)
    taken = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    assert taken < 12 * 10**6
