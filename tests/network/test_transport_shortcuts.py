"""The shortcuts for undisturbed connections give the arrival times and statistics of the full model."""

import random
from collections import Counter

import numpy as np
import pytest

from quorbit.network.delay_map import DelayStep, MatrixDelays
from quorbit.network.delivery.channel_stack import ChannelConfig, channels
from quorbit.network.transport.channel import ARRAYS_FROM, TransportChannel
from quorbit.network.transport.connection import Connection
from quorbit.network.transport.connections import TransportConfig
from quorbit.network.transport.rules import TransportRules
from quorbit.network.transport.warm_broadcasts import WarmBroadcasts
from tests.cases import sample

N = ARRAYS_FROM + 1


def draw_rules(rng):
    if rng.random() < 0.4:
        return TransportRules(warm=True, restart_after_idle=False, control=rng.choice(("cubic", "reno")))
    return TransportRules(
        kind=rng.choice(("tcp", "tcp", "tcp", "quic")),
        control=rng.choice(("cubic", "cubic", "reno", "bbr")),
        restart_after_idle=rng.random() < 0.6,
        initial_window=rng.choice((1, 10, 10, 30)),
        buffer_bytes=rng.choice((100_000, 4e6, 4e6)),
        nagle=rng.random() < 0.15,
        handshake_trips=rng.choice((0, 1, 2)),
        warm=rng.random() < 0.3,
    )


def send_at_random(seed):
    """Two senders, whose delays change twice, and whose routes to one receiver are down in between."""
    rng, array_rng = random.Random(seed), np.random.default_rng(seed)
    gap_ns = rng.choice((20e6, 300e6, 3e9))
    delays_ns = array_rng.integers(0, 80_000_000, (3, N, N))
    delays_ns[1, :, 5] = -1
    later = [DelayStep(round(at * gap_ns), delays_ns[step], None) for step, at in ((1, 20), (2, 23))]
    rates = rng.choice((0.0, 8.0, 160.0, array_rng.uniform(1, 100, (N, N))))
    plan = MatrixDelays([str(each) for each in range(N)], delays_ns[0], ns_per_byte=rates, later=later)
    config = TransportConfig(draw_rules(rng), end_ns=round(30 * gap_ns))
    stack = channels(ChannelConfig(transport=config), plan, lambda name: np.random.default_rng(0))
    now_ns, found, few = 0, [], rng.choice((0, 0.1, 0.7))
    sizes = rng.sample((100, 1_448, 1_449, 14_000, 20_000, 39_000, 41_000, 90_000, 300_000), 4)
    while (now_ns := now_ns + round(rng.expovariate(1 / gap_ns))) < config.end_ns:
        source, size_bytes = rng.randrange(2), rng.choice(sizes)
        targets = [target for target in range(N) if target != source]
        if rng.random() < few:
            found += stack.channel.carry_few(source, targets[: rng.randint(1, 6)], size_bytes, now_ns)
        else:
            found += stack.channel.carry(source, np.array(targets), size_bytes, now_ns).tolist()
    return found, stack.connections.counters


@pytest.mark.parametrize("seeds", [range(8), pytest.param(range(8, sample(50, 250)), marks=pytest.mark.validate)])
def test_shortcuts_change_nothing(seeds, monkeypatch):
    taken = Counter()

    def counted(method):
        def call(*details):
            found = method(*details)
            taken[method.__name__] += found is not None
            return found

        return call

    monkeypatch.setattr(Connection, "send_idle", counted(Connection.send_idle))
    monkeypatch.setattr(WarmBroadcasts, "send", counted(WarmBroadcasts.send))
    short = [send_at_random(seed) for seed in seeds]
    assert taken["send_idle"] > 20 * len(seeds)
    assert taken["send"] > len(seeds) / 10
    taken.clear()
    monkeypatch.setattr(TransportChannel, "_shortcuts_until_ns", lambda self, source, large, now_ns: now_ns)
    for seed, found in zip(seeds, short, strict=True):
        assert found == send_at_random(seed), seed
    assert not taken
