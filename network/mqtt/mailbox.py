"""An `MqttLink` with its own event loop, for a caller that needs an answer in the middle of a function."""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from typing import Final

from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.network.mqtt.connection import MqttLink, Receive, new_event_loop

TICK_S: Final = 0.1
"""The usual length of one wait. Timeouts count ticks, so that a suspension of this process counts as only one."""
_POLL_S: Final = 0.001


class Mailbox:
    """The loop runs only while the caller waits. If a long computation loses the connection, the link reconnects."""

    def __init__(self, address: BrokerAddress, topics: Sequence[str], receive: Receive, patience_s: float) -> None:
        self._runner = asyncio.Runner(loop_factory=new_event_loop)
        self._news = asyncio.Event()
        self._receive = receive
        self.link = MqttLink(address, self._take, patience_s=patience_s)
        self.link.on_connect = self._news.set
        self.run(self.link.subscribe(*topics))
        self._connection = self._runner.get_loop().create_task(self.link.run())

    def run[T](self, work: Coroutine[None, None, T]) -> T:
        return self._runner.get_loop().run_until_complete(work)

    def wait(self, done: Callable[[], object], timeout_s: float = TICK_S) -> bool:
        """Send and receive until `done()`. Return False after the timeout, and raise the link's `BrokerError`."""
        is_done = bool(done()) or self.run(self._until(done, timeout_s))
        if not is_done and self._connection.done():
            self._connection.result()
        return is_done

    def poll(self) -> None:
        """Send what is queued, and receive what has arrived."""
        self.run(self._flush())

    def close(self) -> None:
        if self._connection.done():
            self._connection.exception()  # or asyncio would print it
        self._runner.close()

    def _take(self, topic: str, payload: bytes) -> None:
        self._receive(topic, payload)
        self._news.set()

    async def _until(self, done: Callable[[], object], timeout_s: float) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while not done():
                    self._news.clear()
                    await self._news.wait()
                return True
        return False

    async def _flush(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(TICK_S):
                await self.link.flushed()
        await asyncio.sleep(_POLL_S)
