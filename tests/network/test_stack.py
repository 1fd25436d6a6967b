"""The channel stack: a description does what the same channels do when they are put together by hand, and travels."""

from collections.abc import Callable
from hashlib import blake2b

import msgspec
import numpy as np
import pytest

from quorbit.network.arrays import UNREACHABLE, BoolArray
from quorbit.network.delay_map import MatrixDelays, Outage
from quorbit.network.delivery.channel import Channel, Loss, Propagation, RandomDelay, RouteJitter, Transmission
from quorbit.network.delivery.channel_stack import ChannelConfig, channels
from quorbit.network.delivery.delay_models import Draws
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
from quorbit.network.delivery.internet import Internet, InternetRules, Regions

N = 5
DELAY_NS = np.arange(N * N).reshape(N, N) * 1_000_003 % 7_000_000 + 1
DELAY_NS[0, 3] = UNREACHABLE
OUTAGE = Outage(4_000, 6_000, endpoints=frozenset({"lab/4"}))


PLAN = MatrixDelays([f"lab/{i}" for i in range(N)], DELAY_NS, ns_per_byte=0.37, outages=[OUTAGE])


def chance(consumer: str) -> np.random.Generator:
    return np.random.default_rng(int.from_bytes(blake2b(consumer.encode(), digest_size=8).digest()))


def marked(*members: int) -> BoolArray:
    struck = np.zeros(N, dtype=np.bool_)
    struck[list(members)] = True
    return struck


def touching(*members: int, pairs: tuple[tuple[int, int], ...] = ()) -> BoolArray:
    touched = np.zeros((N, N), dtype=np.bool_)
    for one in range(N):
        for other in range(N):
            named = (one, other) in pairs or (other, one) in pairs
            touched[one, other] = one in members or other in members or named
    return touched


def slow() -> NetworkFault:
    return Slow(Window(1_000, None), touching(3, pairs=((0, 1),)), 250)


def partition() -> NetworkFault:
    return Partition(Window(2_000, 3_000), marked(0, 2)[:, None] != marked(0, 2)[None, :])


def one_way() -> NetworkFault:
    return Partition(Window(2_000, 3_000), marked(0, 2)[:, None] & marked(1, 3, 4)[None, :])


def losing() -> NetworkFault:
    return Losing(Window(0, 5_000), touching(1, pairs=((2, 4), (4, 0))), 0.4, chance("fault/7"))


def losing_sent() -> NetworkFault:
    return Losing(Window(0, 5_000), marked(1, 3)[:, None] & marked(0, 1, 2, 3, 4)[None, :], 0.4, chance("fault/7"))


def losing_received() -> NetworkFault:
    return Losing(Window(0, 5_000), marked(0, 1, 2, 3, 4)[:, None] & marked(1, 3)[None, :], 0.4, chance("fault/7"))


SLOW = FaultSpec(0, "slow", (Strike(1_000, None, (3,), ((0, 1),)),), {"delay_ms": 250e-6})
ONE_WAY = FaultSpec(2, "one_way_partition", (Strike(2_000, 3_000, (0, 2)),))
PARTITION = FaultSpec(2, "partition", (Strike(2_000, 3_000, (0, 2)),))
LOSING = FaultSpec(7, "loss", (Strike(0, 5_000, (1,), ((2, 4), (4, 0))),), {"rate": 0.4})
LOSING_SENT = FaultSpec(7, "outgoing_loss", (Strike(0, 5_000, (1, 3)),), {"rate": 0.4})
LOSING_RECEIVED = FaultSpec(7, "incoming_loss", (Strike(0, 5_000, (1, 3)),), {"rate": 0.4})
NORMAL, UNIFORM = Draws("normal", (2.0, 1.0)), Draws("uniform", (1.0, 3.0))
REGIONS = Regions(("here", "there"), ((30.0, 120.0), (80.0, 10.0)), (8.0, 16.0), (80.0, 4.0))
INTERNET = InternetRules(REGIONS, (0, 1, 1, 0, 1), until_arrival=True, small_below_bytes=1_000, processing_ns=2)
Built = tuple[Channel, dict[int, NetworkFault]]


def plain() -> Channel:
    return Transmission(Propagation(PLAN), PLAN)


def normal() -> Channel:
    rng = chance("delay")
    return RandomDelay(PLAN, lambda count: rng.normal(2.0, 1.0, count))


def uniform() -> Channel:
    rng = chance("delay")
    return RandomDelay(PLAN, lambda count: rng.uniform(1.0, 3.0, count))


def everything() -> Built:
    faults = {0: slow(), 2: partition(), 7: losing()}
    return FaultyChannel(Loss(plain(), 0.2, chance("loss")), tuple(faults.values())), faults


def struck(number: int, fault: NetworkFault) -> Built:
    return FaultyChannel(plain(), [fault]), {number: fault}


