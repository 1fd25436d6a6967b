"""Faults: each alone and together, inside its window only; each counts what it did."""

import numpy as np
import pytest

from quorbit.network.arrays import BoolArray
from quorbit.network.delay_map import MatrixDelays
from quorbit.network.delivery.channel import Drop, Propagation
from quorbit.network.delivery.faults import (
    FaultSpec,
    FaultyChannel,
    Losing,
    NetworkFault,
    Partition,
    Slow,
    Strike,
    Window,
)

OTHERS = np.array([1, 2, 3])
EVERYWHERE = np.ones((4, 4), dtype=bool)
WINDOW = Window(100, 200)


FLAT = Propagation(MatrixDelays([f"lab/{i}" for i in range(4)], np.full((4, 4), 10) - 10 * np.eye(4, dtype=int)))


def carry(*faults: NetworkFault, now_ns: int = 150, source: int = 0) -> list[int]:
    due_ns: list[int] = FaultyChannel(FLAT, faults).carry(source, np.delete(np.arange(4), source), 0, now_ns).tolist()
    return due_ns


def at(*members: int) -> BoolArray:
    marked = np.zeros(4, dtype=bool)
    marked[list(members)] = True
    return marked


def test_a_window_holds_its_beginning_and_not_its_end() -> None:
    assert [now in WINDOW for now in (99, 100, 199, 200)] == [False, True, True, False]
    assert 10**18 in Window(100)


def test_a_partition_separates_two_sides_in_both_directions() -> None:
    fault = Partition.between(WINDOW, at(0, 1))
    assert carry(fault) == [160, Drop.PARTITION, Drop.PARTITION]
    assert carry(fault, source=3) == [Drop.PARTITION, Drop.PARTITION, 160]
    assert fault.affected == 4


def test_slow_delays_what_it_touches() -> None:
    fault = Slow(WINDOW, at(2)[:, None] | at(2)[None, :], 5)
    assert carry(fault) == [160, 165, 160]
    assert carry(fault, source=2) == [165, 165, 165]
    assert fault.affected == 4


def test_losing_drops_a_share() -> None:
    fault = Losing(Window(0), EVERYWHERE, 0.5, np.random.default_rng(1))
    lost = sum(carry(fault).count(Drop.FAULT_LOSS) for _ in range(1000))
    assert fault.affected == lost
    assert abs(lost / 3000 - 0.5) < 0.04


@pytest.mark.parametrize("now_ns", [99, 200])
def test_outside_its_window_a_fault_does_nothing(now_ns: int) -> None:
    faults: list[NetworkFault] = [
        Partition.between(WINDOW, at(0)),
        Slow(WINDOW, EVERYWHERE, 5),
        Losing(WINDOW, EVERYWHERE, 1.0, np.random.default_rng(0)),
    ]
    for fault in faults:
        assert carry(fault, now_ns=now_ns) == [now_ns + 10] * 3
        assert fault.affected == 0


def test_a_fault_that_touches_nobody_counts_nothing() -> None:
    fault = Slow(WINDOW, ~EVERYWHERE, 5)
    assert carry(fault) == [160] * 3
    assert fault.affected == 0


def test_later_faults_keep_the_first_reason_and_do_not_count_what_is_gone() -> None:
    split = Partition.between(WINDOW, at(0, 1))
    late = Slow(WINDOW, EVERYWHERE, 5)
    lossy = Losing(WINDOW, EVERYWHERE, 1.0, np.random.default_rng(0))
    assert carry(split, late) == [165, Drop.PARTITION, Drop.PARTITION]
    assert carry(split, late, lossy) == [Drop.FAULT_LOSS, Drop.PARTITION, Drop.PARTITION]
    assert (split.affected, late.affected, lossy.affected) == (4, 2, 1)


def test_thousands_of_faults_strike_together() -> None:
    assert carry(*[Slow(WINDOW, EVERYWHERE, 5)] * 3000) == [160 + 3000 * 5] * 3


def test_the_base_has_no_behaviour_of_its_own() -> None:
    with pytest.raises(TypeError, match="abstract"):
        NetworkFault(WINDOW, EVERYWHERE)


def test_a_fault_comes_and_goes():
    """While several strikes last, their members are struck together; what was struck once is struck once."""
    strikes = (Strike(100, 300, (0,)), Strike(200, 400, (1,)), Strike(250, 260, (0,)), Strike(600, None, (), ((1, 2),)))
    slow = FaultSpec(3, "slow", strikes, {"delay_ms": 5e-6}).fault(3, np.random.default_rng)

    def late(source, target, now_ns):
        due_ns = np.array([1000])
        slow.strike(source, np.array([target]), due_ns, now_ns)
        return int(due_ns[0]) - 1000

    assert [late(0, 2, now_ns) for now_ns in (99, 100, 255, 299, 300, 599, 600)] == [0, 5, 5, 5, 0, 0, 0]
    assert [late(2, 1, now_ns) for now_ns in (199, 200, 399, 400, 600, 10**12)] == [0, 5, 5, 0, 5, 5]
    assert [late(0, 2, now_ns) for now_ns in (299, 300, 100)] == [5, 0, 5]  # clocks of hosts run ahead of each other
    assert slow.affected == 9
    assert not FaultSpec(3, "slow", (), {"delay_ms": 5e-6}).fault(3, np.random.default_rng).on(0)
