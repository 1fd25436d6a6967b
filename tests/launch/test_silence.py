"""A frozen node is noticed; a busy one, a suspended machine and a broker that hangs are not mistaken for that."""

from itertools import count
from types import SimpleNamespace

import pytest

from quorbit.launch import silence
from quorbit.launch.silence import SilenceWatch, Stopwatch, silence_limit_s
from quorbit.network.mqtt.connection import BrokerError

LIMIT_S = silence_limit_s(10)


async def noticed_after_s(monkeypatch, *, cpu=lambda: 7, heard=lambda: 1, broker=True, connected=True, reported=False):
    """Watch a node without heartbeats on a simulated clock. Return when it counts as silent, or None after 200 s."""
    clock = SimpleNamespace(now_s=0.0)

    async def sleep(duration_s):
        clock.now_s += duration_s
        channel.heard_unix_ns[0] = heard()
        if clock.now_s > 200:
            raise TimeoutError

    async def passes(*_):
        if not broker:
            raise BrokerError
        return True

    async def read_cpu_ns():
        return cpu()

    link = SimpleNamespace(address=None, connected=SimpleNamespace(is_set=lambda: connected))
    nodes = [SimpleNamespace(alive=False)]
    channel = SimpleNamespace(run="run", link=link, nodes=nodes, heard_unix_ns=[0], has_report=lambda _: reported)
    monkeypatch.setattr(silence, "asyncio", SimpleNamespace(sleep=sleep))
    monkeypatch.setattr(silence, "time", SimpleNamespace(monotonic=lambda: clock.now_s))
    monkeypatch.setattr(silence, "passes", passes)
    try:
        await SilenceWatch(channel, (0,), SimpleNamespace(read_cpu_ns=read_cpu_ns)).until_silent(LIMIT_S)
    except TimeoutError:
        return None
    return clock.now_s + silence.SILENT_S


async def test_a_frozen_node_is_noticed_soon_after_the_limit(monkeypatch):
    assert LIMIT_S == 20 <= await noticed_after_s(monkeypatch) <= 23


@pytest.mark.parametrize(
    "excuse",
    [
        {"cpu": count().__next__},
        {"heard": count().__next__},
        {"broker": False},
        {"connected": False},
        {"reported": True},
    ],
    ids=lambda excuse: next(iter(excuse)),
)
async def test_a_node_with_an_excuse_is_not_blamed(monkeypatch, excuse):
    assert await noticed_after_s(monkeypatch, **excuse) is None


def test_a_suspension_counts_as_one_second(monkeypatch):
    monkeypatch.setattr(silence, "time", SimpleNamespace(monotonic=iter([0.0, 0.5, 3600.0]).__next__))
    stopwatch = Stopwatch()
    assert (stopwatch.read_s(), stopwatch.read_s()) == (0.5, 1.5)