CASES: dict[str, tuple[ChannelConfig, Callable[[], Built]]] = {
    "propagation": (ChannelConfig(transmission=False), lambda: (Propagation(PLAN), {})),
    "transmission": (ChannelConfig(), lambda: (plain(), {})),
    "loss": (ChannelConfig(loss=0.3), lambda: (Loss(plain(), 0.3, chance("loss")), {})),
    "normal": (ChannelConfig(draws=NORMAL), lambda: (normal(), {})),
    "uniform": (ChannelConfig(draws=UNIFORM, loss=0.3), lambda: (Loss(uniform(), 0.3, chance("loss")), {})),
    "internet": (ChannelConfig(internet=INTERNET), lambda: (Internet(PLAN, INTERNET, chance("delay")), {})),
    "slow": (ChannelConfig(faults=(SLOW,)), lambda: struck(0, slow())),
    "partition": (ChannelConfig(faults=(PARTITION,)), lambda: struck(2, partition())),
    "one-way partition": (ChannelConfig(faults=(ONE_WAY,)), lambda: struck(2, one_way())),
    "losing": (ChannelConfig(faults=(LOSING,)), lambda: struck(7, losing())),
    "losing what is sent": (ChannelConfig(faults=(LOSING_SENT,)), lambda: struck(7, losing_sent())),
    "losing what is received": (ChannelConfig(faults=(LOSING_RECEIVED,)), lambda: struck(7, losing_received())),
    "everything": (
        ChannelConfig(loss=0.2, faults=(SLOW, PARTITION, LOSING)),
        everything,
    ),
}


def passages(built: Built) -> list[list[int]]:
    """What becomes of many messages, all faults' counts last."""
    channel, faults = built[:2]
    rng = np.random.default_rng(5)
    carried = []
    for now_ns in range(0, 7_000, 19):
        source = int(rng.integers(N))
        targets = np.delete(np.arange(N), source)
        if rng.random() < 0.4:
            targets = targets[rng.integers(N - 1) :][:1]
        carried.append(channel.carry(source, targets, int(rng.integers(2_000)), now_ns).tolist())
    return [*carried, [value for number, fault in faults.items() for value in (number, fault.affected)]]


@pytest.mark.parametrize("name", CASES)
def test_a_description_does_what_the_channels_do_that_it_describes(name: str) -> None:
    conditions, by_hand = CASES[name]
    expected = passages(by_hand())
    assert passages(channels(conditions, PLAN, chance)) == expected


def test_no_two_of_these_descriptions_do_the_same() -> None:
    done = [str(passages(by_hand())) for _, by_hand in CASES.values()]
    assert len(set(done)) == len(CASES)


@pytest.mark.parametrize("name", ["slow", "partition", "losing"])
def test_each_fault_here_strikes_some_and_not_all(name: str) -> None:
    built = CASES[name][1]()
    *carried, (_, affected) = passages(built)
    assert 0 < affected < sum(len(dues) for dues in carried)


@pytest.mark.quick_cases(4)
@pytest.mark.parametrize("name", CASES)
def test_a_description_survives_its_travel(name: str) -> None:
    conditions, _ = CASES[name]
    for travel in (msgspec.msgpack, msgspec.json):
        arrived = travel.decode(travel.encode(conditions), type=ChannelConfig)
        assert arrived == conditions
        assert passages(channels(arrived, PLAN, chance)) == passages(channels(conditions, PLAN, chance))


def test_chance_is_asked_for_by_name_and_only_for_what_needs_it() -> None:
    asked: list[str] = []

    def remember(consumer: str) -> np.random.Generator:
        asked.append(consumer)
        return chance(consumer)

    channels(ChannelConfig(faults=(SLOW, PARTITION)), PLAN, remember)
    assert asked == []
    channels(ChannelConfig(draws=UNIFORM, loss=0.1, faults=(LOSING, SLOW)), PLAN, remember)
    assert asked == ["fault/7", "delay", "loss"]


def test_what_is_random_in_the_plan_is_drawn_where_delays_are_the_plans() -> None:
    jittery = MatrixDelays(
        PLAN.endpoints, DELAY_NS, ns_per_byte=0.37, jitter_ns=np.full((N, N), 500.0), outages=[OUTAGE]
    )
    by_hand = Transmission(RouteJitter(Propagation(jittery), jittery, chance("jitter")), jittery)
    assert passages(channels(ChannelConfig(), jittery, chance)) == passages((by_hand, {}))
    assert passages(channels(ChannelConfig(draws=NORMAL), jittery, chance)) == passages((normal(), {}))


def test_what_is_struck_by_name_is_found_by_its_number() -> None:
    _, faults, _ = channels(ChannelConfig(faults=(SLOW, PARTITION, LOSING)), PLAN, chance)
    assert {number: type(fault) for number, fault in faults.items()} == {0: Slow, 2: Partition, 7: Losing}
