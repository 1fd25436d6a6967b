"""Notices that a node of a run in real time has frozen, without mistaking a busy or suspended machine for that."""

import asyncio
import time
from collections.abc import Sequence
from typing import Final

from quorbit.launch.deaths import name_node
from quorbit.launch.launcher_channel import SILENT_S, LauncherChannel
from quorbit.launch.node_process import NodeProcess
from quorbit.network.mqtt.connection import BrokerError
from quorbit.network.mqtt.probe import passes
from quorbit.node.handler_timeout import TIMEOUT_VARIABLE
from quorbit.node.process import topics

TICK_S: Final = 0.5
HANDLER_TIMEOUTS: Final = 1.5
"""A node gets this many handler timeouts after `SILENT_S`, so that its watchdog can report a slow handler first."""
BY_HAND_FACTOR: Final = 3
"""A node that the user has started gets this much longer: it may be restarting, and its process cannot be observed."""
RECONNECT_S: Final = 2.0
"""Time that a node gets to make itself heard through a broker that may just have come back."""
_LONGEST_STEP_S: Final = 2 * TICK_S


class Stopwatch:
    """Measures a wait, of which a suspension of this process is only a second. Read it at least once per `TICK_S`."""

    def __init__(self) -> None:
        self._read_s = time.monotonic()
        self._waited_s = 0.0

    def read_s(self) -> float:
        before_s, self._read_s = self._read_s, time.monotonic()
        self._waited_s += min(self._read_s - before_s, _LONGEST_STEP_S)
        return self._waited_s


def silence_limit_s(patience_s: float) -> float:
    """Return for how long a node may be silent, if one of its handlers may take `patience_s`."""
    return SILENT_S + HANDLER_TIMEOUTS * patience_s


def describe_silence(replicas: Sequence[int], silent_s: float) -> str:
    return f"{name_node(replicas)} has not answered for {silent_s:g} s; if it is only slow, raise {TIMEOUT_VARIABLE}"


class SilenceWatch:
    """Watches one node for signs of life: a frame, or any use of a CPU by its `process`, if that is known."""

    def __init__(self, channel: LauncherChannel, replicas: tuple[int, ...], process: NodeProcess | None) -> None:
        self._channel = channel
        self._replicas = replicas
        self._process = process

    async def until_silent(self, limit_s: float) -> None:
        """Return once the node has given no sign of life for `limit_s`, although the broker works."""
        stopwatch, signs = Stopwatch(), None
        while True:
            await asyncio.sleep(TICK_S)
            if self._is_excused():
                stopwatch, signs = Stopwatch(), None
                continue
            before, signs = signs, await self._signs_of_life()
            if signs != before:
                stopwatch = Stopwatch()
            elif SILENT_S + stopwatch.read_s() >= limit_s:
                if await self._broker_works() and not self._is_excused() and signs == await self._signs_of_life():
                    return
                stopwatch = Stopwatch()

    async def until_heard(self) -> None:
        heard_ns = self.heard_unix_ns
        while self.heard_unix_ns == heard_ns:
            await asyncio.sleep(TICK_S)

    @property
    def heard_unix_ns(self) -> int:
        return max(self._channel.heard_unix_ns[replica] for replica in self._replicas)

    def _is_excused(self) -> bool:
        channel = self._channel
        is_alive = any(channel.nodes[replica].alive for replica in self._replicas)
        return is_alive or all(map(channel.has_report, self._replicas)) or not channel.link.connected.is_set()

    async def _signs_of_life(self) -> tuple[int, int | None]:
        return self.heard_unix_ns, None if self._process is None else await self._process.read_cpu_ns()

    async def _broker_works(self) -> bool:
        try:
            works = await passes(self._channel.link.address, topics.probe_at_launcher(self._channel.run))
        except BrokerError:  # the launcher's own connection has a timeout for that
            return False
        await asyncio.sleep(RECONNECT_S)
        return works
