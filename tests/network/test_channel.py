"""Channels: each of the parts of one-way delay alone, and stacked; drops keep their reasons."""

from copy import replace

import numpy as np
import pytest

from quorbit.network.arrays import UNREACHABLE, IntArray
from quorbit.network.delay_map import Jitter, MatrixDelays, Snapshot
from quorbit.network.delivery.channel import Channel, Drop, Loss, Propagation, RandomDelay, RouteJitter, Transmission

DELAY_NS = np.array([[0, 10, 20, UNREACHABLE], [11, 0, 30, 40], [21, 31, 0, 50], [UNREACHABLE, 41, 51, 0]])
OTHERS = np.array([1, 2, 3])


class OfRates:
    """A plan on whose routes a byte takes half a nanosecond."""

    endpoints = ("a", "b", "c", "d")
    constant = True

    def at(self, now_ns: int) -> Snapshot:
        return Snapshot(DELAY_NS.copy(), (DELAY_NS > 0).astype(np.int64), np.full((4, 4), 0.5))

    def changes_ns(self, until_ns: int) -> list[int]:
        return []


def plan() -> MatrixDelays:
    return MatrixDelays(["a", "b", "c", "d"], DELAY_NS)


def carry(channel: Channel, size_bytes: int = 100, now_ns: int = 1000) -> list[int]:
    due_ns: list[int] = channel.carry(0, OTHERS, size_bytes, now_ns).tolist()
    return due_ns


def test_propagation_is_the_plans_delay_and_no_route_a_drop() -> None:
    assert carry(Propagation(plan())) == [1010, 1020, Drop.NO_ROUTE]


def test_propagation_answers_for_the_targets_in_their_order() -> None:
    due_ns = Propagation(plan()).carry(1, np.array([3, 0]), 0, 5)
    assert due_ns.tolist() == [45, 16]


@pytest.mark.validate
def test_jitter_has_its_mean_and_spread_and_never_makes_a_message_faster() -> None:
    """The sum of k exponentially distributed times of mean m has the mean km and the variance km²."""

    class Jittery(OfRates):
        def at(self, now_ns: int) -> Snapshot:
            draws, mean_ns = np.tile([0, 0, 1, 4], (4, 1)), np.tile([0.0, 0.0, 9e6, 2e6], (4, 1))
            return replace(super().at(now_ns), jitter=Jitter(draws, mean_ns))

    channel = RouteJitter(Propagation(Jittery()), Jittery(), np.random.default_rng(1))
    due_ns = np.array([channel.carry(2, np.array([1, 2, 3, 0]), 0, 0) for _ in range(4000)])
    assert set(due_ns[:, 0]) == {31}
    assert set(due_ns[:, 3]) == {21}
    assert due_ns[:, 2].min() > 50
    assert due_ns.mean(axis=0)[1:3] == pytest.approx([9e6, 8e6], rel=0.05)
    assert due_ns.std(axis=0)[1:3] == pytest.approx([9e6, 4e6], rel=0.1)
    assert Jittery().at(0).mean_delay_ns[2].tolist() == [21.0, 31.0, 9e6, 50 + 8e6]
    # What has no route does not get one.
    assert carry(channel)[2] == Drop.NO_ROUTE


def test_transmission_takes_the_slowest_links_time_per_byte() -> None:
    assert carry(Transmission(Propagation(OfRates()), OfRates())) == [1060, 1070, Drop.NO_ROUTE]
    assert carry(Transmission(Propagation(OfRates()), OfRates()), size_bytes=0) == [1010, 1020, Drop.NO_ROUTE]


def test_an_infinite_rate_costs_nothing() -> None:
    assert carry(Transmission(Propagation(plan()), plan()), size_bytes=10**9) == [1010, 1020, Drop.NO_ROUTE]


def test_random_delays_are_drawn_for_each_message_and_never_negative() -> None:
    def draw(count: int) -> np.typing.NDArray[np.float64]:
        return np.array([-3.0, 0.000001, 2.5])[:count]

    assert carry(RandomDelay(plan(), draw)) == [1000, 1001, Drop.NO_ROUTE]


def test_loss_is_independent_and_has_its_rate() -> None:
    channel = Loss(Propagation(plan()), 0.25, np.random.default_rng(1))
    lost = np.array([carry(channel) for _ in range(4000)])
    assert set(lost[:, 0]) == {1010, Drop.LOSS}
    rates = (lost[:, :2] == Drop.LOSS).mean(axis=0)
    assert abs(rates - 0.25).max() < 4 * (0.25 * 0.75 / 4000) ** 0.5
    both = ((lost[:, 0] == Drop.LOSS) & (lost[:, 1] == Drop.LOSS)).mean()
    assert abs(both - 0.0625) < 0.02
    # What had no route is not lost a second time.
    assert set(lost[:, 2]) == {Drop.NO_ROUTE}


def test_a_stack_adds_up_and_drops_keep_their_codes() -> None:
    inner: Channel = Transmission(Propagation(OfRates()), OfRates())
    assert carry(Transmission(inner, OfRates())) == [1110, 1120, Drop.NO_ROUTE]
    always = Loss(inner, 1.0, np.random.default_rng(0))
    assert carry(always) == [Drop.LOSS, Drop.LOSS, Drop.NO_ROUTE]
    # Delay added outside does not bring a lost message back.
    assert carry(Transmission(always, OfRates())) == [Drop.LOSS, Drop.LOSS, Drop.NO_ROUTE]


def test_the_plans_arrays_are_not_written_to() -> None:
    one = plan()
    before: IntArray = one.at(0).delay_ns.copy()
    carry(Loss(Transmission(Propagation(one), one), 0.5, np.random.default_rng(0)))
    assert (one.at(0).delay_ns == before).all()
